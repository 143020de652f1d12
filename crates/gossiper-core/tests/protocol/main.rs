//! The protocol: what a node says and does, alone and in a cluster. It is one program, because
//! linking takes longer than running.

mod agreement;
mod determinism;
mod exchange;
mod failures;
mod forgotten;
mod kept;
mod link;
mod plain;
mod properties;
mod rest;
#[path = "../support/mod.rs"]
mod support;
mod transfer;
mod unshared;
mod years;
mod zones;
