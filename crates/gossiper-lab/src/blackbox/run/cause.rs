//! Decides from a run's counts which kind of failure it has, such as a flood, a hang, or a lost value, and gives the advice
//! for that kind. The diagnoses of single mistakes are in `explain/diagnoses.rs`.

use super::Run;
use super::explain::Examiner;
use super::gaps::{Dropped, Gaps};
use super::silence::Hanging;
use crate::load::Workload;
use crate::propagation::Spread;
use crate::text;
use crate::verdict::{Reason, What};

/// Messages per value, divided by the square of the number of nodes, from which on something is
/// wrong. A flood over all links stays below 1.
const STORM_FACTOR: u64 = 4;
/// Each second allows as many messages as this many values, so that heartbeats are no flood.
const VALUES_PER_S: u64 = 10;

const FIND_THE_HANG: &str =
    " Look for a deadlock, an endless loop, or a wait for a message that never comes.";

/// The observations from a run that help find the cause.
pub(super) struct Evidence<'a> {
    pub(super) spreads: &'a [Spread],
    pub(super) hanging: &'a [Hanging],
    pub(super) dropped: &'a [Dropped],
    pub(super) gaps: &'a Gaps,
}

/// A likely cause, and the value that it gives as an example.
pub(super) struct Cause {
    pub(super) reason: Reason,
    pub(super) example: Option<u32>,
}

impl Cause {
    pub(super) fn new(reason: impl Into<Reason>, example: Option<u32>) -> Self {
        Self { reason: reason.into(), example }
    }
}

impl Run {
    /// The causes, the most important one first.
    pub(super) fn causes(&self, evidence: &Evidence<'_>, examiner: &Examiner<'_>) -> Vec<Cause> {
        if self.circling.is_proven() {
            // The run has ended for it, with a sentence of its own.
            return Vec::new();
        }
        if self.is_explained_by_traceback(evidence) {
            return self.hanging_causes(evidence.hanging, "");
        }
        if let Some(cause) = self.restarted_ids_cause() {
            return vec![cause];
        }
        if self.is_storm(evidence) {
            return vec![self.flood_cause(), Cause::new(self.storm_text(evidence), None)];
        }
        // Retries into a partition can be many, and don't explain a value that the partition lost.
        let is_lost_in_fault = evidence.gaps.are_overdue() && self.messages_dropped() > 0;
        if self.is_flooded(evidence.spreads) && !is_lost_in_fault {
            return vec![self.flood_cause()];
        }
        let is_unanswered = self.unanswered.iter().any(|&count| count > 0);
        if self.config.workload == Workload::UniqueIds
            && is_unanswered
            && self.messages_dropped() > 0
        {
            let text = "Your nodes need each other to generate ids, and faults separated them. Let \
                        each node generate ids on its own, for example from its name and a counter.";
            return vec![Cause::new(text, None)];
        }
        if !evidence.hanging.is_empty() {
            return self.hanging_causes(evidence.hanging, FIND_THE_HANG);
        }
        // Errors and invalid answers explain themselves, and what follows from them.
        let is_wrong = !self.errors.0.is_empty() || !self.misconducts.list().is_empty();
        if is_wrong || !evidence.spreads.iter().any(|spread| spread.is_acknowledged) {
            return Vec::new();
        }
        if !evidence.dropped.is_empty() {
            return vec![self.dropped_text(evidence.dropped)];
        }
        if self.config.nodes.len() > 1 && self.journal.servers.messages == 0 {
            let text = "Your nodes never send anything to each other. Forward each new value to \
                        the neighbors from `topology`.";
            return vec![Cause::new(text, None)];
        }
        let gaps = evidence.gaps;
        let missing =
            gaps.missing.map(|(values, ..)| values).zip(self.missing_cause(evidence, examiner));
        let gone = gaps
            .gone
            .map(|(values, gone)| (values, Cause::new(self.gone_text(gone), Some(gone.value))));
        let mut causes: Vec<(u64, Cause)> = missing.into_iter().chain(gone).collect();
        causes.sort_by_key(|&(values, _)| std::cmp::Reverse(values));
        causes.into_iter().map(|(_, cause)| cause).collect()
    }

    /// Whether the nodes send each other far more messages than any protocol needs, or more than the network holds.
    pub(super) fn is_flooded(&self, spreads: &[Spread]) -> bool {
        let (nodes, values) = (self.config.nodes.len() as u64, spreads.len() as u64);
        let seconds = self.since_start(self.now).0 / 1_000_000_000;
        let most = STORM_FACTOR * nodes * nodes * (values + nodes + VALUES_PER_S * seconds);
        let has_values = spreads.iter().any(|spread| spread.is_acknowledged);
        let has_overflowed = self.misconducts.list().iter().any(|it| *it.what() == What::Flooded);
        has_overflowed || has_values && self.journal.servers.messages > most
    }

