//! Finds nodes that have stopped answering their clients.

use std::time::Duration;

use gossiper_core::Instant;

use super::CLIENT_TIMEOUT;

/// A node hangs if it has left a request unanswered for this long after all faults have ended, and
/// until the end. On a slow machine, a sound node may answer after its client has given up.
const SILENCE_MIN: Duration = Duration::from_secs(10);

/// The requests that a node leaves unanswered.
#[derive(Clone, Copy, Debug, Default)]
struct Silence {
    /// When it got the first broadcast that it has left unanswered since.
    broadcast: Option<Instant>,
    /// The same for all other requests.
    other: Option<Instant>,
    /// The same for requests of any type.
    any: Option<Instant>,
    /// The answers that it has given its peers while a client waited, since it last answered a client, and when it gave the last one.
    peer_answers: u64,
    last_peer_answer: Instant,
    /// The requests that it had got from its peers when `any` began.
    earlier_requests: u64,
    /// Whether it has answered a broadcast before an older `read`, which a mere backlog doesn't explain.
    has_skipped_read: bool,
}

/// A node that hangs: it runs, no fault affects it, and it has stopped answering.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Hanging {
    pub(super) node: usize,
    /// The only type of request that it doesn't answer; `None` if it answers nothing.
    pub(super) only: Option<&'static str>,
    /// When it got the first request that it didn't answer.
    pub(super) since: Instant,
    /// The peers' requests that may have kept it busy: those before its silence, or those that it kept answering instead.
    pub(super) load: u64,
}

/// The silence of each node.
#[derive(Debug)]
pub(super) struct Silences {
    nodes: Vec<Silence>,
    /// The requests that each node has got from its peers.
    peer_requests: Vec<u64>,
    /// When the first of the active faults started.
    faulty_since: Option<Instant>,
    /// When the last fault ended.
    healed_at: Instant,
}

impl Silences {
    pub(super) fn new(nodes: usize) -> Self {
        let (nodes, peer_requests) = (vec![Silence::default(); nodes], vec![0; nodes]);
        Self { nodes, peer_requests, faulty_since: None, healed_at: Instant::START }
    }

    fn of(&mut self, node: usize, is_broadcast: bool) -> &mut Option<Instant> {
        let silence = &mut self.nodes[node];
        if is_broadcast { &mut silence.broadcast } else { &mut silence.other }
    }

    /// A node has got a client's request.
    pub(super) fn on_request(&mut self, node: usize, is_broadcast: bool, at: Instant) {
        self.of(node, is_broadcast).get_or_insert(at);
        let silence = &mut self.nodes[node];
        if silence.any.is_none() {
            (silence.any, silence.earlier_requests) = (Some(at), self.peer_requests[node]);
        }
    }

    pub(super) fn on_peer_request(&mut self, node: usize) {
        self.peer_requests[node] += 1;
    }

    /// A node has answered a request in time.
    pub(super) fn on_answer(&mut self, node: usize, is_broadcast: bool) {
        let asked = self.of(node, is_broadcast).take();
        let silence = &mut self.nodes[node];
        silence.has_skipped_read = silence.other.is_some_and(|read| Some(read) < asked);
        (silence.any, silence.peer_answers) = (None, 0);
    }

    /// A node has answered a peer, so it still reads its input.
    pub(super) fn on_peer_answer(&mut self, node: usize, now: Instant) {
        let silence = &mut self.nodes[node];
        silence.peer_answers += u64::from(silence.any.or(silence.other).is_some());
        silence.last_peer_answer = now;
    }

    /// Since when a node has left a request unanswered that isn't a broadcast, and the peers' requests during its silence.
    pub(super) fn unanswered_read(&self, node: usize) -> Option<(Instant, u64)> {
        let silence = &self.nodes[node];
        Some((silence.other?, self.peer_requests[node] - silence.earlier_requests))
    }

    /// A node has sent a client anything else, or a fault has hit it.
    pub(super) fn forgive(&mut self, node: usize) {
        self.nodes[node] = Silence::default();
    }

    /// A fault has started.
    pub(super) fn on_fault(&mut self, now: Instant) {
        self.faulty_since.get_or_insert(now);
    }

    /// No fault is active any more. A node may answer a request only after it has reached other
    /// nodes, and the faults may have kept it from that. They don't explain a silence that had
    /// already lasted when they started.
    pub(super) fn on_healed(&mut self, now: Instant) {
        let Some(faulty_since) = self.faulty_since.take() else { return };
        self.healed_at = now;
        for silence in &mut self.nodes {
            for since in [&mut silence.broadcast, &mut silence.other] {
                since.take_if(|since| faulty_since < *since + CLIENT_TIMEOUT);
            }
        }
    }

    /// When it will be certain which nodes hang, unless they answer before.
    pub(super) fn certain_at(&self, now: Instant) -> Instant {
        let since = self.nodes.iter().flat_map(|silence| [silence.broadcast, silence.other]);
        let certain_at = |since: Instant| since.max(self.healed_at) + SILENCE_MIN;
        since.flatten().map(certain_at).fold(now, Instant::max)
    }

    /// The nodes that hang at the end of a run. If some answer nothing, those that answer reads may
    /// only be waiting for them, and are left out.
    pub(super) fn hanging(&self, end: Instant) -> Vec<Hanging> {
        if end < self.healed_at + SILENCE_MIN {
            return Vec::new();
        }
        let hanging = self.nodes.iter().enumerate();
        let mut hanging: Vec<Hanging> =
            hanging.filter_map(|(node, silence)| silence.hanging(node, end)).collect();
        if hanging.iter().any(|one| one.only.is_none()) {
            hanging.retain(|one| one.only != Some("broadcast"));
        }
        hanging
    }
}

impl Silence {
    fn hanging(&self, node: usize, end: Instant) -> Option<Hanging> {
        let [broadcast, other] = [self.broadcast, self.other]
            .map(|since| since.filter(|&since| since + SILENCE_MIN <= end));
        let first = broadcast.into_iter().chain(other).min()?;
        let (only, since) = match (broadcast, other, self.any) {
            (Some(_), Some(_), Some(any)) => (None, any),
            (_, _, Some(any)) if any <= first => (None, any),
            (Some(_), _, _) => (Some("broadcast"), first),
            _ => (Some("read"), first),
        };
        let may_be_busy = only != Some("broadcast") && !self.has_skipped_read;
        let is_answering = end <= self.last_peer_answer + CLIENT_TIMEOUT;
        let load = self.earlier_requests.max(if is_answering { self.peer_answers } else { 0 });
        Some(Hanging { node, only, since, load: if may_be_busy { load } else { 0 } })
    }
}
