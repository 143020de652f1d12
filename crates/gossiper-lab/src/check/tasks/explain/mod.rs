//! Turns a broken rule into a [`Diagnostic`].
//!
//! A rule only names its evidence, and the node that owes a message. `leads` finds the code behind that evidence, and
//! `journey` the messages that show what has become of a missing value. `story` makes rows of the messages, `faults`
//! describes the network, and `aliases` shortens the values. If the program wasn't observed, the rows of the code go to
//! further messages from `context`, and to lines of stderr from `log`.

mod aliases;
mod context;
mod faults;
mod journey;
mod leads;
mod log;
mod story;

use std::cmp::Reverse;

use self::aliases::Aliases;
use self::context::Context;
use self::leads::Leads;
use self::story::Story;
use super::message::Node;
use super::run::{Breach, LogLine, Run};
use super::subject::Subject;
use super::trace::Trace;
use super::violation::{Holdup, Lead, Untraced, Violation};
use super::{replay, rules};
use crate::check::code::sources::Sources;
use crate::check::code::stuck::{Missing, Stuck};
use crate::check::code::{crash, excerpts};
use crate::check::language::Language;
use crate::check::request::is_message;
use crate::diagnostic::{Diagnostic, Event, Excerpt, Line, LineState, Severity, Topic};
use crate::testbed::{Program, SourceLine};
use crate::text::cut;
use crate::traceback::Traceback;

/// A journey gets this many rows before the code or the log gets any, and at most the second number.
const JOURNEY_ROWS_MIN: usize = 4;
const JOURNEY_ROWS_MAX: usize = 10;

/// The same run with the lines of the program, and with the values of the lines that explain a rule's breach.
/// Taking all values would be slow, so a first replay finds those lines.
pub(super) fn observe(subject: &Subject<'_>, run: &Run, rule: usize) -> Option<Run> {
    let observed = replay::with_code(subject, run, rule, &[])?;
    let breach = &run.breaches[&rule];
    let foci =
        Leads::follow(&observed.trace, &breach.violation, crashed(&run.trace, breach, rule)).foci;
    let spans: Vec<_> = foci.iter().map(|it| it.span.id).collect();
    let needs_values = subject.fails_by(rule) && !spans.is_empty();
    let focused = needs_values.then(|| replay::with_code(subject, run, rule, &spans));
    focused.flatten().or(Some(observed))
}

/// The stderr that says most about a breach: one with an uncaught error, one with any traceback, and then that of a node in its evidence.
fn stderr<'a>(
    trace: &Trace,
    breach: &'a Breach,
) -> Option<(Node, Option<&'a Traceback>, &'a [LogLine])> {
    let violation = &breach.violation;
    let ends = trace.all(&violation.messages).flat_map(|it| [it.to.node(), it.from.node()]);
    let leads = violation.leads(trace).into_iter().map(|it| it.node(trace));
    let suspects: Vec<Node> = leads.chain(ends).flatten().collect();
    let logs = breach.stderr.iter().filter(|(_, it)| it.0.is_some() || !it.1.is_empty());
    let (&node, (traceback, lines)) = logs.min_by_key(|(node, (traceback, _))| {
        let place = suspects.iter().position(|it| it == *node).unwrap_or(usize::MAX);
        (Reverse(traceback.as_ref().map(Traceback::is_uncaught)), place)
    })?;
    Some((node, traceback.as_ref(), lines))
}

/// A traceback that explains the breach of a rule. An error that the node has only logged explains no more than a missing answer.
fn crashed<'a>(trace: &Trace, breach: &'a Breach, rule: usize) -> Option<(Node, &'a Traceback)> {
    let (node, traceback, _) = stderr(trace, breach)?;
    let is_silent = rule == rules::CONDUCT || breach.violation.lacks_reply;
    Some((node, traceback.filter(|it| it.is_uncaught() || is_silent)?))
}

