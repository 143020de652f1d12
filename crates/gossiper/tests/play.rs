//! `gossiper play` with real nodes and scripts. The scripts wait for everything that depends on
//! speed.

mod fixture_path;
mod skip;

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::{env, fs};

fn play(args: &[&str], script: &str) -> Output {
    let mut child = Command::new(env!("CARGO_BIN_EXE_gossiper"))
        .arg("play")
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The command stops reading at the first invalid line.
    let _ = child.stdin.take().unwrap().write_all(script.as_bytes());
    child.wait_with_output().unwrap()
}

fn lines(output: &Output) -> Vec<&str> {
    str::from_utf8(&output.stdout).unwrap().lines().collect()
}

#[test]
fn a_value_follows_the_tree() {
    // With these settings, neither gossip nor a late acknowledgement can deliver the value first.
    let args = ["--strategy", "tree", "--", "--ack-timeout", "1h"];
    let output = play(&args, "n4 broadcast 42\nwait 42\nn3 delivery_info 42\n");
    let lines = lines(&output);
    for line in [
        "42 reached n2 through the tree, 1 hop",
        "42 reached n3 through the tree, 3 hops",
        "every running node has 42",
        "n3: delivery_info_ok delivered_via=\"tree\" hops=3 value=42",
    ] {
        assert!(lines.contains(&line), "{line}: {lines:#?}");
    }
    assert_eq!(output.status.code(), Some(0), "{lines:#?}");
}

#[test]
fn a_dead_node_is_bypassed_and_catches_up_when_it_is_back() {
    let script = "kill n2\nn1 broadcast 43\nwait 43\n\
                  strategy hybrid\nn1 broadcast 44\nwait 44\n\
                  kill n2\nstart n2\nwait\nn2 read\n";
    let output = play(&["--strategy", "tree"], script);
    let lines = lines(&output);
    for start in [
        "n2 didn't acknowledge 43; n1 sent it directly to n",
        "43 reached n4 directly from n",
        "n2 caught up through gossip with n",
    ] {
        assert!(lines.iter().any(|line| line.starts_with(start)), "{start}: {lines:#?}");
    }
    assert_eq!(lines.last(), Some(&"n2: read_ok messages=[44]"), "{lines:#?}");
    assert_eq!(output.status.code(), Some(0), "{lines:#?}");
}

#[test]
fn the_transcript_of_the_readme_is_what_play_prints() {
    let (_, block) = include_str!("../../../README.md").split_once("\n$ gossiper play ").unwrap();
    let mut shown = block.lines().take_while(|line| *line != "```");
    let flags: Vec<&str> = shown.next().unwrap().split(' ').collect();
    let shown: Vec<&str> = shown.collect();
    let commands: Vec<&str> = shown.iter().filter_map(|line| line.strip_prefix("> ")).collect();
    // On a slow machine, a live node may miss the timeout too. Longer timeouts tell the same story.
    let mut printed = Vec::new();
    for timeout in [&[][..], &["--", "--ack-timeout", "4s"], &["--", "--ack-timeout", "30s"]] {
        let output = play(&[&flags, timeout].concat(), &commands.join("\n"));
        printed = lines(&output).into_iter().map(str::to_owned).collect();
        if printed == shown {
            break;
        }
    }
    assert_eq!(printed, shown);
}

#[test]
fn a_new_strategy_begins_without_the_faults_of_the_last_one() {
    let script = "loss 100%\ncut n1 n2\nstrategy flood\nn1 broadcast 42\nwait 42\n";
    let output = play(&["--nodes", "2"], script);
    let lines = lines(&output);
    assert!(lines.contains(&"all links work again"), "{lines:#?}");
    assert_eq!(lines.last(), Some(&"every running node has 42"), "{lines:#?}");
}

#[test]
fn values_of_other_programs_are_seen_in_messages_of_any_type() {
    let bin = format!("{} hub --window 10", fixture_path::fixture_path().display());
    let output = play(&["--bin", &bin, "--nodes", "2"], "n1 broadcast 42\nwait 42\n");
    let lines = lines(&output);
    let way = "42 reached n2 in a \"batch\" message from n1, 1 hop";
    assert!(lines.contains(&way), "{lines:#?}");
    assert_eq!(output.status.code(), Some(0));
}

#[test]
fn a_script_ends_at_the_first_line_that_fails() {
    for (script, code, says) in [
        ("n1 read\n\nn1 raed\nn2 read\n", 254, "line 3: there is no request \"raed\""),
        ("kill n1\nn1 read\nn2 read\n", 1, "n1 is down"),
    ] {
        let output = play(&[], script);
        let text = [output.stdout, output.stderr].concat();
        let text = str::from_utf8(&text).unwrap();
        assert!(text.contains(says) && !text.contains("n2: read_ok"), "{text}");
        assert_eq!(output.status.code(), Some(code), "{text}");
    }
}

