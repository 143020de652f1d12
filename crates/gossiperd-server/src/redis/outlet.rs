//! A connection's socket, and the replies and messages that wait for it.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::mem;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::unconstrained;
use tokio_rustls::server::TlsStream;

use super::budget::Client;
use super::commands::Name;
use super::held::{Held, Ticket};
use super::reply::{Protocol, Reply};
use super::{Cut, arrival};
use crate::guard::Caller;
use crate::memory::{Account, Lease, lock};
use crate::tokens::Right;

/// A client that leaves more than this unread is disconnected. It is Redis's limit for subscribers.
const UNSENT_MAX: usize = 32 << 20;
/// Above this, a client's commands wait. Some clients send a whole pipeline before they read a reply.
const REPLIES_MAX: usize = 8 << 20;
/// A client without a token is disconnected instead, at this size.
const STRANGER_MAX: usize = 4 << 10;
/// The connection's own lease covers a queue of this many frames.
const SHORT_QUEUE: usize = 512;
/// It also covers this many bytes behind a count.
const HELD_FREELY: usize = 4 << 10;
/// One write takes at most this many frames. Linux allows 1,024.
pub(super) const WRITE_FRAMES: usize = 256;
/// The memory of a frame besides its bytes.
pub(super) const FRAME_BYTES: usize = 160;

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {
    fn socket(&self) -> &TcpStream;
}

impl Stream for TcpStream {
    fn socket(&self) -> &TcpStream {
        self
    }
}

impl Stream for TlsStream<TcpStream> {
    fn socket(&self) -> &TcpStream {
        self.get_ref().0
    }
}

/// Bytes for one client or for many.
pub(super) enum Frame {
    Replies(BytesMut),
    /// The beginning of each push of a subscription, which pays for it.
    Head(BytesMut),
    /// Whole pushes, or the rest of one after its head.
    Messages {
        bytes: BytesMut,
        /// After this, one of them is too old to be delivered.
        deadline: Instant,
        _lease: Lease,
    },
}

impl Frame {
    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Self::Replies(bytes) | Self::Head(bytes) | Self::Messages { bytes, .. } => bytes,
        }
    }

    /// The memory that only this frame's outlet accounts for.
    fn own_bytes(&self) -> usize {
        if let Self::Replies(bytes) = self { FRAME_BYTES + bytes.capacity() } else { 0 }
    }

    fn is_overdue(&self, now: Instant) -> bool {
        matches!(self, Self::Messages { deadline, .. } if *deadline < now)
    }
}

/// The connection's task and the fan-out both queue frames here, and both write to the socket. So a
/// delivery wakes no task if the kernel takes its bytes. Otherwise, the socket wakes the connection's task,
/// which [drives](Self::drive) the rest.
///
/// A client gets all that was queued, in that order, up to the end of its connection. Nothing is skipped.
/// Only the replies that are [`Held`] behind a count let later messages pass.
pub(super) struct Outlet {
    pub(super) client: Arc<Client>,
    state: Mutex<State>,
}

struct State {
    /// `None` once the connection has ended. The queue is then empty.
    stream: Option<Box<dyn Stream>>,
    /// That of the connection's task.
    waker: Waker,
    protocol: Protocol,
    caller: Option<Caller>,
    queue: VecDeque<Arc<Frame>>,
    held: Held,
    /// How much of the first frame the socket has taken.
    sent: usize,
    /// The length of all frames in `queue` and `held`, and the sum of their `own_bytes`.
    queued_bytes: usize,
    own_bytes: usize,
    /// These follow `queue` and `held`.
    replies: BytesMut,
    /// Frames of messages since the last attempt to write.
    fresh: usize,
    /// TLS may still hold bytes that it has accepted.
    needs_flush: bool,
    /// Exists while the socket is full, or much is held. Others who need the memory can evict the client through it.
    backlog: Option<Lease>,
}

