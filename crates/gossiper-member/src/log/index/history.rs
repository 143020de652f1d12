//! The earlier changes of a topic's keys.

use std::mem;
use std::ops::Bound::{Excluded, Included, Unbounded};

use gossiper_core::RumorId;

use super::messages::Messages;
use super::packed::{Keyed, PackedSet};
use crate::format::meaning::{Digest, Extras, Replaced, hash};
use crate::model::numbers::{Position, Version};

/// For each message that is gone, a sweep looks at so many entries. So about one in four is stale.
const SWEEP_EACH: usize = 4;
/// How many entries [`History::between`] looks at.
const BETWEEN_MAX: usize = 16;

/// Stands for a key. Readers compare the key of each message that they find through it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct KeyHash(u64);

impl KeyHash {
    pub(crate) fn of(key: &str) -> Self {
        Self(hash(key.as_bytes()))
    }
}

/// A change that doesn't decide its key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Earlier {
    pub(crate) key: KeyHash,
    pub(crate) version: Version,
    pub(crate) position: Position,
}

impl Keyed for Earlier {
    type Key = Self;

    fn key(&self) -> &Self {
        self
    }
}

/// The value of a key before the current one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Previous {
    pub(crate) value: Earlier,
    /// The position of the change that has replaced it.
    pub(crate) replacer: Position,
}

impl Keyed for Previous {
    type Key = KeyHash;

    fn key(&self) -> &KeyHash {
        &self.value.key
    }
}

/// A conditional write. Two that have replaced the same state of a key are in conflict.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Conditional {
    /// Stands for the key and that state.
    state: Digest,
    position: Position,
    /// Stands for its idempotency key. Two nodes may have accepted the same write.
    attempt: Option<Digest>,
}

impl Conditional {
    /// `None` if the change had no condition.
    fn of(key: &str, extras: &Extras, position: Position) -> Option<Self> {
        let state = match extras.replaces? {
            Replaced::Nothing => Digest::of(&[key]),
            Replaced::Change(id) => {
                Digest::of(&[key, &format!("{} {} {}", id.origin.0, id.incarnation, id.sequence)])
            }
        };
        Some(Self { state, position, attempt: extras.attempt.map(|it| it.key) })
    }
}

impl Keyed for Conditional {
    type Key = Self;

    fn key(&self) -> &Self {
        self
    }
}

/// The search for entries whose messages are gone. An entry outlasts its message until a sweep finds it, because a message
/// that goes doesn't say which key it had.
#[derive(Debug, Default)]
struct Sweep {
    /// How many messages have gone since the last sweep.
    gone: usize,
    /// The last entries that it has looked at.
    earlier: Option<Earlier>,
    conditional: Option<Conditional>,
}

/// Looks at the entries after the `last` one, and drops those that are stale.
fn sweep_after<T: Keyed<Key = T> + Ord + Copy>(
    entries: &mut PackedSet<T>,
    last: &mut Option<T>,
    count: usize,
    is_stale: impl Fn(&T) -> bool,
) {
    let rest = entries.from(last.as_ref().map_or(Unbounded, Excluded));
    let mut stale = Vec::new();
    for (&entry, _) in rest.chain(entries.iter()).take(count.min(entries.len())) {
        *last = Some(entry);
        if is_stale(&entry) {
            stale.push(entry);
        }
    }
    for entry in &stale {
        entries.remove(entry);
    }
}

/// Finds the earlier changes of each key and its conflicts, and keeps its previous value.
///
/// Earlier changes are ordinary messages, with one exception: **the value before the current one stays
/// until retention passes the change that has replaced it.** So it ages from the moment of its replacement,
/// a limit on size removes it when it reaches that change, and it never outlives that change. Keys with a
/// TTL have no previous value. The change that has replaced it is the next one by rank, in whichever order they have arrived.
/// A write that repeats the current value leaves the previous value as it is, so that is the last *different* one.
///
/// Invariants: `previous` and `replacers` have the same entries. `earlier` has every visible change that
/// doesn't decide, and `conditional` every visible conditional write.
#[derive(Debug, Default)]
pub(crate) struct History {
    earlier: PackedSet<Earlier>,
    conditional: PackedSet<Conditional>,
    /// `None` until a message goes, which keeps small topics small.
    sweep: Option<Box<Sweep>>,
    previous: PackedSet<Previous>,
    replacers: PackedSet<(Position, KeyHash)>,
}

impl History {
    /// Lists a change that has lost, or was replaced.
    pub(crate) fn add(&mut self, change: Earlier) {
        self.earlier.add(change);
    }

    /// The listed changes of a key up to a version, the highest version first. Some may be gone.
    pub(crate) fn earlier(&self, key: KeyHash, upto: Version) -> impl Iterator<Item = &Earlier> {
        let end = Earlier { key, version: upto, position: Position::END };
        self.earlier.back_from(&end).take_while(move |it| it.key == key)
    }

