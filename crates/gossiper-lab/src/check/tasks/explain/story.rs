//! The messages and the faults that show how a rule was broken.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::context::Context;
use super::faults::{self, is_lost};
use crate::check::code::focus::place;
use crate::check::tasks::message::{End, Id, Message, Moment, Paired, Role, names};
use crate::check::tasks::run::Breach;
use crate::check::tasks::trace::{TICK, Trace};
use crate::check::tasks::violation::{Lead, Untraced};
use crate::diagnostic::body::{self, NAME_CHARS_MAX, clip, is_id};
use crate::diagnostic::{Event, Excerpt};
use crate::task::Task;

/// The rows for messages in a report with code, and in a report without.
const MESSAGE_ROWS_MAX: usize = 6;
const ALONE_ROWS_MAX: usize = 10;
const RECEIVERS_MAX: usize = 4;
/// The copies that a node sends at once are looked for among this many messages before and after.
const SIBLINGS_MAX: usize = 40;

/// Tells a breach as a table of events.
#[derive(Clone, Copy)]
pub(super) struct Story<'a> {
    pub(super) trace: &'a Trace,
    pub(super) breach: &'a Breach,
    /// Shortens the long values in a text.
    pub(super) abridge: &'a dyn Fn(&str) -> String,
    /// The rows of the [journey](super::journey), and how many of them the screen has room for.
    pub(super) journey: &'a [Vec<&'a Message>],
    pub(super) room: usize,
}

impl<'a> Story<'a> {
    /// The violation's messages and these messages of the code. The code's titles name the requests.
    pub(super) fn beside_code(&self, inputs: &[Id], code: &[Excerpt]) -> Vec<Event> {
        let is_setup = |it: &Message| ["init", "topology"].contains(&it.kind());
        let inputs = self.trace.all(inputs).filter(|it| !is_setup(it));
        let inputs: Vec<Id> =
            inputs.map(|it| it.answer.filter(|_| is_bare(it)).unwrap_or(it.id)).collect();
        let ids = self.evidence(&inputs);
        let is_spare = |it: &Message| {
            is_bare(it) && it.answer.is_some_and(|it| ids.contains(&it))
                || is_setup(it) && ids.last() != Some(&it.id)
        };
        let needed = ids.iter().copied().filter(|&it| !is_spare(&self.trace[it]));
        in_order(self.events(&self.rows(needed, &inputs, MESSAGE_ROWS_MAX), code))
    }

    /// The violation's messages in their context, for a report without code.
    pub(super) fn alone(&self, Context { decisive, optional }: &Context) -> Vec<(Moment, Event)> {
        let mut ids = self.evidence(decisive);
        for &id in optional {
            ids.extend((ids.len() < ALONE_ROWS_MAX).then_some(id));
        }
        let mut events = self.events(&self.rows(ids.into_iter(), decisive, ALONE_ROWS_MAX), &[]);
        // No line of code points to the wrong message, and a file has no colors.
        for (_, event) in &mut events {
            if let Event::Message { is_wrong: true, fate, .. } = event {
                *fate = Some(fate.as_ref().map_or("wrong".to_owned(), |it| format!("wrong, {it}")));
            }
        }
        events
    }

    /// The messages that break the rule.
    fn wrong(&self) -> Vec<Id> {
        let leads = self.breach.violation.leads(self.trace).into_iter();
        leads.filter_map(|it| if let Lead::Wrong(id) = it { Some(id) } else { None }).collect()
    }

    fn evidence(&self, inputs: &[Id]) -> BTreeSet<Id> {
        self.breach.violation.messages.iter().chain(inputs).copied().chain(self.wrong()).collect()
    }

