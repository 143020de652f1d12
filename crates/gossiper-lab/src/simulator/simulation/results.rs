//! The figures of a run.

use std::time::Duration;

use gossiper_core::{Instant, Strategy};
use serde::Serialize;

use super::census::Census;
use super::coverage::{Coverage, Value};
use super::player::Tally;
use super::scenario::Scenario;
use super::setting::{Setting, ms};
use super::traffic::Kinds;
use super::zones::Crossed;
use crate::quantiles::Quantiles;
use crate::world::Drops;

/// The results of a run. The JSON has the fields in this order. Times are in milliseconds, and
/// unknown figures are null.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Results {
    /// The protocol's name.
    pub strategy: &'static str,
    /// The seed of every random choice.
    pub seed: u64,
    /// The number of nodes.
    pub nodes: usize,
    /// The network, the nodes' settings, and the faults.
    pub setting: Setting,
    /// The hub each time a fault aimed at it, by index.
    pub hubs: Vec<usize>,
    /// The number of values that clients broadcast.
    pub broadcasts: usize,
    /// Values that no node could take. No other figure counts them.
    pub unplaced: u64,
    /// The number of live nodes at the end.
    pub live_nodes: u32,
    /// The share of live nodes that have a value at the end, as the mean over all values.
    pub coverage: Option<f64>,
    /// Values that every live node has at the end.
    pub complete: usize,
    /// Values that no live node has at the end, because they died with their nodes.
    pub orphaned: usize,
    /// Unnecessary copies of a value per node. Copies in lists of values count, too.
    pub redundancy: Option<f64>,
    /// The longest path of a value in hops, as the mean over all values.
    pub last_delivery_hop: Option<f64>,
    /// All messages per value, including lost ones.
    pub messages_per_broadcast: Option<f64>,
    /// Copies of values per broadcast. A message may carry several.
    pub payloads_per_broadcast: Option<f64>,
    /// Bytes per value on the wire, without line ends.
    pub bytes_per_broadcast: Option<f64>,
    /// The time from the broadcast until every live node has the value. Infinite if some node never
    /// got it, which is null in JSON. Values that died with their nodes don't count.
    pub time_to_all_ms: Option<Quantiles<f64>>,
    /// The time from the broadcast until a node has the value, in whole ms, for all nodes but the
    /// first. Null for nodes that never got it.
    pub delivery_ms: Option<Quantiles<Option<u64>>>,
    /// The share of the live nodes that have a value, by the time since its broadcast.
    pub coverage_over_time: Coverage,
    /// The number of gossip intervals until every live node has the value, as the mean over values
    /// that reached every node. It is 0 if no value had to wait for a round.
    pub rounds_to_all: Option<f64>,
    /// The longest time until every live node has a value, from the last start or end of a fault,
    /// or from a later broadcast. `None` without faults. Infinite if some node never got a value,
    /// which is null in JSON.
    pub recovery_ms: Option<f64>,
    /// Messages by type.
    pub messages: Kinds,
    /// Messages that carry a payload.
    pub payload_messages: u64,
    /// Messages that did not arrive.
    pub dropped: Drops,
    /// Pushes that weren't acknowledged in time.
    pub undelivered: u64,
    /// Messages that were sent directly to nodes behind a silent neighbor.
    pub direct: u64,
    /// Values that nodes first got along the tree, or directly instead.
    pub tree_deliveries: u64,
    /// Values that nodes first got through gossip or a comparison.
    pub gossip_deliveries: u64,
    /// Deliveries of values that no client has broadcast. There must be none.
    pub invented: u64,
    /// Repeated deliveries. There must be none.
    pub delivered_twice: u64,
    /// The length of the main phase in ms, including the time to settle.
    pub simulated_ms: f64,
    /// The number of messages, wake-ups, broadcasts, and faults.
    pub events: u64,
    /// The traffic between zones, if the cluster has zones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub between_zones: Option<Crossed>,
}

/// The sources of the results.
pub(super) struct Account<'a> {
    pub(super) scenario: &'a Scenario,
    pub(super) census: &'a Census,
    pub(super) tally: &'a Tally,
    pub(super) last_fault: Option<Instant>,
    pub(super) hubs: &'a [usize],
    pub(super) simulated: Duration,
    pub(super) unplaced: u64,
    /// The number of zones that have a node, if the cluster has zones.
    pub(super) zones: Option<usize>,
}

