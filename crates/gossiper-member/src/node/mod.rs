//! The node between the protocol core, the disk, and the connections.
//!
//! A publisher stores a message before it sends it. Other nodes forward it without waiting for
//! their disks. A node that crashes before it has stored a message gets it again: it restarts as
//! another incarnation, so all peers compare with it. If a peer asks whether a message is stored,
//! the answer waits for the disk.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::vec::Drain;

use bytes::Bytes;
use gossiper_core::{self as core, Config, Message, NodeId, Outbox, RumorId, Summary, Topology};

use crate::cluster::links::Event;
use crate::cluster::links::sparse::MESH_MAX;
use crate::cluster::members::Members;
use crate::format::codec::DIGEST_MAX;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::format::source::Source;
use crate::log::Log;
use crate::log::write::Gone;
use crate::log::write::commit::{Backlog, Batch, Committer, Task};
use crate::model::time::{Clock, Now};
use crate::node::past::{MEMBERS, Past, REQUIRED, SPARSE};

mod audit;
mod catch_up;
mod change;
mod frames;
mod interface;
mod lag;
pub mod past;
mod publish;
mod reach;
mod relay;
mod repair;
mod search;
mod ways;

pub use audit::{AUDITED_MAX, Audited};
pub use catch_up::{Silent, Waiter};
pub use change::{Conflict, OverQuota};
pub use interface::{Input, Limits, Output};
pub use ways::Answer;

/// How often a node repeats its questions and gives the disk work, and how often it looks for streams
/// that can retire.
const TICK: Duration = Duration::from_secs(1);
const SWEEP: Duration = Duration::from_secs(10);
/// How long a disk may fail before the node is down for its peers. Many failures end with the next attempt.
const FAILS_FOR: Duration = Duration::from_secs(2);
/// The messages of shorter frames are forwarded together with those of the next inputs. Longer ones
/// could overflow a link's queue.
const GATHERED_MAX: usize = 8;

/// A message with its name, if it has one.
type Arrived = (Option<RumorId>, Record);

/// Another member.
struct Peer {
    /// Whether there is a connection to it, and since when that is so.
    is_up: bool,
    since: Instant,
    /// See [`Event::Outdated`].
    is_outdated: bool,
    /// When this node last asked it for history, and what it held then.
    asked: Option<(Instant, Summary)>,
}

/// Whether the node can store messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Disk {
    Works,
    FailsSince(Instant),
    /// It has failed for so long that the node has closed its connections.
    Failed,
}

pub struct Node {
    me: NodeId,
    core: gossiper_core::Node,
    limits: Limits,
    random: Box<dyn FnMut() -> u64 + Send>,
    clock: Clock,
    started: Instant,
    now: Now,
    ticked: Instant,
    swept: Option<Instant>,
    outbox: Outbox,
    outputs: Vec<Output>,
    committer: Committer,
    disk: Disk,
    log: Log,
    /// Whether a message has arrived since the start.
    has_messages: bool,
    /// The latest format of the cluster's messages.
    required: u64,
    /// Work for the disk.
    batch: Batch<Packet>,
    /// The messages that the log doesn't have yet, and the core's place of the first one.
    fresh: VecDeque<Record>,
    first_fresh: usize,
    peers: BTreeMap<NodeId, Peer>,
    /// Whether these are only some of the members.
    is_sparse: bool,
    /// The member list for the disk, and after how many changes it was encoded.
    list: (Bytes, u64),
    needs_members: bool,
    relay: relay::Relay,
    last_query: u64,
    own: publish::Own,
    reach: reach::Reach,
    search: search::Search,
    changes: change::Changes,
    lags: lag::Lags,
    ways: ways::Ways,
    audits: audit::Audits,
    repair: repair::Repair,
    catch_ups: Vec<catch_up::CatchUp>,
}

