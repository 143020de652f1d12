//! Generated clusters of either shape, whose answers to an application's questions are compared with their true state.
//!
//! The rule: each member that a question can reach answers it, and an answer was true at some time between the question
//! and its arrival. Meanwhile, members restart, are away, or lag.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use gossiper_core::{NodeId, RumorId, Shape};
use tokio::sync::{mpsc, oneshot};

use super::cluster::{Cluster, Link, STEP, for_cases};
use crate::cluster::links::Event;
use crate::format::census::{Census, Kind, Tally, Wanted};
use crate::format::packet::Packet;
use crate::format::survey::{Question, Report, Via};
use crate::model::random::{Random, hash};
use crate::model::seeds::for_seeds;
use crate::model::time::Now;
use crate::node::{Answer, Input, Need, Subscribers, Waiter};

const SECOND: Duration = Duration::from_secs(1);

/// The messages of each node.
type Holdings = Vec<BTreeSet<RumorId>>;

/// The subscribers of one node. They differ from those of all others.
#[derive(Clone)]
struct Listeners {
    count: u64,
    name: Bytes,
}

impl Subscribers for Listeners {
    fn count(&self, kind: Kind, name: &[u8]) -> u64 {
        if kind == Kind::Shard && name == b"room" { self.count } else { 0 }
    }

    fn names(&self, kind: Kind, glob: Option<&[u8]>, _: usize) -> Vec<Bytes> {
        Vec::from_iter((kind == Kind::Shard && glob.is_some()).then(|| self.name.clone()))
    }
}

struct Message {
    id: RumorId,
    payload: String,
    published: Now,
}

struct World {
    cluster: Cluster,
    size: usize,
    is_sparse: bool,
    listeners: Vec<Listeners>,
    /// The messages that each node had at its last start.
    at_start: Holdings,
    messages: Vec<Message>,
    /// Whether no member has ever restarted, been away, or lagged.
    is_undisturbed: bool,
}

impl World {
    fn new(random: &mut Random) -> Self {
        let (size, is_sparse) = (3 + random.index(4), random.chance(2));
        // The larger answers don't fit into one packet together.
        let bytes = if random.chance(2) { 700_000 } else { 1 };
        let listeners = |at| Listeners { count: at as u64, name: vec![at as u8; bytes].into() };
        let mut world = Self {
            cluster: Cluster::new(size),
            size,
            is_sparse,
            listeners: (0..size).map(listeners).collect(),
            at_start: vec![BTreeSet::new(); size],
            messages: Vec::new(),
            is_undisturbed: true,
        };
        let delay = STEP * random.below(12);
        world.cluster.link = Some(Link { delay, kbit: u64::MAX });
        (0..size).for_each(|at| world.configure(at));
        world.heal();
        world.cluster.run_for(3 * SECOND);
        // Gossip can overtake a push that takes more hops. So until the first disturbance, the tree alone must bring each message.
        world.cluster.loses = Box::new(
            |it| matches!(it, Packet::Frame { frame, .. } if frame.number == 0 && !frame.rumors.is_empty()),
        );
        world
    }

    fn configure(&mut self, at: usize) {
        if self.is_sparse {
            let uplink = at.checked_sub(1).map(|uplink| self.cluster.number(uplink));
            self.cluster.pass(at, Input::Member(Event::Shape(Shape::Sparse { uplink })));
        }
        self.cluster.pass(at, Input::Subscribers(Arc::new(self.listeners[at].clone())));
    }

    /// The nodes to which this one should be connected.
    fn peers(&self, at: usize) -> Vec<usize> {
        let is_peer = |&other: &usize| other != at && (!self.is_sparse || at.abs_diff(other) <= 2);
        (0..self.size).filter(is_peer).collect()
    }

    fn heal(&mut self) {
        self.cluster.loses = Box::new(|_| false);
        for at in 0..self.size {
            for peer in self.peers(at) {
                if !self.cluster.neighbors(at).contains(&peer) {
                    if self.cluster.hosts[at].node.cx.peers.is_connected(self.cluster.number(peer))
                    {
                        self.cluster.disconnect(at, peer);
                    }
                    self.cluster.connect(at, peer);
                }
            }
        }
    }

