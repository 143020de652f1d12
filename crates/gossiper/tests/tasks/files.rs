//! A source file runs as its editor has saved it.

#![cfg(unix)]

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use super::{Folder, GOSSIPER, each, gossiper_in, root, skip};

/// A case for programs that print their first argument.
const CASE: &str = r#"[{"name": "It starts", "input": [], "expected": ["-7"]}]"#;

/// For each language: its tool, a file, and a program that prints its first argument.
const PROGRAMS: [(&str, &str, &str); 5] = [
    ("python3", "main.py", "import sys\nprint(sys.argv[1])\n"),
    ("node", "main.js", "console.log(process.argv[2]);\n"),
    ("ruby", "main.rb", "puts ARGV[0]\n"),
    (
        "go",
        "main.go",
        "package main\nimport \"os\"\nfunc main() { os.Stdout.WriteString(os.Args[1]) }\n",
    ),
    (
        "javac",
        "my node.java",
        "package a.b;\nclass A {}\npublic class Node {\n  public static void main(String[] a) { System.out.println(a[0]); }\n}\n",
    ),
];

#[test]
fn every_language_starts_however_its_file_was_saved() {
    each(&PROGRAMS, |(tool, name, source)| {
        if !skip::has_programs(&[tool]) {
            return;
        }
        let (folder, name) = (Folder::new(), format!("Ann's files/{name}"));
        folder.write("case.json", CASE);
        // Each bit is a way to save the file. Compilers are slow, so they get only none and all of them.
        for ways in (0..16).step_by(if ["go", "javac"].contains(tool) { 15 } else { 1 }) {
            let when = |bit: u32, text: &str| {
                if ways & bit != 0 { text.to_owned() } else { String::new() }
            };
            let text = when(1, "\u{feff}") + &when(2, &format!("#!/usr/bin/env {tool}\n")) + source;
            let file = folder.write(&name, &text.replace('\n', &(when(4, "\r") + "\n")));
            fs::set_permissions(
                file,
                Permissions::from_mode(if ways & 8 != 0 { 0o755 } else { 0o644 }),
            )
            .unwrap();
            let (code, text) = gossiper_in(&folder.0, &["check", "case.json", &name, "-7"], "");
            assert_eq!(code, Some(0), "{name}, {ways:04b}: {text}");
        }
    });
}

#[test]
fn a_first_line_that_works_still_chooses_the_interpreter() {
    let folder = Folder::new();
    folder.write("case.json", CASE);
    for text in ["#!/bin/sh\necho -7\n", "#!/usr/bin/env no-such-python\nprint(-7)\n"] {
        fs::set_permissions(folder.write("main.py", text), Permissions::from_mode(0o755)).unwrap();
        let (code, text) = gossiper_in(&folder.0, &["check", "case.json", "main.py"], "");
        assert_eq!(code, Some(0), "{text}");
    }
}

#[test]
fn play_test_and_compare_take_a_plain_file() {
    let folder = Folder::new();
    let source = fs::read_to_string(root().join("examples/node.py")).unwrap();
    folder.write("my node.py", &format!("\u{feff}{}", source.replace('\n', "\r\n")));
    for (command, args) in [
        ("play", &[][..]),
        ("test", &["--virtual", "--time-limit", "1", "--rate", "50", "--seed", "7"]),
        ("compare", &[]),
    ] {
        let args = [&[command, "my node.py", "--nodes", "2"], args].concat();
        let (code, text) = gossiper_in(&folder.0, &args, "n1 broadcast 1\nwait 1\n");
        assert_eq!(code, Some(0), "{command}: {text}");
    }
}

#[test]
fn a_missing_interpreter_is_named() {
    let folder = Folder::new();
    for (tool, name, source) in PROGRAMS {
        let output = Command::new(GOSSIPER)
            .arg("check")
            .arg(folder.write(name, source))
            .env("PATH", &folder.0)
            .output()
            .unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && text.contains(&format!("needs `{tool}`")), "{text}");
    }
}

#[test]
fn a_file_is_compiled_once_for_all_nodes_and_errors_name_it() {
    let Some(go) = skip::find_program(&["go"]) else { return };
    let folder = Folder::new();
    folder.write("cases.json", &format!("[{0},{0},{0}]", &CASE[1..CASE.len() - 1]));
    folder.write("ann.go", PROGRAMS[3].2);
    let counter = folder
        .write("bin/go", &format!("#!/bin/sh\necho >>builds\nexec '{}' \"$@\"\n", go.display()));
    fs::set_permissions(counter, Permissions::from_mode(0o755)).unwrap();
    let mut command = Command::new(GOSSIPER);
    command
        .args(["check", "cases.json", "ann.go", "-7"])
        .current_dir(&folder.0)
        .env("PATH", folder.0.join("bin"));
    assert!(command.output().unwrap().status.success());
    assert_eq!(fs::read(folder.0.join("builds")).unwrap(), b"\n");
    folder.write("ann.go", "package main\nfunc main() { oops() }\n");
    let errors = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(errors.contains("\nann.go:2:"), "{errors}");
}

#[test]
fn a_go_package_runs_from_its_folder_or_from_one_of_its_files() {
    if !skip::has_programs(&["go"]) {
        return;
    }
    let folder = Folder::new();
    let check = |name| gossiper_in(&folder.0, &["check", "case.json", name, "-7"], "");
    let whole = PROGRAMS[3].2;
    folder.write("case.json", CASE);
    folder.write("module/go.mod", "module node\ngo 1.18\n");
    for package in ["module/cmd/a", "bare"] {
        folder.write(&format!("{package}/main.go"), "package main\nfunc main() { serve() }\n");
        folder.write(&format!("{package}/serve.go"), &whole.replace("main()", "serve()"));
        folder.write(&format!("{package}/serve_plan9.go"), "package main\nfunc serve() {}\n");
        let tool = "//go:build tools\n\npackage main\nfunc main() {}\n";
        folder.write(&format!("{package}/generate.go"), tool);
    }
    folder.write("module/.git/HEAD", "Git refuses this repository.");
    for file in ["singles/a.go", "singles/b.go", "drafts/a.go"] {
        folder.write(file, whole);
    }
    folder.write("drafts/b.go", "package main\nfunc unfinished(\n");
    for name in ["module", "module/cmd/a/serve.go", "bare", "singles/b.go", "drafts/a.go"] {
        let (code, text) = check(name);
        assert_eq!(code, Some(0), "{name}: {text}");
    }
    folder.write("module/cmd/b/main.go", whole);
    assert!(check("module").1.contains("module/cmd/a/main.go, module/cmd/b/main.go"));
    folder.write("bare/serve.go", "package main\nfunc serve() { oops() }\n");
    assert!(check("bare/main.go").1.contains("serve.go:2:"));
}
