//! Makes sure that other members have this node's messages, before it leaves.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use gossiper_core::RumorId;
use gossiper_member::format::record::AUDITS;
use gossiper_member::model::numbers::Offset;
use gossiper_member::node::{AUDITED_MAX, Audited, Input};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::run::Command;
use crate::{Closed, Gossiper, MemberStatus, MessageId};

/// How long a peer may take to answer, and how long the node pauses before it asks again.
const ANSWERS_IN: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);
/// A node applies its limits once per second, and may then evict messages that it has just confirmed.
const SETTLES_IN: Duration = Duration::from_millis(2_500);
/// How many topics a question names.
const TOPICS_MAX: usize = 1_000;
/// How many messages the node asks members of an earlier version about at a time.
const QUESTIONS_MAX: usize = 256;

/// The reason why a node's messages may be lost if it leaves.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HandOverError {
    /// The node has no connection.
    #[error("no other member is reachable")]
    Alone,
    /// No member has confirmed this many messages. They may have less space, or a shorter retention.
    #[error("no reachable member has {0} of this node's messages")]
    Missing(usize),
    /// The time was over before members had answered for all messages.
    #[error("no reachable member has confirmed that it has all of this node's messages")]
    Unconfirmed,
    /// See [`Closed`].
    #[error(transparent)]
    Closed(#[from] Closed),
}

/// The messages that no peer has confirmed yet, among those up to an offset.
#[derive(Default)]
struct Audit {
    open: Vec<(Offset, RumorId)>,
    upto: Offset,
}

impl Gossiper {
    /// Waits up to `time` until each message that this node keeps is also on the disk of a connected member.
    /// Stop the node's publishers first, and then [`leave`](Self::leave).
    ///
    /// Nodes cut a full topic at slightly different messages. So its oldest few seconds don't count if a
    /// member keeps as much of that topic. A member of version 0.4 or earlier is only asked whether it has
    /// had as many messages, and still has one of the oldest of each topic.
    ///
    /// # Errors
    ///
    /// If some messages may be only here, or the node has shut down.
    pub async fn hand_over(&self, time: Duration) -> Result<(), HandOverError> {
        let mut outcome = HandOverError::Unconfirmed;
        let twice = async {
            self.wait_for_copies(&mut outcome).await?;
            sleep(SETTLES_IN).await;
            self.wait_for_copies(&mut outcome).await
        };
        let result = timeout(time, twice).await;
        result.unwrap_or(Err(outcome))
    }

    /// Waits until members have confirmed each message. Meanwhile, `outcome` says why they haven't.
    async fn wait_for_copies(&self, outcome: &mut HandOverError) -> Result<(), HandOverError> {
        let mut audit = Audit::default();
        loop {
            let (mut new, old) = self.peers_by_version().await?;
            if !new.is_empty() && self.audit(&mut audit, &mut new).await?
                || !old.is_empty() && self.is_held_by_old(&old).await?
            {
                *outcome = HandOverError::Unconfirmed;
                return Ok(());
            }
            // A peer that hasn't answered may have them.
            if old.is_empty() && !new.is_empty() {
                *outcome = HandOverError::Missing(audit.open.len());
            }
            sleep(PAUSE).await;
        }
    }

    /// The peers that answer audits, and the others.
    async fn peers_by_version(
        &self,
    ) -> Result<(Vec<MemberStatus>, Vec<MemberStatus>), HandOverError> {
        let peers = || {
            let members = self.members().into_iter();
            Vec::from_iter(members.filter(|it| it.is_direct && it.name != self.name()))
        };
        if peers().is_empty() {
            // It may just have started.
            _ = self.catch_up().await;
        }
        let (peers, old) = (peers(), self.0.links.outdated(AUDITS));
        if peers.is_empty() {
            return Err(HandOverError::Alone);
        }
        Ok(peers.into_iter().partition(|peer| !old.contains(&peer.name)))
    }

    /// Asks about the open and the new messages, and takes silent peers out of the list. Returns whether the
    /// others have all.
    async fn audit(
        &self,
        audit: &mut Audit,
        peers: &mut Vec<MemberStatus>,
    ) -> Result<bool, Closed> {
        let log = &self.0.log;
        let mut earlier = std::mem::take(&mut audit.open);
        earlier.retain(|&(offset, _)| log.has(offset));
        let mut earlier = earlier.chunks(AUDITED_MAX);
        let mut is_last = false;
        while !is_last {
            let mut part = match earlier.next() {
                Some(part) => part.to_vec(),
                None => {
                    let part = log.ids_after(audit.upto, AUDITED_MAX);
                    audit.upto = part.last().map_or(audit.upto, |&(offset, _)| offset);
                    is_last = part.len() < AUDITED_MAX;
                    part
                }
            };
            let mut at = 0;
            while let Some(peer) = peers.get(at).filter(|_| !part.is_empty()) {
                let ids = part.iter().map(|&(_, id)| id).collect();
                let Some(Audited { lacking, .. }) = self.ask_peer(peer, ids, Vec::new()).await?
                else {
                    peers.remove(at);
                    continue;
                };
                part.retain(|(_, id)| lacking.binary_search(id).is_ok());
                at += 1;
            }
            audit.open.extend(part);
        }
        // Staying wouldn't save these.
        let damaged = log.damaged_ids();
        audit.open.retain(|(_, id)| !damaged.contains(id));
        Ok(audit.open.is_empty() || self.are_surplus(&audit.open, peers).await?)
    }

    /// Whether these messages are all at the edge of full topics of which a peer keeps as much.
    async fn are_surplus(
        &self,
        open: &[(Offset, RumorId)],
        peers: &[MemberStatus],
    ) -> Result<bool, Closed> {
        let edge = self.0.log.edge();
        let topics = open.iter().map(|(_, id)| edge.get(id)).collect::<Option<BTreeSet<_>>>();
        let Some(topics) = topics else { return Ok(false) };
        for part in Vec::from_iter(topics).chunks(TOPICS_MAX) {
            let mut larger = Vec::from_iter(part.iter().map(|topic| topic.to_string()));
            for peer in peers {
                let answer = self.ask_peer(peer, Vec::new(), larger.clone()).await?;
                let mut sizes = answer.into_iter().flat_map(|answer| answer.sizes);
                larger.retain(|topic| {
                    !sizes.next().is_some_and(|it| it.matches(self.0.log.size(topic)))
                });
            }
            if !larger.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn ask_peer(
        &self,
        peer: &MemberStatus,
        ids: Vec<RumorId>,
        topics: Vec<String>,
    ) -> Result<Option<Audited>, Closed> {
        let (peer, (answer, audited)) = (peer.number, oneshot::channel());
        self.command(Command::Input(Input::Audit { peer, ids, topics, answer }, None))?;
        Ok(timeout(ANSWERS_IN, audited).await.ok().and_then(Result::ok))
    }

    async fn is_held_by_old(&self, peers: &[MemberStatus]) -> Result<bool, Closed> {
        // Otherwise, messages that only a member has would make up for those that it lacks.
        self.caught_up().await?;
        let behind = self.members_behind().await?;
        if !peers.iter().any(|peer| behind.contains(&(peer.name.clone(), 0))) {
            return Ok(false);
        }
        let has_copy = |id| async move {
            let reach = self.reach(MessageId(id), 2, ANSWERS_IN).await;
            reach.at.iter().any(|name| name != self.name())
        };
        let answers =
            stream::iter(self.0.log.samples()).map(has_copy).buffer_unordered(QUESTIONS_MAX);
        Ok(answers.all(|has_copy| async move { has_copy }).await)
    }
}
