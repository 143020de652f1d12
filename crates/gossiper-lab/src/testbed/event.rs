//! The one stream of events, for `check`, `test`, `compare`, and `play`: each transition of a message, and each change of a
//! node or of the faults.
//!
//! The [`Wire`](super::Wire) makes every event. A command records nothing else about its cluster, and keeps a view of the stream:
//!
//! | command | view | file |
//! | --- | --- | --- |
//! | `check` | the `Trace`, which indexes the stream for the rules | a saved failure |
//! | `test`, `compare` | the `Journal`, which has a line for each message | `net.jsonl`; replaying `faults.jsonl` repeats the changes |
//! | `play` | the `Tape`, which adds the meaning of each message | a saved session |

use std::collections::BTreeSet;

use gossiper_core::Instant;

use crate::fault::Rules;
use crate::network::{DropReason, Envelope, Latency};

/// An event of the stream. Each command chooses the payload `M` that it needs for a message.
#[derive(Clone, Debug)]
pub(crate) enum Event<M> {
    Message(MessageEvent<M>),
    Change(Change),
}

/// A message has made a transition.
#[derive(Clone, Debug)]
pub(crate) struct MessageEvent<M> {
    pub(crate) at: Instant,
    pub(crate) transition: Transition,
    pub(crate) envelope: Envelope<M>,
}

/// A step in the life of a message. The first step is `Sent`, and the last is `Delivered` or `Dropped`.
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
    Dropped(DropReason),
}

/// A change of the cluster. Nodes are given by index.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Started(usize),
    Killed(usize),
    /// A node has ended by itself, with a status such as `exit code 1`.
    Ended(usize, String),
    /// These faults are in force from now on.
    Faults(Box<Faults>),
}

/// All faults that are in force at one moment, apart from nodes that are down.
#[derive(Clone, Debug, Default)]
pub(crate) struct Faults {
    pub(crate) rules: Rules,
    pub(crate) latency: Latency,
    pub(crate) paused: BTreeSet<usize>,
    /// Whether messages are stopped in flight.
    pub(crate) is_holding: bool,
    /// Whether the nodes' clocks stand still, too.
    pub(crate) is_frozen: bool,
}

/// Tells a message in flight from all others, also from its duplicate. Older messages come first.
pub(crate) type Key = (u64, bool);

pub(crate) fn key<M>(envelope: &Envelope<M>) -> Key {
    (envelope.id, envelope.is_copy)
}
