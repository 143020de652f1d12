//! Eviction and quotas, for when space runs out.
//!
//! It evicts messages, but never [pinned](Pinned) data. So that this data doesn't push out all messages,
//! it has a share of one half. Above that, it no longer counts toward the total limit, and its clients are
//! refused when the space is nearly full.

use std::io;

use bytes::Bytes;

use self::share::{Reading, Share};
use super::{Gone, Writer};
use crate::log::index::sizes::Scale;
use crate::log::write::commit::SpaceTaken;
use crate::log::{Entry, Freed, Pinned};
use crate::model::bugs::Bug;
use crate::store::Store;

mod full_volume;
mod share;

/// The note with the log's [`Share`]. Without it, a restart would make a node blame itself for another program's files.
const SHARE: &str = "share";

/// About how many bytes a value takes on disk besides its message: its entry's header and its part of
/// the file's index.
const ENTRY_BYTES: u64 = 150;

/// The writer's knowledge of its volume.
///
/// The log evicts only if its own growth has filled the volume. If another program has taken the space, the log keeps its
/// messages, and writes fail until there is room again.
///
/// Eviction must make progress: if several segments' worth of messages are evicted and still nothing fits, the
/// space belongs to something else, and the remaining messages stay.
#[derive(Default)]
pub(super) struct Volume {
    /// Whether the last write has found too little space.
    is_full: bool,
    /// Whether other files had taken the space at that write, and at the write before. Eviction needs two such findings,
    /// because the files can vanish between a write and the measurement.
    was_taken: [bool; 2],
    /// `None` before the first measurement, or if the volume doesn't say how much is free.
    share: Option<Share>,
    /// The store's [next file](Store::next_file) at that measurement.
    measured_at: u32,
    /// How many bytes were evicted since something was last stored.
    evicted_bytes: u64,
    /// How many more bytes of values may be written before the quota is set again.
    quota_lasts: u64,
}

impl Volume {
    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Whether it is full because of other files.
    pub(super) fn is_taken(&self) -> bool {
        self.was_taken.contains(&true) && !Bug::OtherFilesEvict.is_back()
    }

    /// An entry has fitted.
    pub(super) fn on_stored(&mut self) {
        self.evicted_bytes = 0;
    }
}

/// The space of a node: its volume, or the total limit of a node in memory.
struct Space {
    /// How many pinned bytes are half of it.
    half: u64,
    is_nearly_full: bool,
    /// The size of the whole.
    bytes: u64,
}

impl Writer {
    /// A commit has ended with this result.
    pub(super) fn on_commit(&mut self, result: &io::Result<()>) {
        self.volume.is_full = result.as_ref().is_err_and(is_lack_of_space);
        if self.volume.is_full {
            self.volume.was_taken = [self.measure_share(), self.volume.was_taken[0]];
            return;
        }
        self.volume.was_taken = [false; 2];
        self.measure_growth();
    }

    /// Measures the share if the store has allocated a segment. A single measurement after several segments couldn't
    /// tell whether the log or another program has grown last.
    pub(super) fn measure_growth(&mut self) {
        if self.store.as_ref().is_some_and(|it| it.next_file() != self.volume.measured_at) {
            self.measure_share();
        }
    }

    /// Returns whether other files have taken space that the log had.
    fn measure_share(&mut self) -> bool {
        // A log that has evicted before has outgrown its volume, and an empty one has nothing to lose.
        let is_in_doubt =
            self.volume.share.is_none() && !self.has_evicted() && self.log.bytes() > 0;
        let Some(store) = &mut self.store else { return false };
        self.volume.measured_at = store.next_file();
        let Some(free) = store.free_bytes() else { return false };
        let reading =
            Reading { used: store.used_bytes(), free, segment: store.file_bytes().into() };
        let noted = store.note(SHARE).and_then(|note| Share::decode(note));
        let first = if is_in_doubt { Share::in_doubt(reading) } else { Share::new(reading) };
        let share = self.volume.share.get_or_insert(noted.map_or(first, |it| it.resumed(reading)));
        share.measure(reading);
        if noted.is_none_or(|noted| noted.differs_from(share, reading.segment)) {
            store.set_note(SHARE, share.encode());
        }
        share.is_taken(reading)
    }

    /// At a start: an earlier release has changed the log without measuring its share.
    pub(super) fn forget_share(&mut self) {
        self.set_note(SHARE, Bytes::new());
    }

