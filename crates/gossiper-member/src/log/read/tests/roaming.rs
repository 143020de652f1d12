//! Subscribers that move between nodes with their bookmarks, in random runs.
//!
//! Three nodes get the messages of many topics in different orders. They discard some, skip some, give some up, and
//! restart. These rules hold for each subscriber:
//!
//! - It gets each publisher's messages in order, and a notice before any that follows a missing one.
//! - At the end of a log, it has got each message or a notice. A skipped message still comes from a node that has it.
//! - It gets no message twice, unless it changes nodes behind a gap, or with more publishers than a bookmark names.
//! - It gets a notice only if it may have missed something, and a restart doesn't repeat one.
//! - Once it has read to the end of a log, no node tells it again of a loss there, unless an earlier message was still awaited.
//! - It learns once that the history is over, and news wakes it.
//!
//! A node that tells a peer the topics of lost messages never omits a message's own topic.
//!
//! The rules have limits, which `docs/internals/exceptions.md` lists. A subscriber that has changed nodes, or has a restored publisher,
//! can get a false notice, or miss one that names no topic and that retention has ended.
//! After more than [`NOTICES_MAX`] gaps, a notice can come after the publisher's next message.

use std::collections::BTreeMap;
use std::iter;
use std::time::Duration;

use self::nodes::{Blame, Fate, Node};
use self::publishers::Publishers;
use self::subscribers::{Place, Subscriber};
use super::*;
use crate::log::index::losses::{NOTICES_MAX, TOPICS_MAX};
use crate::log::write::commit::Task;
use crate::log::write::reorder::PATIENCE;
use crate::model::guard::finish;
use crate::model::numbers::Position;
use crate::model::random::{Random, hash};
use crate::model::ranges::{digests_of, stream_of};
use crate::model::seeds::for_seeds;
use crate::model::time::Now;

mod nodes;
mod publishers;
mod subscribers;

const NODES: u32 = 3;
const SUBSCRIBERS: u32 = 4;
const STEPS: u32 = 250;
/// The seeds that have found a rare case.
const REGRESSIONS: [u64; 29] = [
    // An acknowledgement must pass no unread message, and must check a stream that its node doesn't know.
    136,
    156,
    502,
    574,
    742,
    815,
    // A gap begins in an earlier stream than the one that is missing or hidden as a whole.
    106_821,
    17_990_780_000_430,
    17_990_780_000_497,
    // A subscriber takes its bookmark only after further losses.
    17_990_780_000_501,
    17_990_780_001_676,
    17_990_780_001_861,
    // A restart moves a loss behind a subscriber that has read the lost messages.
    17_990_780_000_956,
    // Retention ends a notice that names no topic.
    17_990_780_001_518,
    // A later notice replaces the one that a subscriber was about to get.
    17_991_059_551_198,
    // A restart closes a gap behind which all messages have expired, or takes two removals for a loss.
    1_967,
    17_991_198_470_137,
    17_991_198_470_939,
    // A node loses the first messages of a publisher, and doesn't know the later stream that a subscriber has read.
    3_347,
    3_573,
    // A subscriber changes nodes after retention has taken a value that lay in front of its notice.
    202_327,
    206_703,
    209_955,
    // The log ends with a notice of messages that the subscriber has passed elsewhere.
    319_893,
    403_652,
    406_705,
    408_897,
    // A restart ends the notice of a forgotten message.
    304_681,
    // After a restart, only a bookmark's ids say which removed messages it has passed, and those stop at a gap.
    506_428,
];

/// The features of one run.
#[derive(Debug)]
struct Mix {
    publishers: u32,
    topics: u32,
    restarts_one_in: u32,
    has_forks: bool,
    has_values: bool,
    has_removals: bool,
    has_gaps: bool,
    gives_up: bool,
    /// The nodes miss more than [`NOTICES_MAX`] times, so notices come late, and the subscribers stay at their nodes.
    is_stormy: bool,
}

