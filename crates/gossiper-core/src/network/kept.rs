//! Payloads whose bytes the host keeps, for example on disk. The node knows their names and sizes,
//! and the host can [forget](crate::Input::Forget) them.

use alloc::vec::Vec;
use core::mem;

use crate::node::Node;
use crate::receive::Learned;
use crate::store::{Delivery, ValueIx, Via};
use crate::{Frame, Instant, NodeId, Outbox, Payload, RumorId, StreamDigest};

impl Node {
    /// Whether the node holds this rumor now. It no longer holds a forgotten one.
    #[must_use]
    pub fn holds(&self, id: RumorId) -> bool {
        self.streams.find(id).is_some()
    }

    /// The place of a rumor that the node [holds](Self::holds).
    #[doc(hidden)]
    #[must_use]
    pub fn place_of(&self, id: RumorId) -> Option<usize> {
        self.streams.find(id).map(|value| value.0 as usize)
    }

    /// Returns an exact digest of all rumors that the node has ever held, including forgotten ones.
    /// A host that forgets payloads stores it for [`restore`](Self::restore). Streams that the host has
    /// [retired](Self::retire) are left out.
    #[must_use]
    pub fn held(&self) -> Vec<StreamDigest> {
        self.streams.digest(usize::MAX)
    }

    /// Restores what the node held before a restart, if the host [keeps](Payload::kept) the
    /// payloads. They get the places 0, 1, 2 … in this order. `held` is an earlier result of
    /// [`held`](Self::held).
    ///
    /// Call this before anything else.
    pub fn restore(
        &mut self,
        rumors: impl IntoIterator<Item = (RumorId, usize)>,
        held: &[StreamDigest],
    ) {
        self.speak_only_frames();
        for (id, len) in rumors {
            let delivery = Delivery { via: Via::Tree, hops: 0 };
            let (value, _) = self.store.insert(&Payload::kept(len), delivery);
            match self.streams.note(id, value, false) {
                Ok(Some(name)) => self.store.set_name(value, name),
                Ok(None) | Err(_) => self.stats.names_refused += 1,
            }
        }
        held.iter().for_each(|stream| _ = self.give_up(stream));
    }

    /// Broadcasts a payload that the host has yet to store. The node names and delivers it now, but sends it only when the
    /// host [releases](Self::release) it. So a disk that stalls holds up no link.
    ///
    /// # Panics
    ///
    /// Like [`handle`](Self::handle).
    #[doc(hidden)]
    pub fn stage(&mut self, now: Instant, payload: &Payload, outbox: &mut Outbox) {
        self.advance_to(now);
        mem::swap(&mut self.outbox, outbox);
        self.stats.broadcasts_received += 1;
        let value = self.learn_own(payload);
        self.staged.extend(value);
        mem::swap(&mut self.outbox, outbox);
    }

    /// Whether any [staged](Self::stage) payload waits.
    #[doc(hidden)]
    #[must_use]
    pub fn has_staged(&self) -> bool {
        !self.staged.is_empty()
    }

    /// The host has stored the [staged](Self::stage) payloads before this place. A wake-up is due at once.
    #[doc(hidden)]
    pub fn release(&mut self, end: usize) {
        while let Some(&value) = self.staged.front().filter(|value| value.0 < end as u64) {
            self.staged.pop_front();
            self.push_later(value, None);
        }
        self.links_due = Some(self.now);
    }

    /// Leaves out places, as if so many payloads had come and gone. Tests use it to reach the
    /// numbers of a node that has run for years.
    #[doc(hidden)]
    pub fn skip_places(&mut self, count: usize) {
        self.summary();
        self.store.skip(count as u64);
        self.digester.skip(count);
    }

    /// Goes on as another incarnation, with everything that the node holds. Its next rumor has the
    /// sequence number 1. A host must do this before the node has broadcast 2^32 - 1 rumors.
    ///
    /// # Panics
    ///
    /// If the node knows this incarnation of itself.
    pub fn begin_incarnation(&mut self, incarnation: u64) {
        self.streams.begin((self.me, incarnation));
    }

    /// How many rumors [`held`](Self::held) has.
    pub fn rumor_count(&mut self) -> u64 {
        self.summary().count
    }

