//! A cluster of version 0.4 gets zones.

use super::load::{self, Retries};
use super::{NODES, daemon_of};
use crate::support::{Cluster, GOSSIPERD, Node, wait_until};
use crate::zones::{wait_for_crossings, zones_in};

fn restart(nodes: &mut [Node], node: usize, program: &str, zone: Option<&str>) {
    nodes[node].stop();
    nodes[node].set_flag("--zone", zone);
    nodes[node].run(program);
    for node in &*nodes {
        node.api.wait_for_members(NODES);
    }
    // Large messages take other ways than those of the load.
    let request = format!("POST /v1/topics/large/messages?reach={NODES}&timeout=100s");
    for node in nodes {
        node.api.expect(201, &request, &"x".repeat(10_000));
    }
}

#[test]
#[ignore = "needs version 0.4.0; .ci/older-releases builds it"]
fn a_cluster_of_an_older_release_gets_zones_node_by_node_and_loses_nothing() {
    const ZONES: [&str; NODES] = ["eu", "us", "us"];
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes_of(&daemon_of("0.4.0"), NODES as u8, &[]);
    let wait_for_zones = |node: &Node, zones: [&str; NODES]| {
        wait_until("the zones are known", || zones_in(&node.api.get("/v1/members")) == zones);
    };
    load::during(&mut nodes, Retries::WithIdempotencyKeys, |nodes| {
        restart(nodes, 2, GOSSIPERD, Some(ZONES[2]));
        restart(nodes, 0, GOSSIPERD, Some(ZONES[0]));
        nodes[2].api.expect(201, "POST /v1/topics/t/messages?zones=2&timeout=100s", "");
        restart(nodes, 1, GOSSIPERD, Some(ZONES[1]));
        for node in &*nodes {
            wait_for_zones(node, ZONES);
        }
        wait_for_crossings(&nodes[2].api, 1);

        restart(nodes, 2, GOSSIPERD, Some("eu"));
        restart(nodes, 1, &daemon_of("0.4.0"), None);
        wait_for_zones(&nodes[0], ["eu", "", "eu"]);
    });
}
