//! A long queue that grows without moving its items.

use std::collections::VecDeque;
use std::mem;
use std::ops::{Index, IndexMut};

/// How many items a block has.
const BLOCK: usize = if cfg!(test) { 8 } else { 256 };

/// A queue in blocks. A single array would either double its memory, or copy millions of items again and again.
///
/// # Invariants
///
/// - All of `blocks` but the last have [`BLOCK`] items, and none is empty.
/// - `front` is empty only if `blocks` is.
#[derive(Debug)]
pub(super) struct Queue<T> {
    /// The oldest items.
    front: VecDeque<T>,
    blocks: VecDeque<Vec<T>>,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { front: VecDeque::new(), blocks: VecDeque::new() }
    }
}

impl<T> FromIterator<T> for Queue<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut queue = Self::default();
        items.into_iter().for_each(|item| queue.push_back(item));
        queue
    }
}

impl<T> Queue<T> {
    pub(super) fn len(&self) -> usize {
        let in_blocks = self.blocks.back().map(|last| (self.blocks.len() - 1) * BLOCK + last.len());
        self.front.len() + in_blocks.unwrap_or(0)
    }

    pub(super) fn get(&self, at: usize) -> Option<&T> {
        let Some(at) = at.checked_sub(self.front.len()) else { return self.front.get(at) };
        self.blocks.get(at / BLOCK)?.get(at % BLOCK)
    }

    pub(super) fn front(&self) -> Option<&T> {
        self.front.front()
    }

    pub(super) fn back(&self) -> Option<&T> {
        self.get(self.len().checked_sub(1)?)
    }

    pub(super) fn iter_from(&self, first: usize) -> impl Iterator<Item = &T> {
        (first..self.len()).map(|at| &self[at])
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.front.iter_mut().chain(self.blocks.iter_mut().flatten())
    }

    /// See [`partition_point`].
    pub(super) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        partition_point(self.len(), |at| is_before(&self[at]))
    }

    pub(super) fn push_back(&mut self, item: T) {
        match self.blocks.back_mut() {
            Some(last) if last.len() < BLOCK => last.push(item),
            None if self.front.len() < BLOCK => self.front.push_back(item),
            _ => {
                let mut block = Vec::with_capacity(BLOCK);
                block.push(item);
                self.blocks.push_back(block);
            }
        }
    }

    pub(super) fn pop_front(&mut self) {
        self.front.pop_front();
        if self.front.is_empty()
            && let Some(next) = self.blocks.pop_front()
        {
            self.front = next.into();
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&T) -> bool) {
        self.front.retain(&keeps);
        for item in mem::take(&mut self.blocks).into_iter().flatten().filter(keeps) {
            self.push_back(item);
        }
    }

    pub(super) fn into_vec(self) -> Vec<T> {
        let mut items = Vec::with_capacity(self.len());
        items.extend(self.front.into_iter().chain(self.blocks.into_iter().flatten()));
        items
    }

    /// Frees the memory of removed items, once that is worth a copy.
    pub(super) fn shrink(&mut self) {
        if self.front.capacity() - self.front.len() > BLOCK.max(self.front.len() / 16) {
            self.front.shrink_to_fit();
        }
        self.blocks.shrink_to(4 * self.blocks.len());
    }
}

impl<T> Index<usize> for Queue<T> {
    type Output = T;

    fn index(&self, at: usize) -> &T {
        self.get(at).expect("the index is within the queue")
    }
}

impl<T> IndexMut<usize> for Queue<T> {
    fn index_mut(&mut self, at: usize) -> &mut T {
        match at.checked_sub(self.front.len()) {
            None => &mut self.front[at],
            Some(at) => &mut self.blocks[at / BLOCK][at % BLOCK],
        }
    }
}

/// The first index below `len` that fails a test, or `len`. The indices that pass must come first.
///
/// Most searches are for new messages, so this one begins at the end. Each step of a binary search through a million
/// messages would miss the processor's cache.
pub(super) fn partition_point(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high, mut step) = (0, len, 2_usize);
    while low < high {
        let at = high.saturating_sub(step).max(low.midpoint(high));
        (low, high) = if is_before(at) { (at + 1, high) } else { (low, at) };
        step = step.saturating_mul(16);
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::random::Random;
    use crate::model::seeds::for_seeds;

    #[test]
    fn a_queue_behaves_like_a_deque() {
        for_seeds(0..50, |seed| {
            let (mut random, mut model) = (Random(seed), VecDeque::from_iter(0..seed as u32 % 50));
            let mut queue = Queue::from_iter(model.clone());
            for next in 100..600 {
                let number = 1 + random.below(next);
                match random.below(100) {
                    0 => {
                        queue.retain(|&it| it > number && it % 3 > 0);
                        model.retain(|&it| it > number && it % 3 > 0);
                    }
                    1 => queue = Queue::from_iter(queue.into_vec()),
                    2..5 => queue.shrink(),
                    5..35 => {
                        queue.pop_front();
                        model.pop_front();
                    }
                    _ => {
                        queue.push_back(0);
                        queue[model.len()] = next;
                        model.push_back(next);
                    }
                }
                let at = model.partition_point(|&it| it < number);
                assert_eq!(queue.partition_point(|&it| it < number), at);
                assert!(queue.iter_from(at).eq(model.range(at..)));
                assert!(queue.iter_mut().eq(&mut model));
                assert_eq!((queue.front(), queue.back()), (model.front(), model.back()));
            }
        });
    }
}
