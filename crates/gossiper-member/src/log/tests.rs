//! Bookmarks and values, on logs that get the same messages in different orders.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;

use gossiper_core::{NodeId, RumorId};

use super::*;
use crate::format::bookmark::Bookmark;
use crate::format::meaning::{Draft, HOUR_MS, MEANINGS, Meaning, YEAR_MS};
use crate::format::record::Record;
use crate::format::source::Source;
use crate::log::write::Writer;
use crate::log::write::tests::{FILE_BYTES, TIME_MS, disk, now};
use crate::model::guard::{Guard, finish};
use crate::model::numbers::Version;
use crate::model::random::Random;
use crate::model::ranges::stream_of;
use crate::model::retention::Retention;
use crate::model::retention::Retentions;
use crate::model::seeds::for_seeds;
use crate::model::selection::Selection;
use crate::model::time::Now;
use crate::store::faulty::Faulty;

mod model;
mod property;

fn after(ms: i64) -> Now {
    let time = Duration::from_millis(ms as u64);
    Now { at: now().at + time, time: now().time + time }
}

fn open(disk: &Faulty, count: usize, seed: u64, now: Now) -> Writer {
    let default = Retention { count, ..Retention::default() };
    let retentions = Retentions { default, ..Retentions::default() };
    Writer::open(Box::new(disk.clone()), FILE_BYTES, retentions, seed, now).unwrap()
}

fn id(origin: u64, sequence: u64) -> RumorId {
    RumorId { origin: NodeId(origin), incarnation: 7, sequence }
}

fn add(writer: &mut Writer, ids: impl IntoIterator<Item = RumorId>) {
    for id in ids {
        writer.add(
            id,
            Record::new(["t.a", "t.b"][id.sequence as usize % 2], TIME_MS, b""),
            now().at,
        );
    }
    writer.commit().unwrap();
}

/// Returns up to `max` messages after a bookmark, the number of notices, and the next bookmark.
fn read(writer: &Writer, from: Option<&Bookmark>, max: usize) -> (Vec<RumorId>, usize, Bookmark) {
    let begin = from.map_or(Begin::Start, |it| Begin::After(it.to_string().parse().unwrap()));
    let mut cursor =
        Cursor::new(writer.log().clone(), Selection::parse(&["t.*".into()]).unwrap(), begin);
    let (mut ids, mut notices) = (Vec::new(), 0);
    let mut guard = Guard::default();
    while ids.len() < max {
        guard.step();
        match cursor.step() {
            Step::Yield(Yield::Message(_, stored)) => ids.push(stored.id),
            Step::Yield(Yield::Live) => {}
            Step::Yield(_) => notices += 1,
            Step::Load(found) => cursor.loaded(writer.log().load_all(found).unwrap()),
            Step::Wait(_) | Step::Closed => break,
        }
        if ids.len() == 100 {
            cursor.bookmark();
        }
    }
    (ids, notices, cursor.bookmark())
}

#[test]
fn after_a_restart_only_those_who_missed_an_expired_message_get_a_notice() {
    let (folder, mut other) = (disk(), open(&disk(), usize::MAX, 2, now()));
    let mut writer = open(&folder, 1, 1, now());
    let many = || (1..=3_000).map(|sequence| id(2, sequence));
    add(&mut writer, many().take(1).chain([id(1, 1)]).chain(many().skip(1)));
    writer.tick(now());
    finish(|| writer.compact().unwrap());
    drop(writer);
    let writer = open(&folder, 1, 3, now());

    add(&mut other, many().chain([id(1, 1)]));
    let notices = |count| read(&writer, Some(&read(&other, None, count).2), usize::MAX).1;
    assert_eq!((notices(3_000), notices(3_001)), (1, 0));
}

