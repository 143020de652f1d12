//! `gossiper play`: a small cluster and a prompt to talk to it.
//!
//! [`command`] parses what the user types at the [`prompt`] or clicks in the [`web`] page, and a
//! [`session`] carries it out on a cluster. A [`story`] describes how values travel. It reads the
//! cluster's stream of events, in which each message has its meaning. The [`journal`] keeps the
//! recent events for the page and for `save`, with their [`findings`]. The prompt runs in the main
//! thread, because it must restore the terminal at the end.

mod command;
mod experiment;
mod findings;
mod journal;
#[cfg(target_family = "wasm")]
pub(crate) mod page;
mod prompt;
mod session;
mod shape;
mod story;
mod web;

use std::io::{IsTerminal as _, Write as _, stdin, stdout};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use clap::{Args, ValueEnum as _};
use gossiper_lab::network::Latency;
use gossiper_lab::recording::Recording;
use rustyline::ExternalPrinter as _;

use self::command::{Names, Nodes};
use self::journal::Journal;
use self::prompt::Prompt;
use self::session::{Inputs, Print, Session};
use self::shape::Shape;
use crate::exit::{self, Failure, bad};
use crate::flags::{ClockArgs, StrategyArg};
use crate::program;

/// The lines of a script that are read before their turn.
const LINES_AHEAD: usize = 1024;

/// Start a small cluster and talk to it
///
/// The nodes are real processes on a simulated network. Type `help` at the prompt
/// to see what you can do, or write commands into a file:
///
///   gossiper play
///   gossiper play < script.txt
///   gossiper play ./node.py --topology line
///   gossiper play --web ./node.py
#[derive(Args, Debug)]
#[command(verbatim_doc_comment, after_long_help = exit::CODES)]
pub(crate) struct PlayArgs {
    /// The number of nodes, n1 to nN, at most 50; or n0..n4 for Maelstrom's names
    #[arg(long, visible_alias = "node-count", value_name = "N", default_value = "5")]
    nodes: Nodes,

    /// The neighbors that `topology` gives each node: line, grid, tree or tree2, tree3, tree4, total, none
    #[arg(long, default_value = "tree2")]
    topology: Shape,

    /// Latency between nodes in whole ms: a mean such as 100 or 2s, a range such as 10..50, or `world`
    #[arg(long, value_name = "MS", default_value = "100")]
    latency: Latency,

    /// How values spread
    #[arg(long, value_enum, default_value_t = StrategyArg::Hybrid, conflicts_with_all = ["program", "bin"])]
    strategy: StrategyArg,

    /// The node program, and arguments for it; without one, gossiper's own node
    ///
    /// The program is a file, or a command in quotes such as "python3 node.py".
    #[arg(value_name = "PROGRAM", value_parser = program::word)]
    program: Vec<String>,

    /// The node program, as in Maelstrom; the same as PROGRAM
    #[arg(long, value_name = "FILE")]
    bin: Option<String>,

    /// Further arguments for the node program, including flags that `gossiper play` has too
    #[arg(last = true, value_name = "ARGS")]
    args: Vec<String>,

    /// Fix latencies, losses, and the random choices of gossiper's own nodes [default: 1]
    ///
    /// If you give a seed, it also fixes the random choices of a program in virtual time.
    #[arg(long, value_name = "N")]
    seed: Option<u64>,

    /// Show the session in a browser too; the server listens only on this machine
    #[arg(long)]
    web: bool,

    /// The port of the page on 127.0.0.1 [default: any free port]
    #[arg(long, value_name = "PORT", requires = "web")]
    web_port: Option<u16>,

    /// Also admit a browser that reaches that port through a forward at this address, such as
    /// https://lab.example.org
    #[allow(rustdoc::bare_urls, reason = "the help shows this address as it is")]
    #[arg(long, value_name = "URL", requires = "web")]
    web_origin: Option<web::Origin>,

