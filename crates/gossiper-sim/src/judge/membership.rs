//! When a node may leave, and when it must count as down.

use super::{Effect, Guarantee, Judge, Node, place_of};
use crate::scenario::Kind;

/// A node closes its connections after two seconds of failure, and it takes a few ticks to notice.
const FAILING_SECONDS_MAX: u64 = 5;
/// A peer applies its limits within this time after it has got a message.
pub(super) const LIMITS_APPLY_MS: u64 = 2_000;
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
            let is_calm = self.rehearsal == Some(act) || self.scenario.incidents.is_empty();
            let is_healthy = is_calm
                && !self.scenario.is_exotic()
                && self.has_successor(machine, self.acts[act].at);
            let what = || format!("machine {machine} can't leave a healthy cluster");
            // Otherwise, no peer may account for a removal.
            if self.scenario.is_lossless() {
                return self.check(Guarantee::HandedOver, !is_healthy, what);
            }
            return self.count(Guarantee::HandedOver, Effect::RefusedLeave, !is_healthy, what);
        }
        self.nodes[machine].has_handed_over = true;
        let (began, folder) = (self.acts[act].at, &self.nodes[machine].folder);
        let peers = || self.nodes.iter().enumerate().filter(|it| self.is_as_durable(it.0, machine));
        // A peer may have lost its copy since it has confirmed it.
        let is_held = |number: usize| {
            peers().filter(|(_, node)| !node.has_handed_over).any(|(other, node)| {
                node.replaced_at.is_some_and(|at| at >= began)
                    || node.folder.kept.contains_key(&number)
                    || node.folder.unseen.contains(&number)
                    || match node.folder.removed.get(&number) {
                        Some(&at) => at >= began + LIMITS_APPLY_MS,
                        None => is_on_disk(other, number),
                    }
            })
        };
        let has_expired = |number: usize| {
            let message = &self.published[number];
            message.is_covered
                || message.has_expired
                    && peers().any(|it| self.keeps_as_long(it.0, machine, message.topic))
        };
        let mut own = folder.kept.iter().filter(|it| *it.1 <= began).map(|it| *it.0);
        // Members compare ids, and a restored snapshot can have used one twice.
        let has_twin = |number: usize| !self.published[number].twins.is_empty();
        let is_evicted = |number: usize| {
            let topic = self.published[number].topic;
            peers().any(|(peer, _)| {
                self.keeps_as_long(peer, machine, topic)
                    && self.has_evicted_alike(peer, machine, number)
            })
        };
        let lost =
            own.find(|&it| !is_held(it) && !has_expired(it) && !is_evicted(it) && !has_twin(it));
        self.check(Guarantee::HandedOver, lost.is_none(), || {
            format!("machine {machine} leaves with the only copy of message {}", lost.unwrap_or(0))
        });
    }

    /// A hand-over has ended, and the node remains a member.
    pub(crate) fn on_staying(&mut self, machine: usize) {
        let node = &mut self.nodes[machine];
        (node.leaving_until, node.has_handed_over) = (self.now + 1, false);
    }

    fn is_as_durable(&self, peer: usize, machine: usize) -> bool {
        let has_disk = |at: usize| self.scenario.machines[at] != Kind::InMemory;
        let has_joined = self.nodes[peer].is_up || self.nodes[peer].ended_at > 0;
        peer != machine && has_joined && has_disk(peer) >= has_disk(machine)
    }

    /// Whether a peer's retention settings for a topic are no lower than a machine's.
    fn keeps_as_long(&self, peer: usize, machine: usize, topic: usize) -> bool {
        let age = |at| self.scenario.age_ms(at, topic).unwrap_or(u64::MAX);
        let total = |at: usize| {
            if let Kind::Total(bytes) = self.scenario.machines[at] { bytes } else { u64::MAX }
        };
        age(peer) >= age(machine) && total(peer) >= total(machine)
    }

    /// Whether a peer hasn't been leaving since this time, and has the space for a machine's messages.
    fn has_successor(&self, machine: usize, since: u64) -> bool {
        self.running().any(|(peer, node)| {
            self.is_as_durable(peer, machine) && node.full_until == 0 && node.leaving_until <= since
        })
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
