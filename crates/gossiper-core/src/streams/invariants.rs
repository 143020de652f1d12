//! The streams' part of [`Node::check_invariants`](crate::Node::check_invariants).

use super::Streams;
use crate::store::{Name, Store};

impl Streams {
    /// Checks that the streams and the store have the same names for the same payloads.
    pub(crate) fn check_invariants(&self, store: &Store) {
        let (mut known, mut retired, mut names, mut aliases) = (0, 0, 0, 0);
        for (stream, place) in self.list.iter().zip(0..) {
            stream.check_invariants();
            if self.place_of(stream.id) == Some(place) {
                known += 1;
                retired += usize::from(stream.is_retired);
            }
            for (sequence, value) in stream.held_in((1, u64::MAX)) {
                assert!(
                    store.has(value),
                    "rumor {sequence} of {:?} is {value:?}, which the store doesn't have",
                    stream.id
                );
                if store.name(value) == Some(Name { stream: place, sequence: sequence as u32 }) {
                    names += 1;
                } else {
                    aliases += 1;
                }
            }
        }
        let named = store.names().flatten().count();
        assert_eq!(named, names, "the store has names that the streams lack");
        assert_eq!(self.aliases, aliases, "the streams miscount their second names");

        let (queued, free) =
            self.retired.as_ref().map_or((0, 0), |it| (it.streams.len(), it.free.len()));
        assert_eq!(self.index.len(), known, "the index has streams that the list lacks");
        assert_eq!(self.list.len(), known + free, "a stream is neither in the index nor free");
        assert_eq!(queued, retired, "the queue of retired streams doesn't match their marks");
        assert!(!self.list[self.own as usize].is_retired, "the node's own stream is retired");
    }
}
