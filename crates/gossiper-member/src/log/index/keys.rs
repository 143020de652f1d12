//! The newest change of each key of a topic.

use std::cell::Cell;
use std::mem;
use std::ops::Bound;
use std::sync::Arc;

use super::age::Needed;
use super::packed::{PackedNames, PackedSet, Unsorted};
use super::space::Pinned;
use super::topics::garbage::Garbage;
use crate::model::numbers::{Position, Version};
use crate::model::time::LogTime;

mod expiry;
pub(crate) mod renewals;
mod state;
mod values;

use expiry::Sweep;
use renewals::Content;
pub use state::EndReason;
pub(crate) use state::{Change, Key, Tombstone, Ttl, Value};
pub(super) use values::Named;
use values::Values;

/// The state that an [offer](Keys::offer) has met.
#[derive(Clone, Copy)]
pub(super) enum Met {
    /// The key is new.
    Nothing,
    /// The offer has replaced this state.
    Weaker(Key),
    /// The key keeps this state.
    Stronger(Key),
}

/// When a TTL ends, with [`Value::since`], and the content of that value.
type Timer = ((LogTime, Position), Cell<Option<Content>>);

/// The keys of a topic.
///
/// They follow from the messages alone, so nodes with the same messages agree, and a start computes them
/// again. A key begins with a value. It becomes a tombstone when it is removed or its TTL ends, and is
/// forgotten when that is no longer [needed](Needed).
///
/// Invariants: no key is both a value and a tombstone. Each value is in `by_position`, and in `ttls` if it
/// has a TTL. The message of each key exists. Tombstones are apart from the values, so a list of values
/// never has to skip them.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    values: Values,
    /// The keys of the values, by [`Value::since`].
    by_position: PackedSet<(Position, Arc<str>)>,
    ttls: PackedSet<Timer>,
    tombstones: PackedNames<Tombstone>,
    /// `None` until the topic has had a tombstone.
    sweep: Option<Box<Sweep>>,
    /// The length of all keys together.
    name_bytes: u64,
    value_bytes: u64,
    tombstone_bytes: u64,
    /// The highest version of the forgotten keys. Other nodes may still remember them.
    forgotten: Version,
    /// The highest version that any key has had. It spares the removal of the topic a walk over all keys.
    highest: Version,
    /// The longest that any key has been needed, for the same reason.
    longest: Option<Needed>,
}

impl Keys {
    pub(crate) fn is_empty(&self) -> bool {
        self.values.len() == 0 && self.tombstones.is_empty()
    }

    pub(crate) fn size(&self) -> Pinned {
        Pinned {
            values: self.value_bytes,
            tombstones: self.tombstone_bytes,
            removals: 0,
            count: (self.values.len() + self.tombstones.len()) as u64,
        }
    }

    pub(crate) fn ttl_count(&self) -> u64 {
        self.ttls.len() as u64
    }

    pub(crate) fn name_bytes(&self) -> u64 {
        self.name_bytes
    }

    pub(crate) fn value_count(&self) -> usize {
        self.values.len()
    }

    pub(crate) fn forgotten_version(&self) -> Version {
        self.forgotten
    }

    /// No key has a higher version.
    pub(crate) fn highest_version(&self) -> Version {
        self.highest
    }

    /// No key is needed for longer.
    pub(crate) fn longest_need(&self) -> Option<Needed> {
        self.longest.filter(|_| !self.is_empty())
    }

    pub(crate) fn get(&self, key: &str) -> Option<Key> {
        let value = self.values.get(key).map(|it| Key::Value(it.1));
        value.or_else(|| self.tombstones.get(key).copied().map(Key::Tombstone))
    }

