//! Lets a peer's renewals wait for the next tick's sync, like plain messages.
//!
//! A renewal repeats the payload and the TTL of a live value. If a power failure takes the renewal, its key falls back to the
//! last synced write, which has the same value under an older id and with an earlier expiry.

use std::collections::BTreeMap;
use std::mem;

use super::Writer;
use crate::format::meaning::Meaning;
use crate::log::Entry;
use crate::log::index::keys::renewals::Held;
use crate::log::read::values::is_ahead;
use crate::store::Location;

/// A renewal is synced at once if its key expires this soon. The next tick syncs within two seconds, and the value on
/// disk must last until then.
const EXPIRES_SOON_MS: i64 = 3_000;

/// The synced entries that unsynced renewals have replaced. Each must stay on disk until its renewal is synced, even if
/// retention has removed its message. Otherwise, a power failure would leave the key without its value.
#[derive(Default)]
pub(super) struct Fallbacks {
    /// For each entry, whether the log has removed its message. The store only learns of that on [release](Self::release).
    is_removed: BTreeMap<Location, bool>,
}

impl Fallbacks {
    /// Whether all renewals that readers see are synced.
    pub(super) fn is_empty(&self) -> bool {
        self.is_removed.is_empty()
    }

    /// The log no longer needs an entry. Returns whether the entry must stay anyway.
    pub(super) fn withhold(&mut self, location: Location) -> bool {
        self.is_removed.get_mut(&location).map(|is_removed| *is_removed = true).is_some()
    }

    pub(super) fn contains(&self, location: Location) -> bool {
        self.is_removed.contains_key(&location)
    }

    /// Compaction has moved an entry.
    pub(super) fn on_moved(&mut self, old: Location, new: Location) {
        if let Some(is_removed) = self.is_removed.remove(&old) {
            self.is_removed.insert(new, is_removed);
        }
    }

    /// The renewals are synced. Returns the entries that are garbage now.
    pub(super) fn release(&mut self) -> Vec<Location> {
        let all = mem::take(&mut self.is_removed).into_iter();
        all.filter_map(|(location, is_removed)| is_removed.then_some(location)).collect()
    }
}

impl Writer {
    /// While this is set, every write syncs all renewals, including those that readers see already.
    pub(super) fn set_urgent_renewals(&mut self, are_urgent: bool) {
        self.are_renewals_urgent = are_urgent;
    }

    /// Whether the keys allow the next write to go without a sync. If so, this keeps the fallbacks of the renewals among
    /// its entries.
    pub(super) fn defer_sync(&mut self, entries: &[Entry]) -> bool {
        if self.are_renewals_urgent {
            return self.fallbacks.is_empty() && !entries.iter().any(Entry::changes_keys);
        }
        let mut replaced = Vec::new();
        for entry in entries {
            let Some(meaning) = entry.record.meaning().filter(Meaning::changes_keys) else {
                continue;
            };
            match self.urgency(entry, &meaning) {
                Urgency::Now => return false,
                Urgency::NextTick { fallback } => replaced.extend(fallback),
            }
        }
        self.fallbacks.is_removed.extend(replaced.into_iter().map(|location| (location, false)));
        true
    }

    fn urgency(&self, entry: &Entry, meaning: &Meaning) -> Urgency {
        let Meaning::Value { key, version, lifetime_ms: Some(ttl_ms), .. } = meaning else {
            return Urgency::Now;
        };
        let (mut sources, index) = (self.log.sources(), self.log.lock());
        let keys = index.keys(entry.record.topic());
        let renewed = keys.and_then(|keys| keys.renewed(key, || Held::of(meaning, &entry.record)));
        let Some((value, ends)) = renewed.and_then(|value| Some((value, value.ends()?))) else {
            return Urgency::Now;
        };
        // A renewal that arrives very late can end its key.
        let published = sources.date(entry.id, entry.record.published());
        let renewal_ends_ms = published.0.saturating_add_unsigned(*ttl_ms);
        let expires_soon = ends.0.min(renewal_ends_ms) < sources.log_time().0 + EXPIRES_SOON_MS;
        // A write at this node must beat the renewal, also after a power failure. Only the clock would ensure that.
        if expires_soon || is_ahead(*version, sources.now.wall()) {
            return Urgency::Now;
        }
        let offset = index.messages.offset_at(value.change.position);
        Urgency::NextTick { fallback: index.messages.location(offset) }
    }
}

/// When a change of a key must be synced.
enum Urgency {
    /// Before readers see it.
    Now,
    /// It is a renewal. It has no `fallback` of its own if it replaces an unsynced renewal.
    NextTick { fallback: Option<Location> },
}

#[cfg(test)]
mod tests;
