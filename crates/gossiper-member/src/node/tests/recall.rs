//! A node gets the idempotency keys of messages that it has missed.

use std::sync::mpsc;
use std::time::Duration;

use super::cluster::{Cluster, for_cases};
use crate::format::attempts::{LISTED_MAX, Rest};
use crate::format::meaning::Draft;
use crate::format::packet::Packet;
use crate::model::retention::{Retention, Retentions};
use crate::node::Input;

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn request(number: usize) -> Draft {
    Draft::request(&number.to_string(), b"")
}

/// The first node publishes this many messages, and keeps one.
fn cluster(count: usize) -> Cluster {
    let default = Retention { count: 1, ..Retention::default() };
    let mut cluster = Cluster::retaining(3, Retentions { default, ..Retentions::default() });
    (0..count).for_each(|number| cluster.change(0, "t", request(number), ""));
    cluster.run_for(2 * SECOND);
    assert_eq!(cluster.hosts[0].log.next_topic(None, cluster.now.at).unwrap().messages, 1);
    cluster
}

fn count(cluster: &Cluster, at: usize) -> usize {
    cluster.hosts[at].log.attempts_usage().count as usize
}

#[test]
fn a_node_that_joins_gets_all_keys_although_packets_are_lost() {
    const KEYS: usize = LISTED_MAX + 100;
    let (mut cluster, mut packets) = (cluster(KEYS), 0..);
    cluster.loses = Box::new(move |packet| {
        matches!(packet, Packet::Recall { .. } | Packet::Recalled { .. })
            && matches!(packets.next(), Some(0 | 4))
    });
    cluster.connect(0, 1);
    cluster.run_until(|cluster| count(cluster, 1) == KEYS);
    for request in (0..KEYS).map(request) {
        let [first, joined] = [0, 1].map(|at| cluster.hosts[at].log.first_attempt("t", &request));
        assert!(first.is_some() && joined == first);
    }
    cluster.loses = Box::new(|packet| {
        assert!(!matches!(packet, Packet::Recall { .. }), "it has all keys");
        false
    });
    cluster.run_for(30 * SECOND);
}

#[test]
fn a_node_asks_again_after_a_crash_although_it_has_given_up_on_the_messages() {
    let mut cluster = cluster(20);
    cluster.loses = Box::new(|packet| matches!(packet, Packet::Recalled { .. }));
    cluster.connect(0, 1);
    cluster.run_for(8 * SECOND);
    cluster.crash(1);
    assert_eq!(count(&cluster, 1), 1);
    cluster.loses = Box::new(|_| false);
    cluster.connect(0, 1);
    cluster.run_until(|cluster| count(cluster, 1) == 20);
}

#[test]
fn a_peer_that_lacks_the_keys_itself_does_not_end_the_search() {
    let mut cluster = cluster(20);
    cluster.loses = Box::new(|packet| matches!(packet, Packet::Recalled { .. }));
    cluster.connect(0, 1);
    cluster.run_for(8 * SECOND);
    cluster.disconnect(0, 1);
    cluster.loses = Box::new(|_| false);
    cluster.introduce(0, 2);
    cluster.connect(1, 2);
    cluster.run_for(30 * SECOND);
    assert_eq!(count(&cluster, 2), 1);
    cluster.connect(0, 2);
    cluster.run_until(|cluster| count(cluster, 2) == 20);
}

#[test]
fn a_peer_that_has_never_heard_of_the_messages_does_not_end_the_search() {
    let (mut cluster, (answers, answered)) = (cluster(20), mpsc::channel());
    cluster.connect(1, 2);
    cluster.loses = Box::new(
        move |packet| matches!(packet, Packet::Recalled { rest, .. } if answers.send(*rest).is_ok()),
    );
    let packet =
        Packet::Recall { query: 1, rumors: cluster.hosts[0].node.cx.core.held(), cursor: 0 };
    cluster.pass(1, Input::Received { from: cluster.number(2), packet });
    assert_eq!(answered.try_recv(), Ok(Rest::Unknown));
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_all_nodes_learn_all_keys_in_whichever_order_they_meet() {
    const SIZE: usize = 4;
    const KEYS: usize = 12;
    for_cases(24, |random| {
        let default = Retention { count: 1, ..Retention::default() };
        let mut cluster = Cluster::retaining(SIZE, Retentions { default, ..Retentions::default() });
        (0..SIZE).for_each(|at| (0..at).for_each(|other| cluster.introduce(at, other)));
        (0..KEYS).for_each(|number| cluster.change(number % 3, "t", request(number), ""));
        cluster.run_for(2 * SECOND);
        for _ in 0..6 {
            let one = random.index(SIZE);
            let other = (one + 1 + random.index(SIZE - 1)) % SIZE;
            let is_lossy = random.chance(2);
            cluster.loses = Box::new(move |it| is_lossy && matches!(it, Packet::Recalled { .. }));
            cluster.connect(one, other);
            cluster.run_for(SECOND * (1 + random.below(2)));
            cluster.disconnect(one, other);
            if random.chance(6) {
                cluster.crash(one);
                (0..SIZE).filter(|&at| at != one).for_each(|at| cluster.introduce(one, at));
            }
        }
        cluster.loses = Box::new(|_| false);
        cluster.connect_all(0..SIZE);
        cluster.run_until(|it| (0..SIZE).all(|at| count(it, at) == KEYS));
    });
}
