//! Numbers the keys that a start finds. This is the only search for a key's name during a start.

use std::hash::BuildHasher as _;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use crate::log::index::footprint::least_memory_of;
use crate::log::index::queue::Queue;

/// Stands for the name of a key, in any topic. Numbers count from 0, in the order in which the scan finds the names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct KeyNumber(pub(super) u32);

/// Gives keys numbers, so that the changes of a key share its name with each other and with the index.
///
/// The scan [adds](Self::add) the name of each change, and then [closes](Self::close) the list. The replay [takes](Self::take)
/// the name of each change, which frees the list as it goes.
#[derive(Debug, Default)]
pub(super) struct KeyNames {
    /// Each name from the number `first` on, and how many changes have it. The last of those changes takes the name along.
    names: Queue<(Option<Arc<str>>, usize)>,
    first: usize,
    /// The hash and the number of each name. With the hashes, the table can grow without reading the names. Nothing iterates
    /// over it, so its random hashes change no result.
    numbers: HashTable<(u32, KeyNumber)>,
    hasher: RandomState,
    /// The least memory that keys with these names take, besides their messages.
    pub(super) least_memory: u64,
}

impl KeyNames {
    pub(super) fn add(&mut self, key: &str) -> KeyNumber {
        // The table uses both ends of a hash.
        let widen = |hash: u32| u64::from(hash) << 32 | u64::from(hash);
        let hash = self.hasher.hash_one(key) as u32;
        let next = u32::try_from(self.names.len()).expect("no memory holds four billion keys");
        let is_same = |&(other, number): &(u32, KeyNumber)| {
            other == hash && self.names[number.0 as usize].0.as_deref() == Some(key)
        };
        let entry = self.numbers.entry(widen(hash), is_same, |&(hash, _)| widen(hash));
        let (_, number) = *entry.or_insert((hash, KeyNumber(next))).get();
        if number.0 == next {
            self.least_memory += least_memory_of(key);
            self.names.push_back((Some(key.into()), 1));
        } else {
            self.names[number.0 as usize].1 += 1;
        }
        number
    }

    /// No more keys will be added. Returns how many there are.
    pub(super) fn close(&mut self) -> usize {
        self.numbers = HashTable::new();
        self.names.len()
    }

    pub(super) fn take(&mut self, number: KeyNumber) -> Arc<str> {
        let (name, changes) = &mut self.names[number.0 as usize - self.first];
        *changes -= 1;
        let name = if *changes == 0 { name.take() } else { name.clone() };
        while self.names.front().is_some_and(|(_, changes)| *changes == 0) {
            self.names.pop_front();
            self.first += 1;
        }
        name.expect("the scan has counted each change")
    }
}
