//! One trial: does the suspect send a content because of a timer, or because it gets that content?
//!
//! The network holds back the copies that other nodes send, so the suspect gets none. A timer goes on sending, which clears
//! the nodes. A node that forwards copies falls silent, and resumes when the copies are released. If that happens twice in a
//! row, the values circle.
//!
//! A timer that waits for an answer also falls silent. So the suspect's own messages to its peers pass, and so do their answers.
//!
//! Its copies to itself must be held, because a node that forwards copies to itself never runs out of them. When those are
//! released, its answers to itself are held instead. A forwarder resumes without them, and a waiting timer doesn't.

use std::collections::HashMap;
use std::time::Duration;

use gossiper_core::Instant;

use super::suspects::{Content, Link, PILE, Suspicion};
use crate::run::flow::Passage;

/// A node has fallen silent after this many of its usual intervals, and as many hops, within these bounds. A slower
/// repetition gets no trial, because two such silences wouldn't fit into the last phase of a run.
const SILENT_INTERVALS: u32 = 4;
const SILENCE_MIN: Duration = Duration::from_secs(1);
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(4);
/// A busy node may forward a copy this long after it was delivered.
const BACKLOG: Duration = Duration::from_secs(3);
/// A node has resumed when it has sent the content this often for each request that it may have open. A late retry sends it once.
const RESUMED: u32 = 2;
/// How often a node must fall silent and resume.
const CYCLES: u32 = 2;

/// The end of a trial.
#[derive(Clone, Copy, Debug)]
pub(super) enum Finding {
    /// The suspect has sent the content without getting it.
    Timer,
    /// The suspect sends the content only if it gets that content.
    Circling,
    /// The trial has proved nothing.
    Unclear,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// When the suspect last got the content, and when it last got or sent it.
    Holding { received: Instant, active: Instant },
    /// The content passes again, and the suspect has sent it this often. `own` of the released copies, at most a pile, were
    /// the suspect's copies to itself.
    Released { since: Instant, sends: u32, own: u32 },
}

#[derive(Debug)]
pub(super) struct Trial {
    pub(super) suspicion: Suspicion,
    /// A value in the content.
    pub(super) value: u32,
    silence: Duration,
    stage: Stage,
    /// How often the suspect has fallen silent and resumed.
    cycles: u32,
    /// Whether the suspect may be waiting for an answer that a fault keeps from it.
    may_wait: bool,
    /// The copies of the content that are held, by link.
    piles: HashMap<Link, u32>,
}

impl Trial {
    /// `None` if the content returns too slowly. `latency` is the time of one hop.
    pub(super) fn new(
        suspicion: Suspicion,
        value: u32,
        now: Instant,
        latency: Duration,
    ) -> Option<Self> {
        let silence = suspicion.interval * SILENT_INTERVALS;
        (silence <= SILENCE_MAX).then(|| Self {
            suspicion,
            value,
            silence: silence.max(latency * SILENT_INTERVALS).clamp(SILENCE_MIN, SILENCE_MAX),
            stage: Stage::Holding { received: now, active: now },
            cycles: 0,
            may_wait: false,
            piles: HashMap::new(),
        })
    }

    pub(super) fn suspect(&self) -> usize {
        self.suspicion.link.0
    }

    /// When the current stage ends, unless the suspect does something.
    pub(super) fn next_due(&self) -> Instant {
        let (Stage::Holding { active: since, .. } | Stage::Released { since, .. }) = self.stage;
        since + self.silence
    }

    /// Whether to hold back a message. `copy` is its content, if its link has delivered that before. Copies of other values
    /// are held too, because they may multiply. Another type may be an acknowledgement that the dialect doesn't recognize.
    pub(super) fn holds(&mut self, (from, to): Link, copy: Option<Content>) -> bool {
        let is_own = from == self.suspect();
        if copy == Some(self.suspicion.content) {
            let is_held = matches!(self.stage, Stage::Holding { .. }) && (!is_own || to == from);
            if is_held {
                *self.piles.entry((from, to)).or_default() += 1;
            }
            is_held
        } else if is_own {
            to == from && matches!(self.stage, Stage::Released { own: 1.., .. })
        } else {
            copy.is_some_and(|copy| copy.kind == self.suspicion.content.kind)
        }
    }

    /// A node sends a message with a content.
    pub(super) fn on_send(
        &mut self,
        link: Link,
        content: Content,
        now: Instant,
    ) -> Option<Finding> {
        if (link, content) != (self.suspicion.link, self.suspicion.content) {
            return None;
        }
        match &mut self.stage {
            Stage::Holding { .. } => return self.on_activity(now),
            Stage::Released { sends, own, .. } if *sends + 1 < RESUMED * (*own).max(1) => {
                *sends += 1
            }
            Stage::Released { .. } if self.cycles + 1 < CYCLES => {
                self.cycles += 1;
                self.stage = Stage::Holding { received: now, active: now };
            }
            Stage::Released { .. } => return Some(Finding::Circling),
        }
        None
    }

    /// A message between nodes has arrived, or was dropped.
    pub(super) fn on_passage(
        &mut self,
        passage: &Passage<'_>,
        content: Option<Content>,
    ) -> Option<Finding> {
        let (is_sender, is_receiver) =
            (passage.from == self.suspect(), passage.to == self.suspect());
        let Some(at) = passage.arrived else {
            self.may_wait |= is_sender || is_receiver;
            return None;
        };
        if content != Some(self.suspicion.content) {
            return None;
        }
        if is_receiver && matches!(self.stage, Stage::Holding { .. }) {
            self.stage = Stage::Holding { received: at, active: at };
        }
        // A timer that draws its peers at random may skip one link for a long time.
        is_sender.then(|| self.on_activity(passage.sent))?
    }

    /// The suspect has sent the content at this time.
    fn on_activity(&mut self, at: Instant) -> Option<Finding> {
        let Stage::Holding { received, active } = &mut self.stage else { return None };
        *active = at.max(*active);
        (at > *received + BACKLOG.max(self.silence)).then_some(Finding::Timer)
    }

    /// The current stage has run out. Without a finding, the held copies of the content must be released.
    pub(super) fn on_due(&mut self, now: Instant) -> Option<Finding> {
        let own = self.piles.get(&(self.suspect(), self.suspect())).map_or(0, |&own| own.min(PILE));
        // Nodes whose copies pile up don't wait for answers.
        let is_piled = self.piles.drain().any(|(_, copies)| copies >= PILE);
        let may_wait = std::mem::take(&mut self.may_wait) && !is_piled;
        if may_wait || matches!(self.stage, Stage::Released { .. }) {
            return Some(Finding::Unclear);
        }
        self.stage = Stage::Released { since: now, sends: 0, own };
        None
    }
}
