//! An empty node becomes current only through a peer that has been current, or once every seed of its group has answered.

use std::collections::BTreeSet;

use gossiper_member::node::{Currency, Status};

use super::{Guarantee, Judge};
use crate::scenario::What;

/// The events that could have made a node current since its start.
#[derive(Debug, Default)]
pub(super) struct Grounds {
    /// The machines that it was started with as seeds, and has never been connected to.
    silent_seeds: BTreeSet<usize>,
    /// Whether it has been connected to a node that had been current.
    has_met_witness: bool,
}

impl Judge<'_> {
    /// The node on a machine has started, and joins these machines. Without seeds and without stored members, it founds
    /// a cluster, even if its first peer connects before it has reported a status.
    pub(crate) fn on_seeds(&mut self, machine: usize, seeds: BTreeSet<usize>, knows_members: bool) {
        self.nodes[machine].folder.has_been_current |= seeds.is_empty() && !knows_members;
        self.nodes[machine].grounds = Grounds { silent_seeds: seeds, has_met_witness: false };
    }

    /// An operator has taken a machine out of a node's seeds.
    pub(crate) fn on_seed_dropped(&mut self, machine: usize, seed: usize) {
        self.nodes[machine].grounds.silent_seeds.remove(&seed);
    }

    /// Call this when the connections of a machine have changed.
    pub(super) fn note_grounds(&mut self, machine: usize) {
        let peers = Vec::from_iter(self.nodes[machine].peers.keys().copied());
        let has_witness = peers.iter().any(|&peer| self.nodes[peer].folder.has_been_current);
        let grounds = &mut self.nodes[machine].grounds;
        grounds.silent_seeds.retain(|seed| !peers.contains(seed));
        grounds.has_met_witness |= has_witness;
    }

    pub(super) fn check_founding(&mut self, machine: usize, status: Status) {
        let node = &self.nodes[machine];
        if node.folder.has_been_current
            || !status.is_proven && status.currency != Currency::CaughtUp
        {
            return;
        }
        // In a large cluster, a seed also answers through other members. A restored snapshot has its old connections.
        let is_observable =
            self.nodes.len() <= 64 && !self.scenario.has_incident(|it| it == What::Rollback);
        let peers = node.peers.iter().filter(|&(&peer, &since)| {
            self.nodes[peer].is_up && self.nodes[peer].started_at < since
        });
        let silent = [machine]
            .into_iter()
            .chain(peers.map(|(&peer, _)| peer))
            .find_map(|it| Some((it, *self.nodes[it].grounds.silent_seeds.first()?)));
        let has_grounds = node.grounds.has_met_witness || !is_observable;
        let silent = silent.filter(|_| !has_grounds);
        self.check(Guarantee::Informed, silent.is_none(), || {
            let (member, seed) = silent.unwrap_or_default();
            format!(
                "machine {machine} becomes current without a witness, although machine {seed}, a seed of \
                 machine {member}, is silent"
            )
        });
        self.nodes[machine].folder.has_been_current = true;
        for node in self.nodes.iter_mut().filter(|it| it.peers.contains_key(&machine)) {
            node.grounds.has_met_witness = true;
        }
    }
}
