//! Shows what a node's program has done, as lines of a report. The testbed has observed all of it.

use crate::testbed::SourceLine;
use crate::testbed::observations::{Observations, Site, Span, State, Thread, ThreadKind};
use crate::text::cut;

/// A line of code is quoted up to this many characters.
const CODE_CHARS_MAX: usize = 120;
const NAME_CHARS_MAX: usize = 40;
/// Of a long span, the report shows this many first lines, and this many last lines.
const FIRST_LINES: usize = 3;
const LAST_LINES: usize = 6;
const THREADS_MAX: usize = 6;

/// A line with its place, as editors and terminals link it: `main.py:12  send(peer, body)`.
pub(super) fn quote(SourceLine { file, number, text }: &SourceLine) -> String {
    format!("{}:{number:<3} {}", cut(file, CODE_CHARS_MAX), cut(text, CODE_CHARS_MAX))
}

/// The observations of a node, and the name of that node in sentences.
pub(super) struct Listing<'a> {
    pub(super) node: String,
    pub(super) seen: &'a Observations,
}

impl Listing<'_> {
    /// The lines of a span, below a sentence about its cause. The line that has sent a wrong message
    /// gets a mark, and ends the listing.
    pub(super) fn span(&self, span: &Span, marked: Option<Site>) -> Vec<String> {
        let (node, at) = (&self.node, span.at / 1_000_000);
        let title = match &span.kind {
            Some(kind) => {
                format!(
                    "At {at} ms, {node} ran these lines for the `{}`:",
                    cut(kind, NAME_CHARS_MAX)
                )
            }
            None if span.is_timed => format!("At {at} ms, a timer of {node} ran these lines:"),
            None => format!("At {at} ms, {node} ran these lines:"),
        };
        [vec![title], self.lines(span, marked)].concat()
    }

    /// Like [`Self::span`], without the sentence.
    pub(super) fn lines(&self, span: &Span, marked: Option<Site>) -> Vec<String> {
        let mut own = self.seen.own_lines(span);
        let end = own.iter().position(|it| Some(it.0) == marked);
        own.truncate(end.map_or(own.len(), |it| it + 1));
        let show = |(site, error): &(Site, Option<String>)| {
            let mark = if Some(*site) == marked { '>' } else { ' ' };
            let error = error.as_ref().map(|it| format!("  (raised {})", cut(it, CODE_CHARS_MAX)));
            Some(format!("{mark} {}{}", quote(self.seen.line(*site)?), error.unwrap_or_default()))
        };
        let mut lines: Vec<String> = own.into_iter().filter_map(show).collect();
        if lines.len() > FIRST_LINES + 1 + LAST_LINES {
            let skipped = FIRST_LINES..lines.len() - LAST_LINES;
            lines.splice(skipped.clone(), [format!("  … {} more lines", skipped.len())]);
        }
        lines
    }

    /// Where each thread waits or has ended. Threads that can't go on come first.
    pub(super) fn threads(&self) -> Vec<String> {
        let mut threads: Vec<&Thread> = self.seen.threads.iter().collect();
        threads.sort_by_key(|thread| match thread.state {
            State::Locked { .. } => 0,
            State::Raised { .. } => 1,
            State::Returned => 2,
            State::Sleeps { .. } | State::Waits => 3,
            State::Reads => 4,
        });
        let mut described: Vec<Vec<String>> = threads.iter().map(|it| self.thread(it)).collect();
        described.dedup();
        if described.len() > THREADS_MAX {
            let rest = format!("… {} more", described.len() - THREADS_MAX);
            described.splice(THREADS_MAX.., [vec![rest]]);
        }
        let title = format!("The threads of {} at the end:", self.node);
        let lines = described.iter().flatten().map(|line| format!("  {line}"));
        (!described.is_empty()).then_some(title).into_iter().chain(lines).collect()
    }

    fn thread(&self, thread: &Thread) -> Vec<String> {
        let line = |site: Option<Site>| self.seen.line(site?);
        let phrase = |word: &str, site| {
            line(site).map(|it| format!(" {word} line {}", it.number)).unwrap_or_default()
        };
        let who = match thread.kind {
            ThreadKind::Main => "The main thread".to_owned(),
            ThreadKind::Thread => format!("The thread{}", phrase("from", thread.start)),
            ThreadKind::Task => format!("The task{}", phrase("from", thread.start)),
        };
        let (at, mut quoted) = (phrase("at", thread.at), vec![thread.at.or(thread.start)]);
        let sentence = match &thread.state {
            State::Locked { holder } => {
                quoted.push(*holder);
                let lock =
                    line(*holder).map(|it| format!("the lock that line {} holds", it.number));
                format!("{who} waits{at} for {}.", lock.as_deref().unwrap_or("a lock"))
            }
            State::Raised { error } => {
                format!("{who} has ended{at} with {}.", cut(error, CODE_CHARS_MAX))
            }
            State::Returned => format!("{who} has returned{at}."),
            State::Sleeps { seconds } => {
                format!("{who} sleeps for {} s{at}.", (seconds * 1e4).round() / 1e4)
            }
            State::Waits => format!("{who} waits{at}."),
            State::Reads => return vec![format!("{who} waits for input{at}.")],
        };
        quoted.dedup();
        let quotes = quoted.into_iter().filter_map(line).map(|it| format!("  {}", quote(it)));
        [sentence].into_iter().chain(quotes).collect()
    }
}
