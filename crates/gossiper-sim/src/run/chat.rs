//! The last round of short-lived messages, when all faults are over.

use super::Run;
use crate::acts::Does;
use crate::guarantee::Guarantee;
use crate::judge::PATIENCE_MS;

/// How long a node takes to begin and to end a wait.
const TICKS_MS: u64 = 2_000;

impl Run<'_> {
    /// Whatever has happened to clocks and disks, each node must deliver new messages, and then forget all.
    pub(super) fn check_chat(&mut self) -> Option<()> {
        if !self.scenario.has_chat() {
            return Some(());
        }
        // A publisher's messages wait a minute for a lost one, which is longer than these live. A restart
        // begins that minute again, and the node ends it at a tick.
        self.expect_within(PATIENCE_MS + TICKS_MS, Guarantee::Live, Self::held_back)?;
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

    /// A machine that still waits for a missing message.
    fn held_back(&self) -> Option<String> {
        let waits =
            |&place: &usize| self.world.player(place).is_some_and(|it| it.process.holds_back());
        let place = self.running().into_iter().find(waits)?;
        Some(format!("machine {place} waits over a minute for a missing message"))
    }
}
