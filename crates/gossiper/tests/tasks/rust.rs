//! Rust runs as it is saved, and the solutions in `examples/rust` pass their tasks.

#![cfg(unix)]

use std::fs::{self, Permissions};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use super::rust_examples::{program, share_dependencies};
use super::{Folder, GOSSIPER, Permit, TASKS, each, gossiper_in, python, root, skip};

/// A case for programs that print `yes`.
const CASE: &str = r#"{"name": "It starts", "input": [], "expected": ["\"yes\""]}"#;

fn prints(word: &str) -> String {
    format!("fn main() {{ println!(\"{{:?}}\", \"{word}\"); }}\n")
}

fn manifest(name: &str, more: &str) -> String {
    format!("[package]\nname = \"{name}\"\nversion = \"0.1.0\"\nedition = \"2021\"\n{more}")
}

/// Runs three cases, and so starts the program three times.
fn check(folder: &Folder, program: &str) -> (Option<i32>, String) {
    folder.write("cases.json", &format!("[{CASE},{CASE},{CASE}]"));
    gossiper_in(&folder.0, &["check", "cases.json", program], "")
}

fn write_script(folder: &Folder, name: &str, text: &str) {
    fs::set_permissions(folder.write(name, text), Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn a_copy_of_the_package_builds_anywhere_and_passes_the_four_tasks() {
    let folder = Folder::new();
    folder.write("Cargo.toml", "[workspace]\n");
    assert_eq!(gossiper_in(&folder.0, &["examples", "Ann's files"], "").0, Some(0));
    let sources = folder.0.join("Ann's files/rust/src/bin");
    // With their own names, the programs don't replace those that another test is running.
    for task in TASKS {
        fs::rename(sources.join(format!("{task}.rs")), sources.join(format!("my-{task}.rs")))
            .unwrap();
    }
    each(&TASKS, |task| {
        let _permit = Permit::wait_for(1);
        let mut command = Command::new(GOSSIPER);
        command.arg("check").arg(sources.join(format!("my-{task}.rs")));
        command.args(["--task", task, "--strict"]).current_dir(&folder.0);
        let output = share_dependencies(&mut command).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{text}");
        let has_supervisor = super::tracing::is_possible();
        assert_eq!(text.contains("--real-time also tries races"), has_supervisor, "{text}");
    });
}

#[test]
fn one_cluster_mixes_a_solution_with_its_python_twin() {
    let Some(python) = python() else { return };
    // With three nodes, a fanout of two reaches all of them.
    let both_ways = "n1 broadcast 1\nwait 1\nn2 broadcast \"two\"\nwait \"two\"\n";
    let around_n2 = format!("{both_ways}kill n2\nn1 broadcast 3\nwait 3\nn4 broadcast 4\nwait 4\n");
    each(&TASKS, |&task| {
        let folder = Folder::new();
        let (rust, twin) = (program(task), root().join(format!("examples/{task}.py")));
        let (rust, twin) = (rust.display(), twin.display());
        let choice = format!(
            "#!/bin/sh\nread -r init\n\
             case $init in *'\"node_id\":\"n'[13]*) set -- '{rust}' ;; *) set -- '{python}' -S '{twin}' ;; esac\n\
             echo \"$1\" >>started\n{{ echo \"$init\"; exec cat; }} | \"$@\"\n"
        );
        write_script(&folder, "mixed", &choice);
        let (nodes, script) = if task == "fanout" { ("3", both_ways) } else { ("4", &*around_n2) };
        let args = ["play", "mixed", "--nodes", nodes, "--topology", "line"];
        let (code, text) = gossiper_in(&folder.0, &args, &format!("trace on\n{script}"));
        let reached = text.matches("every running node has").count();
        assert_eq!((code, reached), (Some(0), script.matches("wait").count()), "{text}");
        assert!(!text.contains("error"), "{text}");
        let started = fs::read_to_string(folder.0.join("started")).unwrap();
        assert!(started.contains(&python) && started.contains(&rust.to_string()), "{started}");
    });
}

#[test]
fn a_package_runs_by_its_folder_its_manifest_or_its_source() {
    let folder = Folder::new();
    folder
        .write("my node/Cargo.toml", &manifest("a", "[[bin]]\nname = \"b\"\npath = \"c/d.rs\"\n"));
    folder.write("my node/.cargo/config.toml", "[build]\ntarget-dir = \"elsewhere\"\n");
    folder.write("my node/c/d.rs", &format!("\u{feff}{}", prints("yes").replace('\n', "\r\n")));
    folder.write("my node/examples/e.rs", &prints("yes"));
    for name in ["my node", "my node/Cargo.toml", "my node/c/../c/d.rs", "my node/examples/e.rs"] {
        let (code, text) = check(&folder, name);
        assert!(code == Some(0) && !text.contains("WARNING"), "{name}: {text}");
    }
}

#[test]
fn several_programs_are_listed_unless_one_is_the_default() {
    let folder = Folder::new();
    folder.write("Cargo.toml", "[workspace]\nmembers = [\"one\", \"two\"]\nresolver = \"2\"\n");
    folder.write("one/Cargo.toml", &manifest("one", ""));
    folder.write("one/src/main.rs", &prints("yes"));
    folder.write("two/Cargo.toml", &manifest("two", ""));
    folder.write("two/src/lib.rs", "");
    folder.write("two/src/bin/no.rs", &prints("no"));
    folder.write("two/src/bin/yes.rs", &prints("yes"));
    for (name, count) in [(".", 3), ("two", 2), ("two/src/bin", 2), ("two/src/lib.rs", 2)] {
        let (code, text) = check(&folder, name);
        assert!(code == Some(254) && text.contains("\n  two/src/bin/yes.rs"), "{name}: {text}");
        assert_eq!(text.matches("\n  ").count(), count, "{name}: {text}");
    }
    folder.write("two/Cargo.toml", &manifest("two", "default-run = \"yes\"\n"));
    std::os::unix::fs::symlink(folder.0.join("one"), folder.0.join("two/link")).unwrap();
    for name in ["one", "two", "two/link", "two/../one/src/main.rs"] {
        let (code, text) = check(&folder, name);
        assert_eq!(code, Some(0), "{name}: {text}");
    }
}

#[test]
fn a_failed_build_shows_the_compilers_errors_and_runs_no_old_program() {
    let folder = Folder::new();
    folder.write("Cargo.toml", &manifest("node", ""));
    folder.write("src/main.rs", &format!("mod helper;\n{}", prints("yes")));
    folder.write("src/helper.rs", "");
    assert_eq!(check(&folder, "src/main.rs").0, Some(0));
    folder.write("src/helper.rs", "const BROKEN: u8 = \"text\";\n");
    // A saved run has the last form.
    for name in ["src/main.rs", &format!("'{GOSSIPER}' run src/main.rs")] {
        for command in ["check", "play", "test", "compare"] {
            let (code, text) = gossiper_in(&folder.0, &[command, name], "");
            assert!(text.contains("error[E0308]") && text.contains("src/helper.rs:1:"), "{text}");
            assert!(code == Some(254) && text.contains("cannot build src/main.rs"), "{text}");
        }
    }
    let (code, text) = gossiper_in(&folder.0, &["run", "src/main.rs"], "");
    assert!(code != Some(0) && !text.contains("\"yes\""), "{text}");
}

#[test]
fn the_build_happens_once_and_an_edit_during_the_run_changes_nothing() {
    let Some(cargo) = skip::find_program(&["cargo"]) else { return };
    let folder = Folder::new();
    folder.write("cases.json", &format!("[{CASE},{CASE},{CASE}]"));
    folder.write("Cargo.toml", &manifest("node", ""));
    let spoils = "{ std::fs::write(\"src/main.rs\", \"broken\").unwrap(); println!";
    folder.write("src/main.rs", &prints("yes").replace("{ println!", spoils));
    let path = std::env::var("PATH").unwrap();
    let counter =
        format!("#!/bin/sh\necho $1 >>calls\nPATH='{path}' exec '{}' \"$@\"\n", cargo.display());
    write_script(&folder, "bin/cargo", &counter);
    let mut command = Command::new(GOSSIPER);
    command.args(["check", "cases.json", "."]).current_dir(&folder.0);
    let output = command.env("PATH", folder.0.join("bin")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(fs::read_to_string(folder.0.join("calls")).unwrap(), "metadata\nbuild\n");

    let errors = String::from_utf8(command.env("PATH", "").output().unwrap().stderr).unwrap();
    assert!(errors.contains("needs `cargo`"), "{errors}");
}

#[test]
fn restart_in_play_builds_an_edit() {
    let folder = Folder::new();
    assert_eq!(gossiper_in(&folder.0, &["examples", ".", "--starter", "--rust"], "").0, Some(0));
    let starter = fs::read_to_string(folder.0.join("rust/src/bin/starter.rs")).unwrap();
    let file = folder.write("rust/src/bin/edited.rs", &starter);
    fs::remove_file(folder.0.join("rust/src/bin/starter.rs")).unwrap();
    let mut command = Command::new(GOSSIPER);
    command.args(["play", "rust", "--nodes", "1"]).current_dir(&folder.0);
    let command = share_dependencies(&mut command).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut play = command.stderr(Stdio::null()).spawn().unwrap();
    let (mut input, output) = (play.stdin.take().unwrap(), play.stdout.take().unwrap());
    let mut answers = BufReader::new(output).lines().map(Result::unwrap);
    let mut ask = |commands: &str, answer: &str| {
        write!(input, "{commands}").unwrap();
        answers.find(|line| line.contains(answer)).unwrap()
    };
    assert_eq!(ask("n1 read\n", "read_ok"), "n1: read_ok messages=[]");
    fs::write(file, starter.replace("self.values.to_vec()", "vec![7.into()]")).unwrap();
    assert_eq!(ask("restart\nn1 read\n", "read_ok"), "n1: read_ok messages=[7]");
    drop(input);
    assert!(play.wait().unwrap().success());
}