#[test]
fn a_client_that_changes_nodes_all_the_time_gets_each_message_once() {
    for_seeds(0..10, |seed| {
        let (mut random, origins) = (Random(seed), [1, 3, 34][seed as usize % 3]);
        let each = 3_400 / origins;
        let logs = [1, 2, 3].map(|number| {
            let (mut writer, mut next) =
                (open(&disk(), 10_000, number, now()), vec![1..=each; origins as usize]);
            while next.iter().any(|rest| !rest.is_empty()) {
                let (origin, burst) = (random.below(origins as u32), 1 << random.below(9));
                add(
                    &mut writer,
                    next[origin as usize].by_ref().take(burst).map(|it| id(origin.into(), it)),
                );
            }
            writer
        });
        let (mut last, mut bookmark) = (vec![0; origins as usize], None);
        while last.iter().any(|&last| last < each) {
            let (log, max) = (&logs[random.below(3) as usize], 1 + random.below(300) as usize);
            let (ids, notices, next) = read(log, bookmark.as_ref(), max);
            assert!(notices == 0 && !ids.is_empty(), "seed {seed}");
            for id in ids {
                assert_eq!(
                    mem::replace(&mut last[id.origin.0 as usize], id.sequence) + 1,
                    id.sequence
                );
            }
            bookmark = Some(next);
        }
    });
}

#[test]
fn a_bookmark_covers_more_publishers_than_it_can_name() {
    let [mut a, mut b] = [1, 2].map(|seed| open(&disk(), 10_000, seed, now()));
    let both = |origin| [id(origin, 1), id(origin, 2)];
    add(&mut a, (0..1_000).flat_map(both));
    add(&mut b, (0..1_000).rev().flat_map(both).chain([id(5, 3), id(1_000, 1)]));
    assert_eq!(read(&b, Some(&read(&a, None, 2_000).2), 5_000).0, [id(5, 3), id(1_000, 1)]);
    // Halfway, the two logs have nothing in common. Messages come again, but none is missing.
    let (first, _, bookmark) = read(&a, None, 1_000);
    assert_eq!(
        BTreeSet::from_iter([first, read(&b, Some(&bookmark), 5_000).0].concat()).len(),
        2_002
    );
}

#[test]
fn another_node_delivers_what_the_first_one_has_given_up() {
    let first = disk();
    let (mut a, mut b) = (open(&first, 10, 1, now()), open(&disk(), 10, 2, now()));
    add(&mut a, [id(1, 1), id(1, 3)]);
    add(&mut b, [id(1, 1), id(1, 2), id(1, 3)]);
    for late in [None, Some(id(1, 2)), None] {
        a.tick(after(60_000));
        add(&mut a, late);
        assert_eq!(read(&b, Some(&read(&a, None, 2).2), 9).0, [id(1, 2), id(1, 3)]);
        drop(a);
        a = open(&first, 10, 1, now());
    }
    assert_eq!(read(&b, Some(&read(&a, None, 3).2), 9).0, []);
}

#[test]
fn another_node_reports_expired_messages_only_if_the_client_lacks_them() {
    let (mut a, mut b) = (open(&disk(), 100, 1, now()), open(&disk(), 5, 2, now()));
    [&mut a, &mut b].into_iter().for_each(|writer| add(writer, (1..=30).map(|it| id(1, it))));
    b.tick(now());
    for (done, rest, notices) in [(19, 10, 1), (20, 10, 0), (25, 5, 0), (30, 0, 0)] {
        let found = read(&b, Some(&read(&a, None, done).2), 100);
        assert_eq!((found.0.len(), found.1), (rest, notices), "after {done}");
    }
}

fn change(writer: &mut Writer, id: RumorId, meaning: &Meaning) {
    let record = Record::new("t", TIME_MS, &[7; 2_000]).with_fields(MEANINGS, &meaning.encode());
    writer.add(id, record, now().at);
    writer.commit().unwrap();
}

fn value(key: u32, version: u64, lifetime_ms: Option<u64>) -> Meaning {
    let guards_ms = if lifetime_ms == Some(0) { YEAR_MS as u64 } else { 0 };
    Meaning::Value {
        key: key.to_string().into(),
        version: Version(version),
        lifetime_ms,
        guards_ms,
        extras: Default::default(),
    }
}

fn get(writer: &Writer, key: u32, now: Now) -> Option<RumorId> {
    let (_, found) = writer.log().value("t", &key.to_string(), now.at)?;
    Some(writer.log().load(found).unwrap().unwrap().id)
}

