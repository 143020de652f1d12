//! Tests reports in a browser: a copy of the page uses itself, and reports what it found.
//!
//! `CHROMIUM` can name the browser; otherwise, one in `PATH` is used.

#![cfg(unix)]

mod support;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gossiper_core::{Config, Strategy};
use gossiper_lab::fault::FaultPlan;
use gossiper_lab::network::Latency;
use gossiper_lab::report;
use gossiper_lab::simulation::report::{Comparison, Wrong, comparison_page, plan_page};
use gossiper_lab::simulation::{self, LoadPlan, Scenario, Sweep};
use gossiper_lab::topology::Topology;
use serde_json::Value;
use support::{Browser, Cluster, empty_folder, nothing_happened, write_folder};

/// Comes before all other scripts to catch their errors. A headless browser paints no frames, so a
/// page must not wait for them.
const CATCHER: &str = r#"<script>
window.caught = [];
window.refused = [];
addEventListener("error", (event) => caught.push(String(event.message)));
addEventListener("unhandledrejection", (event) => caught.push(String(event.reason)));
window.requestAnimationFrame = (act) => setTimeout(() => act(performance.now()), 16);
document.addEventListener("securitypolicyviolation", (event) => refused.push(event.blockedURI));
</script>"#;

/// A window of the right width, which prints the page's findings.
const FRAME: &str = r#"<!doctype html><title>frame</title>
<iframe src="PAGE" width="WIDTH" height="900" style="border:0"></iframe>
<script>
addEventListener("message", (event) => {
  const pre = document.createElement("pre");
  pre.id = "findings";
  pre.textContent = event.data;
  document.body.append(pre);
});
</script>"#;

const EXERCISE: &str = include_str!("support/exercise.js");

const SIMULATION_EXERCISE: &str = include_str!("support/simulation_exercise.js");

/// 25 nodes with a partition and a kill.
fn hub() -> Cluster {
    Cluster {
        nodes: 25,
        seconds: 20,
        rate_hz: 100,
        latency_ms: 100,
        cut: Some((4_000, 9_000, vec![3, 7, 8, 12, 13, 17, 20, 24])),
        kill: Some((12_000, 15_000, 5)),
        spice: String::new(),
    }
}

/// The findings of a page with this width and theme; `None` without a browser.
fn findings(folder: &Path, width: u32, theme: &str) -> Option<Value> {
    findings_of(folder, width, theme, EXERCISE)
}

fn findings_of(folder: &Path, width: u32, theme: &str, exercise: &str) -> Option<Value> {
    let browser = Browser::find()?;
    let page = fs::read_to_string(folder.join("report.html")).expect("the report was written");
    let copy = folder.join(format!("exercised-{width}.html"));
    let caught = page.replacen("<title>", &format!("{CATCHER}<title>"), 1);
    let (before, after) = caught.rsplit_once("</body>").expect("the page has a body");
    let exercised = format!("{before}<script>{exercise}</script></body>{after}");
    fs::write(&copy, exercised).expect("the folder is writable");
    // The browser's own window can't be as narrow as a phone.
    let frame = folder.join(format!("frame-{width}.html"));
    let name = copy.file_name().and_then(|name| name.to_str()).expect("we named it");
    fs::write(
        &frame,
        FRAME.replace("WIDTH", &width.to_string()).replace("PAGE", &format!("{name}#{theme}")),
    )
    .expect("the folder is writable");
    let dom = browser.dom(&frame);
    let (_, rest) = dom.split_once(r#"<pre id="findings">"#).unwrap_or_else(|| {
        panic!("the page did not get to its end:\n{}", &dom[dom.len().saturating_sub(2000)..])
    });
    let (json, _) = rest.split_once("</pre>").expect("the element is closed");
    Some(serde_json::from_str(json).expect("findings are JSON"))
}

fn report(folder: &Path) -> PathBuf {
    report::write(folder).unwrap_or_else(|error| panic!("{error}"))
}

/// Checks that apply to every page.
fn expect_sound(found: &Value) {
    assert_eq!(found["errors"], serde_json::json!([]), "{found:#}");
    assert_eq!(found["notices"], serde_json::json!([]), "each part could be shown");
    assert_eq!(found["refused"], serde_json::json!([]), "nothing was asked of anyone");
    for none in ["requests", "foreign", "hacked", "blank", "unlabelled", "captions"] {
        assert_eq!(found[none], 0, "{none}: {found:#}");
    }
    assert!(found["overflow"].as_i64() <= Some(0), "it scrolls sideways: {found:#}");
    assert_eq!(found["h1"], 1);
}

