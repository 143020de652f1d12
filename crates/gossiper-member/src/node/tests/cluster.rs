//! A few nodes with simulated disks, whose connections the test opens and closes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId};
use tokio::sync::oneshot;

use crate::cluster::links::Event;
use crate::cluster::members::Zoning;
use crate::format::bookmark::Bookmark;
use crate::format::codec::ids_to_introduce;
use crate::format::meaning::Draft;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::format::source::Source;
use crate::format::values::{Body, Exchange};
use crate::format::zone::ZoneId;
use crate::log::write::Writer;
use crate::log::write::commit::Worker;
use crate::log::write::tests::{FILE_BYTES, now};
use crate::log::{Begin, Cursor, Log, Next, Step, Yield};
use crate::model::guard::Guard;
use crate::model::numbers::Offset;
use crate::model::random::{Random, hash};
use crate::model::ranges::stream_of;
use crate::model::retention::Retentions;
use crate::model::seeds::for_seeds;
use crate::model::selection::Selection;
use crate::model::sleep::Sleep;
use crate::model::time::Now;
use crate::node::past::Past;
use crate::node::{Found, Input, Limits, Node, Output, Seed, Status};
use crate::store::faulty::Faulty;

/// Each connection carries one packet per step.
pub(in crate::node) const STEP: Duration = Duration::from_millis(5);

/// The delay and the rate of each direction of a connection. Only messages and values take time to transfer.
#[derive(Clone, Copy)]
pub(in crate::node) struct Link {
    pub(in crate::node) delay: Duration,
    pub(in crate::node) kbit: u64,
}

pub(in crate::node) struct Host {
    pub(in crate::node) disk: Faulty,
    pub(in crate::node) log: Log,
    pub(in crate::node) node: Node,
    /// Each time that the node has said whether it can store.
    pub(in crate::node) storing: Vec<bool>,
    worker: Worker<Packet>,
    /// The inputs and packets that the worker has produced.
    reports: mpsc::Receiver<Input>,
    stored: mpsc::Receiver<(NodeId, Packet)>,
    /// Adds an input to the reports.
    report: mpsc::Sender<Input>,
    /// How far its monotonic clock is behind, because it was restored from a snapshot.
    lag: Duration,
    /// The system's random number. It changes only with a restored snapshot.
    entropy: Arc<AtomicU64>,
}

pub(in crate::node) struct Cluster {
    pub(in crate::node) hosts: Vec<Host>,
    pub(in crate::node) now: Now,
    /// How many seconds each machine's time of day is ahead.
    pub(in crate::node) skews_s: Vec<i64>,
    /// The settings of the next node that starts.
    pub(in crate::node) retentions: Retentions,
    pub(in crate::node) room: Option<u64>,
    /// The packets on their way, each with the earliest time of its arrival.
    wires: BTreeMap<(usize, usize), VecDeque<(Instant, Packet)>>,
    /// The nodes that have asked for a connection to a member. They get it in the next step.
    visits: Vec<(usize, NodeId)>,
    /// Without this, a packet can arrive in the next step.
    pub(in crate::node) link: Option<Link>,
    /// How many bytes of messages and values each node has sent to each other one.
    pub(in crate::node) carried: BTreeMap<(usize, usize), usize>,
    /// Packets for which this returns `true` are lost.
    pub(in crate::node) loses: Box<dyn FnMut(&Packet) -> bool>,
    /// Changes each packet on its way.
    pub(in crate::node) alters: fn(&mut Packet),
}

impl Host {
    fn start(at: usize, disk: Faulty, retentions: Retentions, room: Option<u64>, now: Now) -> Self {
        let boxed = Box::new(disk.clone());
        let mut writer = Writer::open(boxed, FILE_BYTES, retentions, 1, now).unwrap();
        writer.set_memory_room(room);
        let past = Past::load(&mut writer, &format!("n{at}"), at as u64, now.time).unwrap();
        let log = writer.log().clone();
        let ((send, stored), (report, reports)) = (mpsc::channel(), mpsc::channel());
        let forget = report.clone();
        let (committer, worker) = Worker::new(
            writer,
            move |to, packet| _ = send.send((to, packet)),
            move |gone| _ = forget.send(Input::Gone(gone)),
            now.at,
        );
        let entropy = Arc::new(AtomicU64::new(7));
        let source = entropy.clone();
        let random = Box::new(move || source.load(Ordering::Relaxed));
        let node = Node::new(&past, log.clone(), committer, Limits::default(), random, now);
        let (storing, lag) = Default::default();
        Self { disk, log, node, storing, worker, reports, stored, report, lag, entropy }
    }
}

