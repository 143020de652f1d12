//! The subscribers of a group.

use std::mem;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use super::mailbox::{Bell, Chunk, Sender};
use crate::memory::lock;
use crate::turns::{SUBSCRIBERS_PER_TURN, Turns};

/// Where the members of other groups wait to be admitted.
#[derive(Default)]
pub(super) struct Entrance {
    waiting: Mutex<Vec<Sender>>,
    bell: Arc<Bell>,
}

impl Entrance {
    pub(super) fn enter(&self, members: &mut Members) {
        lock(&self.waiting).append(&mut members.senders);
        self.bell.rung.notify_one();
    }
}

/// Subscribers that have all been sent the same events. Some may have left since.
pub(super) struct Members {
    senders: Vec<Sender>,
    pub(super) entrance: Arc<Entrance>,
}

impl Members {
    pub(super) fn new(senders: Vec<Sender>) -> Self {
        let mut members = Self { senders: Vec::new(), entrance: Arc::default() };
        members.add(senders);
        members
    }

    fn add(&mut self, senders: Vec<Sender>) {
        let bell = &self.entrance.bell;
        self.senders.extend(senders.into_iter().filter(|sender| sender.connect(bell)));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.senders.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.senders.len()
    }

    /// Admits those at the entrance, and drops those that have left once they are half of all.
    pub(super) fn update(&mut self) {
        let waiting = mem::take(&mut *lock(&self.entrance.waiting));
        self.add(waiting);
        let departures = &self.entrance.bell.departures;
        if 2 * departures.load(Ordering::Acquire) >= self.senders.len() {
            departures.swap(0, Ordering::AcqRel);
            self.senders.retain(|sender| !sender.has_left());
        }
    }

    /// Waits until a member has room for a chunk, or all have left.
    pub(super) async fn wait_for_room(&mut self) {
        let takes_more = |sender: &Sender| sender.has_room() && !sender.has_left();
        self.wait_until(|senders| senders.is_empty() || senders.iter().any(takes_more)).await;
    }

    /// Waits until all have left. This method is cancel safe.
    pub(super) async fn wait_until_empty(&mut self) {
        self.wait_until(<[Sender]>::is_empty).await;
    }

    async fn wait_until(&mut self, is_true: impl Fn(&[Sender]) -> bool) {
        self.update();
        while !is_true(&self.senders) {
            self.entrance.bell.rung.notified().await;
            self.update();
        }
    }

    /// Takes out those that have no room for a chunk.
    pub(super) fn split_off_slow(&mut self) -> Vec<Sender> {
        self.senders.extract_if(.., |sender| !sender.has_room()).collect()
    }

    /// Gives a chunk to all. The caller has a turn, which serves the first ones.
    pub(super) async fn send(&mut self, chunk: Chunk, turns: &Turns) {
        for (number, senders) in self.senders.chunks(SUBSCRIBERS_PER_TURN).enumerate() {
            if number > 0 {
                turns.wait().await;
            }
            senders.iter().for_each(|sender| sender.send(&chunk));
        }
    }
}
