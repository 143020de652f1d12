//! Where behavior shows what a message is, its spelling changes no verdict and no figure.
//!
//! spellings.py has sound and wrong algorithms, and generates their spellings from a seed. Each command must
//! say the same about a generated spelling as about the plainest one. To try more of them, set
//! `GOSSIPER_SPELLINGS` to a range of seeds, such as `100..200`, and run `.ci/slow spellings -- --include-ignored`.

use std::fs;
use std::ops::Range;

use serde_json::Value;

use super::{Folder, each, gossiper_in, python, root};

/// The learner may need this many messages of a session.
const MISREAD_MAX: usize = 3;

/// Calls `expect` for the spellings of each algorithm, with what `judge` says about the plainest spelling and about
/// the generated one. Each algorithm of each command gets other seeds.
fn each_spelling<T: Sync>(
    first_seed: u64,
    algorithms: &[&str],
    judge: impl Fn(&Folder, &str, &str) -> T + Sync,
    expect: impl Fn(&str, &T, &T) + Sync,
) {
    let Some(python) = python() else { return };
    let file = root().join("crates/gossiper/tests/tasks/spellings.py");
    let chosen: Option<Range<u64>> = std::env::var("GOSSIPER_SPELLINGS").ok().map(|text| {
        let (start, end) = text.split_once("..").expect("a range such as 100..200");
        start.parse().unwrap()..end.parse().unwrap()
    });
    each(&Vec::from_iter(algorithms.iter().zip(0..)), |&(algorithm, place)| {
        let judge = |seed| {
            let program = format!("'{python}' -S '{}' {algorithm} {seed}", file.display());
            judge(&Folder::new(), algorithm, &program)
        };
        let (plainest, first) = (judge(0), first_seed + 2 * place);
        for seed in chosen.clone().unwrap_or(first..first + 2) {
            expect(&format!("spellings.py {algorithm} {seed}"), &plainest, &judge(seed));
        }
    });
}

fn expect_same_fields(program: &str, plainest: &Value, generated: &Value) {
    for (name, figure) in plainest.as_object().unwrap() {
        assert_eq!(figure, &generated[name], "{name} of {program}");
    }
}

/// Runs a command, and asserts that only an algorithm with a mistake fails.
fn verdict(folder: &Folder, algorithm: &str, args: &[&str]) -> String {
    let (code, text) = gossiper_in(&folder.0, args, "");
    assert_eq!(code, Some(algorithm.contains('-').into()), "{args:?}: {text}");
    text
}

/// Removes the figures that count bytes.
fn without_bytes(json: &mut Value) {
    match json {
        Value::Object(fields) => {
            fields.retain(|name, _| !name.contains("bytes"));
            fields.values_mut().for_each(without_bytes);
        }
        Value::Array(items) => items.iter_mut().for_each(without_bytes),
        _ => {}
    }
}

/// Asserts that `check` gives each rule the same outcome in the spellings from a seed on.
fn expect_same_outcomes(first_seed: u64, algorithms: &[&str]) {
    let judge = |folder: &Folder, algorithm: &str, program: &str| {
        let task = algorithm.split('-').next().unwrap().replace("beat", "hybrid");
        let task = task.as_str();
        let text = verdict(folder, algorithm, &["check", program, "--task", task, "--no-shrink"]);
        let outcomes =
            text.lines().filter(|line| line.get(8..).is_some_and(|it| it.starts_with(task)));
        // A line ends with its time.
        Vec::from_iter(outcomes.map(|line| line.split(" (").next().unwrap().to_owned()))
    };
    each_spelling(first_seed, algorithms, judge, |program, plainest, generated| {
        assert!(plainest.len() >= 6, "{plainest:?}");
        assert_eq!(plainest, generated, "{program}");
    });
}

#[test]
#[ignore = ".ci/slow runs it"]
fn long_run_check_gives_each_rule_the_same_outcome() {
    let algorithms = ["fanout", "fanout-returns", "failure", "failure-deaf", "hybrid", "beat"];
    expect_same_outcomes(1, &algorithms);
}

#[test]
fn check_accepts_tickets_and_zeros_that_are_left_out() {
    expect_same_outcomes(1012, &["fanout", "failure", "hybrid"]);
}