    /// Whether the silent nodes don't hang, but are busy with a flood: each has had more requests from its peers than a flood
    /// over all links would bring. The retries to a node that hangs don't count, because they follow its silence and get no answer.
    pub(super) fn is_storm(&self, evidence: &Evidence<'_>) -> bool {
        let needed = (evidence.spreads.len() * self.config.nodes.len()) as u64;
        !evidence.hanging.is_empty()
            && evidence.hanging.iter().all(|node| node.load > needed)
            && self.is_flooded(evidence.spreads)
    }

    fn storm_text(&self, evidence: &Evidence<'_>) -> String {
        let nodes = evidence.hanging.iter();
        let names: Vec<&str> = nodes.clone().map(|it| &*self.config.nodes[it.node]).collect();
        let since = nodes.map(|it| self.since_start(it.since)).max().unwrap_or_default();
        format!(
            "From {:.1} s on, {} left clients without an answer.",
            since.0 as f64 / 1e9,
            text::names(&names)
        )
    }

    /// A sentence about the nodes that answer nothing, or one for each type of request.
    fn hanging_causes(&self, hanging: &[Hanging], advice: &str) -> Vec<Cause> {
        let of = |only: Option<&'static str>| {
            let nodes = || hanging.iter().filter(move |one| one.only == only);
            let (first, last) =
                (nodes().min_by_key(|one| one.since)?, nodes().max_by_key(|one| one.since)?);
            let time =
                |one: &Hanging| format!("{:.1} s", self.since_start(one.since).0 as f64 / 1e9);
            let names: Vec<&str> = nodes().map(|one| &*self.config.nodes[one.node]).collect();
            let (hang, they) = if names.len() == 1 { ("hangs", "it") } else { ("hang", "they") };
            let nothing = only.map_or("nothing".to_owned(), |kind| format!("no `{kind}`"));
            // Only the last node's time is true of all of them.
            let (first_name, first, last) =
                (&self.config.nodes[first.node], time(first), time(last));
            let earliest = match first == last {
                true => String::new(),
                false => format!(", and {first_name} {nothing} after {first}"),
            };
            let names = text::names(&names);
            let text = format!("{names} {hang}: {they} answered {nothing} after {last}{earliest}.");
            Some(Cause::new(text + advice, None))
        };
        [None, Some("read"), Some("broadcast")].into_iter().filter_map(of).collect()
    }

    /// Explains why nodes lack values that they have had.
    fn dropped_text(&self, dropped: &[Dropped]) -> Cause {
        let has_shown =
            |one: &&Dropped| self.transcript.last_read_with(one.node, one.value).is_some();
        let is_own = |one: &&Dropped| self.propagation.origin(one.value) == Some(one.node as u32);
        let is_unkept = |one: &&Dropped| is_own(one) && !has_shown(one);
        let unkept: Vec<&Dropped> = dropped.iter().filter(is_unkept).collect();
        let (all, is_unkept) = match 2 * unkept.len() <= dropped.len() {
            true => (dropped.iter().filter(|one| !is_unkept(one)).collect(), false),
            false => (unkept, true),
        };
        let names: Vec<&str> = all.iter().map(|one| &*self.config.nodes[one.node]).collect();
        let (node, value) = (names[0], all[0].value);
        let is_one = names.len() == 1;
        let names = text::names(&names);
        if is_unkept {
            let verb = if is_one { "doesn't" } else { "don't" };
            let text = format!(
                "{names} {verb} keep what clients broadcast there: for example, reads from {node} \
                 never return value {value}. Store each new value, whether it comes from a client \
                 or from a node."
            );
            return Cause::new(text, Some(value));
        }
        let verb = if is_one { "forgets" } else { "forget" };
        let text = format!(
            "{names} {verb} values: for example, {node} had value {value}, but its last read lacks \
             it. Keep every value until the end."
        );
        Cause::new(text, Some(value))
    }

    fn gone_text(&self, gone: Spread) -> String {
        let (node, value) = (&self.config.nodes[gone.node as usize], gone.value);
        format!(
            "{node} acknowledged value {value}, and was killed before the value was safe on another \
             node. Pass values on within half a second and repeat them until a peer answers, or \
             acknowledge them only when a second node has them."
        )
    }

    /// The number of messages between nodes that faults kept from arriving.
    pub(super) fn messages_dropped(&self) -> u64 {
        self.journal.dropped.iter().flatten().sum()
    }
}