    /// Whether the node could send a peer any of these rumors.
    #[must_use]
    pub fn offers_any(&self, rumors: &StreamDigest) -> bool {
        self.streams.values_of(rumors).any(|value| !self.unreadable.contains(&value))
    }

    /// The host can read the payload at this place again, after it was
    /// [unreadable](crate::Input::Unreadable).
    pub fn offer_again(&mut self, place: usize) {
        self.unreadable.remove(&ValueIx(place as u64));
        self.lost.remove(&ValueIx(place as u64));
    }

    /// The host has no copy of an [unreadable](crate::Input::Unreadable) payload in sight. Until it
    /// [offers it again](Self::offer_again), the node tells peers that it has forgotten the rumor.
    pub fn report_lost(&mut self, place: usize) {
        self.lost.extend(self.unreadable.get(&ValueIx(place as u64)));
    }

    /// Returns those of these rumors that the node has never held, if there are any.
    #[must_use]
    pub fn missing(&self, rumors: &StreamDigest) -> Option<StreamDigest> {
        Some(self.streams.missing(rumors)).filter(|missing| !missing.beyond.is_empty())
    }

    /// Stops asking for rumors, and returns the [missing](Self::missing) ones.
    ///
    /// The node does this by itself when a peer says that it has [forgotten](crate::Frame::forgotten)
    /// them. A host that wants to ask other peers first takes them out of the frame.
    pub fn give_up(&mut self, rumors: &StreamDigest) -> Option<StreamDigest> {
        let missing = self.missing(rumors)?;
        self.recall((rumors.origin, rumors.incarnation));
        self.streams.give_up(&missing).ok()?;
        self.digester.count(&missing, 1);
        Some(missing)
    }

    /// Asks this peer for what the node lacks, instead of the one that it has asked so far.
    pub fn catch_up_with(&mut self, peer: NodeId, outbox: &mut Outbox) {
        mem::swap(&mut self.outbox, outbox);
        self.catching_up.0 = peer;
        self.catch_up(peer, false);
        mem::swap(&mut self.outbox, outbox);
    }

    /// Sends a peer the last one of these rumors that the node holds, even if the peer has it.
    pub fn send_last(&mut self, to: NodeId, rumors: &StreamDigest, outbox: &mut Outbox) {
        let Some(value) = self.streams.values_of(rumors).last() else { return };
        let rumors = Vec::from([self.rumor(value)]);
        mem::swap(&mut self.outbox, outbox);
        self.send_unnumbered(to, Frame { rumors, ..Frame::default() });
        mem::swap(&mut self.outbox, outbox);
    }

    /// Turns on [`only_frames`](crate::Config::only_frames), because the host keeps the payloads. A plain
    /// message would carry such a payload without its name, and each copy would then count as a new rumor.
    pub(crate) fn speak_only_frames(&mut self) {
        if !mem::replace(&mut self.config.only_frames, true) {
            self.refresh_place();
        }
    }

    /// Keeps the name of a payload whose bytes the host keeps. The name alone identifies the payload, so
    /// the node refuses one that has no name.
    pub(crate) fn insert_kept(
        &mut self,
        payload: &Payload,
        id: Option<RumorId>,
        delivery: Delivery,
    ) -> Learned {
        let Some(id) = id else {
            self.stats.names_refused += 1;
            return Learned::Refused;
        };
        if self.refusal(payload).is_some() {
            self.stats.payloads_refused += 1;
            return Learned::Refused;
        }
        let value = ValueIx(self.store.len() as u64);
        match self.streams.note(id, value, false) {
            Ok(Some(name)) => {
                let learned = self.insert(payload, delivery);
                self.store.set_name(value, name);
                learned
            }
            Ok(None) => self.streams.find(id).map_or(Learned::Refused, Learned::Known),
            Err(_) => {
                self.stats.names_refused += 1;
                Learned::Refused
            }
        }
    }

    pub(crate) fn forget(&mut self, places: &[usize]) {
        // The digest still counts them.
        self.summary();
        for &place in places {
            let value = ValueIx(place as u64);
            self.unreadable.remove(&value);
            self.lost.remove(&value);
            if let Some(name) = self.store.name(value).filter(|_| self.store.is_kept(value)) {
                self.streams.forget(name);
                self.store.forget(value);
            }
        }
    }
}
