//! Chooses the peers that confirm renewals.
//!
//! A peer that is asked must sync, so a node keeps asking the same few peers, and they must be as quick as any. Now and then,
//! the query for one renewal goes to all peers as a *probe*, which measures how soon each one answers. Among the peers that are
//! about equally quick, the oldest member is chosen. So the nodes of a site usually agree, and all others stay bystanders.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use gossiper_core::NodeId;

use super::Need;
use crate::node::peers::Peers;

/// The pause between probes doubles from the first to the last of these. Each probe costs every peer a sync.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(32);
/// A peer's delay is its shortest one in so many probes. Load only adds to a delay, so a few busy moments change no choice.
const PROBES_KEPT: usize = 8;
/// A peer is about as quick as the quickest if it takes at most half as long again, and this much more. It is a guess
/// at the jitter of a sync.
const JITTER: Duration = Duration::from_millis(5);
/// The chosen peers get twice their delay to answer, and this much more. A client that renews 16 keys at once still makes
/// 300 renewals per second if each takes that long.
const GRACE: Duration = Duration::from_millis(50);
/// The same for [`PAUSE_MAX`] after the other peers have been no quicker, because then the network or this node is busy. Such
/// a client still renews 1,000 keys within a TTL of 15 seconds.
const BUSY_GRACE: Duration = Duration::from_millis(200);

/// The last probes, of which the oldest comes first.
#[derive(Default)]
pub(super) struct Probes {
    recent: VecDeque<Probe>,
    /// How long after the last one the next one is due.
    pause: Duration,
    /// When the node last asked the other peers without success.
    busy_at: Option<Instant>,
}

struct Probe {
    query: u64,
    sent: Instant,
    /// How long each member has taken for its first answer.
    delays: BTreeMap<NodeId, Duration>,
}

/// The peers to ask first.
pub(super) struct Choice {
    pub(super) peers: BTreeSet<NodeId>,
    /// After this time, the others are asked, too.
    pub(super) patience: Duration,
}

impl Probes {
    /// Makes the query for a renewal a probe, if one is due. Returns whether it is.
    pub(super) fn begin_if_due(&mut self, query: u64, now: Instant) -> bool {
        let is_due = self.recent.back().is_none_or(|last| now >= last.sent + self.pause);
        if is_due {
            self.pause = (2 * self.pause).clamp(PAUSE_MIN, PAUSE_MAX);
            self.recent.push_back(Probe { query, sent: now, delays: BTreeMap::new() });
            self.recent.drain(..self.recent.len().saturating_sub(PROBES_KEPT));
        }
        is_due
    }

    /// `None` if too few peers have answered the probes, or if the others would have too little time after a failure.
    pub(super) fn choose(
        &self,
        all: &Peers,
        me: NodeId,
        need: Need,
        now: Instant,
    ) -> Option<Choice> {
        let connected = all.connected().map(|(peer, _)| peer);
        let mut delays =
            Vec::from_iter(connected.filter_map(|peer| Some((peer, self.delay_of(peer)?))));
        let (mut peers, mut slowest) = (BTreeSet::new(), Duration::ZERO);
        let mut zones = BTreeSet::from_iter(all.zone(me));
        while zones.len() < need.zones || peers.len() + 1 < need.members {
            let helps = |&&(peer, _): &&(NodeId, Duration)| {
                zones.len() >= need.zones
                    || all.zone(peer).is_some_and(|zone| !zones.contains(&zone))
            };
            let least = delays.iter().filter(helps).map(|&(_, delay)| delay).min()?;
            // The oldest member has the lowest number.
            let &(peer, delay) =
                delays.iter().filter(helps).find(|&&(_, delay)| delay <= least * 3 / 2 + JITTER)?;
            delays.retain(|&(other, _)| other != peer);
            zones.extend(all.zone(peer));
            peers.insert(peer);
            slowest = slowest.max(delay);
        }
        let is_busy = self.busy_at.is_some_and(|at| now < at + PAUSE_MAX);
        let patience = 2 * slowest + if is_busy { BUSY_GRACE } else { GRACE };
        let choice = Choice { peers, patience: patience.min(need.within / 2) };
        (choice.patience >= 2 * slowest + GRACE).then_some(choice)
    }

    fn delay_of(&self, peer: NodeId) -> Option<Duration> {
        self.recent.iter().filter_map(|probe| probe.delays.get(&peer).copied()).min()
    }

    pub(super) fn on_answer(&mut self, holder: NodeId, query: u64, now: Instant) {
        if let Some(probe) = self.recent.iter_mut().find(|probe| probe.query == query) {
            probe.delays.entry(holder).or_insert(now.saturating_duration_since(probe.sent));
        }
    }

    /// The chosen peers were late, but have still answered before any other.
    pub(super) fn on_busy(&mut self, now: Instant) {
        self.busy_at = Some(now);
    }

    /// A chosen peer is late with this query, and another peer has answered. The probes before the query are outdated, so the
    /// next renewal is a probe. A peer that has failed doesn't answer that one, and so delays no further renewal.
    pub(super) fn on_overtaken(&mut self, query: u64) {
        if self.recent.front().is_some_and(|first| first.query < query) {
            self.recent.clear();
            self.pause = Duration::ZERO;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::write::tests::now;
    use crate::node::peers::Connection;

    /// The two peers that are chosen after some probes. Each probe has the delays of the peers 1 to 4 in milliseconds.
    fn chosen(delays_ms: &[[u64; 4]]) -> Vec<u64> {
        let (mut probes, mut peers, mut at) = (Probes::default(), Peers::default(), now().at);
        (1..=4).for_each(|peer| peers.set(NodeId(peer), Connection::Up, at));
        for (query, delays_ms) in (1..).zip(delays_ms) {
            at += PAUSE_MAX;
            assert!(probes.begin_if_due(query, at));
            for (peer, &ms) in (1..).zip(delays_ms) {
                probes.on_answer(NodeId(peer), query, at + Duration::from_millis(ms));
            }
        }
        let choice = probes.choose(&peers, NodeId(9), Need::members(3), at).unwrap();
        choice.peers.into_iter().map(|peer| peer.0).collect()
    }

    #[test]
    fn the_oldest_of_the_quick_peers_are_chosen() {
        assert_eq!(chosen(&[[4, 3, 2, 1]]), [1, 2]);
        assert_eq!(chosen(&[[30, 3, 2, 1]]), [2, 3]);
        assert_eq!(chosen(&[[200, 90, 80, 1]]), [2, 4]);
    }

    #[test]
    fn a_peer_is_replaced_only_if_it_stays_slow() {
        let mut delays_ms = vec![[30, 1, 1, 1]; PROBES_KEPT];
        delays_ms[0] = [1; 4];
        assert_eq!(chosen(&delays_ms), [1, 2]);
        delays_ms.push([30, 1, 1, 1]);
        assert_eq!(chosen(&delays_ms), [2, 3]);
    }
}
