//! A process that has started an interpreter, and forks a copy of itself for each node.
//!
//! A fork starts several times as fast as an interpreter, and shares most of its memory. The server
//! reads requests from the socket at its stdin, and answers each with a number:
//!
//! | request | answer |
//! | --- | --- |
//! | none, when it starts | its own process id |
//! | `fork STDIN STDOUT STDERR`, with the paths of the host's pipes in `/proc` | the id of the copy |
//! | `poll ID`, `wait ID` | the copy's status as `waitpid` gives it, or -1 while it runs |

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{self, Command, ExitStatus, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::process::Pid;

use super::strays::Helper;

/// A server that takes longer to answer is given up, and nodes start without it.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The server ends when this is dropped, or the host dies.
#[derive(Debug)]
pub(crate) struct ForkServer {
    child: process::Child,
    /// `None` after an error, because a late answer would be taken for that of the next request.
    socket: Mutex<Option<BufReader<UnixStream>>>,
    _helper: Helper,
}

impl ForkServer {
    pub(crate) fn start(mut command: Command) -> io::Result<Self> {
        if !cfg!(target_os = "linux") {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let (socket, far_end) = UnixStream::pair()?;
        socket.set_read_timeout(Some(ANSWER_MAX))?;
        // The interpreter chooses its buffers by the kind of file, so these are pipes as for a node.
        command.stdin(OwnedFd::from(far_end)).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.process_group(0).spawn()?;
        drop(command);
        let socket = Mutex::new(Some(BufReader::new(socket)));
        let server = Self { _helper: Helper::new(child.id()), child, socket };
        // A wrapper may start the interpreter in a container, whose process ids mean nothing here.
        match u32::try_from(server.ask("")?) == Ok(server.child.id()) {
            true => Ok(server),
            false => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Starts a copy in a new process group, with these pipes of the host.
    pub(super) fn fork(&self, pipes: [RawFd; 3]) -> io::Result<Pid> {
        // In a namespace of process ids, `/proc` may know this process by another number.
        let host = std::fs::canonicalize("/proc/self")?;
        let paths = pipes.map(|pipe| format!("{}/fd/{pipe}", host.display()));
        let pid = Some(self.ask(&format!("fork {}\n", paths.join(" ")))?).filter(|&pid| pid > 1);
        pid.and_then(Pid::from_raw).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// Collects the exit status of a copy. Don't ask again once there is one.
    pub(super) fn status(&self, pid: Pid, waits: bool) -> Option<ExitStatus> {
        let request = format!("{} {}\n", if waits { "wait" } else { "poll" }, pid.as_raw_pid());
        self.ask(&request).ok().filter(|&status| status >= 0).map(ExitStatus::from_raw)
    }

    fn ask(&self, request: &str) -> io::Result<i32> {
        let mut slot = self.socket.lock().unwrap_or_else(PoisonError::into_inner);
        let mut socket = slot.take().ok_or(io::ErrorKind::BrokenPipe)?;
        socket.get_mut().write_all(request.as_bytes())?;
        let mut answer = String::new();
        socket.read_line(&mut answer)?;
        let number = answer.trim_end().parse().map_err(io::Error::other)?;
        *slot = Some(socket);
        Ok(number)
    }
}

impl Drop for ForkServer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
