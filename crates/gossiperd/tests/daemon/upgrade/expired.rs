//! Expired values without their payloads, beside version 0.4.1, which doesn't know them.

use crate::support::{Cluster, GOSSIPERD, Node, wait_until};
use crate::upgrade::daemon_of;

const KEY: &str = "/v1/topics/cache/keys/k";

fn has_no_value(node: &Node) -> bool {
    node.api.call(&format!("GET {KEY}"), "").unwrap().0 == 404
}

#[test]
#[ignore = "needs version 0.4.1; .ci/older-releases builds it"]
fn an_older_release_revives_no_value_that_an_expired_one_has_replaced() {
    let released = daemon_of("0.4.1");
    let cluster = Cluster::new();
    let mut first = cluster.node("first", &["--retain-count", "1"]);
    let join = ["--join", &first.address];
    let (mut new, mut old) = (cluster.node("new", &join), cluster.node_of(&released, "old", &join));
    first.api.wait_for_members(3);
    first.api.expect(200, &format!("PUT {KEY}?reach=3&timeout=100s"), "older");
    new.stop();
    old.stop();

    // The two others never get this payload.
    first.api.expect(200, &format!("PUT {KEY}?lifetime=1s"), &"x".repeat(100_000));
    first.api.publish("cache", "later");
    wait_until("only the bare value is pinned", || {
        let pinned = first.api.get("/v1/topics")["pinned"]["tombstones"].as_u64().unwrap();
        (1..200).contains(&pinned)
    });
    for node in [&mut new, &mut old] {
        node.start();
        wait_until("it has caught up", || node.api.payloads("cache").contains(&"later".into()));
        assert!(has_no_value(node), "{}", node.name);
    }
    assert_eq!(new.api.payloads("cache"), ["older", "later"]);

    // Each folder is alone with the released version, and then with this one.
    let mut nodes = [&mut first, &mut new, &mut old];
    nodes.iter_mut().for_each(|node| node.stop());
    for node in &mut nodes {
        for program in [&released, GOSSIPERD] {
            node.run(program);
            assert!(has_no_value(node), "{} with {program}", node.name);
            node.stop();
        }
    }

    first.run(GOSSIPERD);
    old.run(&released);
    old.api.expect(200, &format!("PUT {KEY}?reach=2&timeout=100s"), "renewed");
    wait_until("the renewal wins", || !has_no_value(&first));
}
