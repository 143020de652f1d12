use std::path::Path;
use std::time::Instant;

use gossiper_core::{NodeId, RumorId};

use super::*;
use gossiper_member::log::write::Writer;
use gossiper_member::model::retention::{Retention, Retentions};

use crate::record::Record;
use crate::storage;
use crate::storage::tests::copy_folder;

fn open(folder: &Path) -> Writer {
    storage::open(folder, Retentions::default()).unwrap()
}

fn in_memory() -> Writer {
    Writer::in_memory(Retentions::default(), storage::random(), storage::now())
}

fn subscribe(writer: &Writer, since: Since) -> Result<Subscription, SubscribeError> {
    let names: Names = Arc::new(|node| format!("n{}", node.0).into());
    Subscription::new(writer.log().clone(), "t", since, true, names)
}

/// Stores messages, given as publisher and sequence number.
fn add(writer: &mut Writer, messages: &[(u64, u64)]) {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    for &(origin, sequence) in messages {
        let id = RumorId { origin: NodeId(origin), incarnation: 1, sequence };
        writer.add(id, Record::new("t", now.as_millis() as u64, b"payload"), Instant::now());
        let other = Record::new("other", 0, b"");
        writer.add(RumorId { incarnation: 2, ..id }, other, Instant::now());
    }
    writer.commit().unwrap();
}

async fn next(events: &mut Subscription) -> Message {
    match events.next().await.unwrap().unwrap() {
        Event::Message(message) => message,
        Event::Truncated { upto } => panic!("unexpectedly truncated up to {upto}"),
    }
}

#[tokio::test]
async fn each_message_comes_once_and_in_order_across_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    // Each publisher's messages arrive in another order, and many only after the next restart. As
    // 151 is a prime, every number from 1 to 150 comes up once.
    let arrivals: Vec<_> = (1..=150)
        .flat_map(|number| [(1, 1), (2, 13), (3, 70)].map(|(n, step)| (n, number * step % 151)))
        .collect();

    let mut seen = Vec::new();
    let mut from = Since::Start;
    for part in arrivals.chunks(70) {
        let mut writer = open(folder.path());
        add(&mut writer, part);
        let mut events = subscribe(&writer, from).unwrap();
        drop(writer);
        while let Some(event) = events.next().await {
            let Event::Message(message) = event.unwrap() else { panic!("nothing has expired") };
            from = Since::After(message.position.to_string().parse().unwrap());
            assert_eq!(message.publisher, format!("n{}", message.id.0.origin.0).into());
            seen.push(message.id.0);
        }
    }
    for origin in 1..=3 {
        let of_origin = seen.iter().filter(|id| id.origin == NodeId(origin));
        assert!(of_origin.map(|id| id.sequence).eq(1..=150), "publisher {origin}");
    }
}

#[tokio::test]
async fn history_turns_into_live_messages_without_a_seam() {
    let mut writer = in_memory();
    add(&mut writer, &[(1, 1), (1, 2)]);
    let mut all = subscribe(&writer, Since::Start).unwrap();
    let mut new = subscribe(&writer, Since::Now).unwrap();
    let reader = tokio::spawn(async move {
        for sequence in 1..=1000 {
            assert_eq!(next(&mut all).await.id.0.sequence, sequence);
        }
    });
    for sequence in 3..=1000 {
        add(&mut writer, &[(1, sequence)]);
        tokio::task::yield_now().await;
    }
    reader.await.unwrap();
    assert_eq!(next(&mut new).await.id.0.sequence, 3);
    drop(writer);
    while new.next().await.is_some() {}
}

