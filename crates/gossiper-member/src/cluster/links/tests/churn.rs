//! Generated operations and faults. After each round of them, the cluster must [settle](rules::check_settled).

use super::network::{Folder, Network, SECRET};
use super::*;
use crate::model::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);
/// How long a cluster may take to settle. Dials to many silent members time out one after another.
const SETTLES_WITHIN: Duration = Duration::from_secs(180);

/// One thing that happens to a settled cluster.
#[derive(Clone, Copy, Debug)]
enum Operation {
    Join,
    Leave,
    Crash,
    Move,
    Visit,
    WaitADay,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Stop,
    Restart(Change),
    Split,
    Reunite,
    Disconnect,
    Block,
    ToggleStoring,
    AddSecret,
    CopyFolder,
    Repair,
}

/// The difference that a node has after its restart.
#[derive(Clone, Copy, Debug)]
enum Change {
    Folder,
    Address,
    Zone,
    Nothing,
}

const OPERATIONS: [Operation; 8] = {
    use Operation::*;
    [Join, Join, Leave, Crash, Crash, Move, Visit, WaitADay]
};

const FAULTS: [Fault; 13] = {
    use Fault::*;
    [
        Stop,
        Restart(Change::Folder),
        Restart(Change::Address),
        Restart(Change::Zone),
        Restart(Change::Nothing),
        Split,
        Reunite,
        Disconnect,
        Block,
        ToggleStoring,
        AddSecret,
        CopyFolder,
        Repair,
    ]
};

struct Churn {
    network: Network,
    has_zones: bool,
    /// The last number of a member.
    number: u64,
    /// The names that the cluster had a reason to take off its list.
    removable: BTreeSet<String>,
}

impl Churn {
    fn below(&mut self, end: usize) -> usize {
        self.network.random.index(end)
    }

    fn any(&mut self, hosts: &[usize]) -> usize {
        self.network.random.pick(hosts)
    }

    /// The settings of the host with this index, with a new number and a new address.
    fn settings(&mut self, at: usize) -> Member {
        self.number += 1;
        let zone = ["asia", "eu", "us", ""][self.below(4)].parse().ok().filter(|_| self.has_zones);
        let addresses = vec![format!("n{at}:{}", self.number)];
        Member { addresses, ..member(&format!("n{at}"), self.number) }.in_zone(zone)
    }

    fn add(&mut self, seed: Option<usize>) -> usize {
        let me = self.settings(self.network.hosts.len());
        self.network.add(me, seed)
    }

    /// Starts new nodes, each of which joins an earlier one.
    fn found(&mut self, count: usize) {
        for at in 0..count {
            let seed = (at > 0).then(|| self.below(at));
            self.add(seed);
            self.network.start(at);
        }
    }

    /// Starts the first nodes of a stored list, whose other members are gone for good.
    fn restore(&mut self, running: usize, listed: usize, is_sparse: bool, has_seeds: bool) {
        for at in 0..running {
            let seed = (at > 0 && has_seeds).then(|| self.below(at));
            self.add(seed);
        }
        let mut list = Vec::from_iter(self.network.hosts.iter().map(|host| host.me.clone()));
        for at in running..listed {
            let is_down = is_sparse && self.below(10) > 0;
            list.push(Member { is_down, ..self.settings(1_000 + at) });
        }
        let folder = Folder { list: members::encode(&list).into(), is_sparse };
        for at in 0..running {
            self.network.hosts[at].folder = folder.clone();
            self.network.start(at);
        }
    }

    /// Waits until the cluster has settled, and no more connections begin.
    fn settle(&mut self) {
        let network = &mut self.network;
        network.hosts.iter_mut().for_each(|host| host.dialed.clear());
        let end = network.now + SETTLES_WITHIN;
        let mut guard = Guard::default();
        loop {
            guard.step();
            let connections = network.connections;
            network.run(IDLE_TIMEOUT + SECOND);
            let outcome = match network.connections - connections {
                0 => rules::check_settled(network),
                count => Err(format!("{count} more connections were opened")),
            };
            match outcome {
                Ok(()) => break,
                Err(complaint) => assert!(network.now < end, "{complaint}"),
            }
        }
        for at in network.running() {
            network.hosts[at].take_events();
            let mut gone = network.hosts[at].links().members().records().filter(|it| it.has_left);
            assert_eq!(gone.find(|it| !self.removable.contains(&it.name)), None, "at n{at}");
        }
    }

    /// Which of these nodes list a member, and whether as up.
    fn views(&self, group: &[usize], name: &str) -> BTreeSet<Option<bool>> {
        let lists = group.iter().map(|&at| self.network.hosts[at].links().members());
        lists.map(|it| it.status().find(|it| it.member.name == name).map(|it| it.is_up)).collect()
    }

