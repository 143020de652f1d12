//! The challenges and workloads on the command line.

use std::fmt;
use std::str::FromStr;

use gossiper_lab::challenge::{Challenge, Outcome, Parameters};
use gossiper_lab::load::{UNIQUE_IDS, Workload};

/// A challenge of Gossip Glomers.
#[derive(Clone, Copy, Debug)]
pub(super) enum ChallengeArg {
    /// Challenge 2.
    UniqueIds,
    /// Challenges 3a to 3e.
    Broadcast(Challenge),
}

impl ChallengeArg {
    pub(super) fn parameters(self) -> Parameters {
        match self {
            Self::UniqueIds => Parameters::UNIQUE_IDS,
            Self::Broadcast(challenge) => challenge.parameters(),
        }
    }

    pub(super) fn workload(self) -> WorkloadArg {
        match self {
            Self::UniqueIds => WorkloadArg::UniqueIds,
            Self::Broadcast(_) => WorkloadArg::Other(Workload::Broadcast),
        }
    }

    /// The share of operations that must succeed.
    pub(super) fn availability(self) -> Option<f64> {
        matches!(self, Self::UniqueIds).then_some(1.0)
    }

    /// The result of challenge 2, which has no limits.
    pub(super) fn of_unique_ids(deviations: Vec<String>) -> Outcome {
        Outcome {
            name: "2".into(),
            title: "Unique ID Generation".into(),
            limits: Vec::new(),
            deviations,
            advice: Vec::new(),
        }
    }
}

impl FromStr for ChallengeArg {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "1" => {
                Err("challenge 1 is the echo workload, and has no limits: use -w echo instead, as \
                        in: gossiper test -w echo ./node.py"
                    .into())
            }
            "2" => Ok(Self::UniqueIds),
            _ => name.parse().map(Self::Broadcast).map_err(|error: String| {
                format!("{error}; challenge 2 is about unique ids, and challenge 1 is -w echo")
            }),
        }
    }
}

/// The clients' requests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum WorkloadArg {
    UniqueIds,
    Other(Workload),
}

impl WorkloadArg {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::UniqueIds => UNIQUE_IDS,
            Self::Other(workload) => workload.name(),
        }
    }
}

impl fmt::Display for WorkloadArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for WorkloadArg {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let other = Workload::ALL.into_iter().find(|workload| workload.name() == name);
        match other {
            Some(workload) => Ok(Self::Other(workload)),
            None if name == UNIQUE_IDS => Ok(Self::UniqueIds),
            None => Err(format!(
                "no workload is called {name:?}: broadcast, echo, or unique-ids (Maelstrom's others \
                 are not offered)"
            )),
        }
    }
}
