//! A sorted map that takes little more memory than its entries.

use std::mem;
use std::ops::Bound;

use smallvec::SmallVec;

mod unsorted;

pub(crate) use unsorted::Unsorted;

/// The most entries in a chunk. An insertion moves up to so many.
pub(crate) const CHUNK_MAX: usize = if cfg!(test) { 8 } else { 256 };

/// A map with so many entries allocates a whole chunk at once for rising keys. That wastes at most a thirtieth of its memory, and
/// makes adding such a key four times as fast.
const LEN_FOR_ROOM: usize = 32 * CHUNK_MAX;

/// A sorted map for entries that stay for long, such as tombstones.
///
/// A `BTreeMap` leaves up to half of each node empty, and allocates each name by itself. This map is a
/// list of chunks whose capacity follows their length, so it wastes about a twentieth.
/// A topic with keys has eleven such maps, and most stay empty. So an empty one takes only a pointer.
///
/// Invariant: no chunk is empty, and keys rise within and across chunks.
#[derive(Debug)]
pub(crate) struct Packed<C>(Option<Box<Filled<C>>>);

#[derive(Debug, Default)]
struct Filled<C> {
    chunks: SmallVec<C, 1>,
    len: usize,
}

/// The entries of a chunk. A single one takes no allocation of its own, because many topics have only one key.
type List<T> = SmallVec<T, 1>;

/// A [`Packed`] map whose values contain their keys.
pub(crate) type PackedSet<T> = Packed<List<T>>;
/// A [`Packed`] map from names to values.
pub(crate) type PackedNames<V> = Packed<Named<V>>;

/// A few neighboring entries of a [`Packed`] map.
pub(crate) trait Chunk: Default {
    type Key: Ord + ?Sized;
    type Value;

    fn key(&self, at: usize) -> &Self::Key;
    fn values(&self) -> &[Self::Value];
    fn values_mut(&mut self) -> &mut [Self::Value];
    fn insert_at(&mut self, at: usize, key: &Self::Key, value: Self::Value);
    fn remove_at(&mut self, at: usize) -> Self::Value;
    fn split_at(&mut self, at: usize) -> Self;
    fn join(&mut self, next: Self);
    /// An empty chunk that can fill up without growing.
    fn with_room() -> Self;

    fn count(&self) -> usize {
        self.values().len()
    }
}

/// A value that contains its key.
pub(crate) trait Keyed {
    type Key: Ord + ?Sized;

    fn key(&self) -> &Self::Key;
}

impl<K: Ord + Clone, V> Keyed for (K, V) {
    type Key = K;

    fn key(&self) -> &K {
        &self.0
    }
}

/// Where an entry is, or would be.
#[derive(Clone, Copy, Debug)]
struct Spot {
    chunk: usize,
    at: usize,
}

impl<C> Default for Packed<C> {
    fn default() -> Self {
        Self(None)
    }
}

