//! To which peers a node pushes, given what each peer has announced and which peers are lost.

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_core::{
    Config, Frame, Input, NodeId, Output, Payload, Rumor, RumorId, Shape, Strategy, Topology, Zone,
    Zones,
};

use crate::support::bench::{Bench, agreeing_answer, framed, frames};
use crate::support::config;

pub(crate) const SMALL: usize = 100;
/// Large enough for a tree of its own.
pub(crate) const LARGE: usize = 1_024;

/// A node that has no rounds and never waits, so its values take the tree at once or not at all.
/// With zones, node n is in zone n mod `zones`. The zones' own numbers run the other way.
pub(crate) fn eager(me: u64, members: u64, zones: u64) -> Bench {
    let config = Config { only_frames: true, pace: Duration::ZERO, ..config(Strategy::Tree) };
    let mut bench = Bench::new(me, members, config);
    if zones > 0 {
        let zone_of = |node| (NodeId(node), Zone(zones - node % zones));
        bench.node.set_zones(Zones::new((0..members).map(zone_of)));
    }
    bench
}

/// An [`eager`] node, and peers that say only what the test makes them say.
pub(crate) struct Scene {
    pub(crate) bench: Bench,
    /// The uplink that each peer announces.
    uplinks: BTreeMap<u64, NodeId>,
    /// The node's last frame to each peer that isn't lost.
    pub(crate) last_frames: BTreeMap<u64, Frame>,
}

impl Scene {
    pub(crate) fn new(me: u64, members: u64, zones: u64) -> Self {
        let (uplinks, last_frames) = Default::default();
        Self { bench: eager(me, members, zones), uplinks, last_frames }
    }

    pub(crate) fn sparse(mut self, uplink: Option<u64>) -> Self {
        self.bench.node.set_shape(Shape::Sparse { uplink: uplink.map(NodeId) });
        self
    }

    fn given(mut self, links: &[(u64, u64)]) -> Self {
        self.bench.give_links(links);
        self
    }

    /// Lets the node finish what is due, and returns the peers that get a value.
    fn receivers(&mut self, mut outputs: Vec<Output>) -> Vec<u64> {
        outputs.extend(self.bench.run_for(Duration::from_millis(1)));
        let sent = frames(outputs);
        let pushes = sent.iter().filter(|(_, frame)| !frame.rumors.is_empty());
        let receivers = pushes.map(|&(to, _)| to).collect();
        self.last_frames.extend(sent);
        receivers
    }

    pub(crate) fn give(&mut self, input: Input) -> Vec<u64> {
        let outputs = self.bench.give(input);
        self.receivers(outputs)
    }

    fn receive(&mut self, from: u64, frame: Frame) -> Vec<u64> {
        let uplink = self.uplinks.get(&from).copied();
        let frame = Frame { incarnation: 9, number: 1, floor: 2, uplink, ..frame };
        let outputs = self.bench.receive(from, framed(frame));
        self.receivers(outputs)
    }

    pub(crate) fn announce(&mut self, peer: u64, uplink: Option<u64>) {
        self.uplinks.remove(&peer);
        self.uplinks.extend(uplink.map(|uplink| (peer, NodeId(uplink))));
        self.receive(peer, Frame::default());
    }

    /// A peer acknowledges all frames.
    pub(crate) fn answer(&mut self, peer: u64) {
        self.receive(peer, agreeing_answer(&self.last_frames[&peer]));
    }

    /// The host loses a connection. Returns the peers that get values in place of that peer.
    pub(crate) fn lose(&mut self, peer: u64) -> Vec<u64> {
        let heirs = self.give(Input::Unreachable(NodeId(peer)));
        self.last_frames.remove(&peer);
        heirs
    }

    pub(crate) fn publish(&mut self, size: usize) -> Vec<u64> {
        self.give(Input::Broadcast(Payload::kept(size)))
    }

