//! The search runs Python programs in virtual time, and judges them as it does in real time.

use std::fs;

use super::{Changes, Folder, TASKS, check, each, gossiper, gossiper_in, python, root};

const FANOUT: &str = "examples/fanout.py";
const QUICK: [&str; 4] = ["--task", "fanout", "--fail-fast", "--no-shrink"];
/// With this change, the fanout example sends a value back to its source.
const BACK: (&str, &str) = (" if peer != source]", "]");

#[test]
fn solutions_and_mistakes_get_the_same_verdict_under_both_clocks() {
    let Some(python) = python() else { return };
    let mistakes: [Changes<'_>; 4] = [
        &[BACK],
        &[("len(values) - known", "len(values) - 1")],
        &[("TIMEOUT = 0.5", "TIMEOUT = 0")],
        &[(r#"body.get("hops", 0) + 1"#, "1")],
    ];
    let programs =
        TASKS.into_iter().zip(mistakes).flat_map(|(task, it)| [(task, &[][..]), (task, it)]);
    each(&Vec::from_iter(programs), |&(task, changes)| {
        let [_, simulated] =
            [("--real-time", "real"), ("--virtual", "virtual")].map(|(flag, clock)| {
                let args = ["--task", task, "--fail-fast", "--no-shrink", flag];
                let (code, text) = check(&python, &format!("examples/{task}.py"), changes, &args);
                assert_eq!(code, Some(i32::from(!changes.is_empty())), "{text}");
                assert!(text.contains(&format!(" in {clock} time")), "{text}");
                text
            });
        // A busy machine may hide the first broken rule in real time, so only the verdicts must agree.
        assert!(!changes.is_empty() || !simulated.contains("not reached"), "{simulated}");
    });
}

#[test]
fn a_seed_gives_the_same_report_and_the_same_saved_failure() {
    let folder = Folder::new();
    let source = fs::read_to_string(root().join(FANOUT)).unwrap();
    // Two mistakes, so that later scenarios depend on what earlier ones have found.
    let zero = ("if as_text(value) not", "if value and as_text(value) not");
    folder.write("main.py", &source.replace(BACK.0, BACK.1).replace(zero.0, zero.1));
    let [first, second] = [(); 2].map(|()| {
        let (code, text) = gossiper_in(&folder.0, &["check", "main.py", "--task", "fanout"], "");
        assert!(code == Some(1) && text.contains(" in virtual time"), "{text}");
        let timeless = |line: &str| line.rsplit_once(" (").map_or(line, |it| it.0).to_owned();
        let saved = fs::read_to_string(folder.0.join("store/check/fanout-seed-1.play")).unwrap();
        (text.lines().map(timeless).collect::<Vec<_>>(), saved)
    });
    assert_eq!(first, second);
}

#[test]
fn an_escape_falls_back_on_real_time_unless_the_user_insists() {
    let Some(python) = python() else { return };
    let candidates = "    candidates = [peer";
    // A rehearsal reaches neither escape, because its node gets no push.
    let escapes = [
        ("hops and __import__('os').system('')", "it starts another process."),
        (
            "hops and random.seed(__import__('os').getpid()); hops *= random.getrandbits(20)",
            "it behaves differently",
        ),
    ];
    each(&escapes, |(line, reason)| {
        let escape = format!("    {line}\n{candidates}");
        let changes = [BACK, (candidates, &escape)];
        let (code, text) = check(&python, FANOUT, &changes, &QUICK);
        let line = format!("Your node runs in real time, because {reason}");
        assert_eq!((code, text.matches(&line).count()), (Some(1), 1), "{text}");
        assert!(text.contains(" in real time, ") && !text.contains("virtual time"), "{text}");
        let (code, text) = check(&python, FANOUT, &changes, &[&QUICK[..], &["--virtual"]].concat());
        assert!(code == Some(254) && text.contains(reason) && !text.contains("FAIL"), "{text}");
    });
    let (code, text) = gossiper(&["check", "--task", "fanout", "--races"], "");
    assert!(code == Some(254) && text.contains("it isn't a Python file"), "{text}");
}

#[test]
fn the_samples_run_in_a_plain_process() {
    let Some(python) = python() else { return };
    let changes = [("import json", "import json, sys\nassert '_gossiper' not in sys.modules")];
    let (code, text) = check(&python, FANOUT, &changes, &[&QUICK[..], &["--virtual"]].concat());
    assert!(code == Some(1) && text.contains("AssertionError"), "{text}");
    assert!(text.contains("  pass  fanout: A read returns all values"), "{text}");
}

#[test]
fn races_fail_a_node_that_lacks_a_lock_and_spare_one_that_has_it() {
    let Some(python) = python() else { return };
    let send = r#"    print(json.dumps({"src": name, "dest": dest, "body": body}), flush=True)"#;
    let in_two = r#"    sys.stdout.write(json.dumps({"src": name, "dest": dest, "body": body}))
    print(flush=True)"#;
    let unlocked = (
        "        with lock:\n            for peer in",
        "        if True:\n            for peer in",
    );
    let args = ["--task", "hybrid", "--fail-fast", "--no-shrink", "--races"];
    let (code, text) = check(&python, "examples/hybrid.py", &[(send, in_two), unlocked], &args);
    assert!(code == Some(1) && text.contains("FAIL  hybrid: A node keeps running"), "{text}");
    let (code, text) = check(&python, "examples/hybrid.py", &[(send, in_two)], &args);
    assert_eq!(code, Some(0), "{text}");
}
