//! Whether choices of peers are random.
//!
//! Each test bounds the probability that uniform choices look as odd as the observed ones, and
//! objects only below e⁻³⁰ < 10⁻¹³. A check makes fewer than a million such tests, so chance fails a
//! sound node less than once in ten million checks.

use std::collections::{BTreeMap, BTreeSet};

use super::rule::{Findings, Judged, Need};
use crate::check::tasks::message::{Id, Moment, Node, names};
use crate::check::tasks::trace::Trace;
use crate::check::tasks::violation::{Lead, Violation};

/// The negative logarithm of the probability below which a test objects.
const SURPRISE: f64 = 30.0;
/// In a smaller cluster, a node has too few peers to show how it chooses. K is at most 14.
pub(super) const CLUSTER_MIN: usize = 12;
pub(super) const FANOUT_MAX: usize = 14;
/// The longest cycle of choices that is looked for.
const CYCLE_MAX: usize = 32;
/// A node must make this many choices before they count as random.
const CHOICES_MIN: usize = 24;

/// The peers that a node chose for one value, or for one round.
#[derive(Clone)]
pub(super) struct Choice {
    pub(super) peers: BTreeSet<Node>,
    /// The number of peers that it could choose from.
    pub(super) among: usize,
    /// The node made the choice between these moments.
    pub(super) after: Moment,
    pub(super) before: Moment,
    pub(super) messages: Vec<Id>,
}

/// One node's choices for one purpose, in order.
pub(super) struct Series {
    pub(super) node: Node,
    choices: Vec<Choice>,
}

impl Series {
    /// A node that batches makes one choice for several values, so equal choices that overlap in time
    /// count as one.
    pub(super) fn new(node: Node, mut all: Vec<Choice>) -> Self {
        all.sort_by_key(|choice| choice.after);
        let mut last: BTreeMap<BTreeSet<Node>, Moment> = BTreeMap::new();
        all.retain(|choice| {
            let earlier = last.insert(choice.peers.clone(), choice.before);
            earlier.is_none_or(|before| before <= choice.after)
        });
        Self { node, choices: all }
    }

    /// Asks for more choices until every peer was chosen. If one never is, [`judge`] objects in the end.
    pub(super) fn ask_for_more(&self, trace: &Trace, findings: &mut Findings) {
        let count = self.choices.len();
        let is_open = count < CHOICES_MIN || chosen(&self.choices).len() < trace.cluster.size - 1;
        if count > 0 && is_open {
            findings.need = Some(Need::Choices(self.node));
        }
    }
}

fn chosen<'a>(choices: impl IntoIterator<Item = &'a Choice>) -> BTreeSet<Node> {
    choices.into_iter().flat_map(|choice| choice.peers.iter().copied()).collect()
}

/// The logarithm of the number of ways to choose `some` of `all`.
fn ln_subsets(all: usize, some: usize) -> f64 {
    (0..some.min(all)).map(|it| ((all - it) as f64 / (it + 1) as f64).ln()).sum()
}

/// Whether there are too many hits for trials with these probabilities, by the Chernoff bound.
fn is_too_often(trials: impl Iterator<Item = (bool, f64)>) -> bool {
    let (mut count, mut hits, mut expected) = (0.0, 0.0, 0.0);
    for (is_hit, probability) in trials {
        (count, hits, expected) = (count + 1.0, hits + f64::from(is_hit), expected + probability);
    }
    let part =
        |seen: f64, expected: f64| if seen == 0.0 { 0.0 } else { seen * (seen / expected).ln() };
    hits > expected && part(hits, expected) + part(count - hits, count - expected) > SURPRISE
}

/// Judges each series, and all of them together, because a timer makes few choices in one node.
pub(super) fn judge(trace: &Trace, series: &[Series], findings: &mut Findings) -> Judged {
    findings.cases += series.iter().map(|it| it.choices.len()).sum::<usize>();
    series.chunks(1).try_for_each(|one| judge_together(trace, one))?;
    if series.len() > 1 { judge_together(trace, series) } else { Ok(()) }
}

