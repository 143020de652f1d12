use std::time::Duration;

use gossiper_core::{NodeId, RumorId};

use crate::format::meaning::{MEANINGS, Meaning};
use crate::format::record::Record;
use crate::format::source::Source;
use crate::log::Log;
use crate::log::write::Writer;
use crate::log::write::tests::{TIME_MS, now};
use crate::model::guard::finish;
use crate::model::numbers::Version;
use crate::model::random::{Random, hash};
use crate::model::retention::{Retention, Retentions};
use crate::model::seeds::for_seeds;
use crate::model::time::Now;
use crate::store::faulty::Faulty;

const FILE_BYTES: u32 = 4 << 10;
const TTL_MS: u64 = 60_000;

/// A log that gets the messages of one peer, and keeps no history.
struct Receiver {
    writer: Writer,
    disk: Faulty,
    ms: u64,
    sequence: u64,
}

fn open(disk: &Faulty, now: Now) -> Writer {
    let default = Retention { count: 0, ..Retention::default() };
    let retentions = Retentions { default, ..Retentions::default() };
    Writer::open(Box::new(disk.clone()), FILE_BYTES, retentions, 1, now).unwrap()
}

fn get(log: &Log, key: &str, now: Now) -> Option<Vec<u8>> {
    let (_, found) = log.value("t", key, now.at)?;
    Some(log.load(found).unwrap().unwrap().record.payload().into())
}

impl Receiver {
    fn new(seed: u64) -> Self {
        let disk = Faulty::new(seed, usize::MAX);
        let mut writer = open(&disk, now());
        let (stream, clock_ms) = ((NodeId(1), 7), Some(now().wall().0));
        let source = Source { stream, name: "a".into(), clock_ms, previous: None };
        writer.log().sources().learn(source, now().at);
        writer.commit().unwrap();
        Self { writer, disk, ms: 0, sequence: 0 }
    }

    fn now(&self) -> Now {
        let time = Duration::from_millis(self.ms);
        Now { at: now().at + time, time: now().time + time }
    }

    fn tick_after(&mut self, ms: u64) {
        self.ms += ms;
        self.writer.tick(self.now());
        _ = self.writer.commit();
    }

    /// Writes a message as the worker does between ticks. Returns whether that has taken a sync.
    fn receive(&mut self, record: Record) -> bool {
        self.sequence += 1;
        let id = RumorId { origin: NodeId(1), incarnation: 7, sequence: self.sequence };
        let syncs = self.disk.state().syncs;
        self.writer.add(id, record, self.now().at);
        _ = self.writer.write_all(false);
        self.disk.state().syncs > syncs
    }

    fn set(&mut self, key: &str, ttl_ms: Option<u64>, payload: &str) -> bool {
        self.receive(value(key, ttl_ms, payload, self.ms, self.ms))
    }

    fn after_power_failure(&self) -> Writer {
        let disk = self.disk.fork();
        disk.lose_power();
        disk.state().room = usize::MAX;
        open(&disk, self.now())
    }
}

/// The two times count from the beginning of the test.
fn value(key: &str, ttl_ms: Option<u64>, payload: &str, sent_ms: u64, version_ms: u64) -> Record {
    let fields = Meaning::versioned(key, Version(TIME_MS + version_ms), ttl_ms).encode();
    Record::new("t", TIME_MS + sent_ms, payload.as_bytes()).with_fields(MEANINGS, &fields)
}

#[test]
fn only_a_renewal_with_time_to_spare_waits_for_the_tick() {
    let ttl = Some(TTL_MS);
    for (what, after_ms, record, syncs) in [
        ("a renewal", 20_000, value("k", ttl, "up", 20_000, 20_000), false),
        ("one from a clock a little ahead", 20_000, value("k", ttl, "up", 20_000, 21_000), false),
        ("one from a clock far ahead", 20_000, value("k", ttl, "up", 20_000, 25_000), true),
        ("one with three seconds left", 57_000, value("k", ttl, "up", 57_000, 57_000), false),
        ("one with less", 57_001, value("k", ttl, "up", 57_001, 57_001), true),
        ("one after the expiry", 61_000, value("k", ttl, "up", 61_000, 61_000), true),
        ("another payload", 20_000, value("k", ttl, "down", 20_000, 20_000), true),
        ("another TTL", 20_000, value("k", Some(TTL_MS + 1), "up", 20_000, 20_000), true),
        ("no TTL", 20_000, value("k", None, "up", 20_000, 20_000), true),
        ("a removal", 20_000, value("k", Some(0), "up", 20_000, 20_000), true),
        ("another key", 20_000, value("other", ttl, "up", 20_000, 20_000), true),
    ] {
        let mut receiver = Receiver::new(1);
        assert!(receiver.set("k", ttl, "up"));
        receiver.tick_after(after_ms);
        assert_eq!(receiver.receive(record), syncs, "{what}");
    }
}

#[test]
fn a_renewal_that_ends_its_key_is_synced() {
    let mut receiver = Receiver::new(1);
    receiver.tick_after(TTL_MS);
    receiver.set("k", Some(TTL_MS), "up");
    assert!(receiver.receive(value("k", Some(TTL_MS), "up", 0, TTL_MS + 1)));
    assert_eq!(get(receiver.writer.log(), "k", receiver.now()), None);
}

#[test]
fn an_urgent_write_also_syncs_the_earlier_renewals_but_no_plain_message() {
    let mut receiver = Receiver::new(1);
    receiver.set("k", Some(TTL_MS), "up");
    assert!(!receiver.set("k", Some(TTL_MS), "up"));
    receiver.writer.set_urgent_renewals(true);
    let plain = Record::new("t", TIME_MS, b"plain");
    assert!(receiver.receive(plain.clone()));
    assert!(!receiver.receive(plain));
    assert!(receiver.set("k", Some(TTL_MS), "up"));
}

/// A run is shorter than the TTL, so no value expires.
#[test]
fn a_power_failure_changes_no_value_even_while_a_failing_disk_is_compacted() {
    const KEYS: [&str; 3] = ["a", "b", "c"];
    for_seeds(0..40, |seed| {
        let (mut random, mut receiver) = (Random(hash(seed, 0)), Receiver::new(seed));
        for step in 0..120 {
            let key = random.pick(&KEYS);
            match random.below(16) {
                0 => _ = receiver.set(key, random.pick(&[None, Some(0), Some(TTL_MS)]), "down"),
                1..8 => _ = receiver.set(key, Some(TTL_MS), "up"),
                8..11 => _ = receiver.receive(Record::new("t", TIME_MS, &[0; 1_500])),
                11 => receiver.tick_after(400),
                12 => {
                    // The sync fails, and then there is no room to write the renewals again.
                    receiver.disk.fill();
                    receiver.disk.state().fails_one_in = 1;
                    receiver.tick_after(400);
                    receiver.disk.state().fails_one_in = 0;
                    receiver.disk.fill();
                }
                13 => receiver.disk.state().room = usize::MAX,
                _ => finish(|| receiver.writer.compact().unwrap_or(false) && !random.chance(3)),
            }
            let (restarted, now) = (receiver.after_power_failure(), receiver.now());
            for key in KEYS {
                let shown = get(receiver.writer.log(), key, now);
                // A write that has failed may have reached the disk, so a start can find a later change.
                let ranks =
                    [&restarted, &receiver.writer].map(|it| it.log().newest_change("t", key));
                let is_same = get(restarted.log(), key, now) == shown;
                assert!(is_same || ranks[0] > ranks[1], "key {key} at step {step}");
            }
        }
    });
}
