//! The figures of one program in one setting, with their spread over seeds.

use serde::Serialize;

use super::{Measurement, ValueSpread};

/// A figure over the seeds. Infinity means "not within the run", and is `null` in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Spread {
    /// The lowest figure of a seed.
    pub min: f64,
    /// The median. Of two figures, it is the worse one: the greater cost, or the lower share.
    pub median: f64,
    /// The highest figure of a seed.
    pub max: f64,
}

impl Spread {
    fn of(figures: impl Iterator<Item = f64>) -> Option<Self> {
        Self::with_middle(figures, |count| count / 2)
    }

    /// For figures of which more is better. So a median share and a median time never describe
    /// different halves of the seeds.
    fn of_shares(shares: impl Iterator<Item = f64>) -> Option<Self> {
        Self::with_middle(shares, |count| (count - 1) / 2)
    }

    fn with_middle(figures: impl Iterator<Item = f64>, middle: fn(usize) -> usize) -> Option<Self> {
        let mut figures: Vec<f64> = figures.collect();
        figures.sort_by(f64::total_cmp);
        let (&min, &max) = (figures.first()?, figures.last()?);
        Some(Self { min, median: figures[middle(figures.len())], max })
    }
}

/// The share of the nodes that have a value, at each of the comparison's ages.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Coverage {
    /// The lowest share of a seed.
    pub min: Vec<f64>,
    /// The median over the seeds.
    pub median: Vec<f64>,
    /// The highest share of a seed.
    pub max: Vec<f64>,
}

/// The figures of one program in one setting. A figure is `None` if no run has it.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Row {
    /// The program's name.
    pub program: String,
    /// The number of runs that the figures rest on.
    pub runs: usize,
    /// The number of runs that ended early. They count in no figure.
    pub failed_runs: usize,
    /// The share of the nodes that have a value at the end, averaged over the values.
    pub reached: Option<Spread>,
    /// The share of the values that have reached every node.
    pub complete: Option<Spread>,
    /// The time until all nodes have the median value.
    pub time_ms: Option<Spread>,
    /// The time until all nodes have the slowest value.
    pub slowest_ms: Option<Spread>,
    /// `time_ms` divided by `round_ms`.
    pub rounds: Option<Spread>,
    /// The time between two rounds of a node.
    pub round_ms: Option<Spread>,
    /// The messages of a node in one round.
    pub fanout: Option<Spread>,
    /// The hops to the farthest node: the median over the values that have reached every node.
    pub hops: Option<Spread>,
    /// All messages between nodes, divided by the number of values.
    pub messages_per_value: Option<Spread>,
    /// Their bytes, divided by the number of values.
    pub bytes_per_value: Option<Spread>,
    /// The part of `messages_per_value` that is replies which brought their receiver no new value.
    /// A run has this figure only if its messages show their values.
    pub empty_replies_per_value: Option<Spread>,
    /// The rest of `messages_per_value`.
    pub other_messages_per_value: Option<Spread>,
    /// False if the nodes fell silent in every run. Only then does an infinite time mean "never".
    pub still_sending: bool,
    /// The latest time at which a run's last value was broadcast.
    pub load_ms: f64,
    /// In the worst run, the host delivered 1 % of all messages at least this late.
    pub lateness_ms: f64,
    /// Why a run ended early, or else tracebacks and mistakes of one run's nodes.
    pub problems: Vec<String>,
    /// Coverage over time.
    pub coverage: Coverage,
}

