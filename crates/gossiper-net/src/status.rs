//! How current a node's values are, and the wait for its first ones.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Condvar, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use std::{fmt, io, panic};

use futures_core::Stream;
use gossiper_member::cluster::links::IDLE_TIMEOUT;
use gossiper_member::node::{self, Awaited, Currency, Seed};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;
use tokio::task;
use tokio::time::timeout_at;

use crate::waiting::Waiting;
use crate::{Closed, Gossiper, PublishError};

/// A thread stops waiting for values if the node hasn't run for this long. It may be in the node's way.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// Members find a node that has restarted without an address to join only when their connections to its last
/// run have timed out, and they have dialed again.
const FOUND_WITHIN: Duration = IDLE_TIMEOUT.saturating_add(Duration::from_secs(3));

/// How current a node's values are, and how much of the cluster it reaches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Status {
    /// How current the values are. The history of messages may still be coming.
    pub state: Currency,
    /// How many members are up, including this node.
    pub members_up: usize,
    /// How many members there are, including this node.
    pub members: usize,
    /// Whether reads of keys answer at once. See [`Gossiper::wait_for_values`].
    pub has_values: bool,
    /// Whether the node has had its cluster's values, in this run or an earlier one. If such a node is isolated, its
    /// values may be stale. Any other isolated node may lack them altogether.
    pub has_been_current: bool,
}

/// The node has never had its cluster's values, so it can't tell that a key has no value, or list keys. Reads return this
/// inside an [`io::Error`]; see [`NeverCurrent::of`]. [`Gossiper::silent_seeds`] lists the seeds that the node waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "this node has never had its cluster's data, so it can't tell which keys have a value: use another node, or check \
     that this node reaches its seeds, and has their secret"
)]
#[non_exhaustive]
pub struct NeverCurrent;

impl NeverCurrent {
    /// Finds this in the error of a read, such as [`Topic::get`](crate::Topic::get).
    #[must_use]
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<NeverCurrent> for io::Error {
    fn from(error: NeverCurrent) -> Self {
        Self::new(io::ErrorKind::NotConnected, error)
    }
}

/// The node's last word.
#[derive(Clone, Copy, Debug)]
struct Report {
    status: node::Status,
    at: Instant,
    /// How many calls of [`Gossiper::join`] the node hasn't heard of yet.
    unheard_joins: usize,
    is_closed: bool,
}

impl Report {
    fn status(&self) -> Status {
        let node::Status { currency, members_up, members, has_values, is_new, is_proven, .. } =
            self.status.after(self.at.elapsed());
        if !is_proven && self.unheard_joins > 0 {
            return Status {
                state: Currency::CatchingUp,
                members_up,
                members,
                has_values: !is_new,
                has_been_current: false,
            };
        }
        let state = if self.is_closed { Currency::Isolated } else { currency };
        Status { state, members_up, members, has_values, has_been_current: is_proven }
    }

    /// Whether the node may say that a key has no value.
    fn knows_all_keys(&self) -> bool {
        let node::Status { has_values, lacks_cluster, is_proven, .. } = self.status;
        has_values && !lacks_cluster && (is_proven || self.unheard_joins == 0)
    }
}

/// Carries the status from the node's task to the application's tasks and threads.
#[derive(Debug)]
pub(crate) struct Board {
    report: watch::Sender<Report>,
    /// Threads wait here for a change of the report.
    changed: (Mutex<()>, Condvar),
    /// The runtime that runs the node.
    pub(crate) runtime: Handle,
    /// The seeds that the node has last been sent.
    pub(crate) seeds: Mutex<Vec<Seed>>,
    /// What the node has waited for when it last posted a status that wasn't proven.
    awaited: Mutex<Awaited>,
    /// If the node was new at its start: until when members of an earlier run can still find it.
    found_until: Option<Instant>,
}

impl Board {
    /// Call this in the node's runtime.
    pub(crate) fn new(status: node::Status) -> Self {
        let report = Report { status, at: Instant::now(), unheard_joins: 0, is_closed: false };
        Self {
            report: watch::Sender::new(report),
            changed: Default::default(),
            runtime: Handle::current(),
            seeds: Mutex::default(),
            awaited: Mutex::default(),
            found_until: status.is_new.then_some(report.at + FOUND_WITHIN),
        }
    }

