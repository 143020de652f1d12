//! Direct copies, and the wait for bulk data. Node 0 is the hub.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use gossiper_core::{Notice, RumorId, Unfinished};
use tokio::sync::oneshot;

use super::cluster::Cluster;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::format::survey::Via;
use crate::node::{Currency, Input, Output};

/// A mesh of three nodes.
fn mesh() -> Cluster {
    let mut cluster = Cluster::new(3);
    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        cluster.connect(one, other);
    }
    cluster.run_for(Duration::from_secs(10));
    cluster
}

fn has_rumors(packet: &Packet) -> bool {
    matches!(packet, Packet::Frame { frame, .. } if !frame.rumors.is_empty())
}

/// From now on, the packets of one kind are counted, and those of another are lost.
fn count(
    cluster: &mut Cluster,
    is_counted: fn(&Packet) -> bool,
    is_lost: fn(&Packet) -> bool,
) -> Rc<Cell<usize>> {
    let count = Rc::new(Cell::new(0));
    let counted = count.clone();
    cluster.loses = Box::new(move |packet| {
        counted.set(counted.get() + usize::from(is_counted(packet)));
        is_lost(packet)
    });
    count
}

fn count_copies(cluster: &mut Cluster) -> Rc<Cell<usize>> {
    count(cluster, |packet| matches!(packet, Packet::Copies(_)), |_| false)
}

#[test]
fn a_copy_overtakes_the_tree_and_its_trace_shows_no_repair() {
    let mut cluster = mesh();
    cluster.loses = Box::new(has_rumors);
    cluster.set(1, "flag", "on");
    cluster.run_for(Duration::from_millis(50));
    assert_eq!([0, 2].map(|at| cluster.get(at, "flags", "flag")), [None, Some("on".into())]);
    let node = &cluster.hosts[2].node;
    let step = node.traces.step(node.cx.core.rumor_id(0).unwrap(), cluster.now.at).unwrap();
    assert_eq!((step.via, step.from, step.hops), (Via::Tree, cluster.number(1), 1));
    assert!(step.is_copy && node.stats().gossip_deliveries == 0);
}

#[test]
fn a_copy_leaves_only_when_its_message_is_stored() {
    let mut cluster = mesh();
    let (now, node) = (cluster.now, &mut cluster.hosts[1].node);
    let record = Record::new("t", now.wall().0 as u64, b"x");
    node.handle(Input::Publish { record, publisher: oneshot::channel().0 }, now);
    let batch = node.submit(now.at);
    assert!(!node.outputs().any(|it| matches!(it, Output::Send { packet: Packet::Copies(_), .. })));
    assert!(matches!(batch.packets[..], [(_, Packet::Copies(_)), (_, Packet::Stored { .. })]));
}

#[test]
fn all_queries_that_overtake_a_message_are_answered_when_it_arrives() {
    let mut cluster = mesh();
    let (now, node) = (cluster.now, &mut cluster.hosts[1].node);
    let record = Record::new("t", now.wall().0 as u64, b"x");
    node.handle(Input::Publish { record: record.clone(), publisher: oneshot::channel().0 }, now);
    let (id, from) = (node.cx.core.rumor_id(0).unwrap(), cluster.number(1));
    let node = &mut cluster.hosts[2].node;
    let queries = (1..=3).map(|query| Packet::Ask { query, id, key: None });
    for packet in queries.chain([Packet::Copies(vec![(id, record)])]) {
        node.handle(Input::Received { from, packet }, now);
    }
    let packets = node.submit(now.at).packets;
    assert_eq!(packets.iter().filter(|it| matches!(it.1, Packet::Has { .. })).count(), 3);
}

#[test]
fn copies_end_only_under_the_publishers_own_load_and_begin_again_after_it() {
    for busy in 0..3 {
        let mut cluster = mesh();
        (0..100).for_each(|_| cluster.set(busy, "load", &"x".repeat(900)));
        let copies = count_copies(&mut cluster);
        cluster.set(1, "flag", "on");
        assert_eq!(copies.replace(0), usize::from(busy != 1), "node {busy} was busy");
        cluster.run_for(Duration::from_secs(3));
        cluster.set(1, "flag", "off");
        assert_eq!(copies.get(), 1);
    }
}

#[test]
fn a_congested_connection_gets_copies_only_in_a_quiet_cluster() {
    for (load, is_congested, expected) in [(0, true, 1), (20, true, 0), (20, false, 1)] {
        let mut cluster = mesh();
        (0..load).for_each(|_| cluster.set(2, "load", "x"));
        cluster.run_for(Duration::from_millis(500));
        let (now, node) = (cluster.now, &mut cluster.hosts[1].node);
        let record = Record::new("t", now.wall().0 as u64, b"x");
        node.handle(Input::Publish { record, publisher: oneshot::channel().0 }, now);
        let packets = node.submit_with(now.at, |_| is_congested).packets;
        let copies = packets.iter().filter(|(_, packet)| matches!(packet, Packet::Copies(_)));
        assert_eq!(copies.count(), expected, "after {load} messages");
    }
}

#[test]
fn a_large_batch_gets_no_copies() {
    let mut cluster = mesh();
    let copies = count_copies(&mut cluster);
    let records = vec![Record::new("t", cluster.now.wall().0 as u64, b"x"); 1_000];
    let (received, publisher) = (cluster.now.at, oneshot::channel().0);
    cluster.pass(1, Input::PublishAll { records, received, publisher });
    cluster.run_until(|cluster| cluster.history(2, "t").len() == 1_000);
    assert_eq!(copies.get(), 0);
}

