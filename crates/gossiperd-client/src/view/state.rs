//! Merges the streams of one node after another into values that only move forward. It does no I/O.
//!
//! A *pass* is one node's values, and the changes after them. The clients for Python and JavaScript follow
//! the same rules, and all three run the cases in `clients/replica-cases.txt`:
//!
//! - A newer change of a key replaces an older one, whichever node sends it.
//! - Only a [trusted](Trust) node proves by its silence that a key is gone, and only such a node can add a key
//!   that is older than the time when the view was last current.
//! - If a trusted node keeps an older value than the view, the view's change is [lost](LostKeys), unless that
//!   change only renews the node's value.
//! - So is a value without a TTL that a trusted node lacks, unless the node has a tombstone for the key or its
//!   topic, or belongs to another cluster.
//! - The node ends the TTLs of the values that it has. The view ends the others. An expired value doesn't return.
//! - Without renewals, keys with a TTL get some [`Grace`] when the view loses a current node.

mod expiry;
mod grace;
mod lacking;
mod resumption;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::Arc;

use tokio::time::Instant;

use self::expiry::is_spent;
use self::grace::Grace;
use super::entry::{Entry, Removal};
use super::input::{Input, Run};
use super::lost::LostKeys;
use super::record::{Content, Name, Record, Records};
use super::trust::Trust;
use super::{ClusterIds, Options, Update};
use crate::remote::NodeState;

/// How far the clocks of the view and of a node may differ. Beyond it, new keys can be late.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// The data that the node of the current pass has sent.
#[derive(Default)]
struct Pass {
    /// Its values, and its tombstones for values of the view.
    records: BTreeMap<Name, Arc<Record>>,
    damaged: BTreeSet<Name>,
    /// The keys that it has called expired before `live`, while it wasn't trusted.
    doubted: BTreeSet<Name>,
    /// The versions of its tombstones of topics, until the view has judged the values that the node lacks.
    removed_topics: BTreeMap<String, u64>,
    run: Run,
    /// It has left out other values than the view has, so the pass is of no further use.
    is_void: bool,
    /// It has sent `live`.
    has_all: bool,
}

#[derive(Default)]
pub(super) struct State {
    records: Records,
    pass: Pass,
    trust: Trust,
    lost: LostKeys,
    /// The cluster that the records are from, if a node has named it.
    home: ClusterIds,
    /// When to judge the values that the node lacks, if there are any.
    recheck_at: Option<Instant>,
    /// See [`Self::take_doubt`].
    has_doubt: bool,
    /// When the view was last current, in milliseconds since 1970.
    current_at_ms: u64,
    /// When the last complete pass ended.
    live_until: Option<Instant>,
    /// No TTL that is up to the view ends before this.
    next_end: Option<Instant>,
    updates: VecDeque<Update>,
    /// The consumer has got [`Update::Live`], and no [`Update::Restarted`] since.
    has_said_live: bool,
    reports_tombstones: bool,
    skips_renewals: bool,
    grace: Grace,
}

impl State {
    pub(super) fn new(options: &Options) -> Self {
        let &Options { has_tombstones: reports_tombstones, skips_renewals, .. } = options;
        Self { reports_tombstones, skips_renewals, ..Self::default() }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.records.iter().filter_map(|(_, record)| record.entry())
    }

    pub(super) fn is_caught_up(&self) -> bool {
        self.pass.has_all && self.trust.is_trusted
    }

    pub(super) fn has_stale_values(&self) -> bool {
        self.pass.has_all && self.pass.damaged.is_empty() && self.trust.claim.has_been_current
    }

    pub(super) fn is_current(&self) -> bool {
        self.is_caught_up() && self.pass.damaged.is_empty() && self.lost.names().is_empty()
    }

    pub(super) fn lost_keys(&self) -> &BTreeSet<Name> {
        self.lost.names()
    }

    pub(super) fn is_lacking(&self, name: &Name) -> bool {
        self.pass.has_all && !self.pass.records.contains_key(name)
    }

