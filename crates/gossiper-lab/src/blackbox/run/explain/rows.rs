//! Adds messages, faults, and log lines to a story.

use serde_json::Value;

use super::story::{Log, Need, Row, Story};
use super::traffic::{Link, Sent, Time, Traffic};
use crate::diagnostic::body::{Fields, ITEMS_MAX, is_id};
use crate::diagnostic::{Event, Place};
use crate::fault::{self, Action, Direction, Fault, Kind};
use crate::network::DropReason;
use crate::run::journal::Name;
use crate::text;

/// A node logs its complaint about a message within this time, which allows for a buffered pipe on a busy machine.
pub(super) const REACTION_LOG_MS: u64 = 300;
/// A longer list of nodes ends with a count.
const NAMES_MAX: usize = 4;
/// A long path is shown by so many of its first and of its last hops.
const FIRST_HOPS: usize = 3;
const LAST_HOPS: usize = 2;
/// The last faults on a link that a story shows. Earlier ones ended too long before the loss.
const FAULTS_MAX: usize = 2;
/// The log lines that are quoted for one event.
const QUOTED_MAX: usize = 2;
/// A log line with one of these parts is quoted before other lines.
const COMPLAINTS: [&str; 12] = [
    "bad",
    "cannot",
    "drop",
    "err",
    "fail",
    "full",
    "giv",
    "ignor",
    "invalid",
    "missing",
    "unhandled",
    "unknown",
];

/// A fault that stopped messages on a link.
#[derive(Clone, Copy)]
pub(super) struct Outage {
    /// Such as "partition".
    pub(super) noun: &'static str,
    pub(super) end_ms: u64,
}

/// Writes one story.
pub(super) struct Teller<'a> {
    pub(super) traffic: &'a Traffic<'a>,
    pub(super) story: Story,
    /// The value that long lists must show.
    pub(super) value: Option<u32>,
    /// Whether rows show `msg_id` and `in_reply_to`.
    pub(super) shows_ids: bool,
}

impl<'a> Teller<'a> {
    pub(super) fn new(traffic: &'a Traffic<'a>, value: Option<u32>) -> Self {
        Self { traffic, story: Story::default(), value, shows_ids: false }
    }

    pub(super) fn fact(&mut self, text: impl Into<String>) {
        self.story.facts.push(text.into());
    }

    /// Adds a message at the time of its sending, unless the story has that message already.
    pub(super) fn message(&mut self, need: Need, message: &Sent<'_>, remark: &str) {
        if self.story.rows.iter().any(|row| row.at == message.at) {
            return;
        }
        let fate = match message.dropped {
            Some(DropReason::Down) => "receiver down",
            Some(_) => "lost",
            None if message.arrived.is_none() && message.link().is_some() => "still in flight",
            None => "",
        };
        let fate = [fate, remark]
            .into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join(", ");
        let is_wanted = |name: &str, _: &Value| self.shows_ids || !is_id(name);
        let fields = Fields::of(&self.body(message), is_wanted, "", &str::to_owned);
        let names = &self.traffic.run.config.nodes;
        let event = Event::Message {
            at: Some(message.at.ms),
            from: Name(message.from, names).to_string(),
            to: Name(message.to, names).to_string(),
            kind: message.short_kind(),
            fields: String::new(),
            fate: (!fate.is_empty()).then_some(fate),
            place: Place::default(),
            is_wrong: false,
        };
        self.story.rows.push(Row { at: message.at, need, event, fields });
    }

    /// The body of a message, with the story's value among the items that a long list shows.
    fn body(&self, message: &Sent<'_>) -> Value {
        let mut body: Value = serde_json::from_str(message.body).unwrap_or_default();
        let fields = body.as_object_mut().into_iter().flatten();
        let lists = fields.filter_map(|(_, field)| field.as_array_mut());
        let is_own = |item: &Value| self.value.is_some_and(|value| *item == value);
        for list in lists.filter(|list| list.len() > ITEMS_MAX + 1) {
            if let Some(place @ ITEMS_MAX..) = list.iter().position(is_own) {
                list.swap(ITEMS_MAX - 1, place);
            }
        }
        body
    }

