//! Readers with names. Their futures read the disk and scan the log, so they run on other threads.

use axum::Json;
use axum::extract::State;
use axum::http::{Method, StatusCode};
use gossiper_net::{Follower, Gossiper, Reader, ReaderError, Since};
use gossiperd_api::answer::{self, Readers};
use gossiperd_api::request::Confirmation;

use super::extract::{Caller, Metered, Nothing, Params, Patterns, Segments, position};
use super::json::LIST_MEMORY;
use super::{blocking, blocking_steps, building, object};
use crate::refusal::{Refusal, bad};
use crate::tokens::{ALL, Right, Rights};
use crate::upload::Payload;

/// Creates the reader if it is new, except for `HEAD`, which must not change anything.
pub(super) async fn follow(
    gossiper: Gossiper,
    name: &str,
    patterns: Patterns,
    first: Since,
    method: &Method,
    rights: &Rights,
) -> Result<Follower, Refusal> {
    let (reader, may_create) = (gossiper.reader(name), method != Method::HEAD);
    let follow = async move {
        if !may_create && reader.patterns()?.is_none() {
            return Ok(gossiper.follow(patterns, first)?);
        }
        reader.follow(patterns, first).await
    };
    match blocking_steps(follow).await? {
        Err(ReaderError::OtherTopics(others)) if !rights.allow_all(Right::Monitor, &others) => {
            Err(forbidden())
        }
        followed => Ok(followed?),
    }
}

/// Checks a right for all topics of a reader.
async fn require(rights: &Rights, right: Right, reader: Reader) -> Result<(), Refusal> {
    if rights.allow(right, ALL) {
        return Ok(());
    }
    let patterns = blocking(move || reader.patterns()).await??.ok_or(ReaderError::Unknown)?;
    rights.allow_all(right, &patterns).then_some(()).ok_or_else(forbidden)
}

fn forbidden() -> Refusal {
    Refusal::new(StatusCode::FORBIDDEN, "this token lacks the right for the reader's topics".into())
}

pub(super) async fn confirm(
    State(gossiper): State<Gossiper>,
    Segments(name): Segments<String>,
    _: Params<Nothing>,
    rights: Caller,
    Payload(body): Payload,
) -> Result<StatusCode, Refusal> {
    let body: Confirmation = object::parse(&body, &["position"])
        .map_err(|error| bad(format!(r#"send {{"position":"…"}} as the body: {error}"#)))?;
    let upto = position("position", &body.position)?;
    require(&rights, Right::Read, gossiper.reader(&name)).await?;
    blocking_steps(async move { gossiper.reader(name).confirm(upto).await }).await??;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn remove(
    State(gossiper): State<Gossiper>,
    Segments(name): Segments<String>,
    _: Params<Nothing>,
    rights: Caller,
) -> Result<StatusCode, Refusal> {
    require(&rights, Right::Admin, gossiper.reader(&name)).await?;
    gossiper.reader(name).remove().await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn list(
    State(gossiper): State<Gossiper>,
    _: Params<Nothing>,
    rights: Caller,
    exchange: Metered,
) -> Result<Json<Readers>, Refusal> {
    let readers = building(exchange.0, LIST_MEMORY, move || gossiper.readers()).await??.into_iter();
    let readers = readers.filter(|reader| rights.allow_all(Right::Monitor, &reader.patterns));
    let readers = readers.map(|it| answer::Reader {
        name: it.name,
        topics: it.patterns,
        behind: it.behind as u64,
    });
    Ok(Json(Readers { readers: readers.collect() }))
}
