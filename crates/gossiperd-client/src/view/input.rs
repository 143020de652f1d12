//! The input that a view gets from its stream.

use std::collections::BTreeMap;

use gossiperd_api::event::RemovedTopic;

use super::entry::{Entry, Removal};
use super::record::Name;
use super::trust::Claim;

pub(super) enum Input {
    /// The connection has ended.
    Reset,
    /// The node has said `restarted`, which begins a pass at the same node.
    Restarted,
    Status(Claim),
    Value(Entry),
    Removed(Removal),
    RemovedTopic(RemovedTopic),
    Damaged {
        topic: String,
        key: String,
    },
    /// The node has left out values with this digest, because the view should have them.
    Resumed(u64),
    Live,
    /// A change that only takes effect together with the next one.
    Together(Box<Input>),
    /// The node has sent a sign of life.
    Heartbeat,
    /// Time has passed.
    Tick,
}

impl Input {
    /// The key that it changes.
    pub(super) fn name(&self) -> Option<Name> {
        match self {
            Self::Value(Entry { topic, key, .. })
            | Self::Removed(Removal { topic, key, .. })
            | Self::Damaged { topic, key } => Some((topic.clone(), key.clone())),
            _ => None,
        }
    }
}

/// The changes that wait for the last one of their run. It keeps only the newest one of each key.
#[derive(Default)]
pub(super) struct Run {
    changes: BTreeMap<Name, (u64, Input)>,
    count: u64,
}

impl Run {
    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub(super) fn add(&mut self, change: Input) {
        if let Some(name) = change.name() {
            self.count += 1;
            self.changes.insert(name, (self.count, change));
        }
    }

    pub(super) fn into_changes(self) -> impl Iterator<Item = Input> {
        let mut changes = Vec::from_iter(self.changes.into_values());
        changes.sort_unstable_by_key(|(number, _)| *number);
        changes.into_iter().map(|(_, change)| change)
    }
}