impl<C: Chunk> Packed<C> {
    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |it| it.len)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    fn chunks(&self) -> &[C] {
        self.0.as_ref().map_or(&[], |it| &it.chunks)
    }

    fn chunks_mut(&mut self) -> &mut [C] {
        self.0.as_mut().map_or(&mut [], |it| &mut it.chunks)
    }

    /// The spot of the first entry that isn't `before`. It can be the end of the last chunk.
    fn seek(&self, before: impl Fn(&C::Key) -> bool) -> Spot {
        let ends_before = |chunk: &C| before(chunk.key(chunk.count() - 1));
        // Positions rise, so most new entries belong at the end.
        if self.chunks().last().is_none_or(ends_before) {
            let at = self.chunks().last().map_or(0, C::count);
            return Spot { chunk: self.chunks().len().saturating_sub(1), at };
        }
        let chunk = self.chunks().partition_point(ends_before);
        let entries = &self.chunks()[chunk];
        let (mut low, mut high) = (0, entries.count());
        while low < high {
            let middle = low.midpoint(high);
            if before(entries.key(middle)) { low = middle + 1 } else { high = middle }
        }
        Spot { chunk, at: low }
    }

    fn find(&self, key: &C::Key) -> Result<Spot, Spot> {
        let spot = self.seek(|it| it < key);
        match self.chunks().get(spot.chunk) {
            Some(chunk) if spot.at < chunk.count() && chunk.key(spot.at) == key => Ok(spot),
            _ => Err(spot),
        }
    }

    pub(crate) fn get(&self, key: &C::Key) -> Option<&C::Value> {
        self.find(key).ok().map(|it| &self.chunks()[it.chunk].values()[it.at])
    }

    /// The caller must not change the key.
    pub(crate) fn get_mut(&mut self, key: &C::Key) -> Option<&mut C::Value> {
        self.find(key).ok().map(|it| &mut self.chunks_mut()[it.chunk].values_mut()[it.at])
    }

    /// Adds an entry, or replaces and returns the value of the entry with this key.
    pub(crate) fn insert(&mut self, key: &C::Key, value: C::Value) -> Option<C::Value> {
        let Spot { mut chunk, mut at } = match self.find(key) {
            Ok(it) => {
                let old = &mut self.chunks_mut()[it.chunk].values_mut()[it.at];
                return Some(mem::replace(old, value));
            }
            Err(spot) => spot,
        };
        let Filled { chunks, len } = &mut **self.0.get_or_insert_default();
        if chunks.is_empty() {
            chunks.push(C::default());
        } else if at == CHUNK_MAX {
            // Rising keys leave full chunks behind.
            chunks.push(if *len < LEN_FOR_ROOM { C::default() } else { C::with_room() });
            (chunk, at) = (chunk + 1, 0);
        } else if chunks[chunk].count() >= CHUNK_MAX {
            let cut = CHUNK_MAX / 2;
            let next = chunks[chunk].split_at(cut);
            chunks.insert(chunk + 1, next);
            if at >= cut {
                (chunk, at) = (chunk + 1, at - cut);
            }
        }
        chunks[chunk].insert_at(at, key, value);
        *len += 1;
        None
    }

    pub(crate) fn remove(&mut self, key: &C::Key) -> Option<C::Value> {
        let Spot { chunk, at } = self.find(key).ok()?;
        let Filled { chunks, len } = self.0.as_deref_mut()?;
        let value = chunks[chunk].remove_at(at);
        *len -= 1;
        let fit_together = |first: usize| match chunks.get(first..first + 2) {
            Some([first, next]) => first.count() + next.count() <= CHUNK_MAX / 2,
            _ => false,
        };
        if chunks[chunk].count() == 0 {
            chunks.remove(chunk);
        } else if let Some(first) = (chunk.saturating_sub(1)..=chunk).find(|&it| fit_together(it)) {
            let next = chunks.remove(first + 1);
            chunks[first].join(next);
        }
        if chunks.len() <= chunks.capacity() / 4 {
            chunks.shrink_to_fit();
        }
        self.0.take_if(|it| it.len == 0);
        Some(value)
    }

    /// Removes the entries that fail a test, in one pass.
    pub(crate) fn retain(&mut self, mut is_kept: impl FnMut(&C::Value) -> bool) {
        let Some(Filled { chunks, len }) = self.0.as_deref_mut() else { return };
        let mut failed = Vec::new();
        for mut chunk in mem::take(chunks) {
            failed.clear();
            failed.extend((0..chunk.count()).filter(|&at| !is_kept(&chunk.values()[at])));
            *len -= failed.len();
            if failed.len() == chunk.count() {
                continue;
            }
            for &at in failed.iter().rev() {
                chunk.remove_at(at);
            }
            match chunks.last_mut() {
                Some(last) if last.count() + chunk.count() <= CHUNK_MAX / 2 => last.join(chunk),
                _ => chunks.push(chunk),
            }
        }
        chunks.shrink_to_fit();
        self.0.take_if(|it| it.len == 0);
    }

    fn seek_start(&self, start: Bound<&C::Key>) -> Spot {
        self.seek(|key| match start {
            Bound::Included(start) => key < start,
            Bound::Excluded(start) => key <= start,
            Bound::Unbounded => false,
        })
    }

    /// The entries from a key on, in order.
    pub(crate) fn from<'a>(
        &'a self,
        start: Bound<&C::Key>,
    ) -> impl Iterator<Item = (&'a C::Key, &'a C::Value)> + use<'a, C> {
        self.between(self.seek_start(start), Spot { chunk: self.chunks().len(), at: 0 })
    }

    fn between(&self, start: Spot, end: Spot) -> impl Iterator<Item = (&C::Key, &C::Value)> {
        let chunks = self.chunks().iter().enumerate().take(end.chunk + 1).skip(start.chunk);
        chunks.flat_map(move |(number, chunk)| {
            let first = if number == start.chunk { start.at } else { 0 };
            let end = if number == end.chunk { end.at } else { chunk.count() };
            (first..end).map(|at| (chunk.key(at), &chunk.values()[at]))
        })
    }

    /// The entries from a key on, up to the last key with a prefix. The iterator reads no key, which would often
    /// miss the processor's cache.
    pub(crate) fn within<'a>(
        &'a self,
        start: Bound<&str>,
        prefix: &str,
    ) -> impl Iterator<Item = (&'a str, &'a C::Value)> + use<'a, C>
    where
        C: Chunk<Key = str>,
    {
        let end = self.seek(|key| key < prefix || key.starts_with(prefix));
        self.between(self.seek_start(start), end)
    }

    /// How many keys have a prefix. This looks at each of their chunks, but not at each key.
    pub(crate) fn count_within(&self, prefix: &str) -> usize
    where
        C: Chunk<Key = str>,
    {
        let start = self.seek(|key| key < prefix);
        let end = self.seek(|key| key < prefix || key.starts_with(prefix));
        self.chunks()[start.chunk..end.chunk].iter().map(C::count).sum::<usize>() + end.at
            - start.at
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&C::Key, &C::Value)> {
        self.from(Bound::Unbounded)
    }

    /// The values before a key, the last one first.
    pub(crate) fn back_from<'a>(
        &'a self,
        end: &C::Key,
    ) -> impl Iterator<Item = &'a C::Value> + use<'a, C> {
        let end = self.seek(|key| key < end);
        let earlier = self.chunks()[..end.chunk].iter().map(C::values);
        let last = self.chunks().get(end.chunk).map(|chunk| &chunk.values()[..end.at]);
        earlier.chain(last).rev().flat_map(|values| values.iter().rev())
    }

    /// How many entries come after a key.
    pub(crate) fn count_after(&self, key: &C::Key) -> usize {
        let start = self.seek_start(Bound::Excluded(key));
        self.chunks()[start.chunk..].iter().map(C::count).sum::<usize>() - start.at
    }
}