struct Run {
    random: Random,
    mix: Mix,
    now: Now,
    publishers: Publishers,
    nodes: Vec<Node>,
    subscribers: Vec<Subscriber>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random = Random(hash(seed, 0));
        let (publishers, topics) =
            (random.pick(&[1, 2, 3, 5, 12, 40]), random.pick(&[1, 3, 6, 19, 120]));
        // A topic remembers the losses of 16 publishers, and a log those of only some empty topics. Larger runs lose no messages.
        let (may_discard, may_empty) = (publishers <= 16, publishers <= 16 && topics <= 20);
        let is_stormy = random.chance(8);
        let mix = Mix {
            publishers,
            topics,
            restarts_one_in: random.pick(&[0, 8, 30]),
            has_forks: random.chance(4),
            has_values: random.chance(2),
            has_removals: random.chance(3) && may_empty,
            has_gaps: random.chance(2) || is_stormy,
            gives_up: random.chance(2) || is_stormy,
            is_stormy,
        };
        println!("{mix:?}");
        let nodes = Vec::from_iter((0..NODES).map(|_| {
            let mut retention = || {
                let count = random.pick(&[1, 5, 40, usize::MAX, usize::MAX]);
                let age = random.pick(&[Duration::from_secs(100), Duration::MAX]);
                Retention {
                    count: if may_discard { count } else { usize::MAX },
                    age: if may_empty { age } else { Duration::MAX },
                    ..Retention::FOREVER
                }
            };
            let (default, topics) = (retention(), [("a.0".into(), retention())].into());
            let retentions = Retentions { default, topics, ..Retentions::default() };
            println!("{retentions:?}");
            Node::new(retentions, &mut random, now())
        }));
        let publishers = Publishers::new(topics);
        Self { random, mix, now: now(), publishers, nodes, subscribers: Vec::new() }
    }

    fn play(&mut self) {
        (0..SUBSCRIBERS).for_each(|_| self.subscribe());
        for _ in 0..STEPS {
            self.step();
        }
        for node in 0..self.nodes.len() {
            let rest = (0..self.publishers.all.len()).filter(|&it| self.nodes[node].lacks(it));
            self.deliver(node, rest.collect());
            self.check_history(node);
            for number in 0..self.subscribers.len() {
                self.resume(number, node, usize::MAX);
            }
        }
    }

    fn step(&mut self) {
        let node = self.random.below(NODES) as usize;
        let number = self.random.below(SUBSCRIBERS) as usize;
        let max = self.random.pick(&[0, 1, 2, 5, 20, usize::MAX]);
        let may_miss = self.mix.is_stormy || self.nodes[node].misses < NOTICES_MAX;
        match self.random.below(if self.mix.is_stormy { 130 } else { 100 }) {
            0..14 => self.publish(),
            14..38 => {
                let mut next = self.lacking(node, 40);
                if self.random.chance(3) {
                    next.retain(|_| self.random.chance(2));
                }
                self.deliver(node, next);
            }
            38..46 => self.tick(node, false),
            46..49 if self.mix.has_gaps && may_miss => self.tick(node, true),
            49..51 | 100..110 if self.mix.has_gaps && may_miss => self.miss(node, false),
            51..54 | 110.. if self.mix.gives_up && may_miss => self.miss(node, true),
            54..57 => self.restart(node),
            57..59 => {
                println!("node {node} compacts");
                finish(|| self.nodes[node].writer.compact().unwrap());
                self.nodes[node].settle(&mut self.publishers);
            }
            59..62 => self.check_history(node),
            62..65 => {
                self.subscribers.remove(0);
                self.subscribe();
            }
            65..77 => self.resume(number, node, max),
            77..82 => self.resume(number, self.subscribers[number].node, max),
            _ => self.read(number, max, false),
        }
    }

    fn publish(&mut self) {
        let mut origin = NodeId(1);
        for count in 0..1 << self.random.below(5) {
            if count == 0 || self.random.chance(3) {
                origin = NodeId((1 + self.random.below(self.mix.publishers)).into());
            }
            self.publishers.publish(origin, &self.mix, &mut self.random, self.now);
        }
        for node in &mut self.nodes {
            node.fates.resize(self.publishers.all.len(), Fate::Missing);
        }
    }

    /// The first few messages that a node lacks of some publishers.
    fn lacking(&mut self, node: usize, most: u32) -> Vec<usize> {
        let mut next = Vec::new();
        let first = self.random.below(self.mix.publishers);
        for number in first..=first + self.random.below(self.mix.publishers) {
            let own = self.publishers.of(NodeId((1 + number % self.mix.publishers).into()));
            let count = 1 + self.random.below(most) as usize;
            next.extend(own.filter(|&it| self.nodes[node].lacks(it)).take(count));
        }
        if self.random.chance(2) {
            next.sort_unstable();
        }
        next
    }

    fn deliver(&mut self, node: usize, messages: Vec<usize>) {
        println!("node {node} gets {messages:?}");
        for at in messages {
            self.nodes[node].receive(at, &self.publishers, self.now);
        }
        self.nodes[node].settle(&mut self.publishers);
    }

    fn tick(&mut self, number: usize, is_impatient: bool) {
        println!("node {number} ticks, and stops waiting: {is_impatient}");
        let time = if is_impatient { PATIENCE } else { Duration::from_secs(10) };
        self.now = Now { at: self.now.at + time, time: self.now.time + time };
        let node = &mut self.nodes[number];
        if is_impatient {
            node.misses += 1;
        } else {
            node.writer.carry_out(Task::Wait, self.now.at);
        }
        node.writer.tick(self.now);
        node.settle(&mut self.publishers);
    }

    /// No member offers some messages. Their topics are unknown, known exactly, or known as far as a peer can tell.
    fn miss(&mut self, number: usize, is_final: bool) {
        let most = self.random.pick(&[1, 3, 3, 30]);
        let mut messages = self.lacking(number, most);
        let peer = &self.nodes[(number + 1) % self.nodes.len()];
        let is_gone = |&at: &usize| matches!(peer.fates[at], Fate::Discarded | Fate::GivenUp);
        let is_told = is_final && messages.first().is_some_and(is_gone);
        if is_told {
            messages = messages.into_iter().take_while(is_gone).collect();
        }
        let rumors = digests_of(messages.iter().map(|&at| self.publishers.all[at].id));
        let (attribution, blame) = if is_told {
            (peer.log().attribute(rumors.iter()), Some(Blame::AnyTopic))
        } else if self.random.chance(2) {
            // Too many topics with notices share them.
            let blame = if self.mix.topics as usize > TOPICS_MAX {
                Blame::AnyTopic
            } else {
                Blame::OwnTopic
            };
            (self.attribute(&messages), Some(blame))
        } else {
            (Attribution::default(), is_final.then_some(Blame::AnyTopic))
        };
        println!("node {number} misses {messages:?}, for good: {is_final}, {blame:?}");
        let node = &mut self.nodes[number];
        for at in messages {
            node.introduce(self.publishers.all[at].id, &self.publishers, self.now);
            node.fates[at] = if is_final { Fate::GivenUp } else { Fate::Skipped };
            node.skipped.insert(at);
            self.publishers.all[at].is_skipped |= !is_final;
            if let Some(blame) = blame {
                node.blame(at, blame);
            }
        }
        let missed = Box::new(Missed { rumors, attribution });
        if is_final {
            node.log().announce_missed(&missed);
        }
        let task = if is_final { Task::Missed(missed) } else { Task::Skip(missed) };
        node.writer.carry_out(task, self.now.at);
        node.misses += 1;
        node.settle(&mut self.publishers);
    }

    fn attribute(&self, messages: &[usize]) -> Attribution {
        let mut attribution = Attribution::default();
        for message in messages.iter().map(|&at| &self.publishers.all[at]) {
            attribution.streams.insert(stream_of(message.id));
            let lost = attribution.topics.named.entry(message.record.topic().into()).or_default();
            lost.advance(message.id);
        }
        attribution
    }

    fn restart(&mut self, node: usize) {
        let is_crash = self.random.chance(2);
        println!("node {node} restarts, after a crash: {is_crash}");
        let here = Vec::from_iter(
            (0..self.subscribers.len()).filter(|&it| self.subscribers[it].node == node),
        );
        let bookmarks =
            Vec::from_iter(here.into_iter().map(|it| (it, self.subscribers[it].bookmark())));
        let notices = |node: &Node| {
            ["a.0", "b.1", "a.2"].map(|topic| read_all(node.log(), topic).contains(&None))
        };
        let (fates, before) = (self.nodes[node].fates.clone(), notices(&self.nodes[node]));
        self.nodes[node].restart(is_crash, &mut self.random, self.now);
        self.nodes[node].settle(&mut self.publishers);
        // No later message waits for one that its publisher has forgotten, so nothing on the disk says that it was skipped.
        for (fate, message) in iter::zip(&mut self.nodes[node].fates, &self.publishers.all) {
            if *fate == Fate::Skipped && message.is_forgotten {
                *fate = Fate::Missing;
            }
        }
        // A start applies retention. If that discards messages, new notices are right.
        if !is_crash && self.nodes[node].fates == fates {
            assert_eq!(notices(&self.nodes[node]), before, "a restart changes the notices");
        }
        for (number, bookmark) in bookmarks {
            self.resume_at(bookmark, number, node);
        }
        self.check_history(node);
    }

    fn subscribe(&mut self) {
        let (number, is_from_start) = (self.random.below(NODES) as usize, self.random.chance(2));
        let Self { mix, publishers, nodes, random, .. } = self;
        let place = Place { mix, publishers, node: &nodes[number], number };
        let new = Subscriber::new(place, is_from_start, random);
        println!("{} begins at node {number}, from the start: {is_from_start}", new.patterns);
        self.subscribers.push(new);
    }

    fn resume(&mut self, number: usize, node: usize, max: usize) {
        let node = if self.mix.is_stormy { self.subscribers[number].node } else { node };
        let bookmark = self.subscribers[number].bookmark();
        self.resume_at(bookmark, number, node);
        self.read(number, max, true);
    }

    fn resume_at(&mut self, bookmark: Bookmark, subscriber: usize, number: usize) {
        println!("subscriber {subscriber} resumes at node {number} with {bookmark:?}");
        let Self { mix, publishers, nodes, random, subscribers, .. } = self;
        let place = Place { mix, publishers, node: &nodes[number], number };
        subscribers[subscriber].resume(bookmark, place, random);
    }

    fn read(&mut self, subscriber: usize, max: usize, has_resumed: bool) {
        let Subscriber { node: number, patterns, .. } = self.subscribers[subscriber];
        println!("subscriber {subscriber} reads {max} of {patterns} at node {number}");
        let Self { mix, publishers, nodes, random, subscribers, .. } = self;
        let place = Place { mix, publishers, node: &nodes[number], number };
        subscribers[subscriber].read(max, has_resumed, place);
        if random.chance(6) {
            subscribers[subscriber].check_outlook(place);
        }
    }

    /// New subscribers read the whole log. A topic has the same messages from its end as from its start.
    fn check_history(&mut self, number: usize) {
        println!("new subscribers read node {number}");
        let Self { mix, publishers, nodes, random, .. } = self;
        let place = Place { mix, publishers, node: &nodes[number], number };
        for _ in 0..2 {
            Subscriber::new(place, true, random).read(usize::MAX, true, place);
        }
        place.node.check_gaps(place.publishers);
        place.node.check_attributions(place.publishers, random);
        let (log, mut kept) = (place.node.log(), BTreeMap::new());
        for (fate, message) in iter::zip(&place.node.fates, &place.publishers.all) {
            if let Fate::Kept(position) = *fate
                && message.topic == 0
                && !message.is_removal
            {
                kept.insert(position, message.id);
            }
        }
        let mut end = Position::END;
        for (position, id) in kept.into_iter().rev() {
            let (at, found) = log.look_back("a.0", end).expect("an earlier message is kept");
            assert_eq!((at, log.load(found).unwrap().unwrap().id), (position, id));
            end = at;
        }
        assert!(log.look_back("a.0", end).is_none(), "no earlier message is kept");
    }
}

