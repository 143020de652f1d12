//! A Rust node's crash or deadlock shows the student's own lines. The nodes are `fixture/students`.

#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

use std::fs;
use std::path::Path;
use std::process::Command;

use super::rust_examples::share_dependencies;
use super::{Folder, GOSSIPER, Permit, code_lines, each, gossiper_in, skip, tracing};

const NODE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/fixture/students/src/bin/mistakes/main.rs");
const TARGET: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/students");
/// A broadcast from a client fails a sample, and one from a node fails the run of three nodes.
const SENDERS: [&str; 2] = ["c", "n"];

/// Runs gossiper, expects a failure, and returns its stdout.
fn failure(command: &mut Command, folder: &Folder) -> String {
    let _permit = Permit::wait_for(1);
    let output = command.current_dir(&folder.0).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let is_failure = !output.status.success() && text.contains("FAIL");
    assert!(is_failure, "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

/// Runs a command of gossiper on the node `mistakes`, with a value of `RUST_BACKTRACE`.
fn report(command: &[&str], node: [&str; 3], backtrace: Option<&str>) -> String {
    let mut gossiper = Command::new(GOSSIPER);
    gossiper.args([command[0], NODE]).args(&command[1..]).arg("--").args(node);
    gossiper.env("CARGO_TARGET_DIR", TARGET).env_remove("CARGO_PROFILE_DEV_DEBUG");
    gossiper.env_remove("RUST_LIB_BACKTRACE").env_remove("RUST_BACKTRACE");
    failure(gossiper.envs(backtrace.map(|style| ("RUST_BACKTRACE", style))), &Folder::new())
}

/// The first failure of a check.
fn check(node @ [.., sender]: [&str; 3], backtrace: Option<&str>) -> String {
    // A sample waits in real time.
    let (filter, limit) =
        if sender == "n" { ("any node", "10s") } else { ("broadcast twice", "2s") };
    let text = report(&["check", "--filter", filter, "--time-limit", limit], node, backtrace);
    text[text.find("  FAIL  ").expect(&text)..].to_owned()
}

/// The comments of the lines that a report marks with `>`.
fn marked(text: &str) -> Vec<&str> {
    let lines = code_lines(text).into_iter().filter(|&(_, mark, _)| mark == '>');
    lines.filter_map(|(.., line)| line.split_once("// ")?.1.split("  <- ").next()).collect()
}

fn can_trace() -> bool {
    tracing::is_possible() || {
        skip::for_lack_of("the permission to trace a child");
        false
    }
}

#[test]
fn a_deadlock_shows_the_waiting_line_and_its_caller() {
    if !can_trace() {
        return;
    }
    let deadlocks = [
        ("reader", "locks-twice", "a lock"),
        ("event-loop", "upgrades", "a lock"),
        ("reader", "keeps-stdout", "a lock"),
        ("reader", "locks-in-two-orders", "a lock"),
        ("tasks", "locks-twice", "a lock"),
        ("tasks", "blocks-in-place", "a lock"),
        ("actor", "upgrades", "a lock"),
        ("pool", "upgrades", "a lock"),
        ("reader", "fills-channel", "space in a channel"),
        ("event-loop", "awaits-reply", "a message from a channel"),
        ("thread-per-line", "awaits-reply", "a message from a channel"),
        ("event-loop", "misses-notification", "a `Condvar`"),
        ("reader", "joins-timer", "the end of another thread"),
    ];
    each(&deadlocks, |&(design, mistake, object)| {
        // If only one of many threads is stuck, a node still answers the requests of the three nodes' run.
        let goes_on =
            mistake != "locks-twice" && ["tasks", "pool", "thread-per-line"].contains(&design);
        for sender in &SENDERS[..if goes_on { 1 } else { 2 }] {
            let text = check([design, mistake, sender], None);
            assert!(marked(&text).contains(&mistake), "{design}: {text}");
            assert!(text.contains(&format!("// {mistake}  <- waits for {object}")), "{text}");
            assert!(text.contains("// the caller") || mistake == "blocks-in-place", "{text}");
            assert!(
                !text.contains("With --time-limit") && !text.contains("raise --time-limit"),
                "{text}"
            );
            assert_eq!(marked(&text).contains(&"the other order"), mistake.ends_with("orders"));
        }
    });
    assert_eq!(marked(&check(["reader", "joins-timer", "init"], None)), ["joins-timer"]);
}

#[test]
fn a_deadlock_shows_although_it_resembles_an_idle_thread() {
    if !can_trace() {
        return;
    }
    each(&[("inline-pool", "c"), ("lockstep", "c"), ("lockstep", "n")], |&(design, sender)| {
        let text = check([design, "its-own", sender], None);
        assert_eq!(marked(&text), [design], "{text}");
    });
}

#[test]
fn an_idle_thread_a_suspended_task_and_a_logged_error_get_no_blame() {
    if !can_trace() {
        return;
    }
    let designs = ["reader", "event-loop", "thread-per-line", "pool", "tasks", "actor"];
    let ignored = designs.map(|design| (design, "logs-error"));
    each(
        &[&ignored[..], &[("tasks", "suspends"), ("actor", "suspends")]].concat(),
        |&(design, mistake)| {
            let text = check([design, mistake, "c"], None);
            assert!(code_lines(&text).is_empty() && text.contains("no answer"), "{design}: {text}");
            assert!(!text.contains(" waits ") && !text.contains("traceback"), "{design}: {text}");
            assert!(
                !text.contains("backtrace") && text.contains("raise --time-limit"),
                "{design}: {text}"
            );
            assert_eq!(
                text.contains("| Error: unknown request"),
                mistake == "logs-error",
                "{text}"
            );
        },
    );
}

#[test]
fn a_crash_shows_its_text_and_the_students_line_under_any_setting() {
    let crashes = [
        ("reader", "unwraps-in-chain", "on a `None` value"),
        ("thread-per-line", "panics-in-library", "cannot access key \"field\""),
        ("tasks", "panics-in-library", "cannot access key \"field\""),
        ("tasks", "blocks-in-task", "Cannot block the current thread"),
        ("event-loop", "poisons", "too few peers left: "),
        ("reader", "returns-error", "bad hops: invalid digit"),
        ("actor", "returns-error", "bad hops: invalid digit"),
        ("actor", "returns-error-later", "too late"),
        ("reader", "unwraps-error", "bad hops: invalid digit"),
    ];
    let settings = [None, Some("0"), Some("1"), Some("full")].into_iter().cycle();
    each(
        &Vec::from_iter(crashes.into_iter().zip(settings)),
        |&((design, mistake, says), setting)| {
            // An error's line needs the supervisor.
            if mistake.starts_with("returns") && !can_trace() {
                return;
            }
            // The three nodes pass if a panic only costs a peer's answer, so those designs fail a sample alone.
            let goes_on = ["tasks", "thread-per-line"].contains(&design);
            for sender in &SENDERS[..if goes_on { 1 } else { 2 }] {
                let text = check([design, mistake, sender], setting);
                assert_eq!(marked(&text), [mistake], "{design}: {text}");
                assert!(text.contains(says) && !text.contains("PoisonError"), "{design}: {text}");
                assert_eq!(
                    text.contains("// the caller"),
                    mistake != "poisons",
                    "{design}: {text}"
                );
                assert!(!text.contains("libc") && !text.contains("registry"), "{design}: {text}");
            }
        },
    );
}

#[test]
fn a_test_quotes_the_error_and_only_the_students_frames() {
    if !can_trace() {
        return;
    }
    let crashes = [
        ("reader", "returns-error", "invalid digit", Some("1")),
        ("reader", "panics-in-library", "cannot access key", Some("full")),
        ("tasks", "panics-in-library", "cannot access key", None),
        ("reader", "poisons", "too few peers", Some("0")),
    ];
    each(&crashes, |&(design, mistake, says, setting)| {
        let command = ["test", "--virtual", "--seed", "1", "--nodes", "2", "--time-limit", "2"];
        let text = report(&command, [design, mistake, "c"], setting);
        assert!(text.contains(says) && text.contains("in_threads.rs:"), "{text}");
        assert!(!text.contains("libc") && !text.contains("/rustc/"), "{text}");
    });
}

/// Copies the examples, and edits the solution of rounds. Only the package itself gets debug information.
fn rounds_with(name: &str, statement: &str, has_debug_information: bool) -> (Folder, String) {
    let (folder, file) = (Folder::new(), format!("rust/src/bin/{name}.rs"));
    assert_eq!(gossiper_in(&folder.0, &["examples", "."], "").0, Some(0));
    let read = |file| fs::read_to_string(folder.0.join("rust").join(file)).unwrap();
    let tick = "fn tick(&mut self, net: &Network) {";
    assert!(read("src/bin/rounds.rs").contains(tick));
    folder.write(&file, &read("src/bin/rounds.rs").replace(tick, &format!("{tick}\n{statement}")));
    let profile = format!("\n[profile.dev.package.gossip]\ndebug = {has_debug_information}\n");
    folder.write("rust/Cargo.toml", &(read("Cargo.toml") + &profile));
    (folder, file)
}

fn check_rounds(folder: &Folder, program: &str) -> String {
    let mut command = Command::new(GOSSIPER);
    command.args(["check", program, "--task", "rounds", "--fail-fast", "--no-shrink"]);
    failure(share_dependencies(&mut command), folder)
}

#[test]
fn a_deadlock_in_the_search_has_its_line_only_with_debug_information() {
    if !can_trace() {
        return;
    }
    // The samples have fewer values.
    let statement = "let lock = std::sync::Mutex::new(());\nlet _one = lock.lock();\n\
                     let _two = (self.values.len() > 4).then(|| lock.lock()); // again";
    for (name, has_lines) in [("locks-with-lines", true), ("locks-without-lines", false)] {
        let (folder, file) = rounds_with(name, statement, has_lines);
        let text = check_rounds(&folder, &file);
        assert_eq!(marked(&text) == ["again"], has_lines, "{text}");
        assert!(!text.contains("--time-limit"), "{text}");
        assert!(text.contains(" hangs: ") || text.contains("doesn't answer"), "{text}");
    }
}

#[test]
fn a_panic_needs_no_debug_information_but_an_edited_file_is_not_quoted() {
    let (folder, file) = rounds_with("panics", "assert!(self.values.len() < 5); // here", false);
    assert_eq!(marked(&check_rounds(&folder, &file)), ["here"]);

    let built = Path::new(env!("CARGO_TARGET_TMPDIR")).join("rust-examples/debug/panics");
    fs::copy(built, folder.0.join("rust/built")).unwrap();
    let source = fs::read_to_string(folder.0.join(&file)).unwrap();
    // A file's time has the grain of the kernel's tick.
    std::thread::sleep(std::time::Duration::from_millis(20));
    folder.write(&file, &format!("// A new line.\n{source}"));
    let text = check_rounds(&folder, "rust/built");
    assert!(
        code_lines(&text).is_empty() && text.contains("panicked at src/bin/panics.rs:"),
        "{text}"
    );
}
