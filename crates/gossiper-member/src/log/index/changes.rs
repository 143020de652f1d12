//! Decides which change of a key wins, and which messages must stay for that.

use std::cmp::Ordering;
use std::num::NonZeroU32;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use gossiper_core::RumorId;

use super::age::{Needed, Second};
use super::history::{Earlier, History, KeyHash, Previous};
use super::journal::{Ending, Event};
use super::keys::{Change, EndReason, Key, Keys, Met, Tombstone, Ttl, Value};
use super::messages::Messages;
use super::packed::PackedSet;
use super::removal::TopicRemoval;
use super::space::Pinned;
use super::timeline::{Item, Role, Timeline};
use super::topic::{Effects, Shown};
use crate::format::meaning::{Extras, HOUR_MS, Meaning, substitute_checksum};
use crate::model::numbers::{Position, Version};
use crate::model::time::LogTime;

#[cfg(test)]
pub(crate) mod fixture;

/// A start computes the end of each TTL again, and can find one this much earlier than the node did before.
pub(super) const RESTART_SLACK_MS: i64 = 60_000;

/// A change of a key that has just arrived.
pub(crate) struct Offer {
    pub(crate) key: Arc<str>,
    /// The key's state if it wins.
    pub(crate) state: Key,
    extras: Extras,
    /// See [`Shown::bare_bytes`].
    bare_bytes: u32,
    is_preview: bool,
    /// Whether a removal of the topic covers its id, although not its version.
    pub(crate) is_covered: bool,
    /// Whether the same is true of the value that its key has now.
    pub(crate) meets_covered: bool,
}

impl Offer {
    /// `None` if the message changes no key. It was published at `time`.
    pub(crate) fn of(shown: &Shown, time: LogTime, now: LogTime, is_preview: bool) -> Option<Self> {
        let meaning = shown.meaning.as_ref()?;
        let Meaning::Value { key, version, lifetime_ms, guards_ms, extras } = meaning else {
            return None;
        };
        let after = |ms: u64| LogTime(time.0.saturating_add_unsigned(ms));
        let ends = lifetime_ms.map(after);
        let needed = match ends {
            Some(ends) => Needed::through((ends + HOUR_MS).max(after(*guards_ms))),
            None => Needed::Indefinitely,
        };
        let change =
            Change::new(*version, shown.position, needed, shown.bytes, meaning.number_bytes());
        let bare_bytes = shown.bare_bytes;
        let tombstone = |change, reason, ended| {
            let ended = Second::of(if is_preview { now } else { ended });
            Key::Tombstone(Tombstone { change, reason, ended })
        };
        let expired = |ends: LogTime| {
            let ended = now.min(ends + RESTART_SLACK_MS);
            tombstone(change.with_bytes(bare_bytes), EndReason::Expired, ended)
        };
        let state = match (*lifetime_ms, extras.expired_ttl_ms) {
            (Some(0), Some(ttl_ms)) => expired(after(ttl_ms.get())),
            (Some(0), None) => tombstone(change, EndReason::Removed, LogTime(0)),
            (Some(ttl_ms), _) if after(ttl_ms) <= now => expired(after(ttl_ms)),
            _ => {
                let bare_bytes = NonZeroU32::new(bare_bytes).unwrap_or(NonZeroU32::MIN);
                let ttl = ends.map(|ends| Ttl { ends, bare_bytes });
                let substitute = || ttl.is_none().then(|| substitute_checksum(shown.id))?;
                let checksum = extras.checksum.or_else(substitute);
                Key::Value(Value { change, since: shown.position, ttl, checksum })
            }
        };
        Some(Self {
            key: key.clone(),
            state,
            extras: *extras,
            bare_bytes,
            is_preview,
            is_covered: false,
            meets_covered: false,
        })
    }
}

/// The fate of an [`Offer`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// It decides the key, and watchers get its message.
    Changed,
    /// It decides the key, and watchers learn of it from the journal, or have done so.
    Decides,
    /// The same for a value whose TTL has ended.
    Expired,
    /// It has lost, and is the value before the current one.
    Previous,
    /// It has lost against changes that only repeat its value.
    Repeated,
    Lost,
    /// The removal of the topic covers it.
    Covered,
}

