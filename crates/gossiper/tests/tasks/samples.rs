//! The course's samples, as a pipe.

use std::fs::{self, File};
use std::process::Command;

use serde::Deserialize;

use super::{Changes, Folder, TASKS, check, each, python, root};

#[derive(Deserialize)]
struct Sample {
    input: Vec<String>,
    expected: Vec<String>,
}

#[test]
fn the_examples_and_the_starter_print_the_samples_byte_for_byte() {
    let Some(python) = python() else { return };
    let samples: Vec<Sample> =
        serde_json::from_slice(&fs::read(root().join("cases/seed.json")).unwrap()).unwrap();
    let folder = Folder::new();
    // The starter prints each sample up to the first request that belongs to a task.
    let starters_lines = [1, 4, 1, 2, 4, 1, 3, 1];
    assert_eq!(samples.len(), starters_lines.len());
    for (place, Sample { input, expected }) in samples.iter().enumerate() {
        let input = folder.write("input", &(input.join("\n") + "\n"));
        for (example, lines) in
            [(TASKS[place / 2], expected.len()), ("starter", starters_lines[place])]
        {
            let file = root().join(format!("examples/{example}.py"));
            let output = Command::new(&python)
                .arg("-S")
                .arg(file)
                .stdin(File::open(&input).unwrap())
                .output()
                .unwrap();
            let printed = String::from_utf8(output.stdout).unwrap();
            assert!(output.status.success(), "{example}");
            assert!(
                printed.starts_with(&(expected[..lines].join("\n") + "\n")),
                "{example}: {printed}"
            );
        }
    }
}

#[test]
fn a_difference_that_the_course_may_tolerate_is_a_warning() {
    let Some(python) = python() else { return };
    let differences: [(Changes<'_>, &str); 5] = [
        (&[("count()", "count(1)")], "`msg_id` differs"),
        (&[("messages=values", "messages=values[::-1]")], "another order"),
        (&[("messages=values", "messages=values, size=2")], "further fields"),
        (&[(r#""dest": dest"#, r#""dest": dest, "at": 1"#)], "further fields"),
        (&[("daemon=True", "daemon=False")], "doesn't exit"),
    ];
    each(&differences, |(changes, says)| {
        let args = ["--task", "fanout", "--samples", "--filter", "read", "--strict"];
        let (code, text) = check(&python, "examples/starter.py", changes, &args[..5]);
        let last = text.lines().last().unwrap();
        assert!(
            code == Some(0) && last.starts_with("  WARNING: ") && last.contains(says),
            "{text}"
        );
        assert!(text.contains("  WARN  ") && !text.contains("  pass  "), "{text}");
        let (code, text) = check(&python, "examples/starter.py", changes, &args);
        assert!(code == Some(1) && text.contains(says), "{text}");
    });
}

#[test]
fn a_reply_that_is_lost_at_the_end_of_stdin_fails_with_its_cause() {
    let Some(python) = python() else { return };
    let later = "t = threading.Timer(0.2, handle, [message['src'], message['body']]); t.daemon = True; t.start()";
    let changes = [(r#"handle(message["src"], message["body"])"#, later)];
    let (code, text) =
        check(&python, "examples/starter.py", &changes, &["--task", "fanout", "--samples"]);
    assert!(code == Some(1) && text.contains("exits at the end of stdin before"), "{text}");
}
