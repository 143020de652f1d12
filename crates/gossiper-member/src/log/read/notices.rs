//! Where a subscriber learns that messages are missing.
//!
//! A notice has a position, like a message, so a subscriber gets it once. There are four sources:
//!
//! | source | position | left out if |
//! | --- | --- | --- |
//! | a topic has removed messages | that of a removed message | the subscriber has read them elsewhere |
//! | a topic may have [missed](crate::log::index::losses) messages | its own | the same |
//! | messages of an unknown topic are awaited | its own | the same, or they have arrived |
//! | such messages are given up, or damaged | its own | they were read elsewhere, or the selected topics have removed all before it |
//!
//! A topic keeps only the last positions that it has removed. Its values, and messages of other topics, can lie before
//! those positions. A bookmark that covers such a message also covers the removed messages in front of it. So a subscriber
//! gets that notice in advance: see [`Forewarning`].
//!
//! Two rules connect notices with progress. Progress passes an unread message only together with a notice. And a bookmark
//! covers the ids in the notices that it has passed: see [`passed_losses`](super::passed_losses).

use std::iter;
use std::ops::Bound::{Included, Unbounded};

use gossiper_core::RumorId;

use super::elsewhere::ReadElsewhere;
use super::scan::View;
use super::window::{Named, Window};
use crate::log::Log;
use crate::log::index::Index;
use crate::log::index::losses::TopicLoss;
use crate::log::index::losses::broad::{Broad, Scope};
use crate::log::index::origins::Mark;
use crate::log::index::outline::BLOCK_POSITIONS;
use crate::log::index::topic::Topic;
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::selection::{Selection, Stem};

/// A bookmark looks at the losses of so many topics. Beyond that, it names the losses of all topics.
const LOSSES_MAX: usize = BLOCK_POSITIONS as usize;

/// The positions of a subscriber's notices after `after` and within a window, in no order.
pub(super) fn notices(
    index: &Index,
    selection: &Selection,
    elsewhere: &ReadElsewhere<'_>,
    window: &Window<'_>,
    after: Position,
) -> Vec<Position> {
    let mut notices = Vec::new();
    for (_, topic) in window.topics.iter().filter(|(_, topic)| topic.removed.last > after) {
        notices.extend(of_removed(topic, elsewhere));
    }
    let shown = index.losses.shown();
    if shown > after {
        let mut missed: Vec<Position> = Vec::new();
        for loss in candidate_losses(index, selection).flatten() {
            let positions = loss.notices.positions();
            if positions.last() > Some(&after) && !elsewhere.covers_loss(&loss.lost) {
                missed.extend(positions);
            }
        }
        let retired =
            if window.end.is_none() { retired_upto(&window.topics) } else { Position::START };
        for notice in broad_notices(index, selection, retired).filter(|it| it.position > after) {
            if !notice.lost.as_ref().is_some_and(|lost| elsewhere.covers_loss(lost)) {
                missed.push(notice.position);
            }
        }
        notices.extend(missed.into_iter().filter(|&notice| notice <= shown));
    }
    notices.retain(|&notice| notice > after && window.reaches(notice));
    notices
}

/// The positions up to which a topic has removed messages that the subscriber hasn't read.
fn of_removed(topic: &Topic, elsewhere: &ReadElsewhere<'_>) -> Vec<Position> {
    let origins = &topic.origins;
    let (all, last) = (topic.removed.all, topic.removed.last);
    let mut notices = vec![all, last];
    let mut has_read_all = true;
    for (streams, end) in origins.removed().zip(origins.last_removed()) {
        has_read_all &= streams.iter().all(|mark| elsewhere.covers(mark.id));
        // A publisher's notice comes before its next message.
        if end.position > all && origins.has_messages_of(end.id.origin) && !elsewhere.covers(end.id)
        {
            notices.push(end.position);
        }
    }
    if has_read_all {
        // After a restart, a topic may know the positions of removed messages, but not their ids.
        let known = origins.last_removed().map(|mark| mark.position).max();
        notices.retain(|&notice| Some(notice) > known);
    }
    notices
}

/// The ids that a subscriber's lasting notices name, as far as they are [settled](crate::log::index::losses::Losses::settled).
/// Each comes with its publisher's settled position.
pub(super) fn lost_in(index: &Index, selection: &Selection) -> Vec<Mark> {
    let settled = index.losses.settled();
    let candidates = Vec::from_iter(candidate_losses(index, selection).take(LOSSES_MAX + 1));
    if candidates.len() > LOSSES_MAX {
        return settled.values().copied().collect();
    }
    let retired = retired_upto(&index.narrow(selection, Position::START).unwrap_or_default());
    let broad = broad_notices(index, selection, retired).filter(|it| it.scope != Scope::Awaited);
    let named = candidates.into_iter().flatten().map(|loss| &loss.lost);
    let lost = named.chain(broad.flat_map(|notice| &notice.lost)).flat_map(Progress::ids);
    let as_settled =
        |id: &RumorId| settled.get(&id.origin).map(|it| Mark { id: it.id.min(*id), ..*it });
    Progress::from_iter(lost.copied()).ids().iter().filter_map(as_settled).collect()
}

