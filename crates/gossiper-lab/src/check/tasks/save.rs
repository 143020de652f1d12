//! Turns a run that breaks a rule into a recording for `gossiper play`.

use std::time::Duration;

use super::message::{Message, Moment, Role};
use super::player::{Breach, Run};
use super::rules::{Rule, Violation};
use super::scenario::Faults;
use super::trace::Trace;
use crate::recording::{self, Event, Fate, Mark, Recording};

/// A shorter pause isn't worth a line of the script.
const PAUSE_MIN: Duration = Duration::from_millis(20);

pub(super) fn recording(program: &str, run: &Run, rule: &Rule, breach: &Breach) -> Recording {
    let (trace, violation, end) = (&run.trace, &breach.violation, breach.found);
    let nodes = trace.cluster.nodes().map(|node| node.to_string()).collect();
    let mut recording = Recording::new(program, nodes, trace.cluster.topology());
    let messages = violation.messages.iter().map(|&id| id as u64).collect();
    recording.head.mark =
        Some(Mark { rule: rule.sentence.into(), detail: violation.text.clone(), messages });

    let tree = trace.cluster.topology().and_then(|it| serde_json::to_string(&it).ok());
    recording.script = vec![
        format!("nodes {} {}", trace.cluster.size, tree.as_deref().unwrap_or("none")),
        "latency 0".into(),
    ];
    for node in trace.cluster.nodes().filter(|node| !trace.logs.contains_key(node)) {
        recording.script.push(format!("kill {node}"));
        recording.push(Duration::ZERO, Event::Killed { node: node.to_string() });
    }

    let mut commands: Vec<(Moment, String)> = Vec::new();
    for (since, faults) in trace.faults[1..].iter().filter(|(since, _)| *since <= end) {
        let faults = of_play(faults);
        let lines = ["heal".to_owned(), format!("latency {}ms", faults.latency)].into_iter();
        let loss = (faults.loss > 0.0).then(|| format!("loss {:.0}%", faults.loss * 100.0));
        let lose = faults.lose.iter().map(|what| format!("lose {what}"));
        commands
            .extend(lines.chain(loss).chain(lose).map(|line| (*since, line.replace(" 0ms", " 0"))));
        recording.push(since.at, Event::Network(faults));
    }
    for message in
        trace.messages.iter().filter(|it| it.sent <= end && !is_idle_poll(trace, it, violation))
    {
        let fate = match (message.lost, message.delivered) {
            (Some(cause), _) => Fate::Dropped(message.sent.at, cause),
            (None, None) if message.link().is_some() => Fate::InFlight,
            (None, _) => Fate::Delivered(message.arrived().at),
        };
        let (from, to) = (message.from.to_string(), message.to.to_string());
        recording.message(message.id as u64, message.sent.at, &from, &to, &message.body, fate);
        if message.is_injected && !["init", "topology"].contains(&message.kind()) {
            let sender =
                message.from.node().map(|node| format!("from {node} ")).unwrap_or_default();
            commands.push((message.sent, format!("{to} {sender}{}", message.body)));
        }
    }
    // If a wrong answer has broken the rule, later commands would only bury that answer.
    let last = trace.all(&violation.messages).next_back();
    if let Some(answer) =
        last.filter(|it| it.role == Role::Client && !it.is_injected && it.kind() != "read_ok")
    {
        commands.retain(|(moment, _)| *moment <= answer.sent);
    }
    commands.push((end, "show".into()));
    commands.sort_by_key(|(moment, _)| *moment);
    let mut clock = commands[0].0.at;
    for (moment, command) in commands {
        if moment.at >= clock + PAUSE_MIN {
            recording.script.push(format!("sleep {}ms", (moment.at - clock).as_millis()));
            clock = moment.at;
        }
        recording.script.push(command);
    }

    for (node, (traceback, _)) in &breach.stderr {
        if let Some(traceback) = traceback {
            recording.push(
                end.at,
                Event::Crash { node: node.to_string(), text: traceback.lines.join("\n") },
            );
        }
    }
    recording
}

/// Whether a message belongs to one of the many polls of the failure task that found nothing.
fn is_idle_poll(trace: &Trace, message: &Message, violation: &Violation) -> bool {
    let answer = message.answer.map_or(message, |answer| &trace[answer]);
    let is_idle = answer.kind() == "failure_stats_ok"
        || answer.kind() == "check_acks_ok" && answer.fields["timed_out"] == 0;
    is_idle && ![message.id, answer.id].iter().any(|id| violation.messages.contains(id))
}

/// The closest faults that `gossiper play` has.
fn of_play(faults: &Faults) -> recording::Faults {
    let isolated =
        faults.isolated.iter().flat_map(|node| [format!("{node} *"), format!("* {node}")]);
    let cuts = faults.cuts.iter().map(|(from, to)| format!("{from} {to}"));
    let unpushed = faults.unpushed.iter().map(|node| format!("* {node} role=push"));
    let gossip = faults.loses_gossip.then(|| "* * role=gossip".to_owned());
    recording::Faults {
        loss: if faults.is_single_file { 0.5 } else { faults.loss },
        lose: isolated.chain(cuts).chain(unpushed).chain(gossip).collect(),
        latency: faults.delay.as_millis() as u32 / 2,
        ..Default::default()
    }
}
