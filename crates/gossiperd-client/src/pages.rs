//! Reads the lists that a node sends page by page.

use std::collections::{BTreeSet, HashMap};
use std::ops::Bound::{Excluded, Unbounded};

use gossiperd_api::KeyEntry;
use gossiperd_api::answer::{KeyHistory, Keys, Pinned, Topic, Topics};
use gossiperd_api::changes::StoredChange;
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
    visit: impl FnMut(&KeyEntry) -> Result<(), Failure>,
) -> Result<(), Failure> {
    KeyList::new(node, topic, false).read_prefix(prefix, visit).await
}

/// Reads a topic's values, and collects the tombstones between them.
pub struct KeyList<'a> {
    node: &'a Remote,
    topic: &'a str,
    wants_tombstones: bool,
    tombstones: Vec<StoredChange>,
    staleness: Option<String>,
}

impl<'a> KeyList<'a> {
    pub fn new(node: &'a Remote, topic: &'a str, wants_tombstones: bool) -> Self {
        Self { node, topic, wants_tombstones, tombstones: Vec::new(), staleness: None }
    }

    pub fn topic(&self) -> &'a str {
        self.topic
    }

    /// Describes a node that wasn't current when it sent one of the pages.
    pub fn staleness(&self) -> Option<String> {
        self.staleness.clone()
    }

    /// The wanted tombstones of all pages.
    pub fn into_tombstones(self) -> Vec<StoredChange> {
        self.tombstones
    }

    /// See [`each_key`].
    pub async fn read_prefix(
        &mut self,
        prefix: &str,
        mut visit: impl FnMut(&KeyEntry) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut after = String::new();
        loop {
            let page = self.page(prefix, after).await?;
            warn_if_stale(self.node);
            page.keys.iter().try_for_each(&mut visit)?;
            if !page.more {
                return Ok(());
            }
            after = page.next;
        }
    }

    /// Returns the entries of those of these keys that have a value. It skips the pages between them.
    pub async fn read_keys(
        &mut self,
        keys: &BTreeSet<&str>,
    ) -> Result<HashMap<String, KeyEntry>, Failure> {
        let (mut entries, mut next) = (HashMap::new(), String::new());
        while let Some(key) = keys.range::<str, _>((Excluded(&*next), Unbounded)).next() {
            // A page begins after a key, and each key sorts after its own beginning.
            let beginning = &key[..key.char_indices().last().map_or(0, |(at, _)| at)];
            let page = self.page("", beginning.max(&next).into()).await?;
            let wanted = page.keys.into_iter().filter(|entry| keys.contains(entry.key()));
            entries.extend(wanted.map(|entry| (entry.key().to_owned(), entry)));
            if !page.more {
                break;
            }
            next = page.next;
        }
        Ok(entries)
    }

    async fn page(&mut self, prefix: &str, after: String) -> Result<Keys, Failure> {
        let (prefix, tombstones) = (prefix.into(), self.wants_tombstones);
        let query = KeyListing { limit: LIMIT, prefix, after, tombstones, ..KeyListing::default() };
        let request = self.node.request(Method::GET, &["v1", "topics", self.topic, "keys"])?;
        let mut page: Keys = self.node.call(request.query(&query)).await?;
        self.staleness = self.staleness.take().or_else(|| self.node.staleness());
        self.tombstones.append(&mut page.tombstones);
        Ok(page)
    }
}

/// Like [`each_key`], for the topics. Returns their pinned bytes, if the node says.
pub async fn each_topic(
    node: &Remote,
    mut visit: impl FnMut(&Topic) -> Result<(), Failure>,
) -> Result<Option<Pinned>, Failure> {
    let mut query = TopicListing { limit: LIMIT, ..TopicListing::default() };
    let mut pinned = None;
    loop {
        let request = node.request(Method::GET, &["v1", "topics"])?;
        let page: Topics = node.call(request.query(&query)).await?;
        warn_if_stale(node);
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
