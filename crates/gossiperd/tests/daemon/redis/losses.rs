//! Subscribers that may have missed a message are disconnected, and others stay.

use super::client::Client;
use super::{REDIS, disconnects};
use crate::support::{Cluster, TOKEN, wait_until};

#[test]
fn a_message_that_a_limit_has_removed_disconnects_only_those_who_would_have_got_it() {
    let cluster = Cluster::new();
    cluster.write("token", &format!("token {TOKEN}\nadmin >\ntoken shop\nread quiet"));
    let tokens = cluster.path("token");
    let flags = ["--token-file", &tokens, "--retain-count", "2", "--redis-max-age", "1h"];
    let mut nodes = cluster.nodes(2, &[REDIS, &flags].concat());
    nodes[1].stop();
    let mut publisher = Client::of(&nodes[0]);
    publisher.expect(&format!("AUTH {TOKEN}"), "+OK");
    for message in ["busy a", "busy b", "busy c", "quiet d"] {
        publisher.expect(&format!("PUBLISH {message}"), ":0");
    }
    wait_until("the limit applies", || nodes[0].api.payloads("busy") == ["b", "c"]);
    nodes[0].stop();

    nodes[1].start();
    let subscriber = |(token, command): (&str, &str)| {
        let mut client = Client::of(&nodes[1]);
        client.expect(&format!("AUTH {token}"), "+OK");
        assert!(client.call(command).ends_with(":1]"));
        client
    };
    let concerned = ["SUBSCRIBE busy", "SSUBSCRIBE busy", "PSUBSCRIBE b*"];
    let concerned = concerned.map(|command| subscriber((TOKEN, command)));
    let others = [(TOKEN, "SUBSCRIBE quiet"), (TOKEN, "PSUBSCRIBE q*"), ("shop", "PSUBSCRIBE *")];
    let others = others.map(subscriber);
    nodes[0].start();
    for mut client in concerned {
        assert!(client.is_closed());
    }
    for mut client in others {
        assert!(client.next().ends_with("quiet d]"));
    }
    assert_eq!(disconnects(&nodes[1], "lost"), 3.0);
    assert!(nodes[1].logged().contains("it may have missed messages"));
}
