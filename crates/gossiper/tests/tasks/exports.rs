//! A class as a learning platform exports it: no student vanishes, or fails for a helper.

use serde_json::Value;

use super::grade::{example, grade};
use super::{Folder, gossiper_in};

/// A node that needs the file `helper.py` beside it.
fn with_helper() -> String {
    example("fanout").replace("K = 2", "from helper import K")
}

fn verdicts(rows: &[Value]) -> Vec<String> {
    let line = |row: &Value| ["file", "verdict"].map(|it| row[it].as_str().unwrap()).join(" ");
    rows.iter().map(|row| line(row).replace("class/", "")).collect()
}

#[test]
fn a_file_that_cannot_run_gets_a_row_that_says_what_to_do() {
    let class = [
        ("ann.ZIP", "-m zipfile -e class/ann.ZIP class/ann"),
        ("bob.ipynb", "jupyter nbconvert"),
        ("cy/main.py.txt", "Rename it to class/cy/main.py"),
        ("di.pdf", "ask for the source file"),
        ("ed/Cargo.toml", "cargo build"),
        ("fay.rs", "rustc"),
        ("group/gil/work.tar.gz", "-m tarfile"),
    ];
    let folder = Folder::new();
    for (name, _) in class {
        folder.write(&format!("class/{name}"), "text");
    }
    folder.write("class/group/hal/main.py", &example("fanout"));
    let (code, text, rows) = grade(&folder, &["--samples"]);
    assert_eq!((code, rows.len()), (Some(1), class.len() + 1), "{text}");
    for (row, (_, says)) in rows.iter().zip(class) {
        assert!(
            row["verdict"] == "error" && row["reason"].as_str().unwrap().contains(says),
            "{text}"
        );
    }
    for (path, says) in [class[0], class[5], ("ed", "Cargo.toml:1"), ("group/hal", "hal/main.py")] {
        for command in ["check", "play", "test"] {
            let (_, text) = gossiper_in(&folder.0, &[command, &format!("class/{path}")], "");
            assert!(text.contains(says) && !text.contains("chmod"), "{command}: {text}");
        }
    }
}

#[test]
fn the_program_of_a_student_is_the_file_that_answers_init() {
    let (folder, node) = (Folder::new(), with_helper());
    for (name, text) in [
        ("ann/main (1).py", &*node),
        ("ann/helper.py", "K = 2"),
        ("ann/old.zip", ""),
        ("ann/tests/test_main.py", "import no_such_module"),
        ("bob/fanout.py", &node),
        ("bob/helper.py", "K = 2"),
        ("bob/main.py", "print('Hi')"),
        ("cy/fanout.py", &node),
        ("group/di.py", &example("fanout")),
        ("group/ed.py", "def broken("),
    ] {
        folder.write(&format!("class/{name}"), text);
    }
    let (_, text, rows) = grade(&folder, &["--samples"]);
    let expected = [
        "ann/main (1).py pass",
        "ann/old.zip error",
        "bob/main.py error",
        "bob/fanout.py pass",
        "cy/fanout.py fail",
        "group/di.py pass",
        "group/ed.py error",
    ];
    assert_eq!(verdicts(&rows), expected, "{text}");

    let args = ["grade", "class/ann", "class/bob/fanout.py", "--task", "fanout", "--samples"];
    let (code, text) = gossiper_in(&folder.0, &args, "");
    assert!(code == Some(1) && text.contains("2 of 3 submissions passed"), "{text}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_submission_that_eats_memory_costs_only_its_own_row() {
    let folder = Folder::new();
    folder.write("class/ann.py", "import time\nheap = b'x' * (700 << 20)\ntime.sleep(999)");
    folder.write("class/bob.py", &example("fanout"));
    let (_, text, rows) = grade(&folder, &["--samples", "--time-limit", "2m"]);
    assert_eq!(verdicts(&rows), ["ann.py error", "bob.py pass"], "{text}");
    assert!(text.contains("MiB of memory"), "{text}");
}

#[test]
fn no_student_vanishes_from_the_folder_of_a_section() {
    let (folder, node) = (Folder::new(), example("fanout"));
    let class = [
        ("a/ann.py", &*node, "pass"),
        ("a/bob.py", "", "error"),
        ("a/cy.zip", "", "error"),
        ("a/di.pdf", "", "error"),
        ("b/ed/main.py", &node, "pass"),
        ("b/fay/empty.py", "", "error"),
        ("b/gil/essay.pdf", "", "error"),
        ("c/main.py", &node, "pass"),
        ("c/hal.zip", "", "error"),
        ("c/ida/main.py", &node, "pass"),
        ("d/jo.py", &node, "pass"),
        ("d/json.py", &node, "pass"),
    ];
    for (name, text, _) in class {
        folder.write(&format!("class/{name}"), text);
    }
    let (_, text, rows) = grade(&folder, &["--samples"]);
    let expected = class
        .map(|(name, _, verdict)| format!("{} {verdict}", name.trim_end_matches("/essay.pdf")));
    assert_eq!(verdicts(&rows), expected, "{text}");
}

#[test]
fn a_receipt_beside_its_submission_gets_no_row() {
    let (folder, node) = (Folder::new(), example("fanout"));
    let (receipt, pasted) =
        ("Name: Ann (ann)\r\nAssignment: Fanout\r\n", format!("Name: Di\n{node}"));
    let class = [
        ("ann_1.txt", receipt, None),
        ("ann_1_main.py", &*node, Some("pass")),
        ("bob_1.txt", receipt, Some("error")),
        ("bob_10.TXT", receipt, None),
        ("bob_10_work.zip", "", Some("error")),
        ("cy_1.txt", receipt, Some("error")),
        ("cy_1_notes.txt", receipt, Some("error")),
        ("di_1.txt", &pasted, Some("error")),
        ("di_1_main.py", &node, Some("pass")),
        ("ed_1.txt", receipt, None),
        ("ed_1_work/main.py", &node, Some("pass")),
        ("fay-marie.py", &node, Some("pass")),
        ("fay.txt", receipt, Some("error")),
    ];
    for (name, text, _) in class {
        folder.write(&format!("class/{name}"), text);
    }
    let (_, text, rows) = grade(&folder, &["--samples"]);
    let expected = class.iter().filter_map(|(name, _, it)| Some(format!("{name} {}", (*it)?)));
    assert_eq!(verdicts(&rows), Vec::from_iter(expected), "{text}");
    assert!(text.contains("3 receipts") && text.contains("4 of 10 submissions passed"), "{text}");

    let args = ["grade", "class/ann_1.txt", "class/ann_1_main.py", "--task", "fanout", "--samples"];
    let (code, text) = gossiper_in(&folder.0, &args, "");
    assert!(code == Some(0) && text.contains("1 receipt "), "{text}");
}
