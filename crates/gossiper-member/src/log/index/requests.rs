//! The idempotency keys of a topic.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use gossiper_core::RumorId;

use super::timeline::Item;
use crate::format::meaning::HOUR_MS;
use crate::model::numbers::Position;
use crate::model::time::LogTime;

/// How long a request stays at least. One that comes after that must not pass for a repetition.
const LINGERS_MS: i64 = HOUR_MS + 60_000;

/// A message with an idempotency key.
#[derive(Debug)]
pub(crate) struct Request {
    /// The hash of its payload.
    pub(crate) hash: u64,
    position: Position,
    time: LogTime,
    /// Nodes that were partitioned may each have accepted it. The first one is visible.
    pub(crate) ids: Vec<RumorId>,
}

/// The recent requests of a topic, by idempotency key.
///
/// They follow from the messages alone. So the message of a request lingers for an hour, even if
/// retention has passed it. Subscribers no longer get it then.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    by_name: BTreeMap<Arc<str>, Request>,
    names: BTreeMap<Position, Arc<str>>,
    lingering: VecDeque<Item>,
    lingering_bytes: u64,
}

impl Requests {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_name.is_empty() && self.lingering.is_empty()
    }

    /// Takes in a request. Returns whether it repeats an earlier one.
    pub(crate) fn add(
        &mut self,
        position: Position,
        id: RumorId,
        name: Arc<str>,
        hash: u64,
        time: LogTime,
    ) -> bool {
        // An older one may only be here because a start has found it again.
        match self.by_name.get_mut(&name).filter(|it| (time - it.time).abs() <= HOUR_MS) {
            Some(request) if request.hash == hash => {
                request.ids.push(id);
                return true;
            }
            // Another node has acknowledged another payload, which must not get lost.
            Some(_) => {}
            None => {
                self.names.insert(position, name.clone());
                let request = Request { hash, position, time, ids: vec![id] };
                if let Some(old) = self.by_name.insert(name, request) {
                    self.names.remove(&old.position);
                }
            }
        }
        false
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Request> {
        self.by_name.get(name)
    }

    /// The request whose message is at a position.
    pub(crate) fn at(&self, position: Position) -> Option<&Request> {
        self.by_name.get(self.names.get(&position)?)
    }

    /// A message has left the topic. Returns whether it must stay in the log, for its request.
    pub(crate) fn linger(&mut self, item: Item) -> bool {
        let stays = self.at(item.position).is_some();
        if stays {
            self.lingering_bytes += item.bytes();
            self.lingering.push_back(item);
        }
        stays
    }

    /// The messages that only stay for their requests, the oldest first.
    pub(crate) fn lingering(&self) -> impl Iterator<Item = &Item> {
        self.lingering.iter()
    }

    pub(crate) fn lingering_bytes(&self) -> u64 {
        self.lingering_bytes
    }

    /// Forgets the oldest lingering request, and returns its message.
    pub(crate) fn forget_oldest(&mut self) -> Option<Item> {
        let item = self.lingering.pop_front()?;
        if let Some(name) = self.names.remove(&item.position) {
            self.by_name.remove(&name);
        }
        self.lingering_bytes -= item.bytes();
        Some(item)
    }

    /// When the oldest lingering request may be forgotten.
    pub(crate) fn next_due(&self) -> Option<LogTime> {
        self.lingering.front().map(|item| item.time.start() + LINGERS_MS + 1000)
    }
}