    pub(super) fn cluster(&self) -> &ClusterIds {
        &self.trust.claim.cluster
    }

    pub(super) fn is_foreign(&self, stored: &ClusterIds) -> bool {
        self.trust.claims_caught_up() && self.cluster().is_foreign_to(stored)
    }

    pub(super) fn take_update(&mut self) -> Option<Update> {
        self.updates.pop_front()
    }

    /// Whether the view has kept a value that the node lacks, or has failed to resume, since the last call.
    /// The node must then send all its tombstones, because a stream leaves out those before its position.
    pub(super) fn take_doubt(&mut self) -> bool {
        mem::take(&mut self.has_doubt)
    }

    /// When [`Input::Tick`] is due.
    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        let lost_at =
            [self.lost.next_due(), self.recheck_at].map(|at| at.filter(|_| self.is_caught_up()));
        lost_at.into_iter().chain([self.trust.next_wakeup(), self.next_expiry()]).flatten().min()
    }

    /// `time_ms` is the time of day.
    pub(super) fn handle(&mut self, input: Input, now: Instant, time_ms: u64) {
        let was_current = self.is_current();
        let is_tick = matches!(input, Input::Tick);
        let must_merge = self.take_in(input, now);
        let has_more_trust = self.trust.judge(now);
        let has_grace_ended = self.tend_grace(!is_tick, now);
        if (must_merge || has_more_trust || has_grace_ended) && self.trust.is_usable {
            self.merge_all(now);
        }
        if self.is_caught_up() && self.recheck_at.is_some_and(|at| at <= now) {
            self.judge_lacking(now, time_ms);
        }
        if is_tick && self.next_expiry().is_some_and(|at| at <= now) {
            self.expire(now);
        }
        if self.is_caught_up() {
            self.lost.declare_due(now);
        }
        let is_current = self.is_current();
        self.note_home();
        if is_current || was_current {
            self.current_at_ms = time_ms;
        }
        if self.pass.has_all && self.trust.is_usable && !self.has_said_live {
            self.has_said_live = true;
            self.updates.push_back(Update::Live);
        }
        if self.lost.take_change() {
            self.updates.push_back(Update::Lost);
        }
        if is_current != was_current {
            self.updates.push_back(Update::Currency { is_current });
        }
    }

    /// Returns whether the node's records must be merged again.
    fn take_in(&mut self, input: Input, now: Instant) -> bool {
        match input {
            Input::Reset => {
                self.begin_pass(now);
                self.trust.forget_node();
            }
            Input::Restarted => {
                self.begin_pass(now);
                // The first pass can begin like this, and has nothing to repeat.
                if self.has_said_live || self.entries().next().is_some() {
                    self.has_said_live = false;
                    self.updates.push_back(Update::Restarted);
                }
            }
            Input::Status(claim) => {
                let old = mem::replace(&mut self.trust.claim, claim);
                if (old.state, &old.cluster) != (self.trust.claim.state, self.cluster())
                    || old.has_been_current != self.trust.claim.has_been_current
                {
                    self.updates.push_back(Update::Cluster);
                }
                if old.cluster != *self.cluster() && !self.lost.is_empty() {
                    self.recheck_at = Some(now);
                }
            }
            _ if self.pass.is_void => {}
            Input::Resumed(digest) => self.resume(digest),
            Input::RemovedTopic(removed) => self.note_removed_topic(removed, now),
            Input::Live => {
                self.pass.has_all = true;
                return true;
            }
            Input::Heartbeat | Input::Tick => {}
            Input::Together(change) => self.pass.run.add(*change),
            change if self.pass.run.is_empty() => self.hear(change, now),
            change => {
                self.pass.run.add(change);
                mem::take(&mut self.pass.run).into_changes().for_each(|it| self.hear(it, now));
            }
        }
        false
    }

    fn begin_pass(&mut self, now: Instant) {
        self.begin_grace();
        if mem::take(&mut self.pass).has_all {
            self.live_until = Some(now);
        }
        self.trust.begin_pass();
        self.next_end = Some(now);
    }

    fn hear(&mut self, change: Input, now: Instant) {
        let Some(name) = change.name() else { return };
        let held = self.records.get(&name).cloned();
        let has_value = held.as_ref().is_some_and(|it| it.has_value());
        self.pass.damaged.remove(&name);
        let told = match change {
            Input::Value(entry) => Record::of_value(entry, now),
            Input::Removed(removal) => {
                let ends = held.as_ref().and_then(|it| it.ends);
                if removal.is_expiry() && !self.trust.is_trusted && ends.is_some() {
                    // Such a node may have missed a renewal, so the next one gets time to bring it.
                    self.pass.records.remove(&name);
                    if !self.pass.has_all {
                        self.pass.doubted.insert(name.clone());
                    }
                    return self.postpone_end(&name, now);
                }
                if self.reports_tombstones && !has_value {
                    self.updates.push_back(Update::Removed(removal.clone()));
                }
                Record::of_removal(removal)
            }
            _ => {
                self.pass.damaged.insert(name.clone());
                return self.updates.push_back(Update::Damaged { topic: name.0, key: name.1 });
            }
        };
        let told = Arc::new(told);
        let replaced = self.pass.records.insert(name.clone(), told.clone());
        let had_ours = replaced.zip(held).is_some_and(|(one, other)| Arc::ptr_eq(&one, &other));
        if self.trust.is_usable || !(told.has_value() || has_value) {
            self.merge(&name, told, had_ours, self.pass.has_all, now);
        }
    }

    fn merge_all(&mut self, now: Instant) {
        let differing = self.pass.records.iter().filter(|(name, _)| !self.is_at_node(name));
        for (name, told) in Vec::from_iter(differing.map(|it| (it.0.clone(), it.1.clone()))) {
            self.merge(&name, told, false, false, now);
        }
        self.recheck_at = Some(now);
    }

    /// `had_ours` says that the node has replaced the view's very record with `told`. `is_change` says that
    /// `told` has arrived just now, and after the node's first values.
    fn merge(
        &mut self,
        name: &Name,
        told: Arc<Record>,
        had_ours: bool,
        is_change: bool,
        now: Instant,
    ) {
        let (told, held) = (self.level_renewal(name, told), self.records.get(name).cloned());
        if let Content::Removal(removal) = &told.content {
            self.merge_removal(name, &told, removal, had_ours, now);
        } else if self.accepts(&told, held.as_deref(), had_ours, is_change)
            && !is_spent(&told, held.as_deref(), is_change, now)
        {
            self.store(name, told);
        } else if self.trust.is_trusted {
            // A node that lacks the removal of a topic has the value whose id the tombstone has taken.
            let order = held.as_ref().and_then(|held| told.compare(held));
            if order.is_some_and(|it| it.is_lt() || told.ends.is_none()) {
                self.lost.suspect(name, now);
            }
            if self.skips_renewals {
                self.look_at(told.ends);
            }
        }
        if !self.is_at_node(name) {
            self.look_at(self.records.get(name).and_then(|it| it.ends));
        }
    }

    fn merge_removal(
        &mut self,
        name: &Name,
        told: &Arc<Record>,
        removal: &Removal,
        had_ours: bool,
        now: Instant,
    ) {
        let held = self.records.get(name).cloned();
        let value = held.as_ref().filter(|held| held.has_value());
        if value.is_some() && !self.pass.has_all {
            // Removals follow the first values, which may have replaced pointers to them.
            return;
        }
        if removal.is_expiry() && self.grace.end_of(name) > Some(now) {
            // The node may only have missed the renewals.
            return;
        }
        let order = held.as_ref().and_then(|held| told.compare(held));
        if self.trust.is_trusted {
            if let Some((value, entry)) = value.and_then(|it| Some((it, it.entry()?)))
                && told.version.is_some()
                && order == Some(Ordering::Less)
            {
                if had_ours && removal.is_expiry() {
                    // The node had an earlier renewal of this value.
                    return self.infer_end(name, value, Removal::expiry(entry));
                }
                // An older removal only shows that the node lacks the value.
                self.pass.records.remove(name);
                self.recheck_at = Some(now);
                return;
            }
            self.lost.clear(name);
        }
        if told.id.is_some() && order != Some(Ordering::Less) {
            return self.store(name, told.clone());
        }
        let Some(value) = value else {
            self.pass.records.remove(name);
            return;
        };
        let is_older =
            told.version.is_some() && value.version.is_some() && told.version < value.version;
        if told.covers(value) {
            self.end_with_topic(name, value, removal.clone());
        } else if (had_ours && !is_older) || self.trust.is_trusted {
            // An older removal only shows that the node lacks the value.
            let has_versions = told.version.is_some() && value.version.is_some();
            let removal = if has_versions { Removal::inferred(name) } else { removal.clone() };
            self.infer_end(name, value, removal);
        }
    }

    fn accepts(
        &self,
        told: &Record,
        held: Option<&Record>,
        had_ours: bool,
        is_change: bool,
    ) -> bool {
        if held.is_some_and(|held| self.revives(told, held)) {
            return true;
        }
        let order = held.and_then(|held| told.compare(held));
        if held.is_none_or(Record::is_inferred) {
            if self.trust.is_trusted {
                return order.is_none_or(Ordering::is_ge);
            }
            // A node that lags may still have a key that was removed long ago.
            let is_recent =
                told.time_ms >= Some(self.current_at_ms.saturating_sub(CLOCK_TOLERANCE_MS));
            let is_own_write = is_change && self.trust.claim.state == NodeState::Isolated;
            if !is_recent && !is_own_write {
                return false;
            }
        }
        match (held, order) {
            (None, _) => true,
            (Some(held), Some(order)) => order.is_gt() || (order.is_eq() && held.has_value()),
            (Some(held), None) => told.time_ms >= held.time_ms || had_ours || self.trust.is_trusted,
        }
    }

    /// Whether the view's record of this key is the node's present one.
    fn is_at_node(&self, name: &Name) -> bool {
        let both = self.records.get(name).zip(self.pass.records.get(name));
        both.is_some_and(|(held, told)| Arc::ptr_eq(held, told))
    }

    /// The tombstone takes the id of the value, because the removal of a topic has none.
    fn end_with_topic(&mut self, name: &Name, held: &Record, removal: Removal) {
        self.store(name, Arc::new(Record { id: held.id, ..Record::of_removal(removal) }));
    }

    fn infer_end(&mut self, name: &Name, held: &Record, removal: Removal) {
        self.store(name, Arc::new(Record { ends: None, content: Content::InferredEnd, ..*held }));
        self.updates.push_back(Update::Removed(removal));
    }

    fn store(&mut self, name: &Name, record: Arc<Record>) {
        let old = self.records.insert(name, record.clone());
        if old.as_ref().and_then(|old| old.ttl()) != record.ttl() {
            self.grace.end(name);
        }
        if !record.has_value() && self.pass.records.get(name).is_some_and(|it| !it.has_value()) {
            self.pass.records.remove(name);
        }
        let update = match (&record.content, old.as_ref().and_then(|old| old.entry())) {
            (Content::InferredEnd, _) => return,
            (Content::Value(new), Some(old)) if old.id == new.id => None,
            (Content::Value(new), Some(old)) if old.value == new.value => {
                Some(Update::Renewed(new.clone()))
            }
            (Content::Value(new), _) => Some(Update::Set(new.clone())),
            (Content::Removal(removal), _) => old
                .is_some_and(|old| old.has_value())
                .then(|| Update::Removed(Removal::clone(removal))),
        };
        self.updates.extend(update);
        self.lost.clear(name);
    }
}
