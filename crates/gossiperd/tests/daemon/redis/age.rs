//! No subscriber gets a message that is too old, wherever that has waited.

use std::time::{Duration, Instant};
use std::{iter, thread};

use rustix::process::{Pid, Signal, WaitOptions, waitpid};

use super::client::Client;
use super::limits::subscriber;
use super::{REDIS, disconnects, node};
use crate::commands::scripts::signal;
use crate::support::{Cluster, Node, wait_until};

/// Returns when all threads of the node have stopped.
pub(super) fn freeze(node: &Node) {
    signal(node, Signal::STOP);
    waitpid(Pid::from_raw(node.pid() as i32), WaitOptions::UNTRACED).unwrap();
}

#[test]
fn a_message_without_time_for_its_delivery_disconnects_its_subscribers() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[REDIS, &["--redis-max-age", "4s"]].concat());
    let (mut publisher, mut subscriber) = (Client::of(&nodes[0]), subscriber(&nodes[1]));
    // The first message carries its publisher's clock, which is then wrong by the time that this has taken.
    let start = Instant::now();
    publisher.expect("PUBLISH t first", ":0");
    assert_eq!(subscriber.next(), "[message t first]");
    let clock_error = start.elapsed();
    freeze(&nodes[1]);
    publisher.expect("PUBLISH t late", ":0");
    thread::sleep(Duration::from_millis(3_200) + clock_error);
    signal(&nodes[1], Signal::CONT);
    assert!(subscriber.is_closed());
    assert_eq!(disconnects(&nodes[1], "lost"), 1.0);
}

#[test]
fn the_first_message_of_a_publisher_ages_while_it_waits_for_a_frozen_node() {
    assert_first_message_expires(Duration::from_secs(9));
}

#[test]
fn the_first_message_also_ages_in_a_freeze_that_its_connection_outlasts() {
    assert_first_message_expires(Duration::from_millis(3_200));
}

fn assert_first_message_expires(frozen_for: Duration) {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[REDIS, &["--redis-max-age", "4s"]].concat());
    let mut subscriber = subscriber(&nodes[1]);
    freeze(&nodes[1]);
    Client::of(&nodes[0]).expect("PUBLISH t late", ":0");
    thread::sleep(frozen_for);
    signal(&nodes[1], Signal::CONT);
    assert!(subscriber.is_closed());
    assert_eq!(disconnects(&nodes[1], "lost"), 1.0);
}

#[test]
fn commands_that_have_waited_for_a_frozen_node_for_too_long_are_refused() {
    let cluster = Cluster::new();
    let node = node(&cluster, &["--in-memory", "--redis-max-age", "4s"]);
    let (mut publisher, mut subscriber) = (Client::of(&node), subscriber(&node));
    let mut idle = Client::of(&node);
    publisher.expect("PING", "+PONG");
    freeze(&node);
    // These take several reads.
    let stale = vec![format!("PUBLISH t {}", "x".repeat(1_000)); 40];
    let mut new = Client::of(&node);
    for client in [&mut publisher, &mut new] {
        client.send(&stale.join("\r\n"));
    }
    thread::sleep(Duration::from_secs(3));
    signal(&node, Signal::CONT);
    for reply in [publisher.take(stale.len()), new.take(stale.len())].concat() {
        assert!(reply.starts_with("-ERR not published: this node was frozen for"), "{reply}");
    }
    for client in [&mut publisher, &mut new, &mut idle] {
        wait_until("it may publish again", || client.call("PUBLISH t fresh") == ":1");
        assert_eq!(subscriber.next(), "[message t fresh]");
    }
}

#[test]
fn a_publish_that_a_freeze_has_interrupted_is_confirmed_only_if_it_is_delivered() {
    let cluster = Cluster::new();
    let node = node(&cluster, &["--redis-max-age", "2s"]);
    wait_until("the node has frozen while it stored messages", || {
        let mut publisher = Client::of(&node);
        publisher.send(&["PUBLISH t x"; 5_000].join("\r\n"));
        publisher.next();
        freeze(&node);
        thread::sleep(Duration::from_secs(2));
        signal(&node, Signal::CONT);
        // The node closes the connection if this test leaves the replies unread for two seconds.
        let mut replies = iter::from_fn(|| publisher.value()).take(4_999);
        replies.any(|it| it.text().starts_with("-ERR the message has become too old"))
    });
}

