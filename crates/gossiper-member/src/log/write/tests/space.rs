//! Evictions and refusals under limits and on full volumes.

use super::*;
use crate::format::meaning::{MEANINGS, Meaning};
use crate::model::guard::{Guard, finish};
use crate::model::numbers::Version;
use crate::model::seeds::for_seeds;

fn limited(total: u64) -> Retentions {
    Retentions { total: Some(total), ..Retentions::default() }
}

fn push(writer: &mut Writer, record: Record) {
    writer.add(id(1, writer.log().arrived() as u64 + 1), record, now().at);
}

fn change(topic: &str, key: u64, lifetime_ms: Option<u64>, bytes: usize) -> Record {
    let key = key.to_string().into();
    let meaning = Meaning::Value {
        key,
        version: Version(1),
        lifetime_ms,
        guards_ms: 0,
        extras: Default::default(),
    };
    Record::new(topic, TIME_MS, &vec![7; bytes]).with_fields(MEANINGS, &meaning.encode())
}

/// Stores a message as the worker does. Returns whether it fits.
fn store(writer: &mut Writer, record: Record) -> bool {
    push(writer, record);
    let mut guard = Guard::default();
    while writer.commit().is_err() {
        guard.step();
        writer.tick(now());
        let evicted = writer.make_room().evicted;
        finish(|| writer.compact().unwrap_or(false));
        if evicted.is_empty() {
            return writer.commit().is_ok();
        }
    }
    true
}

#[test]
fn the_total_limit_takes_only_the_oldest_of_many_small_topics() {
    let mut writer = Writer::in_memory(limited(970 * 117), 1, now());
    (0..990).for_each(|number| push(&mut writer, record(&format!("order.{number:04}"), number)));
    writer.commit().unwrap();
    assert_eq!(writer.tick(now()).beyond_total, Vec::from_iter(0..20));
}

#[test]
fn the_total_limit_frees_less_than_one_message_more_than_it_must() {
    for_seeds(0..50, |seed| {
        let mut random = Random(seed);
        let (total, topics) = (u64::from(random.below(100_000)), 1 + random.below(300));
        let mut writer = Writer::in_memory(limited(total), 1, now());
        for _ in 0..5 {
            for number in 0..200 {
                let (topic, bytes) = (random.below(topics).to_string(), random.below(400) as usize);
                let request = Meaning::request(&random.bits().to_string(), &[]).encode();
                let plain = Record::new(&topic, TIME_MS, &vec![7; bytes]);
                let record = match random.below(8) {
                    0 => change(&topic, number % 3, None, bytes),
                    1 => plain.with_fields(MEANINGS, &request),
                    _ => plain,
                };
                push(&mut writer, record);
            }
            writer.commit().unwrap();
            let (before, pinned) = (writer.log().bytes(), writer.log().pinned());
            writer.tick(now());
            let most = before.min(total - pinned.bytes().min(total / 2));
            let kept = writer.log().bytes();
            assert!(kept <= most && most < kept + 450, "seed {seed}: {kept} of {most} bytes");
            assert_eq!(writer.log().pinned(), pinned);
        }
    });
}

#[test]
fn pinned_data_leaves_messages_half_of_the_total_limit() {
    let (mut writer, _) = open_with(&disk(), limited(20_000));
    (0..100).for_each(|number| push(&mut writer, record("t", number)));
    for key in 0..300 {
        push(&mut writer, change("values", key, None, 100));
        push(&mut writer, change("tombstones", key, Some(0), 0));
        let removal = Meaning::Clear { upto: Vec::new(), version: Version(0) }.encode();
        push(
            &mut writer,
            Record::new(&key.to_string(), TIME_MS, &[]).with_fields(MEANINGS, &removal),
        );
    }
    writer.commit().unwrap();
    writer.tick(now());
    assert_eq!(read_all(writer.log(), "t", 0).0.len(), 10_000 / 108);
    let usage = writer.log().usage();
    let pinned = usage.pinned;
    assert!(pinned.values > 30_000 && pinned.tombstones > 6_000 && pinned.removals > 4_000);
    assert_eq!((usage.quota.share, usage.quota.topic_max), (Some(10_000), None));
}

#[test]
fn a_full_volume_keeps_most_small_topics() {
    let files = 10;
    let (mut writer, _) = open(&Faulty::new(1, files * FILE_BYTES as usize));
    let mut most = 0;
    for number in 0..900 {
        assert!(store(&mut writer, Record::new(&number.to_string(), TIME_MS, &[7; 1_000])));
        let kept = writer.log().bytes();
        most = kept.max(most);
        assert!(kept + 2 * u64::from(FILE_BYTES) >= most, "{kept} of {most} bytes");
    }
}

