//! Shows why a run failed, as a diagnostic. No verdict depends on this module.
//!
//! The run keeps a `transcript`. After a failure, `traffic` indexes that transcript, and one of these
//! files tells a `story`, whose `rows` the terminal and the report both show:
//!
//! | failure | file |
//! | --- | --- |
//! | A node lacks a value. | `lost` chooses the example, and one of the next three files |
//! | The value's messages were lost. | `abandoned` |
//! | No node sent the value there. | `unsent` |
//! | The value arrived, and reads lack it. | `unstored` |
//! | A node hangs, crashes, or prints a wrong line. | `silent` |
//! | Nodes are too busy with each other to answer their clients. | `storm` |
//! | Nodes send far more messages than any protocol needs. | `flood`, which has only a text |
//! | There are too many messages for a challenge. | `waste` |
//! | There are too few operations for those messages. | `clients` |
//! | Values are too slow. | `limits` |
//!
//! A sentence states what the messages show, and never what the program's code looks like, or what a node would have
//! done later. Advice is added only together with the fact that implies it.
//!
//! **A new diagnosis goes into `diagnoses.rs`.** Before that, `run/cause.rs` has decided from the run's counts which
//! kind of failure there is, such as a flood, a hang, or a lost value.

mod abandoned;
mod clients;
mod diagnoses;
mod flood;
mod limits;
mod links;
mod lost;
mod rows;
mod silent;
mod statistics;
mod storm;
mod story;
mod traffic;
mod transcript;
mod unsent;
mod unstored;
mod waste;

use std::cell::OnceCell;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use self::limits::Limits;
use self::lost::Loss;
use self::story::{Log, Story};
use self::traffic::Traffic;
pub(super) use self::transcript::Transcript;
use self::transcript::{LINE_CHARS_MAX, is_routine};
use super::cause::Evidence;
use super::{Files, Results, Run};
use crate::challenge::Challenge;
use crate::diagnostic::body::clip;
use crate::figures::Figures;
use crate::verdict::{Reason, Topic, Verdict};

/// The file in a run's folder that the report takes the evidence from.
pub(crate) const EVIDENCE_FILE: &str = "evidence.txt";

/// Examines a finished run. The index is built for the first question, so most valid runs need none.
pub(super) struct Examiner<'a> {
    run: &'a Run,
    traffic: OnceCell<Traffic<'a>>,
}

/// The material for the last screen of a run.
#[derive(Debug, Default)]
pub(super) struct Explanation {
    /// The run's reasons, the most important one first, before any challenge has added its own.
    pub(super) reasons: Vec<Reason>,
    /// The story of an invalid run.
    failure: Story,
    /// The evidence on the limits that a valid run may miss.
    pub(super) limits: Option<Limits>,
}

impl<'a> Examiner<'a> {
    pub(super) fn new(run: &'a Run) -> Self {
        Self { run, traffic: OnceCell::new() }
    }

    fn traffic(&self) -> &Traffic<'a> {
        self.traffic.get_or_init(|| Traffic::of(self.run))
    }

    /// The story of the `named` value, or of a typical value that some node lacks.
    pub(super) fn loss(&self, evidence: &Evidence<'_>, named: Option<u32>) -> Option<Loss> {
        self.traffic().loss(evidence, named)
    }

    /// Gathers evidence if a valid run misses a limit that it may be held against. A run without a
    /// challenge may be judged later, if it has the cluster of 3d and 3e.
    pub(super) fn limits(
        &self,
        figures: &Figures,
        challenge: Option<&(Challenge, Vec<String>)>,
        lag: Duration,
    ) -> Explanation {
        let config = &self.run.config;
        let applies = |candidate: &Challenge| match challenge {
            Some((named, deviations)) => named == candidate && deviations.is_empty(),
            None => {
                let own = candidate.parameters();
                (own.nodes, own.latency_ms) == (config.nodes.len(), config.latency.mean_ms)
                    && self.run.applied.is_empty()
            }
        };
        let is_missed = |candidate: Challenge| {
            candidate.compare(figures, Vec::new()).limits.iter().any(|limit| !limit.passed)
        };
        let is_needed = figures.valid == Verdict::Valid
            && Challenge::ALL.into_iter().filter(applies).any(is_missed);
        let per_op = figures.net.servers.msgs_per_op.filter(|_| is_needed);
        Explanation {
            limits: per_op.map(|per_op| Limits::of(self.traffic(), per_op, lag)),
            ..Explanation::default()
        }
    }

    /// Explains an invalid run, whose first reason names the value `example`.
    pub(super) fn failure(&self, evidence: &Evidence<'_>, example: Option<u32>) -> Explanation {
        let mut failure = self.choose_story(evidence, example);
        let is_explained = self.run.is_explained_by_traceback(evidence);
        if is_explained {
            failure.advice.clear();
            failure.facts.clear();
        }
        // A reason quotes the stderr of this node.
        if let Some((node, _)) = self.run.traceback()
            && (is_explained || failure.log.lines.is_empty())
        {
            failure.log =
                Log { node: Some(self.traffic().name(node).to_owned()), lines: Vec::new() };
        }
        Explanation { failure, ..Explanation::default() }
    }

    /// A crash explains a wrong line, that explains a hang, and a hang explains lost values. So the first of these is shown.
    fn choose_story(&self, evidence: &Evidence<'_>, example: Option<u32>) -> Story {
        let (run, traffic) = (self.run, self.traffic());
        let place = |name: &str| run.config.nodes.iter().position(|node| node == name);
        let mistakes = run.misconducts.list();
        let crashed = mistakes.iter().find(|mistake| mistake.is_crash());
        let unanswered = run.unanswered.iter().position(|&count| count > 0);
        let loss = || self.example_loss(evidence, example).map(|loss| loss.story);
        if let Some(node) = crashed.and_then(|crash| place(crash.node())).or(run.blamed) {
            traffic.crash(node)
        } else if let Some(node) = mistakes.first().and_then(|mistake| place(mistake.node())) {
            // An invalid answer to a client doesn't explain a value that got stuck between nodes.
            let is_harmless =
                mistakes.iter().all(|mistake| !mistake.is_fatal()) && unanswered.is_none();
            loss().filter(|_| is_harmless).unwrap_or_else(|| traffic.mistake(node))
        } else if let Some(first) = evidence.hanging.iter().min_by_key(|hanging| hanging.since) {
            match run.is_storm(evidence) {
                true => traffic.storm(first.node, traffic.ms(first.since)),
                false => traffic.silence(first.node, traffic.ms(first.since)),
            }
        } else {
            // Without a fault, the requests that got no answer are the likelier cause of a loss.
            let loss = loss().filter(|_| unanswered.is_none() || run.messages_dropped() > 0);
            loss.or_else(|| unanswered.map(|node| traffic.silence(node, 0))).unwrap_or_default()
        }
    }

    /// The story of a typical loss, unless the first reason is about a value that a node has forgotten or has taken with it.
    fn example_loss(&self, evidence: &Evidence<'_>, example: Option<u32>) -> Option<Loss> {
        let typical = self.loss(evidence, None)?;
        let is_forgotten = evidence.dropped.iter().any(|dropped| Some(dropped.value) == example);
        let is_gone = evidence.gaps.gone.is_some_and(|(_, first)| Some(first.value) == example);
        if is_forgotten || is_gone { self.loss(evidence, example) } else { Some(typical) }
    }
}

