//! Prints the figures of several protocols side by side.

use std::fmt::Write as _;
use std::time::Duration;

use gossiper_lab::network::{Distribution, Latency};
use gossiper_lab::simulation::{
    Crossed, Results, Scenario, Setting, faults_in_words, overlays_in_words, strategy_name,
};
use gossiper_lab::text::counted;

use super::SimArgs;

/// A row: its name, and the figure of a run.
type Row = (&'static str, fn(&Results) -> String);

const ROWS: [Row; 18] = [
    ("coverage", |run| told(run.coverage, |share| format!("{:.2} %", share * 100.0))),
    ("values everywhere", |run| format!("{}/{}", run.complete, run.broadcasts)),
    ("died with its holders", |run| run.orphaned.to_string()),
    ("taken by no node", |run| run.unplaced.to_string()),
    ("hub", hubs),
    ("nodes down at the end", |run| (run.nodes as u64 - u64::from(run.live_nodes)).to_string()),
    ("redundancy", |run| figure(run.redundancy)),
    ("last delivery hop", |run| figure(run.last_delivery_hop)),
    ("messages per broadcast", |run| figure(run.messages_per_broadcast)),
    ("payloads per broadcast", |run| figure(run.payloads_per_broadcast)),
    ("bytes per broadcast", |run| told(run.bytes_per_broadcast, |bytes| format!("{bytes:.0}"))),
    ("ms to a node, median", |run| told(run.delivery_ms, |all| whole_ms(all.median))),
    ("ms to a node, 99 %", |run| told(run.delivery_ms, |all| whole_ms(all.p99))),
    ("ms to all, median", |run| told(run.time_to_all_ms, |all| whole(all.median))),
    ("ms to all, maximum", |run| told(run.time_to_all_ms, |all| whole(all.max))),
    ("ms to recover", |run| told(run.recovery_ms, whole)),
    ("lost or cut off", |run| (run.dropped.loss + run.dropped.cut).to_string()),
    ("sent to the dead", |run| run.dropped.down.to_string()),
];

/// A row about the traffic between zones.
type ZoneRow = (&'static str, fn(&Crossed) -> String);

const ZONE_ROWS: [ZoneRow; 3] = [
    ("copies into each zone", |run| figure(run.copies_per_zone)),
    ("messages per broadcast", |run| figure(run.messages_per_broadcast)),
    ("bytes per broadcast", |run| told(run.bytes_per_broadcast, whole)),
];

/// These rows are only shown if there was any such event.
const FAULT_ROWS: [&str; 7] = [
    "hub",
    "died with its holders",
    "taken by no node",
    "nodes down at the end",
    "ms to recover",
    "lost or cut off",
    "sent to the dead",
];

/// The text before the figures, beginning with the seed.
pub(super) fn head(args: &SimArgs, scenarios: &[Scenario]) -> String {
    let Some(first) = scenarios.first() else { return String::new() };
    let named = |it: &Scenario| (strategy_name(it.config.strategy), Setting::of(it));
    let settings: Vec<(&str, Setting)> = scenarios.iter().map(named).collect();
    let topology = match settings.iter().any(|(_, setting)| setting.overlay.are_given()) {
        true => format!(" on {}", first.topology),
        // The nodes only know that there are cycles, so the topology doesn't matter.
        false => String::new(),
    };
    format!(
        "seed {}\n{}{topology}: {} at {} per second{}, {}\noverlay: {}\nfaults: {}\n{}",
        first.seed,
        counted(first.nodes, "node"),
        counted(args.broadcasts, "broadcast"),
        args.rate,
        args.senders
            .map_or_else(String::new, |senders| format!(" from {}", counted(senders, "node"))),
        between(first.latency),
        overlays_in_words(settings.iter().map(|(name, setting)| (*name, setting))),
        faults_in_words(&settings[0].1.faults),
        given(args)
    )
}

/// The settings that differ from the defaults.
fn given(args: &SimArgs) -> String {
    let time = |time: Duration| humantime::format_duration(time).to_string();
    let effect = if args.hide_zones { "hidden from the nodes" } else { "a computed tree in each" };
    let given = [
        ("zones", args.zones.map(|sites| format!("{sites} ({effect})"))),
        ("value size", args.bytes.map(|bytes| format!("{bytes} bytes"))),
        ("bandwidth", args.bandwidth.map(|rate| format!("{} Mbit/s", rate as f64 / 1e6))),
        ("fanout", args.fanout.map(|fanout| fanout.to_string())),
        ("gossip interval", args.gossip_interval.map(time)),
        ("ack time-out", args.ack_timeout.map(time)),
        ("pace", args.pace.map(time)),
        ("time to settle", args.settle.map(time)),
    ];
    let told = given.into_iter().filter_map(|(name, value)| Some(format!("{name} {}", value?)));
    let told = told.collect::<Vec<_>>().join(", ");
    if told.is_empty() { told } else { format!("with: {told}\n") }
}

/// The table of figures.
pub(super) fn table(results: &[Results]) -> String {
    let mut text = String::new();
    let names = results.iter().map(|run| run.strategy.to_owned());
    row(&mut text, "", &names.collect::<Vec<_>>());
    for (name, cell) in ROWS {
        let cells: Vec<String> = results.iter().map(cell).collect();
        let is_void = cells.iter().all(|cell| cell == NOTHING || cell == "0");
        if is_void && FAULT_ROWS.contains(&name) {
            continue;
        }
        text.push('\n');
        row(&mut text, name, &cells);
    }
    let crossed = Vec::from_iter(results.iter().filter_map(|run| run.between_zones));
    if let Some(Crossed { zones, .. }) = crossed.first() {
        let _ = write!(text, "\n\nbetween {}", counted(*zones, "zone"));
        for (name, cell) in ZONE_ROWS {
            text.push('\n');
            row(&mut text, name, &Vec::from_iter(crossed.iter().map(cell)));
        }
    }
    if let Some(first) = results.first().filter(|run| run.live_nodes == 0) {
        let _ = write!(text, "\n\n{}", nobody_left(first));
    }
    for run in results.iter().filter(|run| !run.is_sound()) {
        let _ = write!(
            text,
            "\n\n{} delivered {} that no client broadcast, and {} twice",
            run.strategy,
            counted(run.invented as usize, "value"),
            run.delivered_twice
        );
    }
    text
}

/// Explains figures that are missing because no node is left. Faults hit all protocols alike.
fn nobody_left(run: &Results) -> String {
    format!(
        "No node is up at the end. Of {}, {} died with all nodes that had them, and {} found no \
         node that was up.",
        counted(run.broadcasts + run.unplaced as usize, "broadcast"),
        run.orphaned,
        run.unplaced
    )
}

/// The hub at the first fault that aimed at it, and the number of later ones that hit another hub.
fn hubs(run: &Results) -> String {
    match &run.hubs[..] {
        [] => NOTHING.to_owned(),
        [hub] => format!("n{hub}"),
        [hub, more @ ..] => format!("n{hub} (+{})", more.len()),
    }
}

fn row(text: &mut String, name: &str, cells: &[String]) {
    let _ = write!(text, "{name:<22}");
    for cell in cells {
        let _ = write!(text, "{cell:>12}");
    }
}

/// Replaces a missing figure.
const NOTHING: &str = "-";

pub(super) fn told<T>(figure: Option<T>, show: impl Fn(T) -> String) -> String {
    figure.map_or_else(|| NOTHING.to_owned(), show)
}

/// A figure without decimals. Times are infinite if values never arrived.
pub(super) fn whole(figure: f64) -> String {
    if figure.is_finite() { format!("{figure:.0}") } else { "never".to_owned() }
}

fn whole_ms(ms: Option<u64>) -> String {
    ms.map_or_else(|| "never".to_owned(), |ms| ms.to_string())
}

pub(super) fn figure(figure: Option<f64>) -> String {
    // Don't print -0.00.
    told(figure, |figure| format!("{:.2}", if figure.abs() < 0.005 { 0.0 } else { figure }))
}

fn between(latency: Latency) -> String {
    match latency.distribution {
        Distribution::Constant => format!("{} ms per hop", latency.mean_ms),
        Distribution::World => "latencies of the world".into(),
        Distribution::Range { .. } => format!("{} per hop", latency.distribution),
        other => format!("{} ms per hop on average, {other}", latency.mean_ms),
    }
}
