//! Sizes, memory, and slow subscribers.

use std::time::Duration;
use std::{iter, thread};

use rustix::process::Signal;

use super::client::{Client, array};
use super::{REDIS, disconnects, node};
use crate::commands::scripts::signal;
use crate::support::{Cluster, GOSSIPERD, Node, TOKEN, error_of, start, wait_until};

const MIB: usize = 1 << 20;
/// One token gets 54 MB of this for connections, and 18 MB each for uploads and responses.
const LEAST: &[&str] = &["--http-memory", "120000000"];

fn held(node: &Node, pool: &str) -> usize {
    node.api.metric(&format!("gossiper_http_memory_bytes{{pool=\"{pool}\"}}")) as usize
}

fn wait_until_all_is_freed(node: &Node) {
    wait_until("only the scrape is left", || {
        held(node, "uploads") + held(node, "responses") == 0 && held(node, "connections") < 100_000
    });
}

pub(super) fn subscriber(node: &Node) -> Client {
    let mut client = Client::of(node);
    client.expect("SUBSCRIBE t", "[subscribe t :1]");
    client
}

/// Publishes a MiB of this byte, and returns the reply.
pub(super) fn publish_large(publisher: &mut Client, byte: u8) -> String {
    publisher.write(&array(&[b"PUBLISH", &b"t"[..], &vec![byte; MIB]]));
    publisher.next()
}

fn next_byte(subscriber: &mut Client) -> Option<u8> {
    Some(subscriber.value()?.items[2].body()[0])
}

#[test]
fn what_is_too_large_is_refused_and_the_connection_goes_on() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let (mut client, bytes) = (Client::of(&node), vec![b'x'; 17 * MIB]);
    for (words, reply) in [
        (&[&b"PUBLISH"[..], b"t", &bytes[..MIB]][..], ":0"),
        (&[b"PUBLISH", b"t", &bytes[..=MIB]], "-ERR the payload has 1048577 bytes, and 1048576 is"),
        (&[b"PUBLISH", b"t", &bytes], "-ERR a command has at most 16777216 bytes"),
        (&[b"PUBLISH", &bytes[..65_537], b"x"], "-ERR the channel has 65537 bytes, and 65536 is"),
        (&[b"SUBSCRIBE", &bytes[..65_537]], "-ERR the channel has 65537 bytes"),
        (&[b"PSUBSCRIBE", &bytes[..1_025]], "-ERR the pattern has 1025 bytes, and 1024 is"),
        (&[b"CLIENT", b"SETNAME", &bytes[..1_025]], "-ERR a client's name has at most 1024 bytes"),
    ] {
        client.write(&[array(words), array(&["PING"])].concat());
        let replies = client.take(2);
        assert!(replies[0].starts_with(reply) && replies[1] == "+PONG", "{replies:?}");
    }
    wait_until_all_is_freed(&node);
    assert!(node.logged().contains("is the most; --redis-max-payload raises that"));
}

#[test]
fn a_flag_raises_the_size_of_a_message_for_redis_clients() {
    let (cluster, flags) = (Cluster::new(), [REDIS, &["--redis-max-age", "1h"]].concat());
    let first = node(&cluster, &["--redis-max-age", "1h", "--redis-max-payload", "8MiB"]);
    let mut other = cluster.node("b", &[&flags[..], &["--join", &first.address]].concat());
    other.api.wait_for_members(2);
    let (mut publisher, mut subscriber) = (Client::of(&first), subscriber(&other));
    // JSON takes six bytes for each of these.
    let bytes = vec![1; 8 * MIB + 1];
    publisher.write(&array(&[b"PUBLISH", &b"t"[..], &bytes]));
    assert_eq!(publisher.next(), "-ERR the payload has 8388609 bytes, and 8388608 is the most");
    publisher.write(&array(&[b"PUBLISH", &b"t"[..], &bytes[1..]]));
    assert_eq!(publisher.next(), ":0");
    assert!(subscriber.value().unwrap().items[2].body() == &bytes[1..]);
    first.api.expect(413, "POST /v1/topics/t/messages", &"x".repeat(MIB + 1));

    other.stop();
    other.start();
    let (_process, mut lines) =
        start(&["subscribe", "t", "--from-start", "--url", &other.api.url()]);
    assert!(lines.next().unwrap().len() >= 8 * MIB);

    let error = error_of(&["dev", "--redis-max-payload", "9MB"]);
    assert!(error.contains("write a size from 1 byte to 8MiB"), "{error}");
}

