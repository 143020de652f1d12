//! The commands below a failure use the student's program, and the rerun has a verdict.

use std::fs;
use std::process::Command;

use gossiper_lab::recording::Recording;
use gossiper_lab::testbed::Clock;

use super::{Folder, gossiper_in, python, root};

const SAVED: &str = "store/check/failure-seed-1.play";

/// The arguments of the command that follows a label in a report.
pub(super) fn printed_command(report: &str, label: &str) -> Vec<String> {
    let (_, rest) = report.split_once(&format!("{label}: gossiper ")).expect(report);
    shlex::split(rest.lines().next().unwrap()).unwrap()
}

/// The line of the first failure, and the line that explains it.
fn failure(report: &str) -> Vec<&str> {
    report.lines().skip_while(|line| !line.starts_with("  FAIL")).take(2).collect()
}

#[test]
fn a_rerun_fails_until_the_saved_rule_is_kept() {
    let Some(python) = python() else { return };
    let (folder, sound) = (Folder::new(), fs::read_to_string(root().join("examples/failure.py")));
    let (sound, program) = (sound.unwrap(), format!("'{python}' -S 'my node.py'"));
    let edit = |old: &str, new: &str| {
        assert!(sound.contains(old), "{old}");
        folder.write("my node.py", &sound.replace(old, new));
    };
    let run = |args: &[&str]| gossiper_in(&folder.0, args, "");
    edit(r#"total["direct"] += 1"#, "pass");
    let (_, report) = run(&["check", &program, "--task", "failure", "--fail-fast"]);
    let saved = fs::read_to_string(folder.0.join(SAVED)).expect(&report);
    assert_eq!(Recording::parse(&saved).unwrap().head.clock, Some(Clock::Virtual));
    let rerun = printed_command(&report, "Run it again");
    let rerun: Vec<&str> = rerun.iter().map(String::as_str).collect();

    let (code, text) = run(&rerun);
    assert_eq!((code, failure(&text)), (Some(1), failure(&report)), "{text}");

    // The log is longer than the part that a report keeps.
    edit(
        r#"total["direct"] += 1"#,
        "[print('step', it, file=__import__('sys').stderr) for it in range(1500)]",
    );
    let mut logged = Command::new(env!("CARGO_BIN_EXE_gossiper"));
    let logged = logged.args(&rerun).arg("--log-stderr").current_dir(&folder.0).output().unwrap();
    let log = String::from_utf8(logged.stderr).unwrap();
    assert!(log.contains(": step 0\n") && log.contains(": step 1499\n"), "{log}");
    assert_eq!(logged.status.code(), Some(1));
    let (code, text) = run(&["check", &program, "--log-stderr"]);
    assert!(code == Some(254) && text.contains("Run it again"), "{text}");

    // A node that crashes never reaches the rule, and hasn't repaired it.
    edit(r#"total["direct"] += 1"#, "__import__('os')._exit(3)");
    let (code, text) = run(&rerun);
    assert!(code == Some(1) && failure(&text)[0].contains("A node keeps running"), "{text}");

    edit("", "");
    let (code, text) = run(&rerun);
    let passed = failure(&report)[0].replace("FAIL", "pass");
    assert!(code == Some(0) && text.contains(&passed) && text.contains("virtual time"), "{text}");
    assert_eq!(fs::read_to_string(folder.0.join(SAVED)).unwrap(), saved);

    // The file's own program is never started.
    let (code, text) = run(&["check", "--rerun", SAVED]);
    assert!(code == Some(254) && text.contains("name your program"), "{text}");
    for (old, new, says) in [
        (r#""rerun":"#, r#""other":"#, "it has no scenario"),
        (r#""size":"#, r#""size":99"#, "its scenario is damaged"),
    ] {
        folder.write(SAVED, &saved.replace(old, new));
        let (code, text) = run(&rerun);
        assert!(code == Some(254) && text.contains(says), "{text}");
    }
}

#[test]
fn a_saved_script_loses_pushes_by_role_and_lets_gossip_of_the_same_type_pass() {
    let Some(python) = python() else { return };
    let mut text = fs::read_to_string(root().join("examples/hybrid.py")).unwrap();
    for (old, new) in [
        (r#"{"type": "gossip_sync","#, r#"{"type": "broadcast", "via": "gossip","#),
        (r#"== "broadcast":"#, r#"== "broadcast" and "via" not in body:"#),
        (r#"body["type"] == "gossip_sync":"#, r#""via" in body:"#),
        // The mistake.
        (r#""gossip", hops=1"#, r#""tree", hops=1"#),
    ] {
        assert!(text.contains(old), "{old}");
        text = text.replace(old, new);
    }
    let (folder, program) = (Folder::new(), format!("'{python}' -S node.py"));
    folder.write("node.py", &text);
    let args = ["check", &program, "--task", "hybrid", "--fail-fast"];
    let (_, report) = gossiper_in(&folder.0, &args, "");
    let saved = Recording::open(&folder.0.join("store/check/hybrid-seed-1.play")).expect(&report);
    let script = format!("trace\n{}\nheal\n", saved.script.join("\n"));
    assert!(script.contains(" role=push\n") && !script.contains("broadcast role="), "{script}");
    let (code, text) =
        gossiper_in(&folder.0, &["play", &program], &script.replace("show\nheal", "wait"));
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("(tree, dropped)") && !text.contains("(gossip, dropped)"), "{text}");
}
