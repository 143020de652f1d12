//! Chooses a typical lost value, and the link on which that value got stuck.

use std::collections::BTreeMap;

use super::rows::Teller;
use super::story::{Need, Story, span};
use super::traffic::{Link, Sent, Time, Traffic, node, tally};
use crate::run::cause::Evidence;
use crate::text::counted;

/// At most this many lost values are examined, evenly spread over the run.
pub(super) const EXAMINED_MAX: usize = 200;

pub(super) const OPAQUE: &str = "The messages don't show their values as plain numbers";

/// How far a value got toward a node that lacks it.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Stage {
    /// The node had the value, and was killed.
    Killed,
    /// A message brought the value there.
    Arrived,
    /// Messages with the value left, and none arrived before the final reads.
    Tried,
    Unsent,
    /// The messages don't tell.
    Unknown,
}

/// A value, and a link from a node that got the value to a node that lacks it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gap {
    pub(super) value: u32,
    pub(super) link: Link,
}

/// The story of a value that a node lacks at the end.
pub(in crate::blackbox::run) struct Loss {
    pub(in crate::blackbox::run) value: u32,
    pub(in crate::blackbox::run) node: usize,
    pub(super) story: Story,
}

impl Loss {
    pub(in crate::blackbox::run) fn headline(&self) -> &str {
        &self.story.headline
    }
}

impl Traffic<'_> {
    /// Explains the most common way in which values were lost, or else the loss of the `named` value.
    pub(super) fn loss(&self, evidence: &Evidence<'_>, named: Option<u32>) -> Option<Loss> {
        if let Some(dropped) = evidence.dropped.iter().find(|it| Some(it.value) == named) {
            let mut teller = Teller::new(self, named);
            teller.forgotten(dropped.value, dropped.node);
            return Some(Loss { value: dropped.value, node: dropped.node, story: teller.story });
        }
        let is_legible = self.run.transcript.full_since.is_none() && self.shows_values();
        let usage: BTreeMap<Link, usize> =
            self.links.keys().map(|&link| (link, self.on(link).count())).collect();
        let mut missing: Vec<_> = evidence.spreads.iter().filter(|it| it.is_missing()).collect();
        let has_acknowledged = missing.iter().any(|it| it.is_acknowledged);
        missing
            .retain(|it| named.map_or(it.is_acknowledged == has_acknowledged, |v| v == it.value));
        let examined = missing.iter().step_by(missing.len().div_ceil(EXAMINED_MAX).max(1));
        let gaps = examined.filter_map(|spread| {
            let mut lacks = vec![false; self.nodes().len()];
            evidence.gaps.nodes.iter().for_each(|it| lacks[it.0] = !self.holds(spread.value, it.0));
            let tried = if is_legible { self.last_try(spread.value, &lacks) } else { None };
            let (stage, link) = tried.or_else(|| {
                let link = self.usual_link(spread.value, spread.node as usize, &lacks, &usage)?;
                Some((if is_legible { Stage::Unsent } else { Stage::Unknown }, link))
            })?;
            Some((stage, Gap { value: spread.value, link }))
        });
        let gaps: Vec<_> = gaps.collect();
        let stage = tally(gaps.iter().map(|it| it.0)).first()?.0;
        let alike: Vec<Gap> = gaps.iter().filter(|it| it.0 == stage).map(|it| it.1).collect();
        // The first values resemble counters, and the last values have no messages after them.
        let gap @ Gap { value, link } = alike[alike.len() / 3];
        let mut teller = Teller::new(self, Some(value));
        match stage {
            Stage::Killed => teller.killed(gap),
            Stage::Arrived => teller.unstored(gap, &alike),
            Stage::Tried => teller.abandoned(gap, &alike),
            Stage::Unsent => teller.unsent(gap, &alike),
            Stage::Unknown => teller.unknown(gap),
        }
        let holders = teller.names(self.nodes().filter(|&it| self.holds(value, it)));
        let text =
            format!("final reads: {} lacks value {value}; it is on {holders}", self.name(link.1));
        teller.note(Need::Decisive, self.final_reads(), text);
        if !evidence.gaps.are_overdue() {
            teller.story.advice = vec!["A longer --quiet gives values more time to arrive."];
        }
        Some(Loss { value, node: link.1, story: teller.story })
    }

    pub(super) fn final_reads(&self) -> Time {
        self.time((self.run.phases.last_reads.unwrap_or(self.run.now), u64::MAX))
    }

    /// The link on which a value got closest to a node that `lacks` it.
    fn last_try(&self, value: u32, lacks: &[bool]) -> Option<(Stage, Link)> {
        let receipts =
            self.nodes().filter(|&it| lacks[it]).filter_map(|it| self.receipt(value, it));
        let in_time = |it: &&Sent<'_>| it.arrived.is_some_and(|at| at.ms < self.final_reads().ms);
        if let Some(receipt) = receipts.filter(in_time).min_by_key(|it| it.arrived) {
            let to = node(receipt.to)?;
            let is_killed = self.killed_after(to, receipt.at).is_some();
            let stage = if is_killed { Stage::Killed } else { Stage::Arrived };
            return Some((stage, (node(receipt.from).unwrap_or(to), to)));
        }
        let tries = self.carriers(value).filter(|it| it.at.ms < self.final_reads().ms);
        let link = tries.filter_map(Sent::link).rfind(|link| lacks[link.1])?;
        Some((Stage::Tried, link))
    }

    /// The time in ms of the node's last kill, if that kill came after a moment.
    fn killed_after(&self, node: usize, at: Time) -> Option<u64> {
        let kills =
            |it: &&_| crate::run::kills::victims(it).is_some_and(|it| it.nodes.contains(&node));
        self.run.applied.iter().rfind(kills).map(|it| it.at_ms).filter(|&ms| at.ms <= ms)
    }

    /// The busiest link from a node that has the value to a node that `lacks` it, or else such a
    /// link of the topology.
    fn usual_link(
        &self,
        value: u32,
        origin: usize,
        lacks: &[bool],
        usage: &BTreeMap<Link, usize>,
    ) -> Option<Link> {
        let holds: Vec<bool> =
            self.run.propagation.arrivals(value).map(|it| it.is_some()).collect();
        let crosses = |&(from, to): &Link| holds[from] && lacks[to];
        let used = usage.iter().filter(|(link, count)| crosses(link) && **count > 0);
        let neighbors = |from| self.neighbors(from).into_iter().map(move |to| (from, to));
        used.max_by_key(|(link, count)| (link.0 == origin, **count))
            .map(|it| *it.0)
            .or_else(|| self.nodes().flat_map(neighbors).find(crosses))
            .or_else(|| Some((origin, lacks.iter().position(|&it| it)?)))
    }

    pub(super) fn neighbors(&self, node: usize) -> Vec<usize> {
        self.run.config.topology.neighbors_of(node, self.nodes().len())
    }
}