impl Story {
    /// Adds the reasons that the story doesn't tell. The first reason becomes the headline, unless the story has a
    /// headline of its own about a missed limit.
    fn add_reasons<'a>(&mut self, reasons: impl Iterator<Item = &'a Reason>) {
        let has_loss = self.loss.is_some();
        for (place, reason) in reasons.enumerate() {
            let text = match &reason.topic {
                // The rows of a lost value show these better.
                Topic::LostValues if has_loss => continue,
                Topic::LackingNodes { total } if has_loss => total.clone(),
                &Topic::Loss { value, node } if self.loss == Some((value, node)) => continue,
                _ => reason.text.clone(),
            };
            if let Some(quote) =
                reason.quote.as_ref().filter(|_| place == 0 || self.log.lines.is_empty())
            {
                let lines = quote.lines.iter().filter(|line| !is_routine(line));
                self.log.lines = lines.map(|line| clip(line, LINE_CHARS_MAX)).collect();
            }
            if place == 0 && (self.headline.is_empty() || has_loss) {
                let own = std::mem::replace(&mut self.headline, text);
                self.facts.splice(0..0, (!own.is_empty()).then_some(own));
            } else {
                self.remarks.push(text);
            }
        }
    }

    fn has_evidence(&self) -> bool {
        !(self.rows.is_empty() && self.table.is_empty() && self.log.lines.is_empty())
    }
}

impl Files {
    /// The story that belongs to the verdict of `results`.
    fn story(&self, results: &Results) -> Story {
        let Explanation { reasons, failure, limits } = &self.explanation;
        let missed = || limits.as_ref()?.story(results.challenge.as_ref()?);
        let mut story = match results.figures.valid {
            Verdict::Invalid => failure.clone(),
            Verdict::Valid => missed().unwrap_or_default(),
            Verdict::Unknown => Story::default(),
        };
        let allowance = self.allowance_text(results).map(Reason::from);
        story.add_reasons(allowance.iter().chain(reasons));
        story
    }

    /// Why the run failed, in at most this many rows of 100 columns, with colors. This is internal.
    pub fn failure(&self, results: &Results, rows: usize) -> String {
        self.story(results).fitted(rows)
    }

    /// Whether [`failure`](Self::failure) shows more than the reasons. This is internal.
    pub fn has_evidence(&self, results: &Results) -> bool {
        self.story(results).has_evidence()
    }

    /// Whether the story quotes a node's stderr. This is internal.
    pub fn quotes_stderr(&self, results: &Results) -> bool {
        !self.story(results).log.lines.is_empty()
    }

    /// Writes the whole story for the report, if there is a story. This is internal.
    pub fn write_evidence(&self, results: &Results, folder: &Path) -> io::Result<()> {
        let story = Story { remarks: Vec::new(), ..self.story(results) };
        let path = folder.join(EVIDENCE_FILE);
        match story.has_evidence() {
            true => fs::write(path, story.render(str::to_owned, false) + "\n"),
            // The run has been saved before, with the results of another challenge.
            false if path.exists() => fs::remove_file(path),
            false => Ok(()),
        }
    }
}
