use std::time::Duration;

use gossiper_core::{NodeId, RumorId};

use crate::format::meaning::{MEANINGS, Meaning};
use crate::format::record::Record;
use crate::log::index::room::Load;
use crate::log::write::Writer;
use crate::log::write::missed::{Missed, Outlook};
use crate::log::write::tests::{FILE_BYTES, disk, now};
use crate::model::guard::{Guard, finish};
use crate::model::numbers::Version;
use crate::model::random::Random;
use crate::model::ranges::digests_of;
use crate::model::retention::{Retention, Retentions};
use crate::model::seeds::for_seeds;
use crate::model::time::Now;
use crate::store::Store;
use crate::store::faulty::Faulty;

const ROOM: u64 = 100_000;

struct Node {
    writer: Writer,
    disk: Faulty,
    now: Now,
    sequence: u64,
    evicted: usize,
}

fn open(disk: &Faulty, room: Option<u64>, now: Now) -> Writer {
    let retentions = Retentions {
        topics: [("audit".into(), Retention::FOREVER)].into(),
        ..Retentions::default()
    };
    let mut writer = Writer::open(Box::new(disk.clone()), FILE_BYTES, retentions, 1, now).unwrap();
    writer.set_memory_room(room);
    writer.log().set_memory_budget(ROOM);
    writer
}

impl Node {
    fn new(room: Option<u64>) -> Self {
        let (disk, now) = (disk(), now());
        Self { writer: open(&disk, room, now), disk, now, sequence: 0, evicted: 0 }
    }

    fn crash(&mut self, room: Option<u64>) {
        self.disk = self.disk.copy();
        self.writer = open(&self.disk, room, self.now);
    }

    fn tick(&mut self) {
        let second = Duration::from_secs(1);
        self.writer.commit().unwrap();
        self.now = Now { at: self.now.at + second, time: self.now.time + second };
        self.evicted += self.writer.tick(self.now).evicted.len();
        self.writer.commit().unwrap();
    }

    fn record(&self, topic: &str, bytes: usize) -> Record {
        Record::new(topic, self.now.wall().0 as u64, &vec![0; bytes])
    }

    fn receive(&mut self, topic: &str, bytes: usize, meaning: Option<Meaning>) {
        self.sequence += 1;
        let id = RumorId { origin: NodeId(1), incarnation: 7, sequence: self.sequence };
        let record = self.record(topic, bytes);
        let record =
            meaning.map_or(record.clone(), |it| record.with_fields(MEANINGS, &it.encode()));
        self.writer.add(id, record, self.now.at);
    }

    fn flood(&mut self, topic: &str, count: usize) {
        (0..count).for_each(|_| self.receive(topic, 0, None));
        self.tick();
    }

    fn change(&mut self, topic: &str, key: &str, ttl_ms: Option<u64>) {
        self.receive(topic, 0, Some(Meaning::versioned(key, Version(self.sequence + 1), ttl_ms)));
    }

    /// Adds keys until the budget refuses one, and returns how many it has taken.
    fn fill_with_keys(&mut self) -> u64 {
        let mut guard = Guard::default();
        while let key = self.sequence.to_string()
            && self.writer.log().check_budget("keys", &key).is_ok()
        {
            guard.step();
            self.change("keys", &key, None);
            self.tick();
        }
        self.count("keys")
    }

    fn remove_topic(&mut self, topic: &str) {
        let removal = self.writer.log().clearing(topic, self.now.wall()).remove(0);
        self.receive(topic, 0, Some(removal.at(Version(self.sequence + 1))));
        self.tick();
    }

    /// Publishes to the topic whose count is `forever` until the room refuses, and returns how many messages it has taken.
    fn fill_audit(&mut self) -> u64 {
        let mut accepted = 0;
        let mut guard = Guard::default();
        while self.writer.log().check_room(&self.record("audit", 0)).is_ok() {
            guard.step();
            self.flood("audit", 5);
            accepted += 5;
        }
        accepted
    }