    /// Open the page at a trace that `gossiper check` or the command `save` has written, or at the
    /// folder of a run of `gossiper test`
    #[arg(long, value_name = "FILE", requires = "web")]
    recording: Option<PathBuf>,

    #[command(flatten)]
    clock: ClockArgs,
}

impl PlayArgs {
    fn seed(&self) -> u64 {
        self.seed.unwrap_or(1)
    }

    /// Whether the nodes are gossiper's own.
    fn is_own(&self) -> bool {
        self.bin.is_none() && self.program.is_empty()
    }
}

/// The script of the opened recording, or why `replay` is refused.
fn replay(args: &PlayArgs, opened: Option<&Recording>) -> Result<Vec<String>, String> {
    let no_file = "no recording is open; start with: gossiper play --web --recording FILE";
    let opened = opened.ok_or(no_file)?;
    // A file must not choose a program, and another program's replay would mislead.
    if args.is_own() && !opened.head.is_own() {
        let why = "this is the recording of another program than gossiper's own node. To replay \
                   it, name that program: gossiper play --web --recording FILE PROGRAM";
        return Err(why.into());
    }
    Ok(opened.script.clone())
}

/// The command that starts a node.
fn node_command(args: &PlayArgs, strategy: StrategyArg) -> Result<Vec<String>, String> {
    if let Some(command) = program::named(args.bin.as_ref(), &args.program, &args.args)? {
        return Ok(command);
    }
    let strategy = strategy.to_possible_value().expect("no strategy is hidden");
    let seed = args.seed().to_string();
    let flags = ["--seed", &seed, "--strategy", strategy.get_name()].map(String::from);
    Ok([program::own()?, flags.into(), args.args.clone()].concat())
}

pub(crate) fn run(args: &PlayArgs) -> ExitCode {
    exit::with(try_run(args))
}

fn try_run(args: &PlayArgs) -> Result<u8, Failure> {
    let opened = args.recording.as_deref().map(Recording::open).transpose().map_err(bad)?;
    let listen = || web::listen(args.web_port.unwrap_or(0), args.web_origin.clone());
    let server = args.web.then(listen).transpose()?;
    let names = Names::new(args.nodes, args.is_own());
    let is_terminal = stdin().is_terminal() && stdout().is_terminal();
    let (prompt, print): (_, Print) = match is_terminal.then(|| Prompt::open(&names)) {
        Some(Ok((prompt, mut printer))) => {
            (Some(prompt), Box::new(move |text| drop(printer.print(shown(text)))))
        }
        _ => (None, Box::new(say)),
    };
    let session = Session::start(args, names, opened.as_ref(), prompt.is_none(), print)?;
    let opened = opened.map(Journal::of).transpose().map_err(bad)?;
    let (clicker, clicks) = mpsc::channel();
    if let Some(server) = server {
        say(&server.directions());
        if prompt.is_none() {
            say("Ctrl-C stops the server.");
        }
        server.serve(Arc::clone(session.shared()), opened, clicker);
    }
    let is_stopped = &AtomicBool::new(false);
    let Some(prompt) = prompt else {
        let (sender, lines) = mpsc::sync_channel(LINES_AHEAD);
        // The script may end while this thread still waits for a line.
        thread::spawn(move || prompt::read_script(|line| sender.send(line).is_ok()));
        return session.run(&Inputs { lines, clicks, is_stopped });
    };
    let (sender, lines) = mpsc::channel();
    thread::scope(|scope| {
        let session = scope.spawn(move || session.run(&Inputs { lines, clicks, is_stopped }));
        prompt.read(|line| sender.send(line).is_ok(), || is_stopped.store(true, Ordering::Relaxed));
        drop(sender);
        session.join().expect("the session does not panic")
    })
}

/// Escapes control characters, so that a node can't send commands to the terminal.
fn shown(text: &str) -> String {
    gossiper_text::escape::lines(text.as_bytes()) + "\n"
}

/// Prints to stdout. If its reader is gone, that isn't an error.
fn say(text: &str) {
    let _ = stdout().lock().write_all(shown(text).as_bytes());
}
