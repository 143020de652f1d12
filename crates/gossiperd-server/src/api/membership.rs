//! Removes members from the cluster.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use gossiper_net::{ForgetError, Gossiper, HandOverError};
use gossiperd_api::cluster::FormerMember;
use gossiperd_api::request::Leaving;

use super::blocking;
use super::extract::{Caller, Nothing, Params, Segments};
use crate::lifecycle::Lifecycle;
use crate::refusal::{Refusal, not_found, unavailable};
use crate::tokens::{ALL, Right};

/// How long a node waits for members to confirm any further message. It is a guess.
const PATIENCE: Duration = Duration::from_secs(20);

pub(super) async fn leave(
    State(gossiper): State<Gossiper>,
    Extension(lifecycle): Extension<Arc<Lifecycle>>,
    rights: Caller,
    Params(Leaving { force }): Params<Leaving>,
) -> Result<Json<FormerMember>, Refusal> {
    rights.require(Right::Admin, ALL)?;
    let leaving = lifecycle.begin_leave();
    let drained = if force { None } else { Some(gossiper.drain(PATIENCE).await.map_err(refusal)?) };
    // This runs to its end even if the client disconnects.
    let left = tokio::spawn(async move {
        let _leaving = leaving;
        let marking = lifecycle.clone();
        let marked = blocking(move || marking.mark_as_left()).await?;
        marked.map_err(|error| unavailable(format!("can't write to the data folder: {error}")))?;
        match drained {
            Some(drained) => drained.leave().await,
            None => gossiper.leave().await,
        }
        _ = lifecycle.left.set(());
        Ok(Json(FormerMember { name: gossiper.name().into() }))
    });
    left.await.map_err(unavailable)?
}

fn refusal(error: HandOverError) -> Refusal {
    let advice = match error {
        HandOverError::Alone => "start another member",
        _ => {
            "make sure that a member is up that isn't leaving, and has a disk, enough space, as much \
             memory as this node, and --retain limits that are no lower, or add a new member,"
        }
    };
    let reason = format!("{error}: {advice} and try again, or use --force (?force=true)");
    Refusal::new(StatusCode::CONFLICT, reason)
}

pub(super) async fn forget(
    State(gossiper): State<Gossiper>,
    rights: Caller,
    Segments(name): Segments<String>,
    _: Params<Nothing>,
) -> Result<Json<FormerMember>, Refusal> {
    rights.require(Right::Admin, ALL)?;
    match gossiper.forget(&name) {
        Ok(()) => Ok(Json(FormerMember { name })),
        Err(error @ ForgetError::Unknown) => Err(not_found(error)),
        Err(error) => Err(Refusal::new(StatusCode::CONFLICT, error.to_string())),
    }
}
