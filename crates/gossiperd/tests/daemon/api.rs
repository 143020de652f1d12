//! The answers of the HTTP API.

use std::fs;

use serde_json::{Value, json};

use crate::support::{Cluster, Event, GOSSIPERD, error_of, payloads, short, wait_until};

fn numbers(range: std::ops::RangeInclusive<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

fn json(body: &str) -> Value {
    serde_json::from_str(body).unwrap()
}

#[test]
fn a_publisher_learns_which_nodes_have_its_message() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    let api = nodes[0].api.clone();
    let (status, body) = api.call("POST /v1/topics/t/messages?reach=3", "hello").unwrap();
    assert_eq!((status, &json(&body)["at"]), (201, &json!(["a", "b", "c"])));
    for node in &nodes {
        assert_eq!(node.api.payloads("t"), ["hello"]);
    }

    nodes[2].kill();
    api.wait_for_members(2);
    let request = "POST /v1/topics/t/messages?reach=3&timeout=100ms";
    let (status, body) = api.call(request, "more").unwrap();
    let answer = json(&body);
    assert_eq!((status, &answer["lacking"].as_array().unwrap().last()), (202, &Some(&json!("c"))));

    let id = answer["id"].as_str().unwrap();
    let path = format!("/v1/messages/{id}");
    wait_until("b has the message", || api.get(&path)["at"] == json!(["a", "b"]));
    nodes[2].start();
    wait_until("c has the message", || api.get(&path)["lacking"] == json!([]));
    assert_eq!(nodes[2].api.payloads("t"), ["hello", "more"]);
}

#[test]
fn a_large_batch_has_the_reach_of_its_messages() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    let (api, lines) = (nodes[0].api.clone(), numbers(1..=1_000).join("\n"));
    let (status, body) = api.call("POST /v1/topics/t/batch?reach=3&timeout=60s", &lines).unwrap();
    assert_eq!((status, &json(&body)["at"]), (201, &json!(["a", "b", "c"])));
    assert_eq!(nodes[2].api.get("/v1/topics/t/newest?limit=1")["messages"][0]["payload"], "1000");

    nodes[2].kill();
    api.wait_for_members(2);
    let (status, body) = api.call("POST /v1/topics/t/batch?reach=2&timeout=60s", &lines).unwrap();
    assert_eq!((status, &json(&body)["at"]), (201, &json!(["a", "b"])));
    let (status, body) = api.call("POST /v1/topics/t/batch?reach=3&timeout=200ms", &lines).unwrap();
    assert_eq!(
        (status, json(&body)["lacking"].as_array().unwrap().last()),
        (202, Some(&json!("c")))
    );
}

#[test]
fn a_publisher_can_wait_forever() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let request = "POST /v1/topics/t/messages?reach=1&timeout=18446744073709551615s";
    assert_eq!(node.api.call(request, "x").unwrap().0, 201);
}

#[test]
fn history_comes_in_pages() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    (1..=25).for_each(|number| _ = node.api.publish("t", &number.to_string()));
    node.api.publish("other", "0");
    let mut path = "/v1/topics/t/messages?limit=10".to_owned();
    let mut next = Value::Null;
    for expected in [numbers(1..=10), numbers(11..=20), numbers(21..=25), Vec::new()] {
        let page = node.api.get(&path);
        assert_eq!(payloads(&page), expected);
        assert_eq!(page["more"], expected.len() == 10);
        next = page["next"].clone();
        path = format!("/v1/topics/t/messages?limit=10&after={}", next.as_str().unwrap());
    }
    node.api.publish("t", "26");
    let page = node.api.get(&path);
    assert_eq!(payloads(&page), ["26"]);
    assert_ne!(page["next"], next);
    assert_eq!(page["messages"][0]["publisher"], "a");
}

#[test]
fn a_page_ends_after_a_few_megabytes() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let large = "x".repeat(1_000_000);
    (1..=9).for_each(|_| _ = node.api.publish("t", &large));
    let mut path = "/v1/topics/t/messages".to_owned();
    let mut pages = Vec::new();
    while pages.last() != Some(&0) {
        let page = node.api.get(&path);
        pages.push(payloads(&page).len());
        path = format!("/v1/topics/t/messages?after={}", page["next"].as_str().unwrap());
    }
    assert_eq!(pages, [5, 4, 0]);
}

