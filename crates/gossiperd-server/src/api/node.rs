//! The state of a node and of the other members.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use futures_util::stream;
use gossiper_net::{CatchUpError, Gossiper, MemberChange, MemberStatus, MessageId, Silence};
use gossiperd_api::Code;
use gossiperd_api::answer::Sent;
use gossiperd_api::cluster::{CaughtUp, Member, Members};
use gossiperd_api::request::{Pulse, Waiting};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::extract::{Caller, Metered, Params, Segments, duration};
use super::health::health;
use super::publish::reach_json;
use super::{blocking, sse};
use crate::connections::Warning;
use crate::lifecycle::Lifecycle;
use crate::metrics::Metrics;
use crate::refusal::{Refusal, bad, unavailable};
use crate::starting::READY_TIMEOUT;

/// How long `/v1/messages/{id}` collects answers, per hop.
const HOLDERS_TIMEOUT: Duration = Duration::from_millis(500);
/// How long `/v1/caught-up` waits by default. nginx gives up after a minute.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// A stream of members keeps about two copies of each member's name and addresses.
const MEMBER_BYTES: usize = 1 << 10;
/// How long a scrape counts topics and readers. Prometheus gives up after ten seconds, and would then
/// raise `GossiperDown` and lose all other alerts.
const COUNTING_TIMEOUT: Duration = Duration::from_secs(5);

/// Scrapes reserve no memory, so that they work when it is used up. This bounds theirs, and their threads.
static SCRAPES: Semaphore = Semaphore::const_new(4);
static LATE_SCRAPE: LazyLock<Warning> = LazyLock::new(Warning::default);

fn member_json(member: &MemberStatus) -> Member {
    Member {
        name: member.name.clone(),
        connected: member.is_connected,
        direct: Some(member.is_direct),
        since_s: member.since.elapsed().as_secs(),
        addresses: member.addresses.iter().map(ToString::to_string).collect(),
        zone: member.zone.clone(),
        ..Member::default()
    }
}

pub(super) async fn members(State(gossiper): State<Gossiper>) -> Json<Members> {
    let mut health = health(&gossiper);
    let members = Vec::from_iter(gossiper.members().iter().map(|member| Member {
        health: health.remove(&member.name).unwrap_or_default(),
        ..member_json(member)
    }));
    Json(Members { me: gossiper.name().into(), members })
}

pub(super) async fn member_events(
    State(gossiper): State<Gossiper>,
    Params(Pulse { heartbeat }): Params<Pulse>,
    headers: HeaderMap,
    exchange: Metered,
) -> Result<Response, Refusal> {
    exchange.try_grow(MEMBER_BYTES * gossiper.members().len())?;
    let period = sse::heartbeat(heartbeat.as_deref())?;
    let audience = sse::Audience::of(&headers);
    Ok(sse::response(stream::unfold(gossiper.watch_members(), move |mut events| async move {
        let next =
            async { events.next().await.map(|(change, member)| member_event(change, &member)) };
        Some((sse::or_heartbeat(audience, period, next).await?, events))
    })))
}

fn member_event(change: MemberChange, member: &MemberStatus) -> Bytes {
    let (mut chunk, mut data) = (String::new(), member_json(member));
    let change = match change {
        MemberChange::Joined => "joined",
        MemberChange::Up => "up",
        MemberChange::Down => "down",
        MemberChange::Left => "left",
        MemberChange::Moved => "moved",
        _ => "changed",
    };
    data.change = Some(change.into());
    sse::write_data(&mut chunk, &data);
    chunk.into()
}

pub(super) async fn caught_up(
    State(gossiper): State<Gossiper>,
    Params(params): Params<Waiting>,
) -> Result<Json<CaughtUp>, Refusal> {
    let time = duration("timeout", params.timeout.as_deref())?.unwrap_or(CATCH_UP_TIMEOUT);
    // Clients up to version 0.6.0 match this sentence.
    let mut reason = "the node hasn't caught up yet".to_owned();
    let attempts = async {
        loop {
            match gossiper.catch_up().await {
                // On a narrow link, the client may want to wait longer.
                Err(error @ CatchUpError::Silent(_)) => reason = error.to_string(),
                outcome => return outcome,
            }
        }
    };
    let members =
        timeout(time, attempts).await.map_err(|_| unavailable(reason).with(Code::NotCaughtUp))?;
    Ok(Json(CaughtUp { with: members.map_err(unavailable)? }))
}

