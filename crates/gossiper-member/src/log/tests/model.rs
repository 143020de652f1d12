//! The specification of the log: what a node shows of one topic, given its messages.
//!
//! This model is naive on purpose. It has no index, shares no code with the log, and computes each answer from
//! scratch. `property.rs` compares it with a real `Writer`.
//!
//! Retention leaves a node some choice, so the model has two parts. [`Model::keep`] checks which messages the node
//! has kept. [`Model::answers`] maps those to everything that a client can see. The model assumes that no message is
//! under way for an hour, and that no year passes. The manual's guarantees say what happens otherwise.

use std::collections::{BTreeMap, BTreeSet};

use gossiper_core::RumorId as Id;

/// All times are in seconds.
pub(super) const HOUR: i64 = 3_600;

#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) id: Id,
    /// The publisher's message before this one.
    pub(super) after: Option<Id>,
    pub(super) time: i64,
    pub(super) body: Body,
}

#[derive(Clone, Debug)]
pub(super) enum Body {
    Plain,
    ShortLived {
        ttl: i64,
    },
    /// A message with an idempotency key. Its publisher had seen a removal of each publisher's messages up to `removed`.
    Request {
        name: u32,
        payload: u32,
        removed: Vec<Id>,
    },
    /// Sets a key. With a TTL of 0, it removes the key.
    Change {
        key: u32,
        version: u64,
        ttl: Option<i64>,
    },
    /// Removes the topic: each publisher's messages up to these, and all changes up to the version.
    Removal {
        upto: Vec<Id>,
        version: u64,
    },
}

/// A node's stored copy of a message. A bare copy is an expired value without its payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Kept {
    pub(super) bytes: u64,
    pub(super) is_bare: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) age: i64,
    pub(super) count: usize,
    pub(super) bytes: u64,
    pub(super) total: u64,
}

/// Everything that a client can see.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Answers {
    /// The messages that a subscriber gets from the start.
    pub(super) history: Vec<Id>,
    /// The value of each key.
    pub(super) values: BTreeMap<u32, Id>,
    /// The changes of each key, the newest first.
    pub(super) key_histories: BTreeMap<u32, Vec<Id>>,
    /// The idempotency keys and payloads for which a retry gets the id of an earlier attempt.
    pub(super) taken_names: BTreeSet<(u32, u32)>,
    /// The messages that the reader hasn't acknowledged.
    pub(super) unread: Vec<Id>,
    /// The pinned bytes of values, of tombstones, and of removals.
    pub(super) pinned: [u64; 3],
}

pub(super) struct Model {
    pub(super) limits: Limits,
    pub(super) now: i64,
    /// The messages that wait for an earlier one, and the others in the order in which they became visible.
    pub(super) hidden: Vec<Message>,
    pub(super) visible: Vec<Message>,
    /// The changes and removals that a peer has sent ahead of their turn.
    pub(super) previews: Vec<Message>,
    /// The messages that will never arrive.
    pub(super) missed: BTreeSet<Id>,
    pub(super) acknowledged: BTreeSet<Id>,
    pub(super) kept: BTreeMap<Id, Kept>,
    /// The messages that have been beyond a limit at some tick.
    pub(super) beyond_limits: BTreeSet<Id>,
}

impl Model {
    /// **Order.** A message becomes visible when its publisher's earlier ones are visible or missed.
    pub(super) fn show_due(&mut self) {
        self.hidden.sort_by_key(|it| it.id);
        while let Some(at) =
            self.hidden.iter().position(|it| it.after.is_none_or(|id| self.is_settled(id)))
        {
            let message = self.hidden.remove(at);
            self.previews.retain(|it| it.id != message.id);
            self.visible.push(message);
        }
    }

    pub(super) fn is_settled(&self, id: Id) -> bool {
        self.missed.contains(&id) || self.visible.iter().any(|it| it.id == id)
    }

    /// The messages that count for keys and removals.
    fn known(&self) -> impl Iterator<Item = &Message> {
        self.visible.iter().chain(&self.previews)
    }

    fn removals(&self) -> impl Iterator<Item = (Id, &[Id], u64)> {
        self.known().filter_map(|it| match &it.body {
            Body::Removal { upto, version } => Some((it.id, &upto[..], *version)),
            _ => None,
        })
    }