    /// Groups messages into at most `max` rows, and adds those of the journey. The inputs are the last to go, and a
    /// wrong message stays.
    fn rows(
        &self,
        ids: impl Iterator<Item = Id>,
        inputs: &[Id],
        max: usize,
    ) -> Vec<Vec<&'a Message>> {
        let (mut rows, wrong) = (Vec::<Vec<&Message>>::new(), self.wrong());
        let is_shown = |rows: &[Vec<&Message>], id| rows.iter().flatten().any(|it| it.id == id);
        for id in ids {
            if is_shown(&rows, id) {
                continue;
            }
            let folded = self.journey.iter().find(|row| row.iter().any(|it| it.id == id));
            rows.push(match folded {
                Some(row) => row.clone(),
                None if self.journey.is_empty() => siblings(self.trace, &self.trace[id]),
                None => vec![&self.trace[id]],
            });
        }
        while rows.len() > max {
            let has = |row: usize, ids: &[Id]| rows[row].iter().any(|it| ids.contains(&it.id));
            let spare =
                (0..rows.len() - 1).rev().min_by_key(|&it| (has(it, &wrong), has(it, inputs)));
            rows.remove(spare.unwrap_or(0));
        }
        for row in self.journey.iter().take(self.room) {
            if !is_shown(&rows, row[0].id) {
                rows.push(row.clone());
            }
        }
        rows
    }

    /// An event for each row, and for the faults that have hit the rows' messages.
    fn events(&self, rows: &[Vec<&Message>], code: &[Excerpt]) -> Vec<(Moment, Event)> {
        let Self { trace, breach, abridge, .. } = *self;
        let (violation, wrong) = (&breach.violation, self.wrong());
        // Only their numbers tell an ignored request from an answered one of the same type.
        let has_twins = violation.ignored.is_some_and(|id| {
            rows.iter().flatten().any(|it| it.id != id && it.kind() == trace[id].kind())
        });
        let lines = code.iter().flat_map(|it| &it.lines).map(|it| it.text.as_str());
        let mentions: String =
            lines.chain([violation.text.as_str()]).collect::<Vec<_>>().join("\n");
        // Any field may be a ticket, or may show what a node has sent in place of a value.
        let has_ticket = |it: &&Message| {
            it.paired.is_some() && it.values.is_empty() && it.fields["in_reply_to"].is_null()
        };
        let needs_all =
            code.is_empty() || violation.accused.is_some() || rows.iter().flatten().any(has_ticket);
        let event = |row: &Vec<&Message>| {
            let message = row[0];
            let wanted = |name: &str, field: &Json| {
                let words = || mentions.split(|it: char| !it.is_alphanumeric() && it != '_');
                let is_named = words().any(|it| it == name || is_id(it) && is_id(name));
                let has_value =
                    || message.values.iter().any(|it| field.to_string().contains(&it.to_string()));
                match is_id(name) {
                    true if has_twins => message.is_injected || name == "in_reply_to",
                    true => {
                        violation.lacks_reply && rows.iter().flatten().any(|it| !it.is_injected)
                            || is_named && message.link().is_some() && row.len() == 1
                    }
                    false => is_named || needs_all || message.link().is_none() || has_value(),
                }
            };
            let body = serde_json::from_str(&message.body).unwrap_or_default();
            let mut seen = BTreeSet::new();
            let receivers = row.iter().map(|it| it.to).filter(|&to| seen.insert(to));
            let mut to: Vec<String> = receivers.map(|to| to.to_string()).collect();
            let fate = [fate(trace, row, breach), repeats(row, to.len())];
            let fate = Vec::from_iter(fate.into_iter().flatten()).join(", ");
            if to.len() > RECEIVERS_MAX + 1 {
                let rest = format!("{} more", to.len() - RECEIVERS_MAX);
                to.splice(RECEIVERS_MAX.., [rest]);
            }
            let event = Event::Message {
                at: Some(message.sent.at.as_millis() as u64),
                from: message.from.to_string(),
                to: to.join(", "),
                kind: clip(message.kind(), NAME_CHARS_MAX),
                fields: body::fields(&body, wanted, &violation.text, abridge),
                fate: (!fate.is_empty()).then_some(fate),
                place: place(trace.code.line_of(message)),
                is_wrong: row.iter().any(|it| wrong.contains(&it.id)),
            };
            (message.sent, event)
        };
        let shown: Vec<&Message> = rows.iter().flatten().copied().collect();
        let mut events = faults::rows(trace, &shown, breach);
        events.extend(rows.iter().map(event));
        events.extend(self.untraced());
        events
    }

    fn untraced(&self) -> Option<(Moment, Event)> {
        let (moment, node, what) = self.breach.violation.untraced.as_deref()?;
        let at = Some(moment.at.as_millis() as u64);
        let event = match what {
            Untraced::Printed(line) => body::printed(at, &node.to_string(), line, self.abridge),
            Untraced::Read => {
                Event::Fault { at, text: format!("From here on, {node} answers nothing.") }
            }
        };
        Some((*moment, event))
    }
}

