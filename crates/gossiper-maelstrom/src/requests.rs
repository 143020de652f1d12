//! The node's answers to the requests of the four tasks, in the tasks' order. All other requests are in `requests/further.rs`.

mod further;

use std::borrow::Cow;
use std::collections::BTreeSet;

use gossiper_core::{Input, Instant, Node, NodeId, Outbox, Refusal, Strategy, Topology, Via};
use gossiper_wire as wire;
use gossiper_wire::{Body, List, Quotient, Value};
use log::{info, warn};

use crate::names::Names;
use crate::translate;

/// Everything that requests are about.
#[derive(Debug)]
pub(crate) struct Desk {
    pub(crate) node: Node,
    pub(crate) names: Names,
    me: NodeId,
    seed: u64,
    known: Known,
    /// The `blocked` of the last `partition`, as it was given.
    blocked: Vec<String>,
    /// Failures and direct deliveries at the last `check_acks`.
    checked: (u64, u64),
}

/// The text of all known values. Each value is added once, before the next answer, so an answer
/// only copies the text.
#[derive(Debug, Default)]
struct Known {
    items: String,
    count: usize,
}

impl Known {
    fn list(&mut self, node: &Node) -> List<'_> {
        for payload in node.payloads_from(self.count) {
            translate::push_item(&mut self.items, translate::text(payload));
        }
        self.count = node.payload_count();
        List::from_items(&self.items)
    }
}

/// An answer of Maelstrom's error codes.
fn refusal<'a>(code: u32, text: impl Into<Cow<'a, str>>) -> Option<Body<'a>> {
    Some(Body::Error { code, text: text.into() })
}

const TEMPORARILY_UNAVAILABLE: u32 = 11;
const MALFORMED_REQUEST: u32 = 12;
const KEY_DOES_NOT_EXIST: u32 = 20;

impl Desk {
    pub(crate) fn new(node: Node, names: Names, me: NodeId, seed: u64) -> Self {
        let known = Known::default();
        Self { node, names, me, seed, known, blocked: Vec::new(), checked: (0, 0) }
    }