fn play(seed: u64) {
    Run::new(seed).play();
}

#[test]
fn subscribers_get_each_message_or_a_notice_wherever_they_resume() {
    for_seeds(0..4, play);
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_subscribers_get_each_message_or_a_notice_wherever_they_resume() {
    for_seeds((4..50).chain(REGRESSIONS), play);
}

/// The notes have room for the last discarded ids of only so many topics.
#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_a_restarted_node_attributes_the_messages_of_more_topics_than_its_notes_name() {
    let Run { mut random, mix, now, .. } = Run::new(0);
    let mix =
        Mix { topics: 1_500, restarts_one_in: 0, has_values: false, has_removals: false, ..mix };
    let mut publishers = Publishers::new(mix.topics);
    let mut node = Node::new(keeping(1), &mut random, now);
    for _ in 0..3 {
        for _ in 0..4_000 {
            publishers.publish(NodeId(1 + u64::from(random.below(8))), &mix, &mut random, now);
            node.fates.push(Fate::Missing);
            node.receive(node.fates.len() - 1, &publishers, now);
        }
        node.settle(&mut publishers);
        node.writer.tick(now);
        finish(|| node.writer.compact().unwrap());
        node.restart(random.chance(2), &mut random, now);
        node.settle(&mut publishers);
        let explained = (0..10).map(|_| node.check_attributions(&publishers, &mut random));
        assert!(explained.sum::<usize>() > 0, "the node has forgotten all topics");
    }
}

