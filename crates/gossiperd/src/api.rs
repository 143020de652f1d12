//! The routes of the HTTP API. `api/openapi.json` describes them, and a test compares the two.

mod batch;
mod cluster;
mod events;
mod extract;
mod history;
mod json;
mod keys;
mod membership;
mod node;
mod publish;
mod readers;
mod refusal;
mod search;
mod sse;
mod topics;
mod way;

use std::sync::Arc;
use std::time::Duration;

use axum::routing::{delete, get, post};
use axum::{Extension, Router, middleware};
use gossiper_net::Gossiper;
use tokio::task;
use tokio::time::timeout;

pub(crate) use self::refusal::Refusal;
use crate::connections::{self, Listener};
use crate::guard::{self, Guard};
use crate::lifecycle::Lifecycle;
use crate::page;

/// The largest message.
pub(crate) const PAYLOAD_MAX: usize = 1 << 20;

/// How long open requests may take after the node has stopped. The process ends a second later.
const GRACE: Duration = Duration::from_secs(3);

/// Serves the API until `stop` or until the node has left, and then stops the node.
pub(crate) async fn serve(
    listener: Listener,
    gossiper: Gossiper,
    guard: Guard,
    lifecycle: Arc<Lifecycle>,
    stop: impl Future<Output = ()>,
) {
    let router = router(gossiper.clone(), guard, lifecycle.clone());
    let stop = async {
        tokio::select! {
            () = stop => {}
            _ = lifecycle.left.wait() => {}
        }
        // This also ends the subscriptions, and with them the streams.
        gossiper.shutdown().await;
    };
    let open = connections::accept(listener, router, stop).await;
    _ = timeout(GRACE, open.closed()).await;
}

fn router(gossiper: Gossiper, guard: Guard, lifecycle: Arc<Lifecycle>) -> Router {
    // A layer costs each request time, so only the routes that need this one get it.
    let lifecycle = Extension(lifecycle);
    let surveys = Extension(Arc::<cluster::Surveys>::default());
    let questions = Extension(Arc::<way::Questions>::default());
    Router::new()
        .route("/", get(page::page))
        .route("/v1/topics", get(topics::list))
        .route("/v1/topics/{topic}", delete(topics::remove))
        .route("/v1/topics/{topic}/messages", post(publish::publish).get(history::page))
        .route("/v1/topics/{topic}/batch", post(batch::publish))
        .route("/v1/topics/{topic}/newest", get(search::newest))
        .route("/v1/topics/{topic}/events", get(events::of_topic))
        .route("/v1/topics/{topic}/keys", get(keys::list))
        .route("/v1/topics/{topic}/keys/{*key}", get(keys::get).put(keys::set).delete(keys::remove))
        .route("/v1/events", get(events::of_patterns))
        .route("/v1/readers", get(readers::list))
        .route("/v1/readers/{name}", post(readers::confirm).delete(readers::remove))
        .route("/v1/members", get(node::members))
        .route("/v1/members/events", get(node::member_events))
        .route("/v1/members/{member}/forget", post(membership::forget))
        .route("/v1/leave", post(membership::leave).layer(lifecycle.clone()))
        .route("/v1/messages/{id}", get(node::message))
        .route("/v1/messages/{id}/way", get(way::way).layer(questions))
        .route("/v1/cluster", get(cluster::cluster).layer(surveys))
        .route("/v1/caught-up", get(node::caught_up))
        .route("/v1/openapi.json", get(node::openapi))
        .route("/metrics", get(node::metrics).layer(lifecycle.clone()))
        .fallback(refusal::unknown_path)
        .method_not_allowed_fallback(refusal::unknown_method)
        .layer(middleware::from_fn_with_state(guard, guard::check))
        // The guard only covers the routes above.
        .route("/healthz", get(|| async { "ok\n" }).fallback(refusal::unknown_method))
        .route("/readyz", get(node::ready).layer(lifecycle).fallback(refusal::unknown_method))
        .with_state(gossiper)
}

/// Runs work that may read the disk or scan the log, without holding up other requests.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Refusal> {
    task::spawn_blocking(work).await.map_err(refusal::unavailable)
}
