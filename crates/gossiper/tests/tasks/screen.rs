//! On a terminal, a check shows one failure, which fits on the screen together with the summary.

use std::process::Command;

use super::grade::example;
use super::{Folder, GOSSIPER, Permit, code_lines, each, python};

/// Checks a program on a terminal, with or without colors.
pub(super) fn on_terminal(
    python: &str,
    (file, program): (&str, &str),
    args: &[&str],
    has_color: bool,
) -> String {
    let (folder, _permit) = (Folder::new(), Permit::wait_for(1));
    folder.write(file, program);
    let output = Command::new(python)
        .args([
            "-c",
            "import pty, sys; pty.spawn(sys.argv[1:])",
            "sh",
            "-c",
            "exec \"$@\" 2>/dev/null",
        ])
        .args(["sh", GOSSIPER, "check", file])
        .args(args)
        .envs([("TERM", "xterm"), ("NO_COLOR", if has_color { "" } else { "1" })])
        .env_remove("CLICOLOR")
        .current_dir(&folder.0)
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap().replace('\r', "")
}

/// The last failure with the summary. They must fit on a screen of 100×30, above the prompt.
pub(super) fn last_screen(text: &str) -> &str {
    let screen = &text[text.rfind("  FAIL  ").expect(text)..];
    let rows: usize = screen.lines().map(|it| it.chars().count().div_ceil(100).max(1)).sum();
    assert!(rows < 30, "{rows} rows: {text}");
    screen
}

#[test]
fn the_last_screen_has_the_rule_the_mistake_and_the_headline() {
    let Some(python) = python() else { return };
    let mistakes = [
        ("fanout", " if peer != source]", "]  # mistake", "where it came from"),
        ("rounds", "time.sleep(INTERVAL)", "time.sleep(500)  # mistake", "its timer sends no"),
        ("failure", r#"pop(body["in_reply_to"], None)"#, "clear()  # mistake", "its `"),
        ("hybrid", r#""gossip", hops=1)"#, "'tree', hops=1)  # mistake", "by gossip"),
    ];
    each(&mistakes, |&(task, old, new, says)| {
        let program = example(task).replace(old, new);
        let text =
            on_terminal(&python, ("main.py", &program), &["--task", task, "--fail-fast"], false);
        let screen = last_screen(&text);
        // The line has its indentation.
        let wrong = program.lines().find(|it| it.contains("# mistake")).unwrap();
        assert!(code_lines(screen).iter().any(|it| it.2.starts_with(wrong)), "{text}");
        let end: Vec<_> = screen.lines().rev().take(4).collect();
        assert!(end[0].contains(" passed, ") && end[1].contains("Run it again: "), "{text}");
        assert!(end[3].contains(says), "{text}");
    });
}

#[test]
fn other_failures_get_one_line_unless_a_flag_asks_for_all() {
    let Some(python) = python() else { return };
    let node = example("fanout").replace(" if peer != source]", "]");
    let node = node.replace("if as_text(value) not", "if value and as_text(value) not");
    let check = |flags: &[&str], has_color| {
        on_terminal(
            &python,
            ("main.py", &node),
            &[&["--task", "fanout", "--no-shrink"], flags].concat(),
            has_color,
        )
    };
    let text = check(&["--list-passed"], false);
    let (before, last) = text.rsplit_once("  FAIL  ").expect(&text);
    assert!(
        before.contains("FAIL  fanout: A value never goes back") && before.contains("--show-all"),
        "{text}"
    );
    // The count of scenarios must not pass for the reason of the failure above it.
    assert!(
        before.contains("where it came from.\n") && before.contains("\n  These results"),
        "{text}"
    );
    assert!(before.contains("  pass  ") && code_lines(before).is_empty(), "{text}");
    assert!(last.starts_with("fanout: `read` lists") && !text.contains('\x1b'), "{text}");

    let text = check(&[], true);
    assert!(text.contains("\x1b[31m") && !text.contains("  pass  "), "{text}");

    let text = check(&["--show-all"], false);
    assert!(
        text.contains("where it came from") && text.contains("This rule is the course's"),
        "{text}"
    );
}

#[test]
fn a_heading_fits_its_failure_and_a_wrong_count_shows_the_known_values() {
    let Some(python) = python() else { return };
    let mistakes = [
        // A node without peers pushes to itself.
        (
            "fanout",
            " if peer != source]",
            " if peer != source] or [name]",
            "A read returns all values (fails before its `read`)",
        ),
        (
            "fanout",
            "random.sample(candidates, ",
            "random.choices(candidates, k=",
            "no peer gets a value twice\n",
        ),
        (
            "rounds",
            r#"new_count=merge(body["messages"])"#,
            r#"new_count=min(merge(body["messages"]), 2)"#,
            "Of the values in this sync, n",
        ),
    ];
    each(&mistakes, |&(task, old, new, says)| {
        assert!(example(task).contains(old), "{old}");
        let program = example(task).replace(old, new);
        let text =
            on_terminal(&python, ("main.py", &program), &["--task", task, "--fail-fast"], false);
        assert!(last_screen(&text).contains(says), "{text}");
    });
}