/// Describes a run's breach of a rule. `draft` has the rule's name and the commands, which take rows too.
pub(super) fn breach(
    subject: &Subject<'_>,
    run: &Run,
    place: usize,
    draft: Diagnostic,
) -> Diagnostic {
    let (mut it, rule) = (draft, &rules::of(subject.task)[place]);
    let (trace, breach) = (&run.trace, &run.breaches[&place]);
    let (violation, fails) = (&breach.violation, subject.fails_by(place));
    let crash = crashed(trace, breach, place).filter(|_| !rule.is_advice());
    let mut leads = Leads::follow(trace, violation, crash);
    it.set_reason(&violation.text);
    it.severity = if fails { Severity::Error } else { Severity::Note };
    if rule.is_advice() {
        it.hint("Advice fails a node only with --strict.", Some("--strict"));
    }
    let sources = Sources::of(subject.program);
    let stacks = breach.stacks.as_ref().filter(|_| crash.is_none());
    let stuck = stacks.and_then(|stacks| Stuck::find(stacks, missing(trace, violation)));
    if let Some((node, traceback)) = crash {
        crash::describe(&mut it, Some(node.to_string()), traceback, Some(&sources));
    } else if fails {
        let busy_loop = subject.program.busy_loop.iter();
        let omission = Vec::from_iter(journey::omission(trace, breach));
        it.details = [&omission[..], &violation.notes, &leads.threads].concat();
        it.details
            .extend(busy_loop.map(|why| format!("In virtual time, gossiper saw that {why}.")));
        if let Some((node, Some(Traceback { error, .. }), _)) = stderr(trace, breach) {
            it.details.push(format!("{node} also wrote a traceback to stderr: {error}."));
        }
        if let Some(&Lead::Timer(node, _)) = violation.leads.first()
            && rules::of_timer(subject.task) == Some(place)
        {
            it.topic = Topic::Timer;
            leads::timer_advice(trace, node).into_iter().for_each(|text| it.hint(text, None));
        } else if let Some((.., Untraced::Printed(line))) = violation.untraced.as_deref() {
            it.topic = Topic::Output;
            let hint = Language::of(subject.program.command()).on_stray_line(line);
            hint.into_iter().filter(|_| !is_message(line)).for_each(|text| it.hint(text, None));
        }
    } else {
        leads = Leads::default();
    }

    let aliases = Aliases::of(trace);
    let abridge = |text: &str| aliases.abridge(text);
    it.headline = abridge(&it.headline);
    it.details = it.details.iter().map(|text| abridge(text)).collect();
    // The code decides which fields play a part, and the messages decide how much room the code has.
    let journey = if fails { journey::rows(trace, breach) } else { Vec::new() };
    let story =
        Story { trace, breach, abridge: &abridge, journey: &journey, room: JOURNEY_ROWS_MIN };
    it.events = story.beside_code(&leads.messages, &[]);
    stuck.inspect(|stuck| stuck.describe(&mut it, &sources, true));
    let code = excerpts::of(&leads.foci, it.free_rows(), &abridge);
    if !code.is_empty() {
        it.excerpts = code;
        for room in (0..=journey.len().min(JOURNEY_ROWS_MAX)).rev() {
            it.events = Story { room, ..story }.beside_code(&leads.messages, &it.excerpts);
            if it.fits_screen() {
                break;
            }
        }
    } else if fails {
        fill_screen(&mut it, story);
    }
    it.aliases = aliases.used(&it);
    it
}

/// The work that a node has left undone, if a violation is about that.
fn missing(trace: &Trace, violation: &Violation) -> Missing {
    let request = match violation.leads.first() {
        Some(&Lead::Handled(request)) if violation.lacks_reply => Some(request),
        _ => violation.ignored,
    };
    let read = violation.untraced.as_deref().map(|(moment, ..)| moment.at);
    // The `read` of a barrier may be missing from the violation of a node that hangs.
    let hang = violation.ends_search.then_some(trace.now.at);
    let asked = request.map(|request| trace[request].sent.at).or(read).or(hang);
    asked.map_or(Missing::Message, Missing::Answer)
}

