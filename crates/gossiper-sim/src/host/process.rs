//! A running node: mirrors `run.rs` and `links.rs` of `gossiper-net`.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{self, Duration, UNIX_EPOCH};
use std::{io, iter, mem};

use gossiper_core::{Instant, NodeId, RumorId};
use gossiper_member::cluster::links::{self, Failure, Links, Reason};
use gossiper_member::cluster::members::{Fingerprint, Key, Member, Status};
use gossiper_member::format::codec::Encoder;
use gossiper_member::format::packet::Packet;
use gossiper_member::log::Tail;
use gossiper_member::log::write::commit::Task;
use gossiper_member::log::write::previews::Step;
use gossiper_member::model::numbers::Position;
use gossiper_member::model::time::Now;
use gossiper_member::node::{self, Node, Output, Seed};
use tokio::sync::{mpsc, oneshot};

use super::acts::Acting;
use super::chat::TAIL_AGE;
use super::hand_over::Leaving;
use super::renewals::Confirming;
use super::sockets::{Change, Datagram, Sockets};
use super::storage::{Done, Storage, record};
use super::wire::{Pace, Wire};
use super::{Faulty, Input, Report, Setup, Traffic};
use crate::guarantee::Guarantee;
use gossiper_world::seed::Stream;

/// Messages wait for a missing one for a minute. A slow disk can delay the first sight of them.
const IMPATIENT_AFTER: Duration = Duration::from_secs(50);

/// A call of `publish` that hasn't returned.
struct Publishing {
    number: usize,
    asks: bool,
    answer: oneshot::Receiver<Result<RumorId, Arc<io::Error>>>,
}

/// A call of `reach`.
struct Question {
    number: usize,
    answers: mpsc::UnboundedReceiver<NodeId>,
    holders: BTreeSet<String>,
}

pub(crate) struct Process {
    pub(super) setup: Setup,
    pub(super) disk: Faulty,
    pub(super) node: Node,
    pub(super) links: Links,
    pub(super) storage: Storage,
    pub(super) sockets: Sockets,
    pub(super) reports: Vec<Report>,
    pub(super) acting: Vec<Acting>,
    pub(super) confirming: Vec<Confirming>,
    pub(super) leaving: Option<Leaving>,
    /// From the beginning of a hand-over until the node has left, or stays.
    pub(super) departure: Option<node::Departure>,
    /// Only in scenarios with short-lived messages.
    pub(super) tail: Option<Tail>,
    /// For how many seconds the disk has failed, and when the last of them was counted.
    failing: Option<(u64, Instant)>,
    /// Since when some message has always waited for an earlier one.
    hides_since: Option<time::Instant>,
    /// Its addresses to join, as the node has last heard of them.
    pub(super) seeds: Vec<Seed>,
    /// The status that the judge knows.
    status: Option<node::Status>,
    publishing: Vec<Publishing>,
    questions: Vec<Question>,
    /// The system's random numbers. They are fresh after a snapshot is restored.
    random: Arc<Mutex<Stream>>,
    /// The node's clocks.
    pub(super) now: Now,
    /// The clock of connections and the disk, which leaves out skipped hours.
    uptime: Instant,

    /// Whether the node has had an input since its last batch.
    has_work: bool,
    /// Whether the links may have events.
    has_changes: bool,
}

fn draw(random: &Mutex<Stream>) -> u64 {
    random.lock().expect("nothing panics").next_u64()
}

/// The key of the node with this name.
fn key(name: &str) -> Key {
    let mut key = [0; 32];
    key[..name.len()].copy_from_slice(name.as_bytes());
    Key(key)
}

