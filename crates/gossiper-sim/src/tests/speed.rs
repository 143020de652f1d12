//! Cases in which a delay or the traffic must come close to the physical minimum. With `--nocapture`, each prints its figures.

use std::fs;

use super::{CASES, play_sabotaged};
use crate::*;

/// By then, the cluster has formed, and knows its round trips.
pub(super) const BEGIN_MS: u64 = 10_000;
pub(super) const FAST_KBIT: u64 = 1_000_000;

/// A link with this rate in both directions. Two of them have this round trip.
pub(super) fn link(kbit: u64, round_trip_ms: u32) -> Link {
    Link { up_kbit: kbit, down_kbit: kbit, delay_ms: round_trip_ms / 4 }
}

/// An idle cluster. Machine 0 is the oldest, and so the hub.
pub(super) fn cluster(links: Vec<Link>) -> Scenario {
    Scenario {
        machines: vec![Kind::Plain; links.len()],
        links,
        topics: vec![Keep::Forever],
        calm_at_ms: BEGIN_MS,
        ..Scenario::default()
    }
}

/// Sets a new key, and lets the run last until then.
pub(super) fn put(scenario: &mut Scenario, at_ms: u64, machine: usize, bytes: usize) {
    scenario.acts.push(Act { at_ms, machine, does: Does::Fill(1, bytes) });
    scenario.acts.sort_by_key(|act| act.at_ms);
    scenario.calm_at_ms = scenario.calm_at_ms.max(at_ms);
}

/// One node writes five large values at once. The links may carry half as much again as they must.
fn large_values(nodes: usize, kbit: u64, round_trip_ms: u32, bytes: usize) -> Scenario {
    let mut scenario = cluster(vec![link(kbit, round_trip_ms); nodes]);
    (0..5).for_each(|index| put(&mut scenario, BEGIN_MS + 10 * index, 1, bytes));
    // Needless copies can arrive long after the values.
    scenario.calm_at_ms += 5_000 + 4 * 5 * 8 * bytes as u64 / kbit;
    scenario.bounds.bytes = Some(Bound { percent: 150, plus: 0 });
    scenario
}

/// Machine 1 writes values that use two thirds of the last machine's uplink, and flags between them.
/// Among the other machines, a delivery may take `plus_ms` longer than it must.
fn beside_member(nodes: usize, last: Link, bytes: usize, plus_ms: u32) -> Scenario {
    let mut links = vec![Link { up_kbit: FAST_KBIT, down_kbit: FAST_KBIT, ..last }; nodes];
    links[nodes - 1] = last;
    let (mut scenario, pause_ms) = (cluster(links), 12 * bytes as u64 / last.up_kbit);
    // A value's number chooses its relay. With one flag per receiver between two values, each receiver gets four turns.
    let receivers = nodes as u64 - 1;
    for at_ms in (0..4 * receivers).map(|index| BEGIN_MS + index * pause_ms) {
        put(&mut scenario, at_ms, 1, bytes);
        for flag in 0..receivers {
            put(&mut scenario, at_ms + 50 + flag * pause_ms / receivers, 1, 100);
        }
    }
    scenario.bounds.delay = Some(Bound { percent: 100, plus: plus_ms });
    scenario.bounds.among = Vec::from_iter(0..nodes - 1);
    scenario
}

/// The same with a member that is slow in both directions. It may cost the others a second.
fn slow_member(nodes: usize, kbit: u64, round_trip_ms: u32, bytes: usize) -> Scenario {
    let scenario = beside_member(nodes, link(kbit, round_trip_ms), bytes, 1_000);
    let without = Scenario { links: vec![scenario.links[0]; nodes], ..scenario };
    let usual = play(&without).figures["ms for a delivery"].clone();
    let plus_ms = 1_000 + (usual.used - usual.minimum) as u32;
    beside_member(nodes, link(kbit, round_trip_ms), bytes, plus_ms)
}

/// The slow member has this place in the list: at 0, it is the hub. With `zones`, machines take the zones in turn, so
/// each of the first ones is a border. A delivery among the others may take `plus_ms` longer than it must.
fn slow_elder(nodes: usize, slow: usize, zones: u8, plus_ms: u32) -> Scenario {
    let mut scenario = beside_member(nodes, link(1_000, 80), 250_000, plus_ms);
    scenario.links.swap(slow, nodes - 1);
    scenario.bounds.among = (0..nodes).filter(|&machine| machine != slow).collect();
    if zones > 0 {
        scenario.zones = (0..zones).cycle().take(nodes).map(|zone| vec![Some(zone)]).collect();
    }
    scenario
}

/// A distant machine with a slow link joins. Its parts take some round trips to grow, and then use half of the link.
fn distant_node(nodes: usize, kbit: u64, round_trip_ms: u32, keys: usize) -> Scenario {
    let mut links = vec![link(FAST_KBIT, 0); nodes];
    links[nodes - 1] = link(kbit, 2 * round_trip_ms);
    let mut scenario = cluster(links);
    scenario.acts = vec![Act { at_ms: 3_000, machine: 0, does: Does::Fill(keys, 133) }];
    scenario.incidents =
        vec![Incident { at_ms: BEGIN_MS, for_ms: 0, machine: nodes - 1, what: What::Join }];
    scenario.bounds.values = Some(Bound { percent: 200, plus: 12 * round_trip_ms });
    scenario
}

