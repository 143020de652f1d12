//! Checks what nodes do against the sentences of `docs/daemon/guarantees.md`.
//!
//! All times here are real times in ms, including skipped hours. Messages are numbered in the order
//! in which they are published.

mod acts;
mod bookmarks;
mod bulk;
mod chat;
mod costs;
mod delivery;
mod exotic;
mod founding;
mod keys;
mod membership;
mod memory;
mod notices;
mod readers;
mod reads;
mod renewals;
mod requests;
mod restart;
mod retention;
mod speed;
mod topics;
mod values;
mod writes;

use std::collections::{BTreeMap, BTreeSet};

use gossiper_core::RumorId;
use gossiper_member::model::progress::Progress;
use gossiper_member::node::Status;

use self::acts::Acted;
use self::bookmarks::Roamer;
use self::bulk::Watcher;
use self::chat::Heard;
pub(super) use self::delivery::PATIENCE_MS;
pub(super) use self::exotic::Exotic;
use self::founding::Grounds;
use self::readers::Reader;
use self::reads::Seen;
use self::speed::{Load, Written};
use super::acts::KEYS;
use super::effect::Effect;
use super::guarantee::{Breach, Guarantee, Outcome};
use super::host::{Shown, Write};
use super::scenario::{Kind, Scenario};

/// A disk counts as failed after ten seconds, and it takes a few ticks to notice.
const ANSWER_MS: u64 = 14_000;
/// After this time, a restored machine has lost its old connections, or heard from a new one.
const UNAWARE_MS: u64 = 5_000;
/// How long a message from a peer may be visible before it is synced: two ticks, and two writes.
const SYNC_MS: u64 = 3_000;
/// How many bytes a message may take besides its payload.
const OVERHEAD: u64 = 64;

/// A call of `publish`.
#[derive(Debug, Default)]
struct Published {
    topic: usize,
    bytes: u64,
    /// How much it counts toward limits, once a node has shown it.
    size: u64,
    /// The size of the topic's messages up to this one.
    topic_bytes: u64,
    at: u64,
    by: usize,
    name: String,
    /// See [`Node::era`].
    era: u32,
    is_acknowledged: bool,
    /// Whether its publisher couldn't know yet that it was restored from a snapshot.
    may_repeat: bool,
    /// Whether it may share its id for good, because such a publisher was ended too soon.
    is_void: bool,
    /// Whether its publisher's disk was lost.
    is_orphan: bool,
    /// Whether its publisher was restored from a backup without it.
    is_forgotten: bool,
    /// Whether its id is below one that its publisher has forgotten, as the clock was also set back.
    is_outranked: bool,
    /// Whether a node has removed it because of a limit, or because its volume was full.
    has_expired: bool,
    is_evicted: bool,
    /// Whether a removal of its topic may cover it.
    is_covered: bool,
    /// When that first happened.
    removed_at: Option<u64>,
    /// The other messages with the same id.
    twins: Vec<usize>,
}

impl Published {
    fn is_removed(&self) -> bool {
        self.has_expired || self.is_evicted
    }
}

/// The contents of a data folder. Backups and copies take them along.
#[derive(Clone, Debug, Default)]
pub(super) struct Folder {
    /// The visible messages, and since when.
    kept: BTreeMap<usize, u64>,
    /// The removed ones, and when each last went.
    removed: BTreeMap<usize, u64>,
    /// When each of them first went.
    first_removed: BTreeMap<usize, u64>,
    /// Those that it has evicted for memory, each with the largest room that has evicted it.
    evicted_from: BTreeMap<usize, u64>,
    /// Messages that it may have stored and removed within a single write, and when it last evicted such a message.
    unseen: BTreeSet<usize>,
    unseen_at: u64,
    /// Messages that the next start may or may not find.
    unsynced: BTreeSet<usize>,
    /// Messages that the node was allowed to give up, or to stop waiting for.
    given_up: BTreeSet<usize>,
    overtaken: BTreeSet<usize>,
    /// Whether it may have stopped waiting for any message.
    has_gap: bool,
    /// Whether it may then still have hoped for that message.
    has_open_gap: bool,
    /// Whether it has told all topics that messages are lost which no member has had.
    has_lost_history: bool,
    /// For each named reader, messages that it has treated as acknowledged.
    acknowledged: BTreeMap<usize, BTreeSet<usize>>,
    /// The changes of keys that it has shown and since when, and the first id of each request.
    changes: BTreeMap<usize, u64>,
    requests: BTreeMap<usize, RumorId>,
    /// The changes whose messages it has shown, too.
    change_messages: BTreeSet<usize>,
    /// The ids of the changes that have decided its keys.
    deciding: BTreeSet<RumorId>,
    /// Since when it answers reads of keys for good.
    informed_at: Option<u64>,
    /// Whether its node has had the values of a peer that has been current, or has founded a cluster.
    has_been_current: bool,
    /// Starts before which the clock was set forward, and by how much.
    leaps: Vec<(u64, u64)>,
    /// The least and the most that the clock was ahead since the node could last store its time.
    clock: Option<(i64, i64)>,
    /// How far the log's clock is ahead. It doesn't follow the jumps that the node sees.
    log_clock: Option<i64>,
}

