//! The challenges of Gossip Glomers that are about broadcast, with their limits, and challenge 2.
//!
//! Parameters and limits are those of fly.io/dist-sys/3a to 3e. The limits of 3d and 3e are on
//! Maelstrom's figures: messages between nodes per operation, and stable latencies.

mod partition;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::Serialize;

pub use self::partition::Partition;
use super::advice::Concern;
use crate::figures::Figures;
use crate::run::QUIET;
use crate::verdict::Verdict;

/// A challenge.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Challenge {
    /// One node.
    SingleNode,
    /// Five nodes.
    MultiNode,
    /// Five nodes and partitions.
    FaultTolerant,
    /// 25 nodes, few messages and low latency.
    EfficientI,
    /// 25 nodes, fewer messages and a little more latency.
    EfficientII,
}

/// The parameters of a challenge.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Parameters {
    /// Nodes.
    pub nodes: usize,
    /// Length of the main phase.
    pub time_limit: Duration,
    /// Operations per second.
    pub rate_hz: f64,
    /// Mean latency between nodes.
    pub latency_ms: u32,
    /// Whether there are partitions.
    pub has_partitions: bool,
    /// Length of the quiet phase, if it is stated. The default is [`QUIET`].
    pub quiet: Option<Duration>,
}

impl Parameters {
    /// Challenge 2, which isn't about broadcast: nodes generate ids that must all differ.
    pub const UNIQUE_IDS: Self = Self {
        nodes: 3,
        time_limit: Duration::from_secs(30),
        rate_hz: 1000.0,
        latency_ms: 0,
        has_partitions: true,
        quiet: None,
    };

    /// The parameters that differ from a challenge's.
    pub fn deviations_from(&self, own: &Self) -> Vec<String> {
        let faults = |has_partitions| if has_partitions { "partitions" } else { "no partitions" };
        let all = [
            (self.nodes != own.nodes, format!("{} nodes", self.nodes)),
            (
                self.time_limit != own.time_limit,
                format!("a time limit of {} s", self.time_limit.as_secs_f64()),
            ),
            (self.rate_hz != own.rate_hz, format!("{} operations per second", self.rate_hz)),
            (self.latency_ms != own.latency_ms, format!("{} ms latency", self.latency_ms)),
            (
                self.quiet.is_some_and(|quiet| quiet != QUIET),
                format!("{} s of quiet", self.quiet.unwrap_or_default().as_secs_f64()),
            ),
            (self.has_partitions != own.has_partitions, faults(self.has_partitions).to_owned()),
        ];
        all.into_iter().filter(|(is_other, _)| *is_other).map(|(_, text)| text).collect()
    }
}

/// A figure that has a limit.
#[derive(Clone, Copy, Debug)]
struct Limit {
    /// The figure's place in `results.json`.
    figure: &'static str,
    what: &'static str,
    unit: &'static str,
    limit: f64,
    concern: Concern,
    measure: fn(&Figures) -> Option<f64>,
}

/// The result of a challenge.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Outcome {
    /// `3a` to `3e`.
    pub name: String,
    /// The challenge's title.
    pub title: String,
    /// Its limits. Up to 3c there are none, and the run only has to be valid.
    pub limits: Vec<LimitOutcome>,
    /// The run's parameters that differ from the challenge's, such as `2 nodes`. If there are any,
    /// the limits are only a comparison.
    pub deviations: Vec<String>,
    /// How to get below the limits that a valid run of this challenge has missed, as far as its
    /// messages show.
    pub advice: Vec<&'static str>,
}

impl Outcome {
    /// Limits only matter for a valid run with the challenge's own parameters.
    pub(crate) fn wants_advice(&self, figures: &Figures) -> bool {
        figures.valid == Verdict::Valid && self.deviations.is_empty()
    }

    /// Whether a run with this verdict passes the challenge: it must be valid, and every figure
    /// below its limit. `None` if the run had other parameters than the challenge.
    pub fn verdict(&self, run: Verdict) -> Option<Verdict> {
        let keeps_limits = self.limits.iter().all(|limit| limit.passed);
        let verdict = if run == Verdict::Valid && !keeps_limits { Verdict::Invalid } else { run };
        self.deviations.is_empty().then_some(verdict)
    }
}

/// A figure and its limit.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LimitOutcome {
    /// The figure's place in `results.json`.
    pub figure: String,
    /// The figure's name.
    pub what: String,
    /// The upper limit; the figure must be below it.
    pub limit: f64,
    /// The unit of both; empty for a pure number.
    pub unit: String,
    /// The figure, if there is one.
    pub measured: Option<f64>,
    /// Whether the figure is below the limit. False without a figure.
    pub passed: bool,
}

