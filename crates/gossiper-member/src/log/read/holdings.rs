//! The messages that a node must find at other members before it leaves.

use std::collections::BTreeMap;
use std::sync::Arc;

use gossiper_core::RumorId;

use crate::format::packet::{Capacity, Size};
use crate::log::Log;
use crate::log::index::Index;
use crate::log::index::timeline::{Sums, Timeline};
use crate::log::index::topic::{Life, Topic};
use crate::model::numbers::Offset;
use crate::model::retention::{Margin, Retention};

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

    /// Whether any limit is about to remove a message of a topic.
    pub fn is_at_limit(&self, name: &str) -> bool {
        self.is_within(name, Margin::Message)
    }

    /// Like [`is_at_limit`](Self::is_at_limit), but a small limit on size counts only if the topic has nearly used it up.
    pub fn is_close_to_limit(&self, name: &str) -> bool {
        self.is_within(name, Margin::Twentieth)
    }

    fn is_within(&self, name: &str, margin: Margin) -> bool {
        let index = self.lock();
        let retention = index.retentions.of(name);
        index.topics.get(name).is_some_and(|topic| {
            Life::ALL.into_iter().any(|life| is_full(&index, topic, &retention, life, margin))
                || topic.is_expiring(&retention, index.retained_at)
        })
    }

    /// The messages that a limit of this node is about to remove, each with its topic.
    ///
    /// Nodes cut a full topic at slightly different messages, because they got those in different orders.
    pub fn edge(&self) -> BTreeMap<RumorId, Arc<str>> {
        let (mut edge, next_evictions) = (BTreeMap::new(), self.next_evictions());
        self.walk_topics(|index, (name, topic)| {
            let missed =
                index.losses.topics().get(name).and_then(|it| it.notices.positions().last());
            let retention = index.retentions.of(name);
            let is_full = |life| is_full(index, topic, &retention, life, Margin::Message);
            // Among topics of equal size, the total limit can choose another one at each node.
            let next = next_evictions.get(&topic.evictable_bytes_of(Life::Long));
            let is_cut = next.is_some_and(|&time| topic.is_about_as_old_as(time))
                || is_full(Life::Long) && topic.was_cut();
            let mut positions = topic.edge(&retention, index.retained_at, is_cut);
            if let Some(&missed) = missed.filter(|_| is_full(Life::Long)) {
                // The other nodes have removed messages that came after those in front of this notice.
                positions.extend(topic.removable_before(missed));
            }
            if is_full(Life::Short) {
                positions.extend(topic.short_lived_edge());
            }
            let ids = positions.into_iter().filter_map(|position| index.messages.id(position));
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

/// Whether one more message of a kind can make a topic lose one, for its own limits or for the node's space. A change counts
/// twice, because the value that it replaces can count again.
fn is_full(
    index: &Index,
    topic: &Topic,
    retention: &Retention,
    life: Life,
    margin: Margin,
) -> bool {
    let Some(Sums { limited, evictable_bytes, .. }) = topic.timeline_of(life).map(Timeline::sums)
    else {
        return false;
    };
    limited.count + 1 >= retention.count
        || margin.reaches(limited.bytes, retention.bytes)
        || index.nearly_full.is_some_and(|node| {
            node.margin <= margin
                && margin.reaches(evictable_bytes, node.evicts_from[life as usize])
        })
}
