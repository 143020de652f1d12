//! Removes members from the cluster.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use gossiper_net::{ForgetError, Gossiper, HandOverError};
use serde::Deserialize;
use serde_json::{Value, json};

use super::blocking;
use super::extract::{Caller, Nothing, Params, Segments};
use super::refusal::{Refusal, not_found, unavailable};
use crate::lifecycle::Lifecycle;
use crate::tokens::{ALL, Right};

/// How long a node waits for members to get its messages. It is a guess.
const HAND_OVER_MAX: Duration = Duration::from_secs(20);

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
    if !force && let Err(error) = gossiper.hand_over(HAND_OVER_MAX).await {
        let advice = match error {
            HandOverError::Alone => "start another member",
            _ => {
                "stop this node's publishers, compare the members' --retain limits and free space,"
            }
        };
        let reason = format!("{error}: {advice} and try again, or use --force (?force=true)");
        return Err(Refusal(StatusCode::CONFLICT, reason));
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
