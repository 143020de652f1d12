//! Bodies in many formats, and what they mean. The crate `gossiper` plays generated spellings through its commands.

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::*;

const DISTINCT: i64 = 123_456_789;

/// Four nodes, whose messages arrive at once.
struct Cluster {
    dialect: Dialect,
    now: Duration,
}

impl Cluster {
    fn new() -> Self {
        Self { dialect: Dialect::new(4), now: Duration::ZERO }
    }

    /// A second later, a client gives node 0 a value.
    fn give(&mut self, value: i64) {
        self.wait(1000);
        let id = self.dialect.values.issue(Value::Number(value));
        self.dialect.evidence.on_broadcast(0, &[id]);
    }

    fn wait(&mut self, ms: u64) {
        self.now += Duration::from_millis(ms);
    }

    fn send(&mut self, link: Link, body: &str) -> Reading {
        let reading = self.dialect.read(self.now, link, body);
        self.dialect.on_delivered(self.now, link, &reading, !reading.is_reply);
        reading
    }

    fn values(&mut self, link: Link, body: &str) -> Vec<i64> {
        let ids = self.send(link, body).values;
        ids.iter().filter_map(|&id| self.dialect.values.get(id).number()).collect()
    }
}

/// V stands for a value, and H for its hops.
const FORMATS: [&str; 11] = [
    r#"{"type":"a","message":V,"hops":H}"#,
    r#"{"type":"a","payload":{"v":V,"x":H}}"#,
    r#"{"type":"a","hops":{"V":H}}"#,
    r#"{"type":"a", "new": {"V": H}, "parent": "nH"}"#,
    r#"{"type":"gossiper_frame","number":H,"rumors":[["n1",H,H,H,V]],"gossiper":2}"#,
    r#"{"type":"a","entries":[[V,H]]}"#,
    r#"{"type":"a","entry":[V,H]}"#,
    r#"{"type":"a","text":"\u0026V","n":H}"#,
    r#"{"type":"a","batch":[{"v":V,"x":H}],"n":1}"#,
    r#"{"type":"a","message":0,"messages":[V],"in_reply_to":0,"x":H}"#,
    r#"{"type":"a","v":V,"spare":0,"rest":null,"more":[],"x":H}"#,
];

#[test]
fn a_value_is_told_from_its_hops_even_if_both_are_small() {
    for format in FORMATS {
        for values in [[0, 1, 2, 3], [DISTINCT, 0, 1, DISTINCT + 1]] {
            let mut cluster = Cluster::new();
            for value in values {
                cluster.give(value);
                for hops in 0..3 {
                    let body =
                        format.replace('H', &hops.to_string()).replace('V', &value.to_string());
                    assert_eq!(cluster.values((hops, hops + 1), &body), [value], "{body}");
                }
            }
        }
    }
}

#[test]
fn a_counter_that_never_outruns_the_values_is_no_value() {
    let mut cluster = Cluster::new();
    for (value, to, count) in [(0, 1, 0), (1, 2, 0), (2, 1, 1), (3, 1, 2)] {
        cluster.give(value);
        let body = json!({"type": "a", "v": value, "k": count}).to_string();
        assert_eq!(cluster.values((0, to), &body), [value], "{body}");
    }
}

