//! One whole node with its real limits, and a peer that restarts tens of thousands of times.

use std::ops::Range;
use std::sync::mpsc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use allocation_counter::measure;
use gossiper_core::{Frame, NodeId, Payload, Rumor, RumorId};
use gossiper_member::cluster::links::Event;
use gossiper_member::cluster::members::{Key, Member, Members};
use gossiper_member::format::meaning::{Extras, MEANINGS, Meaning, YEAR_MS};
use gossiper_member::format::packet::Packet;
use gossiper_member::format::record::Record;
use gossiper_member::format::source::Source;
use gossiper_member::log::Log;
use gossiper_member::log::write::commit::Worker;
use gossiper_member::log::write::{Gone, Writer};
use gossiper_member::model::numbers::Version;
use gossiper_member::model::retention::{Retention, Retentions};
use gossiper_member::model::time::Now;
use gossiper_member::node::past::Past;
use gossiper_member::node::{Input, Limits, Node};
use gossiper_member::store::faulty::Faulty;

const PEER: NodeId = NodeId(1);

struct Host {
    node: Node,
    worker: Worker<Packet>,
    members: Members,
    gone: mpsc::Receiver<Gone>,
    log: Log,
    now: Now,
}

impl Host {
    /// Starts a node that keeps `count` messages per topic.
    fn start(disk: &Faulty, count: usize) -> Self {
        let now = Now { at: Instant::now(), time: UNIX_EPOCH + Duration::from_secs(1_800_000_000) };
        let retentions = Retentions {
            default: Retention { count, ..Retention::FOREVER },
            ..Retentions::default()
        };
        let mut writer = Writer::open(Box::new(disk.clone()), 4 << 20, retentions, 1, now).unwrap();
        let past = Past::load(&mut writer, "a", 1, now.time).unwrap();
        let (log, (removed, gone)) = (writer.log().clone(), mpsc::channel());
        let (committer, worker) =
            Worker::new(writer, |_, _| (), move |gone| _ = removed.send(gone), now.at);
        let mut node =
            Node::new(&past, log.clone(), committer, Limits::default(), Box::new(|| 1), now);
        node.handle(Input::Member(Event::Known(PEER)), now);
        let me = Member::new(past.name, past.number, Key([0; 32]), Vec::new());
        Self { node, worker, members: Members::new(me, Vec::new(), now.at), gone, log, now }
    }

    /// The peer publishes `each` messages in each of these starts.
    fn receive(&mut self, topic: &str, starts: Range<u64>, each: u64) {
        for incarnation in starts {
            let clock_ms = Some(self.now.wall().0);
            let source =
                Source { stream: (PEER, incarnation), name: "b".into(), clock_ms, previous: None };
            let record = Record::new(topic, self.now.wall().0 as u64, b"value");
            let rumor = |sequence| Rumor {
                id: Some(RumorId { origin: PEER, incarnation, sequence }),
                hops: 0,
                payload: Payload::kept(record.as_bytes().len()),
            };
            let frame = Frame { rumors: (1..=each).map(rumor).collect(), ..Frame::default() };
            let records = vec![Some(record); each as usize];
            for packet in [Packet::Source(source), Packet::Frame { frame, records }] {
                self.node.handle(Input::Received { from: PEER, packet }, self.now);
            }
        }
        (0..4).for_each(|_| self.wait(Duration::from_secs(10)));
    }

    /// The peer publishes these messages in a start of its own. The first ones arrive last, so that the
    /// others become visible late, which takes more memory.
    fn receive_all(&mut self, incarnation: u64, records: &[Record]) {
        let (stream, clock_ms) = ((PEER, incarnation), Some(self.now.wall().0));
        let source = Packet::Source(Source { stream, name: "b".into(), clock_ms, previous: None });
        self.node.handle(Input::Received { from: PEER, packet: source }, self.now);
        let mut frames = Vec::from_iter((1..).step_by(1_000).zip(records.chunks(1_000)));
        frames.rotate_left(1);
        for (first, some) in frames {
            let rumor = |(sequence, record): (u64, &Record)| Rumor {
                id: Some(RumorId { origin: PEER, incarnation, sequence }),
                hops: 0,
                payload: Payload::kept(record.as_bytes().len()),
            };
            let frame =
                Frame { rumors: (first..).zip(some).map(rumor).collect(), ..Frame::default() };
            let packet = Packet::Frame { frame, records: some.iter().cloned().map(Some).collect() };
            self.node.handle(Input::Received { from: PEER, packet }, self.now);
            self.wait(Duration::from_secs(1));
        }
        (0..4).for_each(|_| self.wait(Duration::from_secs(10)));
    }

    fn wait(&mut self, time: Duration) {
        self.now = Now { at: self.now.at + time, time: self.now.time + time };
        self.node.handle(Input::Wakeup, self.now);
        self.node.store_members(&self.members);
        assert!(
            (0..20).any(|_| !self.worker.compact(self.now.at)),
            "the log is rewritten without end"
        );
        self.worker.carry_out(vec![self.node.submit(self.now.at)], self.now);
        self.gone.try_iter().for_each(|gone| self.node.handle(Input::Gone(gone), self.now));
        self.node.outputs().for_each(drop);
    }
}

#[test]
fn the_messages_of_70_000_starts_keep_their_publisher_across_a_restart() {
    let disk = Faulty::new(1, usize::MAX);
    Host::start(&disk, usize::MAX).receive("t", 1..70_001, 1);
    let host = Host::start(&disk, usize::MAX);
    assert_eq!((host.log.restored().count(), host.node.stats().names_refused), (70_000, 0));
    assert!(
        (1..70_001).all(|start| host.log.sources().name((PEER, start)).as_deref() == Some("b"))
    );
}

