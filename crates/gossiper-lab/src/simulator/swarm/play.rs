//! Plays a scenario, and checks the promises of the whole cluster.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use gossiper_core::{Input, Instant, NodeId, Payload};

use super::hostile::Hostile;
use super::hosting::Hosting;
use super::ledger::{Breach, Check, Ledger};
use super::machine::{Birth, Maker};
use super::member::{Member, Trace, Watch};
use super::outcome::{Outcome, Seen};
use super::scenario::{Jolted, Scenario, ScenarioError};
use super::zones::{Backbone, Case, Layout};
use crate::fault::Change;
use crate::seed::{Stream, at_ms};
use crate::world::{Course, Next, World};

/// The hosts' clocks at the start, in ms: a day in 2023.
const EPOCH_MS: i64 = 1_700_000_000_000;

/// The most simultaneous events per pair of nodes and value. If all values are flooded at once
/// without latency, there is a message with its answer per pair and value.
const AT_ONCE_MAX: u64 = 16;

/// The most events per pair of nodes, value, and second.
const IN_A_RUN_MAX: u64 = 2_000_000;

/// Plays a scenario until its end or the first broken promise. A panic of a machine is also a
/// broken promise; its message is printed as usual.
///
/// # Errors
///
/// If the scenario is invalid; see [`Scenario::check`].
pub fn play(scenario: &Scenario, maker: &Maker) -> Result<Outcome, ScenarioError> {
    play_traced(scenario, maker, None)
}

/// [Plays](play) a scenario, and reports each event to `trace`.
///
/// # Errors
///
/// See [`play`].
pub fn play_traced(
    scenario: &Scenario,
    maker: &Maker,
    trace: Option<&mut Trace<'_>>,
) -> Result<Outcome, ScenarioError> {
    Case::from(scenario.clone()).play(maker, trace)
}

impl Case {
    /// Plays the case, like [`play_traced`].
    ///
    /// # Errors
    ///
    /// See [`play`].
    pub fn play(
        &self,
        maker: &Maker,
        trace: Option<&mut Trace<'_>>,
    ) -> Result<Outcome, ScenarioError> {
        self.check()?;
        let mut run = Run::new(self, maker, trace.map(|trace| trace as &mut Trace<'_>));
        let breach = match catch_unwind(AssertUnwindSafe(|| run.play())) {
            Ok(played) => played.err(),
            Err(panic) => {
                let text = panic.downcast_ref::<String>().cloned();
                let text =
                    text.or_else(|| panic.downcast_ref::<&str>().map(|&text| text.to_owned()));
                Some(run.breach(Check::Panic, text.unwrap_or_else(|| "it panics".into())))
            }
        };
        Ok(Outcome { breach, seen: run.seen() })
    }
}

/// A scenario that is being played.
struct Run<'a> {
    scenario: &'a Scenario,
    layout: &'a Layout,
    hosting: &'a Hosting,
    /// When which node hears of another zone, the latest first.
    news: Vec<(Instant, usize)>,
    maker: &'a Maker,
    members: Vec<NodeId>,
    world: World<Member<'a>>,
    hosts: Vec<Host>,
    next_broadcast: usize,
    next_jolt: usize,
    starts: Stream,
    seen: Seen,
    /// The number of events so far at the current time.
    at_once: u64,
}

/// A node's host, which outlives the node.
#[derive(Clone, Default)]
struct Host {
    starts: u64,
    /// How far a running node's clock is ahead.
    ahead: Duration,
    /// How far the host's clock is ahead of the true time, in ms. The next start sees it.
    ahead_ms: i64,
}

impl<'a> Run<'a> {
    fn new(case: &'a Case, maker: &'a Maker, trace: Option<&'a mut Trace<'a>>) -> Self {
        let Case { scenario, layout, hosting } = case;
        let (nodes, seed) = (scenario.nodes, scenario.seed);
        let course = Course {
            sites: None,
            nodes,
            seed,
            latency: scenario.latency,
            bandwidth: None,
            tick: Duration::from_millis(scenario.tick_ms),
            faults: scenario.faults.clone(),
            faults_from: Instant::START,
        };
        Self {
            scenario,
            layout,
            hosting,
            news: layout.news(scenario),
            maker,
            members: (0..nodes as u64).map(NodeId).collect(),
            world: World::new(
                course,
                vec![Watch::new(Ledger::new(scenario), Backbone::new(case), trace)],
            ),
            hosts: vec![Host::default(); nodes],
            next_broadcast: 0,
            next_jolt: 0,
            starts: Stream::new(seed, "nodes"),
            seen: Seen {
                agreement_ms_max: scenario.agreement_ms_max(),
                idle_messages_max: scenario.idle_messages_max_with(hosting),
                ..Seen::default()
            },
            at_once: 0,
        }
    }

    fn seen(&self) -> Seen {
        let (drops, messages) = (self.world.drops(), self.watch().messages);
        Seen {
            lost: drops.cut + drops.loss + drops.down + self.watch().dropped,
            messages,
            ..self.seen
        }
    }

