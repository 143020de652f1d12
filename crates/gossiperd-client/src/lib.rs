//! A client of the HTTP API, for the commands and the agent. `remote.rs` fails over between nodes, and `view.rs` keeps
//! a copy of some topics current.
//!
//! This crate is internal to `gossiperd`. Its interface can change in any version.

#![allow(missing_docs, reason = "only the other crates of the daemon use these items")]

pub mod agents;
pub mod events;
pub mod notes;
pub mod pages;
pub mod remote;
pub mod revisions;
pub mod stream;
pub mod view;
pub mod write;

use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use gossiper_text::escape;
use gossiperd_api::Failure;
use reqwest::StatusCode;

pub use self::notes::note;
use self::remote::{Remote, may_pass, refusal};

/// How long a command waits before it connects again.
pub const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How to reach the nodes.
#[derive(Clone, Debug)]
pub struct Target {
    /// Each item is a URL, or several with commas between them.
    pub urls: Vec<String>,
    pub token_file: Option<PathBuf>,
    /// The certificate authorities to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// How long to wait for a node's answer or heartbeat.
    pub timeout: Duration,
}

/// Whether a subscriber has to end, because trying again won't help: the token lacks a permission,
/// the reader has other topics, or stdout fails.
pub fn is_final(error: &Failure) -> bool {
    use StatusCode as Status;
    let refusals = [Status::UNAUTHORIZED, Status::FORBIDDEN, Status::UNPROCESSABLE_ENTITY];
    let is_refused = refusal(error).is_some_and(|status| refusals.contains(&status));
    (is_refused && !may_pass(error)) || error.is::<io::Error>()
}

/// Whether the request for a stream can never succeed.
pub fn is_hopeless(error: &Failure) -> bool {
    is_final(error) || refusal(error) == Some(StatusCode::BAD_REQUEST)
}

/// Warns if the node that has answered last may lack changes. It warns once, until that node has caught up.
pub fn warn_if_stale(node: &Remote) {
    let origin = node.origin();
    match node.staleness() {
        Some(staleness) => {
            notes::warn_once(&origin, &format!("warning: this may be stale, because {staleness}"));
        }
        None => notes::end_warning(&origin),
    }
}

/// No code panics while it holds one of these locks.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