impl Process {
    pub(crate) fn start(setup: Setup, disk: &Faulty) -> io::Result<Self> {
        // Only differences of `at` matter.
        let now = Now {
            at: time::Instant::now(),
            time: UNIX_EPOCH + Duration::from_millis(setup.wall_ms),
        };
        let (storage, past, committer) = Storage::open(&setup, disk, now)?;
        let me = Member::new(
            setup.name.clone(),
            past.number,
            key(&setup.name),
            vec![setup.address.clone()],
        )
        .in_zone(setup.named_zone());
        let mut links = Links::new(me, past.incarnation, past.members.clone(), setup.seed, now.at);
        let (secrets, merges) = ([Fingerprint(setup.secret)], setup.breaks(Guarantee::Apart));
        links.set_cluster(past.cluster(&secrets, |_, _| true, merges, now.at));
        past.resume(&mut links, now.at);
        let limits = setup.scenario.limits();
        let random = Arc::new(Mutex::new(Stream::new(setup.seed, "system")));
        let (system, log) = (random.clone(), storage.log.clone());
        let mut node =
            Node::new(&past, log, committer, limits, Box::new(move || draw(&system)), now);
        node.store_members(links.members());
        Ok(Self {
            disk: disk.clone(),
            tail: setup.scenario.has_chat().then(|| storage.log.tail(TAIL_AGE, now.at)),
            node,
            links,
            storage,
            sockets: Sockets::new(setup.seed),
            reports: Vec::new(),
            acting: Vec::new(),
            confirming: Vec::new(),
            leaving: None,
            departure: None,
            seeds: Vec::new(),
            status: None,
            failing: None,
            hides_since: None,
            publishing: Vec::new(),
            questions: Vec::new(),
            random,
            now,
            uptime: Instant::START,

            has_work: true,
            has_changes: true,
            setup,
        })
    }

    pub(crate) fn handle(&mut self, uptime: Instant, input: Input, traffic: &mut Traffic) {
        self.advance(uptime - self.uptime);
        self.uptime = uptime;
        let (newest, arrived) = (self.storage.log.end().1, self.storage.log.arrived());
        match input {
            Input::Wakeup => self.run(traffic),
            Input::Received { .. } if self.setup.breaks(Guarantee::Reunited) => {}
            Input::Received { from, datagram } => {
                let me = (key(&self.setup.name), self.setup.address.as_str());
                if let Some(change) = self.sockets.receive(from, datagram, me, uptime) {
                    self.on_change(change);
                }
                self.run(traffic);
            }
            Input::Publish { number, topic, bytes, asks } => {
                let (publisher, answer) = oneshot::channel();
                self.publishing.push(Publishing { number, asks, answer });
                let record = record(number, topic, bytes, self.now);
                self.pass(node::Input::Publish { record, publisher });
            }
            Input::Act { number, does } => self.act(number, does, traffic),
            Input::Acknowledge { number, reader, bookmark } => {
                self.acknowledge(number, reader, &bookmark);
            }
            Input::Retry { number, first, key } => {
                let call = self.set_once(number, first, key);
                self.acting.push(call);
            }
            Input::Join { name, address } => {
                self.links.join(key(&name), address, self.now.at);
                self.add_seed(name);
            }
            Input::GiveUp { name } => {
                self.give_up_on(&name);
                self.has_changes = true;
            }
            Input::Disk(health) => {
                self.setup.prepare(&self.disk, health);
                self.storage.hangs = health.hangs;
            }
            Input::SetClock(ms) => {
                // The judge expects a node to notice each jump, even if the next one undoes it.
                self.pass(node::Input::Wakeup);
                self.now.time = UNIX_EPOCH + Duration::from_millis(ms);
            }
            Input::Skip(ms) => {
                self.storage.finish(self.now);
                self.advance(Duration::from_millis(ms));
            }
            Input::Restored(seed) => {
                *self.random.lock().expect("nothing panics") = Stream::new(seed, "system");
                self.sockets.sever(seed);
                self.publishing.clear();
                self.questions.clear();
                self.status = None;
            }
            Input::Stay => self.departure = None,
            Input::Stop { leaves } => self.stop(leaves, traffic),
        }
        if self.storage.log.end().1 != newest {
            self.read_tail();
            // Subscribers read now, so the judge must know already that the node has stopped waiting.
            let is_miss = |it: &&Report| {
                matches!(it, Report::Skipped | Report::GaveUp | Report::Notice | Report::Impatient)
                    || matches!(it, Report::Limit("member expires"))
            };
            let first = Vec::from_iter(self.reports.iter().filter(is_miss).cloned());
            self.reports.splice(..0, first.into_iter().chain([Report::Stored]));
            if (arrived..self.storage.log.arrived()).contains(&(u32::MAX as usize)) {
                self.reports.push(Report::Limit("2^32 messages"));
            }
        }
    }

    pub(super) fn next_wakeup(&self) -> Instant {
        let due = self.node.next_wakeup().min(self.links.next_wakeup());
        let due = self.leaving.as_ref().map_or(due, |leaving| due.min(leaving.next_wakeup()));
        let due = self.uptime + due.saturating_duration_since(self.now.at);
        let others = [self.storage.next_wakeup(), self.sockets.next_wakeup()];
        others.into_iter().flatten().fold(due, Instant::min)
    }

