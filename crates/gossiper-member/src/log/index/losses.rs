//! The owner of everything that the log knows about lost messages.
//!
//! | record | says | note on disk |
//! | --- | --- | --- |
//! | [`TopicLoss`] | which messages a topic may have missed, and where its notices are | `topic missed …` |
//! | [`broad`](Losses::broad) | where the notices for unknown topics are, and for which messages | `any topic missed` |
//! | [`crowd`](Losses::crowd) | which messages are gone from topics without a record of their own | the same, and `any topic among` |
//! | [`unattributed`](Losses::unattributed) | which messages are gone from unknown topics | the same |
//! | [`unnoted`](Losses::unnoted) | which topics a restart will add to the crowd | the same |
//! | [`Gaps`] | which missing messages may still come | `gaps` |
//!
//! A message that a topic has had and then discarded stays in that topic's record, because subscribers of one topic must
//! not pay for all others. Only `topic/loss.rs` and the topic's [origins](super::origins) change that record, and they
//! hand an id to [`Losses::forget`] or [`Losses::join_crowd`] when they drop it.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use gossiper_core::{NodeId, RumorId};

use self::broad::{Broad, BroadNotices, Scope};
use self::gaps::Gaps;
use super::origins::Mark;
use crate::format::attribution::{Crowd, TopicLosses};
use crate::format::topic_filter::TopicFilter;
use crate::model::numbers::Position;
use crate::model::progress::Progress;

pub(crate) mod broad;
pub(crate) mod gaps;

/// How many recent losses get a notice of their own. With only one notice at the last loss, a subscriber
/// could change nodes before it gets there.
pub(in crate::log) const NOTICES_MAX: usize = 16;
/// How many topics have notices of their own. Beyond that, those with the oldest notices join the crowd.
pub(in crate::log) const TOPICS_MAX: usize = if cfg!(test) { 64 } else { 16_384 };

/// Messages that later ones no longer wait for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Loss {
    /// The topics that are known to be concerned.
    pub(crate) topics: TopicLosses,
    /// Whether there are messages of which not even the ids are known.
    pub(crate) is_unknown: bool,
    /// Covers those of an unknown topic that may still come.
    pub(crate) awaited: Progress,
    /// Covers those of an unknown topic that are given up for good.
    pub(crate) unattributed: Progress,
}

impl Loss {
    /// Covers the messages whose notices last.
    pub(crate) fn lasting(&self) -> Progress {
        let all = self.topics.named.values().chain([&self.topics.crowd.lost, &self.unattributed]);
        all.flat_map(Progress::ids).copied().collect()
    }

    /// Whether a topic may have lost this message, or a later one of its publisher.
    pub(crate) fn covers(&self, id: RumorId, topic: &str) -> bool {
        let TopicLosses { named, crowd } = &self.topics;
        self.awaited.covers(id)
            || self.unattributed.covers(id)
            || named.get(topic).is_some_and(|lost| lost.covers(id))
            || crowd.lost.covers(id) && crowd.topics.may_have(topic)
    }
}

/// The positions of the last few notices, in rising order. No message has these positions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Notices(Vec<Position>);

impl Notices {
    pub(crate) fn positions(&self) -> &[Position] {
        &self.0
    }

    pub(crate) fn last(&self) -> Position {
        self.0.last().copied().unwrap_or_default()
    }

    /// A later notice stands for those that are dropped. The last one that is `shown` stays, because
    /// subscribers can't get to a later one yet.
    fn add(&mut self, position: Position, shown: Position) {
        if let Err(at) = self.0.binary_search(&position) {
            self.0.insert(at, position);
        }
        let last_shown = self.0.iter().copied().rfind(|&notice| notice <= shown);
        let all = self.0.clone();
        self.0.retain(|&notice| Some(notice) == last_shown || !all.contains(&notice.next()));
        while self.0.len() > NOTICES_MAX {
            self.0.remove(usize::from(Some(self.0[0]) == last_shown));
        }
    }
}

