//! Generated clusters whose members answer for the reach of writes, while frames get lost and the history lags.
//!
//! The rules: a member answers for a key's change only when its reads show that change or a newer one, and it answers soon
//! after they do. For a plain message, a stored copy is enough, even if that copy is hidden.
//!
//! Only a change's message says how new that change is. If the node that asks no longer has the message, a member can't
//! tell whether an intermediate change is newer, so it owes its answer once it has caught up with that node.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId};
use tokio::sync::{mpsc, oneshot};

use super::cluster::{Cluster, STEP, for_cases};
use crate::format::meaning::Draft;
use crate::format::packet::{KeyState, Packet};
use crate::format::record::Record;
use crate::format::values::Exchange;
use crate::model::numbers::Version;
use crate::model::random::{Random, hash};
use crate::model::retention::{Retention, Retentions};
use crate::node::{Input, Need};

const SECOND: Duration = Duration::from_secs(1);
const SIZE: usize = 3;
const TOPIC: &str = "flags";

/// A change of one key, or the removal of all.
struct Change {
    key: Option<&'static str>,
    rank: (Version, RumorId),
    /// The values that a read can return while this change decides the key.
    reads: Vec<Option<String>>,
}

/// An application that waits for the reach of its write.
struct Wait {
    id: RumorId,
    /// An index into the changes. `None` for a plain message.
    change: Option<usize>,
    /// From this rank on, the node that asks knows that a change is new enough.
    known_rank: Option<(Version, RumorId)>,
    answers: mpsc::UnboundedReceiver<NodeId>,
    answered: BTreeSet<usize>,
    /// Since when each member owes its answer.
    due_since: BTreeMap<usize, Instant>,
}

struct World {
    cluster: Cluster,
    changes: Vec<Change>,
    /// The indexes of the changes that clients can retry.
    written: Vec<usize>,
    waits: Vec<Wait>,
    /// Otherwise, a replaced change may be gone before a member has got it.
    keeps_replaced: bool,
}

impl World {
    fn new(cluster: Cluster, keeps_replaced: bool) -> Self {
        let (changes, written, waits) = Default::default();
        Self { cluster, changes, written, waits, keeps_replaced }
    }

    fn write(&mut self, at: usize, meaning: Draft, payload: &str) -> RumorId {
        let record = Record::new(TOPIC, self.cluster.now.wall().0 as u64, payload.as_bytes());
        let (publisher, mut answer) = oneshot::channel();
        self.cluster.pass(at, Input::Change { record, meaning, publisher });
        self.cluster.run_until(|_| !answer.is_empty());
        answer.try_recv().unwrap().unwrap()
    }

    fn change_key(&mut self, at: usize, random: &mut Random) {
        let (key, payload) = (random.pick(&["a", "b"]), self.changes.len().to_string());
        let (ttl_ms, reads) = match random.below(5) {
            0 => (Some(0), vec![None]),
            1 => (Some(300), vec![None, Some(payload.clone())]),
            _ => (None, vec![Some(payload.clone())]),
        };
        let id = self.write(at, Draft::value(key, ttl_ms), &payload);
        let rank = self.cluster.hosts[at].log.newest_change(TOPIC, key).unwrap();
        self.changes.push(Change { key: Some(key), rank, reads });
        // Another node's change can have won meanwhile.
        if rank.1 == id {
            self.written.push(self.changes.len() - 1);
            self.ask(at, id, Some(self.changes.len() - 1));
        }
    }

    /// Clients retry their changes at a node that holds them, but may not show them yet, or may show newer ones.
    fn retry(&mut self, at: usize) {
        for change in self.written.clone() {
            let id = self.changes[change].rank.1;
            if self.cluster.hosts[at].node.cx.core.holds(id) && self.keeps_replaced {
                self.ask(at, id, Some(change));
            }
        }
    }

    fn remove_topic(&mut self, at: usize) {
        for meaning in self.cluster.hosts[at].log.clearing(TOPIC, self.cluster.now.wall()) {
            let Draft::Clear { version, .. } = meaning else { unreachable!() };
            let id = RumorId { origin: NodeId(u64::MAX), ..self.write(at, meaning, "") };
            self.changes.push(Change { key: None, rank: (version, id), reads: vec![None] });
        }
    }

    /// Asks as `gossiper-net` does.
    fn ask(&mut self, at: usize, id: RumorId, change: Option<usize>) {
        let Some(&Change { key: Some(key), rank, .. }) = change.map(|it| &self.changes[it]) else {
            return self.ask_with(at, id, None, None, None);
        };
        let host = &self.cluster.hosts[at];
        let found = host.node.cx.core.place_of(id).and_then(|it| host.log.find(&[it]).pop()?);
        let stored = found.and_then(|found| host.log.load(found).unwrap());
        let own = stored.and_then(|stored| KeyState::after(id, &stored.record));
        let present = host.log.key_state_after(id, TOPIC, key);
        let known_rank =
            if own.is_some() { Some(rank) } else { present.as_ref().map(|it| it.rank) };
        let state = own.or(present).unwrap_or_else(|| KeyState::unknown(TOPIC, key));
        self.ask_with(at, id, change, Some(state), known_rank);
    }

    fn ask_with(
        &mut self,
        at: usize,
        id: RumorId,
        change: Option<usize>,
        key: Option<KeyState>,
        known_rank: Option<(Version, RumorId)>,
    ) {
        let (holders, answers) = mpsc::unbounded_channel();
        self.cluster.pass(at, Input::Ask { id, key, need: Need::members(SIZE), holders });
        let (answered, due_since) = Default::default();
        self.waits.push(Wait { id, change, known_rank, answers, answered, due_since });
    }

