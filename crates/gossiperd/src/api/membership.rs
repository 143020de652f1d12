//! Removes members from the cluster.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use gossiper_net::{Closed, ForgetError, Gossiper};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::blocking;
use super::extract::{Caller, Nothing, Params, Segments};
use super::refusal::{Refusal, not_found, unavailable};
use crate::lifecycle::Lifecycle;
use crate::tokens::{ALL, Right};

/// How long a node waits for a member to get its messages, and how often it asks. Both are guesses.
const HAND_OVER_MAX: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(100);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Leaving {
    #[serde(default)]
    force: bool,
}

pub(super) async fn leave(
    State(gossiper): State<Gossiper>,
    Extension(lifecycle): Extension<Arc<Lifecycle>>,
    rights: Caller,
    Params(Leaving { force }): Params<Leaving>,
) -> Result<Json<Value>, Refusal> {
    rights.require(Right::Admin, ALL)?;
    if !force && timeout(HAND_OVER_MAX, hand_over(&gossiper)).await != Ok(Ok(true)) {
        let reason = "no reachable member has all of this node's messages: \
                      stop its publishers and try again, or use --force (?force=true)";
        return Err(Refusal(StatusCode::CONFLICT, reason.into()));
    }
    // This runs to its end even if the client disconnects.
    let left = tokio::spawn(async move {
        let marking = lifecycle.clone();
        let marked = blocking(move || marking.mark_as_left()).await?;
        marked.map_err(|error| unavailable(format!("can't write to the data folder: {error}")))?;
        gossiper.leave().await;
        _ = lifecycle.left.set(());
        Ok(Json(json!({ "name": gossiper.name() })))
    });
    left.await.map_err(unavailable)?
}

/// Waits until another member has all messages. Returns `false` if none is connected.
async fn hand_over(gossiper: &Gossiper) -> Result<bool, Closed> {
    loop {
        // Otherwise, messages that only a member has would make up for those that it lacks.
        gossiper.caught_up().await?;
        let (behind, mut peers) = (gossiper.members_behind().await?, gossiper.members());
        peers.retain(|member| member.is_connected && member.name != gossiper.name());
        if peers.is_empty() {
            return Ok(false);
        }
        if peers.into_iter().any(|peer| behind.contains(&(peer.name, 0))) {
            return Ok(true);
        }
        sleep(POLL).await;
    }
}

pub(super) async fn forget(
    State(gossiper): State<Gossiper>,
    rights: Caller,
    Segments(name): Segments<String>,
    _: Params<Nothing>,
) -> Result<Json<Value>, Refusal> {
    rights.require(Right::Admin, ALL)?;
    match gossiper.forget(&name) {
        Ok(()) => Ok(Json(json!({ "name": name }))),
        Err(error @ ForgetError::Unknown) => Err(not_found(error)),
        Err(error) => Err(Refusal(StatusCode::CONFLICT, error.to_string())),
    }
}
