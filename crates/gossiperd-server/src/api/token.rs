//! Tells a client its name and its permissions.

use axum::{Extension, Json};
use gossiper_net::{Author, literal};
use serde::Deserialize;
use serde_json::{Value, json};

use super::extract::{Caller, Params, admit};
use super::refusal::Refusal;
use crate::tokens::{ALL, Right};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Asked {
    /// Without it, the answer has the permissions that hold for all topics.
    topic: Option<String>,
}

pub(super) async fn describe(
    rights: Caller,
    name: Option<Extension<Author>>,
    Params(Asked { topic }): Params<Asked>,
) -> Result<Json<Value>, Refusal> {
    let pattern = match topic {
        Some(topic) => literal(&admit(topic)?),
        None => ALL.into(),
    };
    let granted = Right::ALL.into_iter().filter(|&right| rights.allow(right, &pattern));
    let permissions = Vec::from_iter(granted.map(Right::word));
    Ok(Json(json!({ "name": name.as_ref().map(|it| it.as_str()), "permissions": permissions })))
}
