//! Ends the process on SIGTERM and SIGINT.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;
use std::{fs, io, process, thread};

use tokio::runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};

/// How long a node may take to stop. This leaves the system a second of the five that we promise.
const STOP_TIME_MAX: Duration = Duration::from_secs(4);
/// How much of that second the last warning may take.
const WARNING_TIME_MAX: Duration = Duration::from_millis(500);

/// Calls `then` at the first signal. It has its own thread, because a disk or a log that hangs can
/// block all others.
fn on_signal(then: impl FnOnce(SignalKind) + Send + 'static) -> io::Result<()> {
    let runtime = runtime::Builder::new_current_thread().enable_io().build()?;
    let (mut interrupt, mut terminate) = {
        let _context = runtime.enter();
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?)
    };
    let first = async move {
        tokio::select! {
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = terminate.recv() => SignalKind::terminate(),
        }
    };
    thread::Builder::new().name("signals".into()).spawn(move || then(runtime.block_on(first)))?;
    Ok(())
}

/// The kernel drops the signals of process 1 unless it handles them; see pid_namespaces(7).
pub fn exit_as_usual() -> io::Result<()> {
    if process::id() != 1 {
        return Ok(());
    }
    on_signal(exit_by)
}

static FAREWELL: OnceLock<fn()> = OnceLock::new();

/// Lets a command that has called [`exit_as_usual`] say something before a signal ends it. Only the first call counts.
pub fn before_exit(farewell: fn()) -> io::Result<()> {
    let has_handler = FAREWELL.set(farewell).is_err() || process::id() == 1;
    if has_handler || ignores_signals() { Ok(()) } else { on_signal(exit_by) }
}

/// A script's shell lets its background jobs ignore SIGINT, and a handler would undo that. Only Linux tells this to
/// safe code; see proc_pid_status(5).
fn ignores_signals() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    let is_ignored = |signal: SignalKind| mask & (1 << (signal.as_raw_value() - 1)) != 0;
    is_ignored(SignalKind::interrupt()) || is_ignored(SignalKind::terminate())
}

fn exit_by(signal: SignalKind) {
    if let Some(&farewell) = FAREWELL.get() {
        // The farewell may block, as in a write to a full pipe.
        let (sender, has_ended) = mpsc::channel();
        _ = thread::Builder::new().spawn(move || {
            farewell();
            _ = sender.send(());
        });
        _ = has_ended.recv_timeout(STOP_TIME_MAX);
    }
    // After Ctrl-C, a shell leaves its loop or script only if the signal itself has ended the command.
    if process::id() != 1 {
        _ = signal_hook::low_level::emulate_default_handler(signal.as_raw_value());
    }
    process::exit(exit_code(signal));
}

/// The code that a shell reports for a process that this signal has ended.
fn exit_code(signal: SignalKind) -> i32 {
    128 + signal.as_raw_value()
}

/// Gives a command a moment to finish after a signal. The future yields the code to exit with. If the
/// command hangs, as in a write to a full pipe, the process exits without it.
pub fn delay_exit() -> io::Result<impl Future<Output = i32>> {
    let (sender, receiver) = oneshot::channel();
    on_signal(move |signal| {
        _ = sender.send(exit_code(signal));
        thread::sleep(STOP_TIME_MAX);
        process::exit(exit_code(signal));
    })?;
    Ok(async { receiver.await.expect("the thread only ends with the process") })
}

/// Ends the process if stopping takes too long. Everything that it has acknowledged is already on disk.
fn exit_soon() {
    thread::sleep(STOP_TIME_MAX);
    let exit_later = || {
        thread::sleep(WARNING_TIME_MAX);
        process::exit(0);
    };
    // A node that was frozen or starved hasn't reached its own deadlines. Logging may block, so another timer runs meanwhile.
    if RUNNING_NODES.load(Ordering::Relaxed) > 0 && thread::Builder::new().spawn(exit_later).is_ok()
    {
        tracing::warn!(
            target: "gossiperd::signals",
            "the stop takes too long, so the process ends now: peers may lack this node's last \
             messages, and if keys were being written, repeat that upload or import"
        );
    }
    process::exit(0);
}

static RUNNING_NODES: AtomicUsize = AtomicUsize::new(0);

/// A node that has yet to finish its requests, and to hear from its peers. If a stop runs out of time while such a node
/// exists, the process warns before it exits.
pub struct RunningNode(());

impl RunningNode {
    /// The node counts until the result is dropped.
    #[must_use]
    pub fn register() -> Self {
        RUNNING_NODES.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        RUNNING_NODES.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Whether the user or the system wants the process to stop.
#[derive(Clone)]
pub struct Stop(watch::Receiver<()>);

impl Stop {
    /// Only signals that come later count, so this comes before the first node.
    pub fn listen() -> io::Result<Self> {
        let (running, stopped) = watch::channel(());
        on_signal(move |_| {
            // Logging may block, so the timer gets its own thread if the system allows one.
            let timer = thread::Builder::new().spawn(exit_soon);
            crate::service::notify("STOPPING=1");
            tracing::info!(target: "gossiperd::signals", "stopping");
            drop(running);
            if timer.is_err() {
                exit_soon();
            }
        })?;
        Ok(Self(stopped))
    }

    /// Ends at the first signal, or immediately if that has come already.
    pub fn signal(&self) -> impl Future<Output = ()> + use<> {
        let mut stopped = self.0.clone();
        async move { _ = stopped.changed().await }
    }

    /// Whether a signal has come. This is true before any future from [`Self::signal`] ends.
    pub fn is_requested(&self) -> bool {
        self.0.has_changed().is_err()
    }

    /// Waits for nodes to start. A signal ends the process at once, because loading messages can
    /// take long. As after a crash, what a node has acknowledged is on its disk.
    pub async fn or_exit<T>(&self, started: impl Future<Output = T>) -> T {
        let started = pin!(started);
        tokio::select! {
            started = started => started,
            () = self.signal() => process::exit(0),
        }
    }
}
