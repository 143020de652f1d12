//! The command line. The comments are the help texts.

use std::io::Write as _;
use std::time::Duration;

use clap::builder::styling::Style;
use clap::{Args, Parser, Subcommand, ValueEnum};
use log::LevelFilter;

use crate::check::CheckArgs;
use crate::compare::CompareArgs;
use crate::exit;
use crate::flags::{StrategyArg, duration, duration_or_zero, note, positive};
use crate::play::PlayArgs;
use crate::serve::ServeArgs;
use crate::sim::SimArgs;
use crate::test::TestArgs;

/// Shown below the help of commands with short times.
pub(crate) const TIMES: &str = "A TIME has a unit, as in 100ms, 2s, or 1m.";

/// Shown below the long help of such commands.
pub(crate) fn times_and_codes() -> String {
    format!("{TIMES}\n\n{}", exit::CODES)
}

/// The top of the help. The first command writes the files that the others name.
const FIRST_STEPS: &str = "  \
  gossiper examples                 Write starters and solutions, in Python and Rust
  gossiper check examples/starter.py --task fanout
                                    See what the starter lacks for task 1
  gossiper play examples/fanout.py  Run five nodes; then type: n1 broadcast 42
";

const ABOUT_NODES: &str = "\
A node is a program in any language that speaks Maelstrom's protocol: one JSON
object per line, on stdin and stdout. Without a command, input from a file or a
pipe goes to `gossiper node`.";

/// Shown on a terminal by `gossiper` without arguments.
pub(crate) fn first_steps() -> String {
    format!(
        "gossiper runs and tests broadcast nodes. Start here:\n\n{FIRST_STEPS}\n{ABOUT_NODES}\n\n\
         All commands: gossiper --help\n"
    )
}

fn help_template() -> String {
    let heading = Style::new().bold().underline();
    format!(
        "{{about-with-newline}}\n{heading}Start here:{heading:#}\n{FIRST_STEPS}\n\
         {{usage-heading}} {{usage}}\n\n{{all-args}}{{after-help}}"
    )
}

/// Learn gossip protocols, and test your own broadcast node
#[derive(Parser, Debug)]
#[command(name = "gossiper", version, max_term_width = 100, help_template = help_template())]
#[command(after_help = ABOUT_NODES, after_long_help = format!("{ABOUT_NODES}\n\n{}", exit::CODES))]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Names the flags on the command line that are only accepted for old scripts.
    pub(crate) fn note_idle_flags(&self) {
        let flags = match &self.command {
            Command::Node(args) => vec![("--without", !args.without.is_empty())],
            Command::Sim(args) => {
                vec![("--overlay", args.overlay.is_some()), ("--warmup", args.warmup.is_some())]
            }
            _ => Vec::new(),
        };
        for (flag, _) in flags.into_iter().filter(|(_, is_given)| *is_given) {
            note(&format!("{flag} no longer changes anything"));
        }
    }
}

/// Prints clap's error or help. The standard library's words about a number don't say what to write
/// instead, so this replaces them, whichever flag takes the number.
pub(crate) fn print_error(error: &clap::Error) -> std::io::Result<()> {
    use std::num::{IntErrorKind, ParseFloatError, ParseIntError};

    let Some(cause) = std::error::Error::source(error) else { return error.print() };
    let advice = match cause.downcast_ref::<ParseIntError>().map(ParseIntError::kind) {
        Some(IntErrorKind::PosOverflow) => "the number is too large",
        Some(IntErrorKind::Zero) => "write a whole number from 1 on",
        Some(_) => "write a whole number, such as 3",
        None if cause.is::<ParseFloatError>() => "write a number, such as 0.5",
        None => return error.print(),
    };
    let text = error.render().ansi().to_string().replace(&cause.to_string(), advice);
    anstream::stderr().write_all(text.as_bytes())
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    Examples(crate::examples::ExamplesArgs),
    Check(CheckArgs),
    Play(PlayArgs),
    Test(TestArgs),
    Compare(CompareArgs),
    Grade(crate::grade::GradeArgs),
    Serve(ServeArgs),
    Sim(SimArgs),
    Node(NodeArgs),
    #[command(hide = true)]
    Run(crate::program::build::RunArgs),
    /// Write the man pages into a folder, for packages
    #[command(hide = true)]
    ManPages {
        folder: std::path::PathBuf,
    },
    /// Print a script that completes commands and flags in your shell
    ///
    /// For example, add this line to ~/.bashrc:
    ///
    ///   eval "$(gossiper completions bash)"
    ///
    /// or to ~/.zshrc, after compinit:
    ///
    ///   eval "$(gossiper completions zsh)"
    ///
    /// or to ~/.config/fish/config.fish:
    ///
    ///   gossiper completions fish | source
    #[command(verbatim_doc_comment)]
    Completions {
        /// Your shell
        #[arg(value_enum)]
        shell: clap_complete::Shell,
    },
}

