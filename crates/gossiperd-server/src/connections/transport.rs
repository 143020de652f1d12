//! Speaks TLS, HTTP/1, and HTTP/2 on a connection, and limits how long its client may stay silent.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, Join, join};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;

use super::dispatch::dispatch;
use super::exchange::Connection;
use super::intake::Intake;
use super::shortcut::Writer;
use super::socket::{BUFFER_MAX, Socket};
use super::{SILENCE_MAX, limit_unsent};
use crate::tls::{H2, Tls};

/// When the server stops, a new connection has this long to send its request. It is a guess.
const LAST_CALL: Duration = Duration::from_millis(200);
/// After its last response, a client may go on sending for this long, with pauses of up to
/// `LINGER_SILENCE_MAX`. These are nginx's defaults.
const LINGER_MAX: Duration = Duration::from_secs(30);
const LINGER_SILENCE_MAX: Duration = Duration::from_secs(5);
/// Probes wait while the reserve is full, so connections in it allow only this short pause.
const RESERVE_SILENCE_MAX: Duration = Duration::from_millis(200);

/// The first byte of a TLS handshake.
pub(crate) const HANDSHAKE: u8 = 22;
/// rustls buffers up to 64 KiB of a handshake, and later a record in each direction and `TLS_UNSENT`.
pub(crate) const TLS_BYTES: usize = 72 << 10;
pub(crate) const TLS_UNSENT: usize = 32 << 10;
const PLAIN_HTTP: &str = "HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\n\
    connection: close\r\n\r\n{\"error\":\"this node serves HTTPS: begin its URL with https://\"}";

/// h2 buffers a frame in each direction, and one list of headers.
const H2_BYTES: usize = 2 * BUFFER_MAX;
/// Go's default. RFC 9113 recommends at least 100.
const H2_STREAMS: u32 = 250;
/// How much of a body may arrive before the node reads it. Its request pays for that.
const H2_STREAM_WINDOW: u32 = 256 << 10;
/// Leaves each stream its whole window.
const H2_WINDOW: u32 = H2_STREAMS * H2_STREAM_WINDOW;
/// h2 takes another chunk of a response only while it has less than this. So a stalled stream holds two.
const H2_UNSENT: usize = 16 << 10;

/// Both halves of a socket. Dropping this ends only the sending side.
type Halves<'a> = Join<&'a mut OwnedReadHalf, Writer>;

pub(super) async fn serve(
    stream: TcpStream,
    connection: Arc<Connection>,
    stopping: watch::Receiver<()>,
) {
    // An event must not wait until the previous one is acknowledged.
    _ = stream.set_nodelay(true);
    limit_unsent(&stream);
    let served = async {
        let (mut reader, writer) = stream.into_split();
        let stream = join(&mut reader, Writer::new(connection.shortcut.clone(), writer));
        match &connection.shared.settings.tls {
            // Plain connections shouldn't pay for the size of this future.
            Some(tls) => Box::pin(serve_tls(stream, tls, &connection, stopping)).await,
            None => serve_http1(stream, &connection, stopping).await,
        }
        let silence =
            if connection.is_in_reserve { RESERVE_SILENCE_MAX } else { LINGER_SILENCE_MAX };
        _ = timeout(LINGER_MAX, linger(&mut reader, silence)).await;
    };
    tokio::select! {
        () = served => {}
        () = connection.holder.evicted.notified() => connection.note_eviction(),
    }
    connection.holder.closed.notify_one();
}

/// After the sending side has ended, waits for the client to close its end. Closing a socket with unread
/// bytes resets the connection, and a client that is still sending would get that error instead of its
/// refusal (RFC 9112, section 9.6).
async fn linger(stream: &mut OwnedReadHalf, silence_max: Duration) -> io::Result<()> {
    let mut unread = vec![0; 16 << 10];
    while timeout(silence_max, stream.read(&mut unread)).await?? > 0 {}
    Ok(())
}