    fn is_covered(&self, id: Id) -> bool {
        self.removals().any(|(_, upto, _)| covers(upto, id))
    }

    /// **Keys.** Of the changes that no removal's version reaches, the highest version wins, and then the highest id.
    fn winner(&self, of: u32) -> Option<&Message> {
        let rank = |it: &Message| match it.body {
            Body::Change { key, version, .. } if key == of => Some((version, it.id)),
            _ => None,
        };
        let changes =
            self.known().filter(|it| rank(it).is_some() && self.kept.contains_key(&it.id));
        let best = changes.max_by_key(|it| rank(it))?;
        self.removals()
            .all(|(.., version)| Some(version) < rank(best).map(|it| it.0))
            .then_some(best)
    }

    fn wins(&self, message: &Message) -> bool {
        matches!(message.body, Body::Change { key, .. } if self.winner(key).is_some_and(|it| it.id == message.id))
    }

    /// For how long a value or a short-lived message has been expired.
    fn expired_for(&self, message: &Message) -> Option<i64> {
        let (Body::ShortLived { ttl } | Body::Change { ttl: Some(ttl @ 1..), .. }) = message.body
        else {
            return None;
        };
        Some(self.now - message.time - ttl).filter(|&time| time >= 0)
    }

    fn is_value(&self, message: &Message) -> bool {
        matches!(message.body, Body::Change { ttl, .. } if ttl != Some(0))
            && self.expired_for(message).is_none()
            && self.wins(message)
    }

    /// **Removals.** They take the messages that they cover, the changes up to their version, and earlier removals that
    /// say nothing more. A winner outlasts them, so that older changes can't come back.
    pub(super) fn is_removed(&self, message: &Message) -> bool {
        match &message.body {
            Body::Change { version, .. } if self.removals().any(|it| it.2 >= *version) => true,
            Body::Removal { upto: own, version } => self.removals().any(|(_, upto, later)| {
                later >= *version && own.iter().chain([&message.id]).all(|&id| covers(upto, id))
            }),
            _ => self.is_covered(message.id) && !self.wins(message),
        }
    }

    /// Whether a removal has taken another change of the same key.
    pub(super) fn has_removed_rival(&self, of: &Message) -> bool {
        let key =
            |it: &Message| if let Body::Change { key, .. } = it.body { Some(key) } else { None };
        self.known().any(|it| key(it).is_some() && key(it) == key(of) && self.is_removed(it))
    }

    /// **Idempotency keys.** A request holds its key while the node keeps it, and for 61 minutes, until a removal covers it.
    fn holds_key(&self, request: &Message) -> bool {
        (self.kept.contains_key(&request.id) || self.now - request.time <= HOUR + 60)
            && !self.is_covered(request.id)
    }

    /// The requests that hold their keys, including hidden ones.
    fn requests(&self) -> impl Iterator<Item = &Message> {
        let all = self.visible.iter().chain(&self.hidden);
        all.filter(|it| matches!(it.body, Body::Request { .. }) && self.holds_key(it))
    }

    /// The other ones with the same key and payload, that were published within an hour of this request. A request that
    /// follows a removal repeats nothing that was removed, even if it arrives first.
    fn twins<'a>(&'a self, of: &'a Message) -> impl Iterator<Item = &'a Message> {
        self.requests().filter(move |it| match (&it.body, &of.body) {
            (
                Body::Request { name, payload, .. },
                Body::Request { name: own, payload: same, removed },
            ) => {
                (name, payload) == (own, same)
                    && it.id != of.id
                    && (it.time - of.time).abs() <= HOUR
                    && !covers(removed, it.id)
            }
            _ => false,
        })
    }

    /// **Duplicates.** Subscribers don't get a request if a twin holds the key that became visible before it, or is gone.
    fn is_duplicate(&self, request: &Message) -> bool {
        let place = |id| self.visible.iter().position(|it| it.id == id);
        self.twins(request).any(|twin| {
            self.is_settled(twin.id)
                && (place(twin.id) < place(request.id) || !self.kept.contains_key(&twin.id))
        })
    }

