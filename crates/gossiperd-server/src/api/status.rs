//! Tells clients how current the node is: in the headers of each response, and in streams that ask.

use std::future::pending;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::header::{CONNECTION, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderValue, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use gossiper_net::{ClusterIds, Currency, Gossiper, Statuses};
use gossiperd_api::event::{self, Event, RemovedTopic};
use tokio::sync::watch;
use tokio::time::timeout;

use super::sse;
use crate::currency::Report;
use crate::refusal::{Refusal, unavailable};

/// How long a read waits for a node's first values. That is longer than a node waits for a first member,
/// and shorter than the minute after which nginx gives up.
const VALUES_WAIT: Duration = Duration::from_secs(45);

/// Adds the status to a response. It is read first, so the data is at least as current as it says.
pub(super) async fn describe(
    State(gossiper): State<Gossiper>,
    request: Request,
    next: Next,
) -> Response {
    if let Some(need) = Need::of(&request)
        && let Err(refusal) = need.wait(&gossiper).await
    {
        return (Report::of(&gossiper).headers(), refusal).into_response();
    }
    let report = Report::of(&gossiper);
    // Clients ask here whether a load balancer has a better node. On the same connection, they would get this one again.
    let ends_connection =
        report.state == Currency::Isolated && request.uri().path() == "/v1/members";
    let mut response = (report.headers(), next.run(request).await).into_response();
    if ends_connection {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

/// How an answer depends on which keys have a value. Streams wait by themselves, after their headers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// The request names its keys, and a node that has never been current can serve those that it has.
    SomeKeys,
    /// The answer is a list, which such a node can't complete.
    AllKeys,
}

impl Need {
    fn of(request: &Request) -> Option<Self> {
        let (path, is_read) = (request.uri().path(), request.method().is_safe());
        if path == "/v1/readers" {
            return Some(Self::AllKeys);
        }
        let path = path.strip_prefix("/v1/topics")?;
        let mut parts = path.split('/').skip(2);
        let (collection, has_key) = (parts.next(), parts.next().is_some());
        let headers = request.headers();
        let has_condition = headers.contains_key(IF_MATCH) || headers.contains_key(IF_NONE_MATCH);
        match collection {
            None if path.is_empty() || request.method() == Method::DELETE => Some(Self::AllKeys),
            Some("keys") if has_key => (is_read || has_condition).then_some(Self::SomeKeys),
            Some("keys") if !is_read => Some(Self::SomeKeys),
            Some("keys" | "history" | "rollout" | "revisions") => Some(Self::AllKeys),
            _ => None,
        }
    }

    async fn wait(self, gossiper: &Gossiper) -> Result<(), Refusal> {
        let waited = timeout(VALUES_WAIT, gossiper.wait_for_values()).await.map_err(|_| {
            unavailable(
                "this node is new, and lacks the cluster's values: try again, or ask another node",
            )
        });
        waited?.map_err(unavailable)?;
        match self {
            Self::SomeKeys => Ok(()),
            Self::AllKeys => gossiper.require_all_keys().map_err(unavailable),
        }
    }
}

/// The content of a `status` event.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Notice {
    report: Report,
    cluster: ClusterIds,
}

/// A [`Notice`] that can be sorted.
pub(super) type NoticeKey = (&'static str, usize, usize, bool, ClusterIds);

/// Writes the `status` events of a stream.
///
/// The first event has the status from before the stream began, so `live` completes the values that it
/// vouches for. A later `caught_up` must wait until the stream has sent all that the node had by then.
pub(super) struct Reporter {
    gossiper: Gossiper,
    changes: Statuses,
    cluster: watch::Receiver<ClusterIds>,
    /// The last notice that was written, or else the first one to write.
    notice: Notice,
    is_written: bool,
}

impl Clone for Reporter {
    fn clone(&self) -> Self {
        Self {
            gossiper: self.gossiper.clone(),
            changes: self.gossiper.statuses(),
            cluster: self.cluster.clone(),
            notice: self.notice.clone(),
            is_written: self.is_written,
        }
    }
}

impl Reporter {
    /// Call this before the stream begins to follow the log.
    pub(super) fn new(gossiper: &Gossiper) -> Self {
        let (changes, cluster) = (gossiper.statuses(), gossiper.cluster_ids());
        let notice = Notice { report: Report::of(gossiper), cluster: cluster.borrow().clone() };
        Self { gossiper: gossiper.clone(), changes, cluster, notice, is_written: false }
    }

    /// The fields of the last event, if there was one.
    pub(super) fn written(&self) -> Option<NoticeKey> {
        let Notice { report, cluster } = &self.notice;
        self.is_written.then(|| {
            (
                report.state().word(),
                report.members_up,
                report.members,
                report.has_been_current,
                cluster.clone(),
            )
        })
    }

    /// The notice that the client lacks.
    pub(super) fn due(&self) -> Option<Notice> {
        if !self.is_written {
            return Some(self.notice.clone());
        }
        let report = Report::of(&self.gossiper);
        let now = Notice { report, cluster: self.cluster.borrow().clone() };
        (now != self.notice).then_some(now)
    }

    /// Writes a notice that was [due](Self::due) before the follower was polled, unless it would overtake
    /// values. `is_drained` says that the follower had nothing.
    pub(super) fn write(&mut self, chunk: &mut String, mut notice: Notice, is_drained: bool) {
        // The node may have got its first values during this stream, so `has_been_current` waits for them, too.
        let last = self.notice.report;
        notice.report.has_been_current &=
            is_drained || last.has_been_current || last.state == Currency::CaughtUp;
        let vouches = notice.report.state == Currency::CaughtUp && last.state != Currency::CaughtUp;
        if vouches && !is_drained || self.is_written && notice == self.notice {
            return;
        }
        (self.notice, self.is_written) = (notice, true);
        self.write_last(chunk, None);
    }

    /// Writes the last notice, which may be a repetition that carries the tombstone of a topic.
    pub(super) fn write_last(&self, chunk: &mut String, removed_topic: Option<RemovedTopic>) {
        let notice = &self.notice;
        let Report { members_up, members, has_been_current, .. } = notice.report;
        let status = event::Status {
            status: notice.report.state(),
            members_up: members_up as u64,
            members: members as u64,
            has_been_current,
            // This is read after the report, so a member that has just left is in at least one of the counts.
            former_members: self.gossiper.former_members() as u64,
            cluster: notice.cluster.texts().collect(),
            removed_topic,
        };
        sse::write(chunk, None, Event::Status(status));
    }

    /// Ends when a notice may be due. This method is cancel safe.
    pub(super) async fn changed(reporter: Option<&mut Self>) {
        let Some(reporter) = reporter else { return pending().await };
        tokio::select! {
            Some(_) = reporter.changes.next() => {}
            Ok(()) = reporter.cluster.changed() => {}
            else => pending().await,
        }
    }
}
