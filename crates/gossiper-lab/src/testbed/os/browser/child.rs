//! A Python process in the page's worker.

use std::collections::BTreeMap;
use std::fs::File;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use super::ForkServer;
use super::worker::call;
use crate::testbed::os::{Started, Usage};

/// Why a process can't be paused.
pub(crate) const PAUSE_REFUSAL: Option<&str> = Some("the page has no signal that stops a process");
/// The worker's clock doesn't count an interpreter's start.
pub(crate) const START_TIME_MAX: Duration = Duration::ZERO;

pub(crate) type Reader = File;
pub(crate) type Writer = File;

/// An exit code. On this target, the standard library's type can't hold one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExitStatus(i32);

impl ExitStatus {
    pub(crate) fn success(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn code(self) -> Option<i32> {
        Some(self.0)
    }
}

impl fmt::Display for ExitStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "exit status: {}", self.0)
    }
}

/// A process. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Child {
    id: u32,
    status: Option<ExitStatus>,
}

impl Child {
    pub(crate) fn spawn(command: Command) -> io::Result<Started> {
        let args: Vec<_> = command.get_args().map(|it| it.to_string_lossy()).collect();
        // The worker keeps an image for each command line, so the large environment travels once.
        let id = call::<Option<u32>>(("fork", &args)).unwrap_or_else(|| {
            let variables =
                command.get_envs().filter_map(|(name, value)| name.to_str().zip(value?.to_str()));
            call::<()>(("prepare", &args, BTreeMap::from_iter(variables)));
            call(("fork", &args))
        });
        let child = Self { id, status: None };
        let pipe = |number: u8| File::open(format!("/dev/pipe/{id}/{number}"));
        Ok(Started { child, stdin: pipe(0)?, stdout: pipe(1)?, stderr: pipe(2)? })
    }

    pub(crate) fn fork(server: &Arc<ForkServer>) -> io::Result<Started> {
        match **server {}
    }

    pub(crate) fn id(&self) -> u32 {
        self.id
    }

    /// How it has ended, or `None` while it runs.
    pub(crate) fn ended(&mut self) -> Option<String> {
        self.status =
            self.status.or_else(|| call::<Option<_>>(("status", self.id)).map(ExitStatus));
        Some(format!("exit code {}", self.status?.0))
    }

    /// The status that [`Self::ended`] has found.
    pub(crate) fn status(&self) -> Option<ExitStatus> {
        self.status
    }

    /// Does nothing. The commands refuse a pause beforehand, with [`PAUSE_REFUSAL`].
    pub(crate) fn pause(&self, _is_paused: bool) {}

    /// Kills it. The worker then forgets the process.
    pub(crate) fn kill(&mut self) {
        self.status = self.status.or(call::<Option<_>>(("kill", self.id)).map(ExitStatus));
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A process that can run does so in each wait. So it is blocked unless its CPU time grows.
pub(crate) fn usage(process: u32) -> Option<Usage> {
    let cpu = Duration::from_millis(call::<Option<_>>(("cpu", process))?);
    Some(Usage { cpu, reaped_cpu: Duration::ZERO, starved: Duration::ZERO, is_blocked: true })
}
