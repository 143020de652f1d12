//! `gossiper check`: plays cases to a node program, and checks the rules of the tasks.

#[cfg(target_family = "wasm")]
pub(crate) mod page;
pub(crate) mod progress;

use std::fs;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anstream::{AutoStream, ColorChoice};
use clap::{Args, ValueEnum};
use gossiper_lab::check::results::Criterion;
use gossiper_lab::check::{
    self, CaseFile, Layout, Options, Program, Rerun, Scope, Search, Task, Timing, Verdict,
};
use gossiper_lab::testbed::{Strays, is_executable};
use gossiper_lab::text::{counted, cut};

use self::progress::Progress;
use crate::exit::{self, Failure, bad, crash};
use crate::flags::{ClockArgs, seconds};
use crate::program;
use crate::program::source::Language;

/// The text of a file with cases. `build.rs` finds their folder.
macro_rules! cases {
    ($name:literal) => {
        include_str!(concat!("../", env!("GOSSIPER_CASES"), "/", $name))
    };
}

/// The course's cases as they were published. They require gossiper's numbering of messages.
const PUBLISHED: (&str, &str) = ("The course's cases", cases!("seed.json"));
/// The same dialogues for nodes with any numbering.
const COURSE: (&str, &str) = ("The course's tasks", cases!("course.json"));
const ANY_NODE: (&str, &str) = ("Every broadcast node", cases!("any-node.json"));
/// Where runs that break a rule are saved, beside the results of `gossiper test`.
const FAILURES: [&str; 2] = ["store", "check"];
/// The file in which a check leaves its results for `gossiper grade`.
pub(crate) const RESULTS: &str = "results.json";

/// Check a node against the course's four tasks, or your own cases
///
///   gossiper check main.py --task rounds    checks one task
///   gossiper check main.py                  checks the tasks that your node has started
///   gossiper check my-cases.json main.py    plays your own cases
///   gossiper check                          plays the samples to gossiper's node
///
/// First come the course's samples, each on a fresh process. With --task, a sample
/// is also piped in at once. Then copies of your program run in scenarios that are
/// generated from a seed, and the task's rules judge all that they send. Copies
/// of a Python program run in virtual time, so a failure repeats with its seed.
/// On Linux for x86-64, so does a Cargo package, and Go or JavaScript with --virtual.
///
///   FAIL  the node breaks a sample or a rule of the task
///   WARN  the course's judge may refuse the output, a request had to wait,
///         or an exception ended a thread
///   note  the node doesn't follow gossiper's advice
///   skip  the check didn't reach this rule, and says why
///
/// A terminal shows the first failure: its messages, your code, and the values
/// that the code read. The first broken rule is shrunk, and saved in store/check/.
/// Two commands show that run in a browser, and judge your program by it again.
///
/// A task is skipped if your node doesn't know its requests yet. With --task, the
/// exit code is then 2. To judge many files, use `gossiper grade`.
#[derive(Args, Debug)]
#[command(verbatim_doc_comment, after_long_help = exit::CODES)]
pub(crate) struct CheckArgs {
    /// Your node program and its arguments, and files with cases, whose names end in .json
    ///
    /// The program is a file, or a command in quotes such as "python3 node.py". A source file in
    /// Python, JavaScript, Ruby, Go, or Java runs as it is. Without a program,
    /// gossiper's own node is checked. Without files, the built-in cases are played.
    #[arg(value_name = "PROGRAM|CASES.json", value_parser = program::word)]
    program: Vec<String>,

    /// Check only one of the course's tasks
    #[arg(long, value_enum, value_name = "TASK")]
    task: Option<TaskArg>,

    #[command(flatten)]
    search: SearchArgs,

    /// End the check of a task at its first failure, instead of judging the other rules too
    #[arg(long)]
    fail_fast: bool,

    /// List the samples and rules that pass, which a terminal otherwise only counts
    #[arg(long)]
    list_passed: bool,

    /// Describe every failure, warning, and note in full; a terminal otherwise shows only the first failure
    #[arg(long)]
    show_all: bool,

