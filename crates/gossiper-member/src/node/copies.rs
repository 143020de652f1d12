//! Direct copies of lone messages, which save the detour through the hub of a small cluster.
//!
//! The core [says](gossiper_core::Node::copy_receivers) which messages and peers qualify. This part adds the
//! rules of a member: the load is light, the message is stored, and the peer understands copies.

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_core::NodeId;

use super::context::Context;
use super::trace::Traces;
use crate::format::packet::Packet;
use crate::format::record::Record;

/// The load is light while the node has got at most so many messages within this time, from all publishers
/// together. A copy is a datagram of its own, whereas the tree's messages share frames and acknowledgements
/// as the load rises. Up to this rate, the copies of 100-byte messages add a fifth to a node's traffic at most.
const LONE_MESSAGES: usize = 16;
const LONE_WITHIN: Duration = Duration::from_secs(2);

/// Collects this node's messages for one batch, and then sends their copies if the load is still light.
pub(super) struct Copies {
    is_enabled: bool,
    /// Each message with its place in the core.
    published: Vec<(usize, Record)>,
}

impl Copies {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self { is_enabled, published: Vec::new() }
    }

    /// Call this when the traces have the message.
    pub(super) fn on_published(
        &mut self,
        cx: &Context,
        traces: &Traces,
        place: usize,
        record: Record,
    ) {
        if !self.is_enabled || traces.exceed(LONE_MESSAGES, LONE_WITHIN, cx.now.at) {
            self.published.clear();
        } else {
            self.published.push((place, record));
        }
    }

    /// Adds the copies to the batch that stores their messages, so that they leave after it is written.
    pub(super) fn submit(&mut self, cx: &mut Context) {
        let mut by_peer = BTreeMap::<NodeId, Vec<_>>::new();
        for (place, record) in self.published.drain(..) {
            let Some(id) = cx.core.rumor_id(place) else { continue };
            let receivers = cx.core.copy_receivers(place).into_iter();
            for to in receivers.filter(|&to| cx.peers.takes_shortcuts(to)) {
                by_peer.entry(to).or_default().push((id, record.clone()));
            }
        }
        let packets = by_peer.into_iter().map(|(to, copies)| (to, Packet::Copies(copies)));
        cx.batch.packets.extend(packets);
    }
}