/// Sorts events by their moments. Events of one moment keep their order.
pub(super) fn in_order(mut events: Vec<(Moment, Event)>) -> Vec<Event> {
    events.sort_by_key(|it| it.0);
    events.into_iter().map(|it| it.1).collect()
}

/// Whether a message is a client's question, whose answer says all that the question does.
fn is_bare(message: &Message) -> bool {
    matches!(message.from, End::Client(_)) && !message.is_broadcast()
}

/// A message with those that the same line has sent to other peers at once, with the same content.
fn siblings<'a>(trace: &'a Trace, message: &'a Message) -> Vec<&'a Message> {
    let work = |it: &Message| {
        trace.code.origins.get(&it.id).map(|origin| (origin.span, trace.code.line_of(it)))
    };
    if message.link().is_none() || work(message).is_none() {
        return vec![message];
    }
    let near =
        trace.messages.iter().skip(message.id.saturating_sub(SIBLINGS_MAX)).take(2 * SIBLINGS_MAX);
    let is_alike = |it: &&Message| {
        it.from == message.from && work(it) == work(message) && content(it) == content(message)
    };
    near.filter(is_alike).collect()
}

/// A body without the number that each copy has of its own.
fn content(message: &Message) -> Json {
    let mut body: Json = serde_json::from_str(&message.body).unwrap_or_default();
    body.as_object_mut().map(|it| it.remove("msg_id"));
    body
}

/// Says how many messages a row stands for, unless they are copies that have gone to its receivers at once.
fn repeats(row: &[&Message], receivers: usize) -> Option<String> {
    let (first, last) = (row[0], row[row.len() - 1]);
    let is_at_once = last.sent.at <= first.sent.at + TICK;
    let until =
        if is_at_once { String::new() } else { format!(" until {} ms", last.sent.at.as_millis()) };
    let model = content(first);
    if row[1..].iter().any(|it| content(it) != model) {
        return Some(format!("and {} similar{until}", row.len() - 1));
    }
    (row.len() > receivers || !is_at_once).then(|| format!("{} messages{until}", row.len()))
}

fn fate(trace: &Trace, row: &[&Message], breach: &Breach) -> Option<String> {
    let (message, lost) = (row[0], row.iter().filter(|it| is_lost(trace, it)));
    let delay = message
        .delivered
        .map(|it| it.at.as_millis())
        .filter(|&it| it > message.sent.at.as_millis() + 5);
    Some(match lost.clone().count() {
        0 if breach.violation.ignored == Some(message.id) => "no answer".to_owned(),
        0 if message.link().is_none() => {
            let is_owed = message.is_injected && message.answer.is_none();
            (is_owed && breach.violation.lacks_reply).then(|| "no answer".to_owned())?
        }
        0 if message.is_injected => "sent by the checker".to_owned(),
        0 if breach.violation.lacks_reply
            && message.role == Role::Push
            && breach.violation.leads.first() == Some(&Lead::handled(message)) =>
        {
            let has_id = !message.fields["msg_id"].is_null();
            if has_id { "not acknowledged" } else { "has no msg_id, not acknowledged" }.to_owned()
        }
        0 if message.paired == Some(Paired::ByOrder) && trace.task == Task::Failure => {
            "names no forward, so it counts for the oldest".to_owned()
        }
        0 if message.reading.omits_zero && message.values.len() == 1 => "stands for 0".to_owned(),
        0 => format!("arrives at {} ms", delay.filter(|_| row.len() == 1)?),
        count if count == row.len() => "lost".to_owned(),
        count if count > RECEIVERS_MAX => format!("{count} are lost"),
        _ => format!("lost to {}", names(lost.filter_map(|it| it.to.node()))),
    })
}
