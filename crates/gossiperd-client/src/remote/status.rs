//! How current a node says it is, and which features it has.

use std::fmt;

use reqwest::header::HeaderMap;
use serde_json::Value;

/// A node's report about itself. Version 0.4 gives none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    pub state: State,
    /// Including the node itself.
    pub members_up: u64,
    pub members: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    CaughtUp,
    /// Also any state that a later version adds.
    CatchingUp,
    Isolated,
}

impl Status {
    pub fn of_headers(headers: &HeaderMap) -> Option<Self> {
        let text = |name| headers.get(name)?.to_str().ok();
        let count = |name| text(name)?.parse().ok();
        let (up, all) = (count("gossiper-members-up"), count("gossiper-members"));
        Some(Self::new(text("gossiper-status")?, up, all))
    }

    /// Reads the data of a `status` event.
    pub fn of_event(data: &Value) -> Option<Self> {
        let (up, all) = (data["members_up"].as_u64(), data["members"].as_u64());
        Some(Self::new(data["status"].as_str()?, up, all))
    }

    fn new(state: &str, members_up: Option<u64>, members: Option<u64>) -> Self {
        let state = match state {
            "caught_up" => State::CaughtUp,
            "isolated" => State::Isolated,
            _ => State::CatchingUp,
        };
        Self { state, members_up: members_up.unwrap_or(1), members: members.unwrap_or(1) }
    }

    pub fn is_caught_up(self) -> bool {
        self.state == State::CaughtUp
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.state {
            State::CaughtUp => "caught up",
            State::CatchingUp => "catching up",
            State::Isolated => "isolated",
        };
        write!(f, "{state}, with {} of {} members up", self.members_up, self.members)
    }
}

/// Whether a response comes from a node that is newer than version 0.4.
pub fn has_features(headers: &HeaderMap) -> bool {
    headers.contains_key("gossiper-features")
}

pub(super) fn has_feature(headers: &HeaderMap, feature: &str) -> bool {
    let lists = headers.get_all("gossiper-features").iter().filter_map(|it| it.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|it| it.trim() == feature)
}
