//! All of the testbed that depends on the operating system. This is the version for Unix.
//!
//! Another system has to provide:
//!
//! - [`Child`], a process that can be paused and killed together with its descendants.
//! - Pipes that never block. A read gets all that the child has written before, up to the size of
//!   the buffer.
//! - A [`Poller`], which waits until a pipe may be ready. It may also name pipes that aren't.
//! - A [`Guard`], which ends the children when the host dies.
//! - The rules in `programs`, which say whether the system can start a file.
//!
//! The rest is optional: [`ForkServer::start`] may fail, [`usage()`] may know nothing, and [`Strays`]
//! may do nothing. They work only on Linux.

mod child;
mod fork;
mod guard;
mod limits;
mod poller;
mod programs;
mod strays;
mod usage;

pub(super) use self::child::{Child, Reader, Started, Writer};
pub(super) use self::fork::ForkServer;
pub(super) use self::guard::Guard;
pub use self::limits::allow_files_for;
pub(super) use self::poller::{Pipe, Poller};
pub(super) use self::programs::{SPLITS_SCRIPT_ARGUMENTS, is_unknown_format};
pub use self::programs::{is_executable, is_installed};
pub use self::strays::Strays;
pub(crate) use self::usage::free_memory;
pub(super) use self::usage::{Usage, memory, usage};
