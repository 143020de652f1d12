//! Finds out whether values circle: nodes forward every copy, so that no value ever comes to rest.
//!
//! Counting messages can't tell this from nodes that repeat their values on a timer, which is sound. So a link that carries
//! the same few messages again and again only makes its receiver one of the `suspects`. A `trial` decides, by giving that
//! node extra copies.
//!
//! **A diagnosis must not change a verdict.** So trials take place in the `epilogue`, after the final reads, where nothing is
//! measured any more.
//!
//! Only copies that multiply or race can't wait so long, because their backlog would outlast any trial. They get an **early** trial
//! as soon as they surge, pile up in the network, or keep a node from answering. A burst would vanish among so many copies, so the
//! network first holds them back until the suspect is silent. A lock may silence a timer too, so a control without copies follows
//! the bursts. If an early trial finds no circling, the recovery starts again, the results say that the figures may be distorted,
//! and a challenge's limits allow for that.

mod epilogue;
mod suspects;
mod trial;

use std::ops::Range;
use std::time::Duration;

use gossiper_core::Instant;

pub(super) use self::epilogue::Epilogue;
use self::suspects::{Content, Link, SURGE, Suspect, Suspects};
use self::trial::{BURST_MIN, LAPS, Trial, answers_extra_copy, extra_copy};
use super::flow::Passage;
use super::message::Message;
use super::{CLIENT_TIMEOUT, Cut, Phase, Run};
use crate::network::Address;
use crate::propagation::Spread;

/// A node has a backlog if it has left a `read` unanswered for this long, and has got a burst of requests meanwhile.
const BACKLOG_MIN: Duration = Duration::from_millis(500);
/// The backlog more than doubles until the copies are held. A node that still sends this long after its last copy has a timer.
const BACKLOG_MAX: Duration = Duration::from_secs(3);
/// A suspect is silent after this time.
const SILENCE: Duration = Duration::from_secs(1);
/// Copies that don't multiply still add up to millions of messages if their circle is fast. So a content that has returned
/// as often as in a surge, and within this many hops each time, gets an early trial. Timers are rarely so fast.
const CIRCLE_HOPS_MAX: f64 = 6.0;
/// The most early trials.
const TRIALS_MAX: u32 = 3;
/// The most messages that are held. Further repeats are dropped, because releasing so many would bury the nodes.
const HELD_MAX: usize = 1 << 18;

#[derive(Debug, Default)]
enum State {
    #[default]
    Watching,
    /// An early trial waits for silence. The suspect last got the content at `received`, and last got or sent it at `active`.
    Holding {
        suspect: Suspect,
        received: Instant,
        active: Instant,
    },
    Trying(Vec<Trial>),
    /// An early trial has found a timer, so no further early trial follows.
    Cleared,
    Circling,
}

/// The search for values that circle.
#[derive(Debug, Default)]
pub(super) struct Circling {
    state: State,
    suspects: Suspects,
    /// The early trials so far.
    trials: u32,
    held: Vec<(Link, Message)>,
    /// From the first message that an early trial has held to the last release.
    disturbed: Option<Range<Instant>>,
}

impl Circling {
    pub(super) fn is_trying(&self) -> bool {
        matches!(self.state, State::Holding { .. } | State::Trying(_))
    }

    /// Whether a trial has shown that values circle.
    pub(super) fn is_proven(&self) -> bool {
        matches!(self.state, State::Circling)
    }

    /// When the current stage of a trial ends, unless the suspect does something.
    pub(super) fn next_due(&self) -> Option<Instant> {
        match &self.state {
            State::Holding { active, .. } => Some(*active + SILENCE),
            State::Trying(trials) => trials.iter().map(Trial::deadline).max(),
            State::Watching | State::Cleared | State::Circling => None,
        }
    }

