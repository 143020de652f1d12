//! Measures a cluster of a given size: it starts, idles, delivers, and then a tenth of it dies.

mod zones;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;

pub use self::zones::ZoneFigures;
use super::host::{Faulty, Input, Item, Machine, Network, Position, Report, Setup};
use super::scenario::{Keep, Kind, Scenario};
use gossiper_world::network::Latency;
use gossiper_world::network::Zoning;
use gossiper_world::seed::{Stream, at_ms};
use gossiper_world::world::World;

/// The time between two messages, and between two looks at the cluster.
const STEP_MS: u64 = 100;
/// How long the cluster settles, idles, and delivers.
const PHASE_MS: u64 = 10_000;
const PATIENCE_MS: u64 = 120_000;

/// The costs of a cluster of whole nodes. A time is `None` if two minutes weren't enough.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[non_exhaustive]
pub struct Figures {
    /// The seed of every random choice.
    pub seed: u64,
    /// From the start of all nodes, which join the first one, until each lists all as up.
    pub joined_ms: Option<u64>,
    /// Connections per node: the median, and the most.
    pub connections: (u64, u64),
    /// The bytes that an idle node sends per second: the median, and the most.
    pub idle_bytes_per_s: (u64, u64),
    /// How long one of ten messages per second takes to a node: the median, and the 99th percentile.
    pub delivery_ms: (u64, u64),
    /// From the death of a tenth of the nodes, while messages are on their way, until the others have
    /// every message that one of them has.
    pub healed_ms: Option<u64>,
    /// From their death until each lists exactly the dead nodes as down.
    pub noticed_ms: Option<u64>,
    /// The figures of a cluster with zones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zones: Option<ZoneFigures>,
}

struct Cluster {
    world: World<Machine>,
    random: Stream,
    /// The subscribers of the living nodes, and the messages that they have got.
    subscribers: BTreeMap<usize, (Option<Position>, BTreeSet<usize>)>,
    published_at: Vec<u64>,
    /// When each message last reached a node.
    arrived_at: BTreeMap<usize, u64>,
    delays: Vec<u64>,
}

/// Plays a cluster of `nodes` whole nodes, at least one.
#[must_use]
pub fn measure(nodes: usize, latency: Latency, seed: u64) -> Figures {
    measure_in(nodes, latency, None, seed)
}

/// Like [`measure`], perhaps with zones. Then `latency` holds between them.
#[must_use]
pub fn measure_in(nodes: usize, latency: Latency, zoning: Option<Zoning>, seed: u64) -> Figures {
    let mut cluster = Cluster::start(nodes.max(1), latency, zoning, seed);
    let joined_ms = cluster.wait_until(Cluster::is_listed);
    cluster.wait(PHASE_MS);
    let before = cluster.each(|machine| machine.sent_bytes);
    cluster.wait(PHASE_MS);
    let sent = cluster.each(|machine| machine.sent_bytes).into_iter().zip(before);
    let idle_bytes_per_s =
        median_and(100, sent.map(|(now, before)| (now - before) * 1_000 / PHASE_MS).collect());
    let connections =
        cluster.each(|it| it.process.members().filter(|it| it.is_connected).count() as u64);
    cluster.publish_for(PHASE_MS);
    cluster.wait_until(Cluster::agrees);
    let delivery_ms = median_and(99, cluster.delays.clone());
    let zones = zoning.map(|zoning| cluster.cross(zoning.sites, zones::MESSAGE_BYTES));
    cluster.publish_for(1_000);
    for _ in 0..nodes / 10 {
        let victim = cluster.draw();
        cluster.subscribers.remove(&victim);
        cluster.world.kill(victim);
    }
    let died_at = cluster.now();
    cluster.publish_for(STEP_MS);
    let healed_ms = cluster.wait_until(Cluster::agrees).map(|at| at - died_at);
    let noticed_ms = cluster.wait_until(Cluster::is_listed).map(|at| at - died_at);
    Figures {
        seed,
        joined_ms,
        connections: median_and(100, connections),
        idle_bytes_per_s,
        delivery_ms,
        healed_ms,
        noticed_ms,
        zones,
    }
}

fn median_and(percentile: usize, mut figures: Vec<u64>) -> (u64, u64) {
    figures.sort_unstable();
    let at = |percent| {
        figures.get(figures.len().saturating_sub(1) * percent / 100).copied().unwrap_or(0)
    };
    (at(50), at(percentile))
}

