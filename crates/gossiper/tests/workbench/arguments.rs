//! Invalid arguments are explained before anything happens.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::command::{Finished, Running, Scratch};
use crate::fixture_path::fixture_path;

fn refused(args: &[&str]) -> Finished {
    Running::start(args).finish()
}

#[test]
fn bad_arguments_are_explained_and_end_with_254() {
    for (args, says) in [
        (
            &["--workload", "kafka"][..],
            "no workload is called \"kafka\": broadcast, echo, or unique-ids",
        ),
        (&["-w", "echo"], "give a node program that echoes"),
        (
            &["--challenge", "3f"],
            "no broadcast challenge is called \"3f\": 3a, 3b, 3c, 3d, or 3e; 3 runs all five",
        ),
        (&["--node-count", "0"], "a whole number from 1 to 10000"),
        (&["--node-count", "five"], "a whole number from 1 to 10000"),
        (&["--nodes", "n1,n3"], "names that count up from n0 or from n1"),
        (&["--nodes", "n2..n4"], "names such as n0..n4"),
        (&["--time-limit", "0"], "a time from 1ms to 24h, such as 20, 20s, or 2m"),
        (&["--time-limit", "-3"], "a time from 1ms to 24h, such as 20, 20s, or 2m"),
        (&["--time-limit", "nan"], "a time from 1ms to 24h, such as 20, 20s, or 2m"),
        (&["--rate", "-1"], "from 0 to 1000000"),
        (&["--rate", "nan"], "from 0 to 1000000"),
        (&["--rate", "many"], "from 0 to 1000000"),
        (&["--concurrency", "0"], "as many per node"),
        (&["--concurrency", "11n"], "1n to 10n"),
        (&["--latency", "0.5"], "whole"),
        (&["--latency", "60001"], "60000"),
        (&["--latency", "2m"], "60000, such as 100, 100ms, or 2s"),
        (&["--latency-dist", "normal"], "constant, uniform, or exponential"),
        (&["--topology", "ring"], "line, grid, tree, tree2, tree3, tree4, total"),
        (&["--nemesis", "partition,fire"], "no fault is called \"fire\": partition, one-way"),
        (&["--nemesis-target", "leader"], "random, hub"),
        (&["--nemesis-target", "hub"], "--nemesis-target has no effect: add a --nemesis"),
        (&["--nemesis-target", "random", "--nemesis", "loss,slow"], "partition, one-way, kill"),
        (&["--nemesis", "kill", "--fault-plan", "plan"], "cannot be used with"),
        (
            &["--fault-plan", "plan", "--nemesis-target", "random"],
            "'--fault-plan <FILE>' cannot be used with '--nemesis-target <TARGET>'",
        ),
        (&["--nemesis-interval", "10", "--fault-plan", "plan"], "cannot be used with"),
        (&["--fault-plan", "nowhere.jsonl"], "cannot read nowhere.jsonl"),
        (&["--availability", "95"], "a share from 0 to 1, such as 0.95, or total"),
        (&["--seed", "x"], "--seed"),
        (&["--bin", "'node"], "is a quote left open?"),
        (&["--bin", ""], "names no program"),
        (&["--frobnicate"], "unexpected argument '--frobnicate'"),
        (&["node.py", "--time-limt", "5"], "a similar argument exists: '--time-limit'"),
        (&["--races", "true"], "virtual time, because it isn't a Python file"),
    ] {
        let run = refused(args);
        assert_eq!(run.code, Some(254), "{run}");
        assert!(run.stderr.contains(says), "{says:?} is not in {run}");
        assert!(run.stderr.starts_with("error: "), "{run}");
        assert_eq!(run.stdout, "", "{run}");
        let left = fs::read_dir(run.scratch.path()).unwrap();
        let left: Vec<_> = left.map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left.len(), 2, "besides stdout and stderr there is something in {left:?}");
    }
}

