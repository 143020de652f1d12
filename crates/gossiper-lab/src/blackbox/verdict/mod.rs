//! Whether a run is valid, invalid, or unknown, with the reasons.
//!
//! This repeats Maelstrom's checks: the fate of each value ([`Fate`]), at least one success for each
//! kind of operation, and enough successes in all. Every echo must succeed, and all ids must differ.
//! Reasons also name [`Oddities`] in reads and invalid answers, which pass in Maelstrom. Only one
//! thing is stricter: messages that can't be delivered make a run invalid. [`crate::run`] adds what
//! operations don't show: nodes that hang, and values that some node lacks at the end.

mod finding;
mod ids;
mod reason;
mod set_full;
#[cfg(test)]
mod tests;

use std::fmt::Write;

use serde::{Serialize, Serializer};

use self::ids::Ids;
pub use self::reason::Reason;
pub(crate) use self::reason::{Quote, Topic};
use crate::history::ops::Ops;
use crate::history::{History, Kind, Moment};
use crate::lines::misconduct;
pub use crate::lines::misconduct::{Misconduct, Misconducts, What};
use crate::propagation::Spread;
pub use finding::{Oddities, Oddity, oddities};
pub use set_full::{Fate, Sightings, sightings};

/// Only this many values are listed in a reason.
const VALUES_NAMED: usize = 10;

/// The verdict on a run.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Verdict {
    /// Nothing is wrong, and something happened.
    Valid,
    /// Something is wrong.
    Invalid,
    /// Nothing is wrong, but too little happened to tell.
    Unknown,
}

impl Verdict {
    /// The exit code of the command.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Valid => 0,
            Self::Invalid => 1,
            Self::Unknown => 2,
        }
    }

    /// As `results.json` has it.
    pub fn valid(self) -> Option<bool> {
        match self {
            Self::Valid => Some(true),
            Self::Invalid => Some(false),
            Self::Unknown => None,
        }
    }
}

/// As true, false or null.
impl Serialize for Verdict {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.valid().serialize(serializer)
    }
}

/// The verdict on a run with its reasons.
#[derive(Clone, PartialEq, Debug)]
pub struct Judgement {
    /// The verdict.
    pub verdict: Verdict,
    /// A sentence for each problem, the cause first. A valid run can have some, too.
    pub reasons: Vec<Reason>,
    /// The evidence of all reads about value v, at index v.
    pub values: Vec<Sightings>,
    /// The fate of value v, at index v.
    pub fates: Vec<Fate>,
    /// Values that reads must not return.
    pub oddities: Oddities,
    /// The number of operations.
    pub ops: Ops,
}

impl Judgement {
    /// The values with this fate, ascending.
    pub fn with_fate(&self, fate: Fate) -> Vec<u32> {
        let fates = self.fates.iter().zip(0..);
        fates.filter(|&(&of_value, _)| of_value == fate).map(|(_, value)| value).collect()
    }

    /// Whether any read showed a value. If not, the values may be anywhere.
    pub fn shows_values(&self) -> bool {
        self.fates.iter().any(|&fate| fate != Fate::NeverRead)
    }

    /// Whether some live node lacks a value that a client knows. No node owes a value that was
    /// neither acknowledged nor read.
    pub(crate) fn is_missing(&self, spread: &Spread) -> bool {
        spread.is_missing() && self.values[spread.value as usize].known.is_some()
    }

    /// The stable latencies of all stable values, ascending, in whole ms.
    pub fn stable_latencies_ms(&self) -> Vec<u64> {
        let mut latencies: Vec<u64> =
            self.values.iter().filter_map(Sightings::stable_latency_ms).collect();
        latencies.sort_unstable();
        latencies
    }
}

