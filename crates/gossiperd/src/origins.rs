//! Lets the web pages that `--allow-origin` names use the API (CORS).

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use reqwest::Url;

const METHODS: &str = "GET, POST, PUT, DELETE";
const HEADERS: &str = "Authorization, Cache-Control, Content-Type, Idempotency-Key, \
                       Idempotency-Offset, Last-Event-ID";
const EXPOSED: HeaderValue = HeaderValue::from_static("Gossiper-Id, WWW-Authenticate");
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

/// Without origins, this adds nothing to the router.
pub(crate) fn allow(router: Router, origins: &[String]) -> Router {
    if origins.is_empty() {
        return router;
    }
    router.layer(middleware::from_fn_with_state(Arc::<[String]>::from(origins), answer))
}

async fn answer(
    State(origins): State<Arc<[String]>>,
    mut request: Request,
    next: Next,
) -> Response {
    let origin = request.headers().get(header::ORIGIN);
    let is_allowed = origin.is_some_and(|origin| origins.iter().any(|allowed| origin == allowed));
    // From here on, the request is like one from a program: its `Host` or its token decides.
    let origin = if is_allowed {
        request.headers_mut().remove(crate::guard::FETCH_SITE);
        request.headers_mut().remove(header::ORIGIN)
    } else {
        None
    };
    let mut response = if is_allowed && request.method() == Method::OPTIONS {
        let allowed = [
            (header::ACCESS_CONTROL_ALLOW_METHODS, METHODS),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, HEADERS),
            (header::ACCESS_CONTROL_MAX_AGE, MAX_AGE),
        ];
        (StatusCode::NO_CONTENT, allowed).into_response()
    } else {
        next.run(request).await
    };
    let headers = response.headers_mut();
    headers.append(header::VARY, HeaderValue::from_static("Origin"));
    if let Some(origin) = origin {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    }
    response
}