fn judge_together(trace: &Trace, series: &[Series]) -> Judged {
    let all = || series.iter().flat_map(|it| &it.choices);
    let Some(first) = series.iter().find(|it| !it.choices.is_empty()) else { return Ok(()) };
    let who = if series.len() > 1 { "the nodes".into() } else { first.node.to_string() };
    let broken = |text: String| {
        let shown = first.choices.iter().flat_map(|choice| trace.all(&choice.messages));
        let sent = shown.clone().next().map(Lead::sent);
        Err(Violation::new(text, shown).see(sent).see([Lead::Setup(first.node)]))
    };
    if let Some(choice) = all().find(|choice| choice.peers.len() > FANOUT_MAX) {
        let peers = choice.peers.len();
        let text = format!("{who} sends to all {peers} peers, but K may be at most {FANOUT_MAX}");
        return Err(Violation::new(text, trace.all(&choice.messages)));
    }

    let (count, used) = (all().count(), chosen(all()));
    let within = |it: &Choice| {
        ln_subsets(used.len().min(it.among), it.peers.len()) - ln_subsets(it.among, it.peers.len())
    };
    if ln_subsets(trace.cluster.size, used.len()) + all().map(within).sum::<f64>() < -SURPRISE {
        let is_chooser = |node: &Node| series.iter().any(|it| it.node == *node);
        let never = trace.cluster.nodes().filter(|node| !used.contains(node) && !is_chooser(node));
        return broken(format!("in {count} choices, {who} never chose {}", names(never)));
    }

    for &peer in &used {
        let trial =
            |it: &Choice| (it.peers.contains(&peer), it.peers.len() as f64 / it.among as f64);
        if is_too_often(all().map(trial)) {
            let hits = all().filter(|it| it.peers.contains(&peer)).count();
            return broken(format!("{who} chose {peer} in {hits} of {count} choices"));
        }
    }

    for length in 1..=CYCLE_MAX {
        let pairs =
            series.iter().flat_map(|it| it.choices.iter().zip(it.choices.iter().skip(length)));
        // The factor allows for timed rounds whose messages were grouped across two rounds.
        let trial = |(one, other): (&Choice, &Choice)| {
            (
                one.peers == other.peers,
                (2.0 / ln_subsets(other.among, other.peers.len()).exp()).min(1.0),
            )
        };
        if is_too_often(pairs.filter(|(one, other)| one.before <= other.after).map(trial)) {
            return broken(match length {
                1 => format!("{who} chose the same peers again and again"),
                _ => format!("{who} made the same {length} choices in turn"),
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::check::tasks::scenario::Cluster;
    use crate::seed::Stream;
    use crate::task::Task;

    /// Judges choices among `n2` to `n16`, which `choose` gives as numbers from 0 to 14.
    fn verdict(count: usize, mut choose: impl FnMut(usize) -> Vec<usize>) -> Result<(), String> {
        let cluster = Cluster { size: 16, running: vec![Node(1)], tree: None };
        let trace = Trace::new(Task::Fanout, cluster, Duration::ZERO, Vec::new());
        let at = |order| Moment { order, ..Moment::default() };
        let choice = |turn| Choice {
            peers: choose(turn).into_iter().map(|it| Node(2 + it)).collect(),
            among: 15,
            after: at(2 * turn),
            before: at(2 * turn + 1),
            messages: Vec::new(),
        };
        let series = Series::new(Node(1), (0..count).map(choice).collect());
        judge(&trace, &[series], &mut Findings::default()).map_err(|it| it.text)
    }

    fn sample(stream: &mut Stream, among: usize, count: usize) -> Vec<usize> {
        let mut all: Vec<usize> = (0..among).collect();
        stream.shuffle(&mut all);
        all[..count].to_vec()
    }

    #[test]
    fn uniform_choices_pass_for_every_fanout() {
        for seed in 0..280 {
            let (mut stream, fanout) =
                (Stream::new(seed, "choices"), 1 + seed as usize % FANOUT_MAX);
            assert_eq!(verdict(60, |_| sample(&mut stream, 15, fanout)), Ok(()), "seed {seed}");
        }
    }

    #[test]
    fn narrow_biased_sticky_and_cyclic_choices_fail() {
        let stream = &mut Stream::new(1, "choices");
        let says =
            |verdict: Result<(), String>, words| assert!(verdict.unwrap_err().contains(words));
        says(verdict(300, |_| sample(stream, 14, 2)), "never chose n16");
        says(verdict(90, |_| vec![14, stream.below(14) as usize]), "chose n16 in 90 of 90");
        says(verdict(60, |turn| vec![turn / 4, (turn / 4 + 1) % 15]), "again and again");
        says(verdict(60, |turn| vec![turn % 15]), "the same 15 choices");
    }
}
