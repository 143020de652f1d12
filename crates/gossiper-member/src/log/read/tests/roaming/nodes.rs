//! A real log, and a plain account of what has become of each message there.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use gossiper_core::RumorId;

use super::publishers::Publishers;
use crate::format::attribution::TopicLosses;
use crate::format::source::Source;
use crate::log::Log;
use crate::log::write::Writer;
use crate::model::guard::finish;
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::random::Random;
use crate::model::ranges::{digests_of, stream_of};
use crate::model::retention::Retentions;
use crate::model::time::Now;
use crate::store::faulty::Faulty;

const FILE_BYTES: u32 = 16 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    Missing,
    /// It is missing, and later messages don't wait for it.
    Skipped,
    Hidden,
    Kept(Position),
    Discarded,
    GivenUp,
}

/// The topics that may have a lasting notice because of a message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Blame {
    OwnTopic,
    AnyTopic,
}

pub(super) struct Node {
    pub(super) writer: Writer,
    disk: Faulty,
    retentions: Retentions,
    pub(super) fates: Vec<Fate>,
    /// The messages that were given up, or came late.
    pub(super) blames: BTreeMap<usize, Blame>,
    /// The messages that have ever been skipped.
    pub(super) skipped: BTreeSet<usize>,
    /// How often it has stopped waiting.
    pub(super) misses: usize,
    pub(super) has_restarted: bool,
}

impl Node {
    pub(super) fn new(retentions: Retentions, random: &mut Random, now: Now) -> Self {
        let disk = Faulty::new(random.bits().into(), usize::MAX);
        let writer = open(&disk, &retentions, random, now);
        let (fates, blames, skipped) = Default::default();
        Self { writer, disk, retentions, fates, blames, skipped, misses: 0, has_restarted: false }
    }

    pub(super) fn log(&self) -> &Log {
        self.writer.log()
    }

    pub(super) fn lacks(&self, message: usize) -> bool {
        matches!(self.fates[message], Fate::Missing | Fate::Skipped)
    }

    /// A bookmark must stop before each missing message that a later one of its publisher has overtaken.
    pub(super) fn check_gaps(&self, publishers: &Publishers) {
        let (index, mut shown) = (self.log().lock(), Progress::default());
        for (at, message) in publishers.all.iter().enumerate().rev() {
            if matches!(self.fates[at], Fate::Kept(_) | Fate::Discarded) {
                shown.advance(message.id);
            } else if self.lacks(at) && shown.covers(message.id) && !message.is_forgotten {
                let mut open = index.losses.gaps.all().iter().filter(|it| it.closed_at.is_none());
                let id = message.id;
                let has_gap = open.any(|gap| gap.after.origin == id.origin && gap.after < id);
                assert!(has_gap, "no gap is open for message {at}");
            }
        }
    }

    pub(super) fn blame(&mut self, message: usize, blame: Blame) {
        let known = self.blames.entry(message).or_insert(blame);
        *known = blame.max(*known);
    }

    /// A node learns of a publisher's streams before it gets or misses their messages.
    pub(super) fn introduce(&self, id: RumorId, publishers: &Publishers, now: Now) {
        let own = publishers.of(id.origin).map(|it| &publishers.all[it]);
        for first in own.filter(|it| it.id.sequence == 1 && it.id <= id) {
            let (stream, previous) = (stream_of(first.id), first.record.previous());
            let (clock_ms, previous) = (Some(now.wall().0), Some(previous.unwrap_or_default()));
            let source = Source { stream, name: "a".into(), clock_ms, previous };
            self.log().sources().learn(source, now.at);
        }
    }

    pub(super) fn receive(&mut self, at: usize, publishers: &Publishers, now: Now) {
        let message = &publishers.all[at];
        let is_overtaken = publishers.of(message.id.origin).any(|it| it > at && !self.lacks(it));
        if self.fates[at] == Fate::Skipped && is_overtaken {
            self.blame(at, Blame::OwnTopic);
        }
        self.introduce(message.id, publishers, now);
        self.writer.add(message.id, message.record.clone(), now.at);
        self.fates[at] = Fate::Hidden;
    }

    pub(super) fn restart(&mut self, is_crash: bool, random: &mut Random, now: Now) {
        if is_crash {
            self.disk.stop();
        }
        drop(mem::replace(&mut self.writer, Writer::in_memory(Retentions::default(), 0, now)));
        if is_crash {
            self.disk.lose_power();
        }
        (self.writer, self.has_restarted) = (open(&self.disk, &self.retentions, random, now), true);
    }

    /// Asks the node for the topics of messages that it no longer has, a few at a time. Returns how many it has explained.
    pub(super) fn check_attributions(&self, publishers: &Publishers, random: &mut Random) -> usize {
        let is_gone = |&at: &usize| {
            matches!(self.fates[at], Fate::Discarded | Fate::GivenUp)
                && !publishers.all[at].is_removal
        };
        let mut count = 0;
        for _ in 0..self.fates.len().min(8) {
            let drawn = (0..random.pick(&[1, 1, 6])).map(|_| random.index(self.fates.len()));
            let asked = BTreeSet::from_iter(drawn.filter(is_gone));
            let question = digests_of(asked.iter().map(|&at| publishers.all[at].id));
            let attribution = self.log().attribute(question.iter());
            for at in asked {
                let message = &publishers.all[at];
                let (rumors, topic) = (digests_of([message.id]), message.record.topic());
                let TopicLosses { named, crowd } = attribution.topics_of(&rumors);
                if attribution.explains(&rumors[0]) {
                    let is_named = named.contains_key(topic) || crowd.topics.may_have(topic);
                    assert!(is_named, "message {at} was in {topic}");
                    count += 1;
                }
            }
        }
        count
    }

    /// Finishes the node's work, and brings the fates up to date. Other tests check retention.
    pub(super) fn settle(&mut self, publishers: &mut Publishers) {
        self.writer.store_hidden();
        self.writer.commit().unwrap();
        finish(|| self.writer.collect_garbage().is_some());
        // This wakes the subscribers that wait for the predecessor of a stream.
        self.log().sought_streams();
        for (fate, message) in self.fates.iter_mut().zip(&publishers.all) {
            if matches!(fate, Fate::Kept(_))
                || *fate == Fate::Hidden && !self.writer.is_hidden(message.id)
            {
                *fate = Fate::Discarded;
            }
        }
        let end = self.log().end().1;
        let index = self.writer.log().lock();
        // A message that was hidden also answers to its offset, which is lower than its position.
        for position in (1..=end.0).map(Position) {
            if let Some(id) = index.messages.id(position)
                && !self.writer.is_hidden(id)
            {
                self.fates[publishers.indexes[&id]] = Fate::Kept(position);
            }
        }
        let mut shown = Progress::default();
        for (at, message) in publishers.all.iter_mut().enumerate().rev() {
            match self.fates[at] {
                Fate::Kept(_) | Fate::Discarded => _ = shown.advance(message.id),
                Fate::Missing | Fate::Skipped if shown.covers(message.id) => {
                    message.is_skipped = true;
                    if !message.is_forgotten {
                        self.fates[at] = Fate::Skipped;
                        self.skipped.insert(at);
                    }
                }
                _ => {}
            }
        }
    }
}

fn open(disk: &Faulty, retentions: &Retentions, random: &mut Random, now: Now) -> Writer {
    let seed = random.bits().into();
    Writer::open(Box::new(disk.clone()), FILE_BYTES, retentions.clone(), seed, now).unwrap()
}
