//! Drives the page of `gossiper play --web`, and the report of a run, in Chromium. The steps are in Python.

#[path = "../skip/mod.rs"]
mod skip;

use std::path::Path;
use std::process::Command;

fn drive(script: &str) {
    let Some(python) = skip::find_program(&["python3"]) else { return };
    let Some(chromium) = skip::find_chromium() else { return };
    let output = Command::new(python)
        .arg("-B")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/play_page").join(script))
        .arg(env!("CARGO_BIN_EXE_gossiper"))
        .arg(chromium)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_learner_can_use_the_page() {
    drive("drive.py");
}

#[test]
fn the_pages_of_a_run_say_only_what_its_messages_show() {
    drive("runs.py");
}
