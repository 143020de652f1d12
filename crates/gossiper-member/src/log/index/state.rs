//! The newest value of each key of a topic, and its recent requests.
//!
//! Both follow from the messages alone, so nodes with the same messages agree, and a start computes
//! them again. A message that is needed for them outlasts the topic's retention.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use gossiper_core::{NodeId, RumorId};

use super::space::Pinned;
use super::topics::Item;
use crate::format::meaning::{HOUR_MS, Meaning, YEAR_MS};
use crate::model::numbers::{Position, Version};
use crate::model::selection::INTERNAL;

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) keys: BTreeMap<Arc<str>, Value>,
    /// The key of each newest value, by position.
    newest: BTreeMap<Position, Arc<str>>,
    /// How many keys have a value.
    pub(crate) alive: usize,
    /// The size of all newest values, whether retention has passed them or not.
    pub(crate) size: Pinned,
    /// The newest values that retention has passed.
    pub(crate) pinned: BTreeMap<Position, Item>,
    /// When to look at the newest value at a position again.
    timers: BTreeSet<(i64, Position)>,

    pub(crate) requests: BTreeMap<Arc<str>, Request>,
    request_names: BTreeMap<Position, Arc<str>>,
    /// Requests that have expired for subscribers, but may still be repeated.
    pub(crate) lingering: VecDeque<Item>,

    /// The messages that removals of the topic have covered.
    cleared: BTreeMap<NodeId, RumorId>,
    pub(crate) cleared_version: Version,
    cleared_at: Position,
    /// The highest version of the keys that are forgotten. Other nodes may still remember them.
    pub(crate) forgotten_version: Version,
    /// How many keys had ended in all topics when the log last forgot one of this topic.
    pub(crate) ended_forgotten: u64,
    /// The topic must remove these messages, and tell subscribers that these keys have ended.
    pub(crate) dead: Vec<Item>,
    pub(crate) ended: Vec<Arc<str>>,
}

/// The newest value of a key. Times are those of the log's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Value {
    pub(crate) version: Version,
    pub(crate) id: RumorId,
    pub(crate) position: Position,
    /// The size of its message.
    pub(crate) bytes: u32,
    /// The same without its [numbers](Meaning::number_bytes).
    pub(crate) net_bytes: u32,
    /// When its lifetime ends. It is 0 once subscribers know that.
    pub(crate) ends_ms: i64,
    /// Until then, a start could find an older value on disk, or a peer could bring one.
    pub(crate) needed_ms: i64,
}

impl Value {
    /// The part of a topic's size that it belongs to.
    fn part<'a>(&self, size: &'a mut Pinned) -> &'a mut u64 {
        match self {
            Self { version: Version(u64::MAX), .. } => &mut size.removals,
            Self { ends_ms: 0, .. } => &mut size.tombstones,
            _ => &mut size.values,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) hash: u64,
    position: Position,
    time_ms: i64,
    /// Nodes that were cut off from each other may each have accepted it. The first one is visible.
    pub(crate) ids: Vec<RumorId>,
}

impl State {
    /// Takes in a message that was published at `time_ms`, and sets its flags.
    pub(crate) fn add(
        &mut self,
        item: &mut Item,
        id: RumorId,
        meaning: Meaning,
        times: (i64, i64),
    ) {
        let (position, (time_ms, now_ms)) = (item.position, times);
        let bytes = item.bytes() as u32;
        let net_bytes = bytes.saturating_sub(meaning.number_bytes());
        let after = |ms: u64| time_ms.saturating_add_unsigned(ms);
        match meaning {
            Meaning::Value { key, version, lifetime_ms, guards_ms, .. } => {
                let ends_ms =
                    lifetime_ms.map_or(i64::MAX, |ms| if ms == 0 { 0 } else { after(ms) });
                let needed_ms = ends_ms.saturating_add(HOUR_MS).max(after(guards_ms));
                item.set(Item::IS_VALUE);
                let wins = self.set(
                    key,
                    Value { version, id, position, bytes, net_bytes, ends_ms, needed_ms },
                );
                if wins && !(1..=now_ms).contains(&ends_ms) {
                    item.set(Item::IS_CHANGE);
                }
            }
            Meaning::Request { name, hash } => {
                // An older one may only be here because a start has found it again.
                match self
                    .requests
                    .get_mut(&name)
                    .filter(|it| (time_ms - it.time_ms).abs() <= HOUR_MS)
                {
                    Some(request) if request.hash == hash => {
                        request.ids.push(id);
                        item.set(Item::IS_SILENT);
                    }
                    // Another node has acknowledged another payload, which must not get lost.
                    Some(_) => {}
                    None => {
                        self.request_names.insert(position, name.clone());
                        let old = self
                            .requests
                            .insert(name, Request { hash, position, time_ms, ids: vec![id] });
                        old.and_then(|old| self.request_names.remove(&old.position));
                    }
                }
            }
            Meaning::Clear { upto, version } => {
                for id in upto {
                    let last = self.cleared.entry(id.origin).or_insert(id);
                    *last = id.max(*last);
                }
                if version >= self.cleared_version {
                    (self.cleared_version, self.cleared_at) = (version, position);
                }
                let covered = self.keys.iter().filter(|(_, value)| value.version <= version);
                let mut needed_ms = time_ms + YEAR_MS;
                for (key, value) in Vec::from_iter(covered.map(|(key, it)| (key.clone(), *it))) {
                    needed_ms = needed_ms.max(value.needed_ms);
                    self.unset(&key);
                    self.ended.push(key);
                }
                // It stays like the removal of a key that no client can set.
                item.set(Item::IS_SILENT | Item::IS_VALUE);
                let value = Value {
                    version: Version(u64::MAX),
                    id,
                    position,
                    bytes,
                    net_bytes,
                    ends_ms: 0,
                    needed_ms,
                };
                self.set(format!("{INTERNAL}{position}").into(), value);
            }
        }
    }

