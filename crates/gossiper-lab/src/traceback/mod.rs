//! Finds tracebacks and panics in the lines that a node writes to stderr.
//!
//! A thread can die without ending its process. The node then goes on answering, and a checker sees
//! only that something is missing. The traceback is the real cause, so every command shows it first.
//!
//! The detector recognizes the fixed forms that runtimes print (see `forms`), and never a word such
//! as "error" or "panic" alone, which ordinary log lines contain too. A host passes each
//! line through the sieve in `rust` first, which removes the frames of Rust's libraries.

mod forms;
pub(crate) mod rust;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use self::forms::Opening;
use crate::text;

/// A traceback keeps at most this many lines: its beginning and its end. Python prints the innermost
/// call last, and other runtimes print it first.
const LINES_MAX: usize = 24;
/// Longer lines are cut.
const CHARS_MAX: usize = 300;
/// The error is looked for in this many lines before the first frame.
const RECENT_MAX: usize = 12;
/// The message of a panic keeps this many further lines.
const MESSAGE_LINES_MAX: usize = 4;
/// Other threads may log this many lines in the middle of a traceback of Python, or before a backtrace of Rust.
const FOREIGN_MAX: usize = 50;

/// A traceback or a panic. Control characters are escaped, so its texts are safe for a terminal.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Traceback {
    /// The line that names the error, such as `KeyError: 'n3'`.
    pub error: String,
    /// The lines as they were printed. The middle of a long traceback is replaced by "…".
    pub lines: Vec<String>,
}

impl Traceback {
    /// Whether the runtime says that the error has ended a thread or a task. A program may also log the
    /// traceback of an error that it has dealt with.
    pub(crate) fn is_uncaught(&self) -> bool {
        self.lines.first().is_some_and(|it| forms::ends_thread(it))
    }

    /// Whether the machine has refused a thread, memory, or a file, so that the program may be innocent.
    pub(crate) fn is_shortage(&self) -> bool {
        // Indented lines quote the program, and a `BlockingIOError` comes from its own non-blocking file.
        let errors = self.lines.iter().filter(|it| !it.starts_with([' ', '\t']));
        errors.chain([&self.error]).any(|line| {
            !line.starts_with("BlockingIOError")
                && forms::SHORTAGES.iter().any(|it| line.contains(it))
        })
    }

    fn add(&mut self, line: &str) {
        if self.lines.len() == LINES_MAX {
            self.lines.remove(LINES_MAX / 2);
            self.lines[LINES_MAX / 2] = "  …".to_owned();
        }
        self.lines.push(text::cut(line, CHARS_MAX));
    }

    fn name(&mut self, error: &str) {
        self.error = text::cut(error.trim(), CHARS_MAX);
    }
}

/// The first traceback in the lines of one node's stderr.
pub fn find(lines: impl IntoIterator<Item = impl AsRef<str>>) -> Option<Traceback> {
    let (mut sieve, mut detector) = (rust::Sieve::default(), Detector::default());
    lines.into_iter().for_each(|line| sieve.push(line.as_ref(), |line| detector.push(line)));
    detector.first
}

/// The kind of line that the parser expects next.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum State {
    /// An ordinary log line, or the beginning of a traceback.
    #[default]
    Outside,
    /// Python's frames, and then the exception. Counts the lines that other threads have logged.
    BeforeException { foreign: usize },
    /// After Python's exception, which may be chained to another exception.
    AfterException,
    /// The header of a chained exception.
    Chained,
    /// The message, which some runtimes print on the line after the header.
    BeforeMessage { is_rust: bool },
    /// Further lines of a panic's message, and then its backtrace.
    InPanic { foreign: usize },
    /// The first frame of a Rust program. Finding it takes so long that other threads may log meanwhile.
    BeforeBacktrace { foreign: usize },
    /// Further frames.
    Frames,
}

/// Watches one node's stderr, line by line, in bounded memory.
///
/// No runtime marks the end of a traceback. So a traceback is available from its first line on, and
/// grows with the following lines.
#[derive(Clone, Debug, Default)]
pub struct Detector {
    state: State,
    /// The last lines outside any traceback.
    recent: VecDeque<String>,
    /// The lines after the first line of a panic's message. They are a part of it only if a backtrace follows.
    message: Vec<String>,
    first: Option<Traceback>,
    /// The latest traceback, if there is more than one.
    later: Option<Traceback>,
    /// The earliest uncaught one between those two.
    uncaught: Option<Traceback>,
    count: usize,
}

impl Detector {
    /// The first traceback, which is usually the cause of the later ones.
    pub fn first(&self) -> Option<&Traceback> {
        self.first.as_ref()
    }

