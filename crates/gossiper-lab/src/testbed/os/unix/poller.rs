//! Waits for the pipes of many children.

use std::io;
use std::time::Duration;

use mio::{Events, Interest, Poll};

use crate::testbed::os::{Pipe, Started};

/// Pipes that are reported after one wait.
const EVENTS_MAX: usize = 1024;

/// Reports a pipe when it becomes ready, and not again until it was emptied or filled.
#[derive(Debug)]
pub(crate) struct Poller {
    poll: Poll,
    events: Events,
}

impl Poller {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { poll: Poll::new()?, events: Events::with_capacity(EVENTS_MAX) })
    }

    /// The longest timeout with which a wait is over within this time.
    pub(crate) fn timeout_within(time: Duration) -> Duration {
        // The system waits for whole milliseconds, and often too long.
        Duration::from_millis(time.as_millis() as u64)
    }

    /// Watches a child's pipes, with or without stdout, until they are closed.
    pub(crate) fn watch(&self, place: usize, child: &mut Started, stdout: bool) -> io::Result<()> {
        let token = |pipe: Pipe| pipe.token(place);
        let registry = self.poll.registry();
        registry.register(&mut child.stdin, token(Pipe::Stdin), Interest::WRITABLE)?;
        if stdout {
            registry.register(&mut child.stdout, token(Pipe::Stdout), Interest::READABLE)?;
        }
        registry.register(&mut child.stderr, token(Pipe::Stderr), Interest::READABLE)
    }

    /// The pipes that are ready, after at most this time. A signal ends the wait early.
    pub(crate) fn wait(
        &mut self,
        timeout: Duration,
    ) -> io::Result<impl Iterator<Item = (usize, Pipe)>> {
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => self.events.clear(),
            result => result?,
        }
        Ok(self.events.iter().map(|event| Pipe::of_token(event.token())))
    }
}