impl Node {
    /// `random` must ask the system each time. A virtual machine that is set back to a snapshot would
    /// repeat the numbers of a generator.
    #[must_use]
    pub fn new(
        past: &Past,
        log: Log,
        committer: Committer,
        limits: Limits,
        mut random: Box<dyn FnMut() -> u64 + Send>,
        now: Now,
    ) -> Self {
        let me = past.number;
        let config = Config {
            only_frames: true,
            // Batches save packets under load, and this is less than most networks need anyway.
            pace: Duration::from_millis(1),
            streams_max: DIGEST_MAX.0,
            ..Config::default()
        };
        let start = core::Instant::START;
        let mut core = core::Node::new(me, &[me], config, past.incarnation, random(), start);
        past.restore(&mut core, &log);
        core.skip_places(limits.earlier_messages);
        log.skip_places(core.payload_count());
        let clock = log.sources().clock;
        let mut node = Self {
            me,
            first_fresh: core.payload_count(),
            core,
            limits,
            // Peers may still answer questions from before the start.
            last_query: random() >> 32,
            random,
            clock,
            started: now.at,
            now,
            ticked: now.at,
            swept: None,
            outbox: Outbox::default(),
            outputs: Vec::new(),
            committer,
            disk: Disk::Works,
            log,
            has_messages: false,
            required: past.required,
            batch: Batch::default(),
            fresh: VecDeque::new(),
            peers: BTreeMap::new(),
            is_sparse: false,
            list: (Bytes::new(), 0),
            needs_members: true,
            relay: relay::Relay::default(),
            own: publish::Own::new(&past.name, past.incarnation, clock.ahead_ms(now)),
            reach: reach::Reach::default(),
            search: search::Search::default(),
            changes: change::Changes::default(),
            lags: lag::Lags::default(),
            ways: ways::Ways::default(),
            audits: audit::Audits::default(),
            repair: repair::Repair::default(),
            catch_ups: Vec::new(),
        };
        node.search.evicted_at = past.evicted_at;
        // A topology with a cycle makes the nodes compute a tree.
        node.pass(core::Input::Topology(Topology::own_links(me, &[], true)), []);
        let members = past.members.iter().filter(|it| !it.has_left && it.number != me);
        if members.clone().count() < MESH_MAX.0 {
            members.for_each(|member| node.on_member(Event::Known(member.number)));
        }

        node
    }

    /// Handles an input. Then the host carries out the [`outputs`](Self::outputs). After one or more
    /// inputs, it checks [`next_wakeup`](Self::next_wakeup), [`needs_members`](Self::needs_members), and
    /// [`has_work`](Self::has_work), in this order.
    pub fn handle(&mut self, input: Input, now: Now) {
        self.now = now;
        self.watch_clock();
        match input {
            Input::Member(event) => self.on_member(event),
            Input::Received { from, packet } => self.on_packet(from, packet),
            Input::Unreadable(place) => self.on_unreadable(place),
            Input::Gone(Gone { expired, evicted }) => {
                if !evicted.is_empty() {
                    self.search.evicted_at = Some(self.clock.at(now.at));
                }
                self.pass(core::Input::Forget([expired, evicted].concat()), []);
            }

            Input::Publish { record, publisher } => self.publish(record, publisher),
            Input::Change { record, meaning, publisher } => {
                self.change(&record, meaning, publisher)
            }
            Input::Lags(answer) => self.ask_counts(answer),
            Input::CatchUp(waiter) => self.catch_ups.push(catch_up::CatchUp::new(waiter, now.at)),
            Input::Audit { peer, ids, topics, answer } => self.audit(peer, &ids, topics, answer),
            Input::Ask { id, count, holders } => self.ask(id, count, holders),
            Input::Survey { question, answers } => self.survey(question, answers),
            Input::Arrivals { since, counts } => {
                _ = counts.send(since.into_iter().map(|at| self.ways.count_since(at)).collect());
            }
            Input::Wakeup => {
                self.publish_values(now.at);
                self.pass(core::Input::Wakeup, []);
                self.relay_answers();
                if now.at - self.ticked >= TICK {
                    // Members can move without an event.
                    (self.ticked, self.needs_members) = (now.at, true);
                    self.watch_disk();
                    self.go_on_repairing();
                    self.ask_again();
                    self.forget_routes();
                    self.settle_changes();
                    self.answer_lags();
                    self.publish_again();
                    self.go_on_searching();
                }
            }
        }
        self.go_on_catching_up();
    }