    /// Whether clients can read a change or a message. Of what a removal covers, only a value is left to read.
    fn is_readable(&self, message: &Message) -> bool {
        self.kept.get(&message.id).is_some_and(|kept| !kept.is_bare)
            && !matches!(message.body, Body::Removal { .. })
            && (!self.is_covered(message.id) || self.is_value(message))
    }

    pub(super) fn answers(&self) -> Answers {
        let mut answers = Answers::default();
        for message in &self.visible {
            if self.is_readable(message) && !self.is_duplicate(message) {
                answers.history.push(message.id);
                // **Readers.** A reader that has acknowledged a request at another node doesn't get its twin here.
                if !self
                    .twins(message)
                    .chain([message])
                    .any(|it| self.acknowledged.contains(&it.id))
                {
                    answers.unread.push(message.id);
                }
            }
        }
        for request in self.requests() {
            if let Body::Request { name, payload, .. } = request.body {
                answers.taken_names.insert((name, payload));
            }
        }
        let mut changes = Vec::new();
        for message in self.known() {
            let Some(kept) = self.kept.get(&message.id) else { continue };
            match message.body {
                Body::Change { key, .. } if self.is_value(message) => {
                    answers.values.insert(key, message.id);
                    answers.pinned[0] += kept.bytes;
                }
                Body::Change { .. } if self.is_pinned(message) => answers.pinned[1] += kept.bytes,
                Body::Removal { .. } => answers.pinned[2] += kept.bytes,
                _ => {}
            }
            if let Body::Change { key, version, .. } = message.body
                && self.is_readable(message)
            {
                changes.push((key, version, message.id));
            }
        }
        changes.sort_unstable();
        for (key, _, id) in changes.into_iter().rev() {
            answers.key_histories.entry(key).or_default().push(id);
        }
        answers
    }

    /// **Pinned data** is what keys depend on. The payload of an expired value is no part of it.
    fn is_pinned(&self, message: &Message) -> bool {
        let is_bare = self.kept.get(&message.id).is_some_and(|kept| kept.is_bare);
        matches!(message.body, Body::Removal { .. })
            || self.wins(message) && (self.expired_for(message).is_none() || is_bare)
    }

    /// The visible messages that the node keeps of one kind, the oldest first. Short-lived ones have limits of their own.
    fn by_age(&self, is_short_lived: bool) -> Vec<(&Message, u64)> {
        let all = self.visible.iter().filter_map(|it| Some((it, self.kept.get(&it.id)?.bytes)));
        let mut all = Vec::from_iter(all.filter(|(it, _)| match it.body {
            Body::Removal { .. } => false,
            ref body => matches!(body, Body::ShortLived { .. }) == is_short_lived,
        }));
        all.sort_by_key(|(it, _)| {
            it.time + if let Body::ShortLived { ttl } = it.body { ttl } else { 0 }
        });
        all
    }

    /// A value without a TTL that was replaced. The last such value of a key stays as long as the change that replaced it.
    fn may_be_previous(&self, message: &Message) -> bool {
        matches!(message.body, Body::Change { ttl: None, .. }) && !self.wins(message)
    }

    /// **Previous values.** A replaced value stays until retention passes its replacement, and retention never passes a
    /// preview. Removals, TTLs, and the total limit can take that value earlier.
    fn must_be_previous(&self, value: &Message) -> bool {
        let Body::Change { key: own, version: old, ttl: None } = value.body else { return false };
        let later = Vec::from_iter(self.known().filter(|it| {
            matches!(it.body, Body::Change { key, version, .. } if key == own && (version, it.id) > (old, value.id))
        }));
        let is_fresh = |it: &&Message| {
            matches!(it.body, Body::Change { ttl: None | Some(0), .. })
                && !self.beyond_limits.contains(&it.id)
        };
        (later.len() == 1 || later.iter().all(|it| !self.is_settled(it.id)))
            && later.iter().all(is_fresh)
            && self.is_settled(value.id)
            && self.removals().next().is_none()
            && self.limits.total == u64::MAX
    }

