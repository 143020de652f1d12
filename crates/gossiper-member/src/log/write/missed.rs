//! Stops waiting for messages that the node lacks, and tells the subscribers concerned.

use gossiper_core::{RumorId, StreamDigest};

use super::Writer;
use crate::format::attribution::{Attribution, Extent};
use crate::format::record::Record;
use crate::log::Log;
use crate::log::index::losses::Loss;
use crate::log::index::origins::Mark;
use crate::model::id_set::IdSet;
use crate::model::progress::Progress;
use crate::model::ranges::Ranges;

/// Messages that no reachable member offers.
#[derive(Debug)]
pub struct Missed {
    /// Their ids.
    pub rumors: Vec<StreamDigest>,
    /// Their topics, as far as a member knows them.
    pub attribution: Attribution,
}

/// Whether missing messages can still arrive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outlook {
    /// They leave an open [gap](crate::log::Gap), and are visible at once if they arrive.
    MayCome,
    /// The node has given them up, and counts them as held.
    Never,
}

fn loss_of(rumors: &[StreamDigest], attribution: &Attribution, outlook: Outlook) -> Loss {
    let unknown = rumors.iter().filter(|rumors| !attribution.explains(rumors));
    let unknown = unknown.filter_map(Extent::of).map(|it| it.last).collect();
    let loss = Loss { topics: attribution.topics_of(rumors), ..Loss::default() };
    match outlook {
        Outlook::MayCome => Loss { awaited: unknown, ..loss },
        Outlook::Never => Loss { unattributed: unknown, ..loss },
    }
}

/// The messages of a digest that aren't in `known`.
fn without(rumors: &StreamDigest, known: Option<&Ranges>) -> StreamDigest {
    let Some(known) = known else { return rumors.clone() };
    let mut rest = Ranges::default();
    for (first, last) in rumors.ranges() {
        let mut from = Some(known.gap_from(first));
        while let Some(start) = from.filter(|&start| start <= last) {
            let next = known.0.get(known.0.partition_point(|range| range.0 <= start));
            rest.add((start, next.map_or(last, |next| last.min(next.0 - 1))));
            from = next.and_then(|next| next.1.checked_add(1));
        }
    }
    rest.to_digest((rumors.origin, rumors.incarnation))
}

impl Log {
    /// The core has given up these messages, and the writer is about to learn of that. From now on, the log can
    /// [tell](Self::attribute) peers their topics.
    pub fn announce_missed(&self, missed: &Missed) {
        let loss = loss_of(&missed.rumors, &missed.attribution, Outlook::Never);
        self.on_given_up(&missed.rumors);
        self.lock().losses.announce(loss);
    }

    fn on_given_up(&self, rumors: &[StreamDigest]) {
        self.lock()
            .given_up
            .merge(&rumors.iter().filter_map(Extent::of).map(|it| it.last).collect());
    }
}

impl Writer {
    /// Later messages stop waiting for these, and come after a notice.
    pub fn missed(&mut self, missed: Missed, outlook: Outlook) {
        let Missed { mut rumors, attribution } = missed;
        let is_final = outlook == Outlook::Never;
        if is_final {
            for rumors in &rumors {
                self.log.cover(rumors);
            }
        }
        // The tails hear of each message once, when the node first stops waiting for it.
        let awaited =
            |it: &StreamDigest| without(it, self.order.skipped((it.origin, it.incarnation)));
        let awaited = Vec::from_iter(rumors.iter().map(awaited));
        rumors.retain(|rumors| self.order.missed(rumors, is_final));
        if !rumors.is_empty() {
            self.has_given_up |= is_final;
            self.log.pass_over(&awaited);
            let lasts = rumors.iter().filter_map(Extent::of).map(|it| it.last);
            self.log.lock().outline.extend_streams(lasts);
            let loss = loss_of(&rumors, &attribution, outlook);
            if is_final {
                let firsts =
                    Vec::from_iter(rumors.iter().filter_map(Extent::of).map(|it| it.first));
                self.log.lock().losses.narrow(&firsts, &loss);
                self.log.on_given_up(&rumors);
                self.note_given_up();
            }
            self.report(loss);
            self.end_notices();
            self.settle_losses();
        }
        if is_final {
            self.log.lock().losses.on_given_up();
        }
        self.show_ready();
    }

