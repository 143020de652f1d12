//! Asks members to which a node has no connection.
//!
//! A question floods the cluster, and each node notes where it came from. Answers go back that way,
//! and those that meet travel on together.

use std::collections::BTreeMap;
use std::mem;
use std::time::{Duration, Instant};

use gossiper_core::NodeId;

use super::{Node, Output};
use crate::format::packet::Packet;

/// How long a node remembers a question. A stalled peer can bring it again much later.
const ROUTE_TIME: Duration = Duration::from_secs(600);
/// After this time, a lower incarnation counts as new, because its member may have been restored.
const RESTORED_AFTER: Duration = Duration::from_secs(10);
/// How long answers wait for others. One by one, a thousand would overflow a peer's queue.
const GATHER_TIME: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(super) struct Relay {
    /// By the member that has asked.
    routes: BTreeMap<NodeId, Route>,
    answers: BTreeMap<NodeId, Vec<(NodeId, Packet)>>,
    pub(super) sends_at: Option<Instant>,
}

/// The latest question of a member, and the peer that has brought it first.
struct Route {
    number: (u64, u64),
    peer: NodeId,
    since: Instant,
}

impl Node {
    pub(super) fn ask_peers(&mut self, question: &Packet) {
        let peers = self.peers.iter().filter(|(_, peer)| peer.is_up);
        self.outputs.extend(peers.map(|(&to, _)| Output::Send { to, packet: question.clone() }));
    }

    /// Asks all members. Each handles the question as if it came directly, and [addresses](Self::address)
    /// its answer.
    pub(super) fn ask_members(&mut self, question: Packet) {
        self.ask_peers(&question);
        if self.is_sparse {
            let number = (self.own.incarnation, self.next_query());
            self.ask_peers(&Packet::Flood {
                origin: self.me,
                number,
                question: Box::new(question),
            });
        }
    }

    pub(super) fn on_flood(
        &mut self,
        from: NodeId,
        origin: NodeId,
        number: (u64, u64),
        question: Box<Packet>,
    ) {
        let is_later = |it: &Route| {
            it.number >= number
                && (it.number.0 == number.0 || self.now.at - it.since < RESTORED_AFTER)
        };
        if origin == self.me || self.relay.routes.get(&origin).is_some_and(is_later) {
            return;
        }
        self.relay.routes.insert(origin, Route { number, peer: from, since: self.now.at });
        for (&to, _) in self.peers.iter().filter(|&(&to, peer)| peer.is_up && to != from) {
            let packet = Packet::Flood { origin, number, question: question.clone() };
            self.outputs.push(Output::Send { to, packet });
        }
        if !self.is_connected(origin) {
            self.on_packet(origin, *question);
        }
    }

    pub(super) fn is_connected(&self, member: NodeId) -> bool {
        self.peers.get(&member).is_some_and(|peer| peer.is_up)
    }

    /// The peer and the packet that take an answer to the member that has asked.
    pub(super) fn address(&self, to: NodeId, answer: Packet) -> (NodeId, Packet) {
        match self.relay.routes.get(&to).filter(|_| !self.is_connected(to)) {
            Some(route) => (route.peer, Packet::Answers { to, answers: vec![(self.me, answer)] }),
            None => (to, answer),
        }
    }

    /// Answers the member that has asked, which may be this node.
    pub(super) fn answer(&mut self, to: NodeId, answer: Packet) {
        match self.address(to, answer) {
            (to, packet) if to == self.me => self.on_packet(to, packet),
            (to, packet) => self.outputs.push(Output::Send { to, packet }),
        }
    }

    pub(super) fn on_answers(&mut self, to: NodeId, answers: Vec<(NodeId, Packet)>) {
        if to == self.me {
            answers.into_iter().for_each(|(from, answer)| self.on_packet(from, answer));
        } else {
            self.relay.answers.entry(to).or_default().extend(answers);
            self.relay.sends_at.get_or_insert(self.now.at + GATHER_TIME);
        }
    }

    pub(super) fn relay_answers(&mut self) {
        if self.relay.sends_at.take_if(|at| *at <= self.now.at).is_some() {
            for (to, answers) in mem::take(&mut self.relay.answers) {
                let packet = Packet::Answers { to, answers };
                self.outputs.extend(
                    self.relay.routes.get(&to).map(|it| Output::Send { to: it.peer, packet }),
                );
            }
        }
    }

    pub(super) fn forget_routes(&mut self) {
        self.relay.routes.retain(|_, route| self.now.at - route.since < ROUTE_TIME);
    }
}
