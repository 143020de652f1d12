//! Clusters of different nodes: gossiper's node next to a program that only knows the plain
//! messages, and next to other strategies and paces. Values must arrive as promised, and the cost
//! must stay below a bound that follows from the nodes' behavior.

use std::time::Duration;

use gossiper_core::{Config, Strategy};
use gossiper_lab::fault::Kind;

use crate::virtual_time::{Knows, Plan, Played, Program, expect_agreement, held, play};

const NODES: usize = 25;
const PACE_MS: u64 = 100;

fn ours(strategy: Strategy, pace_ms: u64) -> Program {
    Program::Ours(Config { strategy, pace: Duration::from_millis(pace_ms), ..Config::default() })
}

fn hybrid() -> Program {
    ours(Strategy::Hybrid, PACE_MS)
}

/// A cluster in which `program` chooses what each node runs.
fn cluster(program: impl Fn(usize) -> Program) -> Plan {
    Plan {
        nodes: NODES,
        rate_hz: 20.0,
        programs: (0..NODES).map(program).collect(),
        time_limit: Duration::from_secs(10),
        faults_until: Duration::from_secs(8),
        fault_interval: Duration::from_secs(3),
        probes: false,
        ..Plan::default()
    }
}

/// gossiper's node runs at even indices, and `other` at odd ones and at `also`.
fn half(other: &Program, also: Option<usize>) -> Plan {
    let is_other = |place| place % 2 == 1 || Some(place) == also;
    cluster(|place| if is_other(place) { other.clone() } else { hybrid() })
}

fn is_ours(plan: &Plan, place: usize) -> bool {
    matches!(plan.program(place), Program::Ours(_))
}

/// Whether a node repairs losses by rounds.
fn has_rounds(plan: &Plan, place: usize) -> bool {
    matches!(
        plan.program(place),
        Program::Ours(Config { strategy: Strategy::Hybrid | Strategy::Gossip, .. })
    )
}

/// The most messages in a run without faults.
fn messages_max(plan: &Plan, values: usize) -> f64 {
    let degrees = plan.topology.neighbors(NODES);
    let others = (NODES - 1) as f64;
    // A hybrid node that forwards everything pushes each value to all others, and gets an
    // acknowledgement of each push.
    let mut per_value = 2.0 * others;
    for (place, links) in degrees.iter().enumerate() {
        per_value += match plan.program(place) {
            // A flood takes one message per link, and an acknowledgement.
            Program::Foreign(_) => 2.0 * links.len() as f64,
            Program::Ours(config) => match config.strategy {
                Strategy::Flood => 2.0 * links.len() as f64,
                Strategy::Gossip => config.fanout as f64,
                Strategy::Tree if place == 0 => 2.0 * others,
                // To its uplink.
                Strategy::Tree | Strategy::Hybrid => 2.0,
            },
        };
    }
    // A round is an exchange of at most four messages with each peer; a foreign node sends a list
    // and gets an answer.
    let seconds = (plan.time_limit + Duration::from_secs(11)).as_secs_f64();
    let rounds: f64 = (0..NODES)
        .map(|place| match plan.program(place) {
            Program::Foreign(_) => 2.0,
            Program::Ours(config) => 4.0 * config.fanout as f64,
        })
        .sum();
    // Until a node has found out which others forward nothing, it may push its values to each of
    // the four nodes that it tries.
    let learning = 2.0 * 4.0 * NODES as f64 * plan.rate_hz;
    per_value * values as f64 + rounds * seconds + learning
}

/// Plays a cluster without faults, and checks that every node gets every value.
fn expect_all(plan: &Plan, seed: u64) -> Played {
    println!("{plan:?}, seed {seed}");
    let mut played = play(plan, seed);
    let values = expect_agreement(&mut played, |_| true).len();
    let messages = played.results.figures.net.servers.messages as f64;
    let most = messages_max(plan, values);
    assert!(messages <= most, "{messages} messages, {most} at most");
    played
}

/// Plays a cluster with faults, and checks that all nodes with repairs get what one of them has
/// acknowledged.
fn expect_repair(plan: &Plan, seed: u64) -> Played {
    println!("{plan:?}, seed {seed}");
    let mut played = play(plan, seed);
    expect_agreement(&mut played, |place| has_rounds(plan, place));
    played
}

#[test]
fn every_node_gets_every_value_next_to_another_program() {
    for knows in [Knows::Broadcast, Knows::Gossip, Knows::Rounds] {
        expect_all(&half(&Program::Foreign(knows), None), 1);
    }
}

#[test]
fn another_program_in_the_place_of_the_relay_is_found_out() {
    for knows in [Knows::Broadcast, Knows::Rounds] {
        let other = Program::Foreign(knows);
        expect_all(&half(&other, Some(0)), 1);
        expect_all(&cluster(|place| if place == 0 { other.clone() } else { hybrid() }), 2);
    }
}

#[test]
fn one_of_ours_among_others_takes_part() {
    for knows in [Knows::Broadcast, Knows::Gossip] {
        let other = Program::Foreign(knows);
        expect_all(&cluster(|place| if place == 12 { hybrid() } else { other.clone() }), 1);
    }
}

#[test]
fn every_node_gets_every_value_next_to_nodes_with_other_strategies() {
    for strategy in [Strategy::Flood, Strategy::Tree, Strategy::Gossip] {
        let other = ours(strategy, PACE_MS);
        expect_all(&half(&other, None), 1);
        expect_all(&half(&other, Some(0)), 1);
    }
}

#[test]
fn every_node_gets_every_value_next_to_nodes_with_other_paces() {
    for shift in 0..3 {
        let pace_ms = |place: usize| [0, 100, 1_000][(place + shift) % 3];
        expect_all(&cluster(|place| ours(Strategy::Hybrid, pace_ms(place))), 1);
    }
}

#[test]
fn gossipers_nodes_agree_under_faults_next_to_another_program() {
    let faults =
        [vec![Kind::Partition], vec![Kind::Kill], vec![Kind::Pause], vec![Kind::Loss, Kind::Kill]];
    for (seed, kinds) in (1..).zip(faults) {
        let other = Program::Foreign(Knows::Gossip);
        let mut plan = half(&other, (seed % 2 == 0).then_some(0));
        plan.faults = kinds;
        // One round after the last fault is enough, because it reaches every node: a program that
        // repeats nothing gets the values that it missed as a list.
        for program in &mut plan.programs {
            if let Program::Ours(config) = program {
                config.fanout = NODES - 1;
            }
        }
        let mut played = expect_repair(&plan, seed);
        let all = held(&mut played)[2].clone();
        for (place, held) in held(&mut played).iter().enumerate() {
            assert!(all.is_subset(held), "n{place} lacks {:?}", all.difference(held));
        }
        assert!((0..NODES).any(|place| !is_ours(&plan, place)));
    }
}

#[test]
fn nodes_that_repair_agree_under_faults_next_to_other_strategies_and_paces() {
    for (seed, strategy) in (1..).zip([Strategy::Flood, Strategy::Tree, Strategy::Gossip]) {
        let mut plan = half(&ours(strategy, PACE_MS), (seed == 3).then_some(0));
        plan.faults = vec![Kind::Partition, Kind::Kill];
        expect_repair(&plan, seed);
    }
    let mut plan = cluster(|place| ours(Strategy::Hybrid, [1_000, 0, 100][place % 3]));
    plan.faults = vec![Kind::Partition, Kind::Pause];
    expect_repair(&plan, 4);
}