    /// Play a saved failure to your program again, and judge it by the rule that it broke
    ///
    /// The exit code is 1 while the rule is broken, and 0 once it is kept. The saved clock and time
    /// limit apply, unless you give others.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["task", "filter", "bytes", "samples", "seed", "seeds"])]
    rerun: Option<PathBuf>,

    /// With --rerun, show all that the nodes write to stderr in the saved scenario
    #[arg(long)]
    log_stderr: bool,

    // `gossiper grade` sets this: the folder for the saved run and the results.
    #[arg(long, hide = true)]
    grade_into: Option<PathBuf>,

    /// Play only cases whose task or name contains this
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,

    /// Compare byte for byte instead of by JSON value
    #[arg(long)]
    bytes: bool,

    /// The node program, as in Maelstrom; the same as PROGRAM
    #[arg(long, value_name = "CMD")]
    bin: Option<String>,

    /// Further arguments for the node program, including flags that `gossiper check` has too
    #[arg(last = true, value_name = "ARGS")]
    args: Vec<String>,
}

/// The flags that `check` and `grade` share.
#[derive(Args, Debug)]
pub(crate) struct SearchArgs {
    /// Also fail a node for warnings, and for not following gossiper's advice
    ///
    /// A wait whose cause is unknown remains a warning.
    #[arg(long)]
    strict: bool,

    /// Play the samples alone, without watching what copies of the program send each other
    #[arg(long)]
    samples: bool,

    /// Generate the scenarios from this seed
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = seed)]
    seed: u64,

    /// How many seeds to try, from --seed on
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = seeds)]
    seeds: u64,

    /// Report a scenario that fails as it is, without shrinking it
    #[arg(long)]
    no_shrink: bool,

    /// How long a case may take, such as 5, 5s, or 2m, unless it has a limit of its own
    ///
    /// The check also waits this long for a node's next timed round, and a quarter of it, but at least
    /// 2.5 s, for anything that a node should do at once.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
    time_limit: Duration,

    #[command(flatten)]
    clock: ClockArgs,
}

impl SearchArgs {
    /// The same flags for a command line.
    pub(crate) fn words(&self) -> Vec<String> {
        let &Self { strict, samples, seed, seeds, no_shrink, time_limit, clock } = self;
        let switches = [("--strict", strict), ("--samples", samples), ("--no-shrink", no_shrink)];
        let mut words = vec![
            format!("--seed={seed}"),
            format!("--seeds={seeds}"),
            format!("--time-limit={}ms", time_limit.as_millis()),
        ];
        words.extend(
            switches.iter().filter(|(_, is_on)| *is_on).map(|(flag, _)| (*flag).to_owned()),
        );
        words.extend(clock.words().map(str::to_owned));
        words
    }
}

/// A task of the course on gossip protocols.
#[derive(ValueEnum, Clone, Copy, Debug)]
pub(crate) enum TaskArg {
    /// Push new values to random peers
    Fanout,
    /// Gossip in periodic rounds
    Rounds,
    /// Bypass failed nodes of a tree
    Failure,
    /// Combine tree and gossip
    Hybrid,
}

impl From<TaskArg> for Task {
    fn from(arg: TaskArg) -> Self {
        match arg {
            TaskArg::Fanout => Self::Fanout,
            TaskArg::Rounds => Self::Rounds,
            TaskArg::Failure => Self::Failure,
            TaskArg::Hybrid => Self::Hybrid,
        }
    }
}

fn seed(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("write a whole number from 0 to {}", u64::MAX))
}

fn seeds(text: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|&number| number > 0);
    number.ok_or_else(|| format!("write a whole number from 1 to {}", u64::MAX))
}

pub(crate) fn run(args: &CheckArgs) -> ExitCode {
    exit::with(args.rerun.as_deref().map_or_else(|| try_run(args), |file| rerun(args, file)))
}

