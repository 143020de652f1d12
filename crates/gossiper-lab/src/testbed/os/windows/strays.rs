//! Ends processes that aren't in the job object of their node.
//!
//! A process joins its job a moment after its start. If it starts another process in that moment, or
//! if the host is killed in that moment, the node's job doesn't help. So the host itself joins a job,
//! which all of its descendants inherit, and which Windows closes when the host ends in any way.

use std::collections::HashSet;
use std::io;
use std::sync::OnceLock;

use win32job::{ExtendedLimitInfo, Job};

/// Lets no descendant outlive this process. The default does nothing.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Strays;

impl Strays {
    /// All processes that start from now on end with this process, if that is possible.
    pub fn adopt() -> Self {
        // Closing this job would kill the host too, so it stays open until the end.
        static JOB: OnceLock<Option<Job>> = OnceLock::new();
        JOB.get_or_init(|| deadly_job().ok().filter(|job| job.assign_current_process().is_ok()));
        Self
    }

    /// The descendants of a process that its own job wouldn't end. None are known.
    pub(crate) fn of(&self, _: u32) -> HashSet<u32> {
        HashSet::new()
    }

    pub(crate) fn end(&self, _: &HashSet<u32>) {}

    /// Windows keeps no exit status of an orphan.
    pub(crate) fn bury(&self, _: impl Iterator<Item = u32>) {}
}

/// A job object that kills its processes when it is closed.
pub(super) fn deadly_job() -> io::Result<Job> {
    Ok(Job::create_with_limit_info(ExtendedLimitInfo::new().limit_kill_on_job_close())?)
}
