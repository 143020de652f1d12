//! Tracebacks and panics on the nodes' stderr.
//!
//! A traceback doesn't change the verdict, because a node may log an exception that it has handled.
//! But it comes first among the reasons, and it replaces all advice: advice is inferred from
//! messages, and would blame the protocol for the work that a dead thread has left undone.

use super::{Order, Run};
use crate::text;
use crate::verdict::{Quote, Reason};

impl Run {
    /// A node has written a line to stderr. Lines after the host has closed the node's stdin don't
    /// belong to the run.
    #[doc(hidden)]
    pub fn on_stderr(&mut self, node: usize, line: &str) {
        if self.epilogue.is_some() {
            return;
        }
        self.transcript.on_stderr(node, self.now, line);
        let before = self.stderr[node].count();
        self.stderr[node].push(line);
        if self.first_traceback.is_none() && self.stderr[node].count() > before {
            self.first_traceback = Some(node);
            let name = &self.config.nodes[node];
            self.orders.push(Order::Say(format!("{name} wrote a traceback to stderr.")));
        }
    }

    /// The names of the nodes that have written a traceback.
    #[doc(hidden)]
    pub fn nodes_with_tracebacks(&self) -> Vec<String> {
        let nodes = self.config.nodes.iter().zip(&self.stderr);
        nodes.filter(|(_, stderr)| stderr.count() > 0).map(|(name, _)| name.clone()).collect()
    }

    /// Whether advice is given. It isn't after a traceback.
    pub(super) fn gives_advice(&self) -> bool {
        self.first_traceback.is_none()
    }

    /// Puts the run's first traceback before all other reasons.
    pub(super) fn tell_traceback(&self, reasons: &mut Vec<Reason>) {
        let Some(node) = self.first_traceback else { return };
        let Some(traceback) = self.stderr[node].first() else { return };
        // The sentence about a node that has ended quotes its last lines.
        let quoted = reasons.first().and_then(|reason| reason.quote.as_ref());
        let is_quoted = |line: &String| {
            quoted.is_some_and(|quote| quote.lines.iter().any(|it| it.contains(line)))
        };
        if [traceback.lines.first(), traceback.lines.last()].into_iter().flatten().all(is_quoted) {
            return;
        }
        let names = self.nodes_with_tracebacks();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut firsts = self.stderr.iter().filter_map(|stderr| stderr.first());
        let which = if firsts.all(|own| own.error == traceback.error) { "" } else { "the first: " };
        let text = format!(
            "{} wrote a traceback to stderr ({which}{}). Fix that error first: a node keeps running after \
             one of its threads or tasks has died.",
            text::names(&names),
            traceback.error,
        );
        let introduction =
            (names.len() > 1).then(|| format!("The first came from {}:", self.config.nodes[node]));
        let quote = Some(Quote { introduction, lines: traceback.lines.clone() });
        reasons.insert(0, Reason { quote, ..text.into() });
    }
}
