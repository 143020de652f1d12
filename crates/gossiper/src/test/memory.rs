//! Runs gossiper's own node in virtual time.

use clap::Parser as _;
use gossiper_lab::in_memory::Program;
use gossiper_maelstrom::{Instant, Session, Settings};

use crate::cli::{Cli, Command};

/// The settings of a node, parsed from the command line of `gossiper node`.
///
/// # Errors
///
/// If the arguments are invalid.
pub(super) fn settings<'a>(words: impl Iterator<Item = &'a str>) -> Result<Settings, String> {
    let cli = Cli::try_parse_from(words).map_err(|error| {
        // A real node would print this to its stderr.
        let text = error.to_string();
        format!("the arguments of the node: {}", text.trim_start_matches("error: ").trim_end())
    })?;
    match cli.command {
        Command::Node(args) => args.settings().map_err(|why| why.to_string()),
        _ => Err("only a node can be played".into()),
    }
}

/// The time at a node's start in ns. With it, messages are as long as those of real processes.
const INCARNATION: u64 = 1_800_000_000_000_000_000;

/// A node from one start to its end.
#[derive(Debug)]
pub(super) struct InMemory(Session);

impl InMemory {
    pub(super) fn new(settings: &Settings, starts: u64) -> Self {
        // Each start needs its own number, and each run the same ones.
        Self(Session::new(Settings { incarnation: INCARNATION + starts, ..settings.clone() }))
    }
}

impl Program for InMemory {
    fn on_line(&mut self, now: Instant, line: &[u8], out: &mut Vec<u8>) {
        self.0.on_line(now, line, out);
    }

    fn on_wakeup(&mut self, now: Instant, out: &mut Vec<u8>) {
        self.0.on_wakeup(now, out);
    }

    fn next_wakeup(&self) -> Option<Instant> {
        self.0.next_wakeup()
    }
}
