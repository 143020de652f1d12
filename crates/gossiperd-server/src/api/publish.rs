//! Publishes a message, and waits for other nodes to store it.

use std::fmt::Write as _;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::{FromRequest as _, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use gossiper_net::{Gossiper, MessageId, Topic, ZoneReach};
use gossiperd_api::PAYLOAD_MAX;
use gossiperd_api::answer::Sent;
use gossiperd_api::request::Publishing;

use super::extract::{IdempotencyKey, One, Params, Topics};
use super::reach::{Awaited, Wait};
use crate::headers::IDEMPOTENCY_OFFSET;
use crate::refusal::{Refusal, bad};
use crate::upload::Payload;

pub(super) async fn publish(
    State(gossiper): State<Gossiper>,
    Topics(One { topic, .. }): Topics<One>,
    Params(params): Params<Publishing>,
    key: IdempotencyKey,
    request: Request,
) -> Result<Response, Refusal> {
    let has_offset = key.0.is_some() && request.headers().contains_key(IDEMPOTENCY_OFFSET);
    let Payload::<PAYLOAD_MAX>(payload) = Payload::from_request(request, &gossiper).await?;
    if has_offset {
        // Equal lines of the input would be taken for repetitions of one request.
        return Err(bad("only a batch takes an Idempotency-Offset"));
    }
    let wait = Wait::of(&params)?;
    let id = publish_to(&topic, key, payload).await?;
    answer(&gossiper, id, None, wait, StatusCode::CREATED).await
}

pub(super) async fn publish_to(
    topic: &Topic,
    key: IdempotencyKey,
    payload: Bytes,
) -> Result<MessageId, Refusal> {
    let sent = match key.0 {
        Some(key) => Box::pin(topic.publish_once(&key, payload)).await?,
        None => topic.publish(payload).await?,
    };
    Ok(sent.id())
}

/// Writes a [`Sent`] that has only its id, with one allocation.
pub(super) fn id_json(id: MessageId) -> Bytes {
    let mut json = String::with_capacity(64);
    _ = write!(json, r#"{{"id":"{id}"}}"#);
    json.into()
}

pub(super) fn json_response(status: StatusCode, mut headers: HeaderMap, json: Bytes) -> Response {
    headers.insert(header::CONTENT_TYPE, const { HeaderValue::from_static("application/json") });
    let mut response = Response::new(Body::from(json));
    (*response.status_mut(), *response.headers_mut()) = (status, headers);
    response
}

/// Answers for a message that this node has stored. If the message is a change, `key` has its topic and its key.
pub(super) async fn answer(
    gossiper: &Gossiper,
    id: MessageId,
    key: Option<(Topic, String)>,
    wait: Option<Wait>,
    success: StatusCode,
) -> Result<Response, Refusal> {
    let Some(wait) = wait else {
        return Ok(json_response(success, HeaderMap::new(), id_json(id)));
    };
    let awaited = match key {
        Some((topic, key)) => Awaited::change(topic, key, id),
        None => Awaited { ids: vec![id], keys: None },
    };
    // Requests that don't wait shouldn't pay for the size of this future.
    let (_, reach) = Box::pin(wait.reach(gossiper, &awaited)).await?.unwrap_or_default();
    // The message is stored either way, and reaches the others later.
    let status = if wait.is_met_by(&reach) { success } else { StatusCode::ACCEPTED };
    Ok((status, Json(reach_json(id, reach))).into_response())
}

pub(super) fn reach_json(id: MessageId, reach: ZoneReach) -> Sent {
    Sent {
        id: id.to_string(),
        at: Some(reach.at),
        lacking: Some(reach.lacking),
        zones: reach.zones,
    }
}