#[test]
fn a_node_that_ends_by_itself_fails_a_script() {
    let output = play(&["--nodes", "1", "sh", "--", "-c", "echo why >&2; exit 3"], "wait\n");
    assert_eq!(lines(&output), ["n1 ended by itself: exit code 3", "  why"]);
    assert_eq!(output.status.code(), Some(255));
}

#[test]
fn a_program_that_cannot_be_started_is_named() {
    let output = play(&["--bin", "./no-such-node"], "");
    let error = str::from_utf8(&output.stderr).unwrap();
    assert!(error.contains("cannot start the node program ./no-such-node"), "{error}");
    assert_eq!(output.status.code(), Some(255));
}

/// `examples/node.py` with a text replaced, in a folder of its own.
struct Variant(PathBuf, String);

impl Variant {
    fn new(name: &str, old: &str, new: &str) -> Option<Self> {
        // Some systems have a slow script in front of the real interpreter.
        let print = ["-c", "import sys; print(sys.executable)"];
        let python = Command::new(skip::find_program(&["python3"])?).args(print).output().unwrap();
        let python = str::from_utf8(&python.stdout).unwrap().trim_end();
        let folder = env::temp_dir().join(format!("gossiper-play-{}-{name}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let text = include_str!("../../../examples/node.py");
        assert!(text.contains(old), "{old}");
        fs::write(folder.join("node.py"), text.replace(old, new)).unwrap();
        let command = format!("'{python}' -S '{}/node.py'", folder.display());
        Some(Self(folder, command))
    }

    /// Plays a script that must succeed, and returns what is printed.
    fn play(&self, nodes: &str, script: &str) -> String {
        let output = play(&[&self.1, "--nodes", nodes], script);
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(0), "{text}");
        text
    }
}

impl Drop for Variant {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Asserts that a text contains these parts in this order.
fn expect(text: &str, parts: &[&str]) {
    let mut rest = text;
    for part in parts {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("{part}:\n{text}")).1;
    }
}

#[test]
fn held_messages_are_decided_one_by_one_and_the_saved_session_replays() {
    let Some(node) = Variant::new("hold", "", "") else { return };
    let file = node.0.join("saved session.play");
    let script = "hold\nn1 broadcast 42\nstep n1 n3\ndrop\nrelease\nshow\n";
    let text = node.play("3", &format!("{script}save {}\n", file.display()));
    let parts = [
        "the nodes' own timers go on",
        "n1 → n3  broadcast message=42  (tree, held)\n",
        "n1 → n3  broadcast message=42  (tree)\n",
        "n1 → n2  broadcast message=42  (tree, dropped)\n",
        "node  42\nn1    ●\nn2    ·\nn3    ●\n",
    ];
    expect(&text, &parts);
    // The script brings its own number of nodes.
    expect(&node.play("1", &fs::read_to_string(&file).unwrap()), &parts);
}

#[test]
fn a_script_fails_with_its_experiment() {
    // With a topology of its own, the node gets around the cut. It ignores `delivery_info`.
    let all = r#"list(body["topology"])"#;
    let Some(node) = Variant::new("experiment", r#"body["topology"][name]"#, all) else { return };
    let output = play(&[&node.1], "experiment hybrid\nn1 read\n");
    let last = lines(&output).pop().unwrap();
    assert!(last.starts_with("gave up: no answer from n3"), "{output:?}");
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn save_does_not_overwrite_a_program() {
    let Some(node) = Variant::new("save", "", "") else { return };
    let program = node.0.join("node.py");
    let output = play(&["--nodes", "1"], &format!("save {}\n", program.display()));
    assert!(lines(&output)[1].contains("is no saved session"), "{output:?}");
    assert!(fs::read_to_string(program).unwrap().starts_with("#!/usr/bin/env python3"));
}

#[test]
fn trace_prints_acknowledgements_and_duplicates() {
    let Some(node) = Variant::new("trace", "value})", r#"value, "msg_id": 1})"#) else { return };
    let script = "nodes 3 total\ntrace\nhold\nn1 broadcast 7\nstep n1 n2\nstep n1 n3\n\
                  step n2 n3\nstep n3 n1\n";
    let parts = [
        "n2 → n3  broadcast message=7  (tree, duplicate)\n",
        "n3 → n1  broadcast_ok  (acknowledgement)\n",
    ];
    expect(&node.play("1", script), &parts);
}

#[test]
fn a_pasted_request_reaches_the_node_as_it_is() {
    let log = "    print(line, end='', file=sys.stderr, flush=True)\n    message = json";
    let Some(node) = Variant::new("paste", "    message = json", log) else { return };
    let script = r#"n1 from n2 {"type": "broadcast", "message": 5}
        n1 {"type": "read", "msg_id": 1}
        {"src": "c0", "dest": "n1", "body": {"type": "broadcast", "message": 6, "msg_id": 1}}
        stderr n1"#;
    let parts = [
        "n1: read_ok messages=[5]\n",
        "n1: broadcast_ok\n",
        r#""src":"n2","dest":"n1","body":{"type": "broadcast", "message": 5}}"#,
        r#""src":"c1","dest":"n1","body":{"type": "read", "msg_id": 1}}"#,
        r#""src":"c0""#,
    ];
    expect(&node.play("2", script), &parts);
}

#[test]
fn a_node_that_does_not_know_topology_starts() {
    for (name, instead) in [
        ("ignores", "continue"),
        ("refuses", r#"reply.update(type="error", code=10, text="what?")"#),
        ("ends", "raise KeyError(kind)"),
    ] {
        let old = r#"neighbors = body["topology"][name]"#;
        let Some(node) = Variant::new(name, old, instead) else { return };
        let parts = ["no `topology_ok` from n1 and n2", "n1: broadcast_ok"];
        expect(&node.play("2", "n1 broadcast 1\n"), &parts);
    }
}

#[test]
fn a_traceback_comes_before_a_failure_and_replaces_the_advice() {
    let dies = "import threading\nthread = threading.Thread(target=lambda: {}['n3'])\n\
                thread.start()\nthread.join()\nfor line in sys.stdin:\n    continue";
    let Some(node) = Variant::new("traceback", "for line in sys.stdin:", dies) else { return };
    let output = play(&[&node.1, "--nodes", "2"], "wait\n");
    let text = str::from_utf8(&output.stdout).unwrap();
    expect(text, &["wrote a traceback to stderr:", "KeyError: 'n3'", "same error", "gave up"]);
    assert!(!text.contains("flush"), "{text}");
}

#[test]
fn the_experiments_run_on_gossipers_own_node() {
    let script = "experiment fanout\nexperiment rounds\nexperiment hybrid\n";
    let output = play(&["--nodes", "1"], script);
    let text = str::from_utf8(&output.stdout).unwrap();
    // Only n1 has 43, because no round has repaired the loss.
    let (_, table) = text.split_once("node  42  43\n").expect(text);
    assert_eq!(table.lines().take(5).filter(|row| row.ends_with('·')).count(), 4, "{text}");
    expect(table, &["# Rounds:", "every running node has 42", "# Hybrid:", "n3: delivery_info_ok"]);
}

#[test]
fn the_faults_of_test_work_with_maelstroms_names() {
    let Some(node) = Variant::new("faults", "", "") else { return };
    let script = "trace\npartition n1\nn0 broadcast 1\nheal\none-way out n0\nn0 broadcast 2\nheal\n\
                  pause n2\nduplicate 100%\nreorder 100%\nslow 2\nhold\nn0 broadcast 3\n\
                  step n0 n1 2\nstep n0 n1\nrelease\nshow\nresume n2\nwait 3\n";
    let parts = [
        "no message passes from n1 to n0 and n2, or back\n",
        "n0 → n1  broadcast message=1  (tree, lost: the link is cut)\n",
        "n0 → n1  broadcast message=2  (tree, lost: the link is cut)\n",
        "n0 → n1  broadcast message=3  (tree)\n",
        "n0 → n1  broadcast message=3  (tree, duplicate)\n",
        "n2    paused\n",
        "3 reached n2",
    ];
    expect(&node.play("n0..n2", script), &parts);
}

#[test]
fn freeze_stops_the_timers_that_hold_lets_run() {
    let timer = "import threading\n            threading.Timer(0.01, values.append, [7]).start()\n            \
                 values.append(value)";
    let Some(node) = Variant::new("freeze", "values.append(value)", timer) else { return };
    let script =
        "freeze\nn1 broadcast 42\nstep\nsleep 200ms\nn2 read\nrelease\nhold\nwait 7\nfindings\n";
    let parts =
        ["n2: read_ok messages=[42]\n", "Nobody has broadcast 7, but it is listed by n1 and n2."];
    expect(&node.play("2", script), &parts);
    let output = play(&[&node.1, "--nodes", "1", "--real-time"], "freeze\n");
    assert!(lines(&output)[1].contains("in real time, because of --real-time"), "{output:?}");
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn a_script_has_its_usual_result_if_a_node_escapes_from_virtual_time() {
    let escapes = "value == 2 and __import__('os').system('true'); values.append(value)";
    let Some(node) = Variant::new("escape", "values.append(value)", escapes) else { return };
    let script = "n1 broadcast 1\nn1 broadcast 2\nn1 read\n";
    let parts =
        ["n1: read_ok messages=[1, 2]\n", "in real time, because it starts another process"];
    expect(&node.play("1", script), &parts);
    assert_eq!(play(&[&node.1, "--nodes", "1", "--virtual"], script).status.code(), Some(254));
}

#[test]
fn single_file_sends_a_value_along_one_path_around_dead_nodes_and_cuts() {
    let Some(node) = Variant::new("single-file", "", "") else { return };
    let script = "nodes 5 total\nkill n2\ncut n1 n3\nsingle-file\nn1 broadcast 5\nwait 5\n";
    let parts = ["from n1, 1 hop\n", "from n4, 2 hops\n", "from n3, 3 hops\n"];
    expect(&node.play("1", script), &parts);
}