    /// The nodes that a question of this one gets to. Only a large cluster relays questions.
    fn reach(&self, at: usize) -> BTreeSet<usize> {
        let mut reached = BTreeSet::from([at]);
        for _ in 0..if self.is_sparse { self.size } else { 1 } {
            reached
                .extend(Vec::from_iter(reached.iter().flat_map(|&it| self.cluster.neighbors(it))));
        }
        reached
    }

    fn holdings(&self) -> Holdings {
        (0..self.size).map(|at| self.cluster.ids(at)).collect()
    }

    fn place(&self, number: NodeId) -> usize {
        self.cluster.place_of(number)
    }

    fn publish(&mut self, at: usize) {
        let (payload, published) = (format!("<message {}>", self.messages.len()), self.cluster.now);
        let id = self.cluster.post(at, "t", &payload);
        self.messages.push(Message { id, payload, published });
    }

    fn disturb(&mut self, random: &mut Random) {
        self.is_undisturbed = false;
        if random.chance(3) {
            let at = random.index(self.size);
            self.cluster.crash(at);
            self.at_start[at] = self.cluster.ids(at);
            self.configure(at);
            self.heal();
        }
        if random.chance(2) {
            let (at, is_noticed) = (random.index(self.size), random.chance(2));
            for peer in self.peers(at) {
                if is_noticed {
                    self.cluster.disconnect(at, peer)
                } else {
                    self.cluster.cut(at, peer)
                }
            }
        }
        if random.chance(2) {
            self.cluster.loses = Box::new(
                |it| matches!(it, Packet::Frame { frame, .. } if !frame.rumors.is_empty()),
            );
        }
    }

    /// Publishes messages, and asks each question at one node.
    fn play_round(&mut self, random: &mut Random) {
        let asker = random.index(self.size);
        let (began, at_first) = (self.cluster.now.at, self.holdings());
        for _ in 0..1 + random.below(8) {
            self.cluster.run_for(STEP * (1 + random.below(30)));
            self.publish(random.index(self.size));
        }
        self.cluster.run_for(if self.is_undisturbed { SECOND } else { STEP * random.below(100) });

        let before = self.holdings();
        let ((members, mut compared), (stored, mut is_stored)) =
            (oneshot::channel(), oneshot::channel());
        self.cluster.pass(asker, Input::CatchUp(Waiter { members, stored }));
        let present = self.cluster.neighbors(asker);
        self.check_arrivals(asker, began, at_first[asker].len());
        self.check_lags(asker, at_first[asker].len());
        let at_answer = (!is_stored.is_empty()).then(|| self.cluster.ids(asker));
        self.check_survey(asker, random);
        self.check_census(asker, random);
        self.check_holders(asker, random);
        let at_answer = at_answer.or((!is_stored.is_empty()).then(|| self.cluster.ids(asker)));

        self.heal();
        self.cluster.run_until(|_| !is_stored.is_empty());
        assert!(is_stored.try_recv().unwrap().is_ok());
        let at_answer = at_answer.unwrap_or_else(|| self.cluster.ids(asker));
        let compared = compared.try_recv().unwrap().unwrap();
        assert!(present.iter().all(|&peer| compared.contains(&self.cluster.number(peer))));
        assert!(compared.iter().all(|&peer| at_answer.is_superset(&before[self.place(peer)])));
    }

    /// The node had so many messages at an earlier time.
    fn check_arrivals(&mut self, at: usize, earlier: Instant, had: usize) {
        let (counts, mut answer) = oneshot::channel();
        // Nothing arrives between two steps.
        let since = [
            earlier + STEP / 2,
            self.cluster.hosts[at].node.cx.started,
            self.cluster.now.at + STEP,
        ];
        self.cluster.pass(at, Input::Arrivals { since: since.into(), counts });
        let has = self.cluster.ids(at).len();
        let expected = [has - had, has - self.at_start[at].len(), 0].map(|it| it as u64);
        assert_eq!(answer.try_recv().unwrap(), expected);
    }