    /// A peer pushes a new value of this origin. Returns the peers to which the node passes it on.
    pub(crate) fn relay(&mut self, from: u64, origin: u64, size: usize) -> Vec<u64> {
        let sequence = self.bench.node.payload_count() as u64 + 1;
        let id = Some(RumorId { origin: NodeId(origin), incarnation: 9, sequence });
        let rumors = vec![Rumor { id, hops: 0, payload: Payload::kept(size) }];
        self.receive(from, Frame { rumors, ..Frame::default() })
    }

    pub(crate) fn uplink(&self) -> Option<u64> {
        self.bench.node.uplink().map(|uplink| uplink.0)
    }
}

/// Node 0 has the neighbors 1, 4, and 6. The nodes 2 and 3 are behind 1, and 5 is behind 4.
const BRANCHES: [(u64, u64); 6] = [(0, 6), (0, 4), (0, 1), (1, 2), (1, 3), (4, 5)];

#[test]
fn a_node_serves_the_nodes_behind_a_lost_neighbor_unless_the_value_comes_from_there() {
    let mut scene = Scene::new(0, 7, 0).given(&BRANCHES);
    assert_eq!(scene.relay(2, 2, SMALL), [1, 4, 6], "only node 2 suspects node 1");
    assert_eq!(scene.lose(1), [0_u64; 0], "node 2 serves node 3 itself");
    assert_eq!(scene.lose(4), [5]);
    assert_eq!(scene.publish(SMALL), [1, 4, 6], "suspicion changes no route");
    assert_eq!(scene.lose(1), [2, 3]);
}

#[test]
fn a_member_that_a_given_tree_leaves_out_may_be_behind_any_suspect() {
    let mut scene = Scene::new(0, 7, 0).given(&BRANCHES);
    scene.give(Input::PeerUp(NodeId(7)));
    scene.relay(6, 6, SMALL);
    assert_eq!(scene.lose(4), [1, 2, 3, 5, 7]);
    scene.give(Input::PeerDown(NodeId(7)));
    scene.relay(6, 6, SMALL);
    assert_eq!(scene.lose(4), [5]);
}

#[test]
fn on_a_given_tree_each_uplink_leads_to_the_first_node_whether_it_answers_or_not() {
    let line = [(3, 1), (1, 4), (4, 0), (0, 2)];
    for (me, uplink) in [(3, Some(1)), (1, Some(4)), (4, Some(0)), (0, None), (2, Some(0))] {
        let mut scene = Scene::new(me, 5, 0).given(&line);
        assert_eq!(scene.uplink(), uplink, "node {me}");
        uplink.into_iter().for_each(|uplink| drop(scene.lose(uplink)));
        assert_eq!(scene.uplink(), uplink, "node {me}");
    }
}

#[test]
fn a_sparse_tree_replaces_the_proposed_uplink_only_with_an_earlier_node() {
    let mut scene = Scene::new(3, 6, 0).sparse(Some(2));
    for uplink in [2, 0, 1] {
        assert_eq!(scene.uplink(), Some(uplink));
        scene.lose(uplink);
    }
    assert_eq!(scene.uplink(), None);
    assert_eq!(Scene::new(3, 6, 0).sparse(Some(4)).uplink(), Some(0), "that could close a cycle");
}

#[test]
fn a_sparse_tree_has_only_the_children_that_have_introduced_themselves() {
    let mut scene = Scene::new(1, 6, 0).sparse(Some(0));
    for (peer, uplink) in [(2, 0), (3, 1), (4, 1)] {
        scene.announce(peer, Some(uplink));
    }
    scene.give(Input::PeerUp(NodeId(6)));
    assert_eq!([SMALL, LARGE].map(|size| scene.publish(size)), [[0, 3, 4], [0, 3, 4]]);
    scene.lose(3);
    scene.announce(4, Some(2));
    assert_eq!(scene.publish(SMALL), [0]);
}

