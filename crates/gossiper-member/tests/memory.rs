//! The memory of a log with its real limits: while it runs, starts, and joins, and by its own estimate.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, UNIX_EPOCH};

use allocation_counter::measure;
use bytes::Bytes;
use gossiper_core::{NodeId, RumorId};
use gossiper_member::format::meaning::{MEANINGS, Meaning};
use gossiper_member::format::record::{Lifetime, Record, ShortLived};
use gossiper_member::log::write::Writer;
use gossiper_member::log::write::commit::Task;
use gossiper_member::log::write::previews::Step;
use gossiper_member::model::numbers::Version;
use gossiper_member::model::random::Random;
use gossiper_member::model::retention::Retentions;
use gossiper_member::model::time::Now;
use gossiper_member::store::Store;
use gossiper_member::store::faulty::Faulty;

use self::guard::{Guard, finish};

#[path = "../src/model/guard.rs"]
mod guard;

const COUNT: u64 = 12_000;
const TIME_MS: u64 = 1_800_000_000_000;
/// The protocol core adds this to each message of a running node, once the log is open.
const CORE_BYTES: u64 = 27;
/// The largest item is a topic with one key.
const ITEM_BYTES_MAX: u64 = 1_000;
/// A few segments.
const FIXED_BYTES: u64 = 200_000;

/// Gives the topic and the meaning of the message with a number.
type Workload = fn(u64) -> (String, Option<Meaning>);

