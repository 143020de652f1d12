//! The evidence that a rule names: a sentence, some messages, and the work of the nodes behind them.

use std::time::Duration;

use super::message::{Id, Message, Moment, Node, Value};
use super::trace::Trace;
use crate::testbed::SourceLine;

/// Messages that a violation shows at most.
const MESSAGES_SHOWN: usize = 6;

/// A part of a node's work that explains a violation. The rule that finds the violation names it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Lead {
    /// The line that has sent this message.
    Sent(Id),
    /// The same, for a message that breaks the rule.
    Wrong(Id),
    /// The lines with which the receiver has handled this message.
    Handled(Id),
    /// The lines for a node's `topology` or `init`, if they set a variable that the first lead reads.
    Setup(Node),
    /// The last line with which a handler of a node has started a thread or a timer.
    Started(Node),
    /// The lines for a node's last input.
    LastInput(Node),
    /// The line that has printed a node's last output.
    LastOutput(Node),
    /// The lines that a node's timer, or a `check_acks` in its place, has run since this time.
    Timer(Node, Duration),
    /// The same lines, but from the time before the node has sent this answer.
    TimerBefore(Id),
    /// Where each thread of a node waits, or has ended.
    Threads(Node),
}

impl Lead {
    pub(super) fn sent(message: &Message) -> Self {
        Self::Sent(message.id)
    }

    pub(super) fn wrong(message: &Message) -> Self {
        Self::Wrong(message.id)
    }

    /// The node whose work it is.
    pub(super) fn node(self, trace: &Trace) -> Option<Node> {
        match self {
            Self::Sent(id) | Self::Wrong(id) | Self::TimerBefore(id) => trace[id].from.node(),
            Self::Handled(id) => trace[id].to.node(),
            Self::Setup(node)
            | Self::Started(node)
            | Self::LastInput(node)
            | Self::LastOutput(node)
            | Self::Timer(node, _)
            | Self::Threads(node) => Some(node),
        }
    }

    pub(super) fn handled(message: &Message) -> Self {
        Self::Handled(message.id)
    }
}

/// A line that shows a violation, but isn't among the messages of the trace.
#[derive(Clone, Debug)]
pub(super) enum Untraced {
    /// The node has printed this line, which the network can't deliver.
    Printed(Vec<u8>),
    /// The node hasn't answered the `read` of a barrier.
    Read,
}

/// A node that owes a message. The report follows the value to that node, and shows what the node has sent instead.
#[derive(Clone, Copy, Debug)]
pub(super) struct Accused {
    pub(super) node: Node,
    pub(super) value: Option<Value>,
    /// The moment from which the node has owed the message.
    pub(super) since: Moment,
}

/// How a node has broken a rule. It has only facts from the trace: a rule can't see the program, so any
/// remedy would be a guess.
#[derive(Clone, Debug)]
pub(super) struct Violation {
    /// A description of the behavior that the checker saw.
    pub(super) text: String,
    /// The work of the nodes that explains it, the likeliest cause first. Without any, the last message is wrong.
    pub(super) leads: Vec<Lead>,
    /// The messages that show it, in the order of the trace.
    pub(super) messages: Vec<Id>,
    /// A further line that shows it, with its moment and its node.
    pub(super) untraced: Option<Box<(Moment, Node, Untraced)>>,
    /// The first request that a node which has stopped hasn't answered.
    pub(super) ignored: Option<Id>,
    /// The field whose value is wrong. An excerpt then follows the code that computes this field.
    pub(super) field: Option<&'static str>,
    /// Sentences that follow the messages.
    pub(super) notes: Vec<String>,
    pub(super) accused: Option<Accused>,
    /// Whether the checker has given up waiting, at a time that depends on the time limit.
    pub(super) is_timeout: bool,
    /// Whether a reply is missing, so that `msg_id` and `in_reply_to` play a part.
    pub(super) lacks_reply: bool,
    /// Whether the node hangs or floods. Each further scenario would take minutes to show the same.
    pub(super) ends_search: bool,
}

impl Violation {
    pub(super) fn new<'a>(text: String, messages: impl IntoIterator<Item = &'a Message>) -> Self {
        let mut messages: Vec<Id> =
            messages.into_iter().take(MESSAGES_SHOWN).map(|it| it.id).collect();
        messages.sort_unstable();
        messages.dedup();
        Self {
            text,
            leads: Vec::new(),
            messages,
            untraced: None,
            ignored: None,
            field: None,
            notes: Vec::new(),
            accused: None,
            is_timeout: false,
            lacks_reply: false,
            ends_search: false,
        }
    }

    pub(super) fn see(mut self, leads: impl IntoIterator<Item = Lead>) -> Self {
        self.leads.extend(leads);
        self
    }

    pub(super) fn about(self, field: &'static str) -> Self {
        Self { field: Some(field), ..self }
    }

    pub(super) fn note(mut self, sentence: impl Into<String>) -> Self {
        self.notes.push(sentence.into());
        self
    }

    /// Accuses a node that has owed a message since a moment.
    pub(super) fn accuse(self, node: Node, value: Option<Value>, since: Moment) -> Self {
        Self { accused: Some(Accused { node, value, since }), ..self }
    }

    /// Accuses the receiver of an input, which owes a message for that input.
    pub(super) fn unhandled(self, input: &Message, value: Option<Value>) -> Self {
        let node = input.to.node().expect("only nodes owe messages");
        self.see([Lead::Handled(input.id), Lead::Threads(node)]).accuse(
            node,
            value,
            input.arrived(),
        )
    }

    /// Accuses a node whose timer has owed a message with a value since a moment.
    pub(super) fn overdue(self, node: Node, value: Value, since: Moment) -> Self {
        let leads = [Lead::Timer(node, since.at), Lead::Threads(node)];
        self.see(leads).accuse(node, Some(value), since).timed_out()
    }

    pub(super) fn timed_out(self) -> Self {
        Self { is_timeout: true, ..self }
    }

    pub(super) fn unanswered(self) -> Self {
        Self { lacks_reply: true, ..self }
    }

    /// Unless the rule names its leads, the last message of a node is the wrong one. If an earlier input of that
    /// node is among the messages, the message is wrong in the light of that input.
    pub(super) fn leads(&self, trace: &Trace) -> Vec<Lead> {
        let mut shown = trace.all(&self.messages).rev();
        match shown.find(|it| !it.is_injected).filter(|_| self.leads.is_empty()) {
            None => self.leads.clone(),
            Some(wrong) => {
                let input = shown.find(|it| it.to == wrong.from && it.delivered.is_some());
                [Lead::wrong(wrong)].into_iter().chain(input.map(Lead::handled)).collect()
            }
        }
    }
}

/// A request has waited for a lock whose holder was sleeping.
#[derive(Clone)]
pub(super) struct Holdup {
    pub(super) node: Node,
    /// The type of the request.
    pub(super) kind: String,
    pub(super) waited: Duration,
    /// The line that has slept, and the line that has waited for the lock. Under the supervisor, only
    /// the wait is known, and it may have another cause.
    pub(super) lines: Option<[SourceLine; 2]>,
}
