//! A cluster of nodes in memory, with a network that delays, loses, and duplicates messages.
#![allow(dead_code, reason = "each test binary uses its own part")]

pub(crate) mod bench;
pub(crate) mod guard;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use gossiper_core::{
    Config, DIALECT, Input, Instant, Message, MessageId, Node, NodeId, Outbox, Output, Payload,
    RumorId, Strategy, StreamDigest, Topology,
};
use gossiper_world::fault::FaultPlan;
use gossiper_world::network::Latency;
use gossiper_world::world::{Course, Event, Next, Player, Turn, World};
use proptest::test_runner::Config as ProptestConfig;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};

use self::guard::{Guard, check_at_the_end};

pub(crate) const STRATEGIES: [Strategy; 4] =
    [Strategy::Flood, Strategy::Tree, Strategy::Gossip, Strategy::Hybrid];

/// How messages travel.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) delay_ms: RangeInclusive<u64>,
    pub(crate) loss: f64,
    pub(crate) duplication: f64,
}

impl Network {
    pub(crate) const STEADY: Self = Self { delay_ms: 100..=100, loss: 0.0, duplication: 0.0 };
    pub(crate) const ROUGH: Self = Self { delay_ms: 10..=150, loss: 0.1, duplication: 0.1 };

    pub(crate) fn steady(delay_ms: u64) -> Self {
        Self { delay_ms: delay_ms..=delay_ms, ..Self::STEADY }
    }
}

/// A push of a payload, and whether the network dropped it.
#[derive(Clone, Debug)]
pub(crate) struct Push {
    pub(crate) payload: Payload,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) is_lost: bool,
}

/// A node has reported that a neighbor didn't acknowledge a value in time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Warning {
    pub(crate) node: usize,
    pub(crate) silent: usize,
    pub(crate) value: Vec<u8>,
    /// The nodes that got the value directly.
    pub(crate) receivers: Vec<usize>,
}

type Sent = (MessageId, Option<u32>, Message);

/// Stands for a node in the lab's event loop. The cluster keeps the node, so tests can reach it.
#[derive(Default)]
struct Proxy {
    wakeup: Option<Instant>,
}

impl Player for Proxy {
    type Message = Sent;
    type Report = Event<Sent>;
    type Shared = ();

    fn handle(&mut self, event: Event<Sent>, turn: &mut Turn<'_, Self>) {
        self.wakeup = None;
        turn.report(event);
    }

    fn next_wakeup(&self) -> Option<Instant> {
        self.wakeup
    }
}

/// Gives the answers of a hostile node to a message from a peer.
pub(crate) type Impostor = fn(NodeId, MessageId, Message) -> Vec<Message>;

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Option<Node>>,
    pub(crate) now: Instant,
    /// When each node delivered each value, once.
    pub(crate) delivered: Vec<BTreeMap<Vec<u8>, Instant>>,
    pub(crate) pushes: Vec<Push>,
    pub(crate) warnings: Vec<Warning>,
    /// The rumors that each node has stopped asking for, because a peer has forgotten them.
    pub(crate) missed: Vec<(usize, StreamDigest)>,
    pub(crate) messages: usize,
    /// How often a node was called.
    pub(crate) inputs: usize,
    /// How many values all messages contained.
    pub(crate) rumors: usize,
    /// The outputs since [`record`](Self::record), each with its time and its node.
    recording: Option<Vec<(Instant, usize, Output)>>,
    /// Hostile nodes that understand frames. Each takes the place of a node that is down.
    pub(crate) impostors: BTreeMap<usize, Impostor>,
    /// Wake-ups come at multiples of this only.
    pub(crate) tick: Duration,
    pub(crate) network: Network,
    /// The site of each node, if there are sites. Within one, a message takes 1 ms.
    pub(crate) sites: Vec<u64>,
    /// Whether nothing gets from one node to another.
    pub(crate) is_cut: fn(usize, usize) -> bool,
    /// How long a node takes to send a byte of payload, and until when each node is busy with that.
    pub(crate) byte_time: Duration,
    uploaded: Vec<Instant>,
    rng: ChaCha8Rng,
    /// The paused nodes, and when they continue.
    paused: BTreeMap<usize, Instant>,
    world: World<Proxy>,
    pub(crate) config: Config,
    incarnation: u64,
    guard: Guard,
    /// Kept to reuse the memory.
    outbox: Outbox,
    outputs: Vec<Output>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        check_at_the_end(self.nodes.iter().flatten());
    }
}

