//! Subscribers that have read a restored publisher's new stream elsewhere, and resume at a node that has more of its old stream.

use super::*;
use crate::format::record::Previous;
use crate::format::source::Source;
use crate::model::sleep::Sleep;

/// The first message of the stream that the publisher begins after the restore.
const NEW: RumorId = RumorId { origin: NodeId(1), incarnation: 9, sequence: 1 };

fn learn_stream(log: &Log, incarnation: u64, previous: Previous) {
    let (stream, previous) = ((NodeId(1), incarnation), Some(previous));
    log.sources().learn(Source { stream, name: "a".into(), clock_ms: None, previous }, now().at);
}

/// A node that has so many messages of the old stream.
fn with_old(count: u64, seed: u64, retentions: Retentions) -> Writer {
    let mut writer = Writer::in_memory(retentions, seed, now());
    learn_stream(writer.log(), 7, Previous::default());
    add(&mut writer, (1..=count).map(|it| (id(1, it), "t")));
    writer.tick(now());
    writer
}

/// Returns the last message in the publisher's backup, and the bookmark of a subscriber that has read the backup and [`NEW`].
fn restore(remembered: u64) -> (Previous, Bookmark) {
    let previous = Previous { incarnation: 7, sequence: remembered };
    let mut writer = with_old(remembered, 1, keeping(9));
    learn_stream(writer.log(), NEW.incarnation, previous);
    add(&mut writer, [(NEW, "t")]);
    (previous, read(writer.log(), "t", None, 9).1)
}

#[test]
fn messages_that_are_given_up_cause_a_notice_only_if_the_publisher_has_forgotten_some() {
    let teller = with_old(4, 2, keeping(0));
    for remembered in 1..=4 {
        let ((previous, bookmark), mut writer) = (restore(remembered), with_old(0, 3, keeping(9)));
        learn_stream(writer.log(), NEW.incarnation, previous);
        give_up(&mut writer, range(1, 4), Some(&teller));
        let (items, _) = read(writer.log(), "t", Some(&bookmark), 9);
        assert_eq!(items.contains(&None), remembered < 4, "{remembered}");
    }
}

#[test]
fn news_of_a_fork_wakes_a_subscriber_of_a_quiet_topic() {
    let ((previous, bookmark), writer) = (restore(2), with_old(4, 2, keeping(9)));
    let log = writer.log();
    let mut cursor = cursor(log, "t", Begin::After(bookmark));
    assert_eq!(take(log, &mut cursor, 9), []);
    let Step::Wait(news) = cursor.step() else { panic!("the subscriber waits") };
    let mut sleep = Sleep::until(news);
    assert!(sleep.lasts());

    let [stream] = log.sought_streams()[..] else { panic!("the node looks for the new stream") };
    log.sources().learn_predecessor(stream, previous);
    // This call tells the subscribers of the streams that the node has found.
    assert_eq!(log.sought_streams(), []);
    assert!(!sleep.lasts());
    assert_eq!(take(log, &mut cursor, 9), [None]);
}

#[test]
fn an_acknowledgement_of_an_unknown_stream_passes_forgotten_messages_only_with_a_notice() {
    for remembered in [2, 4] {
        let ((previous, bookmark), writer) = (restore(remembered), with_old(4, 2, keeping(9)));
        let log = writer.log();
        let mut reader = cursor(log, "t", Begin::Start);
        assert_eq!(reader.acknowledge(&bookmark), Some(true));
        let stored = reader.bookmark_in_full();
        learn_stream(log, NEW.incarnation, previous);
        let (items, _) = read(log, "t", Some(&stored), 9);
        assert_eq!(items.contains(&None), remembered < 4, "{remembered}");
    }
}
