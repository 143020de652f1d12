//! Direct copies of lone messages, which save the detour through the hub of a small cluster.
//!
//! The core [says](gossiper_core::Node::copy_receivers) which messages and peers qualify. This part adds the
//! rules of a member: the load is light, the message is stored, and the peer understands copies.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::context::Context;
use super::frames::Frames;
use super::trace::Traces;
use crate::format::packet::Packet;
use crate::format::record::Record;

/// The load is light while the node has got at most so many messages within this time, from all publishers
/// together. A copy is a datagram of its own, whereas the tree's messages share frames and acknowledgements
/// as the load rises. At two messages of 100 B per second, copies add about a seventh to the traffic.
const LONE_MESSAGES: usize = 16;
const LONE_WITHIN: Duration = Duration::from_secs(2);

/// The copies of one publisher may take this many bytes within that time, which is about 250 kbit/s. Otherwise, a
/// slow member of a mesh of 25 would fill its own link with them.
const BYTES_MAX: usize = 64 << 10;
/// The bytes that a copy takes besides its message, in the headers of IP, UDP, and QUIC.
const HEADER_BYTES: usize = 64;

/// Collects this node's messages for one batch, and then sends their copies if the load is still light.
pub(super) struct Copies {
    is_enabled: bool,
    /// Each message with its place in the core.
    published: Vec<(usize, Record)>,
    /// When the last messages were copied, and the bytes of their copies.
    recent: VecDeque<(Instant, usize)>,
}

impl Copies {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self { is_enabled, published: Vec::new(), recent: VecDeque::new() }
    }

    /// Whether the node should take a copy that has arrived. Behind a gap, the message would only wait in the reorder
    /// buffer. A publisher of version 0.12 would count it toward a write's reach while the node still shows the old value.
    pub(super) fn is_useful(cx: &Context, id: RumorId) -> bool {
        let RumorId { origin, incarnation, sequence } = id;
        let upto = sequence.saturating_sub(1);
        let earlier = StreamDigest { origin, incarnation, upto, beyond: Vec::new() };
        cx.core.missing(&earlier).is_none()
            && !Frames::overflow(cx, |_| false).is_some_and(|must_wait| must_wait(id))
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
            let mut receivers = cx.core.copy_receivers(place);
            receivers.retain(|&to| cx.peers.takes_shortcuts(to));
            let bytes = receivers.len() * (record.as_bytes().len() + HEADER_BYTES);
            self.recent.retain(|&(at, _)| cx.now.at - at < LONE_WITHIN);
            if self.recent.iter().map(|&(_, bytes)| bytes).sum::<usize>() + bytes > BYTES_MAX {
                continue;
            }
            self.recent.push_back((cx.now.at, bytes));
            for to in receivers {
                by_peer.entry(to).or_default().push((id, record.clone()));
            }
        }
        let packets = by_peer.into_iter().map(|(to, copies)| (to, Packet::Copies(copies)));
        cx.batch.packets.extend(packets);
    }
}