    /// The node had so many messages when it last reached all its peers.
    fn check_lags(&mut self, at: usize, had: usize) {
        let (before, (lags, mut answer)) = (self.holdings(), oneshot::channel());
        self.cluster.pass(at, Input::Lags(lags));
        let time = self.cluster.run_until(|_| !answer.is_empty());
        let (after, present) = (self.holdings(), self.cluster.neighbors(at));
        assert!(
            time <= if present == self.peers(at) { SECOND / 2 } else { 2 * SECOND },
            "{time:?}"
        );
        let lags = answer.try_recv().unwrap().into_iter();
        let lags = BTreeMap::from_iter(lags.map(|(peer, lag)| (self.place(peer), lag as usize)));
        assert!(self.peers(at).iter().all(|peer| lags.contains_key(peer)), "{lags:?}");
        for peer in self.peers(at) {
            let (own, lag) = (after[at].len(), lags[&peer]);
            if !present.contains(&peer) {
                assert!((before[at].len() - had..=own).contains(&lag), "{peer} lacks {lag}");
            } else if (&before[at], &before[peer]) == (&after[at], &after[peer]) {
                assert_eq!(lag, own.saturating_sub(after[peer].len()), "of {peer}");
            }
        }
    }

    /// Waits for a prompt answer from each of these nodes, and a little longer for answers that shouldn't come.
    fn collect<T>(
        &mut self,
        expected: &BTreeSet<usize>,
        mut answers: mpsc::UnboundedReceiver<T>,
        from: impl Fn(&T) -> NodeId,
    ) -> BTreeMap<usize, T> {
        let time = self.cluster.run_until(|_| answers.len() >= expected.len());
        // The daemon waits a second for the members, and a real network needs some of that time.
        assert!(time < SECOND * 3 / 4, "the answers take {time:?}");
        self.cluster.run_for(SECOND / 5);
        assert_eq!(answers.len(), expected.len());
        let answers = iter::from_fn(|| answers.try_recv().ok());
        let answers = BTreeMap::from_iter(answers.map(|it| (self.place(from(&it)), it)));
        assert!(answers.keys().eq(expected));
        answers
    }

    fn check_survey(&mut self, at: usize, random: &mut Random) {
        let names_some = !self.is_undisturbed && random.chance(3);
        let named = Vec::from_iter((0..self.size).filter(|_| names_some && random.chance(2)));
        let mut expected = self.reach(at);
        expected.retain(|it| named.is_empty() || named.contains(it));
        let Message { id, published, .. } = self.messages[random.index(self.messages.len())];
        let members = named.iter().map(|&it| self.cluster.number(it)).collect();
        let question = Question { query: 0, message: Some(id), members };
        let (before, began) = (self.holdings(), self.cluster.now);
        let (answers, received) = mpsc::unbounded_channel();
        self.cluster.pass(at, Input::Survey { question, answers });
        let answers = self.collect(&expected, received, |it| it.from);
        let after = self.holdings();

        for (&member, &Answer { from, report, asked, received }) in &answers {
            let Report { time_us, count, delivered, holds, step, .. } = report;
            let (before, after, old) = (&before[member], &after[member], &self.at_start[member]);
            let time = UNIX_EPOCH + Duration::from_micros(time_us);
            assert!(
                asked.at == began.at
                    && (began.time..=began.time + (received - began.at)).contains(&time)
            );
            assert!((before.len()..=after.len()).contains(&(count as usize)));
            assert_eq!(delivered, count - old.len() as u64);
            assert_eq!(
                report.published,
                (after - old).iter().filter(|it| it.origin == from).count() as u64
            );
            assert!(holds == before.contains(&id) || holds == after.contains(&id));
            assert_eq!(step.is_some(), holds && !old.contains(&id));
            let Some(step) = step else { continue };
            let (arrived, is_own) = (time - Duration::from_micros(step.age_us), id.origin == from);
            assert_eq!(
                [step.via == Via::Published, step.from == from, step.hops == 0],
                [is_own; 3]
            );
            assert!(if is_own { arrived == published.time } else { arrived > published.time });
            if self.is_undisturbed && !is_own {
                // The message has followed the tree, unless its publisher's direct copy came first.
                let sender = answers[&self.place(step.from)].report;
                assert_eq!((step.via, step.hops), (Via::Tree, sender.step.unwrap().hops + 1));
                if step.is_copy {
                    assert_eq!(step.from, id.origin);
                } else {
                    assert!(report.uplink == Some(step.from) || sender.uplink == Some(from));
                }
            }
        }
    }

