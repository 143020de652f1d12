//! The log's side of all tails: which messages they get, and when they must learn that messages have expired.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use gossiper_core::{RumorId, StreamDigest};

use super::horizon::Horizon;
use super::noticed::Noticed;
use super::overtaking::Overtaking;
use super::{Queue, Shared, Tail, Visible};
use crate::format::attribution::Extent;
use crate::format::record::{Lifetime, Record};
use crate::log::index::losses::Concerned;
use crate::log::index::{Index, Log};
use crate::log::{Entry, Sources};
use crate::model::selection::INTERNAL;
use crate::model::time::LogTime;

/// How often the log warns of messages that have come too late.
const WARNS_EVERY_MS: i64 = 60_000;

/// Feeds the tails, and counts the short-lived messages that no subscriber can get.
#[derive(Debug, Default)]
pub(crate) struct Tails {
    tails: Vec<Weak<Shared>>,
    overtaking: Overtaking,
    horizon: Horizon,
    noticed: Noticed,
    /// The shortest one that a message or a tail has had. All members should use the same.
    lifetime: Option<Lifetime>,
    /// See [`Log::too_old`].
    too_old: u64,
    warned: Option<LogTime>,
}

impl Tails {
    fn all(&self) -> impl Iterator<Item = Arc<Shared>> {
        self.tails.iter().filter_map(Weak::upgrade)
    }

    fn has_any(&mut self) -> bool {
        self.tails.retain(|tail| tail.strong_count() > 0);
        !self.tails.is_empty()
    }

    /// Notices of losses and entries have become visible to subscribers. `messages` are the entries that a tail yields.
    pub(in crate::log::index) fn push(
        &mut self,
        concerned: Option<&Concerned>,
        entries: &[Entry],
        mut messages: Vec<Visible<'_>>,
        sources: &mut Sources,
    ) {
        self.watch_pauses(sources);
        if concerned.is_some_and(|it| it.is_everyone) {
            self.lose_all(sources.log_time());
        }
        messages.retain(|message| self.overtaking.on_visible(message));
        // A change of a key also shows how far its publisher has come.
        for run in entries.chunk_by(|it, next| it.id.origin == next.id.origin) {
            if let Some(Entry { id, record, .. }) = run.iter().rfind(|it| it.position.is_some()) {
                let published = sources.date(*id, record.published());
                self.overtaking.on_visible(&Visible { id: *id, record, published });
            }
        }
        self.feed(concerned, messages, sources);
    }

    fn feed(
        &mut self,
        concerned: Option<&Concerned>,
        mut messages: Vec<Visible<'_>>,
        sources: &Sources,
    ) {
        let now = sources.log_time();
        for message @ &Visible { id, record, published } in &messages {
            let Some(lifetime) = record.lifetime() else { continue };
            self.on_lifetime(lifetime);
            let age_ms = now - message.received();
            if age_ms >= lifetime.ms() && !self.horizon.predates_start(sources, id, published) {
                self.on_too_old(age_ms, now);
            }
        }
        if self.has_any() {
            concerned.iter().flat_map(|it| &it.losses).for_each(|loss| self.noticed.add(loss));
            messages.retain(|it| {
                !it.record.topic().starts_with(INTERNAL)
                    && !self.horizon.hides(sources, it.id, it.published)
                    && !self.noticed.covers(it.id, it.record.topic())
            });
            self.all().for_each(|tail| tail.push(concerned, &messages, now));
        }
    }

    fn on_lifetime(&mut self, lifetime: Lifetime) {
        self.lifetime = Some(self.lifetime.map_or(lifetime, |it| it.min(lifetime)));
    }

    fn watch_pauses(&mut self, sources: &Sources) {
        let Some(paused_ms) = self.horizon.watch(sources) else { return };
        for tail in self.all() {
            let mut queue = tail.queue();
            queue.since = queue.since - paused_ms;
        }
    }

    fn on_too_old(&mut self, age_ms: i64, now: LogTime) {
        self.too_old += 1;
        if self.warned.is_none_or(|at| now - at >= WARNS_EVERY_MS) {
            self.warned = Some(now);
            tracing::warn!(
                "a short-lived message has taken {} s, and is too old for subscribers ({} so far): \
                 unless this node was offline or partitioned, check the load and the clocks",
                age_ms / 1000,
                self.too_old
            );
        }
    }

