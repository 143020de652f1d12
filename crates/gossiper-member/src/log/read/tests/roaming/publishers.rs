//! Publishers of many topics, which restart and are restored from backups.

use std::collections::BTreeMap;

use gossiper_core::{NodeId, RumorId};

use super::Mix;
use crate::format::meaning::{MEANINGS, Meaning};
use crate::format::record::{Previous, Record};
use crate::model::numbers::Version;
use crate::model::progress::Progress;
use crate::model::random::Random;
use crate::model::time::Now;

pub(super) struct Message {
    pub(super) id: RumorId,
    pub(super) record: Record,
    /// An index into [`Publishers::topics`].
    pub(super) topic: usize,
    /// It removes its topic, so no subscriber gets it.
    pub(super) is_removal: bool,
    /// Its publisher was restored from an earlier backup, so later messages don't wait for it.
    pub(super) is_forgotten: bool,
    /// A node has stopped waiting for it, so bookmarks may stop before it.
    pub(super) is_skipped: bool,
}

pub(super) struct Publishers {
    pub(super) topics: Vec<String>,
    /// In the order of publishing. The nodes and the subscribers refer to messages by these indexes.
    pub(super) all: Vec<Message>,
    pub(super) indexes: BTreeMap<RumorId, usize>,
}

impl Publishers {
    pub(super) fn new(topics: u32) -> Self {
        let name = |it| format!("{}.{it}", if it % 4 == 1 { "b" } else { "a" });
        Self { topics: (0..topics).map(name).collect(), all: Vec::new(), indexes: BTreeMap::new() }
    }

    /// The messages of one publisher, in their order.
    pub(super) fn of(&self, origin: NodeId) -> impl DoubleEndedIterator<Item = usize> {
        let [first, last] =
            [0, u64::MAX].map(|it| RumorId { origin, incarnation: it, sequence: it });
        self.indexes.range(first..=last).map(|it| *it.1)
    }

    pub(super) fn publish(&mut self, origin: NodeId, mix: &Mix, random: &mut Random, now: Now) {
        let (id, previous) = self.next_id(origin, mix, random);
        // The first topics are busy, even among many.
        let most = if random.chance(3) { mix.topics.min(2) } else { mix.topics };
        let (topic, version) = (random.below(most) as usize, Version(self.all.len() as u64 + 1));
        let payload = vec![7; [0, 9, 700][random.below(3) as usize]];
        let mut record = Record::new(&self.topics[topic], now.wall().0 as u64, &payload);
        let earlier = self.all.iter().filter(|it| it.topic == topic && !it.is_forgotten);
        let is_removal = mix.has_removals && random.chance(25);
        if is_removal {
            let upto = Progress::from_iter(earlier.map(|it| it.id)).ids().to_vec();
            let meaning: Meaning = Meaning::Clear { upto, version };
            record = Record::new(&self.topics[topic], now.wall().0 as u64, b"")
                .with_fields(MEANINGS, &meaning.encode());
        } else if mix.has_values && random.chance(4) {
            let meaning = Meaning::versioned(&random.below(4).to_string(), version, None);
            record = record.with_fields(MEANINGS, &meaning.encode());
        }
        if let Some(previous) = previous {
            record = record.after(previous);
        }
        self.indexes.insert(id, self.all.len());
        let (is_forgotten, is_skipped) = (false, false);
        self.all.push(Message { id, record, topic, is_removal, is_forgotten, is_skipped });
    }

    /// Also returns the message that a new stream follows.
    fn next_id(
        &mut self,
        origin: NodeId,
        mix: &Mix,
        random: &mut Random,
    ) -> (RumorId, Option<Previous>) {
        let own = Vec::from_iter(self.of(origin).rev().filter(|&it| !self.all[it].is_forgotten));
        let Some(last) = own.first().map(|&it| self.all[it].id) else {
            return (RumorId { origin, incarnation: 1, sequence: 1 }, None);
        };
        if !random.chance(mix.restarts_one_in) {
            return (RumorId { sequence: last.sequence + 1, ..last }, None);
        }
        let forgotten = if mix.has_forks { random.below(own.len().min(6) as u32) } else { 0 };
        let (forgotten, known) = own.split_at(forgotten as usize);
        forgotten.iter().for_each(|&it| self.all[it].is_forgotten = true);
        let RumorId { incarnation, sequence, .. } = self.all[known[0]].id;
        let id = RumorId { origin, incarnation: last.incarnation + 1, sequence: 1 };
        (id, Some(Previous { incarnation, sequence }))
    }
}