#[test]
fn a_publisher_spends_only_some_of_its_bandwidth_on_copies() {
    let mut cluster = Cluster::new(12);
    for other in (0..12).filter(|&other| other != 1) {
        cluster.connect(1, other);
    }
    let copies = count_copies(&mut cluster);
    (0..12).for_each(|_| cluster.set(1, "flag", &"x".repeat(900)));
    assert!((40..80).contains(&copies.get()), "{} copies for ten members", copies.get());
}

#[test]
fn a_copy_behind_a_gap_is_left_to_the_tree() {
    let mut cluster = mesh();
    cluster.loses = Box::new(|_| true);
    cluster.set(1, "flag", "lost");
    cluster.loses = Box::new(has_rumors);
    cluster.set(1, "flag", "next");
    cluster.run_for(Duration::from_millis(50));
    assert_eq!(cluster.hosts[2].node.cx.core.payload_count(), 0);
}

/// The gap is in the publisher's previous incarnation.
#[test]
fn a_full_reorder_buffer_refuses_a_copy() {
    let mut cluster = mesh();
    cluster.hosts[2].log.limit_hidden(2, usize::MAX);
    cluster.loses = Box::new(|_| true);
    cluster.set(1, "flag", "lost");
    cluster.crash(1);
    cluster.loses = Box::new(has_rumors);
    for other in [0, 2] {
        cluster.connect(1, other);
    }
    cluster.run_for(Duration::from_millis(100));
    (0..10).for_each(|number| cluster.set(1, "flag", &number.to_string()));
    let arrived = cluster.hosts[2].node.cx.core.payload_count();
    assert!((2..5).contains(&arrived), "{arrived}");
    cluster.loses = Box::new(|_| false);
    cluster.run_until(|cluster| cluster.hosts[2].node.cx.core.payload_count() == 11);
}

/// Node 1 writes a large message that no frame brings, and then a flag. Returns the cluster and the large message.
fn with_missing(write: fn(&mut Cluster, &str)) -> (Cluster, RumorId) {
    let mut cluster = mesh();
    cluster.loses = Box::new(
        |packet| matches!(packet, Packet::Frame { frame, .. } if frame.rumors.iter().any(|it| it.payload.size() > 1_000)),
    );
    write(&mut cluster, &"x".repeat(2_000));
    let missing = cluster.hosts[1].node.cx.core.rumor_id(0).unwrap();
    (cluster, missing)
}

/// For up to this time, a long packet with this message keeps arriving at the nodes 0 and 2. Returns when `is_done` first held.
fn time_while_arriving(
    cluster: &mut Cluster,
    id: RumorId,
    time: Duration,
    is_done: fn(&Cluster) -> bool,
) -> Duration {
    let (from, end) = (cluster.number(1), cluster.now.at + time);
    cluster.run_until(|cluster| {
        let receivers = if cluster.now.at < end { &[0, 2][..] } else { &[] };
        for &at in receivers {
            let names = Notice::UnderWay { pushed: Vec::new(), repaired: vec![id] };
            cluster.pass(at, Input::Received { from, packet: Packet::Notice(names) });
            let packet = Unfinished { arrived: 1 << 10, len: 1 << 20 };
            cluster.pass(at, Input::Arriving { from, packet });
        }
        is_done(cluster)
    })
}

fn has_flag(cluster: &Cluster) -> bool {
    cluster.get(2, "flags", "flag").is_some()
}

#[test]
fn a_fetch_waits_for_a_value_that_is_arriving_until_its_sender_falls_silent() {
    let (mut cluster, file) = with_missing(|cluster, text| cluster.set(1, "file", text));
    cluster.set(1, "flag", "on");
    time_while_arriving(&mut cluster, file, Duration::from_secs(10), |cluster| {
        cluster.status(2).currency == Currency::CatchingUp
    });
    let time = time_while_arriving(&mut cluster, file, Duration::from_secs(90), has_flag);
    assert!((90..95).contains(&time.as_secs()), "{time:?}");
}

#[test]
fn a_fetch_does_not_wait_for_a_message_that_it_would_not_bring() {
    let writes: [fn(&mut Cluster, &str); 2] = [
        |cluster, text| _ = cluster.post(1, "events", text),
        |cluster, text| cluster.set(1, "flag", text),
    ];
    for write in writes {
        let (mut cluster, missing) = with_missing(write);
        cluster.set(1, "flag", "on");
        let time = time_while_arriving(&mut cluster, missing, Duration::from_secs(90), has_flag);
        assert!(time < Duration::from_secs(5), "{time:?}");
    }
}

#[test]
fn a_message_waits_for_an_earlier_one_of_its_publisher_as_long_as_that_is_arriving() {
    for (offset, seconds) in [(0, 90), (2, 60)] {
        let (mut cluster, missing) =
            with_missing(|cluster, text| _ = cluster.post(1, "events", text));
        cluster.post(1, "events", "next");
        let arriving = RumorId { sequence: missing.sequence + offset, ..missing };
        let time =
            time_while_arriving(&mut cluster, arriving, Duration::from_secs(30), |cluster| {
                cluster.history(2, "events").contains(&"next".to_owned())
            });
        assert!((seconds - 1..seconds + 3).contains(&time.as_secs()), "{time:?}");
    }
}
