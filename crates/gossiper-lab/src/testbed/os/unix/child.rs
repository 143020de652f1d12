//! A process in a process group of its own.

use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{self, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use mio::unix::pipe;
pub(crate) use mio::unix::pipe::{Receiver as Reader, Sender as Writer};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, kill_process_group, waitpgid};

use super::ForkServer;
use crate::testbed::os::Started;

/// Why a process can't be paused. Here, it can.
pub(crate) const PAUSE_REFUSAL: Option<&str> = None;
/// The time that an interpreter's start may add to its first turn. On Linux, nodes are forked from one interpreter, and
/// the watchdog knows their CPU time. Elsewhere, all interpreters of a cluster start at once, and get as long as on Windows.
pub(crate) const START_TIME_MAX: Duration =
    Duration::from_secs(if cfg!(target_os = "linux") { 0 } else { 60 });

/// A process. Dropping it kills its process group.
#[derive(Debug)]
pub(crate) struct Child {
    pid: Pid,
    parent: Parent,
    /// Once the status is collected, another process may get the number.
    status: Option<ExitStatus>,
    is_killed: bool,
}

/// The process that collects a child's exit status.
#[derive(Debug)]
enum Parent {
    Host(process::Child),
    Server(Arc<ForkServer>),
}

impl Child {
    pub(crate) fn spawn(mut command: Command) -> io::Result<Started> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.process_group(0).spawn()?;
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(stdin), Some(stdout), Some(stderr)) = pipes else {
            unreachable!("all three were asked for");
        };
        let child = Self::new(Pid::from_child(&child), Parent::Host(child));
        let started =
            Started { child, stdin: stdin.into(), stdout: stdout.into(), stderr: stderr.into() };
        started.stdin.set_nonblocking(true)?;
        started.stdout.set_nonblocking(true)?;
        started.stderr.set_nonblocking(true)?;
        Ok(started)
    }

    pub(crate) fn fork(server: &Arc<ForkServer>) -> io::Result<Started> {
        let ((stdin, input), (output, stdout), (log, stderr)) =
            (pipe::new()?, pipe::new()?, pipe::new()?);
        let pid = server.fork([input.as_raw_fd(), output.as_raw_fd(), log.as_raw_fd()])?;
        Ok(Started {
            child: Self::new(pid, Parent::Server(Arc::clone(server))),
            stdin,
            stdout,
            stderr,
        })
    }

    fn new(pid: Pid, parent: Parent) -> Self {
        Self { pid, parent, status: None, is_killed: false }
    }

    /// The number of the process, which is also that of its group.
    pub(crate) fn id(&self) -> u32 {
        self.pid.as_raw_pid().unsigned_abs()
    }

    /// How it has ended, or `None` while it runs.
    pub(crate) fn ended(&mut self) -> Option<String> {
        let status = self.collect(false)?;
        Some(match (status.code(), status.signal()) {
            (Some(code), _) => format!("exit code {code}"),
            (None, Some(signal)) => format!("signal {signal}"),
            (None, None) => status.to_string(),
        })
    }

    /// The status that [`Self::ended`] has found.
    pub(crate) fn status(&self) -> Option<ExitStatus> {
        self.status
    }

    pub(crate) fn pause(&self, is_paused: bool) {
        self.signal(if is_paused { Signal::STOP } else { Signal::CONT });
    }

    /// Kills it, and waits for its end.
    pub(crate) fn kill(&mut self) {
        if !std::mem::replace(&mut self.is_killed, true) {
            self.signal(Signal::KILL);
            self.collect(true);
            // If this process adopts orphans, each supervisor would leave its node behind as a zombie.
            while waitpgid(self.pid, WaitOptions::empty()).is_ok() {}
        }
    }

    /// Signals the whole group, because a node may be a script that has started another program.
    fn signal(&self, signal: Signal) {
        // An empty group is not an error.
        let _ = kill_process_group(self.pid, signal);
        if self.status.is_none() {
            // The process may have left its group.
            let _ = kill_process(self.pid, signal);
        }
    }

    fn collect(&mut self, waits: bool) -> Option<ExitStatus> {
        self.status = self.status.or_else(|| match &mut self.parent {
            Parent::Host(child) if waits => child.wait().ok(),
            Parent::Host(child) => child.try_wait().ok().flatten(),
            Parent::Server(server) => server.status(self.pid, waits),
        });
        self.status
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.kill();
    }
}
