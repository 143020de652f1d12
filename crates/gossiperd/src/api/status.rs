//! Tells clients how current the node is: in the headers of each response, and in streams that ask.

use std::future::pending;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::header::{IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderName, HeaderValue, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use gossiper_net::{Currency, Gossiper, Status, Statuses};
use serde_json::json;
use tokio::time::timeout;

use super::refusal::{Refusal, unavailable};
use super::sse;

/// How long a read waits for a node's first values. That is longer than a node waits for a first member,
/// and shorter than the minute after which nginx gives up.
const VALUES_WAIT: Duration = Duration::from_secs(45);

const STATUS: HeaderName = HeaderName::from_static("gossiper-status");
const MEMBERS_UP: HeaderName = HeaderName::from_static("gossiper-members-up");
const MEMBERS: HeaderName = HeaderName::from_static("gossiper-members");

/// The part of a [`Status`] that clients see.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Report {
    state: Currency,
    members_up: usize,
    members: usize,
}

impl Report {
    /// For a node that hasn't loaded its data yet.
    pub(crate) const STARTING: Self =
        Self { state: Currency::CatchingUp, members_up: 1, members: 1 };

    fn of(gossiper: &Gossiper) -> Self {
        let Status { state, members_up, members, .. } = gossiper.status();
        Self { state, members_up, members }
    }

    fn word(self) -> &'static str {
        match self.state {
            Currency::CaughtUp => "caught_up",
            Currency::Isolated => "isolated",
            Currency::CatchingUp => "catching_up",
        }
    }

    pub(crate) fn headers(self) -> [(HeaderName, HeaderValue); 3] {
        [
            (STATUS, HeaderValue::from_static(self.word())),
            (MEMBERS_UP, self.members_up.into()),
            (MEMBERS, self.members.into()),
        ]
    }
}

/// Adds the status to a response. It is read first, so the data is at least as current as it says.
pub(super) async fn describe(
    State(gossiper): State<Gossiper>,
    request: Request,
    next: Next,
) -> Response {
    if needs_values(&request)
        && let Err(refusal) = wait_for_values(&gossiper).await
    {
        return (Report::of(&gossiper).headers(), refusal).into_response();
    }
    let headers = Report::of(&gossiper).headers();
    (headers, next.run(request).await).into_response()
}

/// Whether the answer depends on which keys have a value. Streams wait by themselves, after their headers.
fn needs_values(request: &Request) -> bool {
    let Some(path) = request.uri().path().strip_prefix("/v1/topics") else { return false };
    let mut parts = path.split('/').skip(2);
    let (collection, has_key) = (parts.next(), parts.next().is_some());
    let headers = request.headers();
    match collection {
        None => path.is_empty() || request.method() == Method::DELETE,
        Some("keys") if has_key && !request.method().is_safe() => {
            headers.contains_key(IF_MATCH) || headers.contains_key(IF_NONE_MATCH)
        }
        Some(collection) => matches!(collection, "keys" | "history"),
    }
}

async fn wait_for_values(gossiper: &Gossiper) -> Result<(), Refusal> {
    let waited = timeout(VALUES_WAIT, gossiper.wait_for_values()).await.map_err(|_| {
        unavailable(
            "this node is new, and lacks the cluster's values: try again, or ask another node",
        )
    });
    waited?.map_err(unavailable)
}

/// Writes the `status` events of a stream.
///
/// The first event has the status from before the stream began, so `live` completes the values that it
/// vouches for. A later `caught_up` must wait until the stream has sent all that the node had by then.
pub(super) struct Reporter {
    gossiper: Gossiper,
    changes: Statuses,
    /// The last report that was written, or else the first one to write.
    report: Report,
    is_written: bool,
}

impl Clone for Reporter {
    fn clone(&self) -> Self {
        Self { gossiper: self.gossiper.clone(), changes: self.gossiper.statuses(), ..*self }
    }
}

impl Reporter {
    /// Call this before the stream begins to follow the log.
    pub(super) fn new(gossiper: &Gossiper) -> Self {
        let (changes, report) = (gossiper.statuses(), Report::of(gossiper));
        Self { gossiper: gossiper.clone(), changes, report, is_written: false }
    }

    /// The fields of the last event, if there was one.
    pub(super) fn written(&self) -> Option<(&'static str, usize, usize)> {
        self.is_written.then(|| (self.report.word(), self.report.members_up, self.report.members))
    }

    /// The report that the client lacks.
    pub(super) fn due(&self) -> Option<Report> {
        if !self.is_written {
            return Some(self.report);
        }
        Some(Report::of(&self.gossiper)).filter(|now| *now != self.report)
    }

    /// Writes a report that was [due](Self::due) before the follower was polled, unless it would overtake
    /// values. `is_drained` says that the follower had nothing.
    pub(super) fn write(&mut self, chunk: &mut String, report: Report, is_drained: bool) {
        let vouches = report.state == Currency::CaughtUp && self.report.state != Currency::CaughtUp;
        if vouches && !is_drained {
            return;
        }
        (self.report, self.is_written) = (report, true);
        let Report { members_up, members, .. } = report;
        let data = json!({ "status": report.word(), "members_up": members_up, "members": members });
        sse::write(chunk, None, Some("status"), Some(&data));
    }

    /// Ends when a report may be due. This method is cancel safe.
    pub(super) async fn changed(reporter: Option<&mut Self>) {
        if let Some(reporter) = reporter
            && reporter.changes.next().await.is_some()
        {
            return;
        }
        pending().await
    }
}
