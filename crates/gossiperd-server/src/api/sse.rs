//! Writes server-sent events. Unlike axum's `Sse`, it can put several into one chunk.

use std::io;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::HeaderMap;
use axum::http::header::ACCEPT;
use axum::response::{IntoResponse as _, Response};
use futures_util::{Stream, StreamExt as _};
use gossiperd_api::event::Event;
use serde::Serialize;
use tokio::time::timeout;

use super::extract::duration;
use crate::headers::{EVENT_STREAM, list};
use crate::refusal::{Refusal, bad};

/// The HTML standard advises a comment this often, so that proxies keep the connection.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// A client may ask for heartbeats this often.
const HEARTBEAT_MIN: Duration = Duration::from_secs(1);
/// JSON allows these in strings, but Python and others take them for the end of a line.
const LINE_ENDS: [(char, &str); 3] =
    [('\u{85}', r"\u0085"), ('\u{2028}', r"\u2028"), ('\u{2029}', r"\u2029")];

/// The kind of client. It matters for heartbeats, and for blocks that only carry a position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Audience {
    /// A library, which asks for `text/event-stream`. Some take a block without a name for an empty
    /// message, so each block that isn't a message has a name.
    Library,
    /// A script that reads the text itself, and may not expect a name without data.
    Script,
}

impl Audience {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let asks = list(headers, &ACCEPT).iter().any(|it| it.starts_with("text/event-stream"));
        if asks { Self::Library } else { Self::Script }
    }

    pub(super) fn heartbeat(self) -> Bytes {
        match self {
            Self::Library => "event: heartbeat\n\n".into(),
            Self::Script => ":\n\n".into(),
        }
    }
}

pub(super) fn write(chunk: &mut String, id: Option<&str>, event: Event) {
    write_head(chunk, id, (!matches!(event, Event::Message(_))).then(|| event.name()));
    write_data(chunk, &event);
}

/// Writes a block without data.
pub(super) fn write_id(chunk: &mut String, id: &str, kind: Option<&str>) {
    write_head(chunk, Some(id), kind);
    chunk.push('\n');
}

fn write_head(chunk: &mut String, id: Option<&str>, kind: Option<&str>) {
    if let Some(id) = id {
        chunk.extend(["id: ", id, "\n"]);
    }
    if let Some(kind) = kind {
        chunk.extend(["event: ", kind, "\n"]);
    }
}

/// Ends a block with its data.
pub(super) fn write_data(chunk: &mut String, data: &impl Serialize) {
    let mut json = serde_json::to_string(data).expect("an event has only strings as keys");
    if !json.is_ascii() {
        for (end, escape) in LINE_ENDS {
            if json.contains(end) {
                json = json.replace(end, escape);
            }
        }
    }
    chunk.extend(["data: ", &json, "\n\n"]);
}

/// A comment that says why a stream ends. Clients connect again after that, but many give up after
/// an error status.
pub(super) fn farewell(reason: &str) -> Bytes {
    format!(": {}\n\n", reason.replace(char::is_control, " ")).into()
}

/// Reads the parameter `heartbeat`.
pub(super) fn heartbeat(parameter: Option<&str>) -> Result<Duration, Refusal> {
    let period = duration("heartbeat", parameter)?.unwrap_or(HEARTBEAT);
    if !(HEARTBEAT_MIN..=HEARTBEAT).contains(&period) {
        return Err(bad("heartbeat: give a time from 1s to 15s"));
    }
    Ok(period)
}

/// Returns the next chunk, or a heartbeat if that takes too long. `next` must be cancel safe.
pub(super) async fn or_heartbeat(
    audience: Audience,
    period: Duration,
    next: impl Future<Output = Option<Bytes>>,
) -> Option<Bytes> {
    timeout(period, next).await.unwrap_or_else(|_| Some(audience.heartbeat()))
}

pub(super) fn response(chunks: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    (EVENT_STREAM, Body::from_stream(chunks.map(io::Result::Ok))).into_response()
}
