//! Eviction spares the newest messages, and shares the rest of the space fairly.

use std::collections::BTreeMap;

use super::*;
use crate::format::meaning::{MEANINGS, Meaning};
use crate::model::guard::{Guard, finish};
use crate::model::numbers::Version;
use crate::model::seeds::for_seeds;

/// The size of the room and of the total limit.
const SPACE: u64 = 400_000;

#[derive(Clone, Copy, Debug)]
enum Space {
    Memory,
    Total,
    Volume,
}

struct Node {
    writer: Writer,
    now: Now,
    sequences: BTreeMap<u64, u64>,
    payload_bytes: usize,
}

impl Node {
    fn new(space: Space) -> Self {
        let total = matches!(space, Space::Total).then_some(SPACE);
        // Each segment repeats the notes of all topics, so a volume gets larger segments, and larger messages to fill them.
        let (volume, payload_bytes) = if matches!(space, Space::Volume) {
            (20 * SPACE as usize, 2_000)
        } else {
            (usize::MAX, 80)
        };
        let (disk, retentions) =
            (Faulty::new(1, volume), Retentions { total, ..Retentions::default() });
        let mut writer =
            Writer::open(Box::new(disk), 8 * FILE_BYTES, retentions, 1, now()).unwrap();
        writer.set_memory_room(matches!(space, Space::Memory).then_some(SPACE));
        Self { writer, now: now(), sequences: BTreeMap::new(), payload_bytes }
    }

    fn record(&self, topic: &str, age_s: u64, bytes: usize) -> Record {
        Record::new(topic, self.now.wall().0 as u64 - age_s * 1_000, &vec![7; bytes])
    }

    fn add(&mut self, publisher: u64, record: Record) {
        let sequence = self.sequences.entry(publisher).or_default();
        *sequence += 1;
        self.writer.add(id(publisher, *sequence), record, self.now.at);
        if sequence.is_multiple_of(20) {
            self.commit();
        }
    }

    fn publish(&mut self, topic: &str, count: usize) {
        (0..count).for_each(|_| self.add(1, self.record(topic, 0, self.payload_bytes)));
    }

    /// Stores the messages as the worker does.
    fn commit(&mut self) {
        let mut guard = Guard::default();
        while self.writer.commit().is_err() {
            guard.step();
            self.writer.tick(self.now);
            let evicted = self.writer.make_room().evicted;
            finish(|| self.writer.compact().unwrap_or(false));
            if evicted.is_empty() {
                return self.writer.commit().unwrap();
            }
        }
    }

    fn tick(&mut self) {
        self.commit();
        let second = Duration::from_secs(1);
        self.now = Now { at: self.now.at + second, time: self.now.time + second };
        self.writer.tick(self.now);
    }

    /// Fills the space with small topics.
    fn with_inboxes(space: Space) -> Self {
        let mut node = Self::new(space);
        for user in 0..200 {
            node.publish(&format!("user.{user}"), 25);
            if user % 50 == 49 {
                node.tick();
            }
        }
        assert!(node.count("user.0") < 25, "{space:?} is full");
        node
    }

    fn count(&self, topic: &str) -> u64 {
        self.writer.log().size(topic).0
    }
}

#[test]
fn fresh_orders_get_a_tenth_of_a_space_that_small_topics_have_filled() {
    for space in [Space::Memory, Space::Total, Space::Volume] {
        let mut node = Node::with_inboxes(space);
        node.publish("orders", 200);
        (0..3).for_each(|_| node.tick());
        assert_eq!(node.count("orders"), 200, "{space:?}");
        node.publish("orders", 2_000);
        node.tick();
        let all = node.writer.log().ids_after(Offset(0), usize::MAX).len() as u64;
        let percent = 100 * node.count("orders") / all;
        // Memory also has an entry for each topic, and a volume frees whole segments.
        assert!((8..=16).contains(&percent), "{space:?}: {percent}%");
        // They are no longer the newest.
        node.publish("invalidations", 2_000);
        node.tick();
        assert!(node.count("orders") < 100, "{space:?}: {}", node.count("orders"));
    }
}

#[test]
fn a_quiet_topic_keeps_its_history_beside_a_thousand_busy_ones() {
    let mut node = Node::new(Space::Total);
    node.publish("quiet", 3);
    for _ in 0..5 {
        (0..1_000).for_each(|topic| node.publish(&format!("busy.{topic}"), 2));
        node.tick();
    }
    assert!(node.count("quiet") == 3 && node.count("busy.0") < 6);
}

