use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use gossiper_core::NodeId;

use super::*;
use crate::format::source::Source;
use crate::log::Stored;
use crate::log::index::sizes::Scale;
use crate::log::write::reorder::PATIENCE;
use crate::log::{Found, Look, Next};
use crate::model::guard::{Guard, finish};
use crate::model::numbers::Position;
use crate::model::retention::Retention;
use crate::store::Disk as _;
use crate::store::faulty::Faulty;

mod answers;
mod damage;
mod expired;
mod impossible;
mod newest;
mod purge;
mod space;
pub(crate) mod world;

pub(crate) const FILE_BYTES: u32 = 64 << 10;

/// When messages are published and when nodes start, in milliseconds since 1970.
pub(crate) const TIME_MS: u64 = 1_800_000_000_000;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The time at which all tests begin.
pub(crate) fn now() -> Now {
    crate::model::watchdog::start();
    Now { at: *START, time: UNIX_EPOCH + Duration::from_millis(TIME_MS) }
}

pub(crate) fn disk() -> Faulty {
    Faulty::new(1, usize::MAX)
}

fn id(origin: u64, sequence: u64) -> RumorId {
    RumorId { origin: NodeId(origin), incarnation: 7, sequence }
}

/// A message that is large enough to fill files and memory in a test.
fn record(topic: &str, number: u64) -> Record {
    Record::new(topic, TIME_MS, format!("{number:0100}").as_bytes())
}

fn missed(rumors: StreamDigest) -> missed::Missed {
    missed::Missed { rumors: vec![rumors], attribution: Default::default() }
}

fn number(record: &Record) -> u64 {
    str::from_utf8(&record.payload()).unwrap().parse().unwrap()
}

fn open(disk: &Faulty) -> (Writer, Vec<(RumorId, usize)>) {
    open_with(disk, Retentions::default())
}

pub(crate) fn open_with(disk: &Faulty, retentions: Retentions) -> (Writer, Vec<(RumorId, usize)>) {
    let disk = Box::new(disk.clone());
    let writer = Writer::open(disk, FILE_BYTES, retentions, 1, now()).unwrap();
    let messages = writer.log().restored().collect();
    (writer, messages)
}

/// Reads the message at a place of the core.
fn read(writer: &Writer, place: usize) -> Option<Record> {
    let found = writer.log().find(&[place]).pop().unwrap()?;
    writer.log().load(found).unwrap().map(|stored| stored.record)
}

fn add(writer: &mut Writer, origin: u64, sequences: impl IntoIterator<Item = u64>) {
    for sequence in sequences {
        writer.add(id(origin, sequence), record("t", sequence), now().at);
    }
    writer.commit().unwrap();
}

/// Adds 2,000 messages in 20 steps, which fill several files.
fn add_many(writer: &mut Writer) {
    (0..20).for_each(|part| add(writer, 1, part * 100 + 1..=part * 100 + 100));
}

/// The next part of a topic, if there is something new.
fn next(log: &Log, topic: &str, after: u64) -> Option<Next> {
    match log.look(topic, Position(after)) {
        Look::Found(found) => Some(log.load_all(found).unwrap()),
        Look::Removed(offset) => Some(Next::Removed(offset)),
        Look::Closed | Look::Nothing(_) => None,
    }
}

/// Reads a topic after an offset. Returns the numbers of its messages, and how often some were
/// missing.
fn read_all(log: &Log, topic: &str, mut after: u64) -> (Vec<u64>, usize) {
    let (mut numbers, mut notices) = (Vec::new(), 0);
    let mut guard = Guard::default();
    loop {
        guard.step();
        match next(log, topic, after) {
            None => return (numbers, notices),
            Some(Next::Removed(offset) | Next::Damaged(offset)) => {
                (after, notices) = (offset.0, notices + 1);
            }
            // No peer has a copy.
            Some(Next::Repairing(_)) => log.stop_waiting(|_| true),
            Some(Next::Messages(messages)) => {
                numbers.extend(messages.iter().map(|(_, stored)| number(&stored.record)));
                after = messages.last().unwrap().0.0;
            }
        }
    }
}

/// Closes the log, and returns the numbers of all messages that become visible after an offset.
fn visible_after(writer: Writer, topic: &str, after: u64) -> Vec<u64> {
    let log = writer.log().clone();
    drop(writer);
    read_all(&log, topic, after).0
}

