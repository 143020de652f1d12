//! Logs and limits.

use std::io::{self, IsTerminal as _, Write};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{env, mem};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::StatVfsMountFlags;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task;
use tokio::time::sleep;
use tracing::level_filters::LevelFilter;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::cli::LogFormat;

/// macOS reports no hard limit for open files, but may refuse more than its `OPEN_MAX`.
const OPEN_MAX: u64 = 10_240;

pub(crate) fn log_to_stderr(level: &str, format: LogFormat) {
    let filter = filter(level, &env::var("RUST_LOG").unwrap_or_default());
    let is_colored = io::stderr().is_terminal() && env::var_os("NO_COLOR").is_none();
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(is_colored);
    let stderr = Stderr { format, is_journal: is_journal(), dropped: Mutex::new(0) };
    // If nothing reads stderr anymore, the node goes on. Reporting that to stderr would be a panic.
    let log = log.with_writer(stderr).log_internal_errors(false);
    match format {
        LogFormat::Text => log.init(),
        LogFormat::Json => log.json().flatten_event(true).init(),
    }
}

/// `EnvFilter` turns off all targets that it isn't told about. So unless `RUST_LOG` has a level for all
/// targets, it only adds to the defaults.
fn filter(level: &str, variable: &str) -> String {
    let directives = Vec::from_iter(variable.split(',').map(str::trim).filter(|it| !it.is_empty()));
    if directives.iter().any(|directive| directive.parse::<LevelFilter>().is_ok()) {
        return directives.join(",");
    }
    [&[level, "h2=error", "iroh=error", "noq=error"], &directives[..]].concat().join(",")
}

/// Whether stderr is systemd's journal; see systemd.exec(5). Children inherit the variable.
fn is_journal() -> bool {
    let stream = rustix::fs::fstat(io::stderr()).map(|it| format!("{}:{}", it.st_dev, it.st_ino));
    stream.is_ok_and(|stream| env::var("JOURNAL_STREAM") == Ok(stream))
}

/// Takes the lines of the log, and drops them while its reader is stuck. Waiting would stop the node.
struct Stderr {
    format: LogFormat,
    is_journal: bool,
    dropped: Mutex<u64>,
}

struct Line<'a> {
    stderr: &'a Stderr,
    level: Level,
}

impl Stderr {
    /// The journal takes a line's priority from its beginning; see sd-daemon(3).
    fn prefix(&self, level: Level) -> &'static str {
        match level {
            _ if !self.is_journal => "",
            Level::ERROR => "<3>",
            Level::WARN => "<4>",
            Level::INFO => "<6>",
            _ => "<7>",
        }
    }
}

impl<'a> MakeWriter<'a> for Stderr {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Line<'a> {
        Line { stderr: self, level: Level::INFO }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Line<'a> {
        Line { stderr: self, level: *event.level() }
    }
}

impl Write for Line<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut dropped = self.stderr.dropped.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut out, patience) =
            (io::stderr(), Timespec { tv_sec: (*dropped == 0).into(), tv_nsec: 0 });
        if poll(&mut [PollFd::new(&out, PollFlags::OUT)], Some(&patience))? == 0 {
            *dropped += 1;
            return Ok(line.len());
        }
        let message = format!("{dropped} lines were dropped, because nothing read the log");
        let warning = self.stderr.prefix(Level::WARN);
        let notice = match (mem::take(&mut *dropped), self.stderr.format) {
            (0, _) => String::new(),
            (_, LogFormat::Text) => format!("{warning}{message}\n"),
            (_, LogFormat::Json) => {
                format!("{warning}{}\n", json!({"level": "WARN", "message": message}))
            }
        };
        let prefix = self.stderr.prefix(self.level);
        out.write_all(&[notice.as_bytes(), prefix.as_bytes(), line].concat()).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Says what to do if a data folder is read-only. systemd's `ProtectSystem=strict` makes nearly all so.
pub(crate) fn read_only_hint(folder: &Path) -> Option<String> {
    let volume = folder.ancestors().find_map(|path| rustix::fs::statvfs(path).ok())?;
    volume.f_flag.contains(StatVfsMountFlags::RDONLY).then(|| {
        format!(
            "under systemd, create the folder and add ReadWritePaths={} to the unit",
            folder.display()
        )
    })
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
