//! Waits until a message is stored in several zones.

use std::collections::BTreeSet;
use std::time::Duration;

use gossiper_core::NodeId;
use gossiper_member::cluster::members::Members;
use gossiper_member::format::record::AUDITS;
use gossiper_member::node::{AUDITED_MAX, Input};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use crate::run::Command;
use crate::{Gossiper, MessageId};

/// How often a wait for a change looks whether its key has a newer one.
const NEWER_POLL: Duration = Duration::from_millis(100);

/// Which members and which zones have a message.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ZoneReach {
    /// The names of the members that have stored it.
    pub at: Vec<String>,
    /// The names of the other members. They get it when they are back.
    pub lacking: Vec<String>,
    /// The zones of the members that have stored it, sorted. Members without a zone add none.
    pub zones: Vec<String>,
}

/// Fewer zones have stored a message than [`Sent::reached_zones`](crate::Sent::reached_zones) waited for.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the message isn't in {zones} zones yet, only on {}", .reach.at.join(", "))]
#[non_exhaustive]
pub struct ZonesNotReached {
    /// How many zones should have it.
    pub zones: usize,
    /// Which nodes and zones have it.
    pub reach: ZoneReach,
}

impl Gossiper {
    /// This node's [zone](crate::Builder::zone), if it has one.
    #[must_use]
    pub fn zone(&self) -> Option<String> {
        self.0.links.with_members(|members| members.me().zone().map(ToString::to_string))
    }

    /// Waits until `count` members have stored a message, and until they are in `zones` different zones,
    /// or until `time` has passed. This node counts for both. Members without a zone count only for `count`.
    pub async fn reach_zones(
        &self,
        id: MessageId,
        count: usize,
        zones: usize,
        time: Duration,
    ) -> ZoneReach {
        self.reach_or_newer(id, || None, count, zones, time).await
    }

    /// Like [`reach_zones`](Self::reach_zones), for a change of a key. A member also counts if it has a change that `newer`
    /// has named. Retention can remove a replaced change before it has reached anyone.
    #[doc(hidden)]
    pub async fn reach_or_newer(
        &self,
        id: MessageId,
        newer: impl Fn() -> Option<MessageId>,
        count: usize,
        zones: usize,
        time: Duration,
    ) -> ZoneReach {
        let at = self.wait_for_holders(id, newer, count, zones, time).await;
        self.0.links.with_members(|members| reach_of(members, &at))
    }

    /// Like [`reach_zones`](Self::reach_zones) for many messages, with one question for each member instead of one for each
    /// message. It waits for the newest message, and then asks the members that have it whether they lack any other.
    ///
    /// Returns `None` if one of them does, can't be asked, or hasn't answered in time. The messages may still be on enough
    /// members then, so the caller must ask about each.
    #[doc(hidden)]
    pub async fn common_reach(
        &self,
        ids: &[MessageId],
        count: usize,
        zones: usize,
        time: Duration,
    ) -> Option<ZoneReach> {
        let asking = async {
            let at = self.wait_for_holders(*ids.iter().max()?, || None, count, zones, time).await;
            for &holder in &at {
                if !self.has_all(holder, ids).await {
                    return None;
                }
            }
            Some(self.0.links.with_members(|members| reach_of(members, &at)))
        };
        let reach = timeout(time, asking).await.ok()??;
        (reach.at.len() >= count && reach.zones.len() >= zones).then_some(reach)
    }

    /// Whether this node or a peer confirms that all of these messages are on its disk.
    async fn has_all(&self, member: NodeId, ids: &[MessageId]) -> bool {
        if !self.0.links.can_ask(member, AUDITS) {
            return false;
        }
        for part in ids.chunks(AUDITED_MAX) {
            let (ids, (answer, audited)) =
                (part.iter().map(|it| it.0).collect(), oneshot::channel());
            let audit = Input::Audit { peer: member, ids, topics: Vec::new(), answer };
            // If the node has shut down, the answer's channel closes.
            _ = self.command(Command::Input(audit, None));
            if !audited.await.is_ok_and(|it| it.lacking.is_empty()) {
                return false;
            }
        }
        true
    }

    /// The members that have stored a message or a `newer` one, once they are enough or `time` has passed.
    async fn wait_for_holders(
        &self,
        id: MessageId,
        newer: impl Fn() -> Option<MessageId>,
        count: usize,
        zones: usize,
        time: Duration,
    ) -> BTreeSet<NodeId> {
        let links = &self.0.links;
        // The node asks beyond its peers at once only if they are too few.
        let peers_suffice = zones == 0 || links.with_members(connected_zones) >= zones;
        let asked = if peers_suffice { count } else { usize::MAX };
        let (holders_in, mut holders) = mpsc::unbounded_channel();
        let ask = |id: MessageId, holders| {
            let question = Input::Ask { id: id.0, count: asked, holders };
            // If the node has shut down, the channel closes.
            _ = self.command(Command::Input(question, None));
        };
        let same_channel = holders_in.downgrade();
        ask(id, holders_in);
        // The node repeats each question until the wait ends. The pauses double, so a busy key causes only a few questions.
        let asking_about_newer = async {
            let (mut last, mut pause) = (id, NEWER_POLL);
            loop {
                if let Some(newest) = newer().filter(|newest| *newest != last)
                    && let Some(holders) = same_channel.upgrade()
                {
                    ask(newest, holders);
                    sleep(pause).await;
                    (last, pause) = (newest, 2 * pause);
                } else {
                    sleep(NEWER_POLL).await;
                }
            }
        };
        let (mut at, mut reached) = (BTreeSet::<NodeId>::new(), BTreeSet::new());
        let counting = async {
            while (at.len() < count || reached.len() < zones)
                && let Some(holder) = holders.recv().await
            {
                at.insert(holder);
                // Holders answer again each second, so a zone that is learned late still counts.
                if zones > 0
                    && let Some(zone) = links.with_members(|it| it.zone_of(holder).cloned())
                {
                    reached.insert(zone);
                }
            }
        };
        tokio::select! {
            biased;
            _ = timeout(time, counting) => {}
            () = asking_about_newer => {}
        }
        at
    }
}

/// How many zones this node and its peers are in.
fn connected_zones(members: &Members) -> usize {
    let connected = members.status().filter(|it| it.is_connected);
    BTreeSet::from_iter(connected.filter_map(|it| it.member.zone())).len()
}

fn reach_of(members: &Members, holders: &BTreeSet<NodeId>) -> ZoneReach {
    let all = members.status().map(|it| it.member);
    let (at, lacking): (Vec<_>, Vec<_>) = all.partition(|it| holders.contains(&it.number));
    let zones = BTreeSet::from_iter(at.iter().filter_map(|it| it.zone()));
    ZoneReach {
        at: at.iter().map(|it| it.name.clone()).collect(),
        lacking: lacking.iter().map(|it| it.name.clone()).collect(),
        zones: zones.into_iter().map(ToString::to_string).collect(),
    }
}
