//! `gossiper compare` on a terminal: prints the table, and writes the page with the chart.

use std::fs;
use std::io::{self, IsTerminal, Write as _, stderr, stdout};
use std::path::Path;
use std::process::ExitCode;

use gossiper_lab::compare::Design;
use gossiper_lab::text::counted;

use super::plan::Plan;
use super::{CompareArgs, runner, table};
use crate::cli::command_line;
use crate::exit::{self, Failure, crash};
use crate::flags::note;

/// By default, at most this many runs take place at a time, with at most this many nodes in all.
const JOBS: usize = 8;
const NODES_AT_A_TIME: usize = 100;
/// In virtual time, only memory limits the nodes. So many take less than 1 GB.
const VIRTUAL_NODES_AT_A_TIME: usize = 300;

/// Runs the command.
pub(crate) fn run(args: &CompareArgs) -> ExitCode {
    exit::with(try_run(args))
}

fn try_run(args: &CompareArgs) -> Result<u8, Failure> {
    let plan = Plan::new(args)?;
    let (design, jobs) = (&plan.design, plan.jobs());
    let nodes = jobs.iter().map(|job| job.setting.nodes).max().unwrap_or(1);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = match args.jobs {
        Some(jobs) => jobs as usize,
        None if args.clock.is_virtual() => (VIRTUAL_NODES_AT_A_TIME / nodes).clamp(1, cores),
        None => (NODES_AT_A_TIME / nodes).clamp(1, JOBS),
    };
    let clock = args.clock.clock().name();
    let unwritable = |error| crash(format!("cannot write {}: {error}", args.report.display()));
    // A comparison takes a while, so a path that can't be written is refused before it.
    try_writing(&args.report).map_err(unwritable)?;
    let _ = writeln!(stderr(), "{}, in {clock} time", describe(design, jobs.len(), args.seeds));
    let stop = gossiper_lab::testbed::os::interrupts().map_err(crash)?;
    let outcomes = runner::play_all(design, &jobs, threads.min(jobs.len()), args.clock, &stop)?;

    let comparison = plan.comparison(&outcomes, command_line(None));
    let is_piped = !stdout().is_terminal();
    let text = match args.json {
        true => serde_json::to_string(&comparison).map_err(crash)?,
        false => {
            format!("\n{}\nchart  {}", table::text(&comparison, is_piped), args.report.display())
        }
    };
    // If the reader is gone, that isn't an error.
    let _ = writeln!(anstream::stdout().lock(), "{text}");
    fs::write(&args.report, comparison.page().map_err(crash)?).map_err(unwritable)?;
    let played = outcomes.iter().flatten().count();
    if played < jobs.len() {
        note(&format!("interrupted: the figures rest on {played} of {} runs", jobs.len()));
        return Ok(exit::UNDECIDED);
    }
    Ok(if outcomes.iter().flatten().any(Result::is_err) { exit::CRASHED } else { 0 })
}

/// Creates the folder of a file, and checks that the file can be written, without changing it.
fn try_writing(file: &Path) -> io::Result<()> {
    file.parent().map_or(Ok(()), fs::create_dir_all)?;
    let is_new = fs::symlink_metadata(file).is_err();
    fs::File::options().create(true).append(true).open(file)?;
    if is_new { fs::remove_file(file) } else { Ok(()) }
}

/// Describes the runs before they start.
fn describe(design: &Design, runs: usize, seeds: u64) -> String {
    format!(
        "{} of {} s, {} per row: {}, {} ms between nodes, {}",
        counted(runs, "run"),
        design.time_limit.as_secs_f64(),
        counted(seeds as usize, "seed"),
        counted(design.values as usize, "value"),
        design.latency_ms,
        design.topology.map_or("no topology", |topology| topology.name()),
    )
}
