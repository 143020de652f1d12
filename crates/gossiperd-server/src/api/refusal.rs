//! Errors, and the status that each one gets.

use std::io;

use axum::Json;
use axum::http::header::ACCEPT_ENCODING;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use gossiper_net::{PublishError, ReaderError};
use gossiperd_api::{Code, ErrorBody};

/// An error in words, with its status.
pub(crate) struct Refusal {
    pub(super) status: StatusCode,
    pub(crate) reason: String,
    code: Option<Code>,
}

impl Refusal {
    pub(crate) fn new(status: StatusCode, reason: String) -> Self {
        Self { status, reason, code: None }
    }

    /// Lets programs tell this error from others with the same status.
    pub(crate) fn with(self, code: Code) -> Self {
        Self { code: Some(code), ..self }
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        // This tells a client that the coding is the problem (RFC 9110, section 12.5.3).
        let codings =
            (self.code == Some(Code::UnsupportedEncoding)).then_some([(ACCEPT_ENCODING, "gzip")]);
        (self.status, codings, Json(ErrorBody { error: self.reason, code: self.code }))
            .into_response()
    }
}

pub(super) fn bad(error: impl ToString) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, error.to_string())
}

pub(super) fn unavailable(error: impl ToString) -> Refusal {
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

pub(super) fn not_found(error: impl ToString) -> Refusal {
    Refusal::new(StatusCode::NOT_FOUND, error.to_string())
}

pub(super) fn too_large(error: impl ToString) -> Refusal {
    Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, error.to_string())
}

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Self {
        unavailable(error)
    }
}

impl From<PublishError> for Refusal {
    fn from(error: PublishError) -> Self {
        let status = match error {
            PublishError::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            PublishError::TopicTooLong | PublishError::InvalidKey => StatusCode::BAD_REQUEST,
            PublishError::Outdated(_) => StatusCode::CONFLICT,
            PublishError::NoSpace { .. }
            | PublishError::NoMemory { .. }
            | PublishError::MemoryFull { .. } => StatusCode::INSUFFICIENT_STORAGE,
            PublishError::Unmet { .. } => StatusCode::PRECONDITION_FAILED,
            PublishError::Conflict => StatusCode::UNPROCESSABLE_ENTITY,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        let code = match error {
            PublishError::NoSpace { .. } => Some(Code::NoSpace),
            PublishError::NoMemory { .. } | PublishError::MemoryFull { .. } => Some(Code::NoMemory),
            PublishError::Unmet { .. } => Some(Code::ConditionFailed),
            _ => None,
        };
        Self { status, reason: error.to_string(), code }
    }
}

impl From<ReaderError> for Refusal {
    fn from(error: ReaderError) -> Self {
        match error {
            ReaderError::Publish(error) => error.into(),
            ReaderError::Unknown => not_found(error).with(Code::UnknownReader),
            ReaderError::OtherTopics(_) => {
                Self::new(StatusCode::UNPROCESSABLE_ENTITY, error.to_string())
            }
            // Clients repeat a subscription after any status from 500.
            ReaderError::TooMany => Self::new(StatusCode::CONFLICT, error.to_string()),
            ReaderError::TooLarge => too_large(error),
            ReaderError::UnknownPosition => bad(error).with(Code::UnknownPosition),
            ReaderError::Pattern(_) => bad(error),
            _ => unavailable(error),
        }
    }
}

pub(super) async fn unknown_path(uri: Uri) -> Refusal {
    not_found(format!("the API has no {}: {}", uri.path(), hint(uri.path())))
        .with(Code::UnknownRoute)
}

pub(super) async fn unknown_method(method: Method, uri: Uri) -> Refusal {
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
