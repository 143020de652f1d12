//! The steps that every request and every response takes, whichever routes answer.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::body::HttpBody as _;
use axum::extract::Request;
use axum::http::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, HOST, RETRY_AFTER, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, Version};
use axum::response::{IntoResponse as _, Response};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tokio::time::timeout;

use super::CROWDED;
use super::exchange::{Connection, Exchange};
use crate::memory::lock;
use crate::origins::Origin;
use crate::refusal::Refusal;
use crate::starting;

/// Tells clients which parameters and headers they may send.
const FEATURES: HeaderValue =
    HeaderValue::from_static("status, conditions, history, prefix, resume, renewals");
const VERSION: HeaderValue = HeaderValue::from_static(env!("CARGO_PKG_VERSION"));

/// The response to a request, once it is ready.
pub(crate) type Answer = BoxFuture<'static, Result<Response, Refusal>>;

/// Answers some requests without the router.
pub(crate) trait Bypass: Send + Sync {
    /// Takes the request and answers it, or returns `None` and leaves the request to the router.
    fn answer(&self, request: &mut Request, exchange: &Arc<Exchange>) -> Option<Answer>;
}

/// The handlers of a server's requests.
pub(crate) struct Routes {
    pub(crate) router: Router,
    /// Only a running node has this.
    pub(crate) bypass: Option<Box<dyn Bypass>>,
}

impl From<Router> for Routes {
    fn from(router: Router) -> Self {
        Self { router, bypass: None }
    }
}

/// The exchange begins before the future is polled, because hyper may first see the end of the input.
pub(super) fn dispatch(
    connection: &Arc<Connection>,
    mut request: Request,
    buffered: usize,
) -> impl Future<Output = Result<Response, Infallible>> + use<> {
    let exchange = Exchange::begin(connection, &request, buffered);
    // HTTP/2 has the host in the URL.
    if let Some(Ok(host)) = request.uri().authority().map(|it| HeaderValue::from_str(it.as_str())) {
        request.headers_mut().entry(HOST).or_insert(host);
    }
    let asked = Asked {
        origin: Origin::check(&connection.shared.settings.origins, &mut request),
        is_http1: request.version() < Version::HTTP_2,
        has_body: !request.body().is_end_stream(),
        is_api: request.uri().path().starts_with("/v1/"),
    };
    let connection = connection.clone();
    respond(&connection, exchange, &asked.origin, request)
        .map(move |response| Ok(complete(&connection, asked, response.into_response())))
}

/// The facts about a request that the headers of its response depend on.
struct Asked {
    origin: Origin,
    is_http1: bool,
    has_body: bool,
    is_api: bool,
}

/// Chooses who answers.
fn respond(
    connection: &Connection,
    exchange: Result<Arc<Exchange>, Refusal>,
    origin: &Origin,
    mut request: Request,
) -> Answer {
    if let Some(preflight) = origin.preflight(&request) {
        return Box::pin(ready(Ok(preflight)));
    }
    // A node with too many clients must not look dead.
    let is_probe = matches!(request.uri().path(), "/healthz" | "/readyz" | "/metrics");
    if connection.is_in_reserve && !is_probe {
        return Box::pin(ready(Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, CROWDED.into()))));
    }
    let exchange = match exchange {
        Ok(exchange) => exchange,
        Err(refusal) => return Box::pin(ready(Err(refusal))),
    };
    let routes = connection.shared.routes.borrow();
    let bypass = routes.as_ref().and_then(|routes| routes.bypass.as_ref());
    let answer = bypass.and_then(|bypass| bypass.answer(&mut request, &exchange));
    answer.unwrap_or_else(|| Box::pin(route(request, exchange)))
}

/// Adds the headers of every response, and counts errors.
fn complete(connection: &Connection, asked: Asked, mut response: Response) -> Response {
    let Asked { origin, is_http1, has_body, is_api } = asked;
    origin.allow(&mut response);
    let (status, headers) = (response.status(), response.headers_mut());
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    if status == StatusCode::NOT_MODIFIED {
        // The router adds that of the empty body, but only the value's is allowed (RFC 9110, section 8.6).
        headers.remove(CONTENT_LENGTH);
    }
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if is_api {
        headers.insert(const { HeaderName::from_static("gossiper-features") }, FEATURES);
        headers.insert(const { HeaderName::from_static("gossiper-version") }, VERSION);
    }
    if status == StatusCode::SERVICE_UNAVAILABLE {
        headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    // hyper ends a connection if a body remains unread, but doesn't say so in the response.
    if is_http1 && (connection.is_in_reserve || has_body && !status.is_success()) {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    if status.as_u16() >= 400 {
        *lock(&connection.shared.counters.errors).entry(status.as_u16()).or_default() += 1;
    }
    response
}

/// While the node starts, a request first waits a moment for it.
async fn route(mut request: Request, exchange: Arc<Exchange>) -> Result<Response, Refusal> {
    let shared = exchange.server();
    request.extensions_mut().insert(exchange.clone());
    // No route takes CONNECT, and hyper would keep its frames meanwhile, unseen by the intake.
    if shared.routes.borrow().is_none() && request.method() != Method::CONNECT {
        let mut routes = shared.routes.subscribe();
        let hold = starting::hold(request.uri().path(), shared.settings.hold);
        _ = Box::pin(timeout(hold, routes.wait_for(Option::is_some))).await;
    }
    let routes = shared.routes.borrow().clone();
    let router = routes.map_or_else(|| shared.starting.routes(), |routes| routes.router.clone());
    let Ok(response) = TowerToHyperService::new(router).call(request).await;
    exchange.finish(response).await
}
