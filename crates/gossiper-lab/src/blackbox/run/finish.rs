//! The end of a run: it is judged, and its figures are computed.

use std::time::Duration;

use gossiper_core::Instant;

use super::cause::Evidence;
use super::explain::Examiner;
use super::gaps::Gaps;
use super::journal::Volume;
use super::limits::Disturbance;
use super::remarks::{CIRCLING, DRIVEN, NOT_OVERDUE, STRICTER_ON_SILENCE, STRICTER_ON_VALUES};
use super::results::{
    About, Dropped, Files, HostFigures, NodeFigures, PhasesMs, Plan, Results, TypeFigures,
    ValueLine,
};
use super::{Cut, Run};
use crate::fault::FaultPlan;
use crate::figures::{Figures, Net, Ops, Quantiles, Set, Traffic};
use crate::history::Operation;
use crate::load::Workload;
use crate::propagation::{Spread, quantiles};
use crate::verdict::{self, Judgement, Reason, Terms, Topic, Verdict, judge};

/// The number of the format of `results.json`.
const FORMAT: u32 = 1;

impl Run {
    /// Writes the last lines of `net.jsonl`, for the messages that are still in flight.
    fn close_journal(&mut self) {
        self.abandon_trial();
        self.move_messages();
        let start = self.phases.main.unwrap_or(self.now);
        for envelope in &self.wire.abandon() {
            self.journal.write(envelope, None, start, &self.kinds);
            self.machine
                .sends
                .on_under_way(&envelope.payload.reading.values, self.since_start(self.now));
        }
    }

    /// Ends the run and judges it. Completes `net.jsonl`.
    pub fn finish(mut self, about: About) -> (Results, Files) {
        self.close_journal();
        let journal_error = self.journal.finish();
        let dropped = self.settle();
        let mut spreads = self.propagation.spreads();
        self.excuse_stalled_values(&mut spreads);
        let orphaned: Vec<u32> =
            spreads.iter().filter(|s| s.is_orphaned).map(|spread| spread.value).collect();
        let terms = Terms {
            availability_min: self.config.availability_min,
            orphaned: &orphaned,
            failures: &self.failures(),
            is_cut_short: self.cut.is_some(),
            excused: self.excused,
        };
        let mut judgement = judge(&self.history, self.misconducts.list(), terms);
        let mut reasons = std::mem::take(&mut judgement.reasons);
        let hanging = match self.cut {
            None => self.silences.hanging(self.phases.over.unwrap_or(self.now)),
            Some(_) => Vec::new(),
        };
        let gaps = self.gaps(&spreads, &judgement, &hanging);
        let is_flooded = self.is_flooded(&spreads);
        let evidence =
            Evidence { spreads: &spreads, hanging: &hanging, dropped: &dropped, gaps: &gaps };
        // An undecided run keeps what was observed, and accuses no node.
        let excuse = self.excuse(&judgement, &evidence);
        let excused = excuse.map(|excuse| [vec![excuse.into()], reasons.clone()].concat());
        let trial_excuse = self.trial_excuse(&evidence);
        let examiner = Examiner::new(&self);
        let causes = self.causes(&evidence, &examiner);
        let example = match causes.first() {
            Some(cause) => cause.example,
            None => judgement.with_fate(verdict::Fate::Lost).first().copied(),
        };
        reasons.splice(0..0, causes.into_iter().map(|cause| cause.reason));
        if let Some(text) = self.missing_n0_text() {
            // A small screen keeps only the first remark after its headline.
            reasons.insert(reasons.len().min(1), text.into());
        }
        reasons.extend(self.lacking_nodes(&gaps, spreads.len()));
        let incomplete = match self.cut {
            None => gaps.values,
            // They may still have been on their way.
            Some(_) => spreads.iter().filter(|spread| judgement.is_missing(spread)).count() as u64,
        };
        if !hanging.is_empty() || gaps.are_overdue() {
            let is_stricter = judgement.verdict == Verdict::Valid && trial_excuse.is_none();
            let why = if hanging.is_empty() { STRICTER_ON_VALUES } else { STRICTER_ON_SILENCE };
            reasons.extend(is_stricter.then(|| why.into()));
            judgement.verdict = Verdict::Invalid;
        } else if gaps.values > 0 && judgement.verdict == Verdict::Valid {
            reasons.push(NOT_OVERDUE.into());
        }
        // In a flood, nodes always contact each other.
        let is_driven = self.probes.is_stopped() && !is_flooded && !self.circling.is_proven();
        reasons.extend(is_driven.then(|| DRIVEN.into()));
        if self.circling.is_proven() {
            reasons.insert(0, CIRCLING.into());
        }
        self.tell_cut(&mut judgement, &mut reasons);
        let mut excused_by = None;
        if let Some(excused) = excused {
            (judgement.verdict, reasons) = (Verdict::Unknown, excused);
            excused_by = Some(Disturbance::Machine);
        }
        self.tell_traceback(&mut reasons, self.is_explained_by_traceback(&evidence));
        if let Some(excuse) = trial_excuse.filter(|_| judgement.verdict == Verdict::Invalid) {
            (judgement.verdict, excused_by) = (Verdict::Unknown, Some(Disturbance::Trial));
            reasons.insert(0, excuse.into());
        } else {
            reasons.extend(self.disturbance_text().map(Reason::from));
        }
        if let Some(error) = journal_error {
            reasons.push(format!("net.jsonl is not complete: {error}.").into());
        }
        if self.journal.is_full() {
            reasons.push("net.jsonl holds the first GiB only.".into());
        }
        let figures = self.figures(&judgement, &spreads, &gaps);
        let plan = self.plan(&about);
        let lateness_ms = Quantiles::of_sorted(&about.lateness_ms);
        let lag = lateness_ms.and_then(|late| Duration::try_from_secs_f64(late.p99 / 1000.0).ok());
        let lag = lag.unwrap_or_default();
        let allowances = self.allowances(&figures, &judgement);
        let mut explanation = match figures.valid {
            Verdict::Invalid => examiner.failure(&evidence, example),
            Verdict::Valid | Verdict::Unknown => {
                examiner.limits(&figures, about.challenge.as_ref(), lag)
            }
        };
        let mut results = Results {
            format: FORMAT,
            reasons: reasons.iter().map(Reason::to_string).collect(),
            incomplete,
            challenge: None,
            figures,
            plan,
            phases_ms: self.phases_ms(),
            nodes: self.node_figures(),
            types: self.type_figures(),
            answer_ms: self.answer_ms(),
            host: HostFigures {
                started: about.started,
                boot_ms: self.phases.main.map(|start| ms(start.0)),
                lateness_ms,
                probes: self.probes.asked(),
            },
            clock: about.clock.name(),
            is_crash: matches!(self.cut, Some(Cut::Crashed(_))) && excused_by.is_none(),
        };
        explanation.reasons = reasons;
        let values = self.value_lines(&judgement, &spreads);
        // These faults come from a valid plan.
        let faults = FaultPlan::new(self.config.nodes.len(), self.applied).unwrap_or_default();
        let history = self.history;
        let files = Files { history, faults, values, example, excused_by, allowances, explanation };
        if let Some((challenge, deviations)) = about.challenge {
            files.judge(&mut results, challenge, deviations);
        }
        (results, files)
    }

