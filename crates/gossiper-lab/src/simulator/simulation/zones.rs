//! Runs with zones, and the traffic between them.

use serde::Serialize;

use super::traffic::Traffic;
pub use crate::network::Zoning;

/// Most nodes with zones. Each one sorts all members by zone, so the total size grows with the square.
pub const ZONED_NODES_MAX: usize = 5_000;

/// The traffic between zones, including lost messages. Unknown figures are `None`.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[non_exhaustive]
pub struct Crossed {
    /// The number of zones that have a node.
    pub zones: usize,
    /// Messages between zones per value.
    pub messages_per_broadcast: Option<f64>,
    /// Their bytes per value.
    pub bytes_per_broadcast: Option<f64>,
    /// Copies of a value that go between zones, per zone that needs one. The best is 1.
    pub copies_per_zone: Option<f64>,
}

impl Crossed {
    pub(super) fn new(traffic: &Traffic, zones: usize, broadcasts: usize) -> Self {
        let per = |sum: u64, count: usize| (count > 0).then(|| sum as f64 / count as f64);
        Self {
            zones,
            messages_per_broadcast: per(traffic.messages(), broadcasts),
            bytes_per_broadcast: per(traffic.bytes, broadcasts),
            copies_per_zone: per(traffic.payloads, broadcasts * (zones - 1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gossiper_core::Config;

    use super::*;
    use crate::fault::FaultPlan;
    use crate::network::Latency;
    use crate::network::Sites;
    use crate::simulation::{Cluster, LoadPlan, Results, Scenario};
    use crate::topology::Topology;

    fn play(threads: usize, is_known: bool) -> (Results, Crossed) {
        let (nodes, seed) = (40, 1);
        let scenario = Scenario {
            nodes,
            config: Config::default(),
            topology: Topology::Grid,
            latency: Latency::range(80, 80),
            bandwidth: None,
            value_bytes: 0,
            faults: FaultPlan::new(nodes, Vec::new()).unwrap(),
            broadcasts: LoadPlan { broadcasts: 50, rate_hz: 5.0, senders: nodes }.draw(nodes, seed),
            settle: Duration::from_secs(3),
            stagger: Duration::from_secs(1),
            seed,
        };
        let zoning = Zoning::new(Sites::Count(4), is_known);
        let mut cluster = Cluster::in_zones(threads, scenario, zoning).unwrap();
        while cluster.advance() {}
        let results = cluster.results();
        (results.clone(), results.between_zones.unwrap())
    }

    #[test]
    fn a_value_crosses_once_if_the_nodes_know_their_zones() {
        let (results, crossed) = play(1, true);
        assert_eq!((results.complete, crossed.zones), (50, 4));
        assert!(crossed.copies_per_zone < Some(1.1), "{crossed:?}");
        assert!(play(1, false).1.copies_per_zone > Some(8.0));
        assert_eq!(play(3, true), (results, crossed));
    }
}
