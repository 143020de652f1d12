//! Which peers sync for renewals, and how soon the renewals' reach is met.

use std::collections::BTreeSet;
use std::iter;
use std::time::Duration;

use gossiper_core::RumorId;
use tokio::sync::{mpsc, oneshot};

use super::cluster::{Cluster, Link, STEP};
use crate::format::meaning::Draft;
use crate::format::record::Record;
use crate::log::write::Writer;
use crate::log::write::tests::FILE_BYTES;
use crate::node::{Input, Need};

const SIZE: usize = 5;
/// The hub, so that the failure of another node delays no message.
const WRITER: usize = 0;
const HOLD: Need = Need { members: 2, zones: 0, within: Duration::from_secs(1) };
const PERIOD: Duration = Duration::from_millis(50);

/// A cluster in which the key is held, and whose probes have become rare.
fn cluster(zones: &[u64], need: Need) -> Cluster {
    let mut cluster = Cluster::new(SIZE);
    if !zones.is_empty() {
        cluster.set_zones(zones);
    }
    cluster.connect_all(0..SIZE);
    cluster.run_for(Duration::from_secs(3));
    renew(&mut cluster, need, 170);
    cluster
}

fn write(cluster: &mut Cluster, payload: &str) -> RumorId {
    let record = Record::new("workers", cluster.now.wall().0 as u64, payload.as_bytes());
    let (publisher, mut answer) = oneshot::channel();
    let meaning = Draft::value("w", Some(60_000));
    cluster.pass(WRITER, Input::Change { record, meaning, publisher });
    cluster.run_until(|_| !answer.is_empty());
    answer.try_recv().unwrap().unwrap()
}

/// Returns the members that have answered until the need was met, and how long that has taken.
fn reach(cluster: &mut Cluster, id: RumorId, need: Need) -> (BTreeSet<usize>, Duration) {
    let (holders, mut answers) = mpsc::unbounded_channel();
    let key = cluster.hosts[WRITER].log.key_state_after(id, "workers", "w");
    cluster.pass(WRITER, Input::Ask { id, key, need, holders });
    let mut answered = BTreeSet::new();
    let took = cluster.run_until(|cluster| {
        answered.extend(iter::from_fn(|| answers.try_recv().ok()));
        let peers = &cluster.hosts[WRITER].node.cx.peers;
        let zones = BTreeSet::from_iter(answered.iter().filter_map(|&it| peers.zone(it)));
        answered.len() >= need.members && zones.len() >= need.zones
    });
    (answered.into_iter().map(|it| cluster.place_of(it)).collect(), took)
}

/// Renews the key 20 times per second, and returns how long each reach has taken.
fn renew(cluster: &mut Cluster, need: Need, count: usize) -> Vec<Duration> {
    let renew_once = |_| {
        let id = write(cluster, "up");
        let (_, took) = reach(cluster, id, need);
        cluster.run_for(PERIOD.saturating_sub(took));
        took
    };
    (0..count).map(renew_once).collect()
}

/// The nodes that sync more than twice per second during a hundred renewals.
fn busy_nodes(cluster: &mut Cluster, need: Need) -> Vec<usize> {
    let syncs = |cluster: &Cluster, at: usize| cluster.hosts[at].disk.state().syncs;
    let before = Vec::from_iter((0..SIZE).map(|at| syncs(cluster, at)));
    let start = cluster.now.at;
    renew(cluster, need, 100);
    let most = 2 * (cluster.now.at - start).as_secs();
    (0..SIZE).filter(|&at| syncs(cluster, at) - before[at] > most).collect()
}

#[test]
fn only_the_oldest_peers_that_a_renewal_needs_sync_for_it() {
    for members in 1..=SIZE {
        let need = Need { members, ..HOLD };
        assert_eq!(busy_nodes(&mut cluster(&[], need), need), Vec::from_iter(0..members));
    }
}

#[test]
fn a_renewal_that_needs_another_zone_asks_one_peer_there() {
    let need = Need { members: 0, zones: 2, ..HOLD };
    assert_eq!(busy_nodes(&mut cluster(&[1, 1, 1, 2, 2], need), need), [WRITER, 3]);
}

#[test]
fn a_peer_answers_for_a_renewal_only_when_a_power_failure_would_not_take_it() {
    let mut cluster = cluster(&[], HOLD);
    for round in 0..20 {
        let id = write(&mut cluster, "up");
        // The question can come before the renewal, or after the peer has shown it.
        cluster.run_for(STEP * (round % 4));
        for at in reach(&mut cluster, id, HOLD).0 {
            let disk = cluster.hosts[at].disk.fork();
            disk.lose_power();
            let retentions = cluster.retentions.clone();
            let writer = Writer::open(Box::new(disk), FILE_BYTES, retentions, 1, cluster.now);
            assert_eq!(writer.unwrap().log().newest_change("workers", "w").unwrap().1, id);
        }
    }
}

#[test]
fn a_frozen_peer_delays_one_renewal_and_then_another_peer_takes_its_place() {
    let mut cluster = cluster(&[], HOLD);
    (0..SIZE).for_each(|other| cluster.cut(1, other));
    let took = renew(&mut cluster, HOLD, 170);
    assert!(took[0] > PERIOD && took[0] < 3 * PERIOD, "{took:?}");
    assert!(took[1..].iter().all(|&it| it < PERIOD), "{took:?}");
    assert_eq!(busy_nodes(&mut cluster, HOLD), [WRITER, 2]);
}

#[test]
fn a_delay_that_all_peers_share_makes_no_bystander_sync() {
    let mut cluster = cluster(&[], HOLD);
    cluster.link = Some(Link { delay: PERIOD, kbit: 1_000_000 });
    renew(&mut cluster, HOLD, 1);
    assert_eq!(busy_nodes(&mut cluster, HOLD), [WRITER, 1]);
}

#[test]
fn a_change_and_a_renewal_with_a_short_timeout_ask_all_peers_at_once() {
    let hurried = Need { within: Duration::from_millis(100), ..HOLD };
    for (payload, need) in [("down", HOLD), ("up", hurried)] {
        let mut cluster = cluster(&[], HOLD);
        (0..SIZE).for_each(|other| cluster.cut(1, other));
        let id = write(&mut cluster, payload);
        assert!(reach(&mut cluster, id, need).1 < PERIOD, "{payload}");
    }
}
