//! When a node may leave, and when it must count as down.

use super::{Guarantee, Judge, Node, place_of};
use crate::scenario::{Keep, Kind};

/// A node closes its connections after two seconds of failure, and it takes a few ticks to notice.
const FAILING_SECONDS_MAX: u64 = 5;
/// A peer applies its limits within this time after it has got a message.
pub(super) const LIMITS_APPLY_MS: u64 = 2_000;
/// A node may leave with the oldest so many milliseconds of a full topic, if a peer has cut them.
const EDGE_MS: u64 = 14_000;
/// After this time, no packet of a dead node is on its way, and its connections have timed out.
const DEAD_MS: u64 = 15_000;

impl Judge<'_> {
    /// A hand-over has ended. `is_on_disk` says whether a machine has synced a message that it may not show yet.
    pub(crate) fn on_handed_over(
        &mut self,
        machine: usize,
        act: usize,
        may_leave: bool,
        is_on_disk: impl Fn(usize, usize) -> bool,
    ) {
        self.nodes[machine].acting.remove(&act);
        self.outcome.limits.add("leave refused", (!may_leave).into());
        if !may_leave {
            let is_healthy =
                self.is_undisturbed(act) || self.rehearsal == Some(act) && self.are_alike();
            return self.check(Guarantee::HandedOver, !is_healthy, || {
                format!("machine {machine} can't leave a healthy cluster")
            });
        }
        let (began, folder) = (self.acts[act].at, &self.nodes[machine].folder);
        let is_held = |number: usize| {
            self.nodes.iter().enumerate().filter(|it| it.0 != machine).any(|(other, node)| {
                node.replaced_at.is_some_and(|at| at >= began)
                    || node.folder.kept.contains_key(&number)
                    || node.folder.unseen.contains(&number)
                    || match node.folder.removed.get(&number) {
                        Some(&at) => at >= began + LIMITS_APPLY_MS,
                        None => node.ended_at >= began || is_on_disk(other, number),
                    }
            })
        };
        // Nodes cut a full topic at slightly different messages, and a total limit in different topics.
        let is_at_edge = |number: usize| {
            let was_cut = self.nodes.iter().enumerate().any(|(other, node)| {
                other != machine
                    && (node.folder.has_had(number) || node.folder.given_up.contains(&number))
            });
            match self.expiry(machine, number) {
                Some("age" | "removed topic") => true,
                Some(_) => was_cut,
                None => {
                    let topic = self.published[number].topic;
                    let is_gone = |it| {
                        folder.removed.contains_key(it)
                            || folder.unseen.contains(it)
                            || folder.given_up.contains(it)
                    };
                    let is_full =
                        self.topics[topic].iter().any(is_gone) || self.may_have_cut_acts(topic);
                    let in_topic = folder.kept.keys().map(|&it| &self.published[it]);
                    let oldest = in_topic.filter(|it| it.topic == topic).map(|it| it.at).min();
                    let is_old = oldest.is_some_and(|at| self.published[number].at <= at + EDGE_MS);
                    let has_limit =
                        matches!(self.scenario.topics[topic], Keep::Count(_) | Keep::Bytes(_));
                    let has_total = matches!(self.scenario.machines[machine], Kind::Total(_));
                    was_cut && is_full && (has_total || has_limit && is_old)
                }
            }
        };
        let mut own = folder.kept.iter().filter(|it| *it.1 <= began).map(|it| *it.0);
        // Members compare ids, and a restored snapshot can have used one twice.
        let has_twin = |number: usize| !self.published[number].twins.is_empty();
        let lost = own.find(|&it| !is_held(it) && !is_at_edge(it) && !has_twin(it));
        self.check(Guarantee::HandedOver, lost.is_none(), || {
            format!("machine {machine} leaves with the only copy of message {}", lost.unwrap_or(0))
        });
    }

    /// Whether nothing but this hand-over happens to the cluster, which has removed nothing.
    fn is_undisturbed(&self, act: usize) -> bool {
        self.running().count() > 1
            && self.scenario.incidents.is_empty()
            && self.scenario.bandwidth_kbit.is_none()
            && self.lossy.is_empty()
            && !self.scenario.shares_topic
            && self.scenario.machines.iter().all(|kind| *kind == Kind::Plain)
            && self.scenario.publishes.iter().all(|it| it.at_ms < self.acts[act].at)
            && self.outcome.totals.0["hand-overs"] == 1
    }

    /// Whether all nodes have had the same retention, enough space, and right clocks. Otherwise, one may keep
    /// messages that the others have removed or given up.
    fn are_alike(&self) -> bool {
        let is_usual = |kind: &Kind| matches!(kind, Kind::Plain | Kind::InMemory | Kind::SlowDisk);
        // A message that a peer has cut from a full topic is within the limits again once a removal has made room.
        let has_shrunk = |topic: usize| {
            matches!(self.scenario.topics[topic], Keep::Count(_) | Keep::Bytes(_))
                && self.was_removed(topic)
        };
        self.scenario.machines.iter().all(is_usual)
            && self.nodes.iter().all(|node| node.full_until == 0)
            && !self.scenario.has_wrong_clock()
            && !self.has_forgotten_rivals()
            && !(0..self.topics.len()).any(has_shrunk)
    }

    /// Whether a machine is connected to all members.
    pub(crate) fn reaches_all(&self, machine: usize) -> bool {
        self.nodes[machine].absent.is_empty() && self.nodes.len() <= 64
    }

    pub(crate) fn on_failing(&mut self, machine: usize, seconds: u64) {
        if seconds >= 2 {
            self.check(Guarantee::Candid, !self.says_caught_up(machine), || {
                format!("machine {machine} can't store, but says that it has caught up")
            });
        }
        if seconds >= FAILING_SECONDS_MAX {
            self.check(Guarantee::Down, self.nodes[machine].peers.is_empty(), || {
                format!("machine {machine} is still connected after {seconds} s without its disk")
            });
        }
    }

    /// A machine's member list has changed. Call this before [`on_members`](Self::on_members).
    pub(crate) fn check_dead<'a>(&mut self, machine: usize, up: impl Iterator<Item = &'a str>) {
        let is_dead = |name: &&str| {
            let node = &self.nodes[place_of(name)];
            !node.is_up && node.ended_at + DEAD_MS < self.now
        };
        // Held-up packets can bring old news.
        let stalled_until =
            self.nodes.iter().map(Node::stalled_until).fold(self.delayed_until, u64::max);
        let is_calm = stalled_until == 0 || stalled_until.saturating_add(DEAD_MS) < self.now;
        let absent = &self.nodes[machine].absent;
        // A new node also lists members as down that it just hasn't dialed yet.
        if is_calm && !absent.is_empty() && self.nodes[machine].started_at + DEAD_MS < self.now {
            let revived = up.filter(|name| absent.contains_key(*name)).find(is_dead);
            self.check(Guarantee::StaysDown, revived.is_none(), || {
                format!("machine {machine} lists the dead {} as up again", revived.unwrap_or(""))
            });
        }
    }

    /// Whether every running node has had a message, so that it knows its cluster.
    pub(crate) fn are_all_settled(&self) -> bool {
        self.running().all(|(_, node)| !node.folder.kept.is_empty())
    }
}
