//! Hosts for links, on a network with delays, timeouts, and partitions.

use bytes::Bytes;

use super::rules::Told;
use super::*;

/// The secret that all hosts have.
pub(super) const SECRET: Fingerprint = Fingerprint(0);

/// One end of a connection.
pub(super) struct Wire {
    pub(super) peer: usize,
    pub(super) greeting: Greeting,
    /// Whether this end has last said that it needs the connection.
    pub(super) is_needed: bool,
}

/// The data that a node keeps on its disk.
#[derive(Clone, Default)]
pub(super) struct Folder {
    pub(super) list: Bytes,
    pub(super) is_sparse: bool,
}

/// A machine. Others reach it at the address in its record, and by its name.
pub(super) struct Host {
    /// Its settings, as a first record.
    pub(super) me: Member,
    /// The host that it joins.
    pub(super) seed: Option<usize>,
    /// Hosts on different sides can't reach each other.
    pub(super) side: u32,
    pub(super) folder: Folder,
    pub(super) incarnation: u64,
    /// `None` while the node doesn't run.
    pub(super) links: Option<Links>,
    pub(super) wires: BTreeMap<usize, Wire>,
    pub(super) told: Told,
    /// The keys that it has dialed since the test last cleared this.
    pub(super) dialed: BTreeSet<Key>,
    wakes_at: Option<Instant>,
}

impl Host {
    pub(super) fn links(&self) -> &Links {
        self.links.as_ref().expect("the node runs")
    }

    pub(super) fn wire_to(&self, peer: usize) -> Option<&Wire> {
        self.wires.values().find(|wire| wire.peer == peer)
    }

    /// Passes the events on, and checks them.
    pub(super) fn take_events(&mut self) {
        let links = self.links.as_mut().expect("the node runs");
        links.events().into_iter().for_each(|event| self.told.take(event));
        self.told.check(links, &self.wires);
    }
}

/// Something that happens at a host.
enum Step {
    Wake,
    /// Its dial arrives at the other end, with its greeting.
    Arrive(Key, Vec<String>, Greeting),
    /// The other end's greeting arrives.
    Answer(usize, Wire),
    Fail(Key),
    Receive(usize, Output),
    Closed(usize),
}

pub(super) struct Network {
    pub(super) hosts: Vec<Host>,
    pub(super) now: Instant,
    pub(super) random: Random,
    /// Two hosts that can't reach each other, although all others reach both.
    pub(super) blocked: Option<[usize; 2]>,
    /// How many connections were opened.
    pub(super) connections: usize,
    latency: Duration,
    /// How long it takes until a dial fails.
    timeout: Duration,
    /// The connections that carry nothing anymore.
    broken: BTreeSet<usize>,
    /// Each step has the index of its host, and the incarnation that it is meant for.
    steps: BTreeMap<(Instant, usize), (usize, u64, Step)>,
    scheduled: usize,
}

