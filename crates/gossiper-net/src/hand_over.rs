//! Makes sure that other members have this node's messages, before it leaves.

use std::time::{Duration, Instant};

use gossiper_core::NodeId;
use gossiper_member::node::{Departure, HandOver, HandOverStep, Input};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::run::Command;
use crate::{Closed, Gossiper};

/// The reason why a node's messages may be lost if it leaves.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HandOverError {
    /// The node has no connection.
    #[error("no other member is reachable")]
    Alone,
    /// No member has confirmed this many messages. They may have less space or memory, a shorter retention, or no disk, or be
    /// leaving, too.
    #[error("no reachable member has {0} of this node's messages")]
    Missing(usize),
    /// The time was over before members had answered for all messages.
    #[error("no reachable member has confirmed that it has all of this node's messages")]
    Unconfirmed,
    /// See [`Closed`].
    #[error(transparent)]
    Closed(#[from] Closed),
}

/// A node whose messages other members have. It confirms nothing until it [leaves](Self::leave). If you drop this
/// instead, the node stays, and works as before.
#[derive(Debug)]
#[must_use = "the node stays unless you call `leave`"]
pub struct Drained {
    gossiper: Gossiper,
    _departure: Departure,
}

impl Drained {
    /// Removes the node from the member list, and shuts it down.
    pub async fn leave(self) {
        self.gossiper.leave().await;
    }
}

impl Gossiper {
    /// Prepares this node to leave: waits until it has handed over each message that it keeps.
    ///
    /// From this call on, the node refuses writes with [`PublishError::Store`](crate::PublishError::Store), whose text
    /// says that the node is leaving. It also doesn't count for [`reached`](crate::Sent::reached) or for the
    /// hand-over of another node. So several nodes can leave at once. That ends if the call fails or is canceled.
    ///
    /// A message is handed over if a connected member keeps it as durably as this node, or has removed it under
    /// retention settings that are no lower. An eviction for memory counts if the member's
    /// [room](crate::Builder::memory_room) was at most a twentieth smaller than this node's room and index, and this node
    /// may evict the message, too. Eviction from a full volume doesn't count.
    ///
    /// # Errors
    ///
    /// If members have confirmed no further message for the time of `patience`, no member is reachable, or the node has
    /// shut down. The time in which a question queues behind messages on a busy link doesn't count, up to 21 minutes.
    pub async fn drain(&self, patience: Duration) -> Result<Drained, HandOverError> {
        let departure = Departure::refusing_writes();
        self.wait_for_copies(&departure, patience, &mut HandOverError::Unconfirmed).await?;
        Ok(Drained { gossiper: self.clone(), _departure: departure })
    }

    /// Like [`drain`](Self::drain), but waits at most `time`, and goes on accepting writes. Stop the node's publishers
    /// first, and then [`leave`](Self::leave). After this call, the node vouches for the messages of others again, so use
    /// `drain` if several nodes may leave at once.
    ///
    /// # Errors
    ///
    /// If this node may have the only copy of some messages, or the node has shut down.
    pub async fn hand_over(&self, time: Duration) -> Result<(), HandOverError> {
        let (departure, mut outcome) = (Departure::accepting_writes(), HandOverError::Unconfirmed);
        let result = timeout(time, self.wait_for_copies(&departure, time, &mut outcome)).await;
        result.unwrap_or(Err(outcome))
    }

    /// Waits until members have confirmed each message. Meanwhile, `outcome` says why they haven't.
    async fn wait_for_copies(
        &self,
        departure: &Departure,
        patience: Duration,
        outcome: &mut HandOverError,
    ) -> Result<(), HandOverError> {
        self.command(Command::Input(Input::Depart(departure.clone()), None))?;
        // When the node has answered this, it has heard of the departure, so the first round needn't pause.
        self.stats().await?;
        let mut hand_over =
            HandOver::new(self.0.log.clone(), departure.clone(), patience, Instant::now());
        loop {
            let peers = self.nearest_peers().await?;
            let step = self.audit(&mut hand_over, peers).await?;
            *outcome =
                hand_over.missing().map_or(HandOverError::Unconfirmed, HandOverError::Missing);
            match step {
                HandOverStep::Retry(pause) | HandOverStep::Recheck(pause) => sleep(pause).await,
                HandOverStep::Done => return Ok(()),
                HandOverStep::Stuck => return Err(outcome.clone()),
                HandOverStep::Ask { .. } => unreachable!("the round has ended"),
            }
        }
    }

    /// The members that this node has a connection to, the nearest first.
    async fn nearest_peers(&self) -> Result<Vec<NodeId>, HandOverError> {
        let peers = || {
            let members = self.members().into_iter();
            let direct = members.filter(|it| it.is_direct && it.name != self.name());
            Vec::from_iter(direct.map(|it| it.number))
        };
        if peers().is_empty() {
            // It may just have started.
            _ = timeout(HandOver::PATIENCE, self.catch_up()).await;
        }
        let (mut peers, trips) = (peers(), self.0.links.round_trips());
        if peers.is_empty() {
            return Err(HandOverError::Alone);
        }
        peers.sort_by_key(|peer| trips.get(peer).copied().unwrap_or(Duration::MAX));
        Ok(peers)
    }

    /// Asks the questions of one round. Returns the step that ends it.
    async fn audit(
        &self,
        hand_over: &mut HandOver,
        peers: Vec<NodeId>,
    ) -> Result<HandOverStep, Closed> {
        let mut step = hand_over.begin(peers, Instant::now());
        while let HandOverStep::Ask { peer, ids, topics } = step {
            let (answer, audited) = oneshot::channel();
            self.command(Command::Input(Input::Audit { peer, ids, topics, answer }, None))?;
            let answer = timeout(hand_over.answers_in(), audited).await;
            step = hand_over.on_answer(answer.ok().and_then(Result::ok), Instant::now());
        }
        Ok(step)
    }
}
