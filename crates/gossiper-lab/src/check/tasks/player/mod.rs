//! Plays one scenario to a program, and has the rules judge the trace as it grows.

mod judging;
mod polls;
mod waiting;

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use super::capacity::Gauge;
use super::generate::fresh_value;
use super::message::{End, Id, Message, Node, Role, Value};
use super::network::{CLIENTS, Network, Played, Stop};
use super::rules::rounds::{self, Reaction};
use super::rules::{self, CONDUCT, Need};
use super::run::{Aim, Breach, Run};
use super::scenario::{Pace, Scenario, Step, Traffic};
use super::subject::Subject;
use super::trace::Trace;
use crate::seed::Stream;
use crate::task::Task;

/// Requests that are sent at once, at most. Some programs start a thread for each.
const WINDOW: usize = 100;
/// The ticks that a value gets to leave its origin, before the next one follows anyway.
const TURN: u32 = 6;
/// While the checker waits, the rules judge the trace once in this many ticks.
const JUDGE_EVERY: u32 = 16;
/// A hybrid node is asked about this many of its values, the oldest and the newest.
const VALUES_ASKED: usize = 16;
/// A burst of syncs grows up to this size, until the node's timer can't hide an echo.
const ECHO_BURST_MAX: usize = 16 * rounds::BURST;
/// This many bursts are enough to grow to that size, and to show an endless chain of syncs.
const ECHOES_MAX: usize = 12;

/// Plays a scenario, and reports to `say` what the run is waiting for.
pub(super) fn play(
    subject: &Subject<'_>,
    scenario: &Scenario,
    aim: Aim,
    gauge: &Gauge,
    say: &dyn Fn(&str),
) -> Run {
    let Some(mut player) = Player::new(subject, scenario, aim, gauge, say) else {
        return Run::unplayed(subject, scenario);
    };
    let mut stop = player.steps(scenario).and_then(|()| player.settle()).err();
    if matches!(stop, Some(Stop::Full | Stop::Slow)) {
        // The cause of all the traffic may be a broken rule.
        stop = player.judge().err().or(stop);
    }
    player.finish(scenario, stop)
}

/// Plays a scenario as far as the program gets, without judging it.
pub(super) fn observe(subject: &Subject<'_>, scenario: &Scenario) -> Run {
    let gauge = Gauge::default();
    let Some(mut player) = Player::new(subject, scenario, Aim::EveryRule, &gauge, &|_| {}) else {
        return Run::unplayed(subject, scenario);
    };
    player.cases.clear();
    let stop = player.steps(scenario).err();
    player.finish(scenario, stop)
}

struct Player<'a> {
    task: Task,
    subject: &'a Subject<'a>,
    aim: Aim,
    gauge: &'a Gauge,
    breaches: BTreeMap<usize, Breach>,
    undecided: Option<usize>,
    network: Network<'a>,
    chance: Stream,
    tick_began: Duration,
    /// An entry for each rule that judges the run.
    cases: Vec<usize>,
    steps_played: usize,
    syncs_sent: u64,
    say: &'a dyn Fn(&str),
}

impl<'a> Player<'a> {
    /// Halts the subject's search if there can be no host.
    fn new(
        subject: &'a Subject<'a>,
        scenario: &Scenario,
        aim: Aim,
        gauge: &'a Gauge,
        say: &'a dyn Fn(&str),
    ) -> Option<Self> {
        Some(Self {
            task: subject.task,
            subject,
            aim,
            gauge,
            breaches: BTreeMap::new(),
            undecided: None,
            network: Network::new(subject, scenario, gauge).map_err(|it| subject.halt(it)).ok()?,
            chance: Stream::new(scenario.seed, "player"),
            tick_began: Duration::ZERO,
            cases: vec![0; rules::of(subject.task).len()],
            steps_played: 0,
            syncs_sent: 0,
            say,
        })
    }

    fn finish(mut self, scenario: &Scenario, stop: Option<Stop>) -> Run {
        let (is_complete, is_slow) = (stop.is_none(), matches!(stop, Some(Stop::Slow)));
        self.network.finish();
        if let Some(Stop::Misconduct(violation)) = stop {
            self.record(CONDUCT, violation);
        }
        let (terms, cost) = (self.network.terms(), self.network.cost());
        let Player {
            network: Network { trace, stderr, holdup, .. },
            cases,
            breaches,
            undecided,
            ..
        } = self;
        let tracebacks = stderr.iter().filter_map(|(&node, it)| Some((node, it.traceback()?)));
        let traceback = tracebacks.min_by_key(|(_, it)| !it.is_uncaught());
        Run {
            scenario: scenario.clone(),
            trace,
            is_complete,
            is_slow,
            holdup,
            breaches,
            undecided,
            cases,
            traceback,
            terms,
            cost,
        }
    }

