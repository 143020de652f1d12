//! Reliable broadcast: a tree makes it fast, acknowledgements and gossip get it past crashed nodes
//! and broken links.
//!
//! A [`Node`] is a state machine. Its host passes everything that happens to [`Node::handle`],
//! carries out what it then finds in the [`Outbox`], and calls again at [`Node::next_wakeup`]. The
//! host can be a process, a simulator, or a test.
//!
//! # Before you start
//!
//! - **Delivery is unordered.** A value may arrive after a later one, even from the same origin.
//! - **Equal payloads are one value.** If you broadcast `invalidate user:1` twice, each node delivers it once. To repeat a
//!   message, put a unique id into its bytes, or into its [key](Payload::with_key).
//! - **The transport must carry large frames,** of 256 KiB and more. Use TCP or QUIC streams, and not bare UDP.
//! - **Memory grows with every broadcast,** unless the host keeps the payloads, and tells the node which ones to forget.
//!
//! [What a host must provide](#what-a-host-must-provide) has the details of the last two.
//!
//! # A host for three nodes
//!
//! This host is a simulator in one loop. Its network takes 10 ms per message, and loses the first
//! message. So the value reaches all nodes only because the host also wakes each node when the node
//! asks for that.
//!
//! ```
//! use std::collections::VecDeque;
//! use std::time::Duration;
//!
//! use gossiper_core::{Config, Input, Instant, Node, NodeId, Outbox, Output, Payload, Topology};
//!
//! let members = [NodeId(0), NodeId(1), NodeId(2)];
//! let mut outbox = Outbox::default();
//! let mut nodes = members.map(|id| {
//!     // A real host counts its node's starts in `incarnation`, and draws the seed at random.
//!     let (incarnation, seed) = (1, id.0);
//!     let mut node = Node::new(id, &members, Config::default(), incarnation, seed, Instant::START);
//!     node.handle(Instant::START, Input::Topology(Topology::computed(id)), &mut outbox);
//!     node
//! });
//!
//! // The inputs on their way, in the order of arrival. The first is the application's broadcast.
//! let hello = Input::Broadcast(Payload::new(b"hello"));
//! let mut in_flight = VecDeque::from([(Instant::START, NodeId(1), hello)]);
//! let mut has_lost_one = false;
//! let mut delivered = Vec::new();
//!
//! while delivered.len() < members.len() {
//!     // 1. Wait for whatever comes first: an input, or the time at which a node wants to be woken.
//!     let wakeups = members.iter().zip(&nodes).filter_map(|(&id, it)| Some((it.next_wakeup()?, id)));
//!     let (wake_at, sleeper) = wakeups.min().expect("a hybrid node always plans a gossip round");
//!     let (now, id, input) = match in_flight.front() {
//!         Some(&(arrival, ..)) if arrival <= wake_at => in_flight.pop_front().unwrap(),
//!         _ => (wake_at, sleeper, Input::Wakeup),
//!     };
//!
//!     // 2. Give the input and the time to the node.
//!     let node = &mut nodes[id.0 as usize];
//!     node.handle(now, input, &mut outbox);
//!
//!     // 3. Carry out what the node has put into the outbox.
//!     for output in outbox.drain() {
//!         match output {
//!             Output::Send { .. } if !has_lost_one => has_lost_one = true,
//!             Output::Send { to, id: number, dialect, message } => {
//!                 let input = Input::Received { from: id, id: Some(number), dialect, message };
//!                 in_flight.push_back((now + Duration::from_millis(10), to, input));
//!             }
//!             Output::Deliver { place } => {
//!                 assert_eq!(node.payload(place), Some(&b"hello"[..]));
//!                 delivered.push(id);
//!             }
//!             // These are worth a line in the host's log.
//!             Output::Undelivered { .. } | Output::Missed { .. } => {}
//!         }
//!     }
//! #   assert!(now < Instant::START + Duration::from_secs(10), "the nodes never repair the loss");
//! }
//!
//! delivered.sort();
//! assert_eq!(delivered, members, "each node delivers the value once");
//! ```
//!
//! A host with a real network has the same loop for a single node. It waits for a packet until
//! `next_wakeup`, and encodes each [`Message`] in a format of its choice. With the feature `serde`, messages
//! and notices implement `Serialize` and `Deserialize`, and the crate's `examples/tcp.rs` uses that to host nodes over TCP.
//! The encoded form may change with the crate's minor version. A [kept](Payload::kept) payload is encoded as its size.
//!
//! # What a host must provide
//!
//! The crate has no transport, membership, or storage. `gossiper-net` is a host that has all
//! three. Another host must provide the following.
//!
//! **Large messages.** A frame carries up to 256 KiB of payloads in up to 8,192 rumors, and no setting
//! lowers that. A larger payload travels alone, up to [`Config::payload_bytes_max`], which is 15 MiB by
//! default. A plain sync has up to 1 MiB of payloads. If the host keeps the payloads, a frame for a node
//! that catches up grows with the number of streams in that node's digest, to at most 4 MiB. Names
//! and digests come on top. The network may lose, duplicate, and reorder messages, but it must be able to
//! carry the largest ones. So bare UDP won't do: small pushes would arrive, and a new member would
//! never catch up. Use TCP or QUIC streams, and accept messages only from members.
//!
//! **Membership.** A node bypasses a silent neighbor, but it never finds or removes a member. Give
//! [`Node::new`] the members that you know, and tell every node of each change, with [`Input::PeerUp`]
//! and [`Input::PeerDown`]. Each start of a node needs a new `incarnation`.
//!
//! **Forgetting.** A node keeps each [`Payload::new`] forever, so its memory grows with every
//! broadcast. To bound it, keep the bytes in the host:
//!
//! 1. At all nodes, set [`Config::only_frames`], and broadcast only [`Payload::kept`].
//! 2. Add the bytes to each [`Rumor`] that you send; [`Payload::place`] says which they are. At the
//!    receiver, pass the node only the size. When the node [delivers](Output::Deliver) a place,
//!    [`Node::rumor_id`] says which of the frame's rumors you must store there.
//! 3. When you drop old payloads, pass their places to [`Input::Forget`]. A peer that still lacks
//!    them gets [`Output::Missed`].
//! 4. Call [`Node::retire`] from time to time. Otherwise, each start of each node stays in the digests.
//! 5. If the payloads outlive a restart, store [`Node::held`] with them, and call [`Node::restore`].
//!
//! Two more duties are optional, and bring a host close to its network's limit:
//!
//! - **Slow links.** Call [`Node::enable_notices`], report long packets that are still arriving to [`Node::on_arriving`], and carry the
//!   [`Notice`]s. A large value then crosses a slow link once, and a slow member delays no other.
//! - **Small values.** While the load is light, send the [`Node::copy_receivers`] a copy of each broadcast. It
//!   then takes one hop instead of two.
//!
//! # How a value spreads
//!
//! - **Eager push.** A new value goes to the node's neighbors in a tree. The host gives the tree
//!   with [`Topology::new`], or lets all nodes compute the same one with [`Topology::computed`].
//!   Until the host does either, a node with the default settings pushes to random peers.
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

