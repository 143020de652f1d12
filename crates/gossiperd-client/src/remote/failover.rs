//! Chooses among the nodes of `--url`.
//!
//! A read goes to one node after another, without cancelling the slow ones. A write only goes to a node
//! that has just answered, because a frozen node would carry it out when it thaws. After that, the write
//! is repeated elsewhere only if it wasn't sent, or has an idempotency key.

use std::mem;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use reqwest::header::HeaderMap;
use reqwest::{Method, Request, Response};
use tokio::time::{Instant, sleep, timeout};

use super::search::Search;
use super::status::{Status, has_feature};
use super::{Miss, NodeState, Remote};
use crate::{Failure, lock};

/// After this time without an answer, the next node is asked as well.
const HEDGE_AFTER: Duration = Duration::from_secs(1);
/// For how long an answer shows that its node is alive.
const ALIVE_FOR: Duration = Duration::from_secs(1);
/// How often a stream at a stale node looks for a better one. A healthy node catches up in less time.
const LOOKOUT_PERIOD: Duration = Duration::from_secs(1);
/// A load balancer that has shown a current node may give the next connections to stale ones.
const BLIND_TRIES: u8 = 3;

/// The node that gets the next request first.
#[derive(Default)]
pub(super) struct Choice {
    node: usize,
    /// Its last answer, unless it has failed since.
    answer: Option<Answer>,
}

struct Answer {
    at: Instant,
    headers: HeaderMap,
}

/// How much a command wants an answer, from least to most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// A refusal without a status, which may not come from a node at all.
    Doubtful,
    Stale,
    /// Also from a node of version 0.4, which doesn't say.
    Current,
}

/// A response, and the index of its node.
type Reply = (usize, Response);

impl Remote {
    pub fn has_several_nodes(&self) -> bool {
        self.nodes.len() > 1
    }

    /// The index of the node that has answered last.
    pub fn chosen(&self) -> usize {
        lock(&self.choice).node
    }

    /// The status in the last answer.
    pub fn status(&self) -> Option<Status> {
        Status::of_headers(&lock(&self.choice).answer.as_ref()?.headers)
    }

    /// The chosen node has failed, so the next request begins with another one.
    pub fn abandon(&self) {
        let mut choice = lock(&self.choice);
        *choice = Choice { node: (choice.node + 1) % self.nodes.len(), answer: None };
    }

    fn choose(&self, (node, response): Reply) -> Response {
        let answer = Answer { at: Instant::now(), headers: response.headers().clone() };
        let before = mem::replace(&mut *lock(&self.choice), Choice { node, answer: Some(answer) });
        let must_search = self.has_several_nodes() && self.is_isolated();
        let mut search = lock(&self.search);
        search.take_if(|it| !must_search || it.isolated != node);
        if must_search && search.as_ref().is_none_or(Search::is_outdated) {
            // Without an earlier answer, this request has waited for the other nodes already.
            let is_awaited =
                before.answer.is_some() && !search.as_ref().is_some_and(Search::is_recent);
            *search = Search::start(self, node, is_awaited).ok();
        }
        response
    }

    fn is_isolated(&self) -> bool {
        self.status().is_some_and(|status| status.state == NodeState::Isolated)
    }

    /// Returns whether the next request begins with a better node.
    async fn leave_if_isolated(&self) -> bool {
        let search = lock(&self.search).clone();
        if let Some(search) = search.filter(|it| it.isolated == self.chosen() && self.is_isolated())
            && let Some(node) = search.outcome().await
        {
            *lock(&self.choice) = Choice { node, answer: None };
            // If that node fails, the next requests must not try it again.
            *lock(&self.search) = None;
            return true;
        }
        false
    }

    /// How long a loop may wait for one request to several nodes. If it waited for a frozen node, it wouldn't
    /// notice that a dead one is back.
    pub fn round_time(&self) -> Duration {
        HEDGE_AFTER * (self.nodes.len() as u32 + 1)
    }

    /// All nodes, beginning with the chosen one.
    fn order(&self) -> Vec<usize> {
        let first = self.chosen();
        (first..self.nodes.len()).chain(0..first).collect()
    }

    pub(super) async fn read(&self, request: &Request) -> Result<Response, Failure> {
        self.leave_if_isolated().await;
        let response = self.read_once(request).await?;
        if self.leave_if_isolated().await { self.read_once(request).await } else { Ok(response) }
    }

    async fn read_once(&self, request: &Request) -> Result<Response, Failure> {
        // Once the nodes have been compared, each page of a list needn't compare them again.
        let was_compared = lock(&self.choice).answer.is_some();
        let enough = if was_compared { Rank::Stale } else { Rank::Current };
        let mut misses = Vec::new();
        match self.race(&self.order(), request, enough, |it| rank_of(&it.1), &mut misses).await {
            Some(reply) => Ok(self.choose(reply)),
            None => Err(summary(misses)),
        }
    }