pub(super) async fn openapi() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], include_str!("openapi.json"))
}

pub(super) async fn message(
    State(gossiper): State<Gossiper>,
    Segments(id): Segments<String>,
) -> Result<Json<Sent>, Refusal> {
    let id: MessageId = id.parse().map_err(|_| bad(format!("{id:?} isn't a message's id")))?;
    let members = gossiper.members();
    let hops = if members.iter().all(|it| it.is_direct == it.is_connected) { 1 } else { 4 };
    let reach = gossiper.reach_of_write(id, None, members.len(), 0, hops * HOLDERS_TIMEOUT).await;
    if reach.at.is_empty() {
        // Only members that have it answer that question, so silence doesn't mean "no".
        let mut answers =
            gossiper.holders(id, hops * HOLDERS_TIMEOUT).await.map_err(unavailable)?;
        answers.retain(|(_, answer)| matches!(answer, Ok(true) | Err(Silence::TimedOut)));
        if let Some((name, _)) = answers.first() {
            return Err(unavailable(format!(
                "{name} may have this message, but didn't confirm it in time"
            )));
        }
        let reason = "no reachable member has this message; it may have expired";
        return Err(Refusal::new(StatusCode::NOT_FOUND, reason.into()));
    }
    Ok(Json(reach_json(id, reach)))
}

pub(super) async fn ready(
    State(gossiper): State<Gossiper>,
    Extension(lifecycle): Extension<Arc<Lifecycle>>,
) -> Result<&'static str, Refusal> {
    let has_tried = timeout(READY_TIMEOUT, lifecycle.tried.wait()).await.is_ok();
    // This fails if the node has ended.
    gossiper.stats().await.map_err(unavailable)?;
    match gossiper.storage_error() {
        Some(error) => Err(unavailable(format!("the node can't store messages: {error}"))),
        None if lifecycle.is_leaving() => Err(unavailable("the node is leaving its cluster")),
        None if has_tried => gossiper.require_all_keys().map(|()| "ready\n").map_err(unavailable),
        None => Err(unavailable("the node is catching up")),
    }
}

pub(super) async fn metrics(
    State(gossiper): State<Gossiper>,
    Extension(lifecycle): Extension<Arc<Lifecycle>>,
    rights: Caller,
    exchange: Metered,
) -> Result<Response, Refusal> {
    let mut metrics = Metrics::default();
    metrics.clock();
    metrics.node(&gossiper.stats().await.map_err(unavailable)?);
    metrics.members(&gossiper, gossiper.members_behind().await.map_err(unavailable)?);
    match timeout(COUNTING_TIMEOUT, topic_metrics(gossiper.clone(), rights)).await {
        Ok(topics) => metrics.0 += &topics?.0,
        Err(_) if LATE_SCRAPE.is_due() => {
            tracing::warn!(
                "/metrics leaves out topics and readers, because counting takes too long"
            );
        }
        Err(_) => {}
    }
    blocking(move || {
        metrics.usage(&gossiper.usage());
        metrics.memory(gossiper.memory());
        metrics.conflicts(gossiper.write_conflicts());
        if let Some(data) = &lifecycle.data {
            metrics.disk(data);
        }
        metrics.server(exchange.server(), &lifecycle);
        metrics.redis(&exchange.server().counters.redis, gossiper.messages_too_old());
        metrics.process();
        ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], metrics.0)
            .into_response()
    })
    .await
}

async fn topic_metrics(gossiper: Gossiper, rights: Caller) -> Result<Metrics, Refusal> {
    let turn = SCRAPES.acquire().await;
    blocking(move || {
        let (mut metrics, _turn) = (Metrics::default(), turn);
        metrics.topics(&gossiper, &rights);
        metrics.agents(&gossiper, &rights);
        metrics
    })
    .await
}