/// Tells a failure by messages and stderr alone. While the screen overflows, the least useful rows go.
fn fill_screen(it: &mut Diagnostic, mut story: Story<'_>) {
    let Story { trace, breach, abridge, journey, .. } = story;
    story.room = journey.len().min(JOURNEY_ROWS_MAX);
    let mut context = Context::of(trace, breach);
    let log = stderr(trace, breach).filter(|(_, traceback, _)| traceback.is_none());
    let moments: Vec<_> = story.alone(&context).iter().map(|it| it.0).collect();
    let choose = |(node, _, lines)| {
        log::nearest(lines, &moments, |at| log::follows_hidden_input(trace, node, at, &moments))
    };
    let mut places = log.map(choose).unwrap_or_default();
    loop {
        let mut rows = story.alone(&context);
        if let Some((node, _, lines)) = log {
            for (_, (moment, text)) in lines.iter().enumerate().filter(|it| places.contains(&it.0))
            {
                let at = Some(moment.at.as_millis() as u64);
                rows.push((
                    *moment,
                    Event::Log { at, from: node.to_string(), text: abridge(text) },
                ));
            }
        }
        it.events = story::in_order(rows);
        let spare = places.len().max(context.optional.len());
        if it.fits_screen() || spare + story.room == 0 {
            return;
        } else if spare == 0 || story.room > JOURNEY_ROWS_MIN + spare {
            story.room -= 1;
        } else if places.len() > context.optional.len() {
            places.pop();
        } else {
            context.optional.pop();
        }
    }
}

/// Describes a traceback after which no rule has broken.
pub(super) fn traceback(program: &Program, (node, traceback): &(Node, Traceback)) -> Diagnostic {
    let mut it = Diagnostic { severity: Severity::Note, ..Diagnostic::default() };
    crash::describe(&mut it, Some(node.to_string()), traceback, Some(&Sources::of(program)));
    it
}

/// Describes a thread that sleeps with a lock. Virtual time can't show its full harm.
pub(super) fn holdup(rule: &str, Holdup { node, kind, waited, lines }: &Holdup) -> Diagnostic {
    let harm = "In real time, a thread that takes its lock again at once can keep requests waiting for minutes.";
    let waited = waited.as_millis();
    let Some(lines) = lines else {
        let reason = format!(
            "a `{kind}` to {node} has waited {waited} ms, although computing takes no virtual time"
        );
        let advice = [
            "If the main loop sleeps between its looks for input, wait with a timeout instead.",
            "If a thread sleeps while it holds a lock, release the lock first.",
            harm,
            "Check with --real-time too.",
        ];
        return Diagnostic {
            severity: Severity::Warning,
            details: advice.map(str::to_owned).into(),
            topic: Topic::Timer,
            ..Diagnostic::new(rule, &reason)
        };
    };
    let [sleeper, waiter] = lines.each_ref().map(|it| it.number);
    let reason = format!(
        "line {sleeper} sleeps while its thread holds a lock, and a `{kind}` to {node} has waited \
         {waited} ms for that lock at line {waiter}; release the lock before the sleep"
    );
    let excerpt = |(SourceLine { file, number, text }, title): (&SourceLine, &str)| {
        let (number, text, state) = (*number, cut(text, 160), LineState::Ran);
        let lines =
            vec![Line { number, text, state, fact: None, follows_gap: false, continues: false }];
        Excerpt { file: cut(file, 160), title: title.to_owned(), lines, values: Vec::new() }
    };
    Diagnostic {
        excerpts: lines.iter().zip(["a thread sleeps", "a request waits"]).map(excerpt).collect(),
        details: vec![harm.to_owned()],
        topic: Topic::Timer,
        ..Diagnostic::new(rule, &reason)
    }
}
