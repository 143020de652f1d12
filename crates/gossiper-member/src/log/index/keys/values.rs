//! The values of a topic, by the names of their keys.

use std::mem;
use std::sync::Arc;

use super::Value;
use crate::log::index::packed::{Keyed, PackedSet, Unsorted};
use crate::log::index::topics::garbage::Garbage;

/// A value with its key.
#[derive(Debug)]
pub(crate) struct Named(pub(super) Arc<str>, pub(super) Value);

impl Keyed for Named {
    type Key = str;

    fn key(&self) -> &str {
        &self.0
    }
}

/// The values, sorted by key.
///
/// While a start replays their topic, it *parks* the values that the next change doesn't need. `load/parking.rs` explains
/// that. No reader can see the topic yet.
#[derive(Debug, Default)]
pub(super) struct Values {
    sorted: PackedSet<Named>,
    /// How many more values are parked.
    parked: usize,
}

impl Values {
    pub(super) fn park(&mut self, key: &str) -> Option<Named> {
        self.sorted.remove(key).inspect(|_| self.parked += 1)
    }

    pub(super) fn park_all(&mut self) -> PackedSet<Named> {
        self.parked += self.sorted.len();
        mem::take(&mut self.sorted)
    }

    pub(super) fn unpark(&mut self, value: Named) {
        self.parked -= 1;
        self.sorted.insert(&value.0.clone(), value);
    }

    /// Takes back all parked values: those that are still sorted, and the others. One sort is much faster than an insertion for each.
    pub(super) fn unpark_all(&mut self, sorted: PackedSet<Named>, mut values: Unsorted<Named>) {
        debug_assert_eq!(sorted.len() + values.len(), self.parked);
        if values.len() == 0 && self.sorted.is_empty() {
            *self = Self { sorted, parked: 0 };
            return;
        }
        sorted.into_values().for_each(|it| values.push(it));
        mem::take(&mut self.sorted).into_values().for_each(|it| values.push(it));
        *self = Self { sorted: values.sort(), parked: 0 };
    }

    pub(super) fn sorted(&self) -> &PackedSet<Named> {
        assert_eq!(self.parked, 0, "a start unparks all values before it walks them");
        &self.sorted
    }

    pub(super) fn len(&self) -> usize {
        self.sorted.len() + self.parked
    }

    pub(super) fn get(&self, key: &str) -> Option<&Named> {
        self.sorted.get(key)
    }

    /// The caller must not change the name.
    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut Named> {
        self.sorted.get_mut(key)
    }

    /// Returns the value that the key had before.
    pub(super) fn insert(&mut self, key: &Arc<str>, value: Value) -> Option<Value> {
        self.sorted.insert(key, Named(key.clone(), value)).map(|Named(_, value)| value)
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<Value> {
        self.sorted.remove(key).map(|Named(_, value)| value)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Named> {
        self.sorted().iter().map(|(_, it)| it)
    }

    /// Frees the values, in steps if they are many.
    pub(super) fn discard(self, garbage: &mut Garbage) {
        garbage.add_entries(self.sorted().len(), self.sorted.into_values());
    }
}
