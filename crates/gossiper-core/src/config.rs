//! The settings of a node.

use core::time::Duration;

/// How a node spreads values.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Strategy {
    /// Push to every neighbor, without repairs. This is the baseline for comparisons: fast and
    /// wasteful, and a value that a link loses stays lost.
    Flood,
    /// Push along a tree, with acknowledgements, and bypass silent neighbors.
    Tree,
    /// Push to random peers, and compare with random peers in rounds.
    Gossip,
    /// Combine tree and gossip: the tree is fast, and gossip repairs what the tree missed.
    #[default]
    Hybrid,
}

/// The settings of a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// How the node spreads values.
    pub strategy: Strategy,
    /// Whether all peers understand frames. With every strategy, the node then sends only
    /// [frames](crate::Message::Frame), unless it has to answer a peer's plain message. Otherwise, it
    /// begins with plain messages, and finds out which peers understand frames.
    ///
    /// A node turns this on by itself at its first [kept](crate::Payload::kept) payload.
    pub only_frames: bool,
    /// How many peers the node picks per random push and per gossip round. More peers spread a
    /// value in fewer rounds, but each costs a message. Sensible values are 1 to 10; a value above
    /// the number of peers means all of them.
    pub fanout: usize,
    /// The time between two gossip rounds. A shorter interval repairs sooner and costs more
    /// messages. Sensible values are 100 ms to 1 min.
    pub gossip_interval: Duration,
    /// The shortest time after which a missing acknowledgement counts as a failure. If round trips
    /// take longer than this, the node waits longer, except on a given tree for a peer that
    /// hasn't shown that it understands frames. A shorter time-out finds dead neighbors sooner, and
    /// bypasses slow ones for nothing.
    pub ack_timeout: Duration,
    /// The time between two batches of values under load. After a pause, values leave at once. A
    /// longer pace costs fewer messages and delays values by up to as much. Sensible values are 0
    /// to 1 s; at 0, a node never waits.
    pub pace: Duration,
    /// How many values may await an acknowledgement. Beyond that, the node gives up the oldest,
    /// counts them in [`Stats::awaits_given_up`](crate::Stats::awaits_given_up), and leaves them to
    /// a digest. Each costs about 50 bytes.
    pub awaited_max: usize,
    /// How many streams of rumors the node tells apart. Every start of every node begins a stream.
    /// Beyond the limit, the node keeps payloads, but without their names.
    pub streams_max: usize,
    /// The largest payload in bytes. The node refuses larger ones from its application (see
    /// [`Node::refusal`](crate::Node::refusal)), and drops and counts larger ones from peers. A host
    /// that [keeps](crate::Payload::kept) the payloads checks their sizes itself.
    pub payload_bytes_max: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            strategy: Strategy::Hybrid,
            only_frames: false,
            fanout: 2,
            gossip_interval: Duration::from_secs(1),
            ack_timeout: Duration::from_millis(500),
            pace: Duration::from_millis(100),
            // Half a second at 130,000 values per second, in a few megabytes.
            awaited_max: 65_536,
            streams_max: 65_536,
            // A line has 16 MiB, which leaves room for the rest of the message.
            payload_bytes_max: 15 * 1024 * 1024,
        }
    }
}
