//! Logs, limits, and the service manager.

use std::ffi::OsStr;
use std::io::{self, IsTerminal as _, Write};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Mutex;
use std::time::Duration;
use std::{env, mem};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task;
use tokio::time::sleep;

use crate::cli::LogFormat;

/// macOS reports no hard limit for open files, but may refuse more than its `OPEN_MAX`.
const OPEN_MAX: u64 = 10_240;

pub(crate) fn log_to_stderr(level: &str, format: LogFormat) {
    let filter = env::var("RUST_LOG").unwrap_or_else(|_| format!("{level},iroh=error,noq=error"));
    let is_colored = io::stderr().is_terminal() && env::var_os("NO_COLOR").is_none();
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(is_colored);
    // If nothing reads stderr anymore, the node goes on. Reporting that to stderr would be a panic.
    let log = log.with_writer(Mutex::new(Lossy { format, dropped: 0 })).log_internal_errors(false);
    match format {
        LogFormat::Text => log.init(),
        LogFormat::Json => log.json().flatten_event(true).init(),
    }
}

/// Writes lines to stderr, and drops them while its reader is stuck. Waiting would stop the node.
struct Lossy {
    format: LogFormat,
    dropped: u64,
}

impl Write for Lossy {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let (mut out, patience) =
            (io::stderr(), Timespec { tv_sec: (self.dropped == 0).into(), tv_nsec: 0 });
        if poll(&mut [PollFd::new(&out, PollFlags::OUT)], Some(&patience))? == 0 {
            self.dropped += 1;
            return Ok(line.len());
        }
        let message = format!("{} lines were dropped, because nothing read the log", self.dropped);
        let notice = match (mem::take(&mut self.dropped), self.format) {
            (0, _) => String::new(),
            (_, LogFormat::Text) => format!("{message}\n"),
            (_, LogFormat::Json) => format!("{}\n", json!({"level": "WARN", "message": message})),
        };
        out.write_all(&[notice.as_bytes(), line].concat()).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

pub(crate) fn files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Prepares for the limits that the system sets on a process.
pub(crate) fn prepare_for_limits() -> io::Result<()> {
    raise_files_max();
    // Without a handler, the system ends a process that exceeds `ulimit -f`. With one, the write fails.
    _ = signal(SignalKind::from_raw(Signal::XFSZ.as_raw()))?;
    // Tokio ends threads after ten idle seconds, and panics if it has none and can't start one. So this
    // keeps one alive.
    tokio::spawn(async {
        loop {
            // Such a panic ends only the inner task.
            _ = tokio::spawn(async { task::spawn_blocking(|| ()).await }).await;
            sleep(Duration::from_secs(4)).await;
        }
    });
    Ok(())
}

/// Each client takes a file descriptor, and the usual soft limit is only 1,024.
fn raise_files_max() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = Some(maximum.unwrap_or(OPEN_MAX).max(files_max()));
    _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
}

/// Reports a state to systemd, if it has started this process; see sd_notify(3).
pub(crate) fn notify(state: &str) {
    let Some(name) = env::var_os("NOTIFY_SOCKET") else { return };
    let send = || UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &socket_address(&name)?);
    if let Err(error) = send() {
        tracing::warn!("can't notify the service manager at {}: {error}", name.display());
    }
}

fn socket_address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}