    /// No member remembers the topic of a short-lived message after its life. So missing messages may have been any
    /// subscriber's, unless their publisher's previous message is too young for a life to have ended since.
    fn pass_over(&mut self, missed: &StreamDigest, sources: &Sources) {
        let (Some(lifetime), Some(extent)) = (self.lifetime, Extent::of(missed)) else { return };
        let now = sources.log_time();
        let latest = now - lifetime.ms();
        let may_have_expired = self.overtaking.earliest_time(extent.first) <= latest
            || self.horizon.has_paused_since(latest);
        if !may_have_expired || self.horizon.predates_start(sources, extent.last, latest) {
            return;
        }
        let counts =
            missed.ranges().map(|(first, last)| last.saturating_sub(first).saturating_add(1));
        self.too_old = counts.fold(self.too_old, u64::saturating_add);
        if !self.overtaking.is_overtaken(extent.last) {
            self.on_expired(latest, now);
        }
    }

    /// Messages of unknown topics may have expired, the last of which was published at this time.
    fn on_expired(&mut self, published: LogTime, now: LogTime) {
        if self.all().any(|tail| tail.queue().owes(published)) {
            self.lose_all(now);
        }
    }

    /// Subscribers reconnect after this notice, and refresh their state. Earlier messages would be stale for them, and
    /// a further gap among those messages would disconnect them again.
    fn lose_all(&mut self, now: LogTime) {
        self.horizon.on_notice(now);
        self.all().for_each(|tail| tail.lose_all(now));
    }

    /// Nothing new will come.
    pub(in crate::log::index) fn close(&self) {
        for tail in self.all() {
            tail.queue().is_closed = true;
            tail.news.notify_waiters();
        }
    }
}

impl Log {
    /// Begins a tail with the next message that becomes visible.
    #[must_use]
    pub fn tail(&self, max_age: Duration, now: Instant) -> Tail {
        let (clock, max_age) = (self.sources().clock, Lifetime::new(max_age));
        let mut index = self.lock();
        let queue = Queue { since: clock.at(now), is_closed: index.is_closed, ..Queue::default() };
        let shared =
            Arc::new(Shared { max_age, clock, queue: Mutex::new(queue), news: Arc::default() });
        index.tails.on_lifetime(max_age);
        index.tails.tails.retain(|tail| tail.strong_count() > 0);
        index.tails.tails.push(Arc::downgrade(&shared));
        Tail(shared)
    }

    /// How many short-lived messages from after the start have arrived after the end of their
    /// lifetime, and how many messages the node has skipped that may have been such messages.
    #[must_use]
    pub fn too_old(&self) -> u64 {
        self.lock().tails.too_old
    }

    /// The node stops waiting for messages that its peers no longer have.
    pub(crate) fn pass_over(&self, missed: &[StreamDigest]) {
        let (sources, mut index) = (self.sources(), self.lock());
        index.tails.watch_pauses(&sources);
        missed.iter().for_each(|rumors| index.tails.pass_over(rumors, &sources));
    }

    /// A message has arrived, and must wait for earlier ones of its publisher.
    pub(crate) fn on_hidden(&self, id: RumorId, record: &Record) {
        if record.lifetime().is_none() {
            return;
        }
        let (mut sources, mut index) = (self.sources(), self.lock());
        if index.tails.has_any() {
            let published = sources.date(id, record.published());
            index.tails.overtaking.wait(id, record.clone(), published);
        } else {
            index.tails.overtaking.skip(id);
        }
    }

    /// Gives the tails the hidden messages that may [overtake](super::overtaking) now. The writer calls this after a
    /// write, so this node's own messages are synced.
    pub(crate) fn overtake(&self) {
        let (sources, mut index) = (self.sources(), self.lock());
        let Index { tails, outline, .. } = &mut *index;
        let (due, expired) = tails.overtaking.take_due(&sources, &tails.horizon, outline);
        if let Some(published) = expired {
            tails.on_expired(published, sources.log_time());
        }
        if !due.is_empty() {
            let messages = due.iter().map(|it| Visible {
                id: it.id,
                record: &it.record,
                published: it.published,
            });
            tails.feed(None, messages.collect(), &sources);
        }
    }

    /// For each publisher whose short-lived messages wait to overtake, the message that holds them up.
    pub(crate) fn awaited_predecessors(&self) -> Vec<RumorId> {
        self.lock().tails.overtaking.awaited()
    }
}
