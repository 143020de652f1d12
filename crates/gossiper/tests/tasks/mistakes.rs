//! Each typical mistake fails, and the failure names it.

use super::{Changes, check, each, python};

/// Checks variants of a task's example, each with the words that its failure must have.
fn expect_failures(task: &str, mistakes: &[(Changes<'_>, &str)]) {
    let Some(python) = python() else { return };
    let file = format!("examples/{task}.py");
    each(mistakes, |(changes, says)| {
        // A stall of the machine can hide that a message came too early.
        let mut runs = (0..5).map(|_| check(&python, &file, changes, &["--task", task]));
        let first = runs.next().unwrap();
        let is_named =
            |(code, text): &(Option<i32>, String)| *code == Some(1) && text.contains(says);
        let is_caught = is_named(&first) || task == "failure" && runs.any(|run| is_named(&run));
        assert!(is_caught, "{changes:?} doesn't fail with {says:?}: {}", first.1);
        assert!(first.1.lines().count() < 40, "{}", first.1);
    });
}

#[test]
fn fanout() {
    let draw = "random.sample(candidates, min(K, len(candidates)))";
    let peers = r#"[node for node in body["node_ids"] if node != name]"#;
    expect_failures(
        "fanout",
        &[
            (&[(draw, "[]")], "n1 sends a new value to no peer"),
            (&[("if value not in values:", "if hops or value not in values:")], "sends it again"),
            (
                &[("        gossip(value, source, hops)", "    gossip(value, source, hops)")],
                "sends it again",
            ),
            (&[(draw, "candidates[:K]")], "n1 never chose n4, n5"),
            (&[(draw, "candidates")], "always sends to all 15 peers"),
            (
                &[(draw, "(candidates * 999)[2 * len(values):][:min(K, len(candidates))]")],
                "choices in turn",
            ),
            (
                &[(draw, "random.choices(candidates, k=K) if candidates else []")],
                "to the same peer more than once",
            ),
            (&[(" if peer != source]", "]")], "back to n1, where it came from"),
            (&[(peers, r#"body["node_ids"]"#)], "to itself; leave its own name out"),
            (
                &[(
                    "        gossip(value, source, hops)",
                    "        hops or gossip(value, source, hops)",
                )],
                "doesn't send on",
            ),
            (&[(r#"== "gossip":"#, r#"== "rumor":"#)], "but `read` doesn't list it"),
            (&[(draw, "random.sample(candidates, K) if peers else []")], "ValueError"),
        ],
    );
}

#[test]
fn rounds() {
    let draw = "random.sample(peers, min(K, len(peers)))";
    let answer = "messages_sent=len(values))\n            gossip_round()";
    let peers = r#"[node for node in body["node_ids"] if node != name]"#;
    let timed = "gossip_round()\n\n";
    let fixed = r#"[send(peer, {"type": "gossip_sync", "messages": values}) for peer in peers[:K] if values]
"#;
    let merge = r#"new_count=merge(body["messages"]))"#;
    let logs_requests = (
        r#"        elif body["type"] == "read":"#,
        r#"        elif body["type"] == "read" and sys.stderr.write("read\n"):"#,
    );
    expect_failures(
        "rounds",
        &[
            (&[("threading.Thread(target=timer, daemon=True).start()", "")], "makes no round for"),
            (&[("while True:", "for _ in range(1):")], "makes no round for"),
            (&[(timed, "gossip_round(K)\n\n"), logs_requests], "TypeError: gossip_round()"),
            (&[(timed, fixed), ("else 1.0", "else 0.1")], "n1 sends only to n2 and n3"),
            (&[(merge, &format!("{merge}\n            gossip_round()"))], "so they never end"),
            (&[(answer, "messages_sent=len(values))")], "`gossip_sync` in all"),
            (
                &[(r#""messages": values}"#, r#""messages": values[-1:]}"#)],
                "its `gossip_sync` lacks it",
            ),
            (&[(draw, "peers[:K]")], "n1 never chose n4, n5"),
            (&[(draw, "peers")], "reports 2 peers, but sends to 15"),
            (
                &[(draw, "random.choices(peers, k=K) if peers else []"), ("K = 2", "K = 4")],
                "the same peer twice",
            ),
            (&[("len(values) - known", "len(values) - 1")], "but its `new_count` is 3"),
            (&[("len(values) - known", "len(offered)")], "expected 2, got 3"),
            (&[(peers, r#"body["node_ids"]"#)], "to itself; leave its own name out"),
            (
                &[
                    (r#""messages": values}"#, r#""messages": values, "x": 1}"#),
                    (
                        r#"merge(body["messages"])"#,
                        r#"0 if "x" in body else merge(body["messages"])"#,
                    ),
                ],
                "still lacks",
            ),
        ],
    );
}

#[test]
fn failure() {
    let log = r#"print(f"{neighbor} didn't acknowledge {push['message']}", file=sys.stderr)"#;
    let ack = r#"pending.pop(body["in_reply_to"], None)"#;
    let no_timer = ("threading.Thread(target=timer, daemon=True).start()", "");
    let bare_ack = (
        r#"reply(message, type="broadcast_ack" if src in tree else "broadcast_ok")"#,
        r#"send(src, {"type": "broadcast_ack"}) if src in tree else reply(message)"#,
    );
    let ack_all = "[pending.pop(key) for key in list(pending) if pending[key][1] == src]";
    let by_neighbor =
        [("pending[msg_id] =", "pending[neighbor] ="), (ack, "pending.pop(src, None)")];
    expect_failures(
        "failure",
        &[
            (&[(r#"== "check_acks":"#, r#"== "check":"#)], "doesn't answer `check_acks`"),
            (&[(r#"== "failure_stats":"#, r#"== "stats":"#)], "doesn't answer `failure_stats`"),
            (&[("pending=awaited", "pending=len(pending)"), no_timer], "`pending` includes"),
            (&[(r#"timed_out=new["failures"]"#, "timed_out=0")], "`timed_out` is always 0"),
            (&[(r#"direct_sent=new["direct"]"#, "direct_sent=0")], "`direct_sent` is always 0"),
            (&[(r#"send(neighbor, {**push, "msg_id": msg_id})"#, "pass")], "to its neighbor n2"),
            (&[("if neighbor != source:", "if True:")], "where it came from"),
            (&[("tree.get(name, []):", "set(tree) - {name}:")], "which isn't its neighbor"),
            (&[(ack, "pass")], "although it was acknowledged"),
            (&[(ack, "pass"), bare_ack], "don't say which forward they answer"),
            (&[(ack, "pending.clear()")], "but `pending` is 0"),
            (&[("if time.monotonic() >= deadline:", "if True:"), no_timer], "too early"),
            (&[("TIMEOUT = 0.5", "TIMEOUT = 500")], "even `check_acks` doesn't bypass it"),
            (
                &[("in behind(neighbor, {name, neighbor}):", "in [neighbor]:")],
                "never reaches n4, n5, and n6",
            ),
            (&[(log, "pass")], "without a word"),
            (&[(r#"total["direct"] += 1"#, "pass")], "`direct_deliveries` is 0"),
            (&[("del pending[msg_id]", "pass"), no_timer], "the same time-out again"),
            (&by_neighbor, "await each forward on its own"),
            (&[(ack, ack_all)], "await each forward on its own"),
            (&[("return children + [far", "return children or [far")], "with n2 and n4 dead"),
        ],
    );
}

#[test]
fn hybrid() {
    let forward = r#"send(neighbor, {"type": "broadcast", "message": value, "hops": hops})"#;
    let later = r#"push = {"type": "broadcast", "message": value, "hops": hops}
                line = json.dumps({"src": name, "dest": neighbor, "body": push}) + "\n"
                delay = 1 if name == "n1" and hops == 0 else 0
                threading.Timer(delay, __import__("os").write, [1, line.encode()]).start()"#;
    let new = "    if value not in values:\n";
    let last = "    if value in values:\n        arrivals[values.index(value)] = (path, hops)\n    else:\n";
    let fast = ("INTERVAL = 1.0", "INTERVAL = 0.1");
    expect_failures(
        "hybrid",
        &[
            (&[("threading.Thread(target=timer, daemon=True).start()", "")], "no node gossips"),
            (&[(forward, "pass")], "doesn't forward"),
            (
                &[
                    (forward, later),
                    (r#"body}), flush=True)"#, r#"body}) + "\n", end="", flush=True)"#),
                ],
                "not on a timer",
            ),
            (&[(r#"body.get("hops", 0) + 1"#, "1")], "reports 1 hops"),
            (&[(r#""gossip", hops=1"#, r#""tree", hops=1"#), fast], r#"must be "gossip""#),
            (
                &[(r#"learn(value, src, "gossip", hops=1)"#, "pass"), fast],
                "but `read` doesn't list it",
            ),
            (
                &[(r#""messages": values}"#, r#""messages": values[:1]}"#), fast],
                "no gossip brings it there",
            ),
            (&[(new, last), fast], "for good"),
            (
                &[("random.sample(peers, min(K, len(peers)))", "neighbors"), fast],
                "gossip goes only to neighbors in the tree",
            ),
            (
                &[("gossip_deliveries=total - tree", "gossip_deliveries=0"), fast],
                "`gossip_deliveries` must be 1",
            ),
        ],
    );
}