    /// Carries a request out. `None` is the answer to what is no request but a stray reply.
    pub(crate) fn answer<'a>(
        &'a mut self,
        now: Instant,
        peer: Option<NodeId>,
        request: &'a Body<'a>,
        outbox: &mut Outbox,
    ) -> Option<Body<'a>> {
        match request {
            // All tasks.
            Body::Init { node_id, node_ids } => self.init(node_id, node_ids),
            Body::Broadcast { message, .. } => self.broadcast(now, message, outbox),
            Body::Read => Some(self.read()),
            // Task 1, fanout.
            Body::GossipStats => Some(self.gossip_stats()),
            // Task 2, rounds.
            Body::GossipRound => Some(self.gossip_round(now, outbox)),
            Body::Convergence => Some(self.convergence()),
            // Task 3, failure.
            Body::Topology { topology } => self.topology(now, topology, outbox),
            Body::CheckAcks => Some(self.check_acks(now, outbox)),
            Body::FailureStats => Some(self.failure_stats()),
            // Task 4, hybrid.
            Body::DeliveryInfo { value } => self.delivery_info(value),
            Body::HybridStats => Some(self.hybrid_stats()),
            _ => self.answer_further(now, peer, request, outbox),
        }
    }

    /// The first `init` has started the node. A second one must have the same `node_id` and `node_ids`.
    fn init(&self, node_id: &str, node_ids: &[Cow<'_, str>]) -> Option<Body<'static>> {
        let me = self.names.name(self.me);
        let mut members: BTreeSet<&str> = node_ids.iter().map(AsRef::as_ref).collect();
        members.insert(node_id);
        if node_id == me && members.into_iter().eq(self.names.members()) {
            return Some(Body::InitOk);
        }
        refusal(
            MALFORMED_REQUEST,
            format!(
                "this node is already {me} in a cluster of {}: a second init must say the same",
                self.names.members().len()
            ),
        )
    }

    /// Stores a client's `message`, and spreads it if it is new.
    fn broadcast(
        &mut self,
        now: Instant,
        message: &Value<'_>,
        outbox: &mut Outbox,
    ) -> Option<Body<'static>> {
        let payload = translate::payload(message);
        if let Some(refused) = self.node.refusal(&payload) {
            let code = match refused {
                Refusal::TooLarge { .. } => MALFORMED_REQUEST,
                Refusal::Full => TEMPORARILY_UNAVAILABLE,
            };
            return refusal(code, refused.to_string());
        }
        self.node.handle(now, Input::Broadcast(payload), outbox);
        Some(Body::BroadcastOk)
    }

    /// `messages` lists all values, in the order of their arrival.
    fn read(&mut self) -> Body<'_> {
        Body::ReadOk { messages: self.known.list(&self.node) }
    }

    /// `broadcasts_received` counts clients' broadcasts, and `gossip_messages_sent` all messages to peers, replies too.
    /// `messages_per_op` is their quotient, and `unique_messages` the number of values.
    fn gossip_stats(&self) -> Body<'static> {
        let stats = self.node.stats();
        Body::GossipStatsOk {
            broadcasts_received: stats.broadcasts_received,
            gossip_messages_sent: stats.messages_sent,
            messages_per_op: Quotient {
                numerator: stats.messages_sent,
                denominator: stats.broadcasts_received,
            },
            unique_messages: self.node.payload_count() as u64,
        }
    }

    /// Runs a round now. `peers_contacted` counts the peers that were drawn, even if there is nothing to send, and
    /// `messages_sent` the known values, each once.
    fn gossip_round(&mut self, now: Instant, outbox: &mut Outbox) -> Body<'static> {
        let messages_sent = self.node.payload_count() as u64;
        self.node.handle(now, Input::Round, outbox);
        let peers_contacted = self.node.config().fanout.min(self.node.peers().len()) as u64;
        Body::GossipRoundOk { peers_contacted, messages_sent }
    }

    /// `rounds` counts the rounds so far, and the node learned its latest value in `last_learning_round`.
    fn convergence(&self) -> Body<'static> {
        let stats = self.node.stats();
        Body::ConvergenceOk { rounds: stats.rounds, last_learning_round: stats.last_learning_round }
    }

    /// `topology` lists the neighbors of each node. If they form a tree, the node forwards along it.
    fn topology(
        &mut self,
        now: Instant,
        named: &[(Cow<'_, str>, Vec<Cow<'_, str>>)],
        outbox: &mut Outbox,
    ) -> Option<Body<'static>> {
        let mut links = Vec::with_capacity(named.len());
        for (node, neighbors) in named {
            let node = self.names.number(node);
            let neighbors = neighbors.iter().map(|neighbor| self.names.number(neighbor));
            let (Some(node), Some(neighbors)) = (node, neighbors.collect::<Option<Vec<_>>>())
            else {
                return refusal(
                    MALFORMED_REQUEST,
                    "topology names too many nodes besides node_ids",
                );
            };
            links.push((node, neighbors));
        }
        let topology = Topology::new(self.me, &links);
        let has_cycle = topology.has_cycle();
        self.node.handle(now, Input::Topology(topology), outbox);
        self.log_topology(&links, has_cycle);
        Some(Body::TopologyOk)
    }

    /// Tells the log if the node doesn't use a topology as its sender may expect.
    fn log_topology(&self, links: &[(NodeId, Vec<NodeId>)], has_cycle: bool) {
        let (me, strategy) = (self.names.name(self.me), self.node.config().strategy);
        let named = || links.iter().flat_map(|(node, neighbors)| neighbors.iter().chain([node]));
        if strategy == Strategy::Gossip {
            info!("{me} ignores the topology, because the strategy gossip pushes to random peers");
        } else if !named().any(|&node| node == self.me) {
            warn!("{me} ignores the topology, because it doesn't name {me}");
        } else if has_cycle && strategy != Strategy::Flood {
            let neighbors = self.names.list(self.node.neighbors());
            info!(
                "the topology has cycles, so {me} computes a tree instead, with the neighbors [{neighbors}]"
            );
        } else {
            let strangers =
                BTreeSet::from_iter(named().filter(|&&node| !self.names.is_member(node)));
            if !strangers.is_empty() {
                let strangers = self.names.list(&Vec::from_iter(strangers.into_iter().copied()));
                warn!("the topology names nodes that node_ids doesn't list: {strangers}");
            }
        }
    }

    /// Looks for timeouts now. `timed_out` and `direct_sent` count the overdue forwards and their direct messages since the last
    /// `check_acks`. As in the course's example, `pending` includes `timed_out`, besides the forwards that still wait.
    fn check_acks(&mut self, now: Instant, outbox: &mut Outbox) -> Body<'static> {
        self.node.handle(now, Input::CheckAcks, outbox);
        let stats = self.node.stats();
        let (failures, direct) = self.checked;
        self.checked = (stats.failures, stats.direct_deliveries);
        let timed_out = stats.failures - failures;
        Body::CheckAcksOk {
            pending: self.node.awaited().forwards as u64 + timed_out,
            timed_out,
            direct_sent: stats.direct_deliveries - direct,
        }
    }

    /// `total_failures` and `direct_deliveries` are the sums of `timed_out` and `direct_sent` since the start.
    fn failure_stats(&self) -> Body<'static> {
        let stats = self.node.stats();
        Body::FailureStatsOk {
            total_failures: stats.failures,
            direct_deliveries: stats.direct_deliveries,
        }
    }

    /// `delivered_via` and `hops` describe the first copy of `value`. A client's own broadcast has come by tree, in 0 hops.
    fn delivery_info<'a>(&self, value: &Value<'a>) -> Option<Body<'a>> {
        let Some(delivery) = self.node.delivery(value.key().as_bytes()) else {
            return refusal(KEY_DOES_NOT_EXIST, "this node does not know the value");
        };
        let delivered_via = match delivery.via {
            Via::Tree => wire::Via::Tree,
            Via::Gossip => wire::Via::Gossip,
        };
        Some(Body::DeliveryInfoOk { value: value.clone(), delivered_via, hops: delivery.hops })
    }

    /// `tree_deliveries` and `gossip_deliveries` count the values by the way of their first copy, and `total` is their sum.
    fn hybrid_stats(&self) -> Body<'static> {
        let stats = self.node.stats();
        Body::HybridStatsOk {
            tree_deliveries: stats.tree_deliveries,
            gossip_deliveries: stats.gossip_deliveries,
            total: stats.tree_deliveries + stats.gossip_deliveries,
        }
    }
}
