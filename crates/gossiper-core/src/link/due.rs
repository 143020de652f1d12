//! When a link needs attention, and why.

use core::time::Duration;

use super::{FRAME_BYTES_MAX, Link, PLAIN_MAX, Rtt};
use crate::{Config, Instant, Summary};

/// The longest time between two comparisons that change nothing. A guess.
const DOUBT_MAX: Duration = Duration::from_secs(60);

/// Why a link needs attention.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Due {
    /// The neighbor hasn't acknowledged something in time.
    Overdue,
    /// Values wait, and the pacer lets them go.
    Values,
    /// An acknowledgement has waited long enough for a frame to ride on.
    Ack,
    /// The two ends may hold different values.
    Digest,
    /// A suspect may be back.
    Probe,
}

/// The delays and limits that all links of a node share. They scale with its settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rates {
    /// How long an acknowledgement waits for a frame to ride on after the last frame has arrived.
    pub(super) ack_delay: Duration,
    /// How long it waits at most while frames keep arriving.
    ack_delay_max: Duration,
    /// How much later than its successor a frame may arrive before it counts as lost.
    pub(super) reorder: Duration,
    /// How much longer it waits at most for its sender to pass values on.
    passing_on: Duration,
    /// The shortest time-out for an answer.
    pub(crate) timeout: Duration,
    /// How much longer than usual a round trip may take before the link keeps less in flight.
    pub(super) queueing: Duration,
    /// How many bytes of payload a frame has at most. A neighbor forwards only whole frames, so on narrow
    /// links, long ones keep the nodes behind it idle. Maelstrom counts messages, so there they are long.
    pub(super) frame_bytes: usize,
    /// Whether every link asks for an acknowledgement that has taken `ack_delay`. Maelstrom counts messages, so there only
    /// the link to a silent uplink asks.
    pub(super) asks_early: bool,
}

impl Rates {
    pub(crate) fn of(config: &Config) -> Self {
        // With a time-out of 0, something would always be due.
        let timeout = config.ack_timeout.max(Duration::from_millis(1));
        Self {
            ack_delay: (timeout / 2).max(config.pace.saturating_mul(3) / 2),
            ack_delay_max: timeout.saturating_mul(4),
            passing_on: config.pace.saturating_add(config.pace / 10),
            reorder: timeout / 10,
            queueing: timeout / 5,
            frame_bytes: if config.only_frames { 32 << 10 } else { FRAME_BYTES_MAX },
            asks_early: config.only_frames,
            timeout,
        }
    }

    /// Doubles the time-out this many times, but at most 6 times.
    pub(crate) fn back_off(&mut self, times: u32) {
        self.timeout = self.timeout.saturating_mul(1 << times.min(6));
    }
}

/// The state of the node that [`Link::next`] depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Surroundings {
    pub(crate) rates: Rates,
    /// When the pacer next lets values leave.
    pub(crate) values_at: Instant,
    /// When the node has passed on the values that wait in it. Until then, no acknowledgement is due.
    /// If the node dies first, the senders bypass it.
    pub(crate) acks_from: Instant,
    /// The round trip of the node's other links, for links that haven't measured their own yet.
    pub(crate) usual_rtt: Option<Rtt>,
    /// How long the node's other links may take up its uplink before a link gets its turn. That extends the time-outs of frames.
    pub(crate) turns: Duration,
    /// On a given tree, the time-out of plain messages. The protocol fixes it, so round trips extend it only after
    /// the receiver has [switched to frames](Link::on_switch_to_frames).
    pub(crate) given_timeout: Option<Duration>,
    pub(crate) summary: Summary,
    /// When the node last learned a value.
    pub(crate) learned_at: Instant,
    /// Before this, a digest goes out only if the link is in doubt.
    pub(crate) digests_from: Instant,
    /// Before this, a suspect on a given tree gets no probe unless it has sent a frame. It may be a program that expects no
    /// timed traffic yet.
    pub(crate) probes_from: Instant,
    /// Spreads the digests of nodes that begin to differ at the same time.
    pub(crate) jitter: Duration,
}

