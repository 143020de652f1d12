//! Keeps the last lines of a node's stderr, and a summary of all its lines, for a check.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::language::Language;
use crate::testbed::Host;
use crate::traceback::{Detector, Traceback, rust};

/// The limit on the number of kept lines, and on the number of distinct wordings.
const LINES_MAX: usize = 1000;
/// The bytes that are kept of one line.
const LINE_BYTES_MAX: usize = 4096;
/// The error of Rust's `main` is looked for in this many last lines.
const ERROR_LINES_MAX: usize = 40;

/// The last lines of one process, and a summary of all its lines. `T` is the time of a line, where it is known.
#[derive(Debug, Default)]
pub(super) struct Stderr<T = ()> {
    lines: VecDeque<(T, String)>,
    /// The number of all lines, with those that are no longer kept.
    count: u64,
    /// For each [`wording`], the lines from its first use to its last.
    wordings: BTreeMap<String, Range<u64>>,
    /// The backtrace of Rust that follows the last of the `lines`.
    backtrace: Vec<String>,
    tracebacks: Detector,
    error_of_main: Option<Traceback>,
}

impl Stderr {
    pub(super) fn push(&mut self, line: String) {
        self.push_at((), line);
    }
}

impl<T> Stderr<T> {
    pub(super) fn push_at(&mut self, at: T, mut line: String) {
        let end = line.floor_char_boundary(LINE_BYTES_MAX);
        line.truncate(line[..end].trim_end().len());
        self.tracebacks.push(&line);
        // The host has asked for Rust's backtraces, so they are no part of the node's log.
        if rust::begins_backtrace(&line) || !self.backtrace.is_empty() && rust::is_frame(&line) {
            if self.backtrace.len() < ERROR_LINES_MAX {
                self.backtrace.push(line);
            }
            return;
        }
        self.backtrace.clear();
        // Once there are too many wordings, all further lines share one.
        let wording = if self.wordings.len() >= LINES_MAX { "\n".into() } else { wording(&line) };
        self.wordings.entry(wording).or_insert(self.count..self.count).end = self.count + 1;
        self.count += 1;
        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back((at, line));
    }

    /// Looks for the error of Rust's `main`, if the process at this place has ended as it does after such an error.
    pub(super) fn on_ended(&mut self, host: &Host, place: usize) {
        if host.exit_status(place).is_some_and(|it| it.code() == Some(1)) {
            let is_rust = Language::of(host.program().command()) == Language::Rust;
            let error =
                rust::error_of_main(&[self.tail(ERROR_LINES_MAX), self.backtrace.clone()].concat());
            self.error_of_main = error.filter(|it| is_rust || it.has_backtrace());
        }
    }

    /// How many lines the process has written.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Whether one of the last lines contains `text`.
    pub(super) fn has(&self, text: &str) -> bool {
        self.lines.iter().any(|(_, line)| line.contains(text))
    }

    /// For each [`wording`], the lines from its first use to its last.
    pub(super) fn wordings(&self) -> Vec<Range<u64>> {
        self.wordings.values().cloned().collect()
    }

    /// The first exception that has ended a thread or a task, or else the error of `main`, or else the first traceback.
    pub(super) fn traceback(&self) -> Option<Traceback> {
        let worst = self.tracebacks.worst();
        worst.filter(|it| it.is_uncaught()).or(self.error_of_main.as_ref()).or(worst).cloned()
    }

    /// The lines that are kept, each with its time.
    pub(super) fn lines(&self) -> impl Iterator<Item = &(T, String)> {
        self.lines.iter()
    }

    /// The last `count` lines.
    pub(super) fn tail(&self, count: usize) -> Vec<String> {
        self.lines
            .iter()
            .skip(self.lines.len().saturating_sub(count))
            .map(|it| it.1.clone())
            .collect()
    }
}

/// A line of a log without its numbers, except 0: "n2 took 15 ms" becomes "n# took # ms".
pub(super) fn wording(line: &str) -> String {
    let runs = line.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());
    let runs = runs.flat_map(|run| if run[0].is_ascii_digit() && run != b"0" { b"#" } else { run });
    String::from_utf8_lossy(&runs.copied().collect::<Vec<u8>>()).into_owned()
}
