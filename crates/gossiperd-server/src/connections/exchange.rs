//! Accounts for the memory of a connection, and of each request on it.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::{Duration, Instant};

use axum::body::{Body, HttpBody as _, to_bytes};
use axum::extract::Request;
use axum::http::{StatusCode, Version};
use axum::response::Response;
use bytes::Bytes;
use futures_util::StreamExt as _;
use tokio::time::timeout;

use super::{Shared, Shortcut};
use crate::memory::{Account, Holder, Lease, Pool, lock};
use crate::refusal::Refusal;

/// Bodies of up to this size count toward their request, and never wait for memory.
pub(crate) const SMALL: usize = 16 << 10;
/// hyper's two buffers of 8 KiB, and the connection's task.
const CONNECTION_BYTES: usize = 20 << 10;
/// A request's handler, or a stream's cursor.
const REQUEST_BYTES: usize = 6 << 10;
/// Parsed, each `a.` of a pattern takes up to about 80 bytes.
const BYTES_PER_QUERY_BYTE: usize = 40;
/// How long a request waits for memory. Clients that have stalled are evicted well before.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(10);

/// A connection belongs to the strangers at first, and then to the token of its latest request.
pub(super) struct Connection {
    pub(super) shared: Arc<Shared>,
    pub(super) holder: Arc<Holder>,
    /// It has one of the last file descriptors, which are for probes.
    pub(super) is_in_reserve: bool,
    pub(super) shortcut: Arc<Shortcut>,
    peer: SocketAddr,
    lease: Mutex<Lease>,
    /// Only while tokens compete for descriptors.
    descriptor: Mutex<Option<Lease>>,
    activity: Mutex<Activity>,
}

#[derive(Default)]
struct Activity {
    /// Exchanges that exist, and how many of them are streams.
    open: usize,
    streams: usize,
    /// When the last exchange ended.
    ended_at: Option<Instant>,
    /// Whether hyper has read the end of the input. With TLS, that end can come before the socket's.
    has_input_ended: bool,
    /// Waits until only streams are open.
    waiter: Option<Waker>,
}

impl Connection {
    pub(super) async fn open(
        shared: Arc<Shared>,
        peer: SocketAddr,
        is_in_reserve: bool,
    ) -> Arc<Self> {
        let holder = Holder::new();
        let mut lease = shared.memory.connections.take(Account::Strangers, CONNECTION_BYTES).await;
        // Connections in the reserve end soon anyway, and probes must not evict each other.
        if !is_in_reserve {
            lease.make_evictable(&holder);
        }
        shared.counters.connections.fetch_add(1, Ordering::Relaxed);
        let (lease, descriptor, activity) = (Mutex::new(lease), Mutex::default(), Mutex::default());
        let shortcut = Arc::default();
        Arc::new(Self {
            shared,
            holder,
            is_in_reserve,
            shortcut,
            peer,
            lease,
            descriptor,
            activity,
        })
    }

    /// Accounts for buffers that last as long as the connection.
    pub(super) fn try_grow(&self, bytes: usize) -> Result<(), Refusal> {
        let fits = lock(&self.lease).try_grow(bytes);
        if fits { Ok(()) } else { Err(self.out_of_memory("connections")) }
    }

    /// The same for a new connection, which can wait and evict other strangers.
    pub(super) async fn grow(&self, bytes: usize) -> Result<(), Refusal> {
        let pool = &self.shared.memory.connections;
        let _room = self.wait_for(pool, Account::Strangers, bytes, "connections").await?;
        let mut lease = lock(&self.lease);
        let bytes = lease.bytes() + bytes;
        lease.settle(bytes);
        if !self.is_in_reserve {
            lease.make_evictable(&self.holder);
        }
        Ok(())
    }

    async fn wait_for(
        &self,
        pool: &Arc<Pool>,
        account: Account,
        bytes: usize,
        purpose: &str,
    ) -> Result<Lease, Refusal> {
        timeout(WAIT_MAX, pool.take(account, bytes)).await.map_err(|_| self.out_of_memory(purpose))
    }

