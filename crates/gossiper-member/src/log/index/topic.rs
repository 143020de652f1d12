//! One topic: how a message enters it, and how it leaves.

use std::mem;
use std::sync::Arc;

use gossiper_core::RumorId;

use super::age::{Claim, Dated, Due, Second, Times};
use super::attempts::{Attempts, Write};
use super::changes::{Changes, Offer, Outcome, is_removal};
use super::history::KeyHash;
use super::journal::{Event, Journal, Logged};
use super::keys::Keys;
use super::messages::Messages;
use super::origins::Origins;
use super::removal::TopicRemoval;
use super::sleepers::Touched;
use super::space::Pinned;
use super::timeline::{Item, Role, Timeline};
use super::topics::garbage::Garbage;
use crate::format::meaning::{Attempt, Meaning};
use crate::format::record::Lifetime;
use crate::model::bugs::Bug;
use crate::model::numbers::Position;
use crate::model::retention::Retention;
use crate::model::time::{LogTime, WallTime};

mod clear;
mod duplicates;
mod loss;
mod passed;
mod previous;
mod read;
mod short_lived;

use duplicates::Requests;
pub use loss::Discarded;
pub(crate) use previous::{Lists, PreviousValues};
pub(crate) use short_lived::Life;

/// The messages of a topic, and what follows from them.
///
/// The rules:
///
/// 1. A message that becomes visible enters the [`Timeline`], unless the topic's [`TopicRemoval`] covers it.
/// 2. Retention passes the oldest message while the topic exceeds its age, count, or bytes. That happens in
///    [`expire`](Self::expire), at a tick or a start, so a topic can exceed them in between. The total limit, a
///    full volume, and full memory [evict](Self::evict_oldest) the oldest message, and ignore the topic's settings.
/// 3. A passed message stays while it has a [`Role`], which [`Changes`] gives and takes. If it is an expired value,
///    it is *stripped*: only its bare form stays, and subscribers learn of the loss.
/// 4. Any other passed message is *discarded*: the topic records the loss, so that subscribers learn of it.
///    It is then gone from the log. Only its idempotency key stays, in the [`Attempts`].
///
/// A message with a lifetime of its own follows [other rules](short_lived).
///
/// A start replays the messages on disk in the order of their positions. Some of them were passed before,
/// which [`removed`](Self::removed) and the [ranges](Self::passed_ranges) tell, and those are passed again at once.
///
/// A node can have very many topics that are removed or empty. So each part is allocated only while needed.
#[derive(Debug, Default)]
pub(crate) struct Topic {
    contents: Option<Box<Contents>>,
    removal: TopicRemoval,
    pub(crate) origins: Origins,
    /// The last position at which anything has happened in it.
    pub(crate) last: Position,
    pub(crate) removed: Discarded,
}

/// The parts of a topic that has messages.
#[derive(Debug, Default)]
struct Contents {
    timeline: Timeline,
    /// See [`Topic::passed_ranges`]. Invariant: no range has a message of a run.
    passed: Box<[(u64, u64)]>,
    short_lived: Option<Box<Timeline>>,
    /// When the topic may forget its discarded messages, because the TTLs of all have ended.
    ///
    /// Invariant: it is set only while a limit has taken all of them, and all are short-lived.
    loss_ends: Option<LogTime>,
    changes: Option<Box<Changes>>,
    requests: Option<Box<Requests>>,
    /// When its newest message was published.
    newest: LogTime,
    /// See [`Times::date`].
    floor: LogTime,
}

/// A message that becomes visible, or a preview of one.
pub(crate) struct Shown {
    pub(crate) position: Position,
    pub(crate) id: RumorId,
    pub(crate) bytes: u32,
    /// The size of its [bare](crate::format::record::Record::bare) form, if it is a value with a TTL, or bare.
    pub(crate) bare_bytes: u32,
    /// By its publisher's clock, and how far that is ahead.
    pub(crate) published: WallTime,
    pub(crate) ahead_ms: Option<i64>,
    pub(crate) meaning: Option<Meaning>,
    /// Its idempotency key. A start keeps only this digest, and leaves the name in the meaning empty.
    pub(crate) attempt: Option<Attempt>,
    pub(crate) lifetime: Option<Lifetime>,
}

