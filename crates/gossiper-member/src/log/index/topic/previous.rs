//! Carries the [previous values](crate::log::index::history::History) that retention has passed across a restart.
//!
//! A start can't work out which ones they were, because that depends on which changes the node had discarded when each value
//! arrived. So a [list](PreviousValues) goes with the record of the [passed](super::passed) messages. The start keeps exactly
//! the listed values. Only for keys that have changed since then does the replay decide.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use super::{Effects, Topic};
use crate::log::index::Log;
use crate::log::index::changes::Changes;
use crate::log::index::history::{KeyHash, Previous};
use crate::log::index::messages::Messages;
use crate::log::index::timeline::{Item, Role};
use crate::model::numbers::Position;

/// The passed previous values of one topic. A preview gets another position at each start, so its offset stands for it.
#[derive(Debug, Default)]
pub struct PreviousValues {
    /// The list reflects the changes up to this position.
    pub upto: Position,
    /// Leads from the position of each value to that of the change that has replaced it.
    pub replacers: BTreeMap<Position, Position>,
}

/// The lists of all topics that have one, by name.
pub(crate) type Lists = BTreeMap<Arc<str>, PreviousValues>;

impl Topic {
    fn passed_previous(&self) -> impl Iterator<Item = Previous> {
        let all = self.changes().into_iter().flat_map(|it| it.history().all_previous());
        all.copied().filter(|it| self.timeline().is_some_and(|t| t.is_passed(it.value.position)))
    }

    /// How many of its keys have a previous value.
    pub(crate) fn previous_count(&self) -> usize {
        self.changes().map_or(0, |changes| changes.history().previous_count())
    }

    /// The list for the next start. `None` if the topic has had only values with a TTL, which never become previous ones.
    pub(crate) fn list_previous(
        &self,
        upto: Position,
        messages: &Messages,
    ) -> Option<PreviousValues> {
        self.changes().filter(|changes| changes.has_had_lasting())?;
        let entry = |it: Previous| (it.value.position, lasting(it.replacer, messages));
        // The note of a quiet topic stays the same, and so needn't be written again.
        let upto = upto.min(self.last);
        Some(PreviousValues { upto, replacers: self.passed_previous().map(entry).collect() })
    }

    /// During a start: keeps a listed value that the replay would discard, and returns whether it has done so.
    pub(super) fn spare_listed(&mut self, mut item: Item, fx: &Effects<'_>) -> bool {
        let is_listed =
            fx.listed_previous.is_some_and(|it| it.replacers.contains_key(&item.position));
        if is_listed {
            item.set_role(Role::Previous);
            self.contents.get_or_insert_default().timeline.keep(item);
        }
        is_listed
    }

    /// After the replay: the listed values become the previous ones, and other passed values stop being so.
    fn restore_previous(&mut self, list: &PreviousValues, fx: &mut Effects<'_>) {
        let (passed, listed) = (Vec::from_iter(self.passed_previous()), &list.replacers);
        let Some((changes, timeline)) = self.changes_mut() else { return };
        let mut changed = decided_after(changes, list.upto, fx.messages);
        let late = changes.history().all_earlier().filter(|it| it.position > list.upto);
        let late = Vec::from_iter(late.map(|it| it.key));
        for Previous { value, .. } in passed {
            // A change that has come late can be the value's replacer now, although another one had replaced it before.
            let between = || changes.history().between(value, fx.messages);
            let was_replaced = value.position <= list.upto
                && (!changed.contains(&value.key)
                    || between().iter().any(|it| it.position <= list.upto));
            if was_replaced && !listed.contains_key(&value.position) {
                changes.release_previous(value.key, timeline, fx);
            }
        }
        changed.extend(late);
        let previews = changes.previews_after(Position::START);
        let previews = BTreeMap::from_iter(previews.map(|(at, _)| (lasting(at, fx.messages), at)));
        let values = changes.history().all_earlier().filter(|it| listed.contains_key(&it.position));
        for value in Vec::from_iter(values.copied()) {
            let (noted, replayed) =
                (listed[&value.position], changes.history().previous(value.key));
            let is_changed = changed.contains(&value.key);
            if is_changed && replayed.is_some_and(|it| it.value == value) {
                continue;
            }
            // Retention may have passed the replacer since then.
            let is_unpassed = timeline.get(noted).is_some() && !timeline.is_passed(noted);
            let replacer = previews.get(&noted).copied().or(is_unpassed.then_some(noted));
            changes.restore_previous(value, replacer.filter(|_| !is_changed), timeline, fx);
        }
        self.settle(fx);
    }
}

/// The keys whose deciding change comes after a position.
fn decided_after(changes: &Changes, after: Position, messages: &Messages) -> BTreeSet<KeyHash> {
    let is_later = |position| lasting(position, messages) > after;
    let keys = changes.keys().iter().filter(|(_, state)| is_later(state.change().position));
    keys.map(|(key, _)| KeyHash::of(key)).collect()
}

/// The number by which the next start knows the message at a position.
fn lasting(position: Position, messages: &Messages) -> Position {
    let offset = messages.offset_at(position);
    if messages.is_preview(offset) { offset.position() } else { position }
}

impl Log {
    /// Applies the lists that the start has found. The previews must be in effect, and nothing may have expired yet.
    pub(crate) fn restore_previous_values(&self) {
        let (now, mut index) = (self.sources().log_time(), self.lock());
        for (name, list) in mem::take(&mut index.topics.listed_previous) {
            if index.topics.get(&name).is_some() {
                index.change_topic(&name, now, |topic, fx| topic.restore_previous(&list, fx));
            }
        }
    }
}