#[test]
fn only_the_peers_that_take_over_from_a_suspect_get_its_values() {
    let mut root = Scene::new(0, 27, 0);
    root.publish(SMALL);
    assert_eq!(root.lose(2), [0_u64; 0], "a leaf has no heir");
    assert_eq!(root.lose(1), [25, 26]);

    let mut inner = Scene::new(1, 27, 0);
    assert_eq!(inner.publish(SMALL), [0, 25, 26]);
    assert_eq!(inner.lose(25), [0_u64; 0]);
    assert_eq!(inner.lose(0), Vec::from_iter(2..25));
}

#[test]
fn large_values_in_a_row_share_a_tree_for_about_32_kib() {
    for (size, values_in_a_row) in [(LARGE, 32), (8 * LARGE, 4), (40 * LARGE, 1)] {
        let mut scene = Scene::new(0, 9, 0);
        let first_hops = Vec::from_iter((0..3 * values_in_a_row).map(|_| {
            let [first_hop] = scene.publish(size)[..] else { panic!("the origin sends one copy") };
            scene.answer(first_hop);
            first_hop
        }));
        let longest = first_hops.chunk_by(u64::eq).map(<[u64]>::len).max();
        assert_eq!(longest, Some(values_in_a_row), "{size} bytes: {first_hops:?}");
    }
    assert_eq!(Scene::new(0, 9, 0).publish(LARGE - 1).len(), 8, "this takes the shared tree");
}

#[test]
fn large_values_that_all_nodes_publish_at_once_start_at_different_nodes() {
    let mut first_hops = Vec::from_iter((0..9).flat_map(|me| Scene::new(me, 9, 0).publish(LARGE)));
    first_hops.sort_unstable();
    assert!(first_hops.chunk_by(u64::eq).all(|same| same.len() <= 2), "{first_hops:?}");
}

#[test]
fn the_host_sees_the_neighbors_of_each_kind_of_tree_whether_they_answer_or_not() {
    for (kind, mut scene, neighbors) in [
        ("given", Scene::new(0, 7, 0).given(&BRANCHES), vec![6, 4, 1]),
        ("computed", Scene::new(1, 27, 0), vec![0, 25, 26]),
        ("sparse", Scene::new(5, 7, 0).sparse(Some(3)), vec![3]),
        ("zones", Scene::new(1, 7, 2), vec![3, 5]),
        ("sparse zones", Scene::new(5, 7, 2).sparse(Some(3)), vec![3]),
    ] {
        scene.lose(neighbors[0]);
        let seen = Vec::from_iter(scene.bench.node.neighbors().iter().map(|node| node.0));
        assert_eq!(seen, neighbors, "{kind}");
    }
}

#[test]
fn each_strategy_takes_its_own_neighbors_from_a_topology() {
    let named = |links: &[(u64, u64)]| {
        let links = links.iter().map(|&(one, other)| (NodeId(one), vec![NodeId(other)]));
        Input::Topology(Topology::new(NodeId(2), &Vec::from_iter(links)))
    };
    let (line, ring) = (named(&[(0, 1), (1, 2)]), named(&[(0, 1), (1, 2), (2, 0)]));
    // The neighbors of node 2 without a topology, in the line, and in the ring.
    for (strategy, expected) in [
        (Strategy::Flood, [vec![], vec![1], vec![0, 1]]),
        (Strategy::Tree, [vec![0], vec![1], vec![0]]),
        (Strategy::Gossip, [vec![], vec![], vec![]]),
        (Strategy::Hybrid, [vec![], vec![1], vec![0]]),
    ] {
        let mut bench = Bench::new(2, 3, config(strategy));
        let seen = [Input::Wakeup, line.clone(), ring.clone()].map(|input| {
            bench.give(input);
            Vec::from_iter(bench.node.neighbors().iter().map(|node| node.0))
        });
        assert_eq!(seen, expected, "{strategy:?}");
    }
}
