//! Passes each message of a peer to its step in `tasks/`, takes frames apart, and names the values that arrive.

use alloc::vec::Vec;

use crate::link::Rates;
use crate::node::Node;
use crate::overlay::Overlay;
use crate::peers::Speaks;
use crate::store::{Delivery, ValueIx, Via};
use crate::tasks::rounds::SYNCED;
use crate::{Frame, Message, MessageId, NodeId, Output, Payload, Rumor, RumorId, Strategy};

/// Up to this many new values are always pushed on. They fit into one frame.
const BATCH: usize = 64;

/// The result of trying to keep a payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Learned {
    New(ValueIx),
    Known(ValueIx),
    /// The payload is too large, or the node is full, or the host keeps the payload and its name is unusable.
    Refused,
}

impl Learned {
    pub(crate) fn if_new(self) -> Option<ValueIx> {
        match self {
            Self::New(value) => Some(value),
            Self::Known(_) | Self::Refused => None,
        }
    }
}

impl Node {
    pub(crate) fn on_received(
        &mut self,
        from: NodeId,
        id: Option<MessageId>,
        dialect: Option<u32>,
        message: Message,
    ) {
        if from != NodeId::GUEST {
            self.on_heard(from, dialect);
        }
        if let Message::Broadcast { id: Some(name), .. } | Message::Gossip { id: Some(name), .. } =
            &message
        {
            self.on_offered((name.origin, name.incarnation));
        }
        match message {
            Message::Broadcast { payload, hops, id: name } => {
                self.on_push(from, id, &payload, hops, name);
            }
            Message::Ack { of } => self.on_plain_answer(from, of, false),
            Message::SyncOk { of, .. } => self.on_plain_answer(from, of, true),
            Message::Gossip { payload, hops, id } => self.on_gossip(from, &payload, hops, id),
            Message::Sync { payloads } => self.on_sync(from, id, payloads),
            Message::Frame(frame) => self.on_frame(from, *frame),
            Message::NotSupported { .. } => {
                self.stats.not_supported += 1;
                self.on_refused(from);
            }
        }
    }

    fn on_frame(&mut self, from: NodeId, frame: Frame) {
        let is_on_link = frame.number > 0;
        // A flood uses no links, but its pushes count as the tree's, in frames as in plain messages.
        let is_pushed = is_on_link || self.config.strategy == Strategy::Flood;
        let via = if is_pushed { Via::Tree } else { Via::Gossip };
        let is_quiet = self.is_quiet();
        let (mut new, mut copied, mut has_recalled) = (Vec::new(), Vec::new(), false);
        for Rumor { id, hops, payload } in &frame.rumors {
            has_recalled |= id.is_some_and(|id| self.on_offered((id.origin, id.incarnation)));
            let delivery = Delivery { via, hops: hops.saturating_add(1) };
            match self.learn(from, payload, *id, delivery) {
                Learned::New(value) => new.push(value),
                Learned::Known(value) => copied.extend(self.unforwarded.take(&value)),
                Learned::Refused => {}
            }
            id.iter().for_each(|id| self.note_speaker(id.origin));
        }
        if !is_on_link && is_quiet && !new.is_empty() {
            self.schedule.on_tree_failure(self.now);
        }
        for gone in &frame.forgotten {
            if let Some(rumors) = self.give_up(gone) {
                self.outbox.push(Output::Missed { rumors });
            }
        }
        let has_news = !new.is_empty() || has_recalled;
        if self.relief.end_arrival(from) && is_on_link {
            let large = Vec::from_iter(new.extract_if(.., |value| self.own_tree(*value).is_some()));
            large.into_iter().for_each(|value| self.relief.hold(self.now, value, from));
        }
        new.append(&mut copied);
        self.pass_on(from, &new, frame.is_history());
        if !self.members.is_peer(from) {
            return;
        }
        if is_on_link {
            self.on_link_frame(from, &frame);
        }
        self.compare(from, &frame, has_news);
    }

    /// Keeps the payloads of an [`Input::Merge`](crate::Input::Merge). Unlike a peer's message, that input is
    /// never duplicated on the way. So a kept payload is a new rumor, and this node names it.
    pub(crate) fn on_merge(&mut self, from: NodeId, mut payloads: Vec<Payload>) {
        for kept in payloads.extract_if(.., |payload| payload.place().is_some()) {
            if let Learned::New(value) = self.insert(&kept, SYNCED) {
                self.name_as_own(value);
                self.push_later(value, Some(from));
            }
        }
        self.take_in(from, payloads);
    }

    /// Pushes new values on. If these are a part of a long history, or most of what the node holds, it
    /// has only caught up with the others. Then the neighbors get a digest instead. Without a tree,
    /// each push takes a message of its own, so many values are left to the rounds.
    pub(crate) fn pass_on(&mut self, from: NodeId, new: &[ValueIx], is_history: bool) {
        let is_random = matches!(self.overlay, Overlay::Random);
        let are_many = new.len() > BATCH && (is_random || new.len() * 2 > self.store.len());
        if are_many || is_history && !new.is_empty() {
            for peer in self.place.targets().filter(|&peer| peer != from) {
                let is_untried = self.overlay.is_given() && self.speaks(peer) == Speaks::Unknown;
                if let Some(link) = self.links.get_mut(&peer) {
                    link.skip_values();
                    if is_untried {
                        // No frame can show that this neighbor is dead, so it gets probes until it answers.
                        link.on_silence(self.now, &Rates::of(&self.config), true);
                    }
                }
            }
        } else {
            new.iter().for_each(|&value| self.push_later(value, Some(from)));
        }
    }

    /// Keeps a payload from a peer, and notes that the peer has it.
    pub(crate) fn learn(
        &mut self,
        from: NodeId,
        payload: &Payload,
        id: Option<RumorId>,
        delivery: Delivery,
    ) -> Learned {
        let learned = match payload.place() {
            Some(_) => self.insert_kept(payload, id, delivery),
            None => self.insert(payload, delivery),
        };
        let (Learned::New(value) | Learned::Known(value)) = learned else { return learned };
        if let Some(id) = id.filter(|_| payload.place().is_none()) {
            self.note_name(value, id);
        }
        if learned == Learned::New(value) && self.store.name(value).is_none() {
            self.unnamed.push(value);
        }
        if let Some(link) = self.links.get_mut(&from) {
            link.on_holder(value);
        }
        self.note_holder(value, from);
        if from != NodeId::GUEST && self.overlay.is_direct(from) {
            match (delivery.via, learned) {
                (Via::Tree, _) => self.on_direct_delivery(value, from),
                (Via::Gossip, Learned::New(_)) => self.note_source(value, from),
                (Via::Gossip, _) => {}
            }
        }
        learned
    }

    /// Names a payload as if this node were its origin.
    pub(crate) fn name_as_own(&mut self, value: ValueIx) {
        let name = self.streams.name_next(value);
        self.store.set_name(value, name);
    }

    fn note_name(&mut self, value: ValueIx, id: RumorId) {
        let is_alias = self.store.name(value).is_some();
        match self.streams.note(id, value, is_alias) {
            Ok(Some(name)) if !is_alias => self.store.set_name(value, name),
            Ok(_) => {}
            Err(_) => self.stats.names_refused += 1,
        }
    }

    /// The origin of a named rumor understands frames, because only such nodes name rumors.
    fn note_speaker(&mut self, origin: NodeId) {
        if self.members.is_peer(origin) {
            self.peers.on_origin(origin);
        }
    }
}
