//! Reads and encodes events once for all streams that are about to get the same bytes.
//!
//! A *group* is a task with one [`Source`] and any number of [`Members`]. Each stream begins as a group of one.
//! Two rules change the groups:
//!
//! - **Merge.** Between two chunks, a group joins another one that has the same [`Key`].
//! - **Split.** Before a group reads, its members without room get a group of their own, with a copy of the
//!   source. So a slow subscriber holds up no other, and catches up from the log.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use tokio::time::Instant;

use super::mailbox::{Chunk, Sender};
use super::members::{Entrance, Members};
use super::pace::Pace;
use super::source::{CHUNK_MEMORY, Key, Source};
use crate::connections::Shared;
use crate::memory::{Lease, lock};

/// The groups that others may join: those between two chunks, with a member that has room.
#[derive(Default)]
pub(in crate::api) struct Groups(Mutex<BTreeMap<Key, Arc<Entrance>>>);

impl Groups {
    /// Moves the members to the group with this key. If there is none, it opens theirs for others.
    fn join_or_open(&self, key: Key, members: &mut Members) -> Option<Opening<'_>> {
        match lock(&self.0).entry(key) {
            Entry::Occupied(other) => {
                other.get().enter(members);
                None
            }
            Entry::Vacant(vacant) => {
                let key = vacant.key().clone();
                vacant.insert(members.entrance.clone());
                Some(Opening { groups: self, key })
            }
        }
    }
}

/// While this exists, others can reach a group's entrance, so its source must not read.
struct Opening<'a> {
    groups: &'a Groups,
    key: Key,
}

impl Drop for Opening<'_> {
    fn drop(&mut self) {
        lock(&self.groups.0).remove(&self.key);
    }
}

/// A request's own memory covers a follower's queues up to this size.
const QUEUE_BYTES_FREE: usize = 2 << 10;
const NO_MEMORY: &str = "this token's clients have used up their share of the node's memory for connections: \
    try again, watch fewer topics, or raise --http-memory";

pub(super) struct Group {
    source: Source,
    pace: Pace,
    /// Counts the source's queues while they are larger than usual.
    queues: Option<Lease>,
    members: Members,
    groups: Arc<Groups>,
    server: Arc<Shared>,
}

impl Group {
    /// Starts a task that ends with the source, or when it has no members left.
    pub(super) fn spawn(
        source: Source,
        members: Vec<Sender>,
        groups: Arc<Groups>,
        server: Arc<Shared>,
    ) {
        server.counters.stream_groups.fetch_add(1, Relaxed);
        let (pace, members) = (Pace::new(), Members::new(members));
        let mut group = Box::new(Self { source, pace, queues: None, members, groups, server });
        tokio::spawn(async move {
            while !group.source.has_ended() && !group.members.is_empty() {
                group.wait().await;
                group.split();
                group.deliver().await;
            }
        });
    }

    /// Waits for room, for news, and for a turn. Or it leaves the members to another group.
    async fn wait(&mut self) {
        self.members.wait_for_room().await;
        let opening =
            self.source.key().and_then(|key| self.groups.join_or_open(key, &mut self.members));
        if self.members.is_empty() && opening.is_none() {
            return;
        }
        tokio::select! {
            biased;
            () = self.source.wait() => {}
            () = self.members.wait_until_empty() => {}
        }
        self.server.turns.wait().await;
        drop(opening);
        self.members.update();
    }

    fn split(&mut self) {
        let slow = self.members.split_off_slow();
        if !slow.is_empty() {
            Self::spawn(self.source.fork(), slow, self.groups.clone(), self.server.clone());
        }
    }

    /// Reads the next chunk, and gives it to all members.
    async fn deliver(&mut self) {
        let lease = tokio::select! {
            biased;
            () = self.members.wait_until_empty() => return,
            lease = self.server.memory.responses.take_briefly(self.source.account(), CHUNK_MEMORY) => lease,
        };
        let now = Instant::now();
        let held = self.server.memory.responses.used() - lease.bytes();
        let bytes = self.pace.next_read(self.members.len(), held, now);
        let chunk = tokio::select! {
            biased;
            chunk = self.source.read(bytes) => chunk,
            () = self.members.wait_until_empty() => return,
        };
        self.pace.on_chunk(chunk.len(), now);
        let chunk =
            if self.count_queues() { chunk } else { self.source.end_after(&chunk, NO_MEMORY) };
        if chunk.is_empty() {
            return;
        }
        self.server.counters.encoded_bytes.fetch_add(chunk.len() as u64, Relaxed);
        let (chunk, sent) = Chunk::new(chunk, lease);
        self.members.send(chunk, &self.server.turns).await;
        // hyper asks for further chunks until it holds 128 KiB. That is cheap only if several members share them.
        if self.members.len() == 1 && !self.pace.reads_ahead() && !self.source.has_ended() {
            tokio::select! {
                biased;
                _ = sent => {}
                () = self.members.wait_until_empty() => {}
            }
        }
    }

    /// Returns whether the source's queues fit into its account's share. They grow with the topics that a watcher lists.
    fn count_queues(&mut self) -> bool {
        let bytes = self.source.queue_bytes().saturating_sub(QUEUE_BYTES_FREE);
        if bytes == self.queues.as_ref().map_or(0, Lease::bytes) {
            return true;
        }
        let fits = match &mut self.queues {
            Some(lease) if bytes < lease.bytes() => {
                lease.settle(bytes);
                true
            }
            Some(lease) => lease.try_grow(bytes - lease.bytes()),
            None => {
                self.queues = self.server.memory.connections.try_take(self.source.account(), bytes);
                self.queues.is_some()
            }
        };
        self.server.counters.memory_refusals.fetch_add((!fits).into(), Relaxed);
        fits
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.server.counters.stream_groups.fetch_sub(1, Relaxed);
    }
}
