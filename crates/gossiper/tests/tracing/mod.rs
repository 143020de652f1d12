//! Finds out whether the supervisor can work here. The tests of two suites share this file.

use std::process::Command;

/// Whether this system has the supervisor, and lets a process trace its child.
pub(crate) fn is_possible() -> bool {
    cfg!(all(target_os = "linux", target_arch = "x86_64")) && {
        let mut probe = Command::new(env!("CARGO_BIN_EXE_gossiper"));
        let errors = probe.args(["supervise", "true"]).output().unwrap().stderr;
        !String::from_utf8_lossy(&errors).contains("Operation not permitted")
    }
}