    fn exceed_limits<'a>(
        &self,
        messages: impl Iterator<Item = &'a (&'a Message, u64)> + Clone,
    ) -> bool {
        messages.clone().count() > self.limits.count
            || messages.map(|it| it.1).sum::<u64>() > self.limits.bytes
    }

    /// **Retention.** At a tick, a message is beyond the limits if it is too old, or if it doesn't fit beside the younger
    /// ones. The total limit, of which `other_bytes` are taken, can reach any message.
    pub(super) fn tick(&mut self, other_bytes: u64) {
        let is_full =
            other_bytes + self.kept.values().map(|it| it.bytes).sum::<u64>() > self.limits.total;
        let mut beyond = Vec::new();
        for is_short_lived in [false, true] {
            let all = self.by_age(is_short_lived);
            let previous = Vec::from_iter(all.iter().map(|it| self.may_be_previous(it.0)));
            for (at, (message, _)) in all.iter().enumerate() {
                let counted =
                    all.iter().enumerate().filter(|&(other, _)| other >= at || previous[other]);
                let is_old = !is_short_lived && self.now - message.time > self.limits.age;
                if is_full || is_old || self.exceed_limits(counted.map(|it| it.1)) {
                    beyond.push(message.id);
                }
            }
        }
        self.beyond_limits.extend(beyond);
    }

    /// Checks that the node has dropped only what it may, and takes in what it `has` now.
    pub(super) fn keep(&mut self, mut has: BTreeMap<Id, Kept>) -> Result<(), String> {
        for message in self.known() {
            let (id, before) = (message.id, self.kept.get(&message.id));
            if before.is_none() && !has.contains_key(&id) {
                continue;
            }
            if self.is_removed(message) {
                // The node frees these in steps.
                has.remove(&id);
                continue;
            }
            if before == has.get(&id) {
                continue;
            }
            let (is_preview, expired_for) = (!self.is_settled(id), self.expired_for(message));
            let is_passed = is_preview
                || self.beyond_limits.contains(&id)
                || self.is_covered(id)
                || before.is_some_and(|it| it.is_bare);
            let is_right = match (before, has.get(&id), &message.body) {
                (_, None, Body::Removal { .. }) => false,
                (_, None, Body::ShortLived { .. }) => is_passed || expired_for.is_some(),
                (_, None, _) if self.must_be_previous(message) => false,
                (_, None, _) => is_passed && (!self.wins(message) || expired_for >= Some(HOUR)),
                (Some(_), Some(after), _) => after.is_bare && is_passed && expired_for.is_some(),
                (None, Some(_), _) => false,
            };
            if !is_right {
                return Err(format!(
                    "it had {before:?}, and has {:?} of {message:?}",
                    has.get(&id)
                ));
            }
        }
        self.kept = has;
        Ok(())
    }

    /// Checks that a node without garbage `has` no message that a removal has taken.
    pub(super) fn check_freed(&self, has: &BTreeMap<Id, Kept>) -> Result<(), String> {
        let left = self.known().find(|it| has.contains_key(&it.id) && self.is_removed(it));
        left.map_or(Ok(()), |message| Err(format!("it never frees {message:?}")))
    }

    /// Checks that the node has dropped all that it must at a tick.
    pub(super) fn check_limits(&self) -> Result<(), String> {
        let mut evictable = 0;
        for is_short_lived in [false, true] {
            let mut all = self.by_age(is_short_lived);
            all.retain(|it| !self.is_pinned(it.0));
            evictable += all.iter().map(|it| it.1).sum::<u64>();
            let mut spared = BTreeSet::new();
            all.retain(|(it, _)| {
                !matches!(it.body, Body::Change { key, .. } if self.may_be_previous(it) && spared.insert(key))
            });
            let is_old = |it: &Message| match it.body {
                Body::ShortLived { .. } => self.expired_for(it).is_some(),
                _ => self.now - it.time > self.limits.age,
            };
            if self.exceed_limits(all.iter()) || all.iter().any(|it| is_old(it.0)) {
                return Err(format!("it keeps more than its limits allow: {all:?}"));
            }
        }
        if evictable > self.limits.total {
            return Err(format!("it keeps {evictable} bytes that it could evict"));
        }
        Ok(())
    }
}

fn covers(upto: &[Id], id: Id) -> bool {
    upto.iter().any(|&last| last.origin == id.origin && id <= last)
}