/// Checks for pages with charts and messages.
fn expect_movable(found: &Value) {
    for [one, other] in [
        ["whole", "zoomed"],
        ["zoomed", "panned"],
        ["panned", "dragged"],
        ["dragged", "pinched"],
        ["pinched", "reset"],
        ["stretch", "stretchZoomed"],
        ["stretchZoomed", "stretchWheeled"],
        ["stretchWheeled", "stretchKeyed"],
        ["stretchKeyed", "stretchDragged"],
        ["stretchDragged", "stretchPinched"],
        ["firstRow", "firstRowTurned"],
    ] {
        assert_ne!(found[one], found[other], "{one} and {other}: {found:#}");
        assert!(found[one].is_string() && found[other].is_string(), "{one}, {other}: {found:#}");
    }
    assert_eq!(found["whole"], found["reset"]);
    assert!(found["switches"].as_u64() > Some(10), "{found:#}");
    assert_eq!((&found["blankAfter"], &found["chartsAfter"]), (&0.into(), &found["charts"]));
    assert_eq!(found["tips"], 1, "{found:#}");
    let count = |name: &str| found[name].as_u64().unwrap_or_else(|| panic!("{name}: {found:#}"));
    assert!(count("messages") > count("messagesOfType") && count("messagesOfType") > 0);
    assert!(count("messages") > count("messagesOfNode") && count("messagesOfNode") > 0);
    assert_eq!(count("messagesOfText"), 0);
    assert!(count("followed") > 0 && count("followed") < count("messages"), "{found:#}");
    assert!(found["detail"].as_str().is_some_and(|text| text.contains("bytes")), "{found:#}");
}

#[test]
fn a_large_run_can_be_read_and_moved_on_a_desktop() {
    let folder = empty_folder("page-desktop");
    write_folder(&folder, &hub());
    let size = report(&folder).metadata().expect("it was written").len();
    assert!(size < 6_000_000, "{size} bytes");
    let Some(found) = findings(&folder, 1280, "light") else { return };
    expect_sound(&found);
    expect_movable(&found);
    assert_eq!(found["verdict"], "Not passed", "valid, but too slow");
    assert_eq!(found["theme"], "light");
    assert_eq!(found["charts"], 8, "coverage, faults, and six over time");
    assert!(found["messagesDropped"].as_u64() > Some(0));
    let sections = ["figures", "messages", "coverage", "time", "nodes"];
    assert_eq!(found["sections"], serde_json::json!(sections));
}

#[test]
fn a_large_run_can_be_read_and_moved_on_a_phone_in_the_dark() {
    let folder = empty_folder("page-phone");
    write_folder(&folder, &hub());
    report(&folder);
    let Some(found) = findings(&folder, 390, "dark") else { return };
    assert_eq!(found["width"], 390);
    expect_sound(&found);
    expect_movable(&found);
    assert_eq!(found["theme"], "dark");
    assert_eq!(found["themes"], serde_json::json!(["dark", "Auto"]));
}

#[test]
fn output_of_nodes_is_shown_as_text_and_never_runs() {
    let folder = empty_folder("page-hostile");
    let spice = "</script><script>window.hacked=1</script><img src=x onerror='window.hacked=2'>";
    let cluster = Cluster { seconds: 2, cut: None, kill: None, spice: spice.into(), ..hub() };
    write_folder(&folder, &cluster);
    report(&folder);
    let Some(found) = findings(&folder, 1280, "light") else { return };
    expect_sound(&found);
    expect_movable(&found);
    let shown = spice.replace(['<', '>', '&'], "?");
    assert!(found["detail"].as_str().is_some_and(|text| text.contains(&shown)), "{found:#}");
}

#[test]
fn a_run_in_which_nothing_happened_is_a_page_too() {
    let runs = [("echo", 1, true), ("broadcast", 500, true), ("broadcast", 3, false)];
    for (workload, nodes, is_set_up) in runs {
        let folder = empty_folder(&format!("page-nothing-{workload}-{nodes}"));
        nothing_happened(&folder, workload, nodes, is_set_up);
        report(&folder);
        let Some(found) = findings(&folder, 390, "light") else { return };
        expect_sound(&found);
        assert_eq!(found["verdict"], "Unknown");
        assert_eq!(found["charts"], 0);
        let sections = match workload {
            _ if !is_set_up => serde_json::json!([]),
            _ => serde_json::json!(["figures", "nodes"]),
        };
        assert_eq!(found["sections"], sections, "{workload}, {nodes}");
    }
}