/// The parts of the log that a change of a topic affects.
pub(crate) struct Effects<'a> {
    pub(crate) messages: &'a mut Messages,
    pub(super) attempts: &'a mut Attempts,
    pub(super) journal: &'a mut Journal,
    pub(super) garbage: &'a mut Garbage,
    /// Counts the conditional writes that have arrived in a conflict.
    pub(super) conflicts: &'a mut u64,
    /// See [`Topics::listed_previous`](super::topics::Topics::listed_previous).
    pub(super) listed_previous: Option<&'a PreviousValues>,
    pub(super) topic: &'a Arc<str>,
    pub(super) now: LogTime,
    /// The end of the log.
    pub(super) end: Position,
    /// The same, or the position before the message that is becoming visible.
    pub(super) before: Position,
    pub(super) touched: Touched,
    /// Whether a TTL has ended.
    pub(super) has_expired: bool,
    /// Whether the topic's [note](Topic::needs_note) may have changed.
    pub(super) has_lost: bool,
    /// Whether the topic's [list of previous values](Topic::list_previous) may have changed.
    pub(super) has_changed_keys: bool,
    /// Whether the next tick must store the topic's note, because a start couldn't work out what has changed. A start sees
    /// which messages are too old. It can't see which were passed for the topic's count or size, or evicted, or that a
    /// passed previous value has got another replacer. Nor can it see why a value that has come late is the previous one:
    /// the replay may find a change between that value and its replacer, which the node had already discarded.
    pub(super) is_note_due: bool,
    /// The passed messages that have lost their roles. The topic discards them before it returns.
    pub(super) released: Vec<Item>,
    /// A [covered value](Topic::covered_value) that a change has replaced. The topic passes it when it has placed that change.
    pub(super) replaced_covered: Option<Position>,
    /// See [`Log::steps`](crate::log::Log::steps).
    pub(super) steps: usize,
}

impl Shown {
    /// Its idempotency key, if it was published at this time.
    fn write_at(&self, time: LogTime) -> Option<Write> {
        Some(Write { attempt: self.attempt?, id: self.id, time: Second::of(time) })
    }
}

impl Effects<'_> {
    pub(super) fn tell_watchers(&mut self, event: impl FnOnce() -> Event) {
        let (time, end, before, topic) = (self.now, self.end, self.before, self.topic);
        let complete_until = self.journal.complete_until(time);
        self.journal.record(|| {
            let event = event();
            match &event {
                // Its offer has named the key.
                Event::Set(_) => {}
                Event::Ended(key, _) | Event::Expired(key, _) => self.touched.add(key),
                Event::Cleared(..) | Event::TopicRemoved(_) => self.touched = Touched::All,
            }
            Logged { time, complete_until, end, before, topic: topic.clone(), event }
        });
    }
}

/// The next message that eviction removes.
#[derive(Clone, Copy)]
enum Victim {
    ShortLived,
    /// A previous value that a preview has replaced.
    Previous(KeyHash),
    /// The oldest message, together with the previous value that it has replaced.
    Oldest,
}

impl Topic {
    /// Takes in a message that becomes visible. Returns when it was published, if it belongs in a
    /// [tail](super::tail).
    pub(crate) fn push(
        &mut self,
        shown: Shown,
        times: Times,
        fx: &mut Effects<'_>,
    ) -> Option<LogTime> {
        self.replay(shown, false, times, fx)
    }