impl Row {
    pub(super) fn of(program: &str, all: &[Result<Measurement, String>], ages_ms: &[u64]) -> Self {
        let runs: Vec<&Measurement> =
            all.iter().flatten().filter(|it| !it.values.is_empty()).collect();
        let spread = |figure: &dyn Fn(&Measurement) -> Option<f64>| {
            Spread::of(runs.iter().filter_map(|run| figure(run)))
        };
        let most = |figure: fn(&Measurement) -> f64| {
            runs.iter().map(|run| figure(run)).fold(0.0, f64::max)
        };
        let failure =
            all.iter().find_map(|run| run.as_ref().err()).map(|cause| vec![cause.clone()]);
        let mistakes = all.iter().flatten().map(|run| &run.problems).find(|it| !it.is_empty());
        Self {
            program: program.to_owned(),
            runs: runs.len(),
            failed_runs: all.iter().filter(|run| run.is_err()).count(),
            reached: Spread::of_shares(runs.iter().flat_map(|run| run.coverage(&[u64::MAX]))),
            complete: Spread::of_shares(runs.iter().map(|run| {
                run.per_value(run.times_ms().filter(|ms| ms.is_finite()).count() as u64)
            })),
            time_ms: spread(&Measurement::time_ms),
            slowest_ms: spread(&|run| Some(Spread::of(run.times_ms())?.max)),
            rounds: spread(&|run| Some(run.time_ms()? / run.round_ms?)),
            round_ms: spread(&|run| run.round_ms),
            fanout: spread(&|run| run.fanout.map(f64::from)),
            hops: spread(&|run| {
                let complete = run.values.iter().filter(|value| value.time_ms().is_finite());
                Some(Spread::of(complete.filter_map(|value| value.hops).map(f64::from))?.median)
            }),
            messages_per_value: spread(&|run| Some(run.per_value(run.messages))),
            bytes_per_value: spread(&|run| Some(run.per_value(run.bytes))),
            empty_replies_per_value: spread(&|run| Some(run.per_value(run.empty_replies?))),
            other_messages_per_value: spread(&|run| {
                Some(run.per_value(run.messages - run.empty_replies?))
            }),
            still_sending: runs.iter().any(|run| !run.is_silent),
            load_ms: most(|run| run.load_ms),
            lateness_ms: most(|run| run.lateness_ms),
            problems: failure.or_else(|| mistakes.cloned()).unwrap_or_default(),
            coverage: Coverage::of(&runs, ages_ms),
        }
    }
}

impl Coverage {
    fn of(runs: &[&Measurement], ages_ms: &[u64]) -> Self {
        let curves: Vec<Vec<f64>> = runs.iter().map(|run| run.coverage(ages_ms)).collect();
        let at = |age: usize| Spread::of_shares(curves.iter().map(|curve| curve[age]));
        let spreads: Vec<Spread> = (0..ages_ms.len()).filter_map(at).collect();
        let curve = |part: fn(&Spread) -> f64| spreads.iter().map(part).collect();
        Self { min: curve(|it| it.min), median: curve(|it| it.median), max: curve(|it| it.max) }
    }
}

impl ValueSpread {
    /// The time until all nodes had the value.
    fn time_ms(&self) -> f64 {
        self.ages_ms.iter().map(|age| age.unwrap_or(f64::INFINITY)).fold(0.0, f64::max)
    }
}

impl Measurement {
    fn times_ms(&self) -> impl Iterator<Item = f64> {
        self.values.iter().map(ValueSpread::time_ms)
    }

    fn time_ms(&self) -> Option<f64> {
        Some(Spread::of(self.times_ms())?.median)
    }

    fn per_value(&self, count: u64) -> f64 {
        count as f64 / self.values.len() as f64
    }

    /// The share of all pairs of a node and a value in which the node has the value, at each age.
    fn coverage(&self, ages_ms: &[u64]) -> Vec<f64> {
        let pairs = || self.values.iter().flat_map(|value| &value.ages_ms);
        let mut arrivals: Vec<f64> = pairs().flatten().copied().collect();
        arrivals.sort_by(f64::total_cmp);
        let all = pairs().count() as f64;
        let share = |&age: &u64| arrivals.partition_point(|&at| at <= age as f64) as f64 / all;
        ages_ms.iter().map(share).collect()
    }
}
