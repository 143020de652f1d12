//! A session as a script: the commands that took effect, with the pauses between them.

use std::time::Instant;

use clap::ValueEnum as _;
use gossiper_lab::network::Distribution;

use crate::flags::StrategyArg;
use crate::play::PlayArgs;

/// Further commands are not written down.
const BYTES_MAX: usize = 8 << 20;
/// A shorter pause is the time that the session itself needs between two commands.
const PAUSE_MS_MIN: u128 = 30;
/// Begins the line of a request until the node has answered it.
const UNCONFIRMED: &str = "# Not answered, or not supported: ";

#[derive(Debug)]
pub(super) struct Transcript {
    lines: Vec<String>,
    bytes: usize,
    /// When the pause before the next command began.
    last: Instant,
}

impl Transcript {
    /// Begins with the commands that stand for the flags.
    pub(super) fn new(args: &PlayArgs) -> Self {
        let latency = match args.latency.distribution {
            Distribution::Range { least_ms, most_ms } => format!("{least_ms}..{most_ms}"),
            Distribution::World => "world".into(),
            _ => args.latency.mean_ms.to_string(),
        };
        // Without this line, the script also runs on other programs.
        let strategy =
            args.strategy.to_possible_value().filter(|_| args.strategy != StrategyArg::Hybrid);
        let strategy = strategy.map(|strategy| format!("strategy {}", strategy.get_name()));
        let seed = args.seed.map(|seed| format!("# The session had the flag --seed {seed}."));
        let cluster =
            [format!("nodes {} {}", args.nodes, args.topology), format!("latency {latency}")];
        let lines = seed.into_iter().chain(strategy).chain(cluster).collect();
        Self { lines, bytes: 0, last: Instant::now() }
    }

    /// Returns the position of the line.
    pub(super) fn add(&mut self, line: &str) -> Option<usize> {
        let mut place = None;
        if self.bytes <= BYTES_MAX {
            self.lines.extend(self.pause());
            place = Some(self.lines.len());
            self.lines.push(line.into());
            self.bytes += line.len() + 64;
        }
        self.skip_pause();
        place
    }

    /// Adds a request as a comment, because a request that fails would end a replay.
    pub(super) fn add_request(&mut self, line: &str) -> Option<usize> {
        self.add(&format!("{UNCONFIRMED}{line}"))
    }

    /// Turns the comment of a request into a command.
    pub(super) fn confirm(&mut self, place: Option<usize>) {
        if let Some(line) = place.map(|place| &mut self.lines[place])
            && let Some(command) = line.strip_prefix(UNCONFIRMED)
        {
            *line = command.to_owned();
        }
    }

    /// Leaves out the time since the last command, because a replay waits for the same event.
    pub(super) fn skip_pause(&mut self) {
        self.last = Instant::now();
    }

    fn pause(&self) -> Option<String> {
        let ms = self.last.elapsed().as_millis();
        (ms >= PAUSE_MS_MIN).then(|| format!("sleep {}ms", ms / 10 * 10))
    }

    pub(super) fn script(&self) -> Vec<String> {
        let end = match self.bytes {
            0..=BYTES_MAX => self.pause(),
            _ => Some(format!(
                "# The rest is missing: a script has at most {} MiB.",
                BYTES_MAX >> 20
            )),
        };
        self.lines.iter().cloned().chain(end).collect()
    }
}
