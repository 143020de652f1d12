//! Merges the streams of one node after another into values that only move forward.
//!
//! A *pass* is one node's values, and the changes after them. Within a pass, the node's own order holds, so
//! once it agrees with the view about a key, it is believed. Until then, only a newer change counts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::Update;
use super::entry::{Entry, Removal, Stamp};

/// The view ends a TTL itself this much later than a node would. A renewal that another node has then
/// had time to arrive.
pub(super) const EXPIRY_GRACE: Duration = Duration::from_secs(2);
/// How many removed keys are remembered, so that a node that lags can't bring them back.
const TOMBSTONES_MAX: usize = 100_000;

/// A topic and a key.
type Name = (String, String);

pub(super) enum Input {
    /// A pass begins, or the last one has ended.
    Reset,
    /// The node has said `restarted`, which begins a pass at the same node.
    Restarted,
    /// Whether the node has caught up.
    CaughtUp(bool),
    Value(Entry),
    Removed(Removal),
    Damaged {
        topic: String,
        key: String,
    },
    Live,
    /// A change that only takes effect together with the next one.
    Together(Box<Input>),
}

impl Input {
    /// The key that it changes.
    fn name(&self) -> Option<Name> {
        match self {
            Self::Value(Entry { topic, key, .. })
            | Self::Removed(Removal { topic, key, .. })
            | Self::Damaged { topic, key } => Some((topic.clone(), key.clone())),
            _ => None,
        }
    }
}

/// The changes that wait for the last one of their run. It keeps only the newest one of each key.
#[derive(Default)]
struct Run {
    changes: BTreeMap<Name, (u64, Input)>,
    count: u64,
}

impl Run {
    fn add(&mut self, change: Input) {
        if let Some(name) = change.name() {
            self.count += 1;
            self.changes.insert(name, (self.count, change));
        }
    }

    fn into_changes(self) -> impl Iterator<Item = Input> {
        let mut changes = Vec::from_iter(self.changes.into_values());
        changes.sort_unstable_by_key(|(number, _)| *number);
        changes.into_iter().map(|(_, change)| change)
    }
}

/// The word of this pass's node on a key that the view has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    /// Nothing: it may lack the key.
    Unmentioned,
    /// It has an older change, or can't read its own.
    Disputed,
    Agreed,
}

struct Slot {
    entry: Arc<Entry>,
    standing: Standing,
    expires_at: Option<Instant>,
}

struct Tombstone {
    /// Only a change after this one brings the key back.
    stamp: Stamp,
    /// The pass whose node has reported the removal.
    agreed_in: Option<u64>,
    /// Its key in `tombstone_order`.
    number: u64,
}

/// A key is in at most one of `slots` and `tombstones`. `expiries` has exactly the `expires_at` of the slots.
#[derive(Default)]
pub(super) struct State {
    slots: BTreeMap<Name, Slot>,
    expiries: BTreeSet<(Instant, Name)>,
    tombstones: BTreeMap<Name, Tombstone>,
    /// The names of the tombstones, oldest first.
    tombstone_order: BTreeMap<u64, Name>,
    updates: VecDeque<Update>,
    run: Run,
    pass: u64,
    is_live: bool,
    is_caught_up: bool,
    /// The consumer has got [`Update::Live`], and no [`Update::Restarted`] since.
    has_said_live: bool,
    reports_tombstones: bool,
}

impl State {
    pub(super) fn new(reports_tombstones: bool) -> Self {
        Self { reports_tombstones, ..Self::default() }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.slots.values().map(|slot| &slot.entry)
    }

    pub(super) fn is_current(&self) -> bool {
        self.is_live && self.is_caught_up
    }

    pub(super) fn take_update(&mut self) -> Option<Update> {
        self.updates.pop_front()
    }

    pub(super) fn handle(&mut self, input: Input, now: Instant) {
        if !self.run.changes.is_empty() && input.name().is_some() {
            self.run.add(input);
            for change in mem::take(&mut self.run).into_changes() {
                self.handle(change, now);
            }
            return;
        }
        let was_current = self.is_current();
        match input {
            Input::Together(change) => self.run.add(*change),
            Input::Reset => {
                self.begin_pass();
                self.is_caught_up = false;
            }
            Input::Restarted => {
                self.begin_pass();
                // The first pass can begin like this, and has nothing to repeat.
                if self.has_said_live || !self.slots.is_empty() {
                    self.has_said_live = false;
                    self.updates.push_back(Update::Restarted);
                }
            }
            Input::CaughtUp(is_caught_up) => self.is_caught_up = is_caught_up,
            Input::Value(entry) => self.set(entry, now),
            Input::Removed(removal) => self.remove(removal),
            Input::Damaged { topic, key } => {
                if let Some(slot) = self.slots.get_mut(&(topic.clone(), key.clone())) {
                    slot.standing = Standing::Disputed;
                }
                self.updates.push_back(Update::Damaged { topic, key });
            }
            Input::Live => self.is_live = true,
        }
        let is_current = self.is_current();
        if is_current && !was_current {
            self.drop_unmentioned();
        }
        if self.is_live && !self.has_said_live {
            self.has_said_live = true;
            self.updates.push_back(Update::Live);
        }
        if is_current != was_current {
            self.updates.push_back(Update::Currency { is_current });
        }
    }

