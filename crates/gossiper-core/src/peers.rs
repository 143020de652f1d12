//! The messages that each peer understands.
//!
//! A node announces that it understands frames, in a field that other programs ignore. A gossiper
//! node announces the same in return, and from then on both use frames. So other programs and other
//! versions can be part of the cluster.

use core::time::Duration;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::node::Node;
use crate::{DIALECT, Instant, NodeId};

/// Outside of a computed tree, the first pushes to a peer after a pause announce nothing, nor do
/// the first timed syncs. People and programs compare them byte by byte with the course's messages.
const UNANNOUNCED: u8 = 4;

/// After a pause of this length, the next pushes count as the first again.
const QUIET: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Speaks {
    #[default]
    Unknown,
    /// Only plain messages. The peer is another program.
    Plain,
    Frames,
}

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    speaks: Speaks,
    /// How many pushes have gone out since the last pause, up to [`UNANNOUNCED`].
    pushes: u8,
    /// When the last push went out.
    pushed: Instant,
    /// How many timed syncs have gone out, up to [`UNANNOUNCED`].
    syncs: u8,
    /// Whether this node has announced to the peer that it understands frames.
    has_announced: bool,
    /// The place at which the next plain sync continues.
    synced: u32,
}

impl Peer {
    fn announces(&mut self, may_announce: bool) -> bool {
        let announces = may_announce || self.speaks == Speaks::Frames;
        self.has_announced |= announces;
        announces
    }
}

/// The peers that this node has sent to or heard from.
#[derive(Debug)]
pub(crate) struct Peers {
    peers: HashMap<NodeId, Peer, FixedState>,
}

impl Node {
    /// The messages that a peer understands.
    pub(crate) fn speaks(&self, peer: NodeId) -> Speaks {
        if self.config.only_frames { Speaks::Frames } else { self.peers.shown_by(peer) }
    }

    pub(crate) fn speaks_frames(&self, peer: NodeId) -> bool {
        self.speaks(peer) == Speaks::Frames
    }
}

impl Peers {
    pub(crate) fn new(seed: u64) -> Self {
        Self { peers: HashMap::with_hasher(FixedState::with_seed(seed)) }
    }

    /// The messages that a peer has shown to understand.
    fn shown_by(&self, peer: NodeId) -> Speaks {
        self.peers.get(&peer).map_or(Speaks::Unknown, |peer| peer.speaks)
    }

    /// Returns whether the next push should announce that this node understands frames.
    pub(crate) fn announces_on_push(
        &mut self,
        to: NodeId,
        is_computed: bool,
        now: Instant,
    ) -> bool {
        let peer = self.peers.entry(to).or_default();
        if now - peer.pushed >= QUIET {
            peer.pushes = 0;
        }
        peer.pushed = now;
        let is_later = peer.pushes == UNANNOUNCED;
        peer.pushes += u8::from(!is_later);
        peer.announces(is_computed || is_later)
    }

    /// Returns whether the next timed sync should announce that this node understands frames.
    pub(crate) fn announces_on_sync(&mut self, to: NodeId, is_computed: bool) -> bool {
        let peer = self.peers.entry(to).or_default();
        let is_later = peer.syncs == UNANNOUNCED;
        peer.syncs += u8::from(!is_later);
        peer.announces(is_computed || is_later)
    }

    /// A message has arrived. `dialect` is what it announces. If this node has announced that it
    /// understands frames and the peer doesn't, the peer is another program. One may even have
    /// replaced a gossiper node that fell silent. Returns whether the peer understands other
    /// messages than before.
    pub(crate) fn on_heard(
        &mut self,
        from: NodeId,
        dialect: Option<u32>,
        is_suspect: bool,
    ) -> bool {
        let peer = self.peers.entry(from).or_default();
        let speaks = match dialect {
            Some(dialect) if dialect >= DIALECT => Speaks::Frames,
            _ if peer.has_announced && (peer.speaks != Speaks::Frames || is_suspect) => {
                Speaks::Plain
            }
            _ => peer.speaks,
        };
        core::mem::replace(&mut peer.speaks, speaks) != speaks
    }

    /// A peer has refused a frame.
    pub(crate) fn on_refused(&mut self, from: NodeId) {
        self.peers.entry(from).or_default().speaks = Speaks::Plain;
    }

    /// A peer is the origin of a named rumor. Only nodes that understand frames name rumors.
    pub(crate) fn on_origin(&mut self, origin: NodeId) {
        let peer = self.peers.entry(origin).or_default();
        if peer.speaks == Speaks::Unknown {
            peer.speaks = Speaks::Frames;
        }
    }

    /// The place at which the next plain sync to a peer continues.
    pub(crate) fn synced(&mut self, peer: NodeId) -> &mut u32 {
        &mut self.peers.entry(peer).or_default().synced
    }

    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(1);

    #[test]
    fn the_first_pushes_after_a_quiet_time_announce_nothing_outside_of_a_computed_tree() {
        let mut peers = Peers::new(7);
        for start in [Instant::START, Instant::START + QUIET] {
            let announced = (0..6).filter(|_| peers.announces_on_push(PEER, false, start));
            assert_eq!(announced.count(), 2);
        }
        assert!(Peers::new(7).announces_on_push(PEER, true, Instant::START));
    }

    #[test]
    fn the_first_timed_syncs_announce_nothing_outside_of_a_computed_tree() {
        let mut peers = Peers::new(7);
        assert_eq!((0..6).filter(|_| peers.announces_on_sync(PEER, false)).count(), 2);
        assert!(Peers::new(7).announces_on_sync(PEER, true));
    }

    #[test]
    fn a_peer_that_answers_an_announcement_without_one_is_another_program() {
        let mut peers = Peers::new(7);
        assert!(!peers.on_heard(PEER, None, false));
        assert_eq!(peers.shown_by(PEER), Speaks::Unknown);
        peers.announces_on_sync(PEER, true);
        assert!(peers.on_heard(PEER, None, false));
        assert_eq!(peers.shown_by(PEER), Speaks::Plain);
        assert!(peers.on_heard(PEER, Some(DIALECT), false));
        // An earlier message may arrive late.
        assert!(!peers.on_heard(PEER, None, false));
        assert_eq!(peers.shown_by(PEER), Speaks::Frames);
        assert!(peers.on_heard(PEER, None, true));
    }
}
