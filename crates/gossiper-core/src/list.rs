//! A growing list whose items can be removed.

mod old;

use alloc::boxed::Box;

use smallvec::SmallVec;

use self::old::Old;

/// A longer list grows by a quarter, because its items can stay for years.
const DOUBLES_UPTO: usize = 4_096;

/// An item that can mark its own place as empty.
pub(crate) trait Item: Copy {
    const REMOVED: Self;
    fn is_removed(&self) -> bool;
}

/// A list whose indices never change. Removed items soon take no memory, even if some items before
/// them stay forever.
#[derive(Debug)]
pub(crate) struct List<T, const INLINE: usize> {
    /// The items from the index `first` on.
    recent: SmallVec<T, INLINE>,
    first: u64,
    /// How many of the recent items are removed.
    removed: u64,
    /// The earlier items that are left. A node has many lists, and few have any.
    old: Option<Box<Old<T>>>,
}

impl<T: Item, const INLINE: usize> List<T, INLINE> {
    pub(crate) fn new() -> Self {
        Self { recent: SmallVec::new(), first: 0, removed: 0, old: None }
    }

    /// The index of the next item.
    pub(crate) fn len(&self) -> u64 {
        self.first + self.recent.len() as u64
    }

    pub(crate) fn push(&mut self, item: T) {
        self.reserve(1);
        self.recent.push(item);
    }

    /// By itself, a `SmallVec` that has been shrunk can grow to four times its size at once.
    fn reserve(&mut self, count: usize) {
        let len = self.recent.len();
        if len + count > self.recent.capacity() {
            self.recent.reserve_exact(count.max(if len < DOUBLES_UPTO { len } else { len / 4 }));
        }
    }

    pub(crate) fn get(&self, index: u64) -> Option<T> {
        let item = match index.checked_sub(self.first) {
            Some(at) => self.recent.get(at as usize),
            None => self.old.as_ref()?.get(index),
        };
        item.copied().filter(|item| !item.is_removed())
    }

    pub(crate) fn get_mut(&mut self, index: u64) -> Option<&mut T> {
        let item = match index.checked_sub(self.first) {
            Some(at) => self.recent.get_mut(at as usize),
            None => self.old.as_mut()?.get_mut(index),
        };
        item.filter(|item| !item.is_removed())
    }

    /// Returns the items with indices from `start` to before `end`, in order.
    pub(crate) fn range(&self, start: u64, end: u64) -> impl Iterator<Item = (u64, T)> {
        let (start, end) = (start.min(self.len()), end.min(self.len()));
        let end = end.max(start);
        let old = self.old.iter().flat_map(move |old| old.range(start, end));
        let at = |index: u64| index.saturating_sub(self.first) as usize;
        let recent = self.recent[at(start)..at(end)].iter().enumerate();
        let recent = recent.map(move |(n, item)| (start.max(self.first) + n as u64, item));
        let items = old.chain(recent);
        items.filter(|(_, item)| !item.is_removed()).map(|(index, item)| (index, *item))
    }

    pub(crate) fn remove(&mut self, index: u64) {
        if index < self.first {
            if let Some(old) = &mut self.old {
                old.remove(index);
            }
        } else if let Some(item) = self.get_mut(index) {
            *item = T::REMOVED;
            self.removed += 1;
            self.trim();
        }
    }

    /// Once a quarter of the recent items are removed, cuts off the front until few of them are left.
    fn trim(&mut self) {
        let len = self.recent.len();
        if self.removed as usize * 4 <= len {
            return;
        }
        let mut cut = 0;
        for item in &self.recent {
            if item.is_removed() {
                self.removed -= 1;
            } else if self.removed as usize * 8 <= len - cut {
                break;
            }
            cut += 1;
        }
        self.retire(cut);
        self.recent.shrink_to_fit();
    }

    /// Moves the first `count` recent items to the old ones.
    fn retire(&mut self, count: usize) {
        for (index, item) in (self.first..).zip(self.recent.drain(..count)) {
            if !item.is_removed() {
                self.old.get_or_insert_default().push(index, item);
            }
        }
        self.first += count as u64;
    }

