//! Readers, on logs that exchange their changes by hand.

use super::*;
use crate::format::meaning::{Draft, MEANINGS, Meaning};
use crate::format::reader::{ACKNOWLEDGED, Definition, READERS};
use crate::log::write::reorder::PATIENCE;
use crate::log::{PATTERN_BYTES_MAX, Reader, ReaderChange, ReaderRefusal};
use crate::model::numbers::Version;
use crate::model::random::{Random, hash};
use crate::model::seeds::for_seeds;
use crate::model::time::Now;

/// A node, as far as readers need one.
struct Host {
    number: u64,
    writer: Writer,
    published: Vec<(RumorId, Record)>,
    time: Version,
}

impl Host {
    fn new(number: u64, messages: impl IntoIterator<Item = RumorId>) -> Self {
        let mut writer = Writer::in_memory(keeping(usize::MAX), number, now());
        add(&mut writer, messages.into_iter().map(|id| (id, "t")));
        Self { number, writer, published: Vec::new(), time: Version(TIME_MS) }
    }

    fn log(&self) -> &Log {
        self.writer.log()
    }

    fn publish(&mut self, changes: Vec<ReaderChange>) {
        for ReaderChange { topic, meaning, payload } in changes {
            let mut meaning = meaning.at(self.time);
            let Meaning::Value { key, version, .. } = &mut meaning else { panic!("{meaning:?}") };
            let now_in_log = self.log().sources().log_time();
            *version = self.log().seen(topic, key, now_in_log).version.next().max(*version);
            let record = Record::new(topic, self.time.0, &payload);
            let record = record.with_fields(MEANINGS, &meaning.encode());
            let id = id(self.number, self.published.len() as u64 + 1);
            self.published.push((id, record.clone()));
            self.receive(&[(id, record)]);
        }
    }

    fn receive(&mut self, messages: &[(RumorId, Record)]) {
        for (id, record) in messages {
            self.writer.add(*id, record.clone(), now().at);
        }
        self.writer.commit().unwrap();
    }

    fn reader(&mut self) -> Reader {
        if let Some(reader) = self.log().reader("r", now().at).unwrap() {
            return reader;
        }
        let created = self.log().create_reader("r", vec!["t".into()], Begin::Start, now());
        let (reader, changes) = created.unwrap();
        self.publish(changes);
        reader
    }

    fn unread(&mut self) -> Vec<Option<RumorId>> {
        let mut cursor = self.reader().cursor();
        take(self.log(), &mut cursor, usize::MAX)
    }

    /// Acknowledges the next items, while only this node is a member.
    fn acknowledge(&mut self, count: usize) {
        let reader = self.reader();
        let mut cursor = reader.cursor();
        take(self.log(), &mut cursor, count);
        let short = Bookmark { read: None, ..cursor.bookmark() };
        self.publish(reader.acknowledge(&short, NodeId(self.number), |_| false).unwrap());
    }
}

#[test]
fn a_reader_merges_the_progress_of_more_publishers_than_a_bookmark_names() {
    let messages = || (1..=200).map(|origin| id(origin, 1));
    let (mut a, mut b) = (Host::new(1_001, messages()), Host::new(1_002, messages().rev()));
    a.acknowledge(90);
    b.acknowledge(100);
    a.receive(&b.published);
    b.receive(&a.published);
    let rest = Vec::from_iter((91..=100).map(|origin| Some(id(origin, 1))));
    assert_eq!(a.unread(), rest);
    assert!(b.unread().iter().rev().eq(&rest));

    // The value of a node that has left goes, and its progress stays.
    a.acknowledge(1);
    assert_eq!(a.log().key_count(ACKNOWLEDGED), 1);
    assert_eq!(a.unread(), rest[1..]);
}

#[test]
fn a_node_that_returns_after_it_was_removed_keeps_what_was_acknowledged_there() {
    let messages = || (1..=10).map(|it| id(1, it));
    let (mut a, mut b) = (Host::new(1_001, messages()), Host::new(1_002, messages()));
    b.acknowledge(2);
    a.receive(&b.published);
    let before_partition = b.published.len();
    b.time.0 += 1_000;
    b.acknowledge(6);
    a.time.0 += 2_000;
    for _ in 0..3 {
        a.acknowledge(1);
    }
    a.receive(&b.published[before_partition..]);
    b.receive(&a.published);
    for mut node in [a, b] {
        assert_eq!(node.unread(), [Some(id(1, 9)), Some(id(1, 10))]);
    }
}