    /// Plays the whole scenario.
    fn play(&mut self) -> Result<(), Breach> {
        (0..self.scenario.nodes).for_each(|node| self.start(node));
        while self.step(self.scenario.calm_at())? {}
        self.calm()?;
        if self.scenario.promises_agreement() {
            self.agree()?;
        }
        let settled = self.world.now() + Duration::from_millis(self.scenario.settle_ms());
        while self.step(settled)? {}
        let before = self.watch().messages;
        let end = settled + Duration::from_millis(self.scenario.idle_ms());
        while self.step(end)? {}
        self.check_holdings()?;
        // Nodes that have no values at all keep asking each other.
        if self.scenario.promises_agreement() && self.seen.broadcasts > 0 {
            self.check_idle(self.watch().messages - before)?;
        }
        Ok(())
    }

    /// Plays the next event, if there is one until then. Otherwise, moves the time there.
    fn step(&mut self, until: Instant) -> Result<bool, Breach> {
        let jolt = self.scenario.jolts.get(self.next_jolt).map(|jolt| at_ms(jolt.at_ms));
        let broadcast = self.scenario.broadcasts.get(self.next_broadcast);
        let broadcast = broadcast.map(|broadcast| at_ms(broadcast.at_ms));
        let news = self.news.last().map(|&(at, _)| at);
        let call = jolt.into_iter().chain(broadcast).chain(news).min();
        let before = self.world.now();
        let Some(next) = self.world.next(call, until) else {
            self.world.skip_to(until);
            return Ok(false);
        };
        self.at_once = if self.world.now() > before { 0 } else { self.at_once + 1 };
        self.seen.events += 1;
        self.check_storm()?;
        match next {
            Next::Faults(changes) => self.apply(changes)?,
            Next::Call if jolt == call => self.on_jolt(),
            Next::Call if news == call => self.on_news(),
            Next::Call => self.on_broadcast(),
            Next::Turn => self.world.turn(),
        }
        self.check()?;
        Ok(true)
    }

    fn start(&mut self, node: usize) {
        let now = self.world.now();
        let host = &mut self.hosts[node];
        host.starts += 1;
        self.starts.seek(node as u64, host.starts);
        let at = (now.0 / 1_000_000).cast_signed() + host.ahead_ms;
        let config = self.scenario.config_of(node);
        let birth = Birth {
            id: NodeId(node as u64),
            members: self.members.clone(),
            config: config.clone(),
            topology: self.scenario.told(node).filter(|_| !self.hosting.without_topology),
            // As from a clock. The last digits distinguish simultaneous starts.
            incarnation: (EPOCH_MS + at).cast_unsigned() * 1_000 + host.starts,
            seed: self.starts.next_u64(),
            now: now + host.ahead,
        };
        let hostility = self.scenario.hostile.get(&node);
        let ahead = host.ahead;
        let mut machine = match hostility {
            Some(&hostility) => {
                Box::new(Hostile::new(hostility, birth, self.scenario.calm_at() + ahead))
            }
            None => (self.maker)(birth),
        };
        machine.set_zones(self.layout.known_to(self.scenario, node, now));
        let is_hostile = hostility.is_some();
        self.world.start(node, now, Member { machine, config, is_hostile, ahead });
        self.world.shared_mut().ledger.on_start(node);
        self.tell(|| format!("n{node} starts"));
    }

    fn kill(&mut self, node: usize) {
        if self.world.kill(node).is_some() {
            self.seen.deaths += 1;
            self.world.shared_mut().ledger.on_death(node);
            self.tell(|| format!("n{node} dies"));
        }
    }

    fn apply(&mut self, changes: Vec<Change>) -> Result<(), Breach> {
        for change in changes {
            match change {
                Change::Kill(node) => self.kill(node),
                Change::Restart(node) => self.start(node),
                Change::Pause(node) => self.world.pause(node),
                Change::Resume(node) => self.world.resume(node),
            }
            self.check()?;
        }
        Ok(())
    }

    fn on_jolt(&mut self) {
        let jolt = self.scenario.jolts[self.next_jolt];
        self.next_jolt += 1;
        match jolt.what {
            Jolted::Clock { step_ms } => {
                let host = &mut self.hosts[jolt.node];
                host.ahead_ms += step_ms;
                host.ahead += Duration::from_millis(step_ms.max(0).cast_unsigned());
                let ahead = host.ahead;
                self.world.act(jolt.node, |member, _| member.ahead = ahead);
            }
            Jolted::Crash { down_ms } => {
                self.world.crash(jolt.node, Duration::from_millis(down_ms));
            }
        }
    }

    /// A node hears that a member has another zone.
    fn on_news(&mut self) {
        let Some((at, node)) = self.news.pop() else { return };
        let zones = self.layout.known_to(self.scenario, node, at);
        self.tell(|| format!("n{node} hears of another zone"));
        self.world.act(node, |member, _| member.machine.set_zones(zones));
    }