impl Challenge {
    /// All, in their order.
    pub const ALL: [Self; 5] = [
        Self::SingleNode,
        Self::MultiNode,
        Self::FaultTolerant,
        Self::EfficientI,
        Self::EfficientII,
    ];

    /// `3a` to `3e`.
    pub fn name(self) -> &'static str {
        match self {
            Self::SingleNode => "3a",
            Self::MultiNode => "3b",
            Self::FaultTolerant => "3c",
            Self::EfficientI => "3d",
            Self::EfficientII => "3e",
        }
    }

    /// The published title.
    pub fn title(self) -> &'static str {
        match self {
            Self::SingleNode => "Single-Node Broadcast",
            Self::MultiNode => "Multi-Node Broadcast",
            Self::FaultTolerant => "Fault Tolerant Broadcast",
            Self::EfficientI => "Efficient Broadcast, Part I",
            Self::EfficientII => "Efficient Broadcast, Part II",
        }
    }

    /// Its parameters.
    pub fn parameters(self) -> Parameters {
        let (nodes, rate_hz, latency_ms) = match self {
            Self::SingleNode => (1, 10.0, 0),
            Self::MultiNode | Self::FaultTolerant => (5, 10.0, 0),
            Self::EfficientI | Self::EfficientII => (25, 100.0, 100),
        };
        let has_partitions = self == Self::FaultTolerant;
        let time_limit = Duration::from_secs(20);
        // The limits of the last two are on figures that include the messages of this phase.
        let quiet = matches!(self, Self::EfficientI | Self::EfficientII).then_some(QUIET);
        Parameters { nodes, time_limit, rate_hz, latency_ms, has_partitions, quiet }
    }

    /// The run's parameters that differ from the challenge's.
    pub fn deviations(self, run: &Parameters) -> Vec<String> {
        run.deviations_from(&self.parameters())
    }

    /// Compares the figures of a run with the limits. Figures don't show why a limit was missed, so
    /// the advice is general. That in a run's [`Results`](crate::run::Results) rests on its messages.
    pub fn outcome(self, figures: &Figures, deviations: Vec<String>) -> Outcome {
        let mut outcome = self.compare(figures, deviations);
        if outcome.wants_advice(figures) {
            let missed = self.missed(&outcome.limits);
            outcome.advice = missed.map(|(concern, _)| concern.general_advice()).collect();
            outcome.advice.dedup();
        }
        outcome
    }

    /// Like [`outcome`](Self::outcome), without advice.
    pub(crate) fn compare(self, figures: &Figures, deviations: Vec<String>) -> Outcome {
        let limits = self.limits().into_iter().map(|limit| {
            let measured = (limit.measure)(figures);
            let passed = measured.is_some_and(|measured| measured < limit.limit);
            LimitOutcome {
                figure: limit.figure.into(),
                what: limit.what.into(),
                limit: limit.limit,
                unit: limit.unit.into(),
                measured,
                passed,
            }
        });
        let limits = limits.collect();
        Outcome {
            name: self.name().into(),
            title: self.title().into(),
            limits,
            deviations,
            advice: Vec::new(),
        }
    }

    /// The results that have missed their limits, and what each is about.
    fn missed(self, results: &[LimitOutcome]) -> impl Iterator<Item = (Concern, &LimitOutcome)> {
        let concerns = self.limits().into_iter().map(|limit| limit.concern);
        concerns.zip(results).filter(|(_, result)| !result.passed)
    }

    fn limits(self) -> Vec<Limit> {
        let (messages, median_ms, max_ms) = match self {
            Self::SingleNode | Self::MultiNode | Self::FaultTolerant => return Vec::new(),
            Self::EfficientI => (30.0, 400.0, 600.0),
            Self::EfficientII => (20.0, 1000.0, 2000.0),
        };
        vec![
            Limit {
                figure: "net.servers.msgs_per_op",
                what: "messages per operation",
                unit: "",
                limit: messages,
                concern: Concern::Messages,
                measure: |figures| figures.net.servers.msgs_per_op,
            },
            Limit {
                figure: "stable_latency_ms.0.5",
                what: "median latency",
                unit: "ms",
                limit: median_ms,
                concern: Concern::MedianLatency,
                measure: |figures| figures.stable_latency_ms.map(|all| all.median as f64),
            },
            Limit {
                figure: "stable_latency_ms.1",
                what: "maximum latency",
                unit: "ms",
                limit: max_ms,
                concern: Concern::MaximumLatency,
                measure: |figures| figures.stable_latency_ms.map(|all| all.max as f64),
            },
        ]
    }
}

