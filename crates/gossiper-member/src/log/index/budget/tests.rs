use gossiper_core::{NodeId, RumorId};

use crate::format::meaning::{MEANINGS, Meaning};
use crate::format::record::Record;
use crate::log::write::Writer;
use crate::log::write::tests::{FILE_BYTES, TIME_MS, disk, now};
use crate::model::numbers::Version;
use crate::model::retention::Retentions;
use crate::store::faulty::Faulty;

const BUDGET: u64 = 500_000;

struct Node {
    writer: Writer,
    sequence: u64,
}

impl Node {
    fn open(disk: &Faulty) -> Self {
        let writer =
            Writer::open(Box::new(disk.clone()), FILE_BYTES, Retentions::default(), 1, now())
                .unwrap();
        writer.log().set_memory_budget(BUDGET);
        Self { writer, sequence: 0 }
    }

    fn receive(&mut self, topic: &str, meaning: Option<Meaning>) {
        self.sequence += 1;
        let id = RumorId { origin: NodeId(1), incarnation: 7, sequence: self.sequence };
        let record = Record::new(topic, TIME_MS, b"");
        let record =
            meaning.map_or(record.clone(), |it| record.with_fields(MEANINGS, &it.encode()));
        self.writer.add(id, record, now().at);
        self.writer.commit().unwrap();
    }

    /// Returns whether a client could set the key.
    fn set(&mut self, topic: &str, key: usize) -> bool {
        let fits = self.writer.log().check_budget(topic, &key.to_string()).is_ok();
        if fits {
            self.receive(topic, value(key));
        }
        fits
    }
}

fn value(key: usize) -> Option<Meaning> {
    Some(Meaning::versioned(&key.to_string(), Version(1), None))
}

#[test]
fn a_flood_of_any_shape_stops_within_the_reserve_and_leaves_a_small_topic_writable() {
    for topics in [1, 10, 100, 4_000] {
        let mut node = Node::open(&disk());
        assert!(node.set("switch", 0));
        for number in 0..4_000 {
            node.set(&format!("flood.{}", number % topics), number);
        }
        let memory = node.writer.log().memory();
        assert!((BUDGET..BUDGET + BUDGET / 10).contains(&memory.keys), "{topics}: {memory:?}");
        assert!(memory.refusals > 0 && !node.set("new", 0));
        (0..1_000).for_each(|_| node.receive("orders", None));
        assert!(node.set("flood.0", 0) && node.set("switch", 1), "{topics}");
    }
}

#[test]
fn a_folder_far_beyond_the_budget_opens_and_its_small_topics_grow() {
    let folder = disk();
    let mut node = Node::open(&folder);
    node.set("switch", 0);
    (0..4_000).for_each(|key| node.receive("large", value(key)));
    let (before, sequence) = (node.writer.log().memory(), node.sequence);
    drop(node);
    let mut node = Node { sequence, ..Node::open(&folder) };
    assert_eq!(node.writer.log().memory(), before);
    assert!(node.set("switch", 1) && !node.set("large", 4_000) && !node.set("new", 0));
    let removal = node.writer.log().clearing("large", now().wall()).remove(0);
    node.receive("large", Some(removal.at(Version(TIME_MS))));
    assert!(node.set("new", 0));
}

#[test]
fn messages_alone_leave_keys_a_part_of_the_budget() {
    let mut node = Node::open(&disk());
    (0..8_000).for_each(|_| node.receive("orders", None));
    assert!(node.writer.log().memory().messages > BUDGET);
    assert!(node.set("switch", 0));
    (0..1_000).for_each(|key| _ = node.set("flood", key));
    let memory = node.writer.log().memory();
    assert!((BUDGET / 10..BUDGET / 5).contains(&memory.keys), "{memory:?}");
    assert!(!node.set("new", 0) && node.set("switch", 1));
}

#[test]
fn small_topics_from_before_the_start_leave_a_part_of_the_reserve() {
    let folder = disk();
    let mut node = Node::open(&folder);
    node.set("switch", 0);
    (0..3_000).for_each(|key| node.receive(&format!("small.{}", key % 100), value(key)));
    let sequence = node.sequence;
    drop(node);
    let mut node = Node { sequence, ..Node::open(&folder) };
    assert!(node.set("switch", 1) && !node.set("small.0", 3_000));
}

#[test]
fn removing_a_key_first_does_not_make_it_an_overwrite() {
    let mut node = Node::open(&disk());
    (0..2_500).for_each(|key| node.receive("large", value(key)));
    node.receive("large", Some(Meaning::versioned("2500", Version(1), Some(0))));
    assert!(!node.set("large", 2_500) && node.set("large", 0));
}
