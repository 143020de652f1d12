//! Limits the memory that clients can make the node hold.
//!
//! Whatever holds memory for a client first takes a [`Lease`] from a [`Pool`], on the [`Account`] of
//! the client's token. One rule keeps a token from starving the others: an account gets at most three
//! quarters of what the other accounts leave.
//!
//! A lease whose end depends on the client is *evictable*. While no request waits for memory, such a
//! client may be as slow as it likes. Otherwise, it loses its connection. A request that only waits its
//! turn behind [brief](Pool::take_briefly) leases evicts no client.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::time::timeout;

/// With the default, one token can have about 9,000 streams.
pub(crate) const DEFAULT: u64 = 600_000_000;
/// With less, the largest batch and the largest page wouldn't fit.
pub(crate) const MINIMUM: u64 = 120_000_000;
/// A client that sends no request with a token is evictable after this time. It is a guess.
const STRANGER_PATIENCE: Duration = Duration::from_secs(1);
/// A client that reads nothing is evictable after this time. TCP has retransmitted four times by then.
const READER_PATIENCE: Duration = Duration::from_secs(5);
/// After this time, even a client that keeps reading a little is evictable.
const HOLD_MAX: Duration = Duration::from_secs(60);
/// How often a waiter looks for clients that have become evictable.
const POLL: Duration = Duration::from_millis(250);

/// The pools are separate, so slow uploads don't hold up streams, and open streams always have room
/// for their events.
pub(crate) struct Memory {
    /// Connections and requests, with their buffers, headers, and small bodies.
    pub(crate) connections: Arc<Pool>,
    pub(crate) uploads: Arc<Pool>,
    /// Pages, values, and events, until the kernel has taken them.
    pub(crate) responses: Arc<Pool>,
}

impl Memory {
    pub(crate) fn new(bytes: u64) -> Self {
        let fifth = usize::try_from(bytes).unwrap_or(usize::MAX) / 5;
        Self {
            connections: Pool::new(3 * fifth, STRANGER_PATIENCE),
            uploads: Pool::new(fifth, READER_PATIENCE),
            responses: Pool::new(fifth, READER_PATIENCE),
        }
    }

    /// The pools with their labels in metrics.
    pub(crate) fn pools(&self) -> [(&'static str, &Pool); 3] {
        [
            ("connections", &self.connections),
            ("uploads", &self.uploads),
            ("responses", &self.responses),
        ]
    }
}

/// The payer of a lease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Account {
    /// Clients that haven't been admitted, and probes.
    Strangers,
    /// All clients of an API without tokens.
    Local,
    /// The beginning of the token's hash.
    Token([u8; 8]),
    /// The Redis subscribers of a token, or of a port without tokens. They hold their memory for as long as they
    /// like, so on their token's account, they could lock out its publishers.
    Subscribers(Option<[u8; 8]>),
    /// The messages for Redis clients, which the subscribers of all tokens share.
    Channels,
}

impl Account {
    /// The payer for the connections and the subscriptions of this account's Redis subscribers.
    pub(crate) fn subscribers(self) -> Self {
        match self {
            Self::Local => Self::Subscribers(None),
            Self::Token(hash) => Self::Subscribers(Some(hash)),
            other => other,
        }
    }
}

/// The part of a connection that a pool needs to evict it.
pub(crate) struct Holder {
    pub(crate) evicted: Notify,
    /// The connection has given up its file descriptor.
    pub(crate) closed: Notify,
    /// When the kernel last took bytes for the client.
    wrote_at: Mutex<Instant>,
}

impl Holder {
    pub(crate) fn new() -> Arc<Self> {
        let wrote_at = Mutex::new(Instant::now());
        Arc::new(Self { evicted: Notify::new(), closed: Notify::new(), wrote_at })
    }

    pub(crate) fn has_written(&self) {
        *lock(&self.wrote_at) = Instant::now();
    }
}

pub(crate) struct Pool {
    pub(crate) limit: usize,
    /// How long the holder of an evictable lease may make no progress.
    patience: Duration,
    state: Mutex<State>,
    freed: Notify,
}

