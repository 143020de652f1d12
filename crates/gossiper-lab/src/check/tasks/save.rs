//! Saves a run that breaks a rule: its events for the page, its requests and faults as a script for
//! `gossiper play`, and its scenario for a [`Rerun`].

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use super::message::{Id, Message, Moment, Node, Role};
use super::rerun::Rerun;
use super::rules;
use super::run::Run;
use super::scenario::Faults;
use super::subject::Subject;
use super::trace::{Entry, Trace};
use crate::dialect::Purpose;
use crate::fault::{Lose, Rule, Rules};
use crate::network::DropReason;
use crate::recording::{Event, Mark, Recording};
use crate::testbed::os;

/// A shorter pause isn't worth a line of the script.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// Writes the file. Returns the commands that show the run, and that play it again.
pub(super) fn write(
    subject: &Subject<'_>,
    run: &Run,
    rule: usize,
    seed: u64,
    path: &Path,
) -> io::Result<[String; 2]> {
    let (trace, breach) = (&run.trace, &run.breaches[&rule]);
    let (violation, end, command) = (&breach.violation, breach.found, subject.program.command());
    let kept = kept(trace, end, &violation.messages);
    let mut recording = recording(&command.join(" "), trace, &kept, end);
    recording.head.title = format!("task {}, seed {seed}", subject.task.name());
    recording.head.mark = Some(Mark {
        rule: rules::of(subject.task)[rule].sentence.into(),
        detail: violation.text.clone(),
        messages: violation.messages.iter().map(|&id| id as u64).collect(),
    });
    recording.head.clock = Some(subject.program.clock());
    recording.head.rerun = Some(serde_json::to_value(Rerun::new(subject, run, rule, seed))?);
    // If a wrong answer has broken the rule, later commands would only bury that answer.
    let is_answer = |it: &&Message| it.role == Role::Client && !it.is_injected;
    let last = trace.all(&violation.messages).next_back().filter(is_answer);
    let last = last.filter(|it| it.kind() != "read_ok").map_or(end, |it| it.sent);
    recording.script = script(trace, &kept, last, end);
    for (node, (traceback, _)) in &breach.stderr {
        if let Some(traceback) = traceback {
            let (node, text) = (node.to_string(), traceback.lines.join("\n"));
            recording.push(end.at, Event::Crash { node, text });
        }
    }
    // The page then also shows the time in which the checker has waited for a missing message.
    recording.push(end.at, Event::Note { text: violation.text.clone() });
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    recording.save(path)?;

    let file = os::quote(&path.display().to_string());
    let program = os::quote(&os::join_program(crate::testbed::as_typed(command)));
    Ok([
        format!("gossiper play --web --recording {file} {program}"),
        format!("gossiper check --rerun {file} {program}"),
    ])
}

/// The messages up to a moment, without most of the failure task's polls that found nothing. The
/// last such poll before another request stays, because it may have changed the answer.
fn kept<'a>(trace: &'a Trace, end: Moment, marked: &[Id]) -> Vec<&'a Message> {
    let (mut idle, mut last_polls) = (BTreeSet::new(), BTreeMap::new());
    let messages = trace.messages.iter().take_while(|it| it.sent <= end);
    for request in messages.clone().filter(|it| it.role == Role::Client && it.is_injected) {
        let Some(answer) = request.answer.map(|it| &trace[it]) else { continue };
        let (pair, is_poll) = ([request.id, answer.id], answer.kind() == "check_acks_ok");
        let is_idle =
            answer.kind() == "failure_stats_ok" || is_poll && answer.fields["timed_out"] == 0;
        if is_idle && !pair.iter().any(|id| marked.contains(id)) {
            idle.extend(pair);
            last_polls.extend(is_poll.then_some((request.to, pair)));
        } else {
            last_polls.remove(&request.to).iter().flatten().for_each(|id| _ = idle.remove(id));
        }
    }
    messages.filter(|it| !idle.contains(&it.id)).collect()
}

