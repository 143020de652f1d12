//! Whole nodes with their real limits, and very many channels that are used once.

use std::iter;
use std::sync::mpsc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use allocation_counter::measure;
use gossiper_core::{NodeId, Payload};
use gossiper_member::cluster::links::Event;
use gossiper_member::format::codec::Encoder;
use gossiper_member::format::packet::Packet;
use gossiper_member::format::record::{Lifetime, Record, ShortLived};
use gossiper_member::format::values::Exchange;
use gossiper_member::log::write::Writer;
use gossiper_member::log::write::commit::Worker;
use gossiper_member::log::{Begin, Cursor, Log, Step, Yield};
use gossiper_member::model::retention::Retentions;
use gossiper_member::model::selection::Selection;
use gossiper_member::model::time::Now;
use gossiper_member::node::past::Past;
use gossiper_member::node::{Input, Limits, Node, Output};
use gossiper_member::store::faulty::Faulty;
use tokio::sync::oneshot;

use self::guard::{Guard, finish};

#[path = "../src/model/guard.rs"]
mod guard;

const SEGMENT_BYTES: u32 = 256 << 10;
/// How many long-lived messages lie between the others, and how many of those are published at once.
const KEPT: usize = 40;
const BURST: usize = 250;

struct Host {
    number: NodeId,
    node: Node,
    worker: Worker<Packet>,
    log: Log,
    /// The worker's results.
    reports: mpsc::Receiver<Input>,
    stored: mpsc::Receiver<Packet>,
    /// For its only peer.
    sent: Vec<Packet>,
}

impl Host {
    fn start(name: &str, disk: &Faulty, now: Now) -> Self {
        let (boxed, retentions) = (Box::new(disk.clone()), Retentions::default());
        let mut writer = Writer::open(boxed, SEGMENT_BYTES, retentions, 1, now).unwrap();
        let past = Past::load(&mut writer, name, name.len() as u64, now.time).unwrap();
        let log = writer.log().clone();
        let ((send, stored), (report, reports)) = (mpsc::channel(), mpsc::channel());
        let (me, own) = (past.number, report.clone());
        let (committer, worker) = Worker::new(
            writer,
            move |to, packet| match to == me {
                true => _ = own.send(Input::Received { from: me, packet }),
                false => _ = send.send(packet),
            },
            move |gone| _ = report.send(Input::Gone(gone)),
            now.at,
        );
        let node = Node::new(&past, log.clone(), committer, Limits::default(), Box::new(|| 1), now);
        Self { number: past.number, node, worker, log, reports, stored, sent: Vec::new() }
    }

    fn pass(&mut self, input: Input, now: Now) {
        self.node.handle(input, now);
        finish(|| self.worker.compact(now.at));
        self.worker.carry_out(vec![self.node.submit(now.at)], now);
        for report in self.reports.try_iter() {
            self.node.handle(report, now);
        }
        for output in self.node.outputs() {
            if let Output::Send { packet, .. } = output {
                self.sent.push(packet);
            }
        }
        self.sent.extend(self.stored.try_iter());
    }

    /// Gives a peer the packets for it, and returns their size.
    fn send_to(&mut self, peer: &mut Self, now: Now) -> u64 {
        let mut bytes = Vec::new();
        for mut packet in self.sent.drain(..) {
            match &mut packet {
                Packet::Values(Exchange::Part(part)) => self.log.read_part(part),
                Packet::Frame { frame, records } => {
                    for (rumor, record) in iter::zip(&mut frame.rumors, records) {
                        let found = self.log.find(&[rumor.payload.place().unwrap()]).remove(0);
                        *record = self.log.load(found.unwrap()).unwrap().map(|it| it.record);
                        rumor.payload = Payload::kept(rumor.payload.size());
                    }
                }
                _ => {}
            }
            Encoder::default().encode(&packet, &mut bytes);
            peer.pass(Input::Received { from: self.number, packet }, now);
        }
        bytes.len() as u64
    }

    /// How many messages a subscriber of all topics gets. It must get no notice.
    fn count(&self) -> usize {
        let all = Selection::parse(&[">".into()]).unwrap();
        let (mut cursor, mut count) = (Cursor::new(self.log.clone(), all, Begin::Start), 0);
        let mut guard = Guard::default();
        loop {
            guard.step();
            match cursor.step() {
                Step::Yield(Yield::Message(..)) => count += 1,
                Step::Yield(Yield::Live) => {}
                Step::Yield(other) => panic!("a subscriber gets {other:?}"),
                Step::Load(found) => cursor.loaded(self.log.load_all(found).unwrap()),
                Step::Wait(_) | Step::Closed => return count,
            }
        }
    }

