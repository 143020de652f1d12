//! Leaves a node that says that it is isolated, if another one has caught up.
//!
//! The other nodes are asked in the background, so a lone reachable node serves at its usual speed. The clients for
//! Python and JavaScript use the same times.

use std::time::Duration;

use futures_util::future::select_ok;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use super::{Remote, Status};
use crate::Failure;

/// Requests wait this long for a search. That is enough for a healthy node nearby.
const PATIENCE: Duration = Duration::from_millis(250);
/// A search ends after this time, and the next one begins no earlier.
const PERIOD: Duration = Duration::from_secs(2);
/// After the end of a search, requests don't wait for the next searches for this long.
const STRANDED_FOR: Duration = Duration::from_secs(5);

/// Asks the other nodes for their status once.
#[derive(Clone)]
pub(super) struct Search {
    pub(super) isolated: usize,
    began: Instant,
    patience: Duration,
    found: watch::Receiver<Option<usize>>,
}

impl Search {
    pub(super) fn start(
        remote: &Remote,
        isolated: usize,
        is_awaited: bool,
    ) -> Result<Self, Failure> {
        let (probe, mut checks) = (remote.probe()?, Vec::new());
        for (index, node) in remote.nodes.iter().enumerate().filter(|it| it.0 != isolated) {
            let response = node.client().execute(remote.address(index, &probe)?);
            checks.push(Box::pin(async move {
                let status = Status::of_headers(response.await.map_err(drop)?.headers());
                status.filter(|it| it.is_caught_up_with_others()).map(|_| index).ok_or(())
            }));
        }
        let (sender, found) = watch::channel(None);
        tokio::spawn(async move {
            if let Ok(Ok((node, _))) = timeout(PERIOD, select_ok(checks)).await {
                sender.send_replace(Some(node));
            }
        });
        let patience = if is_awaited { PATIENCE } else { Duration::ZERO };
        Ok(Self { isolated, began: Instant::now(), patience, found })
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.began.elapsed() >= PERIOD
    }

    pub(super) fn is_recent(&self) -> bool {
        self.began.elapsed() < PERIOD + STRANDED_FOR
    }

    /// Returns the node that has caught up, unless finding one takes too long.
    pub(super) async fn outcome(mut self) -> Option<usize> {
        if self.began.elapsed() < self.patience {
            _ = timeout_at(self.began + self.patience, self.found.changed()).await;
        }
        *self.found.borrow()
    }
}