/// The losses of the topics whose names begin like one of the patterns. It is `None` for a topic that isn't selected.
fn candidate_losses<'a>(
    index: &'a Index,
    selection: &'a Selection,
) -> impl Iterator<Item = Option<&'a TopicLoss>> {
    let alike = selection.stems().into_iter().flat_map(|stem| {
        let (start, most) = match stem {
            Stem::Whole(name) => (name.to_string(), 1),
            Stem::Prefix(prefix) => (prefix.to_string(), usize::MAX),
        };
        let later = index.losses.topics().range::<str, _>((Included(&*start), Unbounded));
        later.take(most).take_while(move |(name, _)| name.starts_with(&start))
    });
    alike.map(|(name, loss)| selection.has(name).then_some(loss).inspect(|_| index.count_steps(1)))
}

/// Retention has ended the notices up to this position that name no topic, because all these topics have a later notice.
///
/// Damage has no ids, and a bookmark names only so many publishers. Without an end, such a notice would come at each change
/// of nodes.
fn retired_upto(topics: &[Named<'_>]) -> Position {
    topics.iter().map(|(_, topic)| topic.lasting_notice()).min().unwrap_or_default()
}

/// A subscriber's notices that name no topic. An awaited one never retires, because it ends by itself.
fn broad_notices<'a>(
    index: &'a Index,
    selection: &'a Selection,
    retired: Position,
) -> impl Iterator<Item = &'a Broad> {
    index.losses.broad.all().iter().filter(move |notice| match notice.scope {
        Scope::Awaited => true,
        _ if notice.position <= retired => false,
        Scope::Crowd => index.losses.crowd().topics.may_have_any(selection),
        Scope::All => true,
    })
}

/// Warns a subscriber before it gets any message in front of a notice about removed ones.
///
/// The warning has no position of its own. So a subscriber that resumes before that notice gets it again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Forewarning {
    /// The [revision](crate::log::index::topics::Discards) at which it has last looked.
    checked: Option<u64>,
    /// The revision at which it has last warned, and the last notice that it has warned of.
    warned: Option<u64>,
    upto: Position,
    /// See [`Cursor::stay_at_node`](super::cursor::Cursor::stay_at_node).
    pub(super) is_off: bool,
}

impl Forewarning {
    /// Whether the subscriber needs a warning before it gets the messages after a position.
    pub(super) fn is_due(&mut self, log: &Log, view: &View, after: Position) -> bool {
        if self.is_off {
            return false;
        }
        let discards = log.lock().topics.discards;
        if discards.last <= after.max(self.upto) || self.checked == Some(discards.revision) {
            return false;
        }
        self.checked = Some(discards.revision);
        let Some(last) = log.last_notice_of_removed(view, after.max(self.upto)) else {
            return false;
        };
        (self.warned, self.upto) = (self.checked, last);
        true
    }

    /// Whether a subscriber at this position has passed all notices that it was warned of.
    pub(super) fn is_passed(&self, after: Position) -> bool {
        self.upto <= after
    }

    /// Whether a notice says nothing that the last warning hasn't said.
    pub(super) fn has_told(&self, log: &Log, notice: Position) -> bool {
        notice <= self.upto && self.warned == Some(log.lock().topics.discards.revision)
    }
}

impl Log {
    /// The subscriber's last notice about removed messages, if it comes after a position.
    pub(super) fn last_notice_of_removed(&self, view: &View, after: Position) -> Option<Position> {
        self.notices_of_removed(view, after).max()
    }

    /// Whether there is such a notice. This looks at no further topics once it has found one.
    pub(super) fn has_notice_of_removed(&self, view: &View, after: Position) -> bool {
        self.notices_of_removed(view, after).next().is_some()
    }

    /// The last such notice in each block of topics that has any.
    fn notices_of_removed(&self, view: &View, after: Position) -> impl Iterator<Item = Position> {
        let mut next = Some(after).filter(|&it| it < self.lock().topics.discards.last);
        let blocks = iter::from_fn(move || {
            let (from, mut last) = (next.take()?, None);
            self.let_others_in();
            let (sources, index) = (self.sources(), self.lock());
            let elsewhere = ReadElsewhere::new(&view.covered, &index, &sources);
            let topics = index.narrow(&view.selection, from).unwrap_or_else(|| {
                let names = index.topics.active_after(from.max(elsewhere.log_upto()));
                let topics = names.filter_map(|name| index.topics.get_key_value(name));
                let topics: Vec<Named<'_>> = topics.take(BLOCK_POSITIONS as usize).collect();
                index.count_steps(topics.len());
                next = topics.last().map(|(_, topic)| topic.last);
                topics
            });
            for (name, topic) in topics {
                if topic.removed.last > after && view.selection.has(name) {
                    last = last.max(of_removed(topic, &elsewhere).into_iter().max());
                }
            }
            Some(last)
        });
        blocks.flatten().filter(move |&last| last > after)
    }
}
