//! The tables of docs/learn/mechanisms.md: every strategy with the same loads and faults.

use std::ops::RangeInclusive;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use gossiper_core::{Config, Strategy};
use gossiper_lab::fault::{Kind, Target};
use gossiper_lab::figures::quantile_place;
use gossiper_lab::run::ValueLine;
use gossiper_lab::topology::Topology;
use gossiper_lab::verdict::Fate;

use crate::virtual_time::{Plan, Played, play};

/// Faults with a name.
struct Condition {
    title: &'static str,
    faults: &'static [Kind],
    target: Target,
}

const CONDITIONS: [Condition; 5] = [
    Condition { title: "Nothing goes wrong", faults: &[], target: Target::Random },
    Condition {
        title: "A tenth of all messages is lost",
        faults: &[Kind::Loss],
        target: Target::Random,
    },
    Condition {
        title: "The busiest node stands still",
        faults: &[Kind::Pause],
        target: Target::Hub,
    },
    Condition { title: "The busiest node is killed", faults: &[Kind::Kill], target: Target::Hub },
    Condition { title: "Partitions", faults: &[Kind::Partition], target: Target::Random },
];

/// The index of the kills.
const KILL: usize = 3;

/// A cluster with the name of its row.
struct Row {
    name: &'static str,
    topology: Topology,
    node: Config,
}

impl Row {
    fn new(name: &'static str, topology: Topology, strategy: Strategy) -> Self {
        Self { name, topology, node: Config { strategy, ..Config::default() } }
    }
}

fn strategies() -> Vec<Row> {
    let mut fanout = Row::new("gossip, fanout 4", Topology::Grid, Strategy::Gossip);
    fanout.node.fanout = 4;
    let mut unpaced = Row::new("hybrid, pace 0", Topology::Grid, Strategy::Hybrid);
    unpaced.node.pace = std::time::Duration::ZERO;
    vec![
        Row::new("flood on the grid", Topology::Grid, Strategy::Flood),
        Row::new("tree, given", Topology::Tree4, Strategy::Tree),
        Row::new("tree, computed", Topology::Grid, Strategy::Tree),
        Row::new("gossip, fanout 2", Topology::Grid, Strategy::Gossip),
        fanout,
        Row::new("hybrid, given tree", Topology::Tree4, Strategy::Hybrid),
        Row::new("hybrid", Topology::Grid, Strategy::Hybrid),
        unpaced,
    ]
}

/// Plays everything, and prints the tables as Markdown.
#[allow(clippy::print_stdout, reason = "it is there to print")]
pub(crate) fn print(seeds: RangeInclusive<u64>) {
    let strategies = strategies();
    let cells = play_all(&strategies, seeds);
    for (place, condition) in CONDITIONS.iter().enumerate() {
        let all = if is_cut(condition) { "late" } else { "everywhere" };
        println!("**{}**\n", condition.title);
        println!(
            "| | messages | kB | half 0.5 | half 0.99 | {all} 0.5 | {all} 0.99 | {all} 1 | missing |"
        );
        println!("| --- | --- | --- | --- | --- | --- | --- | --- | --- |");
        for (row, cells) in strategies.iter().zip(&cells) {
            println!("| {} | {} |", row.name, cells[place].whole());
        }
        println!();
    }
    println!("**What became of values when nodes were killed**\n");
    println!(
        "| | given | to a dead node | died with their node | missing at restarted nodes only \
         | at others |"
    );
    println!("|{}", " --- |".repeat(6));
    for (row, cells) in strategies.iter().zip(&cells) {
        let Cell { given, unanswered, died, missing, missing_at_survivors, .. } = &cells[KILL];
        let restarted = missing - missing_at_survivors;
        println!(
            "| {} | {given} | {unanswered} | {died} | {restarted} | {missing_at_survivors} |",
            row.name
        );
    }
}

/// The results of a cluster under one condition, over all seeds.
#[derive(Default)]
struct Cell {
    /// Messages between nodes per operation.
    messages: f64,
    kilobytes: f64,
    /// When half of the nodes had each value, in ms, sorted. Infinite if they never did.
    half: Vec<f64>,
    /// When all live nodes had each value. Under faults, how much later than necessary.
    all: Vec<f64>,
    given: u64,
    /// Broadcasts at a node that was down.
    unanswered: u64,
    /// Values that no live node has.
    died: usize,
    /// Values that some live nodes have and others lack.
    missing: usize,
    /// Those that a node lacks which was never killed.
    missing_at_survivors: usize,
}

impl Cell {
    fn of(condition: &Condition, runs: &[Run]) -> Self {
        let mut cell = Self::default();
        let operations: f64 = runs.iter().map(|run| run.operations).sum();
        for run in runs {
            cell.messages += run.messages / operations;
            cell.kilobytes += run.bytes / operations / 1000.0;
            cell.given += run.given;
            cell.unanswered += run.given - run.values.len() as u64;
            for value in &run.values {
                match value.held {
                    Held::Nowhere => cell.died += 1,
                    Held::Somewhere => {
                        cell.missing += 1;
                        cell.missing_at_survivors += usize::from(value.is_missed_by_survivor);
                    }
                    Held::Everywhere => {}
                }
                if value.held != Held::Nowhere {
                    cell.half.push(value.half_ms);
                    let late = value.late_ms.filter(|_| is_cut(condition));
                    cell.all.push(late.unwrap_or(value.all_ms));
                }
            }
        }
        cell.half.sort_unstable_by(f64::total_cmp);
        cell.all.sort_unstable_by(f64::total_cmp);
        cell
    }