fn rerun(args: &CheckArgs, file: &Path) -> Result<u8, Failure> {
    let mut saved = Rerun::open(file).map_err(bad)?;
    if args.log_stderr {
        saved.log = Some(|line| _ = writeln!(io::stderr().lock(), "{line}"));
    }
    let command = program::named(args.bin.as_ref(), &args.program, &args.args).map_err(bad)?;
    // A file must not choose a program, and gossiper's own node would only pass.
    let command =
        command.ok_or_else(|| bad("name your program: gossiper check --rerun FILE PROGRAM"))?;
    let (SearchArgs { time_limit, clock, .. }, mut options) = (&args.search, Options::default());
    options.time_limit =
        if *time_limit == options.time_limit { saved.time_limit() } else { *time_limit };
    let timing = (clock.real_time || clock.is_virtual()).then(|| clock.timing());
    let (_strays, progress) = (Strays::adopt(), Progress::start());
    let search = Search {
        timing: timing.unwrap_or_else(|| saved.timing()).in_any_language(),
        // In a terminal, the log would continue the line that shows the progress.
        progress: &|text| progress.set(if args.log_stderr { "" } else { text }),
        layout: Layout { hides_passes: false, ..layout(args) },
        ..Search::default()
    };
    let program = Program::foreign(command);
    let results = saved.judge(&program, &options, search, &mut stdout());
    let results =
        results.map_err(|error| clock.failure(&program::shown(&program.command), error))?;
    Ok(exit_code(results.verdict()))
}

fn try_run(args: &CheckArgs) -> Result<u8, Failure> {
    if args.log_stderr {
        return Err(bad(
            "--log-stderr shows the log of one saved failure: check without it, and then add it to the command after \"Run it again\"",
        ));
    }
    let (paths, words): (Vec<String>, Vec<String>) =
        args.program.iter().cloned().partition(|word| program::is_cases(word));
    let named: Vec<&Path> = args.bin.iter().chain(&words).map(Path::new).collect();
    let program = match program::named(args.bin.as_ref(), &words, &args.args).map_err(bad)? {
        Some(command) => Program::foreign(command),
        None => Program::own([program::own().map_err(crash)?, args.args.clone()].concat()),
    };
    let files = match paths.as_slice() {
        [] => built_in(args, &program),
        _ if args.task.is_some() => {
            return Err(bad("--task selects from the built-in cases; for files use --filter"));
        }
        _ if args.search.clock.is_virtual() => {
            return Err(bad(
                "cases from files always run in real time; leave out --virtual and --races",
            ));
        }
        paths => paths.iter().map(|path| CaseFile::load(Path::new(path))).collect(),
    };
    let files = files.map_err(bad)?;
    let options = Options {
        bytes: args.bytes,
        time_limit: args.search.time_limit,
        filter: args.filter.clone(),
        quick: paths.is_empty(),
    };
    let _strays = Strays::adopt();
    let out = &mut stdout();
    let verdict = if paths.is_empty() {
        let published = load(&PUBLISHED).map_err(bad)?;
        let mut scope = Scope::default();
        scope.task = args.task.map(Task::from);
        scope.samples_only =
            args.search.samples || wants_published(args, &program) && args.task.is_none();
        let progress = Progress::start();
        let folder = args.grade_into.clone().unwrap_or_else(|| PathBuf::from_iter(FAILURES));
        let search = Search {
            seed: args.search.seed,
            seeds: args.search.seeds,
            shrinks: !args.search.no_shrink,
            is_strict: args.search.strict,
            fails_fast: args.fail_fast,
            layout: layout(args),
            timing: timing(args, &program),
            published: Some(&published.cases),
            rerun: None,
            folder: Some(&folder),
            listener: &|_| {},
            progress: &|text| progress.set(text),
        };
        let results = check::run_tasks(&files, &program, &options, scope, search, out);
        if let (Ok(results), Some(folder)) = (&results, &args.grade_into) {
            fs::write(folder.join(RESULTS), serde_json::to_vec(results).map_err(crash)?)
                .map_err(crash)?;
        }
        results
            .map(|it| it.verdict())
            .map_err(|error| args.search.clock.failure(&program::shown(&program.command), error))
    } else {
        check::run_files(&files, &program, &options, out).map(|it| it.verdict()).map_err(crash)
    };
    if let Some(warning) = unjudged(&named, args.task) {
        writeln!(out, "  WARNING: {warning}").map_err(crash)?;
    }
    verdict.map(exit_code)
}

