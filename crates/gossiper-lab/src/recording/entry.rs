//! The events of a recorded trace.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::dialect::Role;
use crate::fault::{Lose, Rule, Rules};
use crate::network::DropReason;
use crate::testbed::{self, Change, SourceLine, Transition};

/// An event and its time.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Entry {
    /// Microseconds since the cluster started.
    pub at: u64,
    /// The event that happened at that time.
    #[serde(flatten)]
    pub event: Event,
}

impl Entry {
    /// An event at this time since the cluster started.
    pub fn new(at: Duration, event: Event) -> Self {
        Self { at: at.as_micros().try_into().unwrap_or(u64::MAX), event }
    }
}

/// An event in a cluster. Nodes and clients are given by name, such as `n1` and `c1`, and values as
/// JSON texts.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[allow(missing_docs, reason = "the comment of each variant explains its fields")]
pub enum Event {
    /// A node or a client has sent a message with this JSON body. Later events name it by `id`.
    /// A `copy` is the network's duplicate of the message before it. `gossiper check` also records
    /// the `purpose` that it has judged the message by, because it knows the program's task.
    /// For a Python program in virtual time, it adds the `source` line that has caused the message.
    Sent {
        id: u64,
        from: String,
        to: String,
        body: String,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        copy: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        purpose: Option<Role>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<Box<SourceLine>>,
    },
    /// The receiver has got a message.
    Delivered { id: u64 },
    /// A message will never arrive.
    Dropped { id: u64, cause: DropReason },
    /// A message has been stopped in flight.
    Held { id: u64 },
    /// A held message travels on.
    Resumed { id: u64 },
    /// Compared with its previous answer to `read`, a node lists the values `gained`, and no longer
    /// lists the values `lost`. A node that starts has no values.
    Values { node: String, gained: Vec<String>, lost: Vec<String> },
    /// The files of a run don't show whether a node has these values, from now until a time in
    /// microseconds, or until the end.
    Unknown { node: String, values: Vec<String>, until: Option<u64> },
    /// A node has been killed. All nodes run at the beginning, unless they are killed at time 0.
    Killed { node: String },
    /// A node has ended by itself, with a status such as `exit code 1`.
    Ended { node: String, status: String },
    /// A node has been started again.
    Started { node: String },
    /// A node has accepted its `topology`, or has turned out not to.
    Topology { node: String, accepted: bool },
    /// The faults of the network have changed.
    Network(Faults),
    /// A node has written a line to stderr.
    Stderr { node: String, line: String },
    /// A node has written a traceback or a panic to stderr.
    Crash { node: String, text: String },
    /// A node has broken the protocol, as this sentence says.
    Mistake { text: String },
    /// A command of `gossiper play` has started.
    Command { text: String },
    /// `gossiper play` has printed this text.
    Said { text: String },
    /// A caption that explains what happens next.
    Note { text: String },
    /// The nodes sent or logged too much, and this many messages and lines weren't recorded.
    /// If both numbers are 0, the recording is only a part of its run.
    Skipped { messages: u64, lines: u64 },
}

impl Event {
    /// A message that is no copy, and whose purpose is still open.
    pub fn sent(id: u64, from: &str, to: &str, body: String) -> Self {
        Self::Sent {
            id,
            from: from.into(),
            to: to.into(),
            body,
            copy: false,
            purpose: None,
            source: None,
        }
    }

    /// The saved form of a message's transition. `sent` gives the first event of message `id`.
    pub(crate) fn of(transition: Transition, id: u64, sent: impl FnOnce() -> Self) -> Self {
        match transition {
            Transition::Sent => sent(),
            Transition::Held => Self::Held { id },
            Transition::Resumed => Self::Resumed { id },
            Transition::Delivered => Self::Delivered { id },
            Transition::Dropped(cause) => Self::Dropped { id, cause },
        }
    }

    /// The saved form of a change in a cluster whose nodes have these names.
    pub(crate) fn of_change(change: &Change, names: &[String]) -> Self {
        match change {
            Change::Started(node) => Self::Started { node: names[*node].clone() },
            Change::Killed(node) => Self::Killed { node: names[*node].clone() },
            Change::Ended(node, status) => {
                Self::Ended { node: names[*node].clone(), status: status.clone() }
            }
            Change::Faults(faults) => Self::Network(Faults::of(faults, names)),
        }
    }
}

/// All faults of the network at one moment. The default is a sound network.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct Faults {
    /// The links that are cut in both directions.
    pub cuts: Vec<(String, String)>,
    /// The probability that a message between nodes is lost.
    pub loss: f64,
    /// Further losses, each as the words after `lose` in a script, such as `n1 * gossip`.
    pub lose: Vec<String>,
    /// The remaining rules, such as `partition n1 n2` and `duplicate 20%`.
    pub rules: Vec<String>,
    /// The sender and the receiver of each link that a cut or a partition blocks.
    pub blocked: Vec<(String, String)>,
    /// The nodes that are paused.
    pub paused: Vec<String>,
    /// Whether the nodes' clocks stand still.
    pub frozen: bool,
    /// Whether messages are held.
    pub hold: bool,
    /// The mean latency between nodes in milliseconds.
    pub latency: u32,
}

impl Faults {
    pub(crate) fn of(faults: &testbed::Faults, names: &[String]) -> Self {
        Self {
            paused: faults.paused.iter().map(|&node| names[node].clone()).collect(),
            frozen: faults.is_frozen,
            hold: faults.is_holding,
            latency: faults.latency.mean_ms,
            ..Self::of_rules(&faults.rules, names)
        }
    }

    /// The rules as a recording has them.
    fn of_rules(rules: &Rules, names: &[String]) -> Self {
        let mut faults = Self::default();
        for rule in rules.iter() {
            match rule {
                Rule::Cut(one, other) => {
                    faults.cuts.push((names[*one].clone(), names[*other].clone()))
                }
                Rule::Block(from, to) => faults.lose.push(Lose::link(*from, *to).words(names)),
                Rule::Lose(lose) => faults.lose.push(lose.words(names)),
                Rule::Loss(share) => faults.loss = *share,
                Rule::Ring(_) => faults.rules.push("partition in a ring".into()),
                _ => faults.rules.extend(rule.commands(names)),
            }
            faults.blocked.extend(rule.links(names));
        }
        faults
    }
}