impl<T: Keyed> PackedSet<T> {
    /// Adds a value, or replaces the one with its key.
    pub(crate) fn add(&mut self, value: T)
    where
        T::Key: Clone,
    {
        self.insert(&value.key().clone(), value);
    }

    pub(crate) fn into_values(self) -> impl Iterator<Item = T> {
        self.0.into_iter().flat_map(|it| it.chunks).flatten()
    }
}

/// How much a full list of this length grows by, and how much spare capacity it may keep twice of.
fn step(len: usize) -> usize {
    len / 64 + 1
}

fn insert_tightly<T>(list: &mut List<T>, at: usize, value: T) {
    if list.len() == list.capacity() {
        list.reserve_exact(step(list.len()));
    }
    list.insert(at, value);
}

fn remove_tightly<T>(list: &mut List<T>, at: usize) -> T {
    let value = list.remove(at);
    if list.capacity() - list.len() > 2 * step(list.len()) {
        list.shrink_to_fit();
    }
    value
}

fn split_tightly<T>(list: &mut List<T>, at: usize) -> List<T> {
    let mut next = List::with_capacity(list.len() - at);
    next.extend(list.drain(at..));
    list.shrink_to_fit();
    next
}

fn join_tightly<T>(list: &mut List<T>, next: List<T>) {
    list.reserve_exact(next.len());
    list.extend(next);
}

impl<T: Keyed> Chunk for List<T> {
    type Key = T::Key;
    type Value = T;

    fn key(&self, at: usize) -> &T::Key {
        self[at].key()
    }

    fn values(&self) -> &[T] {
        self
    }

    fn values_mut(&mut self) -> &mut [T] {
        self
    }

    fn insert_at(&mut self, at: usize, _: &T::Key, value: T) {
        insert_tightly(self, at, value);
    }

    fn remove_at(&mut self, at: usize) -> T {
        remove_tightly(self, at)
    }

    fn split_at(&mut self, at: usize) -> Self {
        split_tightly(self, at)
    }

    fn join(&mut self, next: Self) {
        join_tightly(self, next);
    }

    fn with_room() -> Self {
        Self::with_capacity(CHUNK_MAX)
    }
}

/// A chunk whose names share one allocation.
#[derive(Debug)]
pub(crate) struct Named<V> {
    names: String,
    /// Where each name ends.
    ends: List<u32>,
    values: List<V>,
}

impl<V> Default for Named<V> {
    fn default() -> Self {
        Self { names: String::new(), ends: List::new(), values: List::new() }
    }
}

impl<V> Named<V> {
    fn start(&self, at: usize) -> usize {
        at.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }
}

impl<V> Chunk for Named<V> {
    type Key = str;
    type Value = V;

