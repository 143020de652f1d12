//! The lines in which `import`, `upload`, `rollback`, and `restore` say what they change.

use std::collections::HashMap;
use std::io::IsTerminal;

use gossiper_net::{ExportEntry, ImportPlan, ImportStep};

use super::diff;
use super::format::Format;
use super::history::preview;

/// How much of the values a summary shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    Sizes,
    /// The beginning of each value.
    Previews,
    /// The previews, and the lines that change.
    Diffs,
}

impl Detail {
    /// The default detail. Any value can be a password, and a stream that isn't a terminal can be a job's log.
    pub(super) fn at_most_for(self, stream: &impl IsTerminal) -> Self {
        if stream.is_terminal() { self } else { Self::Sizes }
    }

    /// A preview never begins with a parenthesis, so a size can't be taken for a value.
    pub(super) fn value(self, value: &[u8]) -> String {
        match (self, value.len()) {
            (Self::Sizes, 1) => "(1 byte)".into(),
            (Self::Sizes, length) => format!("({length} bytes)"),
            _ => preview(value),
        }
    }

    pub(super) fn step(self, step: &ImportStep, before: &HashMap<&str, &ExportEntry>) -> String {
        let name = |key| Format::Terminal.name(key);
        let value = |entry: &ExportEntry| match entry.lifetime {
            Some(ttl) => {
                format!("{} (TTL {})", self.value(&entry.value), humantime::format_duration(ttl))
            }
            None => self.value(&entry.value),
        };
        let old = |key: &str| before.get(key).map_or("(damaged)".into(), |entry| value(entry));
        let heading = match step {
            ImportStep::Add(entry) => format!("+ {}: {}", name(&entry.key), value(entry)),
            ImportStep::Change(entry) => {
                format!("~ {}: {} -> {}", name(&entry.key), old(&entry.key), value(entry))
            }
            ImportStep::Remove(key) => format!("- {}: {}", name(key), old(key)),
        };
        if self != Self::Diffs {
            return heading;
        }
        let (key, new) = match step {
            ImportStep::Add(entry) | ImportStep::Change(entry) => (&entry.key, &*entry.value),
            ImportStep::Remove(key) => (key, &[][..]),
        };
        heading + &diff::indented(before.get(&**key).map_or(&[], |entry| &entry.value), new)
    }
}

pub(super) fn totals(plan: &ImportPlan, is_dry_run: bool) -> String {
    let (mut added, mut changed, mut removed) = (0, 0, 0);
    for step in &plan.steps {
        match step {
            ImportStep::Add(_) => added += 1,
            ImportStep::Change(_) => changed += 1,
            ImportStep::Remove(_) => removed += 1,
        }
    }
    let unchanged = plan.unchanged;
    if is_dry_run {
        format!(
            "dry run: {added} to add, {changed} to change, {removed} to remove, {unchanged} unchanged"
        )
    } else {
        format!("{added} added, {changed} changed, {removed} removed, {unchanged} unchanged")
    }
}
