//! The side for a web page, on `wasm32-wasip1`. The page's worker runs the processes, which are all
//! Python interpreters. Its code is in the repository's folder `site`.

mod absent;
mod child;
mod poller;
pub mod worker;

pub use self::absent::*;
pub(crate) use self::child::{
    Child, ExitStatus, PAUSE_REFUSAL, Reader, START_TIME_MAX, Writer, usage,
};
pub(crate) use self::poller::Poller;

/// The page has one thread, so the job is done when this returns.
pub(crate) fn spawn(_: &std::thread::Scope<'_, '_>, job: impl FnOnce()) {
    job();
}
