//! The one stream of events about messages, for `check`, `test`, `compare`, and `play`.
//!
//! The [`Wire`](super::Wire) makes every event. A command records nothing else about its messages,
//! and keeps a view of the stream:
//!
//! | command | view | file |
//! | --- | --- | --- |
//! | `check` | the `Trace`, which indexes the stream for the rules | a saved failure |
//! | `test`, `compare` | the `Journal`, which has a line for each message | `net.jsonl` |
//! | `play` | the `Tape`, which adds the meaning of each message | a saved session |

use gossiper_core::Instant;

use crate::network::Envelope;
use crate::recording::Cause;

/// A step on the way of a message. The first step is `Sent`, and the last is `Delivered` or `Dropped`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Transition {
    /// A node or a client has sent the message, or the network has made it as a duplicate.
    Sent,
    /// The message has been stopped in flight.
    Held,
    /// The held message travels on.
    Resumed,
    /// The receiver gets the message now.
    Delivered,
    /// The message will never arrive.
    Dropped(Cause),
}

/// An event of the stream. Each command chooses the payload `M` that it needs for a message.
#[derive(Clone, Debug)]
pub(crate) struct Event<M> {
    pub(crate) at: Instant,
    pub(crate) transition: Transition,
    pub(crate) envelope: Envelope<M>,
}

/// Tells a message in flight from all others, also from its duplicate. Older messages come first.
pub(crate) type Key = (u64, bool);

pub(crate) fn key<M>(envelope: &Envelope<M>) -> Key {
    (envelope.id, envelope.is_copy)
}
