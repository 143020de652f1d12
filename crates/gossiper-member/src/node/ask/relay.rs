//! Carries queries and answers between members that have no connection.
//!
//! A query floods the cluster, and each node notes where it came from. Answers go back that way,
//! and those that meet travel on together.
//!
//! A full mesh floods only the query for a message's holders, and only while a zone is out of direct reach.
//! That flood enters each zone at one member, because all nodes would otherwise pass it to all.

use std::collections::BTreeMap;
use std::mem;
use std::time::{Duration, Instant};

use gossiper_core::NodeId;

use crate::format::packet::Packet;
use crate::node::Output;
use crate::node::context::Context;

/// How long a node remembers a query. A stalled peer can bring it again much later.
const ROUTE_TIME: Duration = Duration::from_secs(600);
/// After this time, a lower incarnation counts as new, because its member may have been restored.
const RESTORED_AFTER: Duration = Duration::from_secs(10);
/// How long answers wait for others. One by one, a thousand would overflow a peer's queue.
const GATHER_TIME: Duration = Duration::from_millis(2);
/// Answers travel together until they [hold](Packet::held_bytes) this many bytes, so that they fit into a packet.
const GATHERED_BYTES: usize = 1 << 20;

/// The routes back to the members that have asked, and the answers on their way there.
#[derive(Default)]
pub(in crate::node) struct Relay {
    /// By the member that has asked.
    routes: BTreeMap<NodeId, Route>,
    /// By the same member, each with its sender.
    answers: BTreeMap<NodeId, Vec<(NodeId, Packet)>>,
    /// When they go on. It is set exactly while there are answers.
    sends_at: Option<Instant>,
}

/// The latest query of a member, and the peer that has brought it first.
struct Route {
    incarnation: u64,
    query: u64,
    peer: NodeId,
    since: Instant,
}

/// The peers that get a flood from this node. The list may include the one that has brought it.
fn next_hops(cx: &Context, from: NodeId, question: &Packet) -> Vec<NodeId> {
    let connected = cx.peers.connected().map(|(peer, _)| peer);
    let is_mate = |&peer: &NodeId| cx.peers.zone(peer) == cx.peers.zone(cx.me);
    if !cx.peers.is_zoned_mesh() || !matches!(question, Packet::Ask { .. }) {
        connected.collect()
    } else if is_mate(&from) {
        Vec::new()
    } else {
        connected.filter(is_mate).chain(cx.peers.entries(cx.me)).collect()
    }
}

impl Relay {
    /// Takes a query to the zones that this node can only reach through others.
    pub(super) fn ask_around(cx: &mut Context, question: &Packet) {
        if !cx.peers.is_zoned_mesh() || !cx.peers.misses_a_zone(cx.me) {
            return;
        }
        let (origin, number) = (cx.me, (cx.incarnation, cx.next_query()));
        for to in cx.peers.entries(origin) {
            let packet = Packet::Flood { origin, number, question: Box::new(question.clone()) };
            cx.outputs.push(Output::Send { to, packet });
        }
    }

    /// Forwards a query that is new. Returns whether this node must answer it: the origin's own peers
    /// have got it directly.
    pub(in crate::node) fn on_flood(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        origin: NodeId,
        number: (u64, u64),
        question: &Packet,
    ) -> bool {
        let (incarnation, query) = number;
        let is_later = |route: &Route| {
            (route.incarnation, route.query) >= number
                && (route.incarnation == incarnation || cx.now.at - route.since < RESTORED_AFTER)
        };
        if origin == cx.me || self.routes.get(&origin).is_some_and(is_later) {
            return false;
        }
        self.routes.insert(origin, Route { incarnation, query, peer: from, since: cx.now.at });
        for to in next_hops(cx, from, question).into_iter().filter(|&to| to != from) {
            let packet = Packet::Flood { origin, number, question: Box::new(question.clone()) };
            cx.outputs.push(Output::Send { to, packet });
        }
        !cx.peers.is_connected(origin)
    }

    /// The peer and the packet that take an answer to the member that has asked.
    pub(in crate::node) fn address(
        &self,
        cx: &Context,
        to: NodeId,
        answer: Packet,
    ) -> (NodeId, Packet) {
        match self.routes.get(&to) {
            Some(route) if !cx.peers.is_connected(to) => {
                (route.peer, Packet::Answers { to, answers: vec![(cx.me, answer)] })
            }
            _ => (to, answer),
        }
    }

    /// Takes answers for another member.
    pub(in crate::node) fn gather(
        &mut self,
        cx: &Context,
        to: NodeId,
        answers: Vec<(NodeId, Packet)>,
    ) {
        self.answers.entry(to).or_default().extend(answers);
        self.sends_at.get_or_insert(cx.now.at + GATHER_TIME);
    }

    pub(in crate::node) fn next_wakeup(&self) -> Option<Instant> {
        self.sends_at
    }

    /// Forwards the gathered answers if they are due.
    pub(in crate::node) fn wake_up(&mut self, cx: &mut Context) {
        if self.sends_at.take_if(|at| *at <= cx.now.at).is_none() {
            return;
        }
        for (to, answers) in mem::take(&mut self.answers) {
            let Some(route) = self.routes.get(&to) else { continue };
            let (mut part, mut bytes) = (Vec::new(), 0);
            for (from, answer) in answers {
                if bytes >= GATHERED_BYTES {
                    cx.send(route.peer, Packet::Answers { to, answers: mem::take(&mut part) });
                    bytes = 0;
                }
                bytes += answer.held_bytes();
                part.push((from, answer));
            }
            cx.send(route.peer, Packet::Answers { to, answers: part });
        }
    }

    pub(in crate::node) fn tick(&mut self, cx: &Context) {
        self.routes.retain(|_, route| cx.now.at - route.since < ROUTE_TIME);
    }
}
