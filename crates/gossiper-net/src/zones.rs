//! Waits until a message is stored in several zones.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use gossiper_core::NodeId;
use gossiper_member::cluster::members::Members;
use gossiper_member::format::packet::KeyState;
use gossiper_member::node::{AUDITED_MAX, Input, Need};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use crate::run::Command;
use crate::{Gossiper, MessageId, Topic};

/// How many streams a wait for many changes asks about at a time. It is a guess.
const STREAMS_AT_ONCE: usize = 64;

/// The members whose answers end a wait.
#[derive(Clone, Copy)]
enum Goal<'a> {
    Any { count: usize, zones: usize },
    All(&'a BTreeSet<NodeId>),
}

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
        self.reach_of_state(id, self.key_after(id), Goal::Any { count, zones }, time).await
    }

    /// Waits for the members that have a message, or that show the state which `key` looks up. That lookup counts toward `time`.
    async fn reach_of_state(
        &self,
        id: MessageId,
        key: impl Future<Output = Option<KeyState>>,
        goal: Goal<'_>,
        time: Duration,
    ) -> ZoneReach {
        let start = Instant::now();
        let at = match timeout(time, key).await {
            Ok(key) => {
                self.wait_for_holders(id, key, goal, time.saturating_sub(start.elapsed())).await
            }
            // A disk that doesn't answer in time couldn't confirm the message either.
            Err(_) => BTreeSet::new(),
        };
        self.0.links.with_members(|members| reach_of(members, &at))
    }

    /// How new a key must be at a member that counts for the change `id`.
    ///
    /// That is the change's own rank, so that every newer change counts. Once the key has changed again, only the change's
    /// message has that rank. If the node can't read the message within its `patience`, or no longer has it, the key's present
    /// state is the oldest one that is surely new enough.
    async fn state_to_reach(
        &self,
        id: MessageId,
        topic: &str,
        key: &str,
        patience: Duration,
    ) -> KeyState {
        let present = self.0.log.key_state_after(id.0, topic, key);
        let mut state = present.unwrap_or_else(|| KeyState::unknown(topic, key));
        if state.rank.1 != id.0
            && let Ok(Some(own)) = timeout(patience, self.key_after(id)).await
        {
            state.rank = own.rank;
        }
        state
    }

    /// The state of a key after a message, if this node has the message, and the message is a change.
    async fn key_after(&self, id: MessageId) -> Option<KeyState> {
        let (found, answer) = oneshot::channel();
        self.command(Command::Input(Input::Find { id: id.0, found }, None)).ok()?;
        let (log, found) = (self.0.log.clone(), answer.await.ok()??);
        let stored = match log.load_at_once(found.clone()) {
            Some(stored) => stored,
            None => spawn_blocking(move || log.load(found)).await.ok()?.ok()??,
        };
        KeyState::after(id.0, &stored.record)
    }

    /// Like [`reach_zones`](Self::reach_zones), for a caller that knows whether the message changes a key. Without a
    /// `key`, each stored copy counts.
    #[doc(hidden)]
    pub async fn reach_of_write(
        &self,
        id: MessageId,
        key: Option<(&Topic, &str)>,
        count: usize,
        zones: usize,
        time: Duration,
    ) -> ZoneReach {
        let state = async {
            let (topic, key) = key?;
            Some(self.state_to_reach(id, &topic.name, key, time / 2).await)
        };
        self.reach_of_state(id, state, Goal::Any { count, zones }, time).await
    }

    /// Like [`reach_zones`](Self::reach_zones) for many messages, with one question for each member instead of one for each
    /// message. It waits for the newest message, and then asks the members that have it whether they lack any other.
    /// If the messages `are_changes`, those members must also show the last one of each stream, and so all before it.
    ///
    /// Returns `None` if one of them does, can't be asked, or hasn't answered in time. The messages may still be on enough
    /// members then, so the caller must ask about each.
    #[doc(hidden)]
    pub async fn common_reach(
        &self,
        ids: &[MessageId],
        are_changes: bool,
        count: usize,
        zones: usize,
        time: Duration,
    ) -> Option<ZoneReach> {
        let asking = async {
            let (mut lasts, key) = (last_of_streams(ids), are_changes.then(KeyState::unattainable));
            let goal = Goal::Any { count, zones };
            let at = self.wait_for_holders(lasts.pop()?, key.clone(), goal, time).await;
            if are_changes {
                let wait = |last| self.wait_for_holders(last, key.clone(), Goal::All(&at), time);
                let answers = stream::iter(lasts).map(wait).buffer_unordered(STREAMS_AT_ONCE);
                answers.all(|holders| ready(holders.is_superset(&at))).await.then_some(())?;
            }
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
        if !self.0.links.can_ask(member) {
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

    /// The members that have stored a message, or that show its `key` as new, once they are enough or `time` has passed.
    async fn wait_for_holders(
        &self,
        id: MessageId,
        key: Option<KeyState>,
        goal: Goal<'_>,
        time: Duration,
    ) -> BTreeSet<NodeId> {
        let links = &self.0.links;
        let (count, zones, needed) = match goal {
            Goal::Any { count, zones } => (count, zones, &BTreeSet::new()),
            Goal::All(members) => (members.len(), 0, members),
        };
        // The node asks beyond its peers at once only if they are too few.
        let peers_suffice = zones == 0 || links.with_members(connected_zones) >= zones;
        let members = if peers_suffice { count } else { usize::MAX };
        let need = Need { members, zones, within: time };
        let (holders_in, mut holders) = mpsc::unbounded_channel();
        let question = Input::Ask { id: id.0, key, need, holders: holders_in };
        // If the node has shut down, the channel closes.
        _ = self.command(Command::Input(question, None));
        let (mut at, mut reached) = (BTreeSet::<NodeId>::new(), BTreeSet::new());
        let counting = async {
            while (at.len() < count || reached.len() < zones || !at.is_superset(needed))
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
        _ = timeout(time, counting).await;
        at
    }
}

/// The last of these ids in each stream, in rising order.
fn last_of_streams(ids: &[MessageId]) -> Vec<MessageId> {
    let mut lasts = BTreeMap::new();
    for &id in ids {
        let last = lasts.entry((id.0.origin, id.0.incarnation)).or_insert(id);
        *last = id.max(*last);
    }
    lasts.into_values().collect()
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{PATIENCE, secret};

    #[tokio::test]
    async fn a_wait_for_a_replaced_change_needs_only_the_rank_of_that_change() {
        let builder = Gossiper::builder().name("a").in_memory();
        let node = builder.start(secret(), "127.0.0.1:0".parse().unwrap(), None).await.unwrap();
        let (topic, mut ranks) = (node.topic("flags"), Vec::new());
        for value in ["first", "second", "third"] {
            topic.set("k", value).await.unwrap();
            ranks.push(node.0.log.newest_change("flags", "k").unwrap());
        }
        for &rank in &ranks {
            assert_eq!(
                node.state_to_reach(MessageId(rank.1), "flags", "k", PATIENCE).await.rank,
                rank
            );
        }

        // The removal takes the messages, and with them their ranks.
        topic.clear().await.unwrap();
        let state = node.state_to_reach(MessageId(ranks[0].1), "flags", "k", PATIENCE).await;
        assert!(state.rank >= ranks[2] && state != KeyState::unknown("flags", "k"), "{state:?}");
    }
}
