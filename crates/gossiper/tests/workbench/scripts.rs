//! Any program can be a node.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::command::{BROADCAST_FIRST, Check, Running, Scratch};
use crate::fixture_path::fixture_path;

/// A complete node for a cluster of one.
const SCRIPT: &str = r#"#!/bin/sh
values=
while read -r line; do
  src=${line#*'"src":"'}; src=${src%%'"'*}
  dest=${line#*'"dest":"'}; dest=${dest%%'"'*}
  number=${line##*'"msg_id":'}; number=${number%%[!0-9]*}
  value=${line##*'"message":'}; value=${value%%[!0-9]*}
  type= more=
  case $line in
    *'"type":"init"'*) type=init_ok ;;
    *'"type":"topology"'*) type=topology_ok ;;
    *'"type":"broadcast"'*) type=broadcast_ok; values=$values${values:+,}$value ;;
    *'"type":"read"'*) type=read_ok; more=",\"messages\":[$values]" ;;
  esac
  echo "{\"src\":\"$dest\",\"dest\":\"$src\",\"body\":{\"type\":\"$type\",\"in_reply_to\":$number$more}}"
  echo "answered $type" >&2
done
"#;

fn a_script_is_a_node() -> Check {
    let scratch = Scratch::new();
    let script = scratch.file("my node.sh", SCRIPT);
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    // A program is also found by its name alone, even if it contains a space.
    let bins = [&script, "my node.sh", "./my node.sh"];
    let flags = ["--challenge", "3a", "--seed", BROADCAST_FIRST, "--out", "out", "--bin"];
    let runs = bins.map(|bin| {
        let scratch = Scratch::new();
        fs::copy(&script, scratch.path().join("my node.sh")).unwrap();
        // With another time limit, the run decides nothing about the challenge.
        let limit: &[&str] = if bin == "my node.sh" { &[] } else { &["--time-limit", "1"] };
        (bin == "my node.sh", Running::start_in(scratch, &[limit, &flags[..], &[bin]].concat()))
    });
    Box::new(move || {
        for (is_whole, run) in runs {
            let run = run.finish();
            run.expect_valid();
            assert!(run.count("set/attempted") > 0, "{run}");
            assert_eq!(run.count("net/servers/messages"), 0);
            let log = fs::read_to_string(run.out().join("node-logs/n0.log")).unwrap();
            assert!(log.starts_with("answered init_ok\nanswered topology_ok\n"), "{log}");
            assert!(scratch.path().exists());
            let outcome = match is_whole {
                true => "passed",
                false => "undecided, because this run had a time limit of 1 s",
            };
            let line = format!("\n\nChallenge 3a: {outcome}\n");
            assert!(run.stdout.contains(&line), "{run}");
        }
    })
}

fn arguments_of_the_program_may_stand_beside_it_or_at_the_end() -> Check {
    let fixture = fixture_path();
    let fixture = fixture.to_str().unwrap().to_owned();
    let with_args = format!("{fixture} hub --window 50");
    let runs = [
        &["--bin", &with_args][..],
        &["--bin", &fixture, "hub", "--", "--window", "50"],
        &[&fixture, "hub", "--", "--window", "50"],
        &[&fixture, "hub", "--window", "50"],
    ]
    .map(|program| {
        let flags = ["--time-limit", "1", "--seed", BROADCAST_FIRST, "--out", "out"];
        Running::start(&[&flags[..], program].concat())
    });
    Box::new(move || {
        for run in runs {
            let run = run.finish();
            run.expect_valid();
            assert_eq!(run.results()["plan"]["program"], format!("{fixture} hub --window 50"));
            assert!(!run.messages("batch").is_empty(), "{run}");
        }
    })
}

/// `examples/node.py` with an additional line.
fn python_node(after: &str, line: &str) -> Scratch {
    let node = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/node.py");
    let node = fs::read_to_string(node).unwrap();
    assert_eq!(node.matches(after).count(), 1, "{after}");
    let scratch = Scratch::new();
    scratch.file("node.py", &node.replace(after, &format!("{after}\n        {line}")));
    scratch
}