    /// `feature` is one that the node must have, or it would misread the request.
    pub(super) async fn write(
        &self,
        request: &Request,
        feature: Option<&str>,
    ) -> Result<Response, Failure> {
        // A write that an isolated node has answered is never sent again, so only the next one moves.
        self.leave_if_isolated().await;
        let may_repeat = request.headers().contains_key("idempotency-key");
        let (mut left, mut misses) = (self.order(), Vec::new());
        while !left.is_empty() {
            let node = if self.has_several_nodes() || feature.is_some() {
                let Some((node, headers)) = self.alive(&left, &mut misses).await? else { break };
                left.retain(|other| *other != node);
                if feature.is_some_and(|feature| !has_feature(&headers, feature)) {
                    let origin = self.nodes[node].origin();
                    let reason = "it would ignore the condition or the idempotency key";
                    misses.push(format!("{origin} needs an upgrade: {reason}").into());
                    continue;
                }
                node
            } else {
                left.remove(0)
            };
            match self.attempt(node, request).await {
                Ok(response) => return Ok(self.choose((node, response))),
                Err(Miss { error, was_sent }) => {
                    self.abandon();
                    misses.push(error);
                    if was_sent && !may_repeat {
                        break;
                    }
                }
            }
        }
        Err(summary(misses))
    }

    /// Finds one of these nodes that answers, and returns it with the headers of its answer.
    async fn alive(
        &self,
        nodes: &[usize],
        misses: &mut Vec<Failure>,
    ) -> Result<Option<(usize, HeaderMap)>, Failure> {
        if let Choice { node, answer: Some(answer) } = &*lock(&self.choice)
            && nodes.contains(node)
            && answer.at.elapsed() < ALIVE_FOR
        {
            return Ok(Some((*node, answer.headers.clone())));
        }
        // A node that knows no other member may have lost its data. Unless it is the chosen one, it is only a fallback.
        let chosen = self.chosen();
        let rank = |(node, response): &Reply| match Status::of_headers(response.headers()) {
            Some(status) if status.members == 1 && *node != chosen => Rank::Stale,
            _ => rank_of(response),
        };
        let reply = self.race(nodes, &self.probe()?, Rank::Current, rank, misses).await;
        Ok(reply.map(|(node, response)| (node, response.headers().clone())))
    }

    /// Every version has this route, and every token may use it.
    pub(super) fn probe(&self) -> Result<Request, Failure> {
        Ok(self.request(Method::HEAD, &["v1", "members"])?.build()?)
    }

    /// Waits until another node is current, and chooses it. A single URL may be a load balancer, so it is asked itself.
    pub async fn find_current(&self) {
        let others = self.order().split_off(self.has_several_nodes().into());
        loop {
            sleep(LOOKOUT_PERIOD).await;
            if self.take_blind_try() {
                return;
            }
            let round = async {
                self.race(
                    &others,
                    &self.probe().ok()?,
                    Rank::Current,
                    |it| rank_of(&it.1),
                    &mut Vec::new(),
                )
                .await
            };
            if let Ok(Some(reply)) = timeout(self.round_time(), round).await
                && rank_of(&reply.1) == Rank::Current
                && (self.has_several_nodes() || is_caught_up_with_others(&reply.1))
            {
                self.choose(reply);
                *lock(&self.blind_tries) = if self.has_several_nodes() { 0 } else { BLIND_TRIES };
                return;
            }
        }
    }

    fn take_blind_try(&self) -> bool {
        let mut tries = lock(&self.blind_tries);
        tries.checked_sub(1).map(|left| *tries = left).is_some()
    }

    /// A stream has reached a current node.
    pub(crate) fn end_blind_tries(&self) {
        *lock(&self.blind_tries) = 0;
    }

    /// Returns the first reply that ranks high `enough`, or else the best one.
    async fn race(
        &self,
        nodes: &[usize],
        request: &Request,
        enough: Rank,
        rank: impl Fn(&Reply) -> Rank,
        misses: &mut Vec<Failure>,
    ) -> Option<Reply> {
        let (mut waiting, mut running) = (nodes.iter(), FuturesUnordered::new());
        let mut best: Option<Reply> = None;
        loop {
            if let Some(&node) = waiting.next() {
                running.push(async move { (node, self.attempt(node, request).await) });
            }
            let has_more = waiting.len() > 0;
            let outcome = if has_more || best.is_some() {
                timeout(HEDGE_AFTER, running.next()).await.unwrap_or(None)
            } else {
                running.next().await
            };
            match outcome {
                Some((node, Ok(response))) => {
                    let reply = (node, response);
                    if rank(&reply) >= enough {
                        return Some(reply);
                    } else if best.as_ref().is_none_or(|best| rank(best) < rank(&reply)) {
                        best = Some(reply);
                    }
                }
                Some((_, Err(miss))) => misses.push(miss.error),
                None if has_more => {}
                None => return best,
            }
        }
    }
}

fn rank_of(response: &Response) -> Rank {
    match Status::of_headers(response.headers()) {
        Some(status) if status.is_caught_up() => Rank::Current,
        Some(_) => Rank::Stale,
        None if response.status().is_success() => Rank::Current,
        None => Rank::Doubtful,
    }
}

fn is_caught_up_with_others(response: &Response) -> bool {
    Status::of_headers(response.headers()).is_some_and(Status::is_caught_up_with_others)
}

/// One error for all nodes that were tried.
fn summary(mut misses: Vec<Failure>) -> Failure {
    if misses.len() == 1 {
        return misses.remove(0);
    }
    let mut lines = Vec::from_iter(misses.iter().map(|miss| format!("\n  {miss}")));
    // Loops only report a reason that has changed.
    lines.sort();
    format!("no node could answer:{}", lines.concat()).into()
}