    /// The same at a start, which knows from a note whether retention had passed the message.
    pub(crate) fn replay(
        &mut self,
        shown: Shown,
        was_passed: bool,
        times: Times,
        fx: &mut Effects<'_>,
    ) -> Option<LogTime> {
        let Shown { position, id, bytes, .. } = shown;
        if matches!(shown.meaning, Some(Meaning::Clear { .. })) {
            self.take_removal(shown, times, false, fx);
            return None;
        }
        self.last = self.last.max(position);
        let contents = self.contents.get_or_insert_default();
        let publisher_last = self.origins.add(position, id);
        let claim = Claim { published: shown.published, ahead_ms: shown.ahead_ms };
        let dated = times.date(claim, &mut contents.floor, publisher_last, &contents.timeline);
        contents.newest = contents.newest.max(dated.exact);

        let mut item = Item::new(position, dated.second, bytes);
        let is_covered = match Offer::of(&shown, dated.exact, times.now, false) {
            Some(mut offer) => {
                offer.is_covered = self.removal.covers(id);
                let (is_covered, is_value) = (offer.is_covered, offer.state.is_value());
                item.set(Item::IS_VALUE);
                if is_removal(&offer.state) {
                    item.set(Item::IS_REMOVAL);
                }
                let outcome = self.offer(offer, fx);
                outcome.mark(&mut item);
                // The removal has the same effect as if it came now: of what it covers, it spares only a key's value.
                item.set_silent(is_covered && !(is_value && outcome.decides()));
                outcome == Outcome::Covered || item.has(Item::IS_SILENT)
            }
            None => self.removal.covers(id),
        };
        match (shown.write_at(dated.exact), &shown.meaning) {
            (Some(write), Some(Meaning::Request { removed, .. })) => {
                item.set_silent(self.add_request(write, removed, position, fx));
            }
            (Some(write), _) => fx.attempts.on_change(write, fx.now),
            (None, _) => {}
        }

        // Retention has passed such a message at another node, or before the start.
        let is_bare = shown.meaning.as_ref().is_some_and(Meaning::is_bare);
        let was_passed =
            was_passed || position <= self.removed.all || position == self.removed.last;
        // A short-lived message outlasts later ones, but it must not come back in the place of a notice.
        let is_notice = position == self.removed.all || position == self.removed.last;
        if let Some(lifetime) = shown.lifetime.filter(|_| !is_covered && !is_notice) {
            self.push_short_lived(item, dated.exact + lifetime.ms(), fx);
        } else if is_covered || was_passed || is_bare {
            self.pass(item, fx);
        } else {
            self.contents.get_or_insert_default().timeline.push(dated.run, item);
        }
        self.settle(fx);
        let is_live = !is_covered && !item.has(Item::IS_SILENT | Item::IS_VALUE);
        is_live.then_some(dated.exact)
    }

    /// Takes in the copy of a change or a removal whose original hasn't arrived yet.
    ///
    /// It affects only keys and watchers. It is removed when it no longer decides, or the original comes.
    pub(crate) fn preview(&mut self, shown: Shown, times: Times, fx: &mut Effects<'_>) {
        if matches!(shown.meaning, Some(Meaning::Clear { .. })) {
            return self.take_removal(shown, times, true, fx);
        }
        self.last = self.last.max(shown.position);
        let time = self.date_alone(&shown, times).exact;
        if let Some(write) = shown.write_at(time) {
            fx.attempts.on_preview(write, fx.now);
        }
        let outcome = Offer::of(&shown, time, times.now, true).map(|offer| self.offer(offer, fx));
        if !outcome.is_some_and(Outcome::decides) {
            fx.messages.remove(shown.position);
        }
        self.settle(fx);
    }

    /// Dates a message that doesn't enter the timeline.
    fn date_alone(&mut self, shown: &Shown, times: Times) -> Dated {
        let Contents { timeline, floor, newest, .. } = &mut **self.contents.get_or_insert_default();
        let claim = Claim { published: shown.published, ahead_ms: shown.ahead_ms };
        let dated = times.date(claim, floor, None, timeline);
        *newest = dated.exact.max(*newest);
        dated
    }

    fn offer(&mut self, mut offer: Offer, fx: &mut Effects<'_>) -> Outcome {
        let change = offer.state.change();
        if Some(change.version) <= self.removal.version() {
            self.removal.extend(change.needed);
            return Outcome::Covered;
        }
        fx.touched.add(&offer.key);
        let covered = self.covered_value(&offer.key, fx);
        (offer.meets_covered, fx.has_changed_keys) = (covered.is_some(), true);
        let Contents { timeline, changes, .. } = &mut **self.contents.get_or_insert_default();
        let outcome = changes.get_or_insert_default().offer(offer, timeline, fx);
        fx.replaced_covered = covered.filter(|_| outcome.decides());
        outcome
    }

    /// Retention has passed a message, which is in no run any more.
    fn pass(&mut self, mut item: Item, fx: &mut Effects<'_>) {
        let Contents { timeline, changes, .. } = &mut **self.contents.get_or_insert_default();
        if let Some(changes) = changes.as_mut().filter(|_| item.has(Item::IS_VALUE)) {
            changes.on_passed(item, timeline, fx);
            if let Some(bytes) = changes.take_expired(item.position)
                && !Bug::ExpiredValueKeepsPayload.is_back()
            {
                item.strip(bytes);
                timeline.keep(item);
                fx.messages.strip(item.position, bytes);
                self.record_stripped(item.position, fx);
                return self.record_passed(item.position);
            }
        }
        if item.role() == Role::Ordinary {
            self.discard(item, fx);
        } else {
            timeline.keep(item);
        }
        self.record_passed(item.position);
    }