    /// The node had this status at this time.
    pub(crate) fn post(&self, status: node::Status, at: Instant) {
        self.change(|report| (report.status, report.at) = (status, at));
    }

    pub(crate) fn post_awaited(&self, awaited: Awaited) {
        *self.awaited.lock().unwrap_or_else(PoisonError::into_inner) = awaited;
    }

    pub(crate) fn awaited(&self) -> Awaited {
        if self.is_proven() {
            return Awaited::default();
        }
        self.awaited.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The application has called [`Gossiper::join`].
    pub(crate) fn on_join(&self) {
        self.change(|report| report.unheard_joins += 1);
    }

    /// The last status reflects one more of those calls.
    pub(crate) fn on_join_heard(&self) {
        self.change(|report| report.unheard_joins -= 1);
    }

    pub(crate) fn has_unheard_join(&self) -> bool {
        self.report.borrow().unheard_joins > 0
    }

    /// Ends when the node has heard of all calls of [`Gossiper::join`] so far, or has shut down.
    pub(crate) async fn joins_heard(&self) {
        _ = self.report.subscribe().wait_for(|it| it.is_closed || it.unheard_joins == 0).await;
    }

    pub(crate) fn is_proven(&self) -> bool {
        self.report.borrow().status.is_proven
    }

    pub(crate) fn close(&self) {
        self.change(|report| report.is_closed = true);
    }

    fn change(&self, change: impl FnOnce(&mut Report)) {
        let has_changed = self.report.send_if_modified(|report| {
            let seen = |it: &Report| (it.status(), it.status, it.unheard_joins, it.is_closed);
            let before = seen(report);
            change(report);
            before != seen(report)
        });
        if has_changed {
            let _turn = self.changed.0.lock().unwrap_or_else(PoisonError::into_inner);
            self.changed.1.notify_all();
        }
    }

    pub(crate) fn has_values(&self) -> bool {
        self.report.borrow().status().has_values
    }

    /// Fails unless the node may say that a key has no value. Ask before the read, because values can arrive in between.
    pub(crate) fn require_all_keys(&self) -> Result<(), NeverCurrent> {
        self.report.borrow().knows_all_keys().then_some(()).ok_or(NeverCurrent)
    }

    /// Ends when the node may say that a key has no value, however long that takes, or has shut down before.
    pub(crate) fn all_keys(&self) -> impl Future<Output = Result<(), Closed>> + use<> {
        self.until(Report::knows_all_keys)
    }

    fn until(
        &self,
        is_true: fn(&Report) -> bool,
    ) -> impl Future<Output = Result<(), Closed>> + use<> {
        let mut reports = self.report.subscribe();
        async move {
            let report = reports.wait_for(|it| it.is_closed || is_true(it)).await;
            if report.is_ok_and(|it| is_true(&it)) { Ok(()) } else { Err(Closed) }
        }
    }

    /// Whether the node has neither had the values of a cluster, nor published anything.
    pub(crate) fn is_new(&self) -> bool {
        self.report.borrow().status.is_new
    }

    /// A node that is new and alone may have lost its data. This ends when its members have found it and it
    /// has their values, or when they would have found it. Returns `None` for any other node.
    pub(crate) fn members(&self) -> Option<impl Future<Output = ()> + use<>> {
        let is_alone = self.report.borrow().status.members == 1;
        let until = self.found_until.filter(|&until| is_alone && Instant::now() < until)?;
        let mut reports = self.report.subscribe();
        let is_over = |it: &Report| {
            it.is_closed || it.status.members > 1 && it.status.currency == Currency::CaughtUp
        };
        Some(async move { _ = timeout_at(until.into(), reports.wait_for(is_over)).await })
    }

    /// Blocks this thread until the node has the values, unless that would stop the node.
    pub(crate) fn block_for_values(&self) {
        if self.has_values() || self.runtime.runtime_flavor() != RuntimeFlavor::MultiThread {
            return;
        }
        let wait = || {
            let must_wait = || {
                let report = *self.report.borrow();
                !report.is_closed
                    && !report.status().has_values
                    && report.at.elapsed() < STUCK_AFTER
            };
            let mut turn = self.changed.0.lock().unwrap_or_else(PoisonError::into_inner);
            while must_wait() {
                let woken = self.changed.1.wait_timeout(turn, STUCK_AFTER);
                turn = woken.unwrap_or_else(PoisonError::into_inner).0;
            }
        };
        let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
        let is_on_worker =
            task::try_id().is_some() && matches!(flavor, Ok(RuntimeFlavor::MultiThread));
        // A worker hands its other tasks on first. Tokio refuses that in a `LocalSet`, which is on no worker.
        let hand_on = panic::AssertUnwindSafe(|| task::block_in_place(wait));
        if !is_on_worker || cfg!(panic = "abort") || panic::catch_unwind(hand_on).is_err() {
            wait();
        }
    }
}

/// Yields a node's present [`Status`], and then each change. A slow reader skips those that are over.
///
/// It is also a [`Stream`].
pub struct Statuses {
    reports: watch::Receiver<Report>,
    last: Option<Status>,
    change: Waiting,
}

impl fmt::Debug for Statuses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Statuses").field("last", &self.last).finish_non_exhaustive()
    }
}