async fn serve_tls(
    stream: Halves<'_>,
    tls: &Tls,
    connection: &Arc<Connection>,
    mut stopping: watch::Receiver<()>,
) {
    let accepted = tokio::select! {
        accepted = timeout(SILENCE_MAX, handshake(stream, tls, connection)) => accepted,
        _ = stopping.changed() => return,
    };
    match accepted.map_err(io::Error::from).flatten() {
        Ok(stream) if stream.get_ref().1.alpn_protocol() == Some(H2) => {
            serve_http2(stream, connection, stopping).await;
        }
        Ok(stream) => serve_http1(stream, connection, stopping).await,
        Err(error) => tracing::debug!("a TLS handshake has failed: {error}"),
    }
}

async fn handshake<'a>(
    mut stream: Halves<'a>,
    tls: &Tls,
    connection: &Connection,
) -> io::Result<TlsStream<Halves<'a>>> {
    let mut first = [HANDSHAKE];
    stream.reader_mut().peek(&mut first).await?;
    if first != [HANDSHAKE] {
        stream.write_all(PLAIN_HTTP.as_bytes()).await?;
        return Err(io::Error::other("the client speaks plain HTTP"));
    }
    connection.grow(TLS_BYTES).await.map_err(|refusal| io::Error::other(refusal.reason))?;
    tls.acceptor().accept_with(stream, |session| session.set_buffer_limit(Some(TLS_UNSENT))).await
}

async fn serve_http1(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    connection: &Arc<Connection>,
    mut stopping: watch::Receiver<()>,
) {
    let service = service_fn(|request: hyper::Request<Incoming>| {
        dispatch(connection, request.map(Body::new), 0)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(connection.shared.settings.idle_timeout)
        .max_buf_size(BUFFER_MAX);
    let socket = TokioIo::new(Socket::new(stream, connection, None));
    let mut served = pin!(http.serve_connection(socket, service));
    tokio::select! {
        biased;
        _ = stopping.changed() => {}
        _ = &mut served => return,
    }
    // hyper would close it at once.
    if !connection.is_used() && timeout(LAST_CALL, &mut served).await.is_ok() {
        return;
    }
    served.as_mut().graceful_shutdown();
    if connection.is_used() {
        _ = served.await;
    }
}

async fn serve_http2(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    connection: &Arc<Connection>,
    mut stopping: watch::Receiver<()>,
) {
    if connection.grow(H2_BYTES).await.is_err() {
        return;
    }
    let intake = Intake::new();
    let service = service_fn(|request: hyper::Request<Incoming>| {
        let length = request.body().size_hint().upper().unwrap_or(u64::MAX);
        let request = request.map(|body| Body::new(intake.watch(body)));
        dispatch(connection, request, length.min(H2_STREAM_WINDOW.into()) as usize)
    });
    let mut http = http2::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new())
        .max_concurrent_streams(H2_STREAMS)
        // By default, h2 ends the connection if its client cancels over 20 new requests at once.
        .max_pending_accept_reset_streams(H2_STREAMS as usize)
        .max_header_list_size(BUFFER_MAX as u32)
        .initial_stream_window_size(H2_STREAM_WINDOW)
        .initial_connection_window_size(H2_WINDOW)
        .max_send_buf_size(H2_UNSENT);
    let socket = TokioIo::new(Socket::new(stream, connection, Some(&intake)));
    let mut served = pin!(http.serve_connection(socket, service));
    tokio::select! {
        _ = stopping.changed() => {}
        () = idle(connection, connection.shared.settings.idle_timeout) => {}
        _ = intake.pace(served.as_mut()) => return,
    }
    served.as_mut().graceful_shutdown();
    // hyper would wait without end for a client that doesn't acknowledge the shutdown.
    tokio::select! {
        () = idle(connection, 5 * LAST_CALL) => {}
        _ = intake.pace(served) => {}
    }
}

/// Ends when the connection has had no request for at least `time`, and at most twice as long.
async fn idle(connection: &Connection, time: Duration) {
    sleep(time).await;
    while !connection.is_idle_for(time) {
        sleep(time).await;
    }
}