impl Network {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random(crate::model::random::hash(seed, 1));
        let latency = Duration::from_millis(1 + u64::from(random.below(30)));
        Self {
            hosts: Vec::new(),
            now: now().at,
            timeout: if random.chance(3) { latency } else { DIAL_TIMEOUT },
            random,
            blocked: None,
            connections: 0,
            latency,
            broken: BTreeSet::new(),
            steps: BTreeMap::new(),
            scheduled: 0,
        }
    }

    pub(super) fn add(&mut self, me: Member, seed: Option<usize>) -> usize {
        self.hosts.push(Host {
            me,
            seed,
            side: seed.map_or(0, |seed| self.hosts[seed].side),
            folder: Folder::default(),
            incarnation: 0,
            links: None,
            wires: BTreeMap::new(),
            told: Told::default(),
            dialed: BTreeSet::new(),
            wakes_at: None,
        });
        self.hosts.len() - 1
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|&at| self.hosts[at].links.is_some()).collect()
    }

    pub(super) fn reaches(&self, from: usize, to: usize) -> bool {
        let is_open = |at: usize| self.hosts[at].links.as_ref().is_some_and(Links::is_storing);
        self.hosts[from].side == self.hosts[to].side
            && self.blocked.is_none_or(|pair| pair != [from, to] && pair != [to, from])
            && is_open(from)
            && is_open(to)
    }

    /// Starts a node from its folder.
    pub(super) fn start(&mut self, at: usize) {
        let seed = self.hosts[at].seed.map(|seed| self.hosts[seed].me.clone());
        let (host, time) = (&mut self.hosts[at], self.now);
        let Folder { list, is_sparse } = host.folder.clone();
        let (stored, absences) = members::decode(list.clone()).unwrap();
        host.incarnation += 1;
        let (me, random) = (host.me.clone(), self.random.bits().into());
        let mut links = Links::new(me, host.incarnation, stored, random, time);
        let identity = Identity::from_note(list).unwrap_or_default();
        links.set_cluster(members::Cluster::new(identity, false, false, Clock::start(None, now())));
        links.set_secrets(vec![SECRET], time);
        links.resume(&absences, is_sparse, time);
        if (65..=80).contains(&links.members().count()) {
            assert_eq!(links.shape() != Shape::Mesh, is_sparse, "a restart changes the shape");
        }
        match seed {
            Some(Member { name, key, .. }) if self.random.chance(2) => links.join(key, name, time),
            Some(Member { name, key, .. }) => links.join_as(Some(&name), key, name.clone(), time),
            None => {}
        }
        (host.told, host.wakes_at) = (Told::new(&links), None);
        host.links = Some(links);
        self.call(at, |_, _| ());
    }

    /// Stops a node, and checks that it does nothing more. Its peers notice the stop after this time.
    pub(super) fn stop(&mut self, at: usize, noticed_after: Duration) {
        self.cut(noticed_after, |_, from, to| from == at || to == at);
        let host = &mut self.hosts[at];
        let Some(mut links) = host.links.take() else { return };
        host.folder.list = links.members().encode(self.now);
        host.folder.is_sparse = links.shape() != Shape::Mesh;
        links.close();
        links.wake_up(self.now + SOON);
        assert_eq!(links.outputs(), [], "a closed node still dials or sends");
        assert!(host.wires.values().all(|it| !links.is_connected(it.greeting.member.key)));
        let late = Greeting { member: member("late", 1 << 60), ..links.greeting(self.now) };
        assert!(links.connected(usize::MAX, late, false, self.now).is_err());
        host.wires.clear();
    }

    /// Breaks the connections between some hosts. Each end notices that within this time.
    pub(super) fn cut(&mut self, within: Duration, is_cut: impl Fn(&Self, usize, usize) -> bool) {
        for at in 0..self.hosts.len() {
            let wires = self.hosts[at].wires.iter().map(|(&id, wire)| (id, wire.peer));
            for (id, peer) in Vec::from_iter(wires.filter(|it| is_cut(self, at, it.1))) {
                if self.broken.insert(id) {
                    for end in [at, peer] {
                        let delay = 2 * self.latency + within.mul_f64(self.random.share());
                        self.schedule(end, delay, Step::Closed(id));
                    }
                }
            }
        }
    }

    fn schedule(&mut self, at: usize, delay: Duration, step: Step) {
        self.scheduled += 1;
        let step = (at, self.hosts[at].incarnation, step);
        self.steps.insert((self.now + delay, self.scheduled), step);
    }

    /// Calls a method of a node's links, and carries out their outputs.
    pub(super) fn call<T>(&mut self, at: usize, call: impl FnOnce(&mut Links, Instant) -> T) -> T {
        let result = call(self.hosts[at].links.as_mut().expect("the node runs"), self.now);
        self.carry_out(at);
        result
    }

    fn carry_out(&mut self, at: usize) {
        for output in self.hosts[at].links.as_mut().expect("the node runs").outputs() {
            match output {
                Output::Dial { key, hosts } => {
                    rules::check_dial(self, at, key, &hosts);
                    self.dial(at, key, hosts);
                }
                Output::Close { connection, .. } => {
                    if let Some(wire) = self.hosts[at].wires.remove(&connection) {
                        self.send(wire.peer, connection, Step::Closed(connection));
                    }
                }
                Output::Tell { to, .. } | Output::Need { to, .. } | Output::Identity { to, .. } => {
                    let host = &mut self.hosts[at];
                    let Some(id) = host.links().connection_to(to) else { continue };
                    let wire = host.wires.get_mut(&id).expect("a link has a connection");
                    if let Output::Need { is_needed, .. } = output {
                        wire.is_needed = is_needed;
                    }
                    let peer = wire.peer;
                    self.send(peer, id, Step::Receive(id, output));
                }
            }
        }
        let host = &mut self.hosts[at];
        if let Shape::Sparse { uplink: Some(uplink) } = host.links().shape()
            && let Some(id) = host.links().connection_to(uplink)
        {
            assert!(host.wires[&id].is_needed, "n{at} lets its uplink go before it has another");
        }
        if self.random.chance(host.links().members().count() as u32) {
            host.take_events();
        }
        let next = host.links().next_wakeup();
        if host.wakes_at.is_none_or(|planned| next < planned) {
            host.wakes_at = Some(next);
            self.schedule(at, next.saturating_duration_since(self.now), Step::Wake);
        }
    }

    fn dial(&mut self, at: usize, key: Key, hosts: Vec<String>) {
        self.hosts[at].dialed.insert(key);
        let greeting = self.hosts[at].links().greeting(self.now);
        self.schedule(at, self.latency, Step::Arrive(key, hosts, greeting));
    }

    fn send(&mut self, to: usize, id: usize, step: Step) {
        if !self.broken.contains(&id) {
            self.schedule(to, self.latency, step);
        }
    }

    /// Offers a node a connection.
    fn connect(&mut self, at: usize, id: usize, wire: Wire, is_dialer: bool) -> Result<(), Reason> {
        let host = &mut self.hosts[at];
        let links = host.links.as_mut().expect("the node runs");
        let number = links.connected(id, wire.greeting.clone(), is_dialer, self.now)?;
        assert_eq!(number, wire.greeting.member.number);
        host.wires.insert(id, wire);
        Ok(())
    }

    fn arrive(&mut self, from: usize, key: Key, hosts: &[String], greeting: Greeting) {
        let is_there = |me: &Member| {
            me.key == key && hosts.iter().any(|it| *it == me.name || me.addresses.contains(it))
        };
        let to = self.hosts.iter().position(|host| is_there(&host.me));
        let Some(to) = to.filter(|&to| self.reaches(from, to)) else {
            return self.schedule(from, self.timeout, Step::Fail(key));
        };
        let (id, answer) = (self.scheduled, self.hosts[to].links().greeting(self.now));
        let answer = Step::Answer(id, Wire { peer: to, greeting: answer, is_needed: true });
        match self.connect(to, id, Wire { peer: from, greeting, is_needed: true }, false) {
            Ok(()) => {
                self.connections += 1;
                self.send(from, id, answer);
            }
            Err(Reason::Replaced) => {
                self.send(from, id, answer);
                self.send(from, id, Step::Closed(id));
            }
            Err(_) => self.send(from, id, Step::Fail(key)),
        }
        self.carry_out(to);
    }

    fn take_step(&mut self, at: usize, step: Step) {
        match step {
            Step::Wake if self.hosts[at].wakes_at.is_some_and(|it| it <= self.now) => {
                self.hosts[at].wakes_at = None;
                self.call(at, Links::wake_up);
                assert!(self.hosts[at].wakes_at > Some(self.now), "n{at} leaves due work undone");
            }
            Step::Wake => {}
            Step::Arrive(key, hosts, greeting) => self.arrive(at, key, &hosts, greeting),
            Step::Answer(id, wire) => {
                let (peer, key) = (wire.peer, wire.greeting.member.key);
                if let Err(reason) = self.connect(at, id, wire, true) {
                    self.send(peer, id, Step::Closed(id));
                    self.call(at, |it, now| it.failed(key, &[], &Failure::Refused(reason), now));
                }
                self.carry_out(at);
            }
            Step::Fail(key) => {
                self.call(at, |it, now| it.failed(key, &[], &Failure::Other(String::new()), now));
            }
            Step::Closed(id) => {
                if let Some(wire) = self.hosts[at].wires.remove(&id) {
                    self.call(at, |it, now| it.closed(wire.greeting.member.number, id, now));
                }
            }
            Step::Receive(id, packet) => self.receive(at, id, packet),
        }
    }

    fn receive(&mut self, at: usize, id: usize, packet: Output) {
        let host = &self.hosts[at];
        let Some(from) = host.wires.get(&id).map(|it| it.greeting.member.number) else { return };
        match packet {
            Output::Tell { members, .. } => {
                assert_eq!(self.call(at, |it, now| it.learn(from, members, now)), 0, "refused");
            }
            Output::Need { is_needed, .. } => {
                self.call(at, |it, now| it.on_need(from, is_needed, now));
            }
            Output::Identity { identity, .. } => {
                self.call(at, |it, now| it.on_identity(from, identity, now));
            }
            _ => {}
        }
    }

    /// Lets this much time pass.
    pub(super) fn run(&mut self, time: Duration) {
        let (end, mut guard) = (self.now + time, Guard::default());
        while let Some(first) = self.steps.first_entry().filter(|it| it.key().0 <= end) {
            guard.step();
            self.now = self.now.max(first.key().0);
            let (at, incarnation, step) = first.remove();
            if self.hosts[at].incarnation == incarnation && self.hosts[at].links.is_some() {
                self.take_step(at, step);
            }
        }
        self.now = end;
    }
}
