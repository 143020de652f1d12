//! How long a client's input has waited in the kernel while the node was frozen.

use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, Instant};

use gossiper_net::channels::Mark;
use tokio::task::coop::has_budget_remaining;

use super::Shared;

/// Follows one socket. Its input counts as older by each freeze since the socket was last found empty. A new
/// connection begins with that of the listener, in whose queue it has waited.
#[derive(Clone, Copy, Default)]
pub(super) struct Arrival(Mark);

impl Arrival {
    /// Waits for the socket's next input. This method is as cancel safe as `input`.
    pub(super) async fn watch<T>(&mut self, shared: &Shared, input: impl Future<Output = T>) -> T {
        let (mut input, mut was_empty) = (pin!(input), false);
        poll_fn(|context| {
            if was_empty && let Some(freezes) = shared.freezes() {
                self.0 = freezes.mark();
            }
            let polled = input.as_mut().poll(context);
            // Tokio also makes a task wait that has used up its turn.
            was_empty = has_budget_remaining();
            polled
        })
        .await
    }

    /// For how long the input may have waited.
    pub(super) fn delay(self, shared: &Shared, now: Instant) -> Duration {
        shared.freezes().map_or(Duration::ZERO, |freezes| freezes.since(self.0, now))
    }
}
