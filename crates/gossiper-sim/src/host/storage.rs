//! A node's log: mirrors `committer.rs` of `gossiper-net`.

use std::collections::VecDeque;
use std::io;
use std::sync::mpsc;
use std::time::{Duration, UNIX_EPOCH};

use gossiper_core::{Instant, NodeId, RumorId};
use gossiper_member::format::packet::Packet;
use gossiper_member::format::record::Record;
use gossiper_member::format::values::Exchange;
use gossiper_member::log::Log;
use gossiper_member::log::write::commit::{Batch, Committer, GROUP_BYTES, Worker};
use gossiper_member::log::write::{Gone, Writer};
use gossiper_member::model::retention::{Retention, Retentions};
use gossiper_member::model::time::Now;
use gossiper_member::node::past::Past;
use gossiper_member::store::{FILE_BYTES, Store};

use super::{Faulty, Setup};
use crate::guarantee::Guarantee;
use crate::scenario::{Keep, Kind};

pub(super) const KEY_TOPIC: &str = "keys";
pub(super) const REQUEST_TOPIC: &str = "requests";
pub(super) const FILL_TOPIC: &str = "fill";
pub(super) const SESSION_TOPIC: &str = "sessions";
pub(super) const ORDER_TOPIC: &str = "orders";
pub(super) const OWN_TOPICS: [&str; 5] =
    [KEY_TOPIC, REQUEST_TOPIC, FILL_TOPIC, SESSION_TOPIC, ORDER_TOPIC];

/// Between groups that are closer than this, compaction takes only the steps that it must.
const IDLE_AFTER: Duration = Duration::from_millis(200);
/// No scenario fills enough files for so many steps.
const STEPS_MAX: u64 = 500_000;

/// A start of the log, and an offset.
pub(crate) type Position = (u32, u64);

/// An item that a subscription yields.
#[derive(Clone, Debug)]
pub(crate) enum Item {
    Message(Message),
    Truncated,
    /// The subscriber has to begin at the start.
    UnknownPosition,
}

#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) number: usize,
    /// The size of its payload, and of all that counts toward limits.
    pub(crate) bytes: usize,
    pub(crate) size: usize,
    pub(crate) offset: u64,
    pub(crate) id: RumorId,
    pub(crate) publisher: Option<String>,
}

/// A result that the disk thread reports to the node.
pub(super) enum Done {
    Send(NodeId, Box<Packet>),
    Gone(Gone),
}

pub(super) struct Storage {
    pub(super) log: Log,
    pub(super) done: mpsc::Receiver<Done>,
    pub(super) hangs: bool,
    pub(super) batches: VecDeque<Batch<Packet>>,
    worker: Worker<Packet>,
    /// How many batches are being written, and until when.
    writing: Option<(usize, Instant)>,
    /// When the last group was written, by the clock of [`Now`].
    written: std::time::Instant,
    /// How many steps of compaction must follow it.
    steps_due: u64,
    delay: Duration,
}

impl Storage {
    pub(super) fn open(
        setup: &Setup,
        disk: &Faulty,
        now: Now,
    ) -> io::Result<(Self, Past, Committer)> {
        let (retentions, seed) = (retentions(setup), setup.seed);
        let mut writer = if setup.kind() == Kind::InMemory {
            Writer::in_memory(retentions, seed, now)
        } else {
            Writer::open(
                Box::new(disk.clone()),
                setup.scenario.segment_bytes() as u32,
                retentions,
                seed,
                now,
            )?
        };
        writer.set_memory_room(match setup.memory_room {
            Some(bytes) if setup.breaks(Guarantee::Frugal) => Some(bytes / 2),
            room => room.filter(|_| !setup.breaks(Guarantee::Expires)),
        });
        if setup.breaks(Guarantee::Small) {
            writer.set_note(&seed.to_string(), vec![1; 2_000].into());
        }
        let past = Past::load(&mut writer, &setup.name, seed, now.time)?;
        let log = writer.log().clone();
        let (packets, done) = mpsc::channel();
        let removals = packets.clone();
        let (committer, worker) = Worker::new(
            writer,
            move |to, packet| _ = packets.send(Done::Send(to, Box::new(packet))),
            move |gone| _ = removals.send(Done::Gone(gone)),
            now.at,
        );
        let delay = Duration::from_millis(match setup.kind() {
            _ if setup.breaks(Guarantee::CatchesUp) => 8_000,
            _ if setup.breaks(Guarantee::Prompt) && setup.place == 2 => 3_000,
            _ if setup.breaks(Guarantee::Answers) => 20_000,
            _ if setup.breaks(Guarantee::Timely) && setup.place == 2 => 5_000,
            Kind::InMemory => 0,
            Kind::SlowDisk => Kind::SLOW_DISK_MS,
            _ => setup.scenario.disk_ms,
        });
        let batches = VecDeque::new();
        Ok((
            Self {
                log,
                done,
                hangs: false,
                batches,
                worker,
                writing: None,
                written: now.at,
                steps_due: 0,
                delay,
            },
            past,
            committer,
        ))
    }

