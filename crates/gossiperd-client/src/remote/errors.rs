//! Why a request has failed, for callers and in words.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use gossiperd_api::Code;
use gossiperd_api::changes::is_partly_stored;
use humantime::format_duration;
use reqwest::header::LOCATION;
use reqwest::{StatusCode, Url};

use super::{Answer, Call, Remote, has_features};
use crate::Failure;

const DOUBT: &str = "The request may still take effect";
const UPGRADE: &str = "This command needs a node of version 0.13.0 or later";

/// The error of a call, after all of its attempts.
#[derive(Debug)]
struct Failed {
    /// A [`Refused`], or only words.
    reason: Failure,
    /// An attempt of this write may have been applied. The error's last sentence says so.
    is_in_doubt: bool,
}

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = self.reason.to_string();
        match (self.is_in_doubt, reason.contains('\n')) {
            (false, _) => f.write_str(&reason),
            (true, false) => write!(f, "{reason}. {DOUBT}"),
            (true, true) => write!(f, "{reason}\n{DOUBT}"),
        }
    }
}

impl Error for Failed {}

/// An answer that isn't a node's success.
#[derive(Debug)]
pub(super) struct Refused {
    status: StatusCode,
    pub(super) reason: String,
    code: Option<Code>,
    /// See [`may_be_rotating`].
    pub(super) may_be_rotating: bool,
    /// The answer is a page, and the node at another URL may be back soon.
    awaits_other_node: bool,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reason.fmt(f)
    }
}

impl Error for Refused {}

/// The error without its doubt.
pub fn reason(error: &Failure) -> &Failure {
    error.downcast_ref::<Failed>().map_or(error, |failed| &failed.reason)
}

fn as_refused(error: &Failure) -> Option<&Refused> {
    reason(error).downcast_ref()
}

/// The status of the answer, if the error is one.
pub fn refusal(error: &Failure) -> Option<StatusCode> {
    as_refused(error).map(|refused| refused.status)
}

/// The code of the answer, if the error is an answer that has one.
pub fn code(error: &Failure) -> Option<Code> {
    as_refused(error)?.code
}

/// Whether the error is the refusal of a token file that has just worked, so that the next attempt may succeed.
pub fn may_be_rotating(error: &Failure) -> bool {
    as_refused(error).is_some_and(|refused| refused.may_be_rotating)
}

/// Whether the same request may succeed later, without any change by the user.
pub fn may_pass(error: &Failure) -> bool {
    as_refused(error).is_none_or(|refused| {
        is_passing(refused.status) || refused.may_be_rotating || refused.awaits_other_node
    })
}

/// Whether some attempt of the write that has failed with this error may have been applied.
pub fn is_in_doubt(error: &Failure) -> bool {
    error.downcast_ref::<Failed>().is_some_and(|failed| failed.is_in_doubt)
}

/// Returns the `last` error of a write that a caller has retried, with the doubt of an `earlier` error.
pub fn keep_doubt(earlier: &Failure, last: Failure) -> Failure {
    if is_in_doubt(earlier) { add_doubt(last) } else { last }
}

/// Returns the same error, which now says that the write may still take effect.
pub fn add_doubt(error: Failure) -> Failure {
    let reason = error.downcast::<Failed>().map_or_else(|other| other, |failed| failed.reason);
    Failed { reason, is_in_doubt: true }.into()
}

/// Adds lines of advice to an error. The doubt stays its last sentence, and it keeps its status.
pub fn add_advice(error: Failure, advice: &str) -> Failure {
    let is_in_doubt = is_in_doubt(&error);
    let mut reason = error.downcast::<Failed>().map_or_else(|other| other, |failed| failed.reason);
    match reason.downcast_mut::<Refused>() {
        Some(refused) => refused.reason += &format!("\n{advice}"),
        None => reason = format!("{reason}\n{advice}").into(),
    }
    Failed { reason, is_in_doubt }.into()
}

/// Puts a caller's words around the reason for an error. The doubt stays its last sentence, but its status is lost.
pub fn explain(error: &Failure, words: impl FnOnce(&Failure) -> String) -> Failure {
    Failed { reason: words(reason(error)).into(), is_in_doubt: is_in_doubt(error) }.into()
}

/// Whether the status says "not now", or "not here". Another node would only replicate a write back to a full one.
pub(super) fn is_passing(status: StatusCode) -> bool {
    (status.is_server_error() && status != StatusCode::INSUFFICIENT_STORAGE)
        || matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS)
}

/// An attempt has failed at one URL, and may succeed at another.
pub(super) struct Miss {
    pub(super) error: Failure,
    /// Whether a node may have carried out the request.
    pub(super) may_have_applied: bool,
}

impl Miss {
    pub(super) fn unapplied(error: impl Into<Failure>) -> Self {
        Self { error: error.into(), may_have_applied: false }
    }

    pub(super) fn in_doubt(error: impl Into<Failure>) -> Self {
        Self { error: error.into(), may_have_applied: true }
    }
}

/// The failed attempts of one call, which become one error.
#[derive(Default)]
pub(super) struct Misses {
    is_harmless: bool,
    may_repeat: bool,
    errors: Vec<Failure>,
    /// An attempt of this write may have been applied. No later attempt can disprove that.
    is_in_doubt: bool,
}

impl Misses {
    pub(super) fn new(call: &Call) -> Self {
        Self { is_harmless: call.is_harmless, may_repeat: call.may_repeat(), ..Self::default() }
    }

