//! Turns a broken rule into a [`Diagnostic`].
//!
//! A rule only names its evidence. `leads` finds the code behind that evidence, `story` picks the messages and
//! the faults, and `aliases` shortens their values.

mod aliases;
mod leads;
mod story;

use self::aliases::Aliases;
use self::leads::Leads;
use super::message::Node;
use super::run::{Breach, Run};
use super::subject::Subject;
use super::violation::{Holdup, Lead};
use super::{replay, rules};
use crate::check::code::{crash, excerpts};
use crate::check::diagnostic::{Diagnostic, Excerpt, Line, LineState, Severity, Topic};
use crate::testbed::SourceLine;
use crate::text::cut;
use crate::traceback::Traceback;

/// The same run with the lines of the program, and with the values of the lines that explain a rule's breach.
/// Taking all values would be slow, so a first replay finds those lines.
pub(super) fn observe(subject: &Subject<'_>, run: &Run, rule: usize) -> Option<Run> {
    let observed = replay::with_code(subject, run, rule, &[])?;
    let breach = &run.breaches[&rule];
    let foci = Leads::follow(&observed.trace, &breach.violation, crashed(breach)).foci;
    let spans: Vec<_> = foci.iter().map(|it| it.span.id).collect();
    let needs_values = subject.fails_by(rule) && !spans.is_empty();
    let focused = needs_values.then(|| replay::with_code(subject, run, rule, &spans));
    focused.flatten().or(Some(observed))
}

/// The stderr that says most about a breach: one with a traceback, and then that of a node in its sentence.
fn log(breach: &Breach) -> Option<(Node, Option<&Traceback>, &[String])> {
    let words: Vec<&str> = breach.violation.text.split(|it: char| !it.is_alphanumeric()).collect();
    let logs = breach.stderr.iter().filter(|(_, (_, lines))| !lines.is_empty());
    let (&node, (traceback, lines)) = logs.min_by_key(|(node, (traceback, _))| {
        let place = words.iter().position(|&word| word == node.to_string());
        (traceback.is_none(), place.unwrap_or(usize::MAX))
    })?;
    Some((node, traceback.as_ref(), lines))
}

fn crashed(breach: &Breach) -> Option<(Node, &Traceback)> {
    log(breach).and_then(|(node, traceback, _)| Some((node, traceback?)))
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
    let crash = crashed(breach).filter(|_| !rule.is_advice());
    let mut leads = Leads::follow(trace, violation, crash);
    it.set_reason(&violation.text);
    it.severity = if fails { Severity::Error } else { Severity::Note };
    if rule.is_advice() {
        it.hint("Advice fails a node only with --strict.", Some("--strict"));
    }
    if let Some(time) = violation.waited.filter(|_| fails) {
        let text =
            format!("gossiper has waited {time:?} for this, a time that grows with --time-limit.");
        it.hint(text, Some("--time-limit"));
    }
    if let Some((node, traceback)) = crash {
        crash::describe(&mut it, Some(node.to_string()), traceback);
    } else if fails {
        let busy_loop = subject.program.busy_loop.iter();
        it.details = [&violation.notes[..], &leads.threads].concat();
        it.details
            .extend(busy_loop.map(|why| format!("In virtual time, gossiper saw that {why}.")));
        if let Some(&Lead::Timer(node, _)) = violation.leads.first()
            && rules::of_timer(subject.task) == Some(place)
        {
            it.topic = Topic::Timer;
            leads::timer_advice(trace, node).into_iter().for_each(|text| it.hint(text, None));
        } else if violation.leads.iter().any(|it| matches!(it, Lead::LastOutput(_))) {
            it.topic = Topic::Output;
        }
    } else {
        leads = Leads::default();
    }

    let aliases = Aliases::of(trace);
    let abridge = |text: &str| aliases.abridge(text);
    it.headline = abridge(&it.headline);
    it.details = it.details.iter().map(|text| abridge(text)).collect();
    // The code decides which fields play a part, and the messages decide how much room the code has.
    it.events = story::events(trace, breach, &leads.messages, &[], &abridge);
    let code = excerpts::of(&leads.foci, it.free_rows(), &abridge);
    if !code.is_empty() {
        it.events = story::events(trace, breach, &leads.messages, &code, &abridge);
        it.excerpts = code;
    }
    if let Some((node, None, lines)) =
        log(breach).filter(|_| it.excerpts.is_empty() && !rule.is_advice())
    {
        it.quote_stderr(Some(node.to_string()), lines);
    }
    it.aliases = aliases.used(&it);
    it
}

/// Describes a traceback after which no rule has broken.
pub(super) fn traceback((node, traceback): &(Node, Traceback)) -> Diagnostic {
    let mut it = Diagnostic { severity: Severity::Note, ..Diagnostic::default() };
    crash::describe(&mut it, Some(node.to_string()), traceback);
    it
}

/// Describes a thread that sleeps with a lock. Virtual time can't show its full harm.
pub(super) fn holdup(rule: &str, Holdup { node, kind, waited, lines }: &Holdup) -> Diagnostic {
    let ([sleeper, waiter], waited) = (lines.each_ref().map(|it| it.number), waited.as_millis());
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
    let harm = "In real time, a thread that takes its lock again at once can keep requests waiting for minutes.";
    Diagnostic {
        excerpts: lines.iter().zip(["a thread sleeps", "a request waits"]).map(excerpt).collect(),
        details: vec![harm.to_owned()],
        topic: Topic::Timer,
        ..Diagnostic::new(rule, &reason)
    }
}