    fn key(&self, at: usize) -> &str {
        &self.names[self.start(at)..self.ends[at] as usize]
    }

    fn values(&self) -> &[V] {
        &self.values
    }

    fn values_mut(&mut self) -> &mut [V] {
        &mut self.values
    }

    fn insert_at(&mut self, at: usize, name: &str, value: V) {
        let start = self.start(at);
        self.names.reserve_exact(name.len());
        self.names.insert_str(start, name);
        insert_tightly(&mut self.ends, at, start as u32);
        for end in &mut self.ends[at..] {
            *end += name.len() as u32;
        }
        insert_tightly(&mut self.values, at, value);
    }

    fn remove_at(&mut self, at: usize) -> V {
        let name = self.start(at)..remove_tightly(&mut self.ends, at) as usize;
        for end in &mut self.ends[at..] {
            *end -= name.len() as u32;
        }
        self.names.replace_range(name, "");
        self.names.shrink_to_fit();
        remove_tightly(&mut self.values, at)
    }

    fn split_at(&mut self, at: usize) -> Self {
        let start = self.start(at);
        let names = self.names.split_off(start);
        self.names.shrink_to_fit();
        let mut ends = split_tightly(&mut self.ends, at);
        for end in &mut ends {
            *end -= start as u32;
        }
        Self { names, ends, values: split_tightly(&mut self.values, at) }
    }

    fn join(&mut self, mut next: Self) {
        for end in &mut next.ends {
            *end += self.names.len() as u32;
        }
        self.names.reserve_exact(next.names.len());
        self.names.push_str(&next.names);
        join_tightly(&mut self.ends, next.ends);
        join_tightly(&mut self.values, next.values);
    }

    fn with_room() -> Self {
        let (ends, values) = (List::with_capacity(CHUNK_MAX), List::with_capacity(CHUNK_MAX));
        Self { names: String::new(), ends, values }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::model::random::Random;

    #[test]
    fn it_behaves_like_a_sorted_map() {
        let (mut random, mut model) = (Random(1), BTreeMap::new());
        let (mut names, mut set) = (PackedNames::default(), PackedSet::default());
        for step in 0..4_000_u32 {
            let key = "ä".repeat(random.below(3) as usize) + &random.below(60).to_string();
            // The map fills and empties in turn.
            if random.below(10) < [8, 1][step as usize / 1_000 % 2] {
                assert_eq!(names.insert(key.as_str(), step), model.insert(key.clone(), step));
                set.add((key.clone(), step));
            } else {
                let value = model.remove(&key);
                assert_eq!(names.remove(key.as_str()), value);
                assert_eq!(set.remove(&key).map(|it| it.1), value);
            }
            if step % 97 == 0 {
                names.retain(|it| it % 3 == 0);
                set.retain(|it| it.1 % 3 == 0);
                model.retain(|_, it| *it % 3 == 0);
            }
            assert_eq!((names.len(), names.get(key.as_str())), (model.len(), model.get(&key)));
            let after = || model.range::<str, _>((Bound::Excluded(&*key), Bound::Unbounded));
            let expected = after().map(|(key, value)| (key.as_str(), value));
            assert!(names.from(Bound::Excluded(&key)).eq(expected));
            for prefix in key.char_indices().map(|(end, _)| &key[..end]).chain([&*key]) {
                let expected = after().filter(|it| it.0.starts_with(prefix)).map(|it| it.1);
                assert!(names.within(Bound::Excluded(&key), prefix).map(|it| it.1).eq(expected));
                let expected = model.keys().filter(|it| it.starts_with(prefix)).count();
                assert_eq!(names.count_within(prefix), expected);
            }
            assert_eq!(set.count_after(&key), after().count());
            let before = model.range(..key.clone()).rev().map(|(_, value)| value);
            assert!(set.back_from(&key).map(|it| &it.1).eq(before));
        }
    }

    #[test]
    fn rising_keys_leave_little_spare_capacity() {
        let (mut names, mut set) = (PackedNames::default(), PackedSet::default());
        for number in 0..2 * LEN_FOR_ROOM {
            set.add((number, ()));
            names.insert(format!("{number:05}").as_str(), number);
            let capacity: usize = set.chunks().iter().map(List::capacity).sum();
            assert!(capacity - set.len() <= set.len() / 30, "{capacity} for {}", set.len());
        }
        assert!(set.iter().map(|it| *it.0).eq(0..set.len()));
        assert!(names.iter().map(|it| *it.1).eq(0..set.len()));
    }
}
