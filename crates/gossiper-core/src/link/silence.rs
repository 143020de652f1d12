//! A suspect on a given tree.
//!
//! On a computed tree, other nodes take the place of a suspect, and the suspect gets only probes. On a given tree, suspicion
//! changes no route: the suspect gets each new value as before, and each value waits for its own time-out. So the values of
//! frames join the list of the plain messages, which keeps a time for each.
//!
//! Probes find out when the suspect answers again. A neighbor then gets a digest. The receiver of direct deliveries gets only
//! the values that it hasn't acknowledged. A node may have hundreds of such peers, and all would answer a digest with the
//! same values.
//!
//! A suspect may only be slow. If round trips exceed 500 ms, each plain message times out, because the protocol fixes that
//! time for other programs. Those false alarms end as soon as the peer shows that it understands frames.

use core::time::Duration;

use super::{Link, OWED_MAX, Rates, Suspect};
use crate::Instant;
use crate::store::ValueIx;

/// While a suspect gets values, its acknowledgement of a frame counts for this long. No longer round trip is measured either.
const FRAMES_KEPT: Duration = super::rtt::SAMPLE_MAX;

impl Link {
    /// The peer has let a time-out pass, and becomes a suspect. With `is_compared`, its probes carry a digest, and it gets
    /// another once it answers. Returns whether the suspicion is new.
    pub(crate) fn on_silence(&mut self, now: Instant, rates: &Rates, is_compared: bool) -> bool {
        if self.is_suspect() {
            return false;
        }
        let next_probe = now + rates.reorder;
        self.health.suspect = Some(Suspect { since: now, next_probe, is_compared });
        for sent in &mut self.out.in_flight {
            sent.values.iter().for_each(|&value| self.plain.on_sent(None, sent.at, value));
            sent.overdue.append(&mut sent.values);
            sent.bytes = 0;
            self.sync.owes_digest |= sent.has_digest;
        }
        self.out.count();
        true
    }

    /// A frame with values has just left for a suspect. Their time-outs begin. So do those of the values that didn't fit,
    /// because the nodes behind the suspect must not wait for room on this link.
    pub(super) fn await_singly(&mut self, now: Instant) {
        let out = &mut self.out;
        let sent = out.in_flight.back_mut().expect("the frame is in flight");
        sent.overdue = core::mem::take(&mut sent.values);
        for &value in sent.overdue.iter().chain(&core::mem::take(&mut out.owed)) {
            self.plain.on_sent(None, now, value);
        }
        (sent.bytes, out.awaited, out.flow.bytes) = (0, 0, 0);
        while out.in_flight.pop_front_if(|sent| now - sent.at > FRAMES_KEPT).is_some() {}
    }

    /// The peer has shown that it understands frames, so the plain messages on their way get as much time as a frame.
    ///
    /// Its suspicion ends, too. Otherwise, its earlier messages, which announce nothing and are still arriving, would look
    /// like those of another program that has replaced it.
    pub(crate) fn on_switch_to_frames(&mut self) {
        self.on_answer();
        self.plain.has_switched = true;
    }

    /// A direct delivery has timed out. Beyond a limit, the oldest such value is left to a digest.
    pub(crate) fn on_missed(&mut self, value: ValueIx) {
        if self.out.missed.insert(value) && self.out.missed.len() > OWED_MAX {
            self.out.missed.pop_first();
            self.sync.owes_digest = true;
        }
    }

    /// A suspect has answered, so it gets the direct deliveries that it has missed.
    pub(crate) fn repeat_missed(&mut self) {
        core::mem::take(&mut self.out.missed).into_iter().for_each(|value| self.enqueue(value));
    }

    /// Leaves some values to a digest, instead of pushing them.
    pub(crate) fn skip_values(&mut self) {
        (self.sync.owes_digest, self.sync.has_skipped) = (true, true);
    }

    /// Returns whether values were [skipped](Self::skip_values) that no digest has offered to the peer, and forgets that.
    pub(crate) fn take_skipped(&mut self) -> bool {
        core::mem::take(&mut self.sync.has_skipped)
    }
}
