//! The challenges and workloads on the command line.

use std::fmt;
use std::str::FromStr;

use gossiper_lab::challenge::{Challenge, Outcome, Parameters, Partition};
use gossiper_lab::load::Workload;

/// A challenge of Gossip Glomers.
#[derive(Clone, Copy, Debug)]
pub(super) enum ChallengeArg {
    /// Challenge 2.
    UniqueIds,
    /// Challenges 3a to 3e.
    Broadcast(Challenge),
    /// Challenges 3c to 3e under a fixed fault plan, without limits.
    Partitioned(Challenge, Partition),
    /// All of challenge 3.
    Whole,
}

impl ChallengeArg {
    pub(super) fn parameters(self) -> Parameters {
        match self {
            Self::UniqueIds => Parameters::UNIQUE_IDS,
            Self::Broadcast(challenge) => challenge.parameters(),
            Self::Partitioned(challenge, _) => {
                Parameters { has_partitions: true, ..challenge.parameters() }
            }
            // This is its largest run.
            Self::Whole => Challenge::EfficientI.parameters(),
        }
    }

    pub(super) fn workload(self) -> Workload {
        match self {
            Self::UniqueIds => Workload::UniqueIds,
            _ => Workload::Broadcast,
        }
    }

    /// The share of operations that must succeed.
    pub(super) fn availability(self) -> Option<f64> {
        matches!(self, Self::UniqueIds).then_some(1.0)
    }

    pub(super) fn partition(self) -> Option<Partition> {
        match self {
            Self::Partitioned(_, partition) => Some(partition),
            _ => None,
        }
    }

    /// The outcome of a challenge that the lab doesn't judge, and that only needs a valid run.
    pub(super) fn without_limits(self, deviations: Vec<String>) -> Option<Outcome> {
        let title = match self {
            Self::UniqueIds => "Unique ID Generation",
            Self::Partitioned(challenge, _) => challenge.title(),
            Self::Broadcast(_) | Self::Whole => return None,
        };
        let (name, title) = (self.to_string(), title.into());
        Some(Outcome { name, title, limits: Vec::new(), deviations, advice: Vec::new() })
    }

    /// The user's command, with this challenge in place of challenge 3.
    pub(super) fn command_line(self, seed: u64) -> String {
        let mut words = crate::cli::command_words(Some(seed));
        if let Some(at) = words.iter().position(|it| it == "--challenge" || it == "--challenge=3") {
            let end = at + usize::from(words[at] == "--challenge");
            words.splice(at..=end, ["--challenge".to_owned(), self.to_string()]);
        }
        gossiper_lab::testbed::os::command_line(words.iter().map(String::as_str))
    }
}

impl fmt::Display for ChallengeArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UniqueIds => f.write_str("2"),
            Self::Whole => f.write_str("3"),
            Self::Broadcast(challenge) => challenge.fmt(f),
            Self::Partitioned(challenge, partition) => {
                write!(f, "{challenge}-{}", partition.name())
            }
        }
    }
}

impl FromStr for ChallengeArg {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let mut partitioned =
            [Challenge::FaultTolerant, Challenge::EfficientI, Challenge::EfficientII]
                .into_iter()
                .flat_map(|challenge| Partition::ALL.map(|it| Self::Partitioned(challenge, it)));
        if let Some(found) = partitioned.find(|it| it.to_string().eq_ignore_ascii_case(name)) {
            return Ok(found);
        }
        match name {
            "1" => {
                Err("challenge 1 is the echo workload, and has no limits: use -w echo instead, as \
                        in: gossiper test -w echo ./node.py"
                    .into())
            }
            "2" => Ok(Self::UniqueIds),
            "3" => Ok(Self::Whole),
            _ => name.parse().map(Self::Broadcast).map_err(|error: String| {
                format!("{error}; 3 runs all five, challenge 2 is about unique ids, and challenge 1 is -w echo")
            }),
        }
    }
}
