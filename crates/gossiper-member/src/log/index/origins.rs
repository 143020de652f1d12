//! Where each publisher's messages are in a topic, for [bookmarks](crate::format::bookmark).

use std::collections::VecDeque;

use gossiper_core::{NodeId, RumorId};

use super::age::Second;
use crate::model::numbers::Position;

/// To find each publisher's last message before a position, it is enough to look at this many
/// positions, and at the marks.
pub(crate) const NEAR: u64 = 1_024;
/// How many publishers a topic remembers whose messages are all gone.
const SPENT_MAX: usize = 16;

/// How many of its [`ends`](Origin::ends) a publisher has at most.
const ENDS_MAX: usize = 8;

/// Sorted by publisher. Most topics have few.
#[derive(Debug, Default)]
pub(crate) struct Origins(pub(crate) Vec<Origin>);

#[derive(Debug)]
pub(crate) struct Origin {
    /// The last position and the highest id of all its messages, and of the removed ones.
    pub(crate) last: (Position, RumorId),
    pub(crate) removed: Option<(Position, RumorId)>,
    /// The last removed messages of its earlier streams. If it was restored from a backup, a subscriber
    /// can have read later ones without these.
    pub(crate) ends: Vec<RumorId>,
    pub(crate) count: usize,
    /// The second of its last message, by the log's clock.
    pub(crate) time: Second,
    /// The positions of the messages after which the next one isn't near.
    marks: VecDeque<Position>,
}

impl Origin {
    pub(crate) fn mark_before(&self, position: Position) -> Option<Position> {
        self.marks
            .range(..self.marks.partition_point(|&mark| mark <= position))
            .next_back()
            .copied()
    }
}

impl Origins {
    fn find(&self, origin: NodeId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&origin, |it| it.last.1.origin)
    }

    fn entry(&mut self, position: Position, id: RumorId) -> &mut Origin {
        let at = self.find(id.origin).unwrap_or_else(|at| {
            let (last, marks) = ((position, id), VecDeque::new());
            self.0.reserve_exact(1);
            self.0.insert(
                at,
                Origin {
                    last,
                    removed: None,
                    ends: Vec::new(),
                    count: 0,
                    time: Second::FIRST,
                    marks,
                },
            );
            at
        });
        &mut self.0[at]
    }

    /// After a restart, and after the messages: takes in a publisher's last removed message.
    pub(crate) fn restore(&mut self, position: Position, id: RumorId) {
        let Origin { last, removed, .. } = self.entry(position, id);
        for known in [last, removed.get_or_insert((position, id))] {
            *known = (known.0.max(position), known.1.max(id));
        }
    }

    pub(crate) fn add(&mut self, position: Position, id: RumorId) -> &mut Origin {
        let origin = self.entry(position, id);
        let Origin { last, count, marks, .. } = origin;
        marks.extend((position.0 - last.0.0 >= NEAR).then_some(last.0));
        (*last, *count) = ((position, id.max(last.1)), *count + 1);
        origin
    }

    pub(crate) fn remove(&mut self, position: Position, id: RumorId) {
        let Ok(at) = self.find(id.origin) else { return };
        let Origin { removed, ends, count, marks, .. } = &mut self.0[at];
        if let Some((_, last)) = removed.filter(|it| it.1.incarnation != id.incarnation) {
            ends.insert(0, last.min(id));
            ends.truncate(ENDS_MAX);
        }
        *removed = Some(removed.map_or((position, id), |it| (it.0.max(position), it.1.max(id))));
        marks.drain(..marks.partition_point(|&mark| mark <= position));
        *count -= 1;
        if *count == 0 {
            let spent = self.0.iter().filter(|it| it.count == 0).map(|it| it.last.0);
            let oldest = spent.clone().min().filter(|_| spent.count() > SPENT_MAX);
            self.0.retain(|it| Some(it.last.0) != oldest);
        }
    }
}
