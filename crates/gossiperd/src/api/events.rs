//! Streams messages. The id of an event is its position, which clients send back as `Last-Event-ID`
//! when they connect again.

use std::borrow::Cow;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method};
use axum::response::Response;
use futures_util::{StreamExt as _, stream};
use gossiper_net::{Begin, Follower, Gossiper, Since, Update, literal};
use serde::Deserialize;
use serde_json::{Value, json};

use super::extract::{Caller, Metered, One, Params, Patterns, Topics, position};
use super::json::{message_json, removal_json};
use super::outage::Outage;
use super::refusal::{Refusal, bad};
use super::sse::Audience;
use super::status::Reporter;
use super::wakeup::Wakeup;
use super::{blocking, readers, sse};
use crate::connections::Exchange;

/// A bookmark of up to this length, which names about four publishers, comes with every message. So does
/// a longer one while the stream leaves out messages that the client has read at another node.
const ID_MAX: usize = 120;
/// A burst ends after this many events or bytes. Both are guesses.
const BURST_EVENTS: usize = 256;
const BURST_BYTES: usize = 64 << 10;
/// A chunk has all events that the follower has read at once, which are hardly ever this large.
const CHUNK_BYTES: usize = 2 << 20;
/// The most that building a chunk takes. Its last message can be six times as long in JSON.
const CHUNK_MEMORY: usize = 10 << 20;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Beginning {
    from: Option<String>,
    reader: Option<String>,
    heartbeat: Option<String>,
    status: Option<bool>,
    prefix: Option<String>,
}

/// The signs of life that a client has asked for.
struct Pulse {
    heartbeat: Duration,
    reporter: Option<Reporter>,
}

impl Beginning {
    fn is_latest(&self) -> bool {
        self.from.as_deref() == Some("latest")
    }

    /// Comes before the follower, because the first status must not be newer than that.
    fn pulse(&self, gossiper: &Gossiper) -> Result<Pulse, Refusal> {
        let heartbeat = sse::heartbeat(self.heartbeat.as_deref())?;
        let reporter = (self.status == Some(true)).then(|| Reporter::new(gossiper));
        Ok(Pulse { heartbeat, reporter })
    }

    fn begin(&self, headers: &HeaderMap) -> Result<Begin, Refusal> {
        let begin = match (last_event_id(headers).as_deref(), self.from.as_deref()) {
            (Some(last), Some("latest")) => {
                last.parse().map_or(Begin::LATEST_AGAIN, Begin::latest_after)
            }
            (Some(last), _) => position("Last-Event-ID", last)?.into(),
            (None, Some("latest")) => Begin::LATEST,
            (None, Some("start")) => Since::Start.into(),
            (None, Some("now") | None) => Since::Now.into(),
            (None, Some(from)) => position("from", from)?.into(),
        };
        Ok(match self.prefix() {
            Some(prefix) => begin.with_prefix(prefix),
            None => begin,
        })
    }

    fn prefix(&self) -> Option<&str> {
        self.prefix.as_deref().filter(|prefix| !prefix.is_empty())
    }

    async fn follow(
        &self,
        gossiper: Gossiper,
        patterns: Patterns,
        method: &Method,
        headers: &HeaderMap,
        rights: Caller,
    ) -> Result<Follower, Refusal> {
        if self.prefix().is_some() && !self.is_latest() {
            return Err(bad("prefix: it only works with from=latest"));
        }
        let Some(name) = &self.reader else {
            let begin = self.begin(headers)?;
            return blocking(move || gossiper.follow(patterns, begin)).await?.map_err(bad);
        };
        // Receiving a message doesn't acknowledge it, so a reader ignores `Last-Event-ID`.
        let first = match self.from.as_deref() {
            Some("start") | None => Since::Start,
            Some("now") => Since::Now,
            Some(_) => return Err(bad("from: a new reader begins at `start` or `now`")),
        };
        readers::follow(gossiper, name, patterns, first, method, &rights).await
    }
}

fn last_event_id(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    let last = headers.get("last-event-id").filter(|last| !last.is_empty())?;
    Some(String::from_utf8_lossy(last.as_bytes()))
}

pub(super) async fn of_topic(
    State(gossiper): State<Gossiper>,
    Topics(One { name, .. }): Topics<One>,
    Params(params): Params<Beginning>,
    method: Method,
    headers: HeaderMap,
    rights: Caller,
    (exchange, outage): (Metered, Extension<Arc<Outage>>),
) -> Result<Response, Refusal> {
    let pulse = params.pulse(&gossiper)?;
    let follower = params.follow(gossiper, vec![literal(&name)], &method, &headers, rights).await?;
    let is_plain = params.reader.is_none() && !params.is_latest();
    Ok(Events::response(follower, pulse, is_plain, &params, &headers, exchange.0, outage.0))
}

