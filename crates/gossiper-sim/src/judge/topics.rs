//! Topics are neighbors: how they share space, and their removal.

use std::collections::{BTreeMap, BTreeSet};

use gossiper_core::RumorId;

use super::{Guarantee, Judge, OVERHEAD, PATIENCE_MS};
use crate::acts::Does;
use crate::scenario::Kind;

/// A limit may free this many percent more than it must.
const SLACK_PERCENT: u64 = 3;
/// A full volume frees whole segments. One step may evict the messages of this many, besides what it stores.
const SEGMENTS_MAX: u64 = 4;

/// The messages of a topic on a machine, in bytes.
#[derive(Clone, Copy, Default)]
struct Share {
    bytes: u64,
    largest: u64,
}

/// Whether a topic of this size may consist of the newest messages of a space, which get about a tenth of it.
pub(super) fn may_be_spared(bytes: u64, space: u64) -> bool {
    bytes <= space / 8
}

impl Judge<'_> {
    /// A node is about to lose the messages in `gone`, each with the limit that lets it expire, if any does.
    pub(super) fn check_eviction(
        &mut self,
        machine: usize,
        gone: &[(usize, Option<&str>)],
        shortage: Option<&str>,
    ) {
        let evicted = Vec::from_iter(gone.iter().filter(|it| it.1.is_none()).map(|it| it.0));
        if evicted.is_empty() {
            return;
        }
        let node = &self.nodes[machine];
        match (self.scenario.machines[machine], shortage) {
            // A faulty disk stores and evicts messages that the judge never sees.
            _ if node.faulty_until > 0 => {}
            (Kind::Total(most), Some("total")) => self.check_total(machine, most, gone, &evicted),
            (Kind::SmallVolume, _) => self.check_volume(machine, &evicted),
            (_, Some("full memory")) => self.check_room(machine, &evicted),
            _ => {}
        }
    }

    fn check_total(
        &mut self,
        machine: usize,
        most: u64,
        gone: &[(usize, Option<&str>)],
        evicted: &[usize],
    ) {
        // The node may have had these when it evicted: new messages may have come just before or just after,
        // and so may the removal of a topic. Other topics surely had the `old` ones.
        let (mut after, mut old) = (BTreeMap::<_, Share>::new(), BTreeMap::<_, Share>::new());
        let gone = BTreeMap::from_iter(gone.iter().copied());
        for (number, &since) in &self.nodes[machine].folder.kept {
            let message = &self.published[*number];
            let share = after.entry(message.topic).or_default();
            if gone.contains_key(number) && !message.is_covered {
                share.largest = share.largest.max(message.size);
                continue;
            }
            share.bytes += message.size;
            if since < self.now && !message.is_covered {
                let share = old.entry(message.topic).or_default();
                *share = Share {
                    bytes: share.bytes + message.size,
                    largest: share.largest.max(message.size),
                };
            }
        }
        let pinned = self.bytes_of_acts(|does| matches!(does, Does::Fill(..)));
        let acts = self.act_bytes().min(self.act_bytes() - pinned + most / 2);
        let kept: u64 = after.values().map(|share| share.bytes).sum();
        let last = after.values().map(|share| share.largest).max().unwrap_or(0);
        self.check(
            Guarantee::Frugal,
            (kept + last + acts) * 100 >= most * (100 - SLACK_PERCENT),
            || format!("machine {machine} evicted messages until {kept} of {most} bytes were left"),
        );
        let acts = self.act_bytes();
        self.check_newest(machine, evicted, most.saturating_sub(acts), acts, |judge, number| {
            judge.published[number].bytes + OVERHEAD
        });
        let unspared = old.iter().filter(|(_, it)| !may_be_spared(it.bytes, most));
        let largest = unspared.map(|(&topic, it)| (it.bytes - it.largest, topic)).max();
        let Some((bytes, large)) = largest else { return };
        let mut victims = evicted.iter().map(|&number| self.published[number].topic);
        let small = victims.find(|topic| {
            after[topic].bytes + after[topic].largest + self.acts_in(*topic, |_| true).1 < bytes
        });
        self.check(Guarantee::Frugal, small.is_none(), || {
            let small = small.unwrap_or_default();
            format!("machine {machine} evicted from topic {small}, although {large} is larger")
        });
    }

    /// A node must not evict the newest messages, which get about a tenth of the `space`. Besides the messages that it
    /// `weighs`, at most `overhead` bytes can be newer.
    pub(super) fn check_newest(
        &mut self,
        machine: usize,
        evicted: &[usize],
        space: u64,
        overhead: u64,
        weighs: impl Fn(&Self, usize) -> u64,
    ) {
        let Some(&last) = evicted.iter().max_by_key(|&&it| self.published[it].at) else { return };
        // Any message that has arrived since then may seem newer.
        let since = self.published[last].at.saturating_sub(2 * self.tolerance_ms(0));
        let kept = self.nodes[machine].folder.kept.iter();
        let rivals = kept.filter(|it| *it.1 >= since || self.scenario.is_exotic());
        let weight = |number| weighs(self, number) * (1 + u64::from(self.may_double(number)));
        let newer = overhead + rivals.map(|it| weight(*it.0)).sum::<u64>();
        self.check(Guarantee::Frugal, newer > space / 14, || {
            format!("machine {machine} evicted message {last}, although at most {newer} of {space} bytes are newer")
        });
    }

    fn check_volume(&mut self, machine: usize, evicted: &[usize]) {
        let size = |number: usize| self.published[number].bytes + OVERHEAD;
        let folder = &self.nodes[machine].folder;
        let new = folder.kept.iter().filter(|it| *it.1 == self.now).map(|it| *it.0);
        // An eviction that the judge hasn't seen may have spared messages that are held back, or on their way.
        let is_recent = self.now <= folder.unseen_at + PATIENCE_MS;
        let unseen = folder.unseen.iter().copied().filter(|it| {
            is_recent && !folder.kept.contains_key(it) && !folder.removed.contains_key(it)
        });
        let arriving: u64 = new.chain(self.missing(machine)).chain(unseen).map(size).sum();
        let budget =
            SEGMENTS_MAX * self.scenario.segment_bytes() as u64 + arriving + self.act_bytes();
        let bytes = evicted.iter().map(|&number| self.published[number].bytes).sum();
        self.spend(Guarantee::Frugal, "bytes evicted at once", bytes, budget);
    }

    /// A client removes a topic. Returns the messages that must go.
    pub(super) fn on_topic_removed(&self, machine: usize, topic: usize) -> BTreeSet<usize> {
        let kept = &self.nodes[machine].folder.kept;
        self.topics[topic].iter().copied().filter(|it| kept.contains_key(it)).collect()
    }

    /// A node writes the removal that an act has asked for. It covers the messages that the node has now.
    /// No audit has seen those of the `stored` ones that have arrived in the same step.
    pub(crate) fn on_removing(&mut self, machine: usize, act: usize, stored: &[usize]) {
        let Some(topic) = self.scenario.removed_topic(self.acts[act].does) else { return };
        let (folder, mut publishers) = (&self.nodes[machine].folder, BTreeSet::new());
        // The removal names the last message of each publisher, and covers all before it.
        for &number in self.topics[topic].iter().rev() {
            let message = &mut self.published[number];
            if folder.has_had(number) || stored.contains(&number) {
                publishers.insert(message.by);
            }
            message.is_covered |= publishers.contains(&message.by);
        }
        self.lossy.insert(topic);
    }

    /// That removal names the last message of each publisher. In the shared topic, that can be a change or a request.
    pub(crate) fn on_cleared(&mut self, act: usize, upto: &[RumorId]) {
        if self.scenario.shares_topic && self.acts[act].does == Does::RemoveKeys {
            self.cleared.merge(&upto.iter().copied().collect());
            let covered = self.ids.iter().filter(|it| self.cleared.covers(*it.0));
            for &number in covered.flat_map(|it| it.1) {
                self.published[number].is_covered |= self.published[number].topic == 0;
            }
        }
    }

    pub(super) fn was_removed(&self, topic: usize) -> bool {
        self.acts.iter().any(|act| self.scenario.removed_topic(act.does) == Some(topic))
    }

    /// A message that has outlasted the removal of its topic.
    pub(super) fn unremoved(&self) -> Option<String> {
        self.acts.iter().filter(|act| self.is_safe(act)).flat_map(|act| &act.removes).find_map(
            |&number| {
                let machine = self.holder(number)?;
                Some(format!("machine {machine} keeps message {number} of a removed topic"))
            },
        )
    }
}