    /// Does one thing to a settled cluster, and checks that it takes effect soon.
    fn operate(&mut self) {
        let groups = rules::groups(&self.network);
        let Some(group) = groups.into_iter().max_by_key(Vec::len).filter(|it| it.len() > 1) else {
            return;
        };
        let at = self.any(&group);
        let others = Vec::from_iter(group.iter().copied().filter(|&other| other != at));
        let (other, name) = (self.any(&others), self.network.hosts[at].me.name.clone());
        let operation = self.network.random.pick(&OPERATIONS);
        println!("{operation:?} at n{at} with n{other}");
        match operation {
            Operation::Join => self.join(at),
            Operation::Leave => {
                self.removable.insert(name.clone());
                self.network.call(at, Links::leave);
                self.network.run(SECOND / 10);
                self.network.stop(at, Duration::ZERO);
                self.network.run(SOON);
                assert_eq!(self.views(&others, &name), [None].into(), "it has left");
            }
            Operation::Crash => self.crash(at, &others),
            Operation::Move => {
                let addresses = self.settings(at).addresses;
                self.network.hosts[at].me.addresses.clone_from(&addresses);
                self.network.call(at, |it, now| it.set_addresses(addresses.clone(), now));
                self.network.run(2 * SECOND);
                for &other in &others {
                    let record = self.network.hosts[other].links().members().get(&name);
                    assert_eq!(record.map(|it| &it.addresses), Some(&addresses), "at n{other}");
                }
            }
            Operation::Visit => {
                let Member { number, key, .. } = self.network.hosts[other].me;
                // A dial from the time of a fault can still be waiting for its timeout.
                let is_redialing = self.network.hosts[at].links().failed_keys().contains(&key);
                let first = if is_redialing { 12 * SECOND } else { 2 * SECOND };
                self.network.call(at, |it, now| it.visit(number, now));
                for time in [first, 22 * SECOND - first] {
                    self.network.run(time);
                    assert!(self.network.hosts[at].wire_to(other).is_some(), "it visits");
                }
            }
            Operation::WaitADay => self.wait_a_day(),
        }
    }

    /// A new node finds its seed, and takes the cluster's shape.
    fn join(&mut self, seed: usize) {
        let new = self.add(Some(seed));
        self.network.start(new);
        self.network.run(SECOND);
        let [own, theirs] = [new, seed].map(|at| self.network.hosts[at].links());
        assert!(theirs.members().contains(own.members().me().number), "it has joined");
        assert_eq!(own.shape() == Shape::Mesh, theirs.shape() == Shape::Mesh);
    }

    /// All see a crash once the connections time out. Only then can an operator remove the member.
    fn crash(&mut self, at: usize, others: &[usize]) {
        let (other, name) = (self.any(others), self.network.hosts[at].me.name.clone());
        self.network.call(other, |it, now| it.forget(&name, now));
        assert_eq!(self.views(others, &name), [Some(true)].into(), "it still runs");
        self.network.stop(at, IDLE_TIMEOUT);
        self.network.run(IDLE_TIMEOUT + 2 * SECOND);
        assert_eq!(self.views(others, &name), [Some(false)].into(), "it has crashed");
        if self.below(2) == 0 {
            self.settle();
            self.removable.insert(name.clone());
            self.network.call(other, |it, now| it.forget(&name, now));
            self.network.run(SOON);
            assert_eq!(self.views(others, &name), [None].into(), "it was forgotten");
        }
    }

    /// After a day, a group lists only its own members.
    fn wait_a_day(&mut self) {
        let groups = rules::groups(&self.network);
        for group in &groups {
            let statuses = self.network.hosts[group[0]].links().members().status();
            self.removable.extend(statuses.filter(|it| !it.is_up).map(|it| it.member.name.clone()));
        }
        self.network.now += Duration::from_hours(25);
        self.network.run(SECOND);
        for group in &groups {
            for &at in group {
                assert_eq!(self.network.hosts[at].links().members().count(), group.len(), "n{at}");
            }
        }
    }

