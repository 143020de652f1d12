//! The copies' output on stderr, for the report of a broken rule.
//!
//! A thread can die without ending its process. The rule then sees only that something is missing.

use std::collections::BTreeMap;
use std::time::Instant;

use super::message::Node;

/// Lines of stderr that a violation shows at most.
pub(super) const LINES_SHOWN: usize = 10;

/// Lines of one copy's stderr.
#[derive(Debug)]
pub(super) struct Excerpt {
    pub(super) node: Node,
    pub(super) lines: Vec<String>,
}

/// The stderr of the cluster that was used last, which is the one that has broken the rule.
#[derive(Default)]
pub(super) struct Logs {
    used_at: Option<Instant>,
    lines: BTreeMap<Node, Vec<String>>,
}

impl Logs {
    /// Keeps a cluster's stderr, unless another cluster was used later.
    pub(super) fn keep(&mut self, used_at: Instant, lines: BTreeMap<Node, Vec<String>>) {
        if self.used_at <= Some(used_at) {
            *self = Self { used_at: Some(used_at), lines };
        }
    }

    /// The lines that best explain a violation: a traceback, or else the last ones. The nodes that
    /// its `text` names come first.
    pub(super) fn excerpt(&self, text: &str) -> Option<Excerpt> {
        let words: Vec<&str> = text.split(|it: char| !it.is_alphanumeric()).collect();
        let mention = |node: Node| words.iter().position(|&word| word == node.to_string());
        let logs = self.lines.iter().filter(|(_, lines)| !lines.is_empty());
        let (&node, lines) = logs.min_by_key(|&(&node, lines)| {
            (traceback_end(lines).is_none(), mention(node).unwrap_or(usize::MAX))
        })?;
        let end = traceback_end(lines).unwrap_or(lines.len());
        Some(Excerpt { node, lines: lines[end.saturating_sub(LINES_SHOWN)..end].to_vec() })
    }
}

/// Where the last traceback of Python ends. A node that logs each request soon buries it.
fn traceback_end(lines: &[String]) -> Option<usize> {
    let frames = lines.iter().rposition(|line| line.starts_with("Traceback ("))? + 1;
    let error = lines[frames..].iter().position(|line| !line.starts_with(' '))?;
    Some(frames + error + 1)
}