    /// When the recovery counts as started, if its phase has started at `quiet`. `None` during a trial.
    pub(super) fn recovery_since(&self, quiet: Instant) -> Option<Instant> {
        let released = self.disturbed.as_ref().map_or(quiet, |disturbed| disturbed.end);
        (!self.is_trying()).then_some(quiet.max(released))
    }
}

impl Run {
    /// Watches a message between nodes whose fate is known, and starts an early trial if one is due.
    pub(super) fn watch_for_circling(&mut self, passage: &Passage<'_>, message: &Message) {
        let Some(at) = passage.arrived else { return };
        let found = self.circling.suspects.watch(passage, message);
        match &mut self.circling.state {
            State::Holding { suspect, received, active }
                if passage.to == suspect.link.1
                    && Content::of(message) == Some(suspect.content) =>
            {
                (*received, *active) = (at, at);
            }
            State::Watching if self.circling.trials < TRIALS_MAX => {
                if let Some(suspect) = found.filter(|suspect| self.is_urgent(suspect)) {
                    self.circling.trials += 1;
                    self.circling.state = State::Holding { suspect, received: at, active: at };
                }
            }
            _ => {}
        }
    }

    /// Whether there are so many copies that the trial can't wait for the epilogue.
    fn is_urgent(&self, suspect: &Suspect) -> bool {
        let Suspect { link: (_, node), deliveries, interval, is_dense, .. } = *suspect;
        let is_fast =
            deliveries >= SURGE && interval <= self.config.mean_latency(CIRCLE_HOPS_MAX, 0.0);
        let has_backlog = self.silences.unanswered_read(node).is_some_and(|(since, requests)| {
            since + BACKLOG_MIN <= self.now && requests >= BURST_MIN.into()
        });
        // A node that was killed may need what it had before.
        matches!(self.phase, Phase::Main | Phase::Drain | Phase::Quiet)
            && self.kills[node] == 0
            && (is_dense || is_fast || has_backlog)
    }

    /// Sends a message between nodes, unless a trial holds it back, or it answers an extra copy.
    pub(super) fn send_or_hold(&mut self, link: Link, message: Message) {
        if (self.circling.trials > 0 || self.epilogue.is_some()) && answers_extra_copy(&message) {
            return;
        } else if !self.circling.is_trying() {
            return self.pass(link, message);
        }
        let is_held = self.is_held(link, &message);
        if !is_held {
            self.pass(link, message.clone());
        } else if self.epilogue.is_none() && self.circling.held.len() < HELD_MAX {
            self.circling.held.push((link, message.clone()));
            self.circling.disturbed.get_or_insert(self.now..self.now);
        }
        let now = self.trial_time();
        match &mut self.circling.state {
            State::Holding { suspect, received, active } => {
                if link.0 == suspect.link.1 && Content::of(&message) == Some(suspect.content) {
                    *active = now;
                    if now > *received + BACKLOG_MAX {
                        self.end_trial(State::Cleared);
                    }
                }
            }
            State::Trying(trials) => {
                let mut trials = std::mem::take(trials);
                for trial in &mut trials {
                    let Some(bursts) = trial.on_send(link, &message, is_held, now) else {
                        continue;
                    };
                    // The control outlasts the node's backlog, and any stall that its clients would survive.
                    let control = now + BACKLOG_MAX..now + BACKLOG_MAX + CLIENT_TIMEOUT;
                    match trial.laps() {
                        ..LAPS => self.send_bursts(trial, bursts),
                        LAPS if self.epilogue.is_some() => return self.convict(&trial.suspect),
                        LAPS => trial.begin_control(link.0, control),
                        _ => return self.end_trial(State::Cleared),
                    }
                }
                self.circling.state = State::Trying(trials);
            }
            State::Watching | State::Cleared | State::Circling => {}
        }
    }

