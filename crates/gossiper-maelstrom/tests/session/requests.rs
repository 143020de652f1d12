//! One node's answers to its clients and peers, as PROTOCOL.md states them.

use std::time::Duration;

use gossiper_maelstrom::{Config, Settings, Strategy};

use crate::host::{Host, STEPS_MAX, receivers};

/// Without rounds, only the tree sends messages.
fn tree() -> Config {
    Config { strategy: Strategy::Tree, ..Config::default() }
}

#[track_caller]
fn assert_has(printed: &str, part: &str) {
    assert!(printed.contains(part), "{part} is missing from: {printed}");
}

#[test]
fn a_refusal_has_maelstroms_code_and_says_what_is_wrong() {
    let mut host = Host::among(2, Config { payload_bytes_max: 8, ..Config::default() });
    for (request, code, reason) in [
        (r#""type":"init","node_id":"n2","node_ids":["n1","n2"]"#, 12, "already n1"),
        (r#""type":"init","node_id":"n1","node_ids":["n1"]"#, 12, "a cluster of 2"),
        (r#""type":"calc_fanout","nodes":1,"target_prob":0.5,"rounds":1"#, 12, "nodes >= 2"),
        (
            r#""type":"simulate_gossip","nodes":2000000,"fanout":1,"rounds":1,"trials":1"#,
            12,
            "at most 1000000 nodes",
        ),
        (r#""type":"broadcast","message":1234567890"#, 12, "bytes"),
        (r#""type":"delivery_info","value":1"#, 20, "does not know the value"),
        (r#""type":"topology_ok""#, 10, "there is no in_reply_to"),
        (r#""type":"error","code":1,"text":"""#, 10, "there is no in_reply_to"),
        (r#""type":"broadcast_ok""#, 12, "names no forward"),
    ] {
        let reply = host.ask(request);
        assert_has(&reply, &format!(r#""type": "error", "code": {code},"#));
        assert_has(&reply, reason);
    }
    let reply = host.give("n2", r#""type":"broadcast","message":1234567890,"msg_id":1"#);
    assert_eq!(receivers(&reply, "error"), ["n2"]);
    assert_eq!(host.ask(r#""type":"read""#), r#""type": "read_ok", "messages": []"#);
}

#[test]
fn before_init_only_a_request_that_expects_a_reply_is_refused() {
    let mut host = Host::new(Settings::default());
    assert_has(&host.ask(r#""type":"read""#), r#""code": 11,"#);
    assert_eq!(host.give("c1", r#""type":"read""#), "");
    assert_eq!(host.give("n2", r#""type":"read_ok","msg_id":1,"in_reply_to":1"#), "");
}

#[test]
fn a_node_is_a_member_even_if_node_ids_leaves_it_out() {
    let init = r#""type":"init","node_id":"n1","node_ids":["n2"]"#;
    assert_eq!(Host::new(Settings::default()).ask(init), r#""type": "init_ok""#);
}

#[test]
fn a_node_reports_how_and_when_its_values_arrived() {
    let mut host = Host::before_a_hub(1, Config::default());
    host.ask(r#""type":"broadcast","message":1"#);
    let round = host.give("c1", r#""type":"gossip_round""#);
    assert_eq!(receivers(&round, "gossip_sync").len(), 2);
    let ack = host.give("n2", r#""type":"broadcast","message":2,"hops":3,"msg_id":1"#);
    assert_eq!(receivers(&ack, "broadcast_ack"), ["n2"]);
    host.give("n3", r#""type":"gossip","message":3"#);
    for (request, fields) in [
        (r#""type":"tree_info""#, r#""neighbors": ["n2"], "message_count": 3"#),
        (r#""type":"hybrid_stats""#, r#""tree_deliveries": 2, "gossip_deliveries": 1, "total": 3"#),
        (r#""type":"convergence""#, r#""rounds": 1, "last_learning_round": 1"#),
        (r#""type":"delivery_info","value":2"#, r#""delivered_via": "tree", "hops": 4"#),
    ] {
        assert_has(&host.ask(request), fields);
    }
}

#[test]
fn a_digest_sync_exchanges_values_only_if_the_digests_differ() {
    let (mut one, mut other) = (Host::among(1, tree()), Host::among(1, tree()));
    one.ask(r#""type":"gossip_sync","messages":[1,2]"#);
    other.ask(r#""type":"gossip_sync","messages":[1,2,3]"#);
    let reply = other.ask(r#""type":"digest""#);
    let digest = reply.split_once(r#""digest": "#).unwrap().1.split_once(',').unwrap().0;
    let sync =
        format!(r#""type":"digest_sync","remote_digest":{digest},"remote_messages":[1,2,3]"#);
    assert_has(&one.ask(&sync), r#""match": false, "transferred": 1, "local_messages": [1, 2, 3]"#);
    assert_has(&one.ask(&sync), r#""match": true, "transferred": 0"#);
}

#[test]
fn a_partition_holds_and_is_reported_until_it_is_healed() {
    let (mut host, status) = (Host::among(2, tree()), r#""type":"partition_status""#);
    host.ask(r#""type":"partition","blocked":["n2"]"#);
    assert_has(&host.ask(status), r#""blocked": ["n2"], "is_partitioned": true"#);
    assert_eq!(host.give("n2", r#""type":"read","msg_id":1"#), "");
    host.ask(r#""type":"heal""#);
    assert_has(&host.ask(status), r#""blocked": [], "is_partitioned": false"#);
}

#[test]
fn check_acks_counts_each_timeout_once_and_failure_stats_adds_them_up() {
    let mut host = Host::before_a_hub(2, tree());
    for value in 1..=2 {
        host.ask(&format!(r#""type":"broadcast","message":{value}"#));
        // The request itself notices the timeout, although the host has not woken the node.
        host.now = host.now + Duration::from_secs(1);
        let check = host.ask(r#""type":"check_acks""#);
        assert_has(&check, r#""pending": 1, "timed_out": 1, "direct_sent": 2"#);
    }
    let stats = host.ask(r#""type":"failure_stats""#);
    assert_has(&stats, r#""total_failures": 2, "direct_deliveries": 4"#);
}

#[test]
fn an_acknowledgement_names_its_forward_by_number_or_else_by_value() {
    for (fields, pending) in [
        (r#""in_reply_to":3"#, 0),
        (r#""message":42"#, 0),
        (r#""in_reply_to":3,"message":7"#, 0),
        (r#""in_reply_to":99,"message":42"#, 1),
        (r#""message":7"#, 1),
    ] {
        let mut host = Host::before_a_hub(0, tree());
        let forward = host.give("c1", r#""type":"broadcast","message":42,"msg_id":1"#);
        assert_has(&forward, r#""message": 42, "msg_id": 3"#);
        host.give("n2", &format!(r#""type":"broadcast_ack",{fields}"#));
        let check = host.ask(r#""type":"check_acks""#);
        assert!(check.contains(&format!(r#""pending": {pending},"#)), "{fields}: {check}");
    }
}

#[test]
fn what_is_due_when_an_acknowledgement_arrives_leaves_at_once() {
    let mut host = Host::before_a_hub(1, tree());
    host.ask(r#""type":"broadcast","message":1"#);
    host.ask(r#""type":"broadcast","message":2"#);
    host.now = host.now + Duration::from_secs(1);
    let bypass = host.give("n2", r#""type":"broadcast_ack","message":1"#);
    assert_eq!(receivers(&bypass, "broadcast"), ["n3"]);
    assert_has(&bypass, r#""message": 2,"#);
}

#[test]
fn a_round_sends_all_values_to_as_many_peers_as_configured() {
    let mut host = Host::among(5, Config::default());
    host.ask(r#""type":"gossip_sync","messages":[1,2]"#);
    host.ask(r#""type":"configure","fanout":3"#);
    let round = host.give("c1", r#""type":"gossip_round""#);
    assert_eq!(
        round.matches(r#""type": "gossip_sync", "messages": [1, 2],"#).count(),
        3,
        "{round}"
    );
}

#[test]
fn any_late_answer_brings_a_suspected_neighbor_back() {
    for answer in [
        r#""type":"broadcast_ack","in_reply_to":3"#,
        r#""type":"broadcast_ack","message":42"#,
        r#""type":"gossip_sync_ok","new_count":0,"in_reply_to":4"#,
    ] {
        let mut host = Host::among(3, tree());
        // With a cycle in the topology, the nodes compute a tree, in which they bypass suspects.
        host.ask(r#""type":"topology","topology":{"n1":["n2"],"n2":["n3"],"n3":["n1"]}"#);
        host.ask(r#""type":"broadcast","message":42"#);
        host.wait(Duration::from_secs(5));
        let meanwhile = host.give("c1", r#""type":"broadcast","message":43"#);
        assert_eq!(receivers(&meanwhile, "broadcast"), [""; 0]);
        host.give("n2", answer);
        let afterwards = host.give("c1", r#""type":"broadcast","message":44"#);
        assert_eq!(receivers(&afterwards, "broadcast"), ["n2"], "{answer}");
    }
}

#[test]
fn a_peers_digest_gets_only_the_missing_rumors_under_their_origins_names() {
    let mut host = Host::among(3, Config::default());
    let frame = r#""type":"gossiper_frame","incarnation":7,"summary":"00000000000000ff","count":1,"gossiper":2"#;
    host.give("n2", &format!(r#"{frame},"rumors":[["n2",7,1,0,"old"],["n2",7,2,0,"new"]]"#));
    let reply = host.give("n3", &format!(r#"{frame},"streams":[["n2",7,1,[]]]"#));
    assert_has(&reply, r#""rumors": [["n2", 7, 2, 1, "new"]]"#);
}

#[test]
fn nodes_with_the_same_seed_draw_different_peers() {
    for seed in [0, 7, u64::MAX] {
        let drawn = ["n1", "n10"].map(|name| {
            let config = Config { strategy: Strategy::Gossip, fanout: 8, ..Config::default() };
            let mut host = Host::start(name, 50, Settings { config, seed, incarnation: 1 });
            let mut peers =
                receivers(&host.give("c1", r#""type":"broadcast","message":1"#), "gossip");
            // The two names are adjacent in sorted order, so the same draws would name the same others.
            peers.retain(|peer| peer != "n1" && peer != "n10");
            peers
        });
        assert_ne!(drawn[0], drawn[1], "seed {seed}");
    }
}

#[test]
fn flushing_until_the_node_says_that_it_is_done_sends_every_value() {
    let mut host = Host::before_a_hub(0, tree());
    let values = Vec::from_iter(0..5_000);
    let printed = host.give("c1", &format!(r#""type":"gossip_sync","messages":{values:?}"#));
    let mut out = printed.into_bytes();
    let last = (0..STEPS_MAX).position(|_| !host.session.flush(host.now, &mut out));
    assert!(
        last.expect("the node never says that it is done") > 0,
        "one flush has sent everything"
    );
    assert_eq!(receivers(&String::from_utf8(out).unwrap(), "broadcast").len(), values.len());
}
