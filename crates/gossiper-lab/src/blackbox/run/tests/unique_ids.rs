//! Maelstrom's workload `unique-ids`.

use super::*;

/// Answers with an id that is made from the node's name and the number of its answers.
fn generate(
    memory: &mut Memory,
    src: &str,
    body: &Value,
    make: fn(&str, usize) -> Value,
) -> Vec<(String, Value)> {
    if body["type"] != "generate" {
        return straight(memory, src, body);
    }
    let mut answer = reply(body, "generate_ok");
    memory.values.insert(memory.values.len() as i64);
    answer["id"] = make(&memory.name, memory.values.len());
    vec![(src.to_owned(), answer)]
}

fn named(name: &str, count: usize) -> Value {
    json!(format!("{name}-{count}"))
}

fn play_ids(behavior: Behavior) -> (Results, Files, Vec<Value>) {
    play_ids_with(config(3), behavior)
}

fn play_ids_with(config: RunConfig, behavior: Behavior) -> (Results, Files, Vec<Value>) {
    let mut cluster = Cluster::new(RunConfig { workload: Workload::UniqueIds, ..config }, behavior);
    cluster.play_until(Instant(u64::MAX));
    cluster.finish()
}

#[test]
fn different_ids_are_valid_and_recorded() {
    let (results, files, net) = play_ids(|memory, src, body| generate(memory, src, body, named));
    assert_eq!(results.figures.valid, Verdict::Valid, "{:?}", results.reasons);
    assert_eq!((results.reasons.len(), &*results.plan.workload), (0, "unique-ids"));
    assert!(results.figures.ops.ok > 300 && results.phases_ms.quiet.is_none());
    assert!(net.iter().any(|line| line["type"] == "generate_ok"));
    assert!(!net.iter().any(|line| line["type"] == "topology" || line["type"] == "echo"));
    let mut file = Vec::new();
    files.history.write(&mut file).unwrap();
    assert!(
        str::from_utf8(&file)
            .unwrap()
            .contains(r#""f":"generate","worker":1,"node":"n1","id":"n1-1"}"#)
    );
    assert_eq!(History::read(&*file).unwrap(), files.history);
}

#[test]
fn an_id_that_two_nodes_generate_makes_the_run_invalid() {
    let (results, ..) =
        play_ids(|memory, src, body| generate(memory, src, body, |_, count| json!(count)));
    assert_eq!(results.figures.valid, Verdict::Invalid);
    let first = &results.reasons[0];
    assert!(
        first
            .contains(" ids were generated more than once: for example, 1 by n0 at 0 ms and by n1"),
        "{first}"
    );
    assert!(!first.contains("Rounding"), "{first}");
}

#[test]
fn duplicates_beyond_the_precision_of_a_float_may_come_from_rounding() {
    let (results, ..) = play_ids(|memory, src, body| {
        generate(memory, src, body, |_, count| json!(((1u64 << 60) + count as u64) as f64 as u64))
    });
    assert!(results.reasons[0].contains("Rounding may be the cause"), "{:?}", results.reasons);
}

#[test]
fn ids_that_maelstrom_cannot_compare_are_undecided() {
    let (results, ..) = play_ids(|memory, src, body| {
        generate(memory, src, body, |name, count| json!({"node": name, "count": count}))
    });
    assert_eq!(results.figures.valid, Verdict::Unknown, "{:?}", results.reasons);
    let (results, ..) = play_ids(|memory, src, body| {
        let mixed =
            |name: &str, count| if name == "n0" { json!(count) } else { named(name, count) };
        generate(memory, src, body, mixed)
    });
    assert_eq!(results.figures.valid, Verdict::Unknown, "{:?}", results.reasons);
    assert!(results.reasons[0].contains("Use only numbers, or only strings"));
}

#[test]
fn a_node_that_stops_generating_ids_hangs() {
    let (results, ..) = play_ids(|memory, src, body| match memory.now > Instant(4_000_000_000) {
        true => Vec::new(),
        false => generate(memory, src, body, named),
    });
    assert_eq!(results.figures.valid, Verdict::Invalid);
    let first = &results.reasons[0];
    assert!(first.contains("n0, n1, and n2 hang: they answered nothing after 4."), "{first}");
}

/// Lets n0 generate all ids.
fn ask_n0(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
    let (client, number) = (&body["client"], &body["msg_id"]);
    let to = |dest: &Value, body| vec![(dest.as_str().unwrap().to_owned(), body)];
    match body["type"].as_str() {
        Some("generate") if memory.name != "n0" => {
            to(&json!("n0"), json!({"type": "ask", "client": src, "msg_id": number}))
        }
        Some("ask") => {
            memory.values.insert(memory.values.len() as i64);
            let id = named("n0", memory.values.len());
            to(&json!(src), json!({"type": "id", "client": client, "msg_id": number, "id": id}))
        }
        Some("id") => {
            to(client, json!({"type": "generate_ok", "in_reply_to": number, "id": body["id"]}))
        }
        _ => generate(memory, src, body, named),
    }
}

#[test]
fn nodes_that_need_each_other_to_generate_ids_are_told_so_and_do_not_hang() {
    for cut in [
        r#"[{"at_ms":2000,"start":"partition","shape":"one","side":[2]}]"#,
        r#"[{"at_ms":2000,"start":"partition","shape":"one","side":[0]},{"at_ms":4000,"stop":"all"}]"#,
    ] {
        let config = RunConfig { faults: plan(3, cut), ..config(3) };
        let (results, ..) = play_ids_with(config, ask_n0);
        assert_eq!(results.figures.valid, Verdict::Valid, "{:#?}", results.reasons);
        assert!(results.figures.ops.unknown > 0);
        let first = &results.reasons[0];
        assert!(first.contains("need each other to generate ids"), "{:?}", results.reasons);
    }
}

#[test]
fn a_counter_that_restarts_fails_however_rare_the_requests_are() {
    for nodes in [1, 3] {
        // The restart comes in the main phase, or only when all faults end.
        for restart in [r#",{"at_ms":1100,"stop":"kill"}"#, ""] {
            let kill =
                format!(r#"[{{"at_ms":1000,"start":"kill","nodes":[{}]}}{restart}]"#, nodes - 1);
            for rate_hz in [0.001, 20.0] {
                let time_limit = Duration::from_secs(2);
                let config =
                    RunConfig { faults: plan(nodes, &kill), rate_hz, time_limit, ..config(nodes) };
                let (results, ..) =
                    play_ids_with(config, |m, src, body| generate(m, src, body, named));
                assert_eq!(results.figures.valid, Verdict::Invalid, "{kill} at {rate_hz}");
                assert!(
                    results.reasons[0].contains("and again after its restart"),
                    "{:?}",
                    results.reasons
                );
            }
        }
    }
}
