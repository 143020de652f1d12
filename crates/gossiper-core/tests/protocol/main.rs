//! The protocol: what a node says and does, alone and in a cluster. It is one program, because
//! linking takes longer than running.

mod acknowledgements;
mod agreement;
mod borders;
mod bulk;
mod calls;
mod copies;
mod crossings;
mod determinism;
mod detours;
mod dialogue;
mod digests;
mod exchange;
mod failures;
mod flow;
mod forgotten;
mod growth;
mod history;
mod hosts;
mod kept;
mod ledger;
mod link;
mod membership;
mod memory;
mod mixed;
mod notices;
mod pace;
mod payloads;
mod plain;
mod progress;
mod properties;
mod pushes;
mod receive;
#[path = "../released_api/mod.rs"]
mod released_api;
mod relief;
mod repair;
mod rest;
mod retirement;
mod rounds;
mod route;
mod spread;
#[path = "../support/mod.rs"]
mod support;
mod suspects;
mod transfer;
mod trees;
mod uneven_links;
mod unshared;
mod years;
mod zones;
