//! The visible messages of a topic, in the orders of position and of age.

use std::collections::VecDeque;
use std::mem;
use std::ops::Bound::Excluded;

use smallvec::SmallVec;

use super::age::Second;
use super::messages::OVERHEAD_BYTES;
use super::packed::{Keyed, PackedSet};
use super::queue::partition_point;
use crate::model::numbers::Position;
use crate::model::time::TOLERANCE_MS;

/// Beyond this many runs, a message counts as no older than the one before it.
const RUNS_MAX: usize = 16;

/// A visible message. Memory holds one of these per message, so it is small.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Item {
    pub(crate) position: Position,
    /// Retention counts its age from here.
    pub(crate) time: Second,
    /// Its size in the lower bits, and flags in the upper ones.
    bits: u32,
}

/// Why a message outlasts the retention.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    /// It doesn't.
    Ordinary,
    /// It is the newest change of a key, or a removal of the topic. No limit removes it.
    Deciding,
    /// It is the value before the current one. See [`History`](super::history::History).
    Previous,
}

impl Item {
    /// No subscriber gets it: it repeats a request, has lost its payload, or has gone with its topic.
    pub(crate) const IS_SILENT: u32 = 1 << 31;
    /// It sets or removes a key.
    pub(crate) const IS_VALUE: u32 = 1 << 30;
    /// Watchers get it, because it won against the key's value when it became visible.
    pub(crate) const IS_CHANGE: u32 = 1 << 29;
    const IS_DECIDING: u32 = 1 << 28;
    const IS_PREVIOUS: u32 = 1 << 27;
    /// It decides its key, but its TTL has ended, so limits can take its payload. Only an item in a run has this.
    pub(crate) const IS_EXPIRED: u32 = 1 << 26;
    /// It removes a key.
    pub(crate) const IS_REMOVAL: u32 = 1 << 25;
    /// The next change of its key has set the same value again.
    pub(crate) const IS_REPEATED: u32 = 1 << 24;
    const BYTES_MAX: u32 = Self::IS_REPEATED - 1;

    pub(crate) fn new(position: Position, time: Second, bytes: u32) -> Self {
        Self { position, time, bits: bytes.min(Self::BYTES_MAX) }
    }

    pub(crate) fn set(&mut self, flags: u32) {
        self.bits |= flags;
    }

    pub(crate) fn set_silent(&mut self, is_silent: bool) {
        self.bits = self.bits & !Self::IS_SILENT | if is_silent { Self::IS_SILENT } else { 0 };
    }

    pub(crate) fn has(&self, flag: u32) -> bool {
        self.bits & flag != 0
    }

    pub(crate) fn role(&self) -> Role {
        if self.has(Self::IS_DECIDING) {
            Role::Deciding
        } else if self.has(Self::IS_PREVIOUS) {
            Role::Previous
        } else {
            Role::Ordinary
        }
    }

    pub(crate) fn set_role(&mut self, role: Role) {
        self.bits &= !(Self::IS_DECIDING | Self::IS_PREVIOUS | Self::IS_EXPIRED);
        match role {
            Role::Ordinary => {}
            Role::Deciding => self.set(Self::IS_DECIDING),
            Role::Previous => self.set(Self::IS_PREVIOUS),
        }
    }

    /// An expired value loses its payload, and then has so many bytes.
    pub(crate) fn strip(&mut self, bytes: u32) {
        self.bits = self.bits & !(Self::BYTES_MAX | Self::IS_EXPIRED) | Self::IS_SILENT | bytes;
    }

    /// Whether no limit can free any of its bytes.
    pub(crate) fn is_pinned(&self) -> bool {
        self.bits & (Self::IS_DECIDING | Self::IS_EXPIRED) == Self::IS_DECIDING
    }

    /// Whether it loses its bytes as soon as retention passes it.
    pub(crate) fn frees_bytes(&self) -> bool {
        self.role() == Role::Ordinary || self.has(Self::IS_EXPIRED)
    }

    /// The size of its record.
    pub(crate) fn bytes(&self) -> u64 {
        (self.bits & Self::BYTES_MAX).into()
    }