/// The judge's record of the node on a machine.
#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) folder: Folder,
    pub(super) is_up: bool,
    /// Counts renames and losses of data. Messages are only ordered within an era.
    pub(super) era: u32,
    /// Until when it can't know that it was restored from a snapshot.
    pub(super) unaware_until: u64,
    /// When that snapshot was taken.
    pub(super) snapshot_at: u64,
    /// Since when it has used positions twice. Another snapshot or a backup can bring back their first use.
    reuses_since: Option<u64>,
    /// Until when its disk counts as faulty, and until when its log may outgrow the volume or the memory.
    pub(super) faulty_until: u64,
    pub(super) full_until: u64,
    /// How much memory its index may take since its last start.
    pub(super) room: Option<u64>,
    /// Whether it has ever lacked room when it removed messages.
    was_short: bool,
    /// Whether it has ever given up or skipped a removed message.
    has_missed: bool,
    /// Until when it was leaving, and whether it goes because a hand-over has allowed that.
    pub(super) leaving_until: u64,
    has_handed_over: bool,
    /// Until when it was paused.
    pub(super) paused_until: u64,
    /// When it first published. From then on, a held-up packet can mislead others about its clock.
    publishes_since: Option<u64>,
    /// When it last started, and ended.
    started_at: u64,
    ended_at: u64,
    /// When its log last grew.
    pub(super) stored_at: u64,
    /// During the audit after a removal, how many messages the node says that it has evicted.
    pub(super) reported_evictions: usize,
    /// When its clock was last set.
    clock_set_at: u64,
    /// When its folder was last replaced.
    pub(super) replaced_at: Option<u64>,
    /// When it last lost a connection.
    disconnected_at: Option<u64>,
    /// The connected machines, and since when.
    peers: BTreeMap<usize, u64>,
    /// The members that are down, and when their connections ended, if they had any.
    absent: BTreeMap<String, Option<u64>>,
    /// Calls of `publish` that haven't returned, and whether `reach` follows.
    waiting: BTreeMap<usize, bool>,
    /// Changes and requests that haven't returned.
    acting: BTreeSet<usize>,
    pub(super) shown: Shown,
    /// Its last status since its start, whether that allows reads of keys, and since when.
    status: Option<Status>,
    pub(super) may_read: bool,
    reads_since: u64,
    grounds: Grounds,
    /// The value of each contested key, as its watcher knows it.
    watched: [Option<usize>; KEYS],
    /// Calls of `reach`, with the machines that have answered.
    questions: BTreeMap<usize, BTreeSet<usize>>,
    /// By topic.
    seen: Vec<Seen>,
    heard: Heard,
}

impl Node {
    /// It doesn't know of its snapshot yet, and gives out a position that may be taken.
    fn reuse_position(&mut self, number: usize) {
        self.reuses_since = Some(self.reuses_since.unwrap_or(u64::MAX).min(self.snapshot_at));
        self.seen.iter_mut().for_each(|seen| seen.on_reused_position([number]));
    }

    /// Until when it may not have read its peers' packets.
    fn stalled_until(&self) -> u64 {
        self.faulty_until.max(self.paused_until)
    }
}

