//! The newest value of each key.

use std::num::NonZeroUsize;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use gossiper_net::Gossiper;
use serde::Deserialize;
use serde_json::{Value, json};

use super::extract::{Metered, Nothing, One, Params, Segments, Topics, duration};
use super::json::{Listing, PAGE_MEMORY, Page};
use super::publish::{Publishing, answer};
use super::refusal::{Refusal, bad, not_found};
use super::search::Search;
use super::upload::Payload;
use super::{PAYLOAD_MAX, building};

#[derive(Deserialize)]
pub(super) struct Key {
    key: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Setting {
    lifetime: Option<String>,
    reach: Option<NonZeroUsize>,
    timeout: Option<String>,
}

pub(super) async fn set(
    State(gossiper): State<Gossiper>,
    Topics(One { topic, .. }): Topics<One>,
    Segments(Key { key }): Segments<Key>,
    Params(Setting { lifetime, reach, timeout }): Params<Setting>,
    Payload(value): Payload,
) -> Result<Response, Refusal> {
    let wait = Publishing { reach, timeout }.wait()?;
    let sent = match duration("lifetime", lifetime.as_deref())? {
        Some(Duration::ZERO) => {
            return Err(bad("lifetime: it can't be 0; leave it out to keep the value"));
        }
        Some(lifetime) => topic.set_for(&key, value, lifetime).await?,
        None => topic.set(&key, value).await?,
    };
    Ok(answer(&gossiper, sent.id(), wait, StatusCode::OK).await)
}

/// This also works for a key without a value, because another node may have one.
pub(super) async fn remove(
    State(gossiper): State<Gossiper>,
    Topics(One { topic, .. }): Topics<One>,
    Segments(Key { key }): Segments<Key>,
    Params(params): Params<Publishing>,
) -> Result<Response, Refusal> {
    let wait = params.wait()?;
    Ok(answer(&gossiper, topic.remove(&key).await?.id(), wait, StatusCode::OK).await)
}

pub(super) async fn get(
    Topics(One { topic, .. }): Topics<One>,
    Segments(Key { key }): Segments<Key>,
    _: Params<Nothing>,
    exchange: Metered,
) -> Result<Response, Refusal> {
    let entry = building(exchange.0, PAYLOAD_MAX, move || topic.entry(&key)).await??;
    let entry = entry.ok_or_else(|| not_found("the key has no value"))?;
    let headers = [
        // A browser must never take a value for a page or a script.
        ("content-type", "application/octet-stream"),
        ("gossiper-id", &entry.id.to_string()),
    ];
    Ok((headers, entry.payload).into_response())
}

pub(super) async fn list(
    Topics(One { topic, .. }): Topics<One>,
    Params(Listing { after, limit, contains }): Params<Listing>,
    exchange: Metered,
) -> Result<Json<Value>, Refusal> {
    building(exchange.0, PAGE_MEMORY, move || {
        let (mut page, mut entries) = (Page::new(limit), topic.entries(&after));
        let (mut search, mut last) = (Search::new(&contains), None);
        while !page.is_full()
            && !search.is_over()
            && let Some(entry) = entries.next().transpose()?
        {
            if search.matches(&entry) {
                page.push(&entry);
            }
            last = entry.key;
        }
        let next = last.as_deref().unwrap_or(&after);
        let mut answer = json!({ "next": next, "more": entries.next().is_some() });
        answer["keys"] = page.items.into();
        Ok(Json(answer))
    })
    .await?
}
