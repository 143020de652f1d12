//! The messages that a node must find at other members before it leaves.

use std::collections::BTreeMap;
use std::sync::Arc;

use gossiper_core::RumorId;

use crate::format::packet::{Capacity, Size};
use crate::log::Log;
use crate::log::index::Index;
use crate::log::index::timeline::{Role, Sums, Timeline};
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

    /// The limits of a topic, if they account for the messages of it that this node has had or given up, and lacks now.
    ///
    /// The log doesn't record why each message went. If it `has_other_removals`, or has missed messages, the limits count
    /// only while the topic is full. Otherwise, raising a limit would pass off earlier losses as retention.
    pub(crate) fn removing_limits(&self, name: &str, has_other_removals: bool) -> Option<Capacity> {
        let (capacity, pinned, bytes) =
            (self.size(name).capacity, self.pinned().bytes(), self.bytes());
        let index = self.lock();
        let has_missed = index.losses.topics().contains_key(name)
            || !index.losses.anywhere().positions().is_empty();
        let margin = match (has_other_removals, has_missed) {
            (true, _) => Margin::Twentieth,
            (false, true) => Margin::Message,
            (false, false) => return capacity,
        };
        let is_at_total = index
            .retentions
            .total
            .is_some_and(|total| margin.reaches(pinned.min(total / 2) + bytes, total));
        let (topic, retention) = (index.topics.get(name), index.retentions.of(name));
        let is_full = |life| {
            let sums = topic.and_then(|it| it.timeline_of(life)).map(Timeline::sums);
            sums.is_some_and(|sums| reaches_retention(sums, &retention, margin))
        };
        let is_among_largest = index.nearly_full.is_some_and(|node| {
            Margin::Message.reaches(
                topic.map_or(0, Topic::evictable_bytes),
                node.evicts_from[Life::Long as usize],
            )
        });
        // A full share for short-lived messages doesn't explain why lasting ones were evicted.
        let is_explained = is_full(Life::Long) || is_full(Life::Short) && !has_other_removals;
        capacity.filter(|_| is_explained || is_at_total && is_among_largest)
    }

    /// Those of some messages that retention can remove, by topic. It never removes the newest change of a key.
    ///
    /// Each comes with whether retention has passed it already, so that it only stays as the previous value of its key.
    pub(crate) fn removable(&self, offsets: &[Offset]) -> BTreeMap<Arc<str>, Vec<(RumorId, bool)>> {
        let (mut all, mut positions) = (BTreeMap::new(), self.lock().messages.positions(offsets));
        positions.sort_unstable();
        let Some((&first, &last)) = positions.first().zip(positions.last()) else { return all };
        self.walk_topics(|index, (name, topic)| {
            let items = topic
                .runs_after(first.previous())
                .flat_map(|run| run.take_while(|it| it.position <= last));
            let items = items.filter(|it| {
                it.role() != Role::Deciding && positions.binary_search(&it.position).is_ok()
            });
            let ids = Vec::from_iter(items.filter_map(|item| {
                let is_passed = topic.timeline().is_some_and(|it| it.is_passed(item.position));
                Some((index.messages.id(item.position)?, is_passed))
            }));
            if !ids.is_empty() {
                all.insert(name.clone(), ids);
            }
        });
        all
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
    /// Nodes cut a full topic at slightly different messages, because they got those in different orders. A peer
    /// of version 0.5 or earlier doesn't say why it has removed a message, so it may lack only these.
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
    let Some(sums) = topic.timeline_of(life).map(Timeline::sums) else { return false };
    reaches_retention(sums, retention, margin)
        || index.nearly_full.is_some_and(|node| {
            node.margin <= margin
                && margin.reaches(sums.evictable_bytes, node.evicts_from[life as usize])
        })
}

fn reaches_retention(Sums { limited, .. }: Sums, retention: &Retention, margin: Margin) -> bool {
    limited.count + 1 >= retention.count || margin.reaches(limited.bytes, retention.bytes)
}
