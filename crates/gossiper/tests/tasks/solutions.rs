//! Sound solutions of any shape pass, and the examples work beside gossiper's own node.

use std::fs;

use super::{Changes, Folder, GOSSIPER, TASKS, check, each, experiments, gossiper, python, root};

fn expect_pass(task: &str, (code, text): (Option<i32>, String)) {
    assert_eq!(code, Some(0), "{text}");
    let (_, rules) =
        text.split_once("The rules of the tasks\n").unwrap_or_else(|| panic!("{text}"));
    assert!(rules.contains(&format!("  pass  {task}: ")), "{task}: {text}");
}

#[test]
fn each_example_passes_its_task_and_fails_no_other() {
    let Some(python) = python() else { return };
    each(&TASKS, |task| {
        expect_pass(task, check(&python, &format!("examples/{task}.py"), &[], &["--strict"]))
    });
}

#[test]
fn gossipers_own_node_passes_every_task() {
    each(&TASKS, |task| expect_pass(task, gossiper(&["check", "--task", task, "--strict"], "")));
}

#[test]
fn one_program_with_threads_and_messages_of_its_own_passes_every_task() {
    let Some(python) = python() else { return };
    let file = "crates/gossiper/tests/tasks/threads.py";
    each(&TASKS, |task| expect_pass(task, check(&python, file, &[], &["--task", task])));
}

#[test]
fn the_second_solutions_of_the_mutants_pass() {
    let Some(python) = python() else { return };
    each(&TASKS, |task| {
        let file = format!("crates/gossiper/tests/tasks/mutants/{task}.py");
        expect_pass(task, check(&python, &file, &[], &["--task", task]));
    });
}

