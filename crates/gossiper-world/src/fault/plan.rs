//! Plans: lists of timed events.

use std::error::Error;
use std::fmt;
use std::str::FromStr;

use gossiper_core::Instant;

use crate::seed::at_ms;

/// Most events in a plan. A run of an hour with every kind at an interval of a second has 30,000.
pub(super) const EVENTS_MAX: usize = 100_000;

/// Latest time of an event in ms: ten days.
pub const AT_MS_MAX: u64 = 864_000_000;

/// Largest factor of `slow`.
pub(super) const FACTOR_MAX: f64 = 1000.0;

/// A kind of fault.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Kind {
    /// Links are cut in both directions, or in one in a majorities-ring of three nodes, as in
    /// Maelstrom.
    Partition,
    /// Links are cut in one direction.
    OneWay,
    /// Nodes die and lose their values.
    Kill,
    /// Nodes are paused.
    Pause,
    /// Messages are lost.
    Loss,
    /// Messages arrive twice.
    Duplicate,
    /// Messages overtake each other.
    Reorder,
    /// Messages take longer.
    Slow,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 8] = [
        Self::Partition,
        Self::OneWay,
        Self::Kill,
        Self::Pause,
        Self::Loss,
        Self::Duplicate,
        Self::Reorder,
        Self::Slow,
    ];

    /// The name in plans and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Partition => "partition",
            Self::OneWay => "one-way",
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Loss => "loss",
            Self::Duplicate => "duplicate",
            Self::Reorder => "reorder",
            Self::Slow => "slow",
        }
    }

    /// Whether it hits some nodes, which a [target](super::Target) chooses.
    pub fn has_target(self) -> bool {
        matches!(self, Self::Partition | Self::OneWay | Self::Kill | Self::Pause)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
            let all: Vec<_> = Self::ALL.iter().map(|kind| kind.name()).collect();
            format!("no fault is called {name:?}: {}", all.join(", "))
        })
    }
}

/// How the side of a partition was chosen. The effect is the same.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Shape {
    /// One node.
    One,
    /// The largest number of nodes strictly below a third.
    MinorityThird,
    /// Half of the nodes, rounded down.
    Majority,
}

/// The direction in which links are cut.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Direction {
    /// The side receives nothing from the rest.
    In,
    /// The rest receives nothing from the side.
    Out,
}

/// The nodes that an event hits.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Group {
    /// Their indices, all different.
    pub nodes: Vec<usize>,
    /// Whether the hub replaces the first one, unless it is in the list. The hub is the node that
    /// has sent the most messages when the event happens.
    pub with_hub: bool,
}

impl Group {
    /// The nodes, given the current hub.
    pub fn resolve(&self, hub: usize) -> Vec<usize> {
        let mut nodes = self.nodes.clone();
        if self.with_hub
            && !nodes.contains(&hub)
            && let Some(first) = nodes.first_mut()
        {
            *first = hub;
        }
        nodes
    }
}

/// A fault with its parameters.
#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    /// A partition into two sides.
    Split {
        /// How the side was chosen.
        shape: Shape,
        /// One side. All other nodes are the other side.
        side: Group,
    },
    /// A partition by majorities-ring.
    Ring {
        /// For each node, the nodes that it hears. It always hears itself.
        sees: Vec<Vec<usize>>,
    },
    /// A cut in one direction.
    OneWay {
        /// The direction that is cut.
        direction: Direction,
        /// One side. All other nodes are the other side.
        side: Group,
    },
    /// Nodes die. They restart when the fault stops.
    Kill(Group),
    /// Nodes are paused. They continue when the fault stops.
    Pause(Group),
    /// The probability that a message between nodes is lost.
    Loss(f64),
    /// The probability that a message between nodes arrives twice.
    Duplicate(f64),
    /// The probability that a message between nodes gets a latency from the wide range.
    Reorder(f64),
    /// The factor for latencies between nodes, 0 to 1000.
    Slow(f64),
}

impl Fault {
    /// The kind of the fault.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Split { .. } | Self::Ring { .. } => Kind::Partition,
            Self::OneWay { .. } => Kind::OneWay,
            Self::Kill(_) => Kind::Kill,
            Self::Pause(_) => Kind::Pause,
            Self::Loss(_) => Kind::Loss,
            Self::Duplicate(_) => Kind::Duplicate,
            Self::Reorder(_) => Kind::Reorder,
            Self::Slow(_) => Kind::Slow,
        }
    }

    /// The nodes that it hits, unless it hits all.
    pub(super) fn group_mut(&mut self) -> Option<&mut Group> {
        match self {
            Self::Split { side: group, .. }
            | Self::OneWay { side: group, .. }
            | Self::Kill(group)
            | Self::Pause(group) => Some(group),
            _ => None,
        }
    }

    /// The nodes that it hits, unless it hits all.
    pub fn group(&self) -> Option<&Group> {
        match self {
            Self::Split { side: group, .. }
            | Self::OneWay { side: group, .. }
            | Self::Kill(group)
            | Self::Pause(group) => Some(group),
            _ => None,
        }
    }
}