    /// Evicts messages beyond the total limit. Returns their places in the core.
    pub(super) fn keep_total(&mut self) -> Vec<usize> {
        self.measure_share();
        self.set_quota();
        let Some(total) = self.retentions.total else { return Vec::new() };
        self.log.prepare_to_shrink();
        let mut evicted = Vec::new();
        // An expired value that loses its payload becomes pinned, which leaves less room for messages.
        loop {
            let pinned = self.log.pinned().bytes();
            evicted.extend(self.shrink(Scale::Records, total - pinned.min(total / 2)));
            if self.log.pinned().bytes() <= pinned {
                return evicted;
            }
        }
    }

    /// `None` if nothing limits the node, or its volume doesn't say how large it is.
    fn space(&self, pinned: Pinned) -> Option<Space> {
        let Some(store) = &self.store else {
            let bytes = self.retentions.total?;
            let is_nearly_full = pinned.bytes() + self.log.bytes() >= bytes - bytes / 20;
            return Some(Space { half: bytes / 2, is_nearly_full, bytes });
        };
        // The store needs a file to write to, and a spare one.
        let (free, reserve) = (store.free_bytes()?, 2 * u64::from(store.file_bytes()));
        let bytes = store.used_bytes().saturating_add(free);
        let usable = bytes.saturating_sub(reserve).max(bytes / 2);
        let on_disk = pinned.bytes() + pinned.count * ENTRY_BYTES;
        let half =
            u128::from(usable / 2) * u128::from(pinned.bytes().max(1)) / u128::from(on_disk.max(1));
        Some(Space { half: half as u64, is_nearly_full: free < reserve + bytes / 20, bytes })
    }

    /// Decides whether clients may enlarge the pinned data.
    pub(super) fn set_quota(&mut self) {
        let pinned = self.log.pinned();
        let space = self.space(pinned);
        let half = space.as_ref().map(|space| space.half);
        let limit = space.as_ref().filter(|it| it.is_nearly_full && pinned.bytes() > it.half);
        let share = half.into_iter().chain(self.retentions.total.map(|total| total / 2)).min();
        match (self.log.set_quota(share, limit.map(|space| space.half)), limit.is_some()) {
            (false, true) => tracing::warn!(
                "keys, tombstones, and readers hold {} bytes, which is most of this node's space: \
                 refusing writes that enlarge the topics that hold most",
                pinned.bytes()
            ),
            (true, false) => tracing::info!("all topics accept new keys again"),
            _ => {}
        }
        self.volume.quota_lasts = space.map_or(u64::MAX, |space| space.bytes / 100);
    }

    /// Changes of keys were written. Clients can fill the space faster than ticks come.
    pub(super) fn on_changes(&mut self, changes: &[&Entry]) {
        let bytes = changes.iter().map(|it| it.record.as_bytes().len() as u64 + ENTRY_BYTES).sum();
        match self.volume.quota_lasts.checked_sub(bytes) {
            Some(rest) => self.volume.quota_lasts = rest,
            None => self.set_quota(),
        }
    }

    /// Takes a step in freeing the contents of removed topics. `None` if nothing was left.
    pub fn collect_garbage(&mut self) -> Option<Gone> {
        let Freed { places, on_disk } = self.log.collect_garbage()?;
        self.forget(on_disk);
        Some(Gone { expired: places, ..Gone::default() })
    }

    /// Evicts the oldest messages of the largest topics, until all have at most `bytes` together.
    pub(super) fn shrink(&mut self, scale: Scale, bytes: u64) -> Vec<usize> {
        let Freed { places, on_disk } = self.log.shrink(scale, bytes);
        self.forget(on_disk);
        self.trim_entries();
        places
    }

    /// Says what to do about a full volume.
    pub(super) fn explain(&self, error: io::Error) -> io::Error {
        if !is_lack_of_space(&error) {
            return error;
        }
        let reason = if self.has_backup() {
            "the volume is full, and removing messages would free nothing, because a backup on it \
             shares the log's files: wait until a running backup has ended, or move the backup to another volume"
        } else if self.volume.is_taken() {
            return io::Error::new(io::ErrorKind::StorageFull, SpaceTaken);
        } else if self.log.usage().quota.topic_max.is_some() {
            "the volume is full, mostly with keys, which are never evicted: free some space on it, or \
             remove keys at another node and restart this one"
        } else {
            "the volume is full: free some space or inodes on it, or keep fewer messages"
        };
        io::Error::new(io::ErrorKind::StorageFull, reason)
    }

    /// Whether a backup on the volume also has files of the log. Removing those frees nothing.
    pub(super) fn has_backup(&self) -> bool {
        self.store.as_ref().is_some_and(Store::has_backup)
    }
}

fn is_lack_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
