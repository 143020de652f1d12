//! A failure as a value: what happened, which rule, the messages, the code, its values, and the next step.
//!
//! The samples and rules of `check`, and the runs of `test`, all end in a [`Diagnostic`]. `text` renders it for a terminal or a file, `gossiper grade`
//! takes its reason, and the static page gets it as JSON, which `site/src/protocol.d.ts` describes. Every text in
//! it is already cut to a length, and free of control characters.

pub(crate) mod body;
pub(crate) mod text;

use serde::Serialize;

use crate::text::cut;

/// A headline has at most this many characters.
const HEADLINE_CHARS_MAX: usize = 400;

/// The [fact](Line::fact) about a line whose message breaks the rule. The mistake itself may be in another line.
pub(crate) const WRONG_MESSAGE: &str = "the message was sent here";

/// A broken sample or rule, with its evidence.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Diagnostic {
    pub severity: Severity,
    /// The name of the sample or the rule.
    pub rule: String,
    /// The description of the failure, in one sentence.
    pub headline: String,
    /// The same as a clause for a table. It has the values themselves instead of their aliases.
    #[serde(skip)]
    pub reason: String,
    /// Further facts, such as a thread that is stuck.
    pub details: Vec<String>,
    /// The messages and the faults that matter, in the order of time.
    pub events: Vec<Event>,
    pub aliases: Vec<Alias>,
    /// For a case, rows that compare its lines verbatim.
    pub comparison: Vec<String>,
    /// The code that has decided, in the order of time.
    pub excerpts: Vec<Excerpt>,
    pub exception: Option<Exception>,
    /// The end of a node's log, if no code explains the failure, and the lines have no times.
    pub stderr: Option<Log>,
    pub topic: Topic,
    pub next: Next,
    /// Where the rule and the scenario come from.
    pub background: Vec<String>,
}

/// The effect on the verdict. Only an error fails a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Severity {
    #[default]
    Error,
    Warning,
    Note,
}

/// The subject of a failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Topic {
    #[default]
    Messages,
    /// A timer doesn't run.
    Timer,
    Crash,
    /// The node has printed a line that is no message.
    Output,
}

/// A step of the failure's story. Times are in milliseconds, and a sample has none.
#[derive(Clone, Debug, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Event {
    Message {
        at: Option<u64>,
        from: String,
        /// Several receivers if the sender has sent them the same message at once.
        to: String,
        #[serde(rename = "type")]
        kind: String,
        /// The fields that play a part, such as `message=v1 hops=0`.
        fields: String,
        /// Set unless the message has simply arrived.
        fate: Option<String>,
        #[serde(flatten)]
        place: Place,
        is_wrong: bool,
    },
    /// A sentence about the cluster or its network.
    Fault { at: Option<u64>, text: String },
    /// A line of a node's stderr.
    Log { at: Option<u64>, from: String, text: String },
    /// A printed line that is no message.
    Output {
        at: Option<u64>,
        from: String,
        text: String,
        #[serde(flatten)]
        place: Place,
    },
}

/// The line that has caused an output, if the program was observed.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Place {
    pub file: Option<String>,
    pub line: Option<u32>,
}

/// A short name for a long value, such as `v1`.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Alias {
    pub name: String,
    pub value: String,
}

/// Lines of one file that belong to one piece of a node's work.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Excerpt {
    pub file: String,
    /// The piece of work, such as "n1 handles the `read` at 12 ms".
    pub title: String,
    /// In the order of the file.
    pub lines: Vec<Line>,
    /// The values that these lines have read at that moment.
    pub values: Vec<Binding>,
}

#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Line {
    pub number: u32,
    /// The text, with its indentation.
    pub text: String,
    pub state: LineState,
    /// What the line has certainly done wrong: it has raised an error, or has printed the wrong output.
    pub fact: Option<String>,
    /// Whether code is left out before the line.
    pub follows_gap: bool,
    /// Whether the line continues the statement of the line before.
    pub continues: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum LineState {
    Ran,
    Skipped,
    /// The head of a function, or a line about which nothing is known.
    Neutral,
}

/// A variable or an attribute, and a short form of its value.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Binding {
    pub name: String,
    pub value: String,
}

/// A traceback or a panic.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Exception {
    pub node: Option<String>,
    /// Python's class, such as `KeyError`. It is empty for other languages.
    pub name: String,
    pub message: String,
    /// The module that Python couldn't find.
    pub module: Option<String>,
    /// The traceback as it was printed, unless excerpts show its frames.
    pub lines: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Log {
    pub node: Option<String>,
    pub lines: Vec<String>,
}

/// A step that the student can take next.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Next {
    pub hints: Vec<Hint>,
    /// The commands that show the saved run, and that judge the program again.
    pub watch: Option<String>,
    pub rerun: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Hint {
    pub text: String,
    /// The flag of `gossiper check` that the text names. The static page has no flags.
    pub flag: Option<&'static str>,
}

impl Diagnostic {
    pub(crate) fn new(rule: &str, reason: &str) -> Self {
        let mut diagnostic = Self { rule: rule.to_owned(), ..Self::default() };
        diagnostic.set_reason(reason);
        diagnostic
    }

    pub(crate) fn set_reason(&mut self, reason: &str) {
        self.reason = cut(reason, HEADLINE_CHARS_MAX);
        self.headline = sentence(&self.reason);
    }

    pub(crate) fn hint(&mut self, text: impl Into<String>, flag: Option<&'static str>) {
        self.next.hints.push(Hint { text: text.into(), flag });
    }

    /// Keeps the last lines of a node's stderr, if it has written any.
    pub(crate) fn quote_stderr(&mut self, node: Option<String>, lines: &[String]) {
        let lines: Vec<String> = lines.iter().map(|it| cut(it, 300)).collect();
        self.stderr = (!lines.is_empty()).then_some(Log { node, lines });
    }
}

/// A clause as a sentence. A name such as `n1` keeps its small letter.
pub(crate) fn sentence(clause: &str) -> String {
    let mut text = clause.to_owned();
    let word = clause.split([' ', ',']).next().unwrap_or_default();
    if !word.is_empty() && word.bytes().all(|it| it.is_ascii_lowercase()) {
        text[..1].make_ascii_uppercase();
    }
    if !text.ends_with(['.', '?', '!']) {
        text.push('.');
    }
    text
}
