//! Chooses the values that the recording follows, and collects what `values.jsonl`, `history.jsonl`, and the faults say about them.

use std::collections::HashMap;
use std::path::Path;

use serde::Deserialize;

use super::holdings::{Fact, Holdings};
use super::{Results, Value, items, micros};
use crate::recording::observer::VALUES_MAX;
use crate::recording::{Entry, Event};

/// The recording also follows this many values that a node lists although no client has broadcast them.
const INVENTED_MAX: usize = 10;

/// A line of `history.jsonl`. Its first line has none of these fields.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Operation {
    time_ns: u64,
    r#type: String,
    f: String,
    worker: u32,
    node: String,
    value: Option<i64>,
    added: Vec<i64>,
    removed: Vec<i64>,
}

/// The values that the recording follows, each with an index.
#[derive(Debug, Default)]
pub(super) struct Followed {
    pub(super) texts: Vec<String>,
    indices: HashMap<i64, usize>,
}

impl Followed {
    fn add(&mut self, value: i64) {
        self.indices.entry(value).or_insert_with(|| {
            self.texts.push(value.to_string());
            self.texts.len() - 1
        });
    }

    /// The indices of those of the values that are followed.
    pub(super) fn indices(&self, values: &[i64]) -> Vec<usize> {
        values.iter().filter_map(|value| self.indices.get(value).copied()).collect()
    }
}

/// As many values as a page can follow. Of a larger run, they are the values around its example.
pub(super) fn shown(values: &[Value]) -> &[Value] {
    let example = values.iter().position(|value| value.is_example).unwrap_or(0);
    let end = (example + VALUES_MAX / 2).max(VALUES_MAX).min(values.len());
    &values[end.saturating_sub(VALUES_MAX)..end]
}

/// The followed values, and their holdings before the first message. `faults` are the recording's entries about faults.
pub(super) fn read(
    folder: &Path,
    results: &Results,
    values: &[Value],
    faults: &[Entry],
) -> Result<(Followed, Holdings), String> {
    let (plan, mut followed) = (&results.plan, Followed::default());
    values.iter().for_each(|value| followed.add(value.value));
    let reads = reads(folder, &plan.nodes, &mut followed)?;
    let mut facts = pauses(faults, &plan.nodes);
    let mut lacked = vec![Vec::new(); plan.nodes.len()];
    for (value, index) in values.iter().zip(0..) {
        for (node, arrival_ms) in (0..plan.nodes.len()).zip(&value.arrivals_ms) {
            match *arrival_ms {
                Some(at_ms) if plan.probes => {
                    facts.push((micros(at_ms), node, Fact::Gained(index)))
                }
                // Without probes, an arrival is only the time of a client's read.
                Some(_) => {}
                None => lacked[node].push(index),
            }
        }
        let losses = value.losses.iter().flatten().filter(|_| plan.probes);
        for loss in losses.filter(|loss| (loss.node as usize) < plan.nodes.len()) {
            let node = loss.node as usize;
            facts.extend(loss.from_ms.map(|ms| (micros(ms), node, Fact::Gained(index))));
            let end =
                if loss.from_ms.is_some() { Fact::Lost(index) } else { Fact::Withheld(index) };
            facts.extend((!loss.killed).then_some((micros(loss.until_ms), node, end)));
        }
    }
    let phase = |name| results.phases_ms.get(name).copied().flatten().map(micros);
    let mut ends = Vec::new();
    if let Some((last_reads, end)) = phase("final").zip(phase("end")) {
        for (node, values) in lacked.into_iter().enumerate() {
            // A node without a client gets a probe in place of a final read.
            let has_answered = reads.iter().any(|(at, it, _)| *it == node && last_reads <= *at);
            ends.extend((plan.probes || has_answered).then_some((end, node, Fact::Lacks(values))));
        }
    }
    facts.extend(reads.into_iter().chain(kills(faults, &plan.nodes)).chain(ends));
    let mut broadcasts: Vec<u64> = values.iter().map(|value| micros(value.arrived_ms)).collect();
    broadcasts.resize(followed.texts.len(), u64::MAX);
    let is_watched = plan.probes && values.iter().all(|value| value.losses.is_some());
    Ok((followed, Holdings::new(plan.nodes.len(), broadcasts, facts, is_watched)))
}

/// The clients' successful reads. The first values in them that no client has broadcast become followed.
fn reads(
    folder: &Path,
    names: &[String],
    followed: &mut Followed,
) -> Result<Vec<(u64, usize, Fact)>, String> {
    let (mut reads, mut invoked) = (Vec::new(), HashMap::new());
    let (mut broadcasts, followed_max) = (0, followed.texts.len() + INVENTED_MAX);
    for operation in items::<Operation>(folder, "history.jsonl")? {
        let Operation { time_ns, r#type, f, worker, node, value, added, removed } = operation?;
        let (at, node) = (time_ns / 1000, names.iter().position(|name| *name == node));
        if r#type == "invoke" {
            invoked.insert(worker, at);
            // Clients broadcast 0, 1, 2, and so on.
            broadcasts += i64::from(value.is_some());
        } else if let ("ok", "read", Some(node)) = (&*r#type, &*f, node) {
            for &value in added.iter().filter(|value| !(0..broadcasts).contains(value)) {
                if followed.texts.len() < followed_max {
                    followed.add(value);
                }
            }
            let [added, removed] = [added, removed].map(|values| followed.indices(&values));
            let asked = invoked.get(&worker).copied().unwrap_or(at);
            reads.push((at, node, Fact::Read { client: worker, asked, added, removed }));
        }
    }
    Ok(reads)
}

fn pauses(faults: &[Entry], names: &[String]) -> Vec<(u64, usize, Fact)> {
    let (mut facts, mut are_paused) = (Vec::new(), vec![false; names.len()]);
    for Entry { at, event } in faults {
        let Event::Network(faults) = event else { continue };
        for (node, name) in names.iter().enumerate() {
            let is_paused = faults.paused.contains(name);
            if std::mem::replace(&mut are_paused[node], is_paused) != is_paused {
                facts.push((*at, node, if is_paused { Fact::Paused } else { Fact::Resumed }));
            }
        }
    }
    facts
}

fn kills(faults: &[Entry], names: &[String]) -> impl Iterator<Item = (u64, usize, Fact)> {
    faults.iter().filter_map(|Entry { at, event }| match event {
        Event::Killed { node } => {
            Some((*at, names.iter().position(|it| it == node)?, Fact::Killed))
        }
        _ => None,
    })
}
