//! Conditional writes, retries of writes, and authors.

use std::sync::Barrier;
use std::thread;

use serde_json::{Value, json};

use crate::support::{Api, Cluster, TOKEN};

const KEY: &str = "/v1/topics/t/keys/a/b";

#[derive(PartialEq, Eq, Debug)]
struct Answer {
    status: u16,
    tag: Option<String>,
    body: String,
}

fn call(api: &Api, request: &str, header: &str, body: &str) -> Answer {
    let (len, end) = (body.len(), if header.is_empty() { "" } else { "\r\n" });
    let text = format!("{request} HTTP/1.0\r\nContent-Length: {len}\r\n{header}{end}\r\n{body}");
    let mut lines = api.raw(&text);
    let head = Vec::from_iter(lines.by_ref().take_while(|line| !line.is_empty()));
    let tag = head.iter().find_map(|line| line.strip_prefix("etag: ")).map(str::to_owned);
    Answer { status: head[0][9..12].parse().unwrap(), tag, body: lines.collect() }
}

fn put(api: &Api, header: &str, value: &str) -> Answer {
    call(api, &format!("PUT {KEY}?reach=2&timeout=100s"), header, value)
}

fn get(api: &Api, header: &str) -> Answer {
    call(api, &format!("GET {KEY}"), header, "")
}

fn delete(api: &Api, header: &str) -> Answer {
    call(api, &format!("DELETE {KEY}?reach=2&timeout=100s"), header, "")
}

#[test]
fn a_tag_from_one_node_is_a_condition_at_every_node() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    let (a, b) = (&nodes[0].api, &nodes[1].api);
    assert_eq!((put(a, "If-Match: *", "x").status, delete(a, "If-Match: *").status), (412, 412));
    assert_eq!(get(a, "If-Match: *").status, 404);
    let old = put(a, "If-None-Match: *", "1").tag.unwrap();
    assert_eq!(get(b, ""), Answer { status: 200, tag: Some(old.clone()), body: "1".into() });
    let unchanged = Answer { status: 304, tag: Some(old.clone()), body: String::new() };
    assert_eq!(get(b, &format!("If-None-Match: \"x\", W/{old}")), unchanged);
    // A cache would take a length for that of the value.
    let mut head = b.raw(&format!("HEAD {KEY} HTTP/1.0\r\nIf-None-Match: {old}\r\n\r\n"));
    assert!(head.next().unwrap().contains("304"));
    assert_eq!(head.find(|line| line.starts_with("content-length")), None);

    let new = put(b, &format!("If-Match: \"x\", {old}"), "2").tag.unwrap();
    for header in [
        format!("If-Match: {old}"),
        format!("If-Match: W/{new}"),
        "If-None-Match: *".into(),
        format!("If-Match: *\r\nIf-None-Match: {new}"),
    ] {
        for answer in [put(a, &header, "x"), delete(a, &header)] {
            assert_eq!((answer.status, answer.tag.as_ref()), (412, Some(&new)), "{header}");
        }
    }
    assert_eq!(get(a, &format!("If-Match: {old}")).status, 412);
    assert_eq!(get(a, &format!("If-None-Match: {old}")).body, "2");
    assert_eq!(call(a, &format!("PUT {KEY}?conditional=true"), "", "x").status, 400);

    assert_eq!(delete(a, &format!("If-Match: {new}")).status, 200);
    assert_eq!(put(b, &format!("If-Match: {new}"), "x").tag, None);
    assert_eq!(
        call(b, &format!("PUT {KEY}?conditional=true"), "If-None-Match: *", "3").status,
        200
    );
}

#[test]
fn clients_of_one_node_lose_no_increment() {
    const CLIENTS: usize = 6;
    const ROUNDS: usize = 10;
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (api, request, barrier) = (&node.api, &format!("PUT {KEY}"), &Barrier::new(CLIENTS));
    call(api, request, "", "0");
    let increment = move || {
        let Answer { tag, body, .. } = get(api, "");
        let next = body.parse::<usize>().unwrap() + 1;
        barrier.wait();
        let answer = call(api, request, &format!("If-Match: {}", tag.unwrap()), &next.to_string());
        barrier.wait();
        answer.status
    };
    let statuses = thread::scope(|scope| {
        let client = move || Vec::from_iter((0..ROUNDS).map(|_| increment()));
        let clients = Vec::from_iter((0..CLIENTS).map(|_| scope.spawn(client)));
        Vec::from_iter(clients.into_iter().flat_map(|client| client.join().unwrap()))
    });
    let count = |status| statuses.iter().filter(|&&it| it == status).count();
    assert_eq!((count(200), count(412)), (ROUNDS, (CLIENTS - 1) * ROUNDS));
    assert_eq!(get(api, "").body, ROUNDS.to_string());
}