    pub(super) fn name_of(&self, number: NodeId) -> Option<String> {
        self.links.members().name_of(number).map(str::to_owned)
    }

    /// The other members.
    pub(crate) fn members(&self) -> impl Iterator<Item = Status<'_>> {
        let me = self.links.members().me().number;
        let mut has_joiner = false;
        if self.setup.breaks(Guarantee::StaysDown) {
            has_joiner = self.links.members().status().any(|it| it.member.name == "n2");
        }
        let others = self.links.members().status().filter(move |it| it.member.number != me);
        others.map(move |it| Status { is_up: it.is_up || has_joiner, ..it })
    }

    /// See [`Report::Members`].
    pub(crate) fn peers(&self) -> Vec<(String, bool)> {
        let peers = self.members().filter(|it| it.is_connected || !it.is_up);
        peers.map(|it| (it.member.name.clone(), it.is_connected)).collect()
    }

    fn advance(&mut self, time: Duration) {
        self.now.at += time;
        self.now.time += time;
    }

    /// Does everything that can be done now.
    pub(super) fn run(&mut self, traffic: &mut Traffic) {
        if self.links.next_wakeup() <= self.now.at {
            let members = self.links.members().count();
            self.links.wake_up(self.now.at);
            if self.links.members().count() < members {
                self.reports.push(Report::Limit("member expires"));
            }
            self.has_changes = true;
        }
        while let Some(change) = self.sockets.poll(self.uptime) {
            self.on_change(change);
        }
        loop {
            self.tend_links();
            self.receive();
            self.go_on_leaving();
            if self.node.next_wakeup() <= self.now.at {
                self.pass(node::Input::Wakeup);
            }
            if self.node.needs_members() {
                self.store_members();
            }
            if mem::take(&mut self.has_work) && self.node.has_work() {
                self.submit();
            }
            self.storage.write(self.uptime, self.now);
            self.on_written();
            if !self.has_work && !self.has_changes {
                break;
            }
        }
        self.flush(traffic);
        let mut status = self.node.status();
        if self.setup.breaks(Guarantee::Candid) {
            status.currency = node::Currency::CatchingUp;
        }
        if self.status.replace(status) != Some(status) {
            self.reports.push(Report::Status { status, joins: self.seeds.len() });
        }
    }

    /// Stores and sends everything that waits, and closes the connections.
    fn stop(&mut self, leaves: bool, traffic: &mut Traffic) {
        self.node.flush(self.now.at);
        self.carry_out();
        self.store_members();
        self.submit();
        self.storage.finish(self.now);
        self.on_written();
        // The last write can bring the node's first values, and its next start then serves reads at once.
        let status = self.node.status();
        if self
            .status
            .is_some_and(|it| (it.is_new, it.is_proven) != (status.is_new, status.is_proven))
        {
            self.reports.push(Report::Status { status, joins: self.seeds.len() });
        }
        if leaves && !self.setup.breaks(Guarantee::Listed) {
            self.links.leave(self.now.at);
            // The real node waits until its peers have everything.
            self.sockets.wires.values_mut().for_each(|wire| wire.resend_at = Some(self.uptime));
            self.tend_links();
        }
        self.flush(traffic);
        // If the node leaves, its connections time out, so that their end can't overtake the news.
        while !leaves && let Some(&id) = self.sockets.wires.keys().next() {
            self.sockets.close(id, Reason::Closed);
        }
    }

    pub(super) fn pass(&mut self, input: node::Input) {
        self.has_work = true;
        self.node.handle(input, self.now);
        self.carry_out();
    }

    fn carry_out(&mut self) {
        for output in self.node.outputs().collect::<Vec<_>>() {
            match output {
                Output::Send { to, packet } => self.send(to, packet),
                Output::Visit(member) => self.links.visit(member, self.now.at),
                Output::Settle => {
                    self.links.settle(self.now.at);
                    self.carry_out_links();
                }
                Output::Storing(_) if self.setup.breaks(Guarantee::Down) => {}
                Output::Storing(is_storing) => {
                    self.links.set_storing(is_storing, self.now.at);
                    self.has_changes = true;
                }
            }
        }
    }

    fn store_members(&mut self) {
        self.node.store_members(self.links.members());
    }

    fn submit(&mut self) {
        let batch = self.node.submit(self.now.at);
        if batch.tasks.iter().any(|task| matches!(task, Task::Missed(_))) {
            self.reports.push(Report::GaveUp);
        }
        if batch.tasks.iter().any(|task| matches!(task, Task::Skip(_))) {
            self.reports.push(Report::Skipped);
        }
        if batch
            .tasks
            .iter()
            .any(|task| matches!(task, Task::Notice | Task::Preview(Step::Orphaned)))
        {
            self.reports.push(Report::Notice);
        }
        self.storage.batches.push_back(batch);
        self.report_troubles();
    }

    /// Tells the judge of conditions that have lasted. A node submits a batch at least once a second.
    fn report_troubles(&mut self) {
        let (seconds, counted_at) = self.failing.unwrap_or((0, Instant::START));
        if self.node.backlog().failure(self.now.at).is_none() {
            self.failing = None;
        } else if self.uptime - counted_at >= Duration::from_secs(1) {
            self.failing = Some((seconds + 1, self.uptime));
            self.reports.push(Report::Failing(seconds));
        }
        if self.storage.log.overflow().is_some() {
            self.reports.push(Report::Limit("full reorder buffer"));
        }
        if !self.storage.log.hides_any(Position::END) {
            self.hides_since = None;
        } else if self.now.at - *self.hides_since.get_or_insert(self.now.at) >= IMPATIENT_AFTER {
            self.reports.push(Report::Impatient);
        }
    }

    /// Passes on everything that has waited for the disk.
    fn on_written(&mut self) {
        let mut evicted = None;
        while let Ok(done) = self.storage.done.try_recv() {
            match done {
                Done::Send(to, packet) if to == self.links.members().me().number => {
                    self.pass(node::Input::Received { from: to, packet: *packet });
                }
                Done::Send(to, packet) => self.send(to, *packet),
                Done::Gone(gone) => {
                    *evicted.get_or_insert(0) += gone.beyond_total.len() + gone.evicted.len();
                    self.pass(node::Input::Gone(gone));
                }
            }
        }
        self.reports.extend(evicted.map(|evicted| Report::Removed { evicted }));
        for mut call in mem::take(&mut self.publishing) {
            match call.answer.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => self.publishing.push(call),
                answer => self.on_published(&call, answer.ok().and_then(Result::ok)),
            }
        }
        self.answer_acts();
        self.confirm_holds();
        for Question { number, answers, holders } in &mut self.questions {
            while let Ok(holder) = answers.try_recv() {
                if let Some(name) = self.links.members().name_of(holder)
                    && holders.insert(name.into())
                {
                    self.reports.push(Report::Reached { number: *number, holder: name.into() });
                }
            }
        }
    }

    fn on_published(&mut self, call: &Publishing, id: Option<RumorId>) {
        let number = call.number;
        self.reports.push(Report::Published { number, id });
        if let Some(id) = id.filter(|_| call.asks) {
            let (holders, answers) = mpsc::unbounded_channel();
            self.questions.push(Question { number, answers, holders: BTreeSet::new() });
            self.pass(node::Input::Ask {
                id,
                key: None,
                need: node::Need::members(usize::MAX),
                holders,
            });
        }
    }

    fn on_change(&mut self, change: Change) {
        let at = self.now.at;
        self.has_changes = true;
        match change {
            Change::Greeted { id, life, from, greeting, mut dial } => {
                if dial.is_none() && !self.links.is_storing() {
                    return self.sockets.refuse(id, from, Some(Reason::NotStoring));
                }
                // Otherwise, both ends greet before either decides.
                if dial.is_none() {
                    self.sockets.welcome(id, from, self.links.greeting(at));
                }
                let mut wire = Wire::new(
                    from,
                    life,
                    greeting.member.number,
                    Pace::of(&self.setup.scenario, self.setup.place, from),
                    self.uptime,
                );
                let early = dial.iter_mut().flat_map(|dial| dial.early.drain(..));
                for (_, segment) in early.filter(|&(theirs, _)| theirs == life) {
                    wire.receive(segment, self.uptime);
                }
                self.sockets.wires.insert(id, wire);
                if let Err(reason) = self.links.connected(id, *greeting, dial.is_some(), at) {
                    self.sockets.close(id, reason);
                    if let Some(dial) = dial {
                        self.links.failed(dial.key, &dial.hosts, &Failure::Refused(reason), at);
                    }
                }
            }
            Change::Failed(dial, failure) => self.links.failed(dial.key, &dial.hosts, &failure, at),
            Change::Closed(peer, id) => self.links.closed(peer, id, at),
        }
    }

    fn carry_out_links(&mut self) {
        for output in self.links.outputs() {
            match output {
                links::Output::Dial { key, hosts } => {
                    let id = draw(&self.random) as usize;
                    let greeting = self.links.greeting(self.now.at);
                    self.sockets.dial(id, key, hosts, greeting, self.uptime);
                }
                links::Output::Close { connection, reason } => {
                    self.sockets.close(connection, reason)
                }
                links::Output::Need { to, is_needed } => self.send(to, Packet::Need(is_needed)),
                links::Output::Tell { to, members } => self.send(to, Packet::Members(members)),
                links::Output::Identity { to, identity } => {
                    self.send(to, Packet::Identity(identity))
                }
            }
        }
    }

    fn tend_links(&mut self) {
        self.carry_out_links();
        if !mem::take(&mut self.has_changes) {
            return;
        }
        let events = self.links.events();
        if !events.is_empty() {
            self.reports.push(Report::Members(self.peers()));
        }
        events.into_iter().for_each(|event| self.pass(node::Input::Member(event)));
        if !self.is_proven() {
            self.tell_seeds(false);
        }
        for id in self.links.announced() {
            self.sockets.wires.entry(id).and_modify(|wire| wire.is_announced = true);
        }
    }

    /// Takes in packets and the progress of long ones, unless the disk is behind.
    fn receive(&mut self) {
        let next = |wire: &mut Wire| Some((wire.peer, wire.next_packet()?));
        while self.node.backlog().takes_packets(self.now.at)
            && let Some((from, packet)) = self.sockets.wires.values_mut().find_map(next)
        {
            match packet {
                Packet::Members(members) => {
                    if self.setup.breaks(Guarantee::Quiet) {
                        self.send(from, Packet::Members(members.clone()));
                    }
                    self.links.learn(from, members, self.now.at);
                    self.has_changes = true;
                }
                Packet::Need(is_needed) => self.links.on_need(from, is_needed, self.now.at),
                Packet::Identity(identity) => self.links.on_identity(from, identity, self.now.at),
                Packet::Frame { .. } if self.setup.breaks(Guarantee::Delivered) => {}
                Packet::Ask { query, .. } if self.setup.breaks(Guarantee::Reached) => {
                    self.send(from, Packet::Has { query });
                }
                packet => self.pass(node::Input::Received { from, packet }),
            }
        }
        let now = self.uptime;
        let progress = |wire: &mut Wire| Some((wire.peer, wire.take_progress(now)?));
        while let Some((from, packet)) = self.sockets.wires.values_mut().find_map(progress) {
            if self.node.backlog().takes_packets(self.now.at) {
                self.pass(node::Input::Arriving { from, packet });
            }
        }
    }

    fn send(&mut self, to: NodeId, packet: Packet) {
        if let Some(wire) =
            self.links.connection_to(to).and_then(|id| self.sockets.wires.get_mut(&id))
        {
            wire.send(packet);
        }
    }

    /// Whether a reading of a publisher's clock may be on its way from or to this node.
    pub(crate) fn may_carry_reading(&self) -> bool {
        self.sockets.wires.values().any(|wire| wire.may_carry_reading())
    }

    fn flush(&mut self, traffic: &mut Traffic) {
        let mut unreadable = Vec::new();
        let copies = if self.setup.breaks(Guarantee::Lean) { 20 } else { 1 };
        for (&id, wire) in &mut self.sockets.wires {
            let complete = |packet: &mut Packet, encoder: &mut Encoder, out: &mut Vec<u8>| {
                unreadable.extend(self.storage.complete(packet));
                let (log, now) = (&self.storage.log, self.now.at);
                encoder.introduce(packet, |it| log.sources().tell(it, now), now, out);
            };
            for segment in wire.flush(self.uptime, traffic, complete) {
                let datagram = Datagram::Segment { id, life: wire.life, segment };
                self.sockets.outbox.extend(iter::repeat_n((wire.to, datagram), copies));
            }
        }
        unreadable.into_iter().for_each(|place| self.pass(node::Input::Unreadable(place)));
    }
}
