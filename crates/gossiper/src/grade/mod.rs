//! `gossiper grade`: judges the submissions of a class.
//!
//! Each submission gets a `gossiper check` in a process and a folder of its own, so whatever happens
//! there costs only one row of the table.

mod parts;
mod receipt;
mod row;
mod submission;
mod table;

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use clap::Args;
use gossiper_lab::check::Task;
use gossiper_lab::testbed::os;
use gossiper_lab::text::cut;

use self::row::{Grade, Grader, Row};
use self::submission::Submission;
use crate::check::progress::Progress;
use crate::check::{self, SearchArgs, TaskArg};
use crate::exit::{self, Failure, bad, crash};
use crate::flags::{positive, seconds};

/// Check the submissions of a class, and print a table of files and rules
///
///   gossiper grade --task rounds submissions/
///   gossiper grade --task rounds submissions/*.py --csv grades.csv
///
/// Each submission is judged as by `gossiper check --task`, in a temporary folder
/// and with limits on its time and its output. Its report and its saved failure
/// go to a folder of its own in store/grade/.
///
/// There is no sandbox: submissions run with your rights, and can read and change
/// your files. Use a container or a virtual machine for code that you don't trust.
#[derive(Args, Debug)]
#[command(verbatim_doc_comment, after_long_help = exit::CODES)]
pub(crate) struct GradeArgs {
    /// Programs, or folders with source files
    ///
    /// A folder is searched with its subfolders. A subfolder belongs to one student, whose program is
    /// the file named main, such as ann/main.py, or else the file that answers `init`.
    #[arg(required = true, value_name = "FILE|FOLDER")]
    paths: Vec<PathBuf>,

    /// The task that the submissions solve
    #[arg(long, value_enum, value_name = "TASK")]
    task: TaskArg,

    /// Also write the results to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,

    /// Also write the results to this file as CSV, for a spreadsheet
    #[arg(long, value_name = "FILE")]
    csv: Option<PathBuf>,

    /// The folder for reports and saved failures
    #[arg(long, value_name = "FOLDER", default_value = "store/grade")]
    out: PathBuf,

    /// How many submissions to check at once [default: the number of cores]
    #[arg(long, value_name = "N", value_parser = positive)]
    jobs: Option<usize>,

    /// How long the whole check of one submission may take
    #[arg(long, value_name = "SECONDS", default_value = "10m", value_parser = seconds)]
    timeout: Duration,

    #[command(flatten)]
    search: SearchArgs,
}

pub(crate) fn run(args: &GradeArgs) -> Result<u8, Failure> {
    let task = Task::from(args.task);
    let mut submissions = submission::find(&args.paths).map_err(bad)?;
    let receipts = receipt::remove(&mut submissions);
    let criteria = check::criteria(task).map_err(crash)?;
    let out = args.out.join(task.name());
    let failed = |path: &Path, error| {
        crash(format!("can't write {}: {error}; name another path", path.display()))
    };
    fs::create_dir_all(&out).map_err(|error| failed(&out, error))?;
    for path in args.json.iter().chain(&args.csv) {
        // In `--csv *.py`, the shell would make the first submission the output.
        if crate::program::source::Language::of(path).is_some() {
            return Err(bad(format!(
                "{} is a source file; --json and --csv need a file for the results",
                path.display()
            )));
        }
        // A wrong path must show now, and not after an hour of checks.
        File::options()
            .create(true)
            .append(true)
            .open(path)
            .map_err(|error| failed(path, error))?;
    }
    let is_interrupted = os::stop_requests().map_err(crash)?;

    let grader = Grader { args, criteria: &criteria, out: &out, is_interrupted: &is_interrupted };
    let jobs = args.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from));
    let rows = parts::rows(submissions, |some| grade_all(&grader, some, jobs));

    // If one output fails, the others still keep the results.
    let table = table::text(&criteria, &rows, receipts, &out);
    let mut written = io::stdout().write_all(table.as_bytes()).map_err(crash);
    for (path, text) in
        [(&args.json, table::json(task, &rows)), (&args.csv, table::csv(&criteria, &rows))]
    {
        if let Some(path) = path {
            written = fs::write(path, text).map_err(|error| failed(path, error)).and(written);
        }
    }
    written?;
    Ok(match rows.iter().all(|row| matches!(row.verdict, Grade::Pass | Grade::Warning)) {
        true => 0,
        false if is_interrupted.load(Ordering::Relaxed) => exit::UNDECIDED,
        false => exit::FAILED,
    })
}

/// Prints a note that may contain the names of students' files.
fn note(text: &str) {
    crate::flags::note(&cut(text, usize::MAX));
}

/// Returns a row for each submission, in their order.
fn grade_all(grader: &Grader<'_>, submissions: &[Submission], jobs: usize) -> Vec<Row> {
    if submissions.is_empty() {
        return Vec::new();
    }
    let (progress, next) = (Progress::start(), &AtomicUsize::new(0));
    let (sender, finished) = mpsc::channel();
    let mut rows = Vec::new();
    thread::scope(|scope| {
        for sender in vec![sender; jobs.min(submissions.len())] {
            scope.spawn(move || {
                loop {
                    let place = next.fetch_add(1, Ordering::Relaxed);
                    let Some(submission) = submissions.get(place) else { break };
                    // The receiver outlives this thread.
                    let _ = sender.send((place, grader.grade(submission)));
                }
            });
        }
        loop {
            progress.set(&format!("{} of {} submissions judged", rows.len(), submissions.len()));
            let Ok(row) = finished.recv() else { break };
            rows.push(row);
        }
    });
    rows.sort_by_key(|&(place, _)| place);
    rows.into_iter().map(|(_, row)| row).collect()
}
