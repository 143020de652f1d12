//! The steps that every request and every response takes, whichever routes answer.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::HttpBody as _;
use axum::extract::Request;
use axum::http::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, HOST, RETRY_AFTER, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, Version};
use axum::response::{IntoResponse as _, Response};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tokio::time::timeout;

use super::exchange::{Connection, Exchange};
use super::{CROWDED, Shared};
use crate::api::{Express, Refusal};
use crate::memory::lock;
use crate::origins::Origin;
use crate::starting;

/// Tells clients which parameters and headers they may send. Version 0.4 has no such list.
const FEATURES: HeaderValue = HeaderValue::from_static("status, conditions, history, prefix");

/// The handlers of a server's requests.
pub(crate) struct Routes {
    pub(crate) router: Router,
    /// Only a running node has this.
    pub(crate) express: Option<Express>,
}

impl From<Router> for Routes {
    fn from(router: Router) -> Self {
        Self { router, express: None }
    }
}

/// The exchange begins before the future is polled, because hyper may first see the end of the input.
pub(super) fn dispatch(
    connection: &Arc<Connection>,
    request: Request,
    buffered: usize,
) -> impl Future<Output = Result<Response, Infallible>> + use<> {
    let exchange = Exchange::begin(connection, &request, buffered);
    Box::pin(respond(connection.clone(), exchange, request))
}

async fn respond(
    connection: Arc<Connection>,
    exchange: Result<Arc<Exchange>, Refusal>,
    mut request: Request,
) -> Result<Response, Infallible> {
    let shared = &*connection.shared;
    let is_http1 = request.version() < Version::HTTP_2;
    let has_body = !request.body().is_end_stream();
    // HTTP/2 has the host in the URL.
    if let Some(Ok(host)) = request.uri().authority().map(|it| HeaderValue::from_str(it.as_str())) {
        request.headers_mut().entry(HOST).or_insert(host);
    }
    let origin = Origin::check(&shared.settings.origins, &mut request);
    // A node with too many clients must not look dead.
    let is_probe = matches!(request.uri().path(), "/healthz" | "/readyz" | "/metrics");
    let is_api = request.uri().path().starts_with("/v1/");
    let routed = async {
        if let Some(preflight) = origin.preflight(&request) {
            return Ok(preflight);
        }
        if connection.is_in_reserve && !is_probe {
            return Err(Refusal(StatusCode::SERVICE_UNAVAILABLE, CROWDED.into()));
        }
        let exchange = exchange?;
        request.extensions_mut().insert(exchange.clone());
        exchange.finish(route(shared, request).await).await
    };
    let mut response = routed.await.into_response();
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
    }
    if status == StatusCode::SERVICE_UNAVAILABLE {
        headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    // hyper ends a connection if a body remains unread, but doesn't say so in the response.
    if is_http1 && (connection.is_in_reserve || has_body && !status.is_success()) {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    if status.as_u16() >= 400 {
        *lock(&shared.counters.errors).entry(status.as_u16()).or_default() += 1;
    }
    Ok(response)
}

/// While the node starts, a request first waits a moment for it. The boxes keep the future of a publish small.
async fn route(shared: &Shared, request: Request) -> Response {
    // No route takes CONNECT, and hyper would keep its frames meanwhile, unseen by the intake.
    if shared.routes.borrow().is_none() && request.method() != Method::CONNECT {
        let mut routes = shared.routes.subscribe();
        let hold = starting::hold(request.uri().path());
        _ = Box::pin(timeout(hold, routes.wait_for(Option::is_some))).await;
    }
    let routes = shared.routes.borrow().clone();
    if let Some(express) = routes.as_ref().and_then(|routes| routes.express.as_ref())
        && let Some(topic) = Express::topic_of(&request)
    {
        return express.publish(topic, request).await;
    }
    let router = routes.map_or_else(|| shared.starting.routes(), |routes| routes.router.clone());
    let Ok(response) = Box::pin(TowerToHyperService::new(router).call(request)).await;
    response
}
