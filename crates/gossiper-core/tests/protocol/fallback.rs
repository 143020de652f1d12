//! The fallback on a given tree: plain messages and frames are two encodings of one behavior.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use gossiper_core::{Config, Input, Message, NodeId, Output, Strategy, Topology, Via};
use proptest::collection::{btree_set, vec};
use proptest::prelude::{ProptestConfig, any, proptest};
use proptest::sample::{Index, select};
use proptest::strategy::Strategy as Generator;

use crate::support::bench::{Bench, messages, payload, values};
use crate::support::{Cluster, Network, Warning, cases, config, distances, tree_links};

const SECOND: Duration = Duration::from_secs(1);
const NOBODY: [usize; 0] = [];

/// How the nodes talk when a test begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mode {
    /// They have sent nothing yet, so they begin with plain messages.
    New,
    /// Earlier broadcasts have made them switch to frames.
    Warm,
    OnlyFrames,
}

const MODES: [Mode; 3] = [Mode::New, Mode::Warm, Mode::OnlyFrames];

/// A tree, and what happens on it.
#[derive(Clone, Debug)]
struct Experiment {
    config: Config,
    links: Vec<(usize, usize)>,
    /// Whether each node is told only its own neighbors.
    is_partial: bool,
    dead: BTreeSet<usize>,
    /// The origin of each value, and the milliseconds until the next one.
    broadcasts: Vec<(usize, u64)>,
    delay_ms: RangeInclusive<u64>,
    seed: u64,
}

/// What the clients and the logs show after an experiment.
#[derive(PartialEq, Eq, Debug)]
struct Outcome {
    /// The live nodes that lack each value.
    lacking: Vec<Vec<usize>>,
    /// Each live node's failures and direct deliveries.
    stats: Vec<(u64, u64)>,
    /// Sorted.
    warnings: Vec<Warning>,
}

impl Experiment {
    /// The root of a complete tree broadcasts one value.
    fn on_tree(count: usize, children: usize, strategy: Strategy, dead: &[usize]) -> Self {
        Self {
            config: config(strategy),
            links: tree_links(count, children),
            is_partial: false,
            dead: dead.iter().copied().collect(),
            broadcasts: vec![(0, 0)],
            delay_ms: 10..=50,
            seed: 1,
        }
    }

    fn count(&self) -> usize {
        self.links.len() + 1
    }

    fn live(&self) -> impl Iterator<Item = usize> {
        (0..self.count()).filter(|node| !self.dead.contains(node))
    }

    fn neighbors(&self, node: usize) -> impl Iterator<Item = usize> {
        let ends = self.links.iter().flat_map(|&(one, other)| [(one, other), (other, one)]);
        ends.filter(move |&(here, _)| here == node).map(|(_, there)| there)
    }

    /// A cluster whose nodes have just died.
    fn start(&self, mode: Mode) -> Cluster {
        let config = Config { only_frames: mode == Mode::OnlyFrames, ..self.config.clone() };
        let network = Network { delay_ms: self.delay_ms.clone(), ..Network::STEADY };
        let mut cluster = Cluster::new(self.count(), config, network, self.seed);
        cluster.give_topology(&self.links);
        for node in (0..self.count()).filter(|_| self.is_partial) {
            let neighbors = Vec::from_iter(self.neighbors(node).map(|it| NodeId(it as u64)));
            let topology = Topology::own_links(NodeId(node as u64), &neighbors, false);
            cluster.input(node, Input::Topology(topology));
        }
        if mode == Mode::Warm {
            // A node also learns from a frame that the origin of its values understands frames.
            for value in 0..8 + self.count() {
                cluster.broadcast(value.saturating_sub(8), &format!("warm {value}"));
                cluster.run_for(Duration::from_millis(150));
            }
            cluster.run_for(10 * SECOND);
        }
        assert_eq!(cluster.warnings, [], "the healthy tree has failed");
        self.dead.iter().for_each(|&node| cluster.crash(node));
        cluster.pushes.clear();
        cluster.record();
        cluster
    }

    fn play(&self, mode: Mode) -> Cluster {
        let mut cluster = self.start(mode);
        for (value, &(origin, wait_ms)) in self.broadcasts.iter().enumerate() {
            cluster.broadcast(origin, &value.to_string());
            cluster.run_for(Duration::from_millis(wait_ms));
        }
        cluster.run_for(15 * SECOND);
        cluster
    }

