//! A node's session, through the crate's public interface.

mod dialogue;
mod growth;
mod host;
mod hostile;
mod operator;
#[path = "../released_api/mod.rs"]
mod released_api;
mod requests;
