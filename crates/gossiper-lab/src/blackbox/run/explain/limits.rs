//! The evidence on the limits of a challenge. One run may be held against several challenges, so the
//! evidence is gathered first, and chosen when the missed limits are known.

use std::time::Duration;

use super::lost::OPAQUE;
use super::rows::Teller;
use super::story::{Need, Story, span};
use super::traffic::Traffic;
use crate::blackbox::advice::{self, Path};
use crate::challenge::{LimitOutcome, Outcome};

/// The evidence on each of the three limits.
#[derive(Debug)]
pub(in crate::blackbox::run) struct Limits {
    waste: Story,
    median: (Story, Option<Path>),
    slowest: (Story, Option<Path>),
    /// How long a busy machine may have held a value up at each hop.
    lag: Duration,
}

impl Limits {
    pub(super) fn of(traffic: &Traffic<'_>, per_op: f64, lag: Duration) -> Self {
        let is_legible = traffic.shows_values();
        let spread = |value| {
            let times = traffic.arrivals_ms(value, is_legible)?;
            let (&(first, _), &(last, node)) = (times.first()?, times.last()?);
            Some((last - first, value, node))
        };
        let mut spreads: Vec<_> = traffic.values().filter_map(spread).collect();
        spreads.sort_unstable();
        let tell = |which, spread: Option<&(u64, u32, usize)>| match spread {
            Some(&(ms, value, node)) if is_legible => traffic.hops(which, ms, value, node),
            Some(&(ms, value, _)) => (traffic.sightings(which, ms, value), None),
            None => (
                Story {
                    headline: "No value could be followed to every node.".into(),
                    ..Story::default()
                },
                None,
            ),
        };
        Self {
            waste: traffic.waste(per_op),
            median: tell("median", spreads.get(spreads.len() / 2)),
            slowest: tell("slowest", spreads.last()),
            lag,
        }
    }

    fn of_limit(&self, limit: &LimitOutcome) -> Story {
        let (mut story, path) = match limit.figure.strip_prefix("stable_latency_ms.") {
            None => return self.waste.clone(),
            Some("0.5") => self.median.clone(),
            Some(_) => self.slowest.clone(),
        };
        let limit = Duration::from_secs_f64(limit.limit / 1000.0);
        story
            .advice
            .extend(path.into_iter().flat_map(|it| advice::on_latency(it, self.lag, limit)));
        story
    }

    pub(super) fn has_headline(&self, sentence: &str) -> bool {
        [&self.waste, &self.median.0, &self.slowest.0].iter().any(|it| it.headline == sentence)
    }

    fn missed(&self, outcome: &Outcome) -> impl Iterator<Item = Story> {
        outcome.limits.iter().filter(|it| !it.passed).map(|it| self.of_limit(it))
    }

    /// The story of the first missed limit, with the headlines and the advice of the others.
    pub(super) fn story(&self, outcome: &Outcome) -> Option<Story> {
        self.missed(outcome).reduce(|mut story, mut other| {
            other.advice.retain(|it| !story.advice.contains(it));
            story.facts.push(other.headline);
            story.advice.extend(other.advice);
            story
        })
    }

    /// Adds advice on each limit that a run has missed. Returns the measurements that it rests on.
    pub(in crate::blackbox::run) fn advise(&self, outcome: &mut Outcome) -> Vec<String> {
        outcome.advice = self.story(outcome).unwrap_or_default().advice;
        self.missed(outcome).map(|it| it.headline).collect()
    }
}

impl Traffic<'_> {
    /// When each node got a value, by the messages or else by the reads, in the order of time.
    fn arrivals_ms(&self, value: u32, by_messages: bool) -> Option<Vec<(u64, usize)>> {
        let all =
            self.run.propagation.arrivals(value).enumerate().map(
                |(node, seen)| match by_messages {
                    true => Some((self.receipt(value, node)?.arrived?.ms, node)),
                    false => Some((seen?.0 / 1_000_000, node)),
                },
            );
        let mut all: Vec<_> = all.collect::<Option<_>>()?;
        all.sort_unstable();
        Some(all)
    }

    /// Shows the hops on which a value took `ms` to its last node.
    fn hops(&self, which: &str, ms: u64, value: u32, node: usize) -> (Story, Option<Path>) {
        let mut teller = Teller::new(self, Some(value));
        teller.path(value, node, |wait| format!("after waiting {}", span(wait)));
        teller.links();
        let hops = &self.path(value, node)[1..];
        let transit: u64 = hops.iter().filter_map(|it| Some(it.arrived?.ms - it.at.ms)).sum();
        let [transit, wait] = [transit, ms - transit].map(Duration::from_millis);
        let path = Path { hops: hops.len() as u32, transit, wait };
        // A node that serves its peers one after another makes the last peer wait.
        for hop in hops {
            let siblings = self.carriers(value).filter(|it| it.from == hop.from && it.at < hop.at);
            let earlier: Vec<_> = siblings.filter(|it| it.at.ms + ms / 10 < hop.at.ms).collect();
            for sibling in earlier.iter().take(2) {
                teller.message(Need::Context, sibling, "to another peer first");
                teller.answer(Need::Context, sibling);
            }
        }
        let last = |by_messages| Some(self.arrivals_ms(value, by_messages)?.last()?.0);
        if let (Some(got), Some(shown)) = (last(true), last(false))
            && shown > got + ms
            && self.run.config.probes
            && !self.run.probes.is_stopped()
        {
            teller.fact(format!("Every node had got value {value} at {got} ms, but reads showed it everywhere only at {shown} ms."));
        }
        teller.story.headline = path.sentence(which);
        (teller.story, Some(path))
    }

    /// Shows how a value spread according to the reads.
    fn sightings(&self, which: &str, ms: u64, value: u32) -> Story {
        let mut teller = Teller::new(self, Some(value));
        let times = self.arrivals_ms(value, false).unwrap_or_default();
        for count in [1, 2, times.len().div_ceil(2), times.len()] {
            let Some(&(ms, _)) = times.get(count - 1) else { continue };
            let at = super::traffic::Time { ms, order: count as u64 };
            teller.note(
                Need::Helpful,
                at,
                format!("value {value} is on {count} of {} nodes", times.len()),
            );
        }
        teller.fact(format!("{OPAQUE}, so hops can't be counted."));
        teller.links();
        let hop = span(self.run.config.latency.mean_ms.into());
        teller.story.headline = format!(
            "The {which} value takes {} to its last node, and one hop takes {hop}.",
            span(ms)
        );
        teller.story
    }
}