impl Cluster {
    pub(crate) fn new(count: usize, config: Config, network: Network, seed: u64) -> Self {
        let course = Course {
            sites: None,
            nodes: count,
            seed,
            latency: Latency::range(0, 0),
            bandwidth: None,
            tick: Duration::ZERO,
            faults: FaultPlan::new(count, Vec::new()).expect("it is empty"),
            faults_from: Instant::START,
        };
        let mut world = World::new(course, vec![()]);
        (0..count).for_each(|place| world.start(place, Instant::START, Proxy::default()));
        let mut cluster = Self {
            nodes: Vec::new(),
            now: Instant::START,
            delivered: vec![BTreeMap::new(); count],
            pushes: Vec::new(),
            warnings: Vec::new(),
            missed: Vec::new(),
            messages: 0,
            inputs: 0,
            rumors: 0,
            recording: None,
            impostors: BTreeMap::new(),
            tick: Duration::from_nanos(1),
            network,
            sites: Vec::new(),
            is_cut: |_, _| false,
            rng: ChaCha8Rng::seed_from_u64(seed),
            byte_time: Duration::ZERO,
            uploaded: vec![Instant::START; count],
            paused: BTreeMap::new(),
            world,
            config,
            incarnation: 0,
            guard: Guard::default(),
            outbox: Outbox::default(),
            outputs: Vec::new(),
        };
        cluster.nodes.resize_with(count, || None);
        (0..count).for_each(|place| cluster.start(place));
        cluster
    }

    /// Starts a node, empty, for the first time or again.
    pub(crate) fn start(&mut self, place: usize) {
        self.incarnation += 1;
        self.start_as(place, self.incarnation);
    }

    /// Starts a node under an incarnation of the caller's choice.
    pub(crate) fn start_as(&mut self, place: usize, incarnation: u64) {
        let members: Vec<NodeId> = (0..self.nodes.len() as u64).map(NodeId).collect();
        let id = NodeId(place as u64);
        let seed = self.rng.next_u64();
        let config = self.config.clone();
        let node = Node::new(id, &members, config, incarnation, seed, self.now);
        self.nodes[place] = Some(node);
        self.delivered[place].clear();
        self.schedule_wakeup(place);
    }

    pub(crate) fn crash(&mut self, place: usize) {
        self.nodes[place] = None;
    }

    /// Pauses a node for a while, as a busy machine would. Messages to it wait.
    pub(crate) fn pause(&mut self, place: usize, time: Duration) {
        self.paused.insert(place, self.now + time);
        self.world.pause(place);
    }

    pub(crate) fn node(&self, place: usize) -> &Node {
        self.nodes[place].as_ref().expect("the node is up")
    }

    /// Changes a setting of a node that is up.
    pub(crate) fn change(&mut self, place: usize, change: impl FnOnce(&mut Node)) {
        if let Some(node) = &mut self.nodes[place] {
            change(node);
        }
        self.schedule_wakeup(place);
    }

    /// Gives every node the same topology.
    pub(crate) fn give_topology(&mut self, links: &[(usize, usize)]) {
        let named: Vec<(NodeId, Vec<NodeId>)> = links
            .iter()
            .map(|&(one, other)| (NodeId(one as u64), vec![NodeId(other as u64)]))
            .collect();
        for place in 0..self.nodes.len() {
            let topology = Topology::new(NodeId(place as u64), &named);
            self.input(place, Input::Topology(topology));
        }
    }

    pub(crate) fn broadcast(&mut self, place: usize, value: &str) {
        self.input(place, Input::Broadcast(Payload::new(value.as_bytes())));
    }

    /// Records all outputs from now on. Most tests don't, because that takes longer than the nodes do.
    pub(crate) fn record(&mut self) {
        self.recording = Some(Vec::new());
    }

    pub(crate) fn recorded(&self) -> &[(Instant, usize, Output)] {
        self.recording.as_ref().expect("the test has called `record`")
    }

    /// The recorded messages, each with its sender and its receiver.
    pub(crate) fn sent(&self) -> impl Iterator<Item = (usize, usize, &Message)> {
        self.recorded().iter().filter_map(|(_, from, output)| match output {
            Output::Send { to, message, .. } => Some((*from, to.0 as usize, message)),
            _ => None,
        })
    }

