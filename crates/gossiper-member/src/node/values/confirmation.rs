//! Decides whether the node may overwrite its own acknowledgements of readers. See [`Reader`](crate::log::Reader).

use crate::node::context::Context;
use crate::node::past::Past;

/// Whether this start of the node is *confirmed*: no other node can have an acknowledgement that this node has written,
/// and has forgotten because its folder is a restored backup. Until then, acknowledgements get provisional keys.
///
/// The host reads the answer from the log in other threads. Only [`update`](Self::update) writes it there, and the node
/// calls that before the host gets to see the node.
pub(super) struct Confirmation {
    /// The incarnation of this start, which names its provisional keys.
    incarnation: u64,
    /// Whether the member list can show that somebody is missing. A proven node that starts without other members may be
    /// a backup from before they joined, and its first peers may be empty nodes that don't know them either.
    can_trust_list: bool,
    /// Whether the node has had the values of all members at some time since its start.
    has_met_all: bool,
}

impl Confirmation {
    /// `members` includes this node.
    pub(super) fn new(past: &Past, members: usize) -> Self {
        let can_trust_list = members > 1 || !past.is_proven;
        Self { incarnation: past.incarnation, can_trust_list, has_met_all: false }
    }

    /// `is_alone` says that the node has neither seeds nor other members, and `meets_all` that it has the values of all
    /// members. Being alone confirms nothing for later, because the node gets its seeds only after its start.
    pub(super) fn update(&mut self, cx: &Context, is_alone: bool, meets_all: bool) {
        self.has_met_all |= meets_all && self.can_trust_list;
        let is_confirmed = is_alone || self.has_met_all;
        cx.log.set_unconfirmed_start((!is_confirmed).then_some(self.incarnation));
    }
}
