//! The shortest possible time until a value is everywhere.
//!
//! The ideal protocol knows all faults in advance. It sends directly or over one relay, at the best
//! moment, and loses nothing. A message takes the mean latency at the time of sending. It needs a
//! link that isn't cut at that time, because Maelstrom checks partitions then, and a sender that is
//! neither down nor paused. If the receiver is down, the message arrives with its restart; if it is
//! paused, when it continues. A restarted node has no values.
//!
//! For each node and value, the question is when a node that could have the value can first send it
//! there. Three sets of nodes decide this: those that could have the value, those that are paused,
//! and those that are cut off from the receiver. They are bit sets, so the question is answered for
//! all senders at once.
//!
//! A real run can beat the ideal, with lucky latencies or over two relays. Then the difference is
//! negative.

use gossiper_core::Instant;

use super::conditions::Conditions;
use super::timeline::{NEVER, Timeline};

/// A time in which a node is up, from its start to its death.
#[derive(Clone, Copy)]
pub(super) struct Life {
    /// The end of the previous life. A message that arrives after that reaches this one.
    pub(super) open_from: Instant,
    /// The start of the node.
    pub(super) begin: Instant,
    /// The time at which it was killed, or [`NEVER`].
    pub(super) end: Instant,
}

/// A time in which a node could have the value.
#[derive(Clone, Copy)]
struct Hold {
    from: Instant,
    until: Instant,
}

/// Computes the ideal for each value of a run.
pub(super) struct Ideal<'a> {
    conditions: &'a Conditions,
    lives: Vec<Vec<Life>>,
}

impl<'a> Ideal<'a> {
    pub(super) fn new(conditions: &'a Conditions) -> Self {
        let lives = (0..conditions.nodes()).map(|node| lives(conditions, node)).collect();
        Self { conditions, lives }
    }

    /// The earliest time at which every live node could have a value that arrived at `origin` at
    /// `at`; `None` if that is impossible.
    pub(super) fn everywhere(&self, origin: u32, at: Instant) -> Option<Instant> {
        let source = self.source(origin, at)?;
        let mut holders = None;
        let mut latest = source.from;
        for node in (0..self.conditions.nodes()).filter(|&n| self.conditions.is_live_at_end(n)) {
            let &last = self.lives[node as usize].last()?;
            if node == origin && last.end == source.until {
                continue;
            }
            let straight =
                if node == origin { None } else { self.straight(origin, node, source, last) };
            let arrival = straight
                .filter(|&arrival| self.is_unhindered(origin, node, source, arrival))
                .or_else(|| {
                    let holders = holders.get_or_insert_with(|| self.holders(origin, source));
                    self.any_to(holders, source.from, node, last)
                });
            latest = latest.max(arrival?);
        }
        Some(latest)
    }

    /// The time in which `origin` has a value that arrives there at `at`; `None` if the node stays
    /// down.
    fn source(&self, origin: u32, at: Instant) -> Option<Hold> {
        let life = self.lives[origin as usize].iter().find(|life| at < life.end)?;
        Some(Hold { from: at.max(life.begin), until: life.end })
    }

    /// From when on `origin` has a value that arrives there at `at`; `None` if the node stays down.
    pub(super) fn held_since(&self, origin: u32, at: Instant) -> Option<Instant> {
        self.source(origin, at).map(|source| source.from)
    }

    /// Whether a value that arrived at `origin` at `at` could have reached a node that is live at
    /// the end, if it was sent between `from` and `until`, and before `origin` was killed.
    pub(super) fn can_leave(
        &self,
        origin: u32,
        at: Instant,
        (from, until): (Instant, Instant),
    ) -> bool {
        let within = |life: Hold| Hold { from: life.from.max(from), until: life.until.min(until) };
        let Some(source) = self.source(origin, at).map(within).filter(|s| s.from < s.until) else {
            return false;
        };
        let holders = self.holders(origin, source);
        let mut live = (0..self.conditions.nodes()).filter(|&n| self.conditions.is_live_at_end(n));
        live.any(|node| {
            let Some(&last) = self.lives[node as usize].last() else { return false };
            node == origin && last.end == source.until
                || self.any_to(&holders, source.from, node, last).is_some()
        })
    }

    /// Whether the source could send at any time until the arrival. Then no relay is faster,
    /// because the source can send whenever a relay does.
    fn is_unhindered(&self, from: u32, to: u32, source: Hold, arrival: Instant) -> bool {
        arrival <= source.until
            && self.conditions.cut_off_from(to).is_outside(from, source.from, arrival)
            && self.conditions.paused().is_outside(from, source.from, arrival)
    }

