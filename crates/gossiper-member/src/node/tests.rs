//! One node in memory, whose peer is played by the test.

use gossiper_core::{Frame, NodeId, Payload, Rumor, RumorId};
use tokio::sync::oneshot;

use super::*;
use crate::format::meaning::{Draft, MEANINGS, Meaning};
use crate::format::record::Record;
use crate::log::write::Writer;
use crate::log::write::commit::Worker;
use crate::log::write::tests::now;
use crate::model::guard::Guard;
use crate::model::numbers::Version;
use crate::model::retention::Retentions;
use crate::model::time::LogTime;

mod bare;
mod channels;
mod clocks;
pub(super) mod cluster;
mod damage;
mod evicting;
mod hearsay;
mod holds;
mod leaving;
mod order;
mod parting;
mod questions;
mod reach;
mod recall;
mod removals;
mod renewals;
mod search;
mod shortcuts;
mod snapshots;
mod syncs;
mod wakeups;
mod writes;
mod zones;

/// Its messages win ties against the node's.
const PEER: NodeId = NodeId(u64::MAX - 1);

struct Host {
    node: Node,
    worker: Worker<Packet>,
    now: Now,
    received: u64,
}

impl Host {
    fn new() -> Self {
        let mut writer = Writer::in_memory(Retentions::default(), 1, now());
        let past = Past::load(&mut writer, "a", 1, now().time).unwrap();
        let log = writer.log().clone();
        let (committer, worker) = Worker::new(writer, |_, _| (), |_| (), now().at);
        let node = Node::new(&past, log, committer, Limits::default(), Box::new(|| 7), now());
        let mut host = Self { node, worker, now: now(), received: 0 };
        host.pass(Input::Member(Event::Known(PEER)));
        host.pass(Input::Member(Event::Up(PEER)));
        host
    }

    fn pass(&mut self, input: Input) {
        self.node.handle(input, self.now);
        self.node.outputs().for_each(drop);
        self.worker.carry_out(vec![self.node.submit(self.now.at)], self.now);
    }

    fn wake_up(&mut self) {
        let time = self.node.next_wakeup().saturating_duration_since(self.now.at);
        self.now = Now { at: self.now.at + time, time: self.now.time + time };
        self.pass(Input::Wakeup);
    }

    fn version(&self) -> i64 {
        self.node.cx.log.seen("t", "k", LogTime(0)).version.0 as i64
    }

    /// Sets the key, which takes no time unless the node waits. The change must win.
    fn set(&mut self) {
        let (publisher, mut answer) = oneshot::channel();
        let record = Record::new("t", self.now.wall().0 as u64, b"");
        self.pass(Input::Change { record, meaning: Draft::value("k", None), publisher });
        let mut guard = Guard::default();
        let id = loop {
            guard.step();
            match answer.try_recv() {
                Ok(id) => break id.unwrap(),
                Err(_) => self.wake_up(),
            }
        };
        assert_eq!(self.node.cx.log.seen("t", "k", LogTime(0)).id, Some(id));
    }

    /// The peer sets the key at once.
    fn overwrite(&mut self) {
        let id = self.receive(Meaning::Value {
            key: "k".into(),
            version: Version(self.version() as u64),
            lifetime_ms: None,
            guards_ms: 0,
            extras: Default::default(),
        });
        assert_eq!(self.node.cx.log.seen("t", "k", LogTime(0)).id, Some(id));
    }

    /// The peer publishes a change or a removal, at the time that its version names.
    fn receive(&mut self, meaning: Meaning) -> RumorId {
        let (Meaning::Value { version, .. } | Meaning::Clear { version, .. }) = meaning else {
            unreachable!("{meaning:?} has no version")
        };
        let record = Record::new("t", version.0, b"").with_fields(MEANINGS, &meaning.encode());
        self.received += 1;
        let id = RumorId { origin: PEER, incarnation: 1, sequence: self.received };
        let rumor =
            Rumor { id: Some(id), hops: 1, payload: Payload::kept(record.as_bytes().len()) };
        let frame = Frame { incarnation: 1, rumors: vec![rumor], ..Frame::default() };
        let packet = Packet::Frame { frame, records: vec![Some(record)] };
        self.pass(Input::Received { from: PEER, packet });
        id
    }
}

#[test]
fn the_version_of_a_hot_key_stays_at_the_time() {
    let mut host = Host::new();
    (0..2_000).for_each(|_| host.set());
    assert_eq!((host.version(), host.now.at), (now().wall().0, now().at), "and nothing waits");
}

#[test]
fn the_version_of_a_key_that_two_nodes_fight_over_stays_at_the_time() {
    let mut host = Host::new();
    for _ in 0..2_000 {
        host.set();
        host.overwrite();
        assert!(host.version() <= host.now.wall().0);
    }
}

#[test]
fn a_wait_for_a_silent_member_ends_and_names_it() {
    let mut host = Host::new();
    let ((members, mut answer), (stored, _)) = (oneshot::channel(), oneshot::channel());
    host.pass(Input::CatchUp(Waiter { members, stored }));
    let mut guard = Guard::default();
    while host.now.at - now().at < ask::ANSWERS_IN {
        guard.step();
        assert!(answer.try_recv().is_err());
        host.wake_up();
    }
    assert_eq!(answer.try_recv(), Ok(Err(Silent(vec![PEER]))));
}

#[test]
fn an_abandoned_wait_is_freed() {
    let mut host = Host::new();
    let ((members, answer), (stored, _)) = (oneshot::channel(), oneshot::channel());
    host.pass(Input::CatchUp(Waiter { members, stored }));
    drop(answer);
    host.wake_up();
    assert!(host.node.catch_ups.is_empty());
}
