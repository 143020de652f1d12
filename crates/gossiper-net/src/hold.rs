//! A key that exists for as long as a program runs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::gossiper::Closed;
use crate::subscription::MessageId;
use crate::topic::{PublishError, Topic};

/// With this many renewals per TTL, one can fail, and the next is still in time.
const RENEWALS_PER_TTL: u32 = 3;

/// A key that is renewed in the background. See [`Topic::hold`].
///
/// Dropping it removes the key in the background. A program that is about to end calls
/// [`release`](Self::release) instead, or the key stays until its TTL ends. You can hold the same key
/// again at once, because the removal spares a newer value. A `Hold` keeps its node [running](crate#shutting-down).
#[derive(Debug)]
#[must_use = "dropping it removes the key"]
pub struct Hold {
    /// Dropping it ends the task.
    held: oneshot::Sender<()>,
    error: watch::Receiver<Option<PublishError>>,
    task: JoinHandle<Result<(), PublishError>>,
}

impl Topic {
    /// Sets a key with a TTL, and renews it three times per TTL until the [`Hold`] ends. If the program or
    /// its node dies, the key expires at the other nodes.
    ///
    /// This is presence, not a lock: several programs can hold the same key, and overwrite each other.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(gossiper: gossiper_net::Gossiper) -> Result<(), gossiper_net::PublishError> {
    /// let hold = gossiper.topic("workers").hold("w7", "10.0.0.7", Duration::from_secs(10)).await?;
    /// // Work.
    /// hold.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// If the first write fails, like [`set`](Self::set). A failed renewal is logged and tried again.
    pub async fn hold(
        &self,
        key: &str,
        value: impl Into<Bytes>,
        ttl: Duration,
    ) -> Result<Hold, PublishError> {
        let (value, written_at) = (value.into(), Instant::now());
        let last = self.set_for(key, value.clone(), ttl).await?.id();
        let ((held, released), (errors, error)) = (oneshot::channel(), watch::channel(None));
        let renewer =
            Renewer { topic: self.clone(), key: key.into(), value, ttl, last, written_at, errors };
        Ok(Hold { held, error, task: tokio::spawn(renewer.run(released)) })
    }
}

impl Hold {
    /// Why the last renewal has failed, if it has. The key may then expire.
    #[must_use]
    pub fn error(&self) -> Option<PublishError> {
        self.error.borrow().clone()
    }

    /// Stops the renewals, and removes the key, unless someone else has set it since the last renewal. Nodes
    /// [forget](crate::Edit::release) the key as soon as they would if it had expired.
    ///
    /// If the last renewal has [failed](Self::error), the hold can't recognize its own value, and removes any value. At a
    /// node that joins for the first time, the removal [waits for the cluster's values](crate::Gossiper::wait_for_values).
    ///
    /// # Errors
    ///
    /// Like [`Topic::remove`]. The key then expires instead.
    pub async fn release(self) -> Result<(), PublishError> {
        drop(self.held);
        self.task.await.map_err(|_| Closed)?
    }
}

/// One task makes all writes, so a renewal never overtakes the removal.
struct Renewer {
    topic: Topic,
    key: Arc<str>,
    value: Bytes,
    ttl: Duration,
    /// The last write that has succeeded.
    last: MessageId,
    /// When the last attempt began.
    written_at: Instant,
    errors: watch::Sender<Option<PublishError>>,
}

impl Renewer {
    async fn run(mut self, mut released: oneshot::Receiver<()>) -> Result<(), PublishError> {
        let period = (self.ttl / RENEWALS_PER_TTL).max(Duration::from_millis(1));
        loop {
            tokio::select! {
                biased;
                _ = &mut released => return self.remove().await,
                () = sleep(period.saturating_sub(self.written_at.elapsed())) => self.renew().await?,
            }
        }
    }

    /// Only fails if the node has shut down.
    async fn renew(&mut self) -> Result<(), Closed> {
        self.written_at = Instant::now();
        match self.topic.set_for(&self.key, self.value.clone(), self.ttl).await {
            Ok(sent) => {
                self.last = sent.id();
                self.errors.send_replace(None);
            }
            Err(error) => {
                let was_failing = self.errors.send_replace(Some(error.clone())).is_some();
                if let PublishError::Closed(closed) = error {
                    return Err(closed);
                }
                if !was_failing {
                    let (key, topic) = (&self.key, &self.topic.name);
                    tracing::warn!("can't renew the key {key:?} in {topic:?}: {error}");
                }
            }
        }
        Ok(())
    }

    async fn remove(&self) -> Result<(), PublishError> {
        let mut removal = self.topic.edit(&self.key);
        // A renewal that has failed may still have been stored, under an id that is unknown here.
        if self.errors.borrow().is_none() {
            // Unlike a read, a condition also sees a successor's write that is still in the node's queue.
            removal = removal.if_match([self.last]);
        }
        match removal.release(self.ttl).await {
            Ok(_) | Err(PublishError::Unmet { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
