//! Chooses the lines of a node's stderr that stand among the messages of a report.

use std::collections::BTreeMap;

use crate::check::stderr::wording;
use crate::check::tasks::message::{Moment, Node};
use crate::check::tasks::trace::{TICK, Trace};

const LINES_MAX: usize = 6;
/// A node may log every input. Such lines must leave room for the one line that reports an error.
const ALIKE_MAX: usize = 2;

/// Whether a line that a node logs at this moment belongs to an input that has no row.
pub(super) fn follows_hidden_input(trace: &Trace, node: Node, at: Moment, rows: &[Moment]) -> bool {
    let input = trace.inputs(node, Moment::default()..at).next_back();
    input.is_some_and(|it| at.at < it.arrived().at + TICK / 2 && !rows.contains(&it.sent))
}

/// The places of the lines that are nearest to the moments of the report's rows, the most useful line first.
pub(super) fn nearest(
    lines: &[(Moment, String)],
    rows: &[Moment],
    is_unrelated: impl Fn(Moment) -> bool,
) -> Vec<usize> {
    let distance = |at: Moment| {
        rows.iter().map(|row| (row.at.abs_diff(at.at), row.order.abs_diff(at.order))).min()
    };
    let mut places: Vec<usize> =
        (0..lines.len()).rev().filter(|&it| !lines[it].1.is_empty()).collect();
    places.sort_by_cached_key(|&it| (is_unrelated(lines[it].0), distance(lines[it].0)));
    let mut counts = BTreeMap::new();
    let rank = |place: usize| {
        (*counts.entry(wording(&lines[place].1)).and_modify(|it| *it += 1).or_insert(1), place)
    };
    // A distant line in the same words is about messages that the report doesn't show.
    let is_wanted = |&(rank, place): &(usize, usize)| {
        rank == 1
            || rank <= ALIKE_MAX
                && !is_unrelated(lines[place].0)
                && distance(lines[place].0).is_some_and(|it| it.0 < TICK / 2)
    };
    let mut ranked: Vec<_> = places.into_iter().map(rank).filter(is_wanted).collect();
    ranked.sort_by_key(|it| it.0);
    ranked.into_iter().take(LINES_MAX).map(|it| it.1).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_for_every_input_does_not_displace_a_distant_error() {
        let at = |order| Moment { order, ..Moment::default() };
        let mut lines: Vec<_> =
            (0..100).map(|it| (at(it), format!("got read {}", it + 1))).collect();
        lines[70].1 = "the timer has stopped".to_owned();
        assert_eq!(nearest(&lines, &[at(5)], |_| false), [5, 70, 6]);
    }
}