#[test]
fn messages_survive_a_restart() {
    let disk = disk();
    let (mut writer, messages) = open(&disk);
    assert_eq!(messages, []);
    writer.set_note("name", Bytes::from_static(b"n1"));
    add_many(&mut writer);
    drop(writer);

    let (mut writer, messages) = open(&disk);
    assert_eq!(writer.note("name").unwrap(), "n1");
    assert!(messages.iter().map(|(id, _)| id.sequence).eq(1..=2000));
    add(&mut writer, 2, [1]);
    for place in [0, 1234, 2000] {
        let expected = if place == 2000 { 1 } else { place as u64 + 1 };
        let found = read(&writer, place).unwrap();
        assert_eq!(number(&found), expected);
    }
    assert_eq!(read(&writer, 2001), None);
    assert_eq!(visible_after(writer, "t", 0), Vec::from_iter((1..=2000).chain([1])));
}

#[test]
fn removed_messages_that_a_start_finds_do_not_hide_the_notice() {
    let disk = disk();
    let (mut writer, _) = open(&disk);
    // The third message was older than the first, and went before it.
    writer.set_note("removed t", [0, 3].map(u64::to_le_bytes).concat().into());
    add(&mut writer, 1, 1..=5);
    let (writer, _) = open(&disk.copy());
    assert_eq!(read_all(writer.log(), "t", 0), (vec![1, 2, 4, 5], 1));
}

#[test]
fn without_a_folder_all_messages_are_in_memory() {
    let mut writer = Writer::in_memory(Retentions::default(), 1, now());
    add(&mut writer, 1, (1..=1000).filter(|number| *number != 500));
    add(&mut writer, 1, [500]);
    assert_eq!(number(&read(&writer, 499).unwrap()), 501);
    assert_eq!(number(&read(&writer, 999).unwrap()), 500);
    assert_eq!(visible_after(writer, "t", 0), Vec::from_iter(1..=1000));
}

#[test]
fn the_order_survives_a_restart() {
    let disk = disk();
    let (mut writer, _) = open(&disk);
    add(&mut writer, 1, [1, 3, 4]);
    let position = writer.log().end().1.0;
    add(&mut writer, 2, [1, 2]);
    drop(writer);
    // 3 and 4 still wait.
    let (mut writer, messages) = open(&disk);
    assert_eq!(messages.len(), 5);
    add(&mut writer, 1, [2, 6]);
    drop(writer);
    // Now they are visible, after their predecessor.
    let (mut writer, messages) = open(&disk);
    assert_eq!(messages.len(), 7);
    add(&mut writer, 1, [5]);
    drop(writer);
    let (writer, messages) = open(&disk);
    assert_eq!(messages[1].0, id(1, 3), "places follow the order of arrival");
    assert_eq!(visible_after(writer, "t", position), [1, 2, 2, 3, 4, 5, 6]);
}

#[test]
fn hidden_messages_become_visible_in_order_after_a_crash() {
    for has_notes in [false, true] {
        let disk = disk();
        let (mut writer, _) = open(&disk);
        for sequence in [3, 2] {
            writer.add(id(1, sequence), record("t", sequence), now().at);
        }
        writer.store_hidden();
        writer.commit().unwrap();
        if has_notes {
            writer.write_notes();
        }
        writer.add(id(1, 1), record("t", 1), now().at);
        // Only the first one gets to the disk before the crash.
        writer.staged.truncate(1);
        writer.commit().unwrap();
        for is_aborted in [false, true] {
            let copy = disk.copy();
            if is_aborted {
                drop(open(&copy));
            }
            let (mut writer, _) = open(&copy);
            add(&mut writer, 1, [4]);
            let visible = visible_after(writer, "t", 0);
            assert_eq!(visible, [1, 2, 3, 4], "notes: {has_notes}, aborted: {is_aborted}");
        }
    }
}

#[test]
fn subscribers_get_a_notice_when_messages_stop_waiting_for_a_missing_one() {
    let (mut writer, _) = open(&disk());
    add(&mut writer, 1, [1, 3, 4]);
    assert_eq!(read_all(writer.log(), "t", 0), (vec![1], 0));
    writer.tick(Now { at: now().at + PATIENCE, time: now().time + PATIENCE });
    writer.commit().unwrap();
    assert_eq!(read_all(writer.log(), "t", 0), (vec![1, 3, 4], 1));
}