impl Cluster {
    fn start(nodes: usize, latency: Latency, zoning: Option<Zoning>, seed: u64) -> Self {
        let sites = zoning.map(|zoning| zoning.sites);
        let mut world = Network::world(nodes, latency, sites, None, seed);
        let sites = Vec::from_iter((0..nodes).filter_map(|place| Some(sites?.of(place) as u8)));
        world.shared_mut().backbone.sites.clone_from(&sites);
        let mut random = Stream::new(seed, "size");
        let (machines, topics) = (vec![Kind::InMemory; nodes], vec![Keep::Forever]);
        let scenario =
            Arc::new(Scenario { machines, topics, sends_copies: true, ..Scenario::default() });
        let first = Setup::new(scenario.clone(), 0);
        for place in 0..nodes {
            let mut setup =
                Setup { seed: random.next_u64(), ..Setup::new(scenario.clone(), place) };
            // A node's number comes from the time of its first start.
            setup.wall_ms += place as u64;
            if zoning.is_some_and(|zoning| zoning.is_known) {
                setup.zone = sites.get(place).copied();
            }
            let machine =
                Machine::start(setup, &Faulty::new(0, 0), world.now()).expect("it needs no disk");
            world.start(place, world.now(), machine);
            let join = Input::Join { name: first.name.clone(), address: first.address.clone() };
            world.act(place, |machine, turn| machine.pass(join, turn));
        }
        let subscribers = (0..nodes).map(|place| (place, Default::default())).collect();
        Self {
            world,
            random,
            subscribers,
            published_at: Vec::new(),
            arrived_at: BTreeMap::new(),
            delays: Vec::new(),
        }
    }

    fn now(&self) -> u64 {
        self.world.now().0 / 1_000_000
    }

    fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.subscribers.keys().filter_map(|&place| self.world.player(place))
    }

    fn each(&self, figure: impl Fn(&Machine) -> u64) -> Vec<u64> {
        self.machines().map(figure).collect()
    }

    fn draw(&mut self) -> usize {
        let drawn = self.random.below(self.subscribers.len() as u64) as usize;
        *self.subscribers.keys().nth(drawn).expect("some nodes live")
    }

    /// Whether each node lists as many as up as there are.
    fn is_listed(&self) -> bool {
        self.machines().all(|it| {
            it.process.members().filter(|it| it.is_up).count() + 1 == self.subscribers.len()
        })
    }

    fn agrees(&self) -> bool {
        self.subscribers.values().is_sorted_by(|it, next| it.1 == next.1)
    }

    fn publish_for(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            let place = self.draw();
            self.publish(place, 100);
        }
    }

    /// Publishes a message, and waits for one step.
    fn publish(&mut self, place: usize, bytes: usize) {
        let number = self.published_at.len();
        self.published_at.push(self.now());
        for input in [Input::Publish { number, topic: 0, bytes, asks: false }, Input::Wakeup] {
            self.world.act(place, |machine, turn| machine.pass(input, turn));
        }
        self.read();
        self.wait(STEP_MS);
    }

    /// Returns the time at which something holds.
    fn wait_until(&mut self, holds: impl Fn(&Self) -> bool) -> Option<u64> {
        let end = self.now() + PATIENCE_MS;
        while !holds(self) && self.now() < end {
            self.wait(STEP_MS);
        }
        Some(self.now()).filter(|&now| now < end)
    }

    fn wait(&mut self, ms: u64) {
        let end = at_ms(self.now() + ms);
        while self.world.next(None, end).is_some() {
            self.world.turn();
            self.read();
        }
        self.world.skip_to(end);
    }

    fn read(&mut self) {
        for (at, place, _) in
            Vec::from_iter(self.world.reports().filter(|it| matches!(it.2, Report::Stored)))
        {
            let Some((machine, (position, got))) =
                self.world.player(place).zip(self.subscribers.get_mut(&place))
            else {
                continue;
            };
            for item in machine.process.read(0, position) {
                if let Item::Message(message) = item {
                    got.insert(message.number);
                    self.arrived_at.insert(message.number, at.0 / 1_000_000);
                    self.delays.push(at.0 / 1_000_000 - self.published_at[message.number]);
                }
            }
        }
    }
}
