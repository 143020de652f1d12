//! Whether peers have this node's own messages, so that a clean stop leaves none behind.
//!
//! A peer confirms messages with a digest that lists them, or with a summary that equals this node's. Peers of all versions
//! send both in the course of anti-entropy, so a running node asks nothing. Only a node that is about to stop asks
//! for digests. Each digest also makes the core send the peer what it lacks.
//!
//! This is much weaker than a [hand-over](crate::node::HandOver). It covers only the messages that this node has published,
//! and doesn't ask how durably a peer keeps them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use gossiper_core::{Frame, NodeId, RumorId, StreamDigest, Summary};

use super::request_digest;
use crate::format::packet::Packet;
use crate::node::context::Context;

/// How often a stopping node asks the peers that haven't confirmed its messages. A peer doesn't answer the last frame of
/// a transfer, so most nodes have to ask twice. A guess.
const ASKS_EVERY: Duration = Duration::from_millis(100);

/// Tracks the node's unconfirmed messages. See the [module](self).
#[derive(Default)]
pub(in crate::node) struct Parting {
    /// In each stream of this run, the messages from the first one on that no peer has confirmed. No span is empty.
    unconfirmed: Vec<Span>,
    /// The messages that each connected peer must have, oldest first: all of this run, and the earlier streams of which
    /// the node still has any.
    owed: Vec<Span>,
    /// The peers that have confirmed all of those on their present connection.
    ///
    /// A stop waits for every connected peer, and not only for the first one. The core pushes nothing to a peer that it
    /// suspects, and jobs that run side by side could stop as soon as another job has their messages.
    served: BTreeSet<NodeId>,
    /// When a stopping node asks the other peers next.
    asks_at: Option<Instant>,
}

/// Consecutive messages of one of this node's streams.
#[derive(Clone, Copy)]
struct Span {
    incarnation: u64,
    first: u64,
    last: u64,
}

impl Parting {
    pub(in crate::node) fn new(cx: &Context) -> Self {
        let own = cx.core.held().into_iter().filter(|it| it.origin == cx.me);
        let spans = own.filter(|it| cx.core.offers_any(it)).flat_map(|stream| {
            let span = |(first, last)| Span { incarnation: stream.incarnation, first, last };
            Vec::from_iter(stream.ranges().map(span))
        });
        Self { owed: spans.collect(), ..Self::default() }
    }

    pub(in crate::node) fn on_published(&mut self, id: RumorId) {
        let RumorId { incarnation, sequence, .. } = id;
        for spans in [&mut self.unconfirmed, &mut self.owed] {
            match spans.last_mut().filter(|span| span.incarnation == incarnation) {
                Some(span) => span.last = sequence,
                None => spans.push(Span { incarnation, first: sequence, last: sequence }),
            }
        }
        self.served.clear();
    }

    /// The connection to a peer has changed. The peer may have lost its power or its folder meanwhile.
    pub(in crate::node) fn forget(&mut self, peer: NodeId) {
        self.served.remove(&peer);
    }

    pub(in crate::node) fn on_frame(&mut self, cx: &mut Context, from: NodeId, frame: &Frame) {
        if self.unconfirmed.is_empty() && (self.owed.is_empty() || self.served.contains(&from)) {
            return;
        }
        if frame.summary == summary(cx) {
            self.served.insert(from);
            self.unconfirmed.clear();
        } else if frame.streams.is_some() {
            // A peer can't get what this node has removed or can't read. That includes retired streams, which digests leave out.
            if !self.owed.iter().any(|span| cx.core.offers_any(&span.unlisted(frame, cx.me))) {
                self.served.insert(from);
            }
            self.unconfirmed.retain_mut(|span| {
                let first_lacking = span.unlisted(frame, cx.me).ranges().next();
                first_lacking.map(|(first, _)| span.first = first).is_some()
            });
        }
    }

    /// At most this many messages of this run are at no peer.
    pub(in crate::node) fn unconfirmed(&self) -> u64 {
        self.unconfirmed.iter().map(|span| span.last - span.first + 1).sum()
    }

    /// The connected peers that may lack messages of this node.
    pub(in crate::node) fn unserved(&self, cx: &Context) -> Vec<NodeId> {
        let connected = cx.peers.connected().map(|(peer, _)| peer);
        connected.filter(|peer| !self.owed.is_empty() && !self.served.contains(peer)).collect()
    }

    /// Begins to ask the peers that haven't confirmed.
    pub(in crate::node) fn begin(&mut self, cx: &Context) {
        self.asks_at = Some(cx.now.at);
    }

    pub(in crate::node) fn next_wakeup(&self) -> Option<Instant> {
        self.asks_at
    }

    pub(in crate::node) fn wake_up(&mut self, cx: &mut Context) {
        if self.asks_at.is_some_and(|at| at <= cx.now.at) {
            self.asks_at = Some(cx.now.at + ASKS_EVERY);
            self.unserved(cx).into_iter().for_each(|peer| request_digest(cx, peer));
        }
    }

    /// Sends the peers this node's last summary. The core delays its acknowledgements, so a peer that stops after this node
    /// would otherwise wait for the confirmation of messages that have long arrived.
    pub(in crate::node) fn confirm_to_peers(cx: &mut Context) {
        let frame = Frame { incarnation: cx.incarnation, summary: summary(cx), ..Frame::default() };
        cx.ask_peers(&Packet::Frame { frame, records: Vec::new() });
    }
}

impl Span {
    /// The messages of this span that a frame doesn't list in a digest.
    fn unlisted(&self, frame: &Frame, me: NodeId) -> StreamDigest {
        let Self { incarnation, first, last } = *self;
        let mut streams = frame.streams.iter().flatten();
        let stream = streams.find(|it| (it.origin, it.incarnation) == (me, incarnation));
        let (mut beyond, mut next) = (Vec::new(), first);
        for (start, end) in stream.into_iter().flat_map(|it| it.ranges()) {
            if (next + 1..=last).contains(&start) {
                beyond.push((next, start - 1));
            } else if start > last {
                break;
            }
            next = next.max(end.min(last) + 1);
        }
        beyond.extend((next <= last).then_some((next, last)));
        StreamDigest { origin: me, incarnation, upto: 0, beyond }
    }
}

/// The summary that the core puts into its frames.
fn summary(cx: &mut Context) -> Summary {
    Summary { hash: cx.core.set_digest().0 as u64, count: cx.core.rumor_count() }
}
