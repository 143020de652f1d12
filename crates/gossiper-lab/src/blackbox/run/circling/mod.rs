//! Finds out whether values circle: nodes forward every copy, so that no value ever comes to rest.
//!
//! Counting messages can't tell this from nodes that repeat their values on a timer, which is sound. So a link that carries
//! the same few messages again and again only makes its sender one of the `suspects`. A `trial` decides, by holding
//! messages back.
//!
//! That stalls nodes which wait for their answers, and **a diagnosis must not change a verdict.** So the trial takes place
//! in the `epilogue`, after the final reads, where nothing is measured any more.
//!
//! Only copies that multiply or race can't wait so long, because their backlog would outlast any trial. They get an **early** trial
//! as soon as they surge, pile up in the network, or keep a node from answering. If an early trial finds no circling, the
//! recovery starts again, the results say that the figures may be distorted, and a challenge's limits allow for that.

mod epilogue;
mod suspects;
mod trial;

use std::ops::Range;
use std::time::Duration;

use gossiper_core::Instant;

pub(super) use self::epilogue::Epilogue;
use self::suspects::{Content, Link, SURGE, Suspects, Suspicion};
use self::trial::{Finding, Trial};
use super::flow::Passage;
use super::message::{Kind, Message};
use super::{Cut, Phase, Run};
use crate::network::Address;
use crate::propagation::Spread;

/// A node has a backlog if it has left a `read` unanswered for this long. The backlog more than doubles until the trial
/// takes effect, and must then stay below the 3 s that a trial allows for.
const BACKLOG_MIN: Duration = Duration::from_millis(500);
/// Copies that don't multiply still add up to millions of messages if their circle is fast. So a content that has returned
/// as often as in a surge, and within this many hops each time, gets an early trial. Timers are rarely so fast.
const CIRCLE_HOPS_MAX: f64 = 6.0;
/// The most early trials, and the most trials in the epilogue.
const TRIALS_MAX: u32 = 3;
/// The most messages that are held. With more, the nodes are cleared.
const HELD_MAX: usize = 1 << 18;

#[derive(Debug, Default)]
enum State {
    #[default]
    Watching,
    Trying(Trial),
    Cleared,
    Circling,
}

/// The search for values that circle.
#[derive(Debug, Default)]
pub(super) struct Circling {
    state: State,
    suspects: Suspects,
    /// When a link last carried a content that could be tried.
    suspected_at: Option<Instant>,
    /// The early trials so far, or those of the epilogue.
    trials: u32,
    held: Vec<(Link, Option<Content>, Message)>,
    /// From the first message that an early trial has held to the last release.
    disturbed: Option<Range<Instant>>,
}

impl Circling {
    pub(super) fn is_trying(&self) -> bool {
        matches!(self.state, State::Trying(_))
    }

    /// Whether a trial has shown that values circle.
    pub(super) fn is_proven(&self) -> bool {
        matches!(self.state, State::Circling)
    }

    /// When the current stage of a trial ends, unless the suspect does something.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let State::Trying(trial) = &self.state else { return None };
        Some(trial.next_due())
    }

    /// When the recovery counts as started, if its phase has started at `quiet`. `None` during a trial.
    pub(super) fn recovery_since(&self, quiet: Instant) -> Option<Instant> {
        let released = self.disturbed.as_ref().map_or(quiet, |disturbed| disturbed.end);
        (!self.is_trying()).then_some(quiet.max(released))
    }
}

impl Run {
    /// Watches a message between nodes whose fate is known, and starts a trial if one is due.
    pub(super) fn watch_for_circling(&mut self, passage: &Passage<'_>, kind: Kind) {
        let content = Content::of(kind, passage.is_reply, passage.values);
        let finding = match &mut self.circling.state {
            State::Cleared | State::Circling => return,
            State::Trying(trial) => trial.on_passage(passage, content),
            State::Watching => None,
        };
        if let Some(finding) = finding {
            self.end_trial(finding);
        }
        let (Some(content), Some(at)) = (content, passage.arrived) else { return };
        let link = (passage.from, passage.to);
        let suspicion = self.circling.suspects.on_delivery(link, content, passage.sent, at);
        let latency = self.config.mean_latency(1.0, 0.0);
        let trial = suspicion.and_then(|it| Trial::new(it, passage.values[0], at, latency));
        let Some(trial) = trial else { return };
        self.circling.suspected_at = Some(at);
        let has_room =
            matches!(self.circling.state, State::Watching) && self.circling.trials < TRIALS_MAX;
        if has_room && (self.epilogue.is_some() || self.is_urgent(&trial)) {
            self.circling.trials += 1;
            self.circling.state = State::Trying(trial);
        }
    }

    /// Whether there are so many copies that the trial can't wait for the epilogue.
    fn is_urgent(&self, trial: &Trial) -> bool {
        let Suspicion { deliveries, interval, is_surge, is_piled, .. } = trial.suspicion;
        let is_fast =
            deliveries >= SURGE && interval <= self.config.mean_latency(CIRCLE_HOPS_MAX, 0.0);
        let read = self.silences.unanswered_read(trial.suspect());
        let has_backlog = read.is_some_and(|since| since + BACKLOG_MIN <= self.now);
        matches!(self.phase, Phase::Main | Phase::Drain | Phase::Quiet)
            && !self.needs_copies(trial.suspect())
            && (is_surge || is_fast || is_piled || has_backlog)
    }

