//! Turns a follower's updates into chunks of events.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Bytes;
use futures_util::StreamExt as _;
use gossiper_member::log::MergeKey;
use gossiper_net::{Follower, Update};
use gossiperd_api::event::{Event, RemovedTopic, Resumed, Truncated};

use crate::api::json::{message_json, removal_json};
use crate::api::sse::{self, Audience};
use crate::api::status::{NoticeKey, Reporter};
use crate::api::wakeup::Wakeup;
use crate::connections::SMALL;
use crate::memory::Account;
use crate::outage::Outage;

/// A bookmark of up to this length, which names about four publishers, comes with every message. So does
/// a longer one while the stream leaves out messages that the client has read at another node.
const ID_MAX: usize = 120;
/// A burst ends after this many events or bytes. Both are guesses.
const BURST_EVENTS: usize = 256;
const BURST_BYTES: usize = 64 << 10;
/// A chunk has all events that the follower has read at once, which are hardly ever this large.
const CHUNK_BYTES: usize = 2 << 20;
/// The most that building a chunk takes. Its last message can be six times as long in JSON.
pub(super) const CHUNK_MEMORY: usize = 10 << 20;

/// Everything in a request that decides which events its stream has, how they look, and who pays for them.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Form {
    pub(super) account: Account,
    pub(super) patterns: Vec<String>,
    pub(super) prefix: Option<String>,
    pub(super) is_latest: bool,
    pub(super) skips_renewals: bool,
    /// The client may be written for version 0.2, and take a new kind of event for a message.
    pub(super) is_plain: bool,
    pub(super) audience: Audience,
}

/// Sources with equal keys have the same events ahead of them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    follower: MergeKey,
    /// The last status that was written, if the stream has them.
    status: Option<NoticeKey>,
    form: Arc<Form>,
}

/// The events of a stream. Its user calls [`wait`](Self::wait) and [`read`](Self::read) in turn.
///
/// The follower is only polled while memory is reserved, and a chunk takes along all that it has read.
/// So a stream that waits, for messages or for its client, holds nothing but chunks.
pub(super) struct Source {
    follower: Follower,
    form: Arc<Form>,
    reporter: Option<Reporter>,
    outage: Arc<Outage>,
    /// Why the stream has left out an event. It ends when it has nothing else to send.
    doubt: Option<String>,
    wakeup: Arc<Wakeup>,
    /// Where the stream begins, until the first chunk has said so.
    start: Option<String>,
    state: State,
}

#[derive(Clone, PartialEq, Eq)]
enum State {
    /// The follower may have updates.
    Reading,
    /// The follower has nothing until the next wake-up.
    Idle,
    /// The last chunk says why the client should try another node.
    Leaving(String),
    Ended,
}

impl Source {
    pub(super) fn new(
        follower: Follower,
        form: Form,
        reporter: Option<Reporter>,
        outage: Arc<Outage>,
        start: Option<String>,
    ) -> Self {
        let (form, wakeup, state) = (Arc::new(form), Arc::default(), State::Reading);
        Self { follower, form, reporter, outage, doubt: None, wakeup, start, state }
    }

    /// A copy that goes on by itself. The source must have had a [key](Self::key) or an update.
    pub(super) fn fork(&self) -> Self {
        Self {
            follower: self.follower.fork(),
            form: self.form.clone(),
            reporter: self.reporter.clone(),
            outage: self.outage.clone(),
            doubt: self.doubt.clone(),
            wakeup: Arc::default(),
            start: self.start.clone(),
            state: if self.state == State::Idle { State::Reading } else { self.state.clone() },
        }
    }

    /// `None` while it has events for its own client only, such as the end of the history.
    pub(super) fn key(&self) -> Option<Key> {
        if self.start.is_some() || self.doubt.is_some() {
            return None;
        }
        let status = match &self.reporter {
            Some(reporter) => Some(reporter.written()?),
            None => None,
        };
        Some(Key { follower: self.follower.merge_key()?, status, form: self.form.clone() })
    }

    pub(super) fn account(&self) -> Account {
        self.form.account
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state == State::Ended
    }

    /// Waits until there may be more to send. This method is cancel safe.
    pub(super) async fn wait(&mut self) {
        if self.state != State::Idle {
            return;
        }
        let doubt = self.doubt.clone();
        let has_report =
            doubt.is_none() && self.reporter.as_ref().and_then(Reporter::due).is_some();
        self.state = tokio::select! {
            biased;
            () = async {}, if has_report => State::Reading,
            () = self.wakeup.wait() => State::Reading,
            Some(reason) = async { doubt } => State::Leaving(reason),
            reason = self.outage.wait() => State::Leaving(reason),
            () = Reporter::changed(self.reporter.as_mut()) => State::Reading,
        };
    }

    /// The memory that the follower holds between two chunks.
    pub(super) fn queue_bytes(&self) -> usize {
        self.follower.queue_bytes()
    }

    /// Ends the stream. Returns its last chunk, together with the reason.
    pub(super) fn end_after(&mut self, chunk: &[u8], reason: &str) -> Bytes {
        self.state = State::Ended;
        [chunk, &sse::farewell(reason)].concat().into()
    }