    fn count(&self, topic: &str) -> u64 {
        self.writer.log().size(topic).0
    }

    fn load(&self) -> Load {
        self.writer.log().lock().load()
    }
}

#[test]
fn the_longest_histories_give_way_whatever_their_payloads_take_on_disk() {
    let mut node = Node::new(Some(ROOM));
    (0..50).for_each(|_| node.receive("files", 2_000, None));
    node.flood("a", 1_000);
    assert!(node.evicted == 0 && node.writer.log().unaccounted().is_empty());
    node.flood("b", 2_000);
    assert!((ROOM - 500..ROOM + 500).contains(&node.load().total()), "{:?}", node.load());
    assert!(node.count("files") == 50 && node.count("a").abs_diff(node.count("b")) <= 1);
    assert!(!node.writer.log().unaccounted().is_empty(), "retention doesn't explain an eviction");
}

#[test]
fn payloads_count_without_a_disk() {
    let mut node =
        Node { writer: Writer::in_memory(Retentions::default(), 1, now()), ..Node::new(None) };
    node.writer.set_memory_room(Some(ROOM));
    (0..50).for_each(|_| node.receive("files", 10_000, None));
    node.flood("a", 100);
    assert_eq!((node.count("files"), node.count("a")), (7, 100));
}

#[test]
fn keys_push_messages_down_to_half_and_get_no_less_than_without_a_room() {
    for messages in [0, 300, 700, 3_000] {
        let [mut node, mut unlimited] = [Some(ROOM), None].map(Node::new);
        node.flood("a", messages);
        unlimited.flood("a", messages);
        let kept = node.load().history.min(ROOM / 2);
        assert!(node.fill_with_keys() >= unlimited.fill_with_keys());
        assert!(node.load().pinned > ROOM / 2 && node.load().total() < ROOM + ROOM / 10);
        // Nothing refuses the keys of peers.
        (0..500).for_each(|key| node.change("other", &key.to_string(), None));
        (0..100).for_each(|_| node.flood("a", 7));
        assert!(
            node.load().history.abs_diff(kept.max(ROOM / 10)) < 100,
            "{messages}: {:?}",
            node.load()
        );
    }
}

#[test]
fn a_topic_that_keeps_any_count_loses_nothing_and_is_refused_only_in_a_full_room() {
    for (others, share) in [(0, ROOM), (3_000, ROOM / 2)] {
        let mut node = Node::new(Some(ROOM));
        node.flood("a", others);
        let accepted = node.fill_audit();
        assert!((share..share + 1_000).contains(&node.load().pinned));
        node.crash(Some(ROOM));
        let fits = |topic| node.writer.log().check_room(&node.record(topic, 0)).is_ok();
        assert!(
            fits("a") && !fits("audit") && node.writer.log().check_budget("flags", "k").is_ok()
        );
        let change = Meaning::versioned("k", Version(1), None).encode();
        let change = node.record("audit", 0).with_fields(MEANINGS, &change);
        assert!(node.writer.log().check_room(&change).is_ok(), "keys have the budget instead");
        node.flood("audit", 2_000);
        assert_eq!(node.count("audit"), accepted + 2_000);
    }
}

#[test]
fn a_start_beyond_the_room_evicts_only_as_much_as_it_takes_in() {
    for earlier in [None, Some(10 * ROOM)] {
        let mut node = Node::new(Some(ROOM));
        node.flood("a", 10);
        node.crash(earlier);
        node.flood("a", 4_990);
        for count in [0, 1, 700, 0] {
            node.crash(Some(ROOM));
            node.flood("a", count);
            node.tick();
            assert_eq!(node.count("a"), 5_000);
        }
        node.remove_topic("a");
        node.flood("b", 5_000);
        assert!(node.load().history <= ROOM);
    }
}

