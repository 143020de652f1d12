//! The headers that several modules know, and a check that refuses those which the node would silently ignore.

use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, EXPECT, IF_MATCH, IF_NONE_MATCH, TRANSFER_ENCODING};
use axum::http::{HeaderMap, HeaderName, StatusCode};

use crate::refusal::{Refusal, bad};

pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
pub(crate) const IDEMPOTENCY_OFFSET: HeaderName = HeaderName::from_static("idempotency-offset");
/// Browsers send this also where they send no `Origin`, such as for an image.
pub(crate) const FETCH_SITE: &str = "sec-fetch-site";

/// The headers of a response with server-sent events.
pub(crate) const EVENT_STREAM: [(&str, &str); 3] = [
    // Without a charset, Python's requests decodes text as Latin-1.
    ("content-type", "text/event-stream; charset=utf-8"),
    // A proxy that compresses the stream would hold its events back.
    ("cache-control", "no-cache, no-store, no-transform"),
    // Without this header, nginx holds events back until it has some kilobytes of them.
    ("x-accel-buffering", "no"),
];

/// Two different values of one of these would leave the choice to the node.
const SINGLE: [&str; 4] =
    ["Authorization", "Idempotency-Key", "Idempotency-Offset", "Last-Event-ID"];
const ONLY_KEYS: &str = "only the value of a key has an ETag";
const NO_OVERRIDE: &str = "send the request with the method itself";
/// Headers that would change what a write does, each with the reason why it can't.
const NOT_ON_WRITES: [(&str, &str); 7] = [
    ("If-Match", ONLY_KEYS),
    ("If-None-Match", ONLY_KEYS),
    ("If-Unmodified-Since", "values have no modification time; send their ETag in If-Match"),
    ("Content-Range", "send the whole body in one request"),
    ("X-HTTP-Method", NO_OVERRIDE),
    ("X-HTTP-Method-Override", NO_OVERRIDE),
    ("X-Method-Override", NO_OVERRIDE),
];

pub(crate) fn check(request: &Request) -> Result<(), Refusal> {
    let headers = request.headers();
    let has_repetitions = headers.len() > headers.keys_len();
    for name in SINGLE.into_iter().filter(|_| has_repetitions) {
        let mut values = headers.get_all(name).iter();
        if values.next().is_some_and(|first| values.any(|other| other != first)) {
            return Err(bad(format!("send only one {name} header")));
        }
    }
    if list(headers, &EXPECT).iter().any(|it| it != "100-continue") {
        let reason = "Expect: only 100-continue is supported";
        return Err(Refusal::new(StatusCode::EXPECTATION_FAILED, reason.into()));
    }
    // hyper only decodes the last coding.
    if list(headers, &TRANSFER_ENCODING).len() > 1 {
        let reason = "Transfer-Encoding: only chunked is supported; use Content-Encoding: gzip";
        return Err(Refusal::new(StatusCode::NOT_IMPLEMENTED, reason.into()));
    }
    let has_condition = headers.contains_key(IF_MATCH) || headers.contains_key(IF_NONE_MATCH);
    let is_key = has_condition && names_key(request.uri().path());
    if request.method().is_safe() {
        if !is_key && list(headers, &IF_MATCH).iter().any(|tag| tag != "*") {
            let reason = format!("If-Match: {ONLY_KEYS}, so none can match");
            return Err(Refusal::new(StatusCode::PRECONDITION_FAILED, reason));
        }
        return Ok(());
    }
    let is_overridden = |value: &_| value != request.method().as_str();
    for (name, reason) in NOT_ON_WRITES {
        // A request has few headers, and looking one up by its text would parse that text first.
        let is_present = headers.keys().any(|it| it.as_str().eq_ignore_ascii_case(name));
        if !is_present || is_key && reason == ONLY_KEYS {
            continue;
        }
        if headers.get(name).is_some_and(|value| reason != NO_OVERRIDE || is_overridden(value)) {
            return Err(bad(format!("{name} isn't supported, and nothing was changed: {reason}")));
        }
    }
    Ok(())
}

fn names_key(path: &str) -> bool {
    let parts = Vec::from_iter(path.splitn(6, '/'));
    matches!(parts[..], ["", "v1", "topics", _, "keys", key] if !key.is_empty())
}

/// A batch is split at each byte 10. That would cut these types into meaningless pieces.
pub(crate) fn check_lines(headers: &HeaderMap) -> Result<(), Refusal> {
    let kind = list(headers, &CONTENT_TYPE).concat().replace('"', "");
    let reason = if kind.starts_with("multipart/") {
        "send the lines themselves instead of a form, as `curl --data-binary @FILE` does"
    } else if kind.contains("charset=utf-16") || kind.contains("charset=utf-32") {
        "send the lines as UTF-8"
    } else {
        return Ok(());
    };
    Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, format!("Content-Type: {reason}")))
}

/// The items of all headers with this name, in lower case (RFC 9110, section 5.6.1).
pub(crate) fn list(headers: &HeaderMap, name: &HeaderName) -> Vec<String> {
    let items = headers.get_all(name).iter().flat_map(|it| it.as_bytes().split(|&it| it == b','));
    let items = items.map(<[u8]>::trim_ascii).filter(|item| !item.is_empty());
    items.take(16).map(|item| String::from_utf8_lossy(item).to_ascii_lowercase()).collect()
}
