//! Asks the cluster to keep the revisions that an agent runs and has proven.

use std::time::Duration;

use gossiperd_api::answer::Claimed;
use gossiperd_api::rollout::Claim;
use gossiperd_client::remote::{Remote, refusal};
use gossiperd_client::{RETRY_PAUSE, note};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, StatusCode};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::{Config, Failure};

/// The longest pause before a claim is repeated. The node may have to read the whole topic each time.
const PAUSE_MAX: Duration = Duration::from_secs(5 * 60);
/// A report waits this long for its claim, so that `--wait-applied` usually ends after the revision is kept.
const REPORT_WAITS: Duration = Duration::from_secs(5);

/// Copying a large revision takes a node a while, so claims are sent beside the heartbeats.
pub(super) struct Claims<'a> {
    args: &'a Config,
    node: Remote,
    wanted: watch::Sender<Option<Claim>>,
    /// The last claim that was sent, and why the node has refused it.
    sent: watch::Sender<(Option<Claim>, Option<String>)>,
}

impl<'a> Claims<'a> {
    pub(super) fn new(args: &'a Config) -> Result<Self, Failure> {
        let (wanted, sent) = Default::default();
        Ok(Self { args, node: Remote::for_writes(&args.client)?, wanted, sent })
    }

    /// Returns why the cluster doesn't keep the agent's revision, if it has said so.
    pub(super) async fn make(&self, claim: Option<Claim>) -> Option<String> {
        if *self.wanted.borrow() != claim {
            self.wanted.send_replace(claim.clone());
            // Heartbeats wait as well.
            let patience = REPORT_WAITS.min(self.args.dead_after / 4);
            _ = timeout(patience, self.sent.subscribe().wait_for(|(sent, _)| *sent == claim)).await;
        }
        self.sent.borrow().1.clone()
    }

    /// The agent has a new connection, perhaps to a node that was upgraded or restored.
    pub(super) fn repeat(&self) {
        self.wanted.send_modify(|_| {});
    }

    pub(super) async fn run(&self) -> Result<(), Failure> {
        let (mut wanted, mut pause) = (self.wanted.subscribe(), RETRY_PAUSE);
        loop {
            let claim = wanted.borrow_and_update().clone();
            let outcome = match claim.as_ref().filter(|it| !it.is_empty()) {
                Some(claim) => self.send(claim).await,
                None => Ok(true),
            };
            let is_limit =
                |error: &&Failure| refusal(error) == Some(StatusCode::INSUFFICIENT_STORAGE);
            // Other errors also stop the reports, which say so.
            let reason = outcome.as_ref().err().filter(is_limit).map(ToString::to_string);
            let (_, known) = self.sent.send_replace((claim, reason.clone()));
            if let Some(reason) = reason.filter(|it| Some(it) != known.as_ref()) {
                note(&format!("warning: the cluster doesn't keep this revision: {reason}"));
            }
            tokio::select! {
                changed = wanted.changed() => pause = changed.map(|()| RETRY_PAUSE)?,
                () = sleep(pause), if !matches!(outcome, Ok(true)) => pause = PAUSE_MAX.min(pause * 2),
            }
        }
    }

    /// Returns whether the node is done with the claim.
    async fn send(&self, claim: &Claim) -> Result<bool, Failure> {
        let request =
            self.node.request(Method::POST, &["v1", "topics", &self.args.topic, "revisions"])?;
        let request =
            request.header(CONTENT_TYPE, "application/json").body(serde_json::to_vec(claim)?);
        Ok(self.node.call::<Claimed>(request).await?.complete)
    }
}
