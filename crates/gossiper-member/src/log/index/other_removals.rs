//! Which messages may be gone for another reason than the present retention settings.
//!
//! A peer that leaves may drop its copy of a message that retention has removed here, or that full memory has evicted from
//! a room as large as its own. It must keep a message that a full volume, a smaller room, or lower limits have removed.
//! The log doesn't record why each message went. Instead, it *marks* how far it had come with each publisher at each such
//! event. Only retention can have removed a message beyond all marks.

use gossiper_core::RumorId;

use super::Index;
use crate::model::progress::Progress;

/// For how many rooms the log keeps a mark. The room changes only at a start.
const ROOMS_MAX: usize = 8;

/// The marks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct OtherRemovals {
    /// From the last eviction on a full volume, change of the settings, or run of an earlier release.
    pub(crate) unexplained: Progress,
    /// From the last eviction for memory in each room since then.
    ///
    /// Invariant: rooms and times rise, because a later mark of a smaller room says all that an earlier mark says.
    pub(crate) by_room: Vec<(u64, Progress)>,
}

impl OtherRemovals {
    /// Memory has evicted messages from a room of this size, and the log has had all messages up to `mark`.
    pub(crate) fn on_evicted(&mut self, room: u64, mark: Progress) {
        self.by_room.retain(|&(earlier, _)| earlier < room);
        if self.by_room.len() == ROOMS_MAX {
            let (smallest, mark) = self.by_room.remove(0);
            self.by_room[0].0 = smallest;
            self.by_room[0].1.merge(&mark);
        }
        self.by_room.push((room, mark));
    }

    /// The smallest room that may have evicted a message. `None` if no room has, or if the message may be gone for a third
    /// reason besides memory and retention.
    pub(crate) fn room_of(&self, id: RumorId) -> Option<u64> {
        let (room, _) = self.by_room.iter().find(|(_, mark)| mark.covers(id))?;
        (!self.unexplained.covers(id)).then_some(*room)
    }

    pub(crate) fn marks(&self) -> impl Iterator<Item = &Progress> {
        [&self.unexplained].into_iter().chain(self.by_room.iter().map(|(_, mark)| mark))
    }
}

impl Index {
    /// Covers the messages that the log has given up, and those whose topics it has forgotten.
    pub(crate) fn missed(&self) -> Progress {
        let missed = self.losses.topics().values().map(|topic| &topic.lost);
        let all = missed.chain([self.losses.unattributed(), &self.losses.crowd().lost]);
        all.flat_map(Progress::ids).copied().collect()
    }

    /// At a start: returns the marks without the messages after the last one that is gone. Earlier runs haven't removed
    /// those. Otherwise, a node that has got more memory couldn't account for any message that it had before.
    pub(crate) fn narrowed_removals(&self) -> OtherRemovals {
        let mut gone = self.missed();
        for mark in self.topics.iter().flat_map(|(_, topic)| topic.origins.last_removed()) {
            gone.advance(mark.id);
        }
        let narrow = |mark: &Progress| {
            mark.ids().iter().filter_map(|&id| Some(id.min(gone.last_of(id.origin)?))).collect()
        };
        let OtherRemovals { unexplained, by_room } = &self.other_removals;
        OtherRemovals {
            unexplained: narrow(unexplained),
            by_room: by_room.iter().map(|(room, mark)| (*room, narrow(mark))).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use gossiper_core::NodeId;

    use super::*;
    use crate::model::random::Random;
    use crate::model::seeds::for_seeds;

    #[test]
    fn no_message_counts_with_a_larger_room_than_may_have_evicted_it() {
        let id = |sequence| RumorId { origin: NodeId(1), incarnation: 7, sequence };
        for_seeds(0..200, |seed| {
            let (mut random, mut marks, mut rooms) =
                (Random(seed), OtherRemovals::default(), vec![]);
            for sequence in 1..=30 {
                rooms.push(sequence * (seed % 3) + u64::from(random.below(5)));
                marks.on_evicted(rooms[rooms.len() - 1], Progress::from_iter([id(sequence)]));
            }
            for sequence in 1..=30 {
                let smallest = rooms[sequence as usize - 1..].iter().min().copied();
                let room = marks.room_of(id(sequence));
                assert!(room.is_some() && room <= smallest, "seed {seed}, message {sequence}");
                assert!(room == smallest || seed % 3 > 0, "seed {seed}, message {sequence}");
            }
            assert!(marks.room_of(id(31)).is_none() && marks.by_room.len() <= ROOMS_MAX);
        });
    }
}
