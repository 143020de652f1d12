//! Broken nodes don't pass, the first reason names what is wrong, and sound nodes are never accused.

use super::*;

const MAELSTROM: &str = "Maelstrom would accept this run, because";

fn is_client(name: &str) -> bool {
    name.starts_with('c')
}

/// Checks that a run that Maelstrom accepts is invalid here, and what the first reason says.
fn expect_stricter(results: &Results, says: &[&str]) {
    expect_first(results, says);
    assert!(
        results.reasons.iter().any(|reason| reason.contains(MAELSTROM)),
        "{:#?}",
        results.reasons
    );
}

fn expect_first(results: &Results, says: &[&str]) {
    let reasons = &results.reasons;
    assert_eq!(results.figures.valid, Verdict::Invalid, "{reasons:#?}");
    assert!(says.iter().all(|part| reasons[0].contains(part)), "{says:?}: {reasons:#?}");
}

fn expect_sound(results: &Results) {
    assert_eq!(results.figures.valid, Verdict::Valid, "{:#?}", results.reasons);
    assert_eq!(results.reasons, [""; 0]);
    assert_eq!(results.incomplete, 0);
}

/// Answers nothing after four seconds.
fn deadlock(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
    match memory.now > Instant(4_000_000_000) {
        true => Vec::new(),
        false => straight(memory, src, body),
    }
}

#[test]
fn a_node_that_hangs_until_the_end_does_not_pass() {
    let (results, ..) = play(config(1), deadlock);
    expect_stricter(&results, &["n0 hangs: it answered nothing after 4.", "deadlock"]);
    let one = |memory: &mut Memory, src: &str, body: &Value| match memory.name == "n1" {
        true => deadlock(memory, src, body),
        false => straight(memory, src, body),
    };
    let (results, ..) = play(config(3), one);
    expect_stricter(&results, &["n1 hangs: it answered nothing after 4."]);
    let lacks = |reason: &String| reason.contains("didn't end up on every node: n1 lacks");
    assert!(results.reasons.iter().any(lacks), "{:#?}", results.reasons);
}

#[test]
fn nodes_that_hang_at_different_times_do_not_share_the_first_time() {
    let (results, ..) = play(config(2), |memory, src, body| {
        let is_alive = memory.name == "n0" && memory.now < Instant(9_000_000_000);
        if is_alive { straight(memory, src, body) } else { deadlock(memory, src, body) }
    });
    expect_first(
        &results,
        &["n0 and n1 hang: they answered nothing after 9.", "and n1 nothing after 4."],
    );
}

#[test]
fn a_node_that_hangs_with_one_type_of_request_does_not_pass() {
    let (results, ..) = play(config(1), |memory, src, body| match &body["type"] {
        kind if kind == "broadcast" => deadlock(memory, src, body),
        _ => straight(memory, src, body),
    });
    expect_stricter(&results, &["n0 hangs: it answered no `broadcast` after 4."]);
    let (results, ..) =
        play(RunConfig { concurrency: 20, ..config(2) }, |memory, src, body| match &body["type"] {
            kind if kind == "read" => deadlock(memory, src, body),
            _ => straight(memory, src, body),
        });
    expect_first(&results, &["n0 and n1 hang: they answered no `read` after 4."]);
}

#[test]
fn a_node_hangs_only_if_no_fault_affects_it() {
    let pause = r#"[{"at_ms":3000,"start":"pause","nodes":[0]}]"#;
    let faults = || plan(2, pause);
    let (results, ..) = play(RunConfig { faults: faults(), ..config(2) }, straight);
    expect_sound(&results);
    // This run ends when the node continues.
    let echo = RunConfig { workload: Workload::Echo, faults: faults(), ..config(2) };
    let (results, ..) = play(echo, straight);
    assert!(results.reasons.is_empty(), "{:#?}", results.reasons);
    // It restarts after the hang, and hangs again.
    let kill = r#"[{"at_ms":5000,"start":"kill","nodes":[1]},{"at_ms":6000,"stop":"kill"}]"#;
    let (results, ..) =
        play(RunConfig { faults: plan(2, kill), ..config(2) }, |memory, src, body| {
            match memory.name == "n1" && memory.now > Instant(12_000_000_000) {
                true => Vec::new(),
                false => straight(memory, src, body),
            }
        });
    expect_first(&results, &["n1 hangs: it answered nothing after 12."]);
}