#[test]
fn a_message_that_has_not_arrived_is_not_stored() {
    let mut writer = Writer::in_memory(Retentions::default(), 1, now());
    // 3 becomes visible at an offset of its own, which belongs to no place.
    add(&mut writer, 1, [1, 3, 2]);
    assert!(writer.log().is_stored(2));
    assert!(!writer.log().is_stored(3));
}

#[test]
fn damage_in_a_file_costs_only_its_messages() {
    let whole = disk();
    let (mut writer, _) = open(&whole);
    add_many(&mut writer);
    drop(writer);
    let (second, len) = whole.list().unwrap()[1];
    for name in ["header", "message", "index", "half"] {
        let disk = whole.copy();
        match name {
            "header" => disk.damage(second, 9),
            "message" => disk.damage(second, 20_000),
            "index" => disk.damage(second, len - 1),
            _ => disk.truncate(second, len / 2),
        }
        let (mut writer, _) = open(&disk);
        add(&mut writer, 2, [1]);
        let found = visible_after(writer, "t", 0);
        let lost = Vec::from_iter((1..=2000).filter(|number| !found.contains(number)));
        let expected = match name {
            "message" => 1..=1,
            "index" => 0..=0,
            _ => 50..=400,
        };
        assert!(expected.contains(&lost.len()), "{name}: {lost:?}");
        assert!(lost.is_sorted_by(|number, next| number + 1 == *next), "{name}: {lost:?}");
    }
}

#[test]
fn lost_messages_can_come_back_and_subscribers_learn_of_them() {
    let disk = disk();
    let (mut writer, _) = open(&disk);
    add_many(&mut writer);
    let end = writer.log().end().1.0;
    drop(writer);
    disk.damage(disk.list().unwrap()[0].0, 9);

    let (writer, messages) = open(&disk);
    let lost = 2000 - messages.len() as u64;
    assert!((50..=400).contains(&lost), "{lost}");
    assert_eq!(writer.held()[0].beyond, [(lost + 1, 2000)], "peers must send the others");
    let missed = writer.log().end().1.0;
    assert!(missed > end, "no offset is used twice");
    assert!(matches!(next(writer.log(), "t", end), Some(Next::Removed(_))));
    drop(writer);
    // The next start finds the same damage, but has lost nothing more.
    let (mut writer, _) = open(&disk);
    assert_eq!(writer.log().end().1.0, missed);
    add(&mut writer, 1, 1..=lost);
    let expected = Vec::from_iter((lost + 1..=2000).chain(1..=lost));
    assert_eq!(visible_after(writer, "t", 0), expected);
}

/// Stores messages of two topics, 100 per step, with a tick after each step.
fn fill(writer: &mut Writer, steps: Range<u64>) {
    for step in steps {
        for number in step * 100 + 1..=step * 100 + 100 {
            let topic = if number % 10 == 0 { "rare" } else { "t" };
            writer.add(id(1, number), record(topic, number), now().at);
        }
        writer.commit().unwrap();
        writer.tick(now());
        finish(|| writer.compact().unwrap());
    }
}

#[test]
fn each_limit_of_the_retention_removes_the_oldest_messages() {
    let size = record("t", 1).as_bytes().len() as u64;
    let retention = Retention::default();
    for (name, retention, kept) in [
        ("count", Retention { count: 45, ..retention }, 45),
        ("bytes", Retention { bytes: 45 * size + 1, ..retention }, 45),
        ("age", Retention { age: Duration::from_hours(1), ..retention }, 90),
    ] {
        let topics = BTreeMap::from([("t".to_owned(), retention)]);
        let (mut writer, _) = open_with(&disk(), Retentions { topics, ..Retentions::default() });
        // An old message expires, even if one from a clock that is far ahead arrived before it.
        writer.add(id(3, 1), Record::new("t", u64::MAX, b"1"), now().at);
        writer.add(id(2, 1), Record::new("t", 0, b"1"), now().at);
        writer.commit().unwrap();
        fill(&mut writer, 0..1);
        let all = Vec::from_iter((1..=100).filter(|number| number % 10 != 0));
        let ahead = if name == "age" { &[1][..] } else { &[] };
        let expected = [ahead, &all[all.len() - kept..]].concat();
        assert_eq!(visible_after(writer, "t", 0), expected, "{name}");
    }
}

