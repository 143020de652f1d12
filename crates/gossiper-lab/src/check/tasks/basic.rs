//! The one run that every node gets, whichever tasks it has started: a value among three nodes.
//!
//! The value needn't arrive, because a node may not forward yet. But the nodes must not crash, and
//! their messages must not trigger each other forever.
//!
//! Timers also send forever. To tell the two apart, the network loses messages once there have been far
//! too many. That ends every chain of reactions, so whatever the nodes send at the end of the run comes
//! from their timers.

use std::time::{Duration, Instant};

use super::message::{Message, Node};
use super::player::{self, Breach, Run};
use super::rules::{CONDUCT, Violation};
use super::scenario::{Cluster, Faults, Pace, Scenario, Step, Traffic};
use super::trace::Trace;
use super::{Subject, Task, replay, verdicts};
use crate::check::Options;
use crate::check::report::{Failure, Outcome};
use crate::check::results::{Criterion, Source};
use crate::testbed::{Error, Program};

const SENTENCE: &str = "Three nodes handle a value without a crash, and without endless messages";
const VALUE: i64 = 123_456_789;
/// The run lasts 4 s, so that a timer of 2.5 s fires before the [`TAIL`].
const TICKS: u32 = 80;
/// The end of the run, which shows how much the timers send.
const TAIL: Duration = Duration::from_secs(1);
/// On a busy machine, the tail has at least this many ticks, so that a stall can't hide a timer.
const TAIL_TICKS: u32 = 15;
/// The network loses everything after this many messages. Its limit on copies may strike earlier.
const MESSAGES_MAX: usize = 400;
/// A message of a timer may lead to this many messages, such as answers and acknowledgements.
const EXCHANGE_MAX: f64 = 8.0;
/// Beyond the work of timers, one value among three nodes never needs this many messages.
const SURPLUS: usize = 100;
/// Reactions come this fast: so many messages in this time. A timer that awaits its answers also
/// falls silent after a loss, but is slower.
const BURST: (usize, Duration) = (30, Duration::from_millis(20));

pub(in crate::check) fn criterion() -> Criterion {
    Criterion { id: "three-nodes".into(), name: SENTENCE.into(), source: Source::Task }
}

/// Returns the outcome, and the lines of a traceback that the outcome doesn't show.
pub(in crate::check) fn judge(
    program: &Program,
    options: &Options,
    has_topology: bool,
) -> Result<(Outcome, Vec<String>), Error> {
    let started = Instant::now();
    // The network of this task carries every kind of message, and an observed run has no task's requests.
    let subject = Subject::new(Task::Hybrid, program, options);
    let mut run = player::observe(&subject, &scenario(has_topology));
    subject.take_error()?;
    let Some(breach) = breach(&mut run) else {
        let outcome = match between_nodes(&run.trace).find(|it| it.from == it.to) {
            Some(it) => Outcome::not_reached(&format!("{} sends a message to itself", it.from)),
            None => Outcome::Pass { took: started.elapsed() },
        };
        return Ok((outcome, verdicts::describe(run.traceback)));
    };
    let mut notes = breach.violation.notes.clone();
    notes.push(match has_topology {
        true => "The scenario: the topology is the line n1, n2, n3, and n1 gets one value.".into(),
        false => "The scenario: three nodes get no topology, and n1 gets one value.".into(),
    });
    run.breaches.insert(CONDUCT, breach);
    let run = replay::with_code(&subject, &run, CONDUCT).unwrap_or(run);
    let failure = verdicts::failure(&subject, CONDUCT, &run, 0, None);
    Ok((Outcome::Fail(Box::new(Failure { name: SENTENCE.into(), notes, ..failure })), Vec::new()))
}

fn scenario(has_topology: bool) -> Scenario {
    let nodes @ [first, second, third] = [1, 2, 3].map(Node);
    let tree = has_topology.then(|| vec![(first, second), (second, third)]);
    let faults = Faults { isolated: nodes.into(), ..Faults::default() };
    let steps = vec![
        Step::Ambush { after: MESSAGES_MAX, faults },
        Step::Broadcast { origins: vec![first], values: vec![VALUE], pace: Pace::AtOnce },
        Step::Wait { ticks: TICKS, rounds: 0, traffic: Traffic::Reads },
    ];
    Scenario { seed: 0, cluster: Cluster { size: 3, running: nodes.into(), tree }, steps }
}

fn between_nodes(trace: &Trace) -> impl Iterator<Item = &Message> {
    trace.messages.iter().filter(|it| it.link().is_some())
}

fn breach(run: &mut Run) -> Option<Breach> {
    let trace = &run.trace;
    // Only a task asks a node to cope with losses, or to send nothing to itself.
    let is_excused = between_nodes(trace).any(|it| it.lost.is_some() || it.from == it.to);
    let violation = match is_excused {
        true => endless(trace)?,
        false if run.breaches.contains_key(&CONDUCT) => return run.breaches.remove(&CONDUCT),
        false => stranded(trace, run.traceback.as_ref()?.0)?,
    };
    let stderr =
        run.traceback.iter().map(|(node, it)| (*node, (Some(it.clone()), it.lines.clone())));
    let steps_played = run.scenario.steps.len();
    Some(Breach { violation, found: trace.now, steps_played, stderr: stderr.collect() })
}

/// A node keeps running when one of its threads or handlers crashes. But it may also log an exception
/// that it has dealt with, so its traceback counts only if the value hasn't arrived.
fn stranded(trace: &Trace, crashed: Node) -> Option<Violation> {
    let (node, _) = trace.logs.iter().find(|(_, log)| !log.lists(VALUE))?;
    let inputs = trace.messages.iter().filter(|it| it.to == crashed && it.has(VALUE));
    Some(Violation::new(format!("{VALUE} never reaches {node}"), inputs))
}

fn endless(trace: &Trace) -> Option<Violation> {
    let all: Vec<_> = between_nodes(trace).collect();
    let carried = &all[..all.iter().position(|it| it.lost.is_some())?];
    let last = &carried[carried.len().checked_sub(SURPLUS)?..];
    let span = |some: &[&Message]| some[some.len() - 1].sent.at - some[0].sent.at;
    let timed = all
        .iter()
        .filter(|it| it.sent.at + TAIL > trace.now.at || it.sent.tick + TAIL_TICKS > trace.now.tick)
        .count();
    let by_timers = EXCHANGE_MAX * timed as f64 * span(carried).div_duration_f64(TAIL);
    let is_endless = carried.len() >= SURPLUS + by_timers as usize
        && last.windows(BURST.0).any(|it| span(it) < BURST.1);
    is_endless.then(|| {
        let text = format!(
            "the messages trigger each other without end: gossiper stopped them after {} messages for one value",
            carried.len()
        );
        let cause = |effect: &&Message| {
            carried.iter().copied().rfind(|it| it.to == effect.from && it.id < effect.id)
        };
        Violation::new(text, std::iter::successors(last.last().copied(), cause).take(4))
    })
}
