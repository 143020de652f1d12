//! Gets the values of older peers, which only send them as a part of the history.

use std::io;
use std::sync::Arc;

use gossiper_core::{NodeId, RumorId};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::model::numbers::Position;
use crate::node::ask::catch_up::{CatchUps, Silent, Waiter};
use crate::node::context::Context;

/// Waits for all messages of the peers, as an application can.
#[derive(Default)]
pub(super) enum History {
    /// Nothing is awaited.
    #[default]
    Complete,
    /// The wait has yet to begin.
    Wanted,
    /// Messages are missing, or aren't stored.
    Arriving(Arrival),
    /// Messages up to this position are still in the reorder buffer.
    HeldBack(Position),
}

/// The other ends of a [`Waiter`].
pub(super) struct Arrival {
    /// The wait ends when this is dropped.
    _members: oneshot::Receiver<Result<Vec<NodeId>, Silent>>,
    stored: oneshot::Receiver<Result<RumorId, Arc<io::Error>>>,
}

impl History {
    pub(super) fn is_complete(&self) -> bool {
        matches!(self, Self::Complete)
    }

    /// Takes the next step, if it is due. A wait that fails begins again.
    pub(super) fn resume(&mut self, cx: &mut Context, catch_ups: &mut CatchUps) {
        if let Self::Arriving(arrival) = self {
            match arrival.stored.try_recv() {
                Ok(Ok(_)) => *self = Self::HeldBack(cx.log.end().1),
                Ok(Err(_)) | Err(TryRecvError::Closed) => *self = Self::Wanted,
                Err(TryRecvError::Empty) => {}
            }
        }
        match *self {
            Self::Wanted if cx.backlog.failure(cx.now.at).is_none() => {
                let ((members, _members), (stored, answer)) =
                    (oneshot::channel(), oneshot::channel());
                catch_ups.begin(cx, Waiter { members, stored });
                *self = Self::Arriving(Arrival { _members, stored: answer });
            }
            Self::HeldBack(end) if !cx.log.hides_any(end) => *self = Self::Complete,
            _ => {}
        }
    }
}
