//! Notices when this process didn't run while its kernel did, as after SIGSTOP or in a frozen cgroup. It misses
//! a suspend, and most pauses of a virtual machine, because [`Instant`] stands still in those.
//!
//! The kernel goes on receiving meanwhile, and doesn't say how long the data in a socket has waited.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::time::sleep;

/// How often the node shows that it runs. A freeze can seem longer by this much.
const BEAT: Duration = Duration::from_millis(250);
/// A pause of this length between two beats is a freeze.
const FREEZE_MIN: Duration = Duration::from_secs(1);
/// After a thaw, the runtime has this long to wake the tasks whose sockets have data.
const WAKES_IN: Duration = Duration::from_millis(100);

/// The freezes of a node. Clones share them.
///
/// A reader takes a [`mark`](Self::mark) whenever it has had to wait for its socket. The data that it reads from
/// then on has waited for at most the time [`since`](Self::since) that mark. The answers are right even if the
/// reader is the first task to run after a thaw.
#[derive(Clone, Debug)]
pub struct Freezes(Arc<Mutex<State>>);

/// The length of all freezes up to some moment. The default is the node's start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mark(Duration);

/// One time in which the node didn't run.
#[derive(Clone, Copy, Debug)]
pub struct Freeze {
    /// When the node ran again.
    pub ended: Instant,
    /// How long it lasted.
    pub length: Duration,
}

#[derive(Debug)]
struct State {
    /// When the node was last seen running.
    ran: Instant,
    last: Option<Freeze>,
    /// The length of all freezes.
    total: Duration,
    /// The same without those whose data may still wait in a socket that has woken no task.
    settled: Mark,
}

impl State {
    fn observe(&mut self, now: Instant) {
        let length = now.saturating_duration_since(self.ran);
        self.ran = self.ran.max(now);
        if length >= FREEZE_MIN {
            (self.last, self.total) = (Some(Freeze { ended: now, length }), self.total + length);
        }
    }

    /// Returns the time until the next beat.
    fn beat(&mut self, now: Instant) -> Duration {
        self.observe(now);
        if self.last.is_some_and(|last| now < last.ended + WAKES_IN) {
            return WAKES_IN;
        }
        self.settled = Mark(self.total);
        BEAT
    }
}

impl Freezes {
    pub(crate) fn new(ran: Instant) -> Self {
        let state = State { ran, last: None, total: Duration::ZERO, settled: Mark::default() };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Must run for as long as the node does.
    pub(crate) async fn watch(self) {
        loop {
            let pause = self.state().beat(Instant::now());
            sleep(pause).await;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Covers the freezes that can't have held up data which has only just woken its reader.
    #[must_use]
    pub fn mark(&self) -> Mark {
        self.state().settled
    }

    /// For how long the node was frozen after a mark.
    #[must_use]
    pub fn since(&self, mark: Mark, now: Instant) -> Duration {
        let mut state = self.state();
        state.observe(now);
        state.total.saturating_sub(mark.0)
    }

    /// The last freeze, if it has ended within this time.
    #[must_use]
    pub fn within(&self, time: Duration, now: Instant) -> Option<Freeze> {
        let mut state = self.state();
        state.observe(now);
        state.last.filter(|last| now < last.ended + time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_freeze_counts_until_its_reader_has_found_the_socket_empty_after_it() {
        let start = Instant::now();
        let freezes = Freezes::new(start);
        freezes.state().beat(start + BEAT);
        let (before, length) = (freezes.mark(), Duration::from_secs(70));
        assert_eq!(freezes.since(before, start + BEAT), Duration::ZERO);

        let thaw = start + BEAT + length;
        assert_eq!(freezes.since(before, thaw), length, "the reader runs before the next beat");
        let pause = freezes.state().beat(thaw);
        assert_eq!(freezes.since(freezes.mark(), thaw), length, "its socket wakes it only now");
        freezes.state().beat(thaw + pause);
        assert_eq!(freezes.since(freezes.mark(), thaw + pause), Duration::ZERO);
        assert_eq!(freezes.since(before, thaw + pause), length, "this reader was busy");
    }
}
