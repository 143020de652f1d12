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
use core::mem;
use core::time::Duration;

use crate::large::bulk::RELAYED_INTERVAL;
use crate::link::{Oldest, Pace};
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
    /// The newest value of which a delivery has left `served`. The node would otherwise serve a long queue again and again.
    forgotten: Option<ValueIx>,
    /// The peers whose next frame is arriving slowly.
    slow_senders: BTreeSet<NodeId>,
    /// The values that wait for [`HELD_FOR`]: until when, and the peers that they came from.
    held: VecDeque<(Instant, ValueIx, NodeId)>,
    /// When the node may next [compare around](Node::compare_around) a link.
    compares_from: Instant,
}

impl Relief {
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
    fn note_served(&mut self, id: RumorId, to: NodeId) {
        let Relief { served, order, forgotten, .. } = &mut self.relief;
        if served.insert((id, to)) {
            order.push_back((id, to));
        }
        if order.len() > SERVED_MAX
            && let Some(oldest) = order.pop_front()
        {
            served.remove(&oldest);
            *forgotten = self.streams.find(oldest.0).max(*forgotten);
        }
    }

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

    /// Serves the children of a relay that receives large values slowly.
    pub(crate) fn relieve(&mut self, relay: NodeId) {
        for (child, values) in self.reliefs_of(relay) {
            self.serve(child, &values, relay);
        }
    }

    /// The children that this node should serve in place of a relay, each with its values.
    fn reliefs_of(&self, relay: NodeId) -> BTreeMap<NodeId, Vec<ValueIx>> {
        let Some(Pace(slow)) = self.slow_pace(relay) else { return BTreeMap::new() };
        let mut by_child = BTreeMap::<_, Vec<_>>::new();
        for value in self.held_up_by(relay) {
            for child in self.left_to(relay, value) {
                by_child.entry(child).or_default().push(value);
            }
        }
        // Without any measurement, only a try shows whether the relay is slow, or this node. One try at a time is enough.
        let mut others = self.links.iter().filter(|&(&peer, _)| peer != relay);
        let mut may_try = others.all(|(_, link)| link.bytes_in_flight() < LARGE);
        by_child.retain(|&child, values| {
            values.truncate(self.room_toward(child));
            !values.is_empty()
                && match self.own_pace(child, Some(relay)) {
                    Some(Pace(own)) => own * FASTER_THAN_RECEIVER < slow,
                    None => mem::take(&mut may_try),
                }
        });
        by_child
    }

    /// The pace of the link to a relay, if its oldest frame has taken a whole time-out, or will at the link's last pace.
    fn slow_pace(&self, relay: NodeId) -> Option<Pace> {
        let link = self.links.get(&relay)?;
        let frame = link.oldest_frame()?;
        let present = self
            .is_late(frame, self.now)
            .then(|| link.pace_until(self.now, frame, frame.bytes).best);
        let last = link.last_pace().map(|pace| pace.best);
        present.max(last.filter(|pace| pace.time_for(frame.bytes) >= self.config.ack_timeout))
    }

    /// The values on their way to a relay that this node could deliver in its place.
    fn held_up_by(&self, relay: NodeId) -> Vec<ValueIx> {
        let mut values = self.links.get(&relay).map_or(Vec::new(), |link| link.under_way());
        values.retain(|&value| Some(value) > self.relief.forgotten);
        // Toward another zone, small values depend on the same relay as the large ones.
        let has_large = values.iter().any(|&value| self.is_large(value));
        if !(has_large && self.overlay.is_far(relay)) {
            values.retain(|&value| self.is_large(value));
        }
        values
    }

