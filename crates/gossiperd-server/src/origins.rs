//! Lets the web pages that `--allow-origin` names use the API (CORS).

use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use url::Url;

const METHODS: &str = "GET, POST, PUT, DELETE";
/// With the conditional headers, a page gets the node's refusal instead of the browser's.
const HEADERS: &str = "Authorization, Cache-Control, Content-Encoding, Content-Type, Gossiper-Wait, \
                       Idempotency-Key, Idempotency-Offset, If-Match, If-None-Match, Last-Event-ID";
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "ETag, Gossiper-Features, Gossiper-Id, Gossiper-Members, Gossiper-Members-Up, Gossiper-Status, \
     Gossiper-Version, Retry-After, WWW-Authenticate",
);
/// For how many seconds a browser may reuse a preflight.
const MAX_AGE: &str = "600";

/// Returns an origin the way browsers write it: in lower case, and without a default port.
pub(crate) fn parse(text: &str) -> Result<String, &'static str> {
    const FORM: &str = "write an origin such as https://app.example or http://localhost:5173";
    if text.contains('*') {
        return Err("wildcards aren't allowed: name each origin");
    }
    let url = Url::parse(text.trim()).ok().filter(Url::has_host).ok_or(FORM)?;
    let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
    let origin = format!("{}://{}{port}", url.scheme(), url.host_str().unwrap_or_default());
    if url.as_str().trim_end_matches('/') != origin {
        return Err("an origin has only a scheme, a host, and a port");
    }
    Ok(origin)
}

/// Where a request comes from, as far as CORS cares.
pub(crate) enum Origin {
    /// No origins are allowed, so responses don't depend on it.
    Irrelevant,
    Allowed(HeaderValue),
    Other,
}

impl Origin {
    /// An allowed request loses its origin. It is then like one from a program: its `Host` or its token
    /// decides.
    pub(crate) fn check(origins: &[String], request: &mut Request) -> Self {
        if origins.is_empty() {
            return Self::Irrelevant;
        }
        let headers = request.headers_mut();
        let origin = headers.get(header::ORIGIN).cloned();
        let Some(origin) = origin.filter(|origin| origins.iter().any(|it| origin == it)) else {
            return Self::Other;
        };
        headers.remove(crate::headers::FETCH_SITE);
        headers.remove(header::ORIGIN);
        Self::Allowed(origin)
    }

    pub(crate) fn preflight(&self, request: &Request) -> Option<Response> {
        let allowed = [
            (header::ACCESS_CONTROL_ALLOW_METHODS, METHODS),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, HEADERS),
            (header::ACCESS_CONTROL_MAX_AGE, MAX_AGE),
        ];
        let is_preflight = matches!(self, Self::Allowed(_)) && request.method() == Method::OPTIONS;
        is_preflight.then(|| (StatusCode::NO_CONTENT, allowed).into_response())
    }

    pub(crate) fn allow(self, response: &mut Response) {
        let headers = response.headers_mut();
        if !matches!(self, Self::Irrelevant) {
            headers.append(header::VARY, HeaderValue::from_static("Origin"));
        }
        if let Self::Allowed(origin) = self {
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
        }
    }
}
