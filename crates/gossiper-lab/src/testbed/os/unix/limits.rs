//! The system's limits.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::testbed::Error;

/// Open files per node: three pipes and the log.
const FILES_PER_NODE: u64 = 4;
/// Other open files.
const FILES_BESIDES: u64 = 64;

/// Allows this process enough open files for this many nodes.
///
/// # Errors
///
/// If the system allows fewer.
pub fn allow_files_for(nodes: usize) -> Result<(), Error> {
    let needed = nodes as u64 * FILES_PER_NODE + FILES_BESIDES;
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|allowed| needed <= allowed) {
        return Ok(());
    }
    let allowed = limit.maximum.unwrap_or(u64::MAX);
    if needed > allowed {
        return Err(Error::TooManyNodes { needed, allowed });
    }
    setrlimit(Resource::Nofile, Rlimit { current: Some(needed), maximum: limit.maximum })
        .map_err(|error| Error::System { what: "open more files", error: error.into() })
}
