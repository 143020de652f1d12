//! Direct copies of small messages, which save the detour through the hub of a small cluster.
//!
//! The core [says](gossiper_core::Node::copy_receivers) which messages and peers qualify. This part adds the
//! rules of a member: the load is light, the message is stored, and the peer understands copies and has room for them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::context::Context;
use super::frames::Frames;
use super::trace::Traces;
use crate::format::packet::Packet;
use crate::format::record::Record;

/// A publisher's load is light while the copies of all its messages would take at most this many bytes per second, which is about
/// 250 kbit/s. Otherwise, a slow member of a mesh of 25 would fill its own link with copies. Beyond that rate, the publisher sends
/// no copies at all, because a copy behind a gap is useless.
const BYTES_PER_SECOND: u32 = 32 << 10;
/// A publisher may spend the bytes of this time at once.
const BURST: Duration = Duration::from_secs(2);
/// After an overload, a publisher's copies pause for at most this time.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// A larger message gets no copies, and counts as this size. So one large value doesn't end the copies of the flags after it.
const COUNTED_MAX: usize = 1 << 10;
/// A congested connection gets copies only while the node has got at most so many messages within [`BURST`], from all publishers
/// together. More copies would crowd out the tree on a slow link. These few still overtake the bulk data on the hub's link.
const QUIET_MESSAGES: usize = 16;
/// The bytes that a copy takes besides its message, in the headers of IP, UDP, and QUIC.
const HEADER_BYTES: usize = 64;

/// Collects this node's messages for one batch, and then sends their copies if the load is still light.
pub(super) struct Copies {
    is_enabled: bool,
    /// Each message with its place in the core.
    published: Vec<(usize, Record)>,
    /// When the budget will have paid for all messages so far.
    paid_at: Instant,
}

impl Copies {
    pub(super) fn new(is_enabled: bool, now: Instant) -> Self {
        Self { is_enabled, published: Vec::new(), paid_at: now }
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

    pub(super) fn on_published(&mut self, cx: &Context, place: usize, record: Record) {
        let copy_bytes = record.as_bytes().len().min(COUNTED_MAX) + HEADER_BYTES;
        // The hub gets the message along the tree.
        let receivers = cx.peers.len().saturating_sub(1);
        let cost = Duration::from_secs((receivers * copy_bytes) as u64) / BYTES_PER_SECOND;
        let limit = cx.now.at + BURST;
        self.paid_at = (self.paid_at.max(cx.now.at) + cost).min(limit + PAUSE_MAX);
        if self.is_enabled && self.paid_at <= limit {
            self.published.push((place, record));
        } else {
            self.published.clear();
        }
    }

    /// Adds the copies to the batch that stores their messages, so that they leave after it is written.
    pub(super) fn submit(
        &mut self,
        cx: &mut Context,
        traces: &Traces,
        is_congested: impl Fn(NodeId) -> bool,
    ) {
        let mut by_peer = BTreeMap::<NodeId, Vec<_>>::new();
        for (place, record) in self.published.drain(..) {
            let Some(id) = cx.core.rumor_id(place) else { continue };
            let receivers = cx.core.copy_receivers(place).into_iter();
            for to in receivers.filter(|&to| cx.peers.is_connected(to)) {
                by_peer.entry(to).or_default().push((id, record.clone()));
            }
        }
        if traces.exceed(QUIET_MESSAGES, BURST, cx.now.at) {
            by_peer.retain(|&to, _| !is_congested(to));
        }
        let packets = by_peer.into_iter().map(|(to, copies)| (to, Packet::Copies(copies)));
        cx.batch.packets.extend(packets);
    }
}