#[test]
fn every_choice_that_a_task_leaves_passes() {
    let Some(python) = python() else { return };
    let no_timer = ("threading.Thread(target=timer, daemon=True).start()", "");
    let slow = (
        "    message = json.loads(line)\n",
        "    message = json.loads(line)\n    time.sleep(0.01)\n",
    );
    let push = r#"merge([body["message"]])"#;
    let push_at_once = format!("{push}\n            gossip_round()");
    let merge = r#"reply(message, new_count=merge(body["messages"]))"#;
    let pull = r#"reply(message, new_count=merge(body["messages"]))
            if "is_last" not in body and message["src"] in peers:
                send(message["src"], {"type": "gossip_sync", "messages": values, "is_last": True})"#;
    let round_on_news = r#"reply(message, new_count=(new := merge(body["messages"])))
            if new:
                gossip_round()"#;
    let retry = r#"        with lock:
            for msg_id, (_, neighbor, push) in pending.items():
                send(neighbor, {**push, "msg_id": msg_id})
            bypass_overdue()"#;
    let to_everyone = ("= behind(neighbor, {name, neighbor})", "= set(tree) - {name, neighbor}");
    let variants: [(&str, Changes<'_>); 19] = [
        // A peer gets `broadcast_ok` and `broadcast_ack`, and awaits only the second.
        (
            "failure",
            &[
                (
                    r#"reply(message, type="broadcast_ack" if src in tree else "broadcast_ok")"#,
                    r#"reply(message); src in tree and reply(message, type="broadcast_ack")"#,
                ),
                (r#"in ("broadcast_ack", "broadcast_ok"):"#, r#"== "broadcast_ack":"#),
            ],
        ),
        // Every 50 ms, the node sends all forwards again that have no acknowledgement yet.
        ("failure", &[("        with lock:\n            bypass_overdue()", retry)]),
        ("rounds", &[(merge, pull), ("else 1.0", "else 0.1")]),
        ("rounds", &[(merge, round_on_news), ("else 1.0", "else 0.1")]),
        ("failure", &[slow]),
        ("fanout", &[("K = 2", "K = 1")]),
        // A push names all nodes that the value has passed, and the receiver leaves them out.
        (
            "fanout",
            &[
                ("if peer != source]", "if peer not in hops]"),
                ("hops=0", "hops=[]"),
                ("0) + 1", "0) + [src]"),
            ],
        ),
        (
            "fanout",
            &[
                ("K = 2", "K = 9"),
                (r#"{"type": "gossip","#, r#"{"type": "broadcast", "msg_id": 1,"#),
            ],
        ),
        ("rounds", &[("K = 2", "K = 1"), ("else 1.0", "else 0.01")]),
        ("rounds", &[("K = 2", "K = 3"), (push, &push_at_once), ("else 1.0", "else 0.3")]),
        ("failure", &[no_timer]),
        // Gossip has the type of a forward, and a field that marks it.
        (
            "hybrid",
            &[
                (
                    r#"send(peer, {"type": "gossip_sync", "messages": values})"#,
                    r#"send(peer, {"type": "broadcast", "messages": values, "via": "gossip"})"#,
                ),
                (r#"== "broadcast":"#, r#"== "broadcast" and "via" not in body:"#),
                (r#"body["type"] == "gossip_sync":"#, r#""via" in body:"#),
            ],
        ),
        // The receiver of a direct message doesn't forward it.
        (
            "failure",
            &[(
                "if neighbor != source:",
                "if neighbor != source and (source in tree[name] or source not in tree):",
            )],
        ),
        ("failure", &[to_everyone]),
        // Direct messages have a type of their own, and the first one goes to the value's source.
        (
            "failure",
            &[
                (
                    to_everyone.0,
                    "= sorted(set(tree) - {name, neighbor}, key=lambda it: it not in tree[name])",
                ),
                ("send(node, push)", r#"send(node, {**push, "type": "rescue"})"#),
                (r#"== "broadcast":"#, r#"in ("broadcast", "rescue"):"#),
            ],
        ),
        // The same, and only the number in a field of its own marks the acknowledgement.
        (
            "failure",
            &[
                (
                    to_everyone.0,
                    "= sorted(set(tree) - {name, neighbor}, key=lambda it: it not in tree[name])",
                ),
                ("send(node, push)", r#"send(node, {**push, "type": "rescue"})"#),
                (r#"== "broadcast":"#, r#"in ("broadcast", "rescue"):"#),
                (
                    r#"reply(message, type="broadcast_ack" if src in tree else "broadcast_ok")"#,
                    r#"send(src, {"type": "got", "for": body.get("msg_id")}) if src in tree else reply(message)"#,
                ),
                (r#"in ("broadcast_ack", "broadcast_ok"):"#, r#"== "got":"#),
                (r#"body["in_reply_to"]"#, r#"body["for"]"#),
            ],
        ),
        ("hybrid", &[("K = 2", "K = 1"), ("INTERVAL = 1.0", "INTERVAL = 0.02")]),
        (
            "hybrid",
            &[
                (r#"{"type": "gossip_sync","#, r#"{"type": "state","#),
                (r#"== "gossip_sync""#, r#"== "state""#),
            ],
        ),
        (
            "hybrid",
            &[
                (r#"{"type": "broadcast","#, r#"{"type": "push","#),
                (r#"== "broadcast""#, r#"in ("broadcast", "push")"#),
            ],
        ),
    ];
    each(&variants, |(task, changes)| {
        experiments::expect_success(&python, task, &format!("examples/{task}.py"), changes, &[]);
        expect_pass(
            task,
            check(&python, &format!("examples/{task}.py"), changes, &["--task", task]),
        );
    });
}

#[test]
fn other_readings_of_a_task_pass_with_a_note_and_fail_only_a_strict_check() {
    let Some(python) = python() else { return };
    let log = r#"print(f"{neighbor} didn't acknowledge {push['message']}", file=sys.stderr)"#;
    let readings: [(&str, Changes<'_>, &[&str]); 3] = [
        // `check_acks` reports only what it finds itself, and `pending` what is left.
        (
            "failure",
            &[
                (r#"== "check_acks":"#, "== \"check_acks\":\n            reported = total.copy()"),
                ("pending=awaited", "pending=len(pending)"),
                ("if neighbor != source:", "if True:"),
            ],
            &["The counters mean", "A value goes neither back"],
        ),
        // The counters count neighbors, in running totals. Forwards are called gossip.
        (
            "failure",
            &[
                ("import json", "import json\nsilent = set()"),
                (log, "silent.add(neighbor)"),
                (r#"total["failures"] += 1"#, r#"total["failures"] = len(silent)"#),
                ("total - reported,", "total,"),
                ("pending=awaited", "pending=len({it[1] for it in pending.values()})"),
                (r#"{"type": "broadcast","#, r#"{"type": "gossip","#),
                (r#"== "broadcast":"#, r#"in ("broadcast", "gossip"):"#),
            ],
            &["The counters mean", "Each failed forward is logged"],
        ),
        // The tree's copy travels on with its own hops, even if gossip was faster. Gossip has no hops.
        (
            "hybrid",
            &[
                ("import json", "import json\nrelayed = set()"),
                (
                    "        for neighbor in",
                    "    if path == 'tree' and value not in relayed:\n        relayed.add(value)\n        for neighbor in",
                ),
                ("hops=1)", "hops=-1)"),
                ("INTERVAL = 1.0", "INTERVAL = 0.2"),
            ],
            &["A value from gossip has"],
        ),
    ];
    each(&readings, |(task, changes, notes)| {
        experiments::expect_success(&python, task, &format!("examples/{task}.py"), changes, &[]);
        let (code, text) =
            check(&python, &format!("examples/{task}.py"), changes, &["--task", task]);
        for note in *notes {
            assert!(text.contains(&format!("  note  {task}: {note}")), "{note}: {text}");
        }
        expect_pass(task, (code, text));
    });
    let args = ["--task", "failure", "--strict", "--fail-fast", "--no-shrink"];
    let (code, text) = check(&python, "examples/failure.py", &[(log, "pass")], &args);
    assert!(code == Some(1) && text.contains("times out without a word"), "{text}");
}

#[test]
fn a_node_that_draws_peers_for_its_own_reasons_fails_fanout_only_if_it_is_named() {
    let Some(python) = python() else { return };
    // It sends each value twice, to make up for losses.
    let twice = [("len(candidates))):", "len(candidates))) * 2:")];
    let (code, text) = check(&python, "examples/fanout.py", &twice, &["--filter", "fanout"]);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("skip  fanout: not solved") && !text.contains("FAIL"), "{text}");
    let (code, text) = check(
        &python,
        "examples/fanout.py",
        &twice,
        &["--task", "fanout", "--no-shrink", "--fail-fast"],
    );
    assert_eq!(code, Some(1), "{text}");
}

#[test]
fn a_traceback_comes_before_the_line_that_skips_fanout() {
    let Some(python) = python() else { return };
    let dies = [("    candidates = [peer", "    assert not peers\n    candidates = [peer")];
    let (code, text) = check(&python, "examples/fanout.py", &dies, &["--filter", "fanout"]);
    let (before, _) = text.split_once("skip  fanout: ").unwrap_or_else(|| panic!("{text}"));
    assert!(before.contains("wrote a traceback to stderr: AssertionError"), "{text}");
    assert!(code != Some(1) && !text.contains("doesn't choose peers"), "{text}");
}

#[test]
fn the_starter_fails_nothing_until_it_is_asked_for_a_task() {
    let Some(python) = python() else { return };
    let (code, text) = check(&python, "examples/starter.py", &[], &[]);
    assert_eq!((code, text.matches("not started  (").count()), (Some(0), 4), "{text}");
    let (code, text) = check(
        &python,
        "examples/starter.py",
        &[],
        &["--task", "fanout", "--no-shrink", "--fail-fast"],
    );
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("to no peer") && text.contains("handles the `broadcast`"), "{text}");
    let (code, text) =
        check(&python, "examples/starter.py", &[], &["--task", "fanout", "--samples"]);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("These were samples alone"), "{text}");
}

/// Runs the example as the nodes that its first argument lists, and gossiper's own node as the others.
const MIXED: &str = r#"
read -r init
case $init in
  *'"node_id":"n'[$1]'"'*) : > "$0.example"; set -- "$2" -S "$3" ;;
  *) : > "$0.own"; set -- "$4" node --strategy "$5" ;;
esac
{ printf '%s\n' "$init"; exec cat; } | "$@"
"#;

#[test]
fn each_example_works_in_one_cluster_with_gossipers_own_node() {
    let Some(python) = python() else { return };
    let everywhere = "n1 broadcast 1\nn2 broadcast 2\nn3 broadcast 3\nwait 1\nwait 2\nwait 3\n";
    let runs = [
        // With three nodes, a fanout of two leaves nothing to chance.
        ("fanout", "gossip", "3", "2", ""),
        ("rounds", "gossip", "5", "24", ""),
        // Each kind of node has to bypass n2.
        ("failure", "tree", "5", "15", "kill n2\nn1 broadcast 4\nwait 4\nn4 broadcast 5\nwait 5\n"),
        (
            "hybrid",
            "hybrid",
            "5",
            "13",
            "cut n1 n2\nn1 broadcast 4\nwait 4\nn4 broadcast 5\nwait 5\n",
        ),
    ];
    each(&runs, |(task, strategy, nodes, examples, faults)| {
        let folder = Folder::new();
        let mixed = folder.0.join("mixed.sh");
        fs::write(&mixed, MIXED).unwrap();
        let example = root().join(format!("examples/{task}.py"));
        let program = [
            "sh",
            mixed.to_str().unwrap(),
            examples,
            &python,
            example.to_str().unwrap(),
            GOSSIPER,
            strategy,
        ];
        let script = format!("{everywhere}{faults}");
        let (code, text) = gossiper(&[&["play", "--nodes", nodes], &program[..]].concat(), &script);
        assert_eq!(code, Some(0), "{task}: {text}");
        assert!(
            ["example", "own"]
                .iter()
                .all(|kind| folder.0.join(format!("mixed.sh.{kind}")).exists())
        );
    });
}
