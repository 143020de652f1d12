//! Chooses among the nodes of `--url`.
//!
//! A read goes to one node after another, without cancelling the slow ones. A write only goes to a node
//! that has just answered, because a frozen node would carry it out when it thaws. After that, the write
//! is retried elsewhere only if it can't have been applied, or has an idempotency key.

use std::mem;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use reqwest::Method;
use reqwest::header::HeaderMap;
use tokio::time::{Instant, sleep, timeout};

use super::answer::Expected;
use super::errors::{Miss, Misses};
use super::search::Search;
use super::status::Status;
use super::{Answer, Call, NodeState, Remote};
use crate::{Failure, lock};

/// After this time without an answer, the next node is asked as well.
const HEDGE_AFTER: Duration = Duration::from_secs(1);
/// For how long an answer shows that its node is alive.
const ALIVE_FOR: Duration = Duration::from_secs(1);
/// How often a stream at a stale node looks for a better one. A healthy node catches up in less time.
const LOOKOUT_PERIOD: Duration = Duration::from_secs(1);
/// How often a command that waits for a current node asks the nodes.
const STATUS_PERIOD: Duration = Duration::from_millis(250);
/// A load balancer that has shown a current node may give the next connections to stale ones.
const BLIND_TRIES: u8 = 3;

/// The node that gets the next request first.
#[derive(Default)]
pub(super) struct Choice {
    node: usize,
    /// Its last answer, unless it has failed since.
    answer: Option<LastAnswer>,
}

struct LastAnswer {
    at: Instant,
    headers: HeaderMap,
}

