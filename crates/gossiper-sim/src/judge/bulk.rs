//! Checks the acts that write many keys or requests.

use std::collections::{BTreeMap, BTreeSet};

use super::acts::Acted;
use super::retention::TOLERANCE_MS;
use super::{Effect, Guarantee, Judge};
use crate::acts::Does;
use crate::host::Visit;
use crate::scenario::Keep;

/// How many messages the topic of the orders keeps.
const ORDERS_KEPT: u64 = 2;
/// How many bytes an entry may take on disk besides its payload. An idempotency key is such an entry.
const ENTRY_BYTES: u64 = 250;

/// A tombstone only knows the second in which it began, and the log reads its clock once per second.
const ENDED_PRECISION_MS: u64 = 2_000;

/// The client that watches the sessions.
#[derive(Debug, Default)]
pub(super) struct Watcher {
    /// The machine that it last visited, while that node runs.
    machine: Option<usize>,
    /// When it last visited a node that wasn't stalled.
    visited_at: u64,
    /// The keys that it got there: those that still have values, and those that had ended at some time.
    alive: BTreeSet<String>,
    ended: BTreeMap<String, u64>,
}

impl Watcher {
    pub(super) fn on_end(&mut self, machine: usize) {
        self.machine.take_if(|last| *last == machine);
    }
}

impl Judge<'_> {
    /// The acts that every node must have, with their numbers and times.
    pub(crate) fn safe_acts(&self) -> Vec<(usize, Does, u64)> {
        let is_kept = |act: &Acted| self.is_safe(act) && !self.may_be_removed(act);
        let acts = self.acts.iter().enumerate().filter(|(_, act)| is_kept(act));
        acts.map(|(number, act)| (number, act.does, act.at)).collect()
    }

    /// Whether a removal of the shared topic may cover what an act has written. It covers values by their times.
    fn may_be_removed(&self, act: &Acted) -> bool {
        let mut removals = self.acts.iter().filter(|it| it.does == Does::RemoveKeys);
        self.scenario.shares_topic
            && removals
                .any(|it| self.scenario.has_wrong_clock() || it.ended_by() + TOLERANCE_MS >= act.at)
    }

    pub(crate) fn has_orders(&self) -> bool {
        self.acts.iter().any(|act| matches!(act.does, Does::Orders(..)))
    }

    /// Whether a client has set a value with a TTL.
    pub(crate) fn has_ttls(&self) -> bool {
        let has_ttl = |does| {
            matches!(
                does,
                Does::SetFor(..) | Does::Sessions(..) | Does::Heartbeats(_) | Does::Hold(..)
            )
        };
        self.acts.iter().any(|act| has_ttl(act.does))
    }

    /// Whether a machine pins more bytes besides its values than tombstones and removals of topics need.
    pub(crate) fn unreleased(&self, machine: usize, bytes: u64) -> Option<String> {
        let publishers = self.nodes.iter().map(|node| u64::from(node.era) + 1).sum();
        let may_end = |does: Does| {
            does.uses_own_topic()
                && !matches!(does, Does::Fill(..) | Does::Orders(..) | Does::Request(_))
        };
        let ends = self.acts.iter().filter(|act| may_end(act.does));
        let most: u64 = ends.map(|act| act.does.bytes(publishers)).sum();
        (bytes > most)
            .then(|| format!("machine {machine} pins {bytes} bytes without a value, not {most}"))
    }

    pub(crate) fn on_watched(&mut self, machine: usize, visit: Visit) {
        let mut watcher = std::mem::take(&mut self.watcher);
        let (alive, ended) = (BTreeSet::from_iter(visit.alive), BTreeSet::from_iter(visit.ended));
        // Another node may not be able to place the position, and then sends all.
        if watcher.machine.replace(machine) == Some(machine) && self.drifts.is_empty() {
            self.outcome.totals.add("watchers reconnected", 1);
            let is_old = |&at: &u64| at + ENDED_PRECISION_MS <= watcher.visited_at;
            let old = ended.iter().find(|key| watcher.ended.get(*key).is_some_and(is_old));
            self.count(Guarantee::Watched, Effect::RepeatedEnd, old.is_none(), || {
                format!("machine {machine} tells a watcher again that {old:?} has ended")
            });
            // The keys of a removed topic leave no tombstones. They just don't come again after `Restarted`.
            let is_removed = |key: &str| {
                let act = key.split('-').next().and_then(|number| number.parse::<usize>().ok());
                act.is_some_and(|number| self.may_be_removed(&self.acts[number]))
            };
            let mut gone = watcher.alive.iter().filter(|it| !alive.contains(*it));
            let lost = gone.find(|it| !ended.contains(*it) && !is_removed(it));
            self.check(Guarantee::Watched, lost.is_none(), || {
                format!("machine {machine} doesn't tell a watcher that {lost:?} has ended")
            });
        } else {
            watcher.ended.clear();
        }
        watcher.alive = alive.difference(&ended).cloned().collect();
        for key in ended {
            watcher.ended.entry(key).or_insert(self.now);
        }
        // A position can only vouch for the ends that the log's thread has got to.
        if self.nodes[machine].stalled_until() < self.now {
            watcher.visited_at = self.now;
        }
        self.watcher = watcher;
    }

    /// Whether a machine keeps more than the limit of the orders allows, by its own count or on its disk.
    pub(crate) fn hoarded(&self, machine: usize, counted: u64, on_disk: u64) -> Option<String> {
        let sizes = self.acts.iter().filter_map(|act| match act.does {
            Does::Orders(_, bytes) => Some(bytes as u64),
            _ => None,
        });
        let largest = sizes.max()?;
        let any = largest.max(self.scenario.largest().max(self.scenario.value_bytes) as u64);
        // Short-lived messages have limits of their own.
        let chat = self.bytes_of_acts(|does| matches!(does, Does::Chat(..)));
        let most = match self.scenario.topics[0] {
            _ if !self.scenario.shares_topic => ORDERS_KEPT * (largest + ENTRY_BYTES),
            Keep::Count(most) => most as u64 * (any + ENTRY_BYTES) + chat,
            Keep::Bytes(most) => most + chat,
            Keep::Forever | Keep::Age(_) => {
                self.act_bytes()
                    + self.published.iter().map(|it| it.bytes + ENTRY_BYTES).sum::<u64>()
            }
        };
        if counted > most {
            return Some(format!("machine {machine} keeps {counted} bytes of orders, not {most}"));
        }
        let messages: u64 = self.published.iter().map(|it| it.bytes + ENTRY_BYTES).sum();
        let acts = self.bytes_of_acts(|does| !matches!(does, Does::Orders(..)));
        let live = most + messages + acts + ENTRY_BYTES * self.act_messages();
        // Compaction leaves some garbage, a segment to write to, and a spare one. Each start begins a segment.
        let segments = 8 + self.total("restarts").min(8);
        let budget = 2 * live + segments * self.scenario.segment_bytes() as u64;
        (on_disk > budget)
            .then(|| format!("machine {machine} has {on_disk} bytes on disk, but needs {live}"))
    }
}