    /// How much memory the message takes when it is read.
    pub(crate) fn size(&self) -> usize {
        self.bytes() as usize + OVERHEAD_BYTES
    }

    /// Older messages come first.
    pub(crate) fn age_order(&self) -> (Second, Position) {
        (self.time, self.position)
    }
}

impl Keyed for Item {
    type Key = Position;

    fn key(&self) -> &Position {
        &self.position
    }
}

/// How many messages, and how many bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Amount {
    pub(crate) count: usize,
    pub(crate) bytes: u64,
}

/// Sums over the items of a timeline.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Sums {
    /// The messages that subscribers get.
    pub(crate) shown: usize,
    /// The messages that count toward the topic's limits: the runs, and the previous values.
    pub(crate) limited: Amount,
    /// The bytes of the messages that aren't [pinned](Item::is_pinned), and their number.
    pub(crate) evictable_bytes: u64,
    pub(crate) evictable_count: u64,
}

/// Where an item is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Run,
    Passed,
}

impl Sums {
    fn of(item: &Item, side: Side) -> Self {
        let is_deciding = item.role() == Role::Deciding;
        let is_limited = side == Side::Run || !is_deciding;
        let whole = Amount { count: 1, bytes: item.bytes() };
        Self {
            shown: usize::from(!item.has(Item::IS_SILENT)),
            limited: if is_limited { whole } else { Amount::default() },
            evictable_bytes: if item.is_pinned() { 0 } else { item.bytes() },
            evictable_count: u64::from(!item.is_pinned()),
        }
    }

    fn add(&mut self, item: &Item, side: Side) {
        let part = Self::of(item, side);
        self.shown += part.shown;
        self.limited.count += part.limited.count;
        self.limited.bytes += part.limited.bytes;
        self.evictable_bytes += part.evictable_bytes;
        self.evictable_count += part.evictable_count;
    }

    /// Subtracts an item unless it stays, and returns whether it does.
    fn retain(&mut self, item: &Item, side: Side, stays: impl FnOnce(&Item) -> bool) -> bool {
        let stays = stays(item);
        if !stays {
            self.subtract(item, side);
        }
        stays
    }

    fn subtract(&mut self, item: &Item, side: Side) {
        let part = Self::of(item, side);
        self.shown -= part.shown;
        self.limited.count -= part.limited.count;
        self.limited.bytes -= part.limited.bytes;
        self.evictable_bytes -= part.evictable_bytes;
        self.evictable_count -= part.evictable_count;
    }
}

/// The messages that [`Timeline::take_upto`] has taken out. `positions` yields `count` of them, in no order.
pub(crate) struct Front {
    pub(crate) count: usize,
    /// The highest of the positions.
    pub(crate) last: Option<Position>,
    pub(crate) positions: Box<dyn Iterator<Item = Position> + Send>,
}

/// The visible messages of a topic.
///
/// A message begins in a run. Retention *passes* the oldest message of all runs, which leaves the runs
/// then. It is gone, unless it has a [`Role`], and then it stays among the passed ones while it has that.
///
/// Invariants: no run is empty. In each run, both positions and times rise. No passed item is
/// [ordinary](Role::Ordinary).
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// There is only one, unless old messages have arrived after newer ones, as after a partition.
    runs: SmallVec<VecDeque<Item>, 1>,
    passed: PackedSet<Item>,
    sums: Sums,
}

/// Frees the unused part of a run. mimalloc keeps a whole block unless its new size is less than half.
fn shrink(run: &mut VecDeque<Item>) {
    if run.len() < run.capacity() * 3 / 8 {
        run.shrink_to(run.len() + run.len() / 4);
    }
}

impl Timeline {
    pub(crate) fn sums(&self) -> Sums {
        self.sums
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty() && self.passed.is_empty()
    }

    /// The run that a message of this time continues, and the time of that run's last message. It is the
    /// first run whose end isn't clearly younger than the message, or else a new one.
    pub(crate) fn run_for(&self, time: Second) -> (usize, Second) {
        let last = |run: &VecDeque<Item>| run[run.len() - 1].time;
        let fits = |run| last(run).start() <= time.start() + TOLERANCE_MS;
        let run = self.runs.iter().position(fits).unwrap_or(self.runs.len()).min(RUNS_MAX - 1);
        (run, self.runs.get(run).map_or(Second::FIRST, last))
    }

