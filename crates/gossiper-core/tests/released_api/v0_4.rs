//! The API that version 0.4 adds to version 0.1.

use std::fmt::Debug;

use gossiper_core::*;

#[test]
fn messages() {
    let _: fn(&Frame) -> bool = Frame::is_history;
    let _ = |digest: &StreamDigest| -> Option<(u64, u64)> { digest.ranges().next() };
}

#[test]
fn node() {
    types! {
        #[non_exhaustive] enum Shape: Copy + Eq + Debug + Default + Send + Sync {
            Mesh, Sparse { uplink: Option<NodeId> },
        }
        struct Retirement: Clone + Debug + Default + Send + Sync {
            retired: Vec<(NodeId, u64)>, dropped: Vec<(NodeId, u64)>, ..
        }
    }
    let _: fn(Shape) -> bool = Shape::is_sparse;
    let _: fn(&mut Node, u64) = Node::begin_incarnation;
    let _: fn(&mut Node) -> u64 = Node::rumor_count;
    let _: fn(&Node, &StreamDigest) -> bool = Node::offers_any;
    let _: fn(&Node, &StreamDigest) -> Option<StreamDigest> = Node::missing;
    let _: fn(&mut Node, &StreamDigest) -> Option<StreamDigest> = Node::give_up;
    let _: fn(&mut Node, NodeId, &mut Outbox) = Node::catch_up_with;
    let _: fn(&mut Node, NodeId, &StreamDigest, &mut Outbox) = Node::send_last;
    let _: fn(&mut Node, Instant, Input, &mut Outbox) = Node::gather;
    let _: fn(&mut Node, Shape) = Node::set_shape;
    let _: fn(&Node) -> Option<NodeId> = Node::uplink;
    let _: fn(&Node, usize) -> Option<u32> = Node::hops;
    let _: fn(&Node, NodeId, usize) -> bool = Node::is_bypass;
    let _: fn(&mut Node, usize, usize) -> Retirement = Node::retire;
    type Filter = Box<dyn Fn(NodeId) -> bool>;
    let _: fn(&mut Node, usize, usize, Filter) -> Retirement = Node::retire_among;
}
