//! A node's session, through the crate's public interface.

mod dialogue;
mod growth;
mod host;
mod hostile;
mod operator;
mod requests;
