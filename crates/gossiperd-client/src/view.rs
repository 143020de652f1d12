//! The newest values of some topics, kept current over several nodes.
//!
//! `view/link.rs` keeps a stream open at the best node, in a task of its own. `view/state.rs` decides what
//! its events mean, without I/O. A key never goes back to an older value. It vanishes only when it is
//! removed, when its TTL ends, or when a node that has caught up lacks it, and the cluster can't have
//! lost it.

#[cfg(test)]
mod cases;
mod cluster;
mod entry;
#[cfg(test)]
mod histories;
mod input;
mod link;
mod lost;
mod record;
mod state;
#[cfg(test)]
mod tests;
mod trust;

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout_at};

pub use self::cluster::ClusterIds;
pub use self::entry::{Entry, Removal};
use self::input::Input;
use self::link::Link;
use self::state::State;
use crate::remote::Remote;
use crate::{Failure, Target};

/// How many events may wait for a slow consumer. After that, the node waits.
const QUEUE: usize = 64;
/// [`View::read_until`] waits this much longer for the first values. A view distrusts a node that lags for two
/// seconds, and the error of [`Options::first_answer_within`] says more than a timeout.
const FIRST_VALUES_SLACK: Duration = Duration::from_secs(3);

/// A change of a [`View`].
#[derive(Debug)]
pub enum Update {
    /// A key is new, or has other bytes.
    Set(Arc<Entry>),
    /// A key was set to the same bytes again.
    Renewed(Arc<Entry>),
    Removed(Removal),
    /// The node can't read this value. The view keeps the one that it has.
    Damaged {
        topic: String,
        key: String,
    },
    /// A node sends all its values again. Only those that differ are updates.
    Restarted,
    /// The first values are complete, or those after [`Self::Restarted`].
    Live,
    /// [`View::is_current`] has changed.
    Currency {
        is_current: bool,
    },
    /// [`View::cluster`], [`View::is_foreign`], or [`View::has_stale_values`] may have changed.
    Cluster,
    /// [`View::lost_keys`] has changed.
    Lost,
}

/// How far a [`View`] has got with a node's values.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    /// No node has sent all its values.
    Partial,
    /// A node has sent all its values, but they may be stale.
    Complete,
    /// See [`View::is_current`].
    Current,
}

/// How a [`View`] differs from the usual one.
#[derive(Default)]
pub struct Options {
    /// Only the keys that begin with this.
    pub prefix: String,
    /// Fail if no node has answered after this time, or if the URL isn't a node's.
    pub first_answer_within: Option<Duration>,
    /// Report every tombstone that a node has, also for keys that the view never had. After a reconnect, it may
    /// report only the new ones.
    pub has_tombstones: bool,
    /// Ask the node to leave out the changes that only renew a TTL.
    pub skips_renewals: bool,
}

pub struct View {
    state: State,
    inputs: mpsc::Receiver<Result<Input, Failure>>,
    link: JoinHandle<()>,
    /// Asks the link for a stream that has all tombstones.
    doubt: Arc<Notify>,
}

impl View {
    /// Begins to follow these patterns. It waits for a node without a time limit.
    pub fn open(client: &Target, patterns: Vec<String>, options: Options) -> Result<Self, Failure> {
        Ok(Self::open_at(Arc::new(Remote::for_reads(client)?), patterns, options))
    }

    /// Like [`Self::open`], for one of many views in a row. A new [`Remote`] would read the root certificates again.
    pub fn open_at(remote: Arc<Remote>, patterns: Vec<String>, options: Options) -> Self {
        let (sender, inputs) = mpsc::channel(QUEUE);
        let (state, doubt) = (State::new(&options), Arc::new(Notify::new()));
        let heard = doubt.clone();
        let link = tokio::spawn(async move {
            let Err(error) = Link::new(&remote, patterns, options, &sender, &heard).run().await;
            _ = sender.send(Err(error)).await;
        });
        Self { state, inputs, link, doubt }
    }

    /// Waits for a change. It only fails if trying again can't help. This method is cancel safe.
    pub async fn next(&mut self) -> Result<Update, Failure> {
        loop {
            if let Some(update) = self.state.take_update() {
                return Ok(update);
            }
            let wakeup = self.state.next_wakeup();
            // After a pause of the consumer, renewals may wait in the queue, and must precede the timers.
            let input = tokio::select! {
                biased;
                input = self.inputs.recv() => input.ok_or("the stream has ended")??,
                () = sleep_until(wakeup.unwrap_or_else(Instant::now)), if wakeup.is_some() => Input::Tick,
            };
            let time_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
            self.state.handle(input, Instant::now(), time_ms);
            if self.state.take_doubt() {
                self.doubt.notify_one();
            }
        }
    }

    /// Passes the updates to `take` until the view has reached `goal`, and returns how far it has got. It gives up
    /// `patience` after the values are complete. Before that, it only gives up on a silent node, because a large
    /// topic takes a while.
    pub async fn read_until(
        &mut self,
        goal: Progress,
        patience: Duration,
        mut take: impl FnMut(Update) -> Result<(), Failure>,
    ) -> Result<Progress, Failure> {
        let (mut progress, mut deadline) = (Progress::Partial, None);
        while progress < goal {
            let until = deadline.unwrap_or_else(|| Instant::now() + patience + FIRST_VALUES_SLACK);
            let Ok(update) = timeout_at(until, self.next()).await else { break };
            match update? {
                Update::Live => {
                    progress = Progress::Complete;
                    deadline.get_or_insert_with(|| Instant::now() + patience);
                }
                Update::Currency { is_current: true } => progress = Progress::Current,
                update => take(update)?,
            }
        }
        Ok(progress)
    }

    /// Sorted by topic and key. They can be ahead of the updates, but not at [`Update::Live`].
    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.state.entries()
    }

    /// Whether the view has all values of a node that has caught up. Only then does a missing key have no
    /// value.
    pub fn is_caught_up(&self) -> bool {
        self.state.is_caught_up()
    }

    /// Whether the view has all values of an isolated node that has once been current.
    pub fn has_stale_values(&self) -> bool {
        self.state.has_stale_values()
    }

    /// Whether the view is caught up, and no key is damaged or lost.
    pub fn is_current(&self) -> bool {
        self.state.is_current()
    }

    /// The topics and keys for which the view keeps a change that the cluster has lacked for some seconds, as
    /// after a restore from a backup, or the loss of its data. The cluster's older values aren't passed on.
    pub fn lost_keys(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.state.lost_keys().iter().map(|(topic, key)| (&**topic, &**key))
    }

    /// The [lost keys](Self::lost_keys) for which the node has no value at all.
    pub fn lacking_keys(&self) -> impl Iterator<Item = (&str, &str)> {
        let lacking = self.state.lost_keys().iter().filter(|name| self.state.is_lacking(name));
        lacking.map(|(topic, key)| (&**topic, &**key))
    }

    /// The ids that the present node gives its cluster.
    pub fn cluster(&self) -> &ClusterIds {
        self.state.cluster()
    }

    /// Whether the present node has caught up, and belongs to another cluster than the `stored` one.
    pub fn is_foreign(&self, stored: &ClusterIds) -> bool {
        self.state.is_foreign(stored)
    }
}

impl Drop for View {
    fn drop(&mut self) {
        self.link.abort();
    }
}
