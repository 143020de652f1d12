//! The parts that every rule is made of.

use crate::check::tasks::message::{Message, Moment, Node};
use crate::check::tasks::trace::Trace;
use crate::check::tasks::violation::Violation;

pub(in crate::check::tasks) struct Rule {
    /// A name for tables and scripts. It never changes.
    pub(in crate::check::tasks) id: &'static str,
    pub(in crate::check::tasks) sentence: &'static str,
    /// The details of this rule that gossiper has decided. The rest comes from the course.
    ours: &'static str,
    origin: Origin,
    /// Whether a starved thread could fake a violation. Such a violation must show in a second run.
    pub(in crate::check::tasks) needs_repeat: bool,
    /// The ids of earlier rules that this rule takes for granted. If a node breaks one of them, a
    /// violation of this rule would only be a symptom, so this rule isn't judged.
    pub(super) premises: &'static [&'static str],
    pub(in crate::check::tasks) judge: Judge,
}

#[derive(Clone, Copy, PartialEq)]
enum Origin {
    /// The task states the rule.
    Task,
    /// Every task takes the rule for granted.
    Implied,
    /// The rule is a convention of gossiper's, and fails a node only in a strict check.
    Advice,
}

pub(in crate::check::tasks) type Judge = fn(&Trace, &mut Findings) -> Judged;

impl Rule {
    pub(super) const fn new(id: &'static str, sentence: &'static str, judge: Judge) -> Self {
        Self {
            id,
            sentence,
            ours: "",
            origin: Origin::Task,
            needs_repeat: false,
            premises: &[],
            judge,
        }
    }

    pub(super) const fn ours(self, ours: &'static str) -> Self {
        Self { ours, ..self }
    }

    pub(super) const fn implied(self) -> Self {
        Self { origin: Origin::Implied, ..self }
    }

    pub(super) const fn advice(self) -> Self {
        Self { origin: Origin::Advice, ..self }
    }

    pub(super) const fn repeated(self) -> Self {
        Self { needs_repeat: true, ..self }
    }

    pub(super) const fn given(self, premises: &'static [&'static str]) -> Self {
        Self { premises, ..self }
    }

    pub(in crate::check::tasks) fn is_advice(&self) -> bool {
        self.origin == Origin::Advice
    }

    /// Says which part of the rule comes from the course.
    pub(in crate::check::tasks) fn provenance(&self) -> String {
        let origin = match self.origin {
            Origin::Task => "This rule is the course's.",
            Origin::Implied => "Every task takes this rule for granted.",
            Origin::Advice => "This is gossiper's advice.",
        };
        match self.ours {
            "" => origin.to_owned(),
            ours => format!("{origin} gossiper's choice: {ours}."),
        }
    }
}

pub(in crate::check::tasks) type Judged = Result<(), Violation>;

/// A rule's findings in a trace that doesn't break the rule.
#[derive(Default)]
pub(in crate::check::tasks) struct Findings {
    /// How often the trace has put the rule to the test. Without a case, the rule isn't called passed.
    pub(in crate::check::tasks) cases: usize,
    pub(in crate::check::tasks) need: Option<Need>,
}

/// The condition that must be met before a rule can decide.
#[derive(Clone, Copy, Debug)]
pub(in crate::check::tasks) enum Need {
    Time,
    /// Rounds at every node.
    Rounds,
    /// More choices of peers by this node.
    Choices(Node),
    /// A [probe](poll) of this node, when its forward has this age.
    Probe(Node, std::time::Duration),
}

impl Findings {
    /// A node hasn't yet done what it has owed since a moment. That becomes a violation once its
    /// time is up.
    pub(super) fn owes(
        &mut self,
        trace: &Trace,
        since: Moment,
        violation: impl FnOnce() -> Violation,
    ) -> Judged {
        if trace.now.tick >= since.tick + trace.patience() || trace.is_long_silent(since) {
            return Err(violation().timed_out());
        }
        self.need.get_or_insert(Need::Time);
        Ok(())
    }
}

/// Counts observations that are wrong, for rules under which a race between a node's threads may
/// spoil a single one.
pub(super) struct Strikes {
    left: usize,
    first: Option<Violation>,
}

impl Strikes {
    pub(super) fn out_at(count: usize) -> Self {
        Self { left: count, first: None }
    }

    /// Returns the first violation at the last strike.
    pub(super) fn add(&mut self, violation: impl FnOnce() -> Violation) -> Judged {
        let first = self.first.get_or_insert_with(violation);
        self.left -= 1;
        if self.left == 0 { Err(first.clone()) } else { Ok(()) }
    }
}

/// A field of an answer that must be a count.
pub(super) fn count(answer: &Message, field: &'static str) -> Result<usize, Violation> {
    let count = answer.fields[field].as_u64().map(|count| count as usize);
    let text = || format!("`{}` needs the field `{field}`, a whole number", answer.kind());
    count.ok_or_else(|| Violation::new(text(), [answer]).about(field))
}

/// A range of counts in a sentence: "3", or "3 to 5".
pub(super) fn between(low: usize, high: usize) -> String {
    if low == high { low.to_string() } else { format!("{low} to {high}") }
}