/// How much a command wants an answer, from least to most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The answer isn't from a node.
    Page,
    /// A refusal without a status, as for a token that this node doesn't know yet.
    Refusal,
    Stale,
    Current,
}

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

    /// Describes the node that has answered last, if it may lack changes.
    pub fn staleness(&self) -> Option<String> {
        let status = self.status().filter(|status| !status.is_caught_up())?;
        Some(format!("{} is {status}", self.origin()))
    }

    /// The chosen node has failed, so the next request begins with another one.
    pub fn abandon(&self) {
        let mut choice = lock(&self.choice);
        *choice = Choice { node: (choice.node + 1) % self.nodes.len(), answer: None };
    }

    fn choose(&self, answer: &Answer) {
        let node = answer.node;
        let answer = LastAnswer { at: Instant::now(), headers: answer.headers.clone() };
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

    /// Begins one round of requests after another, and returns the outcome of the first round that ends.
    ///
    /// A loop that waited for a frozen node wouldn't notice that a dead one is back. A loop that cancelled its slow rounds
    /// would never succeed if each round is slow, as when a name server is down.
    pub(crate) async fn first_round<F: Future>(&self, round: impl Fn() -> F) -> F::Output {
        let period = HEDGE_AFTER * (self.nodes.len() as u32 + 1);
        let mut rounds = FuturesUnordered::new();
        loop {
            rounds.push(round());
            if let Ok(Some(outcome)) = timeout(period, rounds.next()).await {
                return outcome;
            }
        }
    }

    /// All nodes, beginning with the chosen one.
    fn order(&self) -> Vec<usize> {
        let first = self.chosen();
        (first..self.nodes.len()).chain(0..first).collect()
    }

    /// Returns the best answer, unless all attempts are `misses`.
    pub(super) async fn read(&self, call: &Call, misses: &mut Misses) -> Option<Answer> {
        self.leave_if_isolated().await;
        let answer = self.read_once(call, misses).await?;
        if self.leave_if_isolated().await {
            self.read_once(call, misses).await
        } else {
            Some(answer)
        }
    }

    async fn read_once(&self, call: &Call, misses: &mut Misses) -> Option<Answer> {
        // Once the nodes have been compared, each page of a list needn't compare them again.
        let was_compared = lock(&self.choice).answer.is_some();
        let enough = if was_compared { Rank::Stale } else { Rank::Current };
        let mut left = self.order();
        loop {
            let mut answer = self.race(&mut left, call, enough, rank_of, misses).await?;
            match self.read_body(&mut answer, call).await {
                Ok(()) if answer.is_page => {
                    self.abandon();
                    return Some(answer);
                }
                Ok(()) => {
                    self.choose(&answer);
                    return Some(answer);
                }
                Err(miss) => {
                    left.retain(|node| *node != answer.node);
                    misses.push(miss);
                }
            }
        }
    }

    /// Returns a node's answer, unless all attempts are `misses`.
    pub(super) async fn write(
        &self,
        call: &Call,
        misses: &mut Misses,
    ) -> Result<Option<Answer>, Failure> {
        // A write that an isolated node has answered is never sent again, so only the next one moves.
        self.leave_if_isolated().await;
        let mut left = self.order();
        while !left.is_empty() && !misses.forbid_retry() {
            let node = if self.has_several_nodes() {
                let Some(node) = self.alive(&mut left, misses).await? else { break };
                left.retain(|other| *other != node);
                node
            } else {
                left.remove(0)
            };
            let miss = match self.attempt_whole(node, call).await {
                Ok(page) if page.is_page => {
                    let may_have_applied = page.status.is_success();
                    Miss { error: self.refused(&page).into(), may_have_applied }
                }
                Ok(answer) => {
                    self.choose(&answer);
                    return Ok(Some(answer));
                }
                Err(miss) => miss,
            };
            self.abandon();
            misses.push(miss);
        }
        Ok(None)
    }

    /// Finds one of these nodes that answers. A page is the last resort, because a proxy may refuse only the probe.
    async fn alive(
        &self,
        nodes: &mut Vec<usize>,
        misses: &mut Misses,
    ) -> Result<Option<usize>, Failure> {
        if let Choice { node, answer: Some(answer) } = &*lock(&self.choice)
            && nodes.contains(node)
            && answer.at.elapsed() < ALIVE_FOR
        {
            return Ok(Some(*node));
        }
        // A node that knows no other member may have lost its data. Unless it is the chosen one, it is only a fallback.
        let chosen = self.chosen();
        let rank = |answer: &Answer| match Status::of_headers(&answer.headers) {
            Some(status) if status.members == 1 && answer.node != chosen => Rank::Stale,
            _ => rank_of(answer),
        };
        let (probe, mut failed_probes) = (self.probe()?, Misses::default());
        let answer = self.race(nodes, &probe, Rank::Current, rank, &mut failed_probes).await;
        misses.add_probes(failed_probes);
        Ok(answer.map(|answer| answer.node))
    }

    /// Every token may use this route.
    pub(super) fn probe(&self) -> Result<Call, Failure> {
        Call::new(self.request(Method::HEAD, &["v1", "members"])?, Expected::Data)
    }

    /// Waits until another node is current, and chooses it. A single URL may be a load balancer, so it is asked itself.
    pub async fn find_current(&self) {
        let others = self.order().split_off(self.has_several_nodes().into());
        loop {
            sleep(LOOKOUT_PERIOD).await;
            if self.take_blind_try() {
                return;
            }
            if let Some(answer) = self.current_among(&others).await
                && (self.has_several_nodes() || is_caught_up_with_others(&answer))
            {
                self.choose(&answer);
                *lock(&self.blind_tries) = if self.has_several_nodes() { 0 } else { BLIND_TRIES };
                return;
            }
        }
    }

    /// Waits until any node is current, and chooses it.
    pub async fn until_current(&self) {
        loop {
            sleep(STATUS_PERIOD).await;
            if let Some(answer) = self.current_among(&self.order()).await {
                return self.choose(&answer);
            }
        }
    }

    async fn current_among(&self, nodes: &[usize]) -> Option<Answer> {
        let round = || async {
            let (probe, mut nodes) = (self.probe().ok()?, nodes.to_vec());
            self.race(&mut nodes, &probe, Rank::Current, rank_of, &mut Misses::default()).await
        };
        self.first_round(round).await.filter(|answer| rank_of(answer) == Rank::Current)
    }

    fn take_blind_try(&self) -> bool {
        let mut tries = lock(&self.blind_tries);
        tries.checked_sub(1).map(|left| *tries = left).is_some()
    }

    /// A stream has reached a current node.
    pub(crate) fn end_blind_tries(&self) {
        *lock(&self.blind_tries) = 0;
    }

    /// Returns the first answer that ranks high `enough`, or else the best one. It removes the `nodes` that have failed.
    async fn race(
        &self,
        nodes: &mut Vec<usize>,
        call: &Call,
        enough: Rank,
        rank: impl Fn(&Answer) -> Rank,
        misses: &mut Misses,
    ) -> Option<Answer> {
        let (mut waiting, mut running) = (nodes.clone().into_iter(), FuturesUnordered::new());
        let mut best: Option<Answer> = None;
        loop {
            if let Some(node) = waiting.next() {
                running.push(async move { (node, self.attempt(node, call).await) });
            }
            let has_more = waiting.len() > 0;
            // A page is no reason to give up on a slow node.
            let outcome = if has_more || best.as_ref().is_some_and(|best| !best.is_page) {
                timeout(HEDGE_AFTER, running.next()).await.unwrap_or(None)
            } else {
                running.next().await
            };
            match outcome {
                Some((_, Ok(answer))) => {
                    if rank(&answer) >= enough {
                        return Some(answer);
                    } else if best.as_ref().is_none_or(|best| rank(best) < rank(&answer)) {
                        best = Some(answer);
                    }
                }
                Some((node, Err(miss))) => {
                    nodes.retain(|other| *other != node);
                    misses.push(miss);
                }
                None if has_more => {}
                None => return best,
            }
        }
    }
}

fn rank_of(answer: &Answer) -> Rank {
    match Status::of_headers(&answer.headers) {
        _ if answer.is_page => Rank::Page,
        Some(status) if status.is_caught_up() => Rank::Current,
        Some(_) => Rank::Stale,
        None => Rank::Refusal,
    }
}

fn is_caught_up_with_others(answer: &Answer) -> bool {
    Status::of_headers(&answer.headers).is_some_and(Status::is_caught_up_with_others)
}