    /// The verdict and the reason that an early end adds to the results.
    fn cut_reason(&self) -> Option<(Verdict, Reason)> {
        let when = match self.phases.main {
            None => "during the set-up".to_owned(),
            Some(_) => format!("after {:.1} s", ms(self.since_start(self.now).0) / 1000.0),
        };
        let (verdict, text, quote) = match self.cut.as_ref()? {
            Cut::Interrupted => {
                (Verdict::Unknown, format!("The run was interrupted {when}."), None)
            }
            Cut::Crashed(cause) | Cut::Stopped(cause) => (
                Verdict::Invalid,
                format!("The run ended {when}: {}", cause.text),
                cause.quote.clone(),
            ),
        };
        Some((verdict, Reason { topic: Topic::EarlyEnd, text, quote }))
    }

    fn tell_cut(&self, judgement: &mut Judgement, reasons: &mut Vec<Reason>) {
        let Some((verdict, reason)) = self.cut_reason() else { return };
        // One sentence about a node's end is enough: the one with its last lines of stderr.
        reasons.retain(|reason| reason.topic != Topic::Exit);
        if judgement.verdict != Verdict::Invalid {
            judgement.verdict = verdict;
        }
        // A mistake in the answer to `init` explains why a running node ended the set-up.
        let is_explained = self.phases.main.is_none() && self.blamed.is_some();
        reasons.insert(if is_explained { reasons.len() } else { 0 }, reason);
    }

