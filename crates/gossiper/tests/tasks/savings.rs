//! In virtual time, the checker leaves out questions whose answers it knows, and runs whose results it has. That
//! changes no verdict.

use std::fs;

use super::{Changes, Folder, check, each, python};

const FILE: &str = "examples/failure.py";
const NO_TIMER: (&str, &str) = ("threading.Thread(target=timer, daemon=True).start()", "");
const IGNORES_ACKS: (&str, &str) = (r#"pending.pop(body["in_reply_to"], None)"#, "pass");
/// Together with [`NO_TIMER`], each `check_acks` sends all earlier direct messages again.
const RESENDS: (&str, &str) = ("            del pending[msg_id]\n", "");

/// Checks a variant of the example. Returns the report, and how often each of these types is in the nodes' `log`,
/// which gets all their input.
fn count_types<const N: usize>(
    changes: Changes<'_>,
    kinds: [&str; N],
) -> Option<(String, [usize; N])> {
    let folder = Folder::new();
    let log = folder.write("inputs", "");
    let open = format!(
        "log = open({log:?}, 'ab', buffering=0)\nfor line in sys.stdin:\n    log.write(line.encode())\n"
    );
    let changes = [changes, &[("for line in sys.stdin:\n", &open)]].concat();
    let (_, text) =
        check(&python()?, FILE, &changes, &["--task", "failure", "--virtual", "--no-shrink"]);
    let inputs = fs::read_to_string(log).unwrap();
    Some((text, kinds.map(|kind| inputs.matches(&format!("\"{kind}\"")).count())))
}

#[test]
fn a_sound_node_is_not_asked_in_every_tick() {
    let Some((text, [reads, checks])) = count_types(&[], ["read", "check_acks"]) else { return };
    // The scenarios have about 3,100 ticks at all nodes together.
    assert!(
        text.contains(" 0 failed") && reads < 2900 && checks < 2100,
        "{reads}, {checks}: {text}"
    );
}

#[test]
fn a_mistake_shows_although_no_message_announces_it() {
    let Some(python) = python() else { return };
    let tick = "        with lock:\n            bypass_overdue()\n";
    let at_rest = |statement: &str| {
        format!(
            "{tick}            if values and time.monotonic() > last + 1.2:\n                {statement}\n"
        )
    };
    let [forgets, hangs, counts] =
        ["values.clear()", "lock.acquire()", r#"total["failures"] += 1"#].map(at_rest);
    let last = (
        r#"            if as_text(body["message"]) not in"#,
        "            last = time.monotonic()\n            if as_text(body[\"message\"]) not in",
    );
    // A leaf sends no push, and its totals stay right.
    let counts_received = (
        "                values.append(",
        "                total['got'] += tree.get(name) == [src]\n                values.append(",
    );
    let reports_received = (r#"new["direct"]"#, "total['direct'] + total['got']");
    let mistakes: [(Changes<'_>, &str); 5] = [
        (&[counts_received, reports_received], "FAIL  failure: `direct_sent`"),
        (&[last, (tick, &forgets)], "but doesn't any more"),
        (&[last, (tick, &hangs)], " hangs: "),
        (&[last, (tick, &counts)], "can have been 500 ms without an acknowledgement"),
        (
            &[NO_TIMER, IGNORES_ACKS, ("pending=awaited", "pending=0")],
            "FAIL  failure: A neighbor that acknowledges",
        ),
    ];
    each(&mistakes, |(changes, says)| {
        let (code, text) =
            check(&python, FILE, changes, &["--task", "failure", "--virtual", "--no-shrink"]);
        assert!(code == Some(1) && text.contains(says), "{changes:?}: {text}");
    });
}

#[test]
fn a_node_that_floods_at_each_check_acks_is_asked_less_and_still_judged_by_the_other_rules() {
    let only_children = ("return children + [far", "return children or [far");
    let logs = (
        "                send(node, push)\n",
        "                send(node, push)\n                log.write(b'\"direct\"')\n",
    );
    let bypasses_again = ("continue  #", "pass  #");
    let changes = [NO_TIMER, RESENDS, only_children, bypasses_again, logs];
    let Some((text, [copies])) = count_types(&changes, ["direct"]) else { return };
    for rule in ["The forwarding of a value comes to an end", "The nodes behind a silent neighbor"]
    {
        assert!(text.contains(&format!("FAIL  failure: {rule}")), "{rule}: {text}");
    }
    // A `check_acks` in each tick would cause more than 70,000.
    assert!(copies < 30_000, "{copies}");
}

/// On several cores, scenarios start before the earlier ones have broken their rules.
#[cfg(target_os = "linux")]
#[test]
fn the_number_of_cores_changes_neither_the_report_nor_the_saved_failure() {
    use std::process::Command;

    use super::{GOSSIPER, Permit, skip, with_variant};

    let Some(python) = python() else { return };
    let Some(taskset) = skip::find_program(&["taskset"]) else { return };
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let (_, cores) = status.split_once("Cpus_allowed_list:").unwrap();
    let all = cores.split_whitespace().next().unwrap();
    let first = all.split([',', '-']).next().unwrap();
    // The rule of the timer makes runs wait, and the rule of `new_count` doesn't.
    let changes = [NO_TIMER, ("len(values) - known", "len(values) - 1")];
    let [alone, together] = with_variant(&python, "examples/rounds.py", &changes, |program| {
        [first, all].map(|cores| {
            let (folder, _permit) = (Folder::new(), Permit::wait_for(1));
            let args =
                ["--cpu-list", cores, GOSSIPER, "check", program, "--task", "rounds", "--virtual"];
            let output = Command::new(&taskset).args(args).current_dir(&folder.0).output().unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            assert_eq!(text.matches("  FAIL  rounds: ").count(), 2, "{text}");
            let timeless = |line: &str| line.rsplit_once(" (").map_or(line, |it| it.0).to_owned();
            let lines = text.lines().filter(|line| !line.starts_with("  ...  ")).map(timeless);
            let saved =
                fs::read_to_string(folder.0.join("store/check/rounds-seed-1.play")).unwrap();
            (lines.collect::<Vec<_>>(), saved)
        })
    });
    assert_eq!(alone, together);
}