impl Statuses {
    /// Waits for the next status. Returns `None` when the node has shut down. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Status> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Statuses {
    type Item = Status;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Status>> {
        let Self { reports, last, change } = self.get_mut();
        loop {
            let report = *reports.borrow_and_update();
            let status = report.status();
            if report.is_closed {
                return Poll::Ready(None);
            } else if last.replace(status) != Some(status) {
                return Poll::Ready(Some(status));
            }
            ready!(change.poll(context, || {
                let mut reports = reports.clone();
                // The board closes its report before it is dropped.
                async move { _ = reports.changed().await }
            }));
        }
    }
}

impl Gossiper {
    /// How current this node's values are. Ask before you read them: the values are at least as new.
    #[must_use]
    pub fn status(&self) -> Status {
        let status = self.0.board.report.borrow().status();
        // The node itself only looks once a second.
        match self.storage_error() {
            Some(_) => Status { state: Currency::Isolated, ..status },
            None => status,
        }
    }

    /// Whether the node is stopping, and takes no further commands.
    #[doc(hidden)]
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.0.commands.is_closed()
    }

    /// Follows the [status](Self::status).
    #[must_use]
    pub fn statuses(&self) -> Statuses {
        Statuses {
            reports: self.0.board.report.subscribe(),
            last: None,
            change: Waiting::default(),
        }
    }

    /// Waits until a node that [joins](Self::join) for the first time has the values of a member that
    /// has been current, or has founded a cluster. If [a seed is silent](Self::silent_seeds), the wait ends after 30
    /// seconds, and the node is isolated. At any other node, this returns at once. So a node with a wrong secret gets `Ok`,
    /// too, and a node that restarts may still have old values. To learn whether the node has its cluster's values,
    /// wait for [`Status::has_been_current`], and then [catch up](Self::catch_up).
    ///
    /// During the wait, [`Topic::get`](crate::Topic::get) and the other reads of keys block their thread. If the wait ends
    /// without the cluster's values, reads of absent keys and lists of keys fail with [`NeverCurrent`]. On a
    /// runtime with a single thread, blocking would stop the node, so those reads fail at once
    /// instead. On such a runtime, await this method before the first read. Do so in a
    /// `LocalSet`, too, where a read that has to wait first causes and catches a panic in Tokio.
    ///
    /// # Errors
    ///
    /// If the node shuts down before.
    pub async fn wait_for_values(&self) -> Result<(), Closed> {
        self.0.board.until(|report| report.status().has_values).await
    }

    /// Fails unless the node may say that a key has no value. It doesn't wait.
    #[doc(hidden)]
    pub fn require_all_keys(&self) -> Result<(), NeverCurrent> {
        self.0.board.require_all_keys()
    }

    /// Waits for the values, for a write that depends on which keys exist.
    pub(crate) async fn wait_for_all_keys(&self) -> Result<(), PublishError> {
        self.wait_for_values().await?;
        Ok(self.require_all_keys()?)
    }
}