/// The action of an event.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// A fault starts. An active fault of its kind ends.
    Start(Fault),
    /// The fault of this kind ends.
    Stop(Kind),
    /// All faults end.
    StopAll,
}

/// A change of faults at some time.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// Whole milliseconds since the start of the run.
    pub at_ms: u64,
    /// The action.
    pub action: Action,
}

impl Event {
    /// The time of the event.
    pub fn at(&self) -> Instant {
        at_ms(self.at_ms)
    }
}

/// A valid list of events for a cluster of some size.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FaultPlan {
    nodes: usize,
    events: Vec<Event>,
}

impl FaultPlan {
    /// A plan for `nodes` nodes.
    ///
    /// # Errors
    ///
    /// If the events aren't sorted by time, name nodes that don't exist, or are invalid in another
    /// way. The error names the event, counted from 1.
    pub fn new(nodes: usize, events: Vec<Event>) -> Result<Self, PlanError> {
        Self::checked(nodes, events, |index| format!("event {}", index + 1))
    }

    /// Like [`Self::new`], but `place` describes the position of an event.
    pub(super) fn checked(
        nodes: usize,
        events: Vec<Event>,
        place: impl Fn(usize) -> String,
    ) -> Result<Self, PlanError> {
        if events.len() > EVENTS_MAX {
            return Err(PlanError(format!(
                "{} events are more than the {EVENTS_MAX} of a plan",
                events.len()
            )));
        }
        let mut before_ms = 0;
        for (index, event) in events.iter().enumerate() {
            let at_event = |problem| PlanError(format!("{}: {problem}", place(index)));
            if event.at_ms < before_ms {
                return Err(at_event(format!(
                    "{} ms is before the {before_ms} ms of the event before it",
                    event.at_ms
                )));
            }
            before_ms = event.at_ms;
            check(event, nodes).map_err(at_event)?;
        }
        Ok(Self { nodes, events })
    }

    /// The number of nodes.
    pub fn nodes(&self) -> usize {
        self.nodes
    }

    /// The events, sorted by time.
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Whether the plan starts a fault of this kind.
    pub fn has(&self, kind: Kind) -> bool {
        self.events
            .iter()
            .any(|it| matches!(&it.action, Action::Start(fault) if fault.kind() == kind))
    }
}

/// Checks a single event.
pub fn check(event: &Event, nodes: usize) -> Result<(), String> {
    if event.at_ms > AT_MS_MAX {
        return Err(format!("{} ms is later than the ten days of a plan", event.at_ms));
    }
    let Action::Start(fault) = &event.action else {
        return Ok(());
    };
    if let Some(group) = fault.group() {
        check_nodes(&group.nodes, nodes)?;
        if group.with_hub && group.nodes.is_empty() {
            return Err("there is no place for the hub in an empty list".into());
        }
    }
    match fault {
        Fault::Ring { sees } => {
            if sees.len() != nodes {
                return Err(format!("`sees` has {} lists for {nodes} nodes", sees.len()));
            }
            sees.iter().try_for_each(|list| check_nodes(list, nodes))
        }
        Fault::Loss(chance) | Fault::Duplicate(chance) | Fault::Reorder(chance) => {
            check_range("probability", *chance, 1.0)
        }
        Fault::Slow(factor) => check_range("factor", *factor, FACTOR_MAX),
        _ => Ok(()),
    }
}

fn check_nodes(list: &[usize], nodes: usize) -> Result<(), String> {
    let mut is_named = vec![false; nodes];
    for &node in list {
        let Some(named) = is_named.get_mut(node) else {
            return Err(format!("there is no node {node}: the cluster has {nodes}, from 0"));
        };
        if std::mem::replace(named, true) {
            return Err(format!("node {node} is named twice"));
        }
    }
    Ok(())
}

fn check_range(name: &str, number: f64, max: f64) -> Result<(), String> {
    // This also refuses NaN.
    if (0.0..=max).contains(&number) {
        return Ok(());
    }
    Err(format!("`{name}` is {number}, and may be from 0 to {max}"))
}

/// Why a plan is invalid.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct PlanError(pub(super) String);

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "fault plan: {}", self.0)
    }
}

impl Error for PlanError {}