    /// Makes the list `len` long, as if items had been added and removed. This takes no memory,
    /// because the number may come from a hostile peer.
    pub(crate) fn skip_to(&mut self, len: u64) {
        let Some(skipped) = len.checked_sub(self.len()).filter(|&skipped| skipped > 0) else {
            return;
        };
        if (skipped as usize) < self.recent.len() {
            self.reserve(skipped as usize);
            self.recent.extend(core::iter::repeat_n(T::REMOVED, skipped as usize));
            self.removed += skipped;
            self.trim();
        } else {
            self.retire(self.recent.len());
            (self.first, self.removed) = (len, 0);
        }
    }

    pub(crate) fn check_invariants(&self) {
        let removed = self.recent.iter().filter(|item| item.is_removed()).count();
        assert_eq!(self.removed, removed as u64, "a list miscounts its removed items");
        if let Some(old) = &self.old {
            old.check_invariants(self.first);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::rng::Rng;

    impl Item for u8 {
        const REMOVED: Self = u8::MAX;
        fn is_removed(&self) -> bool {
            *self == u8::MAX
        }
    }

    proptest! {
        #[test]
        fn a_list_is_a_map_with_rising_keys(
            changes in proptest::collection::vec((0..6_u8, 0..200_u64), 0..300),
        ) {
            let (mut list, mut model, mut len) = (List::<u8, 4>::new(), BTreeMap::new(), 0);
            for (kind, number) in changes {
                match kind {
                    0..=2 => {
                        list.push(number as u8);
                        model.insert(len, number as u8);
                        len += 1;
                    }
                    3 | 4 => {
                        list.remove(number);
                        model.remove(&number);
                    }
                    _ => {
                        list.skip_to(number);
                        len = len.max(number);
                    }
                }
                prop_assert_eq!(list.len(), len);
                prop_assert_eq!(list.get(number), model.get(&number).copied());
                let (start, end) = (number / 2, number);
                let expected = model.range(start..end).map(|(&index, &item)| (index, item));
                prop_assert!(list.range(start, end).eq(expected));
            }
            list.check_invariants();
        }
    }

    #[test]
    fn removed_items_take_no_memory_behind_one_that_stays() {
        let mut list = List::<u8, 4>::new();
        for index in 0..100_000 {
            list.push(7);
            if index > 10 {
                list.remove(index - 10);
            }
        }
        assert_eq!(list.get(0), Some(7));
        assert!(list.recent.capacity() < 100, "{}", list.recent.capacity());
    }

    #[test]
    fn a_full_list_at_most_doubles_and_a_long_one_grows_by_a_quarter() {
        for (len, most) in [(5, 10), (3_000, 6_000), (600_000, 750_000)] {
            for skips in [false, true] {
                let mut list = List::<u8, 4>::new();
                (0..len).for_each(|_| list.push(7));
                list.recent.shrink_to_fit();
                if skips {
                    list.skip_to(len + 1)
                } else {
                    list.push(7)
                }
                assert!(list.recent.capacity() <= most, "{len} grew to {}", list.recent.capacity());
            }
        }
    }

    /// Chunks shrink and join as their items go, but each one spans only 2^32 indices.
    #[test]
    fn old_items_can_be_changed_and_removed_in_any_order_however_far_apart_they_are() {
        let mut rng = Rng::new(1);
        for _ in 0..20 {
            let (mut list, mut model) = (List::<u8, 4>::new(), BTreeMap::new());
            for item in 0..60 {
                model.insert(list.len(), item);
                list.push(item);
                list.skip_to(list.len() + if rng.below(10) == 0 { 1 << 32 } else { item.into() });
            }
            while let Some(&index) = model.keys().nth(rng.below(model.len().max(1))) {
                if rng.below(4) == 0 {
                    *list.get_mut(index).expect("the item is there") = 99;
                    model.insert(index, 99);
                } else {
                    list.remove(index);
                    model.remove(&index);
                }
                list.check_invariants();
                assert_eq!(list.get_mut(index).copied(), model.get(&index).copied());
                assert_eq!(BTreeMap::from_iter(list.range(0, u64::MAX)), model);
            }
        }
    }
}
