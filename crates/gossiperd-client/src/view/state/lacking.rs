//! Tells a key that has ended while the view was away from a key that the cluster has lost.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use gossiperd_api::event::RemovedTopic;
use tokio::time::Instant;

use super::{Name, Pass, Record, Removal, State};

/// Nodes forget tombstones. That of an expired value can go an hour after its TTL if a limit passes it, and otherwise
/// stays for the retention, by default a week. So a missing tombstone only suggests a loss to a view that
/// has been current within this time.
const AWAY_MAX_MS: u64 = 24 * 60 * 60 * 1000;
/// Judging the values that a node lacks takes a scan. The removed topics of this time share one.
const RECHECK_STEP: Duration = Duration::from_secs(1);

impl State {
    /// The node sends `removed` for its own keys, so the tombstone only matters for the keys that the node lacks.
    pub(super) fn note_removed_topic(&mut self, removed: RemovedTopic, now: Instant) {
        if !self.is_caught_up() || !self.lost.is_empty() {
            let version = self.pass.removed_topics.entry(removed.topic).or_default();
            *version = removed.version.max(*version);
            self.recheck_at.get_or_insert(now + RECHECK_STEP);
        }
    }

    /// The records only count as those of another cluster once they agree with its node.
    pub(super) fn note_home(&mut self) {
        let cluster = self.cluster();
        if cluster.is_empty() || *cluster == self.home {
            return;
        }
        if (self.is_current() && self.lost.is_empty()) || !cluster.is_foreign_to(&self.home) {
            self.home = cluster.clone();
        }
    }

    /// Ends each value that a trusted node lacks, unless the cluster has lost it.
    pub(super) fn judge_lacking(&mut self, now: Instant, time_ms: u64) {
        let removed_topics = mem::take(&mut self.pass.removed_topics);
        let Pass { records, damaged, .. } = &self.pass;
        let is_lacking = |name: &Name| !records.contains_key(name) && !damaged.contains(name);
        let is_recent = time_ms <= self.current_at_ms + AWAY_MAX_MS;
        let is_home = !self.is_foreign(&self.home);
        let tombstone = |name: &Name, held: &Record| {
            removed_topics.get(&name.0).copied().filter(|&version| held.version <= Some(version))
        };
        let is_lost = |name: &Name, held: &Record| {
            held.ends.is_none()
                && is_home
                && (is_recent || self.lost.has(name))
                && tombstone(name, held).is_none()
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
        self.recheck_at = None;
        for (name, held) in ended {
            // The versions of two clusters say nothing about each other.
            if let Some(version) = tombstone(&name, &held).filter(|_| is_home) {
                self.end_with_topic(&name, &held, Removal::with_topic(&name, version));
                continue;
            }
            let removal = match held.entry().filter(|_| held.ends.is_some_and(|at| at <= now)) {
                Some(entry) => Removal::expiry(entry),
                None => Removal::inferred(&name),
            };
            self.infer_end(&name, &held, removal);
        }
    }
}