#[derive(Default)]
struct State {
    /// The sum of `held`.
    used: usize,
    /// Has no zeros, so it doesn't grow with the tokens of the past.
    held: BTreeMap<Account, usize>,
    /// The waiters of an account take turns, so small leases can't starve large ones.
    queues: BTreeMap<Account, Weak<tokio::sync::Mutex<()>>>,
    /// Each brief lease of an account has a clone.
    brief: BTreeMap<Account, Weak<()>>,
    evictable: BTreeMap<Ticket, Evictable>,
    tickets: u64,
}

/// Sorts evictable leases by age.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ticket {
    since: Instant,
    number: u64,
}

struct Evictable {
    account: Account,
    bytes: usize,
    holder: Arc<Holder>,
}

/// No code panics while it holds one of these locks.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl State {
    fn held(&self, account: Account) -> usize {
        self.held.get(&account).copied().unwrap_or(0)
    }

    fn add(&mut self, account: Account, bytes: usize) {
        if bytes > 0 {
            self.used += bytes;
            *self.held.entry(account).or_default() += bytes;
        }
    }

    fn subtract(&mut self, account: Account, bytes: usize) {
        self.used -= bytes;
        match self.held(account) - bytes {
            0 => self.held.remove(&account),
            rest => self.held.insert(account, rest),
        };
    }

    /// Adds bytes to an account if they fit into its share.
    fn try_add(&mut self, account: Account, bytes: usize, limit: usize) -> bool {
        let held = self.held(account);
        let left_by_others = limit.saturating_sub(self.used - held);
        let fits = held + bytes <= left_by_others / 4 * 3;
        if fits {
            self.add(account, bytes);
        }
        fits
    }

    fn ticket(&mut self) -> Ticket {
        self.tickets += 1;
        Ticket { since: Instant::now(), number: self.tickets }
    }

    fn queue(&self, account: Account) -> Option<Arc<tokio::sync::Mutex<()>>> {
        self.queues.get(&account)?.upgrade()
    }
}

impl Pool {
    /// A pool of something other than bytes, to which the same rule applies.
    pub(crate) fn of_items(count: u64) -> Arc<Self> {
        Self::new(usize::try_from(count).unwrap_or(usize::MAX), HOLD_MAX)
    }

    fn new(limit: usize, patience: Duration) -> Arc<Self> {
        Arc::new(Self { limit, patience, state: Mutex::default(), freed: Notify::new() })
    }

    pub(crate) fn used(&self) -> usize {
        lock(&self.state).used
    }

    /// The bytes must have been added to the account.
    fn lease(self: &Arc<Self>, account: Account, bytes: usize) -> Lease {
        Lease { pool: self.clone(), account, bytes, ticket: None, brief: None }
    }

    /// For bytes that are already in memory, and so must not wait for their turn.
    pub(crate) fn try_take(self: &Arc<Self>, account: Account, bytes: usize) -> Option<Lease> {
        let fits = lock(&self.state).try_add(account, bytes, self.limit);
        fits.then(|| self.lease(account, bytes))
    }

    /// Waits until the bytes fit into the account's share. This method is cancel safe.
    pub(crate) async fn take(self: &Arc<Self>, account: Account, bytes: usize) -> Lease {
        let queue = {
            let mut state = lock(&self.state);
            match state.queue(account) {
                Some(queue) => queue,
                None if state.try_add(account, bytes, self.limit) => {
                    return self.lease(account, bytes);
                }
                None => {
                    let queue = Arc::default();
                    state.queues.insert(account, Arc::downgrade(&queue));
                    queue
                }
            }
        };
        let _turn = queue.lock().await;
        loop {
            let freed = self.freed.notified();
            if let Some(lease) = self.try_take(account, bytes) {
                return lease;
            }
            self.evict(account, bytes, Instant::now());
            _ = timeout(POLL, freed).await;
        }
    }

    /// Like [`take`](Self::take), for an estimate that the node soon [settles](Lease::settle) or drops, whatever the client does.
    pub(crate) async fn take_briefly(self: &Arc<Self>, account: Account, bytes: usize) -> Lease {
        let mut lease = self.take(account, bytes).await;
        let mut state = lock(&self.state);
        let brief = state.brief.get(&account).and_then(Weak::upgrade).unwrap_or_default();
        state.brief.insert(account, Arc::downgrade(&brief));
        lease.brief = Some(brief);
        lease
    }