/// These messages and the faults up to a moment, as a stream of events.
pub(super) fn recording(program: &str, trace: &Trace, kept: &[&Message], end: Moment) -> Recording {
    let names = names(trace);
    let kept: BTreeSet<Id> = kept.iter().map(|it| it.id).collect();
    let mut recording = Recording::new(program, names.clone(), trace.cluster.topology());
    for (moment, entry) in &trace.events {
        let event = match *entry {
            Entry::Change(ref change) if *moment <= end => Event::of_change(change, &names),
            Entry::Message(transition, id) if kept.contains(&id) => {
                let (message, id) = (&trace[id], id as u64);
                Event::of(transition, id, || {
                    let (from, to) = (message.from.to_string(), message.to.to_string());
                    let (body, purpose) =
                        (message.body.to_string(), message.link().map(|_| message.role));
                    let source = trace.code.line_of(message).cloned().map(Box::new);
                    Event::Sent { id, from, to, body, copy: false, purpose, source }
                })
            }
            Entry::Change(_) | Entry::Message(..) => continue,
        };
        recording.push(moment.at, event);
    }
    recording
}

/// The commands that repeat the checker's requests and faults up to the moment `last`.
fn script(trace: &Trace, kept: &[&Message], last: Moment, end: Moment) -> Vec<String> {
    let names = names(trace);
    let tree = trace.cluster.topology().and_then(|it| serde_json::to_string(&it).ok());
    let mut script = vec![format!("nodes {} {}", names.len(), tree.as_deref().unwrap_or("none"))];
    script.extend(dead(trace).map(|node| format!("kill {node}")));

    let mut commands: Vec<(Moment, String)> = Vec::new();
    for (since, faults) in &trace.faults {
        let mut lines = rules(trace, faults).commands(&names);
        lines.push(match faults.delay.as_millis() {
            0 => "latency 0".into(),
            most => format!("latency 0..{most}"),
        });
        commands.extend(lines.into_iter().map(|line| (*since, line)));
    }
    for message in kept.iter().filter(|it| it.is_injected) {
        if !["init", "topology"].contains(&message.kind()) {
            let sender = message.from.node().map(|it| format!("from {it} ")).unwrap_or_default();
            commands.push((message.sent, format!("{} {sender}{}", message.to, message.body)));
        }
    }
    commands.retain(|(moment, _)| *moment <= last);
    commands.push((end, "show".into()));
    commands.sort_by_key(|(moment, _)| *moment);
    // `gossiper play` has a set-up of its own.
    let mut clock =
        commands.iter().map(|(it, _)| it.at).find(|at| !at.is_zero()).unwrap_or_default();
    for (moment, command) in commands {
        if moment.at >= clock + PAUSE_MIN {
            script.push(format!("sleep {}ms", (moment.at - clock).as_millis()));
            clock = moment.at;
        }
        script.push(command);
    }
    script
}

fn names(trace: &Trace) -> Vec<String> {
    trace.cluster.nodes().map(|node| node.to_string()).collect()
}

fn dead(trace: &Trace) -> impl Iterator<Item = Node> {
    trace.cluster.nodes().filter(|node| !trace.logs.contains_key(node))
}

/// The rules that a script needs for a state of the network.
fn rules(trace: &Trace, faults: &Faults) -> Rules {
    let mut rules = faults.rules();
    // Two tasks lose all gossip. `gossiper play` doesn't know the task, and may take a push that is
    // called `gossip` for gossip. So this rule also names the types that were gossip in the run.
    if trace.task.loses_gossip() {
        let is_lost =
            |it: &&Message| it.role == Role::Gossip && it.lost == Some(DropReason::Choice);
        for kind in BTreeSet::from_iter(trace.messages.iter().filter(is_lost).map(Message::kind)) {
            let is_word =
                !kind.is_empty() && !kind.contains(|it: char| it.is_whitespace() || it == '=');
            let (kind, purpose) = (is_word.then(|| kind.to_owned()), Some(Purpose::Gossip));
            rules.add(Rule::Lose(Lose { kind, purpose, ..Lose::default() }));
        }
    }
    rules
}
