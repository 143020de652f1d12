//! The values that a node has listed, and has then lost: by a kill, or because a later answer lacks them.
//!
//! The figures count only a node's last life, and only what the node has kept. The report and the page of
//! `gossiper play` also show the time before a loss, so `values.jsonl` records it.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use gossiper_core::Instant;

use super::finish::ms;
use crate::propagation::Propagation;
use crate::recording::Loss;

/// A run with more losses records none, because a part of them would mislead. This many take 80 MB in the file.
const LOSSES_MAX: usize = 1 << 20;

/// The values that one node has listed since its last start.
#[derive(Clone, Debug, Default)]
struct Listed {
    /// For value v at index v: the time of the first answer of the present series with v, in nanoseconds plus one.
    since: Vec<Option<NonZeroU64>>,
    /// The number of values that have such a time.
    count: usize,
    /// Whether the node has lost value v in this life, at index v.
    has_lost: Vec<bool>,
    /// The values that clients have given to the node since its last answer, with their times.
    given: Vec<(u32, Instant)>,
}

/// Follows the nodes' answers to `read`. All times count from the start of the main phase.
#[derive(Debug)]
pub(super) struct Losses {
    nodes: Vec<Listed>,
    /// The number of the latest answer that had value v, at index v.
    last_answer: Vec<u64>,
    answers: u64,
    by_value: BTreeMap<u32, Vec<Loss>>,
    count: usize,
}

impl Losses {
    pub(super) fn new(nodes: usize) -> Self {
        let nodes = vec![Listed::default(); nodes];
        Self { nodes, last_answer: Vec::new(), answers: 0, by_value: BTreeMap::new(), count: 0 }
    }

    /// A client's broadcast has arrived at a node.
    pub(super) fn on_broadcast(&mut self, node: usize, value: u32, at: Instant) {
        self.nodes[node].given.push((value, at));
    }

    /// A node has answered a `read` that was sent at `asked`. `propagation` must know of that answer already.
    pub(super) fn on_answer(
        &mut self,
        node: usize,
        (asked, now): (Instant, Instant),
        values: &[i64],
        propagation: &Propagation,
    ) {
        self.answers += 1;
        let (listed, broadcasts) = (&mut self.nodes[node], propagation.values());
        listed.since.resize(broadcasts, None);
        self.last_answer.resize(broadcasts, 0);
        let mut distinct = 0;
        for value in values.iter().filter_map(|&value| usize::try_from(value).ok()) {
            let Some(last) = self.last_answer.get_mut(value) else { continue };
            distinct += usize::from(std::mem::replace(last, self.answers) != self.answers);
            if listed.since[value].is_none() {
                listed.since[value] = NonZeroU64::new(now.0 + 1);
                listed.count += 1;
            }
        }
        let is_complete = distinct == listed.count;
        listed.has_lost.resize(broadcasts, false);
        let given: Vec<_> = listed.given.extract_if(.., |(_, at)| *at < asked).collect();
        for (value, _) in given {
            let listed = &mut self.nodes[node];
            if listed.since[value as usize].is_none() {
                listed.has_lost[value as usize] = true;
                self.record(node, value, None, now, false);
            }
        }
        if is_complete {
            return;
        }
        for value in 0..broadcasts {
            // A node with threads may answer an earlier request later, with an older list.
            let was_listed =
                self.nodes[node].since[value].is_some_and(|at| at.get() <= asked.0 + 1);
            if was_listed && self.last_answer[value] != self.answers {
                self.lose(node, value, now, false, propagation);
            }
        }
    }

    /// A node is killed. `propagation` must not know of that kill yet.
    pub(super) fn on_kill(&mut self, node: usize, now: Instant, propagation: &Propagation) {
        for value in 0..self.nodes[node].since.len() {
            self.lose(node, value, now, true, propagation);
        }
        self.nodes[node] = Listed::default();
    }

    fn lose(
        &mut self,
        node: usize,
        value: usize,
        now: Instant,
        killed: bool,
        propagation: &Propagation,
    ) {
        let listed = &mut self.nodes[node];
        let Some(since) = listed.since[value].take() else { return };
        listed.count -= 1;
        let is_first = !std::mem::replace(&mut listed.has_lost[value], true);
        let arrival = propagation.arrival(node as u32, value as u32).filter(|_| is_first);
        let from = arrival.unwrap_or(Instant(since.get() - 1));
        self.record(node, value as u32, Some(from), now, killed);
    }

    fn record(
        &mut self,
        node: usize,
        value: u32,
        from: Option<Instant>,
        now: Instant,
        killed: bool,
    ) {
        self.count += 1;
        if self.count <= LOSSES_MAX {
            let from_ms = from.map(|at| ms(at.0));
            let loss = Loss { node: node as u32, from_ms, until_ms: ms(now.0), killed };
            self.by_value.entry(value).or_default().push(loss);
        }
    }

    /// The losses of a value, in the order of time; `None` if the run had too many to record.
    pub(super) fn of(&self, value: u32) -> Option<Vec<Loss>> {
        (self.count <= LOSSES_MAX).then(|| self.by_value.get(&value).cloned().unwrap_or_default())
    }
}
