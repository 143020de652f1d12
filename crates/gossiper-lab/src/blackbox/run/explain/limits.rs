//! The evidence on the limits of a challenge. One run may be held against several challenges, so the
//! evidence is gathered first, and chosen when the missed limits are known.

use std::time::Duration;

use super::clients::WaitingClients;
use super::lost::OPAQUE;
use super::rows::Teller;
use super::story::{Need, Story, span};
use super::traffic::{Sent, Time, Traffic};
use crate::blackbox::advice::{self, Path};
use crate::challenge::{LimitOutcome, Outcome};

/// A sender has served another peer first if it did so this share of the value's whole time earlier.
/// Smaller gaps lie within one loop over the peers.
const EARLIER_PERCENT_MIN: u64 = 10;
/// The other peers that a story shows for each hop.
const EARLIER_MAX: usize = 2;

/// The evidence on each of the three limits.
#[derive(Debug)]
pub(in crate::blackbox::run) struct Limits {
    waste: Story,
    waiting_clients: Option<WaitingClients>,
    median: Delay,
    slowest: Delay,
    /// How long a busy machine may have held a value up at each hop.
    lag: Duration,
}

/// The evidence on a limit of the latency. The path is known if the messages show their values.
#[derive(Clone, Debug)]
struct Delay {
    story: Story,
    path: Option<Path>,
}

/// The time that a value took from its first node to its `last` node.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Journey {
    ms: u64,
    value: u32,
    last: usize,
}

/// When a node got a value.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Arrival {
    ms: u64,
    node: usize,
}

/// The source of the times at which nodes got a value.
#[derive(Clone, Copy)]
enum Source {
    Messages,
    Reads,
}

impl Limits {
    pub(super) fn of(traffic: &Traffic<'_>, per_op: f64, lag: Duration) -> Self {
        let source = if traffic.shows_values() { Source::Messages } else { Source::Reads };
        let journey = |value| {
            let arrivals = traffic.arrivals(value, source)?;
            let (first, last) = (arrivals.first()?, arrivals.last()?);
            Some(Journey { ms: last.ms - first.ms, value, last: last.node })
        };
        let mut journeys: Vec<Journey> = traffic.values().filter_map(journey).collect();
        journeys.sort_unstable();
        let tell = |which, journey: Option<&Journey>| match (journey, source) {
            (Some(&journey), Source::Messages) => traffic.hops(which, journey),
            (Some(&journey), Source::Reads) => {
                Delay { story: traffic.sightings(which, journey), path: None }
            }
            (None, _) => {
                let headline = "No value could be followed to every node.".to_owned();
                Delay { story: Story { headline, ..Story::default() }, path: None }
            }
        };
        Self {
            waste: traffic.waste(per_op),
            waiting_clients: WaitingClients::of(traffic, per_op),
            median: tell("median", journeys.get(journeys.len() / 2)),
            slowest: tell("slowest", journeys.last()),
            lag,
        }
    }

    fn of_limit(&self, limit: &LimitOutcome) -> Story {
        // The figure is the path of a number in `results.json`.
        let Delay { mut story, path } = match limit.figure.strip_prefix("stable_latency_ms.") {
            None => return self.of_messages(limit.limit),
            Some("0.5") => self.median.clone(),
            Some(_) => self.slowest.clone(),
        };
        let limit = Duration::from_secs_f64(limit.limit / 1000.0);
        story
            .advice
            .extend(path.into_iter().flat_map(|path| advice::on_latency(path, self.lag, limit)));
        story
    }

    fn of_messages(&self, limit: f64) -> Story {
        let mut story = self.waste.clone();
        if let Some(clients) = &self.waiting_clients {
            clients.add_to(&mut story, limit);
        }
        story
    }

    fn missed(&self, outcome: &Outcome) -> impl Iterator<Item = Story> {
        outcome.limits.iter().filter(|limit| !limit.passed).map(|limit| self.of_limit(limit))
    }

