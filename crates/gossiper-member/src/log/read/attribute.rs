//! Tells a peer the topics of messages that this node no longer has.

use gossiper_core::{RumorId, StreamDigest};

use crate::format::attribution::{ATTRIBUTED_TOPICS_MAX, Attribution, Extent};
use crate::log::Log;
use crate::model::progress::Progress;

impl Log {
    /// How often the writer has given up messages for good since the start.
    pub fn given_up(&self) -> u64 {
        self.lock().losses.given_up()
    }

    /// The topics that may have had these messages, all of which the log has removed or given up.
    ///
    /// A topic knows only the last id that it has lost of each publisher. So it may have had a message if
    /// that id isn't an earlier one.
    pub fn attribute<'a>(&self, rumors: impl Iterator<Item = &'a StreamDigest>) -> Attribution {
        let index = self.lock();
        let is_known = |rumors: &&StreamDigest| {
            Extent::of(rumors).is_some_and(|it| !index.losses.unattributed().covers(it.first))
        };
        let known = Vec::from_iter(rumors.filter(is_known));
        if known.is_empty() {
            return Attribution::default();
        }
        let extents = Extent::by_publisher(known.iter().copied());
        let clip = |id: RumorId| extents.get(&id.origin)?.clip(id);
        // A topic that has had one of them was active after the log had got that far.
        let start = index
            .outline
            .passes_upto(|before| !extents.values().any(|extent| before.covers(extent.first)));
        let removed =
            index.topics.active_after(start).filter_map(|name| index.topics.get_key_value(name));
        let removed = removed.map(|(name, topic)| {
            index.count_steps(1);
            let lasts = topic.origins.last_removed().map(|mark| mark.id);
            (name, Progress::from_iter(lasts.filter_map(clip)))
        });
        let missed = index.losses.topics().iter().map(|(name, loss)| {
            (name, Progress::from_iter(loss.lost.ids().iter().copied().filter_map(clip)))
        });
        let streams = known.iter().map(|rumors| (rumors.origin, rumors.incarnation)).collect();
        let mut attribution = Attribution { streams, ..Attribution::default() };
        for (name, lost) in removed.chain(missed).filter(|(_, lost)| !lost.is_empty()) {
            attribution.topics.entry(name.clone()).or_default().merge(&lost);
            if attribution.topics.len() > ATTRIBUTED_TOPICS_MAX {
                break;
            }
        }
        if attribution.is_within_limits() { attribution } else { Attribution::default() }
    }
}
