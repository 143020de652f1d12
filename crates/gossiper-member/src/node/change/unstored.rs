//! The changes that are on their way to the log.

use std::collections::{BTreeMap, VecDeque};

use gossiper_core::RumorId;

use crate::format::meaning::{Digest, Meaning};
use crate::model::numbers::Version;
use crate::model::time::LogTime;
use crate::node::context::Context;

/// A write that this node has published.
#[derive(Clone, Copy)]
pub(super) struct OwnWrite {
    pub(super) id: RumorId,
    pub(super) version: Version,
    effect: Effect,
}

#[derive(Clone, Copy)]
enum Effect {
    Removes,
    Sets,
    SetsUntil(LogTime),
}

impl OwnWrite {
    pub(super) fn has_value(&self, now: LogTime) -> bool {
        match self.effect {
            Effect::Removes => false,
            Effect::Sets => true,
            Effect::SetsUntil(end) => now < end,
        }
    }
}

/// One of this node's writes in the order of publishing.
struct Queued {
    topic: Box<str>,
    /// `None` for a removal of the topic.
    key: Option<Box<str>>,
    target: Digest,
    version: Version,
    id: RumorId,
}

/// The log learns of a message only when it is stored and visible. Until then, this part answers for it.
///
/// Invariant: each write of this node's current streams is here or in the log.
/// An entry goes only after the log has shown its message, so look here first, and then in the log.
#[derive(Default)]
pub(super) struct Unstored {
    /// This node's highest write of each key, and its highest removal of each topic.
    writes: BTreeMap<Digest, OwnWrite>,
    queue: VecDeque<Queued>,
}

impl Unstored {
    /// This node's highest write of a key.
    pub(super) fn write(&self, topic: &str, key: &str) -> Option<OwnWrite> {
        self.writes.get(&Digest::of(&[topic, key])).copied()
    }

    /// This node's highest removal of a topic.
    pub(super) fn removal(&self, topic: &str) -> Option<OwnWrite> {
        self.writes.get(&Digest::of(&[topic])).copied()
    }

    /// This node has published a message.
    pub(super) fn add(&mut self, cx: &Context, id: RumorId, topic: &str, meaning: &Meaning) {
        let (key, target, version, effect) = match meaning {
            Meaning::Value { key, version, lifetime_ms, .. } => {
                let effect = match *lifetime_ms {
                    None => Effect::Sets,
                    Some(0) => Effect::Removes,
                    Some(ms) => Effect::SetsUntil(
                        cx.clock.at(cx.now.at) + i64::try_from(ms).unwrap_or(i64::MAX),
                    ),
                };
                (Some(key), Digest::of(&[topic, key]), *version, effect)
            }
            Meaning::Clear { version, .. } => {
                (None, Digest::of(&[topic]), *version, Effect::Removes)
            }
            Meaning::Request { .. } => return,
        };
        self.forget_stored_writes(cx);
        if self.writes.get(&target).is_none_or(|earlier| earlier.version <= version) {
            self.writes.insert(target, OwnWrite { id, version, effect });
            let key = key.map(|key| Box::from(&**key));
            self.queue.push_back(Queued { topic: topic.into(), key, target, version, id });
        }
    }

    /// The log shows this node's messages in their order.
    pub(super) fn forget_stored_writes(&mut self, cx: &Context) {
        while let Some(queued @ Queued { target, id, .. }) = self.queue.front()
            && is_settled(cx, queued)
        {
            if self.writes.get(target).is_some_and(|write| write.id == *id) {
                self.writes.remove(target);
            }
            self.queue.pop_front();
        }
        debug_assert!(self.writes.len() <= self.queue.len());
    }
}

/// Whether the log has shown a write, or has even removed it again.
///
/// The log shows each stream in order, so a later message of the write's stream proves that. A higher id of another stream
/// doesn't. If the node was restored from a backup with its clock set back, its peers send it messages of its own with higher
/// ids than its new ones. So the key must then also have reached the write's rank.
fn is_settled(cx: &Context, Queued { topic, key, version, id, .. }: &Queued) -> bool {
    let has_rank = || {
        let seen = cx.log.seen(topic, key.as_deref().unwrap_or_default(), cx.clock.at(cx.now.at));
        (seen.version, seen.id.unwrap_or(*id)) >= (*version, *id)
    };
    let is_shown =
        cx.log.has_shown(topic, *id) && (cx.log.has_shown_in_stream(topic, *id) || has_rank());
    is_shown || !cx.core.holds(*id)
}
