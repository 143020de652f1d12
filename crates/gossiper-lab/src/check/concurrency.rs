//! Finds out whether concurrent handlers explain why a sample fails as a pipe.
//!
//! Maelstrom's libraries for Go and Rust start a handler for each request as soon as they read it. Piped
//! requests then overtake each other: the replies come in another order, and a `read` may miss a value. That
//! explains a reply if the node gives the same reply after some of the other requests, sent one by one.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::dialogue::{Dialogue, Printed};
use super::request::Request;
use crate::testbed::Error;

/// A node may print this many lines before a reply.
const LINES_MAX: usize = 1000;
/// The samples have at most this many requests, so a reply has at most 16 sets of predecessors.
const REQUESTS_MAX: usize = 5;

/// Reads lines until one of them answers the request. Returns the place of that reply among the `lines`.
pub(super) fn await_reply(
    process: &mut Dialogue,
    request: &[u8],
    lines: &mut Vec<Vec<u8>>,
    limit: Duration,
) -> Option<usize> {
    let (request, deadline) = (Request::parse(request)?, Instant::now() + limit);
    loop {
        if let Some(place) = lines.iter().position(|it| request.is_answered_by(it)) {
            return Some(place);
        }
        match process.next_line(deadline + process.starved()) {
            Printed::Line(line) if lines.len() < LINES_MAX => lines.push(line),
            _ => return None,
        }
    }
}

/// Sends each request to a fresh process after the reply to the one before. Returns all printed lines up to the
/// last reply, or `None` if a reply is missing.
pub(super) fn one_by_one<'a>(
    command: &[String],
    requests: impl IntoIterator<Item = &'a Vec<u8>>,
    limit: Duration,
) -> Result<Option<Vec<Vec<u8>>>, Error> {
    let (mut process, mut lines) = (Dialogue::start(command, &[])?, Vec::new());
    for request in requests {
        process.send_verbatim(request);
        if await_reply(&mut process, request, &mut lines, limit).is_none() {
            return Ok(None);
        }
    }
    Ok(Some(lines))
}

/// Whether some of the other requests, handled before the request at this place, lead to this reply.
pub(super) fn explains(
    command: &[String],
    requests: &[Vec<u8>],
    place: usize,
    reply: &[u8],
    limit: Duration,
) -> Result<bool, Error> {
    let others: Vec<_> =
        requests.iter().take(REQUESTS_MAX).filter(|&it| *it != requests[place]).collect();
    // Few nodes let a request overtake `init`, and many don't answer without it. So those sets come last.
    let mut sets: Vec<usize> = (0..1 << others.len()).collect();
    sets.sort_by_key(|set| set & 1 == 0);
    for set in sets {
        let earlier =
            others.iter().enumerate().filter(|(bit, _)| set >> bit & 1 == 1).map(|it| *it.1);
        let limit = if set & 1 == 0 { limit / 4 } else { limit };
        let lines = one_by_one(command, earlier.chain([&requests[place]]), limit)?;
        if lines.iter().flatten().next_back().is_some_and(|it| is_alike(it, reply)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether two replies are equal, apart from their `msg_id` and the order of their values.
pub(super) fn is_alike(one: &[u8], other: &[u8]) -> bool {
    let content = |line| {
        let mut message: Value = serde_json::from_slice(line).unwrap_or_default();
        if let Some(Value::Object(body)) = message.get_mut("body") {
            body.remove("msg_id");
            if let Some(Value::Array(values)) = body.get_mut("messages") {
                values.sort_by_key(Value::to_string);
            }
        }
        message
    };
    content(one) == content(other)
}