    fn whole(&self) -> String {
        let figures = [
            number(self.messages),
            number(self.kilobytes),
            time(&self.half, 0.5),
            time(&self.half, 0.99),
            time(&self.all, 0.5),
            time(&self.all, 0.99),
            time(&self.all, 1.0),
            self.missing.to_string(),
        ];
        figures.join(" | ")
    }
}

/// Whether the faults keep values from nodes, so that only the excess is interesting.
fn is_cut(condition: &Condition) -> bool {
    condition.faults.iter().any(|&kind| kind != Kind::Loss)
}

/// The figures of a run that the tables need.
struct Run {
    messages: f64,
    bytes: f64,
    operations: f64,
    given: u64,
    values: Vec<Value>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Held {
    Nowhere,
    Somewhere,
    Everywhere,
}

struct Value {
    held: Held,
    /// Whether a node lacks the value that was never killed.
    is_missed_by_survivor: bool,
    half_ms: f64,
    all_ms: f64,
    late_ms: Option<f64>,
}

impl Run {
    fn of(played: &Played) -> Self {
        let figures = &played.results.figures;
        Self {
            messages: figures.net.servers.messages as f64,
            bytes: figures.net.servers.bytes as f64,
            operations: figures.ops.invoked as f64,
            given: figures.set.attempted,
            values: played.files.values().iter().map(|line| Value::of(line, played)).collect(),
        }
    }
}

impl Value {
    fn of(line: &ValueLine, played: &Played) -> Self {
        let mut arrivals: Vec<f64> = line.arrivals_ms.iter().copied().flatten().collect();
        arrivals.sort_unstable_by(f64::total_cmp);
        let half = arrivals.get(line.arrivals_ms.len() / 2);
        let held = match (line.propagation_ms, arrivals.len()) {
            (Some(_), _) => Held::Everywhere,
            (None, 0) => Held::Nowhere,
            (None, _) => Held::Somewhere,
        };
        assert!(held != Held::Everywhere || line.fate != Fate::Lost, "the checkers agree");
        let mut nodes = line.arrivals_ms.iter().zip(&played.results.nodes);
        Self {
            held,
            is_missed_by_survivor: nodes.any(|(at, node)| at.is_none() && node.kills == 0),
            half_ms: half.map_or(f64::INFINITY, |at| at - line.arrived_ms),
            all_ms: line.propagation_ms.unwrap_or(f64::INFINITY),
            late_ms: line.excess_ms,
        }
    }
}

/// Plays every row under every condition on all cores.
fn play_all(rows: &[Row], seeds: RangeInclusive<u64>) -> Vec<Vec<Cell>> {
    let per_cell = seeds.clone().count();
    let count = rows.len() * CONDITIONS.len() * per_cell;
    let runs: Vec<Mutex<Option<Run>>> = (0..count).map(|_| Mutex::new(None)).collect();
    let next = AtomicUsize::new(0);
    let work = || {
        loop {
            let place = next.fetch_add(1, Ordering::Relaxed);
            let Some(run) = runs.get(place) else { return };
            let (cell, seed) = (place / per_cell, seeds.start() + (place % per_cell) as u64);
            let row = &rows[cell / CONDITIONS.len()];
            let condition = &CONDITIONS[cell % CONDITIONS.len()];
            let plan = Plan {
                topology: row.topology,
                node: row.node.clone(),
                faults: condition.faults.to_vec(),
                target: condition.target,
                ..Plan::default()
            };
            *run.lock().expect("no holder panics") = Some(Run::of(&play(&plan, seed)));
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let runs = runs.into_iter().map(|run| run.into_inner().ok().flatten());
    let runs: Vec<Run> = runs.map(|run| run.expect("each was played")).collect();
    let cells = runs.chunks(per_cell).enumerate();
    let cells = cells.map(|(place, runs)| Cell::of(&CONDITIONS[place % CONDITIONS.len()], runs));
    let mut cells = cells.collect::<Vec<Cell>>().into_iter();
    rows.iter().map(|_| cells.by_ref().take(CONDITIONS.len()).collect()).collect()
}

/// A quantile of a sorted list of times.
fn time(sorted: &[f64], quantile: f64) -> String {
    match quantile_place(sorted.len(), quantile).map(|place| sorted[place]) {
        None => "–".into(),
        Some(ms) if ms.is_infinite() => "never".into(),
        Some(ms) => format!("{ms:.0}"),
    }
}

fn number(number: f64) -> String {
    format!("{number:.*}", if number < 10.0 { 2 } else { 1 })
}