pub(super) struct Judge<'a> {
    scenario: &'a Scenario,
    pub(super) now: u64,
    pub(super) nodes: Vec<Node>,
    pub(super) outcome: Outcome,
    published: Vec<Published>,
    /// For each topic, the writes that nodes with disks have acknowledged.
    pub(super) receipts: BTreeMap<usize, BTreeSet<Write>>,
    /// The messages of each topic.
    topics: Vec<Vec<usize>>,
    /// The messages that have had each id.
    ids: BTreeMap<RumorId, Vec<usize>>,
    /// Changes and requests, and the ids that they have had.
    acts: Vec<Acted>,
    act_ids: BTreeSet<RumorId>,
    /// By topic.
    roamers: BTreeMap<usize, Roamer>,
    readers: BTreeMap<usize, Reader>,
    watcher: Watcher,
    /// The topics that may have lost messages.
    lossy: BTreeSet<usize>,
    /// Covers the messages that removals of the shared topic have named.
    cleared: Progress,
    /// The machine that is joining the healed cluster.
    pub(super) newcomer: Option<usize>,
    /// The act by which a node of the healed cluster checks whether it could leave.
    pub(super) rehearsal: Option<usize>,
    /// Whether all nodes have all messages and acknowledgements just now.
    pub(super) is_settled: bool,
    /// Whether a node may have missed a message whose topic no member could tell it.
    has_unknown_loss: bool,
    /// Messages from before this time may seem younger than they are, after trouble with a clock.
    pub(super) ageless_until: u64,
    /// The [leaps](Folder::leaps) of all nodes, whatever has become of their folders.
    leaps: Vec<(u64, u64)>,
    /// When hours were skipped, and by how much the worst clock has mismeasured them.
    pub(super) drifts: Vec<(u64, u64)>,
    /// Until when the network may have held up packets for seconds.
    pub(super) delayed_until: u64,
    /// Only while delays and traffic are compared with the physical minimum.
    load: Option<Load>,
}

/// The machine of the node with this name, such as `n3` or `n3-1`.
pub(super) fn place_of(name: &str) -> usize {
    name[1..].split('-').next().and_then(|it| it.parse().ok()).expect("the run gives all names")
}

impl<'a> Judge<'a> {
    pub(super) fn new(scenario: &'a Scenario) -> Self {
        let topics = scenario.topics.len();
        let node = |_| Node { seen: vec![Seen::default(); topics], ..Node::default() };
        let mut judge = Self {
            scenario,
            now: 0,
            nodes: scenario.machines.iter().map(node).collect(),
            outcome: Outcome::default(),
            published: Vec::new(),
            receipts: BTreeMap::new(),
            topics: vec![Vec::new(); topics],
            ids: BTreeMap::new(),
            acts: Vec::new(),
            act_ids: BTreeSet::new(),
            roamers: BTreeMap::new(),
            readers: BTreeMap::new(),
            watcher: Watcher::default(),
            lossy: BTreeSet::new(),
            cleared: Progress::default(),
            newcomer: None,
            rehearsal: None,
            is_settled: false,
            has_unknown_loss: false,
            ageless_until: 0,
            leaps: Vec::new(),
            drifts: Vec::new(),
            delayed_until: 0,
            load: (scenario.is_uneventful() || !scenario.bounds.is_empty()).then(Load::default),
        };
        if scenario.has_wrong_clock() {
            judge.suspend(Exotic::WrongClock);
        }
        judge
    }

    /// Counts a check, and notes the first one of each guarantee that fails.
    pub(super) fn check(
        &mut self,
        guarantee: Guarantee,
        holds: bool,
        what: impl FnOnce() -> String,
    ) {
        if !self.is_in_force(guarantee) {
            return;
        }
        let Outcome { checks, breaches, .. } = &mut self.outcome;
        *checks.entry(guarantee).or_default() += 1;
        if !holds && breaches.iter().all(|breach| breach.guarantee != guarantee) {
            breaches.push(Breach { guarantee, at_ms: self.now, what: what() });
        }
    }

