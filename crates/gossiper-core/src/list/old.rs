//! The items that are left of the front of a [list](super::List).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// The most items in a chunk. A removal moves up to so many.
const CHUNK_MAX: usize = if cfg!(test) { 8 } else { 128 };

/// A map with rising keys, in which an item takes four bytes besides its own.
///
/// Items can stay here for years, and a `BTreeMap` would take twice the memory.
///
/// Invariant: no chunk is empty, and indices rise within and across chunks.
#[derive(Debug)]
pub(super) struct Old<T> {
    chunks: VecDeque<Chunk<T>>,
}

#[derive(Debug)]
struct Chunk<T> {
    /// None of its indices is lower.
    base: u64,
    /// Each item's index, less the base.
    distances: Vec<u32>,
    items: Vec<T>,
}

impl<T> Chunk<T> {
    fn distance(&self, index: u64) -> Option<u32> {
        u32::try_from(index.checked_sub(self.base)?).ok()
    }

    fn indices(&self) -> impl DoubleEndedIterator<Item = u64> {
        self.distances.iter().map(|&distance| self.base + u64::from(distance))
    }

    fn push(&mut self, distance: u32, item: T) {
        self.distances.push(distance);
        self.items.push(item);
    }

    fn shrink(&mut self) {
        self.distances.shrink_to_fit();
        self.items.shrink_to_fit();
    }
}

impl<T> Default for Old<T> {
    fn default() -> Self {
        Self { chunks: VecDeque::new() }
    }
}

impl<T: Copy> Old<T> {
    /// Adds an item whose index is higher than all others.
    pub(super) fn push(&mut self, index: u64, item: T) {
        if let Some(last) = self.chunks.back_mut() {
            match last.distance(index) {
                Some(distance) if last.items.len() < CHUNK_MAX => return last.push(distance, item),
                _ => last.shrink(),
            }
        }
        self.chunks.push_back(Chunk { base: index, distances: [0].into(), items: [item].into() });
    }

    /// The chunk that would have an index.
    fn chunk_of(&self, index: u64) -> usize {
        self.chunks.partition_point(|chunk| chunk.base <= index).saturating_sub(1)
    }

    fn find(&self, index: u64) -> Option<(usize, usize)> {
        let number = self.chunk_of(index);
        let chunk = self.chunks.get(number)?;
        Some((number, chunk.distances.binary_search(&chunk.distance(index)?).ok()?))
    }

    pub(super) fn get(&self, index: u64) -> Option<&T> {
        self.find(index).map(|(chunk, at)| &self.chunks[chunk].items[at])
    }

    pub(super) fn get_mut(&mut self, index: u64) -> Option<&mut T> {
        self.find(index).map(|(chunk, at)| &mut self.chunks[chunk].items[at])
    }

    /// The items with indices from `start` to before `end`, in order.
    pub(super) fn range(&self, start: u64, end: u64) -> impl Iterator<Item = (u64, &T)> {
        let chunks = self.chunks.range(self.chunk_of(start)..);
        let items = chunks.flat_map(|chunk| chunk.indices().zip(&chunk.items));
        items
            .skip_while(move |&(index, _)| index < start)
            .take_while(move |&(index, _)| index < end)
    }

    pub(super) fn remove(&mut self, index: u64) {
        let Some((number, at)) = self.find(index) else { return };
        let chunk = &mut self.chunks[number];
        chunk.distances.remove(at);
        chunk.items.remove(at);
        if chunk.items.is_empty() {
            self.chunks.remove(number);
        } else if chunk.items.capacity() - chunk.items.len() > chunk.items.len() / 8 {
            chunk.shrink();
            self.join_previous(number);
        }
        if self.chunks.len() < self.chunks.capacity() / 4 {
            self.chunks.shrink_to_fit();
        }
    }

    /// All indices must be lower than `end`.
    pub(super) fn check_invariants(&self, end: u64) {
        let mut next = 0;
        for chunk in &self.chunks {
            let len = chunk.items.len();
            assert!((1..=CHUNK_MAX).contains(&len), "a chunk of a list has {len} items");
            assert_eq!(chunk.distances.len(), len, "a chunk of a list has items without an index");
            assert!(next <= chunk.base, "the chunks of a list overlap");
            for index in chunk.indices() {
                assert!((next..end).contains(&index), "the index {index} is out of order");
                next = index + 1;
            }
        }
    }

    /// Moves the items of a chunk to the one before it, if they fit.
    fn join_previous(&mut self, number: usize) {
        let Some(before) = number.checked_sub(1) else { return };
        let (previous, chunk) = (&self.chunks[before], &self.chunks[number]);
        let reaches =
            chunk.indices().next_back().and_then(|last| previous.distance(last)).is_some();
        if reaches
            && previous.items.len() + chunk.items.len() <= CHUNK_MAX / 2
            && let Some(chunk) = self.chunks.remove(number)
        {
            let previous = &mut self.chunks[before];
            for (index, &item) in chunk.indices().zip(&chunk.items) {
                previous.push((index - previous.base) as u32, item);
            }
            previous.shrink();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each shrinking copies all chunks, so it must be rare.
    #[test]
    fn the_queue_of_chunks_shrinks_with_its_items_but_seldom() {
        let mut old = Old::default();
        (0..2_000).for_each(|index| old.push(index, ()));
        let mut shrinkings = 0;
        for index in 0..2_000 {
            let before = old.chunks.capacity();
            old.remove(index);
            shrinkings += usize::from(old.chunks.capacity() < before);
            assert!(old.chunks.capacity() <= 5 * old.chunks.len() + 4, "after {index}");
        }
        assert!(shrinkings < 10, "{shrinkings}");
    }
}