impl Teller<'_> {
    fn killed(&mut self, Gap { value, link: (_, to) }: Gap) {
        let traffic = self.traffic;
        let killed = traffic.killed_after(to, Time::default()).unwrap_or_default();
        self.path(value, to, |_| String::new());
        self.faults((to, to), killed, killed);
        let involves = |it: &&Sent<'_>| it.link().is_some_and(|link| link.0 == to || link.1 == to);
        if let Some(last) = traffic.carriers(value).rfind(involves) {
            self.message(Need::Helpful, last, "");
        }
        self.story.headline = format!(
            "{} got value {value} before it was killed, and lacks it after its restart.",
            traffic.name(to)
        );
    }

    /// Shows what is known without the values: when reads showed them, and the link's messages.
    fn unknown(&mut self, Gap { value, link }: Gap) {
        let traffic = self.traffic;
        let [from, to] = [link.0, link.1].map(|it| traffic.name(it));
        let origin = traffic.run.propagation.origin(value).map_or(link.0, |it| it as usize);
        let seen = |node| {
            let at = traffic.run.propagation.arrivals(value).nth(node).flatten();
            Time { ms: at.map_or(0, |it| it.0 / 1_000_000), order: u64::MAX }
        };
        let since = traffic.receipt(value, origin).map_or(seen(origin), |it| it.at);
        self.path(value, origin, |_| String::new());
        if origin != link.0 {
            self.note(Need::Helpful, seen(link.0), format!("{from} has value {value}"));
        }
        let (arrived, lost): (Vec<_>, Vec<_>) =
            traffic.on(link).filter(|it| it.at > since).partition(|it| it.arrived.is_some());
        let until = arrived.first().map_or(traffic.final_reads(), |it| it.at);
        let early: Vec<_> = lost.iter().filter(|it| it.at < until).collect();
        for message in early.iter().take(3).chain(early.last()) {
            self.message(Need::Helpful, message, "");
        }
        self.faults(link, since.ms, until.ms);
        if let Some(first) = arrived.first() {
            self.message(Need::Decisive, first, "arrives");
            self.answer(Need::Helpful, first);
            self.log(link.1, first.arrived.unwrap_or_default(), super::unstored::LOG_MS);
        }
        match traffic.run.transcript.full_since {
            Some(at) => self.fact(format!(
                "The run was too large to follow value {value}. Only its first {} are examined.",
                span(traffic.time((at, 0)).ms)
            )),
            None => {
                self.fact(format!("{OPAQUE}, so these rows may be about other values."));
                let copies = tally(traffic.on(link).map(|it| (it.kind, super::waste::content(it))));
                let copies = |it: &Sent<'_>| {
                    let content = (it.kind, super::waste::content(it));
                    copies.iter().find(|it| it.0 == content).map_or(1, |it| it.1)
                };
                if let Some(first) = early.first() {
                    let times = counted(copies(first), "time");
                    self.fact(format!(
                        "{from} sent {to} the content of the first lost message {times}."
                    ));
                }
            }
        }
        self.story.headline = format!(
            "After the broadcast of value {value}, {from} sent {to} {}, of which {} arrived.",
            counted(arrived.len() + lost.len(), "message"),
            arrived.len()
        );
    }
}
