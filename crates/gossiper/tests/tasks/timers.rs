//! A request is credited only with what certainly belongs to it, whenever a node's timer acts. A timer
//! also acts while its node gets no input.

use super::{Changes, check, each, experiments, python};

const FILE: &str = "crates/gossiper/tests/tasks/timers.py";

#[test]
fn a_timer_may_act_during_a_request() {
    let Some(python) = python() else { return };
    let nodes = [
        ("failure", "deadline"),
        ("failure", "condition"),
        ("failure", "asyncio"),
        ("failure", "at-each-line"),
        ("rounds", "at-each-line"),
        ("hybrid", "at-each-line"),
    ];
    each(&nodes, |&(task, style)| {
        let args = [task, style, "--task", task, "--virtual", "--no-shrink"];
        let (code, text) = check(&python, FILE, &[], &args);
        assert_eq!(code, Some(0), "{task}, {style}: {text}");
        experiments::expect_success(&python, task, FILE, &[], &[task, style]);
    });
}

#[test]
fn a_node_that_leaves_its_timeouts_to_check_acks_must_report_them() {
    let Some(python) = python() else { return };
    let changes = [
        ("        bypass()\n", "        pass\n"),
        ("{**bypass(),", "{**dict.fromkeys(bypass(), 0),"),
    ];
    let args = ["failure", "at-each-line", "--task", "failure", "--no-shrink", "--fail-fast"];
    let (code, text) = check(&python, FILE, &changes, &args);
    assert!(code == Some(1) && text.contains("add up to 0"), "{text}");
}

#[test]
fn a_fast_timer_does_not_excuse_a_check_acks_that_always_reports_nothing() {
    let Some(python) = python() else { return };
    let zeros =
        (r#"timed_out=new["failures"], direct_sent=new["direct"]"#, "timed_out=0, direct_sent=0");
    each(&["sleep(0.05)", "sleep(0.01)"], |pause| {
        let changes = [zeros, (r#" + new["failures"]"#, ""), ("sleep(0.05)", pause)];
        let args = ["--task", "failure", "--no-shrink", "--fail-fast"];
        let (code, text) = check(&python, "examples/failure.py", &changes, &args);
        assert!(code == Some(1) && text.contains("add up to 0"), "{pause}: {text}");
    });
}

/// Expects that a variant of a program breaks the rule of its timer, and only while it is left alone.
fn expect_silence(python: &str, file: &str, changes: Changes<'_>, task: &str, words: &[&str]) {
    let args = [words, &["--task", task, "--virtual", "--fail-fast"]].concat();
    let (code, text) = check(python, file, changes, &args);
    let says = ["for more than 10s", "got no input, not even a `read`"];
    assert!(
        code == Some(1) && says.iter().all(|it| text.contains(it)),
        "{task}, {changes:?}: {text}"
    );
    let (_, period) = text.split_once("From ").expect(&text);
    let [from, to] =
        [0, 2].map(|word| period.split(' ').nth(word).unwrap().parse::<u32>().unwrap());
    assert!((10_000..13_000).contains(&(to - from)), "{text}");
}

#[test]
fn a_timer_must_not_rely_on_input_or_a_full_buffer_to_flush_its_gossip() {
    let Some(python) = python() else { return };
    // Each line of input flushes. Otherwise, the output waits for 8 KiB, as in Rust's `BufWriter`.
    let buffered = "import threading\nsys.stdout = open(1, 'w', buffering=8192)\n";
    let common = [
        ("import threading\n", buffered),
        ("time.sleep(INTERVAL)", "time.sleep(0.2)"),
        (
            "for line in sys.stdin:",
            "for line in iter(lambda: sys.stdout.flush() or sys.stdin.readline(), ''):",
        ),
    ];
    let own = [("rounds", "    sys.stdout.buffer.flush()\n"), ("hybrid", ", flush=True")];
    each(&own, |&(task, flush)| {
        let changes = [&common[..], &[(flush, "")]].concat();
        expect_silence(&python, &format!("examples/{task}.py"), &changes, task, &[]);
    });
}

#[test]
fn the_time_limit_also_holds_for_a_node_without_input() {
    let Some(python) = python() else { return };
    // These nodes look at their clock after each line, and after a timeout without any line.
    let too_long = ("lambda: 2)", "lambda: 12)");
    let only_once = ("lambda: 2)", r#"lambda: 2 if me.pop("has_input", 0) else None)"#);
    let on_input =
        ("            *lines,", "            me[\"has_input\"] = 1\n            *lines,");
    let no_answers = ("    message = json.loads(line)\n", IGNORES_ANSWERS);
    let mistakes: [Changes<'_>; 2] = [&[too_long], &[only_once, on_input, no_answers]];
    let nodes = ["rounds", "hybrid"].map(|task| mistakes.map(|changes| (task, changes)));
    each(nodes.as_flattened(), |&(task, changes)| {
        expect_silence(&python, FILE, changes, task, &[task, "at-each-line"]);
    });
}

/// The checker answers each `gossip_sync` to a dead peer. With this text, the answers count as no input.
const IGNORES_ANSWERS: &str = r#"    message = json.loads(line)
    if message["body"]["type"] == "gossip_sync_ok":
        me.pop("has_input", 0)
"#;

#[test]
fn an_interval_just_below_the_time_limit_passes() {
    let Some(python) = python() else { return };
    each(&["rounds", "hybrid"], |task| {
        let slow = [("time.sleep(INTERVAL)", "time.sleep(9)")];
        let args = ["--task", task, "--virtual"];
        let (code, text) = check(&python, &format!("examples/{task}.py"), &slow, &args);
        assert!(code == Some(0) && !text.contains("not reached"), "{text}");
    });
}
