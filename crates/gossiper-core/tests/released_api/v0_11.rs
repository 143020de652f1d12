//! The API of version 0.11 that the other files don't cover.

use std::fmt::Debug;
use std::hash::Hash;

use gossiper_core::*;

#[test]
fn zones() {
    types! {
        struct Zone: Copy + Ord + Hash + Debug + Send + Sync { (u64) }
        struct Zones: Clone + Eq + Debug + Default + Send + Sync { .. }
    }
    let _: fn(Option<(NodeId, Zone)>) -> Zones = Zones::new;
    let _: fn(&Zones, NodeId) -> Option<Zone> = Zones::of;
    let _: fn(&Zones) -> bool = Zones::is_empty;
    let _: fn(&mut Node, Zones) = Node::set_zones;
}

#[test]
fn node() {
    let _: fn(&Node, NodeId, &[u8]) -> Vec<MessageId> = Node::awaited_forwards;
    let _: [fn(&mut Node, usize); 2] = [Node::offer_again, Node::report_lost];
}
