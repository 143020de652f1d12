//! The side for Unix.

mod child;
mod fork;
mod guard;
mod limits;
mod poller;
mod programs;
mod shell;
mod strays;
mod usage;

pub(crate) use self::child::{Child, PAUSE_REFUSAL, Reader, START_TIME_MAX, Writer};
pub(crate) use self::fork::ForkServer;
pub(crate) use self::guard::Guard;
pub use self::limits::allow_files_for;
pub(crate) use self::poller::Poller;
pub(crate) use self::programs::{
    IGNORES_CASE, RUNS_SCRIPTS, SPLITS_SCRIPT_ARGUMENTS, start_advice,
};
pub use self::programs::{
    JAVA_FLAGS, PYTHON_NAMES, create_script, is_executable, is_installed, replace_process,
};
pub use self::shell::{
    BROWSER_OPENER, arguments, interrupts, join_program, link_folder, quote, split_program,
    stop_requests,
};
pub use self::strays::Strays;
pub use self::usage::memory_below;
pub(crate) use self::usage::{free_memory, memory, usage};
