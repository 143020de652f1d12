//! Tells a key that has ended while the view was away from a key that the cluster has lost.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::{Name, Pass, Record, Removal, State};

/// Nodes forget tombstones. That of an expired value can go an hour after its TTL if a limit passes it, and otherwise
/// stays for the retention, by default a week. So a missing tombstone only suggests a loss to a view that
/// has been current within this time.
const AWAY_MAX_MS: u64 = 24 * 60 * 60 * 1000;
/// Judging the values that a node lacks takes a scan. The changes of this time share one.
const RECHECK_STEP: Duration = Duration::from_secs(1);

impl State {
    /// The node has sent a change of this key, which may have been the reason to keep other keys.
    pub(super) fn recheck_if_witness(&mut self, name: &Name, now: Instant) {
        if self.pass.witnesses.contains(name) {
            self.recheck_at.get_or_insert(now + RECHECK_STEP);
        }
    }

    /// Ends each value that a trusted node lacks, unless the cluster has lost it.
    pub(super) fn judge_lacking(&mut self, now: Instant, time_ms: u64) {
        let Pass { records, damaged, .. } = &self.pass;
        let is_lacking = |name: &Name| !records.contains_key(name) && !damaged.contains(name);
        let is_recent = time_ms <= self.current_at_ms + AWAY_MAX_MS;
        let mut oldest = BTreeMap::<&str, (u64, &Name)>::new();
        for (name, told) in records.iter().filter(|(_, it)| it.has_value()) {
            let value = (told.version.unwrap_or(u64::MAX), name);
            oldest.entry(&name.0).and_modify(|it| *it = value.min(*it)).or_insert(value);
        }
        let is_lost = |name: &Name, held: &Record| {
            held.ends.is_none()
                && !self.cluster().is_empty()
                && (is_recent || self.lost.has(name))
                && oldest.get(&*name.0).is_some_and(|&(version, _)| Some(version) < held.version)
        };
        let lacking = self.records.iter().filter(|(name, it)| {
            it.has_value() && is_lacking(name) && self.grace.end_of(name) <= Some(now)
        });
        let (kept, ended): (BTreeMap<_, _>, BTreeMap<_, _>) = lacking
            .map(|it| (it.0.clone(), it.1.clone()))
            .partition(|(name, it)| is_lost(name, it));
        self.lost.retain(|name| !is_lacking(name) || kept.contains_key(name));
        kept.keys().for_each(|name| self.lost.suspect(name, now));
        self.has_doubt |= !kept.is_empty();
        self.pass.witnesses = kept.keys().map(|name| oldest[&*name.0].1.clone()).collect();
        self.recheck_at = None;
        for (name, held) in ended {
            let removal = match held.entry().filter(|_| held.ends.is_some_and(|at| at <= now)) {
                Some(entry) => Removal::expiry(entry),
                None => Removal::inferred(&name),
            };
            self.infer_end(&name, &held, removal);
        }
    }
}
