//! The backplane: pub/sub over the Redis protocol.

mod age;
mod client;
mod comparison;
mod counts;
mod gaps;
mod guard;
mod limits;
mod losses;
mod refusals;
mod tools;

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::{iter, thread};

use self::client::Client;
use crate::support::{Cluster, Node, error_of, free_addresses, start, wait_until};

const REDIS: &[&str] = &["--redis", "127.0.0.1:0"];

fn node(cluster: &Cluster, flags: &[&str]) -> Node {
    cluster.node("a", &[REDIS, flags].concat())
}

fn disconnects(node: &Node, reason: &str) -> f64 {
    node.api.metric(&format!("gossiper_redis_disconnects_total{{reason=\"{reason}\"}}"))
}

#[test]
fn both_doors_lead_to_the_same_cluster() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, REDIS);
    let (mut publisher, mut subscriber) = (Client::of(&nodes[0]), Client::of(&nodes[1]));
    subscriber.expect("SUBSCRIBE news", "[subscribe news :1]");
    subscriber.expect("PSUBSCRIBE room#*", "[psubscribe room#* :2]");
    subscriber.expect("SSUBSCRIBE news", "[ssubscribe news :1]");
    let mut events = nodes[1].api.events("news", None).unwrap();

    // The reply counts this node's subscribers, and PUBSUB those of all nodes.
    publisher.expect("PUBLISH news first", ":0");
    publisher.expect("PUBSUB NUMSUB news other", "[news :1 other :0]");
    publisher.expect("PUBSUB SHARDNUMSUB news", "[news :1]");
    publisher.expect("PUBSUB CHANNELS n*s", "[news]");
    publisher.expect("PUBSUB NUMPAT", ":1");
    assert_eq!(subscriber.next(), "[message news first]");
    assert_eq!(events.next().unwrap().payload(), "first");

    nodes[0].api.expect(200, "PUT /v1/topics/news/keys/key", "no message");
    nodes[0].api.publish("news", "second");
    assert_eq!(subscriber.take(2), ["[message news second]", "[smessage news second]"]);
    let long = format!("room#{}", "x".repeat(300));
    publisher.expect(&format!(r#"PUBLISH "{long}\xff" "\x00\r\n""#), ":0");
    assert_eq!(subscriber.next(), format!(r"[pmessage room#* {long}\xff \x00\r\n]"));

    assert_eq!(nodes[0].api.metric("gossiper_redis_published_total"), 2.0);
    assert_eq!(nodes[1].api.metric("gossiper_redis_subscriptions"), 3.0);
    drop(subscriber);
    wait_until("the subscriber is gone", || publisher.call("PUBSUB NUMSUB news") == "[news :0]");
    wait_until("it isn't counted", || nodes[1].api.metric("gossiper_redis_connections") == 0.0);
    assert_eq!(nodes[1].api.metric("gossiper_redis_delivered_total"), 4.0);
}

#[test]
fn a_pipeline_keeps_its_order_and_what_has_a_reply_survives_a_crash() {
    let cluster = Cluster::new();
    let mut node = node(&cluster, &["--redis-max-age", "1h"]);
    let (mut publisher, mut subscriber) = (Client::of(&node), Client::of(&node));
    subscriber.expect("PSUBSCRIBE t?", "[psubscribe t? :1]");
    let lines = (0..1_800).map(|it| format!("PUBLISH t{} {it}\r\n", it % 2));
    publisher.send(String::from_iter(lines).trim_end());
    assert_eq!(publisher.take(1_800), vec![":1"; 1_800]);
    let pushes = (0..1_800).map(|it| format!("[pmessage t? t{} {it}]", it % 2));
    assert_eq!(subscriber.take(1_800), Vec::from_iter(pushes));

    node.kill();
    node.start();
    let even = (0..1_800).step_by(2).map(|it| it.to_string());
    assert_eq!(node.api.payloads("t0"), Vec::from_iter(even));
}

#[test]
#[cfg(target_os = "linux")]
fn a_pipeline_shares_its_syncs() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    // Each sync follows a write to a file, and Linux counts those.
    let writes = || -> usize {
        let io = std::fs::read_to_string(format!("/proc/{}/io", node.pid())).unwrap();
        io.lines().find_map(|line| line.strip_prefix("syscw: ")?.parse().ok()).unwrap()
    };
    let (mut client, start) = (Client::of(&node), writes());
    for _ in 0..20 {
        client.expect("PUBLISH t alone", ":0");
    }
    let middle = writes();
    assert!(middle - start >= 20);
    client
        .send(&Vec::from_iter((0..2_000).map(|it| format!("PUBLISH t{} x", it % 7))).join("\r\n"));
    assert_eq!(client.take(2_000), [":0"; 2_000]);
    let pipelined = writes() - middle;
    assert!(pipelined < 200, "{pipelined} writes");
}

