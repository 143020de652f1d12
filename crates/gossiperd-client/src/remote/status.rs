//! How current a node says it is.

use std::fmt;

use gossiperd_api::event::{self, NodeState};
use reqwest::header::HeaderMap;

/// A node's report about itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    pub state: NodeState,
    /// Including the node itself.
    pub members_up: u64,
    pub members: u64,
}

impl Status {
    pub fn of_headers(headers: &HeaderMap) -> Option<Self> {
        let text = |name| headers.get(name)?.to_str().ok();
        let count = |name| text(name)?.parse().ok();
        let (up, all) = (count("gossiper-members-up"), count("gossiper-members"));
        let state = NodeState::of_word(text("gossiper-status")?);
        Some(Self { state, members_up: up.unwrap_or(1), members: all.unwrap_or(1) })
    }

    pub fn of_event(event: &event::Status) -> Self {
        Self { state: event.status, members_up: event.members_up, members: event.members }
    }

    pub fn is_caught_up(self) -> bool {
        self.state == NodeState::CaughtUp
    }

    /// Whether a client may move to this node. A node that has lost its data can take itself for a cluster of one.
    pub(super) fn is_caught_up_with_others(self) -> bool {
        self.is_caught_up() && self.members > 1
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.state {
            NodeState::CaughtUp => "caught up",
            NodeState::CatchingUp => "catching up",
            NodeState::Isolated => "isolated",
        };
        write!(f, "{state}, with {} of {} members up", self.members_up, self.members)
    }
}

/// Whether a response has the header that a node puts on all of its answers, and a proxy's own page lacks.
pub fn has_features(headers: &HeaderMap) -> bool {
    headers.contains_key("gossiper-features")
}