impl Cluster {
    pub(in crate::node) fn new(size: usize) -> Self {
        Self::retaining(size, Retentions::default())
    }

    pub(in crate::node) fn retaining(size: usize, retentions: Retentions) -> Self {
        let hosts = (0..size)
            .map(|at| Host::start(at, Faulty::new(1, usize::MAX), retentions.clone(), None, now()));
        Self {
            hosts: hosts.collect(),
            now: now(),
            skews_s: vec![0; size],
            retentions,
            room: None,
            wires: BTreeMap::new(),
            visits: Vec::new(),
            link: None,
            carried: BTreeMap::new(),
            loses: Box::new(|_| false),
            alters: |_| {},
        }
    }

    pub(in crate::node) fn number(&self, at: usize) -> NodeId {
        self.hosts[at].node.cx.me
    }

    pub(in crate::node) fn place_of(&self, number: NodeId) -> usize {
        (0..self.hosts.len()).find(|&at| self.number(at) == number).unwrap()
    }

    pub(in crate::node) fn status(&self, at: usize) -> Status {
        self.hosts[at].node.status()
    }

    /// The clocks of one machine.
    pub(in crate::node) fn now_of(&self, at: usize) -> Now {
        let (time, skew) = (self.now.time, Duration::from_secs(self.skews_s[at].unsigned_abs()));
        let time = if self.skews_s[at] < 0 { time - skew } else { time + skew };
        Now { time, at: self.now.at - self.hosts[at].lag }
    }

    pub(in crate::node) fn pass(&mut self, at: usize, input: Input) {
        let now = self.now_of(at);
        let host = &mut self.hosts[at];
        host.node.handle(input, now);
        let mut sends = Vec::new();
        for output in host.node.outputs() {
            match output {
                Output::Send { to, packet } => sends.push((to, packet)),
                Output::Storing(is_storing) => host.storing.push(is_storing),
                Output::Visit(member) => self.visits.push((at, member)),
                _ => {}
            }
        }
        host.worker.carry_out(vec![host.node.submit(now.at)], now);
        sends.extend(host.stored.try_iter());
        for (to, mut packet) in sends {
            self.read_records(at, &mut packet);
            (self.alters)(&mut packet);
            let to = self.place_of(to);
            if matches!(packet, Packet::Stored { .. }) {
                // The disk takes no time, so a peer that connects next finds these messages in the history.
                self.pass(at, Input::Received { from: self.number(at), packet });
                self.pass(at, Input::Wakeup);
                continue;
            } else if to == at {
                _ = self.hosts[at].report.send(Input::Received { from: self.number(at), packet });
                continue;
            }
            let sources = self.sources_of(at, to, &packet);
            if let Some(wire) = self.wires.get_mut(&(at, to)).filter(|_| !(self.loses)(&packet)) {
                let bytes = payload_bytes(&packet);
                *self.carried.entry((at, to)).or_default() += bytes;
                let arrives = self.link.map_or(self.now.at, |Link { delay, kbit }| {
                    let begins =
                        wire.back().map_or(self.now.at, |last| last.0).max(self.now.at + delay);
                    begins + Duration::from_micros(bytes as u64 * 8_000 / kbit)
                });
                let packets = sources.into_iter().map(Packet::Source).chain([packet]);
                wire.extend(packets.map(|packet| (arrives, packet)));
            }
        }
    }

