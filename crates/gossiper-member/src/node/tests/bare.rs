//! The bare copies that a publisher gets of its own expired values.

use std::time::Duration;

use gossiper_core::{Frame, Payload, Rumor, RumorId};

use super::cluster::Cluster;
use crate::format::meaning::Draft;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::model::numbers::Offset;
use crate::model::ranges::digests_of;
use crate::model::retention::{Retention, Retentions};
use crate::node::{Input, Output};

const SECOND: Duration = Duration::from_secs(1);

/// The first node sets a key with a TTL. Returns that message.
fn set(cluster: &mut Cluster) -> (RumorId, Record) {
    cluster.change(0, "t", Draft::value("k", Some(1_000)), "on");
    let log = &cluster.hosts[0].log;
    let stored = log.stored(log.ids_after(Offset::START, 1)[0].0).unwrap().unwrap();
    (stored.id, stored.record)
}

#[test]
fn a_publisher_gets_a_bare_copy_of_its_expired_value() {
    let default = Retention { age: SECOND, ..Retention::default() };
    let mut cluster = Cluster::retaining(2, Retentions { default, ..Retentions::default() });
    cluster.connect(0, 1);
    let (id, _) = set(&mut cluster);
    cluster.run_for(5 * SECOND);
    assert!(cluster.hosts[1].log.is_bare(0));

    let (from, now) = (cluster.number(0), cluster.now);
    let packet = Packet::Repeat(digests_of([id]));
    let node = &mut cluster.hosts[1].node;
    node.handle(Input::Received { from, packet }, now);
    let sent = node.outputs().map(|output| match output {
        Output::Send { packet: Packet::Frame { frame, .. }, .. } => frame.rumors.len(),
        _ => 0,
    });
    assert_eq!(sent.sum::<usize>(), 1);
}

#[test]
fn a_bare_copy_of_another_message_reveals_a_restored_snapshot() {
    for (later_ms, messages) in [(0, 1), (10, 2)] {
        let mut cluster = Cluster::new(2);
        cluster.loses = Box::new(|_| true);
        cluster.connect(0, 1);
        let (id, own) = set(&mut cluster);
        let copy = own.at(own.time_ms() + later_ms).bare();
        let rumor = Rumor { id: Some(id), hops: 1, payload: Payload::kept(copy.as_bytes().len()) };
        let frame = Frame { incarnation: 1, rumors: vec![rumor], ..Frame::default() };
        let packet = Packet::Frame { frame, records: vec![Some(copy)] };
        cluster.pass(0, Input::Received { from: cluster.number(1), packet });
        cluster.run_for(5 * SECOND);
        assert_eq!(cluster.hosts[0].log.arrived(), messages, "it publishes a disputed one again");
    }
}