#[test]
fn a_notice_comes_before_the_next_message_of_its_publisher() {
    let (disk, default) =
        (disk(), Retention { age: Duration::from_hours(1), ..Retention::default() });
    let retentions = Retentions { default, ..Retentions::default() };
    let (mut writer, _) = open_with(&disk, retentions.clone());
    // Old messages arrive behind new ones, as after a partition.
    for (origin, sequence, hours) in [(1, 1, 0), (2, 1, 2), (2, 2, 0), (3, 1, 2)] {
        let clock_ms = Some(TIME_MS as i64);
        let source =
            Source { stream: (NodeId(origin), 7), name: "a".into(), clock_ms, previous: None };
        writer.log().sources().learn(source, now().at);
        let record = Record::new("t", TIME_MS - hours * 3_600_000, b"1");
        writer.add(id(origin, sequence), record, now().at);
    }
    writer.commit().unwrap();
    writer.tick(now());
    writer.commit().unwrap();
    assert_eq!(read_all(writer.log(), "t", 0), (vec![1, 1], 2));
    drop(writer);
    assert_eq!(read_all(open_with(&disk, retentions).0.log(), "t", 0), (vec![1, 1], 2));
}

#[test]
fn expired_messages_do_not_come_back() {
    let disk = disk();
    let default = Retention { count: 1, ..Retention::default() };
    let retentions = Retentions { default, ..Retentions::default() };
    let (mut writer, _) = open_with(&disk, retentions.clone());
    // 2 and 4 are stored together while they are hidden. Then 2 becomes visible and expires.
    writer.add(id(1, 2), record("t", 2), now().at);
    writer.add(id(1, 4), record("t", 4), now().at);
    writer.store_hidden();
    writer.commit().unwrap();
    add(&mut writer, 1, [1]);
    add(&mut writer, 2, [1]);
    writer.tick(now());
    writer.commit().unwrap();
    let position = writer.log().end().1.0;
    drop(writer);
    let (mut writer, messages) = open_with(&disk, retentions);
    assert_eq!(messages.len(), 2);
    add(&mut writer, 1, [3]);
    assert_eq!(visible_after(writer, "t", position), [3, 4]);
}

#[test]
fn disk_space_comes_back_although_some_messages_stay() {
    let disk = disk();
    let retention = Retention { count: 50, ..Retention::default() };
    let topics = BTreeMap::from([("t".to_owned(), retention)]);
    let retentions = Retentions { topics, ..Retentions::default() };
    let (mut writer, _) = open_with(&disk, retentions.clone());
    fill(&mut writer, 0..200);
    drop(writer);
    let before = disk.used();
    let (mut writer, _) = open_with(&disk, retentions.clone());
    fill(&mut writer, 200..400);
    let held = writer.held();
    drop(writer);
    // Of 20,000 messages that take 220 bytes each, 2,000 stay.
    let growth = disk.used() - before;
    assert!(growth < 2 * 2000 * 220, "{growth} bytes");

    let (writer, messages) = open_with(&disk, retentions);
    assert_eq!(messages.len(), 4050);
    assert_eq!(writer.held(), held, "it still knows what it held");
    for (place, (id, _)) in messages.iter().enumerate().step_by(100) {
        let found = read(&writer, place).unwrap();
        assert_eq!(number(&found), id.sequence);
    }
    let rare = Vec::from_iter((1..=4000).map(|number| number * 10));
    assert_eq!(visible_after(writer, "rare", 0), rare);
}

#[test]
fn topics_without_messages_are_forgotten_when_there_are_many() {
    let disk = disk();
    let default = Retention { count: 0, ..Retention::default() };
    let retentions = Retentions { default, ..Retentions::default() };
    let (mut writer, _) = open_with(&disk, retentions.clone());
    for number in 1..=100 {
        writer.add(id(1, number), record(&number.to_string(), number), now().at);
    }
    writer.commit().unwrap();
    writer.tick(now());
    writer.commit().unwrap();
    drop(writer);
    let (writer, _) = open_with(&disk, retentions);
    let reports_loss = |topic: &u64| next(writer.log(), &topic.to_string(), 0).is_some();
    assert!((1..=100).filter(reports_loss).eq(81..=100));
}

