//! A member of a gossiper cluster, without I/O.
//!
//! Everything that `gossiper-net` decides is here: which messages a node keeps, in which order
//! subscribers see them, which peers it dials, and which connections it keeps. There are no threads, sockets,
//! and clocks, so that a simulator can play whole clusters in virtual time, with all the faults that
//! machines have.
//!
//! Applications use [`gossiper-net`](https://docs.rs/gossiper-net). The interface of this crate
//! changes with it, in any version.

#![allow(missing_docs, reason = "only gossiper-net and the lab use it, and names say most things")]

pub mod cluster;
pub mod format;
pub mod log;
pub mod model;
pub mod node;
pub mod store;