impl FromIterator<Position> for Notices {
    fn from_iter<I: IntoIterator<Item = Position>>(positions: I) -> Self {
        let mut notices = Self::default();
        for position in positions {
            notices.add(position, Position::END);
        }
        notices
    }
}

/// The messages that one topic may have missed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TopicLoss {
    pub(crate) notices: Notices,
    /// Covers all of them. A subscriber that has come this far at another node lacks none.
    pub(crate) lost: Progress,
}

/// The subscribers that have a new notice.
#[derive(Debug, Default)]
pub(crate) struct Concerned {
    pub(crate) is_everyone: bool,
    pub(crate) crowd: Option<Arc<TopicFilter>>,
    pub(crate) topics: Vec<Arc<str>>,
    /// The losses that the notices report.
    pub(crate) losses: Vec<Arc<Loss>>,
}

/// The notices for messages that never reached this node, and the limit of its knowledge about topics.
///
/// A notice goes to the topics that may have had the messages, or to all topics if no member knows
/// which those are. The writer [adds](Self::add) it, and [shows](Self::show) it when all messages before it
/// are visible, because subscribers never go back.
///
/// A notice for all topics ends when its messages have arrived, or when the node learns their topics. It then
/// [stays](Self::narrow) only in the topics that have lost one of them, or have got one out of order.
///
/// **Invariant:** each message that the log has removed or given up is covered by the removed messages of
/// its topic, by its topic's loss here, by the `crowd`, or by `unattributed`. So a part that forgets such an id passes it
/// to [`forget`](Self::forget), and the node can tell peers the topics of all later ones.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    pub(crate) broad: BroadNotices,
    crowd: Crowd,
    /// Whether the note with the crowd's topics is out of date.
    is_crowd_unstored: bool,
    topics: BTreeMap<Arc<str>, TopicLoss>,
    /// The last notices of both kinds. Earlier releases give them to all topics.
    latest: Notices,
    unattributed: Progress,
    /// The topics whose discarded ids didn't fit into the notes. After a restart, they are in the crowd.
    unnoted: Crowd,
    pub(crate) gaps: Gaps,
    /// Subscribers get the notices up to this position.
    shown: Position,
    unshown: Vec<(Position, Concerned)>,
    /// The topics whose notes are out of date.
    unstored: BTreeSet<Arc<str>>,
    /// How many [announced](Self::announce) losses the writer has yet to add.
    announced: u64,
    /// See [`settled`](Self::settled).
    settled: BTreeMap<NodeId, Mark>,
    settled_revision: u64,
}

impl Losses {
    /// After a restart: takes in the content of the notes. All notices are shown.
    pub(crate) fn load(
        &mut self,
        broad: BroadNotices,
        crowd: Crowd,
        topics: BTreeMap<Arc<str>, TopicLoss>,
        latest: Notices,
        unattributed: Progress,
    ) {
        let lasts = topics.values().map(|topic| topic.notices.last());
        let shown = lasts
            .chain(broad.all().iter().map(|it| it.position))
            .fold(latest.last(), Position::max);
        let gaps = mem::take(&mut self.gaps);
        *self = Self {
            broad,
            crowd,
            is_crowd_unstored: true,
            topics,
            latest,
            unattributed,
            gaps,
            shown,
            ..Self::default()
        };
    }

    /// The core has given up these messages. Peers can ask for their topics at once, although the notice only comes when
    /// the writer [adds](Self::add) it.
    pub(crate) fn announce(&mut self, loss: Loss) {
        self.announced += 1;
        self.unattributed.merge(&loss.unattributed);
        self.join_crowd(&loss.topics.crowd);
        for (name, lost) in loss.topics.named {
            self.topics.entry(name).or_default().lost.merge(&lost);
        }
    }

    /// The writer has dealt with messages that are given up for good.
    pub(crate) fn on_given_up(&mut self) {
        self.announced = self.announced.saturating_sub(1);
    }