    pub(super) fn push(&mut self, miss: Miss) {
        self.is_in_doubt |= !self.is_harmless && miss.may_have_applied;
        self.errors.push(miss.error);
    }

    /// Adds the failures of probes, which can't have applied the write.
    pub(super) fn add_probes(&mut self, probes: Self) {
        self.errors.extend(probes.errors);
    }

    /// Whether another attempt could apply the write a second time.
    pub(super) fn forbid_retry(&self) -> bool {
        self.is_in_doubt && !self.may_repeat
    }

    pub(super) fn forget_reasons(&mut self) {
        self.errors.clear();
    }

    /// Returns one error for all attempts.
    ///
    /// Callers get the status of a page, or of a 408. For example, a proxy's 413 asks for a smaller batch.
    pub(super) fn into_error(mut self) -> Failure {
        // After a status such as 405, a caller would try the write in another way.
        if self.forbid_retry() {
            return self.failed(self.words(None).into());
        }
        let is_only = self.errors.len() == 1;
        let is_decisive = |error: &Failure| {
            refusal(error)
                .is_some_and(|it| is_only || it == StatusCode::REQUEST_TIMEOUT || !may_pass(error))
        };
        match self.errors.iter().position(is_decisive) {
            Some(index) => {
                let refused = self.errors.remove(index).downcast().expect("it has a status");
                self.ending_in(*refused)
            }
            None => self.failed(self.words(None).into()),
        }
    }

    pub(super) fn ending_in(mut self, refused: Refused) -> Failure {
        self.is_in_doubt |= !self.is_harmless && is_partly_stored(&refused.reason);
        let awaits_other_node = self.errors.iter().any(may_pass);
        let reason = self.words(Some(refused.reason));
        self.failed(Refused { reason, awaits_other_node, ..refused }.into())
    }

    fn failed(&self, reason: Failure) -> Failure {
        Failed { reason, is_in_doubt: self.is_in_doubt }.into()
    }

    fn words(&self, last: Option<String>) -> String {
        let mut reasons = Vec::from_iter(self.errors.iter().map(ToString::to_string).chain(last));
        // Loops only report a reason that has changed.
        reasons.sort();
        match &reasons[..] {
            [reason] => reason.clone(),
            _ => format!("no node could answer:\n  {}", reasons.join("\n  ")),
        }
    }
}

impl Remote {
    /// Puts a refusal into words: the node's own, if it has any.
    pub(super) fn refused(&self, answer: &Answer) -> Refused {
        let Answer { status, url, .. } = answer;
        let (node, body) = (&self.nodes[answer.node], answer.error_body());
        let code = body.as_ref().and_then(|body| body.code);
        let mut reason = if let Some(body) = body {
            body.error
        } else if status.is_success() {
            not_a_node(url).to_string()
        } else if let Some(target) = answer.headers.get(LOCATION) {
            let target = String::from_utf8_lossy(target.as_bytes());
            format!("{url} redirects to {target}: change --url to match")
        } else if *status == StatusCode::NOT_FOUND {
            format!("{} answered {status}. Is --url right?", node.route(url))
        } else {
            format!("{} answered {status}", node.route(url))
        };
        if seems_too_old(answer, &reason) {
            reason += &format!(". {UPGRADE}: upgrade the node");
        }
        // Another server doesn't get the token.
        let origin = node.origin();
        if url.origin().ascii_serialization() != origin {
            reason += &format!(". {origin} redirects to {url}: change --url to match");
        }
        Refused { status: *status, reason, code, may_be_rotating: false, awaits_other_node: false }
    }
}

/// Whether a node has refused a route, a method, or a parameter that it doesn't know. A gateway's refusal says nothing about the
/// node.
fn seems_too_old(answer: &Answer, reason: &str) -> bool {
    !answer.is_page
        && match answer.status {
            StatusCode::BAD_REQUEST => reason.contains("unknown field `"),
            StatusCode::NOT_FOUND => !has_features(&answer.headers),
            status => status == StatusCode::METHOD_NOT_ALLOWED,
        }
}

/// The outer errors only say that a request has failed.
pub(super) fn cause(mut error: &dyn Error) -> String {
    while let Some(deeper) = error.source() {
        error = deeper;
    }
    error.to_string()
}

/// Advice for a connection that has failed. The errors of TLS only get here as text.
pub(super) fn advice(cause: &str, has_proxy: bool) -> &'static str {
    if cause.contains("CaUsedAsEndEntity") {
        "The node's certificate is that of an authority: give it one with CA:FALSE"
    } else if cause.contains("UnknownIssuer") || cause.contains("BadSignature") {
        "--ca-file names the authority that has signed the node's certificate, and is read again when it changes"
    } else if cause.contains("certificate") {
        "Check the node's certificate, and the host in --url"
    } else if cause.contains("corrupt message") {
        "Does the node serve TLS? If not, begin --url with http://"
    } else if has_proxy {
        "Are the proxy and the node running? The variables http_proxy, https_proxy, and no_proxy choose the proxy"
    } else {
        "Is the node running? --url says where its API is"
    }
}

pub(super) fn silent(route: &str, time: Duration) -> String {
    format!(
        "{route} has sent nothing for {}; --timeout sets how long to wait",
        format_duration(time)
    )
}

pub fn not_a_node(url: &Url) -> Failure {
    format!("{url} doesn't answer like a node. --url says where a node's API is. {UPGRADE}").into()
}
