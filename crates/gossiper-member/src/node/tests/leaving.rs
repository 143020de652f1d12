//! When a node may leave.

use std::iter;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::cluster::Cluster;
use super::hearsay::values_without_history;
use crate::format::meaning::Draft;
use crate::format::packet::Packet;
use crate::format::record::{Lifetime, Record, ShortLived};
use crate::model::guard::Guard;
use crate::model::retention::{Retention, Retentions};
use crate::node::{Departure, HandOver, HandOverStep, Input, Need};

const SECOND: Duration = Duration::from_secs(1);

fn depart(cluster: &mut Cluster, at: usize) -> Departure {
    let departure = Departure::refusing_writes();
    cluster.pass(at, Input::Depart(departure.clone()));
    departure
}

/// Whether one peer confirms everything in one round.
pub(super) fn may_leave(cluster: &mut Cluster, at: usize, peer: usize) -> bool {
    let (departure, log) = (depart(cluster, at), cluster.hosts[at].log.clone());
    let mut hand_over = HandOver::new(log, departure, HandOver::PATIENCE, cluster.now.at);
    let mut step = hand_over.begin(vec![cluster.number(peer)], cluster.now.at);
    let mut guard = Guard::default();
    while let HandOverStep::Ask { peer, ids, topics } = step {
        guard.step();
        let (answer, mut audited) = oneshot::channel();
        cluster.pass(at, Input::Audit { peer, ids, topics, answer });
        cluster.run_until(|_| !audited.is_empty());
        step = hand_over.on_answer(audited.try_recv().ok(), cluster.now.at);
    }
    matches!(step, HandOverStep::Recheck(_))
}

fn publish(cluster: &mut Cluster, at: usize, bytes: usize) {
    let record = Record::new("t", cluster.now.wall().0 as u64, &vec![b'x'; bytes]);
    cluster.pass(at, Input::Publish { record, publisher: oneshot::channel().0 });
    cluster.step();
}

fn two_nodes(default: Retention) -> Cluster {
    Cluster::retaining(2, Retentions { default, ..Retentions::default() })
}

#[test]
fn a_preview_is_a_copy_of_a_preview_but_not_of_a_message() {
    let mut cluster = values_without_history();
    assert!(may_leave(&mut cluster, 1, 2));

    let mut cluster = Cluster::new(2);
    cluster.set(0, "kill", "on");
    cluster.loses = Box::new(|packet| matches!(packet, Packet::Frame { .. }));
    cluster.connect(0, 1);
    cluster.run_until(|it| it.get(1, "flags", "kill").is_some());
    assert!(!may_leave(&mut cluster, 0, 1));
    assert!(may_leave(&mut cluster, 1, 0));
}

#[test]
fn nodes_with_equal_settings_may_leave_wherever_they_have_cut_a_full_topic() {
    let by_count = Retention { count: 2, ..Retention::default() };
    let by_bytes = Retention { bytes: 1_100, ..Retention::default() };
    for retention in [by_count, by_bytes] {
        let mut cluster = two_nodes(retention);
        publish(&mut cluster, 0, 1_000);
        cluster.change(1, "t", Draft::value("k", None), "v");
        if retention == by_bytes {
            publish(&mut cluster, 1, 10);
        }
        cluster.connect(0, 1);
        cluster.run_for(SECOND / 2);
        publish(&mut cluster, 0, 200 * usize::from(retention == by_bytes));
        cluster.run_for(3 * SECOND);
        assert_ne!(cluster.history(0, "t"), cluster.history(1, "t"), "{retention:?}");
        assert!(may_leave(&mut cluster, 0, 1) && may_leave(&mut cluster, 1, 0), "{retention:?}");
    }
}

#[test]
fn a_full_topic_does_not_excuse_a_message_that_no_peer_has_had() {
    let mut cluster = two_nodes(Retention { count: 2, ..Retention::default() });
    cluster.connect(0, 1);
    (0..3).for_each(|_| publish(&mut cluster, 0, 10));
    cluster.run_for(SECOND);
    cluster.loses = Box::new(|packet| matches!(packet, Packet::Frame { .. }));
    publish(&mut cluster, 0, 10);
    cluster.run_for(SECOND);
    assert!(!may_leave(&mut cluster, 0, 1));
}

#[test]
fn a_node_confirms_nothing_while_it_is_leaving() {
    let mut cluster = Cluster::new(2);
    cluster.connect(0, 1);
    let write = |cluster: &mut Cluster, at| {
        let record = Record::new("t", cluster.now.wall().0 as u64, b"m");
        let (publisher, mut answer) = oneshot::channel();
        cluster.pass(at, Input::Publish { record, publisher });
        answer.try_recv().unwrap()
    };
    let departure = depart(&mut cluster, 1);
    // A second attempt ends without ending the first.
    drop(depart(&mut cluster, 1));
    let (id, (holders, mut reached)) = (write(&mut cluster, 0).unwrap(), mpsc::unbounded_channel());
    cluster.pass(0, Input::Ask { id, key: None, need: Need::members(2), holders });
    cluster.run_for(2 * SECOND);
    assert_eq!(cluster.history(1, "t"), ["m"]);
    let number = cluster.number(1);
    let mut has_confirmed = || iter::from_fn(|| reached.try_recv().ok()).any(|it| it == number);
    assert!(!has_confirmed() && !may_leave(&mut cluster, 0, 1));
    assert!(write(&mut cluster, 1).unwrap_err().to_string().contains("is leaving"));

    drop(departure);
    cluster.run_until(|_| has_confirmed());
    assert!(may_leave(&mut cluster, 0, 1) && write(&mut cluster, 1).is_ok());
}

