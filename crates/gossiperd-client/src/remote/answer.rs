//! The answer at one URL, and whether it comes from a node.

use gossiperd_api::ErrorBody;
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderMap};
use reqwest::{Response, StatusCode, Url};
use serde::de::{DeserializeOwned, IgnoredAny};

use super::{has_features, not_a_node};
use crate::Failure;

/// The answer at one URL. Callers outside of `remote` only get a node's success, with its whole body.
pub struct Answer {
    pub url: Url,
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
    /// The index of the URL.
    pub(super) node: usize,
    /// The answer isn't from a node, but for example a proxy's login page.
    pub(super) is_page: bool,
    /// The connection, until `body` is complete.
    pub(super) unread: Option<Response>,
}

/// How a success looks. That tells a node of version 0.4, which has no headers of its own, from another server.
#[derive(Clone, Copy)]
pub(super) enum Expected {
    /// JSON that this function accepts.
    Json(fn(&[u8]) -> bool),
    Events,
    /// A value, or no body.
    Data,
}

impl Expected {
    pub(super) fn json<T: DeserializeOwned>() -> Self {
        Self::Json(|body| serde_json::from_slice::<T>(body).is_ok())
    }
}

impl Answer {
    pub(super) fn new(node: usize, response: Response) -> Self {
        Self {
            url: response.url().clone(),
            status: response.status(),
            headers: response.headers().clone(),
            body: Vec::new(),
            node,
            is_page: false,
            unread: Some(response),
        }
    }

    pub(super) fn is_stream(&self) -> bool {
        self.status.is_success() && self.has_type("text/event-stream")
    }

    /// This method may need the whole body.
    pub(super) fn is_from_node(&self, expected: Expected) -> bool {
        if !self.status.is_success() {
            return has_features(&self.headers) || self.error_body().is_some();
        }
        match expected {
            Expected::Events => self.is_stream(),
            _ if has_features(&self.headers) => true,
            Expected::Json(is_valid) => is_valid(&self.body),
            Expected::Data => {
                self.status == StatusCode::NO_CONTENT
                    || self.has_type("application/octet-stream")
                    || (self.has_type("application/json") && self.body.is_empty())
            }
        }
    }

    /// If a proxy ends a body by closing the connection, only the syntax shows that the body is incomplete.
    pub(super) fn is_cut(&self, expected: Expected) -> bool {
        matches!(expected, Expected::Json(_))
            && !self.headers.contains_key(CONTENT_LENGTH)
            && serde_json::from_slice::<IgnoredAny>(&self.body).is_err_and(|error| error.is_eof())
    }

    pub(super) fn error_body(&self) -> Option<ErrorBody> {
        serde_json::from_slice(&self.body).ok().filter(|_| !self.status.is_success())
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        serde_json::from_slice(&self.body).map_err(|_| not_a_node(&self.url))
    }

    pub(super) fn into_stream(self) -> Result<Response, Failure> {
        self.unread.ok_or_else(|| not_a_node(&self.url))
    }

    fn has_type(&self, name: &str) -> bool {
        let value = self.headers.get(CONTENT_TYPE);
        value.is_some_and(|value| value.as_bytes().starts_with(name.as_bytes()))
    }
}