#[test]
fn the_newest_value_wins_whatever_the_order_and_outlasts_restarts_and_years() {
    for_seeds(0..20, |seed| {
        let (mut random, mut disk) = (Random(seed), disk());
        let (mut writer, mut model, mut cleared) = (open(&disk, 3, 1, now()), BTreeMap::new(), 0);
        for origin in 0..300 {
            let (key, version) = (random.below(40), 1 + origin + u64::from(random.below(100)));
            let lifetime_ms = [None, None, Some(0), Some(5_000)][random.below(4) as usize];
            if random.chance(100) {
                cleared = version.max(cleared);
                change(
                    &mut writer,
                    id(origin, 1),
                    &Meaning::Clear { upto: Vec::new(), version: Version(version) },
                );
            } else {
                change(&mut writer, id(origin, 1), &value(key, version, lifetime_ms));
                let newest = model.entry(key).or_insert((0, 0, None));
                *newest = (version, origin, lifetime_ms).max(*newest);
            }
            writer.tick(now());
            while random.chance(2) && writer.compact().unwrap() {}
            if random.chance(30) {
                disk = disk.copy();
                writer = open(&disk, 3, 1, now());
            }
        }
        for ms in [0, 6_000, 2 * HOUR_MS, 2 * YEAR_MS, 3 * YEAR_MS, 4 * YEAR_MS] {
            writer.tick(after(ms));
            finish(|| writer.compact().unwrap());
            drop(writer);
            writer = open(&disk, 3, 1, after(ms));
            for (&key, &(version, origin, lifetime_ms)) in &model {
                let is_alive = version > cleared && lifetime_ms.is_none_or(|it| it > ms as u64);
                assert_eq!(
                    get(&writer, key, after(ms)),
                    is_alive.then_some(id(origin, 1)),
                    "seed {seed}"
                );
            }
        }
    });
}

#[test]
fn a_removal_that_other_nodes_may_forget_has_no_rank_although_this_node_keeps_it() {
    let (mut writer, version) = (open(&disk(), 3, 1, now()), now().wall().0 as u64);
    change(&mut writer, id(1, 1), &value(0, version - 1, None));
    change(&mut writer, id(1, 2), &value(0, version, Some(0)));
    for (ms, has_rank) in [(YEAR_MS - HOUR_MS, true), (YEAR_MS - 1, false), (2 * YEAR_MS, false)] {
        writer.tick(after(ms));
        let rank = has_rank.then_some((Version(version), id(1, 2)));
        assert_eq!(writer.log().tombstones("t", "", "", 9), [("0".into(), rank)], "{ms}");
    }
}

#[test]
fn idempotency_keys_and_ended_values_stay_for_an_hour_beyond_the_retention() {
    let disk = disk();
    let mut writer = open(&disk, 0, 1, now());
    change(&mut writer, id(1, 1), &Meaning::request("r", b""));
    change(&mut writer, id(1, 2), &value(1, 1, Some(1_000)));
    for (ms, stay) in [(0, true), (HOUR_MS, true), (HOUR_MS + 62_000, false)] {
        drop(writer);
        writer = open(&disk, 0, 1, after(ms));
        assert_eq!(writer.log().first_attempt("t", &Draft::request("r", b"")).is_some(), stay);
        assert_eq!(writer.log().restored().count(), usize::from(stay));
    }
    // Now the request is a new message, although a start still finds the old one.
    let (later, fields) = (after(2 * HOUR_MS), Meaning::request("r", b"").encode());
    writer.add(
        id(1, 3),
        Record::new("t", later.wall().0 as u64, b"").with_fields(MEANINGS, &fields),
        later.at,
    );
    drop(writer);
    assert_eq!(
        open(&disk, 1, 1, later).log().first_attempt("t", &Draft::request("r", b"")).unwrap().0,
        id(1, 3)
    );
}

#[test]
fn the_total_limit_never_removes_the_newest_value_of_a_key() {
    let mut writer =
        Writer::in_memory(Retentions { total: Some(1), ..Retentions::default() }, 1, now());
    (1..=3).for_each(|version| change(&mut writer, id(1, version), &value(1, version, None)));
    assert_eq!(writer.tick(now()).beyond_total, [0, 1]);
    assert_eq!(get(&writer, 1, now()), Some(id(1, 3)));
}

#[test]
fn a_slow_subscriber_learns_of_a_removal_that_is_gone_with_its_topic() {
    let mut writer = open(&disk(), 10, 1, now());
    change(&mut writer, id(1, 1), &value(1, 1, None));
    let mut cursor = Cursor::new(writer.log().clone(), Selection::Topic("t".into()), Begin::Latest);
    change(&mut writer, id(1, 2), &value(1, 2, Some(0)));
    let clear = writer.log().clearing("t", now().wall()).remove(0);
    change(&mut writer, id(1, 3), &clear.at(Version(TIME_MS)));
    writer.tick(now());
    assert!(matches!(cursor.clone().step(), Step::Yield(Yield::Ended { .. })));
    let mut other = Cursor::new(writer.log().clone(), Selection::Topic("u".into()), Begin::Latest);
    writer.tick(after(1_000));
    change(&mut writer, id(1, 4), &value(1, 9, Some(1)));
    [1, 2].into_iter().for_each(|hours| _ = writer.tick(after(hours * HOUR_MS)));
    assert!(matches!(cursor.step(), Step::Yield(Yield::Restarted)));
    assert!(matches!(other.step(), Step::Yield(Yield::Live)));
}