#[test]
fn a_run_that_was_cut_short_warns_and_marks_its_end() {
    let folder = empty_folder("page-cut-short");
    write_folder(&folder, &Cluster { seconds: 3, cut: None, kill: None, ..hub() });
    let path = folder.join("results.json");
    let text = fs::read_to_string(&path).expect("it was written");
    let mut results: Value = serde_json::from_str(&text).expect("results are JSON");
    results["valid"] = false.into();
    let words = "Traceback:\n    at line 3\n        raise";
    let reason =
        format!("The run ended after 3.0 s: n3 ended by itself (exit code 3). x:\n{words}");
    results["reasons"] = serde_json::json!([reason]);
    for phase in ["drain", "quiet", "final"] {
        results["phases_ms"][phase] = Value::Null;
    }
    results["phases_ms"]["end"] = 3000.0.into();
    results["host"]["lateness_ms"]["0.99"] = 23.0.into();
    results["incomplete"] = 2.into();
    results["challenge"]["deviations"] = serde_json::json!(["3 s instead of 20 s"]);
    fs::write(&path, results.to_string()).expect("the folder is writable");
    report(&folder);
    let Some(found) = findings(&folder, 390, "dark") else { return };
    expect_sound(&found);
    expect_movable(&found);
    assert_eq!(found["lastWords"], serde_json::json!([words]), "with its indentation");
    let cautions = found["cautions"].as_array().expect("a list");
    let has =
        |part: &str| cautions.iter().any(|one| one.as_str().is_some_and(|t| t.contains(part)));
    assert!(has("3 s instead of 20 s") && has("23 ms late"), "{found:#}");
    let badges = found["badges"].as_array().expect("a list");
    assert!(badges.iter().all(|badge| badge != "passed" && badge != "failed"), "{found:#}");
    let marked = "n3 ended by itself · 3.00 s";
    assert!(found["moments"].as_array().is_some_and(|all| all.iter().any(|one| one == marked)));
    assert_eq!(found["clientsDrawn"], 1, "{found:#}");
}

/// Changes or removes each line of a file.
fn edit_lines(folder: &Path, name: &str, change: &dyn Fn(Value) -> Option<Value>) {
    let text = fs::read_to_string(folder.join(name)).expect("it was written");
    let lines = text.lines().map(|line| serde_json::from_str(line).expect("lines are JSON"));
    let changed: Vec<String> = lines.filter_map(change).map(|line| format!("{line}\n")).collect();
    fs::write(folder.join(name), changed.concat()).expect("the folder is writable");
}

#[test]
fn a_value_that_no_node_forwards_is_shown_where_it_got_stuck() {
    let folder = empty_folder("page-stuck");
    write_folder(&folder, &Cluster { nodes: 3, seconds: 2, cut: None, kill: None, ..hub() });
    let is_client = |name: &Value| name.as_str().is_some_and(|name| name.starts_with('c'));
    edit_lines(&folder, "net.jsonl", &|line| {
        (is_client(&line["src"]) || is_client(&line["dest"])).then_some(line)
    });
    edit_lines(&folder, "values.jsonl", &|mut line| {
        line["arrivals_ms"] = serde_json::json!([line["arrived_ms"], null, null]);
        line["node"] = "n0".into();
        line["fate"] = "lost".into();
        line["propagation_ms"] = Value::Null;
        line["excess_ms"] = Value::Null;
        Some(line)
    });
    report(&folder);
    let Some(found) = findings(&folder, 390, "light") else { return };
    expect_sound(&found);
    assert_eq!(found["suspect"], "See where value 0 got stuck ↓");
    let story = found["story"].as_str().expect("a text");
    assert!(story.ends_with("At the end, it is missing on n1 and n2."), "{story}");
    assert_eq!(found["sections"], serde_json::json!(["figures", "messages", "time", "nodes"]));
}

#[test]
fn the_button_leads_to_the_value_that_the_first_reason_names() {
    let folder = empty_folder("page-named");
    write_folder(&folder, &Cluster { nodes: 3, seconds: 2, cut: None, kill: None, ..hub() });
    edit_lines(&folder, "values.jsonl", &|mut line| {
        // Others lack more, but value 5 shows that n1 doesn't keep what its clients broadcast.
        let at_ms = line["arrived_ms"].clone();
        line["arrivals_ms"] = match line["value"] == 5 {
            true => serde_json::json!([at_ms, null, at_ms]),
            false => serde_json::json!([at_ms, null, null]),
        };
        line["node"] = if line["value"] == 5 { "n1".into() } else { "n0".into() };
        line["is_example"] = (line["value"] == 5).into();
        line["propagation_ms"] = Value::Null;
        line["excess_ms"] = Value::Null;
        Some(line)
    });
    let path = folder.join("results.json");
    let text = fs::read_to_string(&path).expect("it was written");
    let mut results: Value = serde_json::from_str(&text).expect("results are JSON");
    results["valid"] = false.into();
    results["reasons"] = serde_json::json!(["Reads from n1 never return value 5."]);
    fs::write(&path, results.to_string()).expect("the folder is writable");
    report(&folder);
    let Some(found) = findings(&folder, 390, "light") else { return };
    expect_sound(&found);
    assert_eq!(found["suspect"], "See where value 5 got stuck ↓");
    let story = found["story"].as_str().expect("a text");
    assert!(story.ends_with("n1 got it from a client, but its last read lacks it."), "{story}");
}