/// Names don't come in their order.
fn name(number: u64, len: usize) -> String {
    format!("{:0len$x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn value(key: &str, number: u64, ttl_ms: Option<u64>) -> Option<Meaning> {
    Some(Meaning::versioned(key, Version(TIME_MS + number), ttl_ms))
}

const KEYS: [(&str, Workload); 4] = [
    ("keys", |it| ("t".into(), value(&name(it, 40), it, None))),
    ("long keys", |it| ("t".into(), value(&name(it, 400), it, None))),
    ("tombstones", |it| ("t".into(), value(&name(it, 40), it, Some(0)))),
    ("topics with a key", |it| (name(it, 16), value("status", it, None))),
];
const HISTORIES: [(&str, Workload); 5] = [
    ("messages", |_| ("t".into(), None)),
    ("topics", |it| (name(it, 16), None)),
    ("requests", |it| ("t".into(), Some(Meaning::request(&name(it, 200), b"")))),
    ("renewals", |it| ("t".into(), value(&name(it % 100, 200), it, Some(600_000)))),
    ("overwrites", |it| (name(it % 7, 16), value(&name(it % 500, 40), it, None))),
];

fn now() -> Now {
    Now { at: Instant::now(), time: UNIX_EPOCH + Duration::from_millis(TIME_MS) }
}

fn open(disk: &Faulty) -> Writer {
    Writer::open(Box::new(disk.clone()), 64 << 10, Retentions::default(), 1, now()).unwrap()
}

fn messages(workload: Workload) -> impl Iterator<Item = (RumorId, Record)> {
    (1..=COUNT).map(move |sequence| {
        let (topic, meaning) = workload(sequence);
        let record = Record::new(&topic, TIME_MS, b"");
        let record =
            meaning.map_or(record.clone(), |it| record.with_fields(MEANINGS, &it.encode()));
        (RumorId { origin: NodeId(1), incarnation: 1, sequence }, record)
    })
}

/// The peak of a start, the memory of the log afterwards, and its estimate.
fn start(fill: impl FnOnce(&mut Writer)) -> [u64; 3] {
    let (disk, mut started) = (Faulty::new(1, usize::MAX), None);
    fill(&mut open(&disk));
    let peak = measure(|| started = Some(open(&disk))).bytes_max;
    let estimate = started.as_ref().unwrap().log().memory();
    // The disk's own memory doesn't count, so it must not change any more.
    disk.stop();
    let running = measure(|| drop(started)).bytes_current.unsigned_abs() + COUNT * CORE_BYTES;
    [peak, running, estimate.keys + estimate.messages]
}

#[test]
fn a_start_takes_little_more_than_running_and_the_estimate_is_close() {
    let mut faults = Vec::new();
    for (title, workload) in KEYS.into_iter().chain(HISTORIES) {
        let figures @ [peak, running, estimate] =
            start(|writer| messages(workload).for_each(|(id, it)| writer.add(id, it, now().at)));
        println!("{title}: {:?}", figures.map(|bytes| bytes / COUNT));
        let is_close = (running * 9 / 10..running * 7 / 5).contains(&estimate);
        assert!(running / COUNT <= ITEM_BYTES_MAX, "{title}");
        faults.extend((peak > running * 13 / 10 + FIXED_BYTES || !is_close).then_some(title));
    }
    assert_eq!(faults, [""; 0]);
}

#[test]
fn a_start_frees_the_keys_of_a_removed_topic_before_it_goes_on() {
    let refilled: Workload = |it| match it % (COUNT / 4) {
        1 => {
            let upto = vec![RumorId { origin: NodeId(1), incarnation: 1, sequence: it - 1 }];
            ("t".into(), Some(Meaning::Clear { upto, version: Version(TIME_MS + it) }))
        }
        _ => KEYS[0].1(it),
    };
    let [peak, peak_of_all] = [refilled, KEYS[0].1].map(|workload| {
        start(|writer| messages(workload).for_each(|(id, it)| writer.add(id, it, now().at)))[0]
    });
    println!("{peak} of {peak_of_all} bytes");
    assert!(peak < peak_of_all * 9 / 10);
}

/// Each further decoding or encoding of a change would allocate, too.
#[test]
fn a_start_allocates_only_a_few_times_for_each_key() {
    let (disk, (_, workload)) = (Faulty::new(1, usize::MAX), KEYS[0]);
    let mut writer = open(&disk);
    messages(workload).for_each(|(id, it)| writer.add(id, it, now().at));
    drop(writer);
    let allocations = measure(|| drop(open(&disk))).count_total;
    assert!(allocations < 3 * COUNT, "{allocations} allocations for {COUNT} keys");
}

/// A start lets previews take effect as a joining node does, and has no cache of recent messages to blur the figures.
#[test]
fn previews_take_little_more_than_their_keys() {
    let mut faults = Vec::new();
    for (title, workload) in KEYS {
        let figures @ [peak, running, _] = start(|writer| {
            for step in [Step::Add(messages(workload).collect()), Step::Commit(Vec::new())] {
                writer.carry_out(Task::Preview(step), now().at);
            }
        });
        println!("{title}: {:?}", figures.map(|bytes| bytes / COUNT));
        faults.extend((peak > running * 13 / 10 + FIXED_BYTES).then_some(title));
    }
    assert_eq!(faults, [""; 0]);
}

#[test]
fn compaction_of_tiny_entries_takes_no_more_memory_than_the_index_of_their_segment() {
    const FILE_BYTES: u32 = 1 << 20;
    let disk = Box::new(Faulty::new(1, usize::MAX));
    let mut store = Store::open(disk, 1, FILE_BYTES, &mut |_, _, _| ()).unwrap();
    let mut append = || store.append(16, &[0; 30], &Bytes::new()).unwrap().file;
    let (file, mut count) = (append(), 1);
    let mut guard = Guard::default();
    while append() == file {
        guard.step();
        count += 1;
    }
    store.sync().unwrap();
    let mut is_needed = |_, _, _: &[u8]| {
        count -= 1;
        false.into()
    };
    let steps = || finish(|| store.move_some(file, &mut is_needed, &mut |_, _| ()).unwrap());
    let peak = measure(steps).bytes_max;
    assert!(count == 0 && peak < u64::from(FILE_BYTES) * 3 / 5, "{count} left, {peak} bytes");
}

/// Messages of another topic, messages with another lifetime, and the values of other keys all leave at other times.
#[test]
fn a_message_keeps_no_memory_of_messages_that_leave_at_other_times() {
    let mut random = Random(1);
    let draw = |number| {
        let (topic, kind) = (random.below(2), random.below(4));
        let plain = Record::new(&topic.to_string(), TIME_MS, &[0; 400]);
        let record = match kind {
            0 => plain,
            1 => plain
                .with_fields(MEANINGS, &value(&name(number, 8), number, None).unwrap().encode()),
            seconds => {
                let lifetime = Lifetime::new(Duration::from_secs(seconds.into()));
                let fields =
                    ShortLived { lifetime, channel: None, is_sharded: false, author: None };
                Record::short_lived(plain.topic(), TIME_MS, &[0; 400], fields)
            }
        };
        ((topic, kind, kind == 1 && random.chance(2)), record)
    };
    let all = Vec::from_iter((0..2_000).map(draw));
    for group in BTreeSet::from_iter(all.iter().map(|it| it.0)) {
        let mut records = all.clone();
        let memory = measure(|| {
            Record::detach(&mut Vec::from_iter(records.iter_mut().map(|it| &mut it.1)));
            records.retain(|it| it.0 == group);
        });
        let needed: usize = records.iter().map(|it| it.1.as_bytes().len()).sum();
        assert!(
            memory.bytes_current < needed as i64 * 23 / 20,
            "{group:?}: {memory:?} for {needed}"
        );
    }
}
