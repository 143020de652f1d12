//! The task of a connection: TLS, reading, timeouts, and the end.

use std::future::pending;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep_until, timeout};

use super::Cut;
use super::arrival::Arrival;
use super::budget::{BUFFER, Budget, Client};
use super::outlet::{Outlet, Stream};
use super::parse::{COMMAND_MAX, Invalid, Parsed, Parser};
use super::session::Session;
use crate::connections::{HANDSHAKE, SILENCE_MAX, TLS_BYTES, TLS_UNSENT};
use crate::memory::Lease;
use crate::starting::HOLD;
use crate::tls::Tls;

/// A subscriber whose machine is gone stops counting within about two minutes.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(30)).with_interval(Duration::from_secs(10));
/// How long a large command may take to arrive, as for the body of a request.
const UPLOAD_MAX: Duration = Duration::from_secs(600);
/// After its last reply, a client may go on sending for this long, with short pauses.
const LINGER_MAX: Duration = Duration::from_secs(5);
const LINGER_SILENCE_MAX: Duration = Duration::from_millis(200);
const PLAIN: &[u8] = b"-ERR this node needs TLS: begin its URL with rediss://\r\n";
const STARTING: &str = "LOADING the node is starting";

pub(super) async fn serve(
    stream: TcpStream,
    arrival: Arrival,
    budget: Budget,
    mut stopping: watch::Receiver<()>,
) {
    let client = budget.client.clone();
    // A message must not wait until the previous one is acknowledged.
    _ = stream.set_nodelay(true);
    _ = SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE);
    #[cfg(target_os = "linux")]
    limit_send_buffer(&stream, client.shared.max_age);
    tokio::select! {
        biased;
        () = client.holder.evicted.notified() => client.shared.http.note_eviction(client.peer),
        () = open(stream, arrival, budget, &mut stopping) => {}
    }
    client.holder.closed.notify_one();
}

/// The kernel doesn't know the age of a message. By default, it takes megabytes for a slow client, and
/// retransmits to an unreachable one for 15 minutes, during which it sends no keepalive probes.
#[cfg(target_os = "linux")]
fn limit_send_buffer(stream: &TcpStream, max_age: Duration) {
    /// This also replaces the number of keepalive probes.
    const STALL_MAX: Duration = Duration::from_secs(120);
    // The rest waits in the outlet.
    crate::connections::limit_unsent(stream);
    _ = SockRef::from(stream).set_tcp_user_timeout(Some(max_age.min(STALL_MAX)));
}

/// Closes the socket, also if the fan-out still has the outlet.
struct Closer(Arc<Outlet>);

impl Drop for Closer {
    fn drop(&mut self) {
        self.0.take_stream();
    }
}

async fn open(
    stream: TcpStream,
    arrival: Arrival,
    mut budget: Budget,
    stopping: &mut watch::Receiver<()>,
) {
    let client = budget.client.clone();
    let stream = match &client.shared.http.settings.tls {
        None => Box::new(stream),
        // Plain connections shouldn't pay for the size of this future.
        Some(tls) => tokio::select! {
            accepted = timeout(SILENCE_MAX, Box::pin(handshake(stream, tls, &mut budget))) => {
                match accepted.map_err(io::Error::from).flatten() {
                    Ok(stream) => stream,
                    Err(error) => return tracing::debug!("a TLS handshake has failed: {error}"),
                }
            }
            _ = stopping.changed() => return,
        },
    };
    let Closer(outlet) = &Closer(Outlet::new(client.clone(), stream));
    let Ok(node) = timeout(HOLD, client.shared.node.wait()).await else {
        outlet.error(STARTING);
        return close(outlet).await;
    };
    let mut reader =
        Reader::new(Session::new(node.clone(), outlet.clone(), budget, arrival), &client);
    let served = async {
        match reader.session.begin() {
            Ok(()) => reader.run(stopping).await,
            Err(error) => outlet.error(&error),
        }
        reader.session.close().await;
    };
    tokio::select! {
        biased;
        () = served => close(outlet).await,
        () = outlet.drive() => {}
    }
}

async fn handshake(
    mut stream: TcpStream,
    tls: &Tls,
    budget: &mut Budget,
) -> io::Result<Box<dyn Stream>> {
    let mut first = [HANDSHAKE];
    stream.peek(&mut first).await?;
    if first != [HANDSHAKE] {
        stream.write_all(PLAIN).await?;
        _ = timeout(LINGER_MAX, linger(&mut stream)).await;
        return Err(io::Error::other("the client doesn't speak TLS"));
    }
    budget.grow(TLS_BYTES).await.map_err(io::Error::other)?;
    let limit = |session: &mut rustls::ServerConnection| session.set_buffer_limit(Some(TLS_UNSENT));
    let stream = tls.acceptor().accept_with(stream, limit).await?;
    // The acceptor is the HTTP server's, so the client has asked for a version of HTTP.
    if stream.get_ref().1.alpn_protocol().is_some() {
        budget.client.note_cut(Cut::Foreign);
        return Err(io::Error::other("the client asks for HTTP"));
    }
    Ok(Box::new(stream))
}

/// Sends the last replies.
async fn close(outlet: &Outlet) {
    _ = timeout(SILENCE_MAX, outlet.drain()).await;
    if let Some(mut stream) = outlet.take_stream() {
        _ = timeout(LINGER_MAX, linger(&mut *stream)).await;
    }
}