    /// Appends a message to the run that [`run_for`](Self::run_for) has just named.
    pub(crate) fn push(&mut self, run: usize, item: Item) {
        self.sums.add(&item, Side::Run);
        if let Some(run) = self.runs.get_mut(run) {
            let last = run[run.len() - 1];
            debug_assert!(last.position < item.position && last.time <= item.time);
            // A ring touches all of its capacity, so doubling would double the memory of a full topic.
            if run.len() == run.capacity() {
                run.reserve_exact(run.len() / 4 + 3);
            }
            run.push_back(item);
        } else {
            self.runs.reserve_exact(1);
            self.runs.push([item].into());
        }
    }

    /// Keeps a message that retention has passed.
    pub(crate) fn keep(&mut self, item: Item) {
        debug_assert!(item.role() != Role::Ordinary && !self.is_passed(item.position));
        self.sums.add(&item, Side::Passed);
        self.passed.add(item);
    }

    /// Takes out a message that retention has passed.
    pub(crate) fn take_passed(&mut self, position: Position) -> Option<Item> {
        let item = self.passed.remove(&position)?;
        self.sums.subtract(&item, Side::Passed);
        Some(item)
    }

    /// Whether a message is only kept for its role.
    pub(crate) fn is_passed(&self, position: Position) -> bool {
        self.passed.get(&position).is_some()
    }

    /// Whether any message is only kept for its role.
    pub(crate) fn has_passed(&self) -> bool {
        !self.passed.is_empty()
    }

    /// Whether such a message lies before a position.
    pub(crate) fn has_passed_before(&self, position: Position) -> bool {
        self.passed.back_from(&position).next().is_some()
    }

    fn find_in_runs(&self, position: Position) -> Option<(usize, usize)> {
        self.runs.iter().enumerate().find_map(|(number, run)| {
            Some((number, run.binary_search_by_key(&position, |item| item.position).ok()?))
        })
    }

    pub(crate) fn get(&self, position: Position) -> Option<&Item> {
        match self.find_in_runs(position) {
            Some((run, at)) => Some(&self.runs[run][at]),
            None => self.passed.get(&position),
        }
    }

    /// Changes the flags of a message. Returns it if that has removed it: it was passed, and lost its role.
    #[must_use]
    pub(crate) fn change(
        &mut self,
        position: Position,
        change: impl FnOnce(&mut Item),
    ) -> Option<Item> {
        let (item, side) = match self.find_in_runs(position) {
            Some((run, at)) => (&mut self.runs[run][at], Side::Run),
            None => (self.passed.get_mut(&position)?, Side::Passed),
        };
        self.sums.subtract(item, side);
        change(item);
        if side == Side::Passed && item.role() == Role::Ordinary {
            return self.passed.remove(&position);
        }
        self.sums.add(item, side);
        None
    }

    /// The message that retention passes next.
    pub(crate) fn oldest(&self) -> Option<Item> {
        self.runs.iter().map(|run| run[0]).min_by_key(Item::age_order)
    }

    /// The time of the newest message that retention hasn't passed.
    pub(crate) fn newest_time(&self) -> Option<Second> {
        self.runs.iter().map(|run| run[run.len() - 1].time).max()
    }

    /// Takes the [`oldest`](Self::oldest) message out of its run.
    pub(crate) fn take_oldest(&mut self) -> Option<Item> {
        let number = (0..self.runs.len()).min_by_key(|&run| self.runs[run][0].age_order())?;
        let run = &mut self.runs[number];
        let item = run.pop_front()?;
        if run.is_empty() {
            self.runs.remove(number);
        } else {
            shrink(run);
        }
        self.sums.subtract(&item, Side::Run);
        Some(item)
    }

    /// Takes the message at a position out of its run.
    pub(crate) fn take_unpassed(&mut self, position: Position) -> Option<Item> {
        let (run, at) = self.find_in_runs(position)?;
        let item = self.runs[run].remove(at)?;
        self.runs.retain(|run| !run.is_empty());
        self.sums.subtract(&item, Side::Run);
        Some(item)
    }