    /// The values from a key on, sorted by key.
    pub(crate) fn values<'a>(
        &'a self,
        start: Bound<&str>,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Value)> + use<'a> {
        self.values.sorted().from(start).map(|(_, Named(key, value))| (key, value))
    }

    /// The same values, up to the last key with a prefix.
    pub(crate) fn values_within<'a>(
        &'a self,
        start: Bound<&str>,
        prefix: &str,
    ) -> impl Iterator<Item = (&'a str, &'a Value)> + use<'a> {
        self.values.sorted().within(start, prefix).map(|(key, Named(_, value))| (key, value))
    }

    /// How many values have a key with this prefix.
    pub(crate) fn value_count_within(&self, prefix: &str) -> usize {
        self.values.sorted().count_within(prefix)
    }

    /// The tombstones from a key on, sorted by key.
    pub(crate) fn tombstones<'a>(
        &'a self,
        start: Bound<&str>,
    ) -> impl Iterator<Item = (&'a str, &'a Tombstone)> + use<'a> {
        self.tombstones.from(start)
    }

    /// The keys of the current values that took effect at this position or later, each after its [`Value::since`]. Positions rise.
    pub(crate) fn keys_since(&self, first: Position) -> impl Iterator<Item = (Position, &str)> {
        self.by_position.from(Bound::Included(&first)).map(|(_, (since, key))| (*since, &**key))
    }

    /// The current value that took effect at a position.
    pub(crate) fn value_since(&self, since: Position) -> Option<(&Arc<str>, &Value)> {
        let named = self.values.get(&self.by_position.get(&since)?.1);
        debug_assert!(named.is_some(), "a start reads no value that it has parked");
        named.map(|Named(key, value)| (key, value))
    }

    /// Sets the state of a key, unless the key has a change that `stays`. Whichever change wins is then needed for as long as
    /// the other one, so this updates `state`.
    ///
    /// The usual write replaces one value with another. That takes a single search.
    pub(super) fn offer(
        &mut self,
        key: &Arc<str>,
        state: &mut Key,
        stays: impl FnOnce(&Change) -> bool,
    ) -> Met {
        let named = self.values.get_mut(key);
        let value = named.as_ref().map(|it| Key::Value(it.1));
        let Some(old) = value.or_else(|| self.tombstones.get(key).copied().map(Key::Tombstone))
        else {
            self.set(key, *state);
            return Met::Nothing;
        };
        let needed = state.change().needed.max(old.change().needed);
        state.change_mut().needed = needed;
        if stays(&old.change()) {
            self.extend(key, needed);
            return Met::Stronger(old);
        }
        if let (Some(Named(name, value)), Key::Value(new)) = (named, *state) {
            // The maps must share one copy of the name.
            let (name, replaced) = (name.clone(), mem::replace(value, new));
            self.forget(key, Some(replaced));
            self.enter(&name, *state);
        } else {
            self.set(key, *state);
        }
        Met::Weaker(old)
    }

    /// Sets the state of a key, whatever it was.
    pub(crate) fn set(&mut self, key: &Arc<str>, state: Key) {
        let old = match state {
            Key::Value(value) => self.values.insert(key, value),
            Key::Tombstone(_) => self.values.remove(key),
        };
        self.forget(key, old);
        self.enter(key, state);
    }

    /// Adds all traces of a key's new state. A value is in `values` already.
    fn enter(&mut self, key: &Arc<str>, state: Key) {
        self.name_bytes += key.len() as u64;
        self.highest = self.highest.max(state.change().version);
        self.longest = self.longest.max(Some(state.change().needed));
        match state {
            Key::Value(value) => {
                self.value_bytes += u64::from(value.change.bytes());
                self.by_position.add((value.since, key.clone()));
                if let Some(ends) = value.ends() {
                    self.ttls.add(((ends, value.since), Cell::default()));
                }
            }
            Key::Tombstone(tombstone) => {
                self.tombstone_bytes += u64::from(tombstone.change.bytes());
                self.tombstones.insert(key, tombstone);
                self.sweep_by(tombstone.change.needed.end());
            }
        }
        debug_assert_eq!(self.values.len(), self.by_position.len());
    }

    /// Makes a key stay at least as long as a change that has lost against it.
    fn extend(&mut self, key: &str, needed: Needed) {
        let value = self.values.get_mut(key).map(|it| &mut it.1.change);
        if let Some(change) = value.or_else(|| Some(&mut self.tombstones.get_mut(key)?.change)) {
            change.needed = change.needed.max(needed);
            self.longest = self.longest.max(Some(needed));
        }
    }

    pub(crate) fn remove(&mut self, key: &str) {
        let old = self.values.remove(key);
        self.forget(key, old);
    }

    /// Removes all traces of a key's state: of the value that has just left `values`, or else of its tombstone.
    fn forget(&mut self, key: &str, value: Option<Value>) {
        if let Some(value) = value {
            self.name_bytes -= key.len() as u64;
            self.value_bytes -= u64::from(value.change.bytes());
            self.by_position.remove(&value.since);
            if let Some(ends) = value.ends() {
                self.ttls.remove(&(ends, value.since));
            }
        } else if let Some(tombstone) = self.tombstones.remove(key) {
            self.name_bytes -= key.len() as u64;
            self.tombstone_bytes -= u64::from(tombstone.change.bytes());
        }
    }

    /// Takes out a key's value, which still counts. Only a start does that, and it reads no value that it has parked.
    pub(super) fn park(&mut self, key: &str) -> Option<Named> {
        self.values.park(key)
    }

    pub(super) fn park_all(&mut self) -> PackedSet<Named> {
        self.values.park_all()
    }

    pub(super) fn unpark(&mut self, value: Named) {
        self.values.unpark(value);
    }

    pub(super) fn unpark_all(&mut self, sorted: PackedSet<Named>, others: Unsorted<Named>) {
        self.values.unpark_all(sorted, others);
    }

    /// All keys: first the values, and then the tombstones.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, Key)> {
        let values = self.values.iter().map(|Named(key, value)| (&**key, Key::Value(*value)));
        values.chain(self.tombstones.iter().map(|(key, it)| (key, Key::Tombstone(*it))))
    }

    /// The name of the first value or tombstone from a key on.
    pub(crate) fn first_from(&self, start: Bound<&str>) -> Option<Arc<str>> {
        let value = self.values(start).next().map(|(key, _)| key.clone());
        value.into_iter().chain(self.tombstones(start).next().map(|(key, _)| key.into())).min()
    }

    /// Takes out the keys up to a version. It moves those or the others, whichever are fewer.
    pub(crate) fn split_off_upto(&mut self, version: Version) -> Self {
        let is_covered = |state: &Key| state.change().version <= version;
        let later = if self.highest <= version {
            0
        } else {
            self.iter().filter(|(_, state)| !is_covered(state)).count()
        };
        let moves_later = later <= self.size().count as usize / 2;
        let mut moved = Self::default();
        if later > 0 {
            let moving = self.iter().filter(|(_, state)| is_covered(state) != moves_later);
            for (key, state) in Vec::from_iter(moving.map(|(key, it)| (Arc::from(key), it))) {
                self.remove(&key);
                moved.set(&key, state);
            }
        }
        if moves_later {
            moved.sweep = self.sweep.take();
            (moved.forgotten, moved.highest) = (self.forgotten, self.highest);
            mem::swap(self, &mut moved);
        }
        moved
    }

    /// Frees the keys, in steps if they are many.
    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.values.discard(garbage);
        garbage.add_entries(self.by_position.len(), self.by_position.into_values());
    }
}