#[test]
fn messages_survive_a_start_with_a_clock_that_is_behind() {
    let disk = disk();
    let (mut writer, _) = open(&disk);
    let later = Duration::from_hours(30 * 24);
    let record = Record::new("t", TIME_MS + later.as_millis() as u64, b"1");
    writer.add(id(1, 1), record, now().at);
    drop(writer);
    let (mut writer, messages) = open(&disk);
    assert_eq!(messages.len(), 1);
    // Now the clock is right.
    assert_eq!(writer.tick(Now { time: now().time + later, ..now() }).expired, []);
}

#[test]
fn the_total_limit_removes_the_oldest_messages_of_the_largest_topic() {
    let size = record("t", 1).as_bytes().len() as u64;
    let retentions = Retentions { total: Some(100 * size), ..Retentions::default() };
    let (mut writer, _) = open_with(&disk(), retentions);
    writer.add(id(2, 1), record("s", 1), now().at);
    add(&mut writer, 1, 1..=150);
    let gone = writer.tick(now());
    assert_eq!((gone.expired, gone.beyond_total), (vec![], Vec::from_iter(1..=51)));
    assert!(matches!(next(writer.log(), "s", 0), Some(Next::Messages(_))));
    assert_eq!(visible_after(writer, "t", 0), Vec::from_iter(52..=150));
}

#[test]
fn the_notes_do_not_claim_messages_that_are_not_stored() {
    let disk = disk();
    let (mut writer, _) = open(&disk);
    add(&mut writer, 1, 1..=10);
    // As on a full volume: the notes get through, but the last message doesn't.
    writer.add(id(1, 11), record("t", 11), now().at);
    writer.write_notes();
    writer.store.as_mut().unwrap().sync().unwrap();
    let (writer, messages) = open(&disk.copy());
    assert_eq!((messages.len(), writer.held()[0].upto), (10, 10));
}

#[test]
fn messages_stay_if_removing_some_brings_no_room() {
    let (mut writer, _) = open(&disk());
    (0..100).for_each(|part| add(&mut writer, 1, part * 100 + 1..=part * 100 + 100));
    let before = writer.log().bytes();
    for _ in 0..100 {
        writer.make_room();
        finish(|| writer.compact().unwrap());
    }
    let after = writer.log().bytes();
    assert!((before / 2..before).contains(&after), "{after} of {before} bytes");
    add(&mut writer, 2, [1]);
    assert!(!writer.make_room().evicted.is_empty(), "now it helps again");
}

#[test]
fn a_node_starts_on_a_full_volume_although_a_message_becomes_visible() {
    let disk = disk();
    let (mut writer, _) = open(&disk);
    writer.add(id(1, 2), Record::new("t", TIME_MS, &[7; 50_000]), now().at);
    writer.store_hidden();
    writer.add(id(1, 1), record("t", 1), now().at);
    // The second message doesn't become visible before the crash.
    writer.staged.truncate(2);
    writer.commit().unwrap();
    let disk = disk.copy();
    disk.fill();

    let (mut writer, _) = open(&disk);
    assert_eq!(writer.staged.len(), 1);
    writer.commit_notes().unwrap();
    assert_eq!(writer.staged.len(), 1, "there is no room for it");
    disk.state().room = usize::MAX;
    writer.commit().unwrap();
    assert!(writer.staged.is_empty());
}

#[test]
#[ignore = "a long race between threads, which .ci/slow runs"]
fn slow_a_notice_of_missing_messages_hides_no_others() {
    let mut writer = Writer::in_memory(Retentions::default(), 1, now());
    let log = writer.log().clone();
    let reader = thread::spawn(move || {
        let (mut after, mut count) = (0, 0);
        loop {
            let messages = match log.look("t", Position(after)) {
                Look::Closed => return count,
                Look::Nothing(_) => {
                    thread::yield_now();
                    continue;
                }
                Look::Removed(offset) => {
                    after = offset.0;
                    continue;
                }
                Look::Found(found) => found,
            };
            count += messages.len();
            after = messages.last().unwrap().0.0;
        }
    });
    for sequence in 1..=20_000 {
        writer.add(id(1, sequence), record("t", sequence), now().at);
        let (origin, beyond) = (NodeId(2), vec![]);
        writer.missed(
            missed(StreamDigest { origin, incarnation: 1, upto: sequence, beyond }),
            Outlook::Never,
        );
        writer.commit().unwrap();
    }
    drop(writer);
    assert_eq!(reader.join().unwrap(), 20_000);
}