#[test]
fn keys_alone_never_stop_a_topic_that_keeps_any_count() {
    for (budget, share) in [(ROOM, ROOM / 10), (3 * ROOM, ROOM / 2)] {
        let mut node = Node::new(Some(ROOM));
        node.writer.log().set_memory_budget(budget);
        node.fill_with_keys();
        node.fill_audit();
        assert!((share..share + 1_000).contains(&node.load().forever), "{:?}", node.load());
    }
}

#[test]
fn keys_and_messages_that_come_and_go_shrink_an_oversized_history_only_once() {
    for has_keys in [true, false] {
        let mut node = Node::new(None);
        node.flood("a", 5_000);
        node.crash(Some(ROOM));
        let counts = [(); 10].map(|()| {
            if has_keys {
                (0..100).for_each(|key| node.change("b", &key.to_string(), None));
            }
            node.flood("b", if has_keys { 0 } else { 300 });
            node.remove_topic("b");
            node.count("a")
        });
        // The removals of the topic take a little memory, too.
        assert!(counts[0] > 4_600 && counts[9] + 30 > counts[0], "{counts:?}");
        node.flood("a", 1_000);
        assert!((4_950..=5_000).contains(&node.count("a")), "{}", node.count("a"));
    }
}

#[test]
fn keys_push_a_history_that_has_grown_into_the_room_of_earlier_keys() {
    let mut node = Node::new(Some(ROOM));
    node.fill_with_keys();
    node.remove_topic("keys");
    node.flood("a", 3_000);
    node.fill_with_keys();
    assert!(node.load().history.abs_diff(ROOM / 2) < 100, "{:?}", node.load());
}

#[test]
fn a_history_that_has_grown_during_a_rollback_survives_the_next_upgrade() {
    let mut node = Node::new(Some(ROOM));
    node.flood("a", 2_000);
    let allowance = node.writer.noted_allowance().unwrap();
    node.crash(None);
    // Version 0.6 keeps the first note, and writes only three hashes into the second.
    node.writer.set_number(super::ALLOWANCE, allowance);
    let hashes = node.writer.note("kept under").unwrap().slice(..24);
    node.writer.set_note("kept under", hashes);
    node.flood("a", 4_000);
    let count = node.count("a");
    node.crash(Some(ROOM));
    node.tick();
    assert_eq!(node.count("a"), count);
}

#[test]
fn what_version_0_7_may_have_evicted_has_no_room_but_later_evictions_of_its_messages_have() {
    let mut node = Node::new(Some(ROOM));
    let rooms = |node: &Node, sequence| {
        let id = RumorId { origin: NodeId(1), incarnation: 7, sequence };
        Vec::from_iter(node.writer.log().evicted_among([id].into_iter()).iter().map(|it| it.room))
    };
    node.flood("a", 2_000);
    let first_kept = 2_001 - node.count("a");
    node.crash(Some(ROOM));
    assert_eq!(rooms(&node, first_kept - 1), [ROOM]);
    // Version 0.7 reads this note, keeps the one with the rooms, and writes a shorter suffix.
    assert!(node.writer.note("gone otherwise").is_some());
    let hashes = node.writer.note("kept under").unwrap().slice(..25);
    node.writer.set_note("kept under", hashes);
    node.tick();
    node.crash(Some(ROOM));
    node.flood("a", 10);
    for _ in 0..2 {
        assert!(rooms(&node, first_kept - 1).is_empty() && rooms(&node, first_kept) == [ROOM]);
        node.crash(Some(ROOM));
    }
}

