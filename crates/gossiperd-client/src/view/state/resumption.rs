//! Completes a pass whose node has left out the values that the view already has.

use super::{Name, Pass, Record, State};

impl State {
    /// If the view's values that the node hasn't mentioned have this digest, they count as sent.
    pub(super) fn resume(&mut self, digest: u64) {
        let Pass { records, damaged, doubted, .. } = &self.pass;
        let is_unmentioned = |name: &Name| {
            !records.contains_key(name) && !damaged.contains(name) && !doubted.contains(name)
        };
        // Without renewals, the ids of values with a TTL are out of date, so the node sends all of those.
        let is_exact = |it: &Record| it.has_value() && !(self.skips_renewals && it.ends.is_some());
        let kept = Vec::from_iter(
            self.records.iter().filter(|(name, it)| is_exact(it) && is_unmentioned(name)),
        );
        let parts = kept.iter().filter_map(|(_, it)| Some(it.id?.digest(it.version.unwrap_or(0))));
        if parts.fold(0, u64::wrapping_add) != digest {
            (self.pass.is_void, self.has_doubt) = (true, true);
            return;
        }
        for (name, record) in kept {
            self.pass.records.insert(name.clone(), record.clone());
            self.lost.clear(name);
        }
    }
}