#[test]
fn nodes_that_pass_values_on_without_end_are_named_for_it() {
    let latency = Latency { mean_ms: 5, distribution: Distribution::Constant };
    let mut cluster = Cluster::new(RunConfig { latency, ..config(2) }, |memory, src, body| {
        let mut sent = straight(memory, src, body);
        if body["type"] == "broadcast" && !is_client(src) {
            sent.push((src.to_owned(), json!({"type": "broadcast", "message": body["message"]})));
        }
        sent
    });
    cluster.play_until(Instant(u64::MAX));
    let (results, _) = cluster.run.finish(About { lateness_ms: vec![30.0], ..About::default() });
    assert!(results.host.lateness_ms.is_some());
    expect_first(&results, &["Values keep circling", "only when it is new to"]);
    assert!(results.reasons[1].starts_with("Maelstrom may accept"), "{:#?}", results.reasons);
    assert_eq!(results.reasons.len(), 2, "{:#?}", results.reasons);
}

#[test]
fn heartbeats_are_no_flood_and_hide_no_mistake() {
    /// Answers each heartbeat with another one, and drops a value.
    fn beat(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
        let beat = |dest: &str| vec![(dest.to_owned(), json!({"type": "beat", "term": 1}))];
        if body["type"] == "beat" {
            return beat(src);
        }
        let mut sent = straight(memory, src, body);
        if body["type"] == "topology" && memory.name == "n0" {
            sent.extend(beat("n1"));
        }
        if memory.name == "n1" && !is_client(src) {
            memory.values.remove(&3);
        }
        sent
    }
    let latency = Latency { mean_ms: 20, distribution: Distribution::Constant };
    let (results, ..) = play(RunConfig { rate_hz: 4.0, latency, ..config(2) }, beat);
    assert!(results.figures.net.servers.messages > 1000);
    expect_first(&results, &["Some values don't reach every node", "n1 lacks value 3"]);
}