    /// The earliest time at which each node could have the value directly from the source.
    fn holders(&self, origin: u32, source: Hold) -> Timeline {
        let mut changes = Vec::new();
        // A node that is killed at its start never has the value.
        if source.from < source.until {
            changes.extend([(source.from, true, origin), (source.until, false, origin)]);
        }
        for node in (0..self.conditions.nodes()).filter(|&node| node != origin) {
            for &life in &self.lives[node as usize] {
                if let Some(from) = self.straight(origin, node, source, life) {
                    changes.extend([(from, true, node), (life.end, false, node)]);
                }
            }
        }
        // Ends come before starts at the same time, because a node may restart when it is killed.
        changes.sort_unstable();
        let mut holders = Timeline::new(self.conditions.nodes());
        for (at, is_in, node) in changes {
            if at < NEVER {
                holders.put(node, is_in, at);
            }
        }
        holders
    }

    /// When a node could first have the value in this life, directly from `from`.
    fn straight(&self, from: u32, to: u32, hold: Hold, life: Life) -> Option<Instant> {
        self.arrival(hold.from, to, life, |at, end| {
            self.sendable(from, to, at).filter(|&sent| sent < end && sent < hold.until)
        })
    }

    /// When a node could first have the value in this life, from any of `holders`. The first of
    /// them has it at `since`.
    fn any_to(&self, holders: &Timeline, since: Instant, to: u32, life: Life) -> Option<Instant> {
        self.arrival(since, to, life, |at, end| self.sendable_by_any(holders, to, at, end))
    }

    /// When a node could first have the value in this life. `send` returns the earliest time of
    /// sending in a span.
    fn arrival(
        &self,
        since: Instant,
        to: u32,
        life: Life,
        send: impl Fn(Instant, Instant) -> Option<Instant>,
    ) -> Option<Instant> {
        let mut best: Option<Instant> = None;
        for (begin, end, latency) in self.conditions.latencies(since) {
            if best.is_some_and(|best| best <= begin) {
                break;
            }
            // A message that is sent earlier reaches the previous life.
            let due = Instant(life.open_from.0.saturating_sub(latency.as_nanos() as u64));
            if let Some(sent) = send(since.max(begin).max(due), end) {
                let arrival = (sent + latency).max(life.begin);
                best = Some(best.map_or(arrival, |best| best.min(arrival)));
            }
        }
        // If a kill ends the pause, it also ends this life.
        let arrival = self.conditions.paused().leave(to, best?)?;
        (arrival < life.end).then_some(arrival)
    }

    /// The earliest time from `at` on at which the sender isn't paused and the link isn't cut.
    fn sendable(&self, from: u32, to: u32, mut at: Instant) -> Option<Instant> {
        loop {
            let going = self.conditions.paused().leave(from, at)?;
            let joined = self.conditions.cut_off_from(to).leave(from, going)?;
            if joined == at {
                return Some(at);
            }
            at = joined;
        }
    }

    /// The earliest time from `at` on and before `end` at which a node that has the value isn't
    /// paused and its link isn't cut.
    fn sendable_by_any(
        &self,
        holders: &Timeline,
        to: u32,
        mut at: Instant,
        end: Instant,
    ) -> Option<Instant> {
        let sets = [holders, self.conditions.paused(), self.conditions.cut_off_from(to)];
        let mut steps = sets.map(|set| set.step(at));
        while at < end {
            let can_send = (0..holders.words()).any(|word| {
                let [holding, paused, cut] = [0, 1, 2].map(|set| sets[set].word(steps[set], word));
                // A node can't send a value to itself from an earlier life.
                let itself = if to as usize / 64 == word { 1 << (to % 64) } else { 0 };
                holding & !paused & !cut & !itself != 0
            });
            if can_send {
                return Some(at);
            }
            let changes = [0, 1, 2].map(|set| sets[set].next_change(steps[set]));
            at = changes.into_iter().min()?;
            for (step, change) in steps.iter_mut().zip(changes) {
                *step += usize::from(change == at);
            }
        }
        None
    }
}

pub(super) fn lives(conditions: &Conditions, node: u32) -> Vec<Life> {
    let mut lives = Vec::new();
    let (mut open_from, mut begin) = (Instant::START, Instant::START);
    for (killed, restarted) in conditions.down(node).iter() {
        lives.push(Life { open_from, begin, end: killed });
        (open_from, begin) = (killed, restarted);
    }
    let end = Instant(u64::MAX);
    if begin != end {
        lives.push(Life { open_from, begin, end });
    }
    lives
}
