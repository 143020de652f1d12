//! The values of a topic, by the names of their keys.

use std::mem;
use std::sync::Arc;

use super::Value;
use crate::log::index::packed::{CHUNK_MAX, Keyed, PackedSet, Unsorted};
use crate::log::index::topics::garbage::Garbage;

/// A value with its key.
#[derive(Debug)]
pub(super) struct Named(pub(super) Arc<str>, pub(super) Value);

impl Keyed for Named {
    type Key = str;

    fn key(&self) -> &str {
        &self.0
    }
}

/// Values are sorted, except while a start replays their topic. The replay looks up single keys, and no reader can see the
/// topic yet.
#[derive(Debug)]
pub(super) enum Values {
    Sorted(PackedSet<Named>),
    Replaying(Box<Unsorted<Named>>),
}

impl Default for Values {
    fn default() -> Self {
        Self::Sorted(PackedSet::default())
    }
}

impl Values {
    /// Gives up the order until [`restore_order`](Self::restore_order). The values of a single chunk are cheaper to keep sorted.
    ///
    /// It uses up `expected_keys`. Otherwise, a topic that was cleared a thousand times would allocate the largest table each time.
    pub(super) fn suspend_order(&mut self, expected_keys: &mut usize) {
        if let Self::Sorted(sorted) = self
            && sorted.len() > CHUNK_MAX
        {
            let mut unsorted = Box::new(Unsorted::expecting(mem::take(expected_keys)));
            mem::take(sorted).into_values().for_each(|it| _ = unsorted.insert(it));
            *self = Self::Replaying(unsorted);
        }
    }

    pub(super) fn restore_order(&mut self) {
        if let Self::Replaying(unsorted) = self {
            *self = Self::Sorted(mem::take(&mut **unsorted).sort());
        }
    }

    pub(super) fn sorted(&self) -> &PackedSet<Named> {
        match self {
            Self::Sorted(sorted) => sorted,
            Self::Replaying(_) => unreachable!("a replay reads no values in order"),
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Sorted(sorted) => sorted.len(),
            Self::Replaying(unsorted) => unsorted.len(),
        }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Named> {
        match self {
            Self::Sorted(sorted) => sorted.get(key),
            Self::Replaying(unsorted) => unsorted.get(key),
        }
    }

    /// The caller must not change the name.
    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut Named> {
        match self {
            Self::Sorted(sorted) => sorted.get_mut(key),
            Self::Replaying(unsorted) => unsorted.get_mut(key),
        }
    }

    /// Returns the value that the key had before.
    pub(super) fn insert(&mut self, key: &Arc<str>, value: Value) -> Option<Value> {
        let old = match self {
            Self::Sorted(sorted) => sorted.insert(key, Named(key.clone(), value)),
            Self::Replaying(unsorted) => unsorted.insert(Named(key.clone(), value)),
        };
        old.map(|Named(_, value)| value)
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<Value> {
        let old = match self {
            Self::Sorted(sorted) => sorted.remove(key),
            Self::Replaying(unsorted) => unsorted.remove(key),
        };
        old.map(|Named(_, value)| value)
    }

    /// All values. They are in order unless a replay runs.
    pub(super) fn iter(&self) -> Box<dyn Iterator<Item = &Named> + '_> {
        match self {
            Self::Sorted(sorted) => Box::new(sorted.iter().map(|(_, it)| it)),
            Self::Replaying(unsorted) => Box::new(unsorted.iter()),
        }
    }

    /// Frees the values, in steps if they are many.
    pub(super) fn discard(self, garbage: &mut Garbage) {
        match self {
            Self::Sorted(sorted) => garbage.add_entries(sorted.len(), sorted.into_values()),
            // No client waits during a start, so these are freed at once.
            Self::Replaying(_) => {}
        }
    }
}
