//! The messages that a node must find at other members before it leaves.

use std::collections::BTreeMap;
use std::sync::Arc;

use gossiper_core::RumorId;

use crate::format::packet::{Capacity, Size};
use crate::log::Log;
use crate::log::index::timeline::{Sums, Timeline};
use crate::log::index::topic::Topic;
use crate::model::numbers::Offset;
use crate::model::retention::{LARGE_MESSAGE, Retention};

impl Log {
    /// The next `max` messages after an offset, including hidden ones and previews, with their offsets.
    pub fn ids_after(&self, offset: Offset, max: usize) -> Vec<(Offset, RumorId)> {
        let messages = &self.lock().messages;
        let offsets = messages.slots_after(offset).map(|slot| slot.offset).take(max);
        offsets.filter_map(|offset| Some((offset, messages.id_of(offset)?))).collect()
    }

    /// How much this node keeps of a topic, and how much it may keep.
    pub fn size(&self, topic: &str) -> Size {
        let index = self.lock();
        let retention = index.retentions.of(topic);
        let capacity = Capacity {
            age_ms: u64::try_from(retention.age.as_millis()).unwrap_or(u64::MAX),
            count: retention.count as u64,
            bytes: retention.bytes,
            total: index.retentions.total.unwrap_or(u64::MAX),
        };
        let (count, bytes) = index.topics.get(topic).map_or((0, 0), |it| (it.len(), it.bytes()));
        Size { count: count as u64, bytes, capacity: Some(capacity) }
    }

    /// Whether a topic's own limit on age, count, or size is about to remove a message.
    pub fn is_at_limit(&self, name: &str) -> bool {
        let index = self.lock();
        let retention = index.retentions.of(name);
        index.topics.get(name).is_some_and(|topic| {
            is_full(topic, &retention) || topic.is_expiring(&retention, index.retained_at)
        })
    }

    /// The messages that a limit of this node is about to remove, each with its topic.
    ///
    /// Nodes cut a full topic at slightly different messages, because they got those in different orders.
    pub fn edge(&self) -> BTreeMap<RumorId, Arc<str>> {
        let mut edge = BTreeMap::new();
        self.walk_topics(|index, (name, topic)| {
            let missed =
                index.losses.topics().get(name).and_then(|it| it.notices.positions().last());
            let retention = index.retentions.of(name);
            let is_full = index.is_nearly_full || is_full(topic, &retention);
            let ids = topic
                .edge(&retention, index.retained_at, is_full, missed.copied())
                .into_iter()
                .filter_map(|position| index.messages.id(position));
            edge.extend(ids.map(|id| (id, name.clone())));
        });
        edge
    }

    /// One of the oldest messages of each topic. A node that has it has most of the topic.
    pub fn samples(&self) -> Vec<RumorId> {
        let mut samples = Vec::new();
        self.walk_topics(|index, (_, topic)| {
            samples.extend(topic.sample().and_then(|position| index.messages.id(position)));
        });
        samples
    }
}

/// Whether one more message can make a topic exceed its limit on count or size. A change counts twice, because the value
/// that it replaces can count again.
fn is_full(topic: &Topic, retention: &Retention) -> bool {
    topic.timeline().map(Timeline::sums).is_some_and(|Sums { limited, .. }| {
        limited.count + 1 >= retention.count || limited.bytes + LARGE_MESSAGE > retention.bytes
    })
}
