//! A node's counters.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counts something, from any thread.
#[derive(Default, Debug)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn total(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The counters of the connections.
#[derive(Default, Debug)]
pub(crate) struct Counters {
    pub(crate) connections_refused: Counter,
    pub(crate) members_refused: Counter,
    pub(crate) messages_unreadable: Counter,
    pub(crate) packets_dropped: Counter,
    pub(crate) packets_malformed: Counter,
}

/// A node's counters since it started. They include everything that it drops.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Stats {
    /// Whether the node can store messages. If the disk is full, it can't.
    pub is_storing: bool,
    /// Messages that this node has published.
    pub published: u64,
    /// Messages that it has received, including its own.
    pub delivered: u64,
    /// Packets that it has sent to other nodes.
    pub packets_sent: u64,
    /// Packets that it dropped because a peer read too slowly, or because earlier messages couldn't
    /// be stored. Their messages are sent again.
    pub packets_dropped: u64,
    /// Invalid packets. Each one closes its connection.
    pub packets_malformed: u64,
    /// Connections that failed at the greeting. Most are from outsiders.
    pub connections_refused: u64,
    /// Member records that belong to no member, or don't fit in the list.
    pub members_refused: u64,
    /// Messages that bypassed a node because it didn't acknowledge them in time.
    pub bypassed: u64,
    /// Messages from peers that exceeded a limit.
    pub messages_refused: u64,
    /// Messages that a peer lacked, but that couldn't be read from disk. The disk may be failing.
    pub messages_unreadable: u64,
    /// Messages that the disk had damaged, and that the node has got again.
    pub messages_repaired: u64,
    /// Messages that it has evicted before the end of their retention, because its log has filled the volume or the memory.
    pub messages_evicted: u64,
    /// How many damaged messages have no copy at the moment. This is no counter: it also falls.
    pub messages_damaged: u64,
}

impl Stats {
    /// All counters, each with its name and a description.
    pub fn counters(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        let counters = [
            ("published", "Messages that this node has published.", self.published),
            (
                "delivered",
                "Messages that this node has received, including its own.",
                self.delivered,
            ),
            ("packets_sent", "Packets sent to other nodes.", self.packets_sent),
            (
                "packets_dropped",
                "Packets dropped for slow peers or a full disk.",
                self.packets_dropped,
            ),
            ("packets_malformed", "Packets that ended a connection.", self.packets_malformed),
            ("connections_refused", "Connections of outsiders.", self.connections_refused),
            ("members_refused", "Member records that were refused.", self.members_refused),
            ("bypassed", "Messages that got past a silent node.", self.bypassed),
            (
                "messages_refused",
                "Messages from peers that exceeded a limit.",
                self.messages_refused,
            ),
            (
                "messages_unreadable",
                "Messages that the disk didn't return.",
                self.messages_unreadable,
            ),
            (
                "messages_repaired",
                "Damaged messages that were replaced by a copy.",
                self.messages_repaired,
            ),
            (
                "messages_evicted",
                "Messages evicted because the log has filled its volume or its memory.",
                self.messages_evicted,
            ),
        ];
        counters.into_iter()
    }
}
