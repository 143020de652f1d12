//! The replies that wait behind a count of subscribers, which can take seconds.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::outlet::Frame;

/// The place of an open count among a connection's replies.
#[derive(Clone, Copy)]
pub(super) struct Ticket(u64);

/// Lets a connection's commands run while earlier counts are open, and keeps their replies in order.
///
/// Messages go past the held replies, with one exception. A client must learn of a new subscription or protocol before
/// it gets a message in it. So such a message waits for that reply, and later messages keep their place behind it.
#[derive(Default)]
pub(super) struct Held {
    /// In the order of their commands. The first one has no reply yet.
    counts: VecDeque<Count>,
    /// How many counts have left.
    released: u64,
}

#[derive(Default)]
struct Count {
    reply: Option<Arc<Frame>>,
    /// The frames between its reply and that of the next count.
    later: VecDeque<Arc<Frame>>,
    /// The names of the new subscriptions that `later` confirms.
    subscribed: BTreeSet<Bytes>,
    /// Whether `later` has a message, or a change of the protocol.
    holds_messages: bool,
}

impl Held {
    pub(super) fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    /// All later replies wait for the [answer](Self::answer) to this ticket.
    pub(super) fn open(&mut self) -> Ticket {
        self.counts.push_back(Count::default());
        Ticket(self.released + self.counts.len() as u64 - 1)
    }

    /// Later messages stay behind the replies that are held now.
    pub(super) fn hold_messages(&mut self) {
        if let Some(last) = self.counts.back_mut() {
            last.holds_messages = true;
        }
    }

    /// The messages of this channel or pattern stay behind the replies that are held now.
    pub(super) fn hold_subscription(&mut self, name: Bytes) {
        if let Some(last) = self.counts.back_mut() {
            last.subscribed.insert(name);
        }
    }

    /// Where the next reply must wait, if it must.
    pub(super) fn queue_for_reply(&mut self) -> Option<&mut VecDeque<Arc<Frame>>> {
        self.counts.back_mut().map(|count| &mut count.later)
    }

    /// Where the next message of the subscription with this name must wait, if it must.
    pub(super) fn queue_for_message(&mut self, name: &[u8]) -> Option<&mut VecDeque<Arc<Frame>>> {
        let count =
            self.counts.iter_mut().rfind(|it| it.holds_messages || it.subscribed.contains(name))?;
        count.holds_messages = true;
        Some(&mut count.later)
    }

    /// Takes the reply to a count, and moves all frames that no longer wait to the end of `queue`.
    pub(super) fn answer(
        &mut self,
        ticket: Ticket,
        reply: Arc<Frame>,
        queue: &mut VecDeque<Arc<Frame>>,
    ) {
        self.counts[(ticket.0 - self.released) as usize].reply = Some(reply);
        while let Some(Count { reply, later, .. }) =
            self.counts.pop_front_if(|count| count.reply.is_some())
        {
            queue.extend(reply.into_iter().chain(later));
            self.released += 1;
        }
    }
}