/// A client that saves its position, and what it has seen.
#[derive(Default)]
struct Client {
    after: u64,
    /// The last message of each publisher, and whether the client has learned since that messages may
    /// be missing.
    last: [(u64, bool); 3],
}

impl Client {
    fn read(&mut self, log: &Log, expired: &BTreeSet<(u64, u64)>, removes: bool) {
        assert!(self.after <= log.end().1.0, "the node doesn't know the position");
        let mut guard = Guard::default();
        loop {
            guard.step();
            match next(log, "t", self.after) {
                Some(Next::Repairing(_) | Next::Damaged(_)) => panic!("nothing is damaged"),
                None => return,
                Some(Next::Removed(offset)) => {
                    assert!(offset > Position(self.after));
                    self.after = offset.0;
                    self.last.iter_mut().for_each(|last| last.1 = removes);
                }
                Some(Next::Messages(messages)) => {
                    for (position, Stored { id, .. }) in messages {
                        self.after = position.0;
                        let (last, may_lack) = &mut self.last[id.origin.0 as usize];
                        assert!(id.sequence > *last, "{id:?} comes after {last}");
                        let skipped = (*last + 1..id.sequence).filter(|sequence| {
                            sequence % 3 > 0 && !expired.contains(&(id.origin.0, *sequence))
                        });
                        assert!(*may_lack || skipped.count() == 0, "{id:?} comes after {last}");
                        (*last, *may_lack) = (id.sequence, false);
                    }
                }
            }
        }
    }
}