    /// Whether a read at a member can come from the wait's change or a newer one, and whether it must.
    fn shows(&self, member: usize, wait: &Wait) -> (bool, bool) {
        let Some(own) = wait.change.map(|at| &self.changes[at]) else {
            let has_it = self.cluster.ids(member).contains(&wait.id);
            return (has_it, has_it);
        };
        let read = self.cluster.get(member, TOPIC, own.key.unwrap());
        let of_key = self.changes.iter().filter(|it| it.key.is_none() || it.key == own.key);
        let shown = of_key.filter(|it| it.reads.contains(&read)).map(|it| it.rank).max();
        let is_known =
            shown == Some(own.rank) || wait.known_rank.is_some_and(|it| shown >= Some(it));
        (shown >= Some(own.rank), is_known && read.is_some())
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.cluster.now.at + time;
        while self.cluster.now.at < end {
            self.cluster.step();
            for mut wait in std::mem::take(&mut self.waits) {
                self.check(&mut wait);
                self.waits.extend((wait.answered.len() < SIZE).then_some(wait));
            }
        }
    }

    fn check(&self, wait: &mut Wait) {
        let answers = iter::from_fn(|| wait.answers.try_recv().ok());
        let holders = BTreeSet::from_iter(answers.map(|it| self.cluster.place_of(it)));
        for member in Vec::from_iter((0..SIZE).filter(|it| !wait.answered.contains(it))) {
            let (may_answer, must_answer) = self.shows(member, wait);
            if holders.contains(&member) {
                assert!(may_answer, "node {member} answers for {:?} too early", wait.id);
                wait.answered.insert(member);
            } else if must_answer {
                let since = *wait.due_since.entry(member).or_insert(self.cluster.now.at);
                assert!(self.cluster.now.at - since < 2 * SECOND, "node {member} doesn't answer");
            }
        }
    }
}

fn play(random: &mut Random) {
    let keeps_replaced = random.chance(2);
    let flags =
        Retention { count: if keeps_replaced { usize::MAX } else { 1 }, ..Retention::default() };
    let retentions = Retentions { topics: [(TOPIC.into(), flags)].into(), ..Retentions::default() };
    let cluster = Cluster::retaining(SIZE, retentions);
    let mut world = World::new(cluster, keeps_replaced);
    world.cluster.connect_all(0..SIZE);
    world.run_for(3 * SECOND);
    for _ in 0..6 {
        // Without plain messages, the changes stay hidden. Without any frames, only previews arrive.
        let (lost_topic, loses_previews) = (random.pick(&["logs", "", "none"]), random.chance(2));
        world.cluster.loses = Box::new(move |packet| match packet {
            Packet::Values(Exchange::Part(_)) => loses_previews,
            Packet::Frame { records, .. } => {
                records.iter().flatten().any(|it| it.topic().starts_with(lost_topic))
            }
            _ => false,
        });
        for _ in 0..4 {
            let at = random.index(SIZE);
            match random.below(10) {
                0..3 => {
                    let id = world.cluster.post(at, "logs", "plain");
                    world.ask(at, id, None);
                }
                3 => world.remove_topic(at),
                4 => world.retry(at),
                _ => world.change_key(at, random),
            }
            world.run_for(STEP * random.pick(&[2, 20, 400]));
        }
    }
    world.cluster.loses = Box::new(|_| false);
    for _ in 0..100 {
        if !world.waits.is_empty() {
            world.run_for(SECOND);
        }
    }
    assert_eq!(world.waits.first().map(|wait| wait.id), None, "a member never answers");
}

#[test]
fn a_member_answers_for_a_change_exactly_when_it_has_applied_that_change_or_a_newer_one() {
    for_cases(12, play);
}

/// The retry asks with the rank of the topic's removal, which the other members lack.
#[test]
fn a_member_with_the_preview_of_a_change_answers_for_a_retry_after_a_removal() {
    play(&mut Random(hash(17_994_070_473_698, 1)));
}

/// The member's change is newer than the retried one, and older than the key at the node that asks.
#[test]
fn a_member_with_an_intermediate_change_answers_for_a_retry() {
    play(&mut Random(hash(20, 1)));
}

#[test]
fn a_member_answers_for_a_retry_whose_hidden_first_attempt_a_removal_has_taken() {
    let mut world = World::new(Cluster::new(SIZE), true);
    world.cluster.connect(0, 1);
    world.run_for(3 * SECOND);
    world.cluster.loses = Box::new(|packet| match packet {
        Packet::Values(Exchange::Part(_)) => true,
        Packet::Frame { records, .. } => records.iter().flatten().any(|it| it.topic() == "logs"),
        _ => false,
    });
    world.cluster.post(0, "logs", "plain");
    world.run_for(20 * STEP);
    let id = world.write(0, Draft::value("a", None), "on");
    let rank = world.cluster.hosts[0].log.newest_change(TOPIC, "a").unwrap();
    world.changes.push(Change { key: Some("a"), rank, reads: vec![Some("on".into())] });
    world.cluster.run_until(|cluster| cluster.hosts[1].node.cx.core.holds(id));
    // A node asks in this way if it can't read the hidden message.
    world.ask_with(1, id, Some(0), Some(KeyState::unknown(TOPIC, "a")), None);

    world.remove_topic(0);
    world.cluster.loses = Box::new(|_| false);
    world.run_for(5 * SECOND);
    (0..2).for_each(|other| world.cluster.connect(2, other));
    world.run_for(5 * SECOND);
    assert!(world.waits.is_empty() && !world.cluster.hosts[2].node.cx.core.holds(id));
}
