//! A killed node restarts as it has started, while the run goes on.

use super::*;

const KILL: &str = r#"[{"at_ms":1000,"start":"kill","nodes":[1]}, {"at_ms":2000,"stop":"kill"}]"#;

/// Like [`straight`], but after the first second, it leaves its answers to `init` and `topology` to the test.
fn slow_to_restart(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
    let sent = straight(memory, src, body);
    if memory.now > ms(1000) && (body["type"] == "init" || body["type"] == "topology") {
        memory.held.extend(sent.into_iter().map(|answer| (memory.now, answer)));
        return Vec::new();
    }
    sent
}

fn ms(ms: u64) -> Instant {
    Instant::START + Duration::from_millis(ms)
}

/// Plays until a moment, and returns the messages that n1 has been given on the way there.
fn given_until(cluster: &mut Cluster, end: Instant) -> Vec<Value> {
    cluster.given.clear();
    cluster.carry_out(cluster.run.now);
    while let Some(next) = cluster.run.next_event().filter(|&next| next <= end) {
        let now = next.max(cluster.run.now);
        cluster.run.advance(now);
        cluster.carry_out(now);
    }
    let given = cluster.given.iter().map(|line| serde_json::from_str::<Value>(line).unwrap());
    given.filter(|message| message["dest"] == "n1").collect()
}

fn answer(cluster: &mut Cluster) {
    let (_, (dest, body)) = cluster.nodes[1].as_mut().unwrap().held.pop().unwrap();
    let line = json!({"src": "n1", "dest": dest, "body": body}).to_string();
    cluster.run.on_line(cluster.run.now, 1, line.as_bytes());
}

fn kinds(messages: &[Value]) -> Vec<&str> {
    messages.iter().map(|message| message["body"]["type"].as_str().unwrap()).collect()
}

#[test]
fn a_restarted_node_gets_topology_after_init_ok_and_work_after_topology_ok() {
    let mut cluster =
        Cluster::new(RunConfig { faults: plan(2, KILL), ..config(2) }, slow_to_restart);
    given_until(&mut cluster, ms(1999));
    assert_eq!(kinds(&given_until(&mut cluster, ms(2500))), ["init"]);
    answer(&mut cluster);
    assert_eq!(kinds(&given_until(&mut cluster, ms(2999))), ["topology"]);
    answer(&mut cluster);
    let now = cluster.run.now;
    let backlog = given_until(&mut cluster, now);
    let is_from = |start| backlog.iter().any(|it| it["src"].as_str().unwrap().starts_with(start));
    assert!(is_from("c") && is_from("n0"), "{backlog:?}");
    given_until(&mut cluster, Instant(u64::MAX));
    let (results, files, _) = cluster.finish();
    assert_eq!(results.figures.ops.invoked, results.figures.ops.ok + 1, "only the kill fails one");
    let mut later = files.values.iter().filter(|line| line.arrived_ms >= 2000.0);
    assert!(later.all(|line| line.propagation_ms.is_some()), "no waiting message is lost");
}

#[test]
fn a_restarted_node_may_wait_for_a_peer_before_it_answers_init() {
    let mut cluster =
        Cluster::new(RunConfig { faults: plan(2, KILL), ..config(2) }, slow_to_restart);
    given_until(&mut cluster, ms(2999));
    let given = given_until(&mut cluster, ms(4000));
    assert!(!given.is_empty() && given.iter().all(|it| it["src"] == "n0"), "{given:?}");
}

#[test]
fn a_restarted_node_that_does_not_answer_topology_ends_the_run() {
    let mut cluster =
        Cluster::new(RunConfig { faults: plan(2, KILL), ..config(2) }, slow_to_restart);
    given_until(&mut cluster, ms(3000));
    answer(&mut cluster);
    given_until(&mut cluster, Instant(u64::MAX));
    let reasons = cluster.finish().0.reasons;
    assert!(reasons[0].contains("n1 did not answer `topology` within 5 s"), "{reasons:?}");
}

#[test]
fn a_value_keeps_the_time_in_which_a_killed_node_had_it() {
    let (_, files, _) = play(RunConfig { faults: plan(2, KILL), ..config(2) }, straight);
    let early: Vec<_> = files.values.iter().filter(|line| line.arrived_ms < 700.0).collect();
    assert!(early.len() > 2);
    for line in early {
        let [loss] = line.losses.as_deref().unwrap() else { panic!("{line:?}") };
        let from_ms = line.arrived_ms + if line.node == "n1" { 0.0 } else { 100.0 };
        assert!((loss.from_ms.unwrap() - from_ms).abs() < 0.01, "{line:?}");
        assert_eq!((loss.node, loss.until_ms, loss.killed), (1, 1000.0, true));
        assert_eq!(line.arrivals_ms[1], None);
    }
}
