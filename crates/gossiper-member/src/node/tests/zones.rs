//! Which members confirm a message when zones are cut off from each other.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::cluster::Cluster;
use crate::format::packet::Packet;
use crate::node::{Input, Need};

/// Each zone has this many nodes.
const SIZE: usize = 4;

/// A full mesh in which only some pairs of zones are connected. Node 0 has published a message.
fn mesh(zones: usize, is_linked: fn(usize, usize) -> bool) -> Cluster {
    let count = zones * SIZE;
    let mut cluster = Cluster::new(count);
    cluster.set_zones(&Vec::from_iter((0..count).map(|node| (node / SIZE) as u64)));
    for (one, other) in (0..count).flat_map(|other| (0..other).map(move |one| (one, other))) {
        cluster.introduce(one, other);
        if one / SIZE == other / SIZE || is_linked(one / SIZE, other / SIZE) {
            cluster.connect(one, other);
        }
    }
    cluster.publish(0, 0..1);
    cluster.run_until(|it| it.hosts.iter().all(|host| host.log.arrived() == 1));
    cluster
}

/// How many members confirm the message, and how many packets the largest flood takes.
fn confirmations(mut cluster: Cluster) -> (usize, usize) {
    let floods = Rc::new(RefCell::new(BTreeMap::<_, usize>::new()));
    let counted = Rc::clone(&floods);
    cluster.loses = Box::new(move |packet| {
        if let Packet::Flood { number, .. } = packet {
            *counted.borrow_mut().entry(*number).or_default() += 1;
        }
        false
    });
    let id = cluster.hosts[0].node.cx.core.rumor_id(0).expect("it has a name");
    let (holders, mut answers) = mpsc::unbounded_channel();
    cluster.pass(0, Input::Ask { id, key: None, need: Need::members(usize::MAX), holders });
    cluster.run_for(Duration::from_millis(500));
    let holders = BTreeSet::from_iter(iter::from_fn(|| answers.try_recv().ok()));
    (holders.len(), floods.take().into_values().max().unwrap_or(0))
}

#[test]
fn zones_confirm_through_other_zones() {
    let cut = mesh(3, |one, other| (one, other) != (0, 1));
    let chain = mesh(4, |one, other| other == one + 1);
    for cluster in [cut, chain] {
        let nodes = cluster.hosts.len();
        let (holders, floods) = confirmations(cluster);
        assert_eq!(holders, nodes);
        assert!(floods < nodes, "{floods} packets");
    }
}

#[test]
fn a_node_that_reaches_all_zones_floods_nothing() {
    assert_eq!(confirmations(mesh(3, |_, _| true)), (3 * SIZE, 0));
}
