//! The node of `gossiperd serve` and `gossiperd dev`.
//!
//! `serve.rs` starts nodes, and `api.rs` is their HTTP API. Until a node is ready, `starting.rs` answers for it.
//! `page.rs` serves the page for browsers, and `redis.rs` the backplane.
//!
//! A module imports only from the floors below it, which `layers.rs` tests:
//!
//! ```text
//!  serve                                       starts a node
//!  api, redis, reload                          what clients and operators can ask of it
//!  guard                                       who may ask
//!  metrics, upload                             the server's figures, and a request's body
//!  connections                                 the HTTP server, which knows no route of the API
//!  system                                      the log, and the limits of the process
//!  cli                                         the flags
//!  origins, starting                           answers that need no node
//!  headers, lifecycle, page, rollout, tls, tokens
//!  currency, essential, memory, outage, patterns, redis_counters, refusal, secret, turns
//! ```
//!
//! This crate is internal to `gossiperd`. Its interface can change in any version.

#![allow(missing_docs, reason = "only the other crates of the daemon use these items")]

mod api;
pub mod cli;
mod connections;
mod currency;
mod essential;
mod guard;
mod headers;
#[cfg(test)]
mod layers;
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