    /// Lets everything happen that is due by then.
    pub(crate) fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(next) = self.world.next(self.paused.values().min().copied(), end) {
            let at = self.world.now();
            self.now = at;
            match next {
                Next::Turn => self.world.turn(),
                Next::Call | Next::Faults(_) => self.paused.retain(|&place, &mut until| {
                    if until == at {
                        self.world.resume(place);
                    }
                    until > at
                }),
            }
            for (_, place, event) in self.world.reports().collect::<Vec<_>>() {
                self.on_event(place, event);
            }
        }
        self.world.skip_to(end);
        self.now = end;
    }

    fn on_event(&mut self, place: usize, event: Event<Sent>) {
        let Event::Received { from, message: (id, dialect, message) } = event else {
            return self.input(place, Input::Wakeup);
        };
        let from = NodeId(from as u64);
        let Some(impostor) = self.impostors.get(&place) else {
            return self.input(place, Input::Received { from, id: Some(id), dialect, message });
        };
        for answer in impostor(from, id, message) {
            self.send(place, from, (MessageId(0), Some(DIALECT), answer));
        }
    }

    pub(crate) fn input(&mut self, place: usize, input: Input) {
        let Some(node) = &mut self.nodes[place] else {
            return;
        };
        node.handle(self.now, input, &mut self.outbox);
        self.inputs += 1;
        let mut outputs = std::mem::take(&mut self.outputs);
        let mut receivers = self.outbox.take_receivers().into_iter().map(|to| to.0 as usize);
        outputs.extend(self.outbox.drain());
        self.guard.on_input(node, self.now, &outputs);
        for output in outputs.drain(..) {
            if let Some(recording) = &mut self.recording {
                recording.push((self.now, place, output.clone()));
            }
            self.carry_out(place, output, &mut receivers);
        }
        self.outputs = outputs;
        self.schedule_wakeup(place);
    }

    fn carry_out(&mut self, place: usize, output: Output, receivers: impl Iterator<Item = usize>) {
        match output {
            Output::Missed { rumors } => self.missed.push((place, rumors)),
            Output::Deliver { place: at } => {
                let node = self.node(place);
                let is_kept =
                    node.config().only_frames && node.payload(at).is_none_or(<[u8]>::is_empty);
                let value = match node.rumor_id(at).filter(|_| is_kept) {
                    Some(id) => name_of(id),
                    None => node.payload(at).expect("it is known").to_vec(),
                };
                let before = self.delivered[place].insert(value, self.now);
                assert_eq!(before, None, "node {place} delivered a value twice");
            }
            Output::Send { to, id, dialect, message } => {
                self.messages += 1;
                self.rumors += rumors_in(&message);
                self.check_forgotten(place, &message);
                let copies = if self.chance(self.network.duplication) { 2 } else { 1 };
                let is_lost = self.chance(self.network.loss) || (self.is_cut)(place, to.0 as usize);
                self.note_push(place, to, &message, is_lost);
                for message in std::iter::repeat_n(message, if is_lost { 0 } else { copies }) {
                    self.send(place, to, (id, dialect, message));
                }
            }
            Output::Undelivered { neighbor, payload, direct } => self.warnings.push(Warning {
                node: place,
                silent: neighbor.0 as usize,
                value: payload.bytes().to_vec(),
                receivers: receivers.take(direct).collect(),
            }),
        }
    }

    /// A node that learns that a rumor is forgotten never asks for it again. So no node may say that
    /// about a rumor that it holds.
    fn check_forgotten(&self, place: usize, message: &Message) {
        let Message::Frame(frame) = message else { return };
        for StreamDigest { origin, incarnation, beyond, .. } in &frame.forgotten {
            for sequence in beyond.iter().flat_map(|&(first, last)| first..=last) {
                let id = RumorId { origin: *origin, incarnation: *incarnation, sequence };
                assert!(!self.node(place).holds(id), "node {place} holds {id:?}");
            }
        }
    }

    fn send(&mut self, from: usize, to: NodeId, sent: Sent) {
        let bytes = match &sent.2 {
            Message::Frame(frame) => frame.rumors.iter().map(|it| it.payload.size() as u32).sum(),
            _ => 0,
        };
        self.uploaded[from] = self.uploaded[from].max(self.now) + self.byte_time * bytes;
        let is_near = self.sites.get(from).is_some_and(|&site| site == self.sites[to.0 as usize]);
        let latency = if is_near { Duration::from_millis(1) } else { self.delay() };
        let delay = self.uploaded[from] - self.now + latency;
        self.world.act(from, |_, turn| turn.send_after(to.0 as usize, delay, sent));
    }

    fn note_push(&mut self, from: usize, to: NodeId, message: &Message, is_lost: bool) {
        let to = to.0 as usize;
        let mut note = |payload: &Payload| {
            self.pushes.push(Push { payload: payload.clone(), from, to, is_lost });
        };
        match message {
            Message::Broadcast { payload, .. } | Message::Gossip { payload, .. } => note(payload),
            Message::Frame(frame) => frame.rumors.iter().for_each(|rumor| note(&rumor.payload)),
            _ => {}
        }
    }

    fn schedule_wakeup(&mut self, place: usize) {
        let tick = self.tick.as_nanos() as u64;
        let due = self.nodes[place].as_ref().and_then(Node::next_wakeup);
        let at = due.map(|due| Instant(due.max(self.now).0.div_ceil(tick).saturating_mul(tick)));
        self.world.act(place, |proxy, _| proxy.wakeup = at);
    }

    fn delay(&mut self) -> Duration {
        let (least, most) = (*self.network.delay_ms.start(), *self.network.delay_ms.end());
        Duration::from_millis(least + self.rng.next_u64() % (most - least + 1))
    }

    fn chance(&mut self, probability: f64) -> bool {
        (self.rng.next_u32() as f64) < probability * f64::from(u32::MAX)
    }

    /// The nodes that are up and lack a value.
    pub(crate) fn lacking(&self, value: &str) -> Vec<usize> {
        let up = (0..self.nodes.len()).filter(|&place| self.nodes[place].is_some());
        up.filter(|&place| !self.delivered[place].contains_key(value.as_bytes())).collect()
    }
}

