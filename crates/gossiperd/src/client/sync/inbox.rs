//! Follows the topic, and passes its changes to the rounds, so that a slow hook doesn't stall the stream.

use std::cell::RefCell;

use gossiper_net::literal;
use reqwest::{Method, StatusCode};
use serde_json::Value as Json;
use tokio::sync::Notify;

use super::agent::{News, Source};
use super::plan::{Change, Value};
use super::report::Stamp;
use super::stage::OVERRIDE_KEY;
use crate::Failure;
use crate::cli::SyncArgs;
use crate::client::format::payload;
use crate::client::view::{ClusterIds, Options, Update, View};
use crate::remote::{Remote, refusal};

/// A new machine looks at this many changes of a key.
const HISTORY_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Inbox {
    pub(super) news: RefCell<News>,
    pub(super) source: RefCell<Source>,
    pub(super) has_news: Notify,
    /// The agent has a new connection, perhaps to a cluster that has lost its report.
    pub(super) has_reconnected: Notify,
}

impl Inbox {
    pub(super) fn new(cluster: ClusterIds) -> Self {
        Self { source: RefCell::new(Source { cluster, ..Source::default() }), ..Self::default() }
    }

    /// It only returns if a node refuses the agent.
    pub(super) async fn follow(&self, args: &SyncArgs) -> Result<(), Failure> {
        loop {
            let first_answer_within = args.once.then_some(args.client.timeout);
            let options =
                Options { has_tombstones: true, first_answer_within, ..Options::default() };
            let view = View::open(&args.client, vec![literal(&args.topic)], options)?;
            let ended = self.follow_cluster(view, args.take_over).await;
            // A view never goes back, so another cluster needs another view.
            self.news.borrow_mut().clear();
            self.source.replace_with(|old| Source {
                moves: old.moves + 1,
                cluster: old.cluster.clone(),
                is_foreign: old.is_foreign,
                ..Source::default()
            });
            ended?;
            self.has_reconnected.notify_one();
        }
    }

    /// Returns when the node turns out to be of another cluster than the one before. A connection's first
    /// values go into the inbox together.
    async fn follow_cluster(&self, mut view: View, takes_over: bool) -> Result<(), Failure> {
        let (mut held, mut is_live) = (News::new(), false);
        loop {
            let update = view.next().await?;
            let mut source = self.source.borrow_mut();
            if has_moved(&mut source, &view, takes_over) {
                return Ok(());
            }
            match update {
                Update::Set(entry) | Update::Renewed(entry) if entry.key == OVERRIDE_KEY => {
                    (source.release, source.released_at) =
                        (Some(entry.value.clone()), entry.version);
                }
                Update::Removed(removal) if removal.key == OVERRIDE_KEY => source.release = None,
                Update::Set(entry) | Update::Renewed(entry) => {
                    held.insert(
                        entry.key.clone(),
                        Some(change(&entry.json, Some(entry.value.clone()))),
                    );
                }
                // A lone node that has lost its data lacks every key, and has caught up.
                Update::Removed(removal) if removal.is_inferred => {
                    _ = held.insert(removal.key, None)
                }
                Update::Removed(removal) => {
                    let id = removal.id.map(|id| id.to_string());
                    let stamp = Stamp { id, version: removal.version };
                    held.insert(removal.key, Some(Change { stamp, value: None }));
                }
                Update::Restarted => {
                    is_live = false;
                    self.has_reconnected.notify_one();
                }
                Update::Live => (is_live, source.has_values) = (true, true),
                Update::Lost => source.lost = view.lost_keys().map(|(_, key)| key.into()).collect(),
                _ => {}
            }
            source.is_caught_up = is_live && view.is_caught_up();
            if is_live {
                // Without a version, only a current node can vouch that a change is the newest.
                let is_ready = |change: &Option<Change>| {
                    source.is_caught_up
                        || change.as_ref().is_none_or(|it| it.stamp.version.is_some())
                };
                self.news.borrow_mut().extend(held.extract_if(.., |_, change| is_ready(change)));
                self.has_news.notify_one();
            }
        }
    }
}

/// Compares the node's cluster with the folder's. A node that doesn't know its cluster changes nothing.
fn has_moved(source: &mut Source, view: &View, takes_over: bool) -> bool {
    let is_foreign = view.is_foreign(&source.cluster);
    let is_home = !view.cluster().is_empty() && !view.cluster().is_foreign_to(&source.cluster);
    if !is_foreign && !is_home {
        return false;
    }
    if is_home || takes_over {
        source.cluster = view.cluster().clone();
    }
    let was_foreign = std::mem::replace(&mut source.is_foreign, is_foreign && !takes_over);
    is_foreign != was_foreign
}

/// `json` is the change as the API shows it.
pub(super) fn change(json: &Json, bytes: Option<Vec<u8>>) -> Change {
    let stamp =
        Stamp { id: json["id"].as_str().map(Into::into), version: json["version"].as_u64() };
    let mut value = bytes.map(Value::new);
    value.iter_mut().for_each(|it| it.has_ttl = json["lifetime_ms"].is_u64());
    Change { stamp, value }
}

pub(super) async fn fetch_history(
    node: &Remote,
    topic: &str,
    key: &str,
) -> Result<Vec<Change>, Failure> {
    let (mut changes, mut after) = (Vec::new(), None);
    loop {
        let request = node.request(Method::GET, &["v1", "topics", topic, "history", key])?;
        let page = match node.call(request.query(&[("after", &after)]), "changes").await {
            // Version 0.4.0 keeps no history.
            Err(error) if refusal(&error) == Some(StatusCode::NOT_FOUND) => return Ok(changes),
            page => page?,
        };
        for json in
            page["changes"].as_array().into_iter().flatten().take(HISTORY_MAX - changes.len())
        {
            let bytes = (json["removed"] != true).then(|| payload(json)).transpose()?;
            changes.push(change(json, bytes));
        }
        if page["more"] != true || changes.len() >= HISTORY_MAX {
            return Ok(changes);
        }
        after = page["next"].as_str().map(str::to_owned);
    }
}
