//! Accounts for the memory and the file descriptor of a connection, in the HTTP server's pools.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use gossiper_net::channels::Freeze;
use tokio::time::timeout;

use super::commands::Name;
use super::{Cut, Shared};
use crate::connections::WAIT_MAX;
use crate::guard::Caller;
use crate::memory::{Account, Holder, Lease, Pool};

/// The size of the read buffer, unless a command needs more.
pub(super) const BUFFER: usize = 16 << 10;
/// That buffer, the connection's task, and its outlet with a short queue.
const CONNECTION_BYTES: usize = BUFFER + (8 << 10);

/// The other end of a connection.
pub(super) struct Client {
    pub(super) shared: Arc<Shared>,
    pub(super) holder: Arc<Holder>,
    pub(super) id: u64,
    pub(super) peer: SocketAddr,
}

impl Client {
    /// Counts and logs that the node closes the connection.
    pub(super) fn note_cut(&self, cut: Cut) {
        self.shared.counters().cuts[cut as usize].fetch_add(1, Relaxed);
        if self.shared.cut_warnings[cut as usize].is_due() {
            let why = match (cut, self.shared.recent_freeze()) {
                (Cut::Lagged, Some(Freeze { length, .. })) => format!(
                    "the node was frozen for {} s, and messages have become too old meanwhile",
                    length.as_secs()
                ),
                _ => cut.explanation().into(),
            };
            tracing::warn!(
                "disconnecting the Redis client {}: {why}; this is logged at most once a minute",
                self.peer
            );
        }
    }

    /// Logs the refusal of a command, if it is the first of its kind.
    pub(super) fn note_refusal(&self, name: Name, error: &str) {
        self.shared.refusals.log(self, name, error);
    }

    /// Logs the refusal of a message or a command that is too large, and returns its error. Frameworks rarely show
    /// such errors where they take effect.
    pub(super) fn too_large(&self, reason: String) -> String {
        if self.shared.size_warning.is_due() {
            tracing::warn!(
                "refusing a command of the Redis client {}: {reason}; this is logged at most once a minute",
                self.peer
            );
        }
        format!("ERR {reason}")
    }

    pub(super) async fn reserve_response(
        &self,
        account: Account,
        bytes: usize,
    ) -> Result<Lease, String> {
        self.wait_for(&self.shared.http.memory.responses, account, bytes, "responses").await
    }

    async fn wait_for(
        &self,
        pool: &Arc<Pool>,
        account: Account,
        bytes: usize,
        purpose: &str,
    ) -> Result<Lease, String> {
        let lease = timeout(WAIT_MAX, pool.take(account, bytes)).await;
        lease.map_err(|_| self.out_of_memory(purpose))
    }

    /// Counts and logs a refusal for lack of memory, and returns its error.
    fn out_of_memory(&self, purpose: &str) -> String {
        format!("OOM {}", self.shared.http.out_of_memory(self.peer, purpose))
    }
}

/// A connection belongs to the strangers, who can be evicted, until it has a token.
pub(super) struct Budget {
    pub(super) client: Arc<Client>,
    /// That of its token.
    account: Account,
    /// The buffers. From the first subscription on, the token's [subscribers](Account::subscribers) pay for them, and for
    /// the descriptor.
    lease: Lease,
    /// Only for a subscriber, or while tokens compete for descriptors.
    descriptor: Option<Lease>,
}

impl Budget {
    pub(super) async fn open(shared: Arc<Shared>, id: u64, peer: SocketAddr) -> Self {
        let pool = &shared.http.memory.connections;
        let mut lease = pool.take(Account::Strangers, CONNECTION_BYTES).await;
        let holder = Holder::new();
        lease.make_evictable(&holder);
        shared.counters().connections.fetch_add(1, Relaxed);
        let client = Arc::new(Client { shared, holder, id, peer });
        Self { client, account: Account::Strangers, lease, descriptor: None }
    }

    /// Lets the caller's token pay from now on.
    pub(super) fn assign(&mut self, caller: &Caller) -> Result<(), String> {
        let account = caller.account();
        if caller.has_rivals() {
            self.descriptor = self.descriptor_for(account)?.or(self.descriptor.take());
        }
        if !self.lease.try_transfer(account) {
            return Err(self.client.out_of_memory("connections"));
        }
        self.account = account;
        Ok(())
    }

    /// Accounts for the buffers of a stranger, who may wait for that and evict others.
    pub(super) async fn grow(&mut self, bytes: usize) -> Result<(), String> {
        let pool = &self.client.shared.http.memory.connections;
        let _room = self.client.wait_for(pool, self.account, bytes, "connections").await?;
        self.lease.settle(self.lease.bytes() + bytes);
        self.lease.make_evictable(&self.client.holder);
        Ok(())
    }

    pub(super) fn reserve_subscriptions(&mut self, bytes: usize) -> Result<Lease, String> {
        let (pool, account) =
            (&self.client.shared.http.memory.connections, self.account.subscribers());
        let lease = pool.try_take(account, bytes);
        let lease = lease.ok_or_else(|| self.client.out_of_memory("subscriptions"))?;
        let descriptor = self.descriptor_for(account)?;
        if !self.lease.try_transfer(account) {
            return Err(self.client.out_of_memory("subscriptions"));
        }
        self.descriptor = descriptor.or(self.descriptor.take());
        Ok(lease)
    }

    /// Counts the connection toward an account's share of the file descriptors, unless it counts there already.
    fn descriptor_for(&self, account: Account) -> Result<Option<Lease>, String> {
        if self.descriptor.as_ref().is_some_and(|it| it.account() == account) {
            return Ok(None);
        }
        self.client.shared.http.descriptor(account).map(Some).map_err(|why| format!("OOM {why}"))
    }

    pub(super) async fn reserve_upload(&self, bytes: usize) -> Result<Lease, String> {
        self.client
            .wait_for(&self.client.shared.http.memory.uploads, self.account, bytes, "uploads")
            .await
    }

    pub(super) fn try_reserve_response(&self, bytes: usize) -> Option<Lease> {
        self.client.shared.http.memory.responses.try_take(self.account, bytes)
    }
}

impl Drop for Budget {
    fn drop(&mut self) {
        self.client.shared.counters().connections.fetch_sub(1, Relaxed);
    }
}
