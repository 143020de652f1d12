//! Finds out whether values circle: nodes forward every copy, so that no value ever comes to rest.
//!
//! Counting messages can't tell this from nodes that repeat their values on a timer, which is sound.
//! So a link that carries the same few messages again and again only starts a **trial**. The network
//! holds back all messages that their receivers have had before:
//!
//! - A timer goes on sending, and the nodes are cleared for the rest of the run.
//! - A node that forwards copies falls silent, and resumes when the copies are released. If that
//!   happens twice in a row, the values circle.
//!
//! Nodes that send their whole state don't return to an old one, so they get a trial only if they
//! repeat it hundreds of times per second.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use gossiper_core::Instant;

use super::flow::Passage;
use super::message::{Kind, Message};
use super::{Cut, Run};
use crate::network::Address;

/// A trial starts when this many contents have each returned to a link this often, after others.
const SUSPECTS: u32 = 3;
const RETURNS: u32 = 8;
/// It also starts when a link has carried one content this often, at most this far apart on average.
/// Copies that multiply crowd out later values, and soon leave a backlog that outlasts any trial.
const SURGE: u32 = 256;
const SURGE_INTERVAL: Duration = Duration::from_millis(5);
/// A node has fallen silent after this many of its usual intervals, within these bounds. A slower
/// repetition gets no trial, because holding messages for longer could fail a sound node.
const SILENT_INTERVALS: u32 = 4;
const SILENCE_MIN: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// A busy node may forward a copy this long after it was delivered.
const BACKLOG: Duration = Duration::from_secs(3);
/// A node has resumed when it has sent the content this often. A late retry sends it once.
const RESUMED: u32 = 2;
/// How often a node must fall silent and resume.
const CYCLES: u32 = 2;
/// Trials without a result after which the nodes are cleared.
const TRIALS_MAX: u32 = 3;
/// Contents that are remembered, and messages that are held. With more, the nodes are cleared.
const CONTENTS_MAX: usize = 1 << 18;
const HELD_MAX: usize = 1 << 18;

/// A sender and a receiver.
type Link = (usize, usize);

/// A hash of a message's type and values.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Content(u64);

impl Content {
    /// `None` for replies, and for messages without values.
    fn of(kind: Kind, is_reply: bool, values: &[u32]) -> Option<Self> {
        let mut hasher = DefaultHasher::new();
        (kind.0, values).hash(&mut hasher);
        (!is_reply && !values.is_empty()).then(|| Self(hasher.finish()))
    }
}

/// The deliveries of one content on one link.
#[derive(Debug)]
struct Deliveries {
    first: Instant,
    count: u32,
    /// Those that came after another content, apart from the first.
    returns: u32,
}

#[derive(Debug)]
struct LinkState {
    last: Content,
    /// The contents that have returned often enough.
    suspects: u32,
}

#[derive(Debug)]
struct Trial {
    link: Link,
    content: Content,
    /// A value in the content, and how often the link had carried it.
    value: u32,
    deliveries: u32,
    silence: Duration,
    stage: Stage,
    /// How often the sender has fallen silent and resumed.
    cycles: u32,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// When the sender last got the content, and when it last got or sent it.
    Holding { received: Instant, active: Instant },
    /// The content passes again, and the sender has sent it this often.
    Released { since: Instant, sends: u32 },
}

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
    trials: u32,
    deliveries: HashMap<(Link, Content), Deliveries>,
    links: HashMap<Link, LinkState>,
    held: Vec<(Link, Content, Message)>,
}

impl Circling {
    pub(super) fn is_trying(&self) -> bool {
        matches!(self.state, State::Trying(_))
    }

    /// Whether a trial has shown that values circle.
    pub(super) fn is_proven(&self) -> bool {
        matches!(self.state, State::Circling)
    }

