//! The HTTP server. It owns the API's port from the start of the process to its end.
//!
//! A request passes `transport.rs` (TCP, TLS, and the HTTP version), `socket.rs` (what hyper reads and
//! writes), and `dispatch.rs`, which hands it to the current routes. `exchange.rs` accounts for what
//! it holds meanwhile, and `intake.rs` limits the unread frames of HTTP/2. Small events take
//! `shortcut.rs` past hyper, and a request that publishes a small message takes `api/express.rs` past the router.

mod dispatch;
mod exchange;
mod intake;
mod shortcut;
mod socket;
mod transport;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

pub(crate) use self::dispatch::{Answer, Bypass, Routes};
use self::exchange::Connection;
pub(crate) use self::exchange::{Exchange, Leased, SMALL, WAIT_MAX};
pub(crate) use self::shortcut::{Shortcut, Written};
pub(crate) use self::transport::{HANDSHAKE, TLS_BYTES, TLS_UNSENT};
use crate::essential::essential;
use crate::memory::{self, Account, Lease, Memory, Pool, lock};
use crate::starting::{HOLD, Starting};
use crate::tls::Tls;
use crate::turns::Turns;
use crate::{redis_counters, system};

/// How long the node waits for a request's headers, or for more of its body. This is hyper's default.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How many new connections may wait. It is the most that Linux allows by default.
const BACKLOG: u32 = 4_096;
/// A socket takes no further bytes while it holds so many that it hasn't sent yet. Its last write can add one segment.
const UNSENT_MAX: u32 = 64 << 10;
/// How long open requests may take after the node has stopped. The process ends a second later.
pub(crate) const GRACE: Duration = Duration::from_secs(3);
/// Clients leave this many file descriptors to the store and to probes, or a quarter of a low limit.
const RESERVE: u64 = 128;
/// How long a connection may use the reserve. `/metrics` can take two seconds.
const RESERVE_TIME: Duration = Duration::from_secs(3);
/// How long a new connection waits for an evicted one to close. That normally takes no time.
const CLOSE_MAX: Duration = Duration::from_secs(1);
const ERROR_PAUSE: Duration = Duration::from_millis(100);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
pub(crate) const CROWDED: &str =
    "the node has no file descriptors left for more clients: raise `ulimit -n` or LimitNOFILE";

pub(crate) struct Settings {
    /// The web pages that may read responses.
    pub(crate) origins: Vec<String>,
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) memory: u64,
    pub(crate) idle_timeout: Duration,
    /// How long a request waits for a node that is starting. Only tests choose another time than [`HOLD`].
    pub(crate) hold: Duration,
}

impl Settings {
    pub(crate) fn plain(origins: Vec<String>) -> Self {
        Self { origins, tls: None, memory: memory::DEFAULT, idle_timeout: SILENCE_MAX, hold: HOLD }
    }
}

/// The state that all connections of a server share.
pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) memory: Memory,
    pub(crate) counters: Counters,
    pub(crate) started: SystemTime,
    pub(crate) turns: Turns,
    /// The file descriptors outside the reserve.
    descriptors: Arc<Pool>,
    /// Answers until there are `routes`.
    starting: Starting,
    routes: watch::Sender<Option<Arc<Routes>>>,
    memory_warning: Warning,
}

impl Shared {
    /// Counts and logs a refusal for lack of memory, and returns its reason.
    pub(crate) fn out_of_memory(&self, peer: SocketAddr, purpose: &str) -> String {
        self.counters.memory_refusals.fetch_add(1, Ordering::Relaxed);
        let reason = format!(
            "this token's clients have used up their share of the node's memory for {purpose}: \
             try again, keep fewer of them open, or raise --http-memory"
        );
        if self.memory_warning.is_due() {
            tracing::warn!("refusing {peer}: {reason}");
        }
        reason
    }

    pub(crate) fn note_eviction(&self, peer: SocketAddr) {
        self.counters.evictions.fetch_add(1, Ordering::Relaxed);
        if self.memory_warning.is_due() {
            tracing::warn!(
                "disconnecting {peer}, which has stalled while others need its memory or file descriptor"
            );
        }
    }

    /// Counts a connection toward a token's share of the file descriptors.
    pub(crate) fn descriptor(&self, account: Account) -> Result<Lease, &'static str> {
        self.descriptors.try_take(account, 1).ok_or(
            "this token's clients have used up their share of the node's file descriptors: \
             keep fewer connections open, or raise `ulimit -n` or LimitNOFILE",
        )
    }
}

#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) connections: AtomicU64,
    /// Responses with a status of 400 or more, by status.
    pub(crate) errors: Mutex<BTreeMap<u16, u64>>,
    /// Requests and connections that were refused for lack of memory.
    pub(crate) memory_refusals: AtomicU64,
    pub(crate) evictions: AtomicU64,
    pub(crate) redis: redis_counters::Counters,
    /// The groups of event streams that exist, and the bytes that they have encoded.
    pub(crate) stream_groups: AtomicU64,
    pub(crate) encoded_bytes: AtomicU64,
}

