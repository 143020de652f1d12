//! Makes sure that other members have this node's messages, before it leaves.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use gossiper_core::{NodeId, RumorId};
use gossiper_member::node::{AUDITED_MAX, Audited, Input};
use gossiper_member::record::AUDITS;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::run::Command;
use crate::{Closed, Gossiper, MemberStatus, MessageId};

/// How long a peer may take to answer, and how long the node pauses before it asks again.
const ANSWERS_IN: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);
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
    open: Vec<(u64, RumorId)>,
    upto: u64,
    /// How many bytes the peer keeps that keeps most.
    most_bytes: u64,
}

impl Gossiper {
    /// Waits up to `time` until each message that this node keeps is also on the disk of a connected member.
    /// Stop the node's publishers first, and then [`leave`](Self::leave).
    ///
    /// Nodes cut a full topic at slightly different messages. So its oldest few seconds don't count if a
    /// member keeps as many bytes as this node. A member of version 0.4 or earlier is only asked whether it
    /// has had as many messages, and still has the oldest one of each topic.
    ///
    /// # Errors
    ///
    /// If some messages may be only here, or the node has shut down.
    pub async fn hand_over(&self, time: Duration) -> Result<(), HandOverError> {
        let (mut audit, mut outcome) = (Audit::default(), HandOverError::Unconfirmed);
        let rounds = async {
            loop {
                let (mut new, old) = self.peers_by_version().await?;
                let has_new = !new.is_empty();
                if has_new && self.audit(&mut audit, &mut new).await? {
                    return Ok(());
                }
                // A peer that hasn't answered may have them.
                if has_new && old.is_empty() && !new.is_empty() {
                    outcome = HandOverError::Missing(audit.open.len());
                }
                if !old.is_empty() && self.is_held_by_old(&old).await? {
                    return Ok(());
                }
                sleep(PAUSE).await;
            }
        };
        let result = timeout(time, rounds).await;
        result.unwrap_or(Err(outcome))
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
                let Some(Audited { lacking, bytes }) = self.ask_peer(peer.number, &part).await?
                else {
                    peers.remove(at);
                    continue;
                };
                part.retain(|(_, id)| lacking.binary_search(id).is_ok());
                audit.most_bytes = audit.most_bytes.max(bytes);
                at += 1;
            }
            audit.open.extend(part);
        }
        let own_bytes = log.bytes();
        let keeps_as_much = audit.most_bytes >= own_bytes - own_bytes / 100;
        let edge =
            if keeps_as_much && !audit.open.is_empty() { log.edge().0 } else { BTreeSet::new() };
        Ok(audit.open.iter().all(|(_, id)| edge.contains(id)))
    }

    async fn ask_peer(
        &self,
        peer: NodeId,
        part: &[(u64, RumorId)],
    ) -> Result<Option<Audited>, Closed> {
        let (ids, (answer, audited)) =
            (part.iter().map(|&(_, id)| id).collect(), oneshot::channel());
        self.command(Command::Input(Input::Audit { peer, ids, answer }, None))?;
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
            stream::iter(self.0.log.edge().1).map(has_copy).buffer_unordered(QUESTIONS_MAX);
        Ok(answers.all(|has_copy| async move { has_copy }).await)
    }
}
