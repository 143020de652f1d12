//! Lists and removes topics.

use axum::Json;
use axum::extract::State;
use gossiper_net::{Gossiper, Usage, literal};
use gossiperd_api::answer::{self, Pinned, RemovedTopic};
use gossiperd_api::request::TopicListing;

use super::building;
use super::extract::{Caller, Metered, Nothing, One, Params, Topics};
use super::json::{LIST_MEMORY, Page, time_ms};
use super::search::Search;
use crate::refusal::Refusal;
use crate::rollout::Archive;
use crate::tokens::{ALL, Right};

pub(super) async fn list(
    State(gossiper): State<Gossiper>,
    rights: Caller,
    Params(TopicListing { after, limit, contains }): Params<TopicListing>,
    exchange: Metered,
) -> Result<Json<answer::Topics>, Refusal> {
    building(exchange.0, LIST_MEMORY, move || {
        let (mut page, topics) = (Page::new(limit), gossiper.topics_after(&after));
        let (mut search, mut next) = (Search::new(&contains), after.clone());
        let mut topics = topics.filter(|topic| rights.allow(Right::Monitor, &literal(&topic.name)));
        while !page.is_full()
            && !search.is_over()
            && let Some(topic) = topics.next()
        {
            next = topic.name.to_string();
            if !search.is_in(&topic.name) {
                continue;
            }
            page.items.push(answer::Topic {
                name: next.clone(),
                messages: topic.messages as u64,
                bytes: topic.bytes,
                pinned_bytes: Some(topic.pinned_bytes),
                keys: topic.keys as u64,
                newest_ms: time_ms(topic.newest),
                ..answer::Topic::default()
            });
        }
        let mut answer = answer::Topics {
            topics: page.items,
            next,
            more: topics.next().is_some(),
            pinned: None,
        };
        // This looks at all topics, so only the first page has it.
        if after.is_empty() && rights.allow(Right::Monitor, ALL) {
            let Usage { readers, removed_topics, tombstones, values, .. } = gossiper.usage();
            answer.pinned = Some(Pinned { readers, removed_topics, tombstones, values });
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
) -> Result<Json<RemovedTopic>, Refusal> {
    rights.require(Right::Admin, &literal(&name))?;
    let is_removed = topic.clear().await?;
    Archive::of(&gossiper, &name).clear().await?;
    Ok(Json(RemovedTopic { removed: is_removed }))
}