    /// Takes messages out of the runs.
    pub(crate) fn take_all(&mut self, mut is_taken: impl FnMut(&Item) -> bool) -> Vec<Item> {
        let mut taken = Vec::new();
        self.retain_in_runs(|item| {
            let stays = !is_taken(item);
            if !stays {
                taken.push(*item);
            }
            stays
        });
        taken
    }

    /// Takes out the messages up to a position, including passed ones. Only the others cost time.
    pub(crate) fn take_upto(&mut self, end: Position) -> Front {
        let Self { mut runs, passed, .. } = mem::take(self);
        for run in &mut runs {
            let later = run.split_off(run.partition_point(|item| item.position <= end));
            for item in &later {
                self.sums.add(item, Side::Run);
            }
            self.runs.push(later);
        }
        self.runs.retain(|run| !run.is_empty());
        for (_, &item) in passed.from(Excluded(&end)) {
            self.keep(item);
        }
        let count =
            runs.iter().map(VecDeque::len).sum::<usize>() + passed.len() - self.passed.len();
        let lasts =
            runs.iter().filter_map(VecDeque::back).chain(passed.back_from(&end.next()).next());
        let last = lasts.map(|item| item.position).max();
        let passed = passed.into_values().take_while(move |item| item.position <= end);
        let positions = Box::new(passed.chain(runs.into_iter().flatten()).map(|it| it.position));
        Front { count, last, positions }
    }

    /// Removes the messages that fail a test, including passed ones.
    pub(crate) fn retain(&mut self, mut stays: impl FnMut(&Item) -> bool) {
        self.passed.retain(|item| self.sums.retain(item, Side::Passed, &mut stays));
        self.retain_in_runs(stays);
    }

    fn retain_in_runs(&mut self, mut stays: impl FnMut(&Item) -> bool) {
        for run in &mut self.runs {
            run.retain(|item| self.sums.retain(item, Side::Run, &mut stays));
            shrink(run);
        }
        self.runs.retain(|run| !run.is_empty());
    }

    /// The lowest position that retention hasn't passed.
    pub(crate) fn first_position(&self) -> Option<Position> {
        self.runs.iter().map(|run| run[0].position).min()
    }

    /// The positions of the nearest messages before and after a position that retention hasn't passed.
    pub(crate) fn unpassed_around(
        &self,
        position: Position,
    ) -> (Option<Position>, Option<Position>) {
        let splits =
            self.runs.iter().map(|run| (run, run.partition_point(|it| it.position < position)));
        let before = splits.clone().filter_map(|(run, at)| Some(run[at.checked_sub(1)?].position));
        (before.max(), splits.filter_map(|(run, at)| Some(run.get(at)?.position)).min())
    }

    /// The messages that retention hasn't passed.
    pub(crate) fn runs(&self) -> &[VecDeque<Item>] {
        &self.runs
    }

    /// All messages after a position, in several sequences with rising positions.
    pub(crate) fn after(
        &self,
        after: Position,
    ) -> impl Iterator<Item = Box<dyn Iterator<Item = &Item> + '_>> {
        let runs = self.runs.iter().map(move |run| {
            Box::new(run.range(partition_point(run.len(), |at| run[at].position <= after)..)) as _
        });
        let passed = Some(&self.passed).filter(|passed| !passed.is_empty());
        runs.chain(passed.map(|it| Box::new(it.from(Excluded(&after)).map(|it| it.1)) as _))
    }

    /// The last message before a position.
    pub(crate) fn last_before(&self, end: Position) -> Option<&Item> {
        let runs = self.runs.iter().filter_map(|run| {
            run.range(..run.partition_point(|item| item.position < end)).next_back()
        });
        runs.chain(self.passed.back_from(&end).next()).max_by_key(|item| item.position)
    }

    pub(crate) fn count_after(&self, after: Position) -> usize {
        let later =
            |run: &VecDeque<Item>| run.len() - run.partition_point(|it| it.position <= after);
        self.runs.iter().map(later).sum::<usize>() + self.passed.count_after(&after)
    }
}
