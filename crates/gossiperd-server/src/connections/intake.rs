//! Reads an HTTP/2 connection no faster than its requests read their bodies.
//!
//! Flow control only counts payloads. But h2 keeps about 200 bytes for each unread DATA frame, and the
//! whole read buffer that the frame came in. So the connection reads in *turns* of a few frames, and a
//! turn only begins when no body has unread frames. In return, a request must read or drop its body
//! without waiting for anything else, because it holds up its whole connection.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::io::{AsyncRead, ReadBuf};

use crate::memory::lock;

/// A turn ends after this many DATA frames or bytes. With these, its frames hold less than 128 KiB.
const TURN_FRAMES: usize = 64;
const TURN_BYTES: usize = 32 << 10;
/// The client's preface, a frame's header, and the type of a DATA frame (RFC 9113).
const PREFACE: usize = 24;
const HEADER: usize = 9;
const DATA: u8 = 0;

pub(super) struct Intake(Mutex<State>);

struct State {
    /// How many bodies may have unread frames.
    unread: usize,
    /// Waits until there are none.
    waiter: Option<Waker>,
    turn: Option<Turn>,
    framing: Framing,
}

#[derive(Default)]
struct Turn {
    frames: usize,
    bytes: usize,
}

/// Finds the headers of frames among the bytes of a connection.
struct Framing {
    /// The bytes before the next header.
    payload: usize,
    header: Vec<u8>,
}

impl Framing {
    /// The bytes up to the end of the next header.
    fn wanted(&self) -> usize {
        self.payload + HEADER - self.header.len()
    }

    /// Takes at most the wanted bytes, and says whether they complete the header of a DATA frame.
    fn advance(&mut self, bytes: &[u8]) -> bool {
        let skipped = self.payload.min(bytes.len());
        self.payload -= skipped;
        self.header.extend(&bytes[skipped..]);
        let [high, middle, low, kind, _, _, _, _, _] = self.header[..] else { return false };
        self.payload = u32::from_be_bytes([0, high, middle, low]) as usize;
        self.header.clear();
        kind == DATA
    }
}

impl Intake {
    pub(super) fn new() -> Arc<Self> {
        let framing = Framing { payload: PREFACE, header: Vec::with_capacity(HEADER) };
        Arc::new(Self(Mutex::new(State { unread: 0, waiter: None, turn: None, framing })))
    }

    /// Runs hyper's connection with at most one turn per poll. By the end of a poll, hyper has handed
    /// over all new requests, so their bodies count before the next turn.
    pub(super) async fn pace<F: Future>(&self, mut connection: Pin<&mut F>) -> F::Output {
        poll_fn(|context| {
            let mut state = lock(&self.0);
            state.turn = (state.unread == 0).then(Turn::default);
            state.waiter = state.turn.is_none().then(|| context.waker().clone());
            drop(state);
            connection.as_mut().poll(context)
        })
        .await
    }

    pub(super) fn poll_read(
        &self,
        stream: Pin<&mut impl AsyncRead>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let State { turn, framing, .. } = &mut *lock(&self.0);
        let Some(turn) = turn else { return Poll::Pending };
        if turn.frames == TURN_FRAMES || turn.bytes == TURN_BYTES {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let most = framing.wanted().min(TURN_BYTES - turn.bytes).min(buffer.remaining());
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(most));
        ready!(stream.poll_read(context, &mut part))?;
        let bytes = part.filled().len();
        turn.frames += usize::from(framing.advance(part.filled()));
        turn.bytes += bytes;
        buffer.advance(bytes);
        Poll::Ready(Ok(()))
    }

    /// Makes the connection wait for the reader of this body.
    pub(super) fn watch(self: &Arc<Self>, body: Incoming) -> Watched {
        let unread = (!body.is_end_stream()).then(|| Unread::new(self));
        Watched { body, intake: self.clone(), unread: Arc::new(Mutex::new(unread)) }
    }
}

/// No turn begins while one of these exists.
struct Unread(Arc<Intake>);

impl Unread {
    fn new(intake: &Arc<Intake>) -> Self {
        lock(&intake.0).unread += 1;
        Self(intake.clone())
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        let mut state = lock(&self.0.0);
        state.unread -= 1;
        if state.unread == 0
            && let Some(waiter) = state.waiter.take()
        {
            waiter.wake();
        }
    }
}

/// A body that counts as unread, except from when its reader finds it empty until h2 wakes the reader.
pub(super) struct Watched {
    body: Incoming,
    intake: Arc<Intake>,
    unread: Arc<Mutex<Option<Unread>>>,
}

/// The waker that h2 gets. It can outlive its body.
struct Arrival {
    intake: Arc<Intake>,
    unread: Weak<Mutex<Option<Unread>>>,
    reader: Waker,
}

impl Wake for Arrival {
    fn wake(self: Arc<Self>) {
        if let Some(unread) = self.unread.upgrade() {
            *lock(&unread) = Some(Unread::new(&self.intake));
        }
        self.reader.wake_by_ref();
    }
}

impl Body for Watched {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        // Clearing this after the poll could undo a wake-up.
        let _before = lock(&self.unread).take();
        let waker = Waker::from(Arc::new(Arrival {
            intake: self.intake.clone(),
            unread: Arc::downgrade(&self.unread),
            reader: context.waker().clone(),
        }));
        let frame = ready!(Pin::new(&mut self.body).poll_frame(&mut Context::from_waker(&waker)));
        *lock(&self.unread) = matches!(frame, Some(Ok(_))).then(|| Unread::new(&self.intake));
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