    /// A message leaves the topic.
    fn discard(&mut self, item: Item, fx: &mut Effects<'_>) {
        if self.spare_listed(item, fx) {
            return;
        }
        self.record_loss(item.position, fx.messages);
        fx.has_lost = true;
        let Contents { changes, .. } = &mut **self.contents.get_or_insert_default();
        if let Some(changes) = changes.as_mut().filter(|_| item.has(Item::IS_VALUE)) {
            changes.on_gone();
        }
        self.remove_request(item.position, fx);
        fx.messages.remove(item.position);
    }

    /// Ends each operation: discards the released messages, and frees the parts that are empty.
    fn settle(&mut self, fx: &mut Effects<'_>) {
        if let Some(position) = fx.replaced_covered.take() {
            self.pass_covered(position, fx);
        }
        for item in mem::take(&mut fx.released) {
            self.discard(item, fx);
        }
        let Some(contents) = &mut self.contents else { return };
        if let Some(changes) = &mut contents.changes {
            changes.sweep(fx.messages);
        }
        // The version of the removal stands in for that of the forgotten keys.
        let covered = self.removal.version().unwrap_or_default();
        let is_blank = |keys: &Keys| keys.is_empty() && keys.forgotten_version() <= covered;
        contents.changes.take_if(|changes| is_blank(changes.keys()));
        contents.requests.take_if(|requests| requests.is_empty());
        contents.short_lived.take_if(|timeline| timeline.is_empty());
        let Contents { timeline, short_lived, loss_ends, changes, requests, .. } = &**contents;
        let has_short_lived = short_lived.is_some() || loss_ends.is_some();
        if timeline.is_empty() && !has_short_lived && changes.is_none() && requests.is_none() {
            self.contents = None;
        }
    }

    /// Removes what has expired, and ends TTLs. `Index::expire` in `topics.rs` calls this for each topic that is due.
    pub(crate) fn expire(&mut self, retention: &Retention, fx: &mut Effects<'_>) {
        self.expire_short_lived(retention, fx);
        while let Some(timeline) = self.timeline()
            && let Some(oldest) = timeline.oldest()
            && let limited = timeline.sums().limited
            && let is_old = expiry(oldest, retention) <= fx.now
            && (is_old || limited.count > retention.count || limited.bytes > retention.bytes)
        {
            let is_late_previous = oldest.role() == Role::Previous && !oldest.has(Item::IS_CHANGE);
            fx.is_note_due |= !is_old || is_late_previous;
            self.remove(Victim::Oldest, fx);
        }
        let covered = self.covered_values_that_end(fx);
        let ended = self.changes_mut().map(|(changes, timeline)| changes.end_ttls(timeline, fx));
        for item in ended.unwrap_or_default() {
            self.pass(item, fx);
        }
        for position in covered {
            self.pass_covered(position, fx);
        }
        if let Some((changes, timeline)) = self.changes_mut() {
            changes.forget_old(timeline, fx);
        }
        self.review_requests(fx);
        for position in self.removal.forget_old(fx.now) {
            fx.has_lost = true;
            fx.messages.remove(position);
        }
        self.settle(fx);
    }

    /// See [`Changes::keys_mut`].
    pub(super) fn keys_mut(&mut self) -> Option<&mut Keys> {
        self.changes_mut().map(|(changes, _)| changes.keys_mut())
    }

    fn changes_mut(&mut self) -> Option<(&mut Changes, &mut Timeline)> {
        let Contents { timeline, changes, .. } = self.contents.as_deref_mut()?;
        Some((changes.as_deref_mut()?, timeline))
    }

    /// When [`expire`](Self::expire) next has something to do. Any change makes the topic due at once.
    ///
    /// It is rounded down to a second. Too early only costs a look, and too late delays the removal.
    pub(crate) fn next_due(&self, retention: &Retention) -> Option<Due> {
        let times = [
            self.timeline().and_then(Timeline::oldest).map(|it| Due::At(expiry(it, retention))),
            self.short_lived_due().map(Due::At),
            self.loss_ends().map(Due::At),
            self.next_review().map(Due::At),
            self.keys().and_then(Keys::next_due),
            self.removal.next_due().map(Due::At),
        ];
        times.into_iter().flatten().min()
    }

