//! Relieves a slow relay: a faster node delivers a large value to that relay's children.
//!
//! Each member relays large values in turn, so one slow member would delay all others.
//!
//! - If the relay *receives* slowly, its sender sees that, and serves the children. It tells the relay
//!   ([`Notice::Served`]), which then leaves those children out.
//! - If the relay *sends* slowly, it tells the value's origin ([`Notice::Slow`]), which serves the waiting child.
//! - If a long packet holds up the link to the uplink or to another zone, small values go around it by anti-entropy.
//!
//! A link isn't slow in itself, but only beside a faster one. If all links have 10 Mbit/s, the tree is the
//! quickest way. So a node steps in only if its own link to the child has been much faster.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use crate::bulk::RELAYED_INTERVAL;
use crate::link::{Link, Oldest, Pace};
use crate::node::Node;
use crate::overlay::{LARGE, View as _};
use crate::store::ValueIx;
use crate::{Instant, NodeId, Notice, RumorId};

/// A sender serves a relay's child if its own link there is this many times as fast as that to the relay.
const FASTER_THAN_RECEIVER: u32 = 2;

/// The same for an origin, beside the relay's link to the child. The relay can't take back the frame that it is
/// sending, and up to four relays share the child's bandwidth, so this needs better evidence.
const FASTER_THAN_SENDER: u32 = 3;

/// A relay waits this long before it forwards a value that has arrived slowly. A [`Notice::Served`] travels
/// behind the frames in flight, usually in the last one's datagram.
const HELD_FOR: Duration = Duration::from_millis(10);

/// How many deliveries a node remembers. A forgotten one costs a second copy.
const SERVED_MAX: usize = 4_096;

/// The deliveries that leave out a slow relay, at the node that makes them and at that relay.
#[derive(Debug, Default)]
pub(crate) struct Relief {
    /// Each rumor with its receiver. `order` has the same entries, the oldest first.
    served: BTreeSet<(RumorId, NodeId)>,
    order: VecDeque<(RumorId, NodeId)>,
    /// The peers whose next frame is arriving slowly.
    slow_senders: BTreeSet<NodeId>,
    /// The values that wait for [`HELD_FOR`]: until when, and the peers that they came from.
    held: VecDeque<(Instant, ValueIx, NodeId)>,
    /// When the node may next [compare around](Node::compare_around) a link.
    compares_from: Instant,
}

impl Relief {
    fn note_served(&mut self, id: RumorId, to: NodeId) {
        if self.served.insert((id, to)) {
            self.order.push_back((id, to));
        }
        if self.order.len() > SERVED_MAX {
            self.order.pop_front().iter().for_each(|oldest| _ = self.served.remove(oldest));
        }
    }

    pub(crate) fn on_arriving(&mut self, from: NodeId) {
        self.slow_senders.insert(from);
    }

    /// A peer's frame is complete, or never will be. Returns whether it has been arriving slowly.
    pub(crate) fn end_arrival(&mut self, from: NodeId) -> bool {
        self.slow_senders.remove(&from)
    }

    pub(crate) fn hold(&mut self, now: Instant, value: ValueIx, from: NodeId) {
        self.held.push_back((now + HELD_FOR, value, from));
    }

    pub(crate) fn next_release(&self) -> Option<Instant> {
        self.held.front().map(|&(until, ..)| until)
    }

    /// Takes the next value that has waited long enough at this time, and the peer that it came from.
    pub(crate) fn release(&mut self, now: Instant) -> Option<(ValueIx, NodeId)> {
        self.next_release().filter(|&until| until <= now)?;
        self.held.pop_front().map(|(_, value, from)| (value, from))
    }
}

impl Node {
    /// Whether a peer gets a value from another node than its parent in the value's tree.
    pub(crate) fn is_served(&self, value: ValueIx, to: NodeId) -> bool {
        self.id_of(value).is_some_and(|id| self.relief.served.contains(&(id, to)))
    }

