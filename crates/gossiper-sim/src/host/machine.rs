//! A process as a player of the world, and snapshots of it.
//!
//! A node can't be cloned. So a snapshot has the disk that the node started with and all inputs
//! since, and restoring it plays them again.

use std::io;
use std::time::Duration;

use gossiper_core::Instant;

use super::process::Process;
use super::sockets::Datagram;
use super::zones::Backbone;
use super::{Access, Faulty, Input, Report, Setup, Traffic};
use crate::scenario::{Incident, What};
use gossiper_world::fault::FaultPlan;
use gossiper_world::network::{Latency, Sites};
use gossiper_world::seed::Stream;
use gossiper_world::world::{Course, Event, Player, Turn, World};

/// The network between the machines.
pub(crate) struct Network {
    /// The incidents that haven't ended.
    pub(crate) incidents: Vec<Incident>,
    pub(crate) random: Stream,
    pub(crate) traffic: Traffic,
    pub(crate) backbone: Backbone,
    /// Each datagram waits there with the time that it needs afterwards, besides the world's latency.
    pub(crate) access: Access<(Duration, Datagram)>,
    /// The size of all datagrams to each machine.
    pub(crate) received_bytes: Vec<u64>,
}

impl Network {
    pub(crate) fn world(
        nodes: usize,
        latency: Latency,
        sites: Option<Sites>,
        kbit: Option<u64>,
        seed: u64,
    ) -> World<Machine> {
        let course = Course {
            nodes,
            seed,
            latency,
            sites,
            bandwidth: kbit.map(|kbit| kbit * 1_000),
            tick: Duration::from_millis(1),
            faults: FaultPlan::new(nodes, Vec::new()).expect("it is empty"),
            faults_from: Instant::START,
        };
        let random = Stream::new(seed, "losses");
        let (traffic, backbone) = Default::default();
        let (incidents, access, received_bytes) = (vec![], Access::new(vec![]), vec![0; nodes]);
        let network = Self { incidents, random, traffic, backbone, access, received_bytes };
        World::new(course, vec![network])
    }

    /// Sends on the datagrams that have passed the machines' links.
    pub(crate) fn release(world: &mut World<Machine>) {
        let now = world.now();
        while let Some(((from, to), (wait, datagram))) = world.shared_mut().access.pop(now) {
            world.send_from(from, to, wait, datagram);
        }
    }

    fn loses(&mut self, from: usize, to: usize) -> bool {
        self.incidents.iter().any(|&Incident { machine, what, .. }| match what {
            What::CutOff => from == machine || to == machine,
            What::Split => (from <= machine) != (to <= machine),
            What::Loss(percent) => self.random.below(100) < u64::from(percent),
            _ => false,
        })
    }
}

/// A machine with its memory.
#[derive(Clone)]
pub(crate) struct Snapshot {
    pub(crate) setup: Setup,
    disk: Faulty,
    inputs: Vec<(Instant, Input)>,
    uptime: Instant,
}

pub(crate) struct Machine {
    pub(crate) process: Process,
    /// The size of all its datagrams.
    pub(crate) sent_bytes: u64,
    /// How far the world's clock is ahead of the process's, which begins at zero.
    lag: Duration,
    /// Only if the scenario takes a snapshot of this machine.
    recording: Option<Snapshot>,
}

impl Machine {
    pub(crate) fn start(setup: Setup, disk: &Faulty, now: Instant) -> io::Result<Self> {
        let saves = |it: &Incident| it.machine == setup.place && it.what == What::Snapshot;
        let recording = setup.scenario.incidents.iter().any(saves).then(|| Snapshot {
            setup: setup.clone(),
            disk: disk.fork(),
            inputs: Vec::new(),
            uptime: Instant::START,
        });
        Ok(Self {
            process: Process::start(setup, disk)?,
            sent_bytes: 0,
            lag: now - Instant::START,
            recording,
        })
    }

    pub(crate) fn snapshot(&self, now: Instant) -> Option<Snapshot> {
        Some(Snapshot { uptime: self.uptime(now), ..self.recording.clone()? })
    }

    /// Returns the machine as it was, and its disk.
    pub(crate) fn restore(snapshot: Snapshot, now: Instant) -> (Self, Faulty) {
        let _silence = tracing::subscriber::set_default(tracing::subscriber::NoSubscriber::new());
        let disk = snapshot.disk.fork();
        let mut process = Process::start(snapshot.setup.clone(), &disk).expect("it started before");
        for (at, input) in &snapshot.inputs {
            process.handle(*at, input.clone(), &mut Traffic::default());
            process.sockets.outbox.clear();
            process.reports.clear();
        }
        (
            Self { process, sent_bytes: 0, lag: now - snapshot.uptime, recording: Some(snapshot) },
            disk,
        )
    }

    fn uptime(&self, now: Instant) -> Instant {
        Instant::START + (now - Instant::START - self.lag)
    }

    pub(crate) fn pass(&mut self, input: Input, turn: &mut Turn<'_, Self>) {
        let now = self.uptime(turn.now);
        if let Some(recording) = &mut self.recording {
            recording.inputs.push((now, input.clone()));
        }
        self.process.handle(now, input, &mut turn.shared.traffic);
        for (to, datagram) in self.process.sockets.outbox.drain(..) {
            self.sent_bytes += datagram.size();
            if turn.shared.loses(turn.node, to) {
                continue;
            }
            let Network { backbone, incidents, access, received_bytes, .. } = &mut *turn.shared;
            let (pair, bytes) = ((turn.node, to), datagram.size());
            let Some(wait) = backbone.pass(pair, bytes, incidents, turn.now) else { continue };
            let wait = wait + access.delay(pair);
            received_bytes[to] += bytes;
            if access.has_links() && !datagram.skips_queue() {
                access.push(pair, bytes, (wait, datagram), turn.now);
            } else {
                turn.send_queued(to, bytes, wait, datagram);
            }
        }
        self.process.reports.drain(..).for_each(|report| turn.report(report));
    }
}

impl Player for Machine {
    type Message = Datagram;
    type Report = Report;
    type Shared = Network;

    fn handle(&mut self, event: Event<Datagram>, turn: &mut Turn<'_, Self>) {
        let input = match event {
            Event::Wakeup => Input::Wakeup,
            Event::Received { from, message } => Input::Received { from, datagram: message },
        };
        self.pass(input, turn);
    }

    fn next_wakeup(&self) -> Option<Instant> {
        Some(self.process.next_wakeup() + self.lag)
    }
}
