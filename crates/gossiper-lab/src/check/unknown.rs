//! Finds out whether a node doesn't know a request.

use std::time::{Duration, Instant};

use super::dialogue::{Dialogue, Printed};
use super::report::Answer;
use super::{strict, twin};
use crate::lines::{self, Parsed};
use crate::process::HostError;

/// The client that asks.
const CLIENT: &str = "c9";
/// A request that no program knows.
const UNHEARD_OF: &str = "unheard_of";
/// Maelstrom's error code for requests that a node doesn't support.
const NOT_SUPPORTED: i64 = 10;

/// Asks a node further questions after it has failed at a request.
pub(super) struct Inquiry<'a, S> {
    pub(super) process: &'a mut Dialogue,
    /// All lines that the node has been sent.
    pub(super) sent: &'a mut Vec<Vec<u8>>,
    /// Starts another process of the node.
    pub(super) start: S,
    /// How long an answer may take.
    pub(super) limit: Duration,
}

impl<S: Fn() -> Result<Dialogue, HostError>> Inquiry<'_, S> {
    /// Whether the node treated the request like one that doesn't exist: it ignored or refused it
    /// and goes on working, or it ends at any such request.
    pub(super) fn is_unknown(&mut self, answer: Option<&Answer>) -> bool {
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
            return true;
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
        let mut fresh = Inquiry { process, sent, start: &self.start, limit: self.limit };
        let deadline = Instant::now() + self.limit;
        matches!(fresh.process.next_line(deadline), Printed::Line(_))
            && fresh.ask(UNHEARD_OF).is_none()
            && fresh.process.ended().is_some()
    }

    /// Sends a request, and returns the answer.
    fn ask(&mut self, kind: &str) -> Option<Answer> {
        let node = Parsed::of(self.sent.first()?).ok()?.dest.into_owned();
        let id = self.sent.len() as u64;
        let fields = if kind == "topology" {
            format!(r#""topology":{{"{node}":[]}}"#)
        } else {
            String::new()
        };
        let line = lines::request(CLIENT, &node, kind, &fields, id).0.to_vec();
        self.sent.push(line.clone());
        self.process.send(line);
        let deadline = Instant::now() + self.limit;
        while Instant::now() < deadline {
            let printed =
                twin::await_reply(self.process, self.sent, &self.start, deadline, Duration::ZERO);
            let Ok(Printed::Line(line)) = printed else { return None };
            if let Ok(answer) = Parsed::of(&line)
                && answer.dest == CLIENT
                && answer.answers() == Ok(id)
            {
                return Some(strict::answer(&line));
            }
        }
        None
    }
}