/// How to judge a run. The default is for a complete run without kills in which operations may
/// fail.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terms<'a> {
    /// The share of operations that must succeed, 0 to 1; 1 is Maelstrom's `total`.
    pub availability_min: Option<f64>,
    /// Values that died with the only nodes that had them, in ascending order. They don't count as
    /// lost.
    pub orphaned: &'a [u32],
    /// Sentences about errors and missing answers. They come after mistakes, which may explain them.
    pub failures: &'a [String],
    /// Whether the run ended before its final reads. Then missing values may still have been on
    /// their way.
    pub is_cut_short: bool,
    /// The number of operations that got no answer because their node was dead or paused.
    pub excused: u64,
}

impl Terms<'_> {
    fn fate(&self, value: u32, sightings: &Sightings) -> Fate {
        match sightings.fate() {
            Fate::Lost if self.is_cut_short => Fate::NeverRead,
            Fate::Lost if self.orphaned.binary_search(&value).is_ok() => Fate::Orphaned,
            fate => fate,
        }
    }
}

/// Judges a finished run. The time it takes grows with reads × values / 64.
pub fn judge(history: &History, misconduct: &[Misconduct], terms: Terms<'_>) -> Judgement {
    let values = sightings(history);
    let mut judgement = Judgement {
        verdict: Verdict::Valid,
        reasons: Vec::new(),
        fates: values.iter().zip(0..).map(|(seen, value)| terms.fate(value, seen)).collect(),
        values,
        oddities: oddities(history),
        ops: Ops::of(history),
    };
    let mut is_invalid = misconduct.iter().any(Misconduct::is_fatal);
    let topic =
        |what: &What| if matches!(what, What::Exited { .. }) { Topic::Exit } else { Topic::Other };
    let mistakes = misconduct::sentences(misconduct).into_iter();
    let mut reasons: Vec<Reason> =
        mistakes.map(|(what, text)| Reason::about(topic(what), text)).collect();
    reasons.extend(terms.failures.iter().map(|text| text.as_str().into()));
    is_invalid |= judgement.fates.contains(&Fate::Lost);
    reasons.extend(faults(&judgement, history));
    let availability = judgement.ops.availability();
    if let Some(min) = terms.availability_min.filter(|&min| availability < min) {
        is_invalid = true;
        let Ops { invoked, ok, .. } = judgement.ops;
        reasons.push(
            format!(
                "Only {ok} of {invoked} operations succeeded: a share of {availability:.4}, but \
             --availability requires {min}."
            )
            .into(),
        );
    }
    let Ops { invoked, ok, .. } = judgement.ops;
    // Nodes that have never echoed anything have no excuse.
    let due = if ok > 0 { invoked - terms.excused } else { invoked };
    if is_of(history, Kind::Echo) && ok < due && !terms.is_cut_short {
        is_invalid = true;
        reasons.push(format!("{} of {due} echoes failed.", due - ok).into());
    }
    let ids = is_of(history, Kind::Generate).then(|| Ids::of(history));
    let duplicates = ids.as_ref().and_then(|ids| ids.duplicates.clone());
    is_invalid |= duplicates.is_some();
    reasons.extend(duplicates.map(Reason::from));
    let failed = failed_kinds(history);
    // An operation that was still running when the run was cut short might have succeeded.
    is_invalid |= !failed.is_empty() && !terms.is_cut_short;
    reasons.extend(failed.iter().map(|kind| format!("No {kind} succeeded.").into()));
    let doubt = doubt(&judgement, history, ids.as_ref());
    // Too little happened because of these mistakes.
    let is_explained = ids.is_none() && !misconduct.is_empty() && !terms.is_cut_short;
    is_invalid |= doubt.is_some() && is_explained;
    judgement.verdict = match (is_invalid, &doubt) {
        (true, _) => Verdict::Invalid,
        (false, None) => Verdict::Valid,
        (false, Some(_)) => Verdict::Unknown,
    };
    reasons.extend(doubt.filter(|_| !terms.is_cut_short).map(Reason::from));
    Judgement { reasons, ..judgement }
}