#[test]
fn a_subscription_has_exactly_the_messages_between_its_replies() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let (mut client, mut other) = (Client::of(&node), Client::of(&node));
    // With this, the fan-out is always busy with the channel.
    other.expect("SUBSCRIBE t", "[subscribe t :1]");
    client.call("HELLO 3");
    let round =
        "PUBLISH t before\r\nSUBSCRIBE t\r\nPUBLISH t between\r\nUNSUBSCRIBE\r\nPUBLISH t after";
    client.send(&[round; 50].join("\r\n"));
    for _ in 0..50 {
        let mut replies = client.take(6);
        replies[2..4].sort();
        let expected =
            [":1", ">[subscribe t :1]", ":2", ">[message t between]", ">[unsubscribe t :0]", ":1"];
        assert_eq!(replies, expected);
    }
}

#[test]
fn a_subscription_under_load_starts_between_its_command_and_its_reply() {
    let cluster = Cluster::new();
    let node = node(&cluster, &["--in-memory"]);
    let acknowledged = AtomicUsize::new(0);
    thread::scope(|scope| {
        let subscriber = || {
            let mut client = Client::of(&node);
            for _ in 0..50 {
                let before = acknowledged.load(SeqCst);
                client.expect("SUBSCRIBE t", "[subscribe t :1]");
                // One more message may be on its way.
                let after = acknowledged.load(SeqCst) + 1;
                let first = client.next();
                let first = (before..=after).find(|it| first == format!("[message t {it}]"));
                let mut number = first.expect("it is neither early nor late");
                let mut next = client.call("UNSUBSCRIBE");
                while next != "[unsubscribe t :0]" {
                    number += 1;
                    assert_eq!(next, format!("[message t {number}]"));
                    next = client.next();
                }
                client.expect("PING", "+PONG");
            }
        };
        let subscribers = [(); 3].map(|()| scope.spawn(subscriber));
        let mut publisher = Client::of(&node);
        while subscribers.iter().any(|it| !it.is_finished()) {
            publisher.call(&format!("PUBLISH t {}", acknowledged.load(SeqCst)));
            acknowledged.fetch_add(1, SeqCst);
        }
    });
}

#[test]
fn many_subscribers_of_both_protocols_get_a_burst_in_order() {
    let cluster = Cluster::new();
    let node = node(&cluster, &["--in-memory", "--redis-max-age", "1h"]);
    let mut subscribers = Vec::from_iter((0..150).map(|_| Client::of(&node)));
    for (subscriber, version) in iter::zip(&mut subscribers, [2, 3].iter().cycle()) {
        subscriber.send(&format!("HELLO {version}\r\nSUBSCRIBE a b"));
        subscriber.take(3);
    }
    // Long runs of one channel share a frame, and the others take more than one write.
    let channel = |number: usize| if number < 100 || number.is_multiple_of(2) { "a" } else { "b" };
    let mut publisher = Client::of(&node);
    let lines = Vec::from_iter((0..400).map(|it| format!("PUBLISH {} {it}", channel(it))));
    publisher.send(&lines.join("\r\n"));
    assert_eq!(publisher.take(400), [":150"; 400]);
    for (subscriber, mark) in iter::zip(&mut subscribers, ["", ">"].iter().cycle()) {
        let pushes = (0..400).map(|it| format!("{mark}[message {} {it}]", channel(it)));
        assert_eq!(subscriber.take(400), Vec::from_iter(pushes));
    }
}

#[test]
fn everything_else_is_refused_with_its_reason() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let mut client = Client::of(&node);
    for (command, reason) in [
        ("GET __Booksleeve_TieBreak", "has no keys"),
        ("SET lock me PX 100 NX", "each side of a partition"),
        ("incr visits", "each side of a partition"),
        ("EVAL 'return 1' 0", "no scripts"),
        ("WATCH key", "no transactions"),
        ("CLUSTER NODES", "cluster support disabled"),
        ("CONFIG GET timeout", "pub/sub backplane"),
        ("SENTINEL MASTERS", "pub/sub backplane"),
        ("CLIENT MAINT_NOTIFICATIONS ON", "unknown subcommand 'MAINT_NOTIFICATIONS'"),
        (r#""x\r\n+OK""#, r"unknown command 'x\\r\\n+OK'"),
    ] {
        let error = client.call(command);
        assert!(error.starts_with("-ERR ") && error.contains(reason), "{command}: {error}");
    }
    assert_eq!(node.api.metric("gossiper_redis_errors_total"), 10.0);

    // Libraries send these when they connect.
    client.expect("CLIENT SETINFO LIB-NAME redis-py", "+OK");
    let info = client.call("INFO");
    for line in ["redis_version:7.0.0", "redis_mode:standalone", "role:master", "loading:0"] {
        assert!(info.contains(line), "{info}");
    }
    assert!(!client.call("INFO replication").contains("redis_version"));
    client.expect("COMMAND INFO publish get", "[[publish :3 [] :0 :0 :0 [] [] [] []] nil]");
    let count = client.call("COMMAND COUNT");
    client.send("COMMAND");
    assert_eq!(count, format!(":{}", client.value().unwrap().items.len()));
}