/// Closing a socket with unread bytes resets the connection, and the client could lose its replies.
async fn linger(stream: &mut (impl Stream + ?Sized)) -> io::Result<()> {
    stream.shutdown().await?;
    let mut unread = vec![0; 4 << 10];
    while timeout(LINGER_SILENCE_MAX, stream.read(&mut unread)).await?? > 0 {}
    Ok(())
}

/// Feeds a connection's input to its session.
struct Reader {
    session: Session,
    parser: Parser,
    /// Exists while the parser's buffer is larger than `BUFFER`.
    upload: Option<Upload>,
    /// The error for the command that the parser is discarding.
    refusal: Option<String>,
    /// When a client without a token is disconnected.
    stranger_until: Option<Instant>,
    idle_timeout: Duration,
}

struct Upload {
    leases: Vec<Lease>,
    capacity: usize,
    until: Instant,
}

impl Reader {
    fn new(session: Session, client: &Client) -> Self {
        let (parser, idle_timeout) = (Parser::default(), client.shared.http.settings.idle_timeout);
        Self { session, parser, upload: None, refusal: None, stranger_until: None, idle_timeout }
    }

    /// Returns when the connection must end.
    async fn run(&mut self, stopping: &mut watch::Receiver<()>) {
        let mut stopped = pin!(stopping.changed());
        while self.run_commands().await {
            self.session.publisher.submit(&self.session.budget).await;
            if !self.fit_buffer().await {
                return;
            }
            let deadline = self.deadline();
            let mut expired = pin!(async {
                let Some(deadline) = deadline else { return pending().await };
                sleep_until(deadline).await;
            });
            loop {
                let Session { outlet, arrival, publisher, .. } = &mut self.session;
                let input = outlet.read(&mut self.parser.buffer);
                tokio::select! {
                    biased;
                    _ = &mut stopped => return,
                    () = &mut expired => return outlet.cut(Cut::Timeout),
                    () = publisher.reply_to_next() => {}
                    read = arrival.watch(&outlet.client.shared, || outlet.has_no_input(), input) => match read {
                        Ok(1..) => break,
                        Err(error) if error.kind() == ErrorKind::TimedOut => {
                            return outlet.cut(Cut::Timeout);
                        }
                        Ok(0) | Err(_) => return,
                    },
                }
            }
            self.session.note_input();
        }
    }

    /// Runs all complete commands, and says whether the connection goes on.
    async fn run_commands(&mut self) -> bool {
        let outlet = self.session.outlet.clone();
        loop {
            match self.parser.next(self.session.is_stranger()) {
                Ok(None) => return true,
                Ok(Some(Parsed::Command(command))) => {
                    if self.session.run(&command.words()).await.is_break() {
                        return false;
                    }
                }
                Ok(Some(Parsed::Discarded)) => {
                    let too_large = || {
                        outlet
                            .client
                            .too_large(format!("a command has at most {COMMAND_MAX} bytes"))
                    };
                    let error = self.refusal.take().unwrap_or_else(too_large);
                    self.session.refuse(&error).await;
                }
                Err(Invalid::Protocol(error)) => {
                    self.session.refuse(&error).await;
                    outlet.client.note_cut(Cut::Protocol);
                    return false;
                }
                Err(Invalid::Foreign) => {
                    outlet.cut(Cut::Foreign);
                    return false;
                }
            }
            if let Some(upload) = &mut self.upload {
                upload.until = Instant::now() + UPLOAD_MAX;
            }
            outlet.room().await;
            consume_budget().await;
        }
    }

    /// Gives the buffer room for the next read, and says whether the connection goes on.
    async fn fit_buffer(&mut self) -> bool {
        let wanted = self.parser.wanted();
        let capacity = self.upload.as_ref().map_or(BUFFER, |upload| upload.capacity);
        if wanted > capacity {
            // A command of many words has no known size, and doubling keeps the copies linear.
            let larger = wanted.max(COMMAND_MAX.min(2 * capacity));
            if let Err(error) = self.grow(capacity, larger).await {
                if !self.parser.discard() {
                    self.session.refuse(&error).await;
                    return false;
                }
                self.refusal = Some(error);
            }
        }
        let wanted = self.parser.wanted();
        if wanted <= BUFFER && self.upload.take().is_some() {
            self.reallocate(BUFFER);
        }
        let capacity = self.upload.as_ref().map_or(BUFFER, |upload| upload.capacity);
        if !self.parser.buffer.try_reclaim(capacity - self.parser.buffer.len())
            && self.parser.buffer.capacity() < wanted.max(BUFFER / 2)
        {
            self.reallocate(capacity);
        }
        true
    }

    async fn grow(&mut self, capacity: usize, larger: usize) -> Result<(), String> {
        let lease = self.session.budget.reserve_upload(larger - capacity).await?;
        let until = Instant::now() + UPLOAD_MAX;
        let upload = self.upload.get_or_insert(Upload { leases: Vec::new(), capacity, until });
        upload.leases.push(lease);
        upload.capacity = larger;
        self.reallocate(larger);
        Ok(())
    }

    fn reallocate(&mut self, capacity: usize) {
        let mut buffer = BytesMut::with_capacity(capacity);
        buffer.extend_from_slice(&self.parser.buffer);
        self.parser.buffer = buffer;
    }

    /// Clients may be idle for as long as they like, unless they lack a token or hold a large buffer.
    fn deadline(&mut self) -> Option<Instant> {
        if self.session.is_stranger() {
            return Some(*self.stranger_until.get_or_insert(Instant::now() + self.idle_timeout));
        }
        self.stranger_until = None;
        self.upload.as_ref().map(|upload| upload.until.min(Instant::now() + SILENCE_MAX))
    }
}