    fn outcome(&self, cluster: &Cluster) -> Outcome {
        let stats = self.live().map(|node| cluster.node(node).stats());
        let mut warnings = cluster.warnings.clone();
        warnings.sort();
        Outcome {
            lacking: (0..self.broadcasts.len())
                .map(|it| cluster.lacking(&it.to_string()))
                .collect(),
            stats: stats.map(|stats| (stats.failures, stats.direct_deliveries)).collect(),
            warnings,
        }
    }

    /// The outcome by the rules: each live node forwards each value to each dead neighbor in vain. It then serves that
    /// neighbor's side of the tree, unless the value has come from there.
    fn expected(&self) -> Outcome {
        let hops = |from| distances(self.count(), &self.links, from);
        let mut warnings = Vec::new();
        for node in self.live() {
            for silent in self.neighbors(node).filter(|it| self.dead.contains(it)) {
                let (from_node, from_silent) = (hops(node), hops(silent));
                let is_behind = |&it: &usize| it != silent && from_silent[it] < from_node[it];
                for (value, (origin, _)) in self.broadcasts.iter().enumerate() {
                    let behind = (0..self.count()).filter(is_behind);
                    let receivers = if is_behind(origin) { Vec::new() } else { behind.collect() };
                    let value = value.to_string().into_bytes();
                    warnings.push(Warning { node, silent, value, receivers });
                }
            }
        }
        warnings.sort();
        let stats = self.live().map(|node| {
            let own = warnings.iter().filter(|warning| warning.node == node);
            (own.clone().count() as u64, own.map(|it| it.receivers.len() as u64).sum())
        });
        let stats = stats.collect();
        Outcome { lacking: vec![Vec::new(); self.broadcasts.len()], stats, warnings }
    }

    /// Whether a gossip round has brought a node a value before the tree did.
    fn has_gossip_won(&self, cluster: &Cluster) -> bool {
        let by_gossip = |node, value: usize| {
            let delivery = cluster.node(node).delivery(value.to_string().as_bytes());
            delivery.is_some_and(|delivery| delivery.via == Via::Gossip)
        };
        self.live().any(|node| (0..self.broadcasts.len()).any(|value| by_gossip(node, value)))
    }
}

/// The strategies with a fallback. Rounds are random, so the hybrid also runs without any.
fn configs() -> Vec<Config> {
    let without_rounds = Config { gossip_interval: 36_000 * SECOND, ..Config::default() };
    vec![config(Strategy::Tree), config(Strategy::Hybrid), without_rounds]
}

/// Any tree, with up to four dead nodes. Values come in bursts, steadily, or after pauses.
fn experiments() -> impl Generator<Value = Experiment> {
    let broadcasts = vec((any::<Index>(), select(&[0, 0, 30, 120, 400, 1_500, 6_000][..])), 1..12);
    let delays = select(vec![0..=0, 10..=10, 10..=50, 1..=100]);
    let tree = (vec(any::<Index>(), 1..16), btree_set(0..16_usize, 1..5));
    (select(configs()), tree, broadcasts, delays, any::<u64>()).prop_map(
        |(config, (parents, dead), broadcasts, delay_ms, seed)| {
            let links = (1..).zip(&parents).map(|(node, parent)| (parent.index(node), node));
            let count = parents.len() + 1;
            let dead =
                dead.iter().map(|node| node % count).take(count - 1).collect::<BTreeSet<_>>();
            let live = Vec::from_iter((0..count).filter(|node| !dead.contains(node)));
            let broadcasts = broadcasts.iter().map(|(origin, wait)| (*origin.get(&live), *wait));
            let (links, broadcasts) = (links.collect(), broadcasts.collect());
            Experiment { config, links, is_partial: false, dead, broadcasts, delay_ms, seed }
        },
    )
}

fn expect_the_rules_in_each_mode(experiment: &Experiment) {
    let expected = experiment.expected();
    for mode in MODES {
        let cluster = experiment.play(mode);
        let outcome = experiment.outcome(&cluster);
        if experiment.has_gossip_won(&cluster) {
            // A round has carried a value past a dead node, so it is open which side bypasses that node first.
            assert_eq!(experiment.config.gossip_interval, SECOND, "{mode:?}");
            assert_eq!(experiment.config.strategy, Strategy::Hybrid, "{mode:?}");
            let failures = |it: &Outcome| {
                Vec::from_iter(it.warnings.iter().map(|it| (it.node, it.silent, it.value.clone())))
            };
            assert_eq!(outcome.lacking, expected.lacking, "{mode:?}");
            assert_eq!(failures(&outcome), failures(&expected), "{mode:?}");
        } else {
            assert_eq!(outcome, expected, "{mode:?}");
        }
    }
}

