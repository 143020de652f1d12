//! Plays a scenario event by event.

use std::time::Duration;

use gossiper_core as core;
use gossiper_core::{Input, Instant, Members, Node, NodeId, Outbox, Payload, Zones};

use super::census::Census;
use super::player::{Core, Delivered, Shared, Tally};
use super::results::{Account, Results};
use super::scenario::{Scenario, ScenarioError, Told};
use super::zones::{ZONED_NODES_MAX, Zoning};
use crate::fault::Change;
use crate::seed::{Stream, at_ms};
use crate::world::{Course, Next, World};

/// The first node's incarnation is one more. Real ones come from the clock, and are about as long.
const INCARNATION: u64 = 1_700_000_000_000_000_000;

/// A cluster in virtual time.
///
/// [`step`](Self::step) plays the next event, until the scenario is over.
#[derive(Debug)]
pub struct Cluster {
    scenario: Scenario,
    /// All nodes share the list.
    members: Members,
    told: Told,
    zones: Zones,
    world: World<Core>,
    /// The number of starts and deaths of each node.
    lives: Vec<u32>,
    /// The index of the next broadcast.
    next_broadcast: usize,
    starts: Stream,
    census: Census,
    /// The start of the main phase.
    main: Instant,
    end: Instant,
    last_fault: Option<Instant>,
    /// The number of faults and broadcasts so far. Simultaneous faults count as one.
    outside: u64,
    unplaced: u64,
}

impl Cluster {
    /// The cluster at the start of a scenario.
    ///
    /// # Errors
    ///
    /// If the scenario is invalid.
    pub fn new(scenario: Scenario) -> Result<Self, ScenarioError> {
        Self::on_threads(1, scenario)
    }

    /// Like [`new`](Self::new), but [`advance`](Self::advance) uses several threads. They don't
    /// change the result.
    ///
    /// # Errors
    ///
    /// If the scenario is invalid.
    pub fn on_threads(threads: usize, scenario: Scenario) -> Result<Self, ScenarioError> {
        Self::with(threads, scenario, None)
    }

    /// Like [`on_threads`](Self::on_threads), for nodes in several zones. The scenario's latency holds
    /// between the zones.
    ///
    /// # Errors
    ///
    /// If the scenario is invalid, or has more than [`ZONED_NODES_MAX`] nodes.
    pub fn in_zones(
        threads: usize,
        scenario: Scenario,
        zoning: Zoning,
    ) -> Result<Self, ScenarioError> {
        if scenario.nodes > ZONED_NODES_MAX {
            return Err(ScenarioError::new(format!(
                "zones are for {ZONED_NODES_MAX} nodes at most"
            )));
        }
        Self::with(threads, scenario, Some(zoning))
    }

    fn with(
        threads: usize,
        scenario: Scenario,
        zoning: Option<Zoning>,
    ) -> Result<Self, ScenarioError> {
        scenario.check()?;
        let sites = zoning.map(|zoning| zoning.sites);
        let threads = threads.clamp(1, scenario.nodes);
        let (nodes, seed) = (scenario.nodes, scenario.seed);
        // Plans of faults count in whole milliseconds.
        let main = at_ms(u64::try_from(scenario.stagger.as_millis()).unwrap_or(u64::MAX));
        let last = scenario.last_event().unwrap_or_default();
        let course = Course {
            nodes,
            seed,
            latency: scenario.latency,
            sites,
            bandwidth: scenario.bandwidth,
            tick: Duration::ZERO,
            faults: scenario.faults.clone(),
            faults_from: main,
        };
        let shared = (0..threads).map(|_| Shared::new(main, sites)).collect();
        let mut cluster = Self {
            members: Members::new((0..nodes as u64).map(NodeId).collect()),
            told: scenario.told(),
            zones: zoning.map(|zoning| zoning.told(nodes)).unwrap_or_default(),
            world: World::new(course, shared),
            lives: vec![0; nodes],
            next_broadcast: 0,
            starts: Stream::new(seed, "nodes"),
            census: Census::new(nodes, scenario.broadcasts.len(), scenario.age_of_last()),
            main,
            end: Instant(main.0.saturating_add(last.0)) + scenario.settle,
            last_fault: None,
            outside: 0,
            unplaced: 0,
            scenario,
        };
        for node in 0..nodes {
            let (_, at) = cluster.draw_start(node);
            cluster.start(node, Instant(at));
        }
        Ok(cluster)
    }

    /// Plays the next event. Returns false if the scenario is over.
    pub fn step(&mut self) -> bool {
        let Some(next) = self.world.next(self.next_broadcast(), self.end) else { return false };
        match next {
            Next::Faults(changes) => self.on_fault(changes),
            Next::Call => self.on_broadcast(),
            Next::Turn => self.world.turn(),
        }
        self.take_reports();
        true
    }

