//! `gossiper grade` gives each submission a row, whatever the others do.

use std::fs;

use serde_json::Value;

use super::{Folder, gossiper_in, root};

pub(super) fn example(name: &str) -> String {
    fs::read_to_string(root().join(format!("examples/{name}.py"))).unwrap()
}

/// Grades the folder `class` for the fanout task. Returns the exit code, the output, and the JSON's rows.
pub(super) fn grade(folder: &Folder, args: &[&str]) -> (Option<i32>, String, Vec<Value>) {
    let args = [&["grade", "class", "--task", "fanout", "--json", "all.json"], args].concat();
    let (code, text) = gossiper_in(&folder.0, &args, "");
    let json: Value =
        serde_json::from_slice(&fs::read(folder.0.join("all.json")).unwrap()).unwrap();
    (code, text, json["submissions"].as_array().unwrap().clone())
}

#[test]
fn a_submission_that_hangs_floods_or_crashes_costs_only_its_own_row() {
    let folder = Folder::new();
    let flood = example("fanout")
        .replace(r#"== "broadcast":"#, "== 'broadcast':\n        while True: send('n2', {})");
    let class = [
        ("=1+1.py", example("fanout").replace("count()", "count(1)"), "warning", "msg_id"),
        ("ann/main.py", "open('litter', 'w'); import node".into(), "pass", ""),
        ("bob/notes.txt", String::new(), "error", "there is no file"),
        (
            "disk.py",
            "open('log', 'w').truncate(1 << 30); import time; time.sleep(99)".into(),
            "error",
            "MiB of files",
        ),
        ("flood.py", flood, "fail", "floods"),
        ("hang.py", "import sys; sys.stdin.read()".into(), "fail", "doesn't answer `init`"),
        ("random.py", "raise KeyError('\\x1b[2J')".into(), "fail", "KeyError"),
    ];
    folder.write("class/ann/node.py", &example("fanout"));
    for (name, text, ..) in &class {
        folder.write(&format!("class/{name}"), text);
    }
    let (code, text, rows) = grade(&folder, &["--samples", "--csv", "all.csv"]);
    assert_eq!((code, rows.len()), (Some(1), class.len()), "{text}");
    for (row, (name, _, verdict, reason)) in rows.iter().zip(class) {
        assert!(
            row["verdict"] == verdict && row["reason"].as_str().unwrap().contains(reason),
            "{name}: {text}"
        );
        assert!(folder.0.join(row["report"].as_str().unwrap()).is_file());
    }
    assert!(text.contains("2 of 7 submissions passed"), "{text}");
    assert!(!folder.0.join("litter").exists() && !folder.0.join("class/ann/litter").exists());
    let csv = fs::read_to_string(folder.0.join("all.csv")).unwrap();
    assert_eq!(csv.lines().count(), 8);
    assert!(csv.contains("\"class/ann/main.py\",pass,2,8,pass,pass,not_reached,"), "{csv}");
}

#[test]
fn a_check_ends_at_its_timeout() {
    let folder = Folder::new();
    folder.write("class/slow.py", "import time; time.sleep(99)");
    let (code, text, rows) = grade(&folder, &["--timeout", "1"]);
    assert!(
        code == Some(1) && rows[0]["verdict"] == "error" && text.contains("--timeout"),
        "{text}"
    );
}

#[test]
fn each_submission_keeps_its_own_saved_failure() {
    let folder = Folder::new();
    for name in ["a b.py", "a-b.py"] {
        folder.write(
            &format!("class/{name}"),
            &example("fanout").replace(
                "    candidates =",
                &format!("    assert not hops, '{name}'\n    candidates ="),
            ),
        );
    }
    let (_, text, rows) = grade(&folder, &["--no-shrink"]);
    assert_eq!(rows.len(), 2);
    for row in rows {
        assert_eq!(row["clock"], "virtual");
        let saved = fs::read_to_string(row["rules"][2]["saved"].as_str().expect(&text)).unwrap();
        assert!(
            saved.contains(&row["file"].as_str().unwrap().replace("class/", "AssertionError: "))
        );
    }
}

#[test]
fn check_says_that_further_programs_became_arguments() {
    let folder = Folder::new();
    assert_eq!(gossiper_in(&folder.0, &["examples", ".", "--starter"], "").0, Some(0));
    assert_eq!(fs::read_dir(&folder.0).unwrap().count(), 1);
    folder.write("bob.py", "");
    folder.write("peers.txt", "");
    for (program, is_warned) in [
        (["starter.py", "bob.py"], true),
        (["starter.py", "peers.txt"], false),
        (["python3", "starter.py"], false),
    ] {
        let (code, text) = gossiper_in(
            &folder.0,
            &[&["check", "--task", "fanout", "--samples"], &program[..]].concat(),
            "",
        );
        assert_eq!(
            (code, text.contains("gossiper grade --task fanout")),
            (Some(0), is_warned),
            "{text}"
        );
    }
}

#[test]
fn the_files_of_classmates_change_neither_a_verdict_nor_the_place_of_a_report() {
    let folder = Folder::new();
    for name in ["json.py", "main.py", "x y.py", "x-y.py", "z.csv"] {
        folder.write(&format!("class/{name}"), &example("fanout"));
    }
    let (code, text, rows) = grade(&folder, &["--samples"]);
    assert_eq!((code, rows.len()), (Some(0), 4), "{text}");
    assert!(text.contains("z.csv gets no row"), "{text}");

    fs::remove_file(folder.0.join("class/x y.py")).unwrap();
    let (_, _, later) = grade(&folder, &["--samples"]);
    assert_eq!(later[2]["report"], rows[3]["report"]);
    assert_ne!(later[2]["report"], rows[2]["report"]);
}

#[test]
fn the_folders_of_students_can_be_named_one_by_one() {
    let folder = Folder::new();
    for student in ["ann", "bob"] {
        folder.write(&format!("{student}/main.py"), "import node");
        folder.write(&format!("{student}/node.py"), &example("fanout"));
    }
    let args = ["grade", "ann", "bob", "--task", "fanout", "--samples"];
    let (code, text) = gossiper_in(&folder.0, &args, "");
    assert!(code == Some(0) && text.contains("2 of 2 submissions passed"), "{text}");
}
