//! Tells a client its name and its permissions.

use axum::{Extension, Json};
use gossiper_net::{Author, literal};
use gossiperd_api::answer::Token;
use gossiperd_api::request::Permissions;

use super::extract::{Caller, Params, admit};
use crate::refusal::Refusal;
use crate::tokens::{ALL, Right};

pub(super) async fn describe(
    rights: Caller,
    name: Option<Extension<Author>>,
    Params(Permissions { topic }): Params<Permissions>,
) -> Result<Json<Token>, Refusal> {
    let pattern = match topic {
        Some(topic) => literal(&admit(topic)?),
        None => ALL.into(),
    };
    let granted = Right::ALL.into_iter().filter(|&right| rights.allow(right, &pattern));
    let permissions = Vec::from_iter(granted.map(|right| right.word().into()));
    Ok(Json(Token { name: name.map(|it| it.as_str().into()), permissions }))
}