#[test]
fn nodes_that_flood_the_network_with_empty_messages_are_named_for_it() {
    let (results, ..) = play(config(2), |memory, src, body| {
        let is_empty = body["type"] == "hello";
        let mut sent = if is_empty { Vec::new() } else { straight(memory, src, body) };
        if !is_client(src) {
            sent.push((src.to_owned(), json!({"type": "hello"})));
        }
        sent
    });
    let first = &results.reasons[0];
    assert!(
        first.contains(r#"of them, such as {"type":"hello"}. Send only what is new"#),
        "{first}"
    );
}

#[test]
fn an_answer_that_is_not_json_is_a_mistake_and_no_silence() {
    let (results, ..) = play(config(1), |memory, src, body| {
        if body["type"] == "read" && memory.values.len() > 20 {
            return vec![(src.to_owned(), r#"{"src":"n0","dest":"#.into())];
        }
        straight(memory, src, body)
    });
    expect_first(&results, &["n0 printed a line that is not", "the message is not complete"]);
}

#[test]
fn a_run_in_which_no_read_lists_values_correctly_is_invalid() {
    let (results, ..) = play(config(1), |memory, src, body| {
        let mut sent = straight(memory, src, body);
        if body["type"] == "read" {
            let values: Vec<String> = memory.values.iter().map(ToString::to_string).collect();
            sent[0].1["messages"] = json!(values);
        }
        sent
    });
    expect_first(&results, &["`messages` in read_ok contains \"0\", but all values are whole"]);
}

#[test]
fn nodes_that_ignore_acknowledgements_are_named_for_it() {
    /// Sends all values of its clients again whenever a client reads.
    fn retry(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
        if body["type"] == "broadcast_ok" {
            return Vec::new();
        }
        let mut sent = straight(memory, src, body);
        if !is_client(src) {
            return vec![(src.to_owned(), reply(body, "broadcast_ok"))];
        }
        for (dest, push) in sent.iter_mut().filter(|(dest, _)| !is_client(dest)) {
            push["msg_id"] = push["message"].clone();
            memory.held.push((memory.now, (dest.clone(), push.clone())));
        }
        if body["type"] == "read" {
            sent.extend(memory.held.iter().map(|(_, push)| push.clone()));
        }
        sent
    }
    let (results, ..) = play(config(3), retry);
    let first = &results.reasons[0];
    assert!(
        first.contains("are `broadcast`") && first.contains("receiver acknowledges"),
        "{first}"
    );
}

#[test]
fn a_flood_is_told_its_most_frequent_type_and_a_true_example() {
    let answers_replies: Behavior = |memory, src, body| {
        let mut sent =
            if body["type"] == "error" { Vec::new() } else { straight(memory, src, body) };
        let error = json!({"type": "error", "code": 10, "in_reply_to": 1_000_000});
        sent.extend((!is_client(src)).then(|| (src.to_owned(), error)));
        sent
    };
    let returns_its_state: Behavior = |memory, src, body| {
        let mut sent =
            if body["type"] == "state" { Vec::new() } else { straight(memory, src, body) };
        let state = json!({"type": "state", "all": memory.values});
        sent.extend((!is_client(src)).then(|| (src.to_owned(), state)));
        sent
    };
    for (behavior, kind) in [(answers_replies, "error"), (returns_its_state, "state")] {
        let (results, files, net) = play(RunConfig { rate_hz: 5.0, ..config(2) }, behavior);
        let text = &results.reasons[0];
        assert_eq!(results.figures.valid, Verdict::Valid, "{text}");
        let of_kind = net.iter().filter(|line| line["type"] == kind);
        assert!(
            text.contains(&format!("of which {} are `{kind}`", of_kind.clone().count())),
            "{text}"
        );
        assert!(text.contains("don't forward a known value, and don't answer a reply"), "{text}");

        assert_eq!(files.example.is_some(), kind == "state", "{text}");
        let has_value = |line: &&Value| {
            files
                .example
                .is_none_or(|value| line["body"]["all"].as_array().unwrap().contains(&json!(value)))
        };
        let is_example = |(from, to): (&str, &str)| {
            let count =
                of_kind.clone().filter(has_value).filter(|line| line["src"] == from).count();
            text.contains(&format!("{from} sent {to} at least {count} of them"))
        };
        assert!([("n0", "n1"), ("n1", "n0")].into_iter().any(is_example), "{text}");
    }
}

#[test]
fn a_flood_that_overflows_the_network_gets_the_same_advice() {
    let mut cluster = Cluster::new(config(2), straight);
    cluster.play_until(Instant(2_000_000_000));
    cluster.run.on_overflow(crate::network::Address::Node(0));
    let screen = super::evidence::screen(&cluster.run.finish(About::default()));
    for words in ["sends faster than its peers", "are `broadcast`", "Send only what is new"] {
        assert!(super::evidence::says(&screen, words), "{screen}");
    }
}

#[test]
fn a_value_that_any_live_node_lacks_at_the_end_makes_the_run_invalid() {
    // The last read is n2's, and decides in Maelstrom.
    let (results, ..) =
        play(config(3), |memory, src, body| match memory.name == "n0" && src == "n1" {
            true => Vec::new(),
            false => straight(memory, src, body),
        });
    expect_stricter(
        &results,
        &["Some values don't reach every node", "n0 lacks value ", "its reads never return"],
    );
    assert!(results.incomplete > 0);

    // A restarted node stays empty.
    let kill = r#"[{"at_ms":5000,"start":"kill","nodes":[1]},{"at_ms":6000,"stop":"kill"}]"#;
    let (results, ..) = play(RunConfig { faults: plan(3, kill), ..config(3) }, straight);
    expect_stricter(&results, &["Killed nodes restart empty", "n1 lacks value "]);
}

#[test]
fn a_node_that_does_not_keep_its_clients_values_is_named_for_it() {
    let (results, files, _) = play(config(3), |memory, src, body| {
        let sent = straight(memory, src, body);
        if body["type"] == "broadcast" && is_client(src) && memory.name != "n2" {
            memory.values.remove(&body["message"].as_i64().unwrap());
        }
        sent
    });
    expect_stricter(&results, &["n0 and n1 don't keep what clients broadcast there"]);
    // The files show where the value is missing.
    let (_, value) = results.reasons[0].split_once("never return value ").unwrap();
    let value: usize = value.split('.').next().unwrap().parse().unwrap();
    let line = &files.values[value];
    assert_eq!((&*line.node, line.arrivals_ms[0], line.propagation_ms), ("n0", None, None));
    assert_eq!(files.example, Some(line.value));
}

#[test]
fn a_node_that_forgets_values_is_named_for_it() {
    let (results, ..) = play(config(3), |memory, src, body| {
        if memory.name == "n1" && memory.now > Instant(15_000_000_000) {
            memory.values.remove(&3);
        }
        straight(memory, src, body)
    });
    expect_stricter(&results, &["n1 forgets values: for example, n1 had value 3"]);
}

#[test]
fn a_value_that_was_acknowledged_too_early_and_died_with_its_node_is_named() {
    /// Passes values on two seconds after it has acknowledged them, during the first ten seconds.
    fn lazy(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
        let mut sent = straight(memory, src, body);
        let is_push = |(dest, _): &(String, Value)| !is_client(dest);
        memory.held.extend(sent.extract_if(.., |one| is_push(one)).map(|one| (memory.now, one)));
        let is_due =
            |at: Instant| (at + Duration::from_secs(2)).min(Instant(10_000_000_000)) <= memory.now;
        sent.extend(memory.held.extract_if(.., |(at, _)| is_due(*at)).map(|(_, push)| push));
        sent
    }
    // No value is older than the kill, so the restarted node needs none back.
    let kill = r#"[{"at_ms":1900,"start":"kill","nodes":[1]},{"at_ms":2000,"stop":"kill"}]"#;
    let (results, ..) = play(RunConfig { faults: plan(3, kill), ..config(3) }, lazy);
    let advice = "acknowledge them only when a second node has them";
    expect_first(&results, &["n1 acknowledged value ", "and was killed before", advice]);
}

#[test]
fn sound_nodes_are_not_accused() {
    expect_sound(&play(config(5), straight).0);
    expect_sound(&play(RunConfig { quiet: None, ..config(5) }, straight).0);
    expect_sound(&play(RunConfig { quiet: None, probes: false, ..config(5) }, straight).0);
    // Most nodes have no client.
    expect_sound(&play(RunConfig { concurrency: 2, ..config(5) }, straight).0);
    expect_sound(&play(RunConfig { concurrency: 2, probes: false, ..config(5) }, straight).0);
    expect_sound(&play(RunConfig { concurrency: 10, ..config(5) }, straight).0);
    // Nobody can expect the last values to be everywhere.
    let hasty = RunConfig { quiet: Some(Duration::ZERO), ..config(5) };
    let (results, ..) = play(hasty, straight);
    assert!(!results.reasons.iter().any(|reason| reason == MAELSTROM), "{:#?}", results.reasons);
}

#[test]
fn refused_requests_are_no_silence_and_owe_nothing() {
    let (results, ..) = play(config(3), |memory, src, body| {
        if memory.name == "n1" && is_client(src) && memory.now > Instant(4_000_000_000) {
            let mut error = reply(body, "error");
            error["code"] = json!(11);
            return vec![(src.to_owned(), error)];
        }
        straight(memory, src, body)
    });
    assert_eq!(results.figures.valid, Verdict::Valid, "{:#?}", results.reasons);
    // Nobody knows whether n1 got the later values.
    assert!(results.figures.propagation_ms.is_some_and(|times| times.max.is_finite()));
}

#[test]
fn nodes_may_show_a_value_later_than_they_acknowledge_it() {
    /// Shows new values once per second, next at 20.5 s.
    fn batch(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
        let second = |at: Instant| (at.0 + 500_000_000) / 1_000_000_000;
        let mut sent = straight(memory, src, body);
        if body["type"] == "broadcast" {
            memory.held.push((memory.now, (String::new(), body["message"].clone())));
        }
        if body["type"] == "read" {
            let fresh = memory.held.iter().filter(|(at, _)| second(*at) == second(memory.now));
            let fresh: Vec<&Value> = fresh.map(|(_, (_, value))| value).collect();
            let values = sent[0].1["messages"].as_array_mut().unwrap();
            values.retain(|value| !fresh.contains(&value));
        }
        sent
    }
    for seed in 0..5 {
        for nodes in [1, 3] {
            let (results, ..) = play(RunConfig { quiet: None, seed, ..config(nodes) }, batch);
            expect_sound(&results);
            assert!(results.phases_ms.last_reads.unwrap() > 20_400.0);
        }
    }
}

#[test]
fn a_fault_excuses_only_the_silence_that_it_may_have_caused() {
    let slow = r#"[{"at_ms":6000,"start":"slow","factor":2},{"at_ms":8000,"stop":"slow"}]"#;
    let (results, ..) =
        play(RunConfig { faults: plan(3, slow), ..config(3) }, |memory, src, body| {
            let is_broken = memory.name == "n1" && is_client(src) && body["type"] == "broadcast";
            if is_broken { deadlock(memory, src, body) } else { straight(memory, src, body) }
        });
    expect_stricter(&results, &["n1 hangs: it answered no `broadcast` after "]);

    /// Acknowledges a value once the other node has it, and sends it only once.
    fn careful(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
        if body["type"] == "stored" {
            let client = body["client"].as_str().unwrap().to_owned();
            return vec![(client, reply(body, "broadcast_ok"))];
        }
        let mut sent = straight(memory, src, body);
        if body["type"] == "broadcast" && is_client(src) {
            sent.remove(0);
            sent[0].1["request"] = json!([src, body["msg_id"]]);
        } else if body["type"] == "broadcast" {
            let [client, id] = [0, 1].map(|place| &body["request"][place]);
            // The answer to the client has the same number.
            let stored = json!({"type": "stored", "client": client, "msg_id": id});
            sent.push((src.to_owned(), stored));
        }
        sent
    }
    expect_sound(&play(config(2), careful).0);
    let cut = r#"[{"at_ms":4000,"start":"partition","shape":"one","side":[1]}]"#;
    let (results, ..) = play(RunConfig { faults: plan(2, cut), ..config(2) }, careful);
    assert!(!results.reasons.iter().any(|r| r.contains(" hang")), "{:#?}", results.reasons);
}

#[test]
fn a_late_answer_to_the_last_read_shows_what_the_node_has() {
    let mut cluster = Cluster::new(RunConfig { probes: false, ..config(3) }, straight);
    let at = |s: u64| Instant(s * 1_000_000_000);
    cluster.play_until(at(25));
    assert_eq!(cluster.run.phase(), Phase::Quiet);
    // The node stalls from now on, and its client gives up at about 35 s.
    cluster.paused.insert(1);
    cluster.play_until(at(37));
    cluster.paused.clear();
    for (node, line) in std::mem::take(&mut cluster.held) {
        cluster.on_line(at(37), node, &line);
    }
    cluster.play_until(Instant(u64::MAX));
    let (results, ..) = cluster.finish();
    assert_eq!(results.figures.valid, Verdict::Valid, "{:#?}", results.reasons);
    assert_eq!(results.reasons, ["n1 did not answer 1 operation within 5 s."]);
    assert_eq!(results.incomplete, 0);
}

#[test]
fn a_node_without_a_client_can_hang_too() {
    let (results, ..) = play(RunConfig { concurrency: 2, ..config(5) }, |memory, src, body| {
        match memory.name == "n4" && memory.now > Instant(2_000_000_000) {
            true => Vec::new(),
            false => straight(memory, src, body),
        }
    });
    expect_stricter(&results, &["n4 hangs: it answered nothing after 2."]);
    let lacks = |reason: &String| reason.contains("didn't end up on every node: n4 lacks");
    assert!(results.reasons.iter().any(lacks), "{:#?}", results.reasons);
}

#[test]
fn each_incarnation_of_a_killed_node_gets_a_broadcast() {
    let kills = r#"[{"at_ms":1000,"start":"kill","nodes":[2]},{"at_ms":1001,"stop":"kill"},
                    {"at_ms":1002,"start":"kill","nodes":[2]}]"#;
    let config = RunConfig { faults: plan(3, kills), rate_hz: 0.001, ..config(3) };
    let (results, files, _) = play(config, straight);
    let values = files.values().iter().filter(|line| line.node == "n2" && line.acknowledged);
    assert_eq!(values.map(|line| line.arrived_ms).collect::<Vec<_>>(), [0.0, 1001.0, 20_000.0]);
    expect_first(&results, &["Killed nodes restart empty"]);
}