    /// Like [`check`](Self::check), for an effect that the guarantee allows.
    fn count(
        &mut self,
        guarantee: Guarantee,
        effect: Effect,
        is_absent: bool,
        what: impl FnOnce() -> String,
    ) {
        self.check(guarantee, true, String::new);
        let is_absent = is_absent || !self.is_in_force(guarantee);
        let effects = &mut self.outcome.effects;
        if !is_absent && effects.iter().all(|it| (it.0, it.1.guarantee) != (effect, guarantee)) {
            effects.push((effect, Breach { guarantee, at_ms: self.now, what: what() }));
        }
    }

    fn on_acknowledged(&mut self, machine: usize, topic: usize, write: Write) {
        if self.scenario.machines[machine] != Kind::InMemory {
            self.receipts.entry(topic).or_default().insert(write);
        }
    }

    /// Returns the number of a new message.
    pub(super) fn publish(
        &mut self,
        by: usize,
        name: String,
        topic: usize,
        bytes: u64,
        asks: bool,
    ) -> usize {
        let (number, node) = (self.published.len(), &mut self.nodes[by]);
        let before = self.topics[topic].last().map_or(0, |&last| self.published[last].topic_bytes);
        let may_repeat = self.now < node.unaware_until;
        self.published.push(Published {
            topic,
            bytes,
            topic_bytes: before + bytes + OVERHEAD,
            at: self.now,
            by,
            name,
            era: node.era,
            may_repeat,
            ..Published::default()
        });
        if may_repeat {
            node.reuse_position(number);
        }
        node.publishes_since.get_or_insert(self.now);
        node.waiting.insert(number, asks);
        self.topics[topic].push(number);
        self.on_write(Written::Message(number), by, bytes, bytes + OVERHEAD);
        self.outcome.totals.add("messages", 1);
        self.outcome.limits.add("unnoticed snapshot", may_repeat.into());
        number
    }

    pub(super) fn on_published(&mut self, machine: usize, number: usize, id: Option<RumorId>) {
        let (node, message) = (&mut self.nodes[machine], &mut self.published[number]);
        message.is_acknowledged = id.is_some();
        // In an ordinary run, a higher id can only be that of a later message, whose stream has just started.
        let may_be_outranked = node.replaced_at.is_some() && self.scenario.is_exotic();
        message.is_outranked = id.filter(|_| may_be_outranked).is_some_and(|id| {
            let mut higher = self.ids.range(id..).map(|it| it.0).chain(self.act_ids.range(id..));
            higher.any(|it| it.origin == id.origin && it.incarnation > id.incarnation)
        });
        if node.waiting.remove(&number) == Some(true) && id.is_some() && !message.may_repeat {
            node.questions.insert(number, BTreeSet::new());
        }
        let took = self.now.saturating_sub(message.at.max(node.paused_until));
        let may_fail = message.at < node.faulty_until.max(node.leaving_until);
        if message.is_outranked {
            self.suspend(Exotic::LowerId);
        }
        self.check(Guarantee::Answers, took <= ANSWER_MS, || {
            format!("machine {machine} took {took} ms to answer for message {number}")
        });
        self.check(Guarantee::Answers, id.is_some() || may_fail, || {
            format!("machine {machine} refused message {number}, although its disk works")
        });
        match id {
            Some(id) => {
                self.on_acknowledged(machine, self.published[number].topic, Write::Message(id));
                self.identify(number, id);
            }
            None => self.outcome.limits.add("publish fails", 1),
        }
    }

    fn identify(&mut self, number: usize, id: RumorId) {
        let numbers = self.ids.entry(id).or_default();
        if !numbers.contains(&number) {
            for &twin in &*numbers {
                self.published[twin].twins.push(number);
                self.published[number].twins.push(twin);
            }
            numbers.push(number);
            self.outcome
                .limits
                .add("full stream", (id.sequence == self.scenario.limits().stream_messages).into());
            let first = numbers[0];
            let holds = numbers.iter().filter(|&&it| !self.published[it].may_repeat).count() <= 1;
            self.check(Guarantee::Unique, holds, || {
                format!("messages {first} and {number} have the same id")
            });
        }
    }

