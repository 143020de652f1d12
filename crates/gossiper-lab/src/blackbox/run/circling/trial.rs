//! One trial: do extra copies of a message come back to the node that got them?
//!
//! The suspect gets a burst of copies. A timer goes on as before, but a node that forwards every copy sends that many more. Its
//! receivers then get a burst of what it has sent, and so on. A burst dies out at a timer, at a node that only answers, and at the
//! leaves of a tree. If one node has forwarded several bursts, the values circle. Silence alone proves nothing.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use gossiper_core::Instant;
use serde_json::{Map, Value};

use super::suspects::{Content, Link, Suspect};
use crate::run::message::Message;

/// A node has this long to forward a burst.
pub(super) const PATIENCE: Duration = Duration::from_secs(4);
/// The smallest burst. Half of it is more than the requests that a waiting timer has open.
pub(super) const BURST_MIN: u32 = 64;
/// The bursts that one node must forward. A handshake or a small hop limit ends a burst earlier.
pub(super) const LAPS: u32 = 4;
/// The `msg_id` of all extra copies. It is arbitrary, and fits into 32 bits.
const EXTRA_ID: u32 = 2_147_480_113;

/// The messages that a node has sent in answer to its burst.
#[derive(Debug, Default)]
struct Reaction {
    /// The time in which its sends count.
    window: Range<Instant>,
    /// Its sends of the content, without those that a timer explains.
    surplus: u32,
    /// For each receiver, the number of those sends, and the last one.
    sent: BTreeMap<usize, (u32, Message)>,
}

#[derive(Debug)]
pub(super) struct Trial {
    pub(super) suspect: Suspect,
    /// The copies in a burst.
    pub(super) burst: u32,
    reactions: BTreeMap<usize, Reaction>,
    /// The number of bursts that each node has forwarded.
    laps: BTreeMap<usize, u32>,
}

impl Trial {
    pub(super) fn new(suspect: Suspect, nodes: usize) -> Self {
        let (reactions, laps) = Default::default();
        Self { suspect, burst: BURST_MIN + 2 * nodes as u32, reactions, laps }
    }

    /// The most bursts that one node has forwarded.
    pub(super) fn laps(&self) -> u32 {
        self.laps.values().copied().max().unwrap_or(0)
    }

    /// When the burst has died out, unless a node forwards it before.
    pub(super) fn deadline(&self) -> Instant {
        self.reactions.values().map(|reaction| reaction.window.end).max().unwrap_or_default()
    }

    /// Starts to watch a node. Returns whether it needs a burst, because it isn't busy with an earlier burst.
    pub(super) fn expect(&mut self, node: usize, window: Range<Instant>) -> bool {
        self.reactions.retain(|_, reaction| reaction.window.end > window.start);
        let is_idle = !self.reactions.contains_key(&node);
        self.reactions.entry(node).or_insert(Reaction { window, ..Reaction::default() });
        is_idle
    }

    /// Watches only this node, which gets no further burst. If it still completes a lap, its timer has caused the laps.
    pub(super) fn begin_control(&mut self, node: usize, window: Range<Instant>) {
        self.reactions = [(node, Reaction { window, ..Reaction::default() })].into();
    }

    /// A node sends a message. If the node has now forwarded its burst, returns the links and messages of the next bursts.
    pub(super) fn on_send(
        &mut self,
        (from, to): Link,
        message: &Message,
        is_held: bool,
        now: Instant,
    ) -> Option<Vec<(Link, Message)>> {
        let reaction = self.reactions.get_mut(&from).filter(|it| it.window.contains(&now))?;
        if Content::of(message) != Some(self.suspect.content) {
            // No node gets the copies that are held, so this repeat comes from a timer.
            reaction.surplus = reaction.surplus.saturating_sub(is_held.into());
            return None;
        }
        let count = reaction.sent.get(&to).map_or(0, |&(count, _)| count);
        reaction.sent.insert(to, (count + 1, message.clone()));
        reaction.surplus += 1;
        if reaction.surplus < self.burst / 2 {
            return None;
        }
        *self.laps.entry(from).or_default() += 1;
        let sent = self.reactions.remove(&from)?.sent;
        // The node's timer may also have used a link that the burst hasn't taken.
        let most = sent.values().map(|&(count, _)| count).max()?;
        let taken = sent.into_iter().filter(|(_, (count, _))| 2 * count > most);
        Some(taken.map(|(to, (_, message))| ((from, to), message)).collect())
    }
}

/// A copy of a message, with a `msg_id` by which [`answers_extra_copy`] knows its answers.
pub(super) fn extra_copy(mut message: Message) -> Message {
    let Message { line, body, .. } = &mut message;
    let mut fields: Map<_, _> = serde_json::from_slice(&line[body.clone()]).unwrap_or_default();
    if let Some(id) = fields.get_mut("msg_id") {
        *id = if id.is_string() { EXTRA_ID.to_string().into() } else { EXTRA_ID.into() };
        let text = Value::Object(fields).to_string();
        *line = [&line[..body.start], text.as_bytes(), &line[body.end..]].concat().into();
        body.end = body.start + text.len();
    }
    message
}

/// No node expects such an answer, and some nodes would crash on it.
pub(super) fn answers_extra_copy(message: &Message) -> bool {
    message.reading.is_reply
        && memchr::memmem::find(&message.line, EXTRA_ID.to_string().as_bytes()).is_some()
}