    fn figures(&self, judgement: &Judgement, spreads: &[Spread], gaps: &Gaps) -> Figures {
        let ops = judgement.ops;
        let traffic = |Volume { messages, bytes }: Volume| Traffic::new(messages, bytes, ops);
        let or_never = |spread: &Spread, time_ms: Option<f64>| {
            time_ms.or((gaps.are_certain && judgement.is_missing(spread)).then_some(f64::INFINITY))
        };
        Figures {
            seed: self.config.seed,
            valid: judgement.verdict,
            ops,
            availability: ops.availability(),
            net: Net {
                servers: traffic(self.journal.servers),
                clients: traffic(self.journal.clients),
            },
            set: Set::of(judgement),
            stable_latency_ms: Quantiles::of_sorted(&judgement.stable_latencies_ms()),
            propagation_ms: quantiles(spreads.iter().map(|s| or_never(s, s.propagation_ms))),
            ideal_ms: quantiles(spreads.iter().map(|spread| spread.ideal_ms)),
            excess_ms: quantiles(spreads.iter().map(|s| or_never(s, s.excess_ms()))),
        }
    }

    fn plan(&self, about: &About) -> Plan {
        let config = &self.config;
        Plan {
            command: about.command.clone(),
            workload: config.workload.to_string(),
            program: about.program.clone(),
            nodes: config.nodes.clone(),
            time_limit_s: config.time_limit.as_secs_f64(),
            rate_hz: config.rate_hz,
            concurrency: config.concurrency,
            latency_ms: config.latency.mean_ms,
            latency_dist: config.latency.distribution.to_string(),
            topology: config.topology.to_string(),
            nemesis: about.nemesis.clone(),
            nemesis_interval_s: about.nemesis_interval.as_secs_f64(),
            nemesis_target: about.nemesis_target.clone(),
            availability_min: config.availability_min,
            probes: config.probes
                && config.workload == Workload::Broadcast
                && !self.probes.is_stopped(),
        }
    }

    fn phases_ms(&self) -> PhasesMs {
        let phases = self.phases;
        let since = |at: Option<Instant>| at.map(|at| ms(self.since_start(at).0));
        PhasesMs {
            main: since(phases.main),
            drain: since(phases.drain),
            quiet: since(phases.quiet),
            last_reads: since(phases.last_reads),
            end: since(phases.over.filter(|_| phases.main.is_some())),
        }
    }

    fn node_figures(&self) -> Vec<NodeFigures> {
        let journal = &self.journal;
        let all_ops = Ops::by_node(&self.history);
        let nodes = self.config.nodes.iter().zip(all_ops).enumerate();
        nodes
            .map(|(place, (node, ops))| {
                let [cut, loss, down, overflow, chosen] = journal.dropped[place];
                NodeFigures {
                    node: node.clone(),
                    sent: journal.sent[place].messages,
                    sent_bytes: journal.sent[place].bytes,
                    received: journal.received[place].messages,
                    received_bytes: journal.received[place].bytes,
                    dropped: Dropped { cut, loss: loss + chosen, down, overflow },
                    kills: self.kills[place],
                    pauses: self.pauses[place],
                    ops,
                    values: self.propagation.held(place as u32),
                }
            })
            .collect()
    }

    fn answer_ms(&self) -> Option<Quantiles<f64>> {
        let waited = |operation: &Operation| {
            let completed = operation.completed_ok()?;
            Some(ms((completed.at - operation.invoked.at).as_nanos() as u64))
        };
        quantiles(self.history.operations().iter().map(waited))
    }

    fn type_figures(&self) -> Vec<TypeFigures> {
        let kinds = self.journal.kinds.iter().zip(0..).filter(|(volume, _)| volume.messages > 0);
        let mut types: Vec<TypeFigures> = kinds
            .map(|(&Volume { messages, bytes }, number)| {
                let kind = super::message::Kind(number);
                TypeFigures { r#type: self.kinds.name(kind).to_owned(), messages, bytes }
            })
            .collect();
        types.sort_by(|a, b| (b.messages, &a.r#type).cmp(&(a.messages, &b.r#type)));
        types
    }

    fn value_lines(&self, judgement: &Judgement, spreads: &[Spread]) -> Vec<ValueLine> {
        let line = |spread: &Spread| {
            let sightings = &judgement.values[spread.value as usize];
            let arrivals = self.propagation.arrivals(spread.value);
            ValueLine {
                value: spread.value,
                node: self.config.nodes[spread.node as usize].clone(),
                arrived_ms: ms(spread.arrived.0),
                acknowledged: spread.is_acknowledged,
                fate: judgement.fates[spread.value as usize],
                stable_latency_ms: sightings.stable_latency_ms(),
                propagation_ms: spread.propagation_ms,
                ideal_ms: spread.ideal_ms,
                excess_ms: spread.excess_ms(),
                arrivals_ms: arrivals.map(|at| at.map(|at| ms(at.0))).collect(),
                losses: self.losses.of(spread.value),
            }
        };
        spreads.iter().map(line).collect()
    }
}

/// Nanoseconds in ms, cut to µs to keep the files short.
pub(super) fn ms(ns: u64) -> f64 {
    (ns / 1000) as f64 / 1000.0
}
