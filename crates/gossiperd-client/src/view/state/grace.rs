//! How long a view without renewals keeps the keys with a TTL when it has no current node.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Content, Name, Record, State};

/// A node notices a partition within this time. Until then, it may only have missed renewals.
const SETTLING: Duration = Duration::from_secs(10);

/// A view without renewals doesn't know when a TTL ends. It only knows that a current node would say so.
///
/// So when the view loses that node, each key gets one more TTL from the node's last sign of life. During that time, only a
/// node that has been current for [`SETTLING`] can expire the key.
#[derive(Default)]
pub(super) struct Grace {
    ends: BTreeMap<Name, Instant>,
    /// The first and the last sign of the present node, while it is current.
    signs: Option<(Instant, Instant)>,
}

impl Grace {
    pub(super) fn end_of(&self, name: &Name) -> Option<Instant> {
        self.ends.get(name).copied()
    }

    /// The key has another TTL now, or none.
    pub(super) fn end(&mut self, name: &Name) {
        self.ends.remove(name);
    }
}

impl State {
    /// `is_sign` says that the node has just sent something. Returns whether that ends the grace of any key.
    pub(super) fn tend_grace(&mut self, is_sign: bool, now: Instant) -> bool {
        if !self.is_caught_up() {
            self.begin_grace();
        } else if self.skips_renewals && is_sign {
            let (first, last) = self.grace.signs.get_or_insert((now, now));
            *last = now;
            return now >= *first + SETTLING && !mem::take(&mut self.grace.ends).is_empty();
        }
        false
    }

    /// The node is gone, or no longer current.
    pub(super) fn begin_grace(&mut self) {
        let Some((_, last)) = self.grace.signs.take() else { return };
        let confirmed = self.pass.records.iter().filter(|(name, _)| self.is_at_node(name));
        let ends =
            confirmed.filter_map(|(name, it)| Some((name.clone(), last.checked_add(it.ttl()?)?)));
        let mut ends = BTreeMap::from_iter(ends);
        self.grace.ends.append(&mut ends);
    }

    /// If the node has an earlier renewal of the view's value, both count as the same, because the later renewals may
    /// never come: the stream skips them, or a power failure has undone them.
    ///
    /// Returns the node's record, which then has the view's version, and so still refuses older changes.
    pub(super) fn level_renewal(&mut self, name: &Name, told: Arc<Record>) -> Arc<Record> {
        let held = self.records.get(name).filter(|_| told.ttl().is_some());
        let Some((held, entry)) = held.and_then(|held| Some((held, held.entry()?))) else {
            return told;
        };
        let is_same =
            held.ttl() == told.ttl() && told.entry().is_some_and(|it| it.value == entry.value);
        if !is_same || told.compare(held) != Some(Ordering::Less) {
            return told;
        }
        let (ends, content) = (held.ends.max(told.ends), Content::Value(entry.clone()));
        let leveled = Arc::new(Record { ends, content, ..**held });
        self.pass.records.insert(name.clone(), leveled.clone());
        leveled
    }

    /// Whether a value brings back an expired key in any order, because no later renewal would correct a refusal.
    pub(super) fn revives(&self, told: &Record, held: &Record) -> bool {
        self.skips_renewals && self.trust.is_trusted && held.has_lapsed() && told.ttl().is_some()
    }
}
