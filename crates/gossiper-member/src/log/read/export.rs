//! Lists the changes that decide this node's keys, for a peer that lacks them.

use std::sync::Arc;

use gossiper_core::StreamDigest;

use crate::format::values::{Body, Change, Part};
use crate::log::index::Index;
use crate::log::{Found, Log};
use crate::model::id_set::IdSet;
use crate::model::numbers::Position;

/// How many changes and topics one part looks at, while it holds the log's lock.
const STEPS_MAX: usize = if cfg!(test) { 50 } else { 16_384 };

/// The coverage at one moment. It has all deciding changes up to the position.
#[derive(Debug, Default)]
pub struct Checkpoint {
    position: Position,
    coverage: Vec<StreamDigest>,
}

/// One peer's way through the deciding changes.
///
/// Keys change meanwhile, so it goes in rounds: each has the changes that came during the one before. A round
/// that fits into one part ends a batch, because nothing can change while the part holds the lock.
///
/// Invariant: the peer has got or covers each change that decides a key at a position up to `since`.
#[derive(Debug)]
pub struct Export {
    /// The peer needs none of these.
    known: IdSet,
    since: Position,
    round: Option<Round>,
    /// The revision of the coverage that the last batch has ended with.
    vouched: Option<u64>,
}

#[derive(Debug)]
struct Round {
    /// Later changes belong to the next round.
    until: Position,
    /// The topics that are left. The last one is in progress, and done up to `after`.
    topics: Vec<Arc<str>>,
    after: Position,
}

/// How much more a part can take.
struct Room {
    steps: usize,
    bytes: u64,
}

impl Export {
    /// Begins for a peer with this coverage, after the newest of the checkpoints that it covers.
    pub fn new(coverage: &[StreamDigest], checkpoints: &[Checkpoint]) -> Self {
        let known = IdSet::from_iter(coverage);
        let covered =
            checkpoints.iter().filter(|it| it.coverage.iter().all(|it| known.contains_all(it)));
        let since = covered.map(|checkpoint| checkpoint.position).max().unwrap_or(Position::START);
        Self { known, since, round: None, vouched: None }
    }

    /// Returns the next changes, with up to `bytes` unless a single one has more. The host then
    /// [reads](Log::read_part) them.
    pub fn next_part(&mut self, log: &Log, bytes: u64) -> Part {
        let index = log.lock();
        let (mut part, mut room) = (Part::default(), Room { steps: STEPS_MAX, bytes });
        while !part.is_last {
            let is_fresh = self.round.is_none();
            let mut round = self.round.take().unwrap_or_else(|| self.begin_round(&index));
            if !self.go_through(&index, &mut round, &mut room, &mut part.changes) {
                self.round = Some(round);
                return part;
            }
            (self.since, part.is_last) = (round.until, is_fresh);
        }
        let revision = index.coverage.revision();
        if self.vouched.replace(revision) != Some(revision) {
            part.coverage = index.coverage_digests();
            for digest in &part.coverage {
                self.known.add_all(digest);
            }
            // A preview can be gone before the host reads it. The next round must then send its original.
            for change in &part.changes {
                self.known.remove(change.id);
            }
        }
        part
    }

    fn begin_round(&self, index: &Index) -> Round {
        let topics = Vec::from_iter(index.topics.active_after(self.since).cloned());
        Round { until: index.last_position().max(self.since), topics, after: self.since }
    }

    /// Returns whether the round is over.
    fn go_through(
        &self,
        index: &Index,
        round: &mut Round,
        room: &mut Room,
        changes: &mut Vec<Change>,
    ) -> bool {
        while let Some(name) = round.topics.last() {
            let (topic, after) = (index.topics.get(name).into_iter(), round.after);
            let deciding = topic.flat_map(|topic| topic.deciding_after(after, &index.messages));
            for (position, id, bytes) in deciding.take_while(|it| it.0 <= round.until) {
                let is_wanted = !self.known.contains(id);
                let is_too_large =
                    is_wanted && u64::from(bytes) > room.bytes && !changes.is_empty();
                if room.steps == 0 || is_too_large {
                    return false;
                }
                room.steps -= 1;
                round.after = position;
                if is_wanted {
                    room.bytes = room.bytes.saturating_sub(bytes.into());
                    changes.push(Change {
                        id,
                        body: Body::Stored(index.messages.offset_at(position)),
                    });
                }
            }
            if room.steps == 0 {
                return false;
            }
            room.steps -= 1;
            round.topics.pop();
            round.after = self.since;
        }
        true
    }
}

impl Index {
    /// The last position that a topic has. Later changes get higher ones.
    fn last_position(&self) -> Position {
        self.topics.last_active().unwrap_or(Position::START)
    }
}

impl Log {
    /// The present coverage, from which later [exports](Export) can begin.
    pub fn checkpoint(&self) -> Checkpoint {
        let index = self.lock();
        Checkpoint { position: index.last_position(), coverage: index.coverage_digests() }
    }

    /// Whether the message at this place in the core decides a key, so that an [`Export`] has it.
    pub fn decides(&self, place: usize) -> bool {
        let index = self.lock();
        let Some(offset) = index.messages.offset(place) else { return false };
        let Some(&position) = index.messages.positions(&[offset]).first() else { return false };
        let before = Position(position.0 - 1);
        let topics = index.topics.active_after(before).take(STEPS_MAX);
        topics.filter_map(|name| index.topics.get(name)).any(|topic| {
            let next = topic.deciding_after(before, &index.messages).next();
            next.is_some_and(|(deciding, ..)| deciding == position)
        })
    }

    /// Reads the records of a part. This can wait for the disk.
    ///
    /// A change that is gone by now has been replaced, by a newer one or by its original. The batch then goes
    /// on, to get the replacement.
    pub fn read_part(&self, part: &mut Part) {
        let index = self.lock();
        let find = |change: &Change| match change.body {
            Body::Stored(offset) => index.messages.find(offset),
            Body::Record(_) | Body::Unreadable => None,
        };
        let mut found: Vec<Option<Found>> = part.changes.iter().map(find).collect();
        drop(index);
        self.read_ahead(found.iter_mut().flatten());
        let (mut found, count) = (found.into_iter(), part.changes.len());
        part.changes.retain_mut(|change| {
            let loaded = match (found.next().flatten().map(|found| self.load(found)), &change.body)
            {
                // A value that has just lost its payload still decides its key.
                (Some(Ok(None)), &Body::Stored(offset)) => Some(self.stored(offset)),
                (loaded, _) => loaded,
            };
            change.body = match loaded {
                Some(Ok(Some(stored))) => Body::Record(stored.record),
                Some(Err(_)) => Body::Unreadable,
                Some(Ok(None)) | None => return false,
            };
            true
        });
        part.is_last &= part.changes.len() == count;
    }
}
