//! Whether a stopping node knows that peers have its messages.

use std::collections::BTreeSet;
use std::time::Duration;

use gossiper_core::Frame;
use tokio::sync::oneshot;

use super::cluster::{Cluster, STEP, for_cases};
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::model::random::Random;
use crate::node::Input;

const SECOND: Duration = Duration::from_secs(1);

fn publish(cluster: &mut Cluster, at: usize, count: usize) {
    for _ in 0..count {
        let record = Record::new("t", cluster.now.wall().0 as u64, b"x");
        cluster.pass(at, Input::Publish { record, publisher: oneshot::channel().0 });
    }
}

fn begin_parting(cluster: &mut Cluster, at: usize) {
    cluster.hosts[at].node.begin_parting(cluster.now.at);
}

/// How many messages are unconfirmed, and whether the node waits.
fn state(cluster: &Cluster, at: usize) -> (u64, bool) {
    let node = &cluster.hosts[at].node;
    (node.unconfirmed(), node.unconfirmed() > 0 || !node.unserved_peers().is_empty())
}

#[test]
fn a_node_waits_until_a_peer_has_connected_and_has_its_messages() {
    let mut cluster = Cluster::new(2);
    publish(&mut cluster, 0, 5);
    begin_parting(&mut cluster, 0);
    cluster.run_for(SECOND);
    assert_eq!(state(&cluster, 0), (5, true));

    cluster.connect(0, 1);
    let connected = cluster.now.at;
    cluster.run_until(|it| state(it, 0) == (0, false));
    assert_eq!(cluster.history(1, "t").len(), 5);
    assert!(cluster.now.at - connected < SECOND / 2);
}

#[test]
fn a_later_message_does_not_confirm_an_earlier_one_that_is_lost() {
    let mut cluster = Cluster::new(2);
    cluster.connect(0, 1);
    cluster.run_for(3 * SECOND);
    cluster.alters = |packet| {
        let Packet::Frame { frame: Frame { rumors, .. }, records } = packet else { return };
        if let Some(at) = rumors.iter().position(|it| it.id.is_some_and(|id| id.sequence == 3)) {
            rumors.remove(at);
            records.remove(at);
        }
    };
    publish(&mut cluster, 0, 5);
    begin_parting(&mut cluster, 0);
    cluster.run_for(2 * SECOND);
    assert_eq!(state(&cluster, 0), (3, true));

    cluster.alters = |_| {};
    cluster.run_until(|it| state(it, 0) == (0, false));
    assert_eq!(cluster.history(1, "t").len(), 5);
}

#[test]
fn a_node_waits_for_each_connected_peer_because_the_first_may_stop_too() {
    let mut cluster = Cluster::new(3);
    publish(&mut cluster, 0, 1);
    begin_parting(&mut cluster, 0);
    cluster.connect(0, 1);
    cluster.connect(0, 2);
    cluster.cut(0, 2);
    cluster.run_for(SECOND);
    assert_eq!(state(&cluster, 0), (0, true));
    cluster.disconnect(0, 2);
    assert_eq!(state(&cluster, 0), (0, false));
}

#[test]
fn a_node_whose_messages_have_arrived_earlier_does_not_wait_for_a_peer_that_is_gone() {
    let mut cluster = Cluster::new(2);
    cluster.connect(0, 1);
    publish(&mut cluster, 0, 5);
    cluster.run_for(3 * SECOND);
    cluster.disconnect(0, 1);
    begin_parting(&mut cluster, 0);
    assert_eq!(state(&cluster, 0), (0, false));
}

#[test]
fn a_node_that_stops_confirms_what_it_has_not_acknowledged_yet() {
    let mut cluster = Cluster::new(2);
    cluster.connect(0, 1);
    cluster.run_for(3 * SECOND);
    publish(&mut cluster, 0, 1);
    cluster.run_until(|it| it.history(1, "t").len() == 1);
    cluster.step();
    assert_eq!(state(&cluster, 0).0, 1, "the acknowledgement is delayed");
    cluster.hosts[1].node.flush(cluster.now.at);
    // This input carries the outputs to the wire.
    cluster.pass(1, Input::Seeds(Vec::new()));
    cluster.step();
    assert_eq!(state(&cluster, 0).0, 0);
}

