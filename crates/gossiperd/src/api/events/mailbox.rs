//! Carries chunks from a group's task to the response of one subscriber.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::mem;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use axum::body::Bytes;
use tokio::sync::Notify;

use crate::connections::Leased;
use crate::memory::{Holder, Lease, lock};

/// A subscriber has no room if it got this many bytes, and hasn't asked for more since.
const UNREQUESTED_MAX: usize = 16 << 10;
/// A chunk counts at least this much, which limits the bookkeeping for small ones.
const CHUNK_BYTES_MIN: usize = UNREQUESTED_MAX / 8;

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
    /// One of the two ends is gone.
    is_closed: bool,
}

impl Mailbox {
    fn has_room(&self) -> bool {
        self.unrequested < UNREQUESTED_MAX
    }
}

/// `holder` is the subscriber's connection.
pub(super) fn mailbox(holder: Arc<Holder>) -> (Sender, Receiver) {
    let mailbox = Arc::<Mutex<Mailbox>>::default();
    (Sender { mailbox: mailbox.clone(), holder }, Receiver(mailbox))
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
    pub(super) fn send(&self, chunk: &Bytes, lease: &Arc<Lease>) {
        let chunk = Leased::bytes(chunk.clone(), lease.share_with(&self.holder));
        let mut mailbox = lock(&self.mailbox);
        if mailbox.is_closed {
            return;
        }
        mailbox.unrequested += chunk.len().max(CHUNK_BYTES_MIN);
        mailbox.chunks.push_back(chunk);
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
pub(super) struct Receiver(Arc<Mutex<Mailbox>>);

impl Receiver {
    /// Waits for the next chunk. This method is cancel safe.
    pub(super) fn next(&self) -> impl Future<Output = Option<Bytes>> {
        poll_fn(|context| {
            let mut mailbox = lock(&self.0);
            if !mailbox.chunks.is_empty() || mailbox.is_closed {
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
        let mailbox = mem::replace(&mut *lock(&self.0), closed);
        if let Some(bell) = mailbox.bell {
            bell.departures.fetch_add(1, Ordering::AcqRel);
            bell.rung.notify_one();
        }
    }
}
