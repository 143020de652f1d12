//! Collects many values with names, and sorts them once.

use std::{array, mem};

use super::{CHUNK_MAX, Filled, Keyed, List, Packed, PackedSet};

/// The values of a [`PackedSet`] while no reader needs their order. Each has a *place*, like an item of a `Vec`.
///
/// Among a million names, an insertion into the sorted map misses the processor's cache about twenty times, and moves
/// kilobytes. Here, it appends a value. The chunks are sorted in place and then become those of the map, so the values never
/// take their memory twice.
///
/// Invariant: all chunks but the last are full, and none is empty.
#[derive(Debug)]
pub(crate) struct Unsorted<T> {
    chunks: Vec<List<T>>,
}

impl<T> Default for Unsorted<T> {
    fn default() -> Self {
        Self { chunks: Vec::new() }
    }
}

fn at<T>(chunks: &[List<T>], place: u32) -> &T {
    &chunks[place as usize / CHUNK_MAX][place as usize % CHUNK_MAX]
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
    pub(crate) fn len(&self) -> usize {
        self.chunks.last().map_or(0, |last| (self.chunks.len() - 1) * CHUNK_MAX + last.len())
    }

    /// Adds a value whose name no other value has.
    pub(crate) fn push(&mut self, value: T) {
        match self.chunks.last_mut() {
            Some(last) if last.len() < CHUNK_MAX => last.push(value),
            last => {
                // Many topics have only one key, so the first chunk grows in steps.
                let mut chunk = List::with_capacity(if last.is_some() { CHUNK_MAX } else { 1 });
                chunk.push(value);
                self.chunks.push(chunk);
            }
        }
    }

    /// Removes the value at a place. The last value fills the gap.
    pub(crate) fn swap_remove(&mut self, place: u32) -> T {
        let last = self.len() as u32 - 1;
        swap(&mut self.chunks, place, last);
        let value = self.chunks.last_mut().and_then(List::pop).expect("no chunk is empty");
        self.chunks.pop_if(|chunk| chunk.is_empty());
        value
    }

    pub(crate) fn sort(self) -> PackedSet<T> {
        let (len, mut chunks) = (self.len(), self.chunks);
        let mut order = Vec::from_iter((0..len as u32).map(|place| Ranked { part: 0, place }));
        sort_by_name(&mut order, |place| at(&chunks, place).key());
        permute(&mut chunks, &mut targets_of(order));
        if let Some(last) = chunks.last_mut() {
            last.shrink_to_fit();
        }
        chunks.shrink_to_fit();
        Packed((len > 0).then(|| Box::new(Filled { chunks: chunks.into(), len })))
    }
}

/// For each place, the rank of its value.
fn targets_of(order: Vec<Ranked>) -> Vec<u32> {
    // This frees two thirds of the sort's memory before the next allocation.
    let mut sources = Vec::from_iter(order.into_iter().map(|it| it.place));
    sources.shrink_to_fit();
    let mut targets = vec![0; sources.len()];
    for (target, source) in (0..).zip(sources) {
        targets[source as usize] = target;
    }
    targets
}

/// So many neighboring values fit into the processor's cache.
const BLOCK: u32 = if cfg!(test) { 12 } else { 4096 };

/// Moves the value at each place to `targets[place]`.
///
/// Moving a value straight to its target would miss the processor's cache each time. So the first pass only brings each value into
/// the [block](BLOCK) of its target, filling each block from its start. The second pass then stays within one block at a time.
fn permute<T>(chunks: &mut [List<T>], targets: &mut [u32]) {
    let places = 0..targets.len() as u32;
    let mut unfilled = Vec::from_iter(places.clone().step_by(BLOCK as usize));
    for place in places.clone() {
        while targets[place as usize] / BLOCK != place / BLOCK {
            let other = &mut unfilled[(targets[place as usize] / BLOCK) as usize];
            swap(chunks, place, *other);
            targets.swap(place as usize, *other as usize);
            *other += 1;
        }
    }
    for place in places {
        while targets[place as usize] != place {
            let target = targets[place as usize];
            swap(chunks, place, target);
            targets.swap(place as usize, target as usize);
        }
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
        fn it_behaves_like_a_list_and_ends_sorted(names in vec(name(), 0..300)) {
            let mut unsorted = Unsorted::<Entry>::default();
            let mut model = Vec::<(&str, usize)>::new();
            for (number, name) in names.iter().enumerate() {
                if let Some(place) = model.iter().position(|it| it.0 == name) {
                    assert_eq!(unsorted.swap_remove(place as u32).1, model.swap_remove(place).1);
                } else {
                    unsorted.push(Entry(name.clone(), number));
                    model.push((name, number));
                }
                assert_eq!(unsorted.len(), model.len());
            }
            let (sorted, model) = (unsorted.sort(), BTreeMap::from_iter(model));
            assert_eq!((sorted.len(), sorted.is_empty()), (model.len(), model.is_empty()));
            assert!(sorted.iter().map(|(name, it)| (name, it.1)).eq(model.clone()));
            for name in &names {
                assert_eq!(sorted.get(name).map(|it| &it.1), model.get(&**name));
            }
        }
    }
}
