//! The request that changes several keys. Its body has one [`KeyChange`] per line.

use std::num::NonZeroU64;
use std::ops::Not;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use gossiper_member::format::meaning::KEY_BYTES_MAX;
use gossiper_member::model::selection::INTERNAL;
use serde::{Deserialize, Serialize};

/// The most lines in a batch of messages or changes. This keeps the answer below 500 kB.
pub const BATCH_LINES_MAX: usize = 10_000;
/// The largest body of such a batch.
pub const BATCH_BYTES_MAX: usize = 16 << 20;

const FAILED_AFTER: &str = "has failed after ";

/// With this request header, a node waits for replication beyond the default time only while enough members are up. It is a
/// header, because older nodes may ignore it.
pub const WAIT_WHILE_UP: (&str, &str) = ("gossiper-wait", "while-up");

/// The words with which a refusal says how much of its batch is stored. Clients read them, so they must stay.
pub fn failed_after(stored: usize, all: usize) -> String {
    format!("{FAILED_AFTER}{stored} of {all}")
}

/// Whether the reason for a refusal says that a part of the batch is stored.
pub fn is_partly_stored(reason: &str) -> bool {
    let count = |rest: &str| rest.split_once(" of ")?.0.parse::<usize>().ok();
    reason.split(FAILED_AFTER).skip(1).filter_map(count).any(|stored| stored > 0)
}

/// Names a change that a node has stored. It is a tombstone in a list of keys, or a line of a request with `verify=true`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StoredChange {
    pub key: String,
    pub id: String,
    pub version: u64,
}

/// A line of an export is such a change, too.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyChange {
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lifetime_ms: Option<NonZeroU64>,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub removed: bool,
    /// The id that the key's value must have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub if_match: Option<String>,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub if_absent: bool,
}

impl KeyChange {
    /// Without a value, the change is a removal.
    pub fn new(key: &str, value: Option<&[u8]>) -> Self {
        // JSON takes six bytes for most control characters.
        let is_plain = |text: &&str| text.bytes().all(|it| it >= b' ' || it.is_ascii_whitespace());
        let payload =
            value.and_then(|it| str::from_utf8(it).ok()).filter(is_plain).map(String::from);
        let payload_base64 = value.filter(|_| payload.is_none()).map(|it| STANDARD.encode(it));
        Self {
            key: key.into(),
            payload,
            payload_base64,
            removed: value.is_none(),
            ..Self::default()
        }
    }

    /// Checks the key, and takes the value out. A removal has none.
    pub fn take_value(&mut self) -> Result<Option<Vec<u8>>, String> {
        if !(1..=KEY_BYTES_MAX).contains(&self.key.len()) || self.key.contains(INTERNAL) {
            return Err(format!("a key has 1 to {KEY_BYTES_MAX} bytes, and no NUL"));
        }
        match (self.payload.take(), self.payload_base64.take(), self.removed) {
            (Some(text), None, false) => Ok(Some(text.into())),
            (None, Some(text), false) => {
                STANDARD.decode(text).map(Some).map_err(|error| format!("payload_base64: {error}"))
            }
            (None, None, true) if self.lifetime_ms.is_none() => Ok(None),
            (None, None, true) => Err("a removal has no lifetime_ms".into()),
            _ => Err("give exactly one of payload, payload_base64, and \"removed\":true".into()),
        }
    }
}