#[test]
fn test_finds_the_same_figures_and_reasons() {
    let judge = |folder: &Folder, algorithm: &str, program: &str| {
        let partition = r#"{"at_ms": 0, "start": "partition", "shape": "one", "side": [1]}, {"at_ms": 3000, "stop": "all"}"#;
        // The second kill orphans values, which only the reading of the lost messages tells from lost values.
        let kills = r#"{"at_ms": 1000, "start": "kill", "nodes": [2]}, {"at_ms": 1200, "stop": "all"},
            {"at_ms": 1500, "start": "partition", "shape": "one", "side": [1]},
            {"at_ms": 3800, "start": "kill", "nodes": [1]}, {"at_ms": 3900, "stop": "all"}"#;
        let faults = &format!("[{}]", if algorithm == "restore" { kills } else { partition });
        folder.write("faults.json", faults);
        let flags = "--virtual --seed 1 --rate 10 --time-limit 4 --quiet 6 --latency 30 --fault-plan faults.json";
        verdict(
            folder,
            algorithm,
            &Vec::from_iter(["test", program].into_iter().chain(flags.split(' '))),
        );
        let results = fs::read_to_string(folder.0.join("store/latest/results.json")).unwrap();
        let mut results: Value = serde_json::from_str(&results).unwrap();
        without_bytes(&mut results);
        // These name the program, its types, and the time of day.
        results
            .as_object_mut()
            .unwrap()
            .retain(|name, _| !["plan", "types", "host"].contains(&name.as_str()));
        results
    };
    each_spelling(
        11,
        &["retry", "retry-quits", "hybrid", "pull", "restore"],
        judge,
        expect_same_fields,
    );
}

#[test]
#[ignore = ".ci/slow runs it"]
fn long_run_compare_measures_the_same_figures() {
    let judge = |folder: &Folder, _: &str, program: &str| {
        let flags = "--virtual --json --seeds 1 --nodes 7 --loss 0.1 --time-limit 5";
        let text = verdict(
            folder,
            "",
            &Vec::from_iter(["compare", program].into_iter().chain(flags.split(' '))),
        );
        let mut results: Value =
            serde_json::Deserializer::from_str(&text).into_iter().next().unwrap().unwrap();
        let mut row = results["cases"][0]["rows"][0].take();
        without_bytes(&mut row);
        row["program"].take();
        assert!(row["empty_replies_per_value"].is_object(), "{program}: {row}");
        row
    };
    each_spelling(
        21,
        &["fanout", "retry", "retry-deaf", "hybrid", "pull", "beat"],
        judge,
        expect_same_fields,
    );
}

#[test]
fn play_gives_as_many_messages_each_role() {
    let spread = |(node, value)| format!("n{node} broadcast {value}\nwait {value}\n");
    let values: String = [(1, 1), (4, 0), (3, 2), (5, 3)].map(spread).concat();
    let script = format!("trace\n{values}sleep 1s\nkill n2\nn1 broadcast 4\nsleep 5s\n");
    let judge = |folder: &Folder, _: &str, program: &str| {
        // The clock of `play` follows real time. With these long ticks, a busy machine causes no timeout.
        let program = &format!("{program} 0.5");
        let (code, text) =
            gossiper_in(&folder.0, &["play", program, "--virtual", "--seed", "1"], &script);
        assert_eq!(code, Some(0), "{text}");
        // The number of rounds depends on when the commands are read, so gossip isn't counted.
        let counts =
            ["(tree", "(bypass", "(acknowledgement"].map(|role| text.matches(role).count());
        (counts, text)
    };
    each_spelling(
        31,
        &["failure", "retry", "hybrid"],
        judge,
        |program, (plainest, _), (generated, text)| {
            assert!(plainest[0] > 4 * MISREAD_MAX, "{plainest:?}");
            let is_close = plainest
                .iter()
                .zip(generated)
                .all(|(one, other)| one.abs_diff(*other) <= MISREAD_MAX);
            assert!(is_close, "{program}: {generated:?} instead of {plainest:?} in\n{text}");
        },
    );
}