/// The machines besides the hub take turns to write four flags per second. Each must take the direct way.
fn lone_changes(links: Vec<Link>, bytes: usize) -> Scenario {
    let mut scenario = Scenario { sends_copies: true, ..cluster(links) };
    let others = Vec::from_iter(1..scenario.machines.len());
    for (index, &machine) in (0..20).zip(others.iter().cycle()) {
        put(&mut scenario, BEGIN_MS + 250 * index, machine, bytes);
    }
    scenario.bounds.delay = Some(Bound { percent: 100, plus: 10 });
    scenario.bounds.among = others;
    scenario
}

fn far_hub(nodes: usize, round_trip_ms: u32, bytes: usize) -> Scenario {
    let mut links = vec![link(FAST_KBIT, 0); nodes];
    links[0] = link(FAST_KBIT, 2 * round_trip_ms);
    lone_changes(links, bytes)
}

fn failed_hub(nodes: usize, round_trip_ms: u32, bytes: usize, what: What) -> Scenario {
    let mut scenario = lone_changes(vec![link(FAST_KBIT, round_trip_ms); nodes], bytes);
    scenario.incidents = vec![Incident { at_ms: BEGIN_MS + 600, for_ms: 10_000, machine: 0, what }];
    scenario.calm_at_ms += 5_000;
    scenario
}

/// Plays a scenario with bounds, and returns what it has broken.
pub(super) fn findings(name: &str, scenario: &Scenario) -> Vec<String> {
    let outcome = play(scenario);
    outcome.figures.values().for_each(|figure| println!("{name}: {figure}"));
    let Bounds { delay, bytes, values, .. } = scenario.bounds;
    let bounds = [
        ("ms for a delivery", delay),
        ("bytes on all links", bytes),
        ("ms for the first values", values),
    ];
    for (figure, _) in bounds.iter().filter(|(_, bound)| bound.is_some()) {
        assert!(outcome.figures.contains_key(figure), "{name} hasn't measured the {figure}");
    }
    outcome.findings().map(|breach| format!("{name}: {breach}")).collect()
}

fn saved(name: &str) -> Scenario {
    Scenario::from_json(&fs::read_to_string(format!("{CASES}/speed/{name}.json")).unwrap()).unwrap()
}

#[track_caller]
fn assert_within_bounds(name: &str) {
    let scenario = saved(name);
    assert_ne!(scenario.bounds, Bounds::default());
    assert_eq!(findings(name, &scenario), [""; 0]);
}

#[test]
fn a_slow_link_carries_a_large_value_about_once() {
    assert_within_bounds("large-values-are-sent-again");
}

#[test]
fn a_slow_member_costs_the_others_at_most_a_second() {
    assert_within_bounds("slow-member-delays-the-others");
}

/// The tree of small values leads through such a member, too. Its own values take 2 s.
#[test]
fn a_slow_hub_or_border_costs_the_others_about_a_second() {
    assert_eq!(findings("slow hub", &slow_elder(5, 0, 0, 1_200)), [""; 0]);
    assert_eq!(findings("slow border", &slow_elder(9, 2, 3, 1_200)), [""; 0]);
}

#[test]
fn a_member_that_only_sends_slowly_is_bypassed() {
    assert_within_bounds("slow-sender-delays-the-others");
}

#[test]
fn a_distant_node_gets_its_values_at_the_speed_of_its_link() {
    assert_within_bounds("distant-node-gets-its-values-slowly");
}

#[test]
fn a_lone_change_takes_no_detour_through_a_far_hub() {
    assert_within_bounds("lone-change-detours-through-the-hub");
}

#[test]
fn a_lone_change_does_not_wait_for_a_frozen_or_dead_hub() {
    assert_within_bounds("frozen-hub-delays-lone-changes");
    assert_within_bounds("dead-hub-delays-lone-changes");
}

#[test]
fn steady_bulk_data_postpones_a_repair_only_briefly() {
    assert_within_bounds("bulk-data-postpones-a-repair");
}

#[test]
fn steady_large_values_postpone_a_repair_only_briefly() {
    assert_within_bounds("fetch-of-values-postpones-a-repair");
}

#[test]
#[ignore = "many clusters, which .ci/slow runs"]
fn slow_the_bounds_hold_for_other_sizes_rates_and_numbers_of_nodes() {
    assert_bounds_in_other_clusters(1);
}

#[test]
#[ignore = "many clusters, which .ci/slow runs"]
fn long_run_the_bounds_hold_in_other_clusters_with_a_second_seed() {
    assert_bounds_in_other_clusters(2);
}

