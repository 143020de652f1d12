//! How long a client's input has waited in the kernel while the node was frozen.

use std::future::poll_fn;
use std::os::fd::AsFd;
use std::pin::pin;
use std::time::{Duration, Instant};

use gossiper_net::channels::{Freezes, Mark};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::task::coop::has_budget_remaining;

use super::Shared;

/// Follows one socket. Its input counts as older by each freeze since the socket was last found empty. A new
/// connection begins with that of the listener, in whose queue it has waited.
#[derive(Clone, Copy, Default)]
pub(super) struct Arrival(Mark);

impl Arrival {
    /// Waits for the socket's next input. This method is as cancel safe as `input`.
    ///
    /// Right after a thaw, tokio may not have noticed the input that has piled up. So `is_empty` must ask the kernel.
    pub(super) async fn watch<T>(
        &mut self,
        shared: &Shared,
        is_empty: impl Fn() -> bool,
        input: impl Future<Output = T>,
    ) -> T {
        let mut input = pin!(input);
        let mut watched = poll_fn(|context| {
            let polled = input.as_mut().poll(context);
            // Tokio also makes a task wait that has used up its turn, and TLS may hold input then.
            if polled.is_pending() && has_budget_remaining() {
                let mark = shared.freezes().map(Freezes::mark).unwrap_or_default();
                if mark != self.0 && is_empty() {
                    self.0 = mark;
                }
            }
            polled
        });
        loop {
            let next_mark = shared.freezes().map(Freezes::next_mark);
            let may_have_moved = async {
                match next_mark {
                    Some(next_mark) => next_mark.await,
                    None => _ = shared.node.wait().await,
                }
            };
            tokio::select! {
                biased;
                input = &mut watched => return input,
                () = may_have_moved => {}
            }
        }
    }

    /// For how long the input may have waited.
    pub(super) fn delay(self, shared: &Shared, now: Instant) -> Duration {
        shared.freezes().map_or(Duration::ZERO, |freezes| freezes.since(self.0, now))
    }
}

/// Whether the kernel has neither data nor a new connection for a socket.
pub(super) fn is_empty(socket: &impl AsFd) -> bool {
    poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&Timespec::default())) == Ok(0)
}