    /// When the current stage of a trial ends, unless the sender does something.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let State::Trying(trial) = &self.state else { return None };
        let (Stage::Holding { active: since, .. } | Stage::Released { since, .. }) = trial.stage;
        Some(since + trial.silence)
    }

    pub(super) fn on_passage(&mut self, passage: &Passage<'_>, kind: Kind) {
        let content = Content::of(kind, passage.is_reply, passage.values);
        let (Some(content), Some(at)) = (content, passage.arrived) else { return };
        match &mut self.state {
            State::Cleared | State::Circling => return,
            State::Watching if self.deliveries.len() >= CONTENTS_MAX => return,
            State::Trying(trial) if (trial.link.0, trial.content) == (passage.to, content) => {
                if let Stage::Holding { received, active } = &mut trial.stage {
                    (*received, *active) = (at, at);
                }
            }
            State::Watching | State::Trying(_) => {}
        }
        let link = (passage.from, passage.to);
        let state = self.links.entry(link).or_insert(LinkState { last: content, suspects: 0 });
        let seen = self.deliveries.entry((link, content));
        let seen = seen.or_insert(Deliveries { first: at, count: 0, returns: 0 });
        seen.count += 1;
        if std::mem::replace(&mut state.last, content) != content && seen.count > 1 {
            seen.returns += 1;
            state.suspects += u32::from(seen.returns == RETURNS);
        }
        let interval = (at - seen.first) / seen.count;
        let silence = SILENCE_MIN.max(interval * SILENT_INTERVALS);
        let is_surge = seen.count >= SURGE && interval <= SURGE_INTERVAL;
        let is_suspect = is_surge || seen.returns >= RETURNS && state.suspects >= SUSPECTS;
        if matches!(self.state, State::Watching) && is_suspect && silence <= SILENCE_MAX {
            self.trials += 1;
            let (value, deliveries) = (passage.values[0], seen.count);
            let stage = Stage::Holding { received: at, active: at };
            self.state = State::Trying(Trial {
                link,
                content,
                value,
                deliveries,
                silence,
                stage,
                cycles: 0,
            });
        }
    }
}

impl Run {
    /// Sends a message between nodes during a trial, or holds it back.
    pub(super) fn send_on_trial(&mut self, link: Link, message: Message) {
        let (from, to) = link;
        if let Some(content) =
            Content::of(message.kind, message.reading.is_reply, &message.reading.values)
        {
            self.on_trial_send(link, content);
            // A node that was killed may need what it had before.
            let is_copy =
                self.kills[to] == 0 && self.circling.deliveries.contains_key(&(link, content));
            if let State::Trying(trial) = &self.circling.state
                && is_copy
                && (trial.content != content || matches!(trial.stage, Stage::Holding { .. }))
            {
                self.circling.held.push((link, content, message));
                if self.circling.held.len() > HELD_MAX {
                    self.end_trial(State::Cleared);
                }
                return;
            }
        }
        self.send(Address::Node(from), Address::Node(to), message);
    }

    fn on_trial_send(&mut self, link: Link, content: Content) {
        let now = self.now;
        let State::Trying(trial) = &mut self.circling.state else { return };
        if (trial.link, trial.content) != (link, content) {
            return;
        }
        match &mut trial.stage {
            Stage::Holding { received, .. } if now - *received > BACKLOG.max(trial.silence) => {
                self.end_trial(State::Cleared);
            }
            Stage::Holding { active, .. } => *active = now,
            Stage::Released { sends, .. } if *sends + 1 < RESUMED => *sends += 1,
            Stage::Released { .. } if trial.cycles + 1 < CYCLES => {
                trial.cycles += 1;
                trial.stage = Stage::Holding { received: now, active: now };
            }
            Stage::Released { .. } => {
                let [from, to] = [link.0, link.1].map(|node| &self.config.nodes[node]);
                let cause = format!(
                    "Values keep circling. Your nodes forward every copy that they get: for example, \
                     {from} sent {to} value {} at least {} times. Remember the values that a node has \
                     seen, and forward a value only when it is new to the node.",
                    trial.value, trial.deliveries
                );
                self.end_trial(State::Circling);
                self.end(Cut::Stopped(cause.into()));
            }
        }
    }

    /// The current stage of the trial has run out.
    pub(super) fn on_trial_due(&mut self) {
        let State::Trying(trial) = &mut self.circling.state else { return };
        let (sender, content) = (trial.link.0, trial.content);
        let can_send = !self.faults.is_paused(sender) && !self.faults.is_down(sender);
        if can_send && matches!(trial.stage, Stage::Holding { .. }) {
            trial.stage = Stage::Released { since: self.now, sends: 0 };
            return self.release_if(|held| held == content);
        }
        self.end_trial(if self.circling.trials < TRIALS_MAX {
            State::Watching
        } else {
            State::Cleared
        });
    }

    /// Ends a trial that the run has outlasted, so that its messages are counted.
    pub(super) fn abandon_trial(&mut self) {
        if self.circling.is_trying() {
            self.end_trial(State::Cleared);
        }
    }

    fn end_trial(&mut self, result: State) {
        self.circling.state = result;
        self.release_if(|_| true);
    }

    fn release_if(&mut self, is_released: impl Fn(Content) -> bool) {
        let released = self.circling.held.extract_if(.., |(_, content, _)| is_released(*content));
        for ((from, to), _, message) in released.collect::<Vec<_>>() {
            self.send(Address::Node(from), Address::Node(to), message);
        }
    }
}
