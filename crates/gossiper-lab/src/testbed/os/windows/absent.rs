//! The parts of the Unix side that Windows doesn't need, or doesn't offer.

use std::io;
use std::process::Command;

use crate::testbed::Error;
use crate::testbed::os::Usage;

/// Windows can't fork, so each node starts an interpreter of its own.
#[derive(Debug)]
pub(crate) enum ForkServer {}

impl ForkServer {
    pub(crate) fn start(_: Command) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// When the host dies, Windows closes its job objects, and so kills the nodes without a guard.
#[derive(Debug)]
pub(crate) struct Guard;

impl Guard {
    pub(crate) fn start() -> io::Result<Self> {
        Ok(Self)
    }

    pub(crate) fn watch(&mut self, _: u32) {}

    pub(crate) fn forget(&mut self, _: u32) {}
}

/// Does nothing, because Windows allows millions of open files.
///
/// # Errors
///
/// Never on Windows.
pub fn allow_files_for(_nodes: usize) -> Result<(), Error> {
    Ok(())
}

pub(crate) fn usage(_: u32) -> Option<Usage> {
    None
}

pub(crate) fn memory(_: u32) -> Option<u64> {
    None
}

/// Returns no sizes, because only Linux tells the memory of a process's descendants.
pub fn memory_below(_process: u32) -> Vec<u64> {
    Vec::new()
}

pub(crate) fn free_memory() -> Option<u64> {
    None
}
