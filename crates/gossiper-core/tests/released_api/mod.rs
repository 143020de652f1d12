//! A program that uses everything that a release offered. If it no longer compiles, neither does a
//! user's program. So change the library, never this file, except to add what a new release offers.
#![allow(clippy::type_complexity, reason = "types are written out as users may")]

#[macro_use]
mod types;

mod v0_11;
mod v0_12;
mod v0_4;

use std::collections::BTreeSet;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::time::Duration;
use std::vec::Drain;

use gossiper_core::*;

#[test]
fn values_and_names() {
    types! {
        struct Payload: Clone + Eq + Debug + Send + Sync { .. }
        enum Refusal: Copy + Eq + Debug + Display { TooLarge { len: usize, max: usize }, Full }
        struct NodeId: Copy + Ord + Hash + Debug + Display { (u64) }
        struct MessageId: Copy + Ord + Debug { (u64) }
        struct RumorId: Copy + Ord + Hash + Debug { origin: NodeId, incarnation: u64, sequence: u64 }
        struct Instant: Copy + Ord + Hash + Debug + Default { (u64) }
        struct Members: Clone + Eq + Debug + Send + Sync { .. }
        struct Topology: Clone + Debug + Send + Sync { .. }
    }
    let _: fn(&[u8]) -> Payload = Payload::new;
    let _: fn(&[u8], &[u8]) -> Payload = Payload::with_key;
    let _: fn(usize) -> Payload = Payload::kept;
    let _: [fn(&Payload) -> &[u8]; 2] = [Payload::bytes, Payload::key];
    let _: fn(&Payload) -> usize = Payload::size;
    let _: fn(&Payload) -> Option<usize> = Payload::place;
    let _: NodeId = NodeId::GUEST;
    let _: Instant = Instant::START + Duration::ZERO;
    let _: Duration = Instant::START - Instant::START;
    let _: fn(Vec<NodeId>) -> Members = Members::new;
    let _: fn(&Members) -> &[NodeId] = Members::as_slice;
    let _: fn(NodeId, &[(NodeId, Vec<NodeId>)]) -> Topology = Topology::new;
    let _: fn(NodeId, &[NodeId], bool) -> Topology = Topology::own_links;
    let _: fn(&Topology) -> bool = Topology::has_cycle;
}

#[test]
fn messages() {
    types! {
        #[non_exhaustive] enum Message: Clone + Eq + Debug {
            Broadcast { payload: Payload, hops: Option<u32>, id: Option<RumorId> },
            Ack { of: MessageId },
            Gossip { payload: Payload, hops: u32, id: Option<RumorId> },
            Sync { payloads: Vec<Payload> },
            SyncOk { of: MessageId, new_count: u64 },
            Frame(frame: Box<Frame>),
            NotSupported { of: MessageId },
        }
        struct Frame: Clone + Eq + Debug + Default {
            incarnation: u64, number: u64, floor: u64, acked: Option<Acked>, summary: Summary,
            uplink: Option<NodeId>, asks: bool, rumors: Vec<Rumor>,
            streams: Option<Vec<StreamDigest>>, forgotten: Vec<StreamDigest>,
        }
        struct Acked: Clone + Eq + Debug + Default {
            incarnation: u64, upto: u64, beyond: Vec<(u64, u64)>, delay: Duration,
        }
        struct Rumor: Clone + Eq + Debug { id: Option<RumorId>, hops: u32, payload: Payload }
        struct Summary: Copy + Eq + Debug + Default { hash: u64, count: u64 }
        struct SetDigest: Copy + Eq + Debug + Display + Default { (u128) }
        struct StreamDigest: Clone + Eq + Debug {
            origin: NodeId, incarnation: u64, upto: u64, beyond: Vec<(u64, u64)>,
        }
    }
    let _: u32 = DIALECT;
    let _: fn(&Frame) -> bool = Frame::is_numbered;
}

