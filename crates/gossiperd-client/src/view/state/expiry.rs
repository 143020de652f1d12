//! Ends the TTLs whose end no node will report.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Content, Name, Record, Removal, State};

/// While the view changes nodes, TTLs wait this long: the next node may have their renewals.
const FAILOVER_WAIT: Duration = Duration::from_secs(2);
/// The view looks for ended TTLs at most this often, because that takes a scan.
const EXPIRY_STEP: Duration = Duration::from_millis(250);

/// Whether a value must not add its key to the view, because its TTL is over. A node reports an expiry up to a
/// second late, and its clock may lag behind the view's. So a value that has lapsed in the view only returns if the node
/// has a later renewal, or gives the value clearly more time.
pub(super) fn is_spent(
    told: &Record,
    held: Option<&Record>,
    is_change: bool,
    now: Instant,
) -> bool {
    if held.map_or(is_change, Record::has_value) {
        return false;
    }
    let is_known = held
        .is_some_and(|held| held.has_lapsed() && told.compare(held).is_none_or(Ordering::is_le));
    let margin = if is_known { FAILOVER_WAIT } else { Duration::ZERO };
    told.ends.is_some_and(|ends| ends <= now + margin)
}

impl State {
    /// When [`Self::expire`] is due.
    pub(super) fn next_expiry(&self) -> Option<Instant> {
        let at = self.next_end.filter(|_| self.trust.is_usable)?;
        let live_until = self.live_until.filter(|_| !self.pass.has_all);
        Some(live_until.map_or(at, |until| at.max(until + FAILOVER_WAIT)))
    }

    /// Makes [`Self::expire`] due by this time.
    pub(super) fn look_at(&mut self, time: Option<Instant>) {
        self.next_end = self.next_end.into_iter().chain(time).min();
    }

    pub(super) fn postpone_end(&mut self, name: &Name, now: Instant) {
        let Some(held) = self.records.get(name) else { return };
        let Some(entry) = held.entry().cloned() else { return };
        let ends = held.ends.max(Some(now + FAILOVER_WAIT));
        let record = Record { ends, content: Content::Value(entry), ..**held };
        self.records.insert(name, Arc::new(record));
        self.look_at(ends);
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.next_end = None;
        if self.skips_renewals && self.is_caught_up() {
            // A value that outlasts its TTL at the node was renewed, and so is newer than the view's change.
            let refused = self.not_shared(self.pass.records.iter());
            for (name, told, ends) in refused {
                if self.has_come(ends + FAILOVER_WAIT, now) {
                    self.store(&name, told);
                }
            }
        }
        let own = self.not_shared(self.records.iter());
        for (name, held, ends) in own {
            if self.has_come(ends.max(self.grace.end_of(&name).unwrap_or(ends)), now) {
                let entry = held.entry().expect("only a node's value has a TTL");
                self.infer_end(&name, &held, Removal::expiry(entry));
            }
        }
    }

    /// The values with a TTL among these that the view and its node don't both have, with their ends.
    fn not_shared<'a>(
        &self,
        records: impl Iterator<Item = (&'a Name, &'a Arc<Record>)>,
    ) -> Vec<(Name, Arc<Record>, Instant)> {
        let timed = records.filter_map(|(name, it)| Some((name, it, it.ends?)));
        let differing = timed.filter(|(name, ..)| !self.is_at_node(name));
        differing.map(|(name, it, ends)| (name.clone(), it.clone(), ends)).collect()
    }

    /// If the time hasn't come, the view looks again then.
    fn has_come(&mut self, time: Instant, now: Instant) -> bool {
        self.look_at((time > now).then(|| time.max(now + EXPIRY_STEP)));
        time <= now
    }
}