    /// Tells the origins of the large values for a peer if those take long to reach it.
    pub(crate) fn report_slow(&mut self, to: NodeId) {
        let Some(Pace(pace)) = self.sending_pace(to) else { return };
        let mut reports = BTreeMap::<_, Vec<_>>::new();
        for value in self.oldest_large(to) {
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

    /// The pace of the frame that is advancing toward a peer, once that frame has taken a whole time-out.
    ///
    /// The pace counts only the bytes that have arrived. A relay shares its bandwidth among its children, so its
    /// whole frame would take several time-outs to prove it slow.
    fn sending_pace(&self, to: NodeId) -> Option<Pace> {
        let link = self.links.get(&to).filter(|_| self.is_sending_slowly(to))?;
        let (reported_at, arrived) = link.last_report()?;
        let frame = link.oldest_frame().filter(|&frame| self.is_late(frame, reported_at))?;
        // After a lost datagram, a stream stalls, and would seem far slower than it is. So at least a third of the frame counts as
        // arrived. An origin must be three times as fast, so it never steps in before it could have sent the whole frame itself.
        let least = frame.bytes.div_ceil(FASTER_THAN_SENDER as usize);
        Some(link.pace_until(reported_at, frame, arrived.clamp(least, frame.bytes)).best)
    }

    /// A relay sends these rumors of this node slowly.
    pub(crate) fn on_slow(
        &mut self,
        relay: NodeId,
        to: NodeId,
        rumors: &[RumorId],
        pace: Duration,
    ) {
        if self.own_pace(to, None).is_some_and(|Pace(own)| own * FASTER_THAN_SENDER < pace) {
            let values = rumors.iter().filter_map(|&id| self.streams.find(id));
            let unserved = values.filter(|&value| !self.is_served(value, to));
            let values = Vec::from_iter(unserved.take(self.room_toward(to)));
            if !values.is_empty() {
                self.serve(to, &values, relay);
            }
        }
    }

    /// Another node delivers these rumors to a peer in place of this one.
    pub(crate) fn on_served(&mut self, to: NodeId, rumors: &[RumorId]) {
        for &id in rumors {
            self.note_served(id, to);
            if let (Some(value), Some(link)) = (self.streams.find(id), self.links.get_mut(&to)) {
                link.on_holder(value);
            }
        }
    }

    /// How many values this node may deliver to a peer in place of a relay now. A link that was never measured gets one value first.
    fn room_toward(&self, to: NodeId) -> usize {
        if !self.members.is_peer(to) || self.is_sending_slowly(to) {
            return 0;
        }
        match self.links.get(&to) {
            Some(link) if link.is_suspect() => 0,
            Some(link) if link.last_pace().is_some() => usize::MAX,
            Some(link) if link.owes_values() || link.bytes_in_flight() >= LARGE => 0,
            _ => 1,
        }
    }

    /// Delivers values to a peer in place of a relay, and tells the nodes that can leave a delivery out.
    fn serve(&mut self, to: NodeId, values: &[ValueIx], relay: NodeId) {
        let rumors = Vec::from_iter(values.iter().filter_map(|&value| self.id_of(value)));
        rumors.iter().for_each(|&id| self.note_served(id, to));
        values.iter().for_each(|&value| self.link(to).owe(value));
        self.outbox.notify(relay, Notice::Served { to, rumors });
        if self.overlay.is_far(relay) {
            self.spare_border(relay, to, values);
        }
    }

    /// Tells a member of another zone that this node still delivers these values to that zone's border. Otherwise, the
    /// member would pass the large ones on to its border, and they would cross the border's slow link twice.
    fn spare_border(&mut self, border: NodeId, member: NodeId, values: &[ValueIx]) {
        let rumors = self.large_ids(values.iter().copied()).collect();
        self.outbox.notify(member, Notice::Served { to: border, rumors });
    }

    fn is_late(&self, frame: Oldest, at: Instant) -> bool {
        at - frame.sent >= self.config.ack_timeout
    }

    /// The last pace of this node's link to a peer. A link without one counts like the fastest link, apart from that to `slow_relay`.
    fn own_pace(&self, to: NodeId, slow_relay: Option<NodeId>) -> Option<Pace> {
        let own = self.links.get(&to).and_then(|link| link.last_pace());
        own.map(|pace| pace.worst).or_else(|| self.fastest_pace(slow_relay))
    }

    /// The last pace of this node's fastest link, apart from the link to `except`.
    pub(crate) fn fastest_pace(&self, except: Option<NodeId>) -> Option<Pace> {
        let others = self.links.iter().filter(|&(&peer, _)| Some(peer) != except);
        others.filter_map(|(_, link)| Some(link.last_pace()?.worst)).min()
    }
}
