//! Finds out whether a node doesn't know a request.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::dialogue::{Dialogue, Printed};
use super::report::Answer;
use super::request::Request;
use super::{strict, twin};
use crate::lines::{self, Parsed};
use crate::testbed::Error;

/// The client that asks.
const CLIENT: &str = "c9";
/// A request that no program knows.
const UNHEARD_OF: &str = "unheard_of";
/// Maelstrom's error code for requests that a node doesn't support.
const NOT_SUPPORTED: i64 = 10;

/// The requests that a node needn't know.
#[derive(Clone, Copy)]
pub(super) struct Optional<'a> {
    pub(super) requests: &'a BTreeSet<String>,
    /// The program's [`deafness`], once a case has needed it.
    pub(super) deafness: &'a OnceCell<Option<Duration>>,
}

/// Finds out whether a request that doesn't exist makes a node deaf: its process keeps running, but
/// answers nothing more, as when the thread that reads stdin has ended. The [`twin`] of such a node
/// never finishes, so this returns the time that the node gets for an answer instead.
pub(super) fn deafness(
    start: impl Fn() -> Result<Dialogue, Error>,
    init: &[u8],
    limit: Duration,
) -> Option<Duration> {
    let node = Parsed::of(init).ok()?.dest.into_owned();
    // A node may need its `topology` before it can answer a `read`.
    let tried = ["read", "topology"].into_iter().find_map(|known| {
        let (began, mut process) = (Instant::now(), start().ok()?);
        process.send(init.to_vec());
        let Printed::Line(_) = process.next_line(began + limit) else { return None };
        let patience = twin::patience(began.elapsed(), limit / 10).min(limit);
        let answers = |process: &mut Dialogue, id| {
            process.send(request(&node, known, id));
            let deadline = Instant::now() + patience;
            answer(id, deadline, || Some(process.next_line(deadline))).is_some()
        };
        answers(&mut process, 1).then(|| {
            process.send(request(&node, UNHEARD_OF, 2));
            (!answers(&mut process, 3) && process.ended().is_none()).then_some(patience)
        })
    });
    tried.flatten()
}

/// Asks a node further questions after it has failed at a request.
pub(super) struct Inquiry<'a, S> {
    pub(super) process: &'a mut Dialogue,
    /// All lines that the node has been sent.
    pub(super) sent: &'a mut Vec<Vec<u8>>,
    /// Starts another process of the node.
    pub(super) start: S,
    /// How long an answer may take.
    pub(super) limit: Duration,
    /// Whether a request that doesn't exist makes the node [deaf](deafness).
    pub(super) goes_deaf: bool,
    /// Whether the node has confirmed the failed request after all, during the questions.
    pub(super) is_late: bool,
}

impl<S: Fn() -> Result<Dialogue, Error>> Inquiry<'_, S> {
    /// Whether the node treated the request like one that doesn't exist: it ignored or refused it
    /// and goes on working, or it ends or goes deaf at any such request.
    pub(super) fn is_unknown(&mut self, answer: Option<&Answer>) -> bool {
        if self.goes_deaf {
            return answer.is_none() && self.process.ended().is_none()
                || answer.is_some_and(|it| it.kind == "error") && self.ask("read").is_none();
        }
        let is_unknown = match answer {
            None | Some(Answer { code: Some(NOT_SUPPORTED), .. }) => true,
            Some(answer) => self.ask(UNHEARD_OF).is_some_and(|other| match &*answer.kind {
                "error" => other == *answer,
                _ => other.kind == format!("{UNHEARD_OF}_ok"),
            }),
        };
        if !is_unknown {
            return false;
        }
        // A node may need its `topology` before it can answer a `read`.
        let mut reads = || self.ask("read").is_some_and(|answer| answer.kind == "read_ok");
        if reads() || self.ask("topology").is_some_and(|answer| answer.kind == "topology_ok") {
            return answer.is_some() || !self.is_late;
        }
        self.process.ended().is_some() && self.ends_at_unheard_of()
    }

    /// Whether a fresh process answers `init`, and then ends at a request that doesn't exist.
    fn ends_at_unheard_of(&self) -> bool {
        let (Ok(mut process), Some(init)) = ((self.start)(), self.sent.first()) else {
            return false;
        };
        process.send(init.clone());
        let (process, sent) = (&mut process, &mut vec![init.clone()]);
        let mut fresh = Inquiry {
            process,
            sent,
            start: &self.start,
            limit: self.limit,
            goes_deaf: false,
            is_late: false,
        };
        let deadline = Instant::now() + self.limit;
        matches!(fresh.process.next_line(deadline), Printed::Line(_))
            && fresh.ask(UNHEARD_OF).is_none()
            && fresh.process.ended().is_some()
    }

    /// Sends a request, and returns the answer.
    fn ask(&mut self, kind: &str) -> Option<Answer> {
        let node = Parsed::of(self.sent.first()?).ok()?.dest.into_owned();
        let id = self.sent.len() as u64;
        let line = request(&node, kind, id);
        self.sent.push(line.clone());
        self.process.send(line);
        let deadline = Instant::now() + self.limit;
        let is_question = |line: &&Vec<u8>| Parsed::of(line).is_ok_and(|it| it.src == CLIENT);
        let failed =
            self.sent.iter().rfind(|it| !is_question(it)).and_then(|it| Request::parse(it));
        answer(id, deadline, || {
            let printed =
                twin::await_reply(self.process, self.sent, &self.start, deadline, Duration::ZERO);
            if let (Ok(Printed::Line(line)), Some(failed)) = (&printed, &failed) {
                self.is_late |= failed.is_answered_by(line) && strict::answer(line).kind != "error";
            }
            printed.ok()
        })
    }
}

fn request(node: &str, kind: &str, id: u64) -> Vec<u8> {
    let fields =
        if kind == "topology" { format!(r#""topology":{{"{node}":[]}}"#) } else { String::new() };
    lines::request(CLIENT, node, kind, &fields, id).0.to_vec()
}

/// Finds the answer to a request among the node's next lines.
fn answer(id: u64, deadline: Instant, mut next: impl FnMut() -> Option<Printed>) -> Option<Answer> {
    while Instant::now() < deadline {
        let Printed::Line(line) = next()? else { return None };
        if Parsed::of(&line).is_ok_and(|it| it.dest == CLIENT && it.answers() == Ok(id)) {
            return Some(strict::answer(&line));
        }
    }
    None
}