    fn begin_pass(&mut self) {
        self.pass += 1;
        self.run = Run::default();
        self.is_live = false;
        for slot in self.slots.values_mut() {
            slot.standing = Standing::Unmentioned;
        }
    }

    fn set(&mut self, entry: Entry, now: Instant) {
        let (name, stamp) = ((entry.topic.clone(), entry.key.clone()), entry.stamp());
        if let Some(tombstone) = self.tombstones.get(&name) {
            if tombstone.agreed_in != Some(self.pass)
                && !stamp.is_after(tombstone.stamp, self.is_caught_up)
            {
                return;
            }
            self.forget_tombstone(&name);
        }
        if let Some(slot) = self.slots.get_mut(&name)
            && slot.standing != Standing::Agreed
            && slot.entry.id != entry.id
            && !stamp.is_after(slot.entry.stamp(), self.is_caught_up)
        {
            slot.standing = Standing::Disputed;
            return;
        }
        let entry = Arc::new(entry);
        match self.take(&name) {
            Some(old) if old.id == entry.id => {}
            Some(old) if old.value == entry.value => {
                self.updates.push_back(Update::Renewed(entry.clone()));
            }
            _ => self.updates.push_back(Update::Set(entry.clone())),
        }
        let expires_at =
            entry.time_left().and_then(|left| now.checked_add(left.saturating_add(EXPIRY_GRACE)));
        if let Some(at) = expires_at {
            self.expiries.insert((at, name.clone()));
        }
        self.slots.insert(name, Slot { entry, standing: Standing::Agreed, expires_at });
    }

    fn remove(&mut self, removal: Removal) {
        let name = (removal.topic.clone(), removal.key.clone());
        let Some(slot) = self.slots.get_mut(&name) else {
            if self.reports_tombstones {
                self.updates.push_back(Update::Removed(removal));
            }
            return;
        };
        let ends = match removal.ends(&slot.entry) {
            // Such a node may have missed the renewal. If there was none, `expire` ends the key.
            _ if removal.is_expiry() && !self.is_caught_up && slot.expires_at.is_some() => {
                slot.standing = Standing::Unmentioned;
                return;
            }
            _ if slot.standing == Standing::Agreed => true,
            Some(ends) => ends,
            None if self.is_caught_up => true,
            None => {
                slot.standing = Standing::Unmentioned;
                return;
            }
        };
        if !ends {
            slot.standing = Standing::Disputed;
            return;
        }
        let mut stamp = slot.entry.stamp();
        if removal.version > stamp.version {
            stamp = Stamp { id: removal.id.unwrap_or(stamp.id), version: removal.version, ..stamp };
        }
        self.take(&name);
        self.bury(name, stamp, Some(self.pass));
        self.updates.push_back(Update::Removed(removal));
    }

    /// These keys get no tombstone: their values may yet reach this node from one that is offline.
    fn drop_unmentioned(&mut self) {
        let lacking = self.slots.iter().filter(|(_, slot)| slot.standing == Standing::Unmentioned);
        for name in Vec::from_iter(lacking.map(|(name, _)| name.clone())) {
            if let Some(entry) = self.take(&name) {
                self.updates.push_back(Update::Removed(Removal::inferred(&entry)));
            }
        }
    }

    pub(super) fn next_expiry(&self) -> Option<Instant> {
        self.expiries.first().map(|(at, _)| *at)
    }

    /// Ends the TTLs whose end no node has reported.
    pub(super) fn expire(&mut self, now: Instant) {
        while let Some((_, name)) = self.expiries.first().filter(|(at, _)| *at <= now).cloned() {
            let entry = self.take(&name).expect("each expiry has a slot");
            self.bury(name, entry.stamp(), None);
            self.updates.push_back(Update::Removed(Removal::expiry(&entry)));
        }
    }

    fn take(&mut self, name: &Name) -> Option<Arc<Entry>> {
        let slot = self.slots.remove(name)?;
        if let Some(at) = slot.expires_at {
            self.expiries.remove(&(at, name.clone()));
        }
        Some(slot.entry)
    }

    fn bury(&mut self, name: Name, stamp: Stamp, agreed_in: Option<u64>) {
        debug_assert!(!self.slots.contains_key(&name) && !self.tombstones.contains_key(&name));
        let number = self.tombstone_order.last_key_value().map_or(0, |(last, _)| last + 1);
        self.tombstone_order.insert(number, name.clone());
        self.tombstones.insert(name, Tombstone { stamp, agreed_in, number });
        if self.tombstones.len() > TOMBSTONES_MAX
            && let Some((_, oldest)) = self.tombstone_order.pop_first()
        {
            self.tombstones.remove(&oldest);
        }
    }

    fn forget_tombstone(&mut self, name: &Name) {
        if let Some(tombstone) = self.tombstones.remove(name) {
            self.tombstone_order.remove(&tombstone.number);
        }
    }
}
