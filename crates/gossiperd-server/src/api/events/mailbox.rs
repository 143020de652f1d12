//! Carries chunks from a group's task to the response of one subscriber.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::mem;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use axum::body::Bytes;
use tokio::sync::{Notify, oneshot};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use crate::connections::{Leased, SMALL, Shortcut, Written};
use crate::guard::Caller;
use crate::memory::{Holder, Lease, lock};

/// A subscriber has no room if it got this many bytes, and hasn't asked for more since.
const UNREQUESTED_MAX: usize = 16 << 10;
/// A chunk counts at least this much, which limits the bookkeeping for small ones.
const CHUNK_BYTES_MIN: usize = UNREQUESTED_MAX / 8;

/// A chunk for all members of a group.
pub(super) struct Chunk {
    events: Bytes,
    /// The same for a shortcut, if it is small. The events are then a part of this.
    frame: Option<Bytes>,
    lease: Arc<Lease>,
    /// Each subscriber keeps this for as long as it keeps the lease.
    unsent: Arc<oneshot::Sender<()>>,
    time: Instant,
}

impl Chunk {
    /// The receiver ends when the chunk is dropped, and no subscriber holds its bytes any more.
    pub(super) fn new(mut events: Bytes, mut lease: Lease) -> (Self, oneshot::Receiver<()>) {
        let frame = (events.len() <= SMALL).then(|| Shortcut::frame(&events));
        if let Some(frame) = &frame {
            let end = frame.len() - "\r\n".len();
            events = frame.slice(end - events.len()..end);
        }
        lease.settle(frame.as_ref().unwrap_or(&events).len());
        let (unsent, sent) = oneshot::channel();
        let (lease, unsent) = (Arc::new(lease), Arc::new(unsent));
        (Self { events, frame, lease, unsent, time: Instant::now() }, sent)
    }
}

/// A way to the socket that bypasses the response, and with it the guard.
pub(super) struct Direct {
    pub(super) shortcut: Arc<Shortcut>,
    /// If the API has tokens.
    pub(super) caller: Option<Caller>,
}

/// How subscribers call the task of their group.
#[derive(Default)]
pub(super) struct Bell {
    pub(super) rung: Notify,
    /// At least the number of members whose receiver is gone.
    pub(super) departures: AtomicUsize,
}

#[derive(Default)]
struct Mailbox {
    chunks: VecDeque<Bytes>,
    /// The bytes that were sent since the receiver last found the mailbox empty.
    unrequested: usize,
    waiter: Option<Waker>,
    bell: Option<Arc<Bell>>,
    /// From the receiver's first poll on, which follows the response's head.
    direct: Option<Direct>,
    /// The time of the last chunk that has taken the shortcut.
    bypassed_at: Option<Instant>,
    /// One of the two ends is gone.
    is_closed: bool,
}

impl Mailbox {
    fn has_room(&self) -> bool {
        self.unrequested < UNREQUESTED_MAX
    }

    /// Takes the shortcut, unless the chunk would overtake others or the token has changed.
    fn write_directly(&mut self, chunk: &Chunk, keep: impl FnOnce(&Bytes) -> Bytes) -> Written {
        let (Some(direct), Some(frame)) = (&mut self.direct, &chunk.frame) else {
            return Written::Nothing;
        };
        if !self.chunks.is_empty() || direct.caller.as_mut().is_some_and(|it| !it.is_current()) {
            return Written::Nothing;
        }
        direct.shortcut.write(frame, || keep(frame))
    }

    fn close_shortcut(&self) {
        if let Some(direct) = &self.direct {
            direct.shortcut.close();
        }
    }
}

/// `holder` is the subscriber's connection.
pub(super) fn mailbox(holder: Arc<Holder>, direct: Option<Direct>) -> (Sender, Receiver) {
    let mailbox = Arc::<Mutex<Mailbox>>::default();
    (Sender { mailbox: mailbox.clone(), holder }, Receiver { mailbox, direct })
}

