//! The material for a [`Diagnostic`], and the choice of what a small screen leaves out.

use super::traffic::Time;
use crate::diagnostic::body::Fields;
use crate::diagnostic::text::{COLUMNS, INDENT};
use crate::diagnostic::{Diagnostic, Event};

/// The columns that a message's time and its two names leave for its type, fields, and remark.
const MESSAGE_COLUMNS: usize = 71;
/// The fields and the remark take no more than this, because wider rows are hard to follow.
const FIELDS_COLUMNS_MAX: usize = 58;
/// Stands for the lines that a shortened log leaves out.
const ELLIPSIS: &str = "…";

/// How much a reader needs a row.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Need {
    Context,
    Helpful,
    Decisive,
}

/// A message, a fault, or a note, at its time.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) at: Time,
    pub(super) need: Need,
    pub(super) event: Event,
    /// The fields of a message. They enter the event when the width of the table is known.
    pub(super) fields: Fields,
}

/// Lines of one node's stderr.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub(super) node: Option<String>,
    pub(super) lines: Vec<String>,
}

/// The evidence for one failure.
#[derive(Clone, Debug, Default)]
pub(super) struct Story {
    /// In any order.
    pub(super) rows: Vec<Row>,
    pub(super) table: Vec<String>,
    pub(super) log: Log,
    /// Measurements, the most telling one first.
    pub(super) facts: Vec<String>,
    /// The run's other reasons.
    pub(super) remarks: Vec<String>,
    pub(super) advice: Vec<&'static str>,
    pub(super) headline: String,
    /// The value and the node that lacks it, if the story is about a loss.
    pub(super) loss: Option<(u32, usize)>,
}

impl Story {
    /// The story as `check` renders it. `shape` may break a sentence into lines.
    pub(super) fn render(&self, shape: fn(&str) -> String, has_color: bool) -> String {
        let mut rows = self.rows.clone();
        rows.sort_by_key(|row| row.at);
        let mut diagnostic = Diagnostic {
            headline: shape(&self.headline),
            details: self.remarks.iter().chain(&self.facts).map(|text| shape(text)).collect(),
            events: narrowed(rows),
            comparison: self.table.clone(),
            ..Diagnostic::default()
        };
        if !self.rows.is_empty() && !self.table.is_empty() {
            diagnostic.comparison.insert(0, String::new());
        }
        diagnostic.quote_stderr(self.log.node.clone(), &self.log.lines);
        self.advice.iter().for_each(|text| diagnostic.hint(shape(text), None));
        diagnostic
            .rows(false)
            .iter()
            .map(|row| row.render(has_color))
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// The story in at most this many rows of a terminal, with colors. The headline always stays.
    pub(super) fn fitted(mut self, rows: usize) -> String {
        let height = |line: &str| (INDENT + line.chars().count()).div_ceil(COLUMNS);
        while self.render(wrapped, false).lines().map(height).sum::<usize>() > rows
            && self.shorten()
        {}
        let indented = |line: &str| format!("{:INDENT$}{line}", "").trim_end().to_owned();
        self.render(wrapped, true).lines().map(indented).collect::<Vec<_>>().join("\n")
    }

    /// Leaves out the part that a reader needs least. Returns `false` if only the headline is left.
    ///
    /// The order is a judgment: a reader first does without repetitions and context, and last without the decisive rows,
    /// the facts, and the two ends of a traceback. Each number is how many parts of that kind stay for now.
    fn shorten(&mut self) -> bool {
        pop_beyond(&mut self.remarks, 1)
            || self.drop_row(Need::Context)
            || self.log.shorten(8)
            || pop_beyond(&mut self.remarks, 0)
            || pop_beyond(&mut self.advice, 2)
            || self.drop_row(Need::Helpful)
            || pop_beyond(&mut self.facts, 3)
            || self.log.shorten(3)
            || pop_beyond(&mut self.advice, 0)
            || self.drop_row(Need::Decisive)
            || pop_beyond(&mut self.facts, 0)
            || self.log.shorten(0)
            || !std::mem::take(&mut self.table).is_empty()
    }

    /// Leaves out the last row that was added with this need.
    fn drop_row(&mut self, need: Need) -> bool {
        let place = self.rows.iter().rposition(|row| row.need == need);
        place.map(|place| self.rows.remove(place)).is_some()
    }
}

impl Log {
    /// Leaves out a line in the middle, unless at most `kept` are left. Python names an error at the end of a traceback,
    /// and other runtimes at its beginning.
    fn shorten(&mut self, kept: usize) -> bool {
        let lines = &mut self.lines;
        let is_long = lines.len() > kept;
        // Rust's backtrace ends with the outermost callers, which have two lines each.
        let frames = lines.iter().rev().take_while(|line| crate::traceback::rust::is_frame(line));
        if is_long && frames.count() >= 4 {
            lines.truncate(lines.len() - 2);
        } else if is_long {
            lines.retain(|line| line != ELLIPSIS);
            let middle = lines.len().saturating_sub(1) / 2;
            match lines.len() {
                // The ellipsis replaces two lines, and needs a line on each side.
                0..4 => lines.clear(),
                _ => drop(lines.splice(middle..middle + 2, [ELLIPSIS.to_owned()])),
            }
        }
        is_long
    }
}

/// The events of the rows. The fields of all messages get shorter if a long type widens the table.
fn narrowed(rows: Vec<Row>) -> Vec<Event> {
    let type_width = |row: &Row| match &row.event {
        Event::Message { kind, .. } => kind.chars().count(),
        _ => 0,
    };
    let columns = MESSAGE_COLUMNS.saturating_sub(rows.iter().map(type_width).max().unwrap_or(0));
    let columns = columns.min(FIELDS_COLUMNS_MAX);
    let narrow = |Row { mut event, fields: all, .. }| {
        if let Event::Message { fields, fate, .. } = &mut event {
            *fields = all.fit(columns.saturating_sub(fate.as_ref().map_or(0, String::len)));
        }
        event
    };
    rows.into_iter().map(narrow).collect()
}

fn pop_beyond<T>(items: &mut Vec<T>, kept: usize) -> bool {
    items.len() > kept && items.pop().is_some()
}

/// Breaks a text between words, so that its lines fit the screen.
fn wrapped(text: &str) -> String {
    gossiper_text::layout::wrap(text, COLUMNS - INDENT, "").join("\n")
}

/// A duration such as "136 ms" or "8.6 s".
pub(super) fn span(ms: u64) -> String {
    if ms < 1000 { format!("{ms} ms") } else { format!("{:.1} s", ms as f64 / 1000.0) }
}