/// The clock of the search. One thread at a time hides data races, such as Go's crash on an unlocked
/// map. Rust's compiler rules those out, so only Rust is supervised without being asked.
fn timing(args: &CheckArgs, program: &Program) -> Timing {
    let clock = args.search.clock;
    let is_wanted = clock.is_virtual() || program::is_built_by_cargo(&program.command);
    // A grade must not depend on whether the grader's system allows tracing.
    match is_wanted && args.grade_into.is_none() {
        true => clock.timing().in_any_language(),
        false => clock.timing(),
    }
}

/// A terminal gets one screen, and a pipe or a file gets everything.
fn layout(args: &CheckArgs) -> Layout {
    let is_brief = io::stdout().is_terminal() && !args.show_all;
    let has_color = AutoStream::choice(&io::stdout()) != ColorChoice::Never;
    Layout { is_brief, has_color, hides_passes: is_brief && !args.list_passed }
}

/// Stdout, where escape sequences work. The older console of Windows must be asked for that.
fn stdout() -> AutoStream<io::StdoutLock<'static>> {
    AutoStream::always_ansi(io::stdout().lock())
}

fn exit_code(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Pass => 0,
        Verdict::Fail => exit::FAILED,
        Verdict::Unknown => exit::UNDECIDED,
    }
}

/// A warning if the user seems to have named several programs, as in `gossiper check *.py`.
fn unjudged(words: &[&Path], task: Option<TaskArg>) -> Option<String> {
    let (first, rest) = words.split_first()?;
    let task = task.map_or("TASK", |task| Task::from(task).name());
    if first.is_dir() && !program::is_package(first) {
        return Some(format!(
            "To judge the files in a folder, run: gossiper grade --task {task} FOLDER"
        ));
    }
    // In `/usr/bin/python3 main.py`, the second file is a true argument.
    let is_alike = |other: &&&Path| match Language::of(first) {
        Some(_) => other.is_file() && Language::of(other).is_some(),
        None if program::is_rust(first) => program::is_rust(other),
        None => {
            is_executable(first) && is_executable(other) && first.extension() == other.extension()
        }
    };
    let others: Vec<_> = rest.iter().filter(is_alike).collect();
    let [first, second] = [first, *others.first()?].map(|it| cut(&it.to_string_lossy(), 200));
    let others = match others.len() {
        1 => format!("{second} became its argument"),
        count => format!("{second} and {} became its arguments", counted(count - 1, "more file")),
    };
    Some(format!(
        "Only {first} was judged; {others}. To judge many files, run: gossiper grade --task {task} FILE..."
    ))
}

/// Everything that a solution of a task is judged by, in the order of the report.
pub(crate) fn criteria(task: Task) -> Result<Vec<Criterion>, check::LoadError> {
    let file = load(&COURSE)?;
    let samples = file.cases.iter().filter(|case| case.task == task.name()).enumerate();
    Ok(samples.map(|(place, case)| Criterion::sample(place, case)).chain(task.rules()).collect())
}

/// The published cases only suit gossiper itself, or a comparison byte for byte.
fn wants_published(args: &CheckArgs, program: &Program) -> bool {
    program.takes_flags || args.bytes
}

/// The cases for a program.
fn built_in(args: &CheckArgs, program: &Program) -> Result<Vec<CaseFile>, check::LoadError> {
    let sources =
        if wants_published(args, program) { &[PUBLISHED][..] } else { &[ANY_NODE, COURSE] };
    sources.iter().map(load).collect()
}

fn load(&(title, text): &(&str, &str)) -> Result<CaseFile, check::LoadError> {
    let mut file = CaseFile::parse(Path::new(title), text)?;
    for case in &mut file.cases {
        // The published cases have the course's numbers.
        let task = match case.task.as_str() {
            "3-2-1" => Task::Fanout,
            "3-2-3" => Task::Rounds,
            "3-3-2" => Task::Failure,
            "3-3-3" => Task::Hybrid,
            _ => continue,
        };
        case.task = task.name().to_owned();
    }
    Ok(file)
}