impl Outcome {
    pub(crate) fn decides(self) -> bool {
        matches!(self, Self::Changed | Self::Decides | Self::Expired)
    }

    /// Sets the flags of its message.
    pub(crate) fn mark(self, item: &mut Item) {
        if self == Self::Changed {
            item.set(Item::IS_CHANGE);
        }
        item.set_role(match self {
            Self::Changed | Self::Decides | Self::Expired => Role::Deciding,
            Self::Previous => Role::Previous,
            Self::Repeated | Self::Lost | Self::Covered => Role::Ordinary,
        });
        if self == Self::Repeated {
            item.set(Item::IS_REPEATED);
        }
        if self == Self::Expired {
            item.set(Item::IS_EXPIRED);
        }
    }
}

impl Tombstone {
    /// Describes it for watchers.
    pub(crate) fn ending(&self, messages: &Messages) -> Ending {
        let (version, id) = self.change.rank(messages);
        Ending { reason: self.reason, version, id }
    }
}

/// The keys of a topic and their history. It gives the messages of the timeline their [roles](Role).
///
/// The change with the highest [rank](Change::rank) decides a key, in whichever order changes arrive. It is
/// [needed](Needed) for as long as any change that it has beaten.
///
/// An expired value still decides its key, but its payload is no longer pinned. When retention or a limit passes its
/// message, only the [bare](crate::format::record::Record::bare) form stays. An expired preview is bare at once.
///
/// Invariant: the change of each key is either in `previews`, or an item with [`Role::Deciding`]. Each
/// previous value is an item with [`Role::Previous`]. No other item has a role.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    keys: Keys,
    history: History,
    /// The position and the size of each preview that decides a key.
    previews: PackedSet<(Position, u32)>,
    /// The position and the bare size of each item that [is expired](Item::IS_EXPIRED), and the sum of these sizes.
    expired: PackedSet<(Position, u32)>,
    expired_bytes: u64,
    has_had_lasting: bool,
    has_had_substitute: bool,
}

impl Changes {
    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The caller must not change the state of any key.
    pub(super) fn keys_mut(&mut self) -> &mut Keys {
        &mut self.keys
    }

    /// The changes that no limit removes or shrinks.
    pub(crate) fn pinned(&self) -> Pinned {
        let mut pinned = self.keys.size();
        pinned.tombstones -= self.expired_bytes;
        pinned.count -= self.expired.len() as u64;
        pinned
    }

    /// Whether it has been offered a value without a TTL.
    pub(crate) fn has_had_lasting(&self) -> bool {
        self.has_had_lasting
    }

