//! Lists and removes topics.

use axum::Json;
use axum::extract::State;
use gossiper_net::{Gossiper, literal};
use serde_json::{Value, json};

use super::extract::{Caller, Metered, Nothing, One, Params, Topics};
use super::json::{LIST_MEMORY, Listing, Page, time_ms};
use super::search::Search;
use super::{Refusal, building};
use crate::metrics::pinned;
use crate::rollout::Archive;
use crate::tokens::{ALL, Right};

pub(super) async fn list(
    State(gossiper): State<Gossiper>,
    rights: Caller,
    Params(Listing { after, limit, contains }): Params<Listing>,
    exchange: Metered,
) -> Result<Json<Value>, Refusal> {
    building(exchange.0, LIST_MEMORY, move || {
        let (mut page, topics) = (Page::new(limit), gossiper.topics_after(&after));
        let (mut search, mut next) = (Search::new(&contains), after.as_str().into());
        let mut topics = topics.filter(|topic| rights.allow(Right::Monitor, &literal(&topic.name)));
        while !page.is_full()
            && !search.is_over()
            && let Some(topic) = topics.next()
        {
            next = Value::from(&*topic.name);
            if !search.is_in(&topic.name) {
                continue;
            }
            page.items.push(json!({
                "name": *topic.name,
                "messages": topic.messages,
                "bytes": topic.bytes,
                "pinned_bytes": topic.pinned_bytes,
                "keys": topic.keys,
                "newest_ms": time_ms(topic.newest),
            }));
        }
        let mut answer =
            json!({ "topics": page.items, "next": next, "more": topics.next().is_some() });
        // This looks at all topics, so only the first page has it.
        if after.is_empty() && rights.allow(Right::Monitor, ALL) {
            let kinds = pinned(&gossiper.usage()).map(|(kind, bytes)| (kind, Value::from(bytes)));
            answer["pinned"] = Value::from_iter(kinds);
        }
        Json(answer)
    })
    .await
}

pub(super) async fn remove(
    State(gossiper): State<Gossiper>,
    Topics(One { topic, name }): Topics<One>,
    rights: Caller,
    _: Params<Nothing>,
) -> Result<Json<Value>, Refusal> {
    rights.require(Right::Admin, &literal(&name))?;
    let is_removed = topic.clear().await?;
    Archive::of(&gossiper, &name).clear().await?;
    Ok(Json(json!({ "removed": is_removed })))
}