    /// Causes or ends a fault, whether or not the cluster has settled.
    fn disturb(&mut self) {
        let count = self.network.hosts.len();
        let (at, other) = (self.below(count), self.below(count));
        let fault = match self.network.random.pick(&FAULTS) {
            Fault::ToggleStoring | Fault::AddSecret | Fault::CopyFolder
                if self.network.hosts[at].links.is_none() =>
            {
                Fault::Repair
            }
            fault => fault,
        };
        println!("{fault:?} at n{at} with n{other}");
        let noticed_after = IDLE_TIMEOUT * self.below(2) as u32;
        match fault {
            Fault::Stop => self.network.stop(at, noticed_after),
            Fault::Restart(change) => {
                self.network.stop(at, noticed_after);
                self.reconfigure(at, change);
                self.network.start(at);
            }
            Fault::Split => {
                let one_in = [2, count][self.below(2)];
                for host in 0..count {
                    self.network.hosts[host].side = (host == at || self.below(one_in) == 0).into();
                }
                self.network.cut(IDLE_TIMEOUT, |it, from, to| !it.reaches(from, to));
            }
            Fault::Reunite => self.network.hosts.iter_mut().for_each(|host| host.side = 0),
            Fault::Disconnect => {
                self.network.cut(noticed_after, |_, from, to| from == at || to == at)
            }
            Fault::Block => {
                let peer = self.network.hosts[at].wires.values().next().map(|it| it.peer);
                self.network.blocked = Some([at, peer.unwrap_or(other)]);
                self.network.cut(IDLE_TIMEOUT, |it, from, to| !it.reaches(from, to));
                self.network.run(4 * SOON);
            }
            Fault::ToggleStoring => {
                self.network.call(at, |it, now| it.set_storing(!it.is_storing(), now));
            }
            Fault::AddSecret => {
                let secrets = vec![SECRET, Fingerprint(other as u64)];
                self.network.call(at, |it, now| it.set_secrets(secrets, now));
                self.network.call(at, Links::settle);
            }
            Fault::CopyFolder => self.copy(at),
            Fault::Repair => self.repair(),
        }
    }

    /// Changes one thing about a stopped node, or nothing.
    fn reconfigure(&mut self, at: usize, change: Change) {
        let (new, seed) = (self.settings(at), self.below(self.network.hosts.len()));
        let host = &mut self.network.hosts[at];
        match change {
            Change::Folder => {
                (host.me.number, host.folder) = (new.number, Folder::default());
                host.seed = host.seed.or((seed != at).then_some(seed));
            }
            Change::Address => host.me.addresses = new.addresses,
            Change::Zone => host.me.placement = new.placement,
            Change::Nothing => {}
        }
    }

    /// Starts a copy of a running node's folder under another name.
    fn copy(&mut self, original: usize) {
        let copy = self.add(Some(original));
        let (old, new) = (&self.network.hosts[original], &self.network.hosts[copy].me);
        let note = old.links().members().encode(self.network.now);
        let mut list = members::decode(note.clone()).unwrap().0;
        members::rename(&mut list, old.me.number, &new.name, new.number);
        let mut list = members::encode(&list);
        Identity::from_note(note).unwrap().put_in_note(&mut list);
        self.removable.insert(old.me.name.clone());
        let is_sparse = old.links().shape() != Shape::Mesh;
        self.network.hosts[copy].folder = Folder { list: list.into(), is_sparse };
        self.network.start(copy);
    }

    /// Ends all faults.
    fn repair(&mut self) {
        for at in 0..self.network.hosts.len() {
            self.network.hosts[at].side = 0;
            match self.network.hosts[at].links.as_ref().map(Links::is_storing) {
                None => self.network.start(at),
                Some(false) => self.network.call(at, |it, now| it.set_storing(true, now)),
                Some(true) => {}
            }
        }
    }

    fn play(&mut self, rounds: usize) {
        self.settle();
        for _ in 0..rounds {
            self.operate();
            self.settle();
            for _ in 0..=self.below(3) {
                self.disturb();
                let pause = [0, 20, 300, 3_000, 12_000][self.below(5)];
                self.network.run(Duration::from_millis(pause));
            }
            self.network.blocked = None;
            self.settle();
        }
        println!("all faults end");
        self.repair();
        self.settle();
    }
}

/// Plays some rounds for each seed, with the cluster that `begin` starts.
fn churn(seeds: impl IntoIterator<Item = u64>, rounds: usize, begin: impl Fn(&mut Churn)) {
    for_seeds(seeds, |seed| {
        let mut churn = Churn {
            network: Network::new(seed),
            has_zones: seed % 3 > 0,
            number: 0,
            removable: BTreeSet::new(),
        };
        begin(&mut churn);
        churn.play(rounds);
    });
}

#[test]
fn a_small_cluster_settles_after_any_churn() {
    churn(0..20, 5, |churn| {
        let count = 2 + churn.below(5);
        churn.found(count);
    });
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_a_full_mesh_settles_after_any_churn() {
    churn(100..110, 6, |churn| {
        let count = 7 + churn.below(10);
        churn.found(count);
    });
}

/// Members that are gone make the list long at little cost. Its length is near a change of the shape.
#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_the_rest_of_a_large_cluster_settles_after_any_churn() {
    churn((0..14).chain([17_990_780_002_052, 17_991_237_090_980]), 4, |churn| {
        let (listed, is_sparse) = [(65, true), (70, true), (90, true), (80, false)][churn.below(4)];
        churn.restore(if is_sparse { 10 } else { 4 }, listed, is_sparse, true);
    });
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_a_large_cluster_settles_after_any_churn() {
    churn(0..2, 3, |churn| {
        let has_seeds = churn.below(2) == 0;
        churn.restore(70, 70, true, has_seeds);
    });
}
