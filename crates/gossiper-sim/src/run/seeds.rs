//! Does what an operator does about seeds: names them, and gives up on those that are gone for good.

use std::collections::BTreeSet;

use super::Run;
use crate::host::Input;
use crate::judge::place_of;

impl Run<'_> {
    /// The machines that the node on this one must join now.
    pub(super) fn seeds_of(&self, place: usize) -> Vec<usize> {
        let count = if self.scenario.joins_all { usize::MAX } else { 1 };
        let earlier = (0..place).rev().filter(|&it| self.sites[it].is_member).take(count);
        let is_founding =
            |&it: &usize| self.sites[it].is_member && self.sites[it].joined_at.is_none();
        let later = (place + 1..self.sites.len()).filter(is_founding);
        earlier.chain(later.take(if self.scenario.joins_later { count } else { 0 })).collect()
    }

    /// Tells each node whom to join when machines come, go, or change.
    pub(super) fn introduce(&mut self) {
        for place in self.running() {
            for seed in self.seeds_of(place) {
                let site = &self.sites[seed];
                let join = (site.setup.name.clone(), site.known_address.clone());
                if !self.sites[place].joins.contains(&join) {
                    self.sites[place].joins.push(join.clone());
                    self.pass(place, Input::Join { name: join.0, address: join.1 });
                }
            }
        }
    }

    /// If no node has been current, follows the advice in the logs of those that wait for a name that no node has any more.
    pub(super) fn give_up_on_absent_nodes(&mut self) {
        let running = self.running();
        let process = |place| self.world.player(place).map(|machine| &machine.process);
        if running.iter().filter_map(|&place| process(place)).any(|it| it.is_proven()) {
            return;
        }
        let names = self.sites.iter().filter(|it| it.is_member).map(|it| it.setup.name.clone());
        let names = BTreeSet::from_iter(names);
        let awaited = running.iter().filter_map(|&place| Some((place, process(place)?.awaited())));
        for (place, awaited) in Vec::from_iter(awaited) {
            for name in awaited.into_iter().filter(|name| !names.contains(name)) {
                self.judge.on_seed_dropped(place, place_of(&name));
                self.judge.outcome.limits.add("seed or member given up", 1);
                self.pass(place, Input::GiveUp { name });
            }
        }
    }
}
