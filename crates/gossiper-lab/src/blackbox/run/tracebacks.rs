//! Tracebacks and panics on the nodes' stderr.
//!
//! A traceback doesn't change the verdict, because a node may log an exception that it has handled.
//! It adds to the evidence. Only a traceback that explains the failure comes first, and replaces the advice: advice is
//! inferred from messages, and would blame the protocol for the work that a dead thread has left undone.

use super::cause::Evidence;
use super::{Cut, Order, Run};
use crate::text;
use crate::traceback::Traceback;
use crate::verdict::{Quote, Reason};

impl Run {
    /// A node has written a line to stderr. Lines after the host has closed the node's stdin don't
    /// belong to the run.
    pub fn on_stderr(&mut self, node: usize, line: &str) {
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
    pub fn nodes_with_tracebacks(&self) -> Vec<String> {
        let nodes = self.config.nodes.iter().zip(&self.stderr);
        nodes.filter(|(_, stderr)| stderr.count() > 0).map(|(name, _)| name.clone()).collect()
    }

    /// A traceback that has ended a thread or a task, or else the run's first traceback, with its node.
    pub(super) fn traceback(&self) -> Option<(usize, &Traceback)> {
        let nodes = self.first_traceback.into_iter().chain(0..self.stderr.len());
        let tracebacks = nodes.filter_map(|node| Some((node, self.stderr[node].worst()?)));
        tracebacks.min_by_key(|(_, traceback)| !traceback.is_uncaught())
    }

    /// Whether a node has lost a thread or a task. A main thread's traceback looks like a logged one, so it counts only if a
    /// node has ended or hasn't finished its set-up.
    pub(super) fn has_dead_thread(&self) -> bool {
        let has_crashed = self.phases.main.is_none() || matches!(self.cut, Some(Cut::Crashed(_)));
        self.traceback().is_some_and(|(_, traceback)| traceback.is_uncaught() || has_crashed)
    }

    /// A dead thread explains a hang or a missing value, but not a flood, or a value whose messages a fault may have swallowed.
    pub(super) fn is_explained_by_traceback(&self, evidence: &Evidence<'_>) -> bool {
        let has_other_cause = match evidence.hanging {
            _ if self.cut.is_some() => matches!(self.cut, Some(Cut::Stopped(_))),
            [] => self.messages_dropped() > 0 || self.is_flooded(evidence.spreads),
            _ => self.is_storm(evidence),
        };
        // After its main thread has died, Python waits for the other threads, so the node seems to hang.
        let has_lost_main = self.traceback().is_some_and(|(node, traceback)| {
            evidence.hanging.iter().any(|it| it.node == node)
                && traceback.lines.iter().any(|line| line.ends_with(", in <module>"))
        });
        (self.has_dead_thread() || has_lost_main) && !has_other_cause
    }

    /// Puts the traceback before all other reasons if it explains the failure, and otherwise behind the first reason.
    pub(super) fn tell_traceback(&self, reasons: &mut Vec<Reason>, is_cause: bool) {
        let Some((node, traceback)) = self.traceback() else { return };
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
        let which =
            if firsts.all(|own| own.error == traceback.error) { "" } else { "for example, " };
        let advice = match (is_cause, self.has_dead_thread()) {
            (true, _) => "Fix that error first: a node keeps running after a thread has died",
            (false, true) => "That error has ended a thread or a task",
            (false, false) => "Fix that error, unless your node has handled it",
        };
        let (nodes, error) = (text::names(&names), &traceback.error);
        let text = format!("{nodes} wrote a traceback to stderr ({which}{error}). {advice}.");
        let introduction =
            (names.len() > 1).then(|| format!("This one came from {}:", self.config.nodes[node]));
        let quote = Some(Quote { introduction, lines: traceback.lines.clone() });
        reasons.insert(usize::from(!is_cause).min(reasons.len()), Reason { quote, ..text.into() });
    }
}
