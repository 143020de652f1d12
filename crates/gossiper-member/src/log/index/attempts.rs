//! The table of idempotency keys.

use std::collections::BTreeMap;
use std::ops::Bound::Included;

use gossiper_core::RumorId;

use self::blocks::{BlockNumber, Blocks};
use super::Log;
use super::age::Second;
use super::names::{Name, Names};
use super::packed::{Keyed, PackedSet};
use super::removal::TopicRemoval;
use crate::format::meaning::{Attempt, Digest, Draft, HOUR_MS, REMOVED_MAX};
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::time::LogTime;

pub(crate) mod blocks;

/// How long a key is remembered. The extra minute covers the differences between the nodes' clocks.
pub(crate) const KEPT_MS: i64 = HOUR_MS + 60_000;

/// A write with an idempotency key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Write {
    pub(crate) attempt: Attempt,
    pub(crate) id: RumorId,
    /// When it was published.
    pub(crate) time: Second,
}

/// The first half of a key's digest. It is enough to find the key's claims.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Prefix(u64);

impl Prefix {
    pub(crate) fn of(key: Digest) -> Self {
        Self(u128::from_le_bytes(key.0) as u64)
    }
}

/// A [`Write`] in the table. Memory holds very many, so it is small.
#[derive(Clone, Copy, Debug)]
struct Claim {
    slot: (Prefix, Name),
    /// The second half of the key's digest, and the hash of the content.
    suffix: u64,
    hash: u64,
    time: Second,
    /// Where its topic retains its message, or else [`ARRIVING`] or [`GONE`].
    position: Position,
    /// The block that remembers it for [`KEPT_MS`].
    block: Option<BlockNumber>,
}

/// The message is on its way to the disk, or hidden.
const ARRIVING: Position = Position::END;
/// No retained message keeps the key.
const GONE: Position = Position::START;

impl Keyed for Claim {
    type Key = (Prefix, Name);

    fn key(&self) -> &Self::Key {
        &self.slot
    }
}

impl Claim {
    fn digest(&self) -> Digest {
        Digest((u128::from(self.suffix) << 64 | u128::from(self.slot.0.0)).to_le_bytes())
    }

    fn is_retained(&self) -> bool {
        self.position != GONE && self.position != ARRIVING
    }

    /// Whether it is less than [`KEPT_MS`] old.
    fn is_recent(&self, now: LogTime) -> bool {
        now - self.time.start() <= KEPT_MS
    }

    /// Whether both have the same content, and were published within an hour. Times are rounded down to a second.
    fn is_twin_of(&self, other: &Self) -> bool {
        self.slot != other.slot
            && self.hash == other.hash
            && (self.time.start() - other.time.start()).abs() <= HOUR_MS + 1_000
    }
}

/// Whether subscribers get a retained message with an idempotency key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    First,
    /// It repeats an earlier message that the topic retains.
    Duplicate,
    /// It repeats a message that the node remembers until this second begins.
    DuplicateUntil(Second),
}

/// The removals of a topic that free idempotency keys.
#[derive(Clone, Copy)]
pub(crate) struct Freeing<'a> {
    pub(crate) removal: &'a TopicRemoval,
    /// The retained messages that have overtaken a removal, each with the messages that it names as removed.
    pub(crate) announced: &'a BTreeMap<Position, Progress>,
}

impl Freeing<'_> {
    /// Whether the message at a position is new, although the message with this id had its key and its content.
    fn frees(self, position: Position, id: RumorId) -> bool {
        self.removal.covers(id) || self.announced.get(&position).is_some_and(|it| it.covers(id))
    }
}

/// Every idempotency key that the node knows, with each write that *claims* it.
///
/// A key usually has one claim. It has more if partitioned nodes have each accepted the write, or if the key was
/// free again. A claim counts while any of these holds:
///
/// - Its message is arriving: the node has it, and the log hasn't shown it yet.
/// - Its message is retained. That doesn't apply to changes of keys.
/// - It is remembered: it is less than [`KEPT_MS`] old. Such claims are in [`blocks`], which
///   outlast restarts, and go to peers that have missed the messages.
///
/// **A claim of a message never counts if a removal of its topic covers that message.** The table keeps no
/// verdicts. It computes them from the claims that count, so the order of arrival only decides which of two twins is
/// the duplicate.
///
/// Subscribers never go back, so a message that was published after a removal must not be silent until that removal
/// arrives. It therefore [names](Log::name_removed) the removed messages, and is no duplicate of those.
///
/// Invariant: each claim is arriving, retained, or in a block, and holds one reference to its name.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    claims: PackedSet<Claim>,
    names: Names,
    blocks: Blocks,
    /// Whether a key may be only in memory: it is from a peer, or its message may have left while writes failed.
    pub(crate) has_unstored: bool,
}

