//! Notices when the node can't store messages while the other members go on. Its subscribers would
//! miss everything meanwhile, so their streams end, and they move to another node.

use std::future::pending;
use std::time::{Duration, Instant};

use gossiper_net::Gossiper;
use tokio::sync::watch;
use tokio::time::sleep;

/// Many failures end with the next attempt. After about this time, the node is down for its peers.
const FAILS_FOR: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(250);

pub(crate) struct Outage {
    gossiper: Gossiper,
    /// The failure, once it has lasted for `FAILS_FOR`.
    lasting: watch::Sender<Option<String>>,
}

impl Outage {
    pub(crate) fn new(gossiper: Gossiper) -> Self {
        Self { gossiper, lasting: watch::Sender::new(None) }
    }

    /// Why the node may be missing messages of other members right now.
    pub(crate) fn failure(&self) -> Option<String> {
        let error = self.gossiper.storage_error().filter(|_| self.gossiper.members().len() > 1)?;
        Some(format!("the node can't store messages: {error}"))
    }

    pub(crate) fn lasting_failure(&self) -> Option<String> {
        self.lasting.borrow().clone()
    }

    /// Waits for a lasting failure. This method is cancel safe.
    pub(crate) async fn wait(&self) -> String {
        let mut lasting = self.lasting.subscribe();
        let failure = lasting.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        match failure {
            Some(failure) => failure,
            None => pending().await,
        }
    }

    /// Keeps the state up to date, and never returns.
    pub(crate) async fn watch(&self) {
        let mut since = None;
        loop {
            let failure = self.failure();
            since = failure.as_ref().map(|_| since.unwrap_or_else(Instant::now));
            let failure = failure.filter(|_| since.is_some_and(|it| it.elapsed() >= FAILS_FOR));
            // Each change wakes all idle streams.
            if failure != self.lasting_failure() {
                self.lasting.send_replace(failure);
            }
            sleep(POLL).await;
        }
    }
}
