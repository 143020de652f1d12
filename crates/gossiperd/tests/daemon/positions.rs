//! Clients that go on at another node.

use serde_json::json;

use crate::support::{Cluster, payloads, short, wait_until};

const BATCH: &str = "POST /v1/topics/t/batch";

#[test]
fn a_client_goes_on_at_another_node_after_a_crash() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    // Each node gets its own messages first, so their logs have different orders.
    nodes.iter_mut().for_each(|node| node.kill());
    let mut published = Vec::new();
    for node in &mut nodes {
        let lines = Vec::from_iter((0..50).map(|number| format!("{}{number}", node.name)));
        node.start();
        node.api.expect(201, BATCH, &lines.join("\n"));
        node.kill();
        published.extend(lines);
    }
    nodes.iter_mut().for_each(|node| node.start());
    for node in &nodes {
        node.api.events("t", None).unwrap().nth(149);
    }
    let (mut read, mut last) = (Vec::new(), None::<String>);
    for (node, count) in nodes.iter_mut().zip([30, 75]) {
        for event in node.api.events("t", last.as_deref()).unwrap().take(count) {
            read.push(event.payload().to_owned());
            last = Some(event.id);
        }
        node.kill();
    }
    read.extend(payloads(
        &nodes[2].api.get(&format!("/v1/topics/t/messages?after={}", last.unwrap())),
    ));
    read.sort_by_key(|payload| payload.chars().next());
    assert_eq!(read, published);
}

#[test]
fn a_long_position_comes_only_at_the_end_of_a_burst() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(6, &[]);
    for node in &nodes {
        node.api.expect(201, &format!("{BATCH}?reach=6&timeout=100s"), &"x\n".repeat(20));
    }
    let mut lines = nodes[0].api.raw("GET /v1/topics/t/events?from=start HTTP/1.0\r\n\r\n");
    let mut id = String::new();
    for _ in 0..120 {
        id = lines.by_ref().take_while(|line| !line.starts_with("data: ")).last().unwrap();
        assert!(id.starts_with("id: ") && id.len() <= 124, "{id}");
    }
    let long = lines.nth(1).unwrap();
    assert!(long.len() > 124 && short(&long) == id, "{id}, {long}");
    nodes[1].api.publish("t", "next");
    assert_eq!(
        nodes[1].api.events("t", Some(&long[4..])).unwrap().next().unwrap().payload(),
        "next"
    );
}

#[test]
fn a_client_that_has_moved_can_resume_within_a_burst() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(6, &[]);
    // The first node gets its own messages before the others, and the second one after them.
    nodes[0].kill();
    for node in &nodes[1..] {
        node.api.expect(201, &format!("{BATCH}?reach=5&timeout=100s"), "read\nread");
    }
    let elsewhere = nodes[1].api.get("/v1/topics/t/messages")["next"].as_str().unwrap().to_owned();
    nodes[1..].iter_mut().for_each(|node| node.kill());
    nodes[0].start();
    nodes[0].api.expect(201, BATCH, "1\n2\n3");
    nodes[1].start();
    wait_until("it has all", || nodes[0].api.payloads("t").len() == 13);

    let first = nodes[0].api.events("t", Some(&elsewhere)).unwrap().next().unwrap();
    let rest = nodes[0].api.get(&format!("/v1/topics/t/messages?after={}", first.id));
    assert_eq!((first.payload(), payloads(&rest)), ("1", vec!["2".into(), "3".into()]));
}

#[test]
fn a_reader_gets_what_it_has_not_confirmed_at_any_node() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let ([a, b], name) = ([0, 1].map(|at| nodes[at].api.clone()), "r%22%5C%0A");
    a.expect(201, BATCH, "1\n2\n3");
    let path = format!("/v1/topics/t/messages?reader={name}&limit=2");
    let page = a.get(&path);
    assert_eq!(payloads(&a.get(&path)), ["1", "2"]);
    a.expect(
        204,
        &format!("POST /v1/readers/{name}"),
        &json!({ "position": page["next"] }).to_string(),
    );
    assert_eq!(b.get("/v1/caught-up")["with"], json!(["a"]));
    nodes[0].kill();
    let mut events = b.events_from(&format!("/v1/topics/t/events?reader={name}"), "").unwrap();
    assert_eq!(events.next().unwrap().payload(), "3");
    let (_, metrics) = b.call("GET /metrics", "").unwrap();
    assert!(metrics.contains(r#"gossiper_reader_behind{reader="r\"\\\n"} 1"#), "{metrics}");
    b.expect(422, &format!("GET /v1/events?topic=other&reader={name}"), "");
    b.expect(204, &format!("DELETE /v1/readers/{name}"), "");
    assert_eq!(payloads(&b.get(&path)), ["1", "2"]);
}