    /// The previous value that only stays because retention hasn't passed this message.
    ///
    /// It takes the time of that message, so rules about age need only look at [`Timeline::oldest`].
    fn replaced_by(&self, replacer: Item) -> Option<Item> {
        let history = self.changes().filter(|_| replacer.has(Item::IS_VALUE))?.history();
        let (value, timeline) = (history.replaced_by(replacer.position)?.value, self.timeline()?);
        let mut item =
            *timeline.get(value.position).filter(|it| timeline.is_passed(it.position))?;
        item.time = replacer.time;
        Some(item)
    }

    /// The messages that stay for as long as retention hasn't passed this one: the message itself, unless it has a role that
    /// keeps it, and the previous value that it has replaced.
    pub(crate) fn freed_with(&self, item: Item) -> impl Iterator<Item = Item> {
        let history = self.changes().filter(|_| item.has(Item::IS_VALUE)).map(Changes::history);
        let previous = history.and_then(|it| it.replaced_by(item.position));
        let previous = previous.and_then(|it| self.timeline()?.get(it.value.position).copied());
        previous.into_iter().chain(item.frees_bytes().then_some(item))
    }

    fn remove(&mut self, victim: Victim, fx: &mut Effects<'_>) {
        let Contents { timeline, changes, .. } = &mut **self.contents.get_or_insert_default();
        match (victim, changes) {
            (Victim::ShortLived, _) => self.remove_short_lived(fx),
            (Victim::Previous(key), Some(changes)) => changes.release_previous(key, timeline, fx),
            (Victim::Previous(_), None) => unreachable!("a previous value belongs to a key"),
            (Victim::Oldest, _) => {
                let item = timeline.take_oldest().expect("the caller has seen it");
                self.pass(item, fx);
            }
        }
        for item in mem::take(&mut fx.released) {
            self.discard(item, fx);
        }
    }

    /// The oldest message of a kind that isn't pinned. `None` also if retention must first pass one with a role.
    fn first_victim(&self, life: Life) -> Option<(Victim, Item)> {
        if life == Life::Short {
            return Some((Victim::ShortLived, self.short_lived()?.oldest()?));
        }
        if let Some(oldest) = self.timeline()?.oldest() {
            let freed = self.replaced_by(oldest).or(oldest.frees_bytes().then_some(oldest));
            return freed.map(|item| (Victim::Oldest, item));
        }
        // Previews have replaced these.
        let value = self.changes()?.history().all_previous().next()?.value;
        Some((Victim::Previous(value.key), *self.timeline()?.get(value.position)?))
    }

    /// Finds the oldest message that isn't pinned. It passes those with a role in front of it, which stay.
    fn next_victim(&mut self, life: Life, fx: &mut Effects<'_>) -> Option<(Victim, Item)> {
        loop {
            if let Some(victim) = self.first_victim(life) {
                return Some(victim);
            }
            self.timeline_of(life)?.oldest()?;
            self.remove(Victim::Oldest, fx);
        }
    }

    /// The result of [`oldest_evictable`](Self::oldest_evictable), if that has nothing to pass.
    pub(crate) fn known_victim(&self, life: Life) -> Option<Item> {
        self.first_victim(life).map(|(_, item)| item)
    }

    /// The message that [`evict_oldest`](Self::evict_oldest) removes.
    pub(crate) fn oldest_evictable(&mut self, life: Life, fx: &mut Effects<'_>) -> Option<Item> {
        self.next_victim(life, fx).map(|(_, item)| item)
    }

    /// Removes the oldest message of a kind that isn't pinned.
    pub(crate) fn evict_oldest(&mut self, life: Life, fx: &mut Effects<'_>) {
        let Some((victim, _)) = self.next_victim(life, fx) else { return };
        fx.is_note_due |= life != Life::Short;
        self.remove(victim, fx);
        self.settle(fx);
    }

    /// The data that no limit removes.
    pub(crate) fn pinned(&self) -> Pinned {
        self.changes().map(Changes::pinned).into_iter().chain([self.removal.size()]).sum()
    }

    /// The bytes of its other messages.
    pub(crate) fn evictable_bytes(&self) -> u64 {
        self.timelines().map(|timeline| timeline.sums().evictable_bytes).sum()
    }

    /// The part of these that messages of one kind have.
    pub(crate) fn evictable_bytes_of(&self, life: Life) -> u64 {
        self.timeline_of(life).map_or(0, |timeline| timeline.sums().evictable_bytes)
    }
}

/// When a message is older than the retention allows. Its time is rounded down, so it gets a second more.
fn expiry(item: Item, retention: &Retention) -> LogTime {
    item.time.start() + 1000 + i64::try_from(retention.age.as_millis()).unwrap_or(i64::MAX)
}