    /// Returns whether a value is the newest one.
    fn set(&mut self, key: Arc<str>, mut value: Value) -> bool {
        let removal =
            self.newest.get(&self.cleared_at).filter(|_| value.version <= self.cleared_version);
        if let Some(old) = self.keys.get_mut(removal.unwrap_or(&key)) {
            value.needed_ms = value.needed_ms.max(old.needed_ms);
            if (old.version, old.id) > (value.version, value.id) {
                old.needed_ms = value.needed_ms;
                return false;
            }
            self.unset(&key);
        }
        self.alive += usize::from(value.ends_ms > 0);
        *value.part(&mut self.size) += u64::from(value.bytes);
        self.size.count += 1;
        self.set_timer(value.ends_ms, value.position);
        self.newest.insert(value.position, key.clone());
        self.keys.insert(key, value);
        true
    }

    fn unset(&mut self, key: &str) {
        let Some(value) = self.keys.remove(key) else { return };
        let Value { position, ends_ms, needed_ms, .. } = value;
        *value.part(&mut self.size) -= u64::from(value.bytes);
        self.size.count -= 1;
        self.alive -= usize::from(ends_ms > 0);
        self.newest.remove(&position);
        self.timers.remove(&(ends_ms, position));
        self.timers.remove(&(needed_ms, position));
        self.dead.extend(self.pinned.remove(&position));
    }

    fn set_timer(&mut self, ms: i64, position: Position) {
        self.timers.extend((1..i64::MAX).contains(&ms).then_some((ms, position)));
    }

    /// The value at a position, if it is the newest one of its key.
    pub(crate) fn value_at(&self, position: Position) -> Option<&Value> {
        self.keys.get(self.newest.get(&position)?)
    }

    /// The key whose newest value is at a position.
    pub(crate) fn key_at(&self, position: Position) -> Option<&Arc<str>> {
        self.newest.get(&position).filter(|key| !key.starts_with(INTERNAL))
    }

    /// All names of the request at a position.
    pub(crate) fn request_at(&self, position: Position) -> Option<&Request> {
        self.requests.get(self.request_names.get(&position)?)
    }

    /// Whether a removal of the topic covers a message, unless that is a value.
    pub(crate) fn is_cleared(&self, id: RumorId) -> bool {
        self.cleared.get(&id.origin).is_some_and(|last| id <= *last)
    }

    /// Whether a position has a tombstone that a removal of the topic covers, although its version is higher.
    pub(crate) fn is_spent(&self, position: Position) -> bool {
        self.value_at(position).is_some_and(|it| it.ends_ms == 0 && self.is_cleared(it.id))
    }

    /// Hides the [spent](Self::is_spent) tombstones from subscribers. They still keep older values from
    /// coming back. Returns how many were visible.
    pub(crate) fn silence_spent(&mut self) -> usize {
        let shown = self.pinned.values().filter(|item| !item.has(Item::IS_SILENT));
        let spent = Vec::from_iter(shown.map(|it| it.position).filter(|&it| self.is_spent(it)));
        for position in &spent {
            self.pinned.entry(*position).and_modify(|item| item.set(Item::IS_SILENT));
            self.ended.extend(self.key_at(*position).cloned());
        }
        spent.len()
    }

    /// Retention has passed a message. Returns whether it stays, as the newest value of a key.
    pub(crate) fn pin(&mut self, item: Item) -> bool {
        let Some(value) = self.value_at(item.position) else { return false };
        self.set_timer(value.needed_ms, item.position);
        self.pinned.insert(item.position, item);
        true
    }

    /// The message at a position is gone.
    pub(crate) fn forget_request(&mut self, position: Position) {
        self.request_names.remove(&position).and_then(|name| self.requests.remove(&name));
    }

    /// Ends lifetimes, and lets removals go that are no longer needed.
    pub(crate) fn tick(&mut self, now_ms: i64) {
        while let Some(&(_, position)) = self.timers.first().filter(|timer| timer.0 <= now_ms) {
            self.timers.pop_first();
            let Some(key) = self.newest.get(&position).cloned() else { continue };
            let value = self.keys.get_mut(&key).expect("it is the newest one");
            if (1..=now_ms).contains(&value.ends_ms) {
                (value.ends_ms, self.alive) = (0, self.alive - 1);
                self.size.values -= u64::from(value.bytes);
                self.size.tombstones += u64::from(value.bytes);
                self.ended.push(key.clone());
            }
            match (self.pinned.contains_key(&position), value.needed_ms) {
                (true, needed_ms) if needed_ms <= now_ms => {
                    let version =
                        if value.version.0 < u64::MAX { value.version } else { Version(0) };
                    self.forgotten_version = self.forgotten_version.max(version);
                    self.unset(&key);
                }
                (true, needed_ms) => self.set_timer(needed_ms, position),
                (false, _) => {}
            }
        }
    }
}
