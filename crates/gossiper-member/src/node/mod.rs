//! The node between the protocol core, the disk, and the connections.
//!
//! A publisher stores a message before it sends it. Other nodes forward it without waiting for
//! their disks. A node that crashes before it has stored a message gets it again: it restarts as
//! another incarnation, so all peers reconcile with it. If a peer asks whether a message is stored,
//! the answer waits for the disk.
//!
//! This file has the host's side of [`Node`]. `dispatch.rs` says which part gets which input. Each of the
//! other files is one part, which owns its state and shares only the `Context`.

use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::vec::Drain;

use gossiper_core::{self as core, Config, NodeId, Outbox, Topology};

use self::ask::audit::Audits;
use self::ask::catch_up::CatchUps;
use self::ask::census::Censuses;
use self::ask::lag::Lags;
use self::ask::parting::Parting;
use self::ask::reach::Reach;
use self::ask::recall::Recall;
use self::ask::relay::Relay;
use self::ask::repair::Repair;
use self::ask::search::Search;
use self::ask::survey::Surveys;
use self::change::{Changes, VERSION_STEP};
use self::context::Context;
use self::copies::Copies;
use self::departure::Departures;
use self::disk::Disk;
use self::frames::Frames;
use self::past::Past;
use self::peers::Peers;
use self::predecessors::Predecessors;
use self::rollback::Rollback;
use self::roster::Roster;
use self::stream::OwnStream;
use self::trace::Traces;
use self::values::Values;
use crate::cluster::links::Event;
use crate::cluster::links::sparse::MESH_UPTO;
use crate::cluster::members::Members;
use crate::format::codec::DIGEST_STREAMS_MAX;
use crate::format::packet::Packet;
use crate::log::Log;
use crate::log::write::commit::{Backlog, Batch, Committer};
use crate::model::time::Now;

mod ask;
mod change;
mod context;
mod copies;
mod departure;
mod disk;
mod dispatch;
mod frames;
mod hand_over;
mod interface;
pub mod past;
mod peers;
mod predecessors;
mod rollback;
mod roster;
mod stream;
mod trace;
mod values;

pub use ask::audit::{AUDITED_MAX, Audited};
pub use ask::catch_up::{Silent, Waiter};
pub use ask::census::{Subscribers, Tallies};
pub use ask::reach::Need;
pub use ask::roll::{RollCall, RollStep, Standing};
pub use ask::survey::Answer;
pub use change::{Condition, Conflict, OneOf, OverQuota, Unmet};
pub use departure::{Departure, Leaving};
pub use hand_over::{HandOver, HandOverStep};
pub use interface::{Input, Limits, Output};
pub use values::founding::{Awaited, Found, Seed};
pub use values::status::{Currency, Status};

/// How often a node repeats its queries and gives the disk work.
const TICK: Duration = Duration::from_secs(1);

/// One member's state machine. The host feeds it [inputs](Self::handle), and carries out its
/// [outputs](Self::outputs) and its [work for the disk](Self::submit).
///
/// The node itself decides nothing. It passes each input to the parts that it concerns, in a fixed order,
/// and runs the protocol core for them.
pub struct Node {
    cx: Context,
    committer: Committer,
    ticked: Instant,

    // This node's own messages.
    changes: Changes,
    copies: Copies,
    stream: OwnStream,
    rollback: Rollback,

    // All messages, on their way in and out.
    frames: Frames,
    predecessors: Predecessors,
    traces: Traces,

    // The node's standing in the cluster.
    disk: Disk,
    roster: Roster,
    values: Values,

    // Queries to other members.
    audits: Audits,
    catch_ups: CatchUps,
    censuses: Censuses,
    lags: Lags,
    parting: Parting,
    reach: Reach,
    recall: Recall,
    relay: Relay,
    repair: Repair,
    search: Search,
    surveys: Surveys,
}

