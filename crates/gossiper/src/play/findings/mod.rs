//! Finds notable facts in a trace, up to some moment. The terminal and the page show the same findings.
//!
//! A finding states a fact, and doesn't judge: `play` doesn't know which task a program solves. A
//! new kind of finding is a function in [`nodes`], [`messages`], or [`values`], and a line in [`RULES`].

mod circles;
mod history;
mod messages;
mod nodes;
#[cfg(test)]
mod tests;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use gossiper_lab::text;
use serde::Serialize;

pub(super) use self::history::History;
use self::history::{Message, Node};

/// The rules look at this many of the latest messages.
const MESSAGES_MAX: usize = 20_000;
/// A reply that takes longer than this stands out, in ms.
const REPLY_TIME: f64 = 1000.0;
/// A value is cut after this many characters.
const VALUE_CHARS_MAX: usize = 24;

/// The name of each rule, whether the prompt prints its findings unasked, and the rule. The prompt
/// reports crashes and the spread of values in other ways. A traceback may explain all the rest,
/// so it comes first. A missing value is next, because it is what fails a run.
const RULES: [(&str, bool, Rule); 13] = [
    ("crashes", false, nodes::crashes),
    ("flood", true, nodes::flood),
    ("missing", false, values::missing),
    ("circling", true, circles::circling),
    ("changed", true, values::changed),
    ("unanswered", true, messages::unanswered),
    ("bypasses", true, messages::bypasses),
    ("skipped", true, messages::skipped_neighbors),
    ("rounds", true, messages::rounds),
    ("detours", true, messages::detours),
    ("topology", false, nodes::topology),
    ("spread", false, values::spread),
    ("pending", false, values::pending),
];

type Rule = fn(&Moment<'_>) -> Vec<Finding>;

/// How likely it is that a finding shows a bug.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Tone {
    Plain,
    Odd,
    Bad,
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    /// It stays the same while the figures in the text change.
    pub(super) key: String,
    pub(super) text: String,
    tone: Tone,
    /// The node or the message that shows it.
    node: Option<String>,
    message: Option<u64>,
    #[serde(skip)]
    pub(super) is_announced: bool,
}

impl Finding {
    fn new(tone: Tone, text: String) -> Self {
        Self { key: String::new(), text, tone, node: None, message: None, is_announced: false }
    }

    fn at(self, node: &Node) -> Self {
        Self { node: Some(node.name.clone()), ..self }
    }

    fn about(self, message: &Message) -> Self {
        Self { message: Some(message.id), ..self }
    }
}

/// The input of a rule: the trace up to the time `t`.
struct Moment<'a> {
    history: &'a History,
    nodes: &'a [Node],
    t: f64,
    /// The latest messages that were sent until `t`.
    messages: &'a [Message],
    /// The value whose spread is described.
    focus: Option<usize>,
}

impl History {
    /// The findings at this many microseconds of the recording. They describe the spread of the value
    /// `focus`, or else of the newest value.
    pub(super) fn findings(&self, micros: u64, focus: Option<&str>) -> Vec<Finding> {
        let t = self.time(micros);
        let end = self.messages.partition_point(|message| message.at <= t);
        let messages = &self.messages[end.saturating_sub(MESSAGES_MAX)..end];
        let focus = focus.and_then(|text| self.value_places.get(text).copied());
        let focus = focus.or_else(|| self.values.iter().rposition(|value| value.at <= t));
        let moment = Moment { history: self, nodes: &self.nodes, t, messages, focus };
        let mut all = Vec::new();
        for (name, is_announced, rule) in RULES {
            for (place, finding) in rule(&moment).into_iter().enumerate() {
                all.push(Finding { key: format!("{name} {place}"), is_announced, ..finding });
            }
        }
        all
    }
}

impl Moment<'_> {
    fn name(&self, node: usize) -> &str {
        self.nodes.get(node).map_or("a client", |node| &node.name)
    }

    /// Nodes as the subject of a sentence.
    fn names(&self, nodes: impl IntoIterator<Item = usize>) -> String {
        let nodes: BTreeSet<usize> = nodes.into_iter().collect();
        text::names(&nodes.into_iter().map(|node| self.name(node)).collect::<Vec<_>>())
    }

    fn shown(&self, value: usize) -> String {
        text::cut(&self.history.values[value].text, VALUE_CHARS_MAX)
    }

    /// The time since an earlier moment, such as "3 s".
    fn since(&self, at: f64) -> String {
        format!("{} s", ((self.t - at) / 1000.0).round())
    }

    fn nodes_where(&self, test: impl Fn(&Node) -> bool) -> Vec<usize> {
        (0..self.nodes.len()).filter(|&node| test(&self.nodes[node])).collect()
    }
}

/// The items with equal keys, in the order of each group's first item.
fn grouped<T, K: Ord>(items: impl IntoIterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<Vec<T>> {
    let (mut places, mut groups) = (BTreeMap::new(), Vec::<Vec<T>>::new());
    for item in items {
        let place = *places.entry(key(&item)).or_insert(groups.len());
        groups.resize_with(places.len(), Vec::new);
        groups[place].push(item);
    }
    groups
}