#[test]
fn a_page_of_one_message_gets_past_those_that_have_expired() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &["--retain-count", "1"]);
    (1..=3).for_each(|number| _ = node.api.publish("t", &number.to_string()));
    wait_until("messages expire", || node.api.payloads("t").len() == 1);
    let page = node.api.get("/v1/topics/t/messages?limit=1");
    assert_eq!((payloads(&page), &page["truncated"]), (numbers(3..=3), &json!(true)));
}

#[test]
fn bytes_that_are_no_text_come_in_base64() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (status, _) = node.api.call("POST /v1/topics/t/messages", b"\xff\xfe").unwrap();
    assert_eq!(status, 201);
    let page = node.api.get("/v1/topics/t/messages");
    assert_eq!(page["messages"][0]["payload_base64"], "//4=");
}

#[test]
fn a_stream_resumes_without_gaps_or_repeats() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let (mut read, mut last) = (Vec::new(), None::<String>);
    let mut published = 0;
    for round in 1..=3 {
        let mut events = nodes[1].api.events("t", last.as_deref()).unwrap();
        for _ in 0..10 {
            published += 1;
            nodes[published % 2].api.publish("t", &published.to_string());
        }
        // The client loses its connection in the middle, and the node even restarts.
        for Event { id, data, .. } in events.by_ref().take(7) {
            read.push(data["payload"].as_str().unwrap().to_owned());
            last = Some(id);
        }
        drop(events);
        if round == 2 {
            nodes[1].kill();
            nodes[1].start();
        }
    }
    let events = nodes[1].api.events("t", last.as_deref()).unwrap();
    read.extend(events.take(30 - read.len()).map(|event| event.payload().to_owned()));
    let number = |payload: &String| payload.parse::<usize>().unwrap();
    // The order is that of each publisher.
    let (even, odd): (Vec<_>, Vec<_>) = read.iter().map(number).partition(|number| number % 2 == 0);
    assert!(even.into_iter().eq((2..=30).step_by(2)), "{read:?}");
    assert!(odd.into_iter().eq((1..=29).step_by(2)), "{read:?}");
}

#[test]
fn a_stream_resumes_even_if_it_had_no_message_yet() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.publish("t", "1");
    let events = node.api.events_from("/v1/topics/t/events", "").unwrap();
    let start = events.start.clone();
    drop(events);
    node.api.publish("t", "2");
    assert_eq!(node.api.events("t", Some(&start)).unwrap().next().unwrap().payload(), "2");
}

#[test]
fn a_client_with_a_short_position_of_another_node_starts_over_and_knows_it() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    nodes[0].api.publish("t", "1");
    let first = nodes[0].api.events("t", None).unwrap().next().unwrap();
    let mut events = nodes[1].api.events("t", Some(short(&first.id))).unwrap();
    assert_eq!(events.next().unwrap().kind, "restarted");
    let again = events.next().unwrap();
    assert_eq!(again.payload(), "1");
    assert_eq!(again.data["id"], first.data["id"], "by this id, the client knows it");
}

#[test]
fn a_subscriber_is_told_what_has_expired() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &["--retain-count", "10"]);
    let first = {
        node.api.publish("t", "1");
        node.api.events("t", None).unwrap().next().unwrap()
    };
    (2..=30).for_each(|number| _ = node.api.publish("t", &number.to_string()));
    wait_until("messages expire", || node.api.payloads("t").len() == 10);
    for last in [None, Some(&*first.id)] {
        let mut events = node.api.events("t", last).unwrap();
        assert_eq!(events.next().unwrap().kind, "truncated");
        let rest: Vec<_> = events.take(10).map(|event| event.payload().to_owned()).collect();
        assert_eq!(rest, numbers(21..=30));
    }
    assert_eq!(node.api.get("/v1/topics/t/messages")["truncated"], true);
}

