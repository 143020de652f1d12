//! Collects many values with names, and sorts them once.

use std::hash::BuildHasher as _;
use std::{array, mem};

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::{CHUNK_MAX, Filled, Keyed, List, Packed, PackedSet};

/// The values of a [`PackedSet`] while no reader needs their order.
///
/// Among a million names, an insertion into the sorted map misses the processor's cache about twenty times, and moves
/// kilobytes. Here, it appends a value and looks into a hash table. The chunks are sorted in place and then become those of the
/// map, so the values never take their memory twice.
///
/// Invariants: all chunks but the last are full, and none is empty. `places` has the index of each value. Nothing iterates over
/// `places`, so its random hashes change no result.
#[derive(Debug)]
pub(crate) struct Unsorted<T> {
    chunks: Vec<List<T>>,
    places: HashTable<u32>,
    hasher: RandomState,
}

impl<T> Default for Unsorted<T> {
    fn default() -> Self {
        Self { chunks: Vec::new(), places: HashTable::new(), hasher: RandomState::default() }
    }
}

fn at<T>(chunks: &[List<T>], place: u32) -> &T {
    &chunks[place as usize / CHUNK_MAX][place as usize % CHUNK_MAX]
}

fn at_mut<T>(chunks: &mut [List<T>], place: u32) -> &mut T {
    &mut chunks[place as usize / CHUNK_MAX][place as usize % CHUNK_MAX]
}

fn swap<T>(chunks: &mut [List<T>], one: u32, other: u32) {
    let (one, other) = (one as usize, other as usize);
    match chunks.get_disjoint_mut([one / CHUNK_MAX, other / CHUNK_MAX]) {
        Ok([first, second]) => {
            mem::swap(&mut first[one % CHUNK_MAX], &mut second[other % CHUNK_MAX])
        }
        Err(_) => chunks[one / CHUNK_MAX].swap(one % CHUNK_MAX, other % CHUNK_MAX),
    }
}

