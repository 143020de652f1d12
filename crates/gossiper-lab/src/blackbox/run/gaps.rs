//! The values that nodes lack at the end of a run, although no fault keeps those values from them any more.

use std::time::Duration;

use gossiper_core::Instant;

use super::Run;
use super::silence::Hanging;
use crate::bag::Bag;
use crate::history::{Call, Operation};
use crate::propagation::Spread;
use crate::verdict::Judgement;

/// A node must have a value that could have reached it this long before the final reads. Nodes with
/// a short `--quiet` may still have been busy with later ones.
const PATIENCE: Duration = Duration::from_secs(5);

/// A value that a node had according to an earlier answer, or because a client gave it to the node,
/// and that its last read lacks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dropped {
    pub(super) node: usize,
    pub(super) value: u32,
}

/// The values that live nodes lack at the end.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// The nodes that lack values, with how many, in descending order.
    pub(super) nodes: Vec<(usize, u64)>,
    /// The number of values that some node lacks.
    pub(super) values: u64,
    /// Overdue values that died with the node that had acknowledged them: their number, and the
    /// first one.
    pub(super) gone: Option<(u64, Spread)>,
    /// Other overdue values: their number, the first one, and a node that lacks it.
    pub(super) missing: Option<(u64, u32, usize)>,
    /// Whether only nodes that were killed lack the latter.
    pub(super) is_after_kills: bool,
    /// Whether it is certain which values each live node has.
    pub(super) are_certain: bool,
}

impl Gaps {
    /// Whether nodes lack values for which there was enough time.
    pub(super) fn are_overdue(&self) -> bool {
        self.gone.is_some() || self.missing.is_some()
    }
}

impl Run {
    /// Until now, a node seemed to have each value that a client gave it, and each that it has ever
    /// returned. The final reads correct this.
    pub(super) fn settle(&mut self) -> Vec<Dropped> {
        let Some(last_reads) = self.phases.last_reads.filter(|_| self.cut.is_none()) else {
            return Vec::new();
        };
        let mut bags = self.history.last_bags();
        let mut shown: Vec<Vec<Bag>> = vec![Vec::new(); self.config.nodes.len()];
        for read in self.reads_since(last_reads).filter(|read| read.completed_ok().is_some()) {
            shown[read.node as usize].extend(bags.remove(&read.worker));
        }
        let mut dropped = Vec::new();
        for (node, bags) in shown.iter().enumerate().filter(|(_, bags)| !bags.is_empty()) {
            let has = |value| bags.iter().any(|bag| bag.copies(i64::from(value)) > 0);
            let first = self.propagation.settle(node as u32, has);
            dropped.extend(first.map(|value| Dropped { node, value }));
        }
        dropped
    }

    /// The values that live nodes lack. Call [`Self::settle`] first.
    pub(super) fn gaps(
        &self,
        spreads: &[Spread],
        judgement: &Judgement,
        hanging: &[Hanging],
    ) -> Gaps {
        let mut gaps = Gaps { is_after_kills: true, ..Gaps::default() };
        let Some(last_reads) = self.phases.last_reads.filter(|_| self.cut.is_none()) else {
            return gaps;
        };
        let is_judged = self.judged(last_reads, hanging);
        let mut nodes = is_judged.iter().zip(0..);
        gaps.are_certain = nodes.all(|(is, node)| *is || !self.propagation.is_live_at_end(node));
        let mut lacking = vec![0; is_judged.len()];
        for spread in spreads.iter().filter(|spread| judgement.is_missing(spread)) {
            let arrivals = || self.propagation.arrivals(spread.value).zip(0..);
            let missing = arrivals().filter(|&(at, node)| at.is_none() && is_judged[node]);
            let missing: Vec<usize> = missing.map(|(_, node)| node).collect();
            let Some(&first) = missing.first() else { continue };
            missing.iter().for_each(|&node| lacking[node] += 1);
            gaps.values += 1;
            if !self.is_overdue(spread, last_reads) {
                continue;
            }
            let is_gone = arrivals().all(|(at, _)| at.is_none());
            if is_gone && self.propagation.has_lost_its_origin(spread) {
                gaps.gone.get_or_insert((0, *spread)).0 += 1;
            } else {
                gaps.missing.get_or_insert((0, spread.value, first)).0 += 1;
                gaps.is_after_kills &= missing.iter().all(|&node| self.kills[node] > 0);
            }
        }
        gaps.nodes = lacking.into_iter().enumerate().filter(|&(_, count)| count > 0).collect();
        gaps.nodes.sort_by_key(|&(node, count)| (std::cmp::Reverse(count), node));
        gaps
    }

    /// Whether there was enough time for a value to reach every node.
    fn is_overdue(&self, spread: &Spread, last_reads: Instant) -> bool {
        spread.ideal_ms.is_some_and(|ms| {
            let possible = spread.arrived + Duration::from_secs_f64(ms / 1000.0);
            possible + PATIENCE <= self.since_start(last_reads)
        })
    }

    /// For each node, whether it is certain that it lacks what it wasn't seen to have. An error
    /// instead of an answer leaves that open, and so does a node that was never asked.
    fn judged(&self, last_reads: Instant, hanging: &[Hanging]) -> Vec<bool> {
        let has_told =
            |node| self.probes.told_at(node).is_some_and(|at| last_reads <= at + PATIENCE);
        let mut is_judged: Vec<bool> = (0..self.config.nodes.len()).map(has_told).collect();
        for one in hanging.iter().filter(|one| one.only != Some("broadcast")) {
            is_judged[one.node] = true;
        }
        let is_live = (0..).map(|node| self.propagation.is_live_at_end(node));
        is_judged.into_iter().zip(is_live).map(|(judged, live)| judged && live).collect()
    }

    /// The final reads.
    fn reads_since(&self, last_reads: Instant) -> impl Iterator<Item = &Operation> {
        let since = self.since_start(last_reads);
        let operations = self.history.operations().iter().rev();
        operations.take_while(move |last| since <= last.invoked.at).filter(|o| o.call == Call::Read)
    }
}