#[test]
fn only_messages_that_were_given_up_count_as_missed_also_if_a_start_has_forgotten_topics() {
    let mut node = Node::new(Some(ROOM));
    let id = |sequence| RumorId { origin: NodeId(1), incarnation: 7, sequence };
    let missed = Missed { rumors: digests_of((1..=5).map(id)), attribution: Default::default() };
    node.writer.missed(missed, Outlook::Never);
    node.sequence = 5;
    node.flood("a", 2_000);
    node.writer.log().lock().losses.forget([id(100)]);
    node.writer.note_losses();
    node.tick();
    for _ in 0..2 {
        let evicted = node.writer.log().evicted_among([id(5), id(6)].into_iter());
        let groups = Vec::from_iter(evicted.into_iter().map(|it| (it.may_be_missed, it.rumors)));
        assert_eq!(groups, [(false, digests_of([id(6)])), (true, digests_of([id(5)]))]);
        node.crash(Some(ROOM));
    }
}

#[test]
fn a_full_room_says_that_it_cuts_only_topics_with_old_messages_also_after_a_start() {
    for size in [1, 10] {
        let mut node = Node::new(Some(ROOM));
        for user in 0..150 {
            (0..size).for_each(|_| node.receive(&format!("user.{user}"), 0, None));
        }
        node.tick();
        node.flood("orders", 40);
        for _ in 0..2 {
            let cuts = |topic| node.writer.log().headroom(topic).full_room.is_some();
            assert!(cuts("user.90") && !cuts("orders") && !cuts("missed"), "{size}");
            let steps = node.writer.log().steps();
            assert!(cuts("user.91") && node.writer.log().steps() == steps);
            node.crash(Some(ROOM));
            node.tick();
        }
    }
}

#[test]
fn crashes_before_an_eviction_do_not_enlarge_the_history() {
    let mut node = Node::new(Some(ROOM));
    for _ in 0..10 {
        (0..500).for_each(|_| node.receive("a", 0, None));
        node.writer.commit().unwrap();
        node.crash(Some(ROOM));
    }
    node.tick();
    assert!(node.load().history <= ROOM);
}

#[test]
fn a_start_reads_few_evicted_entries_although_they_waste_little_of_the_disk() {
    let mut node = Node::new(Some(ROOM));
    for _ in 0..200 {
        node.receive("files", 20_000, None);
        node.flood("a", 40);
        finish(|| node.writer.compact().unwrap());
    }
    let mut entries = 0;
    Store::open(Box::new(node.disk.copy()), 0, FILE_BYTES, &mut |_, _, _| entries += 1).unwrap();
    assert!(entries < (node.count("a") + node.count("files")) * 3 / 2, "{entries}");
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_any_mix_of_writes_stays_within_the_room_and_no_start_evicts() {
    for_seeds(0..30, |seed| {
        let (mut node, mut random, mut forever) = (Node::new(Some(ROOM)), Random(seed), 0);
        for _ in 0..60 {
            let (topic, kind) = (format!("t{}", random.below(5)), random.below(6));
            for _ in 0..random.below(150) {
                let (key, name) = (random.below(20).to_string(), node.sequence.to_string());
                match kind {
                    0 => node.change(&topic, &key, None),
                    1 => node.change(&topic, &key, Some(u64::from(random.below(3)) * 2_000)),
                    2 => node.receive(&topic, 0, Some(Meaning::request(&name, b""))),
                    _ => node.receive(&topic, 0, None),
                }
            }
            let evicted = node.evicted;
            node.flood("audit", 1);
            forever += 1;
            let load = node.load();
            assert!(load.total() < ROOM + ROOM / 10, "seed {seed}: {load:?}");
            assert!(
                node.evicted == evicted || load.total() > ROOM - ROOM / 10,
                "seed {seed}: {load:?}"
            );
            assert_eq!(node.count("audit"), forever);
        }
        (0..6).for_each(|_| node.tick());
        let counts = |node: &Node| [0, 1, 2, 3, 4].map(|it| node.count(&format!("t{it}")));
        let (before, load) = (counts(&node), node.load());
        node.crash(Some(ROOM >> random.below(4)));
        (0..3).for_each(|_| node.tick());
        assert_eq!(counts(&node), before, "seed {seed}: {load:?}, then {:?}", node.load());
    });
}