    /// The other members of a peer's zone that this node doesn't suspect.
    pub(crate) fn zone_mates_of(&self, peer: NodeId) -> impl Iterator<Item = NodeId> {
        let (zone, view) = (self.zones.of(peer), self.watched());
        let is_mate = move |&other: &NodeId| other != peer && self.zones.of(other) == zone;
        self.members.peers().filter(is_mate).filter(move |&mate| !view.is_suspect(mate))
    }

    /// Compares with another member of a neighbor's zone, if long packets have held up the link to that neighbor
    /// for a time-out, and the shared tree leads through it. Small values wait behind those packets in both directions.
    pub(crate) fn compare_around(&mut self, neighbor: NodeId) {
        let leads_on =
            self.place.uplink == Some(neighbor) || self.place.crossings.entries.contains(&neighbor);
        let time = self.links.get(&neighbor).map_or(Duration::ZERO, |link| link.time_advancing());
        if !leads_on || time < self.config.ack_timeout || self.now < self.relief.compares_from {
            return;
        }
        self.relief.compares_from = self.now + RELAYED_INTERVAL;
        let mates = self.zone_mates_of(neighbor).filter(|&mate| !self.is_sending_slowly(mate));
        let mates = Vec::from_iter(mates);
        for drawn in self.rng.sample(mates.len(), 1) {
            self.ask_for_difference(mates[drawn]);
        }
    }

    /// The nodes that depend on a relay for a value. For the entry of another zone, the next member there
    /// stands for that zone.
    pub(crate) fn left_to(&self, relay: NodeId, value: ValueIx) -> Vec<NodeId> {
        let mut children = match self.overlay.is_far(relay) {
            true => self.zone_mates_of(relay).take(1).collect(),
            false => self.own_tree(value).map_or(Vec::new(), |tree| self.hops_below(&tree, relay)),
        };
        children.retain(|&child| !self.is_served(value, child));
        children
    }

    /// Serves the children of a relay that receives these values slowly. `is_only_slow_link` says that this
    /// node's other links keep up.
    pub(crate) fn relieve(&mut self, relay: NodeId, values: &[ValueIx], is_only_slow_link: bool) {
        let Some(link) = self.links.get(&relay) else { return };
        let present = self.late_frame(link).map(|it| link.pace_until(self.now, it.since, it.bytes));
        let Some(pace) = present.max(self.expected_pace(link)) else { return };
        let mut by_child = BTreeMap::<_, Vec<_>>::new();
        for &value in values {
            for child in self.left_to(relay, value) {
                by_child.entry(child).or_default().push(value);
            }
        }
        for (child, values) in by_child {
            // Without any measurement, only a try shows whether the relay is slow, or this node.
            let is_faster = self
                .pace_toward(child, relay)
                .map_or(is_only_slow_link, |own| own.0 * FASTER_THAN_RECEIVER < pace.0);
            if is_faster {
                self.serve(child, &values, relay);
            }
        }
    }

    /// Tells the origins of these values if they take long to reach a peer.
    ///
    /// The pace counts only the bytes that have `arrived`. A relay shares its bandwidth among its children, so its
    /// whole frame would take several time-outs to prove it slow.
    pub(crate) fn report_slow(&mut self, to: NodeId, values: &[ValueIx], arrived: usize) {
        let Some(link) = self.links.get(&to) else { return };
        let Some(frame) = self.late_frame(link) else { return };
        // After a lost datagram, a stream stalls, and would seem far slower than it is. This minimum cancels the origin's factor,
        // so the origin steps in only after the relay has spent more time on a copy than the origin needs for one.
        let least = frame.bytes.div_ceil(FASTER_THAN_SENDER as usize);
        let Pace(pace) = link.pace_until(self.now, frame.since, arrived.clamp(least, frame.bytes));
        let mut reports = BTreeMap::<_, Vec<_>>::new();
        for &value in values {
            let Some((id, tree)) = self.id_of(value).zip(self.own_tree(value)) else { continue };
            // A full uplink can starve the link to one child until that child is a suspect. It waits for the value, too.
            let starved = tree.children(self.me).filter(|&child| self.watched().is_suspect(child));
            for to in starved.chain([to]) {
                reports.entry((id.origin, to)).or_default().push(id);
            }
        }
        reports.retain(|&(origin, _), _| self.members.is_peer(origin));
        for ((origin, to), rumors) in reports {
            self.outbox.notify(origin, Notice::Slow { to, rumors, pace });
        }
    }

