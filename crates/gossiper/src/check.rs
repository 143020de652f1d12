//! `gossiper check`: plays cases to a node program, and checks the rules of the tasks.

use std::io;
use std::path::Path;
use std::process::ExitCode;

use clap::ValueEnum;
use gossiper_lab::check::{self, CaseFile, Options, Program, Scope, Task, Verdict};

use crate::cli::CheckArgs;
use crate::exit::{self, Failure, bad, crash};
use crate::program;

/// The course's cases as they were published. They require gossiper's numbering of messages.
// `cases/` here links to the project's, so that the package contains them.
const PUBLISHED: (&str, &str) = ("The course's cases", include_str!("../cases/seed.json"));
/// The same dialogues for nodes with any numbering.
const COURSE: (&str, &str) = ("The course's tasks", include_str!("../cases/course.json"));
const ANY_NODE: (&str, &str) = ("Every broadcast node", include_str!("../cases/any-node.json"));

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

pub(crate) fn run(args: &CheckArgs) -> ExitCode {
    exit::with(try_run(args))
}

fn try_run(args: &CheckArgs) -> Result<u8, Failure> {
    let (paths, words): (Vec<String>, Vec<String>) =
        args.program.iter().cloned().partition(|word| program::is_cases(word));
    let program = match program::named(args.bin.as_ref(), &words, &args.args).map_err(bad)? {
        Some(command) => Program::foreign(command),
        None => Program::own([program::own().map_err(crash)?, args.args.clone()].concat()),
    };
    let files = match paths.as_slice() {
        [] => built_in(args, &program),
        _ if args.task.is_some() => {
            return Err(bad("--task selects from the built-in cases; for files use --filter"));
        }
        paths => paths.iter().map(|path| CaseFile::load(Path::new(path))).collect(),
    };
    let files = files.map_err(bad)?;
    let options = Options {
        bytes: args.bytes,
        time_limit: args.time_limit,
        filter: args.filter.clone(),
        quick: paths.is_empty(),
    };
    let out = &mut io::stdout().lock();
    let summary = if paths.is_empty() {
        let mut scope = Scope::default();
        scope.task = args.task.map(Task::from);
        scope.samples_only = args.samples || wants_published(args, &program) && args.task.is_none();
        check::run_tasks(&files, &program, &options, scope, out)
    } else {
        check::run_files(&files, &program, &options, out)
    };
    let summary = summary.map_err(crash)?;
    Ok(match summary.verdict() {
        Verdict::Pass => 0,
        Verdict::Fail => exit::FAILED,
        Verdict::Unknown => exit::UNDECIDED,
    })
}

/// The published cases only suit gossiper itself, or a comparison byte for byte.
fn wants_published(args: &CheckArgs, program: &Program) -> bool {
    program.takes_flags || args.bytes
}

/// The cases for a program.
fn built_in(args: &CheckArgs, program: &Program) -> Result<Vec<CaseFile>, check::LoadError> {
    let sources =
        if wants_published(args, program) { &[PUBLISHED][..] } else { &[ANY_NODE, COURSE] };
    let load = |&(title, text): &(&str, &str)| {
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
    };
    sources.iter().map(load).collect()
}