#[test]
fn five_hundred_nodes_have_room() {
    let folder = empty_folder("page-many");
    let cluster = Cluster { nodes: 500, seconds: 1, rate_hz: 40, cut: None, kill: None, ..hub() };
    write_folder(&folder, &cluster);
    let size = report(&folder).metadata().expect("it was written").len();
    assert!(size < 6_000_000, "{size} bytes");
    let Some(found) = findings(&folder, 390, "dark") else { return };
    expect_sound(&found);
    expect_movable(&found);
}

/// The page of a hundred simulated nodes, with each protocol.
fn simulated() -> String {
    let nodes = 100;
    let load = LoadPlan { broadcasts: 10, rate_hz: 10.0, senders: nodes };
    let scenario = Scenario {
        nodes,
        config: Config::default(),
        topology: Topology::Grid,
        // The first arrivals, where the axis starts, aren't at a round number.
        latency: Latency::range(18, 50),
        bandwidth: None,
        value_bytes: 0,
        faults: FaultPlan::new(nodes, Vec::new()).expect("no events are in order"),
        broadcasts: load.draw(nodes, 7),
        settle: Duration::from_secs(10),
        stagger: Duration::from_secs(1),
        seed: 7,
    };
    let all = [Strategy::Flood, Strategy::Tree, Strategy::Gossip, Strategy::Hybrid];
    let comparison = Comparison::play(&scenario, &all, &Wrong::Unasked, simulation::play)
        .expect("it can be played");
    comparison_page(&comparison, "gossiper sim --seed 7 --report <b>")
}

#[test]
fn protocols_are_compared_on_a_desktop_and_on_a_phone() {
    let page = simulated();
    for (width, theme) in [(1280, "light"), (390, "dark")] {
        let folder = empty_folder(&format!("page-simulation-{width}"));
        fs::write(folder.join("report.html"), &page).expect("the folder is writable");
        let Some(found) = findings_of(&folder, width, theme, SIMULATION_EXERCISE) else { return };
        expect_sound(&found);
        assert_eq!(found["theme"], theme);
        let sections = ["coverage", "cost", "figures"];
        assert_eq!(found["sections"], serde_json::json!(sections));
        assert_eq!((&found["charts"], &found["rows"]), (&4.into(), &16.into()));
        let ticks = found["ticks"].as_u64().expect("a number");
        assert!(ticks >= 6, "two in each panel at least: {found:#}");
        assert_eq!(found["firstLines"], 4, "side by side or one above the other: {found:#}");
        assert_eq!(found["hiddenEverywhere"], 4, "one legend is for all: {found:#}");
        let conclusion = found["conclusion"].as_str().expect("a text");
        assert!(conclusion.starts_with("Tree, gossip, and hybrid got every value"), "{found:#}");
        assert!(conclusion.contains("With flood, some values never"), "{found:#}");
    }
}

/// The findings of a plan's page.
fn plan_findings(folder: &str, plan: &str) -> Option<Value> {
    let folder = empty_folder(folder);
    let sweep = Sweep::from_toml(plan).expect("it is a plan");
    let answers = sweep.play(2, &|| ()).expect("it can be played");
    fs::write(folder.join("report.html"), plan_page(&sweep, &answers, "gossiper sim p.toml"))
        .expect("the folder is writable");
    let found = findings_of(&folder, 390, "light", SIMULATION_EXERCISE)?;
    expect_sound(&found);
    Some(found)
}

#[test]
fn a_plan_has_charts_over_the_values_that_it_tries() {
    let plan = "question = \"<b>How?</b>\"\nnodes = [5, 20, 80]\nseeds = 2\nbroadcasts = 4\n\
                settle = \"3s\"\n[[faults]]\nname = \"none\"\n[[faults]]\nname = \"5 %\"\n\
                loss = 0.05";
    let Some(found) = plan_findings("page-plan", plan) else { return };
    assert_eq!(found["sections"], serde_json::json!(["sweep", "coverage", "figures"]));
    assert_eq!((&found["charts"], &found["rows"]), (&5.into(), &24.into()), "{found:#}");
    assert_eq!(found["chartsAfter"], 5, "another choice shows other ones: {found:#}");
    assert_eq!(found["choices"], serde_json::json!([["none", "5 %"]]));
}
