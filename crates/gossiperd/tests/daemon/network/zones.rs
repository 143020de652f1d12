//! Zones on a network whose links can be cut.

use std::thread;
use std::time::Duration;

use super::{Load, Network, in_own_thread};
use crate::support::{Cluster, wait_until};

#[test]
fn two_zones_that_reach_each_other_only_through_a_third_lose_nothing() {
    const ZONES: [&str; 5] = ["eu", "eu", "asia", "us", "us"];
    in_own_thread(|| {
        let Some(network) = Network::start(ZONES.len()) else { return };
        let cluster = Cluster::new();
        let start = |(number, zone)| network.node(&cluster, number, &["--zone", zone]);
        let nodes = Vec::from_iter((1..).zip(ZONES).map(start));
        for node in &nodes {
            node.api.wait_for_members(ZONES.len());
        }
        let load = Load::start(&nodes, Duration::from_millis(50));
        network.cut(|from, to| {
            matches!([ZONES[from - 1], ZONES[to - 1]], ["eu", "us"] | ["us", "eu"])
        });
        wait_until("eu has lost us", || nodes[1].api.connected() == ["n1", "n2", "n3"]);
        nodes[1].api.expect(201, "POST /v1/topics/t/messages?zones=2&timeout=100s", "");
        thread::sleep(Duration::from_secs(2));
        // The link stays cut.
        load.finish();
    });
}
