//! When an eviction for memory counts as a hand-over.

use std::time::Duration;

use tokio::sync::oneshot;

use super::cluster::Cluster;
use super::leaving::may_leave;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::model::numbers::Offset;
use crate::model::retention::{Retention, Retentions};
use crate::node::Input;

const SECOND: Duration = Duration::from_secs(1);
const ROOM: u64 = 20_000;

fn restart(cluster: &mut Cluster, at: usize, room: Option<u64>) {
    cluster.room = room;
    cluster.crash(at);
}

fn with_rooms(rooms: &[Option<u64>]) -> Cluster {
    let mut cluster = Cluster::new(rooms.len());
    rooms.iter().enumerate().for_each(|(at, &room)| restart(&mut cluster, at, room));
    cluster
}

fn publish(cluster: &mut Cluster, at: usize, topic: &str, count: usize) {
    for _ in 0..count {
        let record = Record::new(topic, cluster.now.wall().0 as u64, b"m");
        cluster.pass(at, Input::Publish { record, publisher: oneshot::channel().0 });
    }
}

/// Fills the rooms of two nodes with messages that each gets in another order, so that each has messages that the other
/// one has evicted.
fn fill(cluster: &mut Cluster, one: usize, other: usize) {
    for _ in 0..4 {
        [one, other].into_iter().for_each(|at| publish(cluster, at, "t", 80));
        cluster.run_for(SECOND);
    }
    cluster.run_for(2 * SECOND);
}

fn lacks_any(cluster: &Cluster, peer: usize, of: usize) -> bool {
    let ids = |at: usize| cluster.hosts[at].log.ids_after(Offset(0), usize::MAX);
    let held = Vec::from_iter(ids(peer).into_iter().map(|it| it.1));
    ids(of).iter().any(|it| !held.contains(&it.1))
}

fn filled(rooms: [Option<u64>; 2]) -> Cluster {
    let mut cluster = with_rooms(&rooms);
    cluster.connect(0, 1);
    fill(&mut cluster, 0, 1);
    assert!(lacks_any(&cluster, 1, 0), "{rooms:?}");
    cluster
}

#[test]
fn an_eviction_counts_if_the_room_of_the_peer_is_at_most_a_twentieth_smaller() {
    for (own, peer, counts) in [
        (Some(ROOM), ROOM, true),
        (Some(ROOM), ROOM * 96 / 100, true),
        (Some(ROOM), ROOM * 94 / 100, false),
        (Some(100 * ROOM), ROOM, false),
        (None, ROOM, false),
    ] {
        let mut cluster = filled([own, Some(peer)]);
        assert_eq!(may_leave(&mut cluster, 0, 1), counts, "{own:?}, {peer}");
        restart(&mut cluster, 1, Some(peer));
        cluster.connect(0, 1);
        assert_eq!(may_leave(&mut cluster, 0, 1), counts, "{own:?}, {peer}, after a restart");
    }
}

#[test]
fn a_leaving_node_whose_index_exceeds_its_room_needs_a_peer_with_room_for_that_index() {
    let mut cluster = filled([Some(2 * ROOM), Some(ROOM)]);
    restart(&mut cluster, 0, Some(ROOM));
    cluster.connect(0, 1);
    assert!(!may_leave(&mut cluster, 0, 1));
}

#[test]
fn more_memory_hands_over_only_what_the_larger_room_has_evicted() {
    let mut cluster = filled([Some(4 * ROOM), Some(ROOM)]);
    restart(&mut cluster, 1, Some(4 * ROOM));
    cluster.connect(0, 1);
    assert!(!may_leave(&mut cluster, 0, 1));
    (0..2).for_each(|_| fill(&mut cluster, 0, 1));
    assert!(lacks_any(&cluster, 1, 0) && may_leave(&mut cluster, 0, 1));
}

#[test]
fn less_memory_does_not_hand_over_messages_that_came_under_more() {
    let mut cluster = filled([Some(ROOM), Some(ROOM)]);
    restart(&mut cluster, 1, Some(ROOM / 2));
    cluster.connect(0, 1);
    fill(&mut cluster, 0, 1);
    assert!(lacks_any(&cluster, 1, 0) && !may_leave(&mut cluster, 0, 1));
}

#[test]
fn an_eviction_does_not_count_for_a_topic_that_the_leaving_node_keeps_forever() {
    let mut cluster = with_rooms(&[Some(ROOM); 2]);
    let forever = Retention { count: Retention::FOREVER.count, ..Retention::default() };
    cluster.retentions =
        Retentions { topics: [("audit".into(), forever)].into(), ..Retentions::default() };
    cluster.crash(0);
    cluster.connect(0, 1);
    publish(&mut cluster, 0, "audit", 150);
    cluster.run_for(SECOND);
    fill(&mut cluster, 0, 1);
    assert!(cluster.history(0, "audit").len() > cluster.history(1, "audit").len());
    assert!(!may_leave(&mut cluster, 0, 1));
}

#[test]
fn an_eviction_does_not_count_at_a_peer_of_version_0_7() {
    let mut cluster = filled([Some(ROOM), Some(ROOM)]);
    cluster.alters = |packet| {
        if let Packet::Audited { inventory, .. } = packet {
            inventory.evicted.clear();
            inventory.headrooms.iter_mut().for_each(|it| it.full_room = None);
        }
    };
    assert!(!may_leave(&mut cluster, 0, 1));
}

#[test]
fn an_eviction_for_memory_does_not_excuse_an_earlier_one_from_a_full_volume() {
    let mut cluster = with_rooms(&[Some(2 * ROOM); 2]);
    cluster.hosts[1].disk.state().room = 600_000;
    cluster.connect(0, 1);
    cluster.publish(1, 0..30);
    cluster.run_for(SECOND);
    cluster.publish(0, 30..100);
    cluster.run_for(3 * SECOND);
    cluster.hosts[1].disk.state().room = usize::MAX;
    fill(&mut cluster, 0, 1);
    assert!(cluster.history(0, "logs").len() == 100 && !may_leave(&mut cluster, 0, 1));
}

#[test]
fn a_node_may_leave_beside_a_replacement_that_has_missed_the_evicted_history() {
    let mut cluster = with_rooms(&[Some(ROOM); 3]);
    cluster.connect(0, 1);
    // These are older than the messages that the replacement misses, so it can't tell that it has had them.
    [0, 1].into_iter().for_each(|at| publish(&mut cluster, at, "quiet", 30));
    fill(&mut cluster, 0, 1);
    (0..2).for_each(|at| cluster.connect(at, 2));
    cluster.run_for(10 * SECOND);
    (0..3).for_each(|topic| publish(&mut cluster, 2, &topic.to_string(), 50));
    cluster.run_for(3 * SECOND);
    let lacks_quiet = |at| cluster.history(at, "quiet") != cluster.history(2, "quiet");
    assert!(lacks_quiet(0) || lacks_quiet(1));
    assert!(may_leave(&mut cluster, 0, 2) && may_leave(&mut cluster, 1, 2));

    // With room to spare, the replacement would keep the messages that it may have missed.
    restart(&mut cluster, 2, Some(100 * ROOM));
    (0..2).for_each(|at| cluster.connect(at, 2));
    assert!(!may_leave(&mut cluster, 0, 2) || !may_leave(&mut cluster, 1, 2));
}
