//! A run for `gossiper compare`: it is measured, and not judged.
//!
//! Clients broadcast a fixed number of values at the start, and don't read. The rest of the run shows
//! how the values spread. The nodes may be solutions to any of the four tasks, so they needn't answer
//! `topology`, and a node without a timer can be driven by requests such as `gossip_round`.

use std::io;
use std::time::Duration;

use gossiper_core::Instant;

use super::clients::Asked;
use super::message::Message;
use super::rhythm::Rhythm;
use super::{About, Phase, Run, RunConfig};
use crate::compare::{Design, Measurement, ValueSpread};
use crate::dialect::Key;
use crate::history::Call;
use crate::load::LoadError;
use crate::seed::Stream;
use crate::verdict::Topic;

/// Rounds must cover this share of the idle time. A node without values may send nothing.
const ROUNDS_SHARE: f64 = 0.25;

/// The state that only such a run has.
#[derive(Debug)]
pub(super) struct Experiment {
    pub(super) has_topology: bool,
    /// The nodes in the order in which they get values. It is random, because the first nodes are
    /// the top of a tree, from where all ways are shortest.
    pub(super) origins: Vec<usize>,
    /// The types of the requests that drive the nodes, and the time between two of a type.
    drive: Vec<String>,
    every: Duration,
    /// How often the nodes have been driven.
    driven: u32,
    rhythm: Rhythm,
    traffic: Traffic,
}

/// The facts about messages between nodes that the journal's totals lack.
#[derive(Clone, Copy, Debug, Default)]
struct Traffic {
    /// The replies that showed no value which their receiver lacked.
    empty_replies: u64,
    /// When the latest message was sent, counted from the start of the main phase.
    last_sent: Option<Duration>,
}

impl Run {
    /// A run before its start. `design` gives what `config` can't express.
    pub(crate) fn for_experiment(config: RunConfig, design: &Design) -> Result<Self, LoadError> {
        let mut origins: Vec<usize> = (0..config.nodes.len()).collect();
        Stream::new(config.seed, "compare origins").shuffle(&mut origins);
        let mut run = Self::new(config, Box::new(io::sink()))?;
        run.load.only_broadcast(design.values);
        run.experiment = Some(Experiment {
            has_topology: design.topology.is_some(),
            origins,
            drive: design.drive.clone(),
            every: design.every,
            driven: 0,
            rhythm: Rhythm::default(),
            traffic: Traffic::default(),
        });
        Ok(run)
    }

    pub(super) fn next_drive(&self) -> Option<Instant> {
        let experiment = self.experiment.as_ref().filter(|it| !it.drive.is_empty())?;
        let start = self.phases.main.filter(|_| self.phase == Phase::Main)?;
        Some(start + experiment.every * (experiment.driven + 1))
    }

    /// Sends every node the requests that drive it.
    pub(super) fn drive(&mut self) {
        let Some(experiment) = &mut self.experiment else { return };
        experiment.driven += 1;
        for kind in experiment.drive.clone() {
            for node in 0..self.config.nodes.len() {
                self.ask(self.clients.driver(), node, &kind, "", Asked::Optional);
            }
        }
    }

    /// A node has sent a peer a message that isn't a reply.
    pub(super) fn on_initiative(&mut self, node: usize, format: Key) {
        // While values arrive from clients, their rate would look like a timer.
        let is_idle = self.phase == Phase::Main && self.load.next_due().is_none();
        if let Some(experiment) = self.experiment.as_mut().filter(|_| is_idle) {
            experiment.rhythm.on_sent(node, format, self.now);
        }
    }

    /// A node sends a message to a node.
    pub(super) fn count_traffic(&mut self, message: &Message) {
        let now = self.since_start(self.now) - Instant::START;
        if let Some(Experiment { traffic, .. }) = &mut self.experiment {
            traffic.empty_replies += u64::from(message.reading.is_ack());
            traffic.last_sent = Some(now);
        }
    }

    /// Whether the nodes have sent messages, but none was under way in the second half of the run.
    /// Any periodic timer that fires within the run also fires in that half.
    fn has_fallen_silent(&self, traffic: Traffic) -> bool {
        let latency = Duration::from_millis(self.config.latency.mean_ms.into());
        traffic.last_sent.is_some_and(|sent| sent + latency < self.config.time_limit / 2)
    }

    /// Ends the run. The error says why the run ended before its time limit.
    pub(crate) fn measure(mut self, lateness_ms: Vec<f64>) -> Result<Measurement, String> {
        let last_request =
            self.history.operations().iter().rfind(|it| matches!(it.call, Call::Broadcast(_)));
        let load = last_request.map_or(Duration::ZERO, |it| it.invoked.at - Instant::START);
        let idle = self.config.time_limit.saturating_sub(load);
        let nodes = self.config.nodes.len();
        let traffic = self.experiment.as_ref().map(|it| it.traffic).unwrap_or_default();
        let is_silent = self.has_fallen_silent(traffic);
        let receivers = |value| (0..nodes).filter_map(|it| self.flow.receipt(value, it)).count();
        let receivers: Vec<usize> = (0..self.history.broadcasts()).map(receivers).collect();
        let round = self
            .experiment
            .take()
            .and_then(|it| it.rhythm.rounds(idle.mul_f64(nodes as f64 * ROUNDS_SHARE)));
        let hops: Vec<_> = (0..self.history.broadcasts()).map(|it| self.flow.hops(it)).collect();
        let mut traceback = Vec::new();
        self.tell_traceback(&mut traceback, self.has_dead_thread());
        let mut problems: Vec<String> = traceback.iter().map(ToString::to_string).collect();
        problems.extend(self.misconducts.list().first().map(ToString::to_string));
        problems.extend(self.missing_n0_text());
        problems.extend(self.failures().into_iter().take(1));
        if self.probes.is_stopped() {
            problems.push(super::remarks::READS_CAUSE_MESSAGES.to_owned());
        }
        problems.extend(self.disturbance_text());
        let is_cut = self.cut.is_some();
        let (results, files) = self.finish(About { lateness_ms, ..About::default() });
        if is_cut {
            // A traceback or a mistake that explains the end comes before the sentence about it.
            let end =
                files.explanation.reasons.iter().position(|reason| reason.topic == Topic::EarlyEnd);
            return Err(results.reasons[..=end.unwrap_or(0)].join("\n"));
        }
        let values = files.values().iter().map(|line| ValueSpread {
            ages_ms: line
                .arrivals_ms
                .iter()
                .map(|at| Some(((*at)? - line.arrived_ms).max(0.0)))
                .collect(),
            hops: hops[line.value as usize],
        });
        // If a node has a value that no message has shown, any reply may have brought that value.
        let is_legible = files.values().iter().all(|line| {
            line.arrivals_ms.iter().flatten().count() <= receivers[line.value as usize]
        });
        Ok(Measurement {
            values: values.collect(),
            messages: results.figures.net.servers.messages,
            bytes: results.figures.net.servers.bytes,
            empty_replies: Some(traffic.empty_replies).filter(|&count| is_legible || count == 0),
            is_silent,
            round_ms: round.map(|it| it.interval.as_secs_f64() * 1000.0),
            fanout: round.map(|it| it.size),
            load_ms: load.as_secs_f64() * 1000.0,
            lateness_ms: results.host.lateness_ms.map_or(0.0, |late| late.p99),
            problems,
        })
    }
}
