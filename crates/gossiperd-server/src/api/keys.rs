//! The newest value of each key.

use std::io;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use gossiper_net::{Damaged, Edit, Gossiper, Message, PublishError, Topic};
use gossiperd_api::answer::{Keys, RemovedKeys};
use gossiperd_api::changes::StoredChange;
use gossiperd_api::request::{Editing, KeyListing, Prefix, Publishing};
use gossiperd_api::{Code, DamagedKey, KeyEntry, PAYLOAD_MAX};
use serde::Deserialize;
use tokio::time::sleep;

use super::abandoned::require_client;
use super::building;
use super::conditions::{instead_of_value, restrict, tagged, unmet};
use super::extract::{IdempotencyKey, Metered, Nothing, One, Params, Segments, Topics, duration};
use super::json::{PAGE_MEMORY, Page};
use super::publish::answer;
use super::reach::Wait;
use super::search::Search;
use crate::connections::Exchange;
use crate::refusal::{Refusal, bad, not_found};
use crate::upload::Payload;

/// How long a read waits for the repair of a damaged value, and how often it looks. Clients give up after
/// ten seconds.
const REPAIR_MAX: Duration = Duration::from_secs(8);
const REPAIR_POLL: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
pub(super) struct Key {
    key: String,
}

#[expect(clippy::too_many_arguments, reason = "they are axum's extractors")]
pub(super) async fn set(
    State(gossiper): State<Gossiper>,
    Topics(One { topic, .. }): Topics<One>,
    Segments(Key { key }): Segments<Key>,
    Params(Editing { lifetime, reach, zones, timeout, conditional }): Params<Editing>,
    request: IdempotencyKey,
    exchange: Metered,
    headers: HeaderMap,
    Payload(value): Payload,
) -> Result<Response, Refusal> {
    let wait = Wait::of(&Publishing { reach, zones, timeout })?;
    let edit = restrict(topic.edit(&key), &headers, conditional)?;
    let edit = once(edit, request, &gossiper, &exchange).await?;
    let written = match duration("lifetime", lifetime.as_deref())? {
        Some(Duration::ZERO) => {
            return Err(bad("lifetime: it can't be 0; leave it out to keep the value"));
        }
        Some(lifetime) => edit.set_for(value, lifetime).await,
        None => edit.set(value).await,
    };
    match written.map(|sent| sent.id()) {
        Ok(id) => {
            Ok(tagged(answer(&gossiper, id, Some((topic, key)), wait, StatusCode::OK).await?, id))
        }
        Err(error) => refuse(error),
    }
}

/// This also works for a key without a value, because another node may have one.
pub(super) async fn remove(
    State(gossiper): State<Gossiper>,
    Topics(One { topic, .. }): Topics<One>,
    Segments(Key { key }): Segments<Key>,
    Params(Editing { lifetime, reach, zones, timeout, conditional }): Params<Editing>,
    request: IdempotencyKey,
    exchange: Metered,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    let wait = Wait::of(&Publishing { reach, zones, timeout })?;
    let edit = restrict(topic.edit(&key), &headers, conditional)?;
    let edit = once(edit, request, &gossiper, &exchange).await?;
    let removed = match duration("lifetime", lifetime.as_deref())? {
        Some(Duration::ZERO) => {
            return Err(bad(
                "lifetime: it can't be 0; give the TTL of the held key, or leave it out",
            ));
        }
        Some(lifetime) => edit.release(lifetime).await,
        None => edit.remove().await,
    };
    match removed {
        Ok(sent) => answer(&gossiper, sent.id(), Some((topic, key)), wait, StatusCode::OK).await,
        Err(error) => refuse(error),
    }
}

/// Applies a request's idempotency key. The edit must follow at once, because this fails if the client has left.
async fn once(
    edit: Edit,
    IdempotencyKey(request): IdempotencyKey,
    gossiper: &Gossiper,
    exchange: &Exchange,
) -> Result<Edit, Refusal> {
    let Some(request) = request else { return Ok(edit) };
    require_client(gossiper, exchange).await?;
    Ok(edit.once(&request))
}

fn refuse(error: PublishError) -> Result<Response, Refusal> {
    match error {
        PublishError::Unmet { current, .. } => Ok(unmet(current)),
        error => Err(error.into()),
    }
}

pub(super) async fn get(
    Topics(One { topic, .. }): Topics<One>,
    Segments(Key { key }): Segments<Key>,
    _: Params<Nothing>,
    conditions: HeaderMap,
    exchange: Metered,
) -> Result<Response, Refusal> {
    exchange.reserve_response(PAYLOAD_MAX).await?;
    let at_once = topic.value_at_once(&key);
    let read = move || {
        let entry = topic.entry(&key);
        let is_repairing =
            entry.as_ref().err().and_then(Damaged::of).is_some_and(|it| it.is_repairing);
        (entry, is_repairing)
    };
    let value = match at_once {
        Some(value) => value,
        None => repaired(exchange, 0, read).await??.map(|entry| (entry.id, entry.payload)),
    };
    // Clients up to version 0.6.0 match this sentence.
    let (id, payload) =
        value.ok_or_else(|| not_found("the key has no value").with(Code::NoValue))?;
    if let Some(response) = instead_of_value(&conditions, id) {
        return Ok(response);
    }
    let headers = [
        // A browser must never take a value for a page or a script.
        ("content-type", "application/octet-stream"),
        ("gossiper-id", &id.to_string()),
    ];
    Ok(tagged((headers, payload).into_response(), id))
}

