//! Searches lists, and reads a topic backwards.

use std::io;
use std::time::{Duration, Instant};

use axum::Json;
use gossiper_net::Message;
use gossiperd_api::Code;
use gossiperd_api::answer::Newest;
use gossiperd_api::request::NewestPaging;

use super::building;
use super::extract::{Metered, One, Params, Topics, position};
use super::json::{PAGE_MEMORY, Page};
use crate::refusal::{Refusal, bad};

/// A page of a search ends after this time, even if it is empty.
const SEARCH_TIME: Duration = Duration::from_millis(25);

/// The parameter `contains`. It ignores case, and matches everything if it is empty.
pub(super) struct Search {
    text: String,
    /// When it looked at its first message. So each page gets further than the last one.
    since: Option<Instant>,
}

/// Sigma has a different lowercase form at the end of a word.
fn fold(text: &str) -> String {
    let text = text.to_lowercase();
    if text.is_ascii() { text } else { text.replace('ς', "σ") }
}

impl Search {
    pub(super) fn new(text: &str) -> Self {
        Self { text: fold(text), since: None }
    }

    pub(super) fn is_in(&mut self, text: &str) -> bool {
        self.since.get_or_insert_with(Instant::now);
        self.text.is_empty() || fold(text).contains(&self.text)
    }

    pub(super) fn matches(&mut self, message: &Message) -> bool {
        self.is_in(message.key.as_deref().unwrap_or_default())
            || self.is_in(&String::from_utf8_lossy(&message.payload))
    }

    pub(super) fn is_over(&self) -> bool {
        !self.text.is_empty() && self.since.is_some_and(|since| since.elapsed() > SEARCH_TIME)
    }
}

pub(super) async fn newest(
    Topics(One { topic, .. }): Topics<One>,
    Params(NewestPaging { after, limit, contains }): Params<NewestPaging>,
    exchange: Metered,
) -> Result<Json<Newest>, Refusal> {
    let mut next = after.map(|it| position("after", &it)).transpose()?.map(|it| it.position());
    building(exchange.0, PAGE_MEMORY, move || {
        let (mut page, mut search) = (Page::new(limit), Search::new(&contains));
        let (mut messages, mut is_truncated) =
            (topic.newest(next).map_err(|error| bad(error).with(Code::UnknownPosition))?, false);
        while !page.is_full()
            && !search.is_over()
            && let Some(message) = messages.next()
        {
            let message = match message {
                // A damaged message must not hide the earlier ones.
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    is_truncated = true;
                    continue;
                }
                message => message?,
            };
            next = Some(message.position);
            if search.matches(&message) {
                page.push(&message);
            }
        }
        let (more, next) = (messages.next().is_some(), next.map(|next| next.to_string()));
        Ok(Json(Newest { messages: page.items, more, next, truncated: is_truncated }))
    })
    .await?
}