    /// Evicts the oldest clients that make no progress, until they hold `bytes` together. Accounts that
    /// hold less than the waiter's are left alone.
    fn evict(&self, waiter: Account, bytes: usize, now: Instant) {
        let state = lock(&self.state);
        if state.brief.contains_key(&waiter) {
            return;
        }
        let mut freed = 0;
        for (ticket, lease) in &state.evictable {
            if freed >= bytes || now < ticket.since + self.patience {
                break;
            }
            let is_stalled = now >= *lock(&lease.holder.wrote_at) + self.patience;
            let is_overdue = now >= ticket.since + HOLD_MAX;
            if (is_stalled || is_overdue) && state.held(lease.account) >= state.held(waiter) {
                lease.holder.evicted.notify_one();
                freed += lease.bytes;
            }
        }
    }

    /// Evicts the holder of the oldest evictable lease, unless that is still new.
    pub(crate) fn evict_oldest(&self) -> Option<Arc<Holder>> {
        let mut state = lock(&self.state);
        let oldest = state.evictable.first_entry();
        let holder = oldest.filter(|it| it.key().since.elapsed() >= self.patience)?.remove().holder;
        holder.evicted.notify_one();
        Some(holder)
    }

    /// Changes the state in a way that may free memory.
    fn release<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.state);
        let result = change(&mut state);
        state.queues.retain(|_, queue| queue.strong_count() > 0);
        state.brief.retain(|_, brief| brief.strong_count() > 0);
        if !state.queues.is_empty() {
            self.freed.notify_waiters();
        }
        result
    }
}

/// Bytes of a pool. They return to it when this is dropped.
pub(crate) struct Lease {
    pool: Arc<Pool>,
    account: Account,
    bytes: usize,
    ticket: Option<Ticket>,
    brief: Option<Arc<()>>,
}

impl Lease {
    pub(crate) fn account(&self) -> Account {
        self.account
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    #[must_use]
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        let fits = lock(&self.pool.state).try_add(self.account, bytes, self.pool.limit);
        if fits {
            self.bytes += bytes;
        }
        fits
    }

    /// Moves some of its bytes to a new lease.
    pub(crate) fn split(&mut self, bytes: usize) -> Self {
        self.bytes = self.bytes.checked_sub(bytes).expect("a part is no larger than its lease");
        self.pool.lease(self.account, bytes)
    }

    /// Takes over the bytes of another lease of the same pool and account.
    pub(crate) fn merge(&mut self, mut other: Self) {
        debug_assert!(self.account == other.account && Arc::ptr_eq(&self.pool, &other.pool));
        self.bytes += std::mem::take(&mut other.bytes);
    }

    /// Replaces an estimate with the real size, whether that fits or not.
    pub(crate) fn settle(&mut self, bytes: usize) {
        self.brief = None;
        self.pool.release(|state| {
            state.subtract(self.account, self.bytes);
            state.add(self.account, bytes);
        });
        self.bytes = bytes;
    }

    /// Lets another account pay, if that has room. The lease is then no longer evictable.
    #[must_use]
    pub(crate) fn try_transfer(&mut self, account: Account) -> bool {
        if account == self.account {
            return true;
        }
        self.pool.release(|state| {
            state.subtract(self.account, self.bytes);
            if !state.try_add(account, self.bytes, self.pool.limit) {
                state.add(self.account, self.bytes);
                return false;
            }
            self.account = account;
            if let Some(ticket) = self.ticket.take() {
                state.evictable.remove(&ticket);
            }
            true
        })
    }

    /// Says that closing the holder's connection would end this lease.
    pub(crate) fn make_evictable(&mut self, holder: &Arc<Holder>) {
        let mut state = lock(&self.pool.state);
        let new = state.ticket();
        let lease = Evictable { account: self.account, bytes: self.bytes, holder: holder.clone() };
        state.evictable.insert(*self.ticket.get_or_insert(new), lease);
    }

    /// Lets one of several holders keep this lease. The bytes count once, and each holder is evictable for them.
    pub(crate) fn share_with(self: &Arc<Self>, holder: &Arc<Holder>) -> SharedLease {
        let mut state = lock(&self.pool.state);
        let ticket = state.ticket();
        let lease = Evictable { account: self.account, bytes: self.bytes, holder: holder.clone() };
        state.evictable.insert(ticket, lease);
        SharedLease { lease: self.clone(), ticket }
    }
}

/// One holder's claim to a lease, which ends with the last claim.
pub(crate) struct SharedLease {
    lease: Arc<Lease>,
    ticket: Ticket,
}