fn a_node_that_leaves_the_message_in_its_answer_is_told_to_remove_it() -> Check {
    let scratch = python_node(r#"value = body["message"]"#, r#"reply["message"] = value"#);
    let flags = ["python3 node.py", "--time-limit", "1", "--seed", BROADCAST_FIRST, "--out", "out"];
    let run = Running::start_in(scratch, &flags);
    Box::new(move || {
        let run = run.finish();
        run.expect(1, false);
        run.expect_reason(&["remove `message` from broadcast_ok; it can't have extra fields"]);
        run.expect_reason(&["No broadcast succeeded."]);
        assert_eq!(run.count("ops/unknown"), run.count("set/attempted"), "{run}");
    })
}

fn a_node_that_contacts_its_neighbors_on_each_read_is_not_driven() -> Check {
    let hello = r#"[send(neighbor, {"type": "hello"}) for neighbor in neighbors]"#;
    let scratch = python_node(r#"reply["messages"] = values"#, hello);
    let flags = ["python3 node.py", "--time-limit", "4", "--rate", "10", "--out", "out"];
    // In real time, a message that comes late looks like the work of a timer.
    let run = Running::start_in(scratch, &[&flags[..], &["--virtual", "--seed", "1"]].concat());
    Box::new(move || {
        let run = run.finish();
        run.expect(0, true);
        run.expect_reason(&["contact each other when they are asked to `read`"]);
        assert_eq!(run.results()["plan"]["probes"], false, "{run}");
    })
}

fn a_node_that_prints_prose_is_shown_with_its_last_lines_of_stderr() -> Check {
    let script =
        SCRIPT.replace(r#"echo "answered $type" >&2"#, r"printf 'm \033[2J%s\n\n' $type >&2");
    // The nodes make two kinds of mistakes, but are listed once.
    let wrong =
        r#"echo Hello; echo "{\"src\":\"$dest\",\"dest\":\"lin-kv\",\"body\":{\"type\":\"x\"}}""#;
    let script = script.replace("done\n", &format!("  {wrong}\ndone\n"));
    let scratch = Scratch::new();
    let node = scratch.file("node", &script);
    fs::set_permissions(&node, fs::Permissions::from_mode(0o755)).unwrap();
    let flags = [
        "--bin",
        "./node",
        "--node-count",
        "5",
        "--time-limit",
        "1",
        "--seed",
        "7",
        "--out",
        "out",
    ];
    let run = Running::start_in(scratch, &flags);
    Box::new(move || {
        let run = run.finish();
        run.expect(1, false);
        run.expect_reason(&[
            "n0, n1, n2, n3, and n4 printed a line that is not a JSON message: \"Hello\"",
        ]);
        run.expect_reason(&["to lin-kv, which doesn't exist", "Maelstrom's services"]);
        // One node stands for all.
        assert_eq!(run.stdout.matches("From the stderr of n").count(), 1, "{run}");
        assert!(run.stdout.contains("  | m \\u{1b}[2Jread_ok\n"), "{run}");
    })
}

#[test]
fn the_last_screen_and_the_report_show_a_complaint_and_no_routine_log() {
    if crate::skip::find_program(&["python3"]).is_none() {
        return;
    }
    let program = r#"
import json, sys
values = []
for line in sys.stdin:
    print("12:00:00 Received", line, file=sys.stderr, flush=True)
    message = json.loads(line)
    me, body = message["dest"], message["body"]
    if body["type"] == "share":
        print("missing field <values>", file=sys.stderr, flush=True)
        continue
    answer = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
    if body["type"] == "read":
        answer["messages"] = values
    if body["type"] == "broadcast":
        values.append(body["message"])
        share = {"type": "share", "valeus": values[-1:]}
        print(json.dumps({"src": me, "dest": "n0" if me == "n1" else "n1", "body": share}))
    print(json.dumps({"src": me, "dest": message["src"], "body": answer}), flush=True)
"#;
    let scratch = Scratch::new();
    scratch.file("node.py", program);
    let flags = "node.py --virtual --node-count 2 --time-limit 3 --seed 1 --out out";
    let run = Running::start_in(scratch, &flags.split(' ').collect::<Vec<_>>()).finish();
    run.expect(1, false);
    let (_, screen) = run.stdout.split_once("\nFAIL ").unwrap();
    assert!(screen.lines().count() < 30 && !screen.contains("Received"), "{run}");
    assert!(screen.contains("valeus=[") && screen.contains("| missing field <values>"), "{run}");
    let evidence = fs::read_to_string(run.out().join("evidence.txt")).unwrap();
    let report = fs::read_to_string(run.out().join("report.html")).unwrap();
    for line in evidence.lines() {
        assert!(screen.contains(line), "{line}: {run}");
        assert!(line.split(['<', '>']).all(|part| report.contains(part)), "{line}");
    }
    assert!(!report.contains("<values>"));
}

fn a_node_that_hangs_is_shown_with_its_last_lines_of_stderr() -> Check {
    let hangs = r#"broadcast_ok; echo "stuck with $value" >&2; sleep 600;"#;
    let scratch = Scratch::new();
    let node = scratch.file("node", &SCRIPT.replacen("broadcast_ok;", hangs, 1));
    fs::set_permissions(&node, fs::Permissions::from_mode(0o755)).unwrap();
    let flags =
        ["--bin", "./node", "--node-count", "1", "--time-limit", "2", "--seed", BROADCAST_FIRST];
    let run = Running::start_in(scratch, &[&flags[..], &["--out", "out"]].concat());
    Box::new(move || {
        let run = run.finish();
        run.expect(1, false);
        run.expect_reason(&["n0 did not answer"]);
        assert!(run.stdout.contains("  From the stderr of n0:\n  | answered "), "{run}");
        assert!(run.stdout.contains("  | stuck with 0\n\n"), "{run}");
    })
}

fn a_program_that_has_gone_when_it_is_to_be_started_anew_ends_the_run() -> Check {
    // The node deletes its program before the main phase.
    let script = SCRIPT.replacen("type=topology_ok", "rm node; type=topology_ok", 1);
    let plan = r#"{"at_ms":5000,"start":"kill","nodes":[0]}
{"at_ms":5200,"stop":"kill"}"#;
    let flags = ["--node-count", "1", "--time-limit", "600", "--rate", "40"];
    let runs = [&["--out", "out"][..], &[]].map(|out| {
        let scratch = Scratch::new();
        scratch.file("plan", plan);
        let node = scratch.file("node", &script);
        fs::set_permissions(&node, fs::Permissions::from_mode(0o755)).unwrap();
        Running::start_in(
            scratch,
            &[&["--bin", "./node", "--fault-plan", "plan"], &flags[..], out].concat(),
        )
    });
    Box::new(move || {
        let [named, stored] = runs.map(Running::finish);
        named.expect(255, false);
        named.expect_reason(&[
            "The run ended after ",
            "n0 could not be restarted: cannot start the node program ./node: ",
            "is built.",
        ]);
        assert!(named.count("ops/invoked") > 10, "{named}");
        assert_eq!(named.results()["nodes"][0]["kills"], 1, "{named}");
        assert!(!named.lines("history.jsonl").is_empty() && !named.lines("net.jsonl").is_empty());
        assert_eq!(stored.code, Some(255), "{stored}");
        assert!(stored.scratch.path().join("store/latest/results.json").exists(), "{stored}");
    })
}

#[test]
fn any_program_can_be_a_node() {
    let checks = [
        a_script_is_a_node(),
        arguments_of_the_program_may_stand_beside_it_or_at_the_end(),
        a_node_that_leaves_the_message_in_its_answer_is_told_to_remove_it(),
        a_node_that_contacts_its_neighbors_on_each_read_is_not_driven(),
        a_node_that_prints_prose_is_shown_with_its_last_lines_of_stderr(),
        a_node_that_hangs_is_shown_with_its_last_lines_of_stderr(),
        a_program_that_has_gone_when_it_is_to_be_started_anew_ends_the_run(),
    ];
    checks.into_iter().for_each(|check| check());
}

#[test]
fn a_stall_during_the_setup_leaves_the_run_undecided() {
    // The node stops gossiper, its parent, for longer than `init` may take.
    // It does so only once, because gossiper starts it again to try virtual time.
    let stall = "mkdir once && { kill -STOP $PPID; sleep 11; kill -CONT $PPID; }\nvalues=\n";
    let scratch = Scratch::new();
    scratch.file("node.sh", &SCRIPT.replacen("values=\n", stall, 1));
    let run = Running::start_in(scratch, &["sh node.sh", "--challenge", "3a", "--out", "out"])
        .finish_once();
    run.expect(2, serde_json::Value::Null);
    let first = "\n\nChallenge 3a: undecided, because this machine was too slow\n";
    assert!(run.stdout.contains(first), "{run}");
    // Virtual time refuses a program that starts other processes.
    assert!(!run.stdout.contains("--virtual"), "{run}");
}

#[test]
fn after_a_stall_virtual_time_is_recommended_to_a_program_that_can_run_in_it() {
    let Some(python) = crate::skip::find_program(&["python3"]) else { return };
    let stall = "import os, signal, sys, time\n\
                 if not os.path.exists('once'):\n    os.mkdir('once')\n    \
                 os.kill(os.getppid(), signal.SIGSTOP)\n    time.sleep(11)\n    \
                 os.kill(os.getppid(), signal.SIGCONT)\n\
                 for line in sys.stdin: pass\n";
    let scratch = Scratch::new();
    scratch.file("node.py", stall);
    let node = format!("{} node.py", python.display());
    let run = Running::start_in(scratch, &[&node, "--nodes", "1", "--out", "out"]).finish_once();
    run.expect(2, serde_json::Value::Null);
    assert!(run.stdout.ends_with("add --virtual.\n"), "{run}");
}

#[test]
fn a_file_whose_first_line_names_jbang_runs_with_it() {
    let scratch = Scratch::new();
    scratch.file(
        "Node.java",
        "///usr/bin/env jbang \"$0\" \"$@\" ; exit $?\n//DEPS org.example:json:1.0\n",
    );
    // The real JBang would download that dependency.
    let jbang = scratch.file("jbang", "#!/bin/sh\necho \"jbang got $*\" >&2; exit 3\n");
    fs::set_permissions(jbang, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let printed = |path: &std::path::Path| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_gossiper"));
        command.args(["test", "Node.java", "--nodes", "1", "--", "fast"]).env("PATH", path);
        let output = command.current_dir(scratch.path()).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let with = printed(scratch.path());
    assert!(with.contains("jbang got ./Node.java fast"), "{with}");
    let without = printed(&scratch.path().join("nothing"));
    assert!(without.contains("needs `javac`"), "{without}");
}

#[test]
fn a_traceback_comes_first_although_the_node_goes_on_logging() {
    let panic = "printf \"thread 'timer' panicked at node.rs:3:5:\\nno peers\\n\" >&2\nvalues=\n";
    let scratch = Scratch::new();
    let script = scratch.file("node.sh", &SCRIPT.replacen("values=\n", panic, 1));
    let node = format!("sh {script}");
    let flags =
        ["--nodes", "2", "--time-limit", "1", "--rate", "40", "--quiet", "0", "--out", "out"];
    let run = Running::start_in(scratch, &[&[&*node], &flags[..]].concat()).finish();
    let first = "  n0 and n1 wrote a traceback to stderr (thread 'timer' panicked at node.rs:3:5: no peers).";
    let (_, verdict) = run.stdout.split_once("\n\n").unwrap();
    assert!(verdict.lines().nth(1).unwrap().starts_with(first), "{run}");
    assert!(verdict.contains("node-logs") && !verdict.contains("Forward each"), "{run}");
    let report = fs::read_to_string(run.out().join("report.html")).unwrap();
    assert!(report.contains(r#""reasons":["n0 and n1 wrote a traceback"#));
}
