//! Holds a topic's values during its replay, so that the replay neither searches for a name nor keeps names in order.

use std::mem;

use super::key_names::KeyNumber;
use crate::log::index::keys::{Keys, Named};
use crate::log::index::packed::{PackedSet, Unsorted};
use crate::log::index::topic::Topic;

/// The values of the topic that is being replayed, by the numbers of their keys.
///
/// A change reads and writes only its own key. So the replay [unparks](Self::unpark) that key's value, lets the topic take in
/// the change by the usual rules, and [parks](Self::park) the value that results. The topic's sorted map meanwhile stays tiny.
/// The removal of a topic concerns all keys, so the replay first [unparks all](Self::unpark_all) values, as it does at the end.
///
/// This is a sparse set (Briggs and Torczon, 1993), which is emptied without touching `places`.
///
/// Invariant: `values` and `numbers` have the same length and order. A key is parked if its entry of `places` leads to its own
/// number in `numbers`. The other entries of `places` are stale.
pub(super) struct Parking {
    values: Unsorted<Named>,
    numbers: Vec<KeyNumber>,
    /// For each key number, an index of `values`.
    places: Vec<u32>,
    /// The values that have outlasted a removal of the topic, and that no later change has needed. Their numbers are unknown.
    survivors: PackedSet<Named>,
}

impl Parking {
    /// Takes the keys with numbers below `count`.
    pub(super) fn new(count: usize) -> Self {
        let (values, numbers, survivors) = Default::default();
        Self { values, numbers, places: vec![0; count], survivors }
    }

    /// Takes a key's value out of the topic, if the key has one.
    pub(super) fn park(&mut self, number: KeyNumber, key: &str, topic: &mut Topic) {
        if let Some(value) = topic.keys_mut().and_then(|keys| keys.park(key)) {
            self.places[number.0 as usize] = self.numbers.len() as u32;
            self.numbers.push(number);
            self.values.push(value);
        }
    }

    /// Takes all values out of a topic whose removal has just been replayed. Usually, it has none.
    pub(super) fn park_survivors(&mut self, topic: &mut Topic) {
        debug_assert!(self.survivors.is_empty());
        self.survivors = topic.keys_mut().map(Keys::park_all).unwrap_or_default();
    }

    /// Returns a key's value to the topic, if it is parked.
    pub(super) fn unpark(&mut self, number: KeyNumber, key: &str, topic: &mut Topic) {
        if let Some(value) = self.take(number).or_else(|| self.survivors.remove(key)) {
            topic.keys_mut().expect("a topic counts its parked values").unpark(value);
        }
    }

    fn take(&mut self, number: KeyNumber) -> Option<Named> {
        let place = self.places[number.0 as usize];
        if self.numbers.get(place as usize) != Some(&number) {
            return None;
        }
        self.numbers.swap_remove(place as usize);
        if let Some(moved) = self.numbers.get(place as usize) {
            self.places[moved.0 as usize] = place;
        }
        Some(self.values.swap_remove(place))
    }

    /// Returns all values to the topic, and sorts them.
    pub(super) fn unpark_all(&mut self, topic: &mut Topic) {
        self.numbers = Vec::new();
        let (survivors, values) = (mem::take(&mut self.survivors), mem::take(&mut self.values));
        if survivors.len() + values.len() > 0 {
            let keys = topic.keys_mut().expect("a topic counts its parked values");
            keys.unpark_all(survivors, values);
        }
    }
}
