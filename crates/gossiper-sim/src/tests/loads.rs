//! Bursts and steady streams beside a slow member, a cut link, or a failing hub. With `--nocapture`, each prints its figures.

use super::speed::{BEGIN_MS, FAST_KBIT, cluster, findings, link, put};
use crate::*;

/// The kind of data that the writers of a load write.
#[derive(Clone, Copy, Debug)]
enum Writes {
    Messages,
    Keys,
}

/// The writers take turns to write values of these sizes.
fn write(
    scenario: &mut Scenario,
    writes: Writes,
    writers: &[usize],
    sizes: &[usize],
    pause_ms: u64,
) {
    let times = (0..).map(|index| BEGIN_MS + index * pause_ms);
    for ((at_ms, &bytes), &machine) in times.zip(sizes).zip(writers.iter().cycle()) {
        match writes {
            Writes::Keys => put(scenario, at_ms, machine, bytes),
            Writes::Messages => {
                let topics = vec![0];
                scenario.publishes.push(Publish {
                    at_ms,
                    machine,
                    topics,
                    count: 1,
                    bytes,
                    asks: false,
                });
                scenario.calm_at_ms = at_ms;
            }
        }
    }
}

fn delay_within(plus: u32) -> Option<Bound> {
    Some(Bound { percent: 100, plus })
}

/// Machine 1 fills 40% of a link, while the last machine can't reach another one.
fn beside_a_cut(writes: Writes, nodes: usize, other: u8, kbit: u64, bytes: usize) -> Scenario {
    let mut scenario = cluster(vec![link(kbit, 80); nodes]);
    let pause_ms = 20 * bytes as u64 / kbit;
    let count = (48_000 / pause_ms as usize).min(20_000_000 / bytes);
    write(&mut scenario, writes, &[1], &vec![bytes; count], pause_ms);
    scenario.calm_at_ms += 15_000;
    scenario.sites = (0..nodes as u8).collect();
    let (for_ms, what) = (scenario.calm_at_ms, What::CutLink(other));
    scenario.incidents =
        vec![Incident { at_ms: BEGIN_MS - 1_000, for_ms, machine: nodes - 1, what }];
    scenario.bounds.delay = delay_within(9_000);
    scenario
}

/// Only the last machine is slow.
fn one_slow(nodes: usize, kbit: u64) -> Scenario {
    let mut links = vec![link(FAST_KBIT, 80); nodes];
    links[nodes - 1] = link(kbit, 80);
    cluster(links)
}

/// A burst needs 96 s on the slow member's link, and a small value follows each large one. The usual checks demand their order.
fn burst_for_a_slow_member(writes: Writes, nodes: usize, kbit: u64, bytes: usize) -> Scenario {
    let mut scenario = one_slow(nodes, kbit);
    let sizes = [bytes, 100].repeat(12_000 * kbit as usize / bytes);
    write(&mut scenario, writes, &[1], &sizes, 50);
    scenario.calm_at_ms += 190_000;
    scenario.bounds.delay = Some(Bound { percent: 150, plus: 100_000 });
    scenario
}

/// The fast members don't wait for the slow one.
fn burst_beside_a_slow_member(nodes: usize, count: usize, bytes: usize) -> Scenario {
    let mut scenario = one_slow(nodes, 1_000);
    write(&mut scenario, Writes::Messages, &[1], &vec![bytes; count], 10);
    scenario.calm_at_ms += 25_000;
    scenario.bounds.delay = delay_within(1_200);
    scenario.bounds.among = (0..nodes - 1).collect();
    scenario
}

/// Two machines write four large values each, over equal links.
fn two_writers(nodes: usize, kbit: u64, round_trip_ms: u32, bytes: usize) -> Scenario {
    let mut scenario = cluster(vec![link(kbit, round_trip_ms); nodes]);
    write(&mut scenario, Writes::Keys, &[1, 2], &[bytes; 8], 20);
    scenario.calm_at_ms += 300 * bytes as u64 / kbit;
    scenario.bounds.bytes = Some(Bound { percent: 150, plus: 0 });
    scenario
}

/// Machine 1 writes flags at this rate, and something happens to machine 0, which is the hub or a border.
fn busy(nodes: usize, per_second: u64, what: What, plus_ms: u32) -> Scenario {
    let mut scenario = cluster(vec![link(FAST_KBIT, 80); nodes]);
    let sizes = vec![100; 6 * per_second as usize];
    write(&mut scenario, Writes::Keys, &[1], &sizes, 1_000 / per_second);
    scenario.incidents =
        vec![Incident { at_ms: BEGIN_MS + 1_010, for_ms: 4_000, machine: 0, what }];
    scenario.bounds.delay = delay_within(plus_ms);
    scenario.bounds.among = (1..nodes).collect();
    scenario
}

/// The hub's disk stalls, and the hub has a write of its own. A flag takes only its detour through the hub.
fn stalled_hub(nodes: usize, per_second: u64) -> Scenario {
    let mut scenario = busy(nodes, per_second, What::HangingDisk, 50);
    let (at_ms, topics) = (BEGIN_MS + 1_500, vec![0]);
    scenario.publishes =
        vec![Publish { at_ms, machine: 0, topics, count: 1, bytes: 100, asks: false }];
    scenario
}

/// The first large value of a cluster finds no measured link. Its relay is slow, or its origin.
fn first_value(slow: usize, bound: Bound) -> Scenario {
    let mut scenario = one_slow(5, 1_000);
    scenario.links.swap(slow, 4);
    write(&mut scenario, Writes::Messages, &[1], &[500_000], 0);
    scenario.calm_at_ms += 30_000;
    scenario.bounds.delay = Some(bound);
    scenario.bounds.among = (0..5).filter(|&machine| machine != slow || slow == 1).collect();
    scenario
}