    fn check_census(&mut self, at: usize, random: &mut Random) {
        let lists = random.chance(2);
        let wanted = match lists {
            true => Wanted::Names { glob: Some("*".into()) },
            false => Wanted::Counts(vec!["other".into(), "room".into()]),
        };
        let (tallies, received) = mpsc::unbounded_channel();
        self.cluster
            .pass(at, Input::Census { census: Census { kind: Kind::Shard, wanted }, tallies });
        for (member, (_, tally)) in self.collect(&self.reach(at), received, |it| it.0) {
            let Listeners { count, name } = self.listeners[member].clone();
            assert!(
                tally
                    == if lists { Tally::Names(vec![name]) } else { Tally::Counts(vec![0, count]) }
            );
        }
    }

    /// A member says that it has a message only when that would survive a power failure.
    fn check_holders(&mut self, at: usize, random: &mut Random) {
        self.publish(at);
        let age = if random.chance(2) { 0 } else { random.index(self.messages.len()) };
        let Message { id, ref payload, .. } = self.messages[self.messages.len() - 1 - age];
        let (holders, mut answers) = mpsc::unbounded_channel();
        self.cluster.pass(
            at,
            Input::Ask { id, key: None, need: Need::members(1 + random.index(self.size)), holders },
        );
        let (reach, mut holders) = (self.reach(at), BTreeSet::new());
        let end = self.cluster.now.at + SECOND;
        let mut expected = None;
        self.cluster.run_until(|cluster| {
            for holder in iter::from_fn(|| answers.try_recv().ok()) {
                let holder = cluster.place_of(holder);
                assert!(
                    !holders.insert(holder)
                        || cluster.hosts[holder].disk.has_synced(payload.as_bytes())
                );
            }
            let have_it =
                || reach.iter().copied().filter(|&it| cluster.ids(it).contains(&id)).collect();
            cluster.now.at >= end && holders.is_superset(expected.get_or_insert_with(have_it))
        });
    }
}

fn play(random: &mut Random) {
    let mut world = World::new(random);
    world.play_round(random);
    for _ in 0..5 {
        world.disturb(random);
        world.play_round(random);
    }
}

#[test]
fn a_wait_to_catch_up_passes_over_a_digest_that_was_already_on_its_way() {
    let (mut cluster, delay) = (Cluster::new(2), 10 * STEP);
    cluster.link = Some(Link { delay, kbit: u64::MAX });
    cluster.connect(0, 1);
    cluster.run_for(3 * SECOND);
    let catch_up = |cluster: &mut Cluster| {
        let (members, compared) = oneshot::channel();
        cluster.pass(0, Input::CatchUp(Waiter { members, stored: oneshot::channel().0 }));
        compared
    };
    let _earlier = catch_up(&mut cluster);
    cluster.run_for(delay * 3 / 2);
    let id = cluster.post(1, "t", "new");
    let mut compared = catch_up(&mut cluster);
    let time = cluster.run_until(|_| !compared.is_empty());
    assert_eq!(compared.try_recv(), Ok(Ok(vec![cluster.number(1)])));
    assert!(cluster.ids(0).contains(&id));
    assert!(time < 3 * delay, "one round trip is enough, but it takes {time:?}");
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_the_answers_to_all_questions_agree_with_the_state_of_the_cluster() {
    for_cases(16, play);
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_the_answers_agree_when_a_digest_is_stale_or_gossip_races_the_tree() {
    let seeds = [610, 832, 836, 1129, 1230, 1823, 1932].map(|it| 17_990_780_000_000 + it);
    for_seeds(seeds, |seed| play(&mut Random(hash(seed, 1))));
}
