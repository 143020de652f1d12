//! Asks all members about messages that the node has only heard of.
//!
//! Anti-entropy finds every message that some member has or has had. But a node can also know of a message that
//! no member has ever held:
//!
//! | the node has | and asks for | if no member knows it |
//! | --- | --- | --- |
//! | a preview without its original | that original | the history before it is lost, and all topics get a notice |
//! | a bookmark of an unknown stream | that stream's predecessor | subscribers with that bookmark get a notice |
//!
//! An absent member may have the message, so the node concludes nothing until that member returns or leaves the
//! list. It never gives up on the message: a member that was forgotten can come back with it, which ends the notice.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, StreamDigest};

use super::{ANSWERS_IN, CONNECTS_IN, LAST_CALL};
use crate::format::packet::{Packet, Searched};
use crate::log::write::commit::Task;
use crate::log::write::previews::Step;
use crate::model::bugs::Bug;
use crate::model::numbers::Offset;
use crate::model::ranges::digests_of;
use crate::node::context::Context;

/// How long the node waits before it repeats a question that has led to no conclusion.
const REPEATS_AFTER: Duration = Duration::from_secs(5);

/// See the [module](self).
#[derive(Default)]
pub(super) struct Hearsay {
    original: Inquiry,
    streams: Inquiry,
    /// The previews up to here need no further look: their originals have come, or a notice follows them.
    explained: Offset,
}

/// One question, which is repeated until it changes or all members have said no.
#[derive(Default)]
struct Inquiry(Option<Poll>);

/// One round of an [`Inquiry`].
struct Poll {
    rumors: Vec<StreamDigest>,
    /// When the node first asked about these messages, and when this round began.
    first_asked: Instant,
    asked: Instant,
    query: u64,
    /// The peers, whether each was asked, and when it last connected or disconnected. Any change makes the answers stale.
    peers: Vec<(NodeId, bool, Instant)>,
    silent: BTreeSet<NodeId>,
    /// Whether a member has any of the messages or has had them. Anti-entropy then does the rest.
    is_found: bool,
}

impl Hearsay {
    /// Whether members have yet to answer, so that a notice may be about to come.
    pub(super) fn is_waiting(&self) -> bool {
        self.original.0.as_ref().is_some_and(Poll::is_waiting)
    }

    pub(super) fn on_answer(&mut self, cx: &mut Context, from: NodeId, answer: &Searched) {
        let mut polls = self.original.0.iter_mut().chain(&mut self.streams.0);
        let Some(poll) = polls.find(|poll| poll.query == answer.query) else { return };
        poll.silent.remove(&from);
        poll.is_found |=
            answer.has_any || answer.has_damaged || !answer.attribution.streams.is_empty();
        self.resume(cx);
    }

    pub(super) fn resume(&mut self, cx: &mut Context) {
        let orphan = cx.log.next_unreported_preview(&mut self.explained, |id| {
            digests_of([id]).iter().any(|it| cx.core.missing(it).is_some())
        });
        if self.original.is_unknown_to_all(cx, digests_of(orphan))
            && !Bug::LostHistoryIsSilent.is_back()
        {
            // One notice stands for all previews so far.
            self.explained = cx.log.last_preview().unwrap_or(self.explained);
            cx.batch.tasks.push(Task::Preview(Step::Orphaned));
        }

        let sought = cx.log.sought_streams();
        let whole = |&(origin, incarnation): &_| StreamDigest {
            origin,
            incarnation,
            upto: u32::MAX.into(),
            beyond: Vec::new(),
        };
        if self.streams.is_unknown_to_all(cx, sought.iter().map(whole).collect()) {
            cx.log.stop_seeking(&sought);
        }
    }
}

impl Inquiry {
    /// Asks about these messages if that is due. Returns whether all members have answered that they know none.
    fn is_unknown_to_all(&mut self, cx: &mut Context, rumors: Vec<StreamDigest>) -> bool {
        let last = self.0.take().filter(|poll| poll.rumors == rumors);
        if rumors.is_empty() {
            return false;
        }
        let poll = match last {
            Some(poll) if !poll.is_stale(cx) => poll,
            Some(poll) => Poll::begin(cx, rumors, poll.first_asked),
            None => Poll::begin(cx, rumors, cx.now.at),
        };
        let is_unknown = poll.silent.is_empty() && !poll.is_found && poll.speaks_for_all(cx);
        self.0 = (!is_unknown).then_some(poll);
        is_unknown
    }
}

impl Poll {
    fn begin(cx: &mut Context, rumors: Vec<StreamDigest>, first_asked: Instant) -> Self {
        let query = cx.next_query();
        let able = cx.peers.connected();
        let silent = BTreeSet::from_iter(able.map(|(number, _)| number));
        for &to in &silent {
            cx.send(to, Packet::Search { query, rumors: rumors.clone() });
        }
        let (asked, peers) = (cx.now.at, connections(cx).collect());
        Self { rumors, first_asked, asked, query, peers, silent, is_found: false }
    }

    fn is_waiting(&self) -> bool {
        !self.is_found && !self.silent.is_empty()
    }

    fn is_stale(&self, cx: &Context) -> bool {
        let lasts = if self.is_waiting() { ANSWERS_IN } else { REPEATS_AFTER };
        cx.now.at - self.asked >= lasts || !connections(cx).eq(self.peers.iter().copied())
    }

    /// Whether no other member can have the messages, if the peers that were asked have none.
    fn speaks_for_all(&self, cx: &Context) -> bool {
        if cx.peers.is_sparse {
            // Some member is always absent. A message of any other member reaches a peer in this time.
            return cx.now.at - self.first_asked >= LAST_CALL;
        }
        let knows_members = !cx.peers.is_empty() || cx.now.at - cx.started >= CONNECTS_IN;
        knows_members && cx.peers.iter().all(|(_, peer)| peer.is_up())
    }
}

fn connections(cx: &Context) -> impl Iterator<Item = (NodeId, bool, Instant)> {
    cx.peers.iter().map(|(number, peer)| (number, peer.is_up(), peer.since))
}
