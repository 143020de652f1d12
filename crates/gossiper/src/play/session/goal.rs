//! The goals that commands wait for.

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_core::Instant;
use gossiper_lab::recording::Event;
use gossiper_lab::text;

use super::table::{Listing, table};
use super::{Lane, Session, Shared};
use crate::exit;
use crate::flags::StrategyArg;
use crate::play::command::{Names, Pick};
use crate::play::shape::picture;

/// How long a node may take to answer, as in Maelstrom.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(5);
/// How long a node may take to answer `init`, as in Maelstrom.
const READY_MAX: Duration = Duration::from_secs(10);
/// How long `wait` waits.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(60);

/// The event that ends a command.
#[derive(Debug)]
pub(super) enum Goal {
    /// A node has answered this request. `typo` is the error if the request looks misspelled, and
    /// applies unless the node knows the request.
    Answer { node: usize, request: u64, typo: Option<String> },
    /// Every running node has this value, or all values.
    Spread(Option<String>),
    /// These nodes have answered these requests with their values, for the table of `show` or else
    /// for the findings.
    Lists { open: Vec<(usize, u64)>, lists: BTreeMap<usize, Vec<String>>, is_table: bool },
    /// Such a message is held, so that it can be delivered or dropped.
    Held { pick: Pick, delivers: bool },
    /// The message of a `step` has arrived.
    Stepped,
    /// Only the time has passed.
    Time,
}

/// A command that has started, and waits for its goal.
#[derive(Debug)]
pub(super) struct Wait {
    pub(super) lane: Lane,
    pub(super) goal: Goal,
    deadline: Instant,
    /// The position of a request in the transcript.
    pub(super) line: Option<usize>,
}

impl Pick {
    /// The error if no such message is held.
    pub(super) fn missing(self, names: &Names) -> String {
        match self {
            Self::Oldest => "no message is held yet".into(),
            Self::Number(number) => {
                format!("message #{number} isn't held; `hold` lists those that are")
            }
            Self::Link(from, to, _) => {
                format!("no such message from {} to {} is held", names.of(from), names.of(to))
            }
        }
    }
}

