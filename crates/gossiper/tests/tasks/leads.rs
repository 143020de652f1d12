//! A report leads to the function with the mistake, also if a later handler sends the wrong message.

use std::collections::BTreeSet;

use super::{check, code_lines, each, python};

const FILE: &str = "crates/gossiper/tests/tasks/handlers.py";
const SOURCE: &str = include_str!("handlers.py");

/// Each mistake replaces a part of one line. The report must show code of the function with that
/// line, and no line twice.
fn expect_leads(task: &str, mistakes: &[(&str, &str)]) {
    let Some(python) = python() else { return };
    let function =
        |number: usize| SOURCE.lines().take(number).filter(|it| it.starts_with("def ")).last();
    let args = [task, "--task", task, "--fail-fast"];
    let (code, text) = check(&python, FILE, &[], &args);
    assert_eq!(code, Some(0), "{text}");
    each(mistakes, |&(old, new)| {
        let (_, text) = check(&python, FILE, &[(old, new)], &args);
        let wrong =
            function(1 + SOURCE.lines().position(|it| it.contains(old.trim_end())).unwrap());
        let lines = code_lines(&text);
        // The code that has set up the node gets only spare rows, because the values show its result.
        let is_setup = wrong.is_some_and(|it| it.contains("on_init") || it.contains("on_topology"));
        let has_value = is_setup
            && ["peers", "neighbors"].iter().any(|it| text.contains(&format!("me['{it}'] = [")));
        assert!(has_value || lines.iter().any(|it| function(it.0) == wrong), "{new}: {text}");
        let numbers: BTreeSet<_> = lines.iter().map(|it| it.0).collect();
        assert_eq!(numbers.len(), lines.len(), "a line is shown twice: {text}");
    });
}

#[test]
fn fanout() {
    expect_leads(
        "fanout",
        &[
            ("        return\n", "        return spread(value, push.src)\n"),
            ("spread(value, push.src)", "spread(value, '')"),
            (r#"if it != me["name"]]"#, "if it != me['name']][:3]"),
            ("values.append(new)", "values[:] = [new]"),
        ],
    );
}

#[test]
fn rounds() {
    expect_leads(
        "rounds",
        &[
            ("values.extend(news)", "values.extend(sync.body['messages'])"),
            ("counts.update(tree=1)", "threading.Thread(target=timer, daemon=True).start()"),
            ("while True:", "for _ in range(2):"),
            ("sorted(values)", "sorted(values)[-20:]"),
        ],
    );
}

#[test]
fn failure() {
    let ack = r#"pending.pop((ack.src, ack.body["message"]), None)"#;
    expect_leads(
        "failure",
        &[
            (ack, "pending.clear()"),
            (ack, "pending.pop(ack.src, None)"),
            ("+ 0.5", "+ 0.5; [pending.pop(it) for it in [*pending][:-1] if it[0] == peer]"),
            ("+ 0.5", "+ 500"),
            (r#"counts["failures"] += 1"#, "pass"),
            (r#"counts["direct"] += 1"#, "pass"),
            (r#"[me["name"]]"#, "[me['name']][:2]"),
        ],
    );
}

#[test]
fn hybrid() {
    expect_leads(
        "hybrid",
        &[
            ("fromkeys(news,", "fromkeys(sync.body['messages'],"),
            ("+= len(news)", "+= len(sync.body['messages'])"),
            (r#"counts["tree"] += 1"#, "pass"),
            (r#"("tree", 0)"#, "('tree', 1)"),
            (r#"["hops"] + 1"#, "['hops']"),
            (r#"me["neighbors"] ="#, "me['peers'] = me['neighbors'] ="),
        ],
    );
}
