//! The history of a key, in pages. It includes the values that the cluster keeps for good revisions.

use axum::Json;
use axum::extract::State;
use gossiper_net::{Gossiper, HistoryPosition, MessageId};
use gossiperd_api::Message;
use gossiperd_api::answer::KeyHistory;
use gossiperd_api::request::Paging;
use serde::Deserialize;

use super::building;
use super::extract::{Metered, One, Params, Segments, Topics};
use super::json::{PAGE_MEMORY, Page};
use crate::refusal::{Refusal, bad};
use crate::rollout::Archive;

#[derive(Deserialize)]
pub(super) struct Key {
    key: String,
}

pub(super) async fn page(
    State(gossiper): State<Gossiper>,
    Topics(One { topic, name }): Topics<One>,
    Segments(Key { key }): Segments<Key>,
    Params(Paging { after, limit }): Params<Paging>,
    exchange: Metered,
) -> Result<Json<KeyHistory>, Refusal> {
    let start = Some(&after).filter(|it| !it.is_empty()).map(|it| it.parse::<HistoryPosition>());
    let start = start.transpose().map_err(|_| bad("after: pass the `next` of an earlier page"))?;
    let read = move || {
        let archive = Archive::of(&gossiper, &name);
        // The history must stay readable if the disk has damaged a copy.
        let mut kept = archive.values_of(&key).unwrap_or_default();
        if let Some(start) = rank(&after) {
            kept.retain(|rank, _| *rank < start);
        }
        let (mut page, mut changes, mut next) =
            (Page::<Message>::new(limit), topic.key_history(&key, start), after);
        let mut retained = changes.next().transpose()?;
        while !page.is_full() {
            let rank = retained.as_ref().map(|it| (it.message.version.unwrap_or(0), it.message.id));
            if let Some(entry) = kept.last_entry().filter(|it| Some(*it.key()) >= rank) {
                let ((version, id), (revision, file)) = entry.remove_entry();
                if rank != Some((version, id))
                    && let Ok(message) = archive.message(&file)
                {
                    page.push(&message);
                    page.items.last_mut().expect("it was just added").kept_for = Some(revision);
                    next = format!("{version}.{id}");
                }
                continue;
            }
            let Some(change) = retained.take() else { break };
            retained = changes.next().transpose()?;
            page.push(&change.message);
            let json = page.items.last_mut().expect("it was just added");
            json.current = change.is_current;
            json.conflict_with = change.conflicts.iter().map(ToString::to_string).collect();
            next = change.position.to_string();
        }
        let more = retained.is_some() || !kept.is_empty();
        Ok(Json(KeyHistory { changes: page.items, more, next }))
    };
    building(exchange.0, PAGE_MEMORY, read).await?
}

/// The version and the id in a [`HistoryPosition`].
fn rank(position: &str) -> Option<(u64, MessageId)> {
    let (version, id) = position.split_once('.')?;
    Some((version.parse().ok()?, id.parse().ok()?))
}