impl fmt::Display for Challenge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Challenge {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Self::ALL
            .into_iter()
            .find(|challenge| challenge.name() == name.to_ascii_lowercase())
            .ok_or_else(|| {
                format!("no broadcast challenge is called {name:?}: 3a, 3b, 3c, 3d, or 3e")
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::{Net, Ops, Quantiles, Set, Traffic};

    fn figures(messages: u64, median: u64, max: u64) -> Figures {
        let ops = Ops { invoked: 100, ok: 100, failed: 0, unknown: 0 };
        let list = [0, median, max];
        Figures {
            seed: 1,
            valid: Verdict::Valid,
            ops,
            availability: 1.0,
            net: Net { servers: Traffic::new(messages, 0, ops), clients: Traffic::default() },
            set: Set::default(),
            stable_latency_ms: Quantiles::of_sorted(&list),
            propagation_ms: None,
            ideal_ms: None,
            excess_ms: None,
        }
    }

    fn passed(challenge: Challenge, figures: &Figures) -> Vec<bool> {
        challenge.outcome(figures, Vec::new()).limits.iter().map(|limit| limit.passed).collect()
    }

    #[test]
    fn a_figure_passes_below_its_limit_and_not_at_it() {
        assert_eq!(passed(Challenge::EfficientI, &figures(2_999, 399, 599)), [true; 3]);
        assert_eq!(passed(Challenge::EfficientI, &figures(3_000, 400, 600)), [false; 3]);
        assert_eq!(passed(Challenge::EfficientII, &figures(1_999, 999, 1_999)), [true; 3]);
        assert_eq!(passed(Challenge::EfficientII, &figures(2_000, 1_000, 2_000)), [false; 3]);
    }

    #[test]
    fn figures_alone_get_general_advice_on_each_missed_limit() {
        let advice = |figures: &Figures, deviations| {
            Challenge::EfficientI.outcome(figures, deviations).advice
        };
        assert!(advice(&figures(2_999, 399, 599), Vec::new()).is_empty());
        let slow = figures(3_000, 400, 600);
        let [messages, latency] = advice(&slow, Vec::new())[..] else { panic!("two pieces") };
        assert!(messages.starts_with("To save messages") && latency.starts_with("To be faster"));
        assert!(Challenge::EfficientI.compare(&slow, Vec::new()).advice.is_empty());
        assert!(advice(&slow, vec!["2 nodes".into()]).is_empty());
        assert!(advice(&Figures { valid: Verdict::Invalid, ..slow }, Vec::new()).is_empty());
    }

    #[test]
    fn a_figure_that_is_missing_does_not_pass() {
        let none = Figures { stable_latency_ms: None, ..figures(0, 0, 0) };
        assert_eq!(passed(Challenge::EfficientI, &none), [true, false, false]);
    }

    #[test]
    fn a_challenge_is_passed_by_a_valid_run_that_keeps_every_limit() {
        use Verdict::{Invalid, Unknown, Valid};
        for (messages, run, expected) in [
            (2_999, Valid, Valid),
            (3_000, Valid, Invalid),
            (2_999, Invalid, Invalid),
            (3_000, Unknown, Unknown),
        ] {
            let figures = figures(messages, 399, 599);
            let outcome = |deviations| Challenge::EfficientI.outcome(&figures, deviations);
            assert_eq!(outcome(Vec::new()).verdict(run), Some(expected));
            assert_eq!(outcome(vec!["2 nodes".into()]).verdict(run), None);
        }
    }

    #[test]
    fn a_run_with_other_parameters_says_which() {
        let own = Challenge::EfficientI.parameters();
        assert!(Challenge::EfficientI.deviations(&own).is_empty());
        assert!(Challenge::EfficientII.deviations(&own).is_empty());
        let quiet = Some(Duration::from_secs(2));
        let other = Parameters { nodes: 2, has_partitions: true, quiet, ..own };
        let deviations = Challenge::EfficientI.deviations(&other);
        assert_eq!(deviations, ["2 nodes", "2 s of quiet", "partitions"]);
    }

    #[test]
    fn the_first_three_challenges_ask_for_validity_alone() {
        assert!(passed(Challenge::FaultTolerant, &figures(1_000_000, 9, 9)).is_empty());
        assert!(Challenge::FaultTolerant.parameters().has_partitions);
    }
}