    /// Plays the next event, or a whole window if there are many. Returns false if the scenario is
    /// over.
    pub fn advance(&mut self) -> bool {
        let limit = self.next_broadcast().map_or(self.end, |at| at.min(self.end));
        if !self.world.window(limit) {
            return self.step();
        }
        self.take_reports();
        true
    }

    fn take_reports(&mut self) {
        for (at, node, Delivered { number, delivery }) in self.world.reports() {
            self.census.on_delivery(at, node, number, delivery);
        }
    }

    /// The time of the next broadcast.
    fn next_broadcast(&self) -> Option<Instant> {
        let broadcast = self.scenario.broadcasts.get(self.next_broadcast)?;
        Some(Instant(broadcast.at.0.saturating_add(self.main.0)))
    }

    /// The current time, and the end of the scenario. Both count from the start of the first node.
    pub fn times(&self) -> (Instant, Instant) {
        (self.world.now(), self.end)
    }

    /// The results so far.
    pub fn results(&self) -> Results {
        let mut tally = self.tally();
        tally.events = self.outside + self.world.events();
        tally.traffic.drops = self.world.drops();
        Results::new(&Account {
            scenario: &self.scenario,
            census: &self.census,
            tally: &tally,
            last_fault: self.last_fault,
            hubs: self.world.hubs(),
            simulated: self.world.now() - self.main,
            unplaced: self.unplaced,
            zones: self.world.course().sites.map(|sites| sites.used_by(self.scenario.nodes)),
        })
    }

    fn tally(&self) -> Tally {
        let mut tally = Tally::default();
        self.world.all_shared().for_each(|shared| tally.add(&shared.tally));
        tally
    }

    /// Draws the seed of a node's next life, and the time of its first start.
    fn draw_start(&mut self, node: usize) -> (u64, u64) {
        self.starts.seek(node as u64, u64::from(self.lives[node]));
        let seed = self.starts.next_u64();
        let stagger = u64::try_from(self.scenario.stagger.as_nanos()).unwrap_or(u64::MAX);
        (seed, self.starts.below(stagger))
    }

    fn start(&mut self, node: usize, at: Instant) {
        let (seed, _) = self.draw_start(node);
        self.lives[node] += 1;
        let life = self.lives[node];
        let (id, incarnation) = (NodeId(node as u64), INCARNATION + u64::from(life));
        let config = self.scenario.config.clone();
        let members = self.members.clone();
        let mut started = Node::sharing(id, members, config, incarnation, seed, at);
        let topology = match &self.told {
            Told::Nothing => None,
            Told::HasCycle => Some(core::Topology::computed(id)),
            Told::OwnLinks => {
                let links = self.scenario.links_of(node);
                Some(core::Topology::own_links(id, &links, true))
            }
            Told::Whole(links) => Some(core::Topology::new(id, links)),
        };
        if let Some(topology) = topology {
            let mut outbox = Outbox::default();
            started.handle(at, Input::Topology(topology), &mut outbox);
            debug_assert!(outbox.is_empty(), "a topology causes no messages");
        }
        started.set_zones(self.zones.clone());
        self.world.start(node, at, Core(started));
        self.census.on_start(at);
    }

    fn kill(&mut self, node: usize) {
        if self.world.kill(node).is_some() {
            self.lives[node] += 1;
            self.census.on_death(self.world.now(), node);
        }
    }

    fn on_fault(&mut self, changes: Vec<Change>) {
        self.outside += 1;
        let now = self.world.now();
        if now > self.main {
            self.last_fault = Some(now);
        }
        for change in changes {
            match change {
                Change::Kill(node) => self.kill(node),
                Change::Restart(node) => self.start(node, now),
                Change::Pause(node) => self.world.pause(node),
                Change::Resume(node) => self.world.resume(node),
            }
            // The next change may kill a node with new values.
            self.take_reports();
        }
    }

    /// A client gives a value to the next node that is running.
    fn on_broadcast(&mut self) {
        self.outside += 1;
        let wanted = self.scenario.broadcasts[self.next_broadcast].node;
        self.next_broadcast += 1;
        let Some(node) = self.world.running_from(wanted).next() else {
            self.unplaced += 1;
            return;
        };
        let number = self.census.on_broadcast(self.world.now());
        let value = format!("{number:<width$}", width = self.scenario.value_bytes);
        let payload = Payload::new(value.as_bytes());
        self.world.act(node, |node, turn| node.give(Input::Broadcast(payload), turn));
    }
}
