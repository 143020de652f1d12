//! Streams that are about to get the same events share the work, and each still gets exactly its own.

use std::iter;

use serde_json::Value;

use crate::support::{Api, Cluster, Events, TOKEN, wait_until};

fn open(api: &Api, path: &str) -> Events {
    api.events_from(path, "").unwrap()
}

fn wait_for_groups(api: &Api, count: usize) {
    wait_until(&format!("there are {count} groups"), || {
        api.metric("gossiper_http_stream_groups") == count as f64
    });
}

fn encoded(api: &Api) -> usize {
    api.metric("gossiper_http_encoded_bytes_total") as usize
}

/// The ids and the data of the next messages.
fn messages(events: &mut Events, count: usize) -> Vec<(String, Value)> {
    let messages = events.filter(|event| event.kind.is_empty());
    messages.take(count).map(|event| (event.id, event.data)).collect()
}

#[test]
fn a_message_is_encoded_once_for_all_subscribers() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.publish("t", "old");
    // More than one turn wakes.
    let mut streams = [(); 70].map(|()| open(&node.api, "/v1/topics/t/events"));
    let mut late = node.api.events("t", None).unwrap();
    assert_eq!(late.next().unwrap().payload(), "old");
    wait_for_groups(&node.api, 1);

    let before = encoded(&node.api);
    node.api.publish("t", &"x".repeat(1_000));
    let expected = messages(&mut late, 1);
    for stream in &mut streams {
        assert_eq!(messages(stream, 1), expected);
    }
    let bytes = encoded(&node.api) - before;
    assert!((1_000..2_000).contains(&bytes), "{bytes} bytes");

    drop((streams, late));
    wait_for_groups(&node.api, 0);
}

#[test]
fn streams_share_only_with_those_that_ask_for_the_same() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let cases = [
        ("/v1/topics/t/events", "plain a b end"),
        ("/v1/events?topic=t", "plain a b end"),
        ("/v1/events?topic=*", "plain other a b end"),
        ("/v1/events?topic=t&from=latest", "a b end"),
        ("/v1/events?topic=t&from=latest&prefix=b", "b end"),
    ];
    let streams = cases.map(|(path, _)| [(); 3].map(|()| open(&node.api, path)));
    wait_for_groups(&node.api, cases.len());
    node.api.publish("t", "plain");
    node.api.publish("u", "other");
    for (key, value) in [("a", "a"), ("b", "b"), ("b2", "end")] {
        node.api.expect(200, &format!("PUT /v1/topics/t/keys/{key}"), value);
    }
    for ((path, expected), streams) in iter::zip(cases, streams) {
        for mut stream in streams {
            let got = messages(&mut stream, expected.split(' ').count());
            let payloads = got.iter().map(|(_, data)| data["payload"].as_str().unwrap());
            assert_eq!(Vec::from_iter(payloads).join(" "), expected, "{path}");
            assert_eq!(got[0].1["topic"].is_string(), path.starts_with("/v1/events"), "{path}");
        }
    }
}

#[test]
fn a_stalled_subscriber_holds_up_no_other_and_misses_nothing() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let [mut quick, mut stalled] = [(); 2].map(|()| open(&node.api, "/v1/topics/t/events"));
    wait_for_groups(&node.api, 1);
    // In JSON, these have 18 MB, which is more than the kernel buffers.
    let ids = Vec::from_iter((0..30).map(|_| {
        let id = node.api.publish("t", &"\u{1}".repeat(100_000));
        assert_eq!(quick.next().unwrap().data["id"], id);
        id
    }));
    wait_for_groups(&node.api, 2);
    wait_until("the stalled subscriber holds only a few chunks", || {
        node.api.metric("gossiper_http_memory_bytes{pool=\"responses\"}") < 3e6
    });

    for id in ids {
        assert_eq!(stalled.next().unwrap().data["id"], id);
    }
    wait_for_groups(&node.api, 1);
    node.api.publish("t", "last");
    assert_eq!(messages(&mut stalled, 1), messages(&mut quick, 1));
}

#[test]
fn subscribers_that_come_and_go_during_publishing_get_each_message_once() {
    const ROUNDS: usize = 40;
    const BATCH: usize = 25;
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let mut streams = Vec::new();
    for round in 0..ROUNDS {
        let lines = String::from_iter((0..BATCH).map(|it| format!("{}\n", round * BATCH + it)));
        node.api.expect(201, "POST /v1/topics/t/batch", &lines);
        streams.extend([(); 2].map(|()| node.api.events("t", None).unwrap()));
        streams.swap_remove(round * 7 % streams.len());
    }
    node.api.publish("t", "end");
    let expected = Vec::from_iter((0..ROUNDS * BATCH).map(|it| it.to_string()));
    for stream in streams {
        let payloads = stream.map(|event| event.payload().to_owned());
        assert_eq!(Vec::from_iter(payloads.take_while(|it| it != "end")), expected);
    }
}

#[test]
fn a_revoked_token_ends_only_its_own_streams() {
    let cluster = Cluster::new();
    let own = format!("token {TOKEN}\nadmin >\n");
    cluster.write("token", &format!("{own}token other\nread t\n"));
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    let request = "GET /v1/topics/t/events HTTP/1.0\r\nAuthorization: Bearer other\r\n\r\n";
    let mut other = node.api.raw(request);
    assert!(other.any(|line| line.starts_with("id: ")));
    let mut kept = open(&node.api, "/v1/topics/t/events");
    // Each token pays for its own chunks.
    wait_for_groups(&node.api, 2);
    cluster.write("token", &own);
    node.reload();
    wait_for_groups(&node.api, 1);
    node.api.publish("t", "secret");
    assert_eq!(kept.next().unwrap().payload(), "secret");
    assert!(!other.any(|line| line.contains("secret")));
}