#[test]
fn a_restored_node_does_not_overwrite_the_acknowledgements_that_it_has_forgotten() {
    let messages = || (1..=10).map(|it| id(1, it));
    let (mut a, mut restored) = (Host::new(1_001, messages()), Host::new(1_001, messages()));
    a.acknowledge(1);
    restored.receive(&a.published);
    a.time.0 += 1_000;
    a.acknowledge(6);
    restored.published.clone_from(&a.published);
    restored.time.0 += 2_000;
    restored.log().set_unconfirmed_start(Some(8));
    restored.acknowledge(1);
    a.receive(&restored.published[a.published.len()..]);
    assert_eq!(a.unread(), [8, 9, 10].map(|it| Some(id(1, it))));

    // When the node has caught up, one key is enough again.
    a.published.clone_from(&restored.published);
    a.acknowledge(1);
    assert_eq!((a.log().key_count(ACKNOWLEDGED), a.unread().len()), (1, 2));
}

#[test]
fn a_reader_gets_at_another_node_what_it_has_passed_in_an_open_gap() {
    let mut a = Host::new(1_001, [id(1, 1), id(1, 3)]);
    let mut b = Host::new(1_002, [id(1, 1), id(1, 2), id(1, 3)]);
    a.writer.tick(Now { at: now().at + PATIENCE, time: now().time + PATIENCE });
    a.writer.commit().unwrap();
    assert_eq!(a.unread(), [Some(id(1, 1)), None, Some(id(1, 3))]);
    a.acknowledge(3);
    b.receive(&a.published);
    assert_eq!(a.unread(), []);
    assert_eq!(b.unread(), [Some(id(1, 2)), Some(id(1, 3))]);
}

#[test]
fn a_reader_that_an_earlier_release_has_created_again_begins_again() {
    let mut node = Host::new(1_001, (1..=5).map(|it| id(1, it)));
    let bookmark = cursor(node.log(), "t", Begin::Start).bookmark();
    node.acknowledge(3);
    let payload = Definition { patterns: vec!["t".into()], bookmark }.encode();
    let change = |meaning| ReaderChange { topic: READERS, meaning, payload: payload.clone() };
    node.publish(vec![change(Draft::value("r", Some(0))), change(Draft::default_value("r"))]);
    assert_eq!(node.unread().len(), 5);
    node.acknowledge(1);
    assert_eq!(node.unread().len(), 4);
}

#[test]
fn the_patterns_of_a_reader_can_reach_their_limit() {
    let host = Host::new(8, []);
    let mut patterns = Vec::from_iter((0..PATTERN_BYTES_MAX / 128).map(|it| format!("{it:0128}")));
    for fits in [true, false] {
        let created = host.log().create_reader("r", patterns.clone(), Begin::Start, now());
        assert!(if fits {
            created.is_ok()
        } else {
            matches!(created, Err(ReaderRefusal::TooLarge))
        });
        patterns.push("x".into());
    }
}

#[test]
fn a_reader_has_the_time_of_its_last_acknowledgement_at_any_node() {
    for_seeds(0..8, |seed| {
        let mut random = Random(hash(seed, 0));
        let mut hosts = [8, 9].map(|number| Host::new(number, (1..=40).map(|it| id(1, it))));
        let (mut time, mut sent) = (Version(TIME_MS), [0; 2]);
        for _ in 0..5 {
            for _ in 0..1 + random.below(3) {
                time.0 += 1_000;
                let host = &mut hosts[random.index(2)];
                host.time = time;
                host.acknowledge(1);
            }
            for (from, to) in [(0, 1), (1, 0)] {
                let news = hosts[from].published[sent[from]..].to_vec();
                sent[from] += news.len();
                hosts[to].receive(&news);
                assert_eq!(hosts[to].reader().moved().0 as u64, time.0);
            }
        }
    });
}
