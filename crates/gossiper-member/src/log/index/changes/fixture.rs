//! A log with keys, for the tests of its parts.

use std::time::Duration;

use gossiper_core::{NodeId, RumorId};

use crate::format::meaning::{Extras, MEANINGS, Meaning, YEAR_MS};
use crate::format::record::Record;
use crate::format::source::Source;
use crate::log::Log;
use crate::log::write::Writer;
use crate::log::write::previews::Step;
use crate::log::write::tests::{FILE_BYTES, TIME_MS, disk, now};
use crate::model::numbers::Version;
use crate::model::retention::{Retention, Retentions};
use crate::model::time::Now;
use crate::store::faulty::Faulty;

pub(crate) struct Fixture {
    writer: Writer,
    disk: Faulty,
    retentions: Retentions,
    /// The milliseconds since it was created.
    ms: i64,
    sequence: u64,
    /// How many previews there were. They have another publisher.
    previews: u64,
}

pub(crate) fn value(key: &str, version: u64, lifetime_ms: Option<u64>) -> Meaning {
    let guards_ms = if lifetime_ms == Some(0) { YEAR_MS as u64 } else { 0 };
    let (key, version) = (key.into(), Version(version));
    Meaning::Value { key, version, lifetime_ms, guards_ms, extras: Extras::default() }
}

impl Fixture {
    pub(crate) fn new(default: Retention) -> Self {
        Self::with(Retentions { default, ..Retentions::default() })
    }

    pub(crate) fn with(retentions: Retentions) -> Self {
        let disk = disk();
        let writer =
            Writer::open(Box::new(disk.clone()), FILE_BYTES, retentions.clone(), 1, now()).unwrap();
        Self { writer, disk, retentions, ms: 0, sequence: 0, previews: 0 }
    }

    pub(crate) fn log(&self) -> &Log {
        self.writer.log()
    }

    pub(crate) fn now(&self) -> Now {
        let time = Duration::from_millis(self.ms as u64);
        Now { at: now().at + time, time: now().time + time }
    }

    /// Adds the only message of another publisher to the topic `t`. It is `age_ms` old.
    pub(crate) fn add_from(&mut self, origin: u64, age_ms: i64, meaning: &Meaning, payload: &str) {
        let id = RumorId { origin: NodeId(origin), incarnation: 7, sequence: 1 };
        self.store(id, age_ms, "t", meaning, payload);
    }

    pub(crate) fn add(&mut self, topic: &str, meaning: &Meaning, payload: &str) -> RumorId {
        self.sequence += 1;
        let id = RumorId { origin: NodeId(1), incarnation: 7, sequence: self.sequence };
        self.store(id, 0, topic, meaning, payload);
        id
    }

    fn store(&mut self, id: RumorId, age_ms: i64, topic: &str, meaning: &Meaning, payload: &str) {
        let (stream, clock_ms) = ((id.origin, id.incarnation), Some(self.now().wall().0));
        let source = Source { stream, name: "a".into(), clock_ms, previous: None };
        self.log().sources().learn(source, self.now().at);
        let record =
            Record::new(topic, TIME_MS.saturating_add_signed(self.ms - age_ms), payload.as_bytes());
        self.writer.add(id, record.with_fields(MEANINGS, &meaning.encode()), self.now().at);
        self.writer.commit().unwrap();
    }

    /// Changes a key of the topic `t`, with a version that beats all earlier ones.
    pub(crate) fn change(&mut self, key: &str, lifetime_ms: Option<u64>, payload: &str) -> RumorId {
        self.add("t", &value(key, self.sequence + self.previews + 1, lifetime_ms), payload)
    }

    pub(crate) fn set(&mut self, key: &str, payload: &str) -> RumorId {
        self.change(key, None, payload)
    }

    pub(crate) fn remove(&mut self, key: &str) -> RumorId {
        self.change(key, Some(0), "")
    }

    /// Adds a change of the topic `t` to the open batch of previews.
    pub(crate) fn preview(&mut self, key: &str, lifetime_ms: Option<u64>, payload: &str) {
        self.previews += 1;
        let id = RumorId { origin: NodeId(2), incarnation: 7, sequence: self.previews };
        let meaning = value(key, self.sequence + self.previews, lifetime_ms);
        let record = Record::new("t", TIME_MS.saturating_add_signed(self.ms), payload.as_bytes());
        let record = record.with_fields(MEANINGS, &meaning.encode());
        self.writer.carry_out_preview(Step::Add(vec![(id, record)]));
        self.writer.commit().unwrap();
    }

    pub(crate) fn commit_previews(&mut self) {
        self.writer.carry_out_preview(Step::Commit(Vec::new()));
        self.writer.commit().unwrap();
    }

    pub(crate) fn remove_topic(&mut self) {
        for part in self.clearing() {
            self.add("t", &part, "");
        }
    }

    /// The messages that remove the topic as it is now.
    pub(crate) fn clearing(&self) -> Vec<Meaning> {
        let time = self.now().wall();
        let drafts = self.log().clearing("t", time).into_iter();
        drafts.map(|draft| draft.at(Version(time.0 as u64))).collect()
    }

    /// Lets time pass, and then ticks.
    pub(crate) fn wait(&mut self, ms: i64) {
        self.ms += ms;
        self.writer.tick(self.now());
        self.writer.commit().unwrap();
    }

    /// Starts again after a crash.
    pub(crate) fn restart(&mut self) {
        self.disk = self.disk.copy();
        let (disk, retentions) = (Box::new(self.disk.clone()), self.retentions.clone());
        self.writer =
            Writer::open(disk, FILE_BYTES, retentions, self.sequence, self.now()).unwrap();
    }
}
