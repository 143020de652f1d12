//! Stands between hyper and a connection's bytes, to learn what hyper doesn't tell.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::exchange::Connection;
use super::intake::Intake;

/// hyper's read buffer for HTTP/1 begins with the first size, and doubles whenever it is full. The
/// second size is also the limit for a request's head, half of which a URL may take.
const BUFFER_MIN: usize = 8 << 10;
pub(super) const BUFFER_MAX: usize = 128 << 10;
/// A client that has closed its sending side gets its response if that takes no longer than this. A
/// client that has left looks the same, so its request ends after this time.
const HALF_CLOSE_MAX: Duration = Duration::from_secs(5);

pub(super) struct Socket<'a, S> {
    stream: S,
    connection: &'a Connection,
    /// Only for HTTP/2, which has fixed buffers, and no use for a half-closed connection.
    intake: Option<&'a Intake>,
    /// The bytes that were read since the last write.
    unanswered: usize,
    /// The bytes that are leased for the growth of the read buffer, which never shrinks.
    charged: usize,
    half_closed: Option<Pin<Box<Sleep>>>,
}

impl<'a, S> Socket<'a, S> {
    pub(super) fn new(stream: S, connection: &'a Connection, intake: Option<&'a Intake>) -> Self {
        Self { stream, connection, intake, unanswered: 0, charged: 0, half_closed: None }
    }

    fn has_read(&mut self, bytes: usize) -> io::Result<()> {
        self.unanswered = self.unanswered.saturating_add(bytes).min(BUFFER_MAX);
        let growth = if self.unanswered < BUFFER_MIN { 0 } else { 2 * self.unanswered };
        if growth > self.charged {
            let grown = self.connection.try_grow(growth - self.charged);
            grown.map_err(|refusal| io::Error::new(ErrorKind::OutOfMemory, refusal.reason))?;
            self.charged = growth;
        }
        Ok(())
    }

    /// hyper would drop the request as soon as it sees the end of the input (RFC 9112, section 9.6).
    fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let owes_response = self.connection.end_input(context.waker());
        if !owes_response {
            return Poll::Ready(());
        }
        let deadline = self.half_closed.get_or_insert_with(|| Box::pin(sleep(HALF_CLOSE_MAX)));
        deadline.as_mut().poll(context)
    }

    fn has_written(&mut self, written: usize) -> Poll<io::Result<usize>> {
        self.unanswered = 0;
        self.connection.holder.has_written();
        Poll::Ready(Ok(written))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Socket<'_, S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(intake) = self.intake {
            return intake.poll_read(Pin::new(&mut self.stream), context, buffer);
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        match buffer.filled().len() - before {
            0 => self.poll_end(context).map(Ok),
            bytes => Poll::Ready(self.has_read(bytes)),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Socket<'_, S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes))?;
        self.has_written(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices))?;
        self.has_written(written)
    }

    /// Otherwise, hyper would copy responses into a buffer that no lease covers.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
