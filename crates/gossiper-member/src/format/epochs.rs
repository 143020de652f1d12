//! Which positions a log has given out.
//!
//! A position names an offset, and the start of the node in which that offset came into use. If a
//! folder is restored from a backup, later offsets belong to another start than those of the
//! original. So the restored node doesn't know positions that are newer than the backup, and never
//! takes them for positions of its own messages. It doesn't matter how the backup was made.

use std::iter;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut, TryGetError};

use crate::model::numbers::Position;

/// How many of its last starts a log remembers even if their messages are gone.
const RECENT: usize = 1_024;

/// The starts in which offsets came into use.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Epochs {
    /// The random number of the first start.
    first: u32,
    /// The other starts: the highest offset from before, and a random number.
    later: Vec<(Position, u32)>,
}

impl Epochs {
    /// The first start of a log.
    pub fn new(number: u32) -> Self {
        Self { first: number, later: Vec::new() }
    }

    /// The node has started again, or may have been set back to a snapshot.
    /// Up to now, `newest` is the highest offset.
    pub fn begin(&mut self, newest: Position, number: u32) {
        // A start without any offset of its own needn't be remembered.
        self.later.retain(|start| start.0 < newest);
        self.later.push((newest, number));
    }

    /// Forgets old starts that have no messages left, and neither have their neighbors. Their
    /// positions become unknown. `has_any` says whether a range of offsets has messages.
    pub fn prune(&mut self, has_any: impl Fn(Position, Position) -> bool) {
        let (all, mut at) = (self.later.clone(), 0..);
        let is_old = |at| at > 0 && at + RECENT < all.len();
        let stays = |at: usize| !is_old(at) || has_any(all[at - 1].0, all[at + 2].0);
        self.later.retain(|_| at.next().is_some_and(stays));
    }

    /// The number of the start in which an offset came into use.
    pub fn number(&self, position: Position) -> u32 {
        let later = self.later.partition_point(|start| start.0 < position);
        later.checked_sub(1).map_or(self.first, |at| self.later[at].1)
    }

    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_u32_le(self.first);
        for &(newest, number) in &self.later {
            bytes.put_u64_le(newest.0);
            bytes.put_u32_le(number);
        }
        bytes.freeze()
    }

    pub fn decode(mut bytes: Bytes) -> Result<Self, TryGetError> {
        let first = bytes.try_get_u32_le()?;
        let later = iter::from_fn(|| {
            let start = |bytes: &mut Bytes| {
                Ok((Position(bytes.try_get_u64_le()?), bytes.try_get_u32_le()?))
            };
            (!bytes.is_empty()).then(|| start(&mut bytes))
        });
        Ok(Self { first, later: later.collect::<Result<_, _>>()? })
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
        assert_eq!(Epochs::decode(epochs.encode()), Ok(epochs.clone()));
        assert!(Epochs::decode(epochs.encode().slice(1..)).is_err());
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
