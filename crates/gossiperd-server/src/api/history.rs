//! The messages of a topic, in pages.

use axum::Json;
use axum::extract::State;
use axum::http::Method;
use gossiper_net::{Closed, Gossiper, Since, SubscribeError, Update, literal};
use gossiperd_api::Code;
use gossiperd_api::answer::History;
use gossiperd_api::request::HistoryPaging;

use super::extract::{Caller, Metered, One, Params, Topics, position};
use super::json::{PAGE_MEMORY, Page};
use super::{blocking, readers};
use crate::refusal::{Refusal, bad, unavailable};

pub(super) async fn page(
    State(gossiper): State<Gossiper>,
    Topics(One { name, topic }): Topics<One>,
    Params(HistoryPaging { after, limit, reader }): Params<HistoryPaging>,
    method: Method,
    rights: Caller,
    exchange: Metered,
) -> Result<Json<History>, Refusal> {
    let mut follower = match (reader, after) {
        (Some(_), Some(_)) => {
            return Err(bad("a reader takes no `after`: acknowledge `next` to get the next page"));
        }
        (Some(reader), None) => {
            let patterns = vec![literal(&name)];
            readers::follow(gossiper, &reader, patterns, Since::Start, &method, &rights).await?
        }
        (None, Some(after)) => {
            let after = position("after", &after)?;
            blocking(move || topic.follow(after)).await?
        }
        (None, None) => topic.follow(Since::Start),
    };
    exchange.reserve_response(PAGE_MEMORY).await?;
    let (mut page, mut is_truncated, mut end) = (Page::new(limit), false, None);
    let has_more = loop {
        // Beyond the end of the page, this only looks for one more message.
        if page.is_full() {
            end = Some(follower.bookmark());
        }
        match follower.next().await.ok_or_else(|| unavailable(Closed))?? {
            Update::Restarted => {
                return Err(bad(SubscribeError::UnknownPosition).with(Code::UnknownPosition));
            }
            Update::Live => break false,
            _ if end.is_some() => break true,
            Update::Message(message) => page.push(&message),
            Update::Truncated => is_truncated = true,
            _ => {}
        }
    };
    let next = end.unwrap_or_else(|| follower.bookmark()).to_string();
    Ok(Json(History { messages: page.items, more: has_more, next, truncated: is_truncated }))
}