    /// Ends the node, and returns how much memory that frees.
    fn memory(self, disk: &Faulty) -> u64 {
        // The disk's own memory doesn't count, so it must not change any more.
        disk.stop();
        let memory = -measure(|| drop(self)).bytes_current as u64;
        disk.go_on();
        memory
    }
}

fn later(now: Now, time: Duration) -> Now {
    Now { at: now.at + time, time: now.time + time }
}

/// The state of a node an hour after it has used some channels once.
#[derive(Debug)]
struct Costs {
    memory: u64,
    disk: u64,
    /// How many topics and messages a subscriber of all topics makes the log look at.
    steps: u64,
    memory_after_restart: u64,
    /// The traffic until a new node has all messages.
    joining_bytes: u64,
}

fn costs(channels: usize) -> Costs {
    let mut now = Now { at: Instant::now(), time: UNIX_EPOCH + Duration::from_secs(1_800_000_000) };
    let (disk, lifetime) = (Faulty::new(1, usize::MAX), Lifetime::new(Duration::from_secs(60)));
    let mut host = Host::start("a", &disk, now);
    let fields = ShortLived { lifetime, channel: None, is_sharded: false, author: None };
    let mut publish = |records, now: Now| {
        host.pass(
            Input::PublishAll { records, received: now.at, publisher: oneshot::channel().0 },
            now,
        );
        host.pass(Input::Wakeup, now);
    };
    // This fills the node's memory of its unconfirmed messages, which has a fixed size.
    let filler = Record::short_lived("filler", now.wall().0 as u64, &[0; 100_000], fields);
    publish(vec![filler; 50], now);
    for first in (0..channels).step_by(BURST) {
        now = later(now, Duration::from_millis(250));
        let time_ms = now.wall().0 as u64;
        let record = |topic: &str| Record::short_lived(topic, time_ms, &[0; 100], fields);
        let mut records =
            Vec::from_iter((first..first + BURST).map(|it| record(&format!("c.{it}"))));
        records.push(record("kept"));
        if first.is_multiple_of(channels / KEPT) {
            records.push(Record::new("kept", time_ms, b"long-lived"));
        }
        publish(records, now);
    }
    for _ in 0..3_600 {
        now = later(now, Duration::from_secs(1));
        host.pass(Input::Wakeup, now);
    }

    let listed = host.log.next_topic(None, now.at).unwrap();
    assert_eq!((&*listed.name, listed.messages), ("kept", KEPT));
    assert!(host.log.next_topic(Some("kept"), now.at).is_none());
    let before = host.log.steps();
    assert_eq!(host.count(), KEPT);
    let (steps, used) = (host.log.steps() - before, disk.used() as u64);
    let memory = host.memory(&disk);

    let mut host = Host::start("a", &disk, now);
    host.pass(Input::Wakeup, later(now, Duration::from_secs(1)));
    let memory_after_restart = host.memory(&disk);

    let mut host = Host::start("a", &disk, now);
    let (mut new, mut joining_bytes) = (Host::start("new", &Faulty::new(1, usize::MAX), now), 0);
    for event in [Event::Known, Event::Up] {
        host.pass(Input::Member(event(new.number)), now);
        new.pass(Input::Member(event(host.number)), now);
    }
    for _ in 0..100 {
        now = later(now, Duration::from_millis(50));
        host.pass(Input::Wakeup, now);
        new.pass(Input::Wakeup, now);
        joining_bytes += host.send_to(&mut new, now) + new.send_to(&mut host, now);
    }
    assert_eq!((host.count(), new.count()), (KEPT, KEPT));
    Costs { memory, disk: used, steps, memory_after_restart, joining_bytes }
}

/// The open segment and the log's last block keep what they have, so the figures vary by that much.
fn assert_free(channels: usize) {
    let (few, many) = (costs(10_000), costs(channels));
    let both = format!("{few:?}, then {many:?}");
    assert!(many.memory < few.memory + 300_000, "{both}");
    assert!(many.memory_after_restart < few.memory_after_restart + 300_000, "{both}");
    assert!(many.disk <= 8 * u64::from(SEGMENT_BYTES), "{both}");
    assert!(many.steps <= 2 * KEPT as u64 + 1_024, "{both}");
    assert!(many.joining_bytes < few.joining_bytes + 1_000, "{both}");
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_channels_that_were_used_once_cost_nothing_an_hour_later() {
    assert_free(80_000);
}

#[test]
#[ignore = "it takes a minute"]
fn a_million_channels_that_were_used_once_cost_nothing_an_hour_later() {
    assert_free(1_000_000);
}
