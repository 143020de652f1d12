//! Generates the life of a node with several topics, for tests that each look at some of its answers.
//!
//! Three publishers use keys, TTLs, idempotency keys, and removals. A peer has each message at once. The node gets the messages
//! late, and fetches previews from the peer. A run lasts less than an hour, so no tombstone is forgotten.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::{TIME_MS, disk, now};
use crate::format::meaning::{Draft, HOUR_MS, MEANINGS, Meaning, Replaced, YEAR_MS};
use crate::format::record::Record;
use crate::format::source::Source;
use crate::format::values::Body;
use crate::log::write::Writer;
use crate::log::write::commit::Task;
use crate::log::write::previews::Step;
use crate::log::{Checkpoint, Export, Log};
use crate::model::guard::{Guard, finish};
use crate::model::numbers::Version;
use crate::model::random::{Random, hash};
use crate::model::ranges::stream_of;
use crate::model::retention::{Retention, Retentions};
use crate::model::seeds::for_seeds;
use crate::model::time::Now;
use crate::store::faulty::Faulty;

pub(crate) const TOPICS: [&str; 4] = ["a", "t", "t.a", "t.b"];
pub(crate) const KEYS: [&str; 6] = ["a", "p", "p/1", "p/2", "p/3", "q"];
const FILE_BYTES: u32 = 8 << 10;

/// The id of the value of each topic and key.
pub(crate) type Values = BTreeMap<(String, String), RumorId>;

pub(crate) struct World {
    pub(crate) random: Random,
    pub(crate) published: BTreeMap<RumorId, Record>,
    /// The messages that the node lacks, in the order of publishing.
    pub(crate) under_way: Vec<RumorId>,
    /// Whether each publisher's messages arrive in order, and whether the node fetches previews.
    pub(crate) is_ordered: bool,
    pub(crate) has_previews: bool,
    /// The values that the node has had after each write.
    pub(crate) states: Vec<Values>,
    /// The coverage that the peer has vouched for with previews that the node still has.
    pub(crate) vouched: Vec<StreamDigest>,
    pub(crate) writer: Writer,
    peer: Writer,
    checkpoints: Vec<Checkpoint>,
    disk: Faulty,
    retentions: Retentions,
    ms: u64,
    /// How many of the topics and keys the publishers use.
    spread: (usize, usize),
}

pub(crate) fn for_each_world(seeds: impl IntoIterator<Item = u64>, mut play: impl FnMut(World)) {
    for_seeds(seeds, |seed| play(World::new(seed)));
}

/// The keys that a log lists. That includes a value whose TTL has ended since the last tick.
pub(crate) fn listed(log: &Log) -> Values {
    let mut values = Values::new();
    for topic in TOPICS {
        let (mut after, mut guard) = (String::new(), Guard::default());
        while let Some(key) = log.next_key(topic, &after) {
            guard.step();
            after = key.to_string();
            values.insert((topic.into(), after.clone()), log.newest_change(topic, &key).unwrap().1);
        }
    }
    values
}