impl Drop for SharedLease {
    fn drop(&mut self) {
        // A waiter that has evicted this holder must go on to the next one.
        self.lease.pool.release(|state| state.evictable.remove(&self.ticket));
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.brief = None;
        self.pool.release(|state| {
            state.subtract(self.account, self.bytes);
            if let Some(ticket) = self.ticket {
                state.evictable.remove(&ticket);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::iter;
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    const A: Account = Account::Token([1; 8]);
    const B: Account = Account::Token([2; 8]);

    fn fill(pool: &Arc<Pool>, account: Account) -> Vec<Lease> {
        iter::from_fn(|| pool.try_take(account, 100)).collect()
    }

    #[test]
    fn each_account_leaves_a_quarter_to_the_others() {
        let pool = Pool::new(6_400, READER_PATIENCE);
        let mut leases = [A, B, Account::Strangers].map(|account| fill(&pool, account));
        assert_eq!(leases.each_ref().map(Vec::len), [48, 12, 3]);
        assert!(!leases[2][0].try_transfer(A) && !leases[0][0].try_grow(1));
        assert_eq!(pool.used(), 6_300);
        drop(leases);
        assert!(pool.used() == 0 && lock(&pool.state).held.is_empty());
    }

    #[tokio::test]
    async fn a_large_lease_is_not_overtaken_within_its_account() {
        let pool = Pool::new(4_000, READER_PATIENCE);
        let mut leases = fill(&pool, A);
        let (mut large, mut small) = (pin!(pool.take(A, 200)), pin!(pool.take(A, 100)));
        assert!(large.as_mut().now_or_never().is_none());
        leases.pop();
        assert!(small.as_mut().now_or_never().is_none());
        assert!(pool.take(B, 100).now_or_never().is_some());
        leases.pop();
        drop(large.await);
        small.await;
    }

    #[test]
    fn a_shared_lease_counts_once_and_ends_with_its_last_holder() {
        let pool = Pool::new(4_000, READER_PATIENCE);
        let (lease, holders) =
            (Arc::new(pool.try_take(A, 100).unwrap()), [(); 3].map(|()| Holder::new()));
        let claims = holders.each_ref().map(|holder| lease.share_with(holder));
        drop(lease);
        for (claim, holder) in iter::zip(claims, holders) {
            assert_eq!(pool.used(), 100);
            pool.evict(A, 100, Instant::now() + READER_PATIENCE);
            assert!(holder.evicted.notified().now_or_never().is_some());
            drop(claim);
        }
        assert_eq!(pool.used(), 0);
    }

    #[tokio::test]
    async fn a_waiter_evicts_nobody_while_a_brief_lease_of_its_account_is_about_to_end() {
        let (pool, holder) = (Pool::new(4_000, READER_PATIENCE), Holder::new());
        let mut stalled = pool.try_take(A, 100).unwrap();
        stalled.make_evictable(&holder);
        let evicts = || {
            pool.evict(A, 100, Instant::now() + READER_PATIENCE);
            holder.evicted.notified().now_or_never().is_some()
        };
        let _other = pool.take_briefly(B, 100).await;
        let (mut first, second) =
            (pool.take_briefly(A, 100).await, pool.take_briefly(A, 100).await);
        first.settle(10);
        assert!(!evicts());
        drop(second);
        assert!(evicts());
    }

    #[test]
    fn a_waiter_evicts_only_stalled_clients_and_only_as_many_as_it_needs() {
        let pool = Pool::new(4_000, READER_PATIENCE);
        let holders = [(); 4].map(|()| Holder::new());
        let mut leases = [B, A, A, A].map(|account| pool.try_take(account, 100).unwrap());
        let start = Instant::now();
        iter::zip(&mut leases, &holders).for_each(|(lease, holder)| lease.make_evictable(holder));
        let evicted = |now| {
            pool.evict(A, 100, now);
            holders.each_ref().map(|holder| holder.evicted.notified().now_or_never().is_some())
        };
        assert_eq!(evicted(start), [false; 4]);
        for (later, expected) in [
            (Instant::now() + READER_PATIENCE, [false, false, true, false]),
            (Instant::now() + HOLD_MAX, [false, true, false, false]),
        ] {
            *lock(&holders[1].wrote_at) = later;
            assert_eq!(evicted(later), expected);
        }
    }
}
