//! Finds the value 0 where a message leaves it out.
//!
//! With `omitempty`, Go writes `{"type":"push","value":0}` as `{"type":"push"}`, and the receiver reads the missing field
//! as 0. So a message that lacks exactly one of the values that its format has room for carries 0, if its sender has 0.
//! That only says what the sender has meant. Whether the value arrives shows in the receiver's answer to `read`.

use std::time::Duration;

use super::evidence::{Evidence, Link, TIMEOUT};
use super::names::Hints;
use super::replies::REACTION;
use super::roles::Shape;

/// How many values the messages of one format have had.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Room {
    /// No message has had a value yet.
    #[default]
    Unknown,
    /// Each has had one value, or one in each object of its list. This is the shape of such a message.
    Like(Shape),
    /// The number varies, so a missing value means nothing.
    Varies,
}

/// A message that a node sends just now.
pub(super) struct Sent {
    pub(super) at: Duration,
    pub(super) link: Link,
    pub(super) hints: Hints,
    pub(super) seems_reply: bool,
    /// The number of its values, and that of the objects in its lists.
    pub(super) values: usize,
    pub(super) records: usize,
    /// Whether the sender has the value 0, and the body doesn't show it.
    pub(super) may_omit: bool,
}

impl Room {
    /// Learns from a message. If it lacks a value that can only be 0, returns the shape that it would have with that value.
    pub(super) fn with_zero(&mut self, sent: &Sent, shape: Shape) -> Option<Shape> {
        let model = match *self {
            Self::Varies => return None,
            Self::Unknown if sent.values == 0 && sent.may_omit => return None,
            Self::Unknown => shape,
            // Gossip may differ from a forward only in its list.
            Self::Like(model) if sent.values > 0 && shape.is_listed != model.is_listed => {
                return None;
            }
            Self::Like(model) => model,
        };
        let room = if model.is_listed { sent.records } else { 1 };
        let has_gap = model.is_listed || shape.fields != model.fields;
        let lacks_zero = sent.may_omit && has_gap && sent.values + 1 == room;
        *self = if lacks_zero || sent.values == room { Self::Like(model) } else { Self::Varies };
        lacks_zero.then_some(model)
    }
}

impl Sent {
    /// Whether a message without values, in a format that has never had any, delivers 0 directly. The sender has left
    /// out 0 in a forward at the time `forwarded`.
    pub(super) fn is_direct_zero(&self, forwarded: Duration, evidence: &Evidence) -> bool {
        let heard = evidence.heard(self.link);
        let may_answer = heard.messages > 0 && self.at <= heard.last + REACTION;
        let follows_timeout = self.at >= forwarded + TIMEOUT && !self.hints.says_gossip;
        !self.seems_reply && (self.hints.says_direct || follows_timeout && !may_answer)
    }
}
