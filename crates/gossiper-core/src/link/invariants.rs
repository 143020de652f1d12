//! A link's part of [`Node::check_invariants`](crate::Node::check_invariants).

use super::Link;
use crate::NodeId;
use crate::store::ValueIx;

impl Link {
    /// `unused` is the first place that no value has had, and `number_max` the highest number that the
    /// node may have given a frame. `is_given` says whether the tree is given.
    pub(crate) fn check_invariants(
        &self,
        peer: NodeId,
        unused: ValueIx,
        number_max: u64,
        is_given: bool,
    ) {
        let out = &self.out;
        let (mut values, mut bytes, mut number) = (0, 0, 0);
        for sent in &out.in_flight {
            assert!(number < sent.number, "the frames in flight to {peer} are out of order");
            (values, bytes, number) = (values + sent.values.len(), bytes + sent.bytes, sent.number);
        }
        assert_eq!(out.awaited, values, "the link to {peer} miscounts its values in flight");
        assert_eq!(out.flow.bytes, bytes, "the link to {peer} miscounts its bytes in flight");
        assert!(number <= out.last_number, "the link to {peer} would use a frame's number again");
        assert!(out.last_number <= number_max, "a new link to {peer} would use a number again");
        assert!(
            out.owed.last() < Some(&unused),
            "the link to {peer} owes {:?}, which the node has never had",
            out.owed.last()
        );
        assert!(
            !self.is_suspect() || out.awaited == 0,
            "values in frames to the suspect {peer} have no time-out"
        );
        assert!(
            self.is_suspect() || out.missed.is_empty(),
            "{peer} answers, but doesn't get the values that it has missed"
        );
        assert!(
            !self.is_suspect() || is_given || out.owed.is_empty() && self.awaited() == 0,
            "values wait for the suspect {peer}, instead of going around it"
        );
        self.inbound.window.check_invariants(peer);
    }
}