impl Attempts {
    fn with_prefix(&self, prefix: Prefix) -> impl Iterator<Item = &Claim> {
        let later = self.claims.from(Included(&(prefix, Name::MIN))).map(|(_, claim)| claim);
        later.take_while(move |claim| claim.slot.0 == prefix)
    }

    fn of(&self, key: Digest) -> impl Iterator<Item = &Claim> {
        self.with_prefix(Prefix::of(key)).filter(move |claim| claim.digest() == key)
    }

    fn id(&self, claim: &Claim) -> RumorId {
        self.names.id(claim.slot.1)
    }

    /// The claim of a write, and whether its key has others. A new one isn't in the table until it is [put](Self::put).
    fn claim_of(&mut self, Write { attempt, id, time }: Write) -> (Claim, bool) {
        let (mut own, mut has_others) = (None, false);
        for claim in self.of(attempt.key) {
            if self.id(claim) == id { own = Some(*claim) } else { has_others = true }
        }
        let claim = own.unwrap_or_else(|| Claim {
            slot: (Prefix::of(attempt.key), self.names.add(id)),
            suffix: (u128::from_le_bytes(attempt.key.0) >> 64) as u64,
            hash: attempt.hash,
            time,
            position: GONE,
            block: None,
        });
        (claim, has_others)
    }

    /// Stores the new state of a claim, or drops the claim if nothing keeps it.
    fn put(&mut self, claim: Claim) {
        if claim.position == GONE && claim.block.is_none() {
            self.claims.remove(&claim.slot);
            self.names.remove(claim.slot.1);
        } else {
            self.claims.add(claim);
        }
    }

    /// The same for a claim that is remembered from now on, if it is recent.
    fn put_remembered(&mut self, mut claim: Claim, now: LogTime) {
        if claim.block.is_none() && claim.is_recent(now) {
            claim.block = Some(self.blocks.push(claim.slot.0, self.id(&claim), claim.time));
        }
        self.put(claim);
    }

    /// A message has reached the node.
    fn on_arrived(&mut self, write: Write) {
        let (claim, _) = self.claim_of(write);
        if claim.position == GONE {
            self.put(Claim { position: ARRIVING, ..claim });
        }
    }

    /// A preview has taken effect. A start ignores a preview that no longer counts, so a new key needs its own entry.
    pub(crate) fn on_preview(&mut self, write: Write, now: LogTime) {
        let is_known = |it: &Claim| self.id(it) == write.id && it.block.is_some();
        let is_new = !self.of(write.attempt.key).any(is_known);
        self.has_unstored |= is_new && now - write.time.start() <= KEPT_MS;
        self.on_change(write, now);
    }

    /// A change of a key has taken effect.
    pub(crate) fn on_change(&mut self, write: Write, now: LogTime) {
        let (claim, _) = self.claim_of(write);
        let time = if claim.block.is_some() { claim.time } else { write.time };
        self.put_remembered(Claim { position: GONE, time, ..claim }, now);
    }

    /// A message has become visible. Returns whether its key has other claims, and the caller must then
    /// [judge](Self::judge) them.
    pub(crate) fn on_shown(&mut self, write: Write, position: Position, now: LogTime) -> bool {
        let (claim, has_others) = self.claim_of(write);
        self.put_remembered(Claim { position, time: write.time, ..claim }, now);
        has_others
    }

    /// The message at a position has left its topic. Returns its key if that has other claims.
    pub(crate) fn on_gone(&mut self, position: Position, prefix: Prefix) -> Option<Digest> {
        let claim = *self.with_prefix(prefix).find(|claim| claim.position == position)?;
        let has_others = self.of(claim.digest()).nth(1).is_some();
        self.put(Claim { position: GONE, ..claim });
        has_others.then(|| claim.digest())
    }

    /// The key of the retained message at a position.
    pub(crate) fn key_at(&self, position: Position, prefix: Prefix) -> Option<Digest> {
        self.with_prefix(prefix).find(|claim| claim.position == position).map(Claim::digest)
    }