    /// Adds the reply to a message, if there is a reply.
    pub(super) fn answer(&mut self, need: Need, request: &Sent<'_>) {
        if let Some(answer) = self.traffic.answer(request) {
            self.message(need, answer, "");
        }
    }

    /// Adds a row of text, unless the story has that row already.
    pub(super) fn note(&mut self, need: Need, at: Time, text: String) {
        let is_same = |row: &Row| {
            row.at == at && matches!(&row.event, Event::Fault { text: other, .. } if *other == text)
        };
        if !self.story.rows.iter().any(is_same) {
            let event = Event::Fault { at: Some(at.ms), text };
            self.story.rows.push(Row { at, need, event, fields: Fields::default() });
        }
    }

    /// Adds the hops of a value from its client to a node.
    pub(super) fn path(&mut self, value: u32, to: usize) {
        self.path_with(value, to, |_| String::new());
    }

    /// Adds a [`path`](Self::path), whose `remark` gets the ms that the value waited before each hop.
    pub(super) fn path_with(&mut self, value: u32, to: usize, remark: fn(u64) -> String) {
        let path = self.traffic.path(value, to);
        // The note that replaces the hidden hops takes a row, too.
        let is_long = path.len() > FIRST_HOPS + 1 + LAST_HOPS;
        let hidden = if is_long { FIRST_HOPS..path.len() - LAST_HOPS } else { 0..0 };
        for (hop, message) in path.iter().enumerate().filter(|(hop, _)| !hidden.contains(hop)) {
            let since = path[..hop].last().and_then(|before| before.arrived);
            let remark = since.map(|since| remark(message.at.ms - since.ms)).unwrap_or_default();
            let need = if hop + 1 == path.len() { Need::Decisive } else { Need::Helpful };
            self.message(need, message, &remark);
        }
        if is_long {
            self.note(
                Need::Helpful,
                path[hidden.start].at,
                format!("… {} more hops", hidden.len()),
            );
        }
    }

    /// Adds the faults that hit a link between two times. Returns the last of them.
    pub(super) fn faults(&mut self, link: Link, from_ms: u64, until_ms: u64) -> Option<Outage> {
        let applied = &self.traffic.run.applied;
        let (mut last, mut shown) = (None, 0);
        for (place, start) in applied.iter().enumerate().rev() {
            let Action::Start(fault) = &start.action else { continue };
            let Some(end) = applied[place + 1..].iter().find(|event| ends(event, fault)) else {
                continue;
            };
            let overlaps = start.at_ms <= until_ms && from_ms <= end.at_ms;
            let Some(text) = self.fault_text(fault, link).filter(|_| overlaps) else { continue };
            let outage = Outage { noun: noun(fault.kind()), end_ms: end.at_ms };
            let need = if last.is_none() { Need::Decisive } else { Need::Context };
            self.note(need, Time { ms: start.at_ms, order: 0 }, text);
            self.note(need, Time { ms: end.at_ms, order: 0 }, format!("the {} ends", outage.noun));
            last = last.or(Some(outage));
            shown += 1;
            if shown == FAULTS_MAX {
                break;
            }
        }
        last
    }