#[test]
fn memory_and_the_work_of_a_start_follow_what_is_kept() {
    let costs = |thousands: u64| {
        let disk = Faulty::new(1, usize::MAX);
        let mut host = Host::start(&disk, 100);
        // One message that stays must not keep the room of all later ones.
        host.receive("rare", 1..2, 1);
        (1..=thousands).for_each(|at| host.receive("t", at * 1_000..(at + 1) * 1_000, 10));
        // The disk's own memory doesn't count, so it must not change any more.
        disk.stop();
        let memory = -measure(|| drop(host)).bytes_current as u64;
        disk.go_on();
        let start = measure(|| assert_eq!(Host::start(&disk, 100).log.restored().count(), 101));
        [memory, start.count_total, disk.used() as u64]
    };
    // The memory rises and falls by megabytes as segments fill and are compacted, so one moment doesn't show its level.
    let peak = |ages: [u64; 3]| ages.map(costs).into_iter().max().unwrap();
    let (young, old) = (peak([12, 16, 20]), peak([70, 72, 74]));
    assert!(old[0] < young[0] + 100_000, "memory: {young:?}, then {old:?}");
    // It varies with how full the newest file is.
    assert!(old[1] < 2 * young[1] && old[2] < 2 * young[2], "start: {young:?}, then {old:?}");
}

#[test]
fn a_log_of_tiny_messages_is_not_rewritten() {
    let mut host = Host::start(&Faulty::new(1, usize::MAX), usize::MAX);
    host.receive("t", 1..101, 5_000);
    assert_eq!(host.log.restored().count(), 500_000);
}

#[test]
fn a_volume_that_is_full_of_tiny_messages_from_many_starts_takes_new_ones() {
    let mut host = Host::start(&Faulty::new(1, 40 << 20), usize::MAX);
    for at in 1..=40 {
        host.receive("t", at * 200..(at + 1) * 200, 50);
    }
    assert!(host.node.backlog().failure(host.now.at).is_none());
    let kept = host.log.next_topic(None, host.now.at).unwrap().messages;
    assert!((100_000..400_000).contains(&kept), "{kept}");
}

/// The names of removed keys and topics have so many bytes.
const NAME_BYTES: u64 = 16;

/// The memory of a whole node that stays for each use of a name, besides that name: first while it runs,
/// and then after a restart. `messages` gets the name and the id of its first message.
fn memory_for_each(messages: impl Fn(&str, RumorId) -> [(String, Option<Meaning>); 2]) -> [u64; 2] {
    let memory = |count: u64| {
        let disk = Faulty::new(1, usize::MAX);
        let mut host = Host::start(&disk, 0);
        let time_ms = host.now.wall().0 as u64;
        let records = (0..count).flat_map(|number| {
            // They don't come in the order of their names.
            let name = format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            messages(&name, RumorId { origin: PEER, incarnation: 1, sequence: 2 * number + 1 })
        });
        let records = records.map(|(topic, meaning)| {
            let record = Record::new(&topic, time_ms, b"");
            meaning.map_or(record.clone(), |it| record.with_fields(MEANINGS, &it.encode()))
        });
        host.receive_all(1, &Vec::from_iter(records));
        // These fill the caches of recent messages and of traces, which have fixed sizes.
        let filler = vec![Record::new("filler", time_ms, &[0; 800]); 10_000];
        host.receive_all(2, &filler);
        // These begin a new segment. Memory has the index of the open one, whose size is limited, too.
        for start in 3..8 {
            host.receive_all(start, &[Record::new("filler", time_ms, &vec![0; 1_000_000])]);
        }
        assert_eq!(host.log.pinned().count, count);
        let restarted = disk.copy();
        [(host, disk), (Host::start(&restarted, 0), restarted)].map(|(host, disk)| {
            // The disk's own memory doesn't count, so it must not change any more.
            disk.stop();
            let Host { node, worker, log, .. } = host;
            let parts = [measure(|| drop(node)), measure(|| drop(worker)), measure(|| drop(log))];
            let parts = parts.map(|part| -part.bytes_current as u64);
            parts.iter().sum::<u64>()
        })
    };
    let (few, many) = (memory(500), memory(9_000));
    [0, 1].map(|at| (many[at] - few[at]) / 8_500 - NAME_BYTES)
}

#[test]
fn a_removed_key_takes_at_most_150_bytes() {
    let each = memory_for_each(|key, id| {
        let version = Version(id.sequence);
        let value = Meaning::versioned(key, version, None);
        let removal = Meaning::Value {
            key: key.into(),
            version: version.next(),
            lifetime_ms: Some(0),
            guards_ms: YEAR_MS as u64,
            extras: Extras::default(),
        };
        [value, removal].map(|meaning| ("sessions".into(), Some(meaning)))
    });
    assert!(each.iter().all(|&bytes| bytes <= 150), "{each:?}");
}

#[test]
fn a_removed_topic_takes_at_most_400_bytes() {
    for has_key in [false, true] {
        let each = memory_for_each(|topic, id| {
            let first = has_key.then(|| Meaning::versioned("k", Version(1), None));
            let removal = Meaning::Clear { upto: vec![id], version: Version(1) };
            [first, Some(removal)].map(|meaning| (topic.into(), meaning))
        });
        assert!(each.iter().all(|&bytes| bytes <= 400), "{each:?}");
    }
}