fn subscribe(count: usize) -> Vec<u8> {
    let channels = (0..count).map(|number| format!("channel-{number}"));
    array(&Vec::from_iter(iter::once("SUBSCRIBE".into()).chain(channels)))
}

#[test]
fn the_subscribers_of_a_channel_share_its_memory() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let join = || {
        let (mut client, before) = (Client::of(&node), held(&node, "connections"));
        client.write(&subscribe(5_000));
        client.take(5_000);
        (client, held(&node, "connections") - before)
    };
    let [(first, first_bytes), (second, second_bytes)] = [(); 2].map(|()| join());
    assert!(first_bytes > 4_500_000 && second_bytes < 1_000_000, "{first_bytes} {second_bytes}");
    drop(first);
    wait_until("one has left", || node.api.metric("gossiper_redis_subscriptions") == 5_000.0);
    assert!(held(&node, "connections") > 4_500_000, "the other one keeps the channels");
    drop(second);
    wait_until_all_is_freed(&node);
}

#[test]
fn subscribers_that_have_used_up_their_memory_lock_out_no_publisher() {
    let cluster = Cluster::new();
    let node = node(&cluster, LEAST);
    let (mut greedy, mut number) = (Client::of(&node), 0);
    for len in [60_000, 1_000, 10] {
        loop {
            number += 1;
            greedy.write(&array(&["SUBSCRIBE", &format!("{number:0len$}")]));
            if greedy.value().unwrap().head.starts_with(b"-OOM") {
                break;
            }
        }
    }
    assert!(held(&node, "connections") > 53_000_000);
    let mut publishers = [(); 20].map(|()| Client::of(&node));
    publishers.iter_mut().for_each(|publisher| publisher.expect("PUBLISH t x", ":0"));
    node.api.publish("t", "x");
}

#[test]
fn subscriptions_count_toward_the_memory_of_their_token() {
    let cluster = Cluster::new();
    let node = node(&cluster, LEAST);
    let mut client = Client::of(&node);
    client.write(&subscribe(70_000));
    assert!(client.next().starts_with("-OOM this token's clients have used up their share"));
    client.write(&subscribe(5_000));
    assert_eq!(client.take(5_000)[4_999], "[subscribe channel-4999 :5000]");
    assert!(held(&node, "connections") > 4_000_000);
    client.expect("RESET", "+RESET");
    wait_until_all_is_freed(&node);
}

#[test]
fn lists_of_channels_take_turns_when_memory_is_short() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[REDIS, LEAST].concat());
    let _subscriber = subscriber(&nodes[0]);
    let mut askers = [(); 2].map(|()| Client::of(&nodes[0]));
    // The first list waits until this member counts as down.
    signal(&nodes[1], Signal::STOP);
    askers.iter_mut().for_each(|asker| asker.send("PUBSUB CHANNELS"));
    wait_until("a list has its memory", || held(&nodes[0], "responses") > 8 * MIB);
    assert!(held(&nodes[0], "responses") < 16 * MIB);
    nodes[1].kill();
    let mut replies = askers.each_mut().map(Client::next);
    replies.sort();
    assert!(replies[0] == "[t]" || replies[0].starts_with("-OOM"), "{replies:?}");
    assert_eq!(replies[1], "[t]");
}

#[test]
fn a_slow_subscriber_is_disconnected_and_holds_up_no_one() {
    // It reaches its own limit first, or else that of the node.
    for (flags, held_max) in [(&[][..], 35 * MIB), (LEAST, 18_000_000)] {
        let cluster = Cluster::new();
        let node = node(&cluster, &[flags, &["--in-memory", "--redis-max-age", "1h"]].concat());
        let (mut publisher, mut healthy) = (Client::of(&node), subscriber(&node));
        let mut slow = [(); 3].map(|()| subscriber(&node));
        for number in 0.. {
            let receivers = publish_large(&mut publisher, number);
            assert_eq!(next_byte(&mut healthy), Some(number));
            assert!(held(&node, "responses") <= held_max);
            if receivers == ":1" {
                break;
            }
        }
        assert_eq!(disconnects(&node, "slow"), 3.0);
        for slow in &mut slow {
            assert!(iter::from_fn(|| next_byte(slow)).zip(0..).all(|(got, number)| got == number));
        }
        drop((publisher, healthy));
        wait_until_all_is_freed(&node);
    }
}

