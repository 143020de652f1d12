//! The history of a key, in pages.

use axum::Json;
use gossiper_net::HistoryPosition;
use serde::Deserialize;
use serde_json::{Value, json};

use super::building;
use super::extract::{Metered, One, Params, Segments, Topics};
use super::json::{PAGE_MEMORY, Page};
use super::refusal::{Refusal, bad};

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
    Topics(One { topic, .. }): Topics<One>,
    Segments(Key { key }): Segments<Key>,
    Params(Paging { after, limit }): Params<Paging>,
    exchange: Metered,
) -> Result<Json<Value>, Refusal> {
    let start = Some(&after).filter(|it| !it.is_empty()).map(|it| it.parse::<HistoryPosition>());
    let start = start.transpose().map_err(|_| bad("after: pass the `next` of an earlier page"))?;
    let read = move || {
        let (mut page, mut changes, mut next) =
            (Page::new(limit), topic.key_history(&key, start), after);
        while !page.is_full()
            && let Some(change) = changes.next().transpose()?
        {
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
        let mut answer = json!({ "next": next, "more": changes.next().is_some() });
        answer["changes"] = page.items.into();
        Ok(Json(answer))
    };
    building(exchange.0, PAGE_MEMORY, read).await?
}
