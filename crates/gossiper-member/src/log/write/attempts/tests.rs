//! Idempotency keys outlive their messages.

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_core::{NodeId, RumorId};

use crate::format::attempts::{Aged, LISTED_MAX};
use crate::format::meaning::{Attempt, Digest, Draft, HOUR_MS, MEANINGS, REMOVED_MAX};
use crate::format::record::Record;
use crate::log::write::Writer;
use crate::log::write::tests::{FILE_BYTES, disk, now};
use crate::model::guard::{Guard, finish};
use crate::model::numbers::Version;
use crate::model::ranges::{Ranges, stream_of};
use crate::model::retention::{Retention, Retentions};
use crate::model::time::Now;
use crate::store::Disk as _;
use crate::store::faulty::Faulty;

/// So many messages fill several segments.
const MANY: u64 = 400;

fn after(ms: i64) -> Now {
    let time = Duration::from_millis(ms as u64);
    Now { at: now().at + time, time: now().time + time }
}

fn keeps_ten(total: Option<u64>) -> Retentions {
    Retentions {
        default: Retention { count: 10, ..Retention::default() },
        total,
        ..Retentions::default()
    }
}

fn open(disk: &Faulty, now: Now) -> Writer {
    Writer::open(Box::new(disk.clone()), FILE_BYTES, keeps_ten(None), 1, now).unwrap()
}

fn id(origin: u64, sequence: u64) -> RumorId {
    RumorId { origin: NodeId(origin), incarnation: 7, sequence }
}

/// Even numbers are messages, and odd ones are changes of a key.
fn write(number: u64) -> Draft {
    match number % 2 {
        0 => Draft::request(&number.to_string(), b""),
        _ => Draft::value_once("t", "k", None, &number.to_string(), b""),
    }
}

fn add(writer: &mut Writer, id: RumorId, draft: &Draft, now: Now) {
    let record = Record::new("t", now.wall().0 as u64, &[7; 1_000]);
    writer.add(id, record.with_fields(MEANINGS, &draft.clone().at(Version(0)).encode()), now.at);
    writer.commit().unwrap();
}

fn add_many(writer: &mut Writer) {
    (1..=MANY).for_each(|number| add(writer, id(1, number), &write(number), now()));
    writer.tick(now());
}

fn first(writer: &Writer, number: u64) -> Option<RumorId> {
    writer.log().first_attempt("t", &write(number)).map(|(id, _)| id)
}

fn remembered(writer: &Writer) -> u64 {
    (1..=MANY).filter(|&number| first(writer, number) == Some(id(1, number))).count() as u64
}

fn visible(writer: &Writer) -> usize {
    writer.log().next_topic(None, now().at).map_or(0, |topic| topic.messages)
}

#[test]
fn keys_stay_for_an_hour_after_their_segments_are_deleted() {
    let disk = disk();
    let mut writer = open(&disk, now());
    add_many(&mut writer);
    for ms in [0, HOUR_MS / 2, HOUR_MS] {
        finish(|| writer.compact().unwrap());
        assert!(writer.log().bytes() < 12_000 && writer.log().restored().count() < MANY as usize);
        // The copy is the disk after `kill -9`.
        assert_eq!(remembered(&open(&disk.copy(), after(ms))), MANY);
        drop(writer);
        writer = open(&disk, after(ms));
        assert_eq!((remembered(&writer), writer.log().attempts_usage().count), (MANY, MANY));
    }
    writer.tick(after(HOUR_MS + 62_000));
    assert_eq!(writer.log().attempts_usage().count, 0);
    assert_eq!(remembered(&writer), 5, "the retained messages keep their keys");
    drop(writer);
    assert_eq!(open(&disk, after(HOUR_MS + 62_000)).log().attempts_usage().count, 0);
}

#[test]
fn keys_are_stored_in_steps_and_a_crash_after_any_step_loses_none() {
    let disk = disk();
    let mut writer = open(&disk, now());
    add_many(&mut writer);
    let stored = |writer: &Writer| {
        let attempts = &writer.log().lock().attempts;
        disk.list().unwrap().iter().map(|&(file, _)| attempts.stored_in(file).len()).sum::<usize>()
    };
    let mut before = 0;
    let mut guard = Guard::default();
    while writer.compact().unwrap() {
        guard.step();
        assert!(stored(&writer) <= before + 4);
        before = stored(&writer);
        assert_eq!(remembered(&open(&disk.copy(), now())), MANY);
    }
    assert_eq!(before, MANY as usize / 8);
}

#[test]
fn a_duplicate_stays_hidden_after_the_first_message_is_gone() {
    let disk = disk();
    let mut writer = open(&disk, now());
    add_many(&mut writer);
    finish(|| writer.compact().unwrap());
    let before = visible(&writer);
    add(&mut writer, id(2, 1), &write(2), now());
    assert_eq!((visible(&writer), first(&writer, 2)), (before, Some(id(1, 2))));
    add(&mut writer, id(2, 2), &Draft::request("2", b"another payload"), now());
    assert_eq!((visible(&writer), first(&writer, 2)), (before + 1, Some(id(1, 2))));
    writer.tick(now());
    let before = visible(&writer);
    drop(writer);
    assert_eq!(visible(&open(&disk, now())), before);
}

#[test]
fn a_removal_of_the_topic_frees_the_keys_of_messages_but_not_of_changes() {
    let disk = disk();
    let mut writer = open(&disk, now());
    add_many(&mut writer);
    add(
        &mut writer,
        id(2, 1),
        &Draft::Clear { upto: vec![id(1, MANY)], version: Version(1) },
        now(),
    );
    add(&mut writer, id(2, 2), &write(2), now());
    for _ in 0..2 {
        assert_eq!([1, 2, 4].map(|it| first(&writer, it)), [Some(id(1, 1)), Some(id(2, 2)), None]);
        assert_eq!(visible(&writer), 1);
        finish(|| writer.compact().unwrap());
        drop(writer);
        writer = open(&disk, now());
    }
}