    /// Decides which of the retained messages with a key are duplicates.
    ///
    /// A message is a duplicate if it has a twin that became visible before it and is retained, or a twin that is
    /// gone and remembered. A message with another payload is no duplicate, because its node has acknowledged it.
    pub(crate) fn judge(
        &mut self,
        key: Digest,
        freeing: Freeing<'_>,
        now: LogTime,
    ) -> Vec<(Position, Verdict)> {
        let (removed, claims): (Vec<Claim>, Vec<Claim>) =
            self.of(key).partition(|claim| freeing.removal.covers(self.id(claim)));
        for claim in removed {
            self.put(Claim { position: GONE, block: None, ..claim });
        }
        let mut verdicts = Vec::new();
        for claim in claims.iter().filter(|claim| claim.is_retained()) {
            let counts = |twin: &&Claim| !freeing.frees(claim.position, self.id(twin));
            let twins = || claims.iter().filter(|other| other.is_twin_of(claim)).filter(counts);
            let remembered = twins()
                .filter(|twin| !twin.is_retained() && twin.block.is_some() && twin.is_recent(now));
            let verdict = if twins().any(|it| it.is_retained() && it.position < claim.position) {
                Verdict::Duplicate
            } else if let Some(time) = remembered.map(|twin| twin.time).max() {
                Verdict::DuplicateUntil(Second::of(time.start() + KEPT_MS + 1_000))
            } else {
                Verdict::First
            };
            verdicts.push((claim.position, verdict));
        }
        verdicts
    }

    /// The ids of the later messages that repeat the one at a position, unless a removal covers them.
    pub(crate) fn twins_of(
        &self,
        position: Position,
        prefix: Prefix,
        freeing: Freeing<'_>,
    ) -> Vec<RumorId> {
        let own = self.with_prefix(prefix).find(|claim| claim.position == position);
        let twins = own.into_iter().flat_map(|own| {
            self.of(own.digest()).filter(|it| it.position > own.position && it.is_twin_of(own))
        });
        twins.map(|claim| self.id(claim)).filter(|&id| !freeing.frees(position, id)).collect()
    }
}

impl Log {
    /// The id and the hash of the write that has the same idempotency key as this one. Of several, it is the
    /// oldest one, and one with the same content if there is any.
    pub fn first_attempt(&self, topic: &str, meaning: &Draft) -> Option<(RumorId, u64)> {
        let (Attempt { key, hash }, now) = (meaning.attempt(topic)?, self.sources().log_time());
        let index = self.lock();
        // A removal of the topic frees the keys of its messages, but not those of changes.
        let topic = index.topics.get(topic).filter(|_| !meaning.changes_keys());
        let claims = index.attempts.of(key).filter(|it| it.position != GONE || it.is_recent(now));
        let (_, _, id, hash) = claims
            .map(|claim| (claim.hash != hash, claim.time, index.attempts.id(claim), claim.hash))
            .filter(|&(_, _, id, _)| topic.is_none_or(|topic| !topic.removal().covers(id)))
            .min()?;
        Some((id, hash))
    }

    /// Adds to a request the messages that its topic's removals of the last hour cover. Earlier ones can't be its twins.
    ///
    /// If these have too many publishers, it names first those that are known to have used its idempotency key.
    pub fn name_removed(&self, topic: &str, draft: &mut Draft) {
        let since = LogTime(self.sources().log_time().0 - KEPT_MS);
        let index = self.lock();
        let Some(removal) = index.topics.get(topic).map(|topic| topic.removal()) else { return };
        let mut ids = removal.upto_since(since).ids().to_vec();
        if ids.len() > REMOVED_MAX
            && let Some(Attempt { key, .. }) = draft.attempt(topic)
        {
            let users =
                Vec::from_iter(index.attempts.of(key).map(|it| index.attempts.id(it).origin));
            ids.sort_by_key(|id| !users.contains(&id.origin));
            ids.truncate(REMOVED_MAX);
        }
        if let Draft::Request { removed, .. } = draft {
            *removed = ids;
        }
    }

    /// A message with an idempotency key has reached the node. Retries find it from now on, although the writer
    /// doesn't have it yet.
    pub fn claim(&self, attempt: Attempt, id: RumorId, now: LogTime) {
        self.lock().attempts.on_arrived(Write { attempt, id, time: Second::of(now) });
    }
}
