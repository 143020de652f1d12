//! Generated clusters in which some members have forgotten messages, and new nodes look for those messages.
//!
//! The rule: a new node gets each message that a member still has, and gives up on the others. In both cases, it learns
//! all idempotency keys. A member that is absent counts only if a full volume has forced the messages out of the others.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use gossiper_core::Shape;
use tokio::sync::mpsc;

use super::cluster::Cluster;
use crate::cluster::links::Event;
use crate::format::meaning::Draft;
use crate::format::packet::Packet;
use crate::format::survey::Question;
use crate::model::random::Random;
use crate::model::retention::{Retention, Retentions};
use crate::node::Input;

const SECOND: Duration = Duration::from_secs(1);
const MESSAGES: usize = 6;
/// The first nodes have got all messages. The others are new.
const OLD: Range<usize> = 0..4;
const NEW: Range<usize> = 4..6;
/// The only old node that may keep all messages. In a large cluster, the new nodes have no connection to it.
const KEEPER: usize = 0;

/// Where the messages are when the new nodes join.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Copies {
    Nowhere,
    AtPresentMember,
    AtAbsentMember,
}

#[derive(Debug)]
struct Case {
    is_sparse: bool,
    copies: Copies,
    /// Whether a full volume, rather than retention, has removed the messages.
    is_evicted: bool,
}

impl Case {
    /// The nodes before this one to which it connects. A large cluster has cycles, so a flood can come back.
    fn peers(&self, at: usize) -> Range<usize> {
        if self.is_sparse { at.saturating_sub(2)..at } else { 0..at }
    }

    fn join(&self, cluster: &mut Cluster, at: usize) {
        if self.is_sparse {
            let uplink = at.checked_sub(1).map(|uplink| cluster.number(uplink));
            cluster.pass(at, Input::Member(Event::Shape(Shape::Sparse { uplink })));
        }
        for peer in self.peers(at) {
            match peer == KEEPER && self.copies == Copies::AtAbsentMember && NEW.contains(&at) {
                true => cluster.introduce(at, peer),
                false => cluster.connect(at, peer),
            }
        }
    }

    /// Returns a cluster whose old nodes have got all messages, and keep only the last one, except for a keeper.
    fn prepare(&self) -> Cluster {
        let mut cluster = Cluster::new(NEW.end);
        let default = Retention { count: 1, ..Retention::default() };
        cluster.retentions = Retentions { default, ..Retentions::default() };
        let forgetful = OLD.filter(|&at| at != KEEPER || self.copies == Copies::Nowhere);
        forgetful.clone().for_each(|at| cluster.crash(at));
        OLD.for_each(|at| self.join(&mut cluster, at));
        for number in 0..MESSAGES {
            cluster.change(KEEPER, "t", request(number), "");
            cluster.run_for(SECOND / 5);
        }
        cluster.run_for(2 * SECOND);
        for at in forgetful.filter(|_| self.is_evicted) {
            let node = &mut cluster.hosts[at].node;
            node.search.on_evicted(&node.cx);
        }
        cluster
    }

    fn play(&self, random: &mut Random) {
        let mut cluster = self.prepare();
        let floods = Rc::new(Cell::new(0));
        let (counted, mut luck) = (floods.clone(), Random(random.bits().into()));
        cluster.loses = Box::new(move |packet| {
            counted.set(counted.get() + usize::from(matches!(packet, Packet::Flood { .. })));
            matches!(packet, Packet::Recalled { .. }) && luck.chance(2)
        });
        let keepers_peers = OLD.filter(|&at| self.peers(at).contains(&KEEPER));
        if self.copies == Copies::AtAbsentMember {
            keepers_peers.clone().for_each(|at| cluster.disconnect(at, KEEPER));
        }
        for at in NEW {
            self.join(&mut cluster, at);
            // An earlier question must not hide a later one.
            let question = Question { query: 0, message: None, members: Vec::new() };
            cluster.pass(at, Input::Survey { question, answers: mpsc::unbounded_channel().0 });
            cluster.run_for(SECOND / 10 * random.below(40));
        }
        if self.copies == Copies::AtAbsentMember {
            cluster.run_for(SECOND * (15 + random.below(15)));
            keepers_peers.for_each(|at| cluster.connect(at, KEEPER));
            NEW.for_each(|at| cluster.connect(at, KEEPER));
        }
        let all = cluster.hosts[KEEPER].node.cx.core.held();
        // A large cluster waits an hour for its absent members.
        let waits = self.is_sparse && self.is_evicted && self.copies == Copies::Nowhere;
        for at in NEW {
            cluster.run_until(|cluster| {
                let (core, log) = (&cluster.hosts[at].node.cx.core, &cluster.hosts[at].log);
                let has_key = |number| log.first_attempt("t", &request(number)).is_some();
                (0..MESSAGES).all(has_key)
                    && (waits || all.iter().all(|rumors| core.missing(rumors).is_none()))
            });
        }
        cluster.run_for(SECOND);
        let expected = match self.copies {
            Copies::AtPresentMember => MESSAGES,
            Copies::AtAbsentMember if self.is_evicted => MESSAGES,
            Copies::AtAbsentMember | Copies::Nowhere => 1,
        };
        let count = |at: usize| cluster.hosts[at].node.cx.core.payload_count();
        assert!(NEW.map(count).all(|it| it >= expected), "{:?}", Vec::from_iter(NEW.map(count)));
        assert!(floods.get() < 2_000, "{} packets have flooded the cluster", floods.get());
    }
}

fn request(number: usize) -> Draft {
    Draft::request(&number.to_string(), b"")
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_a_new_node_gives_up_on_exactly_the_messages_that_no_member_has() {
    for seed in 0..48 {
        let mut random = Random(seed);
        let copies = [Copies::Nowhere, Copies::AtPresentMember, Copies::AtAbsentMember];
        let copies = copies[seed as usize % 3];
        let case = Case { is_sparse: random.chance(2), copies, is_evicted: random.chance(2) };
        println!("seed {seed}: {case:?}");
        case.play(&mut random);
    }
}