#[test]
#[ignore = ".ci/slow runs it"]
fn long_run_a_client_misses_nothing_whatever_happens() {
    (0..100).for_each(try_everything);
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_a_client_misses_nothing_in_the_first_seeds() {
    (0..20).for_each(try_everything);
}

/// A client reads a topic while the node gets messages, restarts, and crashes.
fn try_everything(seed: u64) {
    const COUNT: u64 = 100;
    println!("seed {seed}");
    let (mut disk, removes) = (disk(), seed % 2 == 1);
    let mut random = Random(seed);
    let retention = Retention { count: 0, ..Retention::default() };
    let topics = BTreeMap::from([("x".to_owned(), retention)]);
    let retentions = Retentions { topics, ..Retentions::default() };
    let open = |disk: &Faulty| open_with(disk, retentions.clone()).0;
    let (mut writer, mut client) = (open(&disk), Client::default());
    // The messages that peers still have to send, and those that have expired there.
    let all = (0..3).flat_map(|origin| (1..=COUNT).map(move |sequence| (origin, sequence)));
    let (mut rest, mut expired) = (all.clone().collect::<BTreeSet<_>>(), BTreeSet::new());
    while !rest.is_empty() {
        match random.below(24) {
            0..=15 => {
                let origin = u64::from(random.below(3));
                let of_origin = rest.range((origin, 0)..(origin + 1, 0));
                let Some(&next) = of_origin.take(1 + random.below(5) as usize).last() else {
                    continue;
                };
                rest.remove(&next);
                let (id, topic) = (id(next.0, next.1), if next.1 % 3 == 0 { "x" } else { "t" });
                if expired.contains(&next) || random.chance(20) {
                    expired.insert(next);
                    let RumorId { origin, incarnation, sequence } = id;
                    let beyond = vec![(sequence, sequence)];
                    writer.missed(
                        missed(StreamDigest { origin, incarnation, upto: 0, beyond }),
                        Outlook::Never,
                    );
                } else {
                    let payload = vec![7; random.below(4000) as usize];
                    writer.add(id, Record::new(topic, TIME_MS, &payload), now().at);
                }
            }
            16..=18 => {
                writer.commit().unwrap();
                client.read(writer.log(), &expired, removes);
            }
            19 => writer.store_hidden(),
            20 | 21 => {
                writer.tick(now());
                if removes {
                    writer.shrink(Scale::Records, u64::from(random.below(400_000)));
                }
                while random.below(5) > 0 && writer.compact().unwrap() {}
            }
            22 => {
                drop(writer);
                writer = open(&disk);
            }
            _ => {
                if random.chance(2) {
                    // Only a part of the last write gets to the disk before a crash.
                    writer.staged.truncate(random.below(writer.staged.len() as u32 + 1) as usize);
                    // The note about messages that are given up would only follow the whole write.
                    writer.has_given_up = false;
                    writer.commit().unwrap();
                    disk = disk.copy();
                } else {
                    // The power is lost at any step.
                    disk.state().steps_left = 1 + random.below(20);
                    finish(|| {
                        writer.commit().is_ok() && writer.compact().is_ok_and(|goes_on| goes_on)
                    });
                    disk.stop();
                    drop(writer);
                    disk.lose_power();
                }
                writer = open(&disk);
                assert_eq!(writer.damage(), [""; 0]);
                let held = writer.held();
                let is_held = |&(origin, sequence): &(u64, u64)| {
                    held.iter().filter(|held| held.origin.0 == origin).any(|held| {
                        let mut ranges = held.beyond.iter();
                        sequence <= held.upto
                            || ranges.any(|range| (range.0..=range.1).contains(&sequence))
                    })
                };
                rest = all.clone().filter(|message| !is_held(message)).collect();
            }
        }
    }
    writer.commit().unwrap();
    client.read(writer.log(), &expired, removes);
    for (origin, (last, may_lack)) in (0..).zip(client.last) {
        let lacks = (last + 1..=COUNT)
            .any(|sequence| sequence % 3 > 0 && !expired.contains(&(origin, sequence)));
        assert!(may_lack || !lacks, "seed {seed}: nothing after {last} of {origin}");
    }
}

#[test]
fn notes_outlast_the_only_file_that_has_them() {
    let disk = disk();
    open(&disk).0.set_number("answer", 42);
    let mut store = Store::open(Box::new(disk.clone()), 1, FILE_BYTES, &mut |_, _, _| ()).unwrap();
    store
        .compact(store.surplus(false).unwrap(), &mut |_, _, _| true.into(), &mut |_, _| ())
        .unwrap();
    assert_eq!(open(&disk.copy()).0.number("answer").unwrap(), Some(42));
}

#[test]
fn the_index_of_expired_messages_counts_as_waste() {
    let topics = [("x".to_owned(), Retention { count: 0, ..Retention::default() })].into();
    let disk = disk();
    let (mut writer, _) = open_with(&disk, Retentions { topics, ..Retentions::default() });
    for sequence in 1..=40_000 {
        let (topic, payload) =
            if sequence % 80 == 0 { ("t", &[7; 10_000][..]) } else { ("x", &[][..]) };
        writer.add(id(1, sequence), Record::new(topic, TIME_MS, payload), now().at);
    }
    writer.commit().unwrap();
    writer.tick(now());
    assert!((0..1_000).any(|_| !writer.compact().unwrap()));
    assert!(disk.used() < 500 * 15_230 + 5 * FILE_BYTES as usize, "{}", disk.used());
}

#[test]
fn a_dropped_stream_leaves_no_gap_before_one_that_follows_it() {
    let (mut writer, _) = open(&disk());
    let (first, second) = ((NodeId(1), 7), (NodeId(1), 8));
    let previous = Some(crate::format::record::Previous { incarnation: 7, sequence: 1 });
    let source = Source { stream: second, name: "a".into(), clock_ms: None, previous };
    writer.log().sources().learn(source, now().at);
    writer.add(id(1, 1), record("a", 1), now().at);
    writer.add(RumorId { incarnation: 8, ..id(1, 1) }, record("a", 2), now().at);
    writer.commit().unwrap();

    writer.carry_out(Task::Drop(first), now().at);
    writer.note_gaps();
    assert_eq!(writer.log().lock().losses.gaps.all(), []);

    writer.log().sources().remove(second);
    writer.carry_out(Task::Drop(first), now().at);
    assert_eq!(writer.held().len(), 1, "it goes when no stream follows it");
}
