//! `gossiperd members` says in which direction packets get lost.

use super::{Network, in_own_thread};
use crate::support::{Cluster, wait_until};

#[test]
fn a_link_that_is_blocked_one_way_is_not_blamed_on_a_shared_address() {
    in_own_thread(|| {
        let Some(network) = Network::start(2) else { return };
        let cluster = Cluster::new();
        // Like 172.17.0.1 on Docker hosts, the second address of n2 leads to another node of the cluster.
        let n1 = network.node(&cluster, 1, &[]);
        let n2 =
            network.node(&cluster, 2, &["--advertise=10.0.0.2:7000", "--advertise=10.0.0.1:7000"]);
        n1.api.wait_for_members(2);
        network.cut(|from, to| (from, to) == (1, 2));
        for (at, member, reason) in [(&n1, "n2", "one_way"), (&n2, "n1", "no_answer")] {
            wait_until(&format!("{} says {reason}", at.name), || {
                let members = at.api.get("/v1/members")["members"].take();
                members
                    .as_array()
                    .unwrap()
                    .iter()
                    .any(|it| it["name"] == member && it["reason"] == reason)
            });
        }
    });
}