    /// The sources that `Encoder::introduce` would send before a packet, if the machines' clocks differ.
    fn sources_of(&self, at: usize, to: usize, packet: &Packet) -> Vec<Source> {
        if self.skews_s[at] == self.skews_s[to] {
            return Vec::new();
        }
        let Some(ids) = ids_to_introduce(packet) else { return Vec::new() };
        let streams = BTreeSet::from_iter(ids.map(stream_of));
        let sources = self.hosts[at].log.sources();
        streams.into_iter().filter_map(|stream| sources.tell(stream, self.now_of(at).at)).collect()
    }

    fn read_records(&self, at: usize, packet: &mut Packet) {
        let log = &self.hosts[at].log;
        match packet {
            Packet::Values(Exchange::Part(part)) => log.read_part(part),
            Packet::Frame { frame, records } => {
                for (rumor, record) in
                    frame.rumors.iter().zip(&mut *records).filter(|it| it.1.is_none())
                {
                    let place = rumor.payload.place().unwrap();
                    let Some(found) = log.find(&[place]).remove(0) else { continue };
                    match log.load(found) {
                        Ok(stored) => *record = stored.map(|stored| stored.record),
                        Err(_) => _ = self.hosts[at].report.send(Input::Unreadable(place)),
                    }
                }
                // As the codec does, this leaves out the messages that have just been removed.
                let mut are_kept = records.iter().map(Option::is_some);
                frame.rumors.retain(|_| are_kept.next() != Some(false));
                records.retain(Option::is_some);
                for rumor in &mut frame.rumors {
                    rumor.payload = gossiper_core::Payload::kept(rumor.payload.size());
                }
            }
            _ => {}
        }
    }

    /// Tells all nodes the zone of each.
    pub(in crate::node) fn set_zones(&mut self, zones: &[u64]) {
        for at in 0..self.hosts.len() {
            for (other, &zone) in zones.iter().enumerate() {
                self.pass(at, Input::Member(Event::Zone(self.number(other), Some(ZoneId(zone)))));
            }
            self.pass(at, Input::Member(Event::Zoning(Zoning::Active)));
        }
    }

    /// Tells a node its seeds. Each is a node that has answered, or `None` for one that is silent.
    pub(in crate::node) fn set_seeds(&mut self, at: usize, seeds: &[Option<usize>]) {
        let seed = |other: &Option<usize>| match *other {
            Some(other) => Seed {
                address: format!("n{other}"),
                found: Found::Members(vec![self.number(other)]),
            },
            None => Seed { address: "silent".into(), found: Found::Silence },
        };
        self.pass(at, Input::Seeds(seeds.iter().map(seed).collect()));
    }

    /// Makes two nodes members of each other's lists.
    pub(in crate::node) fn introduce(&mut self, one: usize, other: usize) {
        for (at, peer) in [(one, other), (other, one)] {
            let number = self.number(peer);
            if self.hosts[at].node.cx.peers.get(number).is_none() {
                self.pass(at, Input::Member(Event::Known(number)));
            }
        }
    }

    pub(in crate::node) fn connect(&mut self, one: usize, other: usize) {
        self.introduce(one, other);
        self.wires.extend([((one, other), VecDeque::new()), ((other, one), VecDeque::new())]);
        self.tell(one, other, Event::Up);
    }

    /// Connects each pair of these nodes.
    pub(in crate::node) fn connect_all(&mut self, nodes: std::ops::Range<usize>) {
        for one in nodes.clone() {
            (nodes.start..one).for_each(|other| self.connect(one, other));
        }
    }

    /// The nodes to which packets of this one get through.
    pub(in crate::node) fn neighbors(&self, at: usize) -> Vec<usize> {
        self.wires.keys().filter(|ends| ends.0 == at).map(|ends| ends.1).collect()
    }

    /// Drops all packets between two nodes, and tells neither.
    pub(in crate::node) fn cut(&mut self, one: usize, other: usize) {
        self.wires.retain(|&ends, _| ends != (one, other) && ends != (other, one));
    }

    pub(in crate::node) fn disconnect(&mut self, one: usize, other: usize) {
        self.cut(one, other);
        self.tell(one, other, Event::Down);
    }