#[test]
fn a_full_volume_keeps_most_messages_although_values_fill_most_of_each_file() {
    let disk = Faulty::new(1, usize::MAX);
    let (mut writer, _) = open(&disk);
    for key in 0..1_000 {
        // The log's own growth fills the volume.
        let used = disk.used();
        if key > 0 {
            disk.state().room = used + FILE_BYTES as usize + 1_000;
        }
        assert!(store(&mut writer, change("values", key, None, 1_400)));
        assert!(store(&mut writer, Record::new("t", TIME_MS, &[7; 600])));
    }
    let before = writer.log().bytes();
    disk.fill();
    for _ in 0..300 {
        assert!(store(&mut writer, Record::new("t", TIME_MS, &[7; 600])));
        assert!(writer.log().bytes() > before * 8 / 10, "{} of {before}", writer.log().bytes());
    }
    assert_eq!(writer.log().key_count("values"), 1_000);
}

#[test]
fn the_topic_that_fills_a_node_with_values_is_refused_before_messages_go() {
    let bytes = 20 * FILE_BYTES;
    let on_disk = open(&Faulty::new(1, bytes as usize)).0;
    for mut writer in [on_disk, Writer::in_memory(limited(bytes.into()), 1, now())] {
        (0..1_000).for_each(|number| assert!(store(&mut writer, record("t", number))));
        assert!(store(&mut writer, change("flags", 0, None, 10)));
        let log = writer.log().clone();
        let mut keys = 0;
        let check = |topic, key, lifetime_ms, bytes| {
            log.check_quota(&change(topic, key, lifetime_ms, bytes))
        };
        let mut guard = Guard::default();
        while check("large", keys, None, 4_000).is_ok() {
            guard.step();
            assert!(store(&mut writer, change("large", keys, None, 4_000)));
            keys += 1;
        }
        writer.tick(now());
        assert!(keys * 4_000 > u64::from(bytes) / 2, "only {keys} keys");
        assert_eq!(read_all(&log, "t", 0).0.len(), 1_000);
        assert_eq!(check("large", 0, Some(60_000), 4_000), Ok(()), "it doesn't grow");
        assert!(check("large", 0, None, 4_001).is_err());
        assert_eq!(check("large", 0, Some(0), 0), Ok(()));
        assert!(check("large", keys, Some(0), 0).is_err(), "only its tombstone would be new");
        assert_eq!(check("flags", 1, None, 4_000), Ok(()));
        assert_eq!(check("new", 1, None, 4_000), Ok(()));

        (0..keys / 2).for_each(|key| assert!(store(&mut writer, change("large", key, Some(0), 0))));
        writer.tick(now());
        assert_eq!(check("large", keys, None, 4_000), Ok(()));
    }
}

#[test]
fn acknowledgements_of_readers_expire_although_messages_stay_forever() {
    let retentions = Retentions { default: Retention::FOREVER, ..Retentions::default() };
    let mut writer = Writer::in_memory(retentions, 1, now());
    for _ in 0..10 {
        push(&mut writer, change("\0readers", 0, None, 100));
        push(&mut writer, record("t", 0));
    }
    writer.commit().unwrap();
    assert!(writer.log().usage().internal_messages > 900);
    let later = Duration::from_secs(8 * 24 * 3_600);
    writer.tick(Now { at: now().at + later, time: now().time + later });
    assert_eq!(writer.log().usage().internal_messages, 0);
    assert_eq!(writer.log().key_count("\0readers"), 1);
    assert_eq!(read_all(writer.log(), "t", 0).0.len(), 10);
}

#[test]
fn values_from_peers_that_fill_a_volume_evict_no_messages_in_vain() {
    let mut writer = open(&Faulty::new(1, 20 * FILE_BYTES as usize)).0;
    (0..10).for_each(|number| assert!(store(&mut writer, record("t", number))));
    assert!((0..10_000).any(|key| !store(&mut writer, change("large", key, None, 4_000))));
    assert_eq!(read_all(writer.log(), "t", 0).0.len(), 10);
    let error = writer.commit().unwrap_err().to_string();
    assert!(error.contains("remove keys at another node"), "{error}");
}

#[test]
fn compaction_after_a_failed_sync_leaves_no_hole_in_the_log() {
    let disk = disk();
    let (mut writer, _) = open(&disk);
    // Each takes a segment, and compaction prefers the largest.
    for bytes in [40_000, 50_000, 40_000, 40_000] {
        push(&mut writer, Record::new("t", TIME_MS, &vec![7; bytes]));
    }
    writer.write_all(false).unwrap();
    disk.state().fails_one_in = 1;
    writer.commit().unwrap_err();
    disk.state().fails_one_in = 0;
    disk.fill();
    writer.compact().unwrap();
    let sequences = open(&disk.copy()).1.into_iter().map(|(id, _)| id.sequence);
    assert_eq!(Vec::from_iter(sequences), [1, 2, 3]);
}