    /// The next few changes that lie between an earlier change and the one that decides its key, in the order of their
    /// ranks.
    pub(crate) fn between(&self, change: Earlier, messages: &Messages) -> Vec<Earlier> {
        let rank = |it: &Earlier| Some((it.version, messages.id(it.position)?));
        let first = Earlier { position: Position::START, ..change };
        let next = self.earlier.from(Included(&first)).map(|(it, _)| *it).take(BETWEEN_MAX);
        let mut later =
            Vec::from_iter(next.filter(|it| it.key == change.key && rank(it) > rank(&change)));
        later.sort_unstable_by_key(rank);
        later
    }

    /// The listed changes of all keys. Some may be gone.
    pub(crate) fn all_earlier(&self) -> impl Iterator<Item = &Earlier> {
        self.earlier.iter().map(|(earlier, _)| earlier)
    }

    /// The message of a change is gone.
    pub(crate) fn on_gone(&mut self) {
        self.sweep.get_or_insert_default().gone += 1;
    }

    /// Drops entries whose messages are gone. The work is in proportion to how many have gone.
    pub(crate) fn sweep(&mut self, messages: &Messages) {
        let Some(Sweep { gone: gone @ 1.., earlier, conditional }) = self.sweep.as_deref_mut()
        else {
            return;
        };
        let (count, is_gone) = (SWEEP_EACH * mem::take(gone), |at| messages.id(at).is_none());
        sweep_after(&mut self.earlier, earlier, count, |it| is_gone(it.position));
        sweep_after(&mut self.conditional, conditional, count, |it| is_gone(it.position));
    }

    /// Notes the condition of a visible change, if it has one. Returns whether it is in a conflict.
    pub(crate) fn add_condition(
        &mut self,
        key: &str,
        extras: &Extras,
        position: Position,
        messages: &Messages,
    ) -> bool {
        let Some(write) = Conditional::of(key, extras, position) else { return false };
        self.conditional.add(write);
        self.conflicts(key, extras, messages).any(|(other, _)| other != position)
    }

    /// The conditional writes that have replaced the same state as a change, except its own retries.
    pub(crate) fn conflicts<'a>(
        &'a self,
        key: &str,
        extras: &Extras,
        messages: &'a Messages,
    ) -> impl Iterator<Item = (Position, RumorId)> + use<'a> {
        let own = Conditional::of(key, extras, Position::END);
        own.into_iter().flat_map(move |own| {
            let same = self.conditional.back_from(&own).take_while(move |it| it.state == own.state);
            let others = same.filter(move |it| it.attempt.is_none() || it.attempt != own.attempt);
            others.filter_map(|it| Some((it.position, messages.id(it.position)?)))
        })
    }

    pub(crate) fn previous(&self, key: KeyHash) -> Option<Previous> {
        self.previous.get(&key).copied()
    }

    pub(crate) fn previous_count(&self) -> usize {
        self.previous.len()
    }

    /// The previous values of all keys.
    pub(crate) fn all_previous(&self) -> impl Iterator<Item = &Previous> {
        self.previous.iter().map(|(_, previous)| previous)
    }

    /// The previous value that the change at this position has replaced.
    pub(crate) fn replaced_by(&self, replacer: Position) -> Option<Previous> {
        self.previous(self.replacers.get(&replacer)?.1)
    }

    /// Sets the previous value of a key that has none.
    pub(crate) fn keep(&mut self, previous: Previous) {
        debug_assert!(self.previous(previous.value.key).is_none());
        self.replacers.add((previous.replacer, previous.value.key));
        self.previous.add(previous);
        debug_assert_eq!(self.previous.len(), self.replacers.len());
    }

    /// A key no longer has a previous value. Returns the one that it had.
    pub(crate) fn release(&mut self, key: KeyHash) -> Option<Previous> {
        let previous = self.previous.remove(&key)?;
        self.replacers.remove(&previous.replacer);
        Some(previous)
    }

    /// Forgets the previous values that fail a test.
    pub(crate) fn retain_previous(&mut self, stays: impl Fn(&Earlier) -> bool) {
        self.previous.retain(|it| stays(&it.value));
        self.replacers.retain(|(_, key)| self.previous.get(key).is_some());
    }

    /// Drops the entries of all messages but these, without waiting for a sweep.
    pub(crate) fn retain(&mut self, stays: impl Fn(Position) -> bool) {
        self.earlier.retain(|it| stays(it.position));
        self.conditional.retain(|it| stays(it.position));
    }

    /// Another message takes the place of one that may have replaced a value.
    pub(crate) fn move_replacer(&mut self, from: Position, to: Position) {
        if let Some(previous) = self.replaced_by(from) {
            self.release(previous.value.key);
            self.keep(Previous { replacer: to, ..previous });
        }
    }
}

#[cfg(test)]
mod tests;
