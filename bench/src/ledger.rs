//! All published messages, and which nodes got them.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU16, AtomicU64};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use tokio::sync::Semaphore;

/// A message begins with its publisher, its number, and when it was published.
pub(crate) const HEAD: usize = 18;
/// How many messages can be published in a run.
const MESSAGES_MAX: usize = 16_000_000;

pub(crate) struct Ledger {
    pub(crate) nodes: usize,
    pub(crate) start: Instant,
    from: AtomicU64,
    until: AtomicU64,
    published: Vec<AtomicU64>,
    /// By publisher and number: how many nodes have the message.
    held: Vec<Vec<AtomicU16>>,
    /// How many more messages each publisher may have in flight.
    pub(crate) permits: Vec<Semaphore>,
    /// Deliveries during the measurement.
    pub(crate) delivered: AtomicU64,
    /// One per node, so that no node waits for another.
    latency: Vec<Mutex<Histogram<u64>>>,
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_max(60_000_000, 3).expect("valid bounds")
}

impl Ledger {
    pub(crate) fn new(nodes: usize, publishers: usize) -> Self {
        let messages = || (0..MESSAGES_MAX / publishers).map(|_| AtomicU16::new(0)).collect();
        Self {
            nodes,
            start: Instant::now(),
            from: AtomicU64::new(u64::MAX),
            until: AtomicU64::new(u64::MAX),
            published: (0..publishers).map(|_| AtomicU64::new(0)).collect(),
            held: (0..publishers).map(|_| messages()).collect(),
            permits: (0..publishers).map(|_| Semaphore::new(0)).collect(),
            delivered: AtomicU64::new(0),
            latency: (0..nodes).map(|_| Mutex::new(histogram())).collect(),
        }
    }

    fn now(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }

    pub(crate) fn measure_between(&self, from: Duration, until: Duration) {
        self.delivered.store(0, Relaxed);
        self.latency
            .iter()
            .for_each(|it| it.lock().unwrap_or_else(PoisonError::into_inner).reset());
        self.from.store(from.as_nanos() as u64, Relaxed);
        self.until.store(until.as_nanos() as u64, Relaxed);
    }

    /// Creates the next message of a publisher.
    pub(crate) fn next(&self, publisher: usize, bytes: usize) -> Option<Bytes> {
        let number = self.published[publisher].fetch_add(1, Relaxed);
        if number as usize >= self.held[publisher].len() {
            return None;
        }
        let mut message = vec![0x5a; bytes];
        message[..2].copy_from_slice(&(publisher as u16).to_le_bytes());
        message[2..10].copy_from_slice(&number.to_le_bytes());
        message[10..HEAD].copy_from_slice(&self.now().to_le_bytes());
        Some(message.into())
    }

    /// A node has got a message. Its publisher doesn't count.
    pub(crate) fn deliver(&self, node: usize, message: &[u8]) {
        let number = |range: Range<usize>| {
            message[range].iter().rev().fold(0, |number, &byte| number << 8 | u64::from(byte))
        };
        let (publisher, sequence, sent) = (number(0..2) as usize, number(2..10), number(10..HEAD));
        if publisher == node {
            return;
        }
        let (now, from, until) = (self.now(), self.from.load(Relaxed), self.until.load(Relaxed));
        if (from..until).contains(&now) {
            self.delivered.fetch_add(1, Relaxed);
        }
        if (from..until).contains(&sent) {
            let mut latency = self.latency[node].lock().unwrap_or_else(PoisonError::into_inner);
            latency.saturating_record((now - sent) / 1_000);
        }
        let held = self.held[publisher][sequence as usize].fetch_add(1, Relaxed) + 1;
        if usize::from(held) == self.nodes - 1 {
            self.permits[publisher].add_permits(1);
        }
    }

    pub(crate) fn latency(&self) -> Histogram<u64> {
        self.latency_at(0..self.nodes)
    }

    pub(crate) fn latency_at(&self, nodes: Range<usize>) -> Histogram<u64> {
        let mut sum = histogram();
        for latency in &self.latency[nodes] {
            sum += &*latency.lock().unwrap_or_else(PoisonError::into_inner);
        }
        sum
    }

    /// How many messages all publishers have published.
    pub(crate) fn published(&self) -> u64 {
        self.published.iter().map(|count| count.load(Relaxed)).sum()
    }

    /// How many deliveries are missing.
    pub(crate) fn lacking(&self) -> u64 {
        let of = |(held, published): (&Vec<AtomicU16>, &AtomicU64)| -> u64 {
            let published = published.load(Relaxed) as usize;
            held.iter()
                .take(published)
                .map(|held| (self.nodes as u64 - 1).saturating_sub(held.load(Relaxed).into()))
                .sum()
        };
        self.held.iter().zip(&self.published).map(of).sum()
    }
}
