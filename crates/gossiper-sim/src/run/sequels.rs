//! Events in the healed cluster. Several guarantees hold only while nothing else happens, which random faults
//! hardly ever allow.

use super::Run;
use super::ending::RECALL_MS;
use crate::acts::Does;
use crate::guarantee::Guarantee;
use crate::host::Input;
use crate::scenario::{Incident, Sequel, What};

/// A hanging disk counts as failed after ten seconds, and its node must be down five seconds later.
const HANGS_MS: u64 = 18_000;
/// By then, all members list a dead node as down, and none of its packets is on its way.
const DEAD_MS: u64 = 17_000;
/// An intruder has tried all members by then.
const INTRUDES_MS: u64 = 3_000;
/// Each pass of a hand-over can wait for silent peers, and then for 20 seconds without progress.
const LEAVES_MS: u64 = 240_000;

impl Run<'_> {
    pub(super) fn play_sequels(&mut self) -> Option<()> {
        for &Sequel { machine, what } in &self.scenario.sequels {
            let incident = Incident { at_ms: self.now(), for_ms: 0, machine, what };
            let is_up = self.world.player(machine).is_some();
            self.tell(machine, format_args!("sequel: {what:?}"));
            // An operator gives a new machine the members' present addresses.
            for site in &mut self.sites {
                site.known_address.clone_from(&site.setup.address);
            }
            match what {
                What::Join if !is_up => self.welcome(machine)?,
                What::Intrude if self.judge.are_all_settled() && self.has_disk(machine) => {
                    self.world.shared_mut().incidents.push(incident);
                    self.intrude(machine);
                    self.wait(INTRUDES_MS)?;
                    self.end(incident);
                }
                What::HangingDisk if is_up && self.has_disk(machine) => {
                    self.world.shared_mut().incidents.push(incident);
                    self.update_disk(machine);
                    self.wait(HANGS_MS)?;
                    self.end(incident);
                }
                What::Kill if is_up => self.die(machine)?,
                _ => continue,
            }
            self.settle()?;
        }
        Some(())
    }

    /// A new member joins after some writes. Clients move there while it catches up, and repeat their writes. Then a
    /// key changes elsewhere.
    fn welcome(&mut self, place: usize) -> Option<()> {
        let writer = *self.running().first()?;
        // The checks of acts don't allow for ids that a restored snapshot uses twice.
        let takes_acts = !self.scenario.has_incident(|what| what == What::Rollback);
        if takes_acts {
            let ttl_ms = if self.scenario.is_lossless() { 0 } else { 2_000 };
            for does in [Does::Orders(2, 100), Does::SetOnce(1), Does::Sessions(2, ttl_ms)] {
                self.act(writer, does);
            }
            self.settle()?;
            self.act(writer, Does::Watch);
        }
        let since = self.judge.now;
        self.judge.newcomer = Some(place);
        self.join(place);
        for _ in 0..4 {
            self.wait(self.scenario.worst_path().round_trip_ms() + self.scenario.disk_ms + 1)?;
            self.visit(place);
        }
        self.settle()?;
        if self.judge.may_catch_up_at_once() {
            self.judge.check_catch_up(place, since);
        }
        if takes_acts {
            self.expect_within(RECALL_MS, Guarantee::Remembered, Self::unknown_order)?;
            self.act(place, Does::Retry);
            self.act(writer, Does::Watch);
            self.act(writer, Does::Set(0));
            self.settle()?;
        }
        self.judge.newcomer = None;
        Some(())
    }

    /// A node stays down for a while. Meanwhile, another node restarts, so that the members exchange their lists.
    fn die(&mut self, place: usize) -> Option<()> {
        self.kill(place);
        self.wait(DEAD_MS)?;
        if let Some(&other) = self.running().iter().rfind(|&&it| self.has_disk(it)) {
            self.stop(other, false);
            self.start(other);
            self.wait(1_000)?;
        }
        self.start(place);
        Some(())
    }

    /// One node of the idle cluster checks whether it could leave, and then stays.
    pub(super) fn rehearse_leaving(&mut self) -> Option<()> {
        let running = self.running();
        if running.len() < 2 || running.len() > 30 {
            return Some(());
        }
        let place = running[self.scenario.seed as usize % running.len()];
        let number = self.judge.act(place, Does::HandOver);
        self.judge.rehearsal = Some(number);
        self.call(place, number, Input::Act { number, does: Does::HandOver });
        self.expect_within(LEAVES_MS, Guarantee::Answers, |run| run.judge.unfinished_act())
    }
}
