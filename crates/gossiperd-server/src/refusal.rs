//! Errors, and the status that each one gets.

use std::io;

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::ACCEPT_ENCODING;
use axum::response::{IntoResponse, Response};
use gossiper_net::{PublishError, ReaderError};
use gossiperd_api::{Code, ErrorBody};

/// An error in words, with its status.
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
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

pub(crate) fn bad(error: impl ToString) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, error.to_string())
}

pub(crate) fn unavailable(error: impl ToString) -> Refusal {
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

pub(crate) fn not_found(error: impl ToString) -> Refusal {
    Refusal::new(StatusCode::NOT_FOUND, error.to_string())
}

pub(crate) fn too_large(error: impl ToString) -> Refusal {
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