#[tokio::test]
async fn a_subscriber_learns_that_messages_have_expired() {
    let folder = tempfile::tempdir().unwrap();
    let retention = Retention { count: 10, ..Retention::default() };
    let retentions = Retentions { default: retention, ..Retentions::default() };
    let mut writer = storage::open(folder.path(), retentions.clone()).unwrap();
    add(&mut writer, &[(1, 1), (1, 2)]);
    let mut slow = subscribe(&writer, Since::Start).unwrap();
    let first = next(&mut slow).await;
    for sequence in 3..=30 {
        add(&mut writer, &[(1, sequence)]);
    }
    writer.tick(storage::now());
    writer.commit().unwrap();
    drop(writer);

    let writer = storage::open(folder.path(), retentions).unwrap();
    for from in [Since::Start, Since::After(first.position)] {
        let mut events = subscribe(&writer, from).unwrap();
        let Event::Truncated { upto } = events.next().await.unwrap().unwrap() else {
            panic!("20 messages have expired")
        };
        assert_eq!(next(&mut events).await.id.0.sequence, 21);
        let mut rest = subscribe(&writer, Since::After(upto)).unwrap();
        assert_eq!(next(&mut rest).await.id.0.sequence, 21, "this is no news anymore");
    }
}

#[tokio::test]
async fn a_subscription_goes_on_where_another_one_is() {
    let mut writer = in_memory();
    let mut events = subscribe(&writer, Since::Now).unwrap();
    for sequence in 1..=10 {
        add(&mut writer, &[(1, sequence)]);
    }
    for sequence in 1..=10 {
        let mut rest = subscribe(&writer, Since::After(events.position())).unwrap();
        assert_eq!(next(&mut rest).await.id.0.sequence, sequence);
        assert_eq!(next(&mut events).await.id.0.sequence, sequence);
    }
}

#[test]
fn positions_of_other_logs_are_refused() {
    let (first, second) = (in_memory(), in_memory());
    let (starts, offset) = first.log().end();
    let position = Position { epoch: starts.number(offset), position: offset };
    assert!(subscribe(&first, Since::After(position)).is_ok());
    let later = Position { position: offset.next(), ..position };
    for (writer, position) in [(&second, position), (&first, later)] {
        let refused = subscribe(writer, Since::After(position)).err();
        assert_eq!(refused, Some(SubscribeError::UnknownPosition));
    }
}

#[tokio::test]
async fn a_restored_log_does_not_know_positions_that_are_newer_than_the_backup() {
    let folders = tempfile::tempdir().unwrap();
    let (original, backup) = (folders.path().join("original"), folders.path().join("backup"));
    add(&mut open(&original), &[(1, 1), (1, 2)]);
    copy_folder(&original, &backup);
    let (mut original, mut restored) = (open(&original), open(&backup));
    add(&mut original, &[(1, 3), (1, 4), (1, 5)]);
    add(&mut restored, &[(2, 1), (2, 2), (2, 3)]);
    let mut events = subscribe(&original, Since::Start).unwrap();
    for expected in [Some((1, 2)), Some((2, 1)), None, None, None] {
        let position = next(&mut events).await.position;
        let found = match subscribe(&restored, Since::After(position)) {
            Ok(mut rest) => Some(next(&mut rest).await.id.0),
            Err(SubscribeError::UnknownPosition) => None,
        };
        assert_eq!(found.map(|id| (id.origin.0, id.sequence)), expected, "{position}");
    }
}

#[test]
fn positions_and_ids_can_be_written_and_read() {
    let position = Position { epoch: 0x3f9a, position: numbers::Position(1234) };
    assert_eq!(position.to_string(), "3f9a-1234");
    assert_eq!("3f9a-1234".parse(), Ok(position));
    let id = RumorId { origin: NodeId(255), incarnation: 16, sequence: 17 };
    assert_eq!(MessageId(id).to_string(), "ff-10-17");
    assert_eq!("ff-10-17".parse(), Ok(MessageId(id)));
    for text in ["", "-", "3f9a", "x-1", "1-", "1-2-", "1-2-3-4"] {
        assert_eq!(text.parse::<Position>(), Err(ParseError), "{text}");
        assert_eq!(text.parse::<MessageId>(), Err(ParseError), "{text}");
    }
}