impl Outlet {
    pub(super) fn new(client: Arc<Client>, stream: Box<dyn Stream>) -> Arc<Self> {
        let state = State {
            stream: Some(stream),
            waker: Waker::noop().clone(),
            protocol: Protocol::Resp2,
            caller: None,
            queue: VecDeque::new(),
            held: Held::default(),
            sent: 0,
            queued_bytes: 0,
            own_bytes: 0,
            replies: BytesMut::new(),
            fresh: 0,
            needs_flush: false,
            backlog: None,
        };
        Arc::new(Self { client, state: Mutex::new(state) })
    }

    pub(super) fn protocol(&self) -> Protocol {
        lock(&self.state).protocol
    }

    pub(super) fn set_caller(&self, caller: Option<Caller>) {
        lock(&self.state).caller = caller;
    }

    pub(super) fn reply(&self, write: impl FnOnce(&mut Reply<'_>)) {
        let state = &mut *lock(&self.state);
        write(&mut Reply::new(&mut state.replies, state.protocol));
    }

    /// Changes the protocol together with a reply, so no push comes between the two.
    pub(super) fn switch(&self, protocol: Protocol, write: impl FnOnce(&mut Reply<'_>)) {
        let state = &mut *lock(&self.state);
        if mem::replace(&mut state.protocol, protocol) != protocol {
            state.held.hold_messages();
        }
        write(&mut Reply::new(&mut state.replies, protocol));
    }

    /// No message of a new subscription may come before the replies so far.
    pub(super) fn hold_subscription(&self, name: Bytes) {
        lock(&self.state).held.hold_subscription(name);
    }

    /// Keeps a place for a reply that comes later.
    pub(super) fn defer(&self) -> Ticket {
        let state = &mut *lock(&self.state);
        state.seal_replies();
        state.held.open()
    }

    /// Fills that place with a reply that is the same in both protocols, or with an error.
    pub(super) fn answer(&self, ticket: Ticket, reply: Result<BytesMut, String>) {
        let reply = Arc::new(Frame::Replies(reply.unwrap_or_else(|text| {
            self.count_error(&text);
            self.client.note_refusal(Name::Known("pubsub"), &text);
            let mut bytes = BytesMut::new();
            Reply::new(&mut bytes, Protocol::Resp2).error(&text);
            bytes
        })));
        let state = &mut *lock(&self.state);
        if state.stream.is_some() {
            state.seal_replies();
            state.count(&reply);
            state.held.answer(ticket, reply, &mut state.queue);
            state.waker.wake_by_ref();
        }
    }

    pub(super) fn error(&self, text: &str) {
        self.count_error(text);
        self.reply(|reply| _ = reply.error(text));
    }

    fn count_error(&self, text: &str) {
        let counters = self.client.shared.counters();
        counters.errors.fetch_add(1, Relaxed);
        if ["NOAUTH ", "NOPERM ", "WRONGPASS "].iter().any(|code| text.starts_with(code)) {
            counters.denied.fetch_add(1, Relaxed);
        }
    }

    /// Queues messages for the subscription with this name, if the client may read their topic. Returns how many frames
    /// then wait for a [`flush`](Self::flush).
    pub(super) fn deliver<const N: usize>(
        &self,
        name: &[u8],
        topic: &str,
        frames: impl FnOnce(Protocol) -> [Arc<Frame>; N],
    ) -> Option<usize> {
        let state = &mut *lock(&self.state);
        state.stream.as_ref()?;
        let caller = state.caller.as_mut()?;
        if !caller.is_current() {
            self.end(state, Some(Cut::Token));
            return None;
        }
        if !caller.may(Right::Read, topic) {
            return None;
        }
        state.seal_replies();
        for frame in frames(state.protocol) {
            state.count(&frame);
            state.held.queue_for_message(name).unwrap_or(&mut state.queue).push_back(frame);
        }
        if state.queued_bytes > UNSENT_MAX {
            self.end(state, Some(Cut::Slow));
            return None;
        }
        state.fresh += N;
        Some(state.fresh)
    }

    /// Writes what the socket takes without waiting.
    pub(super) fn flush(&self) {
        _ = self.write(&mut lock(&self.state));
    }

    /// How many bytes the socket has refused.
    pub(super) fn backlog(&self) -> usize {
        let state = lock(&self.state);
        if state.backlog.is_some() { state.queued_bytes } else { 0 }
    }

    /// Closes the connection at once. It gets no error, which it could take for the reply to a command.
    pub(super) fn cut(&self, cut: Cut) {
        self.end(&mut lock(&self.state), Some(cut));
    }

    pub(super) fn may_read(&self, topic: &str) -> bool {
        lock(&self.state).caller.as_ref().is_some_and(|caller| caller.may(Right::Read, topic))
    }

    /// Writes whenever there is something to write, until the connection has ended. The connection's task
    /// must poll this after each of its steps.
    pub(super) async fn drive(&self) {
        self.write_until(|_, _| false).await;
    }

    /// Waits until the client has read enough of its replies.
    pub(super) async fn room(&self) {
        let is_full = |state: &State| state.own_bytes + state.replies.len() >= REPLIES_MAX;
        if is_full(&lock(&self.state)) {
            self.write_until(|state, _| !is_full(state)).await;
        }
    }

    /// Waits until the socket has taken everything.
    pub(super) async fn drain(&self) {
        self.write_until(|_, written| written.is_ready()).await;
    }

    /// Ends the connection, and drops what is unsent.
    pub(super) fn take_stream(&self) -> Option<Box<dyn Stream>> {
        let state = &mut *lock(&self.state);
        let stream = state.stream.take();
        self.end(state, None);
        stream
    }

    /// Whether the kernel has nothing from the client.
    pub(super) fn has_no_input(&self) -> bool {
        lock(&self.state).stream.as_ref().is_some_and(|stream| arrival::is_empty(stream.socket()))
    }

    /// Returns 0 at the end of the input. This method is cancel safe.
    pub(super) async fn read(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        poll_fn(|context| match &mut lock(&self.state).stream {
            Some(stream) => pin!(stream.read_buf(buffer)).poll(context),
            None => Poll::Ready(Ok(0)),
        })
        .await
    }

    async fn write_until(&self, is_done: impl Fn(&State, Poll<()>) -> bool) {
        poll_fn(|context| {
            let state = &mut *lock(&self.state);
            state.waker.clone_from(context.waker());
            let written = self.write(state);
            let is_done = state.stream.is_none() || is_done(state, written);
            if is_done { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn write(&self, state: &mut State) -> Poll<()> {
        state.seal_replies();
        state.fresh = 0;
        // Tokio would refuse a task's 129th write in a row, which would look like a full socket.
        let written = pin!(unconstrained(poll_fn(|_| state.write(&self.client))))
            .poll(&mut Context::from_waker(Waker::noop()));
        let holds_much =
            !state.held.is_empty() && state.queued_bytes + state.own_bytes > HELD_FREELY;
        match written {
            Poll::Ready(Ok(())) if holds_much => {
                if !state.lease_backlog(&self.client) {
                    self.end(state, Some(Cut::Slow));
                }
            }
            Poll::Ready(Ok(())) => {
                state.backlog = None;
                state.queue.shrink_to(SHORT_QUEUE);
            }
            Poll::Ready(Err(cut)) => self.end(state, cut),
            Poll::Pending if state.lease_backlog(&self.client) => return Poll::Pending,
            Poll::Pending => self.end(state, Some(Cut::Slow)),
        }
        Poll::Ready(())
    }

    fn end(&self, state: &mut State, cut: Option<Cut>) {
        if let (Some(_), Some(cut)) = (state.stream.take(), cut) {
            self.client.note_cut(cut);
        }
        (state.queue, state.held, state.replies, state.backlog) = Default::default();
        (state.sent, state.queued_bytes, state.own_bytes) = (0, 0, 0);
        mem::replace(&mut state.waker, Waker::noop().clone()).wake();
    }
}

impl State {
    fn seal_replies(&mut self) {
        if !self.replies.is_empty() {
            let frame = Arc::new(Frame::Replies(mem::take(&mut self.replies)));
            self.count(&frame);
            self.held.queue_for_reply().unwrap_or(&mut self.queue).push_back(frame);
        }
    }

    /// Accounts for a frame that is about to be queued or held.
    fn count(&mut self, frame: &Frame) {
        self.queued_bytes += frame.bytes().len();
        self.own_bytes += frame.own_bytes();
    }

    /// After an error, the connection must end. It has no reason if the client has left.
    fn write(&mut self, client: &Client) -> Poll<Result<(), Option<Cut>>> {
        loop {
            let mut stream = Pin::new(self.stream.as_mut().ok_or(None)?);
            let context = &mut Context::from_waker(&self.waker);
            let Some(first) = self.queue.front() else {
                if self.needs_flush {
                    ready!(stream.poll_flush(context)).map_err(|error| reason(&error))?;
                    self.needs_flush = false;
                }
                return Poll::Ready(Ok(()));
            };
            let next = self.queue.iter().take(WRITE_FRAMES);
            let now = Instant::now();
            if next.clone().any(|frame| frame.is_overdue(now)) {
                let is_slow = self.backlog.is_some() && client.shared.recent_freeze().is_none();
                let cut = if is_slow { Cut::Slow } else { Cut::Lagged };
                return Poll::Ready(Err(Some(cut)));
            }
            let first = &first.bytes()[self.sent..];
            let written = if self.queue.len() == 1 {
                stream.as_mut().poll_write(context, first)
            } else {
                let mut slices = Vec::from_iter(next.map(|frame| IoSlice::new(frame.bytes())));
                slices[0] = IoSlice::new(first);
                stream.as_mut().poll_write_vectored(context, &slices)
            };
            match ready!(written) {
                Ok(bytes @ 1..) => self.advance(bytes),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Poll::Ready(Err(reason(&error))),
                Ok(0) => return Poll::Ready(Err(None)),
            }
            if self.backlog.is_some() {
                client.holder.has_written();
            }
        }
    }

    fn advance(&mut self, bytes: usize) {
        self.needs_flush = true;
        self.sent += bytes;
        while let Some(first) = self.queue.front()
            && first.bytes().len() <= self.sent
        {
            self.sent -= first.bytes().len();
            self.queued_bytes -= first.bytes().len();
            self.own_bytes -= first.own_bytes();
            self.queue.pop_front();
        }
    }

    /// Accounts for the replies and for a long queue, and says whether they fit.
    fn lease_backlog(&mut self, client: &Client) -> bool {
        let frames = self.queue.capacity().saturating_sub(SHORT_QUEUE);
        let bytes = self.own_bytes + frames * size_of::<Arc<Frame>>();
        if self.caller.is_none() && bytes > STRANGER_MAX {
            return false;
        }
        if self.backlog.is_none() {
            let account = self.caller.as_ref().map_or(Account::Strangers, Caller::account);
            self.backlog = client.shared.http.memory.responses.try_take(account, bytes);
        }
        let Some(lease) = &mut self.backlog else { return false };
        if bytes < lease.bytes() {
            lease.settle(bytes);
        }
        lease.make_evictable(&client.holder);
        bytes == lease.bytes() || lease.try_grow(bytes - lease.bytes())
    }
}

/// After an error of the socket, either the kernel has given up on the client, or the client has left.
fn reason(error: &io::Error) -> Option<Cut> {
    (error.kind() == ErrorKind::TimedOut).then_some(Cut::Timeout)
}