pub(super) async fn remove_prefix(
    Topics(One { topic, .. }): Topics<One>,
    Params(Prefix { prefix }): Params<Prefix>,
    IdempotencyKey(request): IdempotencyKey,
) -> Result<Json<RemovedKeys>, Refusal> {
    // A retry would also remove the keys that were set since the first attempt.
    if request.is_some() {
        return Err(bad(
            "Idempotency-Key doesn't work for a prefix, and nothing was changed: list the keys, \
             and remove each with one",
        ));
    }
    // This is a mistake, such as a shell variable that isn't set.
    if prefix.is_empty() {
        return Err(bad(
            "prefix: name the keys to remove, as in ?prefix=old/, or remove the whole topic",
        ));
    }
    Ok(Json(RemovedKeys { removed: topic.remove_prefix(&prefix).await? }))
}

pub(super) async fn list(
    Topics(One { topic, .. }): Topics<One>,
    Params(KeyListing { after, limit, contains, prefix, tombstones }): Params<KeyListing>,
    exchange: Metered,
) -> Result<Json<Keys>, Refusal> {
    if tombstones && !contains.is_empty() {
        return Err(bad("give only one of tombstones and contains"));
    }
    let read = move || {
        let mut page = Page::new(limit);
        let (mut search, mut last, mut is_repairing) = (Search::new(&contains), None, false);
        let (mut removals, end) = match tombstones {
            true => next_removals(&topic, &prefix, &after, page.limit().max(1)),
            false => (Vec::new(), None),
        };
        let is_within = |entry: &io::Result<Message>| {
            let key = match entry {
                Ok(entry) => entry.key.as_deref(),
                Err(error) => Damaged::of(error).map(|damaged| &*damaged.key),
            };
            end.as_deref().is_none_or(|end| key <= Some(end))
        };
        let mut entries = topic.entries_with_prefix(&prefix, &after).take_while(is_within);
        while !page.is_full()
            && !search.is_over()
            && let Some(entry) = entries.next()
        {
            last = match entry {
                Ok(entry) => {
                    if search.matches(&entry) {
                        page.push(&entry);
                    }
                    entry.key
                }
                Err(error) => {
                    let Some(damaged) = Damaged::of(&error) else { return (Err(error), false) };
                    let entry = DamagedKey::new(damaged.key.to_string(), damaged.to_string());
                    page.items.push(KeyEntry::Damaged(entry));
                    is_repairing |= damaged.is_repairing;
                    Some(damaged.key.clone())
                }
            };
        }
        // The page ends where its values or its tombstones are cut off, whichever comes first.
        let last = last.as_deref().unwrap_or(&after);
        let cut = entries.next().map(|_| last).or(end.as_deref());
        removals.retain(|removal| cut.is_none_or(|cut| *removal.key <= *cut));
        let next = cut.unwrap_or(last.max(removals.last().map_or("", |it| &it.key))).into();
        let answer = Keys { keys: page.items, more: cut.is_some(), next, tombstones: removals };
        (Ok(Json(answer)), is_repairing)
    };
    Ok(repaired(exchange, PAGE_MEMORY, read).await??)
}

/// Returns the removals among the next `limit` tombstones. If more tombstones may follow, it also returns the key at which the
/// page must end.
fn next_removals(
    topic: &Topic,
    prefix: &str,
    after: &str,
    limit: usize,
) -> (Vec<StoredChange>, Option<String>) {
    let tombstones = topic.tombstones(prefix, after, limit);
    let end = tombstones.get(limit - 1).map(|(key, _)| key.to_string());
    let removals = tombstones.into_iter().filter_map(|(key, rank)| {
        let (version, id) = rank?;
        Some(StoredChange { key: key.to_string(), id: id.to_string(), version })
    });
    (removals.collect(), end)
}

/// Repeats `read` for as long as it says that the node expects the copy of a damaged value.
async fn repaired<T: Send + 'static>(
    exchange: Metered,
    bytes: usize,
    read: impl Fn() -> (T, bool) + Clone + Send + 'static,
) -> Result<T, Refusal> {
    let start = Instant::now();
    let (mut answer, mut is_repairing) = building(exchange.0.clone(), bytes, read.clone()).await?;
    while is_repairing && start.elapsed() < REPAIR_MAX {
        drop(answer);
        sleep(REPAIR_POLL).await;
        // The memory is reserved already.
        (answer, is_repairing) = building(exchange.0.clone(), 0, read.clone()).await?;
    }
    Ok(answer)
}
