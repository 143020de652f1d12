//! Which lines of a Python program have run at one node, as its bootstrap reports them.
//!
//! An [observed](super::Program::observed) node sends a [`Report`] at the end of each turn. Any other node in
//! virtual time reports only a [`Holdup`]. The host never opens a source file: each line comes as text.

mod choice;
mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher as _};

use gossiper_core::Instant;
use memchr::{memchr, memmem};
use serde::{Deserialize, Serialize};

use self::source::File;
pub(crate) use self::source::{Kind, Statement, file_of, number_of};

const MARK: &[u8] = b"\0gossiper:seen ";

/// The number that one node has given to a line of its program.
pub(crate) type Site = u64;
/// The number that one node has given to a [`Span`]. Later spans have larger numbers.
pub(crate) type SpanId = u64;

/// A line of a node's program.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct SourceLine {
    /// The name of the file, relative to the program's folder. It is only shown, and never opened.
    pub file: String,
    /// The first line has the number 1.
    pub number: u32,
    /// The text, without its indentation.
    pub text: String,
}

#[derive(Debug, Deserialize)]
struct Place {
    #[serde(flatten)]
    line: SourceLine,
    /// Equal for the lines of one function.
    function: u64,
}

/// The lines that have run for one cause: an input, or the end of a sleep.
#[derive(Debug, Deserialize)]
pub(crate) struct Span {
    pub(crate) id: SpanId,
    /// The time of the cause, in nanoseconds.
    pub(crate) at: u64,
    /// The text of the input. Only its [`Digest`] and its `kind` are kept.
    input: Option<String>,
    /// The type of the input.
    #[serde(skip)]
    pub(crate) kind: Option<String>,
    /// The sender of the input.
    #[serde(skip)]
    pub(crate) sender: Option<String>,
    pub(crate) is_timed: bool,
    /// The lines in the order of their first run, each with the error that it has raised.
    pub(crate) lines: Vec<(Site, Option<String>)>,
    /// The lines that have read the input, before the span began.
    reading: Vec<Site>,
    /// The functions that have got the input as an argument.
    handlers: Vec<u64>,
    /// The last line that has started a thread, a task, or a delayed call.
    pub(crate) started: Option<Site>,
    /// For each function, the line that has called it first.
    callers: Vec<(u64, Site)>,
    /// The values that each statement has read in its latest run, if the span is in the program's focus.
    pub(crate) values: Values,
}

/// For some statements, the names that they have read, each with a short form of its value.
pub(crate) type Values = Vec<(Site, Vec<(String, String)>)>;

/// The state of the program when it has made a line of output.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Origin {
    pub(crate) span: SpanId,
    /// The number of lines that the span had by then.
    after: usize,
    /// The calls that were in progress, the innermost first.
    pub(crate) candidates: Vec<Site>,
    /// The span's values by then.
    pub(crate) values: Values,
}

#[derive(Deserialize)]
struct Output {
    text: String,
    kind: String,
    #[serde(flatten)]
    origin: Origin,
}

/// A thread or an asyncio task.
#[derive(Debug, Deserialize)]
pub(crate) struct Thread {
    pub(crate) kind: ThreadKind,
    /// The line that has started it.
    pub(crate) start: Option<Site>,
    /// The line at which it waits, or has ended.
    pub(crate) at: Option<Site>,
    /// The seconds after which a wait for input or for a lock ends by itself.
    pub(crate) timeout: Option<f64>,
    #[serde(flatten)]
    pub(crate) state: State,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ThreadKind {
    Main,
    Thread,
    Task,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(crate) enum State {
    /// The thread waits for a lock, which the line `holder` has taken.
    Locked {
        holder: Option<Site>,
    },
    Raised {
        error: String,
    },
    Returned,
    Sleeps {
        seconds: f64,
    },
    Waits,
    Reads,
}

/// A thread has waited for a lock whose holder was sleeping.
#[derive(Clone, Copy, Debug, Deserialize)]
struct Holdup {
    sleeper: Site,
    waiter: Site,
}

/// The news of one turn. A span that grows is reported again, as a whole.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Report {
    sites: Vec<(Site, Place)>,
    files: Vec<(Site, File)>,
    spans: Vec<Span>,
    outputs: Vec<Output>,
    threads: Option<Vec<Thread>>,
    has_timer: bool,
    holdup: Option<Holdup>,
}

/// Stands for the text of an input or an output, by which the host and the bootstrap name it.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Digest(u64);

impl Digest {
    pub(crate) fn of(line: &[u8]) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(line.trim_ascii());
        Self(hasher.finish())
    }
}

