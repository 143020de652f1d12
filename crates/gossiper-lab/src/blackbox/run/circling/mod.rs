//! Finds out whether values circle: nodes forward every copy, so that no value ever comes to rest.
//!
//! Counting messages can't tell this from nodes that repeat their values on a timer, which is sound. So a link that carries
//! the same few messages again and again only makes its receiver one of the `suspects`. A `trial` decides, by giving that
//! node extra copies.
//!
//! A trial disturbs the nodes, so it takes place only for copies that surge, pile up in the network, or keep a node from
//! answering. Such copies would otherwise bury the nodes, and leave the run without a verdict. A slow circle passes, as it does
//! under Maelstrom.
//!
//! A burst would vanish among so many copies, so the network first holds them back until the suspect is silent. A lock may silence
//! a timer too, so a control without copies follows the bursts. If a trial finds no circling, the recovery starts again, and
//! the verdict allows for the `disturbance`.

mod disturbance;
mod suspects;
mod trial;

use std::ops::Range;
use std::time::Duration;

use gossiper_core::Instant;

use self::suspects::{Content, Link, SURGE, Suspect, Suspects};
use self::trial::{BURST_MIN, LAPS, PATIENCE, Trial, answers_extra_copy, extra_copy};
use super::flow::Passage;
use super::message::Message;
use super::{CLIENT_TIMEOUT, Cut, Phase, Run};
use crate::network::Address;

/// A node has a backlog if it has left a `read` unanswered for this long, and has got a burst of requests meanwhile.
const BACKLOG_MIN: Duration = Duration::from_millis(500);
/// The backlog more than doubles until the copies are held. A node that still sends this long after its last copy has a timer.
const BACKLOG_MAX: Duration = Duration::from_secs(3);
/// A suspect is silent after this time.
const SILENCE: Duration = Duration::from_secs(1);
/// Copies that don't multiply still add up to millions of messages if their circle is fast. So a content that has returned
/// as often as in a surge, and within this many hops each time, gets a trial. Timers are rarely so fast.
const CIRCLE_HOPS_MAX: f64 = 6.0;
/// The most trials in a run.
const TRIALS_MAX: u32 = 3;
/// The most messages that are held. Further repeats are dropped, because releasing so many would bury the nodes.
const HELD_MAX: usize = 1 << 18;

#[derive(Debug, Default)]
enum State {
    #[default]
    Watching,
    /// A trial waits for silence. The suspect last got the content at `received`, and last got or sent it at `active`.
    Holding {
        suspect: Suspect,
        received: Instant,
        active: Instant,
    },
    Trying(Trial),
    /// A trial has found a timer, so no further trial follows.
    Cleared,
    Circling,
}

/// The search for values that circle.
#[derive(Debug, Default)]
pub(super) struct Circling {
    state: State,
    suspects: Suspects,
    /// The trials so far.
    trials: u32,
    held: Vec<(Link, Message)>,
    /// From the first message that a trial has held or copied to the last release.
    disturbed: Option<Range<Instant>>,
    /// Whether a node had broken before that time.
    was_broken: bool,
    /// Each burst's receiver, and the time that it had to forward the burst.
    bursts: Vec<(usize, Range<Instant>)>,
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
            State::Trying(trial) => Some(trial.deadline()),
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
    /// Watches a message between nodes whose fate is known, and starts a trial if one is due.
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

    /// Whether there are so many copies that they justify a trial.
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
        if self.circling.trials > 0 && answers_extra_copy(&message) {
            return;
        } else if !self.circling.is_trying() {
            return self.pass(link, message);
        }
        let is_held = self.is_held(link, &message);
        if !is_held {
            self.pass(link, message.clone());
        } else if self.circling.held.len() < HELD_MAX {
            self.circling.held.push((link, message.clone()));
            self.disturb();
        }
        let now = self.now;
        match &mut self.circling.state {
            State::Holding { suspect, received, active } => {
                if link.0 == suspect.link.1 && Content::of(&message) == Some(suspect.content) {
                    *active = now;
                    if now > *received + BACKLOG_MAX {
                        self.end_trial(State::Cleared);
                    }
                }
            }
            State::Trying(trial) => {
                let Some(bursts) = trial.on_send(link, &message, is_held, now) else { return };
                // The control outlasts the node's backlog, and any stall that its clients would survive.
                let control = now + BACKLOG_MAX..now + BACKLOG_MAX + CLIENT_TIMEOUT;
                match trial.laps() {
                    ..LAPS => bursts.into_iter().for_each(|(link, copy)| self.burst(link, copy)),
                    LAPS => trial.begin_control(link.0, control),
                    _ => self.end_trial(State::Cleared),
                }
            }
            State::Watching | State::Cleared | State::Circling => {}
        }
    }

    /// A trial holds the repeats of all values, because they may multiply. Another type may be an acknowledgement that the
    /// dialect doesn't recognize. Until the first burst, the suspect's messages to its peers pass, so that its timer can clear it.
    fn is_held(&self, link @ (from, to): Link, message: &Message) -> bool {
        let suspect = match &self.circling.state {
            State::Holding { suspect, .. } if from != suspect.link.1 || from == to => suspect,
            State::Trying(trial) => &trial.suspect,
            _ => return false,
        };
        let content = Content::of(message).filter(|content| content.kind == suspect.content.kind);
        self.kills[to] == 0
            && content.is_some_and(|it| self.circling.suspects.has_delivered(link, it))
    }

    /// Gives a link's receiver a burst of copies, unless that node is busy with an earlier burst.
    fn burst(&mut self, link: Link, message: Message) {
        let State::Trying(trial) = &mut self.circling.state else { return };
        let window = self.now..self.now + self.config.mean_latency(1.0, 0.0) + PATIENCE;
        if trial.expect(link.1, window.clone()) {
            let copy = extra_copy(message);
            (0..trial.burst).for_each(|_| self.pass(link, copy.clone()));
            self.circling.bursts.push((link.1, window));
            self.disturb();
        }
    }

    /// The suspect has fallen silent, the control is over, or all bursts have died out, perhaps in a fault.
    pub(super) fn on_trial_due(&mut self) {
        match &self.circling.state {
            State::Holding { suspect, .. } => {
                let (link, message) = (suspect.link, suspect.message.clone());
                let trial = Trial::new(suspect.clone(), self.config.nodes.len());
                self.circling.state = State::Trying(trial);
                self.burst(link, message);
            }
            State::Trying(trial) if trial.laps() == LAPS => self.convict(&trial.suspect.clone()),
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
        if !held.is_empty() {
            self.disturb();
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

    fn pass(&mut self, (from, to): Link, message: Message) {
        self.send(Address::Node(from), Address::Node(to), message);
    }
}