#[test]
fn neither_old_messages_that_arrive_late_nor_removed_ones_displace_the_newest() {
    for space in [Space::Memory, Space::Total] {
        let mut node = Node::with_inboxes(space);
        node.publish("orders", 200);
        node.tick();
        (0..1_000).for_each(|_| node.add(2, node.record("backlog", 3_600, 80)));
        node.tick();
        assert!(node.count("backlog") <= 25, "{space:?}");
        for round in 1..=10 {
            node.publish("scratch", 100);
            node.tick();
            let removal = node.writer.log().clearing("scratch", node.now.wall()).remove(0);
            let removal = removal.at(Version(round)).encode();
            node.add(1, node.record("scratch", 0, 0).with_fields(MEANINGS, &removal));
            node.tick();
        }
        assert_eq!(node.count("orders"), 200, "{space:?}");
    }
}

#[test]
fn a_key_that_has_just_changed_keeps_its_previous_value() {
    let mut node = Node::new(Space::Total);
    let set = |node: &mut Node, version| {
        let meaning = Meaning::versioned("site", Version(version), None).encode();
        node.add(1, node.record("config", 0, 10_000).with_fields(MEANINGS, &meaning));
    };
    set(&mut node, 1);
    (0..200).for_each(|user| node.publish(&format!("user.{user}"), 25));
    node.tick();
    set(&mut node, 2);
    node.tick();
    assert_eq!(node.count("config"), 2);
    node.publish("orders", 1_000);
    node.tick();
    assert_eq!(node.count("config"), 1);
}

/// The rule, by a naive reading of all messages: no message of the newest twelfth is evicted, and a topic that is larger than
/// a victim's lies within the newest seventh.
#[test]
fn any_mix_of_topics_keeps_its_newest_messages_and_shares_the_rest() {
    const TOTAL: u64 = 50_000;
    for_seeds(0..20, |seed| {
        let mut random = Random(seed);
        let retentions = Retentions { total: Some(TOTAL), ..Retentions::default() };
        let mut node = Node::new(Space::Total);
        node.writer = Writer::in_memory(retentions, 1, now());
        let (topics, mut kept) = (1 + random.below(200), Vec::new());
        for _ in 0..15 {
            for _ in 0..random.below(40) {
                let topic = random.below(topics).to_string();
                let burst = if random.below(20) == 0 { 100 } else { 3 };
                for _ in 0..random.below(burst) {
                    let record = node.record(&topic, 0, random.below(200) as usize);
                    let bytes = record.as_bytes().len() as u64;
                    node.add(1, record);
                    kept.push((Offset(node.sequences[&1]), topic.clone(), bytes));
                }
            }
            node.tick();
            let log = node.writer.log();
            // For each topic: its size, its oldest message's size, and how many bytes are at least as new as that message.
            let (mut newer, mut shares, mut victims) = (0, BTreeMap::new(), BTreeMap::new());
            for (offset, topic, bytes) in kept.iter().rev() {
                newer += bytes;
                if log.has(*offset) {
                    let size = shares.get(topic).map_or(0, |&(size, _, _)| size);
                    shares.insert(topic, (size + bytes, *bytes, newer));
                } else {
                    assert!(newer > TOTAL / 13, "seed {seed}: only {newer} bytes are newer");
                    victims.entry(topic).or_insert(*bytes);
                }
            }
            let size_of = |topic| shares.get(topic).map_or(0, |it| it.0);
            let least = victims.iter().map(|(&topic, bytes)| size_of(topic) + bytes).min();
            for (topic, &(size, oldest, newer)) in &shares {
                let is_fair = least.is_none_or(|least| size - oldest <= least);
                assert!(is_fair || newer < TOTAL / 7, "seed {seed}: {topic} keeps {size} bytes");
            }
            assert!(log.bytes() <= TOTAL && (least.is_none() || log.bytes() + 300 > TOTAL));
            kept.retain(|it| log.has(it.0));
        }
    });
}

#[test]
fn the_search_for_the_newest_messages_costs_few_steps_for_each_message() {
    let mut node = Node::with_inboxes(Space::Memory);
    let before = node.writer.log().steps();
    for tick in 0..100 {
        (0..5).for_each(|it| node.publish(&format!("user.{}", (tick * 5 + it) % 200), 1));
        node.tick();
    }
    let steps = node.writer.log().steps() - before;
    assert!(steps < 40 * 100 * 5, "{steps}");
}

#[test]
fn a_total_limit_does_not_claim_that_it_would_remove_one_of_the_newest_messages() {
    let mut node = Node::with_inboxes(Space::Total);
    node.publish("orders", 200);
    node.tick();
    let log = node.writer.log();
    let offsets = Vec::from_iter(log.ids_after(Offset(0), usize::MAX).into_iter().map(|it| it.0));
    let messages = log.removable(&offsets);
    let would_be_next = |topic, at| messages[topic][0].would_be_next(&log.headroom(at));
    assert!(would_be_next("user.0", "user.0") && would_be_next("user.0", "missed"));
    assert!(!would_be_next("orders", "orders") && !would_be_next("orders", "missed"));
}
