//! The core's frames on their way from and to peers: which ones wait for the disk, and which are needless.

use std::time::Instant;
use std::{iter, mem};

use gossiper_core::{self as core, DIALECT, Frame, Message, NodeId, Payload, Summary};

use super::{Node, Output, Peer, TICK};
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::log::write::commit::Task;

impl Peer {
    /// Notes a request for history, unless the peer has just got the same one. After a stall, the node
    /// finds many old offers at once, and the peer would answer each request with the same messages.
    fn may_ask(&mut self, summary: Summary, now: Instant) -> bool {
        let is_new = self.asked.is_none_or(|(at, old)| old != summary || now - at >= TICK / 10);
        if is_new {
            self.asked = Some((now, summary));
        }
        is_new
    }
}

impl Node {
    pub(super) fn on_frame(
        &mut self,
        from: NodeId,
        mut frame: Frame,
        records: Vec<Option<Record>>,
    ) {
        self.watch_names(from, &frame, &records);
        self.take_copies(&frame, &records);
        self.catch_ups.iter_mut().for_each(|catch_up| catch_up.on_frame(from, &frame, self.now.at));
        if frame.asks && frame.summary.count <= self.core.rumor_count() {
            // The peer needs the next digest for itself.
            self.peers.entry(from).and_modify(|peer| peer.asked = None);
        }
        let forgotten = mem::take(&mut frame.forgotten);
        let (is_history, before) = (frame.is_history(), self.core.payload_count());
        let ids: Vec<_> = frame.rumors.iter().map(|rumor| rumor.id).collect();
        let arrived = iter::zip(ids, records).filter_map(|(id, record)| Some((Some(id?), record?)));
        self.ways.begin_frame(from, &frame);
        let (id, dialect, message) = (None, Some(DIALECT), Message::Frame(Box::new(frame)));
        self.pass(core::Input::Received { from, id, dialect, message }, arrived);
        self.ways.end_frame();
        if is_history && self.core.payload_count() > before {
            self.batch.tasks.push(Task::Wait);
        }
        if !forgotten.is_empty() {
            self.search(from, &forgotten);
        }
    }

    pub(super) fn send(&mut self, to: NodeId, mut frame: Frame) {
        // Peers would answer each digest with the same messages, which this node doesn't read now.
        frame.streams.take_if(|_| self.backlog().failure(self.now.at).is_some());
        let asks_for_history = frame.number == 0 && frame.streams.is_some();
        if asks_for_history
            && self.peers.get_mut(&to).is_some_and(|it| !it.may_ask(frame.summary, self.now.at))
        {
            return;
        }
        if self.has_evicted() && self.peers.get(&to).is_some_and(|peer| peer.is_outdated) {
            // The peer would give up on these messages without asking others.
            frame.forgotten.clear();
        }
        // The host takes the others from the log.
        let fresh = |place: usize| self.fresh.get(place.checked_sub(self.first_fresh)?).cloned();
        let records = frame.rumors.iter().map(|it| it.payload.place().and_then(fresh)).collect();
        let own = frame.rumors.iter().filter(|it| it.id.is_some_and(|id| id.origin == self.me));
        let last_own = own.map(|rumor| &rumor.payload).filter_map(Payload::place).max();
        // The peer paces its history by these requests, so none of it piles up before the disk.
        let waits = last_own.is_some_and(|place| !self.log.is_stored(place))
            || asks_for_history && self.batch.bytes() > 0;
        let packet = Packet::Frame { frame, records };
        if waits {
            self.batch.packets.push((to, packet));
        } else {
            self.outputs.push(Output::Send { to, packet });
        }
    }
}
