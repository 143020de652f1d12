//! Tells a peer the topics of messages that this node no longer has.

use std::collections::BTreeMap;
use std::sync::Arc;

use gossiper_core::{RumorId, StreamDigest};

use crate::format::attribution::{
    ATTRIBUTED_IDS_MAX, ATTRIBUTED_TOPICS_MAX, Attribution, Crowd, Extent, TopicLosses,
};
use crate::log::index::Index;
use crate::log::index::outline::BLOCK_POSITIONS;
use crate::log::{Log, Sources};
use crate::model::progress::Progress;
use crate::model::ranges::stream_of;

/// How many topics it looks at while it holds the log's lock.
const AT_ONCE: usize = BLOCK_POSITIONS as usize;

impl Log {
    /// The topics that may have had these messages, all of which the log has removed or given up.
    ///
    /// A topic knows only the last id that it has lost of each publisher. So it may have had a message if
    /// that id isn't an earlier one. The answer also has the topics of retired streams before these messages,
    /// because the peer can't ask for those. See [`Attribution::include_retired`].
    ///
    /// It releases the lock between its steps. A topic that changes meanwhile only moves further back in the
    /// walk. Whatever the log forgets meanwhile joins its crowd or becomes unattributed, so the last step looks at those.
    pub fn attribute<'a>(&self, rumors: impl Iterator<Item = &'a StreamDigest>) -> Attribution {
        let sources = self.sources();
        let mut index = self.lock();
        let mut known = Vec::from_iter(rumors.filter(|rumors| index.knows_topics_of(rumors)));
        if known.is_empty() {
            return Attribution::default();
        }
        let mut extents = Extent::by_publisher(known.iter().copied());
        for Extent { first, .. } in extents.values_mut() {
            if may_follow_retired(&sources, *first) {
                first.incarnation = 0;
            }
        }
        drop(sources);
        let clip = |id: RumorId| extents.get(&id.origin)?.clip(id);
        // A topic that has had one of them was active after the log had got that far.
        let mut after = index
            .outline
            .passes_upto(|before| !extents.values().any(|extent| before.covers(extent.first)));
        let mut topics = Candidates::new();
        loop {
            let mut count = 0;
            for (name, topic) in index.topics.lossy_after(after).take(AT_ONCE) {
                (after, count) = (topic.last, count + 1);
                let lasts = topic.origins.last_removed().map(|mark| mark.id);
                add(&mut topics, name, !topic.is_empty(), lasts.filter_map(clip));
            }
            index.count_steps(count);
            if count < AT_ONCE {
                break;
            }
            drop(index);
            self.let_others_in();
            index = self.lock();
        }
        for (name, loss) in index.losses.topics() {
            let is_in_use = index.topics.get(name).is_some_and(|topic| !topic.is_empty());
            add(&mut topics, name, is_in_use, loss.lost.ids().iter().copied().filter_map(clip));
        }
        known.retain(|rumors| index.knows_topics_of(rumors));
        let streams = known.iter().map(|rumors| (rumors.origin, rumors.incarnation)).collect();
        let crowd = index.losses.crowd().clipped(clip);
        drop(index);
        let attribution = Attribution { streams, topics: fit(topics, crowd) };
        if attribution.is_within_limits() { attribution } else { Attribution::default() }
    }
}

impl Index {
    fn knows_topics_of(&self, rumors: &StreamDigest) -> bool {
        Extent::of(rumors).is_some_and(|it| !self.losses.unattributed().covers(it.first))
    }
}

/// Whether a retired stream may come right before a message. Such a stream has no source any more.
fn may_follow_retired(sources: &Sources, id: RumorId) -> bool {
    let has_retired =
        |incarnation| incarnation > 0 && sources.name((id.origin, incarnation)).is_none();
    id.sequence == 1 && sources.previous(stream_of(id)).is_none_or(|it| has_retired(it.incarnation))
}

/// The topics that have lost anything, and whether each still has messages.
type Candidates = BTreeMap<Arc<str>, (Progress, bool)>;

fn add(
    topics: &mut Candidates,
    name: &Arc<str>,
    is_in_use: bool,
    lost: impl Iterator<Item = RumorId>,
) {
    let lost = Progress::from_iter(lost);
    if !lost.is_empty() {
        topics.entry(name.clone()).or_insert((Progress::default(), is_in_use)).0.merge(&lost);
    }
}

/// Names as many topics as a packet takes, and adds the others to the crowd.
///
/// A subscriber that changes nodes is spared a notice if it has read all that its topic has lost, but it has hardly
/// ever read all that a crowd has lost. So the topics that still have messages are named first.
fn fit(topics: Candidates, mut crowd: Crowd) -> TopicLosses {
    let mut topics = Vec::from_iter(topics);
    topics.sort_by_key(|(_, (_, is_in_use))| !is_in_use);
    let (mut named, mut others, mut id_count) = (BTreeMap::new(), Vec::new(), 0);
    for (name, (lost, _)) in topics {
        if named.len() < ATTRIBUTED_TOPICS_MAX && id_count + lost.len() <= ATTRIBUTED_IDS_MAX {
            id_count += lost.len();
            named.insert(name, lost);
        } else {
            others.push((name, lost));
        }
    }
    crowd.merge(&others.into_iter().collect());
    TopicLosses { named, crowd }
}
