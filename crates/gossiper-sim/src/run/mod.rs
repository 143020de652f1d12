//! Lets a scenario happen.

mod acts;
mod chat;
mod clients;
mod ending;
mod incidents;
mod lossless;
mod readers;
mod renewals;
mod restarts;
mod seeds;
mod sequels;
mod sites;
mod workloads;
mod zones;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use self::readers::Readers;
use self::sites::Site;
use super::acts::Act;
use super::guarantee::{Guarantee, Outcome};
use super::host::{Access, Input, Machine, Network, Report};
use super::judge::Judge;
use super::scenario::{Incident, Publish, Scenario, Sequel, What};
use super::trace::{Logged, Trace};
use gossiper_world::network::Latency;
use gossiper_world::seed::{Stream, at_ms};
use gossiper_world::world::{Next, World};

/// More events than this per machine within a second are a storm, which ends the run.
const STORM: u64 = 30_000;

enum Call<'a> {
    Publish(&'a Publish),
    Act(Act),
    Begin(Incident),
    End(Incident),
    Start(usize),
    Leave(usize),
    /// An act has succeeded, which may have opened a reader.
    Read {
        place: usize,
        act: usize,
    },
}

struct Run<'a> {
    scenario: &'a Scenario,
    world: World<Machine>,
    judge: Judge<'a>,
    sites: Vec<Site>,
    /// The bookmarks of the clients that move between machines, by topic.
    bookmarks: BTreeMap<usize, String>,
    readers: Readers,
    /// The position of the client that watches the sessions.
    watched: Option<String>,
    /// By time, and then in the order in which they were planned.
    calls: BTreeMap<(u64, u64), Call<'a>>,
    planned: u64,
    skipped_ms: u64,
    /// The present second, and the number of events before it.
    second: (u64, u64),
    seeds: Stream,
    /// Chooses when a node's answers are compared with those after a restart, and the next such time.
    moments: Stream,
    compares_at: u64,
    trace: Option<(&'a mut Trace<'a>, Logged)>,
}

/// Plays a scenario.
#[must_use]
pub fn play(scenario: &Scenario) -> Outcome {
    play_sabotaged(scenario, None)
}

/// Plays a scenario on machines that misbehave in a way that breaks a guarantee.
pub(super) fn play_sabotaged(scenario: &Scenario, sabotage: Option<Guarantee>) -> Outcome {
    Run::new(scenario, sabotage).play()
}

/// Plays a scenario, and traces its events.
pub fn play_traced<'a>(scenario: &'a Scenario, trace: &'a mut Trace<'a>) -> Outcome {
    let logged = Logged::default();
    let _logging = tracing::subscriber::set_default(logged.clone());
    Run { trace: Some((trace, logged)), ..Run::new(scenario, None) }.play()
}

impl<'a> Run<'a> {
    fn new(scenario: &'a Scenario, sabotage: Option<Guarantee>) -> Self {
        let (nodes, seed) = (scenario.machines.len(), scenario.seed);
        let latency = Latency::range(scenario.latency_ms / 3, scenario.latency_ms);
        let shared = Arc::new(scenario.clone());
        let mut run = Self {
            scenario,
            world: Network::world(nodes, latency, None, scenario.bandwidth_kbit, seed),
            judge: Judge::new(scenario),
            sites: (0..nodes).map(|place| Site::new(shared.clone(), place, sabotage)).collect(),
            bookmarks: BTreeMap::new(),
            readers: Readers::default(),
            watched: None,
            calls: BTreeMap::new(),
            planned: 0,
            skipped_ms: 0,
            second: (0, 0),
            seeds: Stream::new(seed, "whole nodes' seeds"),
            moments: Stream::new(seed, "restarts of copies"),
            compares_at: 0,
            trace: None,
        };
        run.world.shared_mut().backbone.sites.clone_from(&scenario.sites);
        run.world.shared_mut().access = Access::new(scenario.links.clone());
        for place in 0..nodes {
            let joins = |it: &Incident| {
                it.machine == place
                    && matches!(it.what, What::Join | What::CopyOf(_) | What::Intrude)
            };
            let is_spare =
                |it: &Sequel| it.machine == place && matches!(it.what, What::Join | What::Intrude);
            run.sites[place].is_member =
                !scenario.incidents.iter().any(joins) && !scenario.sequels.iter().any(is_spare);
            run.plan(place as u64, Call::Start(place));
        }
        scenario.publishes.iter().for_each(|it| run.plan(it.at_ms, Call::Publish(it)));
        scenario.acts.iter().for_each(|it| run.plan(it.at_ms, Call::Act(*it)));
        scenario.incidents.iter().for_each(|it| run.plan(it.at_ms, Call::Begin(*it)));
        run
    }

