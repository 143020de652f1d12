//! Reads the lists that a node sends page by page.

use gossiperd_api::KeyEntry;
use gossiperd_api::answer::{KeyHistory, Keys, Pinned, Topic, Topics};
use gossiperd_api::request::{KeyListing, Paging, TopicListing};
use reqwest::Method;

use crate::remote::Remote;
use crate::{Failure, warn_if_stale};

/// The most items that a node puts on a page.
pub(crate) const LIMIT: Option<usize> = Some(1_000);

/// Visits the entries of the keys that begin with a prefix, and warns if they may be stale.
pub async fn each_key(
    node: &Remote,
    topic: &str,
    prefix: &str,
    mut visit: impl FnMut(&KeyEntry) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut query = KeyListing { limit: LIMIT, prefix: prefix.into(), ..KeyListing::default() };
    let mut has_warned = false;
    loop {
        let request = node.request(Method::GET, &["v1", "topics", topic, "keys"])?;
        let page: Keys = node.call(request.query(&query)).await?;
        has_warned = has_warned || warn_if_stale(node);
        // Version 0.4 sends all keys.
        page.keys.iter().filter(|it| it.key().starts_with(prefix)).try_for_each(&mut visit)?;
        if !page.more {
            return Ok(());
        }
        query.after = page.next;
    }
}

/// Like [`each_key`], for the topics. Returns their pinned bytes, if the node says.
pub async fn each_topic(
    node: &Remote,
    mut visit: impl FnMut(&Topic) -> Result<(), Failure>,
) -> Result<Option<Pinned>, Failure> {
    let mut query = TopicListing { limit: LIMIT, ..TopicListing::default() };
    let (mut has_warned, mut pinned) = (false, None);
    loop {
        let request = node.request(Method::GET, &["v1", "topics"])?;
        let page: Topics = node.call(request.query(&query)).await?;
        has_warned = has_warned || warn_if_stale(node);
        page.topics.iter().try_for_each(&mut visit)?;
        pinned = pinned.or(page.pinned);
        if !page.more {
            return Ok(pinned);
        }
        query.after = page.next;
    }
}

/// Returns one page of a key's changes. For the first page, `after` is empty.
pub async fn key_history(
    node: &Remote,
    topic: &str,
    key: &str,
    after: &str,
) -> Result<KeyHistory, Failure> {
    let request = node.request(Method::GET, &["v1", "topics", topic, "history", key])?;
    node.call(request.query(&Paging { after: after.into(), limit: None })).await
}
