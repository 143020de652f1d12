//! Maintains the links to the neighbors: what is due on each of them, and which nodes take over
//! when a neighbor falls silent.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use crate::link::{Due, FRAME_BYTES_MAX, FRAME_RUMORS_MAX, Link, Rates, Rtt, Surroundings};
use crate::node::Node;
use crate::overlay::{Attachment, Place, View};
use crate::peers::Speaks;
use crate::store::ValueIx;
use crate::{Frame, Instant, Message, NodeId, Rumor, Strategy};

/// After a pause, this many batches of values leave at once. The course expects four.
const BURST: u32 = 4;

/// How long after the start the first digest may go out, unless a link is in doubt. Programs that
/// compare a node's first messages don't expect one. A node with rounds also waits for one gossip
/// interval, before which the protocol allows no timed traffic.
const FIRST_DIGEST: Duration = Duration::from_secs(1);

impl Node {
    /// A peer has answered a plain message, so it may no longer be a suspect.
    pub(crate) fn end_suspicion(&mut self, from: NodeId, is_sync: bool) {
        // On a given tree, pushes announce no frames at first. So a neighbor's probes go on until an answer shows whether it
        // can get a digest. The receiver of direct deliveries needs none.
        let is_direct = self.overlay.is_direct(from);
        let ends_probes =
            is_sync || is_direct || self.speaks_frames(from) || !self.overlay.is_given();
        let Some(link) = self.links.get_mut(&from) else { return };
        if !ends_probes {
            link.repeat_missed();
        } else if link.on_answer() && !is_direct {
            // Only now can it get a digest.
            link.show_at_once();
            self.refresh_place();
        }
    }

    /// Does everything that is due on the links. With `is_flush`, it sends all waiting values and
    /// nothing else.
    pub(crate) fn tend_links(&mut self, is_flush: bool) {
        let around = self.surroundings();
        if is_flush {
            self.links.values_mut().for_each(|link| link.send_everything());
            let owing = self.links.iter().filter(|(_, link)| link.owes_values());
            let owing = owing.map(|(&peer, _)| (peer, Due::Values)).collect();
            self.speak_to_all(owing, &around);
            return;
        }
        let mut due = self.due_links(&around);
        let is_overdue = |link: &mut (NodeId, Due)| link.1 == Due::Overdue;
        let overdue: Vec<_> = due.extract_if(.., is_overdue).collect();
        if !overdue.is_empty() {
            overdue.into_iter().for_each(|(peer, _)| self.on_overdue(peer, &around));
            // Other links may have taken over.
            due = self.due_links(&around);
            due.retain_mut(|link| !is_overdue(link));
        }
        let has_values = due.iter().any(|&(_, due)| due == Due::Values);
        if self.speak_to_all(due, &around) && has_values {
            self.spend_credit();
        }
        self.repeat_unshared();
        self.limit_awaited();
    }

    /// Gives up the acknowledgements beyond the limit. Those of direct deliveries go first, because no subtree depends on them.
    fn limit_awaited(&mut self) {
        let awaited: usize = self.links.values().map(|link| link.awaited()).sum();
        let mut excess = awaited.saturating_sub(self.config.awaited_max);
        if excess == 0 {
            return;
        }
        let mut links = Vec::from_iter(&mut self.links);
        links.sort_by_key(|&(&peer, _)| !self.overlay.is_direct(peer));
        for (_, link) in links {
            let given_up = link.give_up(excess);
            self.stats.awaits_given_up += given_up as u64;
            excess = excess.saturating_sub(given_up);
        }
    }