#[test]
fn a_client_that_unsubscribes_without_reading_holds_up_no_one() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[LEAST, &["--in-memory", "--redis-max-age", "1h"]].concat());
    let (mut publisher, mut healthy) = (Client::of(&node), subscriber(&node));
    let mut stalled = Vec::new();
    while disconnects(&node, "slow") == 0.0 {
        let (mut client, before) = (subscriber(&node), held(&node, "responses"));
        while held(&node, "responses") < before + 6 * MIB && disconnects(&node, "slow") == 0.0 {
            publish_large(&mut publisher, 1);
            assert_eq!(next_byte(&mut healthy), Some(1));
        }
        client.send("UNSUBSCRIBE");
        wait_until("it has left", || publisher.call("PUBSUB NUMSUB t") == "[t :1]");
        stalled.push(client);
    }
}

#[test]
fn a_subscriber_that_pauses_misses_nothing_until_its_messages_are_too_old() {
    for (max_age, is_in_time) in [("1h", true), ("2s", false)] {
        let cluster = Cluster::new();
        let node = node(&cluster, &["--in-memory", "--redis-max-age", max_age]);
        let (mut publisher, mut paused) = (Client::of(&node), subscriber(&node));
        for number in 0..20 {
            publish_large(&mut publisher, number);
        }
        if !is_in_time {
            thread::sleep(Duration::from_secs(2));
        }
        let got = Vec::from_iter(iter::from_fn(|| next_byte(&mut paused)).take(20));
        assert_eq!(got.len() == 20, is_in_time, "{got:?}");
        assert!(got.into_iter().zip(0..).all(|(got, number)| got == number));
    }
}

#[test]
fn a_client_may_send_a_long_pipeline_before_it_reads() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let (mut client, text) = (Client::of(&node), "x".repeat(10_000));
    client.write(&array(&["ECHO", &text]).repeat(700));
    assert!((0..700).all(|_| client.value().unwrap().body() == text.as_bytes()));
}

#[test]
fn clients_leave_the_last_file_descriptors_to_the_node() {
    let cluster = Cluster::new();
    let limited = ["sh", "-c", r#"ulimit -n 128 && exec "$0" "$@""#, GOSSIPERD];
    let flags = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--redis", "127.0.0.1:0"];
    let node = cluster.node_with(&limited, "a", &flags);
    let mut clients = Vec::new();
    let refusal = loop {
        let mut client = Client::of(&node);
        match client.call("PING") {
            reply if reply == "+PONG" => clients.push(client),
            refusal => break refusal,
        }
    };
    // go-redis and redis-py compare the whole text.
    assert_eq!(refusal, "-ERR max number of clients reached");
    clients[0].expect("PUBLISH t x", ":0");
    node.api.expect(200, "GET /healthz", "");
}

#[test]
fn subscribers_that_have_used_up_their_file_descriptors_lock_out_no_publisher() {
    for others in ["", "token other\nread >\n"] {
        let cluster = Cluster::new();
        cluster.write("token", &format!("token {TOKEN}\nadmin >\n{others}"));
        let limited = ["sh", "-c", r#"ulimit -n 300 && exec "$0" "$@""#, GOSSIPERD];
        let addresses = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
        let flags = ["--token-file", &cluster.path("token")];
        let node = cluster.node_with(&limited, "a", &[&addresses, REDIS, &flags].concat());
        let log_in = || {
            let mut client = Client::of(&node);
            client.expect(&format!("AUTH {TOKEN}"), "+OK");
            client
        };
        let mut subscribers = Vec::new();
        let refusal = loop {
            let mut client = log_in();
            match client.call("SUBSCRIBE t") {
                reply if reply.starts_with('-') => break reply,
                _ => subscribers.push(client),
            }
        };
        assert!(refusal.contains("their share of the node's file descriptors"), "{refusal}");
        assert!(subscribers.len() > 150, "{}", subscribers.len());
        let mut publishers = [(); 10].map(|()| log_in());
        publishers.iter_mut().for_each(|publisher| publisher.expect("PUBLISH other x", ":0"));
        node.api.publish("t", "x");
    }
}
