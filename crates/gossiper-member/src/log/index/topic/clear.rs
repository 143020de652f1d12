//! How a removal empties a topic.
//!
//! A removal takes effect at once, while the log's lock is held. So it only takes what it covers out of the
//! topic, and leaves the freeing to the [garbage](crate::log::index::topics::garbage). Only writes that have raced
//! with it survive. So it cuts the timelines at the last checkpoint before those, and looks only at the rest.
//!
//! It looks at all messages if the topic has no [cut](crate::log::index::origins::Origins::cut_before), as after a
//! short-lived message has expired. It looks at all keys if a write to one has raced with it.

use std::{iter, mem};

use super::{Contents, Effects, Shown, Topic};
use crate::format::meaning::{Meaning, YEAR_MS};
use crate::log::index::age::{Needed, Times};
use crate::log::index::changes::Survivors;
use crate::log::index::journal::Event;
use crate::log::index::keys::Key;
use crate::log::index::origins::Mark;
use crate::log::index::removal::Part;
use crate::log::index::timeline::Item;
use crate::model::numbers::{Position, Version};
use crate::model::progress::Progress;

impl Topic {
    /// Takes in a removal of the topic, and discards what it covers.
    pub(super) fn take_removal(
        &mut self,
        shown: Shown,
        times: Times,
        is_preview: bool,
        fx: &mut Effects<'_>,
    ) {
        let time = self.date_alone(&shown, times).exact;
        let Shown { position, id, bytes, meaning, .. } = shown;
        let Some(Meaning::Clear { upto, version }) = meaning else { return };
        self.last = self.last.max(position);
        if version > self.removal.version().unwrap_or_default() {
            fx.tell_watchers(|| Event::TopicRemoved(version));
        }
        let surplus = match self.removal.find(id, fx.messages).filter(|it| it.version == version) {
            Some(_) if is_preview => vec![position],
            Some(preview) => vec![mem::replace(&mut preview.position, position)],
            None => {
                let (upto, needed) = (Progress::from_iter(upto), Needed::through(time + YEAR_MS));
                let part = Part { upto, version, position, bytes, time, needed };
                self.removal.add(part, fx.messages)
            }
        };
        for position in surplus {
            fx.messages.remove(position);
        }
        fx.has_lost = true;
        self.clear(version, fx);
    }

    /// Whether a watcher may no longer get a change after this position. A tombstone that outlasts a removal isn't discarded,
    /// but it [can be spent](Survivors::is_spent), so the watcher only learns of it together with that removal.
    pub(crate) fn may_have_dropped_after(&self, after: Position) -> bool {
        self.removed.last > after || self.removal.parts().iter().any(|part| part.position > after)
    }

    /// Discards what the removal covers, now that it has a part with this version.
    fn clear(&mut self, version: Version, fx: &mut Effects<'_>) {
        let Contents { timeline, changes, .. } = &mut **self.contents.get_or_insert_default();
        let survivors = match changes {
            Some(changes) => changes.clear(version, &mut self.removal, timeline, fx),
            None => Survivors::default(),
        };
        let last_cut = self.cut_off_front(&survivors, fx);

        let Contents { timeline, short_lived, changes, .. } =
            &mut **self.contents.get_or_insert_default();
        let (mut discarded, mut origins) = (Vec::new(), self.origins.remove_many());
        let mut stays = |item: &Item| {
            fx.steps += 1;
            let (position, id) = (item.position, fx.messages.id(item.position));
            let stays = if item.has(Item::IS_VALUE) {
                survivors.has(position)
            } else {
                !id.is_some_and(|id| self.removal.covers(id))
            };
            if !stays {
                discarded.push(position);
                if let Some(id) = id {
                    origins.add(Mark { position, id });
                }
            }
            stays
        };
        timeline.retain(&mut stays);
        if let Some(short_lived) = short_lived {
            short_lived.retain(stays);
        }
        origins.finish();
        if let Some(changes) = changes {
            changes.on_cleared(timeline, fx);
        }
        let spent = timeline.take_all(|item| survivors.is_spent(item.position));
        self.record_positions(last_cut.as_slice());
        self.record_positions(&discarded);
        fx.garbage.add_messages(discarded.len(), discarded, fx.messages);
        self.clear_requests(fx);
        for item in spent {
            self.pass(item, fx);
        }
        self.settle(fx);
    }

    /// The position of a key's value if the removal covers its message. Such a value has outlasted the removal because its
    /// version is higher, and stays only while it is the key's value. Its tombstone is usually on the way.
    pub(super) fn covered_value(&self, key: &str, fx: &Effects<'_>) -> Option<Position> {
        let keys = self.keys().filter(|_| !self.removal.parts().is_empty())?;
        let position = keys.get(key).filter(Key::is_value)?.change().position;
        self.removal.covers(fx.messages.id(position)?).then_some(position)
    }

    /// The positions of the [covered values](Self::covered_value) whose TTLs have ended.
    pub(super) fn covered_values_that_end(&self, fx: &Effects<'_>) -> Vec<Position> {
        let keys = self.keys().filter(|_| !self.removal.parts().is_empty());
        let ending = keys.into_iter().flat_map(|keys| keys.ending_by(fx.now));
        ending.filter_map(|key| self.covered_value(key, fx)).collect()
    }

    /// A [covered value](Self::covered_value) has been replaced, or has expired. So the removal takes it after all.
    pub(super) fn pass_covered(&mut self, position: Position, fx: &mut Effects<'_>) {
        let timeline = &mut self.contents.get_or_insert_default().timeline;
        if let Some(item) = timeline.take_unpassed(position) {
            self.pass(item, fx);
        }
    }

    /// Discards the messages up to the last checkpoint that the removal covers, and that no survivor precedes.
    /// Returns their highest position, if there are any.
    fn cut_off_front(&mut self, survivors: &Survivors, fx: &mut Effects<'_>) -> Option<Position> {
        let covered = self.origins.covered_upto(&self.removal.upto());
        let limit = survivors.first().map_or(covered, |first| covered.min(first.previous()));
        let cut = self.origins.cut_before(limit)?;
        let Contents { timeline, short_lived, .. } = &mut **self.contents.get_or_insert_default();
        let mut last = None;
        for timeline in iter::once(timeline).chain(short_lived.as_deref_mut()) {
            let front = timeline.take_upto(cut);
            last = last.max(front.last);
            fx.garbage.add_messages(front.count, front.positions, fx.messages);
        }
        let Contents { timeline, short_lived, .. } = &**self.contents.get_or_insert_default();
        let timelines = iter::once(timeline).chain(short_lived.as_deref());
        let later = timelines.flat_map(|timeline| timeline.after(cut).flatten());
        self.origins.remove_upto(cut, later.filter_map(|item| fx.messages.id(item.position)));
        last
    }
}

#[cfg(test)]
mod tests;