    /// Returns what the host must do, in this order.
    pub fn outputs(&mut self) -> Drain<'_, Output> {
        self.outputs.drain(..)
    }

    /// When the host must pass [`Input::Wakeup`] next.
    #[must_use]
    pub fn next_wakeup(&self) -> Instant {
        let core = self.core.next_wakeup().map(|at| self.started + (at - core::Instant::START));
        let due = [core, self.relay.sends_at, self.changes.next_wakeup()];
        due.into_iter().flatten().fold(self.ticked + TICK, Instant::min)
    }

    /// Whether the host must call [`store_members`](Self::store_members) now.
    #[must_use]
    pub fn needs_members(&self) -> bool {
        self.needs_members
    }

    /// Whether the host must call [`submit`](Self::submit) now.
    #[must_use]
    pub fn has_work(&self) -> bool {
        let Batch { tasks, notes, publishers, packets, .. } = &self.batch;
        tasks.len() + notes.len() + publishers.len() + packets.len() > 0
    }

    /// How many bytes of messages wait for [`submit`](Self::submit).
    #[must_use]
    pub fn waiting_bytes(&self) -> usize {
        self.batch.bytes()
    }

    /// Returns work for the disk. Pass it to the [`Worker`](crate::log::write::commit::Worker).
    pub fn submit(&mut self, now: Instant) -> Batch<Packet> {
        let batch = self.committer.submit(mem::take(&mut self.batch), now);
        let arrived = self.log.arrived() - self.first_fresh;
        self.fresh.drain(..arrived);
        self.first_fresh += arrived;
        batch
    }

    /// Sends everything that the core holds back, before the node ends.
    pub fn flush(&mut self, now: Instant) {
        self.now.at = now;
        self.flush_values();
        while self.core.is_holding_back() {
            self.pass(core::Input::Flush, []);
        }
    }

    /// Stores the member list. The host also calls this at the start and at the end.
    pub fn store_members(&mut self, members: &Members) {
        self.needs_members = false;
        let is_due = self.swept.is_none_or(|at| self.now.at - at >= SWEEP);
        if is_due || self.list.1 != members.changes() {
            self.list = (members.encode(self.now.at), members.changes());
        }
        self.batch.notes.push((MEMBERS, self.list.0.clone()));
        if is_due {
            self.swept = Some(self.now.at);
            self.sweep(members);
        }
    }

    /// Retires old streams. Those of earlier versions get their names from the member list.
    fn sweep(&mut self, members: &Members) {
        // Earlier versions list all streams, so their summaries would never agree.
        let has_outdated = self.peers.values().any(|peer| peer.is_outdated);
        let spent_max = if has_outdated { usize::MAX } else { self.limits.spent_streams };
        let done = self
            .core
            .retire_among(spent_max, self.limits.retired_streams, |it| members.contains(it));
        self.batch.tasks.extend(done.dropped.into_iter().map(Task::Drop));
        let mut sources = self.log.sources();
        done.retired.into_iter().for_each(|stream| sources.remove(stream));
        for held in self.core.held() {
            let stream = (held.origin, held.incarnation);
            if sources.name(stream).is_none()
                && self.core.offers_any(&held)
                && let Some(name) = members.name_of(held.origin)
            {
                sources.learn(
                    Source { stream, name: name.into(), clock_ms: None, previous: None },
                    self.now.at,
                );
            }
        }
    }

    /// The counters of the protocol core.
    #[must_use]
    pub fn stats(&self) -> &core::Stats {
        self.core.stats()
    }

    /// How far the disk is behind.
    #[must_use]
    pub fn backlog(&self) -> &Arc<Backlog> {
        self.committer.backlog()
    }

    fn watch_disk(&mut self) {
        let (now, before) = (self.now.at, self.disk);
        self.disk = match before {
            _ if self.backlog().failure(now).is_none() => Disk::Works,
            Disk::Works => Disk::FailsSince(now),
            Disk::FailsSince(since) if now - since < FAILS_FOR => before,
            Disk::FailsSince(_) | Disk::Failed => Disk::Failed,
        };
        if (before == Disk::Failed) != (self.disk == Disk::Failed) {
            self.outputs.push(Output::Storing(self.disk != Disk::Failed));
        }
    }

    fn next_query(&mut self) -> u64 {
        self.last_query += 1;
        self.last_query
    }

    fn on_member(&mut self, event: Event) {
        let since = self.now.at;
        let peer = |is_up, is_outdated| Peer { is_up, since, is_outdated, asked: None };
        match event {
            Event::Shape(shape) => {
                self.is_sparse = shape.is_sparse();
                self.batch
                    .notes
                    .push((SPARSE, Bytes::from_static(if self.is_sparse { &[1] } else { &[] })));
                self.core.set_shape(shape);
            }
            Event::Known(number) => {
                self.needs_members = true;
                self.on_count(number, u64::MAX, false);
                self.peers.insert(number, peer(false, false));
                self.pass(core::Input::PeerUp(number), []);
            }
            Event::Left(number) => {
                self.lags.had.remove(&number);
                self.peers.remove(&number);
                self.pass(core::Input::PeerDown(number), []);
            }
            Event::Up(number) => {
                self.peers.insert(number, peer(true, false));
                self.check_names(number);
                self.search.on_connected(number);
                self.pass(core::Input::PeerUp(number), []);
                self.go_on_searching();
            }
            Event::Outdated(number) => _ = self.peers.insert(number, peer(true, true)),
            Event::Down(number) => {
                self.peers.insert(number, peer(false, false));
                // The peer's disk may be gone for good.
                self.batch.tasks.push(Task::StoreHidden);
                self.watch_connections();
                self.pass(core::Input::Unreachable(number), []);
            }
        }
    }

    fn on_packet(&mut self, from: NodeId, packet: Packet) {
        match packet {
            Packet::Frame { frame, records } => self.on_frame(from, frame, records),
            Packet::Ask { query, id } => self.on_ask(from, query, id),
            Packet::Has { query } => self.on_holder(query, from),
            Packet::Source(source) => self.log.sources().learn(source, self.now.at),
            Packet::Search { query, rumors } => self.on_search(from, query, &rumors),
            Packet::Searched { query, has_any, has_evicted, has_damaged } => {
                self.on_searched(from, query, has_any, has_evicted, has_damaged);
            }
            Packet::Repeat(streams) => self.send_copies(from, &streams),
            Packet::Clock(source) => self.log.sources().adjust(&source, self.now.at),
            Packet::Audit { query, rumors, topics } => self.on_audit(from, query, &rumors, &topics),
            Packet::Audited { query, lacking, sizes } => self.on_audited(query, &lacking, sizes),
            Packet::Count { count, asks } => self.on_count(from, count, asks),
            Packet::Flood { origin, number, question } => {
                self.on_flood(from, origin, number, question)
            }
            Packet::Answers { to, answers } => self.on_answers(to, answers),
            Packet::Survey(question) => self.on_survey(from, &question),
            Packet::Report(report) => self.on_report(from, report),
            Packet::Members(_) | Packet::Proofs(_) | Packet::Need(_) | Packet::Identity(_) => {}
        }
    }

    /// Passes an input to the core. `arrived` has the messages that come with it. Those of the
    /// application have no name yet.
    fn pass(&mut self, input: core::Input, arrived: impl IntoIterator<Item = Arrived>) {
        let now = core::Instant::START + (self.now.at - self.started);
        let can_wait = match &input {
            core::Input::Received { message: Message::Frame(frame), .. } => {
                frame.rumors.len() <= GATHERED_MAX
            }
            input => matches!(input, core::Input::Broadcast(_)),
        };
        let handle = if can_wait { core::Node::gather } else { core::Node::handle };
        handle(&mut self.core, now, input, &mut self.outbox);
        self.carry_out(arrived);
    }

    /// Does what the core wants done.
    fn carry_out(&mut self, arrived: impl IntoIterator<Item = Arrived>) {
        let (mut outbox, mut arrived) = (mem::take(&mut self.outbox), arrived.into_iter());
        for output in outbox.drain() {
            match output {
                core::Output::Deliver { place } => {
                    let id = self.core.rumor_id(place).expect("the core names all rumors");
                    // The core delivers them in the order of their arrival.
                    let is_it = |(known, _): &Arrived| known.is_none_or(|known| known == id);
                    let (_, record) = arrived.find(is_it).expect("it has just arrived");
                    if !mem::replace(&mut self.has_messages, true) {
                        self.outputs.push(Output::Settle);
                    }
                    self.require(record.format());
                    self.note_request(id, &record);
                    self.note_way(id, place, &record);
                    self.fresh.push_back(record.clone());
                    self.batch.push(id, record);
                    self.answer_waiting(id);
                }
                core::Output::Send { to, message: Message::Frame(frame), .. } => {
                    self.send(to, *frame)
                }
                core::Output::Send { .. } => unreachable!("all peers understand frames"),
                core::Output::Missed { .. } => unreachable!("only a search gives up messages"),
                core::Output::Undelivered { neighbor, direct, .. } => {
                    tracing::debug!(%neighbor, direct, "a message had to take another way");
                }
            }
        }
        self.outbox = outbox;
    }

    /// A message has this format. The note is on disk before the message.
    fn require(&mut self, format: u64) {
        if format > self.required {
            self.required = format;
            self.outputs.push(Output::Require(format));
            self.batch.notes.push((REQUIRED, Bytes::copy_from_slice(&format.to_le_bytes())));
        }
    }
}

#[cfg(test)]
mod tests;
