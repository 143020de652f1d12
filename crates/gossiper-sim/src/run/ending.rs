//! The conditions that must hold when all faults are over.

use std::collections::BTreeSet;

use super::Run;
use crate::acts::Does;
use crate::guarantee::Guarantee;
use crate::host::note_bytes;
use crate::judge::place_of;
use crate::scenario::{Incident, Kind, Publish, What};

/// How long a cluster may take to heal. Messages that wait for a lost one take a minute.
const REUNION_MS: u64 = 240_000;
/// How long a connected cluster may take to forget an old name or an old stream.
const FORGET_MS: u64 = 60_000;
/// How long a stream stays in digests after a peer has offered its expired messages again.
const RECALLED_MS: u64 = 3_600_000;
/// How long the idempotency keys of missed messages may lag behind all else. A node repeats its request
/// after 5 s, and turns to another peer after 20 s.
pub(super) const RECALL_MS: u64 = 25_000;
/// With this many other members, a node may keep only this many connections.
const CROWD: (usize, usize) = (80, 50);
/// How often the judge looks.
const LOOK_MS: u64 = 1_000;

/// Guarantees that must hold in the end, each with the reason why it doesn't yet.
pub(super) type Open = Vec<(Guarantee, Option<String>)>;

impl Run<'_> {
    /// Returns `None` if the run has ended early, after a breach.
    pub(super) fn finish(&mut self) -> Option<()> {
        self.settle()?;
        self.judge.outcome.reunited_ms = self.now() - self.scenario.calm_at_ms;
        self.judge.check_links(&self.world.shared().received_bytes);
        self.check_catch_up();
        self.expect_within(RECALL_MS, Guarantee::Remembered, Self::unknown_order)?;
        self.rehearse_leaving()?;
        for place in self.running().into_iter().take(3) {
            self.compare_restart(place);
        }
        // New messages could hide that a cluster doesn't heal by itself, so they come only now.
        for place in self.running().into_iter().take(6) {
            self.read_history(place, Guarantee::Kept);
            self.probe(place);
        }
        self.settle()?;
        self.play_sequels()?;
        self.check_zones();
        self.check_chat()?;
        self.visit_all()?;
        self.check_work();
        self.reset_readers()?;
        self.contradict_requests();
        // A sequel may have restarted a node without a disk, which fetches the keys like a new node.
        self.expect_within(RECALL_MS, Guarantee::Remembered, Self::unknown_order)?;
        self.contradict_orders();
        self.check_memory()
    }

    fn probe(&mut self, machine: usize) {
        self.publish(&Publish {
            at_ms: 0,
            machine,
            topics: vec![0],
            count: 1,
            bytes: 8,
            asks: false,
        });
    }

    /// Waits until nothing is left to do.
    pub(super) fn settle(&mut self) -> Option<()> {
        self.settle_with(Self::open_workloads)
    }

    /// The same with other final conditions, which are only looked at when all the usual ones hold.
    pub(super) fn settle_with(&mut self, last: impl Fn(&mut Self) -> Open) -> Option<()> {
        let bytes: usize = self.scenario.publishes.iter().map(|it| it.count * it.bytes).sum();
        let batches = self.scenario.acts.iter().filter(|it| it.does.messages() > 1);
        let acts: u64 = batches.map(|it| self.scenario.bytes_of(it.does, 0)).sum();
        let copies = (bytes as u64 + acts) * self.sites.len() as u64;
        let deadline = self.now() + REUNION_MS + self.scenario.worst_path().transfer_ms(copies);
        let mut split_at = self.now();
        loop {
            self.wait(LOOK_MS)?;
            self.give_up_on_absent_nodes();
            let (disconnected, mut stale) = (self.disconnected(), self.stale_name());
            if disconnected.is_some() {
                (split_at, stale) = (self.now(), None);
            } else if let Some(what) = stale.take_if(|_| self.now() - split_at > FORGET_MS) {
                self.judge.check(Guarantee::Listed, false, || what);
            }
            self.running().into_iter().for_each(|place| self.audit_acts(place));
            let mut open = vec![
                (Guarantee::Reunited, disconnected),
                (Guarantee::Listed, stale.or_else(|| self.unnoticed_death())),
                (Guarantee::Small, self.crowded()),
                (Guarantee::Answers, self.judge.unanswered()),
                (Guarantee::Delivered, self.judge.undelivered()),
                (Guarantee::Noticed, self.judge.unnoticed()),
                (Guarantee::Reached, self.judge.unreached()),
                (Guarantee::Expires, self.judge.surplus()),
            ];
            open.push((Guarantee::Candid, self.judge.not_caught_up()));
            open.extend(self.judge.open_acts());
            open.retain(|it| self.judge.is_in_force(it.0));
            if open.iter().all(|(_, what)| what.is_none()) {
                open.extend(last(self));
                open.retain(|it| self.judge.is_in_force(it.0));
            }
            let is_final = self.now() >= deadline || open.iter().all(|(_, what)| what.is_none());
            if is_final && self.scenario.is_lossless() {
                open.push((Guarantee::Lossless, self.lost_write()));
            }
            let is_settled = open.iter().all(|(_, what)| what.is_none());
            if is_settled || self.now() >= deadline {
                for (guarantee, what) in open {
                    self.judge.check(guarantee, what.is_none(), || what.unwrap_or_default());
                }
                self.judge.check_traffic(self.world.shared().traffic, self.now() / 1_000);
                return is_settled.then_some(());
            }
        }
    }

    /// Waits until `open` gives no reason, which may take at most `limit_ms`.
    pub(super) fn expect_within(
        &mut self,
        limit_ms: u64,
        guarantee: Guarantee,
        open: impl Fn(&Self) -> Option<String>,
    ) -> Option<()> {
        let deadline = self.now() + limit_ms;
        while let Some(what) = open(self).filter(|_| self.judge.is_in_force(guarantee)) {
            if self.now() >= deadline {
                self.judge.check(guarantee, false, || what);
                return None;
            }
            self.wait(LOOK_MS)?;
        }
        Some(())
    }

    /// Two members that aren't connected.
    pub(super) fn disconnected(&self) -> Option<String> {
        let members = self.sites.iter().filter(|site| site.is_member).map(|site| &site.setup);
        members.clone().find_map(|me| {
            let Some(machine) = self.world.player(me.place) else {
                return Some(format!("{} is down", me.name));
            };
            let up = machine.process.members().filter(|it| it.is_up);
            let up = BTreeSet::from_iter(up.map(|it| it.member.name.as_str()));
            let other =
                members.clone().find(|it| it.place != me.place && !up.contains(&*it.name))?;
            Some(format!("{} isn't connected to {}", me.name, other.name))
        })
    }

    /// A member that is listed as up, although it doesn't run.
    fn unnoticed_death(&self) -> Option<String> {
        self.running().into_iter().find_map(|place| {
            let runs = |name: &str| {
                let site = &self.sites[place_of(name)];
                site.is_member && site.setup.name == name
            };
            let dead = self
                .world
                .player(place)?
                .process
                .members()
                .find(|it| it.is_up && !runs(&it.member.name))?;
            Some(format!("machine {place} lists {} as up", dead.member.name))
        })
    }

    /// A node of a large cluster that keeps too many connections.
    fn crowded(&self) -> Option<String> {
        self.running().into_iter().find_map(|place| {
            let process = &self.world.player(place)?.process;
            let count = process.members().filter(|it| it.is_connected).count();
            (process.members().count() >= CROWD.0 && count > CROWD.1)
                .then(|| format!("machine {place} has {count} connections"))
        })
    }

    /// A name that should have vanished.
    fn stale_name(&self) -> Option<String> {
        self.sites.iter().flat_map(|site| &site.old_names).find_map(|old| {
            self.running().into_iter().find_map(|place| {
                let mut list = self.world.player(place)?.process.members();
                list.any(|it| it.member.name == *old)
                    .then(|| format!("machine {place} still lists {old}"))
            })
        })
    }

    /// Checks the speed of a new member that nothing has disturbed.
    fn check_catch_up(&mut self) {
        let scenario = self.scenario;
        let Some((last, others)) = scenario.incidents.split_last() else { return };
        let is_over =
            |it: &Incident| it.what == What::Restart && it.at_ms + it.for_ms + 10_000 < last.at_ms;
        if last.what == What::Join
            && others.iter().all(is_over)
            && scenario.acts.iter().all(|it| it.does.messages() < 10 && it.does != Does::HandOver)
            && scenario.publishes.iter().all(|it| it.at_ms + 5_000 < last.at_ms)
            && scenario.machines.iter().all(|kind| *kind == Kind::Plain)
            && let Some(since) = self.sites[last.machine].joined_at
        {
            self.judge.check_catch_up(last.machine, since);
        }
    }

    fn check_memory(&mut self) -> Option<()> {
        let running = self.running();
        if let [first, .., last] = running[..]
            && self.judge.has_old_streams()
        {
            if self.judge.has_overtaken() {
                self.wait(FORGET_MS)?;
                self.skip(RECALLED_MS);
            }
            // The probe can begin a stream.
            let budget = self.judge.stream_budget() + 2;
            self.wait(FORGET_MS)?;
            // A node that has missed a message sends a digest.
            self.world.shared_mut().traffic.digest_streams = 0;
            self.stop(last, false);
            self.probe(first);
            self.wait(LOOK_MS)?;
            self.start(last);
            self.settle()?;
            self.judge.check_digests(self.world.shared().traffic.digest_streams, budget);
            // The start has found old streams on the disk, and retires those again.
            self.wait(FORGET_MS)?;
        } else if self.judge.has_old_streams()
            && self.scenario.has_act(|does| matches!(does, Does::RemoveTopic(_) | Does::RemoveKeys))
        {
            // A removal ends many streams at once, and a single node gets the same time to retire them.
            self.wait(FORGET_MS)?;
        }
        for place in running {
            // A node writes all its notes when it ends.
            drop(self.world.kill(place));
            if self.has_disk(place) {
                self.judge.check_notes(place, note_bytes(&self.sites[place].disk));
            }
        }
        Some(())
    }
}
