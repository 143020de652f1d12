//! Cuts a peer's stream into packets, and notices one that takes long to arrive.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::{Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes};
use futures_util::StreamExt as _;
use gossiper_core::{PROGRESS_INTERVAL, Unfinished};
use gossiper_member::format::codec::PACKET_MAX;
use gossiper_member::format::greeting::{GREETING_MAX, Greeting};
use iroh::endpoint::RecvStream;
use tokio::io::AsyncRead;
use tokio::time::{Sleep, sleep, timeout};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

use super::peer::invalid;

/// How much is read at once.
const READ_BYTES: usize = 64 << 10;

/// A packet begins with its length, in so many bytes.
const HEAD: usize = 3;

/// The next thing that happens on a stream.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Read {
    /// A packet without its length. Those that arrive together share their memory.
    Packet(Bytes),
    /// A packet has grown, and is still unfinished [`PROGRESS_INTERVAL`] later.
    Arriving(Unfinished),
    End,
}

/// The packets of a stream.
pub(super) struct Packets<R = RecvStream> {
    /// Its buffer keeps the length of an unfinished packet.
    framed: FramedRead<R, LengthDelimitedCodec>,
    /// How many bytes of that packet were there at the last [`Read::Arriving`].
    reported: usize,
}

/// Reads the first packet of a stream, and returns the others.
pub(super) async fn read_greeting(stream: RecvStream) -> io::Result<(Greeting, Packets)> {
    let mut packets = Packets::new(stream, GREETING_MAX);
    loop {
        match packets.read().await? {
            Read::Packet(bytes) => {
                packets.framed.decoder_mut().set_max_frame_length(PACKET_MAX);
                return Ok((Greeting::from_packet(bytes).map_err(invalid)?, packets));
            }
            Read::Arriving(_) => {}
            Read::End => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

impl<R: AsyncRead + Unpin> Packets<R> {
    fn new(stream: R, len_max: usize) -> Self {
        let mut codec = LengthDelimitedCodec::builder();
        codec.little_endian().length_field_length(HEAD).max_frame_length(len_max);
        codec.num_skip(0).length_adjustment(HEAD as isize);
        Self {
            framed: FramedRead::with_capacity(stream, codec.new_codec(), READ_BYTES),
            reported: 0,
        }
    }

    /// Waits for the next packet or for progress. It fails if this process was frozen for so long that the peer has given
    /// up the connection. The waiting packets would then tell clocks of long ago, and make old messages seem new.
    pub(super) async fn next(&mut self, idle_timeout: Duration) -> io::Result<Read> {
        let step = idle_timeout / 2;
        loop {
            let began = Instant::now();
            let read = timeout(step, self.read()).await;
            if began.elapsed() > step + idle_timeout {
                return Err(frozen());
            }
            if let Ok(read) = read {
                return read;
            }
        }
    }

    pub(super) async fn read(&mut self) -> io::Result<Read> {
        // An idle stream and a stalled packet need no timer.
        let mut timer = pin!(None::<Sleep>);
        poll_fn(|cx| {
            if let Poll::Ready(packet) = self.framed.poll_next_unpin(cx) {
                self.reported = 0;
                let packet = packet.transpose()?.map(|mut bytes| {
                    bytes.advance(HEAD);
                    Read::Packet(bytes.freeze())
                });
                return Poll::Ready(Ok(packet.unwrap_or(Read::End)));
            }
            let mut unfinished = &self.framed.read_buffer()[..];
            if unfinished.len() <= self.reported.max(HEAD) {
                return Poll::Pending;
            }
            if timer.is_none() {
                timer.set(Some(sleep(PROGRESS_INTERVAL)));
            }
            ready!(timer.as_mut().as_pin_mut().expect("it was just set").poll(cx));
            self.reported = unfinished.len();
            let len = unfinished.get_uint_le(HEAD) as usize;
            Poll::Ready(Ok(Read::Arriving(Unfinished { arrived: unfinished.len(), len })))
        })
        .await
    }
}

pub(super) fn frozen() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "this node was frozen")
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn an_unfinished_packet_is_reported_once_for_each_time_that_it_has_grown() {
        let (mut peer, stream) = duplex(100);
        let mut packets = Packets::new(stream, 5);
        let arriving = |arrived, len| Read::Arriving(Unfinished { arrived, len });
        for (part, arrived) in [(&b"\x05\0\0a"[..], 1), (b"bc", 3)] {
            peer.write_all(part).await.unwrap();
            assert_eq!(packets.read().await.unwrap(), arriving(arrived, 5));
            assert!(timeout(2 * PROGRESS_INTERVAL, packets.read()).await.is_err());
        }
        peer.write_all(b"de\0\0\0\x02\0\0f").await.unwrap();
        for read in [Read::Packet("abcde".into()), Read::Packet("".into()), arriving(1, 2)] {
            assert_eq!(packets.read().await.unwrap(), read);
        }
        peer.write_all(b"g\x06\0\0").await.unwrap();
        assert_eq!(packets.read().await.unwrap(), Read::Packet("fg".into()));
        assert_eq!(packets.read().await.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