    /// A client gives a value to the next node that is running.
    fn on_broadcast(&mut self) {
        let broadcast = self.scenario.broadcasts[self.next_broadcast];
        self.next_broadcast += 1;
        let (value, now) = (broadcast.value, self.world.now());
        let is_honest = |node: &usize| !self.scenario.hostile.contains_key(node);
        let node = self.world.running_from(broadcast.node).find(is_honest);
        let Some(node) = node else { return };
        self.seen.broadcasts += 1;
        self.tell(|| format!("n{node} gets value {value} from a client"));
        let has_names = self.world.player(node).is_some_and(|it| it.machine.node().is_some());
        let kept = self.hosting.kept_payload(value).filter(|_| has_names);
        self.world.shared_mut().ledger.on_broadcast(value, kept.is_some());
        let payload = kept.unwrap_or_else(|| Payload::new(value.to_string().as_bytes()));
        self.world.act(node, |member, turn| member.give(Input::Broadcast(payload), turn));
        let watch = self.world.shared_mut();
        if watch.breach.is_none() && !watch.ledger.holds(node, value) {
            watch.acting = Some(node);
            let what = format!("it was given value {value} and does not hold it");
            watch.note(now, Err((Check::Unacknowledged, what)));
        }
    }

    /// Ends all faults.
    fn calm(&mut self) -> Result<(), Breach> {
        self.tell(|| "all faults end".into());
        self.next_jolt = self.scenario.jolts.len();
        let changes = self.world.heal();
        self.apply(changes)?;
        (0..self.scenario.nodes).for_each(|node| self.world.go_on(node));
        self.check_holdings()
    }

    /// Waits until every node has every value.
    fn agree(&mut self) -> Result<(), Breach> {
        let from = self.world.last_arrival();
        // Before that, a value may arrive that no node has any more.
        while self.step(from)? {}
        let calm_at = self.world.now();
        let end = calm_at + Duration::from_millis(self.scenario.agreement_ms_max());
        while self.watch().ledger.lacking().next().is_some() {
            if !self.step(end)? {
                let ledger = &self.watch().ledger;
                let (value, lack) = ledger.lacking().next().unwrap_or_default();
                let who = ledger.lacks(value).unwrap_or_default();
                let more = ledger.lacking().count() - 1;
                let nodes = match lack {
                    1 => format!("n{who} lacks value {value}"),
                    _ => format!("{lack} nodes lack value {value}, n{who} among them"),
                };
                let values = match more {
                    0 => String::new(),
                    1 => ", and 1 more value is not everywhere".into(),
                    _ => format!(", and {more} more values are not everywhere"),
                };
                let most = self.scenario.agreement_ms_max();
                let what = format!("{most} ms after the calm {nodes}{values}");
                return Err(self.breach(Check::Agreement, what));
            }
        }
        self.seen.agreed_ms = Some((self.world.now() - calm_at).as_millis() as u64);
        self.check_holdings()
    }

    fn check_idle(&mut self, messages: u64) -> Result<(), Breach> {
        self.seen.idle_messages = Some(messages);
        let most = self.seen.idle_messages_max;
        if messages > most {
            let what = format!(
                "{messages} messages in {} s in which nothing happened, and {most} at most",
                self.scenario.idle_ms() as f64 / 1e3
            );
            return Err(self.breach(Check::Idle, what));
        }
        for node in 0..self.scenario.nodes {
            let member = self.world.player(node);
            let forwards = member.map_or(0, |member| member.machine.awaited().forwards);
            if forwards > 0 {
                self.world.shared_mut().acting = Some(node);
                let what = format!("{forwards} forwards still await an acknowledgement");
                return Err(self.breach(Check::Remainder, what));
            }
        }
        Ok(())
    }

    fn check_holdings(&mut self) -> Result<(), Breach> {
        for node in 0..self.scenario.nodes {
            self.world.shared_mut().acting = Some(node);
            if let Some(member) = self.world.player(node) {
                member.check_invariants();
                let found = self.watch().ledger.check_holdings(node, &*member.machine);
                found.map_err(|(check, what)| self.breach(check, what))?;
            }
        }
        self.world.shared_mut().acting = None;
        Ok(())
    }

    fn check_storm(&self) -> Result<(), Breach> {
        let nodes = self.scenario.nodes as u64;
        let values = self.scenario.broadcasts.len() as u64;
        let most = AT_ONCE_MAX * nodes * nodes * (values + 16);
        if self.at_once > most {
            let what = format!("more than {most} events at one moment");
            return Err(self.breach(Check::Storm, what));
        }
        if self.seen.events > IN_A_RUN_MAX.max(most) {
            let what = format!("more than {} events in one run", IN_A_RUN_MAX.max(most));
            return Err(self.breach(Check::Storm, what));
        }
        Ok(())
    }

    /// Returns the first broken promise.
    fn check(&mut self) -> Result<(), Breach> {
        self.world.shared_mut().breach.take().map_or(Ok(()), Err)
    }

    fn breach(&self, check: Check, what: String) -> Breach {
        self.watch().breach(self.world.now(), check, what)
    }

    fn tell(&mut self, what: impl FnOnce() -> String) {
        let now = self.world.now();
        self.world.shared_mut().tell(now, what);
    }

    fn watch(&self) -> &Watch<'a> {
        self.world.shared()
    }
}
