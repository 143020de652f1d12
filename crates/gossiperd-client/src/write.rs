//! Sets or removes a key.

use std::time::Duration;

use gossiperd_api::answer::Sent;
use gossiperd_api::request::{Editing, Publishing};
use gossiperd_api::{MessageId, Reach};
use reqwest::Method;
use reqwest::header::{HeaderValue, IF_MATCH, IF_NONE_MATCH};

use crate::Failure;
use crate::remote::{Remote, idempotency_key};

/// A write to a key.
pub struct Write<'a> {
    pub topic: &'a str,
    pub key: &'a str,
    /// Without one, the key is removed.
    pub value: Option<Vec<u8>>,
    pub lifetime: Option<Duration>,
    pub condition: Option<Condition>,
    pub idempotency_key: Option<&'a str>,
    pub reach: Reach,
}

#[derive(Clone, Copy)]
pub enum Condition {
    /// The key's value is that of this change.
    Matches(MessageId),
    Absent,
}

impl<'a> Write<'a> {
    pub fn new(topic: &'a str, key: &'a str, reach: impl Into<Reach>) -> Self {
        let (value, lifetime, condition, idempotency_key) = (None, None, None, None);
        Self { topic, key, value, lifetime, condition, idempotency_key, reach: reach.into() }
    }

    pub async fn send(self, node: &Remote) -> Result<Sent, Failure> {
        let method = if self.value.is_some() { Method::PUT } else { Method::DELETE };
        let lifetime = self.lifetime.map(|time| humantime::format_duration(time).to_string());
        let Publishing { reach, zones, timeout } = self.reach.query()?;
        // A node that is too old for conditions would ignore their headers, but refuses this parameter.
        let conditional = self.condition.is_some();
        let mut request = node
            .request(method, &["v1", "topics", self.topic, "keys", self.key])?
            .query(&Editing { lifetime, reach, zones, timeout, conditional });
        if let Some(value) = self.value {
            request = request.body(value);
        }
        if let Some(condition) = self.condition {
            request = match condition {
                Condition::Matches(id) => request.header(IF_MATCH, format!("\"{id}\"")),
                Condition::Absent => request.header(IF_NONE_MATCH, "*"),
            };
        }
        if let Some(key) = self.idempotency_key {
            let key = HeaderValue::try_from(key);
            let key = key.map_err(|_| "--idempotency-key has a control character")?;
            request = request.header("idempotency-key", key);
        } else if conditional || node.has_several_nodes() {
            // A proxy may send a PUT or a DELETE again. Without a key, the first attempt would make the condition false.
            request = request.header("idempotency-key", idempotency_key()?);
        }
        node.call(request).await
    }
}