fn introduce(log: &Log, id: RumorId, now: Now) {
    let (stream, clock_ms) = (stream_of(id), Some(now.wall().0));
    log.sources().learn(Source { stream, name: "a".into(), clock_ms, previous: None }, now.at);
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Random(hash(seed, 0));
        let count = [1, 4, 1_000][random.below(3) as usize];
        let age = Duration::from_millis([12_500, 1 << 40][random.below(2) as usize]);
        let default = Retention { age, count, ..Retention::default() };
        let (retentions, disk) = (Retentions { default, ..Retentions::default() }, disk());
        let forever = Retentions { default: Retention::FOREVER, ..Retentions::default() };
        Self {
            published: BTreeMap::new(),
            under_way: Vec::new(),
            is_ordered: random.chance(2),
            has_previews: !random.chance(4),
            states: vec![Values::new()],
            vouched: Vec::new(),
            writer: Writer::open(Box::new(disk.clone()), FILE_BYTES, retentions.clone(), 1, now())
                .unwrap(),
            peer: Writer::in_memory(forever, 2, now()),
            checkpoints: Vec::new(),
            disk,
            retentions,
            ms: 0,
            spread: [(1, 2), (1, 6), (2, 3), (4, 2), (4, 6)][random.below(5) as usize],
            random,
        }
    }

    pub(crate) fn log(&self) -> &Log {
        self.writer.log()
    }

    pub(crate) fn now(&self) -> Now {
        let time = Duration::from_millis(self.ms);
        Now { at: now().at + time, time: now().time + time }
    }

    pub(crate) fn step(&mut self) {
        match self.random.below(20) {
            0..7 => (0..=self.random.below(3)).for_each(|_| self.publish()),
            7..13 => (0..=self.random.below(4)).for_each(|_| self.deliver()),
            13..15 if self.has_previews => self.fetch(),
            15 => finish(|| !self.random.chance(10) && self.writer.compact().unwrap()),
            16 => self.checkpoints.push(self.peer.log().checkpoint()),
            _ => self.wait(),
        }
    }

    fn publish(&mut self) {
        let (topic, key) = (
            self.random.pick(&TOPICS[TOPICS.len() - self.spread.0..]),
            self.random.pick(&KEYS[KEYS.len() - self.spread.1..]),
        );
        let origin = NodeId(self.random.pick(&[1, 2, 3]));
        let payload = vec![self.random.pick(&[1, 2]); self.random.pick(&[1, 1, 400])];
        // The publisher has seen as much as the node, or as the peer.
        let log = if self.random.chance(2) { self.log() } else { self.peer.log() }.clone();
        // No TTL ends at a tick.
        let ttl_ms = self.random.pick(&[None, None, None, Some(0), Some(2_500), Some(9_500)]);
        let (name, time) = (self.random.below(4).to_string(), self.now().wall());
        let mut drafts = match self.random.below(16) {
            0 => [log.removals_ahead(topic, time), log.clearing(topic, time)].concat(),
            1 => return self.add(origin, Record::new(topic, time.0 as u64, &payload)),
            2 | 3 => vec![Draft::request(&name, &payload)],
            4 => vec![Draft::value_once(topic, key, ttl_ms, &name, &payload)],
            _ => vec![Draft::value(key, ttl_ms).with_checksum(&payload)],
        };
        drafts.iter_mut().for_each(|draft| log.name_removed(topic, draft));
        for draft in drafts {
            let ahead_ms = if self.random.chance(12) { 60_000 } else { 0 };
            let mut meaning = draft.at(Version(time.0 as u64 + ahead_ms));
            if let Meaning::Value { key, version, lifetime_ms, guards_ms, extras } = &mut meaning {
                let now = log.sources().log_time();
                let seen = log.seen(topic, key, now);
                *version = seen.version.next().max(*version);
                *guards_ms = if lifetime_ms.is_some() { YEAR_MS as u64 } else { 0 };
                let found = seen.id.map_or(Replaced::Nothing, Replaced::Change);
                extras.replaces = self.random.chance(3).then_some(found);
            }
            let record = Record::new(topic, time.0 as u64, &payload);
            self.add(origin, record.with_fields(MEANINGS, &meaning.encode()));
        }
    }

    fn add(&mut self, origin: NodeId, record: Record) {
        let count = self.published.keys().filter(|id| id.origin == origin).count();
        let (id, now) =
            (RumorId { origin, incarnation: 7, sequence: count as u64 + 1 }, self.now());
        introduce(self.peer.log(), id, now);
        self.peer.add(id, record.clone(), now.at);
        self.peer.commit().unwrap();
        self.published.insert(id, record);
        self.under_way.push(id);
    }

    fn deliver(&mut self) {
        let at = self.random.below(self.under_way.len().min(6) as u32) as usize;
        let Some(&any) = self.under_way.get(at) else { return };
        let is_next =
            |id: &RumorId| if self.is_ordered { id.origin == any.origin } else { *id == any };
        let at = self.under_way.iter().position(is_next).unwrap();
        let (id, now) = (self.under_way.remove(at), self.now());
        let record = self.published[&id].clone();
        introduce(self.log(), id, now);
        if let Some(attempt) = record.meaning().and_then(|it| it.attempt(record.topic())) {
            let time = self.log().sources().log_time();
            self.log().claim(attempt, id, time);
        }
        self.writer.add(id, record, now.at);
        self.commit();
    }

    fn commit(&mut self) {
        self.writer.commit().unwrap();
        self.states.push(listed(self.log()));
        if self.log().preview_count() == 0 {
            self.vouched.clear();
        }
    }

    /// The node fetches a batch of previews, while the peer's keys change. It then has the peer's values.
    fn fetch(&mut self) {
        let mut export = Export::new(&self.log().coverage(), &self.checkpoints);
        let (bytes, now) = (self.random.pick(&[1, 500, 1 << 20]), self.now());
        let (mut coverage, mut has_changes, mut guard) = (Vec::new(), false, Guard::default());
        loop {
            guard.step();
            let mut part = export.next_part(self.peer.log(), bytes);
            self.peer.log().read_part(&mut part);
            assert!(bytes > 1 || part.changes.len() <= 1, "a part is too large");
            let mut changes = Vec::new();
            for change in part.changes {
                let Body::Record(record) = change.body else { panic!("{change:?}") };
                introduce(self.log(), change.id, now);
                changes.push((change.id, record));
            }
            has_changes |= !changes.is_empty();
            self.writer.carry_out(Task::Preview(Step::Add(changes)), now.at);
            coverage.extend(part.coverage);
            if part.is_last {
                break;
            } else if self.random.chance(3) {
                self.publish();
            }
        }
        if has_changes {
            self.vouched.clone_from(&coverage);
        }
        self.writer.carry_out(Task::Preview(Step::Commit(coverage)), now.at);
        self.commit();
        self.tick();
        assert_eq!(listed(self.log()), listed(self.peer.log()), "the values after a fetch");
    }

    /// Time passes. Messages can arrive before the next tick.
    fn wait(&mut self) {
        // A watcher that stalls for so long falls behind the journal.
        let is_long = self.ms < HOUR_MS as u64 / 2 && self.random.chance(12);
        self.ms += if is_long { 700_000 } else { self.random.pick(&[1_000, 3_000, 8_000]) };
        let now = self.now();
        self.peer.tick(now);
        self.log().sources().now = now;
        if self.random.chance(2) || is_long {
            self.tick();
        }
    }

    pub(crate) fn tick(&mut self) {
        let now = self.now();
        self.writer.carry_out(Task::Wait, now.at);
        self.writer.tick(now);
        finish(|| self.writer.collect_garbage().is_some());
        self.commit();
    }

    /// Starts the node again, after a stop or after `kill -9`.
    pub(crate) fn restart(&mut self, is_killed: bool) {
        self.tick();
        if is_killed {
            self.disk = self.disk.copy();
        }
        drop(mem::replace(&mut self.writer, Writer::in_memory(Retentions::default(), 0, now())));
        let (disk, seed) = (Box::new(self.disk.clone()), self.random.bits().into());
        self.writer =
            Writer::open(disk, FILE_BYTES, self.retentions.clone(), seed, self.now()).unwrap();
        self.tick();
    }

    /// The version and the TTL of a change.
    pub(crate) fn change(&self, id: RumorId) -> (Version, Option<u64>) {
        match self.published[&id].meaning() {
            Some(Meaning::Value { version, lifetime_ms, .. }) => (version, lifetime_ms),
            other => panic!("{id:?} is {other:?}"),
        }
    }

    /// How long ago a message was published.
    pub(crate) fn age(&self, id: RumorId) -> Duration {
        Duration::from_millis(TIME_MS + self.ms - self.published[&id].time_ms())
    }

    pub(crate) fn retention(&self) -> Retention {
        self.retentions.default
    }

    /// How much of its TTL a change has left, if it has one.
    pub(crate) fn left_ms(&self, id: RumorId) -> Option<u64> {
        Some((self.published[&id].time_ms() + self.change(id).1?).saturating_sub(TIME_MS + self.ms))
    }
}
