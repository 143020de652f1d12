//! Where a subscriber learns that messages are missing.
//!
//! A notice has a position, like a message, so a subscriber gets it once. There are three sources:
//!
//! | source | position | left out if |
//! | --- | --- | --- |
//! | a topic has removed messages | that of a removed message | the subscriber has read them elsewhere |
//! | a topic may have [missed](crate::log::index::losses) messages | its own | the same |
//! | messages of an unknown topic were missed | its own | the selected topics have removed all before it |

use std::ops::Bound::{Included, Unbounded};

use super::elsewhere::ReadElsewhere;
use super::window::Window;
use crate::log::index::Index;
use crate::log::index::losses::TopicLoss;
use crate::log::index::topic::Topic;
use crate::model::numbers::Position;
use crate::model::selection::{Selection, Stem};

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
        for loss in selected_losses(index, selection) {
            let positions = loss.notices.positions();
            if positions.last() > Some(&after) && !elsewhere.covers_loss(&loss.lost) {
                missed.extend(positions);
            }
        }
        let all_removed = window.topics.iter().map(|(_, topic)| topic.removed.all).min();
        let superseded = all_removed.filter(|_| window.end.is_none()).unwrap_or_default();
        missed.extend(index.losses.anywhere().positions().iter().filter(|&&it| it > superseded));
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

fn selected_losses<'a>(index: &'a Index, selection: &Selection) -> Vec<&'a TopicLoss> {
    let (losses, mut selected) = (index.losses.topics(), Vec::new());
    for stem in selection.stems() {
        match stem {
            Stem::Whole(name) => {
                selected.extend(losses.get(&name).filter(|_| selection.has(&name)))
            }
            Stem::Prefix(prefix) => {
                let later = losses.range::<str, _>((Included(&*prefix), Unbounded));
                let alike = later.take_while(|(name, _)| name.starts_with(&prefix));
                selected.extend(alike.filter(|(name, _)| selection.has(name)).map(|it| it.1));
            }
        }
    }
    index.count_steps(selected.len());
    selected
}