    fn out_of_memory(&self, purpose: &str) -> Refusal {
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, self.shared.out_of_memory(self.peer, purpose))
    }

    pub(super) fn note_eviction(&self) {
        self.shared.note_eviction(self.peer);
    }

    pub(super) fn is_used(&self) -> bool {
        let activity = lock(&self.activity);
        activity.open > 0 || activity.ended_at.is_some()
    }

    /// Whether there has been no request for this long.
    pub(super) fn is_idle_for(&self, time: Duration) -> bool {
        let activity = lock(&self.activity);
        activity.open == 0 && activity.ended_at.is_none_or(|at| at.elapsed() >= time)
    }

    /// Notes the end of the input. Returns whether a response that will end by itself is under way. If so, the waker learns
    /// of its end.
    pub(super) fn end_input(&self, waker: &Waker) -> bool {
        let mut activity = lock(&self.activity);
        activity.has_input_ended = true;
        activity.waiter = Some(waker.clone());
        activity.open > activity.streams
    }

    fn change(&self, change: impl FnOnce(&mut Activity)) {
        let mut activity = lock(&self.activity);
        change(&mut activity);
        if let Some(waiter) = activity.waiter.take() {
            waiter.wake();
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.counters.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A request, from its headers until the kernel has taken the end of its response.
///
/// Each request has one among its extensions. A handler that builds a large response must first
/// [reserve](Self::reserve_response) memory for it. Work on another thread must keep the exchange alive,
/// so its memory stays accounted for if the client leaves.
pub(crate) struct Exchange {
    connection: Arc<Connection>,
    /// An unread body holds up the whole connection; see `intake.rs`.
    pub(crate) is_http2: bool,
    /// Only HTTP/1.1 sends a body of unknown length in chunks.
    has_chunks: bool,
    state: Mutex<State>,
}

struct State {
    lease: Lease,
    response: Option<Lease>,
    is_stream: bool,
}

impl Exchange {
    /// `buffered` is how much of the body the connection may buffer besides its own buffers.
    pub(super) fn begin(
        connection: &Arc<Connection>,
        request: &Request,
        buffered: usize,
    ) -> Result<Arc<Self>, Refusal> {
        let (uri, headers) = (request.uri(), request.headers().iter());
        let head: usize = headers.map(|(name, value)| name.as_str().len() + value.len()).sum();
        let query = BYTES_PER_QUERY_BYTE * uri.query().map_or(0, str::len);
        let bytes = REQUEST_BYTES + 2 * (head + uri.path().len()) + query + buffered;
        // Behind a proxy, the connection's last request may have had another token.
        let (pool, last) =
            (&connection.shared.memory.connections, lock(&connection.lease).account());
        let lease = pool.try_take(last, bytes).or_else(|| pool.try_take(Account::Strangers, bytes));
        let lease = lease.ok_or_else(|| connection.out_of_memory("connections"))?;
        connection.change(|activity| activity.open += 1);
        let state = Mutex::new(State { lease, response: None, is_stream: false });
        let is_http2 = request.version() == Version::HTTP_2;
        let has_chunks = request.version() == Version::HTTP_11;
        Ok(Arc::new(Self { connection: connection.clone(), is_http2, has_chunks, state }))
    }

    pub(crate) fn of(request: &Request) -> Arc<Self> {
        request.extensions().get::<Arc<Self>>().expect("each request has an exchange").clone()
    }

    pub(crate) fn server(&self) -> &Arc<Shared> {
        &self.connection.shared
    }

    pub(crate) fn peer(&self) -> SocketAddr {
        self.connection.peer
    }

    /// Whether the client has closed the connection, or at least its sending side.
    pub(crate) fn has_client_closed(&self) -> bool {
        let has_input_ended = lock(&self.connection.activity).has_input_ended;
        has_input_ended || self.connection.shortcut.has_peer_closed()
    }

    /// For the body of a response of unknown length.
    pub(crate) fn shortcut(&self) -> Option<Arc<Shortcut>> {
        let is_possible = self.has_chunks && self.server().settings.tls.is_none();
        is_possible.then(|| self.connection.shortcut.clone())
    }

    pub(crate) fn holder(&self) -> &Arc<Holder> {
        &self.connection.holder
    }

    pub(crate) fn account(&self) -> Account {
        lock(&self.state).lease.account()
    }

    /// Lets a token pay for the request and its connection.
    pub(crate) fn assign(&self, account: Account) -> Result<(), Refusal> {
        let fits = lock(&self.state).lease.try_transfer(account)
            && lock(&self.connection.lease).try_transfer(account);
        if fits { Ok(()) } else { Err(self.connection.out_of_memory("connections")) }
    }

    /// Counts the connection toward a token's share of the file descriptors. With a low limit, those
    /// run out before the memory does.
    pub(crate) fn assign_descriptor(&self, account: Account) -> Result<(), Refusal> {
        let mut descriptor = lock(&self.connection.descriptor);
        if descriptor.as_ref().is_none_or(|lease| lease.account() != account) {
            *descriptor = None;
            let refusal = |why: &str| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why.into());
            *descriptor = Some(self.server().descriptor(account).map_err(refusal)?);
        }
        Ok(())
    }

    /// Accounts for memory that lasts as long as the request.
    pub(crate) fn try_grow(&self, bytes: usize) -> Result<(), Refusal> {
        let fits = lock(&self.state).lease.try_grow(bytes);
        if fits { Ok(()) } else { Err(self.connection.out_of_memory("connections")) }
    }

    pub(crate) async fn reserve_upload(&self, bytes: usize) -> Result<Lease, Refusal> {
        let pool = &self.server().memory.uploads;
        if self.is_http2 {
            let lease = pool.try_take(self.account(), bytes);
            return lease.ok_or_else(|| self.connection.out_of_memory("uploads"));
        }
        self.connection.wait_for(pool, self.account(), bytes, "uploads").await
    }

    /// Reserves the most that building the response can take. The rest returns when it is built.
    pub(crate) async fn reserve_response(&self, bytes: usize) -> Result<(), Refusal> {
        if bytes <= SMALL {
            return self.try_grow(bytes);
        }
        let pool = &self.server().memory.responses;
        let lease = self.connection.wait_for(pool, self.account(), bytes, "responses").await?;
        lock(&self.state).response = Some(lease);
        Ok(())
    }

    /// Lets others use the response's memory during a long wait, and then reserves it again. That can't
    /// fail, because the request may have taken effect. It ends, because slow clients are evicted.
    pub(crate) async fn lend_response<T>(&self, wait: impl Future<Output = T>) -> T {
        let bytes = lock(&self.state).response.take().map(|lease| lease.bytes());
        let result = wait.await;
        if let Some(bytes) = bytes {
            let lease = self.server().memory.responses.take(self.account(), bytes).await;
            lock(&self.state).response = Some(lease);
        }
        result
    }

    /// Returns bytes for the client, which keep their part of the lease until they are sent.
    pub(crate) fn outgoing(&self, bytes: Bytes, mut lease: Lease) -> Bytes {
        lease.settle(bytes.len());
        lease.make_evictable(&self.connection.holder);
        Leased::bytes(bytes, lease)
    }

    /// Ties the exchange to the body of its response.
    pub(crate) async fn finish(self: Arc<Self>, response: Response) -> Result<Response, Refusal> {
        let (head, body) = response.into_parts();
        if body.size_hint().exact().is_none() {
            lock(&self.state).is_stream = true;
            self.connection.change(|activity| activity.streams += 1);
            let chunks = body.into_data_stream().inspect(move |_| {
                let _alive = &self;
            });
            return Ok(Response::from_parts(head, Body::from_stream(chunks)));
        }
        // The body is complete, so this neither waits nor fails.
        let bytes = to_bytes(body, usize::MAX).await.unwrap_or_default();
        let reserved = lock(&self.state).response.take();
        if bytes.len() <= SMALL {
            return Ok(Response::from_parts(head, self.finish_small(bytes).into()));
        }
        // Only reads have large responses without a reservation, so they can still be refused.
        let pool = &self.server().memory.responses;
        let lease = reserved.or_else(|| pool.try_take(self.account(), bytes.len()));
        let lease = lease.ok_or_else(|| self.connection.out_of_memory("responses"))?;
        let bytes = self.outgoing(bytes, lease);
        Ok(Response::from_parts(head, Leased::bytes(bytes, self).into()))
    }

    /// The same for a complete body of up to [`SMALL`] bytes.
    pub(crate) fn finish_small(self: Arc<Self>, body: Bytes) -> Bytes {
        {
            let lease = &mut lock(&self.state).lease;
            lease.settle(lease.bytes() + body.len());
        }
        Leased::bytes(body, self)
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        let is_stream = lock(&self.state).is_stream;
        self.connection.change(|activity| {
            activity.open -= 1;
            activity.streams -= usize::from(is_stream);
            activity.ended_at = Some(Instant::now());
        });
    }
}

/// Bytes together with what accounts for them.
pub(crate) struct Leased<T> {
    bytes: Bytes,
    _lease: T,
}

impl<T: Send + 'static> Leased<T> {
    /// The lease ends with the last slice of the result.
    pub(crate) fn bytes(bytes: Bytes, lease: T) -> Bytes {
        Bytes::from_owner(Self { bytes, _lease: lease })
    }
}

impl<T> AsRef<[u8]> for Leased<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