    /// The story of the first missed limit, with the headlines and the advice of the others.
    pub(super) fn story(&self, outcome: &Outcome) -> Option<Story> {
        self.missed(outcome).reduce(|mut story, mut other| {
            other.advice.retain(|advice| !story.advice.contains(advice));
            story.facts.push(other.headline);
            story.advice.extend(other.advice);
            story
        })
    }

    /// Adds advice on each limit that a run has missed. Returns the measurements that it rests on.
    pub(in crate::blackbox::run) fn advise(&self, outcome: &mut Outcome) -> Vec<String> {
        outcome.advice = self.story(outcome).unwrap_or_default().advice;
        self.missed(outcome).map(|story| story.headline).collect()
    }
}

impl Traffic<'_> {
    /// When each node got a value, in the order of time. `None` if a node didn't get the value.
    fn arrivals(&self, value: u32, source: Source) -> Option<Vec<Arrival>> {
        let all = self.run.propagation.arrivals(value).enumerate().map(|(node, seen)| {
            let ms = match source {
                Source::Messages => self.arrival(value, node)?.ms,
                Source::Reads => seen?.0 / 1_000_000,
            };
            Some(Arrival { ms, node })
        });
        let mut all: Vec<Arrival> = all.collect::<Option<_>>()?;
        all.sort_unstable();
        Some(all)
    }

    /// Shows the hops of a journey.
    fn hops(&self, which: &str, Journey { ms, value, last }: Journey) -> Delay {
        let mut teller = Teller::new(self, Some(value));
        teller.path_with(value, last, |wait| format!("after waiting {}", span(wait)));
        teller.links();
        let hops = &self.path(value, last)[1..];
        let transit: u64 = hops.iter().filter_map(|hop| Some(hop.arrived?.ms - hop.at.ms)).sum();
        let [transit, wait] = [transit, ms - transit].map(Duration::from_millis);
        let path = Path { hops: hops.len() as u32, transit, wait };
        // A node that serves its peers one after another makes the last peer wait.
        for hop in hops {
            let left_earlier = |other: &&Sent<'_>| {
                other.from == hop.from && other.at.ms + ms * EARLIER_PERCENT_MIN / 100 < hop.at.ms
            };
            for other in self.carriers(value).filter(left_earlier).take(EARLIER_MAX) {
                teller.message(Need::Context, other, "to another peer first");
                teller.answer(Need::Context, other);
            }
        }
        // Reads that lag by more than the whole journey are the larger part of the latency.
        let end = |source| Some(self.arrivals(value, source)?.last()?.ms);
        if let (Some(got), Some(shown)) = (end(Source::Messages), end(Source::Reads))
            && shown > got + ms
            && self.run.config.probes
            && !self.run.probes.is_stopped()
        {
            teller.fact(format!("Every node had got value {value} at {got} ms, but reads showed it everywhere only at {shown} ms."));
        }
        teller.story.headline = path.sentence(which);
        Delay { story: teller.story, path: Some(path) }
    }

    /// Shows how a value spread according to the reads.
    fn sightings(&self, which: &str, Journey { ms, value, .. }: Journey) -> Story {
        let mut teller = Teller::new(self, Some(value));
        let arrivals = self.arrivals(value, Source::Reads).unwrap_or_default();
        let all = arrivals.len();
        for count in [1, 2, all.div_ceil(2), all] {
            let Some(arrival) = arrivals.get(count - 1) else { continue };
            let at = Time { ms: arrival.ms, order: count as u64 };
            teller.note(Need::Helpful, at, format!("value {value} is on {count} of {all} nodes"));
        }
        teller.fact(format!("{OPAQUE}, so hops can't be counted."));
        teller.links();
        teller.story.headline = format!(
            "The {which} value takes {} to its last node, and one hop takes {}.",
            span(ms),
            span(self.latency_ms())
        );
        teller.story
    }
}
