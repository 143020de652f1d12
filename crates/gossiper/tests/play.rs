//! `gossiper play` with real nodes and scripts. The scripts wait for everything that depends on
//! speed.

mod fixture_path;

use std::io::Write as _;
use std::process::{Command, Output, Stdio};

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