#[test]
fn a_refused_request_says_what_is_wrong() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let long_topic = format!("POST /v1/topics/{}/messages", "t".repeat(256));
    let large = "x".repeat((1 << 20) + 1);
    let far_too_large = "x".repeat((16 << 20) + 1);
    for (request, body, status, reason) in [
        (
            "POST /v1/topics/t/messages",
            &*large,
            413,
            "the payload has 1048577 bytes, and 1048576 is the most",
        ),
        (
            "POST /v1/topics/t/messages",
            &far_too_large,
            413,
            "the payload has more than 16777216 bytes, and 1048576 is the most",
        ),
        ("POST /v1/topics//messages", "", 400, "the topic has no name"),
        (&long_topic, "", 400, "the topic's name has more than 255 bytes"),
        ("POST /v1/topics/t/messages?reach=2&timeout=x", "", 400, "timeout: expected number at 0"),
        ("POST /v1/topics/t/messages?reach=x", "", 400, "reach: write a whole number, such as 3"),
        (
            "POST /v1/topics/t/messages?raech=2",
            "",
            400,
            "raech: unknown field `raech`, expected one of `reach`, `zones`, `timeout`",
        ),
        (
            "GET /v1/topics/t/messages?after=x",
            "",
            400,
            r#"after: "x" isn't a position that this API has returned"#,
        ),
        (
            "GET /v1/topics/t/events?from=x",
            "",
            400,
            r#"from: "x" isn't a position that this API has returned"#,
        ),
        ("GET /v1/messages/x", "", 400, r#""x" isn't a message's id"#),
        (
            "GET /v1/messages/1-1-1",
            "",
            404,
            "no reachable member has this message; it may have expired",
        ),
    ] {
        let (got, answer) = node.api.call(request, body).unwrap();
        assert_eq!(got, status, "{request}: {answer}");
        assert_eq!(json(&answer)["error"], reason, "{request}");
    }
}

#[test]
fn a_node_tells_how_it_is() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    nodes[0].api.publish("t", "1");
    let text = |path: &str| nodes[0].api.call(&format!("GET {path}"), "").unwrap();
    assert_eq!(text("/healthz"), (200, "ok\n".into()));
    nodes[0].api.wait_until_ready();
    assert_eq!(text("/readyz"), (200, "ready\n".into()));
    let (_, metrics) = text("/metrics");
    for line in [
        "# TYPE gossiper_published_total counter",
        "gossiper_published_total 1",
        "gossiper_members 2",
        "gossiper_members_connected 2",
        "gossiper_storing 1",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} is not in\n{metrics}");
    }
}

#[test]
fn a_token_guards_messages_but_not_the_health() {
    let cluster = Cluster::new();
    let token = cluster.path("token");
    let node = cluster.node("a", &["--token-file", &token]);
    node.api.publish("t", "1");
    fs::write(&token, "another").unwrap();
    // The node has read its token already, so only clients see the new one.
    let url = format!("http://{}", node.api.0);
    let arguments = ["members", "--url", &url, "--token-file", &token];
    assert!(error_of(&arguments).contains("this isn't the API's token"));
    assert!(error_of(&arguments[..3]).contains("--token-file"));
    assert_eq!(node.api.call("GET /healthz", "").unwrap().0, 200);
}

#[test]
fn a_node_that_cannot_store_messages_says_why() {
    let cluster = Cluster::new();
    // This leaves room for small files only.
    let limited = ["sh", "-c", "ulimit -f 1000; exec \"$0\" \"$@\"", GOSSIPERD];
    let free = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let node = cluster.node_with(&limited, "a", &free);
    node.api.wait_until_ready();
    let large = vec![b'x'; 1 << 20];
    for (request, body) in [("POST /v1/topics/t/messages", &*large), ("GET /readyz", &[])] {
        let (status, body) = node.api.call(request, body).unwrap();
        assert_eq!(status, 503, "{request}: {body}");
        assert!(body.contains("raise `ulimit -f`"), "{request}: {body}");
    }
}

#[test]
fn a_topic_can_have_its_own_retention() {
    let cluster = Cluster::new();
    let flags = "--retain-age forever --retain-bytes forever --retain-total forever --retain-count 1 \
        --retain-topic a:b:forever --retain-topic two:count=2,age=1h";
    let node = cluster.node("a", &Vec::from_iter(flags.split(' ')));
    let topics = ["a:b", "two", "other"];
    for topic in topics {
        node.api.expect(201, &format!("POST /v1/topics/{topic}/batch"), "1\n2\n3");
    }
    wait_until("messages expire", || topics.map(|it| node.api.payloads(it).len()) == [3, 2, 1]);
    assert!(error_of(&["serve", "--retain-topic", "t:1h"]).contains("write it like"));
}

#[test]
fn a_stream_says_who_comes_and_goes() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let lines = nodes[0].api.raw("GET /v1/members/events HTTP/1.0\r\n\r\n").take(50);
    let events = lines.filter_map(|line| line.strip_prefix("data: ").map(json));
    let mut events = events.filter(|event| event["name"] == "b");
    assert_eq!(events.next().unwrap()["change"], "joined");
    nodes[1].stop();
    assert_eq!(events.next().unwrap()["change"], "down");
    nodes[1].start();
    assert_eq!(events.next().unwrap()["change"], "up");
}