    /// Handles a neighbor that hasn't acknowledged something in time.
    fn on_overdue(&mut self, peer: NodeId, around: &Surroundings) {
        let (now, is_given, speaks) = (self.now, self.overlay.is_given(), self.speaks(peer));
        let Some(link) = self.links.get_mut(&peer) else { return };
        if is_given
            && (link.is_suspect() || link.is_plain_overdue(now, around) || link.is_lost(now))
        {
            self.on_timeout(peer, around);
        } else if !is_given && speaks == Speaks::Plain {
            // Each plain message has its own time-out, and the neighbor still gets the next values.
            while self.has_budget()
                && let Some(value) = self.link(peer).take_overdue_plain(now, around)
            {
                self.report_undelivered(peer, value, &[]);
            }
        } else if !is_given && link.is_lost(now) {
            self.pass_over(peer);
        } else {
            self.speak(peer, Due::Overdue, around);
        }
        debug_assert!(
            !self.has_budget() || !self.is_still_due(peer, Due::Overdue, around),
            "the node would never rest: {peer} is still overdue after its time-out"
        );
    }

    /// Suspects a neighbor that has fallen silent. The nodes that take its place get the values
    /// that it hasn't acknowledged.
    pub(crate) fn pass_over(&mut self, peer: NodeId) {
        let rates = Rates::of(&self.config);
        let Some(link) = self.links.get_mut(&peer) else { return };
        let undelivered = link.suspect(self.now, &rates);
        self.schedule.on_tree_failure(self.now);
        if self.overlay.is_given() {
            return undelivered.into_iter().for_each(|value| self.bypass(peer, value));
        }
        self.unmeasured_suspects += u32::from(self.usual_rtt.is_none());
        let before = self.place.clone();
        self.refresh_place();
        let was_uplink = before.uplink == Some(peer);
        for value in undelivered {
            let heirs = self.heirs(value, peer, &before);
            heirs.iter().for_each(|&heir| self.link(heir).owe(value));
            self.report_undelivered(peer, value, &heirs);
        }
        if was_uplink && self.next_round().is_some() {
            // The next uplink may be silent too, and it takes a time-out to find out.
            self.begin_round(true);
        }
    }

