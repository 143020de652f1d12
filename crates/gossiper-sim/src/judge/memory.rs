//! A node evicts for memory when it must, and no more than it must. The sizes are those of `docs/daemon/memory.md`.

use std::collections::BTreeMap;

use super::{Guarantee, Judge, OVERHEAD};
use crate::scenario::Kind;

const MESSAGE_BYTES: u64 = 85;
/// The extra bytes of a message in a topic with keys, and of a message at a node without a disk.
const KEYED_BYTES: u64 = 30;
const RECORD_BYTES: u64 = 100;
/// The most that a topic without keys takes, and the part that goes with its last message.
const TOPIC_BYTES: u64 = 700;
const TIMELINE_BYTES: u64 = 320;
/// The most that the message of an act takes. It can be the first key of a topic.
const ACT_BYTES: u64 = 1_800;

impl Judge<'_> {
    /// The least memory that a message takes, and the most.
    fn footprint(&self, machine: usize, number: usize) -> (u64, u64) {
        let message = &self.published[number];
        let keyed = if self.scenario.shares_topic && message.topic == 0 { KEYED_BYTES } else { 0 };
        if self.scenario.machines[machine] == Kind::InMemory {
            let least = MESSAGE_BYTES + RECORD_BYTES + message.bytes;
            (least, least + keyed + OVERHEAD)
        } else {
            (MESSAGE_BYTES, MESSAGE_BYTES + keyed)
        }
    }

    /// Whether a node keeps more messages than any of its limits has allowed.
    pub(super) fn exceeds_room(&self, machine: usize) -> bool {
        self.scenario.rooms_of(machine).iter().max().is_some_and(|&room| {
            let kept = self.nodes[machine].folder.kept.keys();
            kept.map(|&it| self.footprint(machine, it).0).sum::<u64>() > room
        })
    }

    /// A node is about to lose these messages, although they haven't expired.
    pub(super) fn check_room(&mut self, machine: usize, evicted: &[usize]) {
        let Some(&room) = self.scenario.rooms_of(machine).iter().min() else { return };
        let most = |number: &usize| self.footprint(machine, *number).1;
        let kept = &self.nodes[machine].folder.kept;
        // For each topic: the most that it has had before its last eviction, and the messages that it surely keeps.
        let mut topics = BTreeMap::<usize, (u64, Vec<u64>)>::new();
        for (number, &since) in kept {
            let (bytes, sure) = topics.entry(self.published[*number].topic).or_default();
            if !evicted.contains(number) {
                *bytes += most(number);
                let is_sure = since < self.now && self.expiry(machine, *number).is_none();
                sure.extend(is_sure.then(|| self.footprint(machine, *number).0));
            }
        }
        let last = evicted.iter().map(most).max().unwrap_or(0);
        let acts = self.acts.iter().map(|it| it.does.messages() * ACT_BYTES).sum::<u64>()
            + self.act_bytes();
        let left = topics.values().map(|it| it.0).sum::<u64>()
            + acts
            + self.scenario.topics.len() as u64 * TOPIC_BYTES;
        self.check(Guarantee::Frugal, left + last >= room, || {
            format!("machine {machine} evicted until at most {left} of {room} bytes of memory were in use")
        });
        let sure = |sizes: &[u64]| sizes.iter().sum::<u64>() - sizes.iter().max().unwrap_or(&0);
        let largest = topics.values().map(|it| sure(&it.1)).max().unwrap_or(0);
        let small = evicted.iter().map(|&number| self.published[number].topic).find(|topic| {
            let (count, bytes) = self.acts_in(*topic, |_| true);
            topics[topic].0 + TIMELINE_BYTES + last + count as u64 * ACT_BYTES + bytes < largest
        });
        self.check(Guarantee::Frugal, small.is_none(), || {
            format!(
                "machine {machine} evicted from topic {}, although another takes more memory",
                small.unwrap_or(0)
            )
        });
    }
}