    fn steps(&mut self, scenario: &Scenario) -> Played {
        (self.say)("the nodes to start");
        self.limit_circles();
        self.network.start()?;
        if let Some(topology) = scenario.cluster.topology() {
            self.ask_all(&json!({"type": "topology", "topology": topology}))?;
        }
        self.tick_began = self.network.now();
        for (place, step) in scenario.steps.iter().enumerate() {
            (self.say)("answers");
            self.steps_played += 1;
            self.step(step)?;
            // A `read` would wake a node that holds pushes back until its next input.
            let is_silence = matches!(
                scenario.steps.get(place + 1),
                Some(Step::Wait { traffic: Traffic::Nothing, .. })
            );
            if !(is_silence && self.task == Task::Fanout) {
                self.network.barrier()?;
            }
        }
        Ok(())
    }

    fn trace(&self) -> &Trace {
        &self.network.trace
    }

    fn step(&mut self, step: &Step) -> Played {
        match step {
            Step::Broadcast { origins, values, pace } => {
                let pairs: Vec<_> =
                    origins.iter().copied().cycle().zip(values.iter().copied()).collect();
                match pace {
                    Pace::AtOnce => pairs.chunks(WINDOW).try_for_each(|it| self.broadcast(it)),
                    Pace::OneByOne => pairs.iter().try_for_each(|it| self.pass_on(it.0, it.1)),
                    Pace::Steady => pairs.iter().try_for_each(|&pair| {
                        self.broadcast(&[pair])?;
                        self.tick()
                    }),
                }
            }
            Step::Twice { nodes, value } => self.broadcast(&nodes.map(|node| (node, *value))),
            Step::Repeat { count } => self.repeat(*count),
            Step::Sync { node, new, known } => {
                new.iter().for_each(|&value| self.network.trace.issue(value));
                let mut values = [self.listed(*node, *known), new.clone()].concat();
                self.chance.shuffle(&mut values);
                let sync = self.sync(*node, json!({"type": "gossip_sync", "messages": values}));
                self.await_answers(&[sync])
            }
            Step::Rounds { node, count } => {
                let round = |_| self.network.request(1, *node, json!({"type": "gossip_round"}));
                let requests: Vec<Id> = (0..*count).map(round).collect();
                self.await_answers(&requests)?;
                (0..=rounds::AFTERMATH).try_for_each(|_| self.tick())
            }
            Step::MarkedRounds { node, values } => {
                values.iter().try_for_each(|&value| self.marked_round(*node, value))
            }
            Step::Echo { node, known } => self.echo(*node, *known),
            Step::Ambush { after, faults } => {
                self.network.set_faults(*after, faults.clone());
                Ok(())
            }
            Step::Wait { ticks, rounds, traffic } => self.wait(*ticks, *rounds, *traffic),
            Step::Network(faults) => {
                self.settle()?;
                self.network.set_faults(0, faults.clone());
                Ok(())
            }
        }
    }

    fn broadcast(&mut self, pairs: &[(Node, Value)]) -> Played {
        let mut requests = Vec::new();
        for &(node, value) in pairs {
            self.network.trace.issue(value);
            let client = 1 + self.chance.below(CLIENTS as u64) as usize;
            requests.push(self.network.request(
                client,
                node,
                json!({"type": "broadcast", "message": value}),
            ));
        }
        self.await_answers(&requests)
    }

    /// Broadcasts a value, and gives its origin the time to push it.
    fn pass_on(&mut self, node: Node, value: Value) -> Played {
        self.broadcast(&[(node, value)])?;
        let is_pushed = |trace: &Trace| !trace.logs[&node].values[&value].pushes.is_empty();
        self.wait_for(if self.is_worth_waiting() { TURN } else { 0 }, is_pushed)
    }

    fn marked_round(&mut self, node: Node, value: Value) -> Played {
        self.broadcast(&[(node, value)])?;
        self.network.barrier()?;
        let request = self.network.request(1, node, json!({"type": "gossip_round"}));
        self.await_answers(&[request])?;
        let is_sent =
            |trace: &Trace| trace.logs[&node].gossip.last().is_some_and(|&it| trace[it].has(value));
        self.wait_for(1, is_sent)
    }

    /// Up to `count` values that a node has listed: the oldest ones and the newest ones.
    fn listed(&self, node: Node, count: usize) -> Vec<Value> {
        let listed = &self.trace().logs[&node].listed;
        let skipped = count / 2..listed.len().saturating_sub(count - count / 2);
        let kept = listed.iter().enumerate().filter(|(place, _)| !skipped.contains(place));
        kept.map(|(_, &(_, value))| value).filter(|&it| self.network.trace.is_issued(it)).collect()
    }

    /// Sends a `gossip_sync` in the name of a peer. No node numbers its own messages this high.
    fn sync(&mut self, node: Node, mut body: serde_json::Value) -> Id {
        self.syncs_sent += 1;
        body["msg_id"] = (1_000_000 + self.syncs_sent).into();
        let cluster = &self.network.trace.cluster;
        let mut peers: Vec<Node> = cluster.nodes().filter(|&peer| peer != node).collect();
        self.chance.shuffle(&mut peers);
        // A peer that runs would be puzzled by the answer.
        let peer = peers.iter().find(|peer| !cluster.running.contains(peer));
        let peer = peer.copied().unwrap_or(Node(cluster.size));
        self.network.inject(End::Node(peer), node, &body.to_string(), Role::Gossip)
    }

