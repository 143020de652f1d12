//! Lets another task write to a connection's socket while hyper has nothing to write.
//!
//! For a small chunk of an event stream, waking the connection's task and passing through hyper takes nearly as
//! much CPU time as the system call. Only HTTP/1.1 without TLS has this shortcut. On any connection, a request can ask here whether
//! the socket's peer has closed it.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::AsyncWrite;
use tokio::net::tcp::OwnedWriteHalf;

use crate::memory::lock;

/// The sending side of a socket, which hyper shares with the task that produces a response's body.
///
/// Their bytes must not mix. So the shortcut is only open from the moment hyper has flushed all that it had,
/// until it writes again or the body [gives it more](Self::close). And hyper writes nothing before the rest of a
/// direct write.
#[derive(Default)]
pub(crate) struct Shortcut(Mutex<State>);

#[derive(Default)]
struct State {
    /// While a [`Writer`] exists.
    socket: Option<OwnedWriteHalf>,
    /// Implies that `rest` is empty.
    is_open: bool,
    /// The bytes of a direct write that the kernel hasn't taken yet.
    rest: Bytes,
}

/// The result of [`Shortcut::write`].
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Written {
    Nothing,
    /// The caller must wake the connection's task, which writes the rest.
    Part,
    All,
}

impl Shortcut {
    /// Encodes a chunk of a body for [`write`](Self::write) (RFC 9112, section 7.1). It must not be empty.
    pub(crate) fn frame(chunk: &[u8]) -> Bytes {
        [format!("{:X}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat().into()
    }

    /// The body must call this at its first poll, and whenever it returns a chunk that later ones must follow.
    pub(crate) fn close(&self) {
        lock(&self.0).is_open = false;
    }

    /// Asks the kernel, which knows of a close even while hyper has yet to read the bytes before it.
    pub(super) fn has_peer_closed(&self) -> bool {
        #[cfg(target_os = "linux")]
        const CLOSED: PollFlags = PollFlags::RDHUP;
        #[cfg(not(target_os = "linux"))]
        const CLOSED: PollFlags = PollFlags::HUP;
        lock(&self.0).socket.as_ref().is_none_or(|socket| {
            poll(&mut [PollFd::new(socket.as_ref(), CLOSED)], Some(&Timespec::default())) == Ok(1)
        })
    }

    /// Writes without waiting. `keep` returns the same bytes together with their lease.
    pub(crate) fn write(&self, frame: &[u8], keep: impl FnOnce() -> Bytes) -> Written {
        let mut state = lock(&self.0);
        let socket = state.socket.as_ref().filter(|_| state.is_open);
        // After an error, hyper gets the chunk, and the error with it.
        match socket.and_then(|socket| socket.try_write(frame).ok()) {
            None => Written::Nothing,
            Some(written) if written == frame.len() => Written::All,
            Some(written) => {
                (state.rest, state.is_open) = (keep().slice(written..), false);
                Written::Part
            }
        }
    }
}

impl State {
    /// Writes the rest, and then gives hyper the socket.
    fn poll_socket(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Pin<&mut OwnedWriteHalf>>> {
        self.is_open = false;
        let socket = self.socket.as_mut().ok_or(ErrorKind::NotConnected)?;
        while !self.rest.is_empty() {
            match ready!(Pin::new(&mut *socket).poll_write(context, &self.rest))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                // An empty slice would keep its lease.
                written if written == self.rest.len() => self.rest = Bytes::new(),
                written => self.rest.advance(written),
            }
        }
        Poll::Ready(Ok(Pin::new(socket)))
    }
}

/// hyper's side. Dropping it ends the sending side of the socket.
pub(super) struct Writer(Arc<Shortcut>);

impl Writer {
    pub(super) fn new(shortcut: Arc<Shortcut>, socket: OwnedWriteHalf) -> Self {
        lock(&shortcut.0).socket = Some(socket);
        Self(shortcut)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        *lock(&self.0.0) = State::default();
    }
}

impl AsyncWrite for Writer {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(lock(&self.0.0).poll_socket(context))?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(lock(&self.0.0).poll_socket(context))?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = lock(&self.0.0);
        ready!(ready!(state.poll_socket(context))?.poll_flush(context))?;
        state.is_open = true;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(lock(&self.0.0).poll_socket(context))?.poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn direct_writes_never_mix_with_the_writers() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (_reader, socket) = listener.accept().await.unwrap().0.into_split();
        let shortcut = Arc::<Shortcut>::default();
        let mut writer = Writer::new(shortcut.clone(), socket);
        let write = |bytes: &Bytes| shortcut.write(bytes, || bytes.clone());
        // The kernel buffers less than this.
        let (small, large) = (Bytes::from("b"), Bytes::from(vec![b'c'; 32 << 20]));

        writer.write_all(b"a").await.unwrap();
        assert_eq!(write(&small), Written::Nothing);
        writer.flush().await.unwrap();
        assert_eq!(write(&small), Written::All);
        assert_eq!(write(&large), Written::Part);
        assert_eq!(write(&small), Written::Nothing);
        let mut received = Vec::new();
        let finish = async move { writer.write_all(b"d").await };
        tokio::try_join!(finish, client.read_to_end(&mut received)).unwrap();
        assert!(received == [b"ab", &large[..], b"d"].concat());
    }
}
