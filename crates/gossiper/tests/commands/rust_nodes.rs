//! The nodes of `examples/rust` print the course's samples, and survive any input.

use std::io::{Seek as _, Write as _};
use std::process::Command;

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::rust_examples::program;

const NODES: [&str; 5] = ["starter", "fanout", "rounds", "failure", "hybrid"];
const INIT: &str = r#"{"src":"c0","dest":"n1","body":{"type":"init","msg_id":0,"node_id":"n1","node_ids":["n1","n2"]}}"#;

/// Pipes the input into a node, which must end well. Returns its stdout and its stderr.
fn pipe(node: &str, input: &[u8]) -> (String, String) {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(input).and_then(|()| file.rewind()).unwrap();
    let output = Command::new(program(node)).stdin(file).output().unwrap();
    let [out, errors] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert!(output.status.success(), "{node}: {errors}");
    (out, errors)
}

/// Sends a node `init` and these bodies. Returns the bodies of its replies to them.
fn replies(node: &str, src: &str, bodies: &[Value]) -> Vec<Value> {
    let line = |body| format!("\n{}", json!({"src": src, "dest": "n1", "body": body}));
    let input = INIT.to_owned() + &String::from_iter(bodies.iter().map(line));
    let (out, _) = pipe(node, input.as_bytes());
    let body = |line| serde_json::from_str::<Value>(line).unwrap()["body"].take();
    out.lines().skip(1).map(body).filter(|it| it.get("in_reply_to").is_some()).collect()
}

#[test]
fn the_solutions_print_the_eight_samples_byte_for_byte() {
    let samples: Vec<Value> =
        serde_json::from_str(include_str!("../../../../cases/seed.json")).unwrap();
    assert_eq!(samples.len(), 8);
    for (samples, node) in samples.chunks(2).zip(&NODES[1..]) {
        for sample in samples {
            let text = |field: &str| -> String {
                let lines = sample[field].as_array().unwrap().iter();
                lines.map(|line| format!("{}\n", line.as_str().unwrap())).collect()
            };
            let (out, _) = pipe(node, text("input").as_bytes());
            // Two samples list only `init_ok`. One of them has a reply and two pushes after that,
            // and the other has only a reply, because a round without values sends nothing.
            let unlisted = match (text("expected").lines().count(), *node) {
                (1, "fanout") => 3,
                (1, _) => 1,
                _ => 0,
            };
            let rest = out.strip_prefix(&text("expected")).map(|it| it.lines().count());
            assert_eq!(rest, Some(unlisted), "{node}, {}: {out}", sample["name"]);
        }
    }
}

#[test]
fn the_statistics_of_fanout_count_a_repeated_broadcast_but_only_one_push() {
    let ask = json!({"type": "gossip_stats", "msg_id": 1});
    let broadcast = json!({"type": "broadcast", "message": 7});
    let replies = replies("fanout", "c1", &[ask.clone(), broadcast.clone(), broadcast, ask]);
    let names =
        ["broadcasts_received", "gossip_messages_sent", "messages_per_op", "unique_messages"];
    let counts = |reply: &Value| names.map(|name| reply[name].as_f64().unwrap());
    assert_eq!(Vec::from_iter(replies.iter().map(counts)), [[0.0; 4], [2.0, 1.0, 0.5, 1.0]]);
}

#[test]
fn a_line_that_is_no_message_gets_a_note() {
    let read = r#"{"src":"c1","dest":"n1","body":{"type":"read","msg_id":1}}"#;
    let junk: &[u8] =
        b"\nhello\n\xff\xfe\n[]\n{\"src\":\"c1\"}\n{\"src\":\"c1\",\"dest\":\"n1\",\"body\":7}\n";
    for node in NODES {
        let (out, errors) = pipe(node, &[INIT.as_bytes(), junk, read.as_bytes()].concat());
        assert!(out.lines().count() == 2 && out.contains("read_ok"), "{node}: {out}");
        assert_eq!(errors.matches("isn't a message").count(), 5, "{node}: {errors}");
    }
}

#[test]
fn a_wrong_request_gets_maelstroms_error() {
    let bodies = [
        json!({"type": "frobnicate", "msg_id": 1}),
        json!({"type": "broadcast", "msg_id": 2}),
        json!({"type": "init", "node_id": 7, "msg_id": 3}),
        json!({"msg_id": 4}),
    ];
    for node in NODES {
        let codes: Vec<_> =
            replies(node, "c1", &bodies).iter().map(|it| it["code"].clone()).collect();
        assert_eq!(codes, [10, 12, 12, 12], "{node}");
        let (out, _) = pipe(node, br#"{"src":"c1","dest":"n1","body":{"type":"read","msg_id":1}}"#);
        assert!(
            out.starts_with(r#"{"src": "n1", "dest": "c1", "body": {"type": "error", "code": 11"#)
        );
    }
}

#[test]
fn any_json_is_a_value_and_is_stored_once() {
    let values = [json!(20), json!(0), json!(null), json!("grün"), json!([0.1]), json!({"a": [3]})];
    let broadcast = |value| json!({"type": "broadcast", "message": value});
    let mut bodies: Vec<Value> = values.iter().chain(&values).map(broadcast).collect();
    bodies.push(json!({"type": "read", "msg_id": 1}));
    for node in NODES {
        let [read] = &replies(node, "c1", &bodies)[..] else { panic!("{node}") };
        assert_eq!(read["messages"], json!(values), "{node}");
    }
}

/// A body with a known or an unknown type, whose fields are missing or have any type.
fn any_body() -> impl Strategy<Value = Value> {
    let kinds = "init topology broadcast broadcast_ack broadcast_ok read read_ok gossip gossip_sync \
                 gossip_round check_acks failure_stats delivery_info hybrid_stats error other";
    let fields = vec!["message", "messages", "value", "hops", "topology", "node_ids"];
    let values =
        json!([null, -1, 0, u32::MAX, u64::MAX, "n2", [1, [2]], {"n1": ["n1", "n2", "n9"]}]);
    let select = proptest::sample::select;
    let values = proptest::sample::select(values.as_array().unwrap().clone());
    let fields = proptest::collection::vec((select(fields), values), 0..4);
    (select(Vec::from_iter(kinds.split_whitespace())), fields, any::<[bool; 2]>()).prop_map(
        |(kind, fields, [has_id, is_reply])| {
            // A push has no reply in the protocol, so it never asks for one.
            let ids = [("msg_id", has_id && kind != "gossip"), ("in_reply_to", is_reply)];
            let ids = ids.into_iter().filter(|it| it.1).map(|it| (it.0, json!(0)));
            Value::from_iter(fields.into_iter().chain(ids).chain([("type", json!(kind))]))
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn each_request_gets_one_reply_and_no_other_message_gets_any(
        mut bodies in proptest::collection::vec(any_body(), 200),
        src in "c1|n2",
    ) {
        let mut requests = Vec::new();
        for (id, body) in bodies.iter_mut().enumerate().filter(|(_, it)| it.get("msg_id").is_some()) {
            body["msg_id"] = json!(id);
            requests.extend(body.get("in_reply_to").is_none().then_some(json!(id)));
        }
        for node in NODES {
            let answered: Vec<_> =
                replies(node, &src, &bodies).iter().map(|it| it["in_reply_to"].clone()).collect();
            prop_assert_eq!(&answered, &requests, "{}", node);
        }
    }
}
