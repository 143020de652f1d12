//! The messages that a node must find at other members before it leaves.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use gossiper_core::RumorId;

use crate::format::packet::{Capacity, Evicted, Headroom};
use crate::log::Log;
use crate::log::index::Index;
use crate::log::index::timeline::{Item, Role, Timeline};
use crate::log::index::topic::Topic;
use crate::model::numbers::Offset;
use crate::model::progress::Progress;
use crate::model::ranges::digests_of;
use crate::model::time::{LogTime, TOLERANCE_MS};

/// Two nodes can disagree on the order of messages whose ages differ by less than this. Each dates the other's messages by a
/// packet, which can be held up for the five seconds after which a silent connection ends.
const EDGE_MS: i64 = 2 * (TOLERANCE_MS + 5_000);

/// A message that retention can remove.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Removable {
    pub(crate) id: RumorId,
    /// Whether retention has passed it already, so that it only stays as the previous value of its key.
    pub(crate) is_passed: bool,
    pub(crate) is_short_lived: bool,
    bytes: u64,
    age_ms: u64,
}

impl Removable {
    /// Whether a peer's limits would remove this message at once if the peer had it. They would then remove all older
    /// messages of the topic, too.
    pub(crate) fn exceeds(&self, peer: &Headroom) -> bool {
        self.would_be_next(peer) && self.bytes > peer.bytes
    }

    /// Whether it is about as old as the message of its topic that a peer removes next, or older.
    pub(crate) fn would_be_next(&self, peer: &Headroom) -> bool {
        !self.is_short_lived && self.age_ms.saturating_add_signed(EDGE_MS) >= peer.oldest_ms
    }
}

impl Log {
    /// The next `max` messages after an offset, including hidden ones and previews, with their offsets.
    pub fn ids_after(&self, offset: Offset, max: usize) -> Vec<(Offset, RumorId)> {
        let messages = &self.lock().messages;
        let offsets = messages.slots_after(offset).map(|slot| slot.offset).take(max);
        offsets.filter_map(|offset| Some((offset, messages.id_of(offset)?))).collect()
    }

    /// How much this node may keep of a topic.
    pub(crate) fn capacity(&self, topic: &str) -> Capacity {
        capacity(&self.lock(), topic)
    }

    /// How many messages a topic has, and their size.
    #[cfg(test)]
    pub(crate) fn size(&self, topic: &str) -> (u64, u64) {
        self.lock().topics.get(topic).map_or((0, 0), |it| (it.len() as u64, it.bytes()))
    }

    /// How close a topic is to its limits.
    pub(crate) fn headroom(&self, name: &str) -> Headroom {
        let (now, mut index) = (self.log_time(), self.lock());
        let (limits, in_total) = (capacity(&index, name), index.headroom_in_total(name));
        let (full_room, spared_since) = (index.room_that_cuts(name), index.spared_in_total_since());
        let timeline = index.topics.get(name).and_then(Topic::timeline);
        let limited = timeline.map(Timeline::sums).unwrap_or_default().limited;
        let has_place = (limited.count as u64) < limits.count;
        let in_topic = if has_place { limits.bytes.saturating_sub(limited.bytes) } else { 0 };
        let oldest_ms = timeline.and_then(Timeline::oldest).map_or(0, |it| age_ms(&it, now));
        // The total limit would spare one of the newest messages, so this also undoes the tolerance of `would_be_next`.
        let spared_ms =
            spared_since.filter(|_| in_total < in_topic).map(|it| now - it.start() + EDGE_MS);
        let oldest_ms = oldest_ms.max(spared_ms.and_then(|ms| ms.try_into().ok()).unwrap_or(0));
        Headroom { limits, bytes: in_topic.min(in_total), oldest_ms, full_room }
    }

    fn log_time(&self) -> LogTime {
        self.sources().log_time()
    }

    /// Covers the messages that may be gone for another reason than the present retention settings.
    ///
    /// Besides the log's own [other removals](Index::other_removals), those are the messages that it has given up, because
    /// it doesn't know why its peers had removed them.
    pub(crate) fn unaccounted(&self) -> Progress {
        let index = self.lock();
        let missed = index.missed();
        index.other_removals.marks().chain([&missed]).flat_map(Progress::ids).copied().collect()
    }

    /// Those of some removed messages that no full volume, other settings, or earlier release can have removed, but full
    /// memory can.
    pub(crate) fn evicted_among(&self, ids: impl Iterator<Item = RumorId>) -> Vec<Evicted> {
        let (index, mut groups) = (self.lock(), BTreeMap::<_, Vec<_>>::new());
        for id in ids {
            if let Some(room) = index.other_removals.room_of(id) {
                groups.entry((room, index.given_up.covers(id))).or_default().push(id);
            }
        }
        let evicted =
            |((room, may_be_missed), ids)| Evicted { room, may_be_missed, rumors: digests_of(ids) };
        groups.into_iter().map(evicted).collect()
    }

    /// Those of some messages that retention can remove, by topic, the newest first. It never removes the newest change
    /// of a key.
    pub(crate) fn removable(&self, offsets: &[Offset]) -> BTreeMap<Arc<str>, Vec<Removable>> {
        let (mut all, mut positions) = (BTreeMap::new(), self.lock().messages.positions(offsets));
        positions.sort_unstable();
        let Some((&first, &last)) = positions.first().zip(positions.last()) else { return all };
        let now = self.log_time();
        self.walk_topics(|index, (name, topic)| {
            let items = topic
                .runs_after(first.previous())
                .flat_map(|run| run.take_while(|it| it.position <= last));
            let mut items = Vec::from_iter(items.filter(|it| {
                it.role() != Role::Deciding && positions.binary_search(&it.position).is_ok()
            }));
            items.sort_unstable_by_key(|item| Reverse(item.age_order()));
            let messages = Vec::from_iter(items.into_iter().filter_map(|item| {
                Some(Removable {
                    id: index.messages.id(item.position)?,
                    is_passed: topic.timeline().is_some_and(|it| it.is_passed(item.position)),
                    is_short_lived: topic.timeline().and_then(|it| it.get(item.position)).is_none(),
                    bytes: item.bytes(),
                    age_ms: age_ms(item, now),
                })
            }));
            if !messages.is_empty() {
                all.insert(name.clone(), messages);
            }
        });
        all
    }
}

fn capacity(index: &Index, topic: &str) -> Capacity {
    let retention = index.retentions.of(topic);
    Capacity {
        age_ms: u64::try_from(retention.age.as_millis()).unwrap_or(u64::MAX),
        count: retention.count as u64,
        bytes: retention.bytes,
        total: index.retentions.total.unwrap_or(u64::MAX),
    }
}

fn age_ms(item: &Item, now: LogTime) -> u64 {
    u64::try_from(now - item.time.start()).unwrap_or(0)
}