    /// A relay sends these rumors of this node slowly.
    pub(crate) fn on_slow(
        &mut self,
        relay: NodeId,
        to: NodeId,
        rumors: &[RumorId],
        pace: Duration,
    ) {
        if self.pace_toward(to, to).is_some_and(|own| own.0 * FASTER_THAN_SENDER < pace) {
            let values = rumors.iter().filter_map(|&id| self.streams.find(id));
            let values = Vec::from_iter(values.filter(|&value| !self.is_served(value, to)));
            self.serve(to, &values, relay);
        }
    }

    /// Another node delivers these rumors to a peer in place of this one.
    pub(crate) fn on_served(&mut self, to: NodeId, rumors: &[RumorId]) {
        for &id in rumors {
            self.relief.note_served(id, to);
            if let (Some(value), Some(link)) = (self.streams.find(id), self.links.get_mut(&to)) {
                link.on_holder(value);
            }
        }
    }

    /// Delivers values to a peer in place of a relay, unless the link to that peer is slow at the moment. A link
    /// that was never measured gets one value first.
    fn serve(&mut self, to: NodeId, values: &[ValueIx], relay: NodeId) {
        let link = self.links.get(&to);
        let is_suspect = link.is_some_and(|link| link.is_suspect());
        let room = match link
            .map(|link| (link.last_pace(), link.owes_values() || link.bytes_in_flight() >= LARGE))
        {
            Some((Some(_), _)) => values.len(),
            Some((None, true)) => 0,
            Some((None, false)) | None => 1,
        };
        let values = &values[..room.min(values.len())];
        if values.is_empty()
            || !self.members.is_peer(to)
            || is_suspect
            || self.is_sending_slowly(to)
        {
            return;
        }
        let rumors = Vec::from_iter(values.iter().filter_map(|&value| self.id_of(value)));
        rumors.iter().for_each(|&id| self.relief.note_served(id, to));
        values.iter().for_each(|&value| self.link(to).owe(value));
        self.outbox.notify(relay, Notice::Served { to, rumors });
        if self.overlay.is_far(relay) {
            // Otherwise, the large values would rise to that border, and cross its slow link twice.
            let large = values.iter().filter(|&&value| self.own_tree(value).is_some());
            let rumors = Vec::from_iter(large.filter_map(|&value| self.id_of(value)));
            self.outbox.notify(to, Notice::Served { to: relay, rumors });
        }
    }

    /// A link's oldest frame, once it has taken a whole time-out.
    fn late_frame(&self, link: &Link) -> Option<Oldest> {
        link.oldest_frame().filter(|frame| self.now - frame.sent >= self.config.ack_timeout)
    }

    /// A link's last pace, if its oldest frame will take a whole time-out at that pace.
    fn expected_pace(&self, link: &Link) -> Option<Pace> {
        let bytes = link.oldest_frame()?.bytes;
        link.last_pace().filter(|pace| pace.time_for(bytes) >= self.config.ack_timeout)
    }

    /// The last pace of the link to a peer. A link without one counts like the fastest, apart from that to `slow`.
    fn pace_toward(&self, to: NodeId, slow: NodeId) -> Option<Pace> {
        let others = self.links.iter().filter(|&(&peer, _)| peer != slow);
        let fastest = || others.filter_map(|(_, link)| link.last_pace()).min();
        self.links.get(&to).and_then(|link| link.last_pace()).or_else(fastest)
    }
}
