//! How long a view without renewals keeps the keys with a TTL when it has no current node.

use std::collections::BTreeMap;
use std::mem;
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

    /// Whether a value replaces the view's record in any order, because no later renewal would correct a refusal.
    pub(super) fn takes_as_renewal(&self, told: &Record, held: &Record) -> bool {
        self.skips_renewals
            && told.ttl().is_some()
            && match &held.content {
                Content::Value(own) => {
                    held.ttl() == told.ttl() && told.entry().is_some_and(|it| it.value == own.value)
                }
                Content::Removal(removal) => removal.is_expiry() && self.trust.is_trusted,
                Content::InferredEnd => self.trust.is_trusted,
            }
    }
}