#[test]
fn a_request_that_is_repeated_after_a_removal_is_shown_in_any_order_and_after_a_restart() {
    let removal = Draft::Clear { upto: vec![id(1, 1)], version: Version(1) };
    let [first, removal, again] = [(id(1, 1), write(2)), (id(2, 1), removal), (id(3, 1), write(2))];
    for order in
        [[&first, &removal, &again], [&first, &again, &removal], [&again, &first, &removal]]
    {
        let disk = disk();
        let mut writer = open(&disk, now());
        order.iter().for_each(|(id, draft)| add(&mut writer, *id, draft, now()));
        for writer in [&open(&disk.copy(), now()), &writer] {
            assert_eq!((visible(writer), self::first(writer, 2)), (1, Some(again.0)));
        }
    }
}

#[test]
fn keys_from_a_peer_keep_their_age_and_survive_a_crash() {
    let mut peer = Writer::in_memory(keeps_ten(None), 1, now());
    add_many(&mut peer);
    let (disk, half) = (disk(), after(HOUR_MS / 2));
    let mut writer = open(&disk, half);
    peer.tick(half);
    let wanted = BTreeMap::from([(stream_of(id(1, 1)), Ranges(vec![(1, 10), (101, 200)]))]);
    let (keys, next) = peer.log().attempts_of(&wanted, &wanted.keys().copied().collect(), 0);
    assert_eq!((keys.len(), next), (110, None));
    writer.log().learn_attempts(&keys);
    writer.commit().unwrap();
    assert_eq!(remembered(&open(&disk.copy(), after(HOUR_MS))), 110);
    assert_eq!(remembered(&open(&disk.copy(), after(HOUR_MS + 62_000))), 0);
    // Another peer still has a message.
    add(&mut writer, id(1, 1), &write(1), now());
    add(&mut writer, id(1, 2), &write(2), now());
    assert_eq!(visible(&writer), 2);
}

#[test]
fn the_total_limit_takes_the_oldest_keys_and_counts_them() {
    let mut writer = Writer::in_memory(keeps_ten(Some(4 * 200 * super::KEY_BYTES)), 1, now());
    add_many(&mut writer);
    let usage = writer.log().attempts_usage();
    assert_eq!((usage.count, usage.evicted), (200, MANY - 200));
    assert_eq!((first(&writer, 200), first(&writer, 201)), (None, Some(id(1, 201))));
}

#[test]
fn a_key_keeps_its_age_whatever_a_peer_says_later() {
    let attempt = write(1).attempt("t").unwrap();
    for (first_s, later_s) in [(0, 3_000), (3_000, 0)] {
        let mut writer = Writer::in_memory(keeps_ten(None), 1, after(HOUR_MS));
        for age_s in [first_s, later_s] {
            writer.log().learn_attempts(&[Aged { attempt, id: id(1, 1), age_s }]);
        }
        writer.tick(after(HOUR_MS * 3 / 2));
        assert_eq!(first(&writer, 1).is_some(), first_s == 0);
    }
}

/// The retry must be shown even at a node that gets it before the removal.
#[test]
fn a_request_names_its_removed_twin_among_any_number_of_publishers() {
    let publishers = REMOVED_MAX as u64 + 5;
    let mut writer = Writer::in_memory(keeps_ten(None), 1, now());
    (1..=publishers)
        .rev()
        .for_each(|origin| add(&mut writer, id(origin, 1), &write(2 * origin), now()));
    writer.tick(now());
    let upto = (1..=publishers).map(|origin| id(origin, 1)).collect();
    let removal = Draft::Clear { upto, version: Version(1) };
    add(&mut writer, id(0, 1), &removal, now());
    // The last publishers are named only if the log still knows that they have used the key.
    for origin in 1..=publishers {
        let mut retry = write(2 * origin);
        writer.log().name_removed("t", &mut retry);
        let Draft::Request { removed, .. } = retry else { unreachable!() };
        assert!(removed.len() <= REMOVED_MAX);
        assert!(removed.contains(&id(origin, 1)), "publisher {origin}");
    }
}

#[test]
fn a_peer_gets_each_key_that_it_asks_for_once_in_pages_of_limited_size() {
    let (writer, count) = (Writer::in_memory(keeps_ten(None), 1, now()), LISTED_MAX as u64 + 100);
    let aged = |number: u64| {
        let attempt = Attempt { key: Digest(u128::from(number).to_le_bytes()), hash: number };
        Aged { attempt, id: id(number % 3, number), age_s: 5 }
    };
    writer.log().learn_attempts(&Vec::from_iter((1..=count).map(aged)));
    // The peer asks for a part of one stream, has all of another one, and can't know of the third.
    let wanted = BTreeMap::from([(stream_of(id(0, 1)), Ranges(vec![(30, count - 30)]))]);
    let listed = [0, 1].map(|origin| stream_of(id(origin, 1))).into();
    let (mut all, mut cursor, mut guard) = (Vec::new(), Some(0), Guard::default());
    while let Some((keys, next)) = cursor.map(|it| writer.log().attempts_of(&wanted, &listed, it)) {
        guard.step();
        assert!(keys.len() <= LISTED_MAX);
        all.extend(keys);
        cursor = next;
    }
    all.sort_by_key(|key| key.id.sequence);
    let is_wanted =
        |number: &u64| [(30..=count - 30).contains(number), false, true][*number as usize % 3];
    assert!(all.into_iter().eq((1..=count).filter(is_wanted).map(aged)));
}
