//! Recognizes the second copy of a publish that was retried at another node.

use std::collections::{HashMap, VecDeque};

use gossiperd_api::Message;

/// How many idempotency keys it remembers, as the client libraries do.
const REMEMBERED_MAX: usize = 10_000;
/// After this time, nodes may accept an idempotency key for a new message.
const KEY_LASTS_MS: u64 = 3_600_000;

/// A node delivers only one copy, so a message can only repeat one from an earlier connection.
#[derive(Default)]
pub(super) struct Retries {
    connection: u64,
    /// The connection and the time of each message, by a hash of its topic, idempotency key, and payload.
    seen: HashMap<blake3::Hash, (u64, u64)>,
    oldest_first: VecDeque<blake3::Hash>,
}

impl Retries {
    pub(super) fn on_connected(&mut self) {
        self.connection += 1;
    }

    pub(super) fn is_repeat(&mut self, message: &Message) -> serde_json::Result<bool> {
        let Message { time_ms, topic, request, payload, payload_base64, .. } = message;
        if request.is_none() {
            return Ok(false);
        }
        let hash = blake3::hash(&serde_json::to_vec(&[topic, request, payload, payload_base64])?);
        if let Some((connection, first_ms)) = self.seen.insert(hash, (self.connection, *time_ms)) {
            return Ok(connection < self.connection && first_ms.abs_diff(*time_ms) < KEY_LASTS_MS);
        }
        self.oldest_first.push_back(hash);
        if self.oldest_first.len() > REMEMBERED_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.seen.remove(&oldest);
        }
        Ok(false)
    }
}
