//! A node that can't store is down for its peers.

use std::time::{Duration, Instant};

use super::Output;
use super::context::Context;

/// How long a disk may fail before the node is down for its peers. Many failures end with the next attempt.
const FAILS_FOR: Duration = Duration::from_secs(2);

/// Whether the node can store messages. The host hears of each change from or to `Failed`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Disk {
    Works,
    FailsSince(Instant),
    /// It has failed for so long that the node has closed its connections.
    Failed,
}

impl Disk {
    pub(super) fn tick(&mut self, cx: &mut Context) {
        let (now, before) = (cx.now.at, *self);
        *self = match before {
            _ if cx.backlog.failure(now).is_none() => Self::Works,
            Self::Works => Self::FailsSince(now),
            Self::FailsSince(since) if now - since < FAILS_FOR => before,
            Self::FailsSince(_) | Self::Failed => Self::Failed,
        };
        if (before == Self::Failed) != (*self == Self::Failed) {
            cx.outputs.push(Output::Storing(*self != Self::Failed));
        }
    }
}