#[test]
fn a_retry_does_not_undo_a_later_change() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let (create, remove) = ("Idempotency-Key: 1\r\nIf-None-Match: *", "Idempotency-Key: 2");
    let first = (put(&nodes[0].api, create, "old"), delete(&nodes[0].api, remove));
    assert_eq!(put(&nodes[1].api, "", "new").status, 200);
    nodes[0].kill();
    nodes[0].start();
    for api in nodes.iter().map(|node| &node.api) {
        assert_eq!((put(api, create, "old"), delete(api, remove)), first);
        assert_eq!((put(api, create, "other").status, put(api, remove, "").status), (422, 422));
        assert_eq!(call(api, &format!("PUT {KEY}?lifetime=1h"), create, "old").status, 422);
        assert_eq!(get(api, "").body, "new");
    }
    nodes[0].api.expect_with(200, "PUT /v1/topics/t/keys/other", &format!("{remove}\r\n"), "");
}

#[test]
fn writes_record_the_name_of_their_token() {
    let cluster = Cluster::new();
    let tokens = |name| format!("token {TOKEN}\nadmin >\ntoken secret\n# name: {name}\nwrite t");
    cluster.write("token", &tokens("Zoë"));
    let nodes = cluster.nodes(2, &["--token-file", &cluster.path("token")]);
    let (a, named) = (&nodes[0].api, "Authorization: Bearer secret");
    let describe =
        |query| call(a, &format!("GET /v1/token{query}"), named, "").body.parse::<Value>();
    let described = json!({ "name": "Zoë", "permissions": ["monitor", "write"] });
    assert_eq!(describe("?topic=t").unwrap(), described);
    assert_eq!(describe("?topic=*").unwrap()["permissions"], json!([]));
    let all = json!({ "name": null, "permissions": ["monitor", "read", "write", "admin"] });
    assert_eq!(a.get("/v1/token"), all);

    call(a, "POST /v1/topics/t/messages", named, "plain");
    call(a, "POST /v1/topics/t/batch", &format!("{named}\r\nIdempotency-Key: k"), "line");
    a.publish("t", "without a name");
    put(a, named, "value");
    cluster.write("token", &tokens("bob"));
    nodes[0].reload();
    delete(a, named);
    let events = nodes[1].api.events("t", None).unwrap().take(5);
    let authors = Value::from_iter(events.map(|event| event.data["author"].clone()));
    assert_eq!(authors, json!(["Zoë", "Zoë", null, "Zoë", "bob"]));
}

#[test]
fn a_request_for_several_keys_stores_its_values_and_then_its_removals_in_their_order() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    // The node writes 5,000 lines in three groups.
    for (topic, count, header) in [("a", 200, ""), ("b", 5_000, "Idempotency-Key: k\r\n")] {
        let is_removal = |line: &usize| line % 7 == 3;
        let line = |line| match line % 5 {
            _ if is_removal(&line) => json!({"key": format!("k{line}"), "removed": true}),
            0 => json!({"key": format!("k{line}"), "payload": "1", "if_absent": true}),
            1 => json!({"key": format!("k{line}"), "payload": "1", "lifetime_ms": 3_600_000}),
            _ => json!({"key": format!("k{line}"), "payload": "1"}),
        };
        let body = String::from_iter((0..count).map(|it| format!("{}\n", line(it))));
        let request = format!("POST /v1/topics/{topic}/keys");
        let answer = node.api.expect_with(200, &request, header, &body);
        let (removals, values): (Vec<_>, Vec<_>) = (0..count).partition(is_removal);
        let stored = node.api.events(topic, None).unwrap();
        for (line, event) in values.into_iter().chain(removals).zip(stored) {
            assert_eq!(event.data["id"], answer["ids"][line], "line {line} of {count}");
        }
    }
}