    /// Whether it has been offered a value with a [substitute](substitute_checksum) for its checksum.
    pub(crate) fn has_had_substitute(&self) -> bool {
        self.has_had_substitute
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn previews_after(&self, after: Position) -> impl Iterator<Item = (Position, u32)> {
        self.previews.from(Excluded(&after)).map(|(_, preview)| *preview)
    }

    fn is_preview(&self, position: Position) -> bool {
        self.previews.get(&position).is_some()
    }

    /// The key that the message at a position decides. This can look at all keys, so it is only for damage.
    pub(crate) fn decided_at(
        &self,
        position: Position,
        timeline: &Timeline,
    ) -> Option<(Arc<str>, Key)> {
        if let Some((key, value)) = self.keys.value_since(position) {
            return Some((key.clone(), Key::Value(*value)));
        }
        let role = timeline.get(position).map(Item::role);
        if role != Some(Role::Deciding) && !self.is_preview(position) {
            return None;
        }
        let (key, state) = self.keys.iter().find(|(_, it)| it.change().position == position)?;
        Some((key.into(), state))
    }

    /// Takes in a change. Its message isn't in the timeline yet.
    pub(crate) fn offer(
        &mut self,
        mut offer: Offer,
        timeline: &mut Timeline,
        fx: &mut Effects<'_>,
    ) -> Outcome {
        let new = offer.state.change();
        self.has_had_lasting |= is_lasting(&offer.state);
        self.has_had_substitute |= offer.state.substitute().is_some();
        if !offer.is_preview
            && self.history.add_condition(&offer.key, &offer.extras, new.position, fx.messages)
        {
            *fx.conflicts += 1;
        }
        let stays = |old: &Change| match new.cmp_rank(old, fx.messages) {
            Ordering::Less => true,
            // A preview never replaces its own change, and an original takes over from its preview.
            Ordering::Equal => offer.is_preview || self.previews.get(&old.position).is_some(),
            Ordering::Greater => false,
        };
        match self.keys.offer(&offer.key, &mut offer.state, stays) {
            Met::Nothing => {}
            Met::Weaker(old) => self.replace(&offer, old, timeline, fx),
            Met::Stronger(_) if offer.is_preview => return Outcome::Lost,
            Met::Stronger(old) if new.cmp_rank(&old.change(), fx.messages).is_eq() => {
                return self.take_over(&offer, old, timeline, fx);
            }
            Met::Stronger(old) => return self.lose(&offer, old, timeline, fx),
        }
        if offer.is_preview {
            self.previews.add((new.position, new.bytes()));
        }
        match offer.state {
            Key::Value(value) if offer.is_preview => fx.tell_watchers(|| Event::Set(value.since)),
            Key::Tombstone(it)
                if offer.is_preview || offer.is_covered || it.reason == EndReason::Expired =>
            {
                tell_end(&offer.key, &it, offer.is_preview, fx);
                return self.on_decided(offer.state, fx);
            }
            _ => return Outcome::Changed,
        }
        Outcome::Decides
    }

    /// The original of the preview that decides a key has arrived.
    fn take_over(
        &mut self,
        offer: &Offer,
        preview: Key,
        timeline: &mut Timeline,
        fx: &mut Effects<'_>,
    ) -> Outcome {
        let (from, change) = (preview.change().position, offer.state.change());
        // One of the two can be bare, or dated a moment earlier. A value that has ended stays so.
        let state = match (preview, offer.state) {
            (Key::Value(value), Key::Value(Value { checksum, .. })) => {
                Key::Value(Value { change, checksum, ..value })
            }
            (Key::Value(_), Key::Tombstone(tombstone)) => {
                tell_end(&offer.key, &tombstone, false, fx);
                offer.state
            }
            (Key::Tombstone(tombstone), Key::Value(_)) => {
                let change = change.with_bytes(offer.bare_bytes);
                Key::Tombstone(Tombstone { change, ..tombstone })
            }
            (Key::Tombstone(tombstone), Key::Tombstone(_)) => {
                Key::Tombstone(Tombstone { change, ..tombstone })
            }
        };
        self.keys.set(&offer.key, state);
        self.history.move_replacer(from, change.position);
        // The stored list of previous values may name the preview.
        let previous = self.history.previous(KeyHash::of(&offer.key));
        fx.is_note_due |= previous.is_some_and(|it| timeline.is_passed(it.value.position));
        self.demote(from, timeline, fx);
        self.on_decided(state, fx)
    }

    /// A key has got this state. If that is an expired value, limits may take its payload.
    fn on_decided(&mut self, state: Key, fx: &mut Effects<'_>) -> Outcome {
        let Key::Tombstone(Tombstone { change, reason: EndReason::Expired, .. }) = state else {
            return Outcome::Decides;
        };
        if self.is_preview(change.position) {
            self.previews.add((change.position, change.bytes()));
            fx.messages.strip(change.position, change.bytes());
        } else {
            self.expired.add((change.position, change.bytes()));
            self.expired_bytes += u64::from(change.bytes());
        }
        Outcome::Expired
    }

    /// The item at a position is no longer [expired](Item::IS_EXPIRED). Returns its bare size if it was.
    pub(crate) fn take_expired(&mut self, position: Position) -> Option<u32> {
        let (_, bytes) = self.expired.remove(&position)?;
        self.expired_bytes -= u64::from(bytes);
        Some(bytes)
    }

    /// An offer has lost against the change that decides its key.
    fn lose(
        &mut self,
        offer: &Offer,
        current: Key,
        timeline: &mut Timeline,
        fx: &mut Effects<'_>,
    ) -> Outcome {
        let (key, new) = (KeyHash::of(&offer.key), offer.state.change());
        let value = Earlier { key, version: new.version, position: new.position };
        self.history.add(value);
        let rank = |it: Earlier| (it.version, fx.messages.id(it.position));
        let previous = self.history.previous(key);
        if previous.is_some_and(|it| rank(it.value) > rank(value)) {
            return Outcome::Lost;
        }
        // The result must be the same as if the changes had arrived in the order of their ranks.
        let between = self.history.between(value, fx.messages);
        let all_between_are = |flags| {
            between.iter().all(|it| timeline.get(it.position).is_some_and(|it| it.has(flags)))
        };
        let is_repeated = are_equal(&offer.state, &current) && all_between_are(Item::IS_REPEATED);
        let is_last_different = all_between_are(Item::IS_REMOVAL | Item::IS_REPEATED);
        if is_removal(&offer.state) || is_repeated {
            if let Some(previous) = previous
                && self.history.between(previous.value, fx.messages).first() == Some(&value)
            {
                self.history.move_replacer(previous.replacer, value.position);
            }
            return if is_repeated { Outcome::Repeated } else { Outcome::Lost };
        }
        self.release_previous(key, timeline, fx);
        if !is_lasting(&offer.state) || offer.is_covered || current.has_ttl() {
            return Outcome::Lost;
        }
        let replacer = between.first().map_or(current.change().position, |it| it.position);
        if !is_last_different || timeline.is_passed(replacer) {
            return Outcome::Lost;
        }
        self.history.keep(Previous { value, replacer });
        Outcome::Previous
    }

    /// An offer has won against the change that decided its key.
    fn replace(&mut self, offer: &Offer, old: Key, timeline: &mut Timeline, fx: &mut Effects<'_>) {
        let (key, Change { version, position, .. }) = (KeyHash::of(&offer.key), old.change());
        let (value, replacer) = (Earlier { key, version, position }, offer.state.change().position);
        let was_preview = self.is_preview(position);
        if was_preview {
            self.history.move_replacer(position, replacer);
        } else {
            self.history.add(value);
        }
        let has_ttl = old.has_ttl() || offer.state.has_ttl();
        let is_repeated = !was_preview && are_equal(&old, &offer.state);
        if is_repeated {
            _ = timeline.change(position, |item| item.set(Item::IS_REPEATED));
        }
        let is_previous =
            !has_ttl && old.is_value() && !was_preview && !offer.meets_covered && !is_repeated;
        if has_ttl || is_previous {
            self.release_previous(key, timeline, fx);
        }
        if is_previous {
            self.history.keep(Previous { value, replacer });
            set_role(position, Role::Previous, timeline, fx);
        } else {
            self.demote(position, timeline, fx);
        }
    }

    /// A message no longer decides its key.
    fn demote(&mut self, position: Position, timeline: &mut Timeline, fx: &mut Effects<'_>) {
        if self.previews.remove(&position).is_some() {
            self.release_replaced_by(position, timeline, fx);
            fx.messages.remove(position);
        } else {
            self.take_expired(position);
            set_role(position, Role::Ordinary, timeline, fx);
        }
    }

    /// The previous value of a key becomes an ordinary message.
    pub(crate) fn release_previous(
        &mut self,
        key: KeyHash,
        timeline: &mut Timeline,
        fx: &mut Effects<'_>,
    ) {
        if let Some(previous) = self.history.release(key) {
            set_role(previous.value.position, Role::Ordinary, timeline, fx);
        }
    }

    /// Makes an earlier value the previous one of its key, whatever the replay has decided. Without a replacer, the value
    /// becomes an ordinary message.
    pub(crate) fn restore_previous(
        &mut self,
        value: Earlier,
        replacer: Option<Position>,
        timeline: &mut Timeline,
        fx: &mut Effects<'_>,
    ) {
        if timeline.get(value.position).is_none() {
            return;
        }
        match self.history.previous(value.key) {
            Some(same) if same.value == value => _ = self.history.release(value.key),
            Some(_) if replacer.is_some() => self.release_previous(value.key, timeline, fx),
            _ => {}
        }
        if let Some(replacer) = replacer {
            self.history.keep(Previous { value, replacer });
        }
        set_role(value.position, replacer.map_or(Role::Ordinary, |_| Role::Previous), timeline, fx);
    }

    fn release_replaced_by(
        &mut self,
        replacer: Position,
        timeline: &mut Timeline,
        fx: &mut Effects<'_>,
    ) {
        if let Some(previous) = self.history.replaced_by(replacer) {
            self.release_previous(previous.value.key, timeline, fx);
        }
    }

    /// Retention has passed the message of a change.
    pub(crate) fn on_passed(&mut self, item: Item, timeline: &mut Timeline, fx: &mut Effects<'_>) {
        self.release_replaced_by(item.position, timeline, fx);
        if item.role() == Role::Deciding && self.keys.value_since(item.position).is_none() {
            self.keys.sweep_by(Some(fx.now));
        }
    }

    /// The message of a change has left the topic.
    pub(crate) fn on_gone(&mut self) {
        self.history.on_gone();
    }

    /// Frees what it has kept of messages that are gone.
    pub(crate) fn sweep(&mut self, messages: &Messages) {
        self.history.sweep(messages);
    }

    /// Ends TTLs. Returns the items of the values that retention has passed already, which it takes out of the timeline.
    #[must_use]
    pub(crate) fn end_ttls(&mut self, timeline: &mut Timeline, fx: &mut Effects<'_>) -> Vec<Item> {
        let mut passed = Vec::new();
        while let Some((key, tombstone)) = self.keys.expire_next(fx.now) {
            tell_end(&key, &tombstone, false, fx);
            self.on_decided(Key::Tombstone(tombstone), fx);
            let position = tombstone.change.position;
            if let Some(mut item) = timeline.take_passed(position) {
                item.set(Item::IS_EXPIRED);
                passed.push(item);
            } else {
                _ = timeline.change(position, |item| item.set(Item::IS_EXPIRED));
            }
        }
        passed
    }

    /// Forgets the tombstones that neither retention nor other nodes need.
    pub(crate) fn forget_old(&mut self, timeline: &mut Timeline, fx: &mut Effects<'_>) {
        let previews = &self.previews;
        let is_retained = |at| !timeline.is_passed(at) && previews.get(&at).is_none();
        for position in self.keys.forget_old(fx.now, is_retained) {
            self.demote(position, timeline, fx);
        }
    }

    /// Removes the keys up to a version, because the topic is removed.
    ///
    /// The caller then removes the changes that don't survive from the timeline, and calls
    /// [`on_cleared`](Self::on_cleared).
    pub(crate) fn clear(
        &mut self,
        version: Version,
        removal: &mut TopicRemoval,
        timeline: &mut Timeline,
        fx: &mut Effects<'_>,
    ) -> Survivors {
        let covered = self.keys.split_off_upto(version);
        if let Some(needed) = covered.longest_need() {
            removal.extend(needed);
        }
        let covers = |at, messages: &Messages| messages.id(at).is_some_and(|id| removal.covers(id));
        self.history
            .retain_previous(|it| it.version > version && !covers(it.position, fx.messages));

        let mut spent = Vec::new();
        for (key, tombstone) in self.keys.tombstones(Unbounded) {
            let position = tombstone.change.position;
            if covers(position, fx.messages)
                && timeline.get(position).is_some_and(|item| !item.has(Item::IS_SILENT))
            {
                _ = timeline.change(position, |item| item.set(Item::IS_SILENT));
                spent.push(position);
                // A watcher may not have read it yet.
                tell_end(&key.into(), tombstone, false, fx);
            }
        }
        if fx.journal.is_watched() && !covered.is_empty() {
            fx.tell_watchers(|| Event::Cleared(Box::new(covered), version));
        } else {
            covered.discard(fx.garbage);
        }

        let mut all = Vec::from_iter(self.keys.iter().map(|(_, it)| it.change().position));
        if self.keys.highest_version() > version {
            let later = self.history.all_earlier().filter(|it| it.version > version);
            let is_spared = |id: RumorId| !removal.covers(id);
            let later = later.filter(|it| fx.messages.id(it.position).is_some_and(is_spared));
            all.extend(later.map(|it| it.position));
        }
        all.sort_unstable();
        spent.sort_unstable();
        let survivors = Survivors { all, spent };
        let previews = self.previews.iter().map(|(&position, _)| position);
        let previews = Vec::from_iter(previews.filter(|&it| !survivors.has(it)));
        fx.garbage.add_messages(previews.len(), previews, fx.messages);
        self.previews.retain(|&(position, _)| survivors.has(position));
        self.expired.retain(|&(position, _)| survivors.has(position));
        self.expired_bytes = self.expired.iter().map(|(_, &(_, bytes))| u64::from(bytes)).sum();
        survivors
    }

    /// The timeline has lost the changes that a removal of the topic covers.
    pub(crate) fn on_cleared(&mut self, timeline: &mut Timeline, fx: &mut Effects<'_>) {
        self.history.retain(|position| timeline.get(position).is_some());
        let is_gone = |position| timeline.get(position).is_none() && !self.is_preview(position);
        let outliving = self.history.all_previous().filter(|it| is_gone(it.replacer));
        for key in Vec::from_iter(outliving.map(|it| it.value.key)) {
            self.release_previous(key, timeline, fx);
        }
    }
}

/// The changes that outlast a removal of their topic, because their versions are higher: those that decide keys,
/// and the others unless it covers their ids. Both lists are sorted.
#[derive(Default)]
pub(crate) struct Survivors {
    all: Vec<Position>,
    spent: Vec<Position>,
}

impl Survivors {
    pub(crate) fn has(&self, position: Position) -> bool {
        self.all.binary_search(&position).is_ok()
    }