    /// An early trial holds the repeats of all values, because they may multiply. Another type may be an acknowledgement that the
    /// dialect doesn't recognize. Until the first burst, the suspect's messages to its peers pass, so that its timer can clear it.
    fn is_held(&self, link @ (from, to): Link, message: &Message) -> bool {
        let suspect = match &self.circling.state {
            State::Holding { suspect, .. } if from != suspect.link.1 || from == to => suspect,
            State::Trying(trials) if self.epilogue.is_some() || trials.is_empty() => {
                return trials.iter().any(|trial| trial.replaces(message));
            }
            State::Trying(trials) => &trials[0].suspect,
            _ => return false,
        };
        let content = Content::of(message).filter(|content| content.kind == suspect.content.kind);
        self.kills[to] == 0
            && content.is_some_and(|it| self.circling.suspects.has_delivered(link, it))
    }

    /// Gives each suspect its first burst.
    fn begin_trials(&mut self, suspects: Vec<Suspect>) {
        let mut trials = Vec::new();
        for suspect in suspects {
            // In an early trial, the circle itself has set the peak, so the control must rule out a timer.
            let peak_hz = self.circling.suspects.peak_hz(suspect.content);
            let timer_hz = if self.epilogue.is_some() { peak_hz } else { 0 };
            let first = vec![(suspect.link, suspect.message.clone())];
            let nodes = self.config.nodes.len();
            let Some(mut trial) = Trial::new(suspect, nodes, timer_hz) else { continue };
            self.send_bursts(&mut trial, first);
            trials.push(trial);
        }
        self.circling.state = State::Trying(trials);
    }

    fn send_bursts(&mut self, trial: &mut Trial, bursts: Vec<(Link, Message)>) {
        for (link, message) in bursts {
            if trial.expect(link.1, self.trial_time(), self.config.mean_latency(1.0, 0.0)) {
                let copy = extra_copy(message);
                (0..trial.burst).for_each(|_| self.pass(link, copy.clone()));
            }
        }
    }

    /// The suspect of an early trial has fallen silent, the control is over, or all bursts have died out, perhaps in a fault.
    pub(super) fn on_trial_due(&mut self) {
        match &self.circling.state {
            State::Holding { suspect, .. } => self.begin_trials(vec![suspect.clone()]),
            State::Trying(trials) if trials[0].laps() == LAPS => {
                self.convict(&trials[0].suspect.clone())
            }
            _ => self.end_trial(State::Watching),
        }
    }

    /// Ends a trial without a finding, because of a kill or a pause, or because the run is over.
    pub(super) fn abandon_trial(&mut self) {
        if self.circling.is_trying() {
            self.end_trial(State::Watching);
        }
    }

    fn end_trial(&mut self, next: State) {
        self.circling.state = next;
        let held = std::mem::take(&mut self.circling.held);
        if let Some(disturbed) = self.circling.disturbed.as_mut().filter(|_| !held.is_empty()) {
            disturbed.end = self.now;
        }
        held.into_iter().for_each(|(link, message)| self.pass(link, message));
    }

    fn convict(&mut self, Suspect { link, message, deliveries, .. }: &Suspect) {
        self.end_trial(State::Circling);
        let [from, to] = [link.0, link.1].map(|node| &self.config.nodes[node]);
        let cause = format!(
            "Values keep circling. Your nodes forward every copy that they get: for example, \
             {from} sent {to} value {} at least {deliveries} times. Remember the values that a node has \
             seen, and forward a value only when it is new to the node.",
            message.reading.values[0]
        );
        self.end(Cut::Stopped(cause.into()));
    }

    /// Puts a message on the network. In the epilogue, no figure counts it.
    fn pass(&mut self, (from, to): Link, message: Message) {
        let (from, to) = (Address::Node(from), Address::Node(to));
        match self.epilogue {
            Some(_) => self.send_unrecorded(from, to, message),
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
            "Between {start:.1} s and {end:.1} s, gossiper held back or copied repeated messages to look for circling \
             values. If your nodes wait for answers, that has distorted the latencies and the number of messages."
        ))
    }
}