    /// `None` if the fault stops no message on the link.
    fn fault_text(&self, fault: &Fault, (from, to): Link) -> Option<String> {
        let is_in = |node: &usize| fault.group().is_some_and(|group| group.nodes.contains(node));
        let hit = [to, from].into_iter().find(is_in).map(|node| self.traffic.name(node));
        let is_cut = match fault {
            Fault::Split { .. } => is_in(&from) != is_in(&to),
            Fault::Ring { sees } => from != to && !sees[to].contains(&from),
            Fault::OneWay { direction, .. } => {
                is_in(&from) != is_in(&to) && is_in(&to) == (*direction == Direction::In)
            }
            Fault::Kill(_) => return Some(format!("{} is killed", hit?)),
            Fault::Pause(_) => return Some(format!("{} is paused", hit?)),
            Fault::Loss(share) => {
                return Some(format!(
                    "the network begins to lose {:.0} % of all messages",
                    share * 100.0
                ));
            }
            Fault::Duplicate(_) | Fault::Reorder(_) | Fault::Slow(_) => false,
        };
        let [from, to] = [from, to].map(|node| self.traffic.name(node));
        is_cut.then(|| format!("a partition cuts {from} off from {to}"))
    }

    /// Quotes what a node logged within some ms after a moment. Complaints are preferred, and then
    /// lines that name the value. Other lines are left out if they are about another value, or about a read.
    pub(super) fn log(&mut self, node: usize, since: Time, within_ms: u64) {
        let values = self.traffic.values();
        let rank = |line: &str| {
            let lowercase = line.to_lowercase();
            let is_complaint = COMPLAINTS.iter().any(|part| lowercase.contains(part));
            (
                is_complaint,
                self.value.is_some_and(|value| words(line).any(|it| it.parse() == Ok(value))),
            )
        };
        let is_other_topic = |word: &str| {
            word.eq_ignore_ascii_case("read") || word.parse().is_ok_and(|it| values.contains(&it))
        };
        let is_soon_after = |at: Time| since < at && at.ms <= since.ms + within_ms;
        let all = self.traffic.run.transcript.logs[node].iter();
        let soon_after = all.filter(|line| is_soon_after(self.traffic.time(line.at)));
        let mut lines: Vec<String> = soon_after.map(|line| line.text.clone()).collect();
        lines.retain(|line| rank(line) != (false, false) || !words(line).any(is_other_topic));
        let best = lines.iter().map(|line| rank(line)).max();
        lines.retain(|line| Some(rank(line)) == best);
        lines.dedup();
        lines.truncate(QUOTED_MAX);
        self.story.log = Log { node: Some(self.traffic.name(node).to_owned()), lines };
    }

    /// Nodes as "n1 and n2", or as "n1, n2, n3, and 9 more nodes".
    pub(super) fn names(&self, nodes: impl IntoIterator<Item = usize>) -> String {
        let names: Vec<&str> = nodes.into_iter().map(|node| self.traffic.name(node)).collect();
        match names.len() {
            0 => "no node".to_owned(),
            1..=NAMES_MAX => text::names(&names),
            all => {
                let first = &names[..NAMES_MAX - 1];
                format!("{}, and {} more nodes", first.join(", "), all - first.len())
            }
        }
    }
}

/// The words and numbers of a log line, without those of a date or a time such as `12:00:07`.
fn words(line: &str) -> impl Iterator<Item = &str> {
    let is_time = |part: &&str| {
        let joins_digits = |it: &[u8]| {
            it[0].is_ascii_digit() && b":/-.".contains(&it[1]) && it[2].is_ascii_digit()
        };
        part.as_bytes().windows(3).any(joins_digits)
    };
    let parts = line.split([' ', '\t', '"']).filter(move |part| !is_time(part));
    parts.flat_map(|part| part.split(|char: char| !char.is_alphanumeric()))
}

/// Whether an event ends an earlier fault. A new fault replaces one of its own kind.
fn ends(event: &fault::Event, fault: &Fault) -> bool {
    match &event.action {
        Action::Start(next) => next.kind() == fault.kind(),
        Action::Stop(kind) => *kind == fault.kind(),
        Action::StopAll => true,
    }
}

/// The noun for the time during which a fault of this kind stops messages.
fn noun(kind: Kind) -> &'static str {
    match kind {
        Kind::Partition | Kind::OneWay => "partition",
        Kind::Kill => "downtime",
        Kind::Pause => "pause",
        _ => "loss of messages",
    }
}
