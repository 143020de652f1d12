//! What a node must see at other members before it leaves.

use std::collections::BTreeSet;

use gossiper_core::RumorId;

use super::Log;

impl Log {
    /// The next `max` messages after an offset, including hidden ones, with their offsets.
    pub fn ids_after(&self, offset: u64, max: usize) -> Vec<(u64, RumorId)> {
        let messages = &self.lock().messages;
        let offsets = messages.slots_after(offset).map(|slot| slot.offset).take(max);
        offsets.filter_map(|offset| Some((offset, messages.id_of(offset)?))).collect()
    }

    /// The messages at the edge of the retention, and each topic's oldest message besides those.
    ///
    /// Nodes cut a full topic at slightly different messages, because they got those in different orders.
    pub fn edge(&self) -> (BTreeSet<RumorId>, Vec<RumorId>) {
        let index = self.lock();
        let (mut edge, mut oldest) = (BTreeSet::new(), Vec::new());
        for topic in index.topics.values() {
            let (at_edge, next) = topic.edge();
            edge.extend(at_edge.into_iter().filter_map(|position| index.messages.id(position)));
            oldest.extend(next.and_then(|position| index.messages.id(position)));
        }
        (edge, oldest)
    }
}