    fn play(mut self) -> Outcome {
        let result = catch_unwind(AssertUnwindSafe(|| {
            self.wait(self.scenario.calm_at_ms)?;
            self.finish()
        }));
        let panic = result.err();
        self.judge.check(Guarantee::Runs, panic.is_none(), || {
            let text = panic.as_ref().and_then(|panic| {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                text.or_else(|| panic.downcast_ref::<&str>().copied())
            });
            text.unwrap_or("a panic").to_owned()
        });
        self.judge.outcome.totals.add("events", self.world.events());
        self.sites.iter().for_each(|site| site.disk.stop());
        // A node that has panicked may do so again when it is dropped.
        _ = catch_unwind(AssertUnwindSafe(|| drop(self.world)));
        self.judge.outcome
    }

    /// The time in ms, without skipped hours.
    fn now(&self) -> u64 {
        self.world.now().0 / 1_000_000
    }

    fn plan(&mut self, at_ms: u64, call: Call<'a>) {
        self.planned += 1;
        self.calls.insert((at_ms, self.planned), call);
    }

    /// Lets time pass. Returns `None` if the run can't go on.
    fn wait(&mut self, ms: u64) -> Option<()> {
        let end = at_ms(self.now() + ms);
        loop {
            let call = self.calls.keys().next().map(|&(at, _)| at_ms(at));
            let passed = self.world.shared().access.next_done();
            let next = self.world.next(call.into_iter().chain(passed).min(), end);
            if next.is_none() {
                self.world.skip_to(end);
            }
            self.judge.now = self.now() + self.skipped_ms;
            match next {
                None => return Some(()),
                Some(Next::Turn) => self.world.turn(),
                Some(Next::Faults(_)) => {}
                Some(Next::Call) if passed == Some(self.world.now()) => {
                    Network::release(&mut self.world);
                }
                Some(Next::Call) => match self.calls.pop_first()?.1 {
                    Call::Publish(publish) => self.publish(publish),
                    Call::Act(act) => self.act(act.machine, act.does),
                    Call::Begin(incident) => self.begin(incident),
                    Call::End(incident) => self.end(incident),
                    Call::Start(place) => self.start(place),
                    Call::Read { place, act } => self.go_on_reading(place, act),
                    Call::Leave(place) => self.leave_if_possible(place),
                },
            }
            self.hear();
            self.compare_restart_if_due();
            let (second, events) = (self.now() / 1_000, self.world.events());
            if second != self.second.0 {
                self.second = (second, events);
            } else if events - self.second.1 > STORM * self.sites.len() as u64 {
                self.judge
                    .check(Guarantee::Quiet, false, || "a storm of packets or wake-ups".into());
                return None;
            }
        }
    }

    /// Gives a machine an input, unless its node is down.
    fn pass(&mut self, place: usize, input: Input) {
        self.world.act(place, |machine, turn| machine.pass(input, turn));
        self.hear();
    }

    /// Passes on what machines have reported and logged.
    fn hear(&mut self) {
        if let Some((trace, logged)) = &mut self.trace {
            logged.take().into_iter().for_each(|line| trace(self.judge.now, line));
        }
        let reports = Vec::from_iter(self.world.reports());
        for (_, place, report) in &reports {
            // Every audit sees the log after the whole step, in which a fast disk has stored the removal.
            match report {
                Report::Removing { act, stored } => self.judge.on_removing(*place, *act, stored),
                Report::Cleared { act, upto } => self.judge.on_cleared(*act, upto),
                _ => {}
            }
        }
        for (_, place, report) in with_removals_last(reports) {
            self.tell(place, format_args!("{report:?}"));
            self.check_counted_zone(place, &report);
            self.on_report(place, report);
        }
    }

    fn tell(&mut self, place: usize, line: fmt::Arguments<'_>) {
        if let Some((trace, _)) = &mut self.trace {
            trace(self.judge.now, format!("machine {place}: {line}"));
        }
    }

    /// Whether this is happening to a machine now.
    fn suffers(&self, place: usize, what: What) -> bool {
        self.world.shared().incidents.iter().any(|it| (it.machine, it.what) == (place, what))
    }
}

/// Moves each [`Report::Removed`] of a machine behind its last [`Report::Stored`].
///
/// A machine can take several steps before the judge hears of them, as after a pause. Each audit sees the log after the last
/// step, so the judge must first know the messages for which the node has made room.
fn with_removals_last<T>(reports: Vec<(T, usize, Report)>) -> Vec<(T, usize, Report)> {
    let stored = reports.iter().enumerate().filter(|(_, it)| matches!(it.2, Report::Stored));
    let last_stored = BTreeMap::from_iter(stored.map(|(at, it)| (it.1, at)));
    let mut numbered = Vec::from_iter(reports.into_iter().enumerate());
    numbered.sort_by_key(|(at, (_, place, report))| match (report, last_stored.get(place)) {
        (Report::Removed { .. }, Some(last)) => (*at.max(last), true),
        _ => (*at, false),
    });
    numbered.into_iter().map(|(_, report)| report).collect()
}
