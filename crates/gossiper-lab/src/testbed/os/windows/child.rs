//! A process in a job object of its own.

use std::io;
use std::os::windows::io::AsRawHandle as _;
use std::os::windows::process::CommandExt as _;
use std::process::{self, Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use win32job::Job;

use super::strays::deadly_job;
use super::{ForkServer, Reader, Writer};
use crate::testbed::os::Started;

/// Why a process can't be paused.
pub(crate) const PAUSE_REFUSAL: Option<&str> = Some("Windows has no signal that stops a process");
/// The time that an interpreter's start may add to its first turn. All interpreters of a cluster
/// start at once, and a virus scanner may read each of their files.
pub(crate) const START_TIME_MAX: Duration = Duration::from_secs(60);
/// With this flag of `CreateProcess`, Ctrl-C reaches the host, but not its nodes.
const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;

/// A process. Dropping it kills all processes in its job.
#[derive(Debug)]
pub(crate) struct Child {
    process: process::Child,
    /// `None` once the process is killed.
    job: Option<Job>,
    status: Option<ExitStatus>,
}

impl Child {
    pub(crate) fn spawn(mut command: Command) -> io::Result<Started> {
        let ((stdin, input), (stdout, output), (stderr, log)) =
            (Writer::open()?, Reader::open()?, Reader::open()?);
        command.stdin(input).stdout(output).stderr(log).creation_flags(CREATE_NEW_PROCESS_GROUP);
        // Otherwise, Python reads and writes pipes in a code page such as cp1252.
        command.env("PYTHONUTF8", "1");
        let job = deadly_job()?;
        let process = command.spawn()?;
        // Whatever the process starts before this line is left to `Strays`.
        let assigned = job.assign_process(process.as_raw_handle() as isize);
        let mut child = Self { process, job: Some(job), status: None };
        match assigned {
            // A process that has ended already can't join a job.
            Err(error) if child.ended().is_none() => Err(error.into()),
            _ => Ok(Started { child, stdin, stdout, stderr }),
        }
    }

    pub(crate) fn fork(server: &Arc<ForkServer>) -> io::Result<Started> {
        match **server {}
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// How it has ended, or `None` while it runs.
    pub(crate) fn ended(&mut self) -> Option<String> {
        self.status = self.status.or_else(|| self.process.try_wait().ok().flatten());
        Some(match self.status?.code()? {
            // The codes of crashes are known in this form, such as 0xc0000005 for a bad address.
            code @ ..0 => format!("exit code {code:#x}"),
            code => format!("exit code {code}"),
        })
    }

    /// The status that [`Self::ended`] has found.
    pub(crate) fn status(&self) -> Option<ExitStatus> {
        self.status
    }

    /// Does nothing. The commands refuse a pause beforehand, with [`PAUSE_REFUSAL`].
    pub(crate) fn pause(&self, _is_paused: bool) {}

    /// Kills it, and waits for its end.
    pub(crate) fn kill(&mut self) {
        if let Some(job) = self.job.take() {
            let _ = self.process.kill();
            drop(job);
            self.status = self.process.wait().ok();
        }
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.kill();
    }
}