    /// The subscribers of all topics learn that messages may be missing.
    pub(super) fn miss(&mut self) {
        self.report(Loss { is_unknown: true, ..Loss::default() });
    }

    /// The same for messages that may still come, if there are any. The notice ends when they have.
    pub(super) fn report_awaited(&mut self, awaited: Progress) {
        if !awaited.is_empty() {
            self.report(Loss { awaited, ..Loss::default() });
        }
    }

    /// Reports the messages that the keys reflect, but that the log has never held.
    pub(super) fn report_orphans(&mut self) {
        let (held, covered) = (IdSet::from_iter(&self.order.held()), self.log.coverage());
        let missing = covered.iter().filter(|it| !held.contains_all(it));
        self.report_awaited(missing.filter_map(Extent::of).map(|it| it.last).collect());
    }

    /// Returns whether a notice waits for a new message. If the message comes out of order, its topic keeps that notice.
    pub(super) fn on_arrival(&mut self, id: RumorId, record: &Record) -> bool {
        let is_awaited = self.awaited.covers(id) && self.log.lock().losses.awaits(id);
        if is_awaited && self.order.is_overtaken(id) {
            let topics = [(record.topic().into(), Progress::from_iter([id]))].into();
            self.log.lock().losses.narrow(&[id], &Loss { topics, ..Loss::default() });
            self.note_losses();
        }
        is_awaited
    }

    /// Ends the notices whose messages have all arrived, or are given up.
    pub(super) fn end_notices(&mut self) {
        let sources = self.log.sources();
        let has_ended = self.log.lock().losses.broad.end(|lost| {
            self.order.complete_among(lost, |stream| sources.previous(stream)).len() == lost.len()
        });
        drop(sources);
        if has_ended {
            self.note_losses();
        }
    }

    /// Lets bookmarks name the lost messages before which nothing is missing any more.
    pub(super) fn settle_losses(&mut self) {
        if self.unsettled.is_empty() {
            return;
        }
        let sources = self.log.sources();
        let mut complete = self.order.complete_among(&self.unsettled, |it| sources.previous(it));
        // A message that is about to become visible has no position yet.
        complete.retain(|&last| !self.order.has_ready(last));
        let mut index = self.log.lock();
        complete.iter().for_each(|&id| index.losses.settle(Mark { position: self.newest, id }));
        let others = self.unsettled.ids().iter().filter(|id| complete.binary_search(id).is_err());
        self.unsettled = others.copied().collect();
    }

    /// The notice takes the next position, and is on disk before any message that follows it.
    fn report(&mut self, loss: Loss) {
        self.has_new_gaps = true;
        self.awaited.merge(&loss.awaited);
        self.unsettled.merge(&loss.lasting());
        let position = self.next_position();
        self.log.lock().losses.add(position, loss);
        self.note_losses();
    }
}

#[cfg(test)]
mod tests {
    use gossiper_core::NodeId;

    use super::*;
    use crate::model::ranges::ids_of;

    #[test]
    fn a_digest_without_some_ranges_has_exactly_the_other_messages() {
        let ranges = |bits: u64| {
            let mut ranges = Ranges::default();
            (1..=6).filter(|it| bits >> (it - 1) & 1 == 1).for_each(|it| _ = ranges.add((it, it)));
            ranges
        };
        for (all, known) in (0..64).flat_map(|all| (0..64).map(move |known| (all, known))) {
            let rest = [without(&ranges(all).to_digest((NodeId(1), 1)), Some(&ranges(known)))];
            assert_eq!(ids_of(&rest).map(|id| 1 << (id.sequence - 1)).sum::<u64>(), all & !known);
        }
    }
}