#[test]
fn messages_that_a_full_volume_has_evicted_are_never_handed_over() {
    let mut cluster = two_nodes(Retention::FOREVER);
    cluster.hosts[1].disk.state().room = 600_000;
    cluster.connect(0, 1);
    cluster.publish(1, 0..30);
    cluster.run_for(SECOND);
    cluster.publish(0, 30..100);
    cluster.run_for(3 * SECOND);
    assert!(cluster.hosts[1].node.backlog().evicted() > 0);
    assert!(!may_leave(&mut cluster, 0, 1));
    cluster.advance(30 * 86_400 * SECOND);
    cluster.crash(1);
    cluster.connect(0, 1);
    assert!(!may_leave(&mut cluster, 0, 1));
}

#[test]
fn raising_a_limit_does_not_hand_over_what_the_lower_one_has_removed() {
    let mut cluster = two_nodes(Retention { count: 2, ..Retention::default() });
    cluster.retentions.default.count = 10;
    cluster.crash(0);
    cluster.connect(0, 1);
    (0..11).for_each(|_| publish(&mut cluster, 0, 10));
    cluster.run_for(3 * SECOND);
    cluster.crash(1);
    cluster.connect(0, 1);
    assert!(!may_leave(&mut cluster, 0, 1));
}

#[test]
fn a_small_limit_does_not_hand_over_what_the_peer_has_missed() {
    let by_bytes = Retention { bytes: 10_000, ..Retention::default() };
    for equal in [
        Retentions { default: by_bytes, ..Retentions::default() },
        Retentions { total: Some(10_000), ..Retentions::default() },
    ] {
        let mut cluster = Cluster::retaining(3, equal);
        cluster.retentions.default.count = 2;
        cluster.crash(2);
        cluster.connect(0, 2);
        (0..9).for_each(|_| publish(&mut cluster, 0, 1_000));
        cluster.run_for(3 * SECOND);
        cluster.disconnect(0, 2);
        cluster.connect(1, 2);
        cluster.run_until(|it| it.history(1, "t").len() == 3);
        cluster.connect(0, 1);
        cluster.run_for(3 * SECOND);
        assert_eq!(cluster.history(0, "t").len(), 9);
        assert_eq!(cluster.history(1, "t")[0].split('(').next(), Some("Truncated"));
        assert!(!may_leave(&mut cluster, 0, 1));
    }
}

#[test]
fn raising_a_limit_by_one_message_does_not_hand_over_that_message() {
    let mut cluster = two_nodes(Retention { bytes: 99_000, ..Retention::default() });
    cluster.retentions.default.bytes = 100_000;
    cluster.crash(0);
    cluster.connect(0, 1);
    (0..200).for_each(|_| publish(&mut cluster, 0, 900));
    cluster.run_for(3 * SECOND);
    cluster.crash(1);
    cluster.connect(0, 1);
    assert_eq!(cluster.history(0, "t").len(), cluster.history(1, "t").len() + 1);
    assert!(!may_leave(&mut cluster, 0, 1));
}

#[test]
fn a_peer_that_had_other_limits_accounts_for_later_messages() {
    let mut cluster = two_nodes(Retention { count: 2, ..Retention::default() });
    cluster.connect(0, 1);
    (0..2).for_each(|at| publish(&mut cluster, at, 1));
    cluster.run_for(3 * SECOND);
    cluster.retentions.default = Retention { bytes: 1_100, ..Retention::default() };
    (0..2).for_each(|at| cluster.crash(at));
    // One node drops only the large message, and the other one also the small message in front of it.
    publish(&mut cluster, 0, 1_000);
    publish(&mut cluster, 1, 1);
    cluster.connect(0, 1);
    cluster.run_for(2 * SECOND);
    publish(&mut cluster, 0, 200);
    cluster.run_for(3 * SECOND);
    assert!(cluster.history(0, "t").len() > cluster.history(1, "t").len());
    assert!(may_leave(&mut cluster, 0, 1));
}

#[test]
fn a_topic_that_is_full_of_short_lived_messages_does_not_excuse_evictions() {
    let mut cluster = two_nodes(Retention { count: 101, ..Retention::default() });
    cluster.hosts[1].disk.state().room = 600_000;
    cluster.connect(0, 1);
    cluster.publish(1, 0..30);
    cluster.run_for(SECOND);
    cluster.publish(0, 30..100);
    let lifetime = Lifetime::new(60 * SECOND);
    let fields = ShortLived { lifetime, channel: None, is_sharded: false, author: None };
    for _ in 0..101 {
        let record = Record::short_lived("logs", cluster.now.wall().0 as u64, b"m", fields);
        cluster.pass(0, Input::Publish { record, publisher: oneshot::channel().0 });
    }
    cluster.run_for(3 * SECOND);
    assert!(cluster.hosts[1].node.backlog().evicted() > 0);
    assert!(!may_leave(&mut cluster, 0, 1));
}
