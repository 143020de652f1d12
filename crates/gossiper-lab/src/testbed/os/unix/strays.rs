//! Ends processes that have left the process group of their node.
//!
//! A signal to a process group doesn't reach processes that have moved to another group or session.
//! On Linux, a process can adopt the orphans among its descendants. So when a node has ended,
//! everything that it has started is a child of the host. A child's number isn't reused until the
//! host has collected its exit status, so the signal can't hit another process.
//!
//! On other systems, this does nothing.

use std::collections::HashSet;
use std::fs;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

/// Each round ends all remaining processes. Only a process that starts others faster than they are
/// ended needs many rounds.
const ROUNDS_MAX: usize = 1000;

/// Marks a child as a guard or a fork server, and so as no orphan, until it is dropped.
#[derive(Debug)]
pub(super) struct Helper(u32);

impl Helper {
    pub(super) fn new(process: u32) -> Self {
        helpers().push(process);
        Self(process)
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        helpers().retain(|&process| process != self.0);
    }
}

fn helpers() -> MutexGuard<'static, Vec<u32>> {
    static HELPERS: Mutex<Vec<u32>> = Mutex::new(Vec::new());
    HELPERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Adopts orphans. Dropping it kills all children of this process except the testbed's helpers, so
/// a command with several hosts keeps one until all hosts are gone. The default does nothing.
#[derive(Debug, Default)]
pub struct Strays {
    is_on: bool,
}

impl Strays {
    /// Adopts orphans from now on, if that is possible. Does nothing if there are other children,
    /// for example after an `exec` in a script, because their orphans would be mistaken for nodes.
    pub fn adopt() -> Self {
        let is_alone = children("self").all(|child| helpers().contains(&child));
        Self { is_on: is_alone && take_in_orphans() }
    }

    /// All descendants of a process.
    pub(crate) fn of(&self, process: u32) -> HashSet<u32> {
        let mut found = HashSet::new();
        let mut open = vec![process];
        while let Some(process) = open.pop().filter(|_| self.is_on) {
            open.extend(children(&process.to_string()).filter(|&child| found.insert(child)));
        }
        found
    }

    /// Kills those of these processes that are left.
    pub(crate) fn end(&self, processes: &HashSet<u32>) {
        self.end_children(|child| processes.contains(&child));
    }

    /// Collects the exit status of orphans. `nodes` are the children that aren't orphans.
    pub(crate) fn bury(&self, nodes: impl Iterator<Item = u32>) {
        if !self.is_on {
            return;
        }
        let nodes: HashSet<u32> = nodes.chain(helpers().clone()).collect();
        for orphan in children("self").filter(|child| !nodes.contains(child)).filter_map(pid) {
            let _ = waitpid(Some(orphan), WaitOptions::NOHANG);
        }
    }

    fn end_children(&self, is_meant: impl Fn(u32) -> bool) {
        if !self.is_on {
            return;
        }
        for _ in 0..ROUNDS_MAX {
            let mut is_over = true;
            let meant = children("self").filter(|&child| is_meant(child));
            for child in meant.filter_map(pid) {
                is_over = false;
                let _ = kill_process(child, Signal::KILL);
                let _ = waitpid(Some(child), WaitOptions::empty());
            }
            if is_over {
                break;
            }
        }
    }
}

impl Drop for Strays {
    fn drop(&mut self) {
        self.end_children(|child| !helpers().contains(&child));
    }
}

/// The children of a process.
pub(super) fn children(process: &str) -> impl Iterator<Item = u32> + use<> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    let numbers = |list: String| -> Vec<u32> {
        list.split_ascii_whitespace().filter_map(|number| number.parse().ok()).collect()
    };
    lists.flat_map(numbers)
}

fn pid(process: u32) -> Option<Pid> {
    Pid::from_raw(i32::try_from(process).ok()?)
}

#[cfg(target_os = "linux")]
fn take_in_orphans() -> bool {
    use rustix::process::{getpid, set_child_subreaper};
    set_child_subreaper(Some(getpid())).is_ok()
}

#[cfg(not(target_os = "linux"))]
fn take_in_orphans() -> bool {
    false
}