    /// The latest traceback.
    pub fn last(&self) -> Option<&Traceback> {
        self.later.as_ref().or(self.first.as_ref())
    }

    /// The first traceback that has ended a thread or a task, or else the first one.
    pub(crate) fn worst(&self) -> Option<&Traceback> {
        self.first
            .iter()
            .chain(&self.uncaught)
            .chain(&self.later)
            .min_by_key(|it| !it.is_uncaught())
    }

    /// The number of tracebacks so far.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Takes the next line, without its line break.
    pub fn push(&mut self, line: &str) {
        let line = forms::without_colors(line);
        if self.extend(&line) {
            return;
        }
        self.state = State::Outside;
        match forms::opening(&line, self.recent.make_contiguous()) {
            Some(opening) => self.open(&line, opening),
            None => {
                if self.recent.len() == RECENT_MAX {
                    self.recent.pop_front();
                }
                self.recent.push_back(line.into_owned());
            }
        }
    }

    fn open(&mut self, line: &str, Opening { lines_before, error_before, state }: Opening) {
        let recent = Vec::from(std::mem::take(&mut self.recent));
        let mut traceback = Traceback { error: String::new(), lines: Vec::new() };
        let before = &recent[recent.len() - lines_before..];
        before.iter().filter(|line| !line.trim().is_empty()).for_each(|line| traceback.add(line));
        traceback.add(line);
        traceback.name(error_before.map_or(line, |back| &recent[recent.len() - back]));
        self.uncaught = self.uncaught.take().or(self.later.take_if(|it| it.is_uncaught()));
        *(if self.count == 0 { &mut self.first } else { &mut self.later }) = Some(traceback);
        self.message.clear();
        self.count += 1;
        self.state = state;
    }

    /// Adds a line to the latest traceback. Returns `false` if that traceback has ended.
    fn extend(&mut self, line: &str) -> bool {
        let Some(traceback) = self.later.as_mut().or(self.first.as_mut()) else { return false };
        let is_indented = line.starts_with([' ', '\t']);
        match self.state {
            State::Outside => return false,
            _ if line.trim().is_empty() => return true,
            State::BeforeException { .. } if is_indented => {
                // An exception group indents all of its lines, and ends with a rule.
                let member = line.trim_start().strip_prefix("| ");
                member.filter(|it| forms::is_exception(it)).inspect(|it| traceback.name(it));
                if line.trim_start().starts_with("+-----") {
                    self.state = State::Frames;
                }
            }
            State::BeforeException { .. } if forms::is_exception(line) => {
                traceback.name(line);
                self.state = State::AfterException;
            }
            State::BeforeException { foreign } => {
                self.state = State::BeforeException { foreign: foreign + 1 };
                return foreign < FOREIGN_MAX;
            }
            State::AfterException if forms::chains_exceptions(line) => self.state = State::Chained,
            State::Chained if forms::is_python_header(line) => {
                self.state = State::BeforeException { foreign: 0 };
            }
            State::AfterException | State::Chained => return false,
            State::BeforeMessage { is_rust } if !rust::follows_message(line) => {
                let error = format!("{} {}", traceback.error, line.trim());
                traceback.name(&error);
                self.state = if is_rust { State::InPanic { foreign: 0 } } else { State::Frames };
            }
            State::BeforeMessage { .. } | State::InPanic { .. } if rust::follows_message(line) => {
                self.message.drain(..).for_each(|line| traceback.add(&line));
                if !rust::begins_backtrace(line) {
                    return false;
                }
                self.state = State::BeforeBacktrace { foreign: 0 };
            }
            State::BeforeBacktrace { .. } if rust::is_place(line) => {
                rust::with_own_place(&traceback.error, line).inspect(|error| traceback.name(error));
                self.state = State::Frames;
            }
            State::BeforeBacktrace { .. }
                if rust::is_function(line) || rust::begins_backtrace(line) => {}
            State::BeforeMessage { .. } => return false,
            State::InPanic { foreign } | State::BeforeBacktrace { foreign }
                if foreign == FOREIGN_MAX || forms::opening(line, &[]).is_some() =>
            {
                return false;
            }
            State::InPanic { foreign } => {
                self.message.extend((foreign < MESSAGE_LINES_MAX).then(|| line.to_owned()));
                self.state = State::InPanic { foreign: foreign + 1 };
                return true;
            }
            State::BeforeBacktrace { foreign } => {
                self.state = State::BeforeBacktrace { foreign: foreign + 1 };
                return true;
            }
            State::Frames if is_indented || forms::is_unindented_frame(line) => {}
            State::Frames => return false,
        }
        traceback.add(line);
        true
    }
}
