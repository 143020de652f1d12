//! The routes of the HTTP API. `api/openapi.json` describes them, and a test compares the two.

mod abandoned;
mod batch;
mod changes;
mod cluster;
mod conditions;
mod events;
mod express;
mod extract;
mod health;
mod history;
mod json;
mod keys;
mod membership;
mod node;
mod object;
mod publish;
mod reach;
mod readers;
mod revisions;
mod rollout;
mod search;
mod sse;
mod status;
mod token;
mod topics;
mod unknown;
mod wakeup;
mod way;
mod zones;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::routing::{delete, get, post};
use axum::{Extension, Router, middleware};
use gossiper_net::Gossiper;
use gossiperd_process::signals::RunningNode;
use tokio::task;

use self::express::Express;
use self::wakeup::Wakeup;
use crate::connections::{Exchange, Routes, Server};
use crate::guard::{self, Guard};
use crate::lifecycle::Lifecycle;
use crate::outage::Outage;
use crate::page;
use crate::refusal::{self, Refusal};

/// How long a node that stops may wait for its requests and then for its peers. Its process ends after four seconds, and
/// the node must log before that if a peer hasn't confirmed its messages.
const STOP_TIME: Duration = Duration::from_millis(3_600);

/// Serves the API until `stop` or until the node has left, and then stops the node.
pub(crate) async fn serve(
    server: &Server,
    gossiper: Gossiper,
    guard: Guard,
    lifecycle: Arc<Lifecycle>,
    stop: impl Future<Output = ()>,
) {
    let _running = RunningNode::register();
    let outage = Arc::new(Outage::new(gossiper.clone()));
    let express = Express { gossiper: gossiper.clone(), guard: guard.clone() };
    let changes = changes::InFlight::default();
    let router =
        router(gossiper.clone(), guard, lifecycle.clone(), outage.clone(), changes.clone());
    server.route(Routes { router, bypass: Some(Box::new(express)) });
    tokio::select! {
        () = outage.watch() => {}
        () = stop => {}
        _ = lifecycle.left.wait() => {}
    }
    let deadline = Instant::now() + STOP_TIME;
    let _closed = changes.finish().await;
    // This also ends the subscriptions, and with them the streams.
    gossiper.shutdown_by(deadline).await;
}

fn router(
    gossiper: Gossiper,
    guard: Guard,
    lifecycle: Arc<Lifecycle>,
    outage: Arc<Outage>,
    changes: changes::InFlight,
) -> Router {
    // A layer costs each request time, so only the routes that need this one get it.
    let lifecycle = Extension(lifecycle);
    let streams = Extension(events::Streams::new(outage));
    let surveys = Extension(Arc::<cluster::Surveys>::default());
    let questions = Extension(Arc::<way::Questions>::default());
    let claims = Extension(Arc::<rollout::Turns>::default());
    Router::new()
        .route("/", get(page::page))
        .route("/v1/topics", get(topics::list))
        .route("/v1/topics/{topic}", delete(topics::remove))
        .route("/v1/topics/{topic}/messages", post(publish::publish).get(history::page))
        .route("/v1/topics/{topic}/batch", post(batch::publish))
        .route("/v1/topics/{topic}/newest", get(search::newest))
        .route("/v1/topics/{topic}/events", get(events::of_topic).layer(streams.clone()))
        .route(
            "/v1/topics/{topic}/keys",
            post(changes::write)
                .layer(Extension(changes))
                .get(keys::list)
                .delete(keys::remove_prefix),
        )
        .route("/v1/topics/{topic}/history/{*key}", get(revisions::page))
        .route("/v1/topics/{topic}/keys/{*key}", get(keys::get).put(keys::set).delete(keys::remove))
        .route("/v1/topics/{topic}/rollout", get(rollout::overview))
        .route(
            "/v1/topics/{topic}/revisions",
            get(rollout::list).post(rollout::claim).layer(claims),
        )
        .route("/v1/topics/{topic}/revisions/{revision}", get(rollout::files))
        .route("/v1/events", get(events::of_patterns).layer(streams))
        .route("/v1/readers", get(readers::list))
        .route("/v1/readers/{name}", post(readers::confirm).delete(readers::remove))
        .route("/v1/members", get(node::members))
        .route("/v1/members/events", get(node::member_events))
        .route("/v1/members/{member}/forget", post(membership::forget))
        .route("/v1/leave", post(membership::leave).layer(lifecycle.clone()))
        .route("/v1/messages/{id}", get(node::message))
        .route("/v1/messages/{id}/way", get(way::way).layer(questions))
        .route("/v1/cluster", get(cluster::cluster).layer(surveys))
        .route("/v1/token", get(token::describe))
        .route("/v1/caught-up", get(node::caught_up))
        .route("/v1/openapi.json", get(node::openapi))
        .route("/metrics", get(node::metrics).layer(lifecycle.clone()))
        .fallback(unknown::path)
        .method_not_allowed_fallback(unknown::method)
        .layer(middleware::from_fn_with_state(gossiper.clone(), status::describe))
        .layer(middleware::from_fn_with_state(guard, guard::check))
        // The guard only covers the routes above.
        .route("/healthz", get(|| async { "ok\n" }).fallback(unknown::method))
        .route("/readyz", get(node::ready).layer(lifecycle).fallback(unknown::method))
        .with_state(gossiper)
}

/// Runs work that may read the disk or scan the log, without holding up other requests.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Refusal> {
    task::spawn_blocking(work).await.map_err(refusal::unavailable)
}

/// The same for work that builds a response, and takes up to `bytes` for that.
async fn building<T: Send + 'static>(
    exchange: Arc<Exchange>,
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Refusal> {
    exchange.reserve_response(bytes).await?;
    blocking(move || {
        // The thread goes on if the client leaves.
        let _reserved = exchange;
        work()
    })
    .await
}

/// Runs a future that reads the disk between its waits. It has a thread only while it is polled, and
/// ends with its request.
async fn blocking_steps<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, Refusal> {
    let (mut work, wakeup) = (Box::pin(work), Arc::<Wakeup>::default());
    loop {
        let waker = wakeup.clone().into();
        let step = move || (work.as_mut().poll(&mut Context::from_waker(&waker)), work);
        match blocking(step).await? {
            (Poll::Ready(result), _) => return Ok(result),
            (Poll::Pending, rest) => work = rest,
        }
        wakeup.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn work_that_waits_holds_no_thread_and_ends_with_its_request() {
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build();
        runtime.unwrap().block_on(async {
            let ((begun_in, begun), (mut never, waits)) =
                (oneshot::channel(), oneshot::channel::<()>());
            let request = tokio::spawn(blocking_steps(async {
                _ = begun_in.send(());
                waits.await
            }));
            begun.await.unwrap();
            assert!(matches!(blocking_steps(async { 7 }).await, Ok(7)));
            request.abort();
            never.closed().await;
        });
    }
}