proptest! {
    #![proptest_config(cases(100))]

    #[test]
    fn new_and_warm_clusters_give_the_same_values_counters_and_warnings(it in experiments()) {
        expect_the_rules_in_each_mode(&it);
    }

    /// Such a node leaves out the neighbors that have acknowledged. A steady load delays the acknowledgements of frames, so
    /// the values come after pauses here.
    #[test]
    fn new_and_warm_clusters_agree_if_nodes_know_only_their_own_neighbors(it in experiments()) {
        let broadcasts = it.broadcasts.iter().map(|&(origin, _)| (origin, 3_000)).collect();
        let (config, delay_ms) = (config(Strategy::Tree), 10..=10);
        let it = Experiment { config, is_partial: true, broadcasts, delay_ms, ..it };
        let [new, warm] = [Mode::New, Mode::Warm].map(|mode| it.outcome(&it.play(mode)));
        assert!(new.lacking.iter().all(Vec::is_empty), "{new:?}");
        assert_eq!(new, warm);
    }

    #[test]
    fn the_pure_tree_repairs_all_losses_once_they_end(it in experiments(), loss in 0.05..0.6) {
        let it = Experiment { config: config(Strategy::Tree), ..it };
        for mode in MODES {
            let mut cluster = it.start(mode);
            cluster.network.loss = loss;
            for (value, &(origin, wait_ms)) in it.broadcasts.iter().enumerate() {
                cluster.broadcast(origin, &value.to_string());
                cluster.run_for(Duration::from_millis(wait_ms));
            }
            cluster.run_for(3 * SECOND);
            cluster.network.loss = 0.0;
            cluster.run_for(60 * SECOND);
            assert_eq!(it.outcome(&cluster).lacking, it.expected().lacking, "{mode:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3_000, ..cases(0) })]

    #[test]
    #[ignore = ".ci/slow runs it"]
    fn slow_many_more_new_and_warm_clusters_give_the_same(it in experiments()) {
        expect_the_rules_in_each_mode(&it);
    }
}

#[test]
fn a_warm_cluster_pushes_in_frames_and_a_new_one_in_plain_messages() {
    let experiment = Experiment::on_tree(21, 4, Strategy::Tree, &[1]);
    for mode in MODES {
        let cluster = experiment.play(mode);
        let pushes = cluster.sent().filter(|(.., message)| !values(message).is_empty());
        let in_frames = pushes.map(|(.., message)| matches!(message, Message::Frame(_)));
        assert_eq!(BTreeSet::from_iter(in_frames), [mode != Mode::New].into(), "{mode:?}");
    }
}

#[test]
fn one_dead_node_costs_a_second_push_only_for_each_of_its_orphans() {
    let mut experiment = Experiment::on_tree(21, 4, Strategy::Tree, &[1]);
    experiment.broadcasts = vec![(0, 2_000); 3];
    for mode in MODES {
        assert_eq!(experiment.play(mode).pushes.len(), 3 * (20 + 4), "{mode:?}");
    }
}

#[test]
fn each_value_waits_for_its_own_time_out_although_the_neighbor_has_long_been_silent() {
    let experiment =
        Experiment { delay_ms: 10..=10, ..Experiment::on_tree(5, 2, Strategy::Tree, &[1]) };
    // After the shorter pauses, an orphan compares its values with node 0 while the next value waits there.
    for pause in [600, 900, 1_500, 30_000].map(Duration::from_millis) {
        for mode in MODES {
            let mut cluster = experiment.start(mode);
            for value in ["a", "b", "c"] {
                let due = cluster.now + Duration::from_millis(510);
                cluster.broadcast(0, value);
                cluster.run_for(pause);
                assert_eq!(cluster.delivered[3][value.as_bytes()], due, "{mode:?}, {pause:?}");
            }
        }
    }
}

#[test]
fn a_neighbor_that_is_back_gets_the_next_value_at_once_and_is_not_bypassed() {
    let experiment =
        Experiment { delay_ms: 10..=10, ..Experiment::on_tree(5, 2, Strategy::Tree, &[]) };
    for mode in MODES {
        let mut cluster = experiment.start(mode);
        cluster.is_cut = |from, to| from == 1 || to == 1;
        cluster.broadcast(0, "missed");
        cluster.run_for(600 * SECOND);
        (cluster.is_cut, cluster.warnings) = (|_, _| false, Vec::new());
        let due = cluster.now + Duration::from_millis(10);
        cluster.broadcast(0, "next");
        cluster.run_for(120 * SECOND);
        assert_eq!(cluster.delivered[1][&b"next"[..]], due, "{mode:?}");
        assert_eq!(cluster.warnings, [], "{mode:?}");
        assert_eq!(cluster.lacking("missed"), NOBODY, "{mode:?}");
    }
}

#[test]
fn a_lost_direct_delivery_is_repeated_once_its_receiver_answers() {
    let experiment = Experiment::on_tree(5, 2, Strategy::Tree, &[1]);
    for mode in MODES {
        let mut cluster = experiment.start(mode);
        cluster.is_cut = |from, to| (from, to) == (0, 3);
        cluster.broadcast(0, "0");
        cluster.run_for(5 * SECOND);
        assert_eq!((cluster.lacking("0"), cluster.node(0).awaited().forwards), (vec![3], 0));
        cluster.is_cut = |_, _| false;
        cluster.run_for(5 * SECOND);
        // The repeat is a direct delivery too, so its receiver doesn't flood. It doesn't count again.
        assert_eq!(experiment.outcome(&cluster), experiment.expected(), "{mode:?}");
        assert_eq!(cluster.pushes.iter().filter(|push| push.to == 3).count(), 2, "{mode:?}");
    }
}

#[test]
fn a_frame_whose_acknowledgement_is_lost_is_not_repeated() {
    let mut cluster = Experiment::on_tree(5, 2, Strategy::Tree, &[1]).start(Mode::Warm);
    cluster.is_cut = |from, to| (from, to) == (3, 0);
    cluster.broadcast(0, "0");
    cluster.run_for(5 * SECOND);
    cluster.is_cut = |_, _| false;
    cluster.run_for(30 * SECOND);
    assert_eq!(cluster.pushes.iter().filter(|push| push.to == 3).count(), 1);
}

#[test]
fn nodes_that_know_the_same_values_by_different_names_do_not_send_them_again() {
    let mut cluster = Experiment::on_tree(5, 2, Strategy::Tree, &[]).start(Mode::New);
    // Only acknowledgements get lost, so each node has the value, and still suspects its neighbors.
    cluster.is_cut = |from, to| from > to;
    cluster.broadcast(0, "0");
    cluster.run_for(SECOND * 3 / 4);
    (cluster.is_cut, cluster.pushes) = (|_, _| false, Vec::new());
    cluster.run_for(30 * SECOND);
    assert!(
        cluster.sent().any(|(.., it)| matches!(it, Message::Frame(it) if it.streams.is_some()))
    );
    assert!(
        cluster.pushes.iter().all(|push| push.from == 0 && push.to > 2),
        "{:?}",
        cluster.pushes
    );
}

#[test]
fn a_healthy_tree_does_not_flood_if_round_trips_exceed_the_time_out() {
    const NODES: usize = 50;
    const VALUES: usize = 20;
    for (strategy, children, delay_ms, messages_max, copies_max) in [
        (Strategy::Tree, 4, 300..=300, 6, 8),
        (Strategy::Hybrid, 4, 300..=300, 6, 6),
        (Strategy::Hybrid, 4, 100..=400, 5, 5),
        (Strategy::Hybrid, 1, 300..=300, 12, 9),
    ] {
        let broadcasts = (0..VALUES).map(|value| (value * 17 % NODES, 100)).collect();
        let healthy = Experiment::on_tree(NODES, children, strategy, &[]);
        let experiment = Experiment { broadcasts, delay_ms, ..healthy };
        let cluster = experiment.play(Mode::New);
        assert_eq!(experiment.outcome(&cluster).lacking, [NOBODY; VALUES]);
        let [messages, copies] = [cluster.messages, cluster.rumors].map(|it| it / (NODES * VALUES));
        assert!(
            messages <= messages_max && copies <= copies_max,
            "{messages} messages and {copies} copies per node and value in {experiment:?}"
        );
    }
}

/// A line of three nodes with round trips of 580 ms. Node 0 has broadcast ten values per second for two seconds.
fn slow_line(strategy: Strategy) -> Cluster {
    let broadcasts = vec![(0, 100); 20];
    let healthy = Experiment::on_tree(3, 1, strategy, &[]);
    Experiment { broadcasts, delay_ms: 290..=290, ..healthy }.play(Mode::New)
}

#[test]
fn a_slow_neighbor_is_bypassed_only_until_it_has_shown_that_it_understands_frames() {
    for strategy in [Strategy::Tree, Strategy::Hybrid] {
        let cluster = slow_line(strategy);
        // The fifth push announces frames, and its acknowledgement is back after 980 ms.
        let bypassed = cluster.warnings.iter().filter(|it| it.node == 0).map(|it| &it.value[..]);
        assert_eq!(Vec::from_iter(bypassed), [b"0", b"1", b"2", b"3", b"4"], "{strategy:?}");
    }
}

#[test]
fn a_slow_neighbor_that_dies_is_bypassed_and_later_values_wait_500_ms() {
    let mut cluster = slow_line(Strategy::Tree);
    cluster.crash(1);
    cluster.broadcast(0, "first");
    cluster.run_for(3 * SECOND);
    assert_eq!(cluster.lacking("first"), NOBODY);
    let due = cluster.now + Duration::from_millis(500 + 290);
    cluster.broadcast(0, "later");
    cluster.run_for(3 * SECOND);
    assert_eq!(cluster.delivered[2][&b"later"[..]], due);
}

#[test]
fn a_plain_acknowledgement_after_a_pause_does_not_delay_the_next_bypass() {
    for pause in [2, 5, 10, 30].map(Duration::from_secs) {
        let healthy = Experiment::on_tree(3, 1, Strategy::Tree, &[]);
        let mut cluster = Experiment { delay_ms: 100..=100, ..healthy }.start(Mode::New);
        cluster.pause(1, pause);
        cluster.broadcast(0, "first");
        cluster.run_for(pause + Duration::from_millis(150));
        cluster.crash(1);
        cluster.run_for(SECOND);
        cluster.broadcast(0, "later");
        cluster.run_for(SECOND);
        assert_eq!(cluster.lacking("later"), NOBODY, "{pause:?}");
    }
}

#[test]
fn another_program_gets_500_ms_although_its_last_acknowledgement_was_late() {
    let mut root = Bench::new(0, 3, config(Strategy::Tree));
    root.give_links(&[(0, 1), (1, 2)]);
    for value in ["a", "b", "c"] {
        let id = root.broadcast(value).into_iter().find_map(|output| match output {
            Output::Send { to: NodeId(1), id, .. } => Some(id),
            _ => None,
        });
        let is_bypass = |output: &Output| matches!(output, Output::Undelivered { direct: 1, .. });
        assert!(root.run_for(SECOND / 2).iter().any(is_bypass), "{value}");
        root.run_for(SECOND / 5);
        root.receive_plainly(1, 1, Message::Ack { of: id.expect("the value is forwarded") });
    }
}

#[test]
fn the_pure_tree_repairs_a_lost_forward_of_a_relay_that_has_died() {
    // Node 1 relays between nodes 0, 3, and 4. Either side may lack the value, and either may send the next one.
    for mode in MODES {
        for (first, second) in [(0, 0), (0, 3), (3, 0), (3, 3), (0, 4)] {
            let healthy = Experiment::on_tree(5, 2, Strategy::Tree, &[]);
            let mut cluster = Experiment { delay_ms: 10..=10, ..healthy }.start(mode);
            cluster.is_cut = match first {
                0 => |from, to| (from, to) == (1, 3),
                _ => |from, to| (from, to) == (1, 0),
            };
            cluster.broadcast(first, "lost");
            cluster.run_for(Duration::from_millis(400));
            cluster.crash(1);
            cluster.run_for(5 * SECOND);
            assert_ne!(cluster.lacking("lost"), NOBODY, "no time-out shows the death");
            cluster.broadcast(second, "next");
            cluster.run_for(10 * SECOND);
            assert_eq!(cluster.lacking("lost"), NOBODY, "{mode:?}, from {first} and {second}");
        }
    }
}

#[test]
fn values_that_were_left_to_a_digest_get_past_a_dead_neighbor() {
    let experiment = Experiment::on_tree(5, 2, Strategy::Tree, &[1]);
    for mode in MODES {
        // Node 0 catches up with many values at once, which it doesn't push on in frames.
        let mut cluster = experiment.start(mode);
        cluster.is_cut = |from, _| from == 2;
        (0..100).for_each(|value| cluster.broadcast(2, &value.to_string()));
        cluster.run_for(5 * SECOND);
        cluster.is_cut = |from, to| from == 2 && to != 0;
        cluster.run_for(20 * SECOND);
        (0..100).for_each(|it| assert_eq!(cluster.lacking(&it.to_string()), NOBODY, "{mode:?}"));
    }
}

#[test]
fn the_hybrid_repairs_a_bypass_that_dies_halfway() {
    for (mode, seed) in MODES.into_iter().flat_map(|mode| (0..10).map(move |seed| (mode, seed))) {
        let experiment = Experiment { seed, ..Experiment::on_tree(21, 4, Strategy::Hybrid, &[1]) };
        let mut cluster = experiment.start(mode);
        cluster.is_cut = |from, to| from == 0 && (7..=8).contains(&to);
        cluster.broadcast(0, "0");
        while cluster.warnings.is_empty() {
            cluster.run_for(Duration::from_millis(1));
        }
        cluster.crash(0);
        cluster.run_for(10 * SECOND);
        assert_eq!(cluster.lacking("0"), NOBODY, "{mode:?}, seed {seed}");
    }
}

#[test]
fn the_hybrid_repairs_a_lost_direct_delivery_to_a_program_that_ignores_probes() {
    let mut root = Bench::new(0, 3, config(Strategy::Hybrid));
    root.give_links(&[(0, 1), (1, 2)]);
    root.broadcast("7");
    root.run_for(SECOND / 2);
    let synced = (2, Message::Sync { payloads: vec![payload("7")] });
    assert!(messages(root.run_for(2 * SECOND)).contains(&synced));
}

#[test]
fn another_program_gets_a_lost_direct_delivery_again_whatever_it_answers() {
    let of = gossiper_core::MessageId(999);
    for answer in
        [Message::SyncOk { of, new_count: 0 }, Message::NotSupported { of }, Message::Ack { of }]
    {
        let mut root = Bench::new(0, 3, config(Strategy::Tree));
        root.give_links(&[(0, 1), (1, 2)]);
        root.broadcast("7");
        root.run_for(5 * SECOND);
        let sent = messages(root.receive_plainly(2, 1, answer));
        assert!(
            matches!(&sent[..], [(2, push @ Message::Broadcast { .. })] if values(push) == ["7"])
        );
    }
}

#[test]
fn late_acknowledgements_end_the_repeats_of_direct_deliveries() {
    let mut root = Bench::new(0, 3, config(Strategy::Tree));
    root.give_links(&[(0, 1), (1, 2)]);
    (0..3).for_each(|value| drop(root.broadcast(&value.to_string())));
    let (mut outputs, mut pushes) = (Vec::new(), 0);
    for _ in 0..10 {
        // Node 2 is another program, and its acknowledgements take longer than the time-out.
        outputs.extend(root.run_for(2 * SECOND));
        for output in std::mem::take(&mut outputs) {
            if let Output::Send { to: NodeId(2), id, message: Message::Broadcast { .. }, .. } =
                output
            {
                pushes += 1;
                outputs.extend(root.receive_plainly(2, 1, Message::Ack { of: id }));
            }
        }
    }
    assert_eq!(pushes, 3 + 2, "only the values whose acknowledgements came second are repeated");
}

#[test]
fn a_direct_delivery_stops_only_the_bypass_toward_its_sender() {
    let direct = |links: &[(u64, u64)]| {
        let mut orphan = Bench::new(2, 5, config(Strategy::Tree));
        orphan.give_links(links);
        orphan.receive_plainly(
            0,
            1,
            Message::Broadcast { payload: payload("7"), hops: Some(0), id: None },
        );
        let reports = orphan.run_for(SECOND).into_iter().filter_map(|output| match output {
            Output::Undelivered { neighbor, direct, .. } => Some((neighbor.0, direct)),
            _ => None,
        });
        reports.collect::<Vec<_>>()
    };
    assert_eq!(direct(&[(0, 1), (1, 2), (2, 3), (3, 4)]), [(1, 0), (3, 1)]);
    assert_eq!(direct(&[(1, 2), (2, 3)]), [(1, 0), (3, 0)], "either neighbor may lead to node 0");
}