/// Stands for a payload whose bytes the host keeps.
pub(crate) fn name_of(id: RumorId) -> Vec<u8> {
    [id.origin.0, id.incarnation, id.sequence].map(u64::to_be_bytes).as_flattened().to_vec()
}

fn rumors_in(message: &Message) -> usize {
    match message {
        Message::Broadcast { .. } | Message::Gossip { .. } => 1,
        Message::Sync { payloads } => payloads.len(),
        Message::Frame(frame) => frame.rumors.len(),
        _ => 0,
    }
}

pub(crate) fn config(strategy: Strategy) -> Config {
    Config { strategy, ..Config::default() }
}

/// The settings of a property. A cluster that never becomes quiet fails only after many steps, so
/// shrinking its case could take minutes. After three seconds, the test reports what it has.
pub(crate) fn cases(cases: u32) -> ProptestConfig {
    let defaults = ProptestConfig::default();
    ProptestConfig { cases, failure_persistence: None, max_shrink_time: 3_000, ..defaults }
}

/// The links of a complete tree over `count` nodes in which each node has up to `children`.
pub(crate) fn tree_links(count: usize, children: usize) -> Vec<(usize, usize)> {
    (1..count).map(|node| ((node - 1) / children, node)).collect()
}

/// The links of a grid about as wide as it is high, which is Maelstrom's usual topology.
pub(crate) fn grid_links(count: usize) -> Vec<(usize, usize)> {
    let width = (1..).find(|width| width * width >= count).expect("some square is large enough");
    let right = (0..count).filter(|node| (node + 1) % width != 0).map(|node| (node, node + 1));
    let down = (0..count).map(|node| (node, node + width));
    right.chain(down).filter(|&(_, other)| other < count).collect()
}

/// The links on the way from one node to each.
pub(crate) fn distances(count: usize, links: &[(usize, usize)], from: usize) -> Vec<u32> {
    let mut distances = vec![u32::MAX; count];
    distances[from] = 0;
    let mut ahead = vec![from];
    while !ahead.is_empty() {
        let mut next = Vec::new();
        for node in ahead {
            for &(one, other) in links {
                for (here, there) in [(one, other), (other, one)] {
                    if here == node && distances[there] == u32::MAX {
                        distances[there] = distances[node] + 1;
                        next.push(there);
                    }
                }
            }
        }
        ahead = next;
    }
    distances
}
