//! Answers the requests that have no route.

use axum::http::{Method, StatusCode, Uri};
use gossiperd_api::Code;

use crate::refusal::{Refusal, not_found};

pub(super) async fn path(uri: Uri) -> Refusal {
    not_found(format!("the API has no {}: {}", uri.path(), hint(uri.path())))
        .with(Code::UnknownRoute)
}

pub(super) async fn method(method: Method, uri: Uri) -> Refusal {
    let reason = format!("{} doesn't take {method}: {}", uri.path(), hint(uri.path()));
    Refusal::new(StatusCode::METHOD_NOT_ALLOWED, reason)
}

/// The likely mistake in a request that has no route.
fn hint(path: &str) -> &'static str {
    match &Vec::from_iter(path.split('/').skip(1))[..] {
        ["v1", "messages" | "batch" | "keys"]
        | ["v1", "topics", "messages" | "events" | "batch" | "keys"] => {
            "the topic is missing; URLs can't carry the names . and .."
        }
        ["v1", "topics", _, "keys", ""] => "the key has no name",
        ["v1", "topics", _, part, _, ..] if *part != "keys" => {
            "write a slash in a topic's name as %2F"
        }
        [_, rest @ ..] if rest.contains(&"v1") => "leave the path out of the node's URL",
        _ => "/v1/openapi.json lists all requests",
    }
}