/// The reason that lists the lost values, if there are any.
fn lost_text(judgement: &Judgement, history: &History) -> Option<String> {
    let lost: Vec<i64> = judgement.with_fate(Fate::Lost).into_iter().map(i64::from).collect();
    let &first = lost.first()?;
    Some(format!(
        "{} lost: {}. {}",
        counted(lost.len() as u64, "value was", "values were"),
        list(&lost),
        loss(first, &judgement.values[first as usize], history),
    ))
}

/// Problems that reads show.
fn faults(judgement: &Judgement, history: &History) -> Vec<Reason> {
    let lost = lost_text(judgement, history).map(|text| Reason::about(Topic::LostValues, text));
    let mut faults = Vec::from_iter(lost);
    let Oddities { duplicated, invented } = &judgement.oddities;
    for (oddities, what) in [
        (duplicated, "returned more than once by the same read"),
        (invented, "read before any client had broadcast it"),
    ] {
        let Some(first) = oddities.first() else { continue };
        let values: Vec<i64> = oddities.iter().map(|oddity| oddity.value).collect();
        let read = &history.operations()[first.operation];
        faults.push(
            format!(
                "{} {what}: {}. For example, {} returned {} at {} ms.",
                counted(values.len() as u64, "value was", "values were"),
                list(&values),
                history.nodes()[read.node as usize],
                first.value,
                read.invoked.at.0 / 1_000_000,
            )
            .into(),
        );
    }
    faults
}

/// When a lost value was known, and which read lacks it.
fn loss(value: i64, seen: &Sightings, history: &History) -> String {
    let ms = |moment: Option<Moment>| moment.map_or(0, |moment| moment.at.0 / 1_000_000);
    let mut operations = history.operations().iter();
    let read = operations.find(|operation| Some(operation.invoked) == seen.last_absent);
    let node = read.map_or("", |read| &history.nodes()[read.node as usize]);
    format!(
        "For example, value {value} was known at {} ms, but missing when a client read from {node} \
         at {} ms.",
        ms(seen.known),
        ms(seen.last_absent)
    )
}

/// The kinds of operations that were tried and never succeeded. Failed echoes
/// already have a sentence.
fn failed_kinds(history: &History) -> Vec<&'static str> {
    let kinds =
        [(Kind::Broadcast, "broadcast"), (Kind::Read, "read"), (Kind::Generate, "`generate`")];
    let has_failed = |kind: Kind| {
        let mut of_kind = history.operations().iter().filter(|o| o.kind() == kind).peekable();
        of_kind.peek().is_some() && of_kind.all(|operation| operation.completed_ok().is_none())
    };
    kinds.into_iter().filter(|&(kind, _)| has_failed(kind)).map(|(_, name)| name).collect()
}

/// Whether the run's clients only sent this kind of request.
fn is_of(history: &History, kind: Kind) -> bool {
    history.operations().first().is_some_and(|operation| operation.kind() == kind)
}

/// Why a run in which nothing went wrong is still unknown.
fn doubt(judgement: &Judgement, history: &History, ids: Option<&Ids>) -> Option<String> {
    let doubt = if history.operations().is_empty() {
        "No operation was started."
    } else if let Some(ids) = ids {
        if ids.are_comparable {
            return None;
        }
        "The ids can't be compared, and Maelstrom gives up on them. Use only numbers, or only strings."
    } else if is_of(history, Kind::Echo) || judgement.fates.contains(&Fate::Stable) {
        return None;
    } else if judgement.values.is_empty() {
        "No value was broadcast, so none could become stable."
    } else {
        "No value became stable."
    };
    Some(doubt.into())
}

fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// The first few values, and the number of the others.
fn list(values: &[i64]) -> String {
    let mut text = String::new();
    for (place, value) in values.iter().take(VALUES_NAMED).enumerate() {
        let comma = if place == 0 { "" } else { ", " };
        let _ = write!(text, "{comma}{value}");
    }
    if VALUES_NAMED < values.len() {
        let _ = write!(text, " and {} more", values.len() - VALUES_NAMED);
    }
    text
}