#[test]
fn a_command_that_has_waited_for_a_frozen_node_reaches_a_node_that_has_started_meanwhile() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[REDIS, &["--redis-max-age", "1h"]].concat());
    let mut publisher = Client::of(&nodes[0]);
    publisher.expect("PING", "+PONG");
    nodes[1].stop();
    freeze(&nodes[0]);
    thread::sleep(Duration::from_secs(2));
    nodes[1].start();
    let mut subscriber = subscriber(&nodes[1]);
    publisher.send("PUBLISH t waited");
    signal(&nodes[0], Signal::CONT);
    assert_eq!(publisher.next(), ":0");
    assert_eq!(subscriber.next(), "[message t waited]");
}

#[test]
fn a_node_that_falls_behind_disconnects_its_subscribers_and_goes_on() {
    let cluster = Cluster::new();
    let node = node(&cluster, &["--in-memory", "--redis-max-age", "2s"]);
    let channel = |number: usize| ["a", "b"][number % 2];
    let burst = Vec::from_iter((0..1_500).map(|it| format!("PUBLISH {} {it}", channel(it))));
    wait_until("the node has frozen in the middle of a burst", || {
        let mut subscribers = Vec::from_iter((0..100).map(|_| Client::of(&node)));
        for subscriber in &mut subscribers {
            subscriber.send("SUBSCRIBE a b");
            subscriber.take(2);
        }
        let mut publisher = Client::of(&node);
        publisher.send(&burst.join("\r\n"));
        // A busy machine can freeze the node even before the first message.
        assert!(subscribers[0].value().is_none_or(|it| it.text() == "[message a 0]"));
        signal(&node, Signal::STOP);
        thread::sleep(Duration::from_secs(2));
        signal(&node, Signal::CONT);

        // A subscriber has all messages, or the first ones and then the end of its connection.
        let last = subscribers.last_mut().unwrap();
        for (number, push) in iter::from_fn(|| last.value()).take(burst.len()).enumerate() {
            assert_eq!(push.text(), format!("[message {} {number}]", channel(number)));
        }
        disconnects(&node, "lagged") > 0.0
    });
    assert!(node.logged().contains("the node was frozen for"));
    wait_until("the node delivers again", || {
        let mut client = Client::of(&node);
        client.send("HELLO 3\r\nSUBSCRIBE t\r\nPUBLISH t again\r\nQUIT");
        iter::from_fn(|| client.value()).any(|it| it.text() == ">[message t again]")
    });
}

#[cfg(target_os = "linux")]
mod kernel {
    use super::super::limits::publish_large;
    use super::*;

    #[test]
    fn a_subscriber_that_takes_nothing_is_disconnected_without_further_messages() {
        let cluster = Cluster::new();
        let node = node(&cluster, &["--in-memory", "--redis-max-age", "2s"]);
        let (mut publisher, mut paused) = (Client::of(&node), subscriber(&node));
        publish_large(&mut publisher, 1);
        wait_until("it doesn't count", || publisher.call("PUBSUB NUMSUB t") == "[t :0]");
        assert!(paused.is_closed());
        let [timeout, slow, lagged] =
            ["timeout", "slow", "lagged"].map(|it| disconnects(&node, it));
        assert_eq!(timeout + slow + lagged, 1.0);
        if lagged > 0.0 {
            // Only a stall of the machine makes that reason right.
            wait_until("it names its stall", || node.logged().contains("the node was frozen"));
        }
    }

    #[test]
    fn a_backlog_waits_in_the_node_and_not_in_the_send_buffer() {
        let cluster = Cluster::new();
        let mut node = node(&cluster, &["--in-memory", "--redis-max-age", "1h"]);
        // The node writes to subscribers in the order of their connections.
        let (mut paused, mut healthy) = (subscriber(&node), subscriber(&node));
        publish_large(&mut Client::of(&node), 1);
        assert!(healthy.value().is_some());
        node.kill();
        assert!(paused.is_closed());
    }
}