#[test]
fn a_node_stops_once_all_its_peers_have_its_messages_whatever_is_lost() {
    for_cases(24, |random| {
        let size = 2 + random.index(3);
        let (mut cluster, mut luck) = (Cluster::new(size), Random(random.bits().into()));
        cluster.loses = Box::new(move |it| matches!(it, Packet::Frame { .. }) && luck.chance(3));
        let only_here = |cluster: &Cluster| {
            let elsewhere = BTreeSet::from_iter((1..size).flat_map(|at| cluster.ids(at)));
            let only_here = &cluster.ids(0) - &elsewhere;
            let (unconfirmed, _) = state(cluster, 0);
            assert!((only_here.len()..=cluster.ids(0).len()).contains(&(unconfirmed as usize)));
            only_here
        };
        for _ in 0..8 {
            let peer = 1 + random.index(size - 1);
            match cluster.neighbors(0).contains(&peer) {
                true => cluster.disconnect(0, peer),
                false => cluster.connect(0, peer),
            }
            cluster.run_for(STEP * random.below(20));
            publish(&mut cluster, 0, random.index(4));
            only_here(&cluster);
        }
        let owed = only_here(&cluster);
        begin_parting(&mut cluster, 0);
        let peers = cluster.neighbors(0);
        (1..size).filter(|at| !peers.contains(at)).for_each(|at| cluster.connect(0, at));
        cluster.run_until(|it| {
            only_here(it);
            !state(it, 0).1
        });
        assert_eq!(state(&cluster, 0).0, 0);
        assert!(only_here(&cluster).is_empty());
        assert!((1..size).all(|at| cluster.ids(at).is_superset(&owed)));
    });
}

/// The rule: when a stopping node has ended its wait, each connected peer has all of that node's messages.
#[test]
fn a_stop_without_a_problem_leaves_no_connected_peer_behind() {
    for_cases(24, |random| {
        let size = 2 + random.index(3);
        let (mut cluster, mut luck) = (Cluster::new(size), Random(random.bits().into()));
        cluster.connect_all(0..size);
        cluster.run_for(3 * SECOND);
        let loses_one_in = random.pick(&[0, 2, 5]);
        cluster.loses =
            Box::new(move |it| matches!(it, Packet::Frame { .. }) && luck.chance(loses_one_in));
        for _ in 0..1 + random.below(6) {
            let (at, peer) = (random.index(size), 1 + random.index(size - 1));
            match random.below(6) {
                // The peer is silent for a while, and its next connection replaces this one.
                0 | 1 => cluster.cut(0, peer),
                2 => {
                    cluster.crash(at);
                    (0..size).filter(|&it| it != at).for_each(|it| cluster.connect(at, it));
                }
                _ => {}
            }
            publish(&mut cluster, 0, random.pick(&[0, 1, 30]));
            publish(&mut cluster, at, random.index(2));
            cluster.run_for(STEP * random.pick(&[0, 3, 150, 500]));
            if !cluster.neighbors(0).contains(&peer) {
                cluster.disconnect(0, peer);
                cluster.connect(0, peer);
            }
        }
        cluster.loses = Box::new(|_| false);
        begin_parting(&mut cluster, 0);
        let time = cluster.run_until(|it| !state(it, 0).1);
        assert!(time < 2 * SECOND, "a host would have stopped waiting after {time:?}");
        let mut own = cluster.ids(0);
        own.retain(|id| id.origin == cluster.number(0));
        for peer in 1..size {
            assert!(cluster.ids(peer).is_superset(&own), "node {peer} lacks messages");
        }
    });
}
