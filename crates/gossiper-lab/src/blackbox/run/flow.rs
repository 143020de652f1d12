//! Follows values while a run goes on: over how many hops they travel, and for how long.
//!
//! A comparison reports the hops, and a slow machine is no excuse for the time in the network. Nodes
//! may encode values in any way. If the messages don't show the values, nothing is known here.

use std::time::Duration;

use gossiper_core::Instant;

/// Only the first values are followed: at most this many, and this many copies in all.
const VALUES_MAX: usize = 4096;
const COPIES_MAX: usize = 1 << 19;

/// The first message that brought a node a value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Receipt {
    at: Instant,
    hops: u32,
    /// The time that the value has spent in the network on its way here.
    transit: Duration,
}

/// How one value has traveled.
#[derive(Debug)]
struct Trace {
    origin: usize,
    /// By node.
    receipts: Vec<Option<Receipt>>,
}

/// A message between two nodes whose fate is known.
pub(super) struct Passage<'a> {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) sent: Instant,
    /// `None` if it was dropped.
    pub(super) arrived: Option<Instant>,
    pub(super) is_reply: bool,
    /// The numbers in it that may be values.
    pub(super) values: &'a [u32],
}

/// The first values of a run.
#[derive(Debug)]
pub(super) struct Flow {
    nodes: usize,
    /// For value v at index v; `None` until its broadcast has arrived.
    traces: Vec<Option<Trace>>,
    /// The values in all messages but replies.
    offered: u64,
    /// Whether messages were left out, so that any node may have been sent any value.
    is_partial: bool,
}

impl Flow {
    pub(super) fn new(nodes: usize) -> Self {
        Self { nodes, traces: Vec::new(), offered: 0, is_partial: false }
    }

    fn values_max(&self) -> usize {
        VALUES_MAX.min(COPIES_MAX / self.nodes)
    }

    /// A client's broadcast has arrived at a node.
    pub(super) fn on_broadcast(&mut self, value: u32, node: usize, at: Instant) {
        let place = value as usize;
        if place >= self.values_max() {
            return;
        }
        if self.traces.len() <= place {
            self.traces.resize_with(place + 1, || None);
        }
        let mut receipts = vec![None; self.nodes];
        receipts[node] = Some(Receipt { at, hops: 0, transit: Duration::ZERO });
        self.traces[place].get_or_insert(Trace { origin: node, receipts });
    }

    pub(super) fn on_passage(&mut self, passage: &Passage<'_>) {
        let &Passage { from, to, sent, arrived, is_reply, values } = passage;
        for &value in values {
            let Some(Some(trace)) = self.traces.get_mut(value as usize) else { continue };
            // If the sender didn't have the value, the number means something else.
            let Some(held) = trace.receipts[from].filter(|held| held.at <= sent) else { continue };
            self.offered += u64::from(!is_reply);
            if let Some(at) = arrived {
                let (hops, transit) = (held.hops + 1, held.transit + (at - sent));
                trace.receipts[to].get_or_insert(Receipt { at, hops, transit });
            }
        }
    }

    /// A message wasn't searched for values.
    pub(super) fn on_left_out(&mut self) {
        self.is_partial = true;
    }

    fn trace(&self, value: u32) -> Option<&Trace> {
        self.traces.get(value as usize)?.as_ref()
    }

    /// Whether it is known who was sent this value.
    pub(super) fn knows(&self, value: u32) -> bool {
        // Nodes that show their values do so for most of them.
        let is_legible = self.offered * 2 >= self.traces.len() as u64 && self.offered > 0;
        is_legible && !self.is_partial && self.trace(value).is_some()
    }

    /// The first message that brought the node this value.
    pub(super) fn receipt(&self, value: u32, node: usize) -> Option<Receipt> {
        self.trace(value)?.receipts[node]
    }

    /// The most hops that a value took to a node; `None` unless messages show it reach every node.
    pub(super) fn hops(&self, value: u32) -> Option<u32> {
        let receipts = &self.trace(value).filter(|_| self.knows(value))?.receipts;
        receipts.iter().try_fold(0, |most, receipt| Some(receipt.as_ref()?.hops.max(most)))
    }

    /// The time that the median value spent in the network on its way to its last node. `None` unless
    /// the messages show how most values reached every node.
    pub(super) fn median_transit(&self) -> Option<Duration> {
        let mut paths: Vec<_> =
            self.traces.iter().flatten().filter_map(Trace::slowest_path).collect();
        paths.sort_unstable();
        (paths.len() * 2 > self.traces.len()).then(|| paths[paths.len() / 2].1)
    }
}

impl Trace {
    /// The whole time, and its part in the network. `None` if some node wasn't sent the value.
    fn slowest_path(&self) -> Option<(Duration, Duration)> {
        let receipts = self.receipts.iter().copied().collect::<Option<Vec<Receipt>>>()?;
        let last = receipts.iter().max_by_key(|receipt| receipt.at)?;
        Some((last.at - receipts[self.origin].at, last.transit))
    }
}
