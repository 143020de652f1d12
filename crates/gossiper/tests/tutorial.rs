//! Plays docs/learn/tutorial.md: writes the program as a reader would, runs the page's commands, and compares
//! what they print with the page.
//!
//! The runs are shorter than the page's, and in virtual time. So the verdict, its reasons, and the names of the
//! figures are compared, but no numbers.

#![cfg(unix)]

mod skip;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

/// Faults for challenge 3c. Random ones may cut off no message that matters.
const PARTITION: &str = r#"{"at_ms":0,"start":"partition","shape":"majority","side":["n0","n1"]}"#;

/// A command of the page, the program at that point, and the output that the page shows.
struct Run {
    program: String,
    command: String,
    shown: String,
}

/// The page's blocks in order: their language and their text.
fn blocks(page: &str) -> Vec<(&str, &str)> {
    let mut parts = page.split("```").skip(1).step_by(2);
    parts.by_ref().map(|block| block.split_once('\n').unwrap()).collect()
}

/// Changes the program as a diff says. Its lines must be in exactly one place.
fn apply(diff: &str, program: &str) -> String {
    let side = |other: char| -> String {
        let lines = diff.lines().filter(|line| !line.starts_with(other));
        lines.map(|line| line.get(1..).unwrap_or_default().to_owned() + "\n").collect()
    };
    let (old, new) = (side('+'), side('-'));
    assert_eq!(program.matches(&old).count(), 1, "{old}\nis not once in\n{program}");
    program.replace(&old, &new)
}

fn runs(page: &str) -> Vec<Run> {
    let (mut program, mut command, mut runs) = (String::new(), "", Vec::new());
    for (language, text) in blocks(page) {
        match language {
            "python" => program = text.to_owned(),
            "diff" => program = apply(text, &program),
            "sh" => command = text.trim_end(),
            "text" => runs.push(Run {
                program: program.clone(),
                command: command.to_owned(),
                shown: text.to_owned(),
            }),
            other => panic!("a block of {other}"),
        }
    }
    runs
}

/// The real interpreter. Some systems have a slow script in front of it.
fn python() -> Option<String> {
    let print = "import sys; print(sys.executable)";
    let output =
        Command::new(skip::find_program(&["python3"])?).args(["-c", print]).output().unwrap();
    Some(String::from_utf8(output.stdout).unwrap().trim_end().to_owned())
}

/// A text with `#` for each number.
fn masked(text: &str) -> String {
    let mut masked = String::new();
    for char in text.chars() {
        match char {
            '0'..='9' if masked.ends_with('#') => {}
            '0'..='9' => masked.push('#'),
            _ => masked.push(char),
        }
    }
    masked
}

/// The lines that any machine prints, without their figures. The text about a challenge depends
/// on its parameters, which the runs here don't have.
fn certain(text: &str) -> Vec<String> {
    let text = masked(text);
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("Challenge ") && *line != "…");
    // A figure follows its name after two spaces. Lists of values and nodes have any length.
    let end = |line: &str| ["  ", ": #", ": n#"].iter().filter_map(|end| line.find(end)).min();
    lines.map(|line| line[..end(line).unwrap_or(line.len())].to_owned()).collect()
}

/// Runs the command for some seconds, and with a partition that cuts off messages for certain. The
/// error has a line of the page that the command didn't print.
fn play(run: &Run, folder: &Path, python: &str) -> Result<(), String> {
    fs::create_dir_all(folder).unwrap();
    let file = folder.join("node.py");
    // Without the site packages, which the page doesn't use, Python starts much faster.
    let (_, program) = run.program.split_once("#!/usr/bin/env python3\n").unwrap();
    fs::write(&file, format!("#!{python} -S\n{program}")).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(folder.join("faults.jsonl"), PARTITION).unwrap();
    let page = run.command.strip_prefix("gossiper ").unwrap();
    let (words, _) = page.split_once(" --time-limit").unwrap_or((page, ""));
    let mut command = Command::new(env!("CARGO_BIN_EXE_gossiper"));
    command.args(words.split(' ')).args([
        "--virtual",
        "--time-limit",
        "3",
        "--rate",
        "10",
        "--seed",
        "4",
    ]);
    if words.ends_with("3c") {
        command.args(["--fault-plan", "faults.jsonl"]);
    }
    let output = command.current_dir(folder).stdin(Stdio::null()).output();
    let printed = String::from_utf8(output.unwrap().stdout).unwrap();
    // The verdict follows an empty line.
    let (_, verdict) = printed.split_once("\n\n").unwrap();
    let shown = run.shown.strip_suffix("…\n").expect("the page says that there is more");
    let verdict = certain(verdict);
    let mut rest = verdict.iter();
    let missing = certain(shown).into_iter().find(|line| !rest.any(|other| other == line));
    missing.map_or(Ok(()), |line| Err(format!("{}: {line}: {printed}", run.command)))
}

#[test]
fn the_tutorials_commands_print_its_output() {
    let Some(python) = python() else { return };
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let runs = runs(&fs::read_to_string(root.join("docs/learn/tutorial.md")).unwrap());
    assert_eq!(runs.len(), 9);
    // The page says so after challenge 3b.
    assert_eq!(runs[4].program, fs::read_to_string(root.join("examples/node.py")).unwrap());
    let folder = std::env::temp_dir().join(format!("gossiper-tutorial-{}", std::process::id()));
    for run in &runs {
        play(run, &folder, &python).unwrap_or_else(|error| panic!("{error}"));
    }
    fs::remove_dir_all(&folder).unwrap();
}