#[test]
fn node() {
    types! {
        struct Config: Clone + Debug + Default {
            strategy: Strategy, only_frames: bool, fanout: usize, gossip_interval: Duration,
            ack_timeout: Duration, pace: Duration, awaited_max: usize, streams_max: usize,
            payload_bytes_max: usize,
        }
        enum Strategy: Copy + Eq + Debug + Default { Flood, Tree, Gossip, Hybrid }
        enum Input: Clone + Debug {
            Broadcast(payload: Payload),
            Received { from: NodeId, id: Option<MessageId>, dialect: Option<u32>, message: Message },
            Merge { from: NodeId, payloads: Vec<Payload> },
            PeerUp(node: NodeId), PeerDown(node: NodeId), Unreachable(node: NodeId),
            Forget(places: Vec<usize>), Unreadable(place: usize),
            Topology(topology: Topology),
            Configure { fanout: Option<usize>, gossip_interval: Option<Duration> },
            Partition(blocked: BTreeSet<NodeId>),
            Round, CheckAcks, Flush, Wakeup,
        }
        enum Output: Clone + Eq + Debug {
            Send { to: NodeId, id: MessageId, dialect: Option<u32>, message: Message },
            Deliver { place: usize },
            Missed { rumors: StreamDigest },
            Undelivered { neighbor: NodeId, payload: Payload, direct: usize },
        }
        struct Outbox: Debug + Default + Send + Sync { .. }
        struct Node: Debug + Send + Sync { .. }
        struct Delivery: Copy + Eq + Debug { via: Via, hops: u32 }
        enum Via: Copy + Eq + Debug { Tree, Gossip }
        struct Stats: Copy + Eq + Debug + Default {
            broadcasts_received: u64, messages_sent: u64, tree_deliveries: u64,
            gossip_deliveries: u64, failures: u64, direct_deliveries: u64, partition_drops: u64,
            rounds: u64, last_learning_round: u64, awaits_given_up: u64, pushes_given_up: u64,
            payloads_refused: u64, names_refused: u64, not_supported: u64,
        }
        struct Awaited: Copy + Eq + Debug + Default { forwards: usize }
    }
    let _: usize = TREE_CHILDREN_MAX;
    let _: fn(&mut Outbox) -> Drain<'_, Output> = Outbox::drain;
    let _: fn(&Outbox) -> bool = Outbox::is_empty;
    let _: fn(NodeId, &[NodeId], Config, u64, u64, Instant) -> Node = Node::new;
    let _: fn(NodeId, Members, Config, u64, u64, Instant) -> Node = Node::sharing;
    let _: fn(&mut Node, Instant, Input, &mut Outbox) = Node::handle;
    let _: fn(&Node) -> Option<Instant> = Node::next_wakeup;
    let _: fn(&Node) -> bool = Node::is_holding_back;
    let _: fn(&mut Node, Option<NodeId>) -> MessageId = Node::number_message;
    let _: fn(&Node, &Payload) -> Option<Refusal> = Node::refusal;
    let _: fn(&mut Node, NodeId) -> bool = Node::admits;
    let _: fn(&Node) -> usize = Node::payload_count;
    let _: fn(&Node, usize) -> Option<&[u8]> = Node::payload;
    let _: fn(&Node, usize) -> Option<RumorId> = Node::rumor_id;
    let _: fn(&Node, &[u8]) -> Option<Delivery> = Node::delivery;
    let _: fn(&mut Node) -> SetDigest = Node::set_digest;
    let _: fn(&Node) -> &Stats = Node::stats;
    let _: fn(&Node) -> Awaited = Node::awaited;
    let _: fn(&Node) -> &[NodeId] = Node::neighbors;
    let _: fn(&Node) -> &Config = Node::config;
    let _: fn(&Node, RumorId) -> bool = Node::holds;
    let _: fn(&Node) -> Vec<StreamDigest> = Node::held;
    let _ = |node: &mut Node, rumors: Option<(RumorId, usize)>, forgotten: &[StreamDigest]| {
        node.restore(rumors, forgotten);
        let _: Option<&[u8]> = node.payloads_from(0).next();
        let _: (usize, Option<NodeId>) = (node.peers().len(), node.peers().next());
    };
}