impl Node {
    /// Starts a node from its recovered state.
    ///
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
            streams_max: DIGEST_STREAMS_MAX,
            ..Config::default()
        };
        let start = core::Instant::START;
        let mut core = core::Node::new(me, &[me], config, past.incarnation, random(), start);
        past.restore(&mut core, &log);
        core.enable_notices();
        core.skip_places(limits.earlier_messages);
        log.skip_places(core.payload_count());
        log.limit_hidden(limits.hidden_messages, limits.hidden_bytes);
        let clock = log.sources().clock;
        let cx = Context {
            me,
            incarnation: past.incarnation,
            started: now.at,
            now,
            clock,
            core,
            log,
            backlog: committer.backlog().clone(),
            peers: Peers::default(),
            departures: Departures::default(),
            outbox: Outbox::default(),
            batch: Batch::default(),
            outputs: Vec::new(),
            // Peers may still answer queries from before the start.
            last_query: random() >> 32,
            is_settled: false,
        };
        let mut node = Self {
            committer,
            ticked: now.at,
            changes: Changes::default(),
            copies: Copies::new(limits.sends_copies, now.at),
            stream: OwnStream::new(&cx, &past.name, limits.stream_messages, random),
            rollback: Rollback::default(),
            frames: Frames::new(&cx),
            predecessors: Predecessors::new(&cx, past),
            traces: Traces::default(),
            disk: Disk::Works,
            roster: Roster::new(limits),
            values: Values::new(&cx, past),
            audits: Audits::new(past),
            catch_ups: CatchUps::default(),
            censuses: Censuses::default(),
            lags: Lags::default(),
            parting: Parting::new(&cx),
            reach: Reach::default(),
            recall: Recall::new(&cx, past.missed_at),
            relay: Relay::default(),
            repair: Repair::default(),
            search: Search::new(past.evicted_at),
            surveys: Surveys::default(),
            cx,
        };
        // A topology with a cycle makes the nodes compute a tree.
        node.run_core(core::Input::Topology(Topology::computed(me)));
        let members = past.members.iter().filter(|it| !it.has_left && it.number != me);
        if members.clone().count() < MESH_UPTO {
            members.for_each(|member| node.on_member(Event::Known(member.number)));
        }
        node.resume_values();
        node
    }

    /// Handles an input. Then the host carries out the [`outputs`](Self::outputs). After one or more
    /// inputs, it checks [`next_wakeup`](Self::next_wakeup), [`needs_members`](Self::needs_members), and
    /// [`has_work`](Self::has_work), in this order.
    pub fn handle(&mut self, input: Input, now: Now) {
        self.cx.now = now;
        self.on_input(input);
    }

    /// Returns what the host must do, in this order.
    pub fn outputs(&mut self) -> Drain<'_, Output> {
        self.cx.outputs.drain(..)
    }

    /// When the host must pass [`Input::Wakeup`] next.
    #[must_use]
    pub fn next_wakeup(&self) -> Instant {
        let core =
            self.cx.core.next_wakeup().map(|at| self.cx.started + (at - core::Instant::START));
        let due = [
            core,
            self.frames.next_retry(&self.cx),
            self.relay.next_wakeup(),
            self.reach.next_wakeup(),
            self.changes.next_wakeup(),
            self.values.next_wakeup(),
            self.predecessors.next_wakeup(),
            self.parting.next_wakeup(),
        ];
        due.into_iter().flatten().fold(self.ticked + TICK, Instant::min)
    }

    /// Whether the host must call [`store_members`](Self::store_members) now.
    #[must_use]
    pub fn needs_members(&self) -> bool {
        self.roster.needs_members()
    }

    /// Stores the member list. The host also calls this at the start and at the end.
    pub fn store_members(&mut self, members: &Members) {
        self.roster.store(&mut self.cx, members);
        self.values.on_members(&mut self.cx, members);
    }

    /// Whether the host must call [`submit`](Self::submit) now.
    #[must_use]
    pub fn has_work(&self) -> bool {
        let Batch { tasks, notes, publishers, packets, confirmations, .. } = &self.cx.batch;
        tasks.len() + notes.len() + publishers.len() + packets.len() + confirmations.len() > 0
            || self.frames.next_retry(&self.cx).is_some_and(|at| at <= self.cx.now.at)
    }

    /// Whether so many messages wait for [`submit`](Self::submit) that the host must pass no further inputs before.
    #[must_use]
    pub fn is_batch_full(&self) -> bool {
        self.cx.backlog.is_batch_full(&self.cx.batch)
    }

    /// Returns work for the disk. Pass it to the [`Worker`](crate::log::write::commit::Worker).
    pub fn submit(&mut self, now: Instant) -> Batch<Packet> {
        self.submit_with(now, |_| false)
    }

    /// The same for a host that can tell whether the packets for a peer wait in a queue on their way.
    pub fn submit_with(
        &mut self,
        now: Instant,
        is_congested: impl Fn(NodeId) -> bool,
    ) -> Batch<Packet> {
        self.predecessors.note(&mut self.cx);
        self.copies.submit(&mut self.cx, &self.traces, is_congested);
        self.frames.submit(&mut self.cx);
        let batch = self.committer.submit(mem::take(&mut self.cx.batch), now);
        self.frames.trim(&self.cx);
        batch
    }

    /// Begins to ask peers whether they have this node's own messages. A host calls this after the application's
    /// last write, and goes on passing inputs while any peer is [unserved](Self::unserved_peers).
    pub fn begin_parting(&mut self, now: Instant) {
        self.cx.now.at = now;
        self.publish_due(now + VERSION_STEP);
        self.parting.begin(&self.cx);
    }

    /// The connected peers that have yet to confirm this node's own messages.
    #[must_use]
    pub fn unserved_peers(&self) -> Vec<NodeId> {
        self.parting.unserved(&self.cx)
    }

    /// At most this many messages that the node has published since its start are at no peer.
    #[must_use]
    pub fn unconfirmed(&self) -> u64 {
        self.parting.unconfirmed()
    }

    /// Publishes and sends everything that is held back, before the node ends.
    pub fn flush(&mut self, now: Instant) {
        self.cx.now.at = now;
        self.publish_due(now + VERSION_STEP);
        // The node gets no further input, so its last frames wait for the disk instead.
        self.cx.core.release(usize::MAX);
        while self.cx.core.is_holding_back() {
            self.run_core(core::Input::Flush);
        }
        Parting::confirm_to_peers(&mut self.cx);
    }

    /// How current the node's values are, as of the last input.
    #[must_use]
    pub fn status(&self) -> Status {
        self.values.status()
    }

    /// The seeds and members that the node waits for before it can be current for the first time. Both lists are empty once it has been
    /// current, and while it is connected to a member that has.
    #[must_use]
    pub fn awaited(&self) -> Awaited {
        self.values.awaited(&self.cx)
    }

    /// The counters of the protocol core.
    #[must_use]
    pub fn stats(&self) -> &core::Stats {
        self.cx.core.stats()
    }

    /// How far the disk is behind.
    #[must_use]
    pub fn backlog(&self) -> &Arc<Backlog> {
        &self.cx.backlog
    }
}

#[cfg(test)]
mod tests;