impl Results {
    pub(super) fn new(account: &Account<'_>) -> Self {
        let Account { scenario, census, tally, .. } = account;
        let Tally { events, traffic, undelivered, direct, .. } = tally;
        let (values, up) = (census.values(), census.up());
        let is_complete = |value: &&Value| value.holders == up && value.holders > 0;
        let complete: Vec<&Value> = values.iter().filter(is_complete).collect();
        let times: Vec<Duration> = complete.iter().filter_map(|value| time_to_all(value)).collect();
        let missing = values.iter().filter(|value| value.holders > 0).map(|v| up - v.holders);
        let missing = missing.filter(|&nodes| nodes > 0);
        let never = missing.clone().map(|_| f64::INFINITY);
        let mut times_ms: Vec<f64> = times.iter().copied().map(ms).chain(never).collect();
        times_ms.sort_unstable_by(f64::total_cmp);
        let interval_ns = scenario.config.gossip_interval.as_nanos().max(1);
        // The other protocols don't wait for rounds.
        let has_rounds = matches!(scenario.config.strategy, Strategy::Gossip | Strategy::Hybrid);
        let in_time = |time: &Duration| time.as_nanos() / interval_ns;
        let rounds: u128 = times.iter().filter(|_| has_rounds).map(in_time).sum();
        let held: u64 = values.iter().map(|value| u64::from(value.holders)).sum();
        let further: u64 = values.iter().map(|value| u64::from(value.reached.max(1) - 1)).sum();
        let hops: u64 = values.iter().map(|value| u64::from(value.hops_max)).sum();
        let per_value = |count: u64| mean(count, values.len());
        Self {
            strategy: strategy_name(scenario.config.strategy),
            seed: scenario.seed,
            nodes: scenario.nodes,
            setting: Setting::of(scenario),
            hubs: account.hubs.to_vec(),
            broadcasts: values.len(),
            unplaced: account.unplaced,
            live_nodes: up,
            coverage: mean(held, values.len() * up as usize),
            complete: complete.len(),
            orphaned: values.iter().filter(|value| value.holders == 0).count(),
            redundancy: mean(traffic.payloads, further as usize).map(|each| each - 1.0),
            last_delivery_hop: per_value(hops),
            messages_per_broadcast: per_value(traffic.messages()),
            payloads_per_broadcast: per_value(traffic.payloads),
            bytes_per_broadcast: per_value(traffic.bytes),
            time_to_all_ms: Quantiles::of_sorted(&times_ms),
            delivery_ms: of_counts(census.ages_ms(), missing.map(u64::from).sum()),
            coverage_over_time: census.coverage(),
            rounds_to_all: mean(u64::try_from(rounds).unwrap_or(u64::MAX), times.len()),
            recovery_ms: account
                .last_fault
                .map(|since| recovery(values, up, since).map_or(f64::INFINITY, ms)),
            messages: traffic.kinds,
            payload_messages: traffic.payload_messages,
            dropped: traffic.drops,
            undelivered: *undelivered,
            direct: *direct,
            tree_deliveries: census.tree_deliveries,
            gossip_deliveries: census.gossip_deliveries,
            invented: census.invented,
            delivered_twice: census.delivered_twice,
            simulated_ms: ms(account.simulated),
            events: *events,
            between_zones: account
                .zones
                .map(|zones| Crossed::new(&tally.crossed, zones, values.len())),
        }
    }

    /// Whether no node broke a promise.
    pub fn is_sound(&self) -> bool {
        self.invented == 0 && self.delivered_twice == 0
    }
}

/// The results as JSON: an object for a single run, and an object of objects by protocol for
/// several.
pub fn json(results: &[Results]) -> String {
    let text = match results {
        [only] => serde_json::to_string_pretty(only),
        // A map from serde_json would sort the names.
        _ => serde_json::to_string_pretty(&ByName(results)),
    };
    text.expect("names, numbers and lists of them are JSON")
}

/// An object that keeps the order of its fields.
struct ByName<'a>(&'a [Results]);

impl Serialize for ByName<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|run| (run.strategy, run)))
    }
}

/// The name of a protocol on the command line and in results.
pub fn strategy_name(strategy: Strategy) -> &'static str {
    match strategy {
        Strategy::Flood => "flood",
        Strategy::Tree => "tree",
        Strategy::Gossip => "gossip",
        Strategy::Hybrid => "hybrid",
    }
}

fn time_to_all(value: &Value) -> Option<Duration> {
    value.complete_at.map(|at| at - value.entered_at)
}

/// The longest time from a value's broadcast, or from `since` if that is later, until every live
/// node had it. `None` if some node never got a value.
fn recovery(values: &[Value], up: u32, since: Instant) -> Option<Duration> {
    let mut longest = Duration::ZERO;
    for value in values.iter().filter(|value| value.holders > 0) {
        let complete_at = value.complete_at.filter(|_| value.holders == up)?;
        longest = longest.max(complete_at - value.entered_at.max(since));
    }
    Some(longest)
}

fn mean(sum: u64, count: usize) -> Option<f64> {
    (count > 0).then(|| sum as f64 / count as f64)
}

/// The quantiles of numbers with their counts, in ascending order, and of `more` greater ones.
fn of_counts(
    counts: impl Iterator<Item = (u64, u64)> + Clone,
    never: u64,
) -> Option<Quantiles<Option<u64>>> {
    let total: u64 = counts.clone().map(|(_, count)| count).sum();
    Quantiles::picked((total + never) as usize, |place| {
        let mut before = 0;
        let mut counts = counts.clone();
        let at = counts.find(|(_, count)| {
            before += count;
            before > place as u64
        });
        at.map(|(number, _)| number)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_of_counts_are_those_of_the_list() {
        for list in [vec![], vec![0], vec![3, 3, 9], (0..250).map(|n| n / 3).collect::<Vec<u64>>()]
        {
            let mut counts = vec![0; 100];
            list.iter().for_each(|&number| counts[number as usize] += 1);
            let mut list: Vec<Option<u64>> = list.into_iter().map(Some).collect();
            list.extend([None; 2]);
            assert_eq!(of_counts((0..).zip(counts), 2), Quantiles::of_sorted(&list));
        }
    }
}