impl Link {
    /// Returns when the link next needs attention, and why.
    pub(crate) fn next(&self, around: &Surroundings) -> Option<(Instant, Due)> {
        let timers = match self.health.suspect {
            None => [
                (self.overdue_at(around), Due::Overdue),
                (self.values_at(around), Due::Values),
                (self.ack_at(around), Due::Ack),
                (self.digest_at(around), Due::Digest),
            ],
            Some(suspect) if around.given_timeout.is_some() => {
                let skipped = self.sync.has_skipped.then(|| suspect.since + around.rates.timeout);
                let probes_from =
                    if self.sync.told.is_some() { Instant::START } else { around.probes_from };
                [
                    (skipped.into_iter().chain(self.plain_overdue_at(around)).min(), Due::Overdue),
                    (self.owes_values().then_some(around.values_at), Due::Values),
                    (self.ack_at(around), Due::Ack),
                    (Some(suspect.next_probe.max(probes_from)), Due::Probe),
                ]
            }
            Some(_) if self.inbound.is_asked => return Some((around.acks_from, Due::Ack)),
            Some(suspect) => return Some((suspect.next_probe, Due::Probe)),
        };
        let armed = timers.into_iter().filter_map(|(at, due)| Some((at?, due)));
        armed.min_by_key(|&(at, _)| at)
    }

    /// Values wait while many plain messages are unanswered, because the answers show whether the
    /// neighbor understands frames.
    fn values_at(&self, around: &Surroundings) -> Option<Instant> {
        let has_room = self.plain.len() < PLAIN_MAX && self.out.flow.has_room(0);
        (self.owes_values() && has_room).then_some(around.values_at)
    }

    /// How long an answer may take. A long round trip extends the configured time-out, and a short
    /// one never shortens it.
    pub(super) fn patience(&self, around: &Surroundings) -> Duration {
        let estimate = self.health.rtt.or(self.plain.late_rtt).or(around.usual_rtt);
        let rtt = estimate.map_or(Duration::ZERO, Rtt::timeout);
        // On a given tree, a false alarm shows in the counters, and plain messages would raise none.
        let passing_on = around.given_timeout.map_or(Duration::ZERO, |_| around.rates.passing_on);
        let delay = around.rates.ack_delay.saturating_add(passing_on);
        rtt.saturating_add(delay).max(around.rates.timeout)
    }

    /// When the neighbor's next acknowledgement is overdue. The neighbor may wait with it while
    /// frames keep arriving, so the time-out begins with the last frame before a pause, or with the
    /// first one that asks for an acknowledgement.
    fn overdue_at(&self, around: &Surroundings) -> Option<Instant> {
        let rates = &around.rates;
        let framed = self.out.in_flight.front().map(|first| {
            let mut since = first.at;
            for sent in &self.out.in_flight {
                if sent.at - since > rates.ack_delay {
                    break;
                }
                since = sent.at;
                if sent.asks {
                    break;
                }
            }
            since.min(first.at + rates.ack_delay_max).max(self.health.struck.unwrap_or_default())
        });
        let framed = framed.map(|since| {
            (since + self.patience(around)).max(self.stalls_at(since, rates.timeout)) + around.turns
        });
        framed.into_iter().chain(self.plain_overdue_at(around)).min()
    }

    /// When the acknowledgement of the oldest plain message is overdue.
    pub(super) fn plain_overdue_at(&self, around: &Surroundings) -> Option<Instant> {
        let sent = self.plain.oldest()?;
        let fixed = around.given_timeout.filter(|_| !self.plain.has_switched);
        Some(sent + fixed.unwrap_or_else(|| self.patience(around)))
    }

    fn ack_at(&self, around: &Surroundings) -> Option<Instant> {
        let rates = &around.rates;
        let asked = self.inbound.is_asked.then_some(Instant::START);
        let usual = self
            .inbound
            .unacked_since
            .map(|since| (since + rates.ack_delay_max).min(self.inbound.arrived + rates.ack_delay));
        asked
            .into_iter()
            .chain(usual)
            .chain(self.inbound.window.report_at)
            .min()
            .map(|at| at.max(around.acks_from))
    }

    /// When the neighbor should get a digest:
    ///
    /// - At once if the link is in doubt.
    /// - At once if this node has sent no digest yet. It may have restarted and lack everything.
    /// - Otherwise in a quiet moment. Under load, two nodes rarely hold the same.
    ///
    /// The last two are only for neighbors that this node [compares](Link::compares) with, and only
    /// if their latest summary differs.
    ///
    /// If an exchange changes nothing, the next one waits twice as long.
    pub(super) fn digest_at(&self, around: &Surroundings) -> Option<Instant> {
        let patience = self.patience(around);
        let (showed, learned) = (self.sync.showed, around.learned_at);
        if self.sync.owes_digest {
            return Some(showed + patience);
        }
        let at = if !self.compares || self.sync.told == Some(around.summary) {
            return None;
        } else if showed == Instant::START {
            around.digests_from
        } else {
            learned.max(self.health.heard) + patience
        };
        let again = showed + (showed - learned).min(DOUBT_MAX) + patience;
        Some(again.max(at + around.jitter))
    }
}
