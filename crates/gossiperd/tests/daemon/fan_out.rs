//! Streams that are about to get the same events share the work, and each still gets exactly its own.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::iter;
use std::net::TcpStream;

use serde_json::Value;

use crate::support::{Api, Cluster, Events, PATIENCE, TOKEN, wait_until};

fn open(api: &Api, path: &str) -> Events {
    api.events_from(path, "").unwrap()
}

/// A stream over HTTP/1.1, whose small chunks can take the shortcut. Yields its chunks, and checks their framing.
fn chunks(api: &Api, path: &str, token: &str) -> impl Iterator<Item = String> + use<> {
    let mut stream = TcpStream::connect(&api.0).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nAuthorization: Bearer {token}\r\n\r\n").unwrap();
    let mut reader = BufReader::new(stream);
    assert!((&mut reader).lines().any(|line| line.unwrap().is_empty()));
    iter::from_fn(move || {
        let size = (&mut reader).lines().next().unwrap().unwrap();
        let mut chunk = vec![0; usize::from_str_radix(&size, 16).unwrap() + 2];
        reader.read_exact(&mut chunk).unwrap();
        let chunk = String::from_utf8(chunk).unwrap();
        Some(chunk.strip_suffix("\r\n").unwrap().to_owned()).filter(|it| !it.is_empty())
    })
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
fn small_chunks_stay_whole_and_in_order_while_a_socket_fills_up() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let mut quick = chunks(&node.api, "/v1/topics/t/events", TOKEN);
    let mut stalled = chunks(&node.api, "/v1/topics/t/events?heartbeat=1s", TOKEN);
    wait_for_groups(&node.api, 1);
    let (mut expected, mut rounds_alone) = (String::new(), 0);
    while rounds_alone < 10 {
        let id = node.api.publish("t", &"\u{1}".repeat(2_500));
        let chunk = quick.find(|chunk| chunk.contains(&id)).unwrap();
        expected.push_str(&chunk);
        rounds_alone = match node.api.metric("gossiper_http_stream_groups") {
            2.0 => rounds_alone + 1,
            _ => 0,
        };
    }
    let mut events = stalled.by_ref().skip(1).filter(|chunk| chunk != ":\n\n");
    let mut got = String::new();
    while got.len() < expected.len() {
        got.push_str(&events.next().unwrap());
    }
    assert!(got == expected);

    node.api.publish("t", "last");
    assert!(events.next().unwrap().contains("last"));
    assert_eq!(stalled.next().unwrap(), ":\n\n");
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
    let mut other = chunks(&node.api, "/v1/topics/t/events", "other");
    assert!(other.next().unwrap().starts_with("id: "));
    let mut kept = open(&node.api, "/v1/topics/t/events");
    // Each token pays for its own chunks.
    wait_for_groups(&node.api, 2);
    cluster.write("token", &own);
    node.reload();
    node.api.publish("t", "secret");
    assert_eq!(kept.next().unwrap().payload(), "secret");
    assert!(!other.any(|chunk| chunk.contains("secret")));
    wait_for_groups(&node.api, 1);
}