    /// Tells each of two nodes something about the other.
    pub(in crate::node) fn tell(&mut self, one: usize, other: usize, event: fn(NodeId) -> Event) {
        self.pass(one, Input::Member(event(self.number(other))));
        self.pass(other, Input::Member(event(self.number(one))));
    }

    /// Starts a node again after a power failure. It has no connections then.
    pub(in crate::node) fn crash(&mut self, at: usize) {
        let disk = self.hosts[at].disk.fork();
        disk.lose_power();
        for peer in self.neighbors(at) {
            self.disconnect(at, peer);
        }
        self.advance(STEP);
        self.hosts[at] = Host::start(at, disk, self.retentions.clone(), self.room, self.now);
    }

    /// Sets a machine back to its state in a cluster that has had the same history, but has stopped earlier. The
    /// machine's clocks go on from there, and it doesn't know yet that its connections have ended.
    pub(in crate::node) fn restore(&mut self, at: usize, mut snapshot: Self) {
        for peer in self.neighbors(at) {
            self.cut(at, peer);
            self.pass(peer, Input::Member(Event::Down(self.number(at))));
        }
        let seconds = (self.now.at - snapshot.now.at).as_secs();
        self.hosts[at] = snapshot.hosts.swap_remove(at);
        self.hosts[at].entropy.fetch_add(1, Ordering::Relaxed);
        (self.hosts[at].lag, self.skews_s[at]) = (Duration::from_secs(seconds), -(seconds as i64));
    }

    /// Lets time pass in which no node runs.
    pub(in crate::node) fn advance(&mut self, time: Duration) {
        self.now = Now { at: self.now.at + time, time: self.now.time + time };
    }

    pub(in crate::node) fn step(&mut self) {
        self.advance(STEP);
        for (at, member) in mem::take(&mut self.visits) {
            if !self.wires.contains_key(&(at, self.place_of(member))) {
                self.connect(at, self.place_of(member));
            }
        }
        for (from, to) in Vec::from_iter(self.wires.keys().copied()) {
            let has_arrived = |wire: &&mut VecDeque<(Instant, Packet)>| {
                wire.front().is_some_and(|&(arrives, _)| arrives <= self.now.at)
            };
            let wire = self.wires.get_mut(&(from, to)).filter(has_arrived);
            if let Some((_, packet)) = wire.and_then(VecDeque::pop_front) {
                self.pass(to, Input::Received { from: self.number(from), packet });
            }
        }
        for at in 0..self.hosts.len() {
            let mut guard = Guard::default();
            while let Ok(report) = self.hosts[at].reports.try_recv() {
                guard.step();
                self.pass(at, report);
            }
            if self.hosts[at].node.next_wakeup() <= self.now.at - self.hosts[at].lag {
                self.pass(at, Input::Wakeup);
            }
        }
    }

    /// Steps until something is true, and returns how long that took.
    pub(in crate::node) fn run_until(
        &mut self,
        mut is_true: impl FnMut(&mut Self) -> bool,
    ) -> Duration {
        let start = self.now.at;
        while !is_true(self) {
            assert!(self.now.at - start < Duration::from_secs(120), "it never happens");
            self.step();
        }
        self.now.at - start
    }

    pub(in crate::node) fn run_for(&mut self, time: Duration) {
        let end = self.now.at + time;
        self.run_until(|cluster| cluster.now.at >= end);
    }

    pub(in crate::node) fn change(
        &mut self,
        at: usize,
        topic: &str,
        meaning: Draft,
        payload: &str,
    ) {
        let record = Record::new(topic, self.now.wall().0 as u64, payload.as_bytes());
        self.pass(at, Input::Change { record, meaning, publisher: oneshot::channel().0 });
        self.step();
    }

    /// Sets a key of the topic `flags`.
    pub(in crate::node) fn set(&mut self, at: usize, key: &str, value: &str) {
        self.change(at, "flags", Draft::value(key, None), value);
    }

    /// Publishes messages of 10 kB in the topic `logs`, which begin with these numbers.
    pub(in crate::node) fn publish(&mut self, at: usize, numbers: std::ops::Range<usize>) {
        for number in numbers {
            let payload = format!("{number:<10000}");
            let record = Record::new("logs", self.now.wall().0 as u64, payload.as_bytes());
            self.pass(at, Input::Publish { record, publisher: oneshot::channel().0 });
        }
    }

