//! Everything that happens to a cluster over the years, again and again, under load.

use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use gossiper_net::Secret;

use super::{Load, Network, Usage, in_own_thread};
use crate::support::{Cluster, GOSSIPERD, Node};
use crate::volume::Volume;

const NODES: usize = 4;
/// The first nodes never restart, so their leaks add up.
const STEADY: usize = 2;
const VOLUME_BYTES: u64 = 1 << 30;

/// The fields are dropped in this order.
struct Life {
    nodes: Vec<Node>,
    volumes: Vec<Volume>,
    cluster: Cluster,
    network: Network,
    /// How long each fault lasts, and the calm after it.
    pause: Duration,
}

impl Life {
    fn start(pause: Duration) -> Option<Self> {
        let (network, cluster) = (Network::start(NODES)?, Cluster::new());
        // Over the narrow links, filling a disk would take a minute.
        for number in 1..=NODES {
            let widen = format!("-n {}-{number} qdisc del dev eth0 root", network.name);
            assert!(Command::new("tc").args(widen.split(' ')).status().unwrap().success());
        }
        // A build may replace the program while the test runs.
        let program = cluster.path("gossiperd");
        assert!(Command::new("cp").args([GOSSIPERD, &program]).status().unwrap().success());
        let volume = |it| Volume::new(cluster.path(&format!("n{it}")), VOLUME_BYTES).unwrap();
        let volumes = (1..=NODES).map(volume).collect();
        let retention = ["--retain-count", "3000", "--retain-topic", "ballast:count=24"];
        let nodes =
            (1..=NODES).map(|it| network.node_of(&program, &cluster, it, &retention)).collect();
        Some(Self { nodes, volumes, cluster, network, pause })
    }

    fn settle(&self) {
        for node in &self.nodes {
            node.api.wait_for_members(NODES);
            node.api.wait_until_ready();
        }
        thread::sleep(self.pause);
    }

    fn deploy(&mut self, round: usize) {
        for (turn, node) in (round..).zip(&mut self.nodes[STEADY..]) {
            if turn.is_multiple_of(2) {
                node.stop()
            } else {
                node.kill()
            }
            node.start();
            node.api.wait_until_ready();
        }
    }

    fn partition(&self, round: usize) {
        let alone = round % NODES;
        self.network.cut(|from, to| (from == alone + 1) != (to == alone + 1));
        self.nodes[alone].api.wait_for_members(1);
        thread::sleep(self.pause);
        self.nodes[alone].api.expect(200, "GET /readyz", "");
        self.network.cut(|_, _| false);
    }

    /// Takes all free space away until the node refuses a message. As in a forgotten backup, links to
    /// its files keep it from making room.
    fn fill_disk(&self, round: usize) {
        let (node, volume) = (&self.nodes[round % NODES], &self.volumes[round % NODES]);
        let backup = node.data.join("backup");
        fs::create_dir(&backup).unwrap();
        // The node first fills the room that its files have already, which is at most 32 MiB.
        let is_full = (0..400).any(|_| {
            for file in fs::read_dir(node.data.join("log")).unwrap().flatten() {
                _ = fs::hard_link(file.path(), backup.join(file.file_name()));
            }
            volume.resize(volume.used());
            // If ballast expired on its way, subscribers of all topics would be told of a gap.
            let request = format!("POST /v1/topics/ballast/messages?reach={NODES}&timeout=10s");
            // The node's later messages wait behind its ballast. On a starved machine, a megabyte takes minutes on a lossy link.
            let answer = node.api.call(&request, vec![0; 1 << 18]);
            answer.unwrap().0 == 503
        });
        assert!(is_full, "the node has stored 100 MiB on a full volume");
        thread::sleep(self.pause);
        fs::remove_dir_all(backup).unwrap();
        assert!(volume.resize(VOLUME_BYTES));
    }

    fn change_secret(&self) {
        let old = fs::read_to_string(self.cluster.path("cluster.key")).unwrap();
        let new = Secret::generate().to_text();
        for text in [format!("{old}\n{new}"), new] {
            self.cluster.write("cluster.key", &text);
            self.nodes.iter().for_each(Node::reload);
            self.settle();
        }
    }

    /// Returns the usage of the steady nodes after each round.
    fn run(mut self, time: Duration) -> Vec<Usage> {
        let load = Load::start(&self.nodes, Duration::from_millis(400));
        let (start, mut usages) = (Instant::now(), Vec::new());
        self.settle();
        while usages.is_empty() || start.elapsed() < time {
            let round = usages.len();
            self.change_secret();
            self.deploy(round);
            self.settle();
            self.partition(round);
            self.settle();
            self.fill_disk(round + 1);
            self.settle();
            let usage = Usage::of(&self.nodes[..STEADY]);
            let disk = self.volumes.iter().map(Volume::used).max().unwrap() / 1_000_000;
            eprintln!("second {}: {usage:?}, at most {disk} MB on disk", start.elapsed().as_secs());
            // The store promises half as much again as the messages need, and 80 MB. It may
            // also be writing one more file.
            assert!(disk <= 120);
            usages.push(usage);
        }
        load.finish();
        let count: usize = load.0.iter().map(|it| it.acknowledged.lock().unwrap().len()).sum();
        eprintln!("every subscriber got all {count} messages, once and in order");
        usages
    }
}

#[test]
fn a_round_of_life_loses_nothing() {
    in_own_thread(|| {
        let Some(life) = Life::start(Duration::from_secs(1)) else { return };
        life.run(Duration::ZERO);
    });
}

#[test]
#[ignore = "takes an hour, or as many minutes as GOSSIPER_TEST_MINUTES says"]
fn an_hour_of_life_loses_nothing_and_leaks_nothing() {
    in_own_thread(|| {
        let minutes = env::var("GOSSIPER_TEST_MINUTES").map_or(60, |text| text.parse().unwrap());
        let Some(life) = Life::start(Duration::from_secs(15)) else { return };
        let usages = life.run(Duration::from_secs(minutes * 60));
        // In the first third, the nodes fill their history. Single rounds vary, so compare sums.
        let mut thirds = usages.rchunks_exact((usages.len() / 3).max(1));
        let (Some(after), Some(before)) = (thirds.next(), thirds.next()) else { return };
        for figure in [|it: &Usage| it.megabytes, |it: &Usage| it.files] {
            let [before, after] = [before, after].map(|it| it.iter().map(figure).sum::<usize>());
            assert!(after <= before * 5 / 4, "{usages:?}");
        }
    });
}
