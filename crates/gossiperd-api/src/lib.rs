//! The types of the HTTP API, and the rules of rollouts. The server and the client have nothing else in common.
//!
//! Most of the code is in [`rollout`], which has no I/O. It defines the agents' reports, and decides which agent has
//! applied a change, which failures hold a revision, and which revisions the cluster keeps.
//!
//! The other modules are the API's types, for which these rules hold:
//!
//! - A node refuses a request with an unknown parameter. A reader skips the unknown fields of an answer.
//! - A field of an answer is optional only if some release omits it.
//! - The fields of an answer stand in the order in which releases have sent them, which is mostly alphabetical.
//! - Programs tell errors apart by their status and their [`Code`], and never by their sentence.
//!
//! This crate is internal to `gossiperd`. Its interface can change in any version.

#![allow(missing_docs, reason = "only the other crates of the daemon use these items")]

pub mod access;
pub mod answer;
pub mod changes;
pub mod cluster;
mod error;
pub mod event;
mod message;
pub mod private_keys;
mod reach;
pub mod request;
pub mod rollout;

pub use gossiper_member::model::message_id::MessageId;
pub use gossiper_member::model::selection::escape as literal;

pub use self::error::{Code, ErrorBody};
pub use self::message::{DamagedKey, KeyEntry, Message};
pub use self::reach::Reach;

/// The largest message.
pub const PAYLOAD_MAX: usize = 1 << 20;
/// The largest message that a Redis client can publish. HTTP clients can read such a message.
pub const CHANNEL_PAYLOAD_MAX: usize = 8 << 20;

/// The fields that a later release has added. Nothing interprets them, but commands print them with `--json`.
pub type Unknown = serde_json::Map<String, serde_json::Value>;

/// An error, in words for the user.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Lists the first few items of what can be thousands, for a message.
pub fn some_of(items: impl ExactSizeIterator<Item = String>) -> String {
    const SHOWN: usize = 10;
    let more = items.len().saturating_sub(SHOWN);
    let list = Vec::from_iter(items.take(SHOWN)).join(", ");
    if more == 0 { list } else { format!("{list}, and {more} more") }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