fn assert_bounds_in_other_clusters(seed: u64) {
    let mut failures = Vec::new();
    let mut check = |name: String, scenario: Scenario| {
        failures.extend(findings(&format!("{name}, seed {seed}"), &Scenario { seed, ..scenario }));
    };
    for case @ (nodes, kbit, round_trip_ms, bytes) in [
        (2, 10_000, 80, 1_000_000),
        (3, 1_000, 80, 250_000),
        (3, 2_000, 300, 1_000_000),
        (3, 50_000, 20, 1_000_000),
        (4, 4_000, 4, 500_000),
        (5, 10_000, 80, 1_000_000),
        (8, 5_000, 160, 400_000),
    ] {
        check(format!("large values {case:?}"), large_values(nodes, kbit, round_trip_ms, bytes));
    }
    for case @ (nodes, kbit, round_trip_ms, bytes) in [
        (3, 1_000, 80, 250_000),
        (4, 250, 80, 100_000),
        (5, 4_000, 20, 1_000_000),
        (5, 1_000, 160, 500_000),
        (9, 2_000, 40, 400_000),
    ] {
        check(format!("slow member {case:?}"), slow_member(nodes, kbit, round_trip_ms, bytes));
    }
    for case @ (nodes, kbit, round_trip_ms, keys) in [
        (2, 10_000, 600, 10_000),
        (3, 2_000, 300, 10_000),
        (3, 50_000, 200, 40_000),
        (5, 10_000, 80, 20_000),
    ] {
        check(format!("distant node {case:?}"), distant_node(nodes, kbit, round_trip_ms, keys));
    }
    for case @ (nodes, round_trip_ms, bytes) in
        [(3, 20, 16), (4, 600, 900), (9, 200, 100), (25, 80, 500)]
    {
        check(format!("far hub {case:?}"), far_hub(nodes, round_trip_ms, bytes));
        for what in [What::Pause, What::Kill] {
            let scenario = failed_hub(nodes, round_trip_ms, bytes, what);
            check(format!("{what:?} of the hub {case:?}"), scenario);
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn the_minimum_is_the_latency_and_the_time_for_the_publishers_payloads_at_the_slower_end() {
    let receiver = Link { down_kbit: 8_000, ..link(FAST_KBIT, 80) };
    let mut scenario = cluster(vec![link(FAST_KBIT, 80), receiver]);
    put(&mut scenario, BEGIN_MS, 0, 30_000);
    put(&mut scenario, BEGIN_MS + 10, 0, 20_000);
    let figures = play(&scenario).figures;
    let (delay, bytes) = (&figures["ms for a delivery"], &figures["bytes on a link"]);
    // At 1,000 bytes per ms, the second value waits 20 ms for the first one, and needs 20 ms itself.
    assert_eq!((&*delay.what, delay.minimum), ("ms for act 1 from machine 0 to 1", 40 + 20 + 20));
    assert!((80..=90).contains(&delay.used), "{delay}");
    assert_eq!((&*bytes.what, bytes.minimum), ("bytes on the link to machine 1", 50_000));
    assert!((50_000..=65_000).contains(&bytes.used), "{bytes}");
}

#[test]
fn a_bound_below_the_minimum_fails_the_run() {
    let mut scenario = distant_node(3, 10_000, 80, 1_000);
    put(&mut scenario, 5_000, 1, 100_000);
    scenario.links[0].delay_ms = 5;
    let below = Some(Bound { percent: 99, plus: 0 });
    for (bounds, guarantee) in [
        (Bounds { delay: below, ..Bounds::default() }, Guarantee::Timely),
        (Bounds { values: below, ..Bounds::default() }, Guarantee::Timely),
        (Bounds { bytes: below, ..Bounds::default() }, Guarantee::Lean),
    ] {
        let breaches = play(&Scenario { bounds, ..scenario.clone() }).breaches;
        assert_eq!(Vec::from_iter(breaches.iter().map(|it| it.guarantee)), [guarantee]);
        assert!(breaches[0].what.contains("the physical minimum is"), "{}", breaches[0]);
    }
}

#[test]
fn a_machine_that_wastes_time_or_bytes_exceeds_the_budgets() {
    let mut scenario = cluster(vec![link(FAST_KBIT, 20); 3]);
    put(&mut scenario, 2 * BEGIN_MS, 1, 200_000);
    assert_eq!(play(&scenario).findings().next(), None);
    for guarantee in [Guarantee::Timely, Guarantee::Lean] {
        let breaches = play_sabotaged(&scenario, Some(guarantee)).breaches;
        assert!(breaches.iter().any(|it| it.guarantee == guarantee), "{guarantee:?}: {breaches:?}");
    }
}

#[test]
fn many_seeds_have_no_incident_or_send_large_values_over_slow_links() {
    let scenarios = Vec::from_iter((1..=1_000).map(Scenario::draw));
    let with = |name| scenarios.iter().filter(|it| it.features().any(|it| it == name)).count();
    for (feature, least) in
        [("no incidents", 200), ("large values on slow links", 100), ("unequal links", 100)]
    {
        assert!(with(feature) >= least, "only {} seeds have {feature}", with(feature));
    }
}
