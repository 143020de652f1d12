//! The node of `gossiperd serve` and `gossiperd dev`.
//!
//! `serve.rs` starts nodes, and `api.rs` is their HTTP API. Until a node is ready, `starting.rs` answers for it.
//! `page.rs` serves the page for browsers, and `redis.rs` the backplane.
//!
//! This crate is internal to `gossiperd`. Its interface can change in any version.

#![allow(missing_docs, reason = "only the other crates of the daemon use these items")]

mod api;
pub mod cli;
mod connections;
mod currency;
mod guard;
mod headers;
mod lifecycle;
mod memory;
mod metrics;
mod origins;
mod outage;
mod page;
mod patterns;
mod redis;
mod redis_counters;
mod refusal;
mod reload;
mod rollout;
pub mod secret;
pub mod serve;
mod starting;
mod system;
mod tls;
mod tokens;
mod turns;
mod upload;

use gossiperd_api::Failure;