    /// Adds a notice at a position that nothing else has.
    pub(crate) fn add(&mut self, position: Position, loss: Loss) {
        debug_assert!(position > self.latest.last(), "positions rise");
        let topics = Vec::from_iter(loss.topics.named.keys().cloned());
        let is_everyone =
            loss.is_unknown || !loss.awaited.is_empty() || !loss.unattributed.is_empty();
        let crowd =
            Some(&loss.topics.crowd).filter(|it| !it.is_empty()).map(|it| it.topics.clone());
        let losses = vec![Arc::new(loss.clone())];
        self.unshown.push((position, Concerned { is_everyone, crowd, topics, losses }));
        self.latest.add(position, self.shown);
        self.place(position, loss);
    }

    /// Covers the messages that the lasting notices name.
    pub(crate) fn noticed(&self) -> Progress {
        let lasting = self.broad.all().iter().filter(|it| it.scope != Scope::Awaited);
        let all = self.topics.values().map(|it| &it.lost).chain(lasting.flat_map(|it| &it.lost));
        all.flat_map(Progress::ids).copied().collect()
    }

    /// For each publisher that a notice names: by the mark's position, the log has shown or reported all of that publisher's
    /// messages up to the mark's id, and none of them can still come. A start finds these marks again, at the end of the log.
    pub(crate) fn settled(&self) -> &BTreeMap<NodeId, Mark> {
        &self.settled
    }

    /// A number that rises with each new [settled](Self::settled) mark.
    pub(crate) fn settled_revision(&self) -> u64 {
        self.settled_revision
    }

    pub(crate) fn settle(&mut self, mark: Mark) {
        let known = self.settled.entry(mark.id.origin).or_insert(mark);
        *known = known.join(mark);
        self.settled_revision += 1;
    }

    /// Whether a topic may have missed this message, or a later one of its publisher.
    pub(crate) fn may_have_missed(&self, id: RumorId, topic: &str) -> bool {
        let named = self.topics.get(topic).map(|it| &it.lost);
        named.into_iter().chain([&self.crowd.lost, &self.unattributed]).any(|lost| lost.covers(id))
    }

    /// Whether a notice waits for this message.
    pub(crate) fn awaits(&self, id: RumorId) -> bool {
        self.broad.all().iter().any(|it| it.awaits(id))
    }

    /// Messages from these ids on have come out of order, or are given up. The notices that wait for them will end, so
    /// this gives their positions to the topics concerned.
    pub(crate) fn narrow(&mut self, firsts: &[RumorId], loss: &Loss) {
        let waiting = self.broad.all().iter().filter(|it| firsts.iter().any(|&id| it.awaits(id)));
        for position in Vec::from_iter(waiting.map(|it| it.position)) {
            self.place(position, loss.clone());
        }
    }

    fn place(&mut self, position: Position, loss: Loss) {
        let Loss { topics: TopicLosses { named, crowd }, is_unknown, awaited, unattributed } = loss;
        self.unstored.extend(named.keys().cloned());
        self.unattributed.merge(&unattributed);
        self.join_crowd(&crowd);
        if is_unknown {
            self.broad.add(Broad::unknown(position), self.shown);
        }
        for (scope, lost) in
            [(Scope::Crowd, crowd.lost), (Scope::Awaited, awaited), (Scope::All, unattributed)]
        {
            if !lost.is_empty() {
                self.broad.add(Broad { position, scope, lost: Some(lost) }, self.shown);
            }
        }
        for (name, lost) in named {
            let topic = self.topics.entry(name).or_default();
            topic.notices.add(position, self.shown);
            topic.lost.merge(&lost);
        }
        if self.topics.len() > TOPICS_MAX {
            self.forget_oldest();
        }
    }

