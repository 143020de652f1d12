//! The one check without an exception. It compares the answers that writers got with what new subscribers get.

use super::Run;

impl Run<'_> {
    /// A write that a node with a disk has acknowledged, and that a remaining member lacks.
    pub(super) fn lost_write(&self) -> Option<String> {
        for place in (0..self.sites.len()).filter(|&place| self.sites[place].is_member) {
            for (&topic, acknowledged) in &self.judge.receipts {
                let present =
                    self.world.player(place).map(|it| it.process.writes(topic)).unwrap_or_default();
                if let Some(write) = acknowledged.difference(&present).next() {
                    return Some(format!(
                        "machine {place} lacks the acknowledged {write:?} of topic {topic}"
                    ));
                }
            }
        }
        None
    }
}
