//! Everything that the checker has seen in one run. The rules judge nothing else.

use std::collections::BTreeMap;
use std::ops::{Index, Range};
use std::time::Duration;

use super::message::{End, Id, Message, Moment, Node, Role, Value, place};
use super::observed::Code;
use super::pairing::Pairing;
use super::scenario::{Cluster, Faults};
use crate::dialect::{self, Dialect, Shape};
use crate::task::Task;
use crate::testbed::Content;
use crate::testbed::{Change, Transition};

/// The shortest time that a tick takes.
pub(super) const TICK: Duration = Duration::from_millis(50);
/// A beat without any request lasts as long as this many ticks.
pub(super) const PAUSE_TICKS: u32 = 2;
/// The ticks that a node gets for something that it should do at once, at least.
pub(super) const PATIENCE: u32 = 50;
/// This many beats after its last input, whatever a node sends is taken for the work of its timer.
const QUIET: u32 = 3;
/// A node that gives up on an acknowledgement before this time is too early.
pub(super) const TOO_EARLY: Duration = dialect::TIMEOUT;

/// An event of the testbed's stream, as the trace keeps it.
pub(super) enum Entry {
    Message(Transition, Id),
    Change(Change),
}

/// The testbed's stream of events in one run, with indexes that grow along with it.
pub(super) struct Trace {
    pub(super) task: Task,
    pub(super) cluster: Cluster,
    /// The longest interval that a timer may have.
    pub(super) time_limit: Duration,
    /// Whether the nodes run in virtual time, where no load on the machine can delay their timers.
    pub(super) is_virtual: bool,
    pub(super) now: Moment,
    /// The stream, in order.
    pub(super) events: Vec<(Moment, Entry)>,
    /// The learner that reads the messages between nodes.
    pub(super) dialect: Dialect,
    /// Every message, except the `read`s of barriers and those of their answers that bring no change.
    pub(super) messages: Vec<Message>,
    /// The nodes that run.
    pub(super) logs: BTreeMap<Node, NodeLog>,
    pub(super) barriers: Vec<Barrier>,
    /// The states of the network as the scenario describes them, each with the moment at which it began.
    pub(super) faults: Vec<(Moment, Faults)>,
    /// For each wording on a node's stderr, the lines from its first use to its last.
    pub(super) wordings: BTreeMap<Node, Vec<Range<u64>>>,
    /// The lines of the program behind the messages. Only reports use them, and no rule.
    pub(super) code: Code,
    pairing: Pairing,
    pushes_in_flight: usize,
}

/// A `read` to every node. A node that handles its input in order has handled all earlier input by
/// the end of the barrier.
pub(super) struct Barrier {
    pub(super) began: Moment,
    pub(super) ended: Moment,
    /// The lines that each node had written to stderr.
    pub(super) stderr_lines: BTreeMap<Node, u64>,
}

/// One node's part of the trace.
#[derive(Default)]
pub(super) struct NodeLog {
    pub(super) values: BTreeMap<Value, Known>,
    /// The values in the order in which they first appeared in an answer to `read`.
    pub(super) listed: Vec<(Moment, Value)>,
    /// Its answers to `read`.
    pub(super) reads: Vec<Id>,
    /// The requests that clients sent it.
    pub(super) requests: Vec<Id>,
    /// The gossip that it has sent.
    pub(super) gossip: Vec<Id>,
    /// The gossip that it has received.
    pub(super) heard: Vec<Id>,
    /// How long it has been without input, in all.
    pub(super) quiet: Duration,
    last_input: Moment,
}

/// The history of one value at one node.
#[derive(Default)]
pub(super) struct Known {
    /// The messages that brought the value before the node showed that it had it. A node with threads
    /// may handle any of them first, so a rule holds if it holds for one of them.
    pub(super) arrivals: Vec<Id>,
    /// The broadcasts and pushes that brought the value again.
    pub(super) repeats: Vec<Id>,
    pub(super) listed: Option<Moment>,
    /// The node's pushes of the value, and the acknowledgements of those. In the fanout task, a retry
    /// is no further push.
    pub(super) pushes: Vec<Id>,
    pub(super) acks: Vec<Id>,
}

impl NodeLog {
    /// How many values it had listed when `is_before` stopped being true.
    pub(super) fn listed_while(&self, is_before: impl Fn(Moment) -> bool) -> usize {
        self.listed.partition_point(|&(moment, _)| is_before(moment))
    }

    pub(super) fn lists(&self, value: Value) -> bool {
        self.values.get(&value).is_some_and(|known| known.listed.is_some())
    }
}