#[test]
fn a_name_decides_about_a_number_that_could_be_a_value() {
    let mut cluster = Cluster::new();
    (0..3).for_each(|value| cluster.give(value));
    cluster.send((0, 1), r#"{"type":"a","v":[0,1,2]}"#);
    assert_eq!(cluster.values((0, 2), r#"{"type":"b","lastSeq":2}"#), [0; 0]);
    assert_eq!(cluster.values((0, 2), r#"{"type":"c","item":2}"#), [2]);
}

#[test]
fn values_that_a_node_asks_for_are_not_carried() {
    let mut cluster = Cluster::new();
    (0..3).for_each(|value| cluster.give(value));
    assert_eq!(cluster.values((1, 0), r#"{"type":"want","list":[1,2]}"#), [0; 0]);
}

#[test]
fn a_value_of_any_type_is_found_in_any_spelling_and_hides_its_parts() {
    let mut dialect = Dialect::new(2);
    let ids =
        [r#"{"a":1,"b":[2]}"#, r#""é""#, "1.5", "2"].map(|it| dialect.values.issue(Value::of(it)));
    dialect.evidence.on_broadcast(0, &ids);
    let body = r#"{"type":"é","new":[{"b": [2], "a": 1}, "\u00e9", 1.5]}"#;
    assert_eq!(*dialect.read(Duration::ZERO, (0, 1), body).values, ids[..3]);
}

/// The values that the checker finds in a body, after it has seen the first body with a value V in its place.
fn left_out(task: Task, [full, terse]: [&str; 2], has_zero: bool) -> Vec<i64> {
    let mut cluster = Cluster { dialect: Dialect::for_task(4, task, Vec::new()), ..Cluster::new() };
    let spell = |body: &str| body.replace('V', &DISTINCT.to_string());
    cluster.give(DISTINCT);
    cluster.send((0, 1), &spell(full));
    cluster.give(if has_zero { 0 } else { DISTINCT + 1 });
    cluster.values((0, 2), &spell(terse))
}

#[test]
fn a_missing_field_is_the_value_zero_if_its_sender_has_that_value() {
    let single = [r#"{"type":"a","v":V,"hops":1}"#, r#"{"type":"a"}"#];
    let nested = [r#"{"type":"a","data":{"v":V}}"#, r#"{"type":"a","data":{}}"#];
    let records = [r#"{"type":"a","all":[{"v":V}]}"#, r#"{"type":"a","all":[{"v":V},{}]}"#];
    for task in [Task::Fanout, Task::Failure, Task::Hybrid] {
        for bodies in [single, nested, records] {
            assert!(left_out(task, bodies, true).contains(&0), "{bodies:?}");
            assert!(!left_out(task, bodies, false).contains(&0), "{bodies:?}");
        }
    }
}

#[test]
fn an_empty_list_a_heartbeat_and_a_spoiled_value_are_not_the_value_zero() {
    for bodies in [
        [r#"{"type":"a","all":[V]}"#, r#"{"type":"a"}"#],
        [r#"{"type":"a","all":[{"v":V}]}"#, r#"{"type":"a","all":[]}"#],
        [r#"{"type":"a","v":V}"#, r#"{"type":"beat"}"#],
        [r#"{"type":"a","v":V}"#, r#"{"type":"a","v":-1}"#],
    ] {
        assert_eq!(left_out(Task::Failure, bodies, true), [0; 0], "{bodies:?}");
    }
}

#[test]
fn the_first_direct_message_may_leave_out_zero_if_the_forward_has() {
    for (forward, expected) in [(r#"{"type":"a"}"#, &[0][..]), (r#"{"type":"a","v":0}"#, &[])] {
        let dialect = Dialect::for_task(4, Task::Failure, Vec::new());
        let mut cluster = Cluster { dialect, ..Cluster::new() };
        cluster.give(DISTINCT);
        cluster.send((0, 1), &format!(r#"{{"type":"a","v":{DISTINCT}}}"#));
        cluster.give(0);
        assert_eq!(cluster.values((0, 1), forward), [0]);
        cluster.wait(500);
        assert_eq!(cluster.values((0, 2), r#"{"type":"rescue"}"#), expected);
    }
}

fn any_json() -> impl Strategy<Value = Json> {
    let leaf = prop_oneof![
        Just(json!(DISTINCT)),
        (0..9).prop_map(Json::from),
        r#"[\\",:\[\]{}x]{0,4}"#.prop_map(Json::from),
    ];
    leaf.prop_recursive(4, 30, 4, |inner| {
        let fields = prop::collection::vec((r#"[\\"ab1]{0,2}"#, inner.clone()), 0..4);
        prop_oneof![
            prop::collection::vec(inner, 0..4).prop_map(Json::from),
            fields.prop_map(Json::from_iter),
        ]
    })
}

proptest! {
    #[test]
    fn a_distinct_value_is_found_anywhere_and_a_cut_body_does_no_harm(
        bodies in prop::collection::vec((any_json(), 0..200_usize), 1..5),
    ) {
        let mut cluster = Cluster::new();
        cluster.give(DISTINCT);
        for (json, end) in bodies {
            let body = format!("{:#}", json!({"a": json}));
            let expected = Vec::from_iter(body.contains(&DISTINCT.to_string()).then_some(DISTINCT));
            prop_assert_eq!(cluster.values((0, 1), &body), expected.clone());
            prop_assert!(cluster.values((0, 1), &body[..end.min(body.len())]).len() <= expected.len());
        }
    }
}

#[test]
fn in_reply_to_zero_names_a_request_only_if_the_peer_has_sent_one() {
    // The answer comes late, and returns no value, so that nothing else shows what it is.
    for (request, is_reply) in [
        (r#"{"type":"a","v":5,"msg_id":0}"#, true),
        (r#"{"type":"a","v":5,"msg_id":1}"#, false),
        (r#"{"type":"a","v":5,"msg_id":0,"in_reply_to":0}"#, false),
    ] {
        let mut cluster = Cluster::new();
        cluster.give(5);
        assert!(!cluster.send((0, 1), request).is_reply, "{request}");
        cluster.wait(1000);
        assert_eq!(
            cluster.send((1, 0), r#"{"type":"b","in_reply_to":0}"#).is_reply,
            is_reply,
            "{request}"
        );
    }
}

#[test]
fn a_format_is_a_reply_as_long_as_it_behaves_like_one() {
    let push = r#"{"type":"a","v":5}"#;
    for (answer, after_ms, is_reply) in [
        (r#"{"type":"received","v":5}"#, 2000, true),
        (r#"{"type":"received"}"#, 100, true),
        (r#"{"type":"gossip_received","v":5}"#, 1, true),
        (r#"{"type":"a","kind":"seen","v":5}"#, 1, true),
        (r#"{"type":"ack"}"#, 2000, true),
        (r#"{"type":"heartbeat"}"#, 2000, false),
        (r#"{"type":"sync","all":[5]}"#, 100, false),
        (r#"{"type":"gossip_sync","messages":[5]}"#, 1, false),
        (push, 1, false),
    ] {
        let mut cluster = Cluster::new();
        cluster.give(5);
        cluster.send((0, 1), push);
        cluster.wait(after_ms);
        assert_eq!(cluster.send((1, 0), answer).is_reply, is_reply, "{answer}");
        // Only a name lets a node answer more often than it was asked.
        assert_eq!(cluster.send((1, 0), answer).is_reply, answer.contains("ack"), "{answer}");
    }
}

#[test]
fn a_message_without_values_is_a_reply_if_its_format_mostly_follows_requests() {
    // Each pair is the delay of an answer to every second request, and whether that answer counts as a reply.
    for (answer, steps) in [
        (r#"{"type":"beat"}"#, &[(100, false), (100, false), (1, false), (100, false)][..]),
        (r#"{"type":"got"}"#, &[(1, true), (1, true), (100, true), (1, true)]),
        (r#"{"type":"got"}"#, &[(100, false), (1, true), (1, true), (100, true)]),
        (r#"{"type":"got","for":ID}"#, &[(100, true), (2000, true), (100, true)]),
    ] {
        let mut cluster = Cluster::new();
        for (&(after_ms, is_reply), id) in steps.iter().zip(70..) {
            cluster.wait(1000);
            cluster.send((0, 1), r#"{"type":"state"}"#);
            cluster.send((0, 1), &json!({"type": "ping", "msg_id": id}).to_string());
            cluster.wait(after_ms);
            let reading = cluster.send((1, 0), &answer.replace("ID", &id.to_string()));
            assert_eq!(reading.is_reply, is_reply, "{answer} {steps:?}, request {id}");
        }
    }
}

#[test]
fn a_forward_that_follows_a_heartbeat_by_chance_is_no_reply() {
    // The order of the inputs tells. A batch that leaves on a timer could as well answer a pull, unless its format is known.
    let forward = json!({"type": "forward", "v": DISTINCT}).to_string();
    for (is_known, is_value_first, is_reply) in
        [(false, false, false), (false, true, true), (true, true, false)]
    {
        let mut cluster = Cluster::new();
        if is_known {
            let reading = Cluster::new().send((0, 1), &forward);
            cluster.dialect.on_first_pass(&reading);
        }
        let id = cluster.dialect.values.issue(Value::Number(DISTINCT));
        for gives in [is_value_first, !is_value_first] {
            match gives {
                true => cluster.dialect.evidence.on_broadcast(0, &[id]),
                false => drop(cluster.send((1, 0), r#"{"type":"heartbeat"}"#)),
            }
        }
        assert_eq!(
            cluster.send((0, 1), &forward).is_reply,
            is_reply,
            "{is_known} {is_value_first}"
        );
    }
}

#[test]
fn a_number_under_an_unusual_name_is_a_value_only_if_it_is_news() {
    let mut cluster = Cluster::new();
    cluster.give(1);
    cluster.send((0, 1), r#"{"type":"push","v":1}"#);
    assert_eq!(cluster.values((1, 0), r#"{"type":"tock","n":1}"#), [0; 0]);
    assert_eq!(cluster.values((1, 0), r#"{"type":"got","v":1}"#), [1]);
    assert_eq!(cluster.values((0, 2), r#"{"type":"around","x":1}"#), [1]);
}

#[test]
fn a_list_keeps_its_values_when_a_node_gets_some_of_them_unseen() {
    let mut cluster = Cluster::new();
    for value in 0..8 {
        cluster.give(value);
        cluster.send((0, 1), &json!({"type": "push", "v": value}).to_string());
        cluster
            .send((0, 1), &json!({"type": "state", "all": Vec::from_iter(0..=value)}).to_string());
    }
    for link in [(2, 3), (0, 1)] {
        assert_eq!(cluster.values(link, r#"{"type":"state","all":[5,6,7]}"#), [5, 6, 7]);
    }
}

#[test]
fn a_value_from_a_disk_does_not_turn_its_field_into_a_counter() {
    let mut cluster = Cluster::new();
    cluster.give(7);
    cluster.send((0, 1), r#"{"type":"push","v":7}"#);
    cluster.dialect.evidence.forget(1);
    for link in [(1, 2), (0, 3)] {
        assert_eq!(cluster.values(link, r#"{"type":"again","v":7}"#), [7]);
    }
}

#[test]
fn a_list_has_values_whatever_the_form_of_its_items() {
    for list in ["[0]", r#"[{"v":0,"t":500}]"#, "[[0,500]]"] {
        let mut cluster = Cluster::new();
        for value in [0, 1] {
            cluster.give(value);
            cluster.send((0, 1), &json!({"type": "push", "message": value}).to_string());
        }
        assert_eq!(cluster.values((0, 1), &format!(r#"{{"type":"a","all":{list}}}"#)), [0]);
    }
}

#[test]
fn each_value_of_a_batch_may_have_its_own_acknowledgement() {
    let mut cluster = Cluster::new();
    [7, 8].into_iter().for_each(|value| cluster.give(value));
    cluster.send((0, 1), r#"{"type":"share","messages":[7,8]}"#);
    for (value, is_reply) in [(7, true), (8, true), (8, false)] {
        let echo = json!({"type": "received", "message": value}).to_string();
        assert_eq!(cluster.send((1, 0), &echo).is_reply, is_reply);
    }
}

#[test]
fn the_answers_to_pulls_stay_replies_after_one_that_is_late() {
    for kind in ["sync_ok", "fill"] {
        let mut cluster = Cluster::new();
        for value in 1..30 {
            cluster.give(value);
            cluster.send((1, 0), r#"{"type":"pull"}"#);
            if value == 20 {
                cluster.give(100);
            }
            let answer = json!({"type": kind, "messages": [value]}).to_string();
            assert!(cluster.send((0, 1), &answer).is_reply, "{answer}");
        }
    }
}

#[test]
fn a_message_of_an_older_run_has_its_values_under_any_name() {
    for body in [
        r#"{"type":"gossip","vals":[31],"hops":2,"msg_id":4}"#,
        r#"{"type":"gossip","message":[31]}"#,
        r#"{"type":"gossip","message":31,"n":2}"#,
    ] {
        assert_eq!(likely_values(body), [31], "{body}");
    }
    assert_eq!(likely_values(r#"{"type":"gossiper_frame","number":3}"#), [0; 0]);
}

#[test]
fn values_are_in_one_list_at_any_depth() {
    for (body, is_one_list) in [
        (r#"{"a":[V,W],"spare":0}"#, true),
        (r#"{"a":{"b":{"V":1,"W":2}}}"#, true),
        (r#"{"a":{"b":[{"v":V},{"v":W}]}}"#, true),
        (r#"{"a":[V],"b":[W]}"#, false),
        (r#"{"a":V}"#, false),
    ] {
        let mut cluster = Cluster::new();
        [0, DISTINCT, DISTINCT + 1].into_iter().for_each(|value| cluster.give(value));
        let body =
            body.replace('V', &DISTINCT.to_string()).replace('W', &(DISTINCT + 1).to_string());
        assert_eq!(cluster.send((0, 1), &body).is_one_list, is_one_list, "{body}");
    }
}

#[test]
fn an_old_run_has_its_values_in_the_usual_fields() {
    for body in [r#"{"values":[7],"n":1}"#, r#"{"message":7}"#, r#"{"rumors":[["n1",1,2,3,7]]}"#] {
        assert_eq!(likely_values(body), [7], "{body}");
    }
}

#[test]
fn a_push_may_be_named_like_a_reply() {
    let mut cluster = Cluster::new();
    cluster.give(5);
    for link in [(0, 1), (1, 0)] {
        assert!(!cluster.send(link, r#"{"type":"value_ok","v":5}"#).is_reply);
    }
}

#[test]
fn gossip_may_have_the_type_of_a_forward() {
    for (more, role) in [
        (r#","msg_id":4"#, Role::Push),
        (r#","in_reply_to":0"#, Role::Push),
        (r#","direct":true"#, Role::Push),
        (r#","via":"gossip""#, Role::Gossip),
        (r#","is_gossip":true"#, Role::Gossip),
        (r#","is_gossip":false"#, Role::Unclear),
        (r#","g":1"#, Role::Unclear),
        (r#","in_reply_to":4"#, Role::Reply),
    ] {
        let mut dialect = Dialect::new(2);
        dialect.values.issue(Value::of(r#""sync""#));
        let mut read = |more| {
            dialect.read(
                Duration::ZERO,
                (0, 1),
                &format!(r#"{{"type":"broadcast","message":"sync"{more}}}"#),
            )
        };
        let (forward, other) = (read(""), read(more));
        dialect.on_first_pass(&forward);
        assert_eq!(dialect.role(0, &other, false), role, "{more}");
    }
}