    pub(crate) fn watched(&self) -> Watched<'_> {
        Watched(self)
    }

    /// Updates the node's place in the tree. The old and the new uplink soon get a frame that shows
    /// the change.
    pub(crate) fn refresh_place(&mut self) {
        let place = self.overlay.place(&self.members, &self.watched());
        let before = core::mem::replace(&mut self.place, place);
        self.links.values_mut().for_each(|link| link.compares = false);
        let Place { uplink, neighbors, .. } = self.place.clone();
        let is_flood = self.config.strategy == Strategy::Flood;
        let is_computed = self.overlay.is_computed();
        for &peer in &neighbors {
            // On a given tree, a neighbor may be another program. Only gossip rounds compare with it.
            let may_compare = !is_flood && (is_computed || self.speaks_frames(peer));
            let link = self.link(peer);
            // A node that speaks frames and doesn't relay leaves comparisons to this one.
            let is_leaf = is_computed && link.uplink() == Some(peer);
            link.compares = may_compare && (uplink == Some(peer) || is_leaf);
        }
        self.partners_behind_suspects()
            .into_iter()
            .for_each(|peer| self.link(peer).compares = true);
        let must_introduce = self.overlay.attachment() == Attachment::ByChild;
        if before.uplink != uplink && (!before.neighbors.is_empty() || must_introduce) {
            // The old uplink may have acknowledged values without passing them on.
            uplink.iter().for_each(|&peer| self.link(peer).schedule_digest());
            let told = before.uplink.into_iter().chain(uplink.filter(|_| must_introduce));
            told.for_each(|peer| self.link(peer).answer_soon());
        }
        if before.uplink.is_some_and(|peer| self.speaks(peer) == Speaks::Plain) {
            self.serve_plain_neighbors(&before);
        }
        if self.overlay.has_zones() {
            self.refresh_crossings(&before);
        }
    }

    /// The uplink has turned out to be another program, which passed nothing on. New neighbors that
    /// may not understand digests get the latest values one by one.
    fn serve_plain_neighbors(&mut self, before: &Place) {
        let first = self.store.len().saturating_sub(FRAME_RUMORS_MAX);
        for peer in self.place.neighbors.clone() {
            let is_new = before.neighbors.binary_search(&peer).is_err();
            if is_new && !self.speaks_frames(peer) {
                let values = self.store.values_from(first);
                values.for_each(|value| self.link(peer).owe(value));
            }
        }
    }

    /// A message of any kind has arrived from a peer.
    pub(crate) fn on_heard(&mut self, from: NodeId, dialect: Option<u32>) {
        let is_suspect = self.links.get(&from).is_some_and(|link| link.is_suspect());
        let has_changed = self.peers.on_heard(from, dialect, is_suspect);
        if let Some(link) = self.links.get_mut(&from) {
            link.on_heard(self.now);
            if has_changed {
                if self.overlay.is_given() && self.speaks_frames(from) {
                    self.link(from).on_switch_to_frames();
                }
                self.refresh_place();
            }
        }
    }

    /// A peer doesn't know a message. If this node sends it frames, another program has replaced
    /// the gossiper node there.
    pub(crate) fn on_refused(&mut self, from: NodeId) {
        if self.speaks_frames(from) {
            self.peers.on_refused(from);
            self.links.get_mut(&from).into_iter().for_each(|link| link.on_refused());
            self.refresh_place();
        }
        if self.overlay.is_given() {
            // The refusal may be all that another program says to a probe.
            self.links.get_mut(&from).into_iter().for_each(|link| _ = link.on_answer());
        }
    }

    /// Handles what a frame says about its link.
    pub(crate) fn on_link_frame(&mut self, from: NodeId, frame: &Frame) {
        let (rates, own) = (Rates::of(&self.config), self.streams.incarnation());
        let now = self.now;
        let heard = self.link(from).on_frame(now, &rates, own, frame);
        for &value in &heard.held {
            self.unshared.on_held(value);
            self.note_holder(value, from);
        }
        if let Some(round_trip) = heard.round_trip {
            self.usual_rtt = Some(Rtt::with(self.usual_rtt, round_trip));
        }
        if heard.is_back && self.config.only_frames && !self.overlay.is_direct(from) {
            // The other nodes return to this peer at other moments, and values get lost in between. The probe's digest
            // came too early for those values.
            self.link(from).show_at_once();
        }
        let is_tested = heard.round_trip.is_some() && self.place.crossings.untested.contains(&from);
        // If a frame outside of the link has shown the restart, a root's first frame isn't a move.
        if heard.is_back || heard.has_moved || heard.is_first || is_tested {
            self.refresh_place();
        }
    }

    /// Gathers what links need to know to decide when they need attention.
    fn surroundings(&mut self) -> Surroundings {
        let mut rates = Rates::of(&self.config);
        let given_timeout = self.overlay.is_given().then_some(rates.timeout);
        let first_digest = match self.config.strategy {
            Strategy::Hybrid => FIRST_DIGEST.max(self.config.gossip_interval),
            Strategy::Flood | Strategy::Tree | Strategy::Gossip => FIRST_DIGEST,
        };
        if self.usual_rtt.is_none() {
            // No neighbor has ever answered in time. Perhaps the network is slow (RFC 6298, 5.5).
            rates.back_off(self.unmeasured_suspects);
        }
        let burst = self.config.pace.saturating_mul(BURST - 1);
        let values_at = Instant(self.paced_until.0.saturating_sub(burst.as_nanos() as u64));
        let has_passed_on = !self.links.values().any(|link| link.owes_values());
        let acks_from = if has_passed_on { Instant::START } else { values_at };
        // Different for each node, and at most half a time-out.
        let share = (self.me.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u32;
        let digests_from = self.started_at + first_digest;
        Surroundings {
            rates,
            values_at,
            acks_from: acks_from.max(self.relief.next_release().unwrap_or_default()),
            usual_rtt: self.usual_rtt,
            turns: self.turns_of_other_links(),
            given_timeout,
            summary: self.summary(),
            learned_at: self.learned_at,
            digests_from,
            probes_from: match self.config.only_frames {
                true => Instant::START,
                // Timed traffic to another program starts after one interval at the earliest.
                false => digests_from.max(self.started_at + self.config.gossip_interval),
            },
            jitter: self.config.ack_timeout / 512 * share,
        }
    }

    /// Sends each neighbor what is due. Returns whether the outbox had room for everything. The
    /// rest stays due.
    fn speak_to_all(&mut self, due: Vec<(NodeId, Due)>, around: &Surroundings) -> bool {
        due.into_iter().all(|(peer, due)| {
            let (has_budget, before) = (self.has_budget(), self.link(peer).bytes_in_flight());
            if has_budget && due == Due::Values && self.config.only_frames {
                self.send_batch(peer, around);
            } else if has_budget {
                self.speak(peer, due, around);
            }
            if let bytes @ 1.. = self.link(peer).bytes_in_flight() - before {
                self.announce(peer, bytes, Vec::new());
            }
            has_budget
        })
    }

    /// Sends a neighbor as many short frames as a long one would fill.
    fn send_batch(&mut self, peer: NodeId, around: &Surroundings) {
        let end = self.link(peer).bytes_in_flight() + FRAME_BYTES_MAX;
        while let link = self.link(peer)
            && let first @ Some(_) = link.first_owed()
            && !link.is_busy()
            && link.bytes_in_flight() < end
        {
            self.speak(peer, Due::Values, around);
            debug_assert_ne!(self.link(peer).first_owed(), first, "a batch for {peer} never ends");
        }
    }

    /// Returns when the next link needs attention.
    pub(crate) fn next_due(&mut self) -> Option<Instant> {
        if !self.backlog.is_empty() {
            return Some(self.now);
        }
        let around = self.surroundings();
        let links = self.links.values().filter_map(|link| link.next(&around));
        links.map(|(at, _)| at).chain(self.next_repeat()).chain(self.relief.next_release()).min()
    }

    /// Charges the pacer for a batch of values. On average, a node may send one batch per pace.
    ///
    /// With credit left, it pays a tenth less. So ten values per second leave one by one at the
    /// default pace of 100 ms. Without credit, it pays a tenth more. Otherwise, if the latency
    /// equals the pace, each value would arrive just after a batch has left and wait for a whole
    /// pace.
    fn spend_credit(&mut self) {
        let (pace, tenth) = (self.config.pace, self.config.pace / 10);
        let has_left = self.now + pace.saturating_mul(BURST - 1) > self.paced_until + pace / 2;
        let cost = if has_left { pace - tenth } else { pace.saturating_add(tenth) };
        self.paced_until = self.paced_until.max(self.now) + cost;
    }

    fn due_links(&self, around: &Surroundings) -> Vec<(NodeId, Due)> {
        let due = self.links.iter().filter_map(|(&peer, link)| {
            if around.given_timeout.is_some() && link.is_plain_overdue(self.now, around) {
                // `check_acks` must find this, even if a probe has been due for longer.
                return Some((peer, Due::Overdue));
            }
            let (at, due) = link.next(around)?;
            (at <= self.now).then_some((peer, due))
        });
        due.collect()
    }

    /// Whether a link needs attention for this reason, for assertions.
    fn is_still_due(&self, peer: NodeId, due: Due, around: &Surroundings) -> bool {
        let next = self.links.get(&peer).and_then(|link| link.next(around));
        next.is_some_and(|(at, reason)| at <= self.now && reason == due)
    }

    /// Sends a neighbor a frame with everything that this node has to say to it.
    fn speak(&mut self, peer: NodeId, due: Due, around: &Surroundings) {
        let speaks_frames = self.speaks_frames(peer);
        let Self { links, store, now, .. } = self;
        let Some(link) = links.get_mut(&peer) else { return };
        // Whatever a suspect gets is a probe, except for the values on a given tree.
        let is_suspect = link.is_suspect();
        let is_probe = is_suspect && due != Due::Values;
        let has_digest = (is_probe || !is_suspect) && link.takes_digest(*now, around);
        if !speaks_frames {
            let is_unknown = self.speaks(peer) == Speaks::Unknown;
            let asks = has_digest && is_unknown || is_probe && self.overlay.is_given();
            return self.speak_plainly(peer, asks);
        }
        let asks = has_digest || is_suspect || due == Due::Overdue;
        let (frame, values) = link.frame(*now, around, asks, has_digest, |value| store.size(value));
        debug_assert!(
            due != Due::Ack || has_digest || is_probe || !values.is_empty() || !frame.asks,
            "a bare acknowledgement asks {peer} for an answer, so the two would never rest"
        );
        let values = values.into_iter().filter(|&value| self.store.has(value));
        let rumors =
            values.collect::<Vec<_>>().into_iter().map(|value| self.rumor(value)).collect();
        let streams = has_digest.then(|| self.digest());
        let incarnation = self.streams.incarnation();
        let is_computed = self.overlay.is_computed();
        let uplink = if is_computed { self.place.announced_to(peer) } else { Some(self.me) };
        self.link(peer).on_announced(uplink);
        let frame = Frame { incarnation, uplink, rumors, streams, ..frame };
        self.send(peer, Message::Frame(Box::new(frame)), false);
        debug_assert!(
            due == Due::Values || !self.is_still_due(peer, due, around),
            "the node would never stop sending to {peer}: {due:?} is still due after a frame"
        );
    }

    /// Sends a neighbor its values one by one, because it doesn't understand frames or hasn't shown
    /// yet that it does. With `asks`, it gets an empty sync instead of a digest or a probe. Its answer shows
    /// whether it understands frames.
    fn speak_plainly(&mut self, peer: NodeId, asks: bool) {
        for value in self.link(peer).take_owed() {
            let has_traveled = self.store.delivery(value).hops > 0 || self.overlay.is_direct(peer);
            let id = self.push_plainly(peer, value, has_traveled);
            let now = self.now;
            self.link(peer).plain.on_sent(id, now, value);
        }
        if asks {
            let announces = self.peers.announces_on_sync(peer, true);
            self.send(peer, Message::Sync { payloads: Vec::new() }, announces);
        }
    }

    /// Returns the link to a peer, and creates it if there is none.
    pub(crate) fn link(&mut self, peer: NodeId) -> &mut Link {
        let last = self.frame_numbers_used;
        self.links
            .entry(peer)
            .or_insert_with(|| Box::new(Link::new(last, &Rates::of(&self.config))))
    }

    /// Returns a value for a frame. If it has no name yet, this node names it.
    pub(crate) fn rumor(&mut self, value: ValueIx) -> Rumor {
        if self.store.name(value).is_none() {
            self.name_as_own(value);
        }
        Rumor {
            id: self.id_of(value),
            hops: self.store.delivery(value).hops,
            payload: self.store.payload(value),
        }
    }
}

/// The links and peers, as the overlay sees them.
pub(crate) struct Watched<'a>(&'a Node);

impl View for Watched<'_> {
    fn is_suspect(&self, peer: NodeId) -> bool {
        self.0.links.get(&peer).is_some_and(|link| link.is_suspect())
    }

    fn is_leaf(&self, peer: NodeId) -> bool {
        self.0.speaks(peer) == Speaks::Plain || self.uplink_of(peer) == Some(peer)
    }

    fn uplink_of(&self, peer: NodeId) -> Option<NodeId> {
        self.0.links.get(&peer)?.uplink()
    }

    fn is_root(&self, peer: NodeId) -> bool {
        self.0.links.get(&peer).is_some_and(|link| link.is_root())
    }

    fn has_outlasted(&self, peer: NodeId, suspect: NodeId) -> bool {
        let since = self.0.links.get(&suspect).and_then(|link| link.suspect_since());
        self.0.links.get(&peer).and_then(|link| link.answered()) > since
    }

    fn remarkable(&self) -> impl Iterator<Item = NodeId> {
        self.0.links.keys().copied()
    }
}
