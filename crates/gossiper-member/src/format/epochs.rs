//! Epochs, which tell the positions of one log from those of its copies.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use crate::model::numbers::Position;

/// How many of its last epochs a log remembers even if their messages are gone.
const RECENT: usize = 1_024;

/// The epochs in which a log's positions came into use.
///
/// A node begins an epoch, with a random number, at each start and at each sign of a restored snapshot.
/// Clients get each position together with its epoch. If a folder is restored from a backup, later positions
/// belong to another epoch than those of the original. So the restored node refuses positions that are newer
/// than the backup, and never takes them for its own. It doesn't matter how the backup was made.
///
/// # Invariants
///
/// The epochs are sorted by position, and no two begin at the same one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Epochs {
    /// The random number of the first epoch.
    first: u32,
    /// The other epochs.
    later: Vec<Epoch>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Epoch {
    /// The last position before it.
    after: Position,
    number: u32,
}

impl Epochs {
    /// The first epoch of a log.
    pub fn new(number: u32) -> Self {
        Self { first: number, later: Vec::new() }
    }

    /// The node has started again, or may have been set back to a snapshot.
    /// Up to now, `newest` is the highest position.
    pub fn begin(&mut self, newest: Position, number: u32) {
        // An epoch without any position of its own needn't be remembered.
        self.later.retain(|epoch| epoch.after < newest);
        self.later.push(Epoch { after: newest, number });
        debug_assert!(self.later.is_sorted_by(|it, next| it.after < next.after));
    }

    /// Forgets old epochs that have no messages left, and neither have their neighbors. Their
    /// positions become unknown. `has_any` says whether a range of positions has messages.
    pub fn prune(&mut self, has_any: impl Fn(Position, Position) -> bool) {
        let (all, mut at) = (self.later.clone(), 0..);
        let is_old = |at| at > 0 && at + RECENT < all.len();
        let stays = |at: usize| !is_old(at) || has_any(all[at - 1].after, all[at + 2].after);
        self.later.retain(|_| at.next().is_some_and(stays));
    }

    /// The number of the epoch in which a position came into use.
    pub fn number(&self, position: Position) -> u32 {
        let later = self.later.partition_point(|epoch| epoch.after < position);
        later.checked_sub(1).map_or(self.first, |at| self.later[at].number)
    }

    /// The epochs as a note.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_u32_le(self.first);
        for &Epoch { after, number } in &self.later {
            bytes.put_u64_le(after.0);
            bytes.put_u32_le(number);
        }
        bytes.freeze()
    }

    /// Reads the note that [`encode`](Self::encode) returns. Other bytes give `None`.
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        let first = bytes.try_get_u32_le().ok()?;
        let mut later = Vec::new();
        while !bytes.is_empty() {
            let after = Position(bytes.try_get_u64_le().ok()?);
            later.push(Epoch { after, number: bytes.try_get_u32_le().ok()? });
        }
        later.is_sorted_by(|it, next| it.after < next.after).then_some(Self { first, later })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_keeps_the_number_of_its_start() {
        let mut epochs = Epochs::new(7);
        assert_eq!(epochs.number(Position(9)), 7);
        epochs.begin(Position(5), 8);
        // Nothing was stored between these two starts.
        epochs.begin(Position(9), 1);
        epochs.begin(Position(9), 2);
        let numbers = [0, 5, 6, 9, 10, u64::MAX].map(|offset| epochs.number(Position(offset)));
        assert_eq!(numbers, [7, 7, 8, 8, 2, 2]);
        assert_eq!(Epochs::decode(epochs.encode()), Some(epochs.clone()));
        assert!(Epochs::decode(epochs.encode().slice(1..)).is_none());
    }

    #[test]
    fn starts_that_store_nothing_take_no_room() {
        let mut epochs = Epochs::new(7);
        (0..1000).for_each(|number| epochs.begin(Position(3), number));
        assert_eq!(epochs.encode().len(), 16);
    }

    #[test]
    fn old_starts_are_forgotten_unless_they_are_near_a_message() {
        let mut epochs = Epochs::new(0);
        (1..=5_000).for_each(|number| epochs.begin(Position(u64::from(number) * 10), number));
        epochs.prune(|first, last| (first..=last).contains(&Position(1_005)));
        assert_eq!(epochs.later.len(), 1 + 3 + RECENT);
        let numbers = [5, 995, 1_005, 1_015, 45_005].map(|offset| epochs.number(Position(offset)));
        assert_eq!(numbers, [0, 99, 100, 101, 4_500]);
        assert_ne!(epochs.number(Position(2_005)), 200);
    }
}
