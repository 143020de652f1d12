//! Members join and leave, and the host loses and regains its connections to them.

use std::collections::BTreeSet;
use std::time::Duration;

use gossiper_core::{Config, Frame, Input, NodeId, Output, RumorId, Shape, Strategy};

use crate::support::bench::{Bench, framed, frames, messages};
use crate::support::config;
use crate::trees::eager;

const MINUTE: Duration = Duration::from_secs(60);

/// A node of a star of four without rounds, which has agreed with its neighbors for a minute.
fn settled(me: u64) -> Bench {
    let mut bench = Bench::on_computed_tree(me, 4, config(Strategy::Tree));
    let outputs = bench.broadcast("7");
    bench.acknowledge(outputs);
    bench.run_in_agreement(MINUTE);
    bench
}

fn receivers(outputs: Vec<Output>) -> BTreeSet<u64> {
    messages(outputs).into_iter().map(|(to, _)| to).collect()
}

#[test]
fn the_host_sees_the_peers_that_are_up() {
    let mut bench = Bench::new(1, 4, Config::default());
    for change in [Input::PeerDown(NodeId(2)), Input::PeerUp(NodeId(9)), Input::PeerDown(NodeId(1))]
    {
        bench.give(change);
    }
    assert_eq!(Vec::from_iter(bench.node.peers()), [0, 3, 9].map(NodeId));
}

#[test]
fn a_member_that_has_left_is_neither_a_neighbor_nor_probed() {
    let mut root = settled(0);
    root.give(Input::PeerDown(NodeId(2)));
    assert_eq!(root.node.neighbors(), [1, 3].map(NodeId));
    assert_eq!(root.run_for(MINUTE), []);
}

#[test]
fn a_member_that_joins_elsewhere_costs_a_given_tree_no_message() {
    let mut leaf = settled(1);
    leaf.give_links(&[(0, 1), (0, 2), (0, 3)]);
    let outputs = leaf.broadcast("8");
    leaf.acknowledge(outputs);
    leaf.run_in_agreement(MINUTE);
    leaf.give(Input::PeerUp(NodeId(4)));
    assert_eq!(leaf.run_for(MINUTE), []);
}

#[test]
fn a_suspect_is_probed_at_once_when_the_host_reaches_it_again() {
    let mut root = settled(0);
    root.give(Input::Unreachable(NodeId(2)));
    root.run_for(MINUTE);
    assert!(root.node.next_wakeup() > Some(root.now));
    root.give(Input::PeerUp(NodeId(2)));
    assert_eq!(receivers(root.run_for(Duration::ZERO)), [2].into());
}

#[test]
fn further_failures_to_reach_a_suspect_bring_no_further_probes() {
    let probes = |is_repeated: bool| {
        let mut root = settled(0);
        root.give(Input::Unreachable(NodeId(2)));
        let seconds = (0..30).flat_map(|_| {
            let input = if is_repeated { Input::Unreachable(NodeId(2)) } else { Input::Wakeup };
            [root.give(input), root.run_for(Duration::from_secs(1))].concat()
        });
        seconds.count()
    };
    assert_eq!(probes(true), probes(false));
}

#[test]
fn a_lost_connection_is_not_probed_if_the_tree_has_no_use_for_it() {
    // Node 4 is in the same zone, and node 9 isn't a member.
    let mut leaf = eager(2, 6, 2);
    leaf.give(Input::Unreachable(NodeId(4)));
    leaf.give(Input::Unreachable(NodeId(9)));
    assert_eq!(receivers(leaf.run_for(Duration::from_secs(1) / 2)), [].into());
}

/// The frames in flight were lost with the connection.
#[test]
fn a_peer_that_catches_up_gets_its_first_rumors_again_after_it_was_lost() {
    let peer = NodeId(1);
    for loss in [Input::Unreachable(peer), Input::PeerDown(peer)] {
        let mut bench = Bench::new(0, 2, config(Strategy::Tree));
        let id = |sequence| RumorId { origin: NodeId(0), incarnation: 7, sequence };
        bench.node.restore((1..40).map(|sequence| (id(sequence), 10_000)), &[]);
        let first_sent = |bench: &mut Bench| {
            let digest = framed(Frame { streams: Some(Vec::new()), ..Frame::default() });
            frames(bench.receive(1, digest)).iter().find_map(|(_, frame)| frame.rumors.first()?.id)
        };
        assert_eq!([first_sent(&mut bench), first_sent(&mut bench)], [Some(id(1)), None]);
        bench.give(loss.clone());
        bench.give(Input::PeerUp(peer));
        assert_eq!(first_sent(&mut bench), Some(id(1)), "{loss:?}");
    }
}

/// In a sparse tree, a child counts only while its frames say that it is one.
#[test]
fn a_node_asks_all_its_neighbors_once_when_its_mesh_becomes_sparse() {
    let mut root = settled(0);
    let sparse = Shape::Sparse { uplink: None };
    for (shape, expected) in [(Shape::Mesh, vec![]), (sparse, vec![1, 2, 3]), (sparse, vec![])] {
        root.node.set_shape(shape);
        let asked = root.run_in_agreement(MINUTE).into_iter().map(|(to, _)| to);
        assert_eq!(Vec::from_iter(asked), expected, "{shape:?}");
    }
}

#[test]
fn only_a_sparse_node_asks_a_new_member_whether_it_is_a_child() {
    for zones in [0, 1] {
        for (shape, is_asked) in [(Shape::Mesh, false), (Shape::Sparse { uplink: None }, true)] {
            let mut leaf = eager(1, 3, zones);
            leaf.give(Input::PeerDown(NodeId(2)));
            leaf.node.set_shape(shape);
            leaf.give(Input::PeerUp(NodeId(2)));
            let asked = receivers(leaf.run_for(Duration::from_secs(1)));
            assert_eq!(asked.contains(&2), is_asked, "{shape:?} with {zones} zones");
        }
    }
}
