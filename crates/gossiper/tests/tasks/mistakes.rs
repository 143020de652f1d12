//! A failure names its rule and its cause. The mutants cover far more mistakes, but not their words.

use std::fs;
use std::process::Command;

use super::{Changes, Folder, GOSSIPER, check, each, gossiper, python, with_variant};

/// Checks variants of a task's example, each with the words that its failure must have.
fn expect_failures(task: &str, mistakes: &[(Changes<'_>, &str)]) {
    let Some(python) = python() else { return };
    let file = format!("examples/{task}.py");
    each(mistakes, |(changes, says)| {
        let args = ["--task", task, "--no-shrink", "--fail-fast", "--virtual"];
        let (code, text) = check(&python, &file, changes, &args);
        assert!(
            code == Some(1) && text.contains(says),
            "{changes:?} doesn't fail with {says:?}: {text}"
        );
        assert!(text.lines().count() < 80, "{text}");
    });
}

const NO_TIMER: (&str, &str) = ("threading.Thread(target=timer, daemon=True).start()", "");
const PEERS: &str = r#"[node for node in body["node_ids"] if node != name]"#;

#[test]
fn fanout() {
    let draw = "random.sample(candidates, min(K, len(candidates)))";
    let push = "        gossip(value, source, hops)";
    expect_failures(
        "fanout",
        &[
            (&[(push, &push[4..])], "sends it again"),
            (&[(push, "        hops or gossip(value, source, hops)")], "doesn't send on"),
            (&[("if as_text(value) not", "if value and as_text(value) not")], "was sent 0 in a"),
            (&[(draw, "candidates[:K]")], "never chose"),
            (&[(draw, "random.choices(candidates, k=K) if candidates else []")], "more than once"),
            (&[(" if peer != source]", "]")], "where it came from"),
            (&[(PEERS, r#"body["node_ids"]"#)], "to itself"),
            (
                &[(draw, "random.sample(candidates, K) if peers else []")],
                "traceback to stderr: ValueError",
            ),
        ],
    );
}

#[test]
fn rounds() {
    let draw = "random.sample(peers, min(K, len(peers)))";
    let merge = r#"new_count=merge(body["messages"]))"#;
    let lacking = format!(
        r#"{merge}
            if lacking := [it for it in values if it not in body["messages"]]:
                send(message["src"], {{"type": "gossip_sync", "messages": lacking}})"#
    );
    expect_failures(
        "rounds",
        &[
            (&[(merge, &lacking)], "so they never end"),
            (&[NO_TIMER], "its timer sends no `gossip_sync`"),
            (
                &[(
                    r#"merge([body["message"]])"#,
                    &format!(r#"merge([body["message"]]); {}"#, NO_TIMER.0),
                )],
                "FAIL  rounds: Rounds don't become ever more frequent",
            ),
            (&[(merge, &format!("{merge}\n            gossip_round()"))], "so they never end"),
            (
                &[(
                    "messages_sent=len(values))\n            gossip_round()",
                    "messages_sent=len(values))",
                )],
                "are enough for only",
            ),
            (
                &[(r#""messages": values}"#, r#""messages": values[-1000:]}"#)],
                "its `gossip_sync` lacks",
            ),
            (&[("    if values:", "    if True:")], "sends an empty `gossip_sync`"),
            (
                &[(draw, "random.choices(peers, k=min(K, len(peers)))")],
                "`gossip_sync` with these values go to n",
            ),
            (&[(draw, "random.sample(peers, min(1, len(peers)))")], "are enough for only"),
            (&[("len(values) - known", "len(values) - 1")], "but its `new_count` is"),
        ],
    );
}

#[test]
fn failure() {
    let ack = r#"pending.pop(body["in_reply_to"], None)"#;
    expect_failures(
        "failure",
        &[
            // Each acknowledgement names the first forward of its link, and the screen shows such an acknowledgement.
            (
                &[
                    ("def reply(", "first = {}\n\n\ndef reply("),
                    (
                        "            reply(message, type=",
                        "            if src in tree: body[\"msg_id\"] = first.setdefault(src, body.get(\"msg_id\"))\n            reply(message, type=",
                    ),
                ],
                "an acknowledgement repeats its forward's",
            ),
            // The age of a forward lacks its whole seconds, as with Rust's `subsec_millis`.
            (
                &[
                    NO_TIMER,
                    (
                        "time.monotonic() >= deadline",
                        "(time.monotonic() - deadline + TIMEOUT) % 1 >= TIMEOUT",
                    ),
                ],
                "although it got `check_acks` earlier",
            ),
            (&[(r#"== "check_acks":"#, r#"== "check":"#)], "doesn't answer `check_acks`"),
            (&[("pending=awaited", "pending=0")], "but its `pending` is"),
            (&[(ack, "pass")], "acknowledgement"),
            (&[("TIMEOUT = 0.5", "TIMEOUT = 0")], "which isn't its neighbor"),
            (&[("TIMEOUT = 0.5", "TIMEOUT = 0.65")], "although it got `check_acks` earlier"),
            (&[("TIMEOUT = 0.5", "TIMEOUT = 500")], "no acknowledgement within 500 ms"),
            (
                &[NO_TIMER, (r#"timed_out=new["failures"]"#, "timed_out=0")],
                "its `timed_out` add up to 0",
            ),
            (&[(r#"timed_out=new["failures"]"#, "timed_out=0")], "its `timed_out` add up to 0"),
            (&[(r#"direct_sent=new["direct"]"#, "direct_sent=0")], "its `direct_sent` add up to 0"),
            (&[(r#"total["direct"] += 1"#, "pass")], ", but its `direct_"),
            (&[("return children + [far", "return children or [far")], "behind the silent"),
        ],
    );
}

#[test]
fn hybrid() {
    let fast = ("INTERVAL = 1.0", "INTERVAL = 0.3");
    // In every round, the origin of the first value forwards it again.
    let resend = r#"            for value, (_, hops) in zip(values[:1], arrivals.values()):
                for neighbor in neighbors if hops == 0 else []:
                    send(neighbor, {"type": "broadcast", "message": value, "hops": hops})
            for peer in random"#;
    expect_failures(
        "hybrid",
        &[
            // Gossip would hide that a receiver ignores a forward of 0, or a forward that leaves 0 out.
            (
                &[(
                    r#"== "broadcast":"#,
                    r#"== "broadcast" and (body["message"] or src not in peers):"#,
                )],
                "was sent 0 in a",
            ),
            (
                &[
                    (
                        r#""message": value, "hops": hops})"#,
                        r#""hops": hops, **({"message": value} if value != 0 else {})})"#,
                    ),
                    (r#"== "broadcast":"#, r#"== "broadcast" and "message" in body:"#),
                ],
                "must read a missing field as 0",
            ),
            (&[NO_TIMER], "gossip"),
            (
                &[(
                    "        for neighbor in neighbors:\n            if neighbor != source:",
                    "    for neighbor in neighbors:\n            if True:",
                )],
                "goes round in circles",
            ),
            (&[("            for peer in random", resend)], "although every copy arrives"),
            (&[(r#"body.get("hops", 0) + 1"#, "1")], "reports 1 hop for"),
            (
                &[fast, ("min(K, len(peers))", "min(K, len(peers)) * any(values)")],
                "0 never reaches",
            ),
            (&[(r#""gossip", hops=1"#, r#""tree", hops=1"#), fast], r#"must be "gossip""#),
            (
                &[(r#""messages": values}"#, r#""messages": values[-10:]}"#), fast],
                "the gossip leaves it out",
            ),
            (
                &[("random.sample(peers, min(K, len(peers)))", "neighbors"), fast],
                "never gossip with those that lack it",
            ),
            (&[("random.sample(peers, ", "random.sample(peers[-10:], "), fast], "never reaches"),
            (&[("gossip_deliveries=total - tree", "gossip_deliveries=0"), fast], "the sum of both"),
        ],
    );
}

#[test]
fn a_traceback_is_the_headline_and_shows_only_the_programs_frames() {
    let Some(python) = python() else { return };
    let dies_when_empty = [("    while True:", "    while values[-1] is not None:")];
    let (code, text) = check(
        &python,
        "examples/rounds.py",
        &dies_when_empty,
        &["--task", "rounds", "--no-shrink", "--fail-fast"],
    );
    let (_, failure) =
        text.split_once("FAIL  rounds: A timer makes a round").unwrap_or_else(|| panic!("{text}"));
    assert!(
        failure.contains("is not None:  <- IndexError") && failure.contains("values = []"),
        "{text}"
    );
    assert!(failure.contains("traceback to stderr: IndexError"), "{text}");
    assert!(code == Some(1) && !failure.contains("threading.py"), "{text}");
}

#[test]
fn a_logged_traceback_does_not_replace_the_code_that_breaks_the_rule() {
    let Some(python) = python() else { return };
    let logs = "try: {}['peer']\nexcept KeyError: __import__('traceback').print_exc()\nK = 2\n";
    let changes = [("K = 2\n", logs), (" if peer != source]", "]")];
    let args = ["--task", "fanout", "--no-shrink", "--fail-fast", "--virtual"];
    let (code, text) = check(&python, "examples/fanout.py", &changes, &args);
    let (_, failure) = text.split_once("FAIL  fanout: ").unwrap_or_else(|| panic!("{text}"));
    assert!(code == Some(1) && failure.contains("for peer in random.sample("), "{text}");
    assert!(failure.contains("also wrote a traceback to stderr: KeyError"), "{text}");
}

#[test]
fn a_failure_is_saved_with_its_trace_as_a_script_for_play() {
    let Some(python) = python() else { return };
    let folder = Folder::new();
    with_variant(&python, "examples/fanout.py", &[(" if peer != source]", "]")], |program| {
        let args =
            ["check", program, "--task", "fanout", "--seed", "7", "--seeds", "2", "--fail-fast"];
        let output = Command::new(GOSSIPER).args(args).current_dir(&folder.0).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.contains("--recording store/check/fanout-seed-7.play"), "{text}");
        let saved = fs::read_to_string(folder.0.join("store/check/fanout-seed-7.play")).unwrap();
        let recording = gossiper_lab::recording::Recording::parse(&saved).unwrap();
        let mark = recording.head.mark.unwrap();
        assert_eq!(
            (&*mark.rule, mark.messages.len()),
            ("A value never goes back to its source", 2)
        );
        let (code, text) = gossiper(&["play", program], &saved);
        assert_eq!(code, Some(0), "{text}");
    });
}

#[test]
fn a_node_that_needs_its_topology_and_ends_at_unknown_requests_fails_nothing() {
    let Some(python) = python() else { return };
    let changes = [
        (r#"neighbors, values = "", [], []"#, r#"neighbors, values = "", None, None"#),
        (
            r#"neighbors = body["topology"][name]"#,
            r#"neighbors, values = body["topology"][name], []"#,
        ),
        (r#"print(f"unknown type: {kind}", file=sys.stderr)"#, "sys.exit(1)"),
    ];
    let (code, text) = check(&python, "examples/node.py", &changes, &[]);
    assert_eq!((code, text.matches("not started  (").count()), (Some(0), 4), "{text}");
}

#[test]
fn a_failure_hides_no_other_rule() {
    let Some(python) = python() else { return };
    let changes = [
        (" if peer != source]", "]"),
        ("if as_text(value) not", "if value and as_text(value) not"),
    ];
    let (code, text) =
        check(&python, "examples/fanout.py", &changes, &["--task", "fanout", "--no-shrink"]);
    assert_eq!(code, Some(1), "{text}");
    for says in [
        "FAIL  fanout: `read` lists",
        "FAIL  fanout: A value never goes back",
        "pass  fanout: A known value",
        "for each value: not reached; it builds on \"A new value goes",
    ] {
        assert!(text.contains(says), "{says}: {text}");
    }
    // The `read` that lacks the value is later than the value.
    let mut excerpt = text.lines().skip_while(|it| !it.contains("FAIL  fanout: `read` lists"));
    assert!(
        excerpt.by_ref().any(|it| it.contains("message=0"))
            && excerpt.next().unwrap().contains("read_ok"),
        "{text}"
    );
}