impl<T: Keyed<Key = str>> Unsorted<T> {
    /// The table has room for so many names, and grows if more come.
    pub(crate) fn expecting(names: usize) -> Self {
        Self { places: HashTable::with_capacity(names), ..Self::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.places.len()
    }

    fn place(&self, hash: u64, name: &str) -> Option<u32> {
        self.places.find(hash, |&place| at(&self.chunks, place).key() == name).copied()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&T> {
        Some(at(&self.chunks, self.place(self.hasher.hash_one(name), name)?))
    }

    /// The caller must not change the name.
    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut T> {
        let place = self.place(self.hasher.hash_one(name), name)?;
        Some(at_mut(&mut self.chunks, place))
    }

    /// Adds a value, or replaces and returns the value with its name.
    pub(crate) fn insert(&mut self, value: T) -> Option<T> {
        let hash = self.hasher.hash_one(value.key());
        if let Some(place) = self.place(hash, value.key()) {
            return Some(mem::replace(at_mut(&mut self.chunks, place), value));
        }
        if self.places.len() == self.places.capacity() {
            self.rebuild_places();
        }
        if self.chunks.last().is_none_or(|last| last.len() == CHUNK_MAX) {
            self.chunks.push(List::with_capacity(CHUNK_MAX));
        }
        self.chunks.last_mut().expect("there is a chunk now").push(value);
        self.add_place(hash);
        None
    }

    /// Enters the first value that `places` lacks.
    fn add_place(&mut self, hash: u64) {
        let Self { chunks, places, hasher } = self;
        let place = u32::try_from(places.len()).expect("no memory holds four billion keys");
        places.insert_unique(hash, place, |&it| hasher.hash_one(at(chunks, it).key()));
    }

    /// Makes room in `places`. A table that grows by itself would exist twice for a moment, and read the names in random order.
    fn rebuild_places(&mut self) {
        let count = mem::take(&mut self.places).len();
        self.places = HashTable::with_capacity(count + count / 2 + CHUNK_MAX);
        for place in 0..count as u32 {
            self.add_place(self.hasher.hash_one(at(&self.chunks, place).key()));
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<T> {
        let Self { chunks, places, hasher } = self;
        let found = places.find_entry(hasher.hash_one(name), |&it| at(chunks, it).key() == name);
        let (place, _) = found.ok()?.remove();
        // The last value fills the gap.
        let last = places.len() as u32;
        if place != last {
            let moved = places.find_mut(hasher.hash_one(at(chunks, last).key()), |&it| it == last);
            *moved.expect("each value has a place") = place;
            swap(chunks, place, last);
        }
        let value = chunks.last_mut()?.pop();
        chunks.pop_if(|chunk| chunk.is_empty());
        value
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flatten()
    }

    pub(crate) fn sort(self) -> PackedSet<T> {
        let Self { mut chunks, places, .. } = self;
        let len = places.len();
        drop(places);
        let mut order = Vec::from_iter((0..len as u32).map(|place| Ranked { part: 0, place }));
        sort_by_name(&mut order, |place| at(&chunks, place).key());
        // The cycles jump at random, and miss the processor's cache less often in this smaller list.
        let mut sources = Vec::from_iter(order.into_iter().map(|it| it.place));
        // Each cycle of the permutation takes its first value along, until that value has reached its own place.
        for first in 0..len as u32 {
            let mut gap = first;
            loop {
                let source = mem::replace(&mut sources[gap as usize], gap);
                if source == first {
                    break;
                }
                swap(&mut chunks, gap, source);
                gap = source;
            }
        }
        if let Some(last) = chunks.last_mut() {
            last.shrink_to_fit();
        }
        chunks.shrink_to_fit();
        Packed((len > 0).then(|| Box::new(Filled { chunks: chunks.into(), len })))
    }
}

/// A value during the sort. It is packed, because the sort needs one for each value when the index is at its largest.
#[derive(Clone, Copy)]
#[repr(C, packed(4))]
struct Ranked {
    /// See [`part_of`].
    part: u64,
    place: u32,
}

const PART_BYTES: usize = 7;

/// The next seven bytes of a name, and then how many of them exist. Parts sort as names do, also if a name ends in a zero byte.
fn part_of(name: &str, start: usize) -> u64 {
    let rest = &name.as_bytes()[start..];
    // A copy of a fixed length is a single instruction, so the processor can wait for several names at once.
    let mut part = rest.first_chunk().copied().unwrap_or_else(|| {
        array::from_fn::<_, { PART_BYTES + 1 }, _>(|at| rest.get(at).copied().unwrap_or(0))
    });
    part[PART_BYTES] = rest.len().min(PART_BYTES) as u8;
    u64::from_be_bytes(part)
}

/// Sorts different names by their first parts, then each group with equal parts by the next parts, and so on. That reads a name
/// once for each part that it needs. Comparing whole names would read each of a million names twenty times.
fn sort_by_name<'a>(order: &mut [Ranked], name_at: impl Fn(u32) -> &'a str) {
    let is_tie = |one: &Ranked, next: &Ranked| one.part == next.part;
    // For each level: the groups that remain, and how many bytes the names of each group have in common.
    let mut levels = vec![(order.chunk_by_mut(is_tie), 0)];
    while let Some((groups, start)) = levels.last_mut() {
        let (Some(group), start) = (groups.find(|it| it.len() > 1), *start) else {
            levels.pop();
            continue;
        };
        for ranked in group.iter_mut() {
            ranked.part = part_of(name_at(ranked.place), start);
        }
        group.sort_unstable_by_key(|it| it.part);
        let common = match is_tie(&group[0], &group[group.len() - 1]) {
            // A long prefix would otherwise cost a pass for each of its parts.
            true => common_bytes(group.iter().map(|it| &name_at(it.place).as_bytes()[start..])),
            false => PART_BYTES,
        };
        levels.push((group.chunk_by_mut(is_tie), start + common));
    }
}

fn common_bytes<'a>(names: impl Iterator<Item = &'a [u8]>) -> usize {
    let shorten = |common: &'a [u8], name: &'a [u8]| match name.starts_with(common) {
        true => common,
        false => &common[..common.iter().zip(name).take_while(|(one, other)| one == other).count()],
    };
    names.reduce(shorten).map_or(0, <[u8]>::len)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    struct Entry(String, usize);

    impl Keyed for Entry {
        type Key = str;

        fn key(&self) -> &str {
            &self.0
        }
    }

    /// Names that are prefixes of each other, end in zero bytes, and differ before, at, and after the end of a part.
    fn name() -> impl Strategy<Value = String> {
        let pieces = prop::sample::select(&["", "\0", "a", "ä", "flags.", "\0\0\0\0\0\0\0"][..]);
        vec(pieces, 0..5).prop_map(|pieces| pieces.concat())
    }

    proptest! {
        #[test]
        fn it_behaves_like_a_map_and_ends_sorted(
            steps in vec((name(), prop::bool::weighted(0.7)), 0..300),
            expected in 0..100_usize,
        ) {
            let (mut unsorted, mut model) = (Unsorted::expecting(expected), BTreeMap::new());
            for (number, (name, is_set)) in steps.iter().enumerate() {
                let (old, expected) = if *is_set {
                    (unsorted.insert(Entry(name.clone(), number)), model.insert(&**name, number))
                } else {
                    (unsorted.remove(name), model.remove(&**name))
                };
                assert_eq!((old.map(|it| it.1), unsorted.len()), (expected, model.len()));
            }
            for (name, _) in &steps {
                assert_eq!(unsorted.get(name).map(|it| &it.1), model.get(&**name));
            }
            let sorted = unsorted.sort();
            assert_eq!((sorted.len(), sorted.is_empty()), (model.len(), model.is_empty()));
            assert!(sorted.iter().map(|(name, it)| (name, it.1)).eq(model.clone()));
            for (name, _) in &steps {
                assert_eq!(sorted.get(name).map(|it| &it.1), model.get(&**name));
            }
        }
    }
}
