//! Counts messages.

use serde::{Deserialize, Serialize};

/// Why a message never arrived.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DropReason {
    /// The receiver was cut off from the sender when its input thread took the message.
    Cut,
    /// The message was lost by chance.
    Loss,
    /// The receiver was down when the message was sent, or died before it arrived.
    Down,
    /// The receiver's queue was full.
    Overflow,
    /// The user or the checker chose to drop the message.
    Choice,
}

impl DropReason {
    /// All reasons, in the order of their counters.
    pub const ALL: [Self; 5] = [Self::Cut, Self::Loss, Self::Down, Self::Overflow, Self::Choice];
}

/// Counts the messages of one or more links.
///
/// Once nothing is queued, `sent + duplicated` equals `delivered` plus all drops.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Count {
    /// Sent by nodes, without the network's duplicates.
    pub sent: u64,
    /// Delivered, including duplicates.
    pub delivered: u64,
    /// Duplicated by the network.
    pub duplicated: u64,
    /// Messages with a latency from the wide range.
    pub reordered: u64,
    /// Never delivered, including duplicates, in the order of [`DropReason::ALL`].
    pub dropped: [u64; DropReason::ALL.len()],
}

impl Count {
    /// Messages that never arrived for `reason`.
    pub fn dropped_for(&self, reason: DropReason) -> u64 {
        self.dropped[reason as usize]
    }

    /// Adds other counts.
    pub fn add(&mut self, other: &Self) {
        self.sent += other.sent;
        self.delivered += other.delivered;
        self.duplicated += other.duplicated;
        self.reordered += other.reordered;
        self.dropped.iter_mut().zip(other.dropped).for_each(|(mine, more)| *mine += more);
    }
}

/// The counts of all links between nodes, and of the clients.
#[derive(Clone, Debug)]
pub(super) struct Counts {
    /// By sender, then by receiver. A row is created when its node first sends, because most links
    /// of a large cluster are never used.
    links: Vec<Vec<Count>>,
    pub(super) clients: Count,
}

impl Counts {
    pub(super) fn new(nodes: usize) -> Self {
        Self { links: vec![Vec::new(); nodes], clients: Count::default() }
    }

    pub(super) fn link_mut(&mut self, from: usize, to: usize) -> &mut Count {
        let nodes = self.links.len();
        let row = &mut self.links[from];
        if row.is_empty() {
            row.resize(nodes, Count::default());
        }
        &mut row[to]
    }

    pub(super) fn link(&self, from: usize, to: usize) -> Count {
        assert!(to < self.links.len(), "node {to} is not one of {}", self.links.len());
        self.links[from].get(to).copied().unwrap_or_default()
    }

    /// Messages from one node to others.
    pub(super) fn from(&self, node: usize) -> Count {
        sum(&self.links[node])
    }

    /// All links together.
    pub(super) fn servers(&self) -> Count {
        sum(self.links.iter().flatten())
    }
}

fn sum<'a>(counts: impl IntoIterator<Item = &'a Count>) -> Count {
    counts.into_iter().fold(Count::default(), |mut total, count| {
        total.add(count);
        total
    })
}