    /// Whether a node was killed, and so may need what it had before.
    fn needs_copies(&self, node: usize) -> bool {
        self.kills[node] > 0 && self.epilogue.is_none()
    }

    /// Sends a message between nodes, unless a trial holds it back.
    pub(super) fn send_or_hold(&mut self, link: Link, message: Message) {
        let needs_copies = self.needs_copies(link.1);
        let now = self.trial_time();
        let Circling { state, suspects, held, disturbed, .. } = &mut self.circling;
        let reading = &message.reading;
        let State::Trying(trial) = state else { return self.pass(link, message) };
        let content = Content::of(message.kind, reading.is_reply, &reading.values);
        let mut finding = content.and_then(|content| trial.on_send(link, content, now));
        let copy = content.filter(|&it| !needs_copies && suspects.has_delivered(link, it));
        if trial.holds(link, copy) {
            held.push((link, copy, message));
            finding = finding.or((held.len() > HELD_MAX).then_some(Finding::Timer));
            if self.epilogue.is_none() {
                disturbed.get_or_insert(now..now);
            }
        } else {
            self.pass(link, message);
        }
        if let Some(finding) = finding {
            self.end_trial(finding);
        }
    }

    /// The current stage of the trial has run out.
    pub(super) fn on_trial_due(&mut self) {
        let now = self.trial_time();
        let State::Trying(trial) = &mut self.circling.state else { return };
        let content = trial.suspicion.content;
        match trial.on_due(now) {
            Some(finding) => self.end_trial(finding),
            None => self.release_if(|held| held == Some(content)),
        }
    }

    /// Ends a trial without a finding, because a kill or a pause would explain a silence, or because the run is over.
    pub(super) fn abandon_trial(&mut self) {
        self.end_trial(Finding::Unclear);
    }

    fn end_trial(&mut self, finding: Finding) {
        let State::Trying(Trial { suspicion, value, .. }) = self.circling.state else { return };
        self.circling.state = match finding {
            Finding::Timer => State::Cleared,
            Finding::Circling => State::Circling,
            Finding::Unclear => State::Watching,
        };
        self.release_if(|_| true);
        if self.circling.is_proven() {
            let (from, to) = suspicion.link;
            let [from, to] = [from, to].map(|node| &self.config.nodes[node]);
            let cause = format!(
                "Values keep circling. Your nodes forward every copy that they get: for example, \
                 {from} sent {to} value {value} at least {} times. Remember the values that a node has \
                 seen, and forward a value only when it is new to the node.",
                suspicion.deliveries
            );
            self.end(Cut::Stopped(cause.into()));
        }
    }

    fn release_if(&mut self, is_released: impl Fn(Option<Content>) -> bool) {
        let Circling { held, disturbed, .. } = &mut self.circling;
        let released: Vec<_> =
            held.extract_if(.., |(_, content, _)| is_released(*content)).collect();
        if let Some(disturbed) = disturbed
            && self.epilogue.is_none()
            && !released.is_empty()
        {
            disturbed.end = self.now;
        }
        released.into_iter().for_each(|(link, _, message)| self.pass(link, message));
    }

    /// Puts a message on the network. In the epilogue, no figure counts it.
    fn pass(&mut self, (from, to): Link, message: Message) {
        let (from, to) = (Address::Node(from), Address::Node(to));
        match &self.epilogue {
            Some(epilogue) => self.send_unrecorded(epilogue.now, from, to, message),
            None => self.send(from, to, message),
        }
    }

    fn trial_time(&self) -> Instant {
        self.epilogue.as_ref().map_or(self.now, |epilogue| epilogue.now)
    }

    /// The time since the start of the main phase in which early trials have held messages.
    pub(super) fn disturbed(&self) -> Option<Range<Instant>> {
        let Range { start, end } = self.circling.disturbed.clone()?;
        Some(self.since_start(start)..self.since_start(end))
    }

    /// Excuses the values that died with their first node, if an early trial may have kept that node from sending them.
    pub(super) fn excuse_stalled_values(&self, spreads: &mut [Spread]) {
        let Some(disturbed) = self.disturbed() else { return };
        for spread in spreads.iter_mut().filter(|it| it.arrived <= disturbed.end) {
            let killed = self.propagation.origin_killed_at(spread);
            let is_gone = self.propagation.arrivals(spread.value).all(|at| at.is_none());
            spread.is_orphaned |=
                spread.is_acknowledged && is_gone && killed >= Some(disturbed.start);
        }
    }

    /// Says that early trials have held messages without finding circling values.
    pub(super) fn disturbance_text(&self) -> Option<String> {
        let Range { start, end } = self.disturbed().filter(|_| self.cut.is_none())?;
        let [start, end] = [start, end].map(|at| (at - Instant::START).as_secs_f64());
        Some(format!(
            "Between {start:.1} s and {end:.1} s, gossiper held back repeated messages to look for circling \
             values. If your nodes wait for answers, that has distorted the latencies and the number of messages."
        ))
    }
}
