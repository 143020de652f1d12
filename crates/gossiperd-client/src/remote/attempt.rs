//! One attempt of a request at one URL: how long it may take, and what its failure says about the request.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::select_all;
use humantime::format_duration;
use reqwest::Body;
use tokio::time::{sleep, timeout};

use super::errors::{Miss, advice, cause, is_passing, silent};
use super::{Answer, Call, Remote, not_a_node};
use crate::notes;

/// When a person learns what the command waits for.
const STATUS_AFTER: Duration = Duration::from_secs(2);
/// A request gets `--timeout` once more for each part of this size. With the default, this allows for the slowest link
/// that a node does: 14 kbit/s.
const BYTES_PER_TIMEOUT: usize = 32 << 10;
/// On a slow link, a probe queues behind the upload. So it gets up to this many timeouts, unless another URL answers.
const PROBE_TIMEOUTS_MAX: u32 = 4;
/// Twice the largest page, which has 4 MiB of payloads that JSON can make six times as long.
const BODY_MAX: usize = 64 << 20;

impl Remote {
    /// Asks one URL. A refusal that the other nodes would repeat counts as an answer, and so does a page.
    ///
    /// The body of a node's success may still be unread, so that a race between nodes downloads only one body.
    pub(super) async fn attempt(&self, node: usize, call: &Call) -> Result<Answer, Miss> {
        let mut answer = self.execute(node, call).await?;
        if !answer.status.is_success() {
            // The status is enough if the reason breaks off.
            _ = self.read_body(&mut answer, call).await;
        }
        answer.is_page = !answer.is_from_node(call.expected);
        if !is_passing(answer.status) {
            return Ok(answer);
        }
        let mut refused = self.refused(&answer);
        if self.has_several_nodes() && !answer.is_page {
            refused.reason = format!("{}: {}", self.nodes[node].origin(), refused.reason);
        }
        Err(Miss { error: refused.into(), may_have_applied: answer.status.is_server_error() })
    }

    /// Like [`Self::attempt`], with the whole body.
    pub(super) async fn attempt_whole(&self, node: usize, call: &Call) -> Result<Answer, Miss> {
        let mut answer = self.attempt(node, call).await?;
        self.read_body(&mut answer, call).await?;
        Ok(answer)
    }

    /// Reads the rest of an answer, unless it is a stream. That can take any time, as long as it makes progress.
    pub(super) async fn read_body(&self, answer: &mut Answer, call: &Call) -> Result<(), Miss> {
        if answer.is_stream() {
            return Ok(());
        }
        let Some(mut response) = answer.unread.take() else { return Ok(()) };
        let route = || self.nodes[answer.node].route(&answer.url);
        while answer.body.len() <= BODY_MAX {
            let reason = match timeout(self.timeout, response.chunk()).await {
                Ok(Ok(Some(chunk))) => {
                    answer.body.extend_from_slice(&chunk);
                    continue;
                }
                Ok(Ok(None)) if answer.is_cut(call.expected) => {
                    format!("the answer of {} broke off", route())
                }
                Ok(Ok(None)) => return Ok(()),
                Ok(Err(error)) => format!("the answer of {} broke off: {}", route(), cause(&error)),
                Err(_) => silent(&route(), self.timeout),
            };
            return Err(Miss::in_doubt(reason));
        }
        Err(Miss::in_doubt(not_a_node(&answer.url)))
    }

    /// Sends the request, and waits for the headers of its answer.
    async fn execute(&self, index: usize, call: &Call) -> Result<Answer, Miss> {
        let node = &self.nodes[index];
        let request = self.address(index, call).map_err(Miss::unapplied)?;
        let url = request.url().clone();
        let bytes = request.body().and_then(Body::as_bytes).map_or(0, <[u8]>::len);
        let parts = (bytes / BYTES_PER_TIMEOUT) as u32;
        let extension = self.timeout.saturating_mul(parts).saturating_add(call.work_max);
        let limit = self.timeout.saturating_add(self.allowance).saturating_add(extension);
        let answer = async {
            let mut answer = pin!(node.client().execute(request));
            if let Ok(answer) = timeout(STATUS_AFTER, &mut answer).await {
                return answer;
            }
            notes::status(&match extension.is_zero() {
                true => format!("waiting up to {} for {url}", format_duration(limit)),
                false => format!("waiting for {url}, as long as its node is alive"),
            });
            answer.await
        };
        let silence = tokio::select! {
            biased;
            answer = answer => return match answer {
                Ok(response) => Ok(Answer::new(index, response)),
                Err(error) => {
                    let (url, cause) = (error.url().unwrap_or(&url), cause(&error));
                    let advice = advice(&cause, node.proxy(url).is_some());
                    let reason = format!("can't reach {}: {cause}. {advice}", node.route(url));
                    // After a connection is made, a node may have got the request.
                    Err(Miss { error: reason.into(), may_have_applied: !error.is_connect() })
                }
            },
            () = sleep(limit) => limit,
            silence = self.until_frozen(index, parts), if !extension.is_zero() => silence,
        };
        let mut reason = silent(&node.route(&url), silence);
        if url.path().contains("/v1/topics") {
            reason += ". A new node first waits for its seeds, which `gossiperd members` shows";
        }
        Err(Miss::in_doubt(reason))
    }

    /// Probes a node during a long request. Returns when the node has stopped answering, with the time of its silence.
    ///
    /// The progress of an upload hides in buffers, so only a probe tells a slow link from a frozen node.
    async fn until_frozen(&self, node: usize, parts: u32) -> Duration {
        let patience = self.timeout.saturating_mul(PROBE_TIMEOUTS_MAX.min(parts + 1));
        loop {
            let others = (0..self.nodes.len()).filter(|other| *other != node && parts > 0);
            let others = others.map(|other| Box::pin(self.until_answers(other, self.timeout / 2)));
            let others = Vec::from_iter(others);
            let other_answers = async {
                match others.is_empty() {
                    true => pending().await,
                    false => _ = select_all(others).await,
                }
            };
            tokio::select! {
                biased;
                () = self.until_answers(node, self.timeout / 4) => {}
                _ = async { tokio::join!(other_answers, sleep(self.timeout)) } => return self.timeout,
                () = sleep(patience) => return patience,
            }
        }
    }

    /// Sends a probe after each `pause`, until one is answered. A proxy's error counts, too: a load balancer sends no
    /// new requests to a node that is leaving.
    async fn until_answers(&self, node: usize, pause: Duration) {
        loop {
            sleep(pause).await;
            let probe = self.probe().and_then(|probe| self.address(node, &probe)).ok();
            if let Some(probe) = probe
                && self.nodes[node].client().execute(probe).await.is_ok()
            {
                return;
            }
        }
    }
}
