//! Looks for damage in the background, and stores the copies that peers send.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::Writer;
use crate::log::Damage;
use crate::log::write::reorder::Pending;
use crate::model::numbers::Offset;

/// How many bytes of messages a tick verifies.
const SCRUB_BYTES: usize = if cfg!(test) { 16 << 10 } else { 1 << 20 };
/// After each scan of the log, the scrub rests for at least this many times as long as that took. So it reads at most
/// about 100 kB per second.
const REST_FACTOR: u32 = 9;
/// The shortest rest of a healthy log. Disks spin down after some minutes, and each start wears them.
const REST_HEALTHY: Duration = Duration::from_secs(6 * 3_600);
/// The shortest rest once the scrub or a reader has found damage, because a failing disk seldom damages only one message.
const REST_DAMAGED: Duration = Duration::from_secs(60);

/// The writer's part in finding and repairing damage.
#[derive(Default)]
pub(super) struct Repairs {
    scrub: Scrub,
    /// How many messages had been repaired when the last pass began.
    repaired_before: u64,
    /// The hidden messages that were damaged when their turn came. Each becomes visible with its copy.
    unshown: BTreeSet<Offset>,
}

impl Repairs {
    /// The hidden message with this offset can't be read.
    pub(super) fn await_copy(&mut self, offset: Offset) {
        self.unshown.insert(offset);
    }
}

/// How far the verification of all messages is.
#[derive(Clone, Copy, Debug, Default)]
enum Scrub {
    #[default]
    Due,
    Reading {
        since: Instant,
        after: Offset,
        /// The end of the log when the pass began.
        end: Offset,
    },
    Resting {
        since: Instant,
        /// How long the last pass took.
        pass: Duration,
    },
}

impl Writer {
    /// Verifies the next messages.
    pub(super) fn scrub(&mut self, now: Instant) {
        let Some(store) = &mut self.store else { return };
        store.mark_synced();
        let (since, after, end) = match self.repairs.scrub {
            Scrub::Resting { since, pass } if now < since + self.rest_after(pass) => return,
            Scrub::Due | Scrub::Resting { .. } => {
                self.repairs.repaired_before = self.log.damage().repaired;
                (now, Offset::START, self.newest.offset())
            }
            Scrub::Reading { since, after, end } => (since, after, end),
        };
        self.repairs.scrub = match self.log.scrub(after, SCRUB_BYTES) {
            Some(after) if after < end => Scrub::Reading { since, after, end },
            _ => Scrub::Resting { since: now, pass: now - since },
        };
    }

    /// How long the scrub rests after a pass of this length.
    fn rest_after(&self, pass: Duration) -> Duration {
        let Damage { open, repaired } = self.log.damage();
        let is_healthy = open == 0 && repaired == self.repairs.repaired_before;
        (pass * REST_FACTOR).max(if is_healthy { REST_HEALTHY } else { REST_DAMAGED })
    }

    /// Replaces damaged entries. Everything else must be synced. After a failure, readers still get the
    /// copies from memory, and the next call tries again.
    pub(super) fn store_copies(&mut self) {
        let mut places = Vec::new();
        for mut entry in self.log.copies() {
            if self.repairs.unshown.remove(&entry.offset) {
                // Like any message that comes late.
                let pending =
                    Pending::new(entry.id, entry.offset, &entry.record, self.log.sources().now.at);
                if self.order.arrive(&pending) {
                    self.show(pending);
                }
                self.show_ready();
                continue;
            }
            if self.order.is_hidden(entry.id) {
                entry.position = None;
            }
            let Some(store) = &mut self.store else { break };
            let appended = if self.log.is_preview(entry.offset) {
                entry.append_preview_to(store)
            } else {
                entry.append_to(store)
            };
            let Ok(place) = appended else { break };
            places.push((entry.offset, place));
        }
        if places.is_empty() {
            return;
        }
        let needless = match self.store.as_mut().is_some_and(|store| store.sync().is_ok()) {
            true => {
                tracing::info!("repaired {} damaged messages", places.len());
                self.log.locate(places)
            }
            false => places.into_iter().map(|(_, place)| place).collect(),
        };
        self.forget(needless);
    }
}