impl Index<Id> for Trace {
    type Output = Message;

    fn index(&self, id: Id) -> &Message {
        &self.messages[id]
    }
}

impl Trace {
    pub(super) fn new(
        task: Task,
        cluster: Cluster,
        time_limit: Duration,
        forwards: Vec<Shape>,
    ) -> Self {
        Self {
            logs: cluster.running.iter().map(|&node| (node, NodeLog::default())).collect(),
            dialect: Dialect::for_task(cluster.size, task, forwards),
            task,
            cluster,
            time_limit,
            is_virtual: false,
            now: Moment::default(),
            events: Vec::new(),
            messages: Vec::new(),
            barriers: Vec::new(),
            faults: vec![Default::default()],
            wordings: BTreeMap::new(),
            code: Code::default(),
            pairing: Pairing::default(),
            pushes_in_flight: 0,
        }
    }

    /// The ticks that a node gets for something that it should do at once: a quarter of the time limit.
    pub(super) fn patience(&self) -> u32 {
        PATIENCE.max((self.time_limit.as_millis() / TICK.as_millis() / 4) as u32)
    }

    /// The moment of a new event.
    pub(super) fn advance(&mut self, at: Duration) -> Moment {
        self.now = Moment { order: self.now.order + 1, at, ..self.now };
        self.now
    }

    /// Counts a beat of this length, which is a tick if the nodes have answered a request in it.
    pub(super) fn beat(&mut self, length: Duration, is_tick: bool) {
        for log in self.logs.values_mut() {
            if self.now.beat >= log.last_input.beat + QUIET {
                log.quiet += length;
            }
        }
        self.now.beat += 1;
        self.now.tick += u32::from(is_tick);
    }

    /// Indexes a message that is sent just now. Its events follow in [`Self::record`].
    pub(super) fn add(&mut self, mut message: Message) -> Id {
        let id = self.messages.len();
        (message.id, message.sent) = (id, self.now);
        let mut pushed =
            if message.role == Role::Push { message.values.to_vec() } else { Vec::new() };
        pushed.retain(|&value| self.task != Task::Fanout || !self.is_retry(&message, value));
        if let Some(from) = message.from.node()
            && let Some(log) = self.logs.get_mut(&from)
            && !message.is_injected
        {
            match message.role {
                Role::Push => {
                    let known = |value| log.values.entry(value).or_default().pushes.push(id);
                    pushed.into_iter().for_each(known);
                }
                Role::Gossip | Role::Unclear => {
                    message.covers = match message.values.len() == log.values.len() {
                        true => log.values.len(),
                        false => log.listed.iter().take_while(|it| message.has(it.1)).count(),
                    };
                    message.is_timed = self.now.beat >= log.last_input.beat + QUIET;
                    log.gossip.push(id);
                }
                Role::Client if message.kind() == "read_ok" => {
                    for &value in message.values.iter() {
                        let known = log.values.entry(value).or_default();
                        if known.listed.is_none() {
                            known.listed = Some(self.now);
                            log.listed.push((self.now, value));
                            let id = self.dialect.values.id_of_number(value);
                            self.dialect.evidence.on_shown(place(from), id.as_slice());
                        }
                    }
                    log.reads.push(id);
                }
                Role::Client | Role::Reply | Role::Other => {}
            }
        }
        self.messages.push(message);
        self.match_acknowledgement(id);
        id
    }

    /// Whether a push repeats one to the same peer, for which the sender may still await an acknowledgement.
    fn is_retry(&self, push: &Message, value: Value) -> bool {
        let known = push.from.node().and_then(|from| self.logs.get(&from)?.values.get(&value));
        let Some(known) = known else { return false };
        let Some(first) = self.all(&known.pushes).find(|it| it.to == push.to) else { return false };
        let last_word = first.answer.map_or(first, |it| &self[it]).delivered;
        // Under load, a retry may be read together with the push, but then that push is long overdue.
        let is_late = self.all(&known.arrivals).any(|it| it.arrived().at + TOO_EARLY < self.now.at);
        (first.sent.at + TICK / 2 < self.now.at || is_late)
            && last_word.is_none_or(|it| self.barrier_after(it, 3).is_none())
    }

