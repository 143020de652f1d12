//! Reliable broadcast: a tree makes it fast, acknowledgements and gossip get it past crashed nodes
//! and broken links.
//!
//! A [`Node`] is a state machine. Its host passes everything that happens to [`Node::handle`],
//! carries out what it then finds in the [`Outbox`], and calls again at [`Node::next_wakeup`]. The
//! host can be a process, a simulator, or a test.
//!
//! ```
//! use gossiper_core::{Config, Input, Instant, Node, NodeId, Outbox, Output, Payload};
//!
//! let members = [NodeId(0), NodeId(1)];
//! let mut node = Node::new(NodeId(0), &members, Config::default(), 1, 42, Instant::START);
//! let mut outbox = Outbox::default();
//! node.handle(Instant::START, Input::Broadcast(Payload::new(b"hello")), &mut outbox);
//! let sent = outbox.drain().filter(|output| matches!(output, Output::Send { .. }));
//! assert_eq!(sent.count(), 1, "the only peer gets it");
//! ```
//!
//! # How a value spreads
//!
//! - **Eager push.** A new value goes to the node's neighbors in a tree. The host gives the tree as
//!   a [`Topology`], or all nodes compute the same one from the member list.
//! - **Acknowledgement and fallback.** If a neighbor doesn't acknowledge in time, the node bypasses
//!   it.
//! - **Gossip rounds.** Now and then, a node compares what it holds with a random peer.
//! - **Digests.** Two nodes that differ send each other exactly what is missing.
//!
//! A [`Strategy`] selects some of these, or all. With [`Zones`], each site has a tree of its own, and
//! a value enters each other site once.
//!
//! # Guarantees
//!
//! The crate has no clock, I/O, threads, or logging; `no_std` lets the compiler check most of that.
//! The same seed and the same inputs give the same outputs, bit for bit. To keep it that way,
//! nothing iterates over a hash table.

#![no_std]

extern crate alloc;

mod config;
mod digest;
mod id;
mod interface;
mod kept;
mod link;
mod list;
mod members;
mod message;
mod node;
mod overlay;
mod payload;
mod peers;
mod receive;
mod rng;
mod rounds;
mod route;
mod spread;
mod stats;
mod store;
mod streams;
mod tend;
mod time;
mod transfer;
mod unshared;
mod zones;

pub use config::{Config, Strategy};
pub use digest::{SetDigest, StreamDigest, Summary};
pub use id::{MessageId, NodeId, RumorId};
pub use interface::{Input, Outbox, Output};
pub use members::Members;
pub use message::{Acked, Frame, Message, Rumor};
pub use node::Node;
pub use overlay::{Shape, TREE_CHILDREN_MAX, Topology};
pub use payload::{Payload, Refusal};
pub use stats::{Awaited, Stats};
pub use store::{Delivery, Via};
pub use streams::Retirement;
pub use time::Instant;
pub use zones::{Zone, Zones};

/// The version of the messages between gossiper nodes. Nodes announce it to their peers.
pub const DIALECT: u32 = 2;
