//! How current the node is, as the headers of each response say it.

use axum::http::{HeaderName, HeaderValue};
use gossiper_net::{Currency, Gossiper, Status};
use gossiperd_api::event::NodeState;

const STATUS: HeaderName = HeaderName::from_static("gossiper-status");
const MEMBERS_UP: HeaderName = HeaderName::from_static("gossiper-members-up");
const MEMBERS: HeaderName = HeaderName::from_static("gossiper-members");

/// The part of a [`Status`] that clients see.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) state: Currency,
    pub(crate) members_up: usize,
    pub(crate) members: usize,
    /// Only an isolated node says so.
    pub(crate) has_been_current: bool,
}

impl Report {
    /// For a node that hasn't loaded its data yet.
    pub(crate) const STARTING: Self =
        Self { state: Currency::CatchingUp, members_up: 1, members: 1, has_been_current: false };

    pub(crate) fn of(gossiper: &Gossiper) -> Self {
        let Status { state, members_up, members, has_been_current, .. } = gossiper.status();
        Self {
            state,
            members_up,
            members,
            has_been_current: has_been_current && state == Currency::Isolated,
        }
    }

    pub(crate) fn state(self) -> NodeState {
        match self.state {
            Currency::CaughtUp => NodeState::CaughtUp,
            Currency::Isolated => NodeState::Isolated,
            Currency::CatchingUp => NodeState::CatchingUp,
        }
    }

    pub(crate) fn headers(self) -> [(HeaderName, HeaderValue); 3] {
        [
            (STATUS, HeaderValue::from_static(self.state().word())),
            (MEMBERS_UP, number(self.members_up)),
            (MEMBERS, number(self.members)),
        ]
    }
}

/// In most clusters, the number has one digit, and needs no allocation.
fn number(number: usize) -> HeaderValue {
    "0123456789".get(number..=number).map_or_else(|| number.into(), HeaderValue::from_static)
}
