//! Tells a node who is at its seeds: mirrors `seeds.rs` of `gossiper-net`. Here, each seed has a node's name.

use gossiper_member::node::{Found, Input, Seed};

use super::Process;

impl Process {
    pub(super) fn add_seed(&mut self, name: String) {
        self.seeds.push(Seed { address: name, found: Found::Silence });
        self.tell_seeds(true);
    }

    /// Stands for a restart without this seed, and for `forget`.
    pub(super) fn give_up_on(&mut self, name: &str) {
        self.seeds.retain(|seed| seed.address != name);
        self.links.forget(name, self.now.at);
        self.tell_seeds(true);
    }

    /// Passes the seeds on if other members are there now, or if the list `has_changed`.
    pub(super) fn tell_seeds(&mut self, mut has_changed: bool) {
        for seed in &mut self.seeds {
            let mut members = self.links.members().status();
            let member = members.find(|it| it.is_up && it.member.name == seed.address);
            let found = member.map_or(Found::Silence, |it| Found::Members(vec![it.member.number]));
            has_changed |= seed.found != found;
            seed.found = found;
        }
        if has_changed {
            self.pass(Input::Seeds(self.seeds.clone()));
        }
    }

    pub(crate) fn is_proven(&self) -> bool {
        self.node.status().is_proven
    }

    /// The names of the seeds and members that the node waits for.
    pub(crate) fn awaited(&self) -> Vec<String> {
        let awaited = self.node.awaited();
        let members = awaited.members.into_iter().filter_map(|number| self.name_of(number));
        awaited.seeds.into_iter().chain(members).collect()
    }
}