impl Session<'_> {
    /// Lets a lane wait. There is nothing to say yet.
    pub(super) fn aim(
        &mut self,
        lane: Lane,
        goal: Goal,
        limit: Duration,
    ) -> Result<Option<String>, String> {
        self.waits.push(Wait { lane, goal, deadline: self.cluster.now() + limit, line: None });
        Ok(None)
    }

    pub(super) fn await_set_up(&mut self) {
        self.ready_by = Some(self.cluster.now() + READY_MAX);
    }

    /// Ends the set-up if it is done. Fails if its time is up.
    pub(super) fn pursue_set_up(&mut self) -> Result<(), String> {
        let Some(deadline) = self.ready_by else { return Ok(()) };
        let awaiting = |request| -> Vec<usize> {
            (0..self.nodes()).filter(|&node| self.cluster.set_up_request(node) == request).collect()
        };
        let silent = awaiting(Some("init"));
        if !silent.is_empty() && self.cluster.now() >= deadline {
            self.ready_by = None;
            let hint = "does it read stdin line by line, and flush stdout after each line?";
            let cause = self.cause(&silent).unwrap_or(hint.into());
            return Err(format!(
                "gave up: no answer to `init` from {}: {cause}",
                self.listed(&silent)
            ));
        }
        // The cluster limits the time for `topology`.
        if awaiting(None).len() == self.nodes() {
            self.ready_by = None;
            Shared::lock(&self.shared).transcript.skip_pause();
            self.welcome();
        }
        Ok(())
    }

    /// Says which nodes have no use for the topology, and draws it for the first prompt.
    fn welcome(&mut self) {
        let nodes = self.nodes();
        let without: Vec<usize> =
            (0..nodes).filter(|&it| self.cluster.ignores_topology(it)).collect();
        if !without.is_empty() && !std::mem::replace(&mut self.told.has_no_topology, true) {
            let names: Vec<String> = without.into_iter().map(|it| self.names.of(it)).collect();
            let names = text::names(&names.iter().map(String::as_str).collect::<Vec<_>>());
            self.say(&format!("no `topology_ok` from {names}; going on without a topology"));
        }
        if !std::mem::take(&mut self.is_new) || self.is_script {
            return;
        }
        let count = text::counted(nodes, "node");
        let has_links = !self.told.has_no_topology && (0..nodes).any(|it| self.cluster.is_up(it));
        let text = match self.cluster.links().filter(|_| has_links) {
            None => format!("{count}; any node can send to any other.\n"),
            Some(links) => {
                let picture = picture(&self.cluster.config().nodes, links);
                match self.strategy.is_some_and(|strategy| strategy != StrategyArg::Gossip) {
                    true => format!("{count} start, linked like this:\n\n{picture}"),
                    false => format!(
                        "{count} start. `topology` has offered them these links; `trace` shows \
                         which they use:\n\n{picture}"
                    ),
                }
            }
        };
        (self.print)(&format!(
            "{text}\nTry: {} broadcast 42. Type help for more, Ctrl-D to leave.",
            self.names.of(0)
        ));
    }

    /// Why these nodes may be silent.
    fn cause(&self, nodes: &[usize]) -> Option<String> {
        let traceback = self.traceback_of(nodes.iter().copied());
        let silence = || nodes.iter().find_map(|&node| self.cluster.silence(node));
        let frozen = || self.cluster.faults().frozen.then_some("may wait for a frozen timer");
        traceback.or_else(|| silence().or_else(frozen).map(|cause| format!("it {cause}")))
    }

    fn traceback_of(&self, mut nodes: impl Iterator<Item = usize>) -> Option<String> {
        let (node, traceback) =
            nodes.find_map(|node| Some((node, self.cluster.tracebacks(node).first()?)))?;
        Some(format!("see the traceback of {} above ({})", self.names.of(node), traceback.error))
    }

    /// Ends the commands that are done. Returns the failures of those whose time is up.
    pub(super) fn pursue(&mut self) -> Vec<(Lane, String)> {
        let mut failures = Vec::new();
        for wait in std::mem::take(&mut self.waits) {
            let is_over = self.cluster.now() >= wait.deadline;
            let awaited = self.awaited(&wait.goal);
            let is_done = match &wait.goal {
                Goal::Time => is_over,
                Goal::Lists { .. } => is_over || awaited.is_empty(),
                Goal::Held { pick, .. } => self.find_held(*pick).is_some(),
                Goal::Stepped => !self.cluster.is_stepping(),
                Goal::Answer { .. } | Goal::Spread(_) => awaited.is_empty(),
            };
            if is_done {
                self.finish(wait);
            } else if is_over {
                let failure = self.failure(&wait.goal, &awaited);
                // The remaining captions would describe a success.
                if wait.lane == Lane::Experiment && matches!(wait.goal, Goal::Spread(_)) {
                    self.experiment.0.clear();
                    let text = format!("The experiment ends here: {failure}.");
                    self.cluster.record(Event::Note { text });
                }
                failures.push((wait.lane, format!("gave up: {failure}")));
            } else {
                self.waits.push(wait);
            }
        }
        failures
    }

    fn finish(&mut self, Wait { lane, goal, .. }: Wait) {
        match goal {
            Goal::Spread(value) => {
                let line = format!("wait {}", value.as_deref().unwrap_or_default());
                Shared::lock(&self.shared).transcript.skip_pause();
                self.write_down(line.trim_end());
                self.say(&format!(
                    "every running node has {}",
                    value.as_deref().unwrap_or("all values")
                ));
            }
            Goal::Lists { is_table: false, .. } => self.tell_findings(),
            Goal::Lists { mut lists, .. } => {
                let listing = |node| match lists.remove(&node) {
                    _ if !self.cluster.is_up(node) => Listing::Down,
                    _ if !self.cluster.is_running(node) => Listing::Paused,
                    Some(values) => Listing::Values(values),
                    None => Listing::Silent,
                };
                let text =
                    table(self.names.range(), &(0..self.nodes()).map(listing).collect::<Vec<_>>());
                self.say(&text);
            }
            Goal::Held { pick, delivers } => {
                let Some((number, place)) = self.find_held(pick) else { return };
                self.write_down(&format!("{} {place}", if delivers { "step" } else { "drop" }));
                self.followed.insert(number);
                if delivers {
                    self.cluster.step(number);
                    let _ = self.aim(lane, Goal::Stepped, Duration::MAX);
                } else {
                    self.cluster.drop_held(number);
                }
            }
            Goal::Answer { .. } | Goal::Stepped | Goal::Time => {}
        }
    }

    fn failure(&mut self, goal: &Goal, awaited: &[usize]) -> String {
        let names = self.listed(awaited);
        match goal {
            Goal::Answer { node, typo, .. } => {
                let cause =
                    self.cause(awaited).map(|cause| format!(": {cause}")).unwrap_or_default();
                let typo = typo.as_ref().filter(|_| self.cluster.tracebacks(*node).count() == 0);
                if typo.is_some() && self.failure_code == exit::FAILED {
                    self.failure_code = exit::BAD_ARGUMENTS;
                }
                let typo = typo.map(|typo| format!("; perhaps {typo}")).unwrap_or_default();
                format!("no answer from {names}{cause}{typo}")
            }
            Goal::Spread(value) => {
                let value = value.as_deref().unwrap_or("some values");
                let cause = self.traceback_of(0..self.nodes()).map(|cause| format!("; {cause}"));
                let held = self.cluster.is_holding().then(|| "; messages are held".into());
                format!("{names} still without {value}{}", cause.or(held).unwrap_or_default())
            }
            Goal::Held { pick, .. } => pick.missing(&self.names),
            Goal::Lists { .. } | Goal::Stepped | Goal::Time => unreachable!("these never fail"),
        }
    }

    /// The running nodes that a goal waits for.
    pub(super) fn awaited(&self, goal: &Goal) -> Vec<usize> {
        let is_awaited = |&node: &usize| match goal {
            Goal::Answer { node: asked, request, .. } => {
                node == *asked && self.asked.contains(request)
            }
            Goal::Spread(Some(value)) => !self.story.has(node, value),
            Goal::Spread(None) => !self.story.has_all(node),
            Goal::Lists { open, .. } => open.iter().any(|(asked, _)| node == *asked),
            Goal::Held { .. } | Goal::Stepped | Goal::Time => false,
        };
        (0..self.nodes()).filter(|&node| self.cluster.is_running(node)).filter(is_awaited).collect()
    }

    /// The number of a held message, and the words that choose it in a replay, where the numbers
    /// may differ.
    pub(super) fn find_held(&self, pick: Pick) -> Option<(u64, String)> {
        let on_link = |link| self.cluster.held().filter(move |held| (held.from, held.to) == link);
        let held = match pick {
            Pick::Oldest => self.cluster.held().next(),
            Pick::Number(number) => self.cluster.held().find(|held| held.number == number),
            Pick::Link(from, to, older) => on_link((from, to)).nth(older),
        }?;
        let link = format!("{} {}", self.names.of(held.from), self.names.of(held.to));
        Some(match on_link((held.from, held.to)).position(|it| it.number == held.number)? {
            0 => (held.number, link),
            older => (held.number, format!("{link} {}", older + 1)),
        })
    }

    fn listed(&self, nodes: &[usize]) -> String {
        nodes.iter().map(|&node| self.names.of(node)).collect::<Vec<_>>().join(", ")
    }
}
