//! How far something has come in the messages of each publisher.

use gossiper_core::{NodeId, RumorId};

/// The last id of each publisher: a version vector.
///
/// Nodes agree only on each publisher's order, so this is the one measure of progress that means the
/// same at every node. It says what a reader or a bookmark has read, what the removal of a topic has
/// removed, and what a topic has lost. It only grows: [`merge`](Self::merge) takes the maximum for each
/// publisher, so the order of merges doesn't matter, and neither does a repetition.
///
/// An id stands for all earlier ones of its publisher. So the owner must not add an id while an earlier
/// message can still arrive that it doesn't mean.
///
/// It takes 16 bytes, and 24 for each publisher.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// Sorted, with one id for each publisher.
    last: Box<[RumorId]>,
}

impl Progress {
    /// Whether it names no publisher.
    pub fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    /// How many publishers it names.
    pub fn len(&self) -> usize {
        self.last.len()
    }

    /// The last id of each publisher, sorted by publisher.
    pub fn ids(&self) -> &[RumorId] {
        &self.last
    }

    /// The last id of a publisher.
    pub fn last_of(&self, publisher: NodeId) -> Option<RumorId> {
        self.find(publisher).ok().map(|at| self.last[at])
    }

    /// Whether it has reached a message.
    pub fn covers(&self, id: RumorId) -> bool {
        self.last_of(id.origin).is_some_and(|last| id <= last)
    }

    /// Whether it has reached everything that the other one has.
    pub fn covers_all(&self, other: &Self) -> bool {
        other.last.iter().all(|&id| self.covers(id))
    }

    /// Moves forward to a message. Returns whether that is further than before.
    pub fn advance(&mut self, id: RumorId) -> bool {
        match self.find(id.origin) {
            Ok(at) if id <= self.last[at] => return false,
            Ok(at) => self.last[at] = id,
            Err(at) => self.last = [&self.last[..at], &[id], &self.last[at..]].concat().into(),
        }
        true
    }

    /// Takes the further id for each publisher. Returns whether it has moved.
    pub fn merge(&mut self, other: &Self) -> bool {
        let moves = !self.covers_all(other);
        if moves {
            *self = self.last.iter().chain(&other.last).copied().collect();
        }
        moves
    }

    fn find(&self, publisher: NodeId) -> Result<usize, usize> {
        self.last.binary_search_by_key(&publisher, |id| id.origin)
    }
}

impl FromIterator<RumorId> for Progress {
    /// The least progress that covers all of these.
    fn from_iter<I: IntoIterator<Item = RumorId>>(ids: I) -> Self {
        let mut ids = Vec::from_iter(ids);
        ids.sort();
        let of_publishers = ids.chunk_by(|id, next| id.origin == next.origin);
        Self { last: of_publishers.map(|ids| ids[ids.len() - 1]).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(publisher: u64, incarnation: u64, sequence: u64) -> RumorId {
        RumorId { origin: NodeId(publisher), incarnation, sequence }
    }

    #[test]
    fn an_id_covers_the_earlier_ones_of_its_publisher() {
        let progress = Progress::from_iter([id(2, 5, 3), id(1, 1, 9), id(2, 4, 70)]);
        assert_eq!(progress.ids(), [id(1, 1, 9), id(2, 5, 3)]);
        assert!([id(2, 5, 3), id(2, 4, 99), id(1, 1, 1)].iter().all(|&id| progress.covers(id)));
        assert!(![id(2, 5, 4), id(1, 2, 1), id(3, 1, 1)].iter().any(|&id| progress.covers(id)));
    }

    #[test]
    fn progress_only_grows_in_whichever_order() {
        let left = Progress::from_iter([id(1, 1, 100), id(3, 1, 1)]);
        let right = Progress::from_iter([id(1, 1, 10), id(2, 1, 5)]);
        let (mut merged, mut advanced) = (left.clone(), right.clone());
        assert!(merged.merge(&right));
        assert!(left.ids().iter().all(|&id| advanced.advance(id)));
        assert_eq!(merged, advanced);
        assert_eq!(merged.ids(), [id(1, 1, 100), id(2, 1, 5), id(3, 1, 1)]);
        assert!(!merged.merge(&left) && !merged.advance(id(1, 1, 99)));
        assert!(merged.covers_all(&right) && !right.covers_all(&merged));
    }
}
