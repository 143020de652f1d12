//! The history of a key, in pages. It includes the values that the cluster keeps for good revisions.

use axum::Json;
use axum::extract::State;
use gossiper_net::{Gossiper, HistoryPosition, MessageId};
use serde::Deserialize;
use serde_json::{Value, json};

use super::building;
use super::extract::{Metered, One, Params, Segments, Topics};
use super::json::{PAGE_MEMORY, Page};
use super::refusal::{Refusal, bad};
use crate::rollout::Archive;

#[derive(Deserialize)]
pub(super) struct Key {
    key: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Paging {
    #[serde(default)]
    after: String,
    limit: Option<usize>,
}

pub(super) async fn page(
    State(gossiper): State<Gossiper>,
    Topics(One { topic, name }): Topics<One>,
    Segments(Key { key }): Segments<Key>,
    Params(Paging { after, limit }): Params<Paging>,
    exchange: Metered,
) -> Result<Json<Value>, Refusal> {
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
            (Page::new(limit), topic.key_history(&key, start), after);
        let mut retained = changes.next().transpose()?;
        while !page.is_full() {
            let rank = retained.as_ref().map(|it| (it.message.version.unwrap_or(0), it.message.id));
            if let Some(entry) = kept.last_entry().filter(|it| Some(*it.key()) >= rank) {
                let ((version, id), (revision, file)) = entry.remove_entry();
                if rank != Some((version, id))
                    && let Ok(message) = archive.message(&file)
                {
                    page.push(&message);
                    page.items.last_mut().expect("it was just added")["kept_for"] = json!(revision);
                    next = format!("{version}.{id}");
                }
                continue;
            }
            let Some(change) = retained.take() else { break };
            retained = changes.next().transpose()?;
            page.push(&change.message);
            let json = page.items.last_mut().expect("it was just added");
            json["version"] = change.message.version.into();
            if change.is_current {
                json["current"] = true.into();
            }
            if !change.conflicts.is_empty() {
                json["conflict_with"] = change.conflicts.iter().map(ToString::to_string).collect();
            }
            next = change.position.to_string();
        }
        let mut answer = json!({ "next": next, "more": retained.is_some() || !kept.is_empty() });
        answer["changes"] = page.items.into();
        Ok(Json(answer))
    };
    building(exchange.0, PAGE_MEMORY, read).await?
}

/// The version and the id in a [`HistoryPosition`].
fn rank(position: &str) -> Option<(u64, MessageId)> {
    let (version, id) = position.split_once('.')?;
    Some((version.parse().ok()?, id.parse().ok()?))
}
