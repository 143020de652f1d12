//! The last round of short-lived messages, when all faults are over.

use super::Run;
use crate::whole::acts::Does;
use crate::whole::guarantee::Guarantee;

impl Run<'_> {
    /// Whatever has happened to clocks and disks, each node must deliver new messages, and then forget all.
    pub(super) fn check_chat(&mut self) -> Option<()> {
        if !self.scenario.has_chat() {
            return Some(());
        }
        let since = self.judge.now;
        for place in self.running().into_iter().take(6) {
            self.act(place, Does::Chat(0, 3));
        }
        self.settle_with(|run| {
            let kept = run.running().into_iter().find_map(|place| {
                let topic = run.world.player(place)?.process.chatty_topic()?;
                Some(format!("machine {place} keeps a short-lived message in {topic}"))
            });
            vec![(Guarantee::Live, run.judge.unheard(since)), (Guarantee::Traceless, kept)]
        })
    }
}