    pub(super) fn on_members(&mut self, machine: usize, members: &[(String, bool)]) {
        let node = &mut self.nodes[machine];
        let connected = members.iter().filter(|it| it.1).map(|(name, _)| place_of(name));
        let since = |peer| (peer, node.peers.get(&peer).copied().unwrap_or(self.now));
        let peers: BTreeMap<_, _> = connected.map(since).collect();
        let new = peers.keys().filter(|peer| !node.peers.contains_key(peer)).count();
        self.outcome.totals.add("connections", new as u64);
        let lost_at = |name: &String| {
            let now = node.peers.contains_key(&place_of(name)).then_some(self.now);
            (name.clone(), node.absent.get(name).copied().unwrap_or(now))
        };
        node.absent = members.iter().filter(|it| !it.1).map(|it| lost_at(&it.0)).collect();
        if !peers.is_empty() {
            node.unaware_until = node.unaware_until.min(self.now + UNAWARE_MS);
        }
        if node.peers.keys().any(|peer| !peers.contains_key(peer)) {
            node.disconnected_at = Some(self.now);
        }
        let is_first = node.peers.is_empty() && !peers.is_empty();
        node.peers = peers;
        self.note_grounds(machine);
        if is_first {
            self.check_connecting(machine);
        }
    }

    pub(super) fn on_end(&mut self, machine: usize) {
        let node = &mut self.nodes[machine];
        (node.is_up, node.unaware_until, node.ended_at) = (false, 0, self.now);
        node.leaving_until = node.leaving_until.min(self.now);
        node.absent.clear();
        node.heard = Heard::default();
        (node.status, node.may_read, node.watched) = Default::default();
        self.watcher.on_end(machine);
        node.peers.clear();
        node.waiting.clear();
        node.acting.clear();
        node.questions.clear();
        for (number, message) in self.published.iter_mut().enumerate() {
            if message.may_repeat && message.by == machine {
                message.is_void |= !self.ids.values().any(|numbers| *numbers == [number]);
            }
        }
        for numbers in self.ids.values().filter(|numbers| numbers.len() > 1) {
            if numbers.iter().any(|&number| self.published[number].is_void) {
                numbers.iter().for_each(|&number| self.published[number].is_void = true);
            }
        }
    }

    /// A machine's folder without the messages that it needn't have synced.
    pub(super) fn synced(&self, machine: usize) -> Folder {
        let node = &self.nodes[machine];
        let end = if node.is_up { self.now } else { node.ended_at };
        let until = Some(end.saturating_sub(SYNC_MS))
            .filter(|&it| it > node.stalled_until() && Some(it) > node.replaced_at);
        let mut folder = Folder { requests: BTreeMap::new(), ..node.folder.clone() };
        folder.kept.retain(|&number, &mut since| {
            let message = &self.published[number];
            Some(since) < until
                || message.by == machine && message.is_acknowledged && !message.is_orphan
        });
        folder.unsynced.extend(node.folder.kept.keys().filter(|it| !folder.kept.contains_key(it)));
        folder
    }

    /// The power has failed, or the node has ended while its disk was failing.
    pub(super) fn lose_unsynced(&mut self, machine: usize) {
        self.nodes[machine].folder = self.synced(machine);
        self.nodes[machine].seen.iter_mut().for_each(|seen| seen.may_restart = true);
    }

    /// A machine loses its folder, and gets this one instead.
    pub(super) fn replace(&mut self, machine: usize, folder: Folder) {
        let node = &mut self.nodes[machine];
        node.seen.iter_mut().for_each(|seen| seen.on_replaced(&node.folder, &folder));
        (node.folder, node.replaced_at) = (folder, Some(self.now));
        node.era += 1;
        if let Some(since) = node.reuses_since {
            let numbers = node.folder.kept.iter().filter(|it| *it.1 >= since).map(|it| *it.0);
            node.seen.iter_mut().for_each(|seen| seen.on_reused_position(numbers.clone()));
        }
        self.published.iter_mut().for_each(|message| message.is_orphan |= message.by == machine);
    }

    /// How many nodes have published, counting each number of a machine.
    fn publishers(&self) -> usize {
        BTreeSet::from_iter(self.ids.keys().map(|id| id.origin)).len()
    }

    fn running(&self) -> impl Iterator<Item = (usize, &Node)> {
        self.nodes.iter().enumerate().filter(|(_, node)| node.is_up)
    }
}