#[test]
fn nothing_of_a_transaction_is_applied() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let mut client = Client::of(&node);
    for (end, reply) in [("EXEC", "-EXECABORT"), ("DISCARD", "+OK"), ("RESET", "+RESET")] {
        client.send(&format!("MULTI\r\nPUBLISH t inside\r\nSUBSCRIBE t\r\nSET k v\r\n{end}"));
        let replies = client.take(5);
        assert!(replies[0].contains("no transactions"), "{replies:?}");
        assert!(replies[..4].iter().all(|it| it.starts_with("-ERR ")), "{replies:?}");
        assert!(replies[4].starts_with(reply), "{replies:?}");
        client.expect("PUBLISH t outside", ":0");
    }
    assert_eq!(node.api.payloads("t"), ["outside"; 3]);
}

#[test]
fn only_the_messages_of_a_channel_are_short_lived() {
    let cluster = Cluster::new();
    let node = node(&cluster, &["--redis-max-age", "1s"]);
    node.api.publish("t", "lasting");
    // On a slow machine, the message can be too old before it is stored.
    wait_until("it is published", || Client::of(&node).call("PUBLISH t brief") == ":0");
    wait_until("the message has expired", || node.api.payloads("t") == ["lasting"]);
}

#[test]
fn no_channel_reaches_an_internal_topic() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let (mut publisher, mut subscriber) = (Client::of(&node), Client::of(&node));
    subscriber.expect("PSUBSCRIBE *", "[psubscribe * :1]");
    subscriber.expect(r#"SUBSCRIBE "\x00readers""#, r"[subscribe \x00readers :2]");
    // This creates a reader, which is a message in an internal topic.
    node.api.get("/v1/topics/t/messages?reader=billing");
    subscriber.expect("PING", "[pong ]");
    publisher.expect(r#"PUBLISH "\x00readers" junk"#, ":2");
    assert_eq!(subscriber.next(), r"[message \x00readers junk]");
    let topics = node.api.get("/v1/topics");
    assert!(topics["topics"][0]["name"].as_str().unwrap().starts_with("sha256."), "{topics}");
}

#[test]
fn a_node_that_stops_replies_for_what_it_has_stored() {
    let cluster = Cluster::new();
    let mut node = node(&cluster, &["--redis-max-age", "1h"]);
    let (mut publisher, mut subscriber) = (Client::of(&node), Client::of(&node));
    subscriber.expect("SUBSCRIBE other", "[subscribe other :1]");
    publisher.send(&["PUBLISH t x"; 900].join("\r\n"));
    assert_eq!(publisher.next(), ":0");
    node.stop();
    let stored = 1 + iter::from_fn(|| publisher.value()).filter(|it| it.text() == ":0").count();
    assert!(subscriber.is_closed());
    node.start();
    assert_eq!(node.api.payloads("t").len(), stored);
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_that_cannot_store_says_so_and_sends_its_subscribers_away() {
    use crate::outage::limit_files;

    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, REDIS);
    let [mut publisher, mut subscriber, mut late] = [(); 3].map(|()| Client::of(&nodes[1]));
    subscriber.expect("SUBSCRIBE t", "[subscribe t :1]");
    limit_files(&nodes[1], Some(1));
    publisher.send("PUBLISH other 1\r\nPUBLISH other 2");
    assert!(publisher.take(2).iter().all(|it| it.starts_with("-ERR can't store the message")));
    assert!(subscriber.is_closed());
    // After an error, ioredis and node-redis wouldn't subscribe again.
    late.send("SUBSCRIBE t");
    assert!(iter::from_fn(|| late.value()).all(|reply| reply.text() == "[subscribe t :1]"));
    wait_until("both are counted", || disconnects(&nodes[1], "outage") == 2.0);

    limit_files(&nodes[1], None);
    wait_until("the node stores again", || publisher.call("PUBLISH other 3") == ":0");
    wait_until("it serves subscribers", || {
        let mut client = Client::of(&nodes[1]);
        client.send("SUBSCRIBE t");
        client.value().is_some() && publisher.call("PUBLISH t x") == ":1" && !client.is_closed()
    });
}

#[test]
fn dev_gives_each_node_a_port() {
    let dev = ["dev", "--nodes", "2", "--http", &free_addresses(2)];
    let (_process, mut lines) = start(&[&dev, REDIS].concat());
    let line = lines.nth(1).unwrap();
    let mut clients = line.split(" redis://").skip(1).map(Client::connect);
    let (mut first, mut second) = (clients.next().unwrap(), clients.next().unwrap());
    second.expect("SUBSCRIBE t", "[subscribe t :1]");
    first.expect("PUBLISH t hello", ":0");
    assert_eq!(second.next(), "[message t hello]");
}

#[test]
fn a_port_that_is_open_or_taken_is_refused() {
    let cluster = Cluster::new();
    let (node, secret) = (node(&cluster, &[]), cluster.path("cluster.key"));
    let serve = ["serve", "--in-memory", "--secret-file", &secret, "--http", "127.0.0.1:0"];
    for (address, says) in [
        ("0.0.0.0:0", "add --token-file, or let --redis listen on 127.0.0.1"),
        (&node.redis, "choose another --redis"),
    ] {
        let error = error_of(&[&serve[..], &["--redis", address]].concat());
        assert!(error.contains(says), "{error}");
    }
}