#[test]
fn a_plan_of_faults_with_an_error_names_its_line() {
    for (plan, says) in [
        (r#"{"at_ms":0,"start":"partition"}"#, "(line 1): `partition` needs the field `shape`"),
        ("\n{\"at_ms\":0,\"start\":\"fire\"}", "(line 2): no fault is called \"fire\""),
        (r#"{"at_ms":0,"start":"kill","nodes":[5]}"#, "5"),
        ("[", "array"),
    ] {
        let scratch = Scratch::new();
        let path = scratch.file("plan.jsonl", plan);
        let run = Running::start_in(scratch, &["--fault-plan", &path]).finish();
        assert_eq!(run.code, Some(254), "{run}");
        assert!(run.stderr.contains(says) && run.stderr.contains("plan.jsonl"), "{run}");
    }
}

#[test]
fn a_program_that_cannot_be_started_says_what_to_do() {
    let scratch = Scratch::new();
    let plain = scratch.file("plain", "#!/bin/sh\n");
    let nameless = scratch.file("nameless", "no program\n");
    let windows = scratch.file("windows", "#!/usr/bin/env python3\r\n");
    let marked = scratch.file("marked", "\u{feff}#!/usr/bin/env python3\n");
    let renamed = scratch.file("main.py.txt", "print()\n");
    for script in [&nameless, &windows, &marked] {
        fs::set_permissions(script, fs::Permissions::from_mode(0o755)).unwrap();
    }
    for (bin, says) in [
        ("./nowhere", "cannot start the node program ./nowhere: No such file"),
        ("surely-not-in-the-path", "Check the path, and whether the program is built"),
        (&plain, "Is it executable? Try: chmod +x"),
        (&nameless, "A script needs a first line such as #!/usr/bin/env python3"),
        (&renamed, "main.py.txt. Rename it to "),
        (renamed.strip_suffix(".txt").unwrap(), "main.py.txt. Rename it to "),
        (&marked, "it starts with a byte order mark"),
        (&windows, "it has Windows line endings. Convert them with: perl -pi -e 's/\\r$//' "),
    ] {
        let run = refused(&[bin, "--out", "out"]);
        assert_eq!(run.code, Some(255), "{run}");
        assert!(run.stderr.contains(says), "{says:?} is not in {run}");
        assert!(!run.out().join("results.json").exists());
    }
    // A run that didn't take place leaves no folder.
    let run = refused(&["--bin", "./nowhere"]);
    assert_eq!(run.code, Some(255), "{run}");
    assert!(!run.stdout.contains("results in"), "{run}");
    let left = fs::read_dir(run.scratch.path().join("store/broadcast")).unwrap();
    assert_eq!(left.count(), 0, "{run}");
}

#[test]
fn a_folder_that_cannot_be_made_is_reported() {
    let scratch = Scratch::new();
    let file = scratch.file("file", "");
    let run = refused(&["--bin", fixture_path().to_str().unwrap(), "--out", &file]);
    assert_eq!(run.code, Some(255), "{run}");
    assert!(run.stderr.contains("cannot make the folder of the results"), "{run}");
}

#[test]
fn nodes_are_given_by_their_number_or_by_their_names() {
    for (nodes, names) in [("2", "n0 n1"), ("n1", "n1"), ("n1,n2", "n1 n2"), ("n0..n2", "n0 n1 n2")]
    {
        let flags =
            ["--nodes", nodes, "--time-limit", "2", "--seed", "1", "--virtual", "--out", "out"];
        let run = Running::start(&flags).finish();
        run.expect(0, true);
        assert_eq!(
            run.results()["plan"]["nodes"],
            serde_json::json!(Vec::from_iter(names.split(' ')))
        );
    }
}

#[test]
fn the_help_names_every_flag_of_maelstrom_and_our_own() {
    let run = refused(&["--help"]);
    assert_eq!(run.code, Some(0), "{run}");
    for flag in [
        "--workload",
        "--bin",
        "--challenge",
        "--nodes",
        "--time-limit",
        "--quiet",
        "--keep",
        "--rate",
        "--concurrency",
        "--latency",
        "--latency-dist",
        "--topology",
        "--nemesis",
        "--nemesis-interval",
        "--nemesis-target",
        "--fault-plan",
        "--availability",
        "--seed",
        "--out",
        "--no-probes",
        "--log-stderr",
        "--log-net-send",
        "--log-net-recv",
    ] {
        assert!(
            run.stdout.contains(&format!("{flag} ")) || run.stdout.contains(&format!("{flag}\n")),
            "{flag}"
        );
    }
}

#[test]
fn differences_from_maelstrom_are_stated() {
    let flags = ["--test-count", "2", "--leave-db-running", "--mine", "--", "--key-count", "3"];
    let run = refused(&[&["./nowhere"], &flags[..]].concat());
    let notes: Vec<&str> = run.stderr.lines().filter(|line| line.starts_with("note: ")).collect();
    let note =
        |flag| format!("note: gossiper test doesn't have Maelstrom's {flag}, so your nodes get it");
    assert_eq!(notes, [note("--test-count"), note("--leave-db-running")], "{run}");
    let help = refused(&["--help"]).stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(help.contains("Maelstrom runs them in the system's temporary folder"), "{help}");
}

#[test]
fn a_folder_with_a_module_for_each_challenge_lists_its_programs() {
    let scratch = Scratch::new();
    for file in ["echo/go.mod", "echo/main.go", "broadcast/3a/go.mod", "ids/main.py", ".git/main"] {
        fs::create_dir_all(scratch.path().join(file).parent().unwrap()).unwrap();
        scratch.file(file, "");
    }
    let run = Running::start_in(scratch, &["."]).finish();
    assert_eq!(run.code, Some(255), "{run}");
    let says = "it is a folder. Name one of its programs: broadcast/3a, echo, ids/main.py\n";
    assert!(run.stderr.ends_with(says) && !run.stderr.contains("denied"), "{run}");
}