    /// The messages by which a value first came from a client to a node, the last one first.
    pub(super) fn route<'a>(
        &'a self,
        known: &'a Known,
        value: Value,
    ) -> impl Iterator<Item = &'a Message> {
        std::iter::successors(self.all(&known.arrivals).next(), move |message| {
            let known = self.logs.get(&message.from.node()?)?.values.get(&value)?;
            self.all(&known.arrivals).next().filter(|it| it.id < message.id)
        })
    }

    /// The messages that have brought a value to a node before a moment, including gossip.
    pub(super) fn copies(
        &self,
        node: Node,
        value: Value,
        before: Moment,
    ) -> impl DoubleEndedIterator<Item = &Message> {
        let brings = move |it: &&Message| {
            it.has(value) && it.role != Role::Reply && (it.link().is_some() || it.is_broadcast())
        };
        self.inputs(node, Moment::default()..before).filter(brings)
    }

    /// The messages that a node has received in a period.
    pub(super) fn inputs(
        &self,
        node: Node,
        period: Range<Moment>,
    ) -> impl DoubleEndedIterator<Item = &Message> {
        self.messages
            .iter()
            .filter(move |it| it.to == node && it.delivered.is_some_and(|at| period.contains(&at)))
    }

    /// Whether the checker has sent a message for which it expects an answer.
    pub(super) fn is_request(&self, message: &Message) -> bool {
        let is_sync = self.task == Task::Rounds && message.role == Role::Gossip;
        message.is_injected && (message.role == Role::Client || is_sync)
    }

    /// The facts that the rules of the network need about a message between nodes.
    pub(super) fn content(&self, id: Id) -> Content<'_> {
        let message = &self[id];
        let to = message.to.node().map_or(0, place);
        Content::of(message.kind(), message.role, to, &message.reading.values, &self.dialect)
    }

    /// Takes a change of the cluster, which happens just now.
    pub(super) fn record_change(&mut self, change: Change) {
        self.events.push((self.now, Entry::Change(change)));
    }

    /// Takes the next transition of a message, which happens just now.
    pub(super) fn record(&mut self, transition: Transition, id: Id) {
        self.events.push((self.now, Entry::Message(transition, id)));
        let pushes = usize::from(self[id].role == Role::Push);
        match transition {
            Transition::Sent => self.pushes_in_flight += pushes,
            Transition::Held | Transition::Resumed => {}
            Transition::Delivered => {
                self.pushes_in_flight -= pushes;
                self.on_delivered(id);
            }
            Transition::Dropped(cause) => {
                self.pushes_in_flight -= pushes;
                self.messages[id].lost = Some(cause);
            }
        }
    }

    pub(super) fn has_delayed_pushes(&self) -> bool {
        self.pushes_in_flight > 0
    }

    fn on_delivered(&mut self, id: Id) {
        let message = &mut self.messages[id];
        message.delivered = Some(self.now);
        let Some(to) = message.to.node() else { return };
        let Some(log) = self.logs.get_mut(&to) else { return };
        if message.role != Role::Reply {
            log.last_input = self.now;
        }
        match message.role {
            Role::Client => log.requests.push(id),
            Role::Gossip | Role::Unclear => log.heard.push(id),
            Role::Push => self.pairing.on_delivered(message),
            Role::Reply | Role::Other => {}
        }
        let is_offer = message.role == Role::Push || message.is_broadcast();
        if message.role == Role::Client && !is_offer {
            return;
        }
        match message.from.node() {
            Some(from) => self.dialect.on_delivered(
                self.now.at,
                (place(from), place(to)),
                &message.reading,
                is_offer,
            ),
            None => self.dialect.evidence.on_broadcast(place(to), &message.reading.values),
        }
        for &value in message.values.iter() {
            let known = log.values.entry(value).or_default();
            if known.listed.is_none() && known.pushes.is_empty() {
                known.arrivals.push(id);
                message.news.push(value);
            } else if is_offer {
                known.repeats.push(id);
            }
        }
    }

    /// Finds the messages that a node's message answers.
    fn match_acknowledgement(&mut self, id: Id) {
        let ack = &self.messages[id];
        let Some((from, to)) = ack.link().filter(|_| !ack.is_injected) else { return };
        let reply_to = &ack.fields["in_reply_to"];
        let number = |it: Id| &self.messages[it].fields["msg_id"];
        if ack.kind() == "gossip_sync_ok" {
            let mut heard = self.logs[&from].heard.iter().rev().copied();
            let is_meant = |&it: &Id| self[it].from == to && number(it) == reply_to;
            if let Some(sync) = heard.find(is_meant).filter(|_| !reply_to.is_null()) {
                self.messages[sync].answer.get_or_insert(id);
            }
            return;
        }
        if ack.role != Role::Reply {
            return;
        }
        let may_repeat = self.task == Task::Failure;
        let Some((pushes, paired)) = self.pairing.settle(&self.messages, ack, may_repeat) else {
            return;
        };
        self.messages[id].paired = Some(paired);
        for push in pushes {
            let first = *self.messages[push].answer.get_or_insert(id);
            if self[first].kind() != self[id].kind() {
                self.messages[push].other_answer.get_or_insert(id);
            }
            let Some(log) = self.logs.get_mut(&to) else { continue };
            for value in self.messages[push].values.iter() {
                log.values.entry(*value).or_default().acks.push(id);
            }
        }
    }

    /// The replies that must all arrive before a push is certainly acknowledged.
    pub(super) fn answers(&self, push: &Message) -> impl Iterator<Item = &Message> {
        [push.answer, push.other_answer].into_iter().flatten().map(|it| &self[it])
    }

    /// The messages with these ids.
    pub(super) fn all<'a>(
        &'a self,
        ids: &'a [Id],
    ) -> impl DoubleEndedIterator<Item = &'a Message> + Clone {
        ids.iter().map(|&id| &self[id])
    }

    /// Every value that a node has met.
    pub(super) fn knowledge(&self) -> impl Iterator<Item = (Node, Value, &Known)> {
        let logs = self.logs.iter();
        logs.flat_map(|(&node, log)| log.values.iter().map(move |(&value, it)| (node, value, it)))
    }

    /// A node's answered requests of one type, each with its answer.
    pub(super) fn answered(&self, node: Node, kind: &str) -> Vec<(&Message, &Message)> {
        let requests = self.all(&self.logs[&node].requests).filter(|it| it.kind() == kind);
        requests.filter_map(|request| Some((request, &self[request.answer?]))).collect()
    }

    /// The only sender from which a node can have learned a value.
    pub(super) fn source(&self, known: &Known) -> Option<End> {
        let source = self[*known.arrivals.first()?].from;
        self.all(&known.arrivals).all(|it| it.from == source).then_some(source)
    }

    /// Whether `peer` had sent all of these values to `node`.
    pub(super) fn came_from(&self, node: Node, peer: Node, values: &[Value]) -> bool {
        let ids: Option<Vec<_>> =
            values.iter().map(|&it| self.dialect.values.id_of_number(it)).collect();
        ids.is_some_and(|ids| self.dialect.evidence.came_from(place(node), place(peer), &ids))
    }

    /// Whether a forward of the value by this node may have timed out.
    pub(super) fn may_bypass(&self, node: Node, value: Value) -> bool {
        self.logs[&node].values.get(&value).is_some_and(|known| {
            let Some(first) = self.all(&known.arrivals).next() else { return false };
            let due = first.arrived().at + TOO_EARLY;
            let handled = |push: &Message| self.barrier_after(self[push.answer?].delivered?, 2);
            due <= self.now.at
                && self.all(&known.pushes).any(|it| handled(it).is_none_or(|it| it.at >= due))
        })
    }

    /// The end of the `count`th barrier that began after a moment.
    pub(super) fn barrier_after(&self, moment: Moment, count: usize) -> Option<Moment> {
        let first = self.barriers.partition_point(|barrier| barrier.began < moment);
        self.barriers.get(first + count - 1).map(|barrier| barrier.ended)
    }

    /// The state of the network, and the moment at which it began.
    pub(super) fn network(&self) -> &(Moment, Faults) {
        self.faults.last().expect("a trace begins with a state")
    }

    /// The running nodes that aren't cut off.
    pub(super) fn connected(&self) -> Vec<Node> {
        let isolated = &self.network().1.isolated;
        self.logs.keys().copied().filter(|node| !isolated.contains(node)).collect()
    }

    /// Whether every timer that ran at this moment has certainly fired since: the time limit has
    /// passed, and after it some ticks, or the nodes have been [left alone](Self::is_long_silent) for as long.
    pub(super) fn has_timer_fired(&self, since: Moment) -> bool {
        let due = self.barriers.partition_point(|it| it.began.at < since.at + self.time_limit);

        self.barriers.get(due).is_some_and(|it| self.now.tick >= it.ended.tick + PATIENCE / 2)
            || self.is_long_silent(since)
    }

    /// Whether the nodes have been without any request for longer than the time limit since this moment.
    /// In real time, no answer shows how slow the machine is meanwhile, so the nodes get twice as long.
    pub(super) fn is_long_silent(&self, since: Moment) -> bool {
        let pauses = (self.now.beat - since.beat) - (self.now.tick - since.tick);
        let ticks = if self.is_virtual { PAUSE_TICKS * pauses } else { pauses };
        ticks >= PATIENCE.max(self.time_limit.div_duration_f64(TICK) as u32 + PATIENCE / 2)
    }
}
