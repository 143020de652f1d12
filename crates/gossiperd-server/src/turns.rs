//! Keeps deliveries from holding up requests.
//!
//! Tokio runs tasks in the order in which they were woken. If a message woke 10,000 subscribers at once, its
//! publisher would get its answer after all of them. So work for subscribers comes in small parts, and each
//! part waits for a turn. Between two turns, a thread runs everything else that is ready.

use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::yield_now;

/// How many subscribers one turn serves. Writing to them takes about a millisecond, and shorter turns cost CPU time.
pub(crate) const SUBSCRIBERS_PER_TURN: usize = 128;

/// A fair queue that lets one task per thread pass at a time.
///
/// Only a task of its own may wait here. A future that a client can keep from being polled, such as the body
/// of a response, would keep its turn.
pub(crate) struct Turns(Semaphore);

impl Turns {
    pub(crate) fn new() -> Self {
        Self(Semaphore::new(Handle::current().metrics().num_workers()))
    }

    /// Waits for a turn, which lasts until the caller waits again.
    pub(crate) async fn wait(&self) {
        let _permit = self.0.acquire().await;
        yield_now().await;
    }
}