    /// Lets the disk work.
    pub(super) fn write(&mut self, uptime: Instant, now: Now) {
        while !self.batches.is_empty() {
            if self.hangs {
                // A call can't block here.
                self.worker.begin_writing(now.at);
                return;
            }
            let mut bytes = 0;
            let group = self.batches.iter().take_while(|batch| {
                let fits = bytes < GROUP_BYTES;
                bytes += batch.bytes();
                fits
            });
            let (count, until) =
                *self.writing.get_or_insert_with(|| (group.count(), uptime + self.delay));
            if until > uptime {
                return;
            }
            let end = self.log.end().1;
            self.compact(now);
            if self.log.end().1 != end {
                // The judge must see these messages before the next step can remove them.
                self.writing = Some((count, uptime + Duration::from_millis(1)));
                return;
            }
            self.carry_out(count, now);
        }
    }

    /// Writes everything at once.
    pub(super) fn finish(&mut self, now: Now) {
        if !self.hangs && !self.batches.is_empty() {
            self.compact(now);
            self.carry_out(self.batches.len(), now);
        }
    }

    /// The compaction since the last group. If that was recent, the next group interrupts it.
    fn compact(&mut self, now: Now) {
        let is_busy = now.at.saturating_duration_since(self.written) < IDLE_AFTER;
        let steps = if is_busy { self.steps_due } else { STEPS_MAX };
        let has_ended = (0..steps).any(|_| !self.worker.compact(now.at));
        assert!(has_ended || is_busy, "the log is rewritten without end");
    }

    fn carry_out(&mut self, count: usize, now: Now) {
        let group = Vec::from_iter(self.batches.drain(..count));
        (self.writing, self.written) = (None, now.at);
        self.steps_due = self.worker.steps_after(&group);
        self.worker.carry_out(group, now);
    }

    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        self.writing.filter(|_| !self.hangs).map(|(_, until)| until)
    }

    /// Adds the messages that the node has left to the log. Returns the places of unreadable ones.
    pub(super) fn complete(&self, packet: &mut Packet) -> Vec<usize> {
        let mut unreadable = Vec::new();
        if let Packet::Values(Exchange::Part(part)) = packet {
            self.log.read_part(part);
        }
        let Packet::Frame { frame, records } = packet else { return unreadable };
        for (rumor, record) in frame.rumors.iter().zip(records).filter(|(_, it)| it.is_none()) {
            let Some(place) = rumor.payload.place() else { continue };
            let Some(found) = self.log.find(&[place]).pop().flatten() else { continue };
            match self.log.load(found) {
                Ok(stored) => *record = stored.map(|stored| stored.record),
                Err(_) => unreadable.push(place),
            }
        }
        unreadable
    }
}

pub(super) fn topic_name(topic: usize) -> String {
    format!("t{topic}")
}

/// Whether a message comes from a [`Publish`](crate::Publish), and not from an act.
pub(super) fn is_plain(record: &Record) -> bool {
    record.lifetime().is_none() && record.meaning().is_none()
}

/// The bytes that a message's payload begins with.
fn marker(number: usize) -> Vec<u8> {
    [(number as u32).to_le_bytes(), *b"mark"].concat()
}

/// Whether a disk would have a message after a power failure.
pub(crate) fn has_synced(disk: &Faulty, number: usize) -> bool {
    let marker = marker(number);
    disk.is_any_synced(|file| memchr::memmem::find(file, &marker).is_some())
}

pub(super) fn record(number: usize, topic: usize, bytes: usize, now: Now) -> Record {
    let mut payload = vec![0; bytes];
    payload[..8].copy_from_slice(&marker(number));
    let time = now.time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Record::new(&topic_name(topic), time.as_millis() as u64, &payload)
}

/// The size of all notes on a disk.
pub(crate) fn note_bytes(disk: &Faulty) -> u64 {
    let store = Store::open(Box::new(disk.copy()), 0, FILE_BYTES, &mut |_, _, _| ());
    store.map_or(0, |store| store.notes().map(|(_, value)| value.len() as u64).sum())
}

pub(super) fn retentions(setup: &Setup) -> Retentions {
    let mut retentions = Retentions::default();
    for (topic, keep) in setup.scenario.topics.iter().enumerate() {
        let age =
            setup.scenario.age_ms(setup.place, topic).map_or(Duration::MAX, Duration::from_millis);
        let mut retention = Retention { age, ..Retention::default() };
        match *keep {
            _ if setup.breaks(Guarantee::Kept) => retention.count = 1,
            _ if setup.breaks(Guarantee::Expires) => {}
            Keep::Count(count) => retention.count = count,
            Keep::Bytes(bytes) => retention.bytes = bytes,
            Keep::Forever | Keep::Age(_) => {}
        }
        retentions.topics.insert(topic_name(topic), retention);
    }
    let small = Retention { count: 2, ..Retention::default() };
    let requests = if setup.scenario.near_limits { small } else { Retention::FOREVER };
    retentions.topics.extend([(KEY_TOPIC.into(), small), (REQUEST_TOPIC.into(), requests)]);
    let orders = if setup.breaks(Guarantee::Bounded) { Retention::FOREVER } else { small };
    retentions.topics.extend([(SESSION_TOPIC.into(), small), (ORDER_TOPIC.into(), orders)]);
    if let Kind::Total(bytes) = setup.kind() {
        retentions.total = Some(if setup.breaks(Guarantee::Frugal) { bytes / 2 } else { bytes });
    }
    retentions
}
