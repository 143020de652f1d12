//! `gossiper check` without `--task`.

use super::{Changes, check, each, python};

const NODE: &str = "examples/node.py";
const THREE_NODES: &str = "any node: Three nodes";
const ONLY_BASICS: [&str; 2] = ["--filter", "any node"];

#[test]
fn a_crash_or_endless_messages_among_three_nodes_fail() {
    let Some(python) = python() else { return };
    let merge = r#"reply(message, new_count=merge(body["messages"]))"#;
    let echo = format!("{merge}; gossip_round()");
    let forward = r#"send(neighbor, {**push, "msg_id": msg_id})"#;
    let ack = r#"pending.pop(body["in_reply_to"], None)"#;
    let answered_ack = format!("{ack}; reply(message, type='broadcast_ack')");
    let every_copy = [
        (
            r#"if as_text(body["message"]) not in seen:
                seen.add(as_text(body["message"]))
                values.append(body["message"])"#,
            r#"if True:
                values[:] = {*values, body["message"]}"#,
        ),
        ("if neighbor != source:", "if True:"),
    ];
    let delayed =
        (forward, "pending.clear(); threading.Timer(0.4, send, [neighbor, push]).start()");
    let sleepy = (forward, "pending.clear(); time.sleep(0.01); send(neighbor, push)");
    let mistakes: [(&str, Changes<'_>, &str); 8] = [
        ("failure", &[every_copy[0], every_copy[1], delayed], "without end"),
        ("failure", &[every_copy[0], every_copy[1], sleepy], "without end"),
        ("failure", &[(forward, "oops")], "NameError"),
        (
            "failure",
            &[(forward, "threading.Thread(target=lambda: oops).start(); pending.clear()")],
            "never reaches n2",
        ),
        (
            "fanout",
            &[
                ("    candidates =", "    assert not hops\n    candidates ="),
                (r#""topology""#, "None"),
            ],
            "no topology",
        ),
        ("failure", &every_copy, "without end"),
        ("failure", &[(ack, &answered_ack)], "without end"),
        ("rounds", &[(merge, &echo)], "without end"),
    ];
    each(&mistakes, |(task, changes, says)| {
        let (code, text) = check(&python, &format!("examples/{task}.py"), changes, &ONLY_BASICS);
        assert!(
            code == Some(1) && text.contains(&format!("FAIL  {THREE_NODES}")),
            "{changes:?}: {text}"
        );
        assert!(text.contains(says), "{says}: {text}");
    });
}

#[test]
fn the_repeats_of_a_timer_pass_under_both_clocks() {
    let Some(python) = python() else { return };
    each(&["else 0.005", "else 0.05"], |interval| {
        for clock in ["--virtual", "--real-time"] {
            let args = [&ONLY_BASICS[..], &[clock]].concat();
            let (_, text) = check(&python, "examples/rounds.py", &[("else 1.0", interval)], &args);
            assert!(text.contains(&format!("pass  {THREE_NODES}")), "{interval}, {clock}: {text}");
        }
    });
}

#[test]
fn a_timer_that_awaits_its_answers_is_no_endless_chain() {
    let Some(python) = python() else { return };
    let changes = [
        ("else 1.0", "else 0.2\nturn = threading.Semaphore(2)"),
        (
            "time.sleep(INTERVAL)",
            "time.sleep(INTERVAL); values and turn.acquire() and turn.acquire()",
        ),
        (r#""messages": values}"#, r#""messages": values, "msg_id": 1}"#),
        (
            r#"body = message["body"]"#,
            "body = message['body']; 'new_count' in body and turn.release()",
        ),
    ];
    let (_, text) = check(&python, "examples/rounds.py", &changes, &ONLY_BASICS);
    assert!(text.contains(&format!("pass  {THREE_NODES}")), "{text}");
}

#[test]
fn the_last_lines_give_the_standing_of_each_task() {
    let Some(python) = python() else { return };
    let nodes: [(Changes<'_>, &str); 2] =
        [(&[], "solved"), (&[(" if peer != source]", "]")], "not solved")];
    each(&nodes, |(changes, standing)| {
        let (_, text) = check(&python, "examples/fanout.py", changes, &[]);
        let last: Vec<_> = text.lines().rev().take(4).collect();
        assert!(last[3].starts_with(&format!("  fanout:  {standing}")), "{text}");
        assert!(
            last[..3].iter().all(|it| it.contains("not started") && it.contains("--task")),
            "{text}"
        );
    });
}

#[test]
fn a_node_that_stops_reading_at_any_unknown_request_has_started_no_task() {
    let Some(python) = python() else { return };
    let deaf =
        (r#"print(f"unknown type: {kind}", file=sys.stderr)"#, "import time; time.sleep(9999)");
    let (code, text) = check(&python, NODE, &[deaf], &[]);
    assert_eq!((code, text.matches("not started;").count()), (Some(0), 4), "{text}");
}
