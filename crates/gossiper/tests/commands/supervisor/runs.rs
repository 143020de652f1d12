//! `check`, `test`, and `compare` with supervised nodes.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{GOSSIPER, SOURCES, runtimes, text};
use crate::rust_examples::{program, share_dependencies};
use crate::skip;

/// The calls of Docker's default profile that a tracer or a runtime might miss.
const DOCKER_DENIES: &str =
    "personality,pidfd_getfd,process_vm_readv,process_vm_writev,io_uring_setup";

fn run(folder: &Path, command: &[&str], flags: &str) -> (Option<i32>, String) {
    let mut process = Command::new(command[0]);
    process.args(&command[1..]).args(flags.split_whitespace()).current_dir(folder);
    let output = share_dependencies(&mut process).output().unwrap();
    (output.status.code(), text(&output))
}

/// Runs one seed twice, with the restrictions of a container.
fn assert_repeats(runtimes: &str, node: &str, faults: &str) {
    let flags = format!(
        "--virtual --seed 1 --node-count 3 --time-limit 4 --rate 5 --latency 20 --no-probes \
         --nemesis-interval 1 --nemesis {faults} --out out"
    );
    let [one, again] = [(); 2].map(|()| {
        let folder = tempfile::tempdir().unwrap();
        let command = [runtimes, "deny", DOCKER_DENIES, GOSSIPER, "test", node];
        let (code, text) = run(folder.path(), &command, &flags);
        // A killed node may take a value with it.
        assert!(code == Some(0) || code == Some(1) && faults.contains("kill"), "{text}");
        ["net.jsonl", "history.jsonl", "node-logs/n1.log"]
            .map(|file| fs::read_to_string(folder.path().join("out").join(file)).unwrap())
    });
    assert!(one[0].matches("gossip").count() > 10, "{}", one[0]);
    assert_eq!(one, again);
}

#[test]
fn a_seed_repeats_with_threads() {
    let Some(runtimes) = runtimes() else { return };
    assert_repeats(&runtimes, program("rounds").to_str().unwrap(), "kill,pause");
}

#[test]
fn a_seed_repeats_with_tokio() {
    let Some(runtimes) = runtimes() else { return };
    assert_repeats(&runtimes, &format!("'{runtimes}' tokio"), "pause");
}

#[test]
fn a_seed_repeats_with_go() {
    let Some(runtimes) = runtimes().filter(|_| skip::has_programs(&["go"])) else { return };
    assert_repeats(&runtimes, &format!("{SOURCES}/node.go"), "pause");
}

#[test]
fn a_seed_repeats_with_node_js() {
    let Some(runtimes) = runtimes().filter(|_| skip::has_programs(&["node"])) else { return };
    assert_repeats(&runtimes, &format!("{SOURCES}/node.mjs"), "pause");
}

#[test]
fn a_pass_names_races_and_warns_of_a_timer_that_sleeps_with_its_lock() {
    let Some(runtimes) = runtimes() else { return };
    let folder = tempfile::tempdir().unwrap();
    for (argument, warns) in [("tokio", false), ("tokio-with-lock", true)] {
        let command = [GOSSIPER, "check", &runtimes, argument, "--filter", "any node"];
        let (code, text) = run(folder.path(), &command, "--virtual --strict");
        assert!(code == Some(0) && text.contains("--real-time also tries races"), "{text}");
        assert_eq!(text.contains("release the lock"), warns, "{text}");
    }
}

#[test]
fn compare_takes_a_compiled_program() {
    let Some(_) = runtimes() else { return };
    let (folder, node) = (tempfile::tempdir().unwrap(), program("fanout"));
    let command = [GOSSIPER, "compare", node.to_str().unwrap()];
    let (code, text) = run(folder.path(), &command, "--virtual --nodes 3 --seeds 1");
    assert!(code == Some(0) && text.contains("virtual time"), "{text}");
}

#[test]
fn virtual_refuses_with_the_reason_and_gives_no_verdict() {
    let Some(runtimes) = runtimes() else { return };
    let (folder, runtimes) = (tempfile::tempdir().unwrap(), &*runtimes);
    let untraceable = "can't be traced on this system: Operation not permitted";
    for (command, reason) in [
        (&[runtimes, "deny", "ptrace", GOSSIPER, "test", runtimes, "tokio"][..], untraceable),
        (&[runtimes, "deny", "seccomp", GOSSIPER, "test", runtimes, "tokio"], untraceable),
        (&[GOSSIPER, "test", runtimes, "compute-forever"], "computes for 2 s without waiting"),
        (&[GOSSIPER, "compare", &format!("'{runtimes}' socket")], "uses a socket"),
        (
            &[GOSSIPER, "test", runtimes, "tokio", "--races"],
            "isn't a Python file, which --races needs",
        ),
        (&[GOSSIPER, "play", runtimes, "tokio"], "isn't a Python file, which `play` needs"),
    ] {
        let (code, text) = run(folder.path(), command, "--virtual");
        assert!(code == Some(254) && text.contains(reason), "{command:?}: {text}");
    }
    let (_, text) = run(folder.path(), &[GOSSIPER, "test", "./missing"], "--virtual");
    assert!(text.contains("cannot start the node program ./missing"), "{text}");
}
