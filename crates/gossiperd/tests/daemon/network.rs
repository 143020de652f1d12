//! A cluster on a network of its own, which loses packets, splits, and is cut in one direction,
//! while nodes are killed under load.
//!
//! Each node runs in its own network namespace. This takes Linux, root, `ip`, `tc`, and `nft`.

mod diagnosis;
mod life;
mod operations;
mod zones;

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::process::{self, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::json;

use crate::skip;
use crate::support::{Api, Cluster, Event, GOSSIPERD, Node, wait_until};

/// All nodes are connected to a bridge, which has a namespace for itself and for the clients. The
/// narrow links delay packets under load.
const SETUP: &str = "
    ip -n $net-0 link add hub type bridge
    ip -n $net-0 addr add 10.0.0.254/24 dev hub
    ip -n $net-0 link set hub up
    for i in $(seq $count); do
        ip netns add $net-$i
        ip -n $net-0 link add v$i type veth peer name eth0 netns $net-$i
        ip -n $net-0 link set v$i master hub up
        ip -n $net-$i addr add 10.0.0.$i/24 dev eth0
        ip -n $net-$i link set eth0 up
        tc -n $net-$i qdisc add dev eth0 root tbf rate 20mbit burst 32kb latency 100ms
    done";

/// The network. Its namespaces are removed at the end.
pub(crate) struct Network {
    name: String,
    count: usize,
}

impl Network {
    /// Returns `None` if the system doesn't allow namespaces.
    #[track_caller]
    pub(crate) fn start(count: usize) -> Option<Self> {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        if !skip::has_programs(&["ip", "tc", "nft"]) {
            return None;
        }
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let network = Self { name: format!("gsp-{}-{number}", process::id()), count };
        let hub = format!("{}-0", network.name);
        let probe = format!("ip netns add {hub} && ip netns exec {hub} nft list ruleset");
        if !Command::new("sh").args(["-c", &probe]).status().unwrap().success() {
            skip::for_lack_of("root and network namespaces");
            return None;
        }
        let mut setup = Command::new("sh");
        let setup = setup.args(["-ec", SETUP]).env("net", &network.name);
        assert!(setup.env("count", count.to_string()).status().unwrap().success());
        // From here on, this thread is in the namespace of the bridge, and so are those that it starts.
        let hub = File::open(format!("/run/netns/{hub}")).unwrap();
        move_into_link_name_space(hub.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        network.cut(|_, _| false);
        Some(network)
    }

    /// From now on, exactly these packets get lost: 2 % of all, and those between the nodes for
    /// which `is_cut(from, to)`. Nodes count from 1.
    pub(crate) fn cut(&self, is_cut: impl Fn(usize, usize) -> bool) {
        for to in 1..=self.count {
            let from = (1..=self.count).filter(|&from| is_cut(from, to));
            let from: Vec<_> = from.map(|from| format!("10.0.0.{from},")).collect();
            let cut = match &from[..] {
                [] => String::new(),
                from => format!("meta l4proto udp ip saddr {{ {} }} drop", from.concat()),
            };
            let rules = format!(
                "flush ruleset
                table ip faults {{
                    chain input {{
                        type filter hook input priority 0;
                        meta l4proto udp numgen random mod 100 < 2 drop
                        {cut}
                    }}
                }}"
            );
            let namespace = format!("{}-{to}", self.name);
            let mut nft = Command::new("ip");
            let nft = nft.args(["netns", "exec", &namespace, "nft", "-f", "-"]);
            let mut nft = nft.stdin(Stdio::piped()).spawn().unwrap();
            nft.stdin.take().unwrap().write_all(rules.as_bytes()).unwrap();
            assert!(nft.wait().unwrap().success(), "{rules}");
        }
    }

    pub(crate) fn node(&self, cluster: &Cluster, number: usize, arguments: &[&str]) -> Node {
        self.node_of(GOSSIPERD, cluster, number, arguments)
    }

    fn node_of(&self, program: &str, cluster: &Cluster, number: usize, arguments: &[&str]) -> Node {
        let namespace = format!("{}-{number}", self.name);
        let program = ["ip", "netns", "exec", &namespace, program];
        let (listen, http) = (format!("10.0.0.{number}:7000"), format!("10.0.0.{number}:8080"));
        let token = cluster.path("token");
        let common = ["--listen", &listen, "--http", &http, "--token-file", &token];
        // Each but the first joins its predecessor.
        let join = format!("n{0}@10.0.0.{0}:7000", number - 1);
        let join = if number > 1 { &["--join", &join][..] } else { &[] };
        cluster.node_with(&program, &format!("n{number}"), &[&common, join, arguments].concat())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for number in 0..=self.count {
            let name = format!("{}-{number}", self.name);
            _ = Command::new("ip").args(["netns", "del", &name]).stderr(Stdio::null()).status();
        }
    }
}

/// Two clients of a node: one publishes numbers, and one subscribes to all that any node publishes.
/// Both go on when the node restarts.
struct Clients {
    name: String,
    api: Api,
    is_publishing: AtomicBool,
    is_over: AtomicBool,
    acknowledged: Mutex<BTreeSet<u64>>,
    received: Mutex<Received>,
}

#[derive(Default)]
struct Received {
    /// By publisher.
    numbers: BTreeMap<String, BTreeSet<u64>>,
    /// The highest number of each publisher before which the node may have stopped waiting for missing messages.
    given_up: BTreeMap<String, u64>,
    is_truncated: bool,
    /// Repeats, disorder, and unexpected events.
    faults: Vec<String>,
}

/// A node waits this long for a missing message. It then delivers `truncated` and the later messages, and the missing
/// message whenever that arrives. On a starved machine, a test's short faults can last that long.
const GIVES_UP_AFTER: Duration = Duration::from_secs(60);

impl Received {
    fn take(&mut self, event: &Event, now: SystemTime) {
        if event.kind == "truncated" {
            self.is_truncated = true;
            return;
        }
        let Some(publisher) = event.data["publisher"].as_str() else {
            self.faults.push(format!("{event:?}"));
            return;
        };
        let number = event.payload().trim_end().parse().unwrap();
        let numbers = self.numbers.entry(publisher.into()).or_default();
        let may_be_late = self.given_up.get(publisher).is_some_and(|&later| number < later);
        if let Some(highest) = numbers.last().filter(|&&highest| highest > number && !may_be_late) {
            self.faults.push(format!("{publisher}: {number} came after {highest}"));
        }
        if !numbers.insert(number) {
            self.faults.push(format!("{publisher}: {number} came twice"));
        }
        let published = UNIX_EPOCH + Duration::from_millis(event.data["time_ms"].as_u64().unwrap());
        if self.is_truncated && published + GIVES_UP_AFTER <= now {
            let given_up = self.given_up.entry(publisher.into()).or_default();
            *given_up = number.max(*given_up);
        }
    }

    fn faults(&self) -> Vec<&str> {
        let is_early = self.is_truncated && self.given_up.is_empty();
        let early = is_early.then_some("truncated came before any message had waited for a minute");
        self.faults.iter().map(String::as_str).chain(early).collect()
    }
}

impl Clients {
    fn start(node: &Node, pause: Duration) -> Arc<Self> {
        let clients = Arc::new(Self {
            name: node.name.clone(),
            api: node.api.clone(),
            is_publishing: AtomicBool::new(true),
            is_over: AtomicBool::new(false),
            acknowledged: Mutex::default(),
            received: Mutex::default(),
        });
        let (publisher, subscriber) = (clients.clone(), clients.clone());
        thread::spawn(move || publisher.publish(pause));
        thread::spawn(move || subscriber.subscribe());
        clients
    }

    fn publish(&self, pause: Duration) {
        for number in 0.. {
            if !self.is_publishing.load(Ordering::Relaxed) {
                return;
            }
            // Large messages take other ways than small ones.
            let width = if number % 10 == 0 { 10_000 } else { 1 };
            let answer =
                self.api.call("POST /v1/topics/load/messages", format!("{number:<width$}"));
            // A node that was killed may have stored the message or not.
            if answer.is_ok_and(|(status, _)| status == 201) {
                self.acknowledged.lock().unwrap().insert(number);
            }
            thread::sleep(pause);
        }
    }

    fn subscribe(&self) {
        let mut last = None;
        while !self.is_over.load(Ordering::Relaxed) {
            for event in self.api.events("load", last.as_deref()).into_iter().flatten() {
                self.received.lock().unwrap().take(&event, SystemTime::now());
                last = Some(event.id);
            }
            thread::sleep(Duration::from_millis(100));
        }
    }

    fn has_all_of(&self, other: &Self) -> bool {
        let received = self.received.lock().unwrap();
        let numbers = received.numbers.get(&other.name);
        numbers.is_some_and(|numbers| other.acknowledged.lock().unwrap().is_subset(numbers))
    }
}

/// All clients of a cluster.
struct Load(Vec<Arc<Clients>>);

impl Load {
    fn start(nodes: &[Node], pause: Duration) -> Self {
        Self(nodes.iter().map(|node| Clients::start(node, pause)).collect())
    }

    /// The network must be whole again, and all nodes up.
    fn finish(&self) {
        self.0.iter().for_each(|clients| clients.is_publishing.store(false, Ordering::Relaxed));
        for clients in &self.0 {
            for other in &self.0 {
                let what = format!("{} has all messages of {}", clients.name, other.name);
                wait_until(&what, || clients.has_all_of(other));
            }
        }
        let expected = &self.0[0].received;
        for clients in &self.0 {
            // Messages that were stored but not acknowledged reach all nodes, too.
            let is_equal = || {
                let expected = expected.lock().unwrap().numbers.clone();
                clients.received.lock().unwrap().numbers == expected
            };
            wait_until("all subscribers have the same", is_equal);
            let received = clients.received.lock().unwrap();
            let faults = received.faults();
            assert!(faults.is_empty(), "the subscriber of {}: {faults:?}", clients.name);
            assert!(!clients.acknowledged.lock().unwrap().is_empty());
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        for clients in &self.0 {
            clients.is_publishing.store(false, Ordering::Relaxed);
            clients.is_over.store(true, Ordering::Relaxed);
        }
    }
}

/// Runs a test in a thread that can stay in its namespace.
fn in_own_thread(test: impl FnOnce() + Send + 'static) {
    if let Err(panic) = thread::spawn(test).join() {
        std::panic::resume_unwind(panic);
    }
}

#[test]
fn the_clients_notice_repeats_and_disorder() {
    // The number 0 stands for `truncated`.
    let faults = |age: Duration, numbers: &[u64]| {
        let mut received = Received::default();
        for &number in numbers {
            let data = json!({ "publisher": "n1", "payload": number.to_string(), "time_ms": 0 });
            let kind = if number == 0 { "truncated" } else { "" }.into();
            received.take(&Event { kind, id: String::new(), data }, UNIX_EPOCH + age);
        }
        received.faults().len()
    };
    let cases = [&[1, 2, 4][..], &[1, 3, 2], &[1, 1], &[1, 0, 3, 2], &[1, 0, 3, 2, 2]];
    assert_eq!(cases.map(|numbers| faults(GIVES_UP_AFTER / 2, numbers)), [0, 1, 1, 2, 4]);
    assert_eq!(cases.map(|numbers| faults(GIVES_UP_AFTER, numbers)), [0, 1, 1, 0, 1]);
}

#[test]
fn nothing_is_lost_when_the_network_splits_and_nodes_are_killed() {
    in_own_thread(|| {
        let Some(network) = Network::start(5) else { return };
        let cluster = Cluster::new();
        let mut nodes: Vec<_> = (1..=5).map(|number| network.node(&cluster, number, &[])).collect();
        let load = Load::start(&nodes, Duration::from_millis(5));
        let seconds = |count| thread::sleep(Duration::from_secs(count));
        seconds(2);
        network.cut(|from, to| (from <= 2) != (to <= 2));
        nodes[0].api.wait_for_members(2);
        nodes[2].api.wait_for_members(3);
        seconds(2);
        network.cut(|from, to| (from, to) == (1, 4));
        nodes[1].kill();
        seconds(2);
        nodes[1].start();
        wait_until("n1 can't reach n4, but all others", || {
            nodes[0].api.connected() == ["n1", "n2", "n3", "n5"]
        });
        nodes[0].kill();
        seconds(2);
        nodes[0].start();
        seconds(2);
        network.cut(|_, _| false);
        load.finish();
    });
}

/// The memory and the open files and sockets of some processes.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    megabytes: usize,
    files: usize,
}

impl Usage {
    fn of(nodes: &[Node]) -> Self {
        let mut sum = Self::default();
        for node in nodes {
            let process = format!("/proc/{}", node.pid());
            let status = fs::read_to_string(format!("{process}/status")).unwrap();
            let memory = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
            let kilobytes = memory.trim().trim_end_matches(" kB").parse::<usize>().unwrap();
            sum.megabytes += kilobytes / 1_000;
            sum.files += fs::read_dir(format!("{process}/fd")).unwrap().count();
        }
        sum
    }
}

#[test]
#[ignore = "takes an hour, or as many minutes as GOSSIPER_TEST_MINUTES says"]
fn memory_and_connections_stay_flat_while_members_come_and_go() {
    in_own_thread(|| {
        let minutes = env::var("GOSSIPER_TEST_MINUTES").map_or(60, |text| text.parse().unwrap());
        let Some(network) = Network::start(25) else { return };
        let cluster = Cluster::new();
        let start = |number| network.node(&cluster, number, &["--retain-count", "10000"]);
        let mut nodes: Vec<_> = (1..=25).map(start).collect();
        let load = Load::start(&nodes, Duration::from_millis(500));
        let (start, mut usages) = (Instant::now(), Vec::new());
        for round in 0.. {
            // Each round cuts the network in another way, and four nodes go. The first five stay.
            network.cut(|from, to| match round % 3 {
                0 => false,
                1 => (from % 5 == 0) != (to % 5 == 0),
                _ => (from + round) % 25 == 0 && to % 2 == 0,
            });
            let gone = [0, 5, 10, 15].map(|offset| 5 + (offset + round) % 20);
            for (at, &node) in gone.iter().enumerate() {
                if at % 2 == 0 { nodes[node].kill() } else { nodes[node].stop() }
            }
            thread::sleep(Duration::from_secs(10));
            gone.iter().for_each(|&node| nodes[node].start());
            network.cut(|_, _| false);
            thread::sleep(Duration::from_secs(20));

            let minute = start.elapsed().as_secs() / 60;
            let usage = Usage::of(&nodes[..5]);
            let connected = nodes[0].api.connected().len();
            println!("minute {minute}: {usage:?}, {connected} members are connected");
            usages.push(usage);
            if minute >= minutes {
                break;
            }
        }
        load.finish();
        // In the first third, the nodes fill their history.
        let (before, after) = (usages[usages.len() / 3], usages[usages.len() - 1]);
        assert!(after.megabytes <= before.megabytes * 5 / 4, "{before:?}, then {after:?}");
        assert!(after.files <= before.files * 5 / 4, "{before:?}, then {after:?}");
    });
}
