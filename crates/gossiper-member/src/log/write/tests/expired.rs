//! Expired values lose their payloads.

use std::time::Duration;

use tokio::sync::oneshot;

use super::{FILE_BYTES, disk, id, now};
use crate::format::meaning::{MEANINGS, Meaning};
use crate::format::record::Record;
use crate::log::write::Writer;
use crate::log::write::commit::{Batch, Worker};
use crate::model::guard::finish;
use crate::model::numbers::Version;
use crate::model::retention::{Retention, Retentions};
use crate::model::time::Now;
use crate::store::faulty::Faulty;

const PAYLOAD_BYTES: usize = 10_000;

fn after(seconds: u64) -> Now {
    let time = Duration::from_secs(seconds);
    Now { at: now().at + time, time: now().time + time }
}

/// The value of a key that is written after so many seconds.
fn value(key: u64, seconds: u64, ttl_ms: Option<u64>) -> Record {
    let meaning = Meaning::versioned(&key.to_string(), Version(seconds + 1), ttl_ms);
    let record = Record::new("t", after(seconds).wall().0 as u64, &[7; PAYLOAD_BYTES]);
    record.with_fields(MEANINGS, &meaning.encode())
}

fn open(disk: &Faulty, count: usize, now: Now) -> Writer {
    let default = Retention { count, ..Retention::default() };
    let retentions = Retentions { default, ..Retentions::default() };
    Writer::open(Box::new(disk.clone()), FILE_BYTES, retentions, 1, now).unwrap()
}

#[test]
fn a_cache_without_a_live_key_takes_writes_within_the_total_limit() {
    let retentions = Retentions { total: Some(200_000), ..Retentions::default() };
    let mut writer = Writer::in_memory(retentions, 1, now());
    (1..=50).for_each(|key| writer.add(id(1, key), value(key, 0, Some(1_000)), now().at));
    writer.commit().unwrap();
    writer.tick(now());
    assert!(writer.log().check_quota(&value(51, 0, None)).is_err());
    writer.tick(after(2));
    assert_eq!(writer.log().check_quota(&value(51, 2, None)), Ok(()));
    assert!(writer.log().bytes() + writer.log().pinned().bytes() < 200_000 + 50 * 50);
}

#[test]
fn compaction_frees_the_payloads_and_no_older_value_comes_back() {
    let disk = disk();
    let mut writer = open(&disk, 0, after(1));
    (1..=100).for_each(|key| writer.add(id(1, key), value(key, 1, Some(1_000)), now().at));
    writer.commit().unwrap();
    writer.tick(after(3));
    finish(|| writer.compact().unwrap());
    assert!(disk.used() < 50 * PAYLOAD_BYTES, "{} bytes", disk.used());

    // The retention is longer after the crash, and a peer has older values.
    let mut writer = open(&disk.copy(), usize::MAX, after(3));
    (1..=100).for_each(|key| writer.add(id(2, key), value(key, 0, None), now().at));
    writer.commit().unwrap();
    assert_eq!(writer.log().key_count("t"), 0);
    let seen = writer.log().seen("t", "1", Default::default());
    assert_eq!((seen.id, seen.version), (Some(id(1, 1)), Version(2)));
}

#[test]
fn a_volume_that_expired_values_have_filled_takes_every_write() {
    let disk = Faulty::new(1, 12 * FILE_BYTES as usize);
    let writer = open(&disk, usize::MAX, now());
    let (mut committer, mut worker) = Worker::<()>::new(writer, |_, ()| (), |_| (), now().at);
    for key in 1..=300 {
        let (mut batch, (publisher, mut answer)) = (Batch::default(), oneshot::channel());
        batch.push(id(1, key), value(key, 2 * key, Some(1_000)));
        batch.publishers.push((id(1, key), publisher));
        let now = after(2 * key);
        worker.carry_out(vec![committer.submit(batch, now.at)], now);
        assert!(answer.try_recv().unwrap().is_ok(), "write {key}");
    }
}
