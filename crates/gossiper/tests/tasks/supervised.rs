//! The clock that `gossiper check` chooses for a compiled program, and the mistakes that it finds.

#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

use std::fs;
use std::path::Path;
use std::process::Command;

use super::rust_examples::share_dependencies;
use super::{Folder, GOSSIPER, Permit, gossiper_in};

const QUICK: &str = "--task fanout --fail-fast --no-shrink";

/// Copies the examples, and adds a wrong solution of fanout, which also pushes back to the sender.
/// Each test needs its own `name`, because all share Cargo's output.
fn wrong_solution(name: &str, first_statement: &str) -> (Folder, String) {
    let (folder, file) = (Folder::new(), format!("rust/src/bin/{name}.rs"));
    assert_eq!(gossiper_in(&folder.0, &["examples", "."], "").0, Some(0));
    let source = fs::read_to_string(folder.0.join("rust/src/bin/fanout.rs")).unwrap();
    assert!(source.contains("*peer != source"));
    let source = source.replace("*peer != source", "*peer != source || true");
    folder
        .write(&file, &source.replace("gossip::run(", &format!("{first_statement} gossip::run(")));
    (folder, file)
}

/// Runs gossiper under a `wrapper`, which may be empty, and expects a broken rule.
fn failure(folder: &Folder, wrapper: &[&str], args: &str) -> String {
    let _permit = Permit::wait_for(1);
    let mut words = wrapper.iter().copied().chain([GOSSIPER]).chain(args.split(' '));
    let mut command = Command::new(words.next().unwrap());
    let output = share_dependencies(command.args(words).current_dir(&folder.0)).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(1), "{text}");
    text
}

fn assert_clock(text: &str, clock: &str) {
    let clocks =
        ["real", "virtual"].into_iter().filter(|it| text.contains(&format!("in {it} time")));
    assert_eq!(Vec::from_iter(clocks), [clock], "{text}");
}

#[test]
fn only_cargo_gets_virtual_time_by_default_and_a_saved_run_keeps_its_clock() {
    if !super::tracing::is_possible() {
        return super::skip::for_lack_of("the permission to trace a child");
    }
    let (folder, source) = wrong_solution("pushes-back", "");
    assert_clock(&failure(&folder, &[], &format!("check {source} {QUICK}")), "virtual");
    fs::copy(super::rust_examples::program("pushes-back"), folder.0.join("built")).unwrap();
    for (flag, clock, other) in [("", "real", &*source), (" --virtual", "virtual", "built")] {
        fs::remove_dir_all(folder.0.join("store/check")).unwrap();
        assert_clock(&failure(&folder, &[], &format!("check built {QUICK}{flag}")), clock);
        let saved = fs::read_dir(folder.0.join("store/check")).unwrap().next().unwrap().unwrap();
        let rerun = format!("check --rerun store/check/{} {other}", saved.file_name().display());
        assert_clock(&failure(&folder, &[], &rerun), clock);
    }
    fs::create_dir(folder.0.join("graded")).unwrap();
    let as_grade_does = format!("check {source} {QUICK} --grade-into graded");
    assert_clock(&failure(&folder, &[], &as_grade_does), "real");
}

#[test]
fn check_says_once_why_it_falls_back_on_real_time() {
    if !super::tracing::is_possible() {
        return super::skip::for_lack_of("the permission to trace a child");
    }
    let start = r#"std::process::Command::new("true").status().unwrap();"#;
    let (folder, source) = wrong_solution("starts-a-process", start);
    let runtimes = Path::new(GOSSIPER).with_file_name("examples/runtimes");
    for (wrapper, reason) in [
        (&[][..], "starts another process"),
        (&[runtimes.to_str().unwrap(), "deny", "ptrace"], "can't be traced on this system"),
    ] {
        let text = failure(&folder, wrapper, &format!("check {source} {QUICK}"));
        let line = format!("Your node runs in real time, because it {reason}");
        assert_eq!(text.matches(&line).count(), 1, "{text}");
        assert_clock(&text, "real");
    }
}
