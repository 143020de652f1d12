//! Distinguishes a node that will never answer from a slow one, without waiting for the time limit.
//!
//! On a slow machine, any fixed time-out would fail a correct node. So the measure is the node
//! itself: a second process, the twin, gets the same input. When the twin has finished, the first
//! process gets several times as long again.

use std::time::{Duration, Instant};

use super::dialogue::{Dialogue, Printed};
use super::request::Request;
use crate::testbed::Error;

/// A second process starts if a reply takes this long.
const SUSPICION: Duration = Duration::from_millis(300);
/// How often to check the twin.
const POLL: Duration = Duration::from_millis(5);
/// The node may take this many times as long as the twin.
const PATIENCE_FACTOR: u32 = 5;
/// After the twin has finished, the node gets at least this time.
const PATIENCE_MIN: Duration = Duration::from_secs(1);
/// The answers to this many requests fill a buffer of 128 KiB.
const OVERFLOW_LINES: usize = 2000;

/// A second process of the node, with the same input.
struct Twin {
    process: Dialogue,
    first: Option<Request>,
    answers_to_first: usize,
    has_printed: bool,
}

/// No reply will come.
#[derive(Clone, Copy, Debug)]
pub(super) struct Silence {
    /// Whether the twin has printed anything.
    pub(super) has_twin_printed: bool,
    /// How long the node was given after the twin had finished.
    patience: Duration,
}

impl Silence {
    /// Tells a node that doesn't flush from one that reads all of its input first: with enough requests,
    /// the buffer of the first overflows.
    pub(super) fn is_buffered(self, process: &mut Dialogue, sent: &[Vec<u8>]) -> bool {
        for line in sent.first().into_iter().cycle().take(OVERFLOW_LINES) {
            process.send(line.clone());
        }
        !matches!(process.next_line(Instant::now() + 2 * self.patience), Printed::Nothing)
    }
}

/// The next line of a `process` that should reply to the last of the `sent` lines, or the proof
/// that it won't. The node gets at least the time of `grace` after its twin.
pub(super) fn await_reply(
    process: &mut Dialogue,
    sent: &[Vec<u8>],
    start: impl FnOnce() -> Result<Dialogue, Error>,
    deadline: Instant,
    grace: Duration,
) -> Result<Printed, Silence> {
    match process.next_line(deadline.min(Instant::now() + SUSPICION)) {
        Printed::Nothing => {}
        printed => return Ok(printed),
    }
    let started = Instant::now();
    let Ok(twin) = start() else { return Ok(process.next_line(deadline)) };
    let mut twin = Twin::new(twin, sent);
    while !twin.is_through() {
        match process.next_line(deadline.min(Instant::now() + POLL)) {
            Printed::Nothing if Instant::now() < deadline => {}
            printed => return Ok(printed),
        }
    }
    let patience = patience(started.elapsed(), grace);
    let end = Instant::now() + patience;
    match process.next_line(deadline.min(end)) {
        Printed::Nothing if end < deadline => {
            Err(Silence { has_twin_printed: twin.has_printed, patience })
        }
        printed => Ok(printed),
    }
}

/// The time that a node gets for the work that another of its processes has done in `took`.
pub(super) fn patience(took: Duration, grace: Duration) -> Duration {
    PATIENCE_MIN.max(grace).max(took * PATIENCE_FACTOR)
}

impl Twin {
    fn new(mut process: Dialogue, sent: &[Vec<u8>]) -> Twin {
        // A node with threads may not end with its input. Then a second answer to the first request
        // shows that it has read everything.
        for line in sent.iter().chain(sent.first()) {
            process.send(line.clone());
        }
        process.close();
        let first = sent.first().and_then(|line| Request::parse(line));
        Twin { process, first, answers_to_first: 0, has_printed: false }
    }

    /// Whether the twin has handled its input. Takes a printed line, if there is one.
    fn is_through(&mut self) -> bool {
        match self.process.next_line(Instant::now()) {
            Printed::Nothing => return false,
            Printed::Closed | Printed::TooLong => return true,
            Printed::Line(line) => {
                self.has_printed = true;
                let is_answer =
                    self.first.as_ref().is_some_and(|first| first.is_answered_by(&line));
                self.answers_to_first += usize::from(is_answer);
            }
        }
        self.answers_to_first > 1
    }
}
