//! Authors, conditions, and idempotency keys of changes, beside versions that don't know them.

use super::daemon_of;
use crate::support::{Cluster, GOSSIPERD, TOKEN, wait_until};

const PUT: &str = "PUT /v1/topics/t/keys/k";

fn named_token(cluster: &Cluster) -> String {
    cluster.write("token", &format!("token {TOKEN}\n# name: alice\nadmin >\n"));
    cluster.path("token")
}

#[test]
#[ignore = "needs version 0.4.0; .ci/older-releases builds it"]
fn an_older_release_skips_the_new_fields_and_forwards_them() {
    let cluster = Cluster::new();
    let tokens = named_token(&cluster);
    let mut new = cluster.node("new", &["--token-file", &tokens]);
    let join = ["--token-file", &tokens, "--join", &new.address];
    let mut old = cluster.node_of(&daemon_of("0.4.0"), "old", &join);
    new.api.wait_for_members(2);
    new.api.publish("t", "message");
    let headers = "If-None-Match: *\r\nIdempotency-Key: 1\r\n";
    let first = new.api.expect_with(200, PUT, headers, "first");
    wait_until("the old node has both", || old.api.payloads("t") == ["message", "first"]);
    old.api.expect(400, &format!("{PUT}?conditional=true"), "x");
    let second = old.api.expect(200, &format!("{PUT}?reach=2&timeout=100s"), "second");
    let condition = format!("If-Match: {}\r\n", second["id"]);
    new.api.expect_with(200, &format!("{PUT}?reach=2&timeout=100s"), &condition, "third");
    assert_eq!(old.api.expect(200, "GET /v1/topics/t/keys/k", ""), "third");

    new.stop();
    new.run(&daemon_of("0.4.0"));
    assert_eq!(new.api.payloads("t"), ["message", "first", "second", "third"]);
    old.stop();
    old.run(GOSSIPERD);
    assert_eq!(old.api.expect_with(200, PUT, headers, "first"), first);
    let page = old.api.get("/v1/topics/t/messages");
    let authors = [0, 1, 2, 3].map(|at| page["messages"][at]["author"].as_str());
    assert_eq!(authors, [Some("alice"), Some("alice"), None, Some("alice")]);
}

#[test]
#[ignore = "needs version 0.1.0; .ci/older-releases builds it"]
fn an_author_does_not_lock_out_an_older_release() {
    let cluster = Cluster::new();
    let new = cluster.node("new", &["--token-file", &named_token(&cluster)]);
    let mut old = cluster.node_of(&daemon_of("0.1.0"), "old", &["--join", &new.address]);
    new.api.wait_for_members(2);
    new.api.publish("t", "online");
    old.kill();
    new.api.wait_for_members(1);
    new.api.publish("t", "offline");
    old.start();
    wait_until("the old node has both", || old.api.payloads("t") == ["online", "offline"]);
    assert!(new.api.events("t", None).unwrap().take(2).all(|it| it.data["author"].is_null()));
}

#[test]
#[ignore = "needs version 0.1.0; .ci/older-releases builds it"]
fn the_command_publishes_beside_an_older_release_that_knows_no_idempotency_keys() {
    let cluster = Cluster::new();
    let new = cluster.node("new", &[]);
    let old = cluster.node_of(&daemon_of("0.1.0"), "old", &["--join", &new.address]);
    new.api.wait_for_members(2);
    let output = crate::support::run(&["publish", "t", "tea", "--url", &new.api.url()], "");
    assert!(output.status.success(), "{output:?}");
    wait_until("the old node has the message", || old.api.payloads("t") == ["tea"]);
}

#[test]
#[ignore = "needs version 0.5.0; .ci/older-releases builds it"]
fn repeating_a_value_of_an_older_release_keeps_the_last_different_one() {
    let cluster = Cluster::new();
    let mut node = cluster.node_of(&daemon_of("0.5.0"), "a", &["--retain-count=10"]);
    let fill = |node: &crate::support::Node, count| {
        (0..count).for_each(|_| _ = node.api.publish("t", "-"))
    };
    node.api.expect(200, PUT, "good");
    fill(&node, 4);
    node.api.expect(200, PUT, "bad");
    // The first two starts each repeat the value, and the limit then passes the first write.
    for (repeats, count) in [(1, 0), (1, 4), (0, 0)] {
        node.stop();
        node.run(GOSSIPERD);
        (0..repeats).for_each(|_| _ = node.api.expect(200, PUT, "bad"));
        fill(&node, count);
    }
    wait_until("the limit applies", || node.api.payloads("t").len() <= 11);
    let history = node.api.get("/v1/topics/t/history/k")["changes"].take();
    let values = Vec::from_iter(history.as_array().unwrap().iter().map(|it| &it["payload"]));
    assert_eq!(values, ["bad", "bad", "bad", "good"]);
}
