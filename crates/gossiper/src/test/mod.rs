//! `gossiper test`: plays a run, and prints the results.

mod args;
mod challenge;
mod folder;
mod kills;
mod memory;
mod outcome;
mod plan;
mod progress;
mod session;
mod summary;
mod whole;

use std::io::{Write as _, stderr};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use gossiper_lab::challenge::Challenge;
use gossiper_lab::load::Workload;
use gossiper_lab::recording::NODES_MAX;
use gossiper_lab::testbed;
use gossiper_lab::verdict::Verdict;
use gossiper_maelstrom::Settings;

pub(crate) use self::args::TestArgs;
use self::challenge::ChallengeArg;
use self::progress::Progress;
use self::session::{Played, Session};
use crate::exit::{self, Failure, bad, crash};
use crate::flags::note;
use crate::program;

/// Runs the command.
pub(crate) fn run(args: &TestArgs) -> ExitCode {
    exit::with(try_run(args))
}

fn try_run(args: &TestArgs) -> Result<u8, Failure> {
    let seed = match args.seed {
        Some(seed) => seed,
        // A short seed is easy to repeat, and there are enough of them.
        None => u64::from(getrandom::u32().map_err(crash)?),
    };
    let program = Program::of(args, seed).map_err(bad)?;
    for flag in args.maelstroms_flags() {
        note(&format!("gossiper test doesn't have Maelstrom's {flag}, so your nodes get it"));
    }
    match args.challenge {
        Some(ChallengeArg::Whole) => whole::run(args, &program, seed),
        _ => run_once(args, &program, seed),
    }
}

fn run_once(args: &TestArgs, program: &Program, seed: u64) -> Result<u8, Failure> {
    let config = plan::config(args, seed)?;
    let is_published = args.challenge.is_none()
        && plan::deviations(args, &config, ChallengeArg::Broadcast(Challenge::EfficientI))
            .is_empty();
    let session = Session::new(args, program, program.hosted(args)?, config)?;
    say(&summary::head(&session.config, args.workload(), &session.about, args.clock.clock()));

    let interrupted = testbed::os::interrupts().map_err(crash)?;
    let mut progress = Progress::new(&session.config);
    // Print the folder only after the nodes have started, because it is removed if they can't.
    let mut place = Some(format!("results in {}", session.folder.path().display()));
    let played = session.play(&interrupted, &mut |report| {
        if let Some(place) = place.take() {
            say(&place);
        }
        progress.on(&report);
    });
    progress.finish();
    let played = played?;
    played.save()?;

    let Played { results, files, folder } = played;
    folder.prune_store(args.keep);
    let after = match results.figures.valid {
        Verdict::Invalid if results.plan.nodes.len() <= NODES_MAX => {
            format!("watch   {}", args.watch_command(folder.path()))
        }
        Verdict::Valid if is_published => outcome::published(&results),
        _ => String::new(),
    };
    say(&summary::tail(&results, &files, folder.path(), &after));
    let code = session::exit_code(&results);
    if code == 0 && program.may_hide_races(args) {
        say(outcome::RACES);
    }
    if files.blames_machine(&results) {
        program.recommend_virtual_time(args, &interrupted);
    }
    Ok(code)
}

/// The program that the nodes run.
struct Program {
    /// The program and its arguments.
    command: Vec<String>,
    /// The program as the user typed it.
    shown: String,
    /// The settings of nodes in virtual time.
    in_memory: Option<Settings>,
}

impl Program {
    fn of(args: &TestArgs, seed: u64) -> Result<Self, String> {
        let Some(command) = program::named(args.bin.as_ref(), &args.program, &args.args)? else {
            return Self::own(args, seed);
        };
        let shown = program::shown(&command)
            + if args.clock.is_virtual() { ", in virtual time" } else { "" };
        Ok(Self { command, shown, in_memory: None })
    }

    /// Whether virtual time chooses one order of the program's threads. Nodes in memory have no threads.
    fn may_hide_races(&self, args: &TestArgs) -> bool {
        args.clock.is_virtual() && self.in_memory.is_none()
    }

    /// After a run for which the machine was too slow, names the flag that avoids this, if the program can run with it.
    fn recommend_virtual_time(&self, args: &TestArgs, interrupted: &AtomicBool) {
        // The results are saved, and a rehearsal may take long. With this flag set, the next Ctrl-C ends the process.
        if interrupted.swap(true, Ordering::Relaxed) {
            return;
        }
        let program = testbed::Program::new(self.command.clone()).with_supervisor(true);
        let is_own = args.bin.is_none() && args.program.is_empty();
        // A refused program may leave processes behind.
        let _strays = testbed::Strays::adopt();
        let would_work = if is_own { !args.log_stderr } else { program.rehearsed().is_ok() };
        if would_work {
            say(outcome::VIRTUAL);
        }
    }

    /// The program under the chosen clock.
    fn hosted(&self, args: &TestArgs) -> Result<testbed::Program, Failure> {
        match self.in_memory {
            Some(_) => Ok(testbed::Program::new(self.command.clone())),
            None => args.clock.program(self.command.clone(), &program::shown(&self.command)),
        }
    }

    fn own(args: &TestArgs, seed: u64) -> Result<Self, String> {
        let workload = args.workload();
        let does = match workload {
            Workload::Broadcast => None,
            Workload::Echo => Some("echoes"),
            Workload::UniqueIds => Some("generates ids"),
        };
        if let Some(does) = does {
            return Err(format!(
                "this program's own node only does broadcast: give a node program that {does}, as \
                 in: gossiper test -w {workload} ./node.py"
            ));
        }
        let mut command = program::own()?;
        command.extend(["--seed".into(), seed.to_string()]);
        command.extend(args.args.iter().cloned());
        let mut shown = format!("gossiper node {}", args.args.join(" ")).trim_end().to_owned();
        let mut in_memory = None;
        if args.clock.races {
            return Err("--races is for Python programs: name one, such as node.py".into());
        }
        if args.clock.is_virtual() {
            if args.log_stderr {
                return Err("--log-stderr cannot be used with --virtual for gossiper's own node, \
                            which then runs in memory"
                    .into());
            }

            let words = std::iter::once("gossiper").chain(command[1..].iter().map(String::as_str));
            in_memory = Some(memory::settings(words)?);
            shown.push_str(", in virtual time");
        }
        Ok(Self { command, shown, in_memory })
    }
}

/// Prints to stdout, in color if it is a terminal and NO_COLOR isn't set. If its reader is gone,
/// that isn't an error.
fn say(text: &str) {
    let _ = writeln!(anstream::stdout().lock(), "{text}");
}

fn say_err(text: &str) {
    let _ = writeln!(stderr().lock(), "{text}");
}