    /// Publishes one message, and returns its id.
    pub(in crate::node) fn post(&mut self, at: usize, topic: &str, payload: &str) -> RumorId {
        let record = Record::new(topic, self.now_of(at).wall().0 as u64, payload.as_bytes());
        let (publisher, mut answer) = oneshot::channel();
        self.pass(at, Input::Publish { record, publisher });
        answer.try_recv().unwrap().unwrap()
    }

    /// The messages in a node's log.
    pub(in crate::node) fn ids(&self, at: usize) -> BTreeSet<RumorId> {
        let all = self.hosts[at].log.ids_after(Offset::START, usize::MAX);
        all.into_iter().map(|(_, id)| id).collect()
    }

    pub(in crate::node) fn get(&self, at: usize, topic: &str, key: &str) -> Option<String> {
        let log = &self.hosts[at].log;
        let (_, found) = log.value(topic, key, self.now.at)?;
        Some(text(&log.load(found).unwrap().unwrap().record))
    }

    pub(in crate::node) fn subscribe(&self, at: usize, topic: &str, begin: Begin) -> Subscriber {
        self.follow(at, Selection::Topic(topic.into()), begin)
    }

    pub(in crate::node) fn follow(&self, at: usize, topics: Selection, begin: Begin) -> Subscriber {
        let log = self.hosts[at].log.clone();
        Subscriber { cursor: Cursor::new(log.clone(), topics, begin), log, waiting: None }
    }

    /// The messages of a topic.
    pub(in crate::node) fn history(&self, at: usize, topic: &str) -> Vec<String> {
        self.subscribe(at, topic, Begin::Start).read()
    }
}

pub(in crate::node) struct Subscriber {
    cursor: Cursor,
    log: Log,
    waiting: Option<Sleep>,
}

impl Subscriber {
    pub(in crate::node) fn bookmark(&mut self) -> Bookmark {
        self.cursor.bookmark()
    }

    /// Everything that it can get now, except `Live`. If there is anything, the log must have woken the subscriber.
    pub(in crate::node) fn read(&mut self) -> Vec<String> {
        let is_asleep = self.waiting.take().is_some_and(|mut it| it.lasts());
        let all = self.read_to_end();
        assert!(!is_asleep || all.is_empty(), "nothing has woken the subscriber for {all:?}");
        all
    }

    fn read_to_end(&mut self) -> Vec<String> {
        let mut all = Vec::new();
        let mut guard = Guard::default();
        loop {
            guard.step();
            match self.cursor.step() {
                Step::Yield(Yield::Message(_, stored)) => all.push(text(&stored.record)),
                Step::Yield(Yield::Ended { key, .. }) => all.push(format!("no {key}")),
                Step::Yield(Yield::Live) => {}
                Step::Yield(other) => all.push(format!("{other:?}")),
                Step::Load(found) => match self.log.load_all(found).unwrap() {
                    Next::Repairing(_) => return all,
                    next => self.cursor.loaded(next),
                },
                Step::Wait(news) => {
                    self.waiting = Some(Sleep::until(news));
                    return all;
                }
                Step::Closed => return all,
            }
        }
    }
}

/// Plays a generated case for each of so many seeds.
pub(in crate::node) fn for_cases(count: u64, mut play: impl FnMut(&mut Random)) {
    // The first numbers of neighboring seeds would depend on each other.
    for_seeds(0..count, |seed| play(&mut Random(hash(seed, 1))));
}

fn payload_bytes(packet: &Packet) -> usize {
    let Packet::Values(Exchange::Part(part)) = packet else { return packet.held_bytes() };
    let sizes = part.changes.iter().map(|change| match &change.body {
        Body::Record(record) => record.as_bytes().len(),
        Body::Stored(_) | Body::Unreadable => 0,
    });
    sizes.sum()
}

pub(in crate::node) fn text(record: &Record) -> String {
    str::from_utf8(&record.payload()).unwrap().trim_end().to_owned()
}