    fn echo(&mut self, node: Node, known: usize) -> Played {
        let mut body = json!({"type": "gossip_sync", "messages": self.listed(node, known)});
        let mut count = rounds::BURST;
        for _ in 0..ECHOES_MAX {
            let syncs: Vec<Id> = (0..count).map(|_| self.sync(node, body.clone())).collect();
            self.await_answers(&syncs)?;
            (0..=rounds::AFTERMATH).try_for_each(|_| self.tick())?;
            self.judge()?;
            match rounds::reactions(self.trace(), node).pop() {
                Some(Reaction::Echo([_, echo])) => {
                    body = serde_json::from_str(&echo.body).unwrap_or_default();
                }
                Some(Reaction::Unclear) if count < ECHO_BURST_MAX => count *= 4,
                _ => break,
            }
        }
        Ok(())
    }

    fn repeat(&mut self, count: usize) -> Played {
        for _ in 0..count {
            self.settle()?;
            let nodes = self.trace().connected();
            let known = nodes
                .iter()
                .flat_map(|&node| self.listed(node, 2).into_iter().map(move |it| (node, it)));
            let known: Vec<(Node, Value)> = known.collect();
            let trace = &self.network.trace;
            let is_old = |it: &&Message| {
                let log = it
                    .link()
                    .filter(|link| nodes.contains(&link.1))
                    .map(|link| &trace.logs[&link.1]);
                let is_of_task =
                    it.role == Role::Push || it.role == Role::Gossip && self.task == Task::Hybrid;
                is_of_task
                    && !it.is_injected
                    && log.is_some_and(|log| it.values.iter().all(|&it| log.lists(it)))
            };
            // Lost messages come first, because they arrive late as well as again.
            let mut old: Vec<&Message> = trace.messages.iter().filter(is_old).collect();
            self.chance.shuffle(&mut old);
            let (lost, arrived): (Vec<_>, Vec<_>) =
                old.into_iter().partition(|it| it.lost.is_some());
            let copies: Vec<Message> = lost
                .into_iter()
                .take(8)
                .chain(arrived.into_iter().take(8))
                .map(Message::copy)
                .collect();
            for copy in copies {
                self.network.deliver(copy);
            }
            self.broadcast(&known)?;
            self.tick()?;
        }
        Ok(())
    }

    fn ask_all(&mut self, body: &serde_json::Value) -> Played {
        let nodes = self.trace().cluster.running.clone();
        let requests: Vec<Id> =
            nodes.iter().map(|&it| self.network.request(1, it, body.clone())).collect();
        self.await_answers(&requests)
    }

    /// Goes on until the nodes owe nothing more, or until their time is up.
    fn settle(&mut self) -> Played {
        let began = self.trace().now;
        loop {
            // Nodes that keep retrying always have a push in flight.
            let end = self.trace().now.tick + self.trace().patience();
            while self.trace().has_delayed_pushes() && self.trace().now.tick < end {
                self.tick()?;
            }
            let Some((rule, mut need)) = self.judge()? else { break };
            (self.say)(&format!("the rule \"{}\"", rules::of(self.task)[rule].sentence));
            self.undecided = Some(rule);
            self.follow(rule);
            for turn in 0..JUDGE_EVERY {
                self.give_up_after(began)?;
                self.supply(need)?;
                (0..=turn / 3).try_for_each(|_| self.tick())?;
                let Some(next) = self.judge_by(rule)? else { break };
                need = next;
            }
        }
        self.undecided = None;
        if self.task == Task::Hybrid {
            self.ask_about_deliveries()?;
            self.network.barrier()?;
            self.judge()?;
        }
        Ok(())
    }

    fn supply(&mut self, need: Need) -> Played {
        match need {
            Need::Time => Ok(()),
            Need::Probe(node, age) => self.probe(node, age),
            Need::Rounds => self.ask_all(&json!({"type": "gossip_round"})),
            Need::Choices(node) => (0..20).try_for_each(|_| {
                let value = fresh_value(&mut self.chance);
                match self.task {
                    Task::Rounds => self.marked_round(node, value),
                    _ => self.pass_on(node, value),
                }
            }),
        }
    }

    fn ask_about_deliveries(&mut self) -> Played {
        self.ask_all(&json!({"type": "hybrid_stats"}))?;
        for node in self.trace().cluster.running.clone() {
            let values = self.listed(node, VALUES_ASKED).into_iter();
            let ask = |value| {
                self.network.request(1, node, json!({"type": "delivery_info", "value": value}))
            };
            let requests: Vec<Id> = values.map(ask).collect();
            self.await_answers(&requests)?;
        }
        self.ask_all(&json!({"type": "hybrid_stats"}))
    }
}
