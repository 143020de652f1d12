//! The types of the HTTP API, which are all that the server and the client have in common.
//!
//! This crate is internal to `gossiperd`. Its interface can change in any version.

#![allow(missing_docs, reason = "only the other crates of the daemon use these items")]

pub mod access;
mod reach;
pub mod rollout;

pub use gossiper_member::model::message_id::MessageId;
pub use gossiper_member::model::selection::escape as literal;

pub use self::reach::Reach;

/// The largest message.
pub const PAYLOAD_MAX: usize = 1 << 20;
/// The largest message that a Redis client can publish. HTTP clients can read such a message.
pub const CHANNEL_PAYLOAD_MAX: usize = 8 << 20;

/// An error, in words for the user.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Lists the first few items of what can be thousands, for a message.
pub fn some_of(items: impl ExactSizeIterator<Item = String>) -> String {
    const SHOWN: usize = 10;
    let more = items.len().saturating_sub(SHOWN);
    let list = Vec::from_iter(items.take(SHOWN)).join(", ");
    if more == 0 { list } else { format!("{list}, and {more} more") }
}
