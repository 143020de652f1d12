//! Generated clusters in which some members have forgotten messages, and new nodes look for those messages.
//!
//! The rule: a new node gets each message that a member still has, and gives up on the others. In both cases, it learns
//! all idempotency keys. A member that is absent counts only if a full volume has forced the messages out of the others.
//! A wait to catch up ends without that member. None of this changes if a peer reconnects or leaves during the search.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use gossiper_core::Shape;
use tokio::sync::{mpsc, oneshot};

use super::cluster::Cluster;
use super::recall::request;
use crate::cluster::links::Event;
use crate::format::packet::Packet;
use crate::format::survey::Question;
use crate::model::random::{Random, hash};
use crate::model::retention::{Retention, Retentions};
use crate::model::seeds::for_seeds;
use crate::node::{Input, Waiter};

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

/// An incident that happens while a new node waits for answers that were lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Upset {
    PeersReconnect,
    /// The last old node leaves, and the other peers reconnect.
    TellerLeaves,
}

#[derive(Debug)]
struct Case {
    is_sparse: bool,
    copies: Copies,
    /// Whether a full volume, rather than retention, has removed the messages.
    is_evicted: bool,
    upset: Option<Upset>,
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

    fn interrupt(&self, cluster: &mut Cluster, at: usize) {
        let teller = OLD.end - 1;
        if self.upset == Some(Upset::TellerLeaves) && at == NEW.end - 1 {
            for peer in cluster.neighbors(teller) {
                cluster.disconnect(peer, teller);
                cluster.tell(peer, teller, Event::Left);
            }
        }
        for at in NEW.start..=at {
            for peer in cluster.neighbors(at) {
                cluster.disconnect(at, peer);
                cluster.connect(at, peer);
            }
        }
    }

    fn play(&self, random: &mut Random) {
        let mut cluster = self.prepare();
        let floods = Rc::new(Cell::new(0));
        let (counted, mut luck) = (floods.clone(), Random(random.bits().into()));
        let is_upset = Rc::new(Cell::new(false));
        let loses_answers = is_upset.clone();
        cluster.loses = Box::new(move |packet| {
            counted.set(counted.get() + usize::from(matches!(packet, Packet::Flood { .. })));
            matches!(packet, Packet::Recalled { .. }) && luck.chance(2)
                || matches!(packet, Packet::Searched(_)) && loses_answers.get()
        });
        let keepers_peers = OLD.filter(|&at| self.peers(at).contains(&KEEPER));
        if self.copies == Copies::AtAbsentMember {
            keepers_peers.clone().for_each(|at| cluster.disconnect(at, KEEPER));
        }
        for at in NEW {
            is_upset.set(self.upset.is_some());
            self.join(&mut cluster, at);
            // An earlier question must not hide a later one.
            let question = Question { query: 0, message: None, members: Vec::new() };
            cluster.pass(at, Input::Survey { question, answers: mpsc::unbounded_channel().0 });
            cluster.run_for(SECOND / 10 * random.below(40));
            if is_upset.replace(false) {
                self.interrupt(&mut cluster, at);
            }
        }
        let all = cluster.hosts[KEEPER].node.cx.core.held();
        if self.copies == Copies::AtAbsentMember {
            let ((members, mut caught_up), (stored, _)) = (oneshot::channel(), oneshot::channel());
            cluster.pass(NEW.start, Input::CatchUp(Waiter { members, stored }));
            cluster.run_for(SECOND * (20 + random.below(10)));
            assert!(matches!(caught_up.try_recv(), Ok(Ok(_))));
            let core = &cluster.hosts[NEW.start].node.cx.core;
            assert_eq!(all.iter().any(|rumors| core.missing(rumors).is_some()), self.is_evicted);
            let stayed = keepers_peers.filter(|&at| !cluster.neighbors(at).is_empty());
            Vec::from_iter(stayed).into_iter().for_each(|at| cluster.connect(at, KEEPER));
            NEW.for_each(|at| cluster.connect(at, KEEPER));
        }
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
        let count = |at: usize| cluster.ids(at).len();
        assert!(NEW.map(count).all(|it| it >= expected), "{:?}", Vec::from_iter(NEW.map(count)));
        // A flood that came back around a cycle would go on in every step, and exceed this many times over.
        assert!(floods.get() < 2_000, "{} packets have flooded the cluster", floods.get());
    }
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_a_new_node_gives_up_on_exactly_the_messages_that_no_member_has() {
    for_seeds(0..48, |seed| {
        let number = seed as usize % 48;
        let copies = [Copies::Nowhere, Copies::AtPresentMember, Copies::AtAbsentMember][number % 3];
        let (is_sparse, is_evicted) = (number / 3 % 2 == 1, number / 6 % 2 == 1);
        // In a large cluster, the new nodes would be cut off without the teller.
        let last = if is_sparse { Upset::PeersReconnect } else { Upset::TellerLeaves };
        let upset = [None, Some(Upset::PeersReconnect), None, Some(last)][number / 12];
        let case = Case { is_sparse, copies, is_evicted, upset };
        println!("{case:?}");
        case.play(&mut Random(hash(seed, 1)));
    });
}