pub(super) async fn of_patterns(
    State(gossiper): State<Gossiper>,
    Topics(patterns): Topics<Patterns>,
    Params(pairs): Params<Vec<(String, String)>>,
    method: Method,
    headers: HeaderMap,
    rights: Caller,
    (exchange, outage): (Metered, Extension<Arc<Outage>>),
) -> Result<Response, Refusal> {
    // serde's structs refuse a parameter that is repeated, as `topic` is.
    let mut params = Beginning::default();
    for (name, value) in pairs {
        match name.as_str() {
            "topic" => {}
            "from" if params.from.is_none() => params.from = Some(value),
            "reader" if params.reader.is_none() => params.reader = Some(value),
            "prefix" if params.prefix.is_none() => params.prefix = Some(value),
            "heartbeat" if params.heartbeat.is_none() => params.heartbeat = Some(value),
            "status" if params.status.is_none() => {
                let status = value.parse().map_err(|_| bad("status: expected `true` or `false`"));
                params.status = Some(status?);
            }
            _ => {
                let once = "`from`, `reader`, `prefix`, `heartbeat`, or `status`";
                return Err(bad(format!("{name}: expected `topic`, or one {once}")));
            }
        }
    }
    let pulse = params.pulse(&gossiper)?;
    let follower = params.follow(gossiper, patterns, &method, &headers, rights).await?;
    Ok(Events::response(follower, pulse, false, &params, &headers, exchange.0, outage.0))
}

/// Turns a follower's updates into chunks of events.
///
/// The follower is only polled while memory is reserved, and a chunk takes along all that it has read.
/// So a stream that waits, for messages or for its client, holds nothing but chunks.
struct Events {
    follower: Follower,
    /// The client may be written for version 0.2, and take a new kind of event for a message.
    is_plain: bool,
    is_latest: bool,
    audience: Audience,
    pulse: Pulse,
    exchange: Arc<Exchange>,
    outage: Arc<Outage>,
    /// Why the stream has left out an event. It ends when it has nothing else to send.
    doubt: Option<String>,
    wakeup: Arc<Wakeup>,
    /// Where the stream begins, until the first chunk has said so.
    start: Option<String>,
    /// The follower has nothing until the next wake-up.
    is_idle: bool,
    has_ended: bool,
}

impl Events {
    fn response(
        mut follower: Follower,
        pulse: Pulse,
        is_plain: bool,
        params: &Beginning,
        headers: &HeaderMap,
        exchange: Arc<Exchange>,
        outage: Arc<Outage>,
    ) -> Response {
        let resumes_values = params.is_latest() && last_event_id(headers).is_some();
        // The client may have newer values than this node, and would get the old ones at each attempt.
        if resumes_values && let Some(reason) = outage.lasting_failure() {
            return sse::response(stream::iter([sse::farewell(&reason)]));
        }
        // Such a client keeps its position until `restarted`, which a new node only sends with its values.
        let start = (!resumes_values).then(|| follower.bookmark().to_string());
        let events = Self {
            follower,
            is_plain,
            is_latest: params.is_latest(),
            audience: Audience::of(headers),
            pulse,
            exchange,
            outage,
            doubt: None,
            wakeup: Arc::default(),
            start,
            is_idle: false,
            has_ended: false,
        };
        sse::response(stream::unfold(events, |mut events| async {
            let (audience, period) = (events.audience, events.pulse.heartbeat);
            Some((sse::or_heartbeat(audience, period, events.chunk()).await?, events))
        }))
    }

    /// This method is cancel safe.
    async fn chunk(&mut self) -> Option<Bytes> {
        while !self.has_ended {
            if self.is_idle {
                if let Some(reason) = self.wait().await {
                    self.has_ended = true;
                    return Some(sse::farewell(&reason));
                }
                self.is_idle = false;
            }
            let lease = self.exchange.reserve_events(CHUNK_MEMORY).await;
            let report = self.pulse.reporter.as_ref().and_then(Reporter::due);
            let mut update = self.ready();
            while update.is_none() && !self.has_ended && self.follower.has_read_ahead() {
                self.wakeup.wait().await;
                update = self.ready();
            }
            let mut chunk = String::new();
            if let (Some(reporter), Some(report)) = (&mut self.pulse.reporter, report) {
                let is_drained = update.is_none() && !self.has_ended && self.doubt.is_none();
                reporter.write(&mut chunk, report, is_drained);
            }
            // A client that loses its connection before the first message also needs a position. But
            // it must not get a new one without learning that messages come again.
            if let Some(start) = self.start.take()
                && update != Some(Update::Restarted)
            {
                self.position(&mut chunk, &start);
            }
            while let Some(first) = update {
                self.burst(&mut chunk, first);
                update = if chunk.len() < CHUNK_BYTES { self.read_ahead() } else { None };
            }
            if !chunk.is_empty() {
                chunk.shrink_to_fit();
                return Some(self.exchange.outgoing(chunk.into(), lease));
            }
            self.is_idle = true;
        }
        None
    }

