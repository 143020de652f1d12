//! Watches the links for messages that return again and again. Watching changes nothing in a run.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use gossiper_core::Instant;

use crate::run::flow::Passage;
use crate::run::message::Message;

/// A content is suspect after this many deliveries on one link, unless it may be its sender's whole state.
const REPEATS_MIN: u32 = 8;
/// In a surge, a link has carried one content this often, at most this far apart on average.
pub(super) const SURGE: u32 = 256;
const SURGE_INTERVAL: Duration = Duration::from_millis(5);
/// Copies pile up if this many of one content are in flight on one link. A node that waits for its answers has one there,
/// and one more for each timeout.
const PILE: u32 = 8;
/// A pile of this size is a surge too. Copies that multiply over hundreds of links reach it long before a link has carried [`SURGE`].
const SURGE_PILE: u32 = 32;
/// The pairs of a link and a content that are remembered. Further pairs are never suspect.
const CONTENTS_MAX: usize = 1 << 18;

/// A sender and a receiver.
pub(in crate::blackbox::run) type Link = (usize, usize);

/// A message's type, and a hash of its values.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Content {
    pub(super) kind: u16,
    values: u64,
}

impl Content {
    /// `None` for replies, and for messages without values.
    pub(super) fn of(Message { kind, reading, .. }: &Message) -> Option<Self> {
        (!reading.is_reply && !reading.values.is_empty()).then(|| {
            let mut hasher = DefaultHasher::new();
            reading.values.hash(&mut hasher);
            Self { kind: kind.0, values: hasher.finish() }
        })
    }
}

/// A content that a link carries suspiciously often. The link's receiver is the suspect, because it keeps sending that content, too.
#[derive(Clone, Debug)]
pub(super) struct Suspect {
    pub(super) link: Link,
    pub(super) message: Message,
    pub(super) content: Content,
    pub(super) deliveries: u32,
    /// The mean time between two deliveries.
    pub(super) interval: Duration,
    /// Whether the copies surge or pile up.
    pub(super) is_dense: bool,
}

/// The deliveries of one content on one link.
#[derive(Debug)]
struct Deliveries {
    first: Instant,
    count: u32,
    /// Whether it had more values than all earlier messages of its type, as a node's whole state has.
    is_state: bool,
    /// The number of copies that were in flight together until this time.
    pile: u32,
    pile_until: Instant,
}

/// The contents that each link has delivered.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    deliveries: HashMap<(Link, Content), Deliveries>,
    /// The most values that a link has carried in one message of a type.
    longest: HashMap<(Link, u16), usize>,
    /// How often a node has sent a content to any peer.
    sends: HashMap<(usize, Content), u32>,
}

impl Suspects {
    pub(super) fn has_delivered(&self, link: Link, content: Content) -> bool {
        self.deliveries.contains_key(&(link, content))
    }

    pub(super) fn watch(&mut self, passage: &Passage<'_>, message: &Message) -> Option<Suspect> {
        let (link, at) = ((passage.from, passage.to), passage.arrived?);
        let content = Content::of(message)?;
        if self.deliveries.len() >= CONTENTS_MAX && !self.has_delivered(link, content) {
            return None;
        }
        *self.sends.entry((link.0, content)).or_default() += 1;
        let (len, longest) =
            (message.reading.values.len(), self.longest.entry((link, content.kind)).or_default());
        let is_state = len > std::mem::replace(longest, len.max(*longest));
        let fresh = Deliveries { first: at, count: 0, is_state, pile: 0, pile_until: at };
        let seen = self.deliveries.entry((link, content)).or_insert(fresh);
        seen.count += 1;
        if passage.sent >= seen.pile_until {
            (seen.pile, seen.pile_until) = (0, at);
        }
        seen.pile += 1;
        let interval = (at - seen.first) / seen.count;
        let is_surge = seen.count >= SURGE && interval <= SURGE_INTERVAL || seen.pile >= SURGE_PILE;
        let keeps_returning = seen.count > REPEATS_MIN && !seen.is_state;
        let is_dense = is_surge || seen.pile >= PILE;
        let passed_on = *self.sends.get(&(link.1, content))?;
        // A fast timer piles up its state, too, so only a surge justifies a trial of a state.
        let is_suspect = (is_surge || keeps_returning) && passed_on >= REPEATS_MIN;
        is_suspect.then(|| {
            let (message, deliveries) = (message.clone(), seen.count);
            Suspect { link, message, content, deliveries, interval, is_dense }
        })
    }
}
