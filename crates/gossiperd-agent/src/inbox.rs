//! Follows the topic, and passes its changes to the rounds, so that a slow hook doesn't stall the stream.

use std::cell::RefCell;

use gossiperd_api::literal;
use gossiperd_api::rollout::change::Change;
use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::rollout::stage::OVERRIDE_KEY;
use gossiperd_client::revisions::change;
use gossiperd_client::view::{ClusterIds, Options, Update, View};
use tokio::sync::Notify;

use super::agent::{News, Source};
use crate::{Config, Failure};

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
    pub(super) async fn follow(&self, args: &Config) -> Result<(), Failure> {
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
                        Some(change(&entry.message, Some(entry.value.clone()))),
                    );
                }
                // No tombstone says that the key was removed, so its file stays.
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
                Update::Live => {
                    (is_live, source.has_values) = (true, true);
                    note_lost_keys(&mut source, &view);
                }
                Update::Lost => note_lost_keys(&mut source, &view),
                _ => {}
            }
            source.is_caught_up = is_live && view.is_caught_up();
            source.has_stale_values = is_live && view.has_stale_values();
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

fn note_lost_keys(source: &mut Source, view: &View) {
    source.lost = view.lost_keys().map(|(_, key)| key.into()).collect();
    source.lacking = view.lacking_keys().map(|(_, key)| key.into()).collect();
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
