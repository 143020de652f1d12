//! Publishes a message, and waits for other nodes to store it.

use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{FromRequest as _, FromRequestParts as _, Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use gossiper_net::{Gossiper, MessageId, ZoneReach};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::{Value, json};

use super::PAYLOAD_MAX;
use super::extract::{IdempotencyKey, One, Params, Segments, duration};
use super::refusal::{Refusal, bad};
use super::status::Report;
use super::upload::Payload;
use crate::guard::Guard;

/// How long a request waits for other nodes, unless it says something else.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Publishing {
    pub(super) reach: Option<NonZeroUsize>,
    pub(super) zones: Option<NonZeroUsize>,
    pub(super) timeout: Option<String>,
}

/// For how many nodes and zones a request waits, and how long.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    pub(super) count: usize,
    pub(super) zones: usize,
    pub(super) time: Duration,
}

impl Wait {
    pub(super) fn is_met_by(self, reach: &ZoneReach) -> bool {
        reach.at.len() >= self.count && reach.zones.len() >= self.zones
    }
}

impl Publishing {
    pub(super) fn wait(&self) -> Result<Option<Wait>, Refusal> {
        let time = duration("timeout", self.timeout.as_deref())?.unwrap_or(TIMEOUT);
        let [count, zones] = [self.reach, self.zones].map(|it| it.map_or(0, NonZeroUsize::get));
        Ok((count > 0 || zones > 0).then_some(Wait { count, zones, time }))
    }
}

/// Answers the most frequent request without the router, whose layers take a sixth of a busy cluster's CPU time. The
/// request passes the same guard and the same handler.
pub(crate) struct Express {
    pub(super) gossiper: Gossiper,
    pub(super) guard: Guard,
}

impl Express {
    /// The topic of a request that publishes one message. `None` leaves a request to the router.
    pub(crate) fn topic_of(request: &Request) -> Option<String> {
        let path = Some(request.uri().path()).filter(|_| request.method() == Method::POST)?;
        let name = path.strip_prefix("/v1/topics/")?.strip_suffix("/messages")?;
        let name = Some(name).filter(|name| !name.is_empty() && !name.contains('/'))?;
        Some(percent_decode_str(name).decode_utf8().ok()?.into_owned())
    }

    pub(crate) async fn publish(&self, topic: String, request: Request) -> Response {
        let handle = |request| async {
            let headers = Report::of(&self.gossiper).headers();
            (headers, publish_to(&self.gossiper, topic, request).await).into_response()
        };
        self.guard.check(request, handle).await
    }
}

pub(super) async fn publish(
    State(gossiper): State<Gossiper>,
    Segments(topic): Segments<String>,
    request: Request,
) -> Result<Response, Refusal> {
    publish_to(&gossiper, topic, request).await
}

async fn publish_to(
    gossiper: &Gossiper,
    topic: String,
    request: Request,
) -> Result<Response, Refusal> {
    let (mut parts, body) = request.into_parts();
    let One { topic, .. } = One::named(topic, &parts, gossiper)?;
    let Params::<Publishing>(params) = Params::from_request_parts(&mut parts, gossiper).await?;
    let IdempotencyKey(key) = IdempotencyKey::from_request_parts(&mut parts, gossiper).await?;
    let has_offset = key.is_some() && parts.headers.contains_key("idempotency-offset");
    let request = Request::from_parts(parts, body);
    let Payload::<PAYLOAD_MAX>(payload) = Payload::from_request(request, gossiper).await?;
    if has_offset {
        // Equal lines of the input would be taken for repetitions of one request.
        return Err(bad("only a batch takes an Idempotency-Offset"));
    }
    let wait = params.wait()?;
    let sent = match key {
        Some(key) => Box::pin(topic.publish_once(&key, payload)).await?,
        None => topic.publish(payload).await?,
    };
    Ok(answer(gossiper, sent.id(), wait, StatusCode::CREATED).await)
}

/// Answers for a message that this node has stored.
pub(super) async fn answer(
    gossiper: &Gossiper,
    id: MessageId,
    wait: Option<Wait>,
    success: StatusCode,
) -> Response {
    let Some(wait) = wait else {
        let mut body = String::with_capacity(64);
        _ = write!(body, r#"{{"id":"{id}"}}"#);
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = success;
        let headers = response.headers_mut();
        // The status and the headers of every response follow.
        headers.reserve(8);
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        return response;
    };
    // Requests that don't wait shouldn't pay for the size of this future.
    let reach = Box::pin(gossiper.reach_zones(id, wait.count, wait.zones, wait.time)).await;
    // The message is stored either way, and reaches the others later.
    let status = if wait.is_met_by(&reach) { success } else { StatusCode::ACCEPTED };
    (status, Json(reach_json(id, reach))).into_response()
}

pub(super) fn reach_json(id: MessageId, reach: ZoneReach) -> Value {
    let mut answer = json!({ "id": id.to_string() });
    add_reach(&mut answer, reach);
    answer
}

/// Adds the members that have a message and those that lack it, and the zones that have it, if any.
pub(super) fn add_reach(answer: &mut Value, reach: ZoneReach) {
    (answer["at"], answer["lacking"]) = (reach.at.into(), reach.lacking.into());
    if !reach.zones.is_empty() {
        answer["zones"] = reach.zones.into();
    }
}
