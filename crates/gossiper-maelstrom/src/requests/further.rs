//! The requests that none of the four tasks mentions. They come from the course's other exercises on gossip: anti-entropy
//! with digests, choosing a fanout, broadcast along a tree, and partitions. `PROTOCOL.md` lists their fields.

use std::borrow::Cow;
use std::time::Duration;

use gossiper_core::{Input, Instant, NodeId, Outbox};
use gossiper_wire::{Body, List};

use super::{Desk, MALFORMED_REQUEST, refusal};
use crate::{theory, translate};

impl Desk {
    /// Like [`answer`](Self::answer), for these requests.
    pub(super) fn answer_further<'a>(
        &'a mut self,
        now: Instant,
        peer: Option<NodeId>,
        request: &'a Body<'a>,
        outbox: &mut Outbox,
    ) -> Option<Body<'a>> {
        Some(match request {
            Body::Digest => Body::DigestOk {
                digest: self.node.set_digest().to_string().into(),
                count: self.node.payload_count() as u64,
            },
            Body::DigestSync { remote_digest, remote_messages } => {
                return self.digest_sync(now, peer, remote_digest, *remote_messages, outbox);
            }
            Body::Configure { fanout, gossip_interval_ms } => {
                let input = Input::Configure {
                    fanout: fanout.map(|fanout| usize::try_from(fanout).unwrap_or(usize::MAX)),
                    gossip_interval: gossip_interval_ms.map(Duration::from_millis),
                };
                self.node.handle(now, input, outbox);
                Body::ConfigureOk
            }
            Body::CalcFanout { nodes, target_prob, rounds } => {
                return calc_fanout(*nodes, *target_prob, *rounds);
            }
            Body::SimulateGossip { nodes, fanout, rounds, trials } => {
                return self.simulate_gossip([*nodes, *fanout, *rounds, *trials]);
            }
            Body::TreeInfo => Body::TreeInfoOk {
                neighbors: self
                    .node
                    .neighbors()
                    .iter()
                    .map(|&id| self.names.name(id).into())
                    .collect(),
                message_count: self.node.payload_count() as u64,
            },
            Body::Partition { blocked } => self.partition(now, blocked, outbox),
            Body::Heal => {
                self.partition(now, &[], outbox);
                Body::HealOk
            }
            Body::PartitionStatus => Body::PartitionStatusOk {
                blocked: self.blocked.iter().map(Cow::from).collect(),
                is_partitioned: !self.blocked.is_empty(),
                messages_dropped: self.node.stats().partition_drops,
            },
            _ => return None,
        })
    }

    fn digest_sync(
        &mut self,
        now: Instant,
        peer: Option<NodeId>,
        remote_digest: &str,
        remote_messages: Option<List<'_>>,
        outbox: &mut Outbox,
    ) -> Option<Body<'_>> {
        if self.node.set_digest().to_string() == remote_digest {
            let (matched, transferred, local_messages) = (true, 0, None);
            return Some(Body::DigestSyncOk { matched, transferred, local_messages });
        }
        let known_before = self.node.payload_count();
        if let Some(remote) = remote_messages {
            let payloads = match translate::payloads(remote) {
                Ok(payloads) => payloads,
                Err(error) => return refusal(error.code(), error.text().to_owned()),
            };
            let from = peer.unwrap_or(NodeId::GUEST);
            self.node.handle(now, Input::Merge { from, payloads }, outbox);
        }
        Some(Body::DigestSyncOk {
            matched: false,
            transferred: (self.node.payload_count() - known_before) as u64,
            local_messages: Some(self.known.list(&self.node)),
        })
    }

    fn simulate_gossip(&self, sizes: [u64; 4]) -> Option<Body<'static>> {
        let [nodes, fanout, rounds, trials] = sizes;
        match theory::simulate(nodes, fanout, rounds, trials, self.seed) {
            Ok(epidemic) => Some(Body::SimulateGossipOk {
                delivery_rate: epidemic.delivery_rate,
                avg_rounds_to_all: epidemic.rounds_to_all,
            }),
            Err(error) => refusal(MALFORMED_REQUEST, error.to_string()),
        }
    }

    fn partition(
        &mut self,
        now: Instant,
        blocked: &[Cow<'_, str>],
        outbox: &mut Outbox,
    ) -> Body<'static> {
        self.blocked = blocked.iter().map(|name| name.to_string()).collect();
        // One that is not known yet may be named by a later topology.
        let ids = blocked.iter().filter_map(|name| self.names.number(name));
        self.node.handle(now, Input::Partition(ids.collect()), outbox);
        Body::PartitionOk
    }
}

fn calc_fanout(nodes: u64, target_prob: f64, rounds: u64) -> Option<Body<'static>> {
    match theory::min_fanout(nodes, target_prob, rounds) {
        Some((min_fanout, miss_prob)) => Some(Body::CalcFanoutOk { min_fanout, miss_prob }),
        None => refusal(
            MALFORMED_REQUEST,
            format!(
                "calc_fanout needs nodes >= 2, rounds >= 1 and 0 <= target_prob <= 1, \
                 not {nodes}, {rounds} and {target_prob}"
            ),
        ),
    }
}