/// All reports of one node. A site or a span that no report has defined is ignored.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    places: BTreeMap<Site, Place>,
    /// Each file, by the site of its line 0.
    files: BTreeMap<Site, File>,
    spans: BTreeMap<SpanId, Span>,
    inputs: BTreeMap<Digest, SpanId>,
    /// The origin of the latest output with each text.
    outputs: BTreeMap<Digest, Origin>,
    /// The types of the messages that each line was a candidate for.
    kinds: BTreeMap<Site, BTreeSet<String>>,
    /// The lines that have run for `init`, and those that have run for another input.
    for_init: BTreeSet<Site>,
    for_others: BTreeSet<Site>,
    /// The threads at the end of the last turn. A node that has ended has none.
    pub(crate) threads: Vec<Thread>,
    /// Whether the node has ever slept, or waited with a timeout.
    pub(crate) has_timer: bool,
    holdup: Option<(Instant, Holdup)>,
}

impl Observations {
    /// Takes the reports out of a turn's stderr, and returns the rest.
    pub(super) fn extract(&mut self, now: Instant, stderr: &[u8]) -> Vec<u8> {
        let (mut unread, mut rest) = (stderr, Vec::new());
        while let Some(start) = memmem::find(unread, MARK)
            && let Some(length) = memchr(b'\n', &unread[start..])
        {
            let json = &unread[start + MARK.len()..start + length];
            self.add(now, serde_json::from_slice(json).unwrap_or_default());
            rest.extend_from_slice(&unread[..start]);
            unread = &unread[start + length + 1..];
        }
        rest.extend_from_slice(unread);
        rest
    }

    fn add(&mut self, now: Instant, report: Report) {
        self.places.extend(report.sites);
        self.files.extend(report.files);
        for mut span in report.spans {
            if let Some(text) = span.input.take() {
                let message: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
                let kind = message["body"]["type"].as_str().unwrap_or_default();
                let lines = if kind == "init" { &mut self.for_init } else { &mut self.for_others };
                lines.extend(span.lines.iter().map(|it| it.0).chain(span.reading.drain(..)));
                span.kind = Some(kind.to_owned());
                span.sender = message["src"].as_str().map(str::to_owned);
                self.inputs.insert(Digest::of(text.as_bytes()), span.id);
            }
            self.spans.insert(span.id, span);
        }
        for Output { text, kind, origin } in report.outputs {
            for &site in &origin.candidates {
                self.kinds.entry(site).or_default().insert(kind.clone());
            }
            self.outputs.insert(Digest::of(text.as_bytes()), origin);
        }
        if let Some(threads) = report.threads {
            (self.threads, self.has_timer) = (threads, report.has_timer);
        }
        self.holdup = report.holdup.map(|it| (now, it)).or(self.holdup);
    }

    pub(crate) fn line(&self, site: Site) -> Option<&SourceLine> {
        self.places.get(&site).map(|it| &it.line)
    }

    pub(crate) fn span(&self, id: SpanId) -> Option<&Span> {
        self.spans.get(&id)
    }

    /// All spans, the oldest first.
    pub(crate) fn spans(&self) -> impl DoubleEndedIterator<Item = &Span> {
        self.spans.values()
    }

    /// The span of an input that the node has decoded.
    pub(crate) fn handling(&self, input: Digest) -> Option<SpanId> {
        self.inputs.get(&input).copied()
    }

    /// The origin of a line that the node has just printed.
    pub(crate) fn origin(&self, output: &[u8]) -> Option<&Origin> {
        self.outputs.get(&Digest::of(output))
    }

    /// The line that has slept with a lock, and the line that has waited for that lock until now.
    pub(crate) fn holdup(&self, now: Instant) -> Option<[SourceLine; 2]> {
        let (_, Holdup { sleeper, waiter }) = self.holdup.filter(|it| it.0 == now)?;
        Some([self.line(sleeper)?.clone(), self.line(waiter)?.clone()])
    }
}