/// A group's end. The stream ends when this is dropped.
pub(super) struct Sender {
    mailbox: Arc<Mutex<Mailbox>>,
    holder: Arc<Holder>,
}

impl Sender {
    /// Lets the receiver ring this bell when it has room again or leaves. Returns whether it is still there.
    pub(super) fn connect(&self, bell: &Arc<Bell>) -> bool {
        let mut mailbox = lock(&self.mailbox);
        mailbox.bell = Some(bell.clone());
        !mailbox.is_closed
    }

    pub(super) fn has_left(&self) -> bool {
        lock(&self.mailbox).is_closed
    }

    pub(super) fn has_room(&self) -> bool {
        lock(&self.mailbox).has_room()
    }

    /// The subscriber keeps the chunk's lease until the kernel has taken the bytes, and can be evicted for it.
    pub(super) fn send(&self, chunk: &Chunk) {
        let keep = |bytes: &Bytes| {
            Leased::bytes(
                bytes.clone(),
                (chunk.lease.share_with(&self.holder), chunk.unsent.clone()),
            )
        };
        let mut mailbox = lock(&self.mailbox);
        if mailbox.is_closed {
            return;
        }
        match mailbox.write_directly(chunk, keep) {
            Written::All => {
                mailbox.bypassed_at = Some(chunk.time);
                return;
            }
            Written::Part => mailbox.bypassed_at = Some(chunk.time),
            Written::Nothing => {
                mailbox.unrequested += chunk.events.len().max(CHUNK_BYTES_MIN);
                mailbox.chunks.push_back(keep(&chunk.events));
            }
        }
        let waiter = mailbox.waiter.take();
        drop(mailbox);
        if let Some(waiter) = waiter {
            waiter.wake();
        }
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        let mut mailbox = lock(&self.mailbox);
        mailbox.is_closed = true;
        if let Some(waiter) = mailbox.waiter.take() {
            waiter.wake();
        }
    }
}

/// A response's end.
pub(super) struct Receiver {
    mailbox: Arc<Mutex<Mailbox>>,
    /// Until the first poll.
    direct: Option<Direct>,
}

impl Receiver {
    /// Waits for the next chunk. It fails if the client has got none for a while, directly or not.
    pub(super) async fn next_within(
        &mut self,
        silence: Duration,
    ) -> Result<Option<Bytes>, Elapsed> {
        let mut since = Instant::now();
        loop {
            let next = timeout_at(on_grid(since + silence), self.next()).await;
            match lock(&self.mailbox).bypassed_at {
                Some(later) if next.is_err() && later > since => since = later,
                _ => return next,
            }
        }
    }

    fn next(&mut self) -> impl Future<Output = Option<Bytes>> {
        poll_fn(|context| {
            let mut mailbox = lock(&self.mailbox);
            if let Some(direct) = self.direct.take() {
                mailbox.direct = Some(direct);
                mailbox.close_shortcut();
            }
            if !mailbox.chunks.is_empty() || mailbox.is_closed {
                mailbox.close_shortcut();
                return Poll::Ready(mailbox.chunks.pop_front());
            }
            if let Some(bell) = mailbox.bell.as_ref().filter(|_| !mailbox.has_room()) {
                bell.rung.notify_one();
            }
            mailbox.unrequested = 0;
            mailbox.waiter = Some(context.waker().clone());
            Poll::Pending
        })
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        let closed = Mailbox { is_closed: true, ..Mailbox::default() };
        let mailbox = mem::replace(&mut *lock(&self.mailbox), closed);
        if let Some(bell) = mailbox.bell {
            bell.departures.fetch_add(1, Ordering::AcqRel);
            bell.rung.notify_one();
        }
    }
}

/// Rounds a time down to a quarter of a second. Streams then send their heartbeats together, and wake the node and a
/// client with many streams less often.
fn on_grid(time: Instant) -> Instant {
    const STEP_NANOS: u128 = 250_000_000;
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    time - Duration::from_nanos(((time - *ORIGIN).as_nanos() % STEP_NANOS) as u64)
}
