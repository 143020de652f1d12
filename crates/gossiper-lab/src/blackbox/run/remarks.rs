//! Sentences that explain a verdict and don't change it.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::gaps::Gaps;
use super::{CLIENT_TIMEOUT, Run};
use crate::lines::misconduct::more_like_it;
use crate::text;
use crate::verdict::{Reason, Topic, What};

/// Nodes that are named in a sentence, beyond which they are only counted.
const NODES_NAMED: usize = 10;
/// Different errors that get a sentence.
const ERRORS_LISTED: usize = 5;
/// An error's text is quoted up to this many characters.
const ERROR_CHARS_MAX: usize = 200;

/// Explain why a run that Maelstrom's checks accept is invalid.
pub(super) const STRICTER_ON_VALUES: &str = "The run is invalid because every value must reach every \
     node. Maelstrom would accept this run, because it only misses values that the very last read lacks.";
pub(super) const STRICTER_ON_SILENCE: &str = "The run is invalid because a node without a fault must \
     answer. Maelstrom would accept this run, because it lets operations fail.";

/// Explains why a run in which nodes lack values is valid.
pub(super) const NOT_OVERDUE: &str = "That doesn't make the run invalid, because these values may \
     still have been on their way. A longer --quiet gives them time to arrive.";

/// Follows the reason that values circle.
pub(super) const CIRCLING: &str =
    "Maelstrom may accept such nodes, because it only checks that values arrive.";

/// Explains why probes stopped. On a slow machine, the nodes' messages may have had other reasons.
pub(super) const DRIVEN: &str = "The nodes seem to contact each other when they are asked to `read`. To keep its own questions \
     out of the figures, gossiper stopped asking them, so propagation is less exact.";

/// Says the same in a comparison, whose clients read only at the end.
pub(super) const READS_CAUSE_MESSAGES: &str = "In one run at least, the nodes seemed to contact each \
     other on every `read`, as can also happen on a busy machine. So gossiper stopped asking them \
     for their values, and the times of such a run are too high.";

/// An error that nodes answered with: the first of its kind, and how many there were.
#[derive(Clone, Debug)]
pub(super) struct ErrorReply {
    /// The nodes that answered with this very text, and all nodes that answered with this code.
    quoted: BTreeSet<usize>,
    nodes: BTreeSet<usize>,
    asked: &'static str,
    code: Option<i64>,
    text: String,
    times: u64,
}

/// The errors that nodes answered with.
#[derive(Clone, Debug, Default)]
pub(super) struct ErrorReplies(pub(super) Vec<ErrorReply>);

impl ErrorReplies {
    /// Notes that a node answered an operation with an error. Keeps the first for each request
    /// and code.
    pub(super) fn note(&mut self, node: usize, asked: &'static str, body: &str) {
        #[derive(Deserialize)]
        struct Body {
            code: Option<i64>,
            text: Option<String>,
        }
        let (code, text) = match serde_json::from_str::<Body>(body) {
            Ok(body) => (body.code, body.text.unwrap_or_default()),
            Err(_) => (None, body.to_owned()),
        };
        let text = text::cut(&text, ERROR_CHARS_MAX);
        let mut known = self.0.iter_mut();
        if let Some(known) = known.find(|error| error.asked == asked && error.code == code) {
            known.quoted.extend((known.text == text).then_some(node));
            known.nodes.insert(node);
            known.times += 1;
        } else if self.0.len() < ERRORS_LISTED {
            let nodes = BTreeSet::from([node]);
            self.0.push(ErrorReply { quoted: nodes.clone(), nodes, asked, code, text, times: 1 });
        }
    }
}

impl Run {
    /// Says which nodes answered with errors or not at all.
    pub(super) fn failures(&self) -> Vec<String> {
        let errors = self.errors.0.iter().map(|error| self.error_text(error));
        errors.chain(self.unanswered_text()).collect()
    }

    fn error_text(&self, error: &ErrorReply) -> String {
        let ErrorReply { quoted, nodes, asked, code, text, times } = error;
        let names = |nodes: &BTreeSet<usize>| {
            text::names(&nodes.iter().map(|&node| &*self.config.nodes[node]).collect::<Vec<_>>())
        };
        let code = code.map_or("without a code".to_owned(), |code| code.to_string());
        let text = if text.is_empty() { String::new() } else { format!(" \"{text}\"") };
        let more = more_like_it(*times, &names(&(nodes - quoted)));
        format!("{} answered `{asked}` with error {code}{text}{more}.", names(quoted))
    }

    fn unanswered_text(&self) -> Option<String> {
        let nodes = self.unanswered.iter().zip(0..).filter(|&(&count, _)| count > 0);
        let silent: Vec<&str> = nodes.map(|(_, node)| &*self.config.nodes[node]).collect();
        let operations: u32 = self.unanswered.iter().sum();
        (operations > 0).then(|| {
            format!(
                "{} did not answer {}{} within {} s.",
                text::names(&silent),
                if silent.len() > 1 { "a total of " } else { "" },
                text::counted(operations as usize, "operation"),
                CLIENT_TIMEOUT.as_secs()
            )
        })
    }

    /// Names the flag for nodes that have sent a message to n0, if the names begin with n1.
    pub(super) fn missing_n0_text(&self) -> Option<String> {
        let is_to_n0 = |what: &What| matches!(what, What::ToNobody { dest } if dest == "n0");
        let last = self.config.nodes.len() - 1;
        self.misconducts.list().iter().any(|mistake| is_to_n0(mistake.what())).then(|| {
            format!("The names of these nodes begin with {}. To begin with n0, give --nodes n0..n{last}.", self.config.nodes[0])
        })
    }

    /// Says which live nodes lack how many values. Set-full doesn't tell, because only the last of
    /// the final reads decides.
    pub(super) fn lacking_nodes(&self, gaps: &Gaps, values: usize) -> Option<Reason> {
        let named = gaps.nodes.iter().take(NODES_NAMED);
        let mut named: Vec<String> = named
            .map(|&(node, count)| format!("{} lacks {count}", self.config.nodes[node]))
            .collect();
        // Values are numbers, too, so "n1 lacks 21" alone would seem to name one.
        if let Some(first) = named.first_mut() {
            first.push_str(" of them");
        }
        let more = match gaps.nodes.len().saturating_sub(NODES_NAMED) {
            0 => String::new(),
            more => format!(" and {more} more nodes lack some"),
        };
        let count = format!("{} of {values} values didn't end up on every node", gaps.values);
        let text = format!("{count}: {}{more}.", named.join(", "));
        (gaps.values > 0).then(|| Reason::about(Topic::LackingNodes { total: count + "." }, text))
    }
}