#[test]
fn a_full_topic_keeps_the_last_message_of_a_publisher_whose_clock_seems_to_go_back() {
    let mut writer = open(&disk(), 1, 1, now());
    let (stream, clock_ms) = (stream_of(id(1, 1)), Some(TIME_MS as i64));
    writer
        .log()
        .sources()
        .learn(Source { stream, name: "a".into(), clock_ms, previous: None }, now().at);
    for sequence in [1, 2] {
        writer.add(id(1, sequence), Record::new("t.a", TIME_MS - sequence * 60_000, b""), now().at);
    }
    writer.commit().unwrap();
    assert_eq!(writer.tick(now()).expired, [0]);
}

#[test]
fn a_watcher_that_is_always_behind_learns_that_a_ttl_has_ended() {
    let mut writer = open(&disk(), 1_000, 1, now());
    let log = writer.log().clone();
    let mut cursor = Cursor::new(log.clone(), Selection::Topic("t".into()), Begin::Latest);
    assert!(matches!(cursor.step(), Step::Yield(Yield::Live)));
    let mut guard = Guard::default();
    let mut next = || loop {
        guard.step();
        match cursor.step() {
            Step::Yield(next) => return next,
            Step::Load(found) => cursor.loaded(log.load_all(found).unwrap()),
            other => panic!("{other:?}"),
        }
    };
    (1..=10).for_each(|version| change(&mut writer, id(1, version), &value(2, version, None)));
    change(&mut writer, id(1, 11), &value(1, 1, Some(1_000)));
    writer.tick(after(2_000));
    let ended_at = (12..100).position(|version| {
        change(&mut writer, id(1, version), &value(2, version, None));
        matches!(next(), Yield::Ended { .. })
    });
    assert!(matches!(ended_at, Some(11..=13)), "after its value, and soon: {ended_at:?}");
}

#[test]
fn a_removal_of_a_topic_covers_no_later_write_although_a_version_is_ahead() {
    let mut writer = open(&disk(), 10, 1, now());
    change(&mut writer, id(1, 1), &value(1, TIME_MS - 1, None));
    change(&mut writer, id(1, 2), &value(2, TIME_MS + 60_000, None));
    assert_eq!(writer.log().removals_ahead("t", now().wall()), [Draft::value("2", Some(0))]);
    change(&mut writer, id(1, 3), &value(2, TIME_MS + 60_001, Some(0)));
    let removal = writer.log().clearing("t", now().wall()).remove(0);
    change(&mut writer, id(1, 4), &removal.at(Version(TIME_MS)));
    assert!(writer.log().next_topic(None, now().at).is_none(), "the tombstone doesn't show");
    change(&mut writer, id(3, 1), &value(2, TIME_MS + 59_000, None));
    assert_eq!(get(&writer, 2, now()), None);
    change(&mut writer, id(2, 1), &value(3, TIME_MS + 3_000, None));
    assert_eq!([1, 3].map(|key| get(&writer, key, now())), [None, Some(id(2, 1))]);
}

#[test]
fn a_returning_watcher_gets_each_removed_key_once() {
    let mut writer = open(&disk(), 100, 1, now());
    let lifetime = |key| (key % 3 > 0).then_some(0);
    (1..=9_u32)
        .for_each(|key| change(&mut writer, id(1, key.into()), &value(key, 1, lifetime(key))));
    let mut cursor =
        Cursor::new(writer.log().clone(), Selection::Topic("t".into()), Begin::LatestAgain);
    let mut removed = Vec::new();
    let mut guard = Guard::default();
    while let Step::Yield(next) = cursor.step() {
        guard.step();
        if let Yield::Ended { key, .. } = next {
            removed.push(key.to_string());
        }
    }
    assert_eq!(removed, ["1", "2", "4", "5", "7", "8"]);
}
