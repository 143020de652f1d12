//! Signals, stdout, and the service manager, for the server, the agent, and the commands.
//!
//! This crate is internal to `gossiperd`. Its interface can change in any version.

pub mod output;
pub mod service;
pub mod signals;

/// An error, in words for the user.
type Failure = Box<dyn std::error::Error + Send + Sync>;