    /// Turns the oldest notices of single topics into notices for the crowd.
    fn forget_oldest(&mut self) {
        let by_age = self.topics.iter().map(|(name, topic)| (topic.notices.last(), name.clone()));
        let mut by_age = Vec::from_iter(by_age);
        by_age.sort_unstable();
        by_age.truncate(by_age.len() - TOPICS_MAX * 7 / 8);
        let mut joining = Vec::new();
        for (_, name) in by_age {
            let TopicLoss { notices, lost } =
                self.topics.remove(&name).expect("it was just listed");
            for &position in notices.positions() {
                self.broad.add(
                    Broad { position, scope: Scope::Crowd, lost: Some(lost.clone()) },
                    self.shown,
                );
            }
            self.unstored.insert(name.clone());
            joining.push((name, lost));
        }
        self.join_crowd(&joining.into_iter().collect());
    }

    /// Shows the notices before a position. Returns whom to wake, if there are any.
    pub(crate) fn show(&mut self, end: Position) -> Option<Concerned> {
        let due = self.unshown.partition_point(|(position, _)| *position < end);
        let mut all: Option<Concerned> = None;
        for (position, concerned) in self.unshown.drain(..due) {
            self.shown = position;
            let all = all.get_or_insert_default();
            all.is_everyone |= concerned.is_everyone;
            if let Some(crowd) = concerned.crowd {
                Arc::make_mut(all.crowd.get_or_insert_default()).merge(&crowd);
            }
            all.topics.extend(concerned.topics);
            all.losses.extend(concerned.losses);
        }
        all
    }

    /// The position of the last notice that subscribers can get.
    pub(crate) fn shown(&self) -> Position {
        self.shown
    }

    /// The positions of the notices that don't name their topics.
    pub(crate) fn anywhere(&self) -> Notices {
        self.broad.all().iter().map(|it| it.position).collect()
    }

    /// The topics that have lost messages, and have no record of their own for those.
    pub(crate) fn crowd(&self) -> &Crowd {
        &self.crowd
    }

    pub(crate) fn join_crowd(&mut self, others: &Crowd) {
        self.is_crowd_unstored |= !others.is_empty();
        self.crowd.merge(others);
    }

    pub(crate) fn topics(&self) -> &BTreeMap<Arc<str>, TopicLoss> {
        &self.topics
    }

    pub(crate) fn latest(&self) -> &Notices {
        &self.latest
    }

    /// Covers the messages that are gone, and whose topics this node doesn't know.
    pub(crate) fn unattributed(&self) -> &Progress {
        &self.unattributed
    }

    /// The log no longer knows the topics of these removed messages.
    pub(crate) fn forget(&mut self, ids: impl IntoIterator<Item = RumorId>) {
        for id in ids {
            self.unattributed.advance(id);
        }
    }

    /// The notes have no room for the ids that these topics have discarded.
    pub(crate) fn leave_unnoted(&mut self, topics: &Crowd) {
        self.is_crowd_unstored |= !topics.is_empty();
        self.unnoted.merge(topics);
    }

    /// Covers the messages that a start would find in the crowd.
    pub(crate) fn unnoted(&self) -> Progress {
        self.crowd.lost.ids().iter().chain(self.unnoted.lost.ids()).copied().collect()
    }

    /// The topics of those messages, if they may have changed since the last call.
    pub(crate) fn take_unstored_crowd(&mut self) -> Option<TopicFilter> {
        mem::take(&mut self.is_crowd_unstored).then(|| {
            let mut topics = TopicFilter::clone(&self.crowd.topics);
            topics.merge(&self.unnoted.topics);
            topics
        })
    }

    /// Drops the publishers of which the node holds no stream. It attributes only what it has held.
    pub(crate) fn keep_publishers(&mut self, is_held: impl Fn(NodeId) -> bool) {
        // The writer doesn't hold the streams of announced losses yet.
        if self.announced == 0 {
            for record in [&mut self.unattributed, &mut self.crowd.lost, &mut self.unnoted.lost] {
                *record = record.ids().iter().copied().filter(|id| is_held(id.origin)).collect();
            }
        }
    }

    /// The topics that have changed since the last call.
    pub(crate) fn take_unstored(&mut self) -> BTreeSet<Arc<str>> {
        mem::take(&mut self.unstored)
    }
}
