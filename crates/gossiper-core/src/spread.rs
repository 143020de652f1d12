//! Pushes one value in a message of its own, and floods.

use alloc::vec::Vec;

use crate::node::Node;
use crate::overlay::Overlay;
use crate::store::ValueIx;
use crate::{Frame, Message, MessageId, NodeId, RumorId};

impl Node {
    /// Pushes a new value to all neighbors but its source. Without a topology, all peers are neighbors.
    pub(crate) fn flood(&mut self, value: ValueIx, from: Option<NodeId>) {
        let neighbors = match &self.overlay {
            Overlay::Random => self.draw_peers(usize::MAX, from),
            overlay => overlay.neighbors().to_vec(),
        };
        for to in neighbors.into_iter().filter(|&to| Some(to) != from) {
            self.push_once(to, value, from.is_some());
        }
    }

    /// The name of a value, if it has one.
    pub(crate) fn id_of(&self, value: ValueIx) -> Option<RumorId> {
        self.store.name(value).map(|name| self.streams.id_of(name))
    }

    /// The node that has named a value.
    pub(crate) fn origin_of(&self, value: ValueIx) -> Option<NodeId> {
        self.id_of(value).map(|id| id.origin)
    }

    /// Pushes a value in a message of its own. On the value's first hop, `has_traveled` is false.
    pub(crate) fn push_plainly(
        &mut self,
        to: NodeId,
        value: ValueIx,
        has_traveled: bool,
    ) -> Option<MessageId> {
        let payload = self.store.payload(value);
        let hops = has_traveled.then(|| self.store.delivery(value).hops);
        let (announces, id) = self.announcement(to, value);
        self.send(to, Message::Broadcast { payload, hops, id }, announces)
    }

    /// Pushes a value to a neighbor once, and awaits no acknowledgement.
    pub(crate) fn push_once(&mut self, to: NodeId, value: ValueIx, has_traveled: bool) {
        if self.config.only_frames {
            return self.push_in_frame(to, value);
        }
        self.push_plainly(to, value, has_traveled);
    }

    /// Pushes a value with its name, in a frame that belongs to no link. The receiver doesn't answer.
    pub(crate) fn push_in_frame(&mut self, to: NodeId, value: ValueIx) {
        let rumors = Vec::from([self.rumor(value)]);
        self.send_unnumbered(to, Frame { rumors, ..Frame::default() });
    }

    /// Returns whether a push should announce that this node understands frames, and the rumor's
    /// name if so.
    pub(crate) fn announcement(&mut self, to: NodeId, value: ValueIx) -> (bool, Option<RumorId>) {
        let is_computed = self.overlay.is_computed();
        let announces = self.peers.announces_on_push(to, is_computed, self.now);
        let name = self.store.name(value).filter(|_| announces);
        (announces, name.map(|name| self.streams.id_of(name)))
    }
}
