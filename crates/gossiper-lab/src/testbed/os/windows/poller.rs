//! Pipes that never block, and the wait for them.
//!
//! Windows can't wait for anonymous pipes, so these are named pipes. A read is always in progress on
//! each of them, and its result arrives at the poller's completion port. The pipe gets that result
//! only when the port is emptied. So a pipe empties the port itself before it says that it would
//! block, and the port keeps the news for the poller's next wait.

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use std::{mem, process};

use mio::windows::NamedPipe;
use mio::{Events, Interest, Poll, Token};

use crate::testbed::os::{Pipe, Started};

/// Results that are taken from the port at a time.
const EVENTS_MAX: usize = 1024;
/// A wait at the port ends with a tick of the system's timer, which comes 64 times per second.
const TICK_MS: u64 = 16;
/// A write is copied, and accepted at once. This limit lets the rest wait where the host counts it.
const WRITE_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
struct Port {
    poll: Poll,
    events: Events,
    /// The pipes with news since the poller's last wait.
    ready: BTreeSet<Token>,
}

impl Port {
    /// Passes all results to their pipes, after waiting at most this long for the first one.
    fn empty(&mut self, mut timeout: Duration) -> io::Result<()> {
        loop {
            self.poll.poll(&mut self.events, Some(mem::take(&mut timeout)))?;
            self.ready.extend(self.events.iter().map(mio::event::Event::token));
            if self.events.iter().count() < EVENTS_MAX {
                return Ok(());
            }
        }
    }
}

fn lock(port: &Mutex<Port>) -> MutexGuard<'_, Port> {
    port.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reports a pipe when it becomes ready, and not again until it was emptied or filled.
#[derive(Debug)]
pub(crate) struct Poller(Arc<Mutex<Port>>);

impl Poller {
    pub(crate) fn new() -> io::Result<Self> {
        let (poll, events) = (Poll::new()?, Events::with_capacity(EVENTS_MAX));
        Ok(Self(Arc::new(Mutex::new(Port { poll, events, ready: BTreeSet::new() }))))
    }

    /// The longest timeout with which a wait is over within this time.
    pub(crate) fn timeout_within(time: Duration) -> Duration {
        Duration::from_millis((time.as_millis() as u64).saturating_sub(TICK_MS))
    }

    /// Watches a child's pipes until they are closed. Stdout is always among them, because a wait is
    /// too coarse for emptying that pipe at intervals.
    pub(crate) fn watch(&self, place: usize, child: &mut Started, _stdout: bool) -> io::Result<()> {
        for (pipe, end) in [
            (Pipe::Stdin, &mut child.stdin.0),
            (Pipe::Stdout, &mut child.stdout.end),
            (Pipe::Stderr, &mut child.stderr.end),
        ] {
            let both = Interest::READABLE | Interest::WRITABLE;
            lock(&self.0).poll.registry().register(&mut end.pipe, pipe.token(place), both)?;
            end.port = Some(Arc::clone(&self.0));
        }
        Ok(())
    }

    /// The pipes that are ready, after at most this time and a tick.
    pub(crate) fn wait(
        &mut self,
        timeout: Duration,
    ) -> io::Result<impl Iterator<Item = (usize, Pipe)>> {
        let mut port = lock(&self.0);
        let timeout = if port.ready.is_empty() { timeout } else { Duration::ZERO };
        port.empty(timeout)?;
        Ok(mem::take(&mut port.ready).into_iter().map(Pipe::of_token))
    }
}

/// The host's end of a pipe.
#[derive(Debug)]
struct End {
    pipe: NamedPipe,
    /// `None` until the pipe is watched.
    port: Option<Arc<Mutex<Port>>>,
}

impl End {
    /// A new pipe, and the child's end, which blocks as usual.
    fn open(child: &OpenOptions) -> io::Result<(Self, File)> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        // Containers may share the names of pipes, and have equal process ids.
        let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!(r"\\.\pipe\gossiper-{}-{time}-{count}", process::id());
        // The pipe takes one client. If another process comes first, the second call fails.
        Ok((Self { pipe: NamedPipe::new(&name)?, port: None }, child.open(&name)?))
    }
}

/// A child's stdout or stderr.
#[derive(Debug)]
pub(crate) struct Reader {
    end: End,
    is_over: bool,
}

impl Reader {
    pub(super) fn open() -> io::Result<(Self, File)> {
        let (end, file) = End::open(File::options().write(true))?;
        Ok((Self { end, is_over: false }, file))
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(port) = &self.end.port else { return Err(ErrorKind::WouldBlock.into()) };
        let mut port = lock(port);
        let (mut filled, mut is_fresh, mut was_empty) = (0, false, false);
        while filled < buffer.len() && !self.is_over {
            let result = self.end.pipe.read(&mut buffer[filled..]);
            let follows_empty = mem::replace(&mut was_empty, matches!(result, Ok(0)));
            match result {
                // A child may write no bytes. Only the end of the pipe repeats without the port.
                Ok(0) => (self.is_over, is_fresh) = (follows_empty, false),
                Ok(bytes) => (filled, is_fresh) = (filled + bytes, false),
                Err(error) if error.kind() != ErrorKind::WouldBlock => self.is_over = true,
                Err(error) if is_fresh && filled == 0 => return Err(error),
                Err(_) if is_fresh => break,
                Err(_) => {
                    port.empty(Duration::ZERO)?;
                    is_fresh = true;
                }
            }
        }
        Ok(filled)
    }
}

/// A child's stdin. After it is dropped, the poller's waits complete its last write, and close it.
#[derive(Debug)]
pub(crate) struct Writer(End);

impl Writer {
    pub(super) fn open() -> io::Result<(Self, File)> {
        End::open(File::options().read(true)).map(|(end, file)| (Self(end), file))
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (End { pipe, port }, bytes) = (&mut self.0, &bytes[..bytes.len().min(WRITE_BYTES_MAX)]);
        match pipe.write(bytes) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                // A thread that holds the port is emptying it, or is waiting at it.
                let Some(Ok(mut port)) = port.as_ref().map(|it| it.try_lock()) else {
                    return Err(error);
                };
                port.empty(Duration::ZERO)?;
                pipe.write(bytes)
            }
            result => result,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
