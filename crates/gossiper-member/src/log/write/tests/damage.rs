//! Entries that the disk damages. The tests play the node's part, and hand over the copies.

use super::*;
use crate::format::meaning::{MEANINGS, Meaning};
use crate::log::{Begin, Cursor, Damage, Step, Yield};
use crate::model::guard::{Guard, finish};
use crate::model::numbers::Offset;
use crate::model::numbers::Version;
use crate::model::selection::Selection;

fn after(seconds: u64) -> Now {
    let time = Duration::from_secs(seconds);
    Now { at: now().at + time, time: now().time + time }
}

fn value(key: &str, version: u64) -> Record {
    let meaning = Meaning::Value {
        key: key.into(),
        version: Version(version),
        lifetime_ms: None,
        guards_ms: 0,
        extras: Default::default(),
    };
    record("keys", version).with_fields(MEANINGS, &meaning.encode())
}

/// Sets a key twice, and another one, in one batch. The second value has the place 1.
fn set_keys(writer: &mut Writer) {
    for (version, key) in [(1, "k"), (2, "k"), (3, "other")] {
        writer.add(id(2, version), value(key, version), now().at);
    }
    writer.commit().unwrap();
}

/// Flips a bit in the payload of the message at a place of the core.
fn damage(disk: &Faulty, place: usize) {
    let (copy, _) = open(&disk.copy());
    let Some(Found::Disk { location: place, .. }) = copy.log().find(&[place]).remove(0) else {
        panic!()
    };
    disk.damage(place.file, place.start + place.len - 1);
}

fn get(writer: &Writer, key: &str) -> io::Result<Option<(u64, u64)>> {
    let Some((position, found)) = writer.log().value("keys", key, now().at) else {
        return Ok(None);
    };
    Ok(writer.log().load(found)?.map(|stored| (position.0, number(&stored.record))))
}

fn send_copy(writer: &Writer, id: RumorId, copy: Record) {
    writer.log().repair(writer.log().wanted_copies(Offset(0))[&id], copy);
}

/// Everything that a watcher gets now, if no copy comes in time.
fn watch(log: &Log, cursor: &mut Cursor) -> Vec<String> {
    let mut events = Vec::new();
    let mut guard = Guard::default();
    loop {
        guard.step();
        match cursor.step() {
            Step::Yield(Yield::Message(_, it)) => events.push(number(&it.record).to_string()),
            Step::Yield(Yield::Damaged { key, .. }) => events.push(format!("damaged {key}")),
            Step::Yield(other) => events.push(format!("{other:?}")),
            Step::Load(found) => match log.load_all(found).unwrap() {
                Next::Repairing(_) => log.stop_waiting(|_| true),
                next => cursor.loaded(next),
            },
            Step::Wait(_) | Step::Closed => return events,
        }
    }
}

#[test]
fn a_damaged_key_never_looks_absent_or_older_and_its_copy_keeps_the_position() {
    for crashes in [false, true] {
        let mut disk = disk();
        let (mut writer, _) = open(&disk);
        set_keys(&mut writer);
        // These are the last entries of a file that gets no index.
        writer.tick(now());
        writer.commit().unwrap();
        if crashes {
            disk = disk.copy();
        }
        drop(writer);
        damage(&disk, 1);
        for _ in 0..2 {
            let (mut writer, _) = open(&disk);
            assert_eq!(get(&writer, "k").unwrap_err().kind(), io::ErrorKind::InvalidData);
            assert_eq!(get(&writer, "other").unwrap(), Some((3, 3)));
            finish(|| writer.compact().unwrap());
        }

        let (mut writer, _) = open(&disk);
        get(&writer, "k").unwrap_err();
        send_copy(&writer, id(2, 2), record("another message with the same id", 2));
        get(&writer, "k").unwrap_err();
        send_copy(&writer, id(2, 2), value("k", 2));
        assert_eq!(get(&writer, "k").unwrap(), Some((2, 2)));
        writer.commit().unwrap();
        assert_eq!(writer.log().damage(), Damage { open: 0, repaired: 1 });
        let (writer, _) = open(&disk.copy());
        assert_eq!(get(&writer, "k").unwrap(), Some((2, 2)));
        assert_eq!(read_all(writer.log(), "keys", 0), (vec![1, 2, 3], 0));
    }
}

#[test]
fn a_watcher_gets_the_other_keys_and_is_live_only_when_it_has_all() {
    for is_set_again in [false, true] {
        let disk = disk();
        set_keys(&mut open(&disk).0);
        damage(&disk, 1);
        let (mut writer, _) = open(&disk);
        let log = writer.log().clone();
        let mut cursor = Cursor::new(log.clone(), Selection::Topic("keys".into()), Begin::Latest);
        assert_eq!(watch(&log, &mut cursor), ["damaged k", "3"]);
        if is_set_again {
            writer.add(id(2, 4), value("k", 4), now().at);
            writer.commit().unwrap();
            assert_eq!(watch(&log, &mut cursor), ["4", "Live"]);
        } else {
            send_copy(&writer, id(2, 2), value("k", 2));
            assert_eq!(watch(&log, &mut cursor), ["2", "Live"]);
        }
    }
}

#[test]
fn the_scrub_finds_damage_that_nobody_reads_and_comes_back() {
    let disk = disk();
    add_many(&mut open(&disk).0);
    let (mut writer, _) = open(&disk);
    let mut seconds = 0..;
    for place in [1_999, 9] {
        damage(&disk, place);
        let ticks = seconds.by_ref().take(300).position(|second| {
            writer.tick(after(second));
            writer.log().damage().open > 0
        });
        assert!(ticks > Some(10), "it reads slowly, and rests: {ticks:?}");
        let sequence = place as u64 + 1;
        send_copy(&writer, id(1, sequence), record("t", sequence));
        writer.commit().unwrap();
    }
    drop(writer);
    assert_eq!(read_all(open(&disk).0.log(), "t", 0), (Vec::from_iter(1..=2_000), 0));
}