    /// Returns the events for about this many bytes of the log, which may be none. It only waits for the disk. The caller must
    /// have reserved [`CHUNK_MEMORY`].
    pub(super) async fn read(&mut self, bytes: usize) -> Bytes {
        if let State::Leaving(reason) = &self.state {
            let farewell = sse::farewell(reason);
            self.state = State::Ended;
            return farewell;
        }
        self.state = State::Reading;
        self.follower.limit_reads(bytes);
        let report = self.reporter.as_ref().and_then(Reporter::due);
        let mut update = self.ready();
        while update.is_none() && !self.has_ended() && self.follower.has_read_ahead() {
            self.wakeup.wait().await;
            update = self.ready();
        }
        let mut chunk = String::new();
        let is_drained = update.is_none() && !self.has_ended() && self.doubt.is_none();
        if let (Some(reporter), Some(report)) = (&mut self.reporter, report) {
            reporter.write(&mut chunk, report, is_drained);
        }
        // A client that loses its connection before the first message also needs a position. But
        // it must not get a new one without learning that messages come again.
        if let Some(start) = self.start.take()
            && update != Some(Update::Restarted)
        {
            self.position(&mut chunk, &start);
        }
        while let Some(first) = update {
            self.burst(&mut chunk, first);
            update = if chunk.len() < CHUNK_BYTES { self.read_ahead() } else { None };
        }
        if chunk.is_empty() && !self.has_ended() {
            self.state = State::Idle;
        }
        // A string that shrinks keeps its block of memory, which is up to twice as large as the lease would say.
        if (SMALL..CHUNK_BYTES).contains(&chunk.len()) {
            return Bytes::copy_from_slice(chunk.as_bytes());
        }
        chunk.shrink_to_fit();
        chunk.into()
    }

    /// Whether the update says that keys are gone, while the node may have missed their renewals.
    fn doubts(&mut self, update: &Update) -> bool {
        if !self.form.is_latest || !matches!(update, Update::Live | Update::Removed { .. }) {
            return false;
        }
        self.doubt = self.doubt.take().or_else(|| self.outage.failure());
        self.doubt.is_some()
    }

    /// An error ends the stream, and the client connects again.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Update>> {
        while !self.has_ended() {
            match ready!(self.follower.poll_next_unpin(context)) {
                Some(Ok(Update::Live)) if self.form.is_plain => {}
                Some(Ok(update)) if self.doubts(&update) => {}
                Some(Ok(update)) => return Poll::Ready(Some(update)),
                Some(Err(error)) => {
                    tracing::error!("can't read a message: {error}");
                    self.state = State::Ended;
                }
                None => self.state = State::Ended,
            }
        }
        Poll::Ready(None)
    }

    /// Without an update, either the stream has ended, or a wake-up will follow.
    fn ready(&mut self) -> Option<Update> {
        match self.poll(&mut Context::from_waker(&self.wakeup.clone().into())) {
            Poll::Ready(update) => update,
            Poll::Pending => None,
        }
    }

    /// The next update, if the follower doesn't have to read the log for it.
    fn read_ahead(&mut self) -> Option<Update> {
        if self.follower.has_read_ahead() { self.ready() } else { None }
    }

    /// Writes a block that only has an id.
    fn position(&self, chunk: &mut String, id: &str) {
        let kind = (self.form.audience == Audience::Library).then_some("position");
        // Some libraries ignore an id without data. Clients of a plain stream take any data for a message.
        if kind.is_some() && !self.form.is_plain {
            sse::write(chunk, Some(id), Event::Position {});
        } else {
            sse::write_id(chunk, id, kind);
        }
    }

    /// Writes an update and those that are ready after it. The last id is always a bookmark.
    fn burst(&mut self, chunk: &mut String, mut update: Update) {
        let (end, mut is_long) = (chunk.len() + BURST_BYTES, false);
        let (mut id, mut last) = (String::new(), None);
        for count in 1..=BURST_EVENTS {
            if !is_long {
                let bookmark = self.follower.bookmark();
                // The first values of a watcher mostly have the same bookmark.
                if last.as_ref() != Some(&bookmark) {
                    (id, last) = (bookmark.to_string(), Some(bookmark));
                }
                // Only a bookmark says up to when a watcher knows the removed keys.
                is_long = id.len() > ID_MAX && !self.form.is_latest && !self.follower.is_ahead();
            }
            if is_long {
                id = self.follower.position().to_string();
            }
            if update == Update::Live && self.outage.lasting_failure().is_some() {
                // Clients take an event with an id for a recovery, and would stop backing off.
                self.position(chunk, &id);
                sse::write(chunk, None, Event::Live {});
            } else if let (Update::TopicRemoved(topic, version), Some(reporter)) =
                (&update, &self.reporter)
            {
                let removed = RemovedTopic { topic: (**topic).into(), version: *version };
                reporter.write_last(chunk, Some(removed));
            } else if let Some(mut event) = self.event(update) {
                if let Some((_, together)) = event.change_mut() {
                    *together = self.follower.is_together();
                }
                sse::write(chunk, Some(&id), event);
            }
            if count == BURST_EVENTS || chunk.len() >= end {
                break;
            }
            let Some(next) = self.read_ahead() else { break };
            update = next;
        }
        if is_long {
            let bookmark = self.follower.bookmark().to_string();
            self.position(chunk, &bookmark);
        }
    }

    fn event(&self, update: Update) -> Option<Event> {
        Some(match update {
            Update::Message(message) => {
                let mut data = message_json(&message);
                if !self.form.is_plain {
                    data.topic = Some((*message.topic).into());
                }
                Event::Message(Box::new(data))
            }
            Update::Removed { topic, key } => {
                Event::Removed(removal_json(&topic, &key, self.follower.ending()))
            }
            // Every client knows this kind of event.
            Update::Damaged { topic, key } => {
                let (topic, key) = (Some((*topic).into()), Some((*key).into()));
                Event::Truncated(Truncated { topic, key, together: false })
            }
            Update::Truncated => Event::Truncated(Truncated::default()),
            Update::Restarted => Event::Restarted {},
            Update::Resumed(digest) => Event::Resumed(Resumed { digest: format!("{digest:016x}") }),
            Update::Live => Event::Live {},
            _ => return None,
        })
    }
}
