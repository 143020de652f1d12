//! Client operations on keys, requests, and bookmarks.

use serde::{Deserialize, Serialize};

/// How many keys there are. They are few, so that changes meet.
pub(super) const KEYS: usize = 4;

/// Something that a client does.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Act {
    /// When.
    pub at_ms: u64,
    /// On which machine. If its node is down or paused, nothing happens.
    pub machine: usize,
    /// What.
    pub does: Does,
}

/// A client operation. Keys and requests have topics of their own.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Does {
    /// It sets this key.
    Set(usize),
    /// It sets this key for this many ms.
    SetFor(usize, u64),
    /// It removes this key.
    Remove(usize),
    /// It publishes the request with this number, perhaps again.
    Request(u32),
    /// The client of this topic comes with its bookmark, and reads at most this many items.
    Resume(usize, usize),
}

impl Does {
    /// The key that it changes, and the lifetime of the value in ms.
    pub(super) fn change(self) -> Option<(usize, Option<u64>)> {
        match self {
            Self::Set(key) => Some((key, None)),
            Self::SetFor(key, ms) => Some((key, Some(ms))),
            Self::Remove(key) => Some((key, Some(0))),
            Self::Request(_) | Self::Resume(..) => None,
        }
    }
}