/// Run gossiper's own node on stdin and stdout
///
/// The node reads and writes one JSON message per line, and logs to stderr. It
/// ends when stdin ends.
///
/// To try it by hand, paste these lines. They start a cluster of one node, give
/// it a value, and ask for all values:
///
/// {"src":"c","dest":"n","body":{"type":"init","msg_id":1,"node_id":"n","node_ids":["n"]}}
/// {"src":"c","dest":"n","body":{"type":"broadcast","msg_id":2,"message":42}}
/// {"src":"c","dest":"n","body":{"type":"read","msg_id":3}}
///
/// With the default strategy, a value spreads along the `topology` if that is a
/// tree. If the topology has cycles, all nodes compute the same tree from
/// `node_ids`. Each hop is acknowledged, and a silent neighbor is bypassed.
/// Without a topology, a value goes to random peers.
///
/// In a gossip round, a node compares its values with a few random peers, and
/// both sides get what they lack. Another program gets a list of all values.
/// Without a tree, a round takes place in every interval. With a tree, the node
/// skips more rounds the longer no new value has arrived. It also skips rounds
/// while all its neighbors are gossiper nodes that answer: up to 19 of 20, and
/// more in a quiet cluster.
#[derive(Args, Debug)]
#[command(verbatim_doc_comment, after_help = TIMES, after_long_help = times_and_codes())]
pub(crate) struct NodeArgs {
    // `gossiper play` sets this. The user's own arguments come later and take precedence.
    /// How values spread
    #[arg(long, value_enum, default_value_t = StrategyArg::Hybrid, overrides_with = "strategy")]
    pub(crate) strategy: StrategyArg,

    /// Peers per random push and per gossip round, at least 1
    ///
    /// With more peers, a value takes fewer rounds to reach every node, but more messages. A
    /// `configure` message changes it later.
    #[arg(long, value_name = "K", default_value_t = 2, value_parser = positive)]
    pub(crate) fanout: usize,

    /// Shortest time between two timed gossip rounds, at least 1ms
    ///
    /// A shorter interval repairs losses sooner, but an idle cluster sends more messages. A `configure`
    /// message changes it later. The strategies tree and flood have no timed rounds.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = duration)]
    pub(crate) gossip_interval: Duration,

    /// How long to wait for a neighbor's acknowledgement before bypassing it, at least 1ms
    ///
    /// Choose at least twice the round-trip time between two nodes. If it is shorter, nodes send
    /// needless messages; if it is longer, they repair losses later. Between gossiper nodes, and on a
    /// computed tree, the node waits longer if it has measured long round trips.
    #[arg(long, value_name = "TIME", default_value = "500ms", value_parser = duration)]
    pub(crate) ack_timeout: Duration,

    /// Time between two pushes to a neighbor under load; with 0s, no value waits
    ///
    /// This applies between gossiper nodes, on a given tree and on a computed tree. Values that arrive
    /// in between share one message, so a longer time saves messages and delays values. After a
    /// pause, the first four pushes leave at once.
    #[arg(long, value_name = "TIME", default_value = "100ms", value_parser = duration_or_zero)]
    pub(crate) pace: Duration,

    /// Fix every random choice [default: random, and logged]
    ///
    /// Nodes with the same seed still choose different peers.
    #[arg(long, value_name = "N", overrides_with = "seed")]
    pub(crate) seed: Option<u64>,

    /// The messages to log to stderr
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = LevelArg::Info)]
    pub(crate) log_level: LevelArg,

    // Old scripts have it.
    #[arg(long, hide = true)]
    pub(crate) without: Vec<String>,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
pub(crate) enum LevelArg {
    /// Nothing
    Off,
    /// Errors that end the node
    Error,
    /// Also invalid lines and failed deliveries
    Warn,
    /// Also the node's start and end
    Info,
    /// Also every refused request
    Debug,
}

impl From<LevelArg> for LevelFilter {
    fn from(arg: LevelArg) -> Self {
        match arg {
            LevelArg::Off => Self::Off,
            LevelArg::Error => Self::Error,
            LevelArg::Warn => Self::Warn,
            LevelArg::Info => Self::Info,
            LevelArg::Debug => Self::Debug,
        }
    }
}

/// The command that repeats a run: what the user typed, with the seed.
pub(crate) fn command_line(seed: Option<u64>) -> String {
    gossiper_lab::testbed::os::command_line(command_words(seed).iter().map(String::as_str))
}

/// The words of [`command_line`].
pub(crate) fn command_words(seed: Option<u64>) -> Vec<String> {
    let args = gossiper_lab::testbed::os::arguments();
    let mut words: Vec<String> =
        args.iter().skip(1).map(|it| it.to_string_lossy().into()).collect();
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let has_seed = words[..end].iter().any(|word| word == "--seed" || word.starts_with("--seed="));
    if let Some(seed) = seed.filter(|_| !has_seed) {
        words.splice(end..end, ["--seed".to_owned(), seed.to_string()]);
    }
    words.insert(0, "gossiper".into());
    words
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