#[track_caller]
fn assert_within_bounds(scenarios: impl IntoIterator<Item = (String, Scenario)>) {
    let failures = scenarios.into_iter().flat_map(|(name, scenario)| findings(&name, &scenario));
    assert_eq!(Vec::from_iter(failures), [""; 0]);
}

/// Builds a scenario from each list of arguments, and names it after them.
macro_rules! cases {
    ($build:ident: $(($($argument:expr),*)),* $(,)?) => {
        [$((stringify!($build($($argument),*)).to_owned(), $build($($argument),*))),*]
    };
}

#[test]
fn a_cut_link_delays_a_stream_of_large_values_by_seconds() {
    assert_within_bounds(cases!(beside_a_cut:
        (Writes::Messages, 4, 2, 2_000, 60_000),
        (Writes::Keys, 4, 2, 2_000, 60_000),
    ));
}

#[test]
fn a_slow_member_gets_a_burst_in_order_and_about_once() {
    assert_within_bounds(cases!(burst_for_a_slow_member: (Writes::Messages, 12, 250, 250_000)));
}

/// The peers have forgotten the replaced changes, so the slow member needs their values, which wait behind the large ones.
#[test]
fn a_member_that_stays_behind_on_values_for_minutes_reports_no_loss() {
    let mut scenario = one_slow(4, 1_000);
    let hot = (0..100).map(|turn| Act {
        at_ms: 12_000 + 100 * turn,
        machine: 2,
        does: Does::Set(turn as usize % 4),
    });
    scenario.acts.extend(hot);
    write(&mut scenario, Writes::Keys, &[1], &[100_000; 130], 700);
    let Outcome { breaches, effects, .. } = play(&scenario);
    assert_eq!((breaches, effects), (vec![], vec![]));
}

#[test]
fn a_burst_of_hundreds_for_a_slow_member_does_not_delay_the_others() {
    assert_within_bounds(cases!(burst_beside_a_slow_member: (5, 300, 50_000)));
}

#[test]
fn two_writers_on_equal_links_send_few_values_twice() {
    assert_within_bounds(cases!(two_writers: (4, 3_000, 200, 400_000)));
}

#[test]
fn with_copies_busy_flags_take_one_delay_even_while_the_hub_is_frozen() {
    assert_within_bounds([(3, 125), (5, 50), (9, 20)].map(|case @ (nodes, per_second)| {
        let scenario = busy(nodes, per_second, What::Pause, 10);
        (format!("copies {case:?}"), Scenario { sends_copies: true, ..scenario })
    }));
}

#[test]
fn without_copies_a_frozen_hub_delays_busy_flags_by_one_and_a_half_seconds() {
    // From four nodes on, the hub's heir has to notice the failure by itself.
    assert_within_bounds(cases!(busy: (3, 50, What::Pause, 1_460), (5, 50, What::Pause, 2_060)));
}

#[test]
fn a_hub_with_a_stalled_disk_and_a_write_of_its_own_delays_no_other_node() {
    assert_within_bounds(cases!(stalled_hub: (3, 50), (5, 5)));
}

#[test]
fn a_first_value_avoids_a_slow_relay_and_costs_a_slow_origin_one_more_copy() {
    assert_within_bounds(cases!(first_value:
        (3, Bound { percent: 100, plus: 1_200 }),
        (1, Bound { percent: 200, plus: 1_500 }),
    ));
}

#[test]
#[ignore = "many clusters, which .ci/slow runs"]
fn slow_the_loads_keep_their_bounds_for_other_sizes_rates_and_numbers_of_nodes() {
    assert_within_bounds(cases!(beside_a_cut:
        (Writes::Messages, 4, 1, 2_000, 60_000),
        (Writes::Messages, 3, 0, 1_000, 100_000),
        (Writes::Messages, 6, 2, 50_000, 1_000_000),
        (Writes::Keys, 4, 1, 2_000, 30_000),
        (Writes::Keys, 5, 3, 10_000, 250_000),
        (Writes::Keys, 8, 2, 4_000, 60_000),
    ));
    assert_within_bounds(cases!(burst_for_a_slow_member:
        (Writes::Keys, 8, 250, 250_000),
        (Writes::Messages, 8, 250, 30_000),
        (Writes::Messages, 5, 500, 1_000_000),
        (Writes::Messages, 4, 50, 500_000),
    ));
    assert_within_bounds(
        cases!(burst_beside_a_slow_member: (3, 300, 40_000), (8, 600, 10_000), (5, 1_000, 3_000)),
    );
    assert_within_bounds(cases!(two_writers: (3, 1_000, 80, 250_000), (6, 10_000, 20, 1_000_000)));
    let frozen = (1..=8).flat_map(|seed| {
        let cases = cases!(busy: (3, 14, What::Pause, 1_460), (3, 200, What::Kill, 1_460), (9, 50, What::Pause, 2_060));
        let zones = (0..6).map(|machine| vec![Some(machine % 3)]).collect();
        let zoned = ("a border".to_owned(), Scenario { zones, ..busy(6, 50, What::Pause, 2_060) });
        cases.into_iter().chain([zoned]).map(move |(name, mut scenario)| {
            scenario.incidents[0].at_ms += 37 * seed;
            (format!("{name}, seed {seed}"), Scenario { seed, ..scenario })
        })
    });
    assert_within_bounds(frozen);
}
