//! Plain messages, for a neighbor that doesn't understand frames or hasn't shown yet that it does.
//! Each carries one value and has an acknowledgement of its own. So each has its own time-out, and the
//! values of a frame get one here when its receiver [falls silent](super::Link::on_silence).

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use super::Rtt;
use crate::store::ValueIx;
use crate::{Instant, MessageId};

/// An acknowledgement that is later than this shows a pause of its sender, and not a slow link. Otherwise, a neighbor that fails
/// right after a pause of ten seconds would hold up the next value for half a minute.
const LATE_RTT_MAX: Duration = Duration::from_millis(1_500);

#[derive(Debug)]
struct Sent {
    /// `None` if a partition dropped the message, or if the value is from a frame.
    id: Option<MessageId>,
    at: Instant,
    value: ValueIx,
}

/// The values in plain messages that await an acknowledgement, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Plain {
    sent: VecDeque<Sent>,
    /// On a given tree, the latest messages that have timed out, so that a late acknowledgement still counts.
    overdue: BTreeMap<MessageId, (Instant, ValueIx)>,
    /// On a given tree, whether the receiver has switched to frames since the last of these values left.
    pub(super) has_switched: bool,
    /// The round trip of the latest acknowledgement, if it came too late. It stands in until a frame has measured the link. It
    /// isn't a sample for that estimate, because a peer that was only paused would then count as slow for long.
    pub(super) late_rtt: Option<Rtt>,
}

impl Plain {
    pub(crate) fn len(&self) -> usize {
        self.sent.len()
    }

    pub(crate) fn on_sent(&mut self, id: Option<MessageId>, at: Instant, value: ValueIx) {
        let place = self.sent.partition_point(|sent| sent.at <= at);
        self.sent.insert(place, Sent { id, at, value });
        self.has_switched = false;
    }

    /// Takes the values that no plain acknowledgement can name.
    pub(super) fn take_unnumbered(&mut self) -> Vec<ValueIx> {
        let unnumbered = self.sent.iter().filter(|sent| sent.id.is_none());
        let values = unnumbered.map(|sent| sent.value).collect();
        self.sent.retain(|sent| sent.id.is_some());
        values
    }

    /// An acknowledgement has arrived. Returns when the message was sent, and its value, if it is
    /// one of these.
    pub(crate) fn on_ack(&mut self, of: MessageId) -> Option<(Instant, ValueIx)> {
        let place = self.sent.iter().position(|sent| sent.id == Some(of))?;
        self.late_rtt = None;
        self.sent.remove(place).map(|sent| (sent.at, sent.value))
    }

    /// The numbers of the messages with this value.
    pub(crate) fn carrying(&self, value: ValueIx) -> impl Iterator<Item = MessageId> {
        self.sent.iter().filter(move |sent| sent.value == value).filter_map(|sent| sent.id)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = ValueIx> {
        self.sent.iter().map(|sent| sent.value)
    }

    /// When the oldest message was sent.
    pub(crate) fn oldest(&self) -> Option<Instant> {
        self.sent.front().map(|sent| sent.at)
    }

    /// The oldest message is about to be given up. Its acknowledgement may still come.
    pub(super) fn remember_oldest(&mut self) {
        let oldest = self.sent.front().and_then(|sent| Some((sent.id?, (sent.at, sent.value))));
        self.overdue.extend(oldest);
        if self.overdue.len() > super::OWED_MAX {
            self.overdue.pop_first();
        }
    }

    /// Returns the value if this acknowledges a message that has timed out. A repeat of that value no longer waits either.
    /// Otherwise, a round trip that exceeds the time-out would repeat the value forever.
    pub(crate) fn on_late_ack(&mut self, now: Instant, of: MessageId) -> Option<ValueIx> {
        let (at, value) = self.overdue.remove(&of)?;
        self.sent.retain(|sent| sent.value != value);
        self.late_rtt = (now - at <= LATE_RTT_MAX).then(|| Rtt::with(None, now - at));
        Some(value)
    }

    /// Stops waiting for the oldest acknowledgement.
    pub(crate) fn give_up(&mut self) -> Option<ValueIx> {
        self.sent.pop_front().map(|sent| sent.value)
    }
}
