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

/// How a success looks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    Json,
    Events,
    /// A value, or no body.
    Data,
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

    /// After a failure, this method needs the whole body.
    pub(super) fn is_from_node(&self, expected: Expected) -> bool {
        if !self.status.is_success() {
            return has_features(&self.headers) || self.error_body().is_some();
        }
        has_features(&self.headers) && (expected != Expected::Events || self.is_stream())
    }

    /// If a proxy ends a body by closing the connection, only the syntax shows that the body is incomplete.
    pub(super) fn is_cut(&self, expected: Expected) -> bool {
        expected == Expected::Json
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