/// Lets time pass, with a tick every ten seconds. Returns when the log first had so many damaged messages.
fn tick_until_damaged(writer: &mut Writer, seconds: Range<u64>, count: u64) -> Option<u64> {
    seconds.step_by(10).find(|&second| {
        writer.tick(after(second));
        writer.log().damage().open == count
    })
}

/// A log whose first pass has found nothing.
fn scrubbed(disk: &Faulty) -> Writer {
    add_many(&mut open(disk).0);
    let (mut writer, _) = open(disk);
    (0..60).for_each(|second| _ = writer.tick(after(second)));
    writer
}

#[test]
fn the_scrub_rests_for_six_hours_after_each_pass_that_has_found_nothing() {
    const HOUR: u64 = 3_600;
    let disk = disk();
    let mut writer = scrubbed(&disk);
    damage(&disk, 9);
    let found = tick_until_damaged(&mut writer, 60..7 * HOUR, 1).unwrap();
    assert!((6 * HOUR..6 * HOUR + 60).contains(&found), "{found}");
    send_copy(&writer, id(1, 10), record("t", 10));
    writer.commit().unwrap();
    // One more pass follows soon, and finds nothing.
    assert_eq!(tick_until_damaged(&mut writer, found..7 * HOUR, 1), None);
    damage(&disk, 19);
    let found = tick_until_damaged(&mut writer, 7 * HOUR..14 * HOUR, 1).unwrap();
    assert!(found > 12 * HOUR, "{found}");
}

#[test]
fn damage_that_a_reader_finds_ends_the_rest_of_the_scrub() {
    let disk = disk();
    let mut writer = scrubbed(&disk);
    damage(&disk, 9);
    damage(&disk, 999);
    let log = writer.log().clone();
    assert!(log.load(log.find(&[9]).pop().flatten().unwrap()).is_err());
    assert!(tick_until_damaged(&mut writer, 60..600, 2).is_some());
}

#[test]
fn a_file_with_the_only_trace_of_a_message_stays_until_there_is_a_copy() {
    let disk = disk();
    let (mut writer, _) = open(&disk);
    let is_rare = |number| number == 10 || number > 500 && number % 10 == 0;
    for number in 1..=4000 {
        let topic = if is_rare(number) { "rare" } else { "t" };
        writer.add(id(1, number), record(topic, number), now().at);
        if number % 100 == 0 {
            writer.commit().unwrap();
        }
    }
    damage(&disk, 9);
    writer.retentions.topics.insert("t".into(), Retention { count: 0, ..Retention::default() });
    writer.expire();
    let has_first_file = || disk.list().unwrap()[0].0 == 1;
    finish(|| writer.compact().unwrap());
    assert!(has_first_file());
    let rare = Vec::from_iter((1..=4000).filter(|number| is_rare(*number)));
    assert_eq!(read_all(writer.log(), "rare", 0), (rare[1..].to_vec(), 1));
    assert_eq!(read_all(writer.log(), "unused", 0), (Vec::new(), 0), "it has lost nothing");

    send_copy(&writer, id(1, 10), record("rare", 10));
    writer.commit().unwrap();
    finish(|| writer.compact().unwrap());
    assert!(!has_first_file());
    drop(writer);
    assert_eq!(read_all(open(&disk).0.log(), "rare", 0), (rare, 0));
}

#[test]
fn compaction_repairs_a_damaged_message_that_is_still_in_memory() {
    let disk = disk();
    let topics = [("t".to_owned(), Retention { count: 0, ..Retention::default() })].into();
    let (mut writer, _) = open_with(&disk, Retentions { topics, ..Retentions::default() });
    writer.add(id(1, 1), record("rare", 1), now().at);
    writer.commit().unwrap();
    damage(&disk, 0);
    // Removed messages leave the memory at once, so they never push it out.
    for number in 2..=4000 {
        let topic = if number > 1000 && number % 200 == 0 { "other" } else { "t" };
        writer.add(id(1, number), record(topic, number), now().at);
        writer.commit().unwrap();
        writer.expire();
    }
    assert!(!writer.log().find(&[0]).remove(0).unwrap().is_on_disk());
    assert!((0..1_000).any(|_| !writer.compact().unwrap()));
    writer.commit().unwrap();
    assert_eq!(writer.log().damage(), Damage { open: 0, repaired: 1 });
    finish(|| writer.compact().unwrap());
    assert_ne!(disk.list().unwrap()[0].0, 1);
    assert_eq!(read_all(open(&disk.copy()).0.log(), "rare", 0), (vec![1], 0));
}

#[test]
fn messages_that_were_held_back_are_repaired_in_their_order() {
    // The gap closes before the start, after it, or after the repair.
    for step in 0..3 {
        let disk = disk();
        let (mut writer, _) = open(&disk);
        writer.add(id(1, 2), record("t", 2), now().at);
        writer.store_hidden();
        add(&mut writer, 1, [3]);
        if step == 0 {
            add(&mut writer, 1, [1]);
        }
        drop(writer);
        damage(&disk, 0);
        let (mut writer, _) = open(&disk);
        writer.tick(now());
        if step == 1 {
            add(&mut writer, 1, [1]);
        }
        send_copy(&writer, id(1, 2), record("t", 2));
        (0..2).for_each(|_| writer.commit().unwrap());
        if step == 2 {
            add(&mut writer, 1, [1]);
        }
        drop(writer);
        assert_eq!(read_all(open(&disk).0.log(), "t", 0), (vec![1, 2, 3], 0), "step {step}");
    }
}