/// The sums of a bookmark stand for the publishers that it can't name, even if some of their messages have expired.
#[test]
fn a_subscriber_that_has_read_everything_gets_no_message_again_at_another_node() {
    for_seeds(0..8, |seed| {
        let mut random = Random(hash(seed, 0));
        let (publishers, topics) = (30 + random.below(60), random.pick(&[1, 3, 100]));
        let logs = [1, 2].map(|seed| {
            let mut retentions = keeping(usize::MAX);
            retentions.topics.insert("t.old".into(), keeping(random.below(9) as usize).default);
            let mut writer = Writer::in_memory(retentions, seed, now());
            for sequence in 1..=3 {
                let mut origins = Vec::from_iter(1..=u64::from(publishers));
                origins.sort_by_cached_key(|_| random.bits());
                let topic = |origin: u64| match sequence {
                    1 if origin <= 16 => "t.old".into(),
                    _ => format!("t.{}", (origin + sequence) % topics),
                };
                add(&mut writer, origins.into_iter().map(|it| (id(it, sequence), topic(it))));
            }
            writer.tick(now());
            writer
        });
        let mut bookmark = read(logs[0].log(), "t.*", None, usize::MAX).1;
        for writer in [&logs[1], &logs[0]] {
            let (items, next) = read(writer.log(), "t.*", Some(&bookmark), usize::MAX);
            assert_eq!(items.into_iter().flatten().next(), None);
            bookmark = next;
        }
    });
}