/// A warning that clients can cause, and that they must not flood the log with.
#[derive(Default, Debug)]
pub(crate) struct Warning(Mutex<Option<Instant>>);

impl Warning {
    pub(crate) fn is_due(&self) -> bool {
        let mut last = lock(&self.0);
        let is_due = last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    shared: Arc<Shared>,
    accepting: JoinHandle<()>,
    /// Each connection has a receiver until it has sent its last response.
    stopping: watch::Sender<()>,
}

impl Server {
    /// Listens. Until it gets its [routes](Self::route), it answers for a node that is starting.
    pub(crate) fn start(address: SocketAddr, settings: Settings) -> io::Result<Self> {
        let listener = bind(address)?;
        let shared = Arc::new(Shared {
            memory: Memory::new(settings.memory),
            settings,
            counters: Counters::default(),
            started: SystemTime::now(),
            turns: Turns::new(),
            descriptors: Pool::of_items(system::files_max() - reserve(system::files_max())),
            starting: Starting::default(),
            routes: watch::Sender::new(None),
            memory_warning: Warning::default(),
        });
        let (address, stopping) = (listener.local_addr()?, watch::Sender::new(()));
        let accepting = accept(listener, shared.clone(), stopping.clone());
        let accepting = tokio::spawn(essential("the HTTP listener", accepting));
        Ok(Self { address, shared, accepting, stopping })
    }

    pub(crate) fn url(&self) -> String {
        let scheme = if self.shared.settings.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    pub(crate) fn starting(&self) -> &Starting {
        &self.shared.starting
    }

    /// From now on, these routes answer, also on the connections that are open.
    pub(crate) fn route(&self, routes: impl Into<Routes>) {
        self.shared.routes.send_replace(Some(Arc::new(routes.into())));
    }

    /// Closes the port, and gives open requests a moment to finish.
    pub(crate) async fn stop(self) {
        self.accepting.abort();
        _ = self.accepting.await;
        self.stopping.send_replace(());
        _ = timeout(GRACE, self.stopping.closed()).await;
    }
}

pub(crate) fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Keeps the kernel from taking megabytes for a client that reads slowly. A container's limit counts that memory, but no pool
/// does. Bytes that are on their way to the client don't count as unsent, so the limit doesn't cap the speed of a long round trip.
pub(crate) fn limit_unsent(stream: &TcpStream) {
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_MAX);
    #[cfg(not(target_os = "linux"))]
    let _ = (stream, UNSENT_MAX);
}

fn reserve(files_max: u64) -> u64 {
    RESERVE.min(files_max / 4)
}

/// A new descriptor has the lowest free number, so all below it are in use.
pub(crate) fn is_in_reserve(stream: &TcpStream) -> bool {
    let limit = system::files_max();
    stream.as_raw_fd() as u64 >= limit - reserve(limit)
}

/// Moves a connection to the descriptor of the oldest client that hasn't shown a token, if there is one.
async fn replace_stranger(stream: TcpStream, shared: &Shared) -> TcpStream {
    let Some(stranger) = shared.memory.connections.evict_oldest() else { return stream };
    _ = timeout(CLOSE_MAX, stranger.closed.notified()).await;
    let copy = stream.as_fd().try_clone_to_owned();
    copy.and_then(|copy| TcpStream::from_std(copy.into())).unwrap_or(stream)
}

/// Accepts a connection. It is only [in the reserve](is_in_reserve) if no stranger could make way for it.
pub(crate) async fn next_client(
    listener: &TcpListener,
    shared: &Shared,
    warning: &Warning,
) -> (TcpStream, SocketAddr) {
    loop {
        let (mut stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) if error.kind() == ErrorKind::ConnectionAborted => continue,
            Err(error) => {
                if warning.is_due() {
                    tracing::warn!("can't accept a client: {error}");
                }
                sleep(ERROR_PAUSE).await;
                continue;
            }
        };
        if is_in_reserve(&stream) {
            stream = replace_stranger(stream, shared).await;
        }
        return (stream, peer);
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>, stopping: watch::Sender<()>) {
    let (mut in_reserve, warning) = (JoinSet::new(), Warning::default());
    loop {
        let (stream, peer) = next_client(&listener, &shared, &warning).await;
        let is_in_reserve = is_in_reserve(&stream);
        let connection = Connection::open(shared.clone(), peer, is_in_reserve).await;
        let served = transport::serve(stream, connection, stopping.subscribe());
        if !is_in_reserve {
            tokio::spawn(served);
            continue;
        }
        if warning.is_due() {
            tracing::warn!("{CROWDED}");
        }
        in_reserve.spawn(timeout(RESERVE_TIME, served));
        if in_reserve.len() as u64 >= reserve(system::files_max()) / 2 {
            in_reserve.join_next().await;
        }
    }
}
