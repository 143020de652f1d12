//! Sends a peer what its digest lacks.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::iter::Peekable;

use crate::link::{FRAME_BYTES_MAX, FRAME_RUMORS_MAX};
use crate::node::Node;
use crate::overlay::LARGE;
use crate::store::ValueIx;
use crate::streams::{Lacking, StreamId};
use crate::{Frame, NodeId, Rumor, RumorId, Strategy, StreamDigest};

impl Node {
    /// Answers a digest with a single frame. Returns whether `theirs` lacks anything.
    ///
    /// `own` is the stream that the receiver feeds itself. By name, it can't lack anything there,
    /// whatever a hostile node has made up. An empty digest asks for everything, by whatever name.
    pub(crate) fn send_missing(&mut self, own: StreamId, theirs: &[StreamDigest]) -> bool {
        self.digest();
        // Start with a random stream. Otherwise, rumors that the peer can't keep could block the
        // rest forever.
        let lacking = self.streams.lacking_in(theirs, self.rng.next_u64());
        let counts = |it: &Lacking| theirs.is_empty() || (it.id.origin, it.id.incarnation) != own;
        // On a given tree, each node may have named a value itself. One of those names is enough to deliver it.
        let (is_given, mut seen) = (self.overlay.is_given(), BTreeSet::new());
        let is_first = |it: &Lacking| !is_given || it.value.is_none_or(|value| seen.insert(value));
        let mut lacking = lacking.filter(counts).filter(is_first).peekable();
        let lacks_any = lacking.peek().is_some();
        let frame = self.next_part(own.0, &mut lacking, FRAME_BYTES_MAX, |_, _| true);
        drop(lacking);
        if let Some(frame) = frame {
            self.note_trouble(&frame);
            // No window limits these frames, so they wait while new values fill the link.
            if self.links.get(&own.0).is_none_or(|link| !link.is_busy()) {
                self.send_unnumbered(own.0, frame);
            }
        }
        lacks_any
    }

    /// Fills a frame with rumors, and says which ones between them this node has forgotten. So the
    /// receiver has no gaps there, and its next digest is short. Only values that `may_go` leave now.
    pub(crate) fn next_part(
        &self,
        to: NodeId,
        lacking: &mut Peekable<impl Iterator<Item = Lacking>>,
        bytes_max: usize,
        may_go: impl Fn(ValueIx, RumorId) -> bool,
    ) -> Option<Frame> {
        lacking.peek()?;
        let under_way = self.under_way_to(to);
        let (mut frame, mut bytes) = (Frame::default(), 0);
        let mut forgotten = BTreeMap::<_, Vec<_>>::new();
        let mut postponed = BTreeSet::new();
        while let Some(&Lacking { id, last, value }) = lacking.peek() {
            let stream = (id.origin, id.incarnation);
            match value.filter(|value| !self.lost.contains(value)) {
                // Only the first rumor of a stream makes the receiver wait for the stream before it.
                None if id.sequence == 1 && postponed.contains(&id.origin) => {}
                None => forgotten.entry(stream).or_default().push((id.sequence, last)),
                Some(value) if may_go(value, id) && self.is_due(value, to, &under_way) => {
                    bytes += self.store.size(value);
                    frame.asks = frame.rumors.len() == FRAME_RUMORS_MAX
                        || bytes > bytes_max && !frame.rumors.is_empty();
                    if frame.asks {
                        break;
                    }
                    let (hops, payload) =
                        (self.store.delivery(value).hops, self.store.payload(value));
                    // Under the name that is missing, which may be one of several.
                    frame.rumors.push(Rumor { id: Some(id), hops, payload });
                }
                Some(value) if self.unreadable.contains(&value) => {}
                Some(_) => _ = postponed.insert(id.origin),
            }
            lacking.next();
        }
        for ((origin, incarnation), beyond) in forgotten {
            frame.forgotten.push(StreamDigest { origin, incarnation, upto: 0, beyond });
        }
        (!frame.rumors.is_empty() || !frame.forgotten.is_empty()).then_some(frame)
    }

    /// The values on their way to a peer, sorted. In the pure tree, the way may lead through a neighbor: a value that waits
    /// for its time-out there must not get past that neighbor in a [comparison](Self::partners_behind_suspects).
    fn under_way_to(&self, to: NodeId) -> Vec<ValueIx> {
        let is_behind = self.overlay.is_direct(to) && self.config.strategy == Strategy::Tree;
        let neighbors = if is_behind { self.overlay.neighbors() } else { &[] };
        let links = neighbors.iter().chain([&to]).filter_map(|peer| self.links.get(peer));
        let mut values = Vec::from_iter(links.flat_map(|link| link.under_way()));
        values.sort_unstable();
        values
    }

    /// If a peer lacks rumors in a quiet moment, the tree has failed.
    pub(crate) fn note_trouble(&mut self, answer: &Frame) {
        if !answer.rumors.is_empty() && self.is_quiet() {
            self.schedule.on_tree_failure(self.now);
        }
    }

    /// Whether a peer that lacks a value should get it in answer to its digest. `under_way` lists
    /// what is on its way to the peer.
    fn is_due(&self, value: ValueIx, to: NodeId, under_way: &[ValueIx]) -> bool {
        // A value that has just arrived is probably still on its way to the others. It is sent anyway if a
        // second copy is cheap, or if the tree has failed and this node is a way around that.
        let is_urgent = if self.overlay.is_far(to) {
            self.is_troubled() && self.place.targets().any(|target| target == to)
        } else {
            self.is_troubled() || self.store.size(value) < LARGE
        };
        let is_settled = (value.0 as usize) < self.schedule.settled()
            || is_urgent
            || self.next_round().is_none();
        let is_sendable =
            self.staged.binary_search(&value).is_err() && !self.unreadable.contains(&value);
        is_settled && is_sendable && under_way.binary_search(&value).is_err()
    }
}
