use std::ops::Range;

use gossiper_core::{NodeId, RumorId};

use super::*;
use crate::format::meaning::{MEANINGS, Meaning};
use crate::format::record::Record;
use crate::log::write::Writer;
use crate::log::write::previews::Step;
use crate::log::write::tests::{FILE_BYTES, TIME_MS, disk, now};
use crate::model::numbers::Version;
use crate::model::retention::Retentions;
use crate::store::faulty::Faulty;

/// With the reserve, about 900 of the tests' keys fit, or 1,500 of their tombstones. A start may find 5,800 entries.
const SMALL: MemoryLimit =
    MemoryLimit { bytes: 1_000_000, nodes: 1, source: "the test's limit", index_bytes: 200_000 };

fn open(disk: &Faulty, limit: MemoryLimit) -> Writer {
    Writer::open_within(limit, Box::new(disk.clone()), FILE_BYTES, Retentions::default(), 1, now())
        .unwrap()
}

fn has_warned(writer: &Writer) -> bool {
    writer.log().lock().shortage.has_warned
}

/// Changes of the keys with these numbers, by one publisher.
fn changes(origin: u64, keys: Range<u64>) -> Vec<(RumorId, Record)> {
    let change = |key| {
        let meaning = Meaning::versioned(&format!("{key:08}"), Version(origin), None);
        let record = Record::new("t", TIME_MS, b"on").with_fields(MEANINGS, &meaning.encode());
        (RumorId { origin: NodeId(origin), incarnation: 7, sequence: key + 1 }, record)
    };
    keys.map(change).collect()
}

fn plain(count: u64) -> Vec<(RumorId, Record)> {
    let id = |sequence| RumorId { origin: NodeId(9), incarnation: 7, sequence };
    (1..=count).map(|sequence| (id(sequence), Record::new("plain", TIME_MS, b""))).collect()
}

fn receive(writer: &mut Writer, messages: Vec<(RumorId, Record)>) {
    for (id, record) in messages {
        writer.add(id, record, now().at);
    }
    writer.commit().unwrap();
}

fn fetch(writer: &mut Writer, step: Step) {
    writer.carry_out_preview(step);
    writer.commit().unwrap();
}

#[test]
fn a_node_warns_when_the_keys_from_its_peers_pass_its_budget_and_the_reserve() {
    let mut writer = open(&disk(), SMALL);
    receive(&mut writer, [plain(3_000), changes(1, 0..880)].concat());
    assert!(!has_warned(&writer));
    receive(&mut writer, changes(1, 880..920));
    assert!(has_warned(&writer));
}

#[test]
fn a_fetch_warns_before_its_batch_is_complete() {
    let mut writer = open(&disk(), SMALL);
    fetch(&mut writer, Step::Add(changes(1, 0..1_400)));
    assert!(!has_warned(&writer));
    fetch(&mut writer, Step::Add(changes(1, 1_400..1_600)));
    assert!(has_warned(&writer));
}

#[test]
fn previews_that_fit_warn_when_they_become_keys_that_do_not() {
    let mut writer = open(&disk(), SMALL);
    fetch(&mut writer, Step::Add(changes(1, 0..1_000)));
    assert!(!has_warned(&writer));
    fetch(&mut writer, Step::Commit(Vec::new()));
    assert!(has_warned(&writer));
}

#[test]
fn fetches_that_are_aborted_or_bring_the_same_keys_again_do_not_add_up() {
    let mut writer = open(&disk(), SMALL);
    for _ in 0..3 {
        fetch(&mut writer, Step::Add(changes(1, 0..800)));
        fetch(&mut writer, Step::Abort);
    }
    for origin in 1..20 {
        fetch(&mut writer, Step::Add(changes(origin, 0..300)));
    }
    for origin in 20..23 {
        fetch(&mut writer, Step::Commit(Vec::new()));
        fetch(&mut writer, Step::Add(changes(origin, 0..800)));
    }
    assert!(!has_warned(&writer));
}

#[test]
fn a_start_warns_of_a_folder_that_does_not_fit() {
    for (keys, messages, warns) in [(880, 3_000, false), (920, 0, true), (0, 6_000, true)] {
        let disk = disk();
        let mut large = open(&disk, MemoryLimit::default());
        receive(&mut large, [changes(1, 0..keys), plain(messages)].concat());
        assert!(!has_warned(&large));
        drop(large);
        assert_eq!(has_warned(&open(&disk, SMALL)), warns, "{keys} keys, {messages} messages");
    }
}

#[test]
fn a_start_warns_of_the_previews_that_a_killed_node_has_left() {
    let disk = disk();
    let mut large = open(&disk, MemoryLimit::default());
    fetch(&mut large, Step::Add(changes(1, 0..4_000)));
    assert!(has_warned(&open(&disk.copy(), SMALL)));
}
