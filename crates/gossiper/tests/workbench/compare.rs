//! `gossiper compare` with the course's examples. Its figures are counted exactly in the lab's own
//! tests, in virtual time; these tests assert only what holds on a machine of any speed.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::command::{Running, Scratch};
use crate::skip;

fn compare(scratch: &Scratch, args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_gossiper"));
    command.arg("compare").args(args).current_dir(scratch.path()).output().unwrap()
}

/// The command of an example; `None` without Python.
fn example(name: &str) -> Option<String> {
    let python = skip::find_program(&["python3"])?;
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples");
    Some(format!("'{}' -S '{}'/{name}", python.display(), examples.display()))
}

#[test]
fn the_examples_show_that_only_gossip_recovers_from_a_partition() {
    let names = ["fanout.py", "rounds.py 0.2", "failure.py", "hybrid.py"];
    let Some(programs) = names.map(example).into_iter().collect::<Option<Vec<_>>>() else { return };
    let scratch = Scratch::new();
    // On a slow machine, the broadcasts may outlast the partition, or the recovery the run.
    for seconds in [3, 12, 48] {
        let [partition, limit] = [seconds, 2 * seconds].map(|seconds| seconds.to_string());
        let mut args: Vec<&str> = programs.iter().map(String::as_str).collect();
        args.extend(["--nodes", "3", "--values", "1", "--seeds", "1", "--json"]);
        args.extend(["--partition", &partition, "--time-limit", &limit]);
        let output = compare(&scratch, &args);
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        let results: Value = serde_json::from_slice(&output.stdout).unwrap();
        let rows = results["cases"][0]["rows"].as_array().unwrap();
        assert!(rows[1]["program"].as_str().unwrap().ends_with(" -S rounds.py 0.2"), "{results}");
        let recovers = rows.iter().map(|row| row["time_ms"]["median"].is_number());
        if recovers.eq([false, true, false, true]) {
            return open_in_a_browser(&scratch);
        }
    }
    panic!("the lesson doesn't show");
}

/// Checks that the page's scripts draw the chart and the table without an error.
fn open_in_a_browser(scratch: &Scratch) {
    let page = scratch.path().join("store/compare.html");
    // As if two of three runs had been interrupted.
    let text = fs::read_to_string(&page).unwrap().replace(r#""seeds":1,"#, r#""seeds":3,"#);
    fs::write(&page, text).unwrap();
    let Some(browser) = skip::find_chromium() else { return };
    let output = Command::new(browser)
        .args(["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"])
        .args(["--no-first-run", "--disable-background-networking", "--dump-dom"])
        .arg(format!("--user-data-dir={}", scratch.path().join("profile").display()))
        .arg(format!("file://{}", page.display()))
        .output()
        .unwrap();
    let dom = String::from_utf8(output.stdout).unwrap();
    let (_, main) = dom.split_once("<main").unwrap();
    let (main, _) = main.split_once("</main>").unwrap();
    assert!(!main.contains("could not be shown"), "{main}");
    let count = |part| main.matches(part).count();
    assert_eq!([count("<canvas"), count(r#"scope="row""#)], [1, 4], "{main}");
    for part in ["The slowest value reaches all nodes in ", "failure.py ends at ", "1 of 3 runs"] {
        assert!(main.contains(part), "{part}: {main}");
    }
}

#[test]
fn a_program_that_ends_is_quoted_before_the_table() {
    let scratch = Scratch::new();
    let script = scratch.file("node.sh", "echo \"<b>no $1</b>\" >&2; exit 3");
    let program = format!("sh {script}");
    let output = compare(&scratch, &[&program, "--arg", "a,b", "--nodes", "2", "--seeds", "1"]);
    let printed = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(255), "{printed}");
    assert!(printed.starts_with("\nsh node.sh a: The run ended"), "{printed}");
    let (before, table) = printed.split_once("nodes reached").unwrap();
    assert!(before.contains("<b>no a</b>") && before.contains("<b>no b</b>"), "{printed}");
    assert!(table.contains("2 nodes, no faults\n  sh node.sh a  –"), "{printed}");
    let page = fs::read_to_string(scratch.path().join("store/compare.html")).unwrap();
    assert!(!page.contains("<b>no"));
}

/// A star around n0.
const STAR: &str = r#"
import json, sys
seen = set()
for line in sys.stdin:
    message = json.loads(line)
    body, kind = message["body"], message["body"]["type"]
    def send(dest, **body): print(json.dumps({"src": message["dest"], "dest": dest, "body": body}), flush=True)
    if kind == "init": me, nodes = body["node_id"], body["node_ids"]
    if "message" in body and body["message"] not in seen:
        seen.add(body["message"])
        for peer in nodes[1:] if me == "n0" else ["n0"]: send(peer, type="tell", message=body["message"])
    values = {"messages": sorted(seen)} if kind == "read" else {}
    if kind != "tell": send(message["src"], type=kind + "_ok", in_reply_to=body["msg_id"], **values)
"#;

#[test]
fn a_star_around_n0_is_led_to_the_names_that_it_needs() {
    let Some(_) = skip::find_program(&["python3"]) else { return };
    let scratch = Scratch::new();
    scratch.file("star.py", STAR);
    let printed = |nodes| {
        let args = ["star.py", "--nodes", nodes, "--partition", "0", "--seeds", "1", "--virtual"];
        String::from_utf8(compare(&scratch, &args).stdout).unwrap()
    };
    let without = printed("3");
    assert!(without.contains("give --nodes n0..n2.") && !without.contains("Raise"), "{without}");
    let with = printed("n0..n2,n0..n3");
    assert!(with.matches("100 %").count() == 2 && !with.contains("n0"), "{with}");
    let run =
        Running::start_in(scratch, &["star.py", "--time-limit", "2", "--seed", "1", "--virtual"]);
    let run = run.finish();
    assert!(
        run.code == Some(1) && run.stdout.matches("give --nodes n0..n4.").count() == 2,
        "{run}"
    );
}

#[test]
fn what_cannot_work_is_refused_before_the_first_run() {
    let scratch = Scratch::new();
    for (args, code, says) in [
        ("true --loss 0,110%", 254, "write a share from 0 to 1"),
        ("true --nodes 1", 254, "write a whole number from 2 to 500"),
        ("true --nodes 5,n0..n4", 254, "5 nodes twice"),
        ("true --time-limit 3", 254, "before its partition of 3 s"),
        ("true --time-limit 1 --partition 0", 254, "at least 2 s"),
        ("true --seeds 1000", 254, "2000 runs are more than 1000"),
        ("true --drive a\"b", 254, "such as gossip_round"),
        ("true --report .", 255, "cannot write ."),
        ("./missing.py", 255, "missing.py"),
    ] {
        let output = compare(&scratch, &args.split(' ').collect::<Vec<_>>());
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(code) && error.contains(says), "{args}: {error}");
        assert!(output.stdout.is_empty() && !scratch.path().join("store/compare.html").exists());
    }
}