// The reference lists methods in the order of the modules, and should begin with `Node::new` and `Node::handle`.
mod node;

mod compare;
mod config;
mod digest;
mod hops;
mod id;
mod interface;
mod invariants;
mod large;
mod link;
mod list;
mod members;
mod message;
mod network;
mod overlay;
mod payload;
mod peers;
mod receive;
mod rng;
mod schedule;
mod spread;
mod stats;
mod store;
mod streams;
mod tasks;
mod tend;
mod time;
mod transfer;
mod unshared;

pub use config::{Config, Strategy};
pub use digest::{SetDigest, StreamDigest, Summary};
pub use id::{MessageId, NodeId, RumorId};
pub use interface::{Input, Outbox, Output};
pub use large::bulk::{POSTPONED_MAX, PROGRESS_INTERVAL, Unfinished};
pub use large::notice::Notice;
pub use members::Members;
pub use message::{Acked, Frame, Message, Rumor};
pub use network::zones::{Zone, Zones};
pub use node::Node;
pub use overlay::{Shape, TREE_CHILDREN_MAX, Topology, TreeKind};
pub use payload::{Payload, Refusal};
pub use stats::{Awaited, Stats};
pub use store::{Delivery, Via};
pub use streams::Retirement;
pub use time::Instant;

/// The version of the messages between gossiper nodes. Nodes announce it to their peers.
pub const DIALECT: u32 = 2;