    pub(crate) fn first(&self) -> Option<Position> {
        self.all.first().copied()
    }

    /// Whether it is a tombstone whose message the removal covers. Subscribers no longer get that, and it
    /// still keeps older values from coming back.
    pub(crate) fn is_spent(&self, position: Position) -> bool {
        self.spent.binary_search(&position).is_ok()
    }
}

/// Whether it is a value without a TTL.
fn is_lasting(state: &Key) -> bool {
    state.is_value() && !state.has_ttl()
}

/// Whether both are the same value without a TTL. If two checksums are equal by chance, the key only keeps an older
/// previous value.
fn are_equal(one: &Key, other: &Key) -> bool {
    let checksum = |state: &Key| match state {
        Key::Value(Value { ttl: None, checksum, .. }) => *checksum,
        _ => None,
    };
    checksum(one).is_some() && checksum(one) == checksum(other)
}

/// Whether it is the removal of a key.
pub(crate) fn is_removal(state: &Key) -> bool {
    !state.is_value() && !state.has_ttl()
}

fn set_role(position: Position, role: Role, timeline: &mut Timeline, fx: &mut Effects<'_>) {
    debug_assert!(timeline.get(position).is_some(), "only visible messages have roles");
    if let Some(item) = timeline.change(position, |item| item.set_role(role)) {
        fx.released.push(item);
    }
}

fn tell_end(key: &Arc<str>, tombstone: &Tombstone, is_preview: bool, fx: &mut Effects<'_>) {
    let ending = tombstone.ending(fx.messages);
    let is_expired = ending.reason == EndReason::Expired;
    fx.has_expired |= is_expired;
    let event = if is_expired && !is_preview { Event::Expired } else { Event::Ended };
    fx.tell_watchers(|| event(key.clone(), ending));
}
