//! How long messages are kept.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::selection::{INTERNAL, Selection};

/// How long the messages of a topic are kept. When any limit is exceeded, the oldest messages
/// expire first. The newest value of a key never does.
///
/// Each message takes about 75 bytes of memory, even if it is on disk. Consider this before you
/// raise the count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    /// The maximum age of a message, by its publisher's clock. The default is a week.
    pub age: Duration,
    /// The maximum number of messages. The default is a million.
    pub count: usize,
    /// The maximum size of all messages in bytes, including topics and times. The default is 1 GiB.
    pub bytes: u64,
}

impl Retention {
    /// No message expires. A full volume still evicts messages, and full memory refuses new ones.
    pub const FOREVER: Self = Self { age: Duration::MAX, count: usize::MAX, bytes: u64::MAX };
}

impl Default for Retention {
    fn default() -> Self {
        Self { age: Duration::from_secs(7 * 24 * 3600), count: 1_000_000, bytes: 1 << 30 }
    }
}

/// The retention of all topics.
///
/// Unlike [`Retention`], `gossiper-net` doesn't export it, so it can get new fields. A new setting for single topics
/// gets a map and an accessor here. Its default must keep the node's own topics within the built-in limits, as
/// [`of`](Self::of) does.
#[derive(Clone, Debug, Default)]
pub struct Retentions {
    /// For the topics that have none of their own.
    pub default: Retention,
    /// The exceptions, by topic.
    pub topics: BTreeMap<String, Retention>,
    /// The exceptions by pattern. A topic that isn't in `topics` gets the last one that matches.
    pub patterns: Vec<(Selection, Retention)>,
    /// How many bytes all messages may have together.
    pub total: Option<u64>,
}

impl Retentions {
    /// Whether the count of a topic is `forever`.
    pub(crate) fn keeps_any_count(&self, topic: &str) -> bool {
        self.of(topic).count == Retention::FOREVER.count
    }

    /// The node's own topics have acknowledgements and hashes, which aren't worth keeping forever. So they
    /// never exceed the built-in default.
    pub fn of(&self, topic: &str) -> Retention {
        let (own, most) = (self.default, Retention::default());
        match self.topics.get(topic) {
            Some(&retention) => retention,
            None if topic.starts_with(INTERNAL) => Retention {
                age: own.age.min(most.age),
                count: own.count.min(most.count),
                bytes: own.bytes.min(most.bytes),
            },
            None => {
                let last = self.patterns.iter().rfind(|(pattern, _)| pattern.has(topic));
                last.map_or(own, |&(_, retention)| retention)
            }
        }
    }
}
