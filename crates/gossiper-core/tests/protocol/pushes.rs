//! Pushes alone bring a value to every node, even past a dead one. In other tests, a comparison
//! would soon repair what a wrong route has left out, so this network removes all digests.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use gossiper_core::{Frame, Input, NodeId, Output, Payload};

use crate::support::bench::{Bench, framed, frames};
use crate::trees::{LARGE, SMALL, eager};

/// Nodes on a network without delay. A node that sends to the dead one loses that connection.
struct Instantly {
    nodes: Vec<Bench>,
    dead: Option<u64>,
}

impl Instantly {
    fn new(members: u64, zones: u64, dead: Option<u64>) -> Self {
        Self { nodes: (0..members).map(|me| eager(me, members, zones)).collect(), dead }
    }

    /// Publishes a value, and returns the sender and the receiver of each copy that has arrived.
    fn publish(&mut self, origin: u64, size: usize) -> Vec<(u64, u64)> {
        let outputs = self.nodes[origin as usize].give(Input::Broadcast(Payload::kept(size)));
        let mut ahead: VecDeque<(u64, Vec<Output>)> = VecDeque::from([(origin, outputs)]);
        let mut copies = Vec::new();
        while let Some((from, mut outputs)) = ahead.pop_front() {
            outputs.extend(self.nodes[from as usize].run_for(Duration::ZERO));
            for (to, frame) in frames(outputs) {
                if Some(to) == self.dead {
                    let lost = Input::Unreachable(NodeId(to));
                    ahead.push_back((from, self.nodes[from as usize].give(lost)));
                    continue;
                }
                copies.extend(frame.rumors.iter().map(|_| (from, to)));
                let frame = framed(Frame { streams: None, ..frame });
                ahead.push_back((to, self.nodes[to as usize].receive(from, frame)));
            }
        }
        copies
    }

    /// The live nodes that hold fewer values than this.
    fn lacking(&self, count: usize) -> Vec<u64> {
        let live = (0..).zip(&self.nodes).filter(|&(node, _)| Some(node) != self.dead);
        live.filter(|(_, bench)| bench.node.payload_count() < count).map(|(node, _)| node).collect()
    }
}

#[test]
fn pushes_alone_reach_every_node_whichever_node_is_dead() {
    for (members, zones) in [(8, 0), (8, 1), (9, 3)] {
        let pairs = (0..members).flat_map(|dead| [0, 1, 3, 7].map(|origin| (dead, origin)));
        for (dead, origin) in pairs.filter(|(dead, origin)| dead != origin) {
            for size in [SMALL, LARGE] {
                let case = format!("{zones} zones, {size} bytes from {origin}, {dead} is dead");
                let mut cluster = Instantly::new(members, zones, Some(dead));
                for count in 1..=2 {
                    let copies = cluster.publish(origin, size);
                    assert_eq!(cluster.lacking(count), [0_u64; 0], "{case}: {copies:?}");
                    let distinct = BTreeSet::from_iter(&copies).len();
                    assert_eq!(distinct, copies.len(), "{case}: a link repeats in {copies:?}");
                }
            }
        }
    }
}

#[test]
fn a_large_value_of_a_mesh_counts_as_a_bypass_from_all_peers_but_the_one_that_pushes_it() {
    let mut cluster = Instantly::new(8, 0, None);
    let copies = cluster.publish(3, LARGE);
    assert_eq!(copies.len(), 7);
    for (from, to) in copies {
        let node = &cluster.nodes[to as usize].node;
        let usual = node.peers().filter(|&peer| !node.is_bypass(peer, 0));
        assert_eq!(Vec::from_iter(usual), [NodeId(from)], "node {to}");
    }
}