    /// Waits until there may be more to send, or returns why the client should try another node.
    async fn wait(&mut self) -> Option<String> {
        let doubt = self.doubt.clone();
        if doubt.is_none() && self.pulse.reporter.as_ref().and_then(Reporter::due).is_some() {
            return None;
        }
        tokio::select! {
            biased;
            () = self.wakeup.wait() => None,
            Some(reason) = async { doubt } => Some(reason),
            reason = self.outage.wait() => Some(reason),
            () = Reporter::changed(self.pulse.reporter.as_mut()) => None,
        }
    }

    /// Whether the update says that keys are gone, while the node may have missed their renewals.
    fn doubts(&mut self, update: &Update) -> bool {
        if !self.is_latest || !matches!(update, Update::Live | Update::Removed { .. }) {
            return false;
        }
        self.doubt = self.doubt.take().or_else(|| self.outage.failure());
        self.doubt.is_some()
    }

    /// An error ends the stream, and the client connects again.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Update>> {
        while !self.has_ended {
            match ready!(self.follower.poll_next_unpin(context)) {
                Some(Ok(Update::Live)) if self.is_plain => {}
                Some(Ok(update)) if self.doubts(&update) => {}
                Some(Ok(update)) => return Poll::Ready(Some(update)),
                Some(Err(error)) => {
                    tracing::error!("can't read a message: {error}");
                    self.has_ended = true;
                }
                None => self.has_ended = true,
            }
        }
        Poll::Ready(None)
    }

    /// Without an update, either the stream has ended, or a wake-up will follow.
    fn ready(&mut self) -> Option<Update> {
        match self.poll(&mut Context::from_waker(&self.wakeup.clone().into())) {
            Poll::Ready(update) => update,
            Poll::Pending => None,
        }
    }

    /// The next update, if the follower doesn't have to read the log for it.
    fn read_ahead(&mut self) -> Option<Update> {
        if self.follower.has_read_ahead() { self.ready() } else { None }
    }

    /// Writes a block that only has an id.
    fn position(&self, chunk: &mut String, id: &str) {
        let kind = (self.audience == Audience::Library).then_some("position");
        // Some libraries ignore an id without data. Clients of a plain stream take any data for a message.
        let data = (kind.is_some() && !self.is_plain).then(|| json!({}));
        sse::write(chunk, Some(id), kind, data.as_ref());
    }

    /// Writes an update and those that are ready after it. The last id is always a bookmark.
    fn burst(&mut self, chunk: &mut String, mut update: Update) {
        let (end, mut is_long) = (chunk.len() + BURST_BYTES, false);
        for count in 1..=BURST_EVENTS {
            let bookmark = (!is_long).then(|| self.follower.bookmark().to_string());
            // Only a bookmark says up to when a watcher knows the removed keys.
            let bookmark = bookmark
                .filter(|it| it.len() <= ID_MAX || self.is_latest || self.follower.is_ahead());
            is_long = bookmark.is_none();
            let id = bookmark.unwrap_or_else(|| self.follower.position().to_string());
            if update == Update::Live && self.outage.lasting_failure().is_some() {
                // Clients take an event with an id for a recovery, and would stop backing off.
                self.position(chunk, &id);
                sse::write(chunk, None, Some("live"), Some(&json!({})));
            } else if let Some((kind, mut data)) = self.event(update) {
                if self.follower.is_together() {
                    data["together"] = true.into();
                }
                sse::write(chunk, Some(&id), kind, Some(&data));
            }
            if count == BURST_EVENTS || chunk.len() >= end {
                break;
            }
            let Some(next) = self.read_ahead() else { break };
            update = next;
        }
        if is_long {
            let bookmark = self.follower.bookmark().to_string();
            self.position(chunk, &bookmark);
        }
    }

    fn event(&self, update: Update) -> Option<(Option<&'static str>, Value)> {
        Some(match update {
            Update::Message(message) => {
                let mut data = message_json(&message);
                if !self.is_plain {
                    data["topic"] = (*message.topic).into();
                    if let Some(request) = message.request.as_deref() {
                        data["request"] = request.into();
                    }
                }
                (None, data)
            }
            Update::Removed { topic, key } => {
                (Some("removed"), removal_json(&topic, &key, self.follower.ending()))
            }
            // Every client knows this kind of event.
            Update::Damaged { topic, key } => {
                (Some("truncated"), json!({ "topic": *topic, "key": *key }))
            }
            Update::Truncated => (Some("truncated"), json!({})),
            Update::Restarted => (Some("restarted"), json!({})),
            Update::Live => (Some("live"), json!({})),
            _ => return None,
        })
    }
}
