//! The newest values of some topics, kept current over several nodes.
//!
//! `view/link.rs` keeps a stream open at the best node, in a task of its own. `view/state.rs` decides what
//! its events mean, without I/O. A key never goes back to an older value. It vanishes only when it is
//! removed, when its TTL ends, or when a node that has caught up lacks it.

mod entry;
mod link;
mod state;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

pub(crate) use self::entry::{Entry, Removal};
use self::link::Link;
use self::state::{EXPIRY_GRACE, Input, State};
use crate::Failure;
use crate::cli::Client;
use crate::remote::Remote;

/// How many events may wait for a slow consumer. After that, the node waits.
const QUEUE: usize = 64;

/// A change of a [`View`].
#[derive(Debug)]
pub(crate) enum Update {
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
}

/// How a [`View`] differs from the usual one.
#[derive(Default)]
pub(crate) struct Options {
    /// Only the keys that begin with this.
    pub(crate) prefix: String,
    /// Fail if no node has answered after this time, or if the URL isn't a node's.
    pub(crate) first_answer_within: Option<Duration>,
    /// Report every tombstone that a node has, also for keys that the view never had.
    pub(crate) has_tombstones: bool,
}

pub(crate) struct View {
    state: State,
    inputs: mpsc::Receiver<Result<Input, Failure>>,
    link: JoinHandle<()>,
    /// When `next` has returned, until it is called again.
    returned_at: Option<Instant>,
    /// After a pause of the consumer, renewals may still wait in the socket.
    no_expiry_before: Instant,
}

impl View {
    /// Begins to follow these patterns. It waits for a node without a time limit.
    pub(crate) fn open(
        client: &Client,
        patterns: Vec<String>,
        options: Options,
    ) -> Result<Self, Failure> {
        let (remote, (sender, inputs)) = (Remote::for_reads(client)?, mpsc::channel(QUEUE));
        let state = State::new(options.has_tombstones);
        let link = tokio::spawn(async move {
            let Err(error) = Link::new(&remote, patterns, options, &sender).run().await;
            _ = sender.send(Err(error)).await;
        });
        Ok(Self { state, inputs, link, returned_at: None, no_expiry_before: Instant::now() })
    }

    /// Waits for a change. It only fails if trying again can't help. This method is cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Update, Failure> {
        if self.returned_at.take().is_some_and(|at| at.elapsed() > EXPIRY_GRACE / 2) {
            self.no_expiry_before = Instant::now() + EXPIRY_GRACE;
        }
        loop {
            if let Some(update) = self.state.take_update() {
                self.returned_at = Some(Instant::now());
                return Ok(update);
            }
            let expiry = self.state.next_expiry().map(|at| at.max(self.no_expiry_before));
            tokio::select! {
                input = self.inputs.recv() => {
                    self.state.handle(input.ok_or("the stream has ended")??, Instant::now());
                }
                () = sleep_until(expiry.unwrap_or_else(Instant::now)), if expiry.is_some() => {
                    self.state.expire(Instant::now());
                }
            }
        }
    }

    /// Sorted by topic and key. They can be ahead of the updates, but not at [`Update::Live`].
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.state.entries()
    }

    /// Whether the view has all values of a node that has caught up. Only then does a missing key have no
    /// value.
    pub(crate) fn is_current(&self) -> bool {
        self.state.is_current()
    }
}

impl Drop for View {
    fn drop(&mut self) {
        self.link.abort();
    }
}
