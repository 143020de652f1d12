//! Decides whether empty nodes may found a cluster.
//!
//! A node that has never been current can't tell a new cluster from an old one whose members are down or behind a
//! firewall. Usually, it finds a *witness*, a peer that has been current, and takes that peer's values. Without a
//! witness, the nodes that know each other form a *group*. The group founds a cluster when every seed of every one of its
//! nodes has answered, because no node that an operator has named can then have other data.
//!
//! The nodes find that out with a [`Roll`] in their offers. A node whose seeds have all answered marks itself as ready,
//! and each node passes on the marks that it has heard. So the nodes of a group needn't all be connected to each other.
//!
//! A mark holds only for one member list. It says that the node's seeds are among those members, so a seed with data
//! can't hide behind a node that is still fetching that data: the seed is in the list, and a witness never gets a mark.
//!
//! A member that is down can't mark itself, and still counts. Otherwise, restarting the one node that names a silent
//! seed would end the wait of the others. But if a ready node knows that such a member has no seed beyond its own, it
//! marks that member, too.

use std::collections::{BTreeMap, BTreeSet};

use gossiper_core::NodeId;

use crate::cluster::members::Members;
use crate::format::values::Roll;
use crate::model::random::hash;
use crate::node::context::Context;

/// One of the node's addresses to join.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Seed {
    /// The address, as the operator has written it.
    pub address: String,
    /// The nodes at that address.
    pub found: Found,
}

/// The nodes that the host has found at a [`Seed`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Found {
    /// The seed is this node itself, and no other.
    OnlyThisNode,
    /// Each node of the seed is one of these members, which are up.
    Members(Vec<NodeId>),
    /// Some node of the seed isn't a member that is up, or the seed's name doesn't resolve.
    Silence,
}

impl Seed {
    fn fingerprint(&self) -> u64 {
        self.address.bytes().fold(0, |sum, byte| hash(sum, byte.into()))
    }
}

/// The node's seeds, and the roll of its group. See the [module](self).
#[derive(Default)]
pub(super) struct Founding {
    seeds: Vec<Seed>,
    /// All members of a large cluster. Otherwise, the peers are all members.
    listed: Vec<NodeId>,
    /// The sorted numbers of all members, including this node, and whether each is ready.
    group: Vec<NodeId>,
    are_ready: Vec<bool>,
    /// The last roll of each member that has sent one, and isn't a witness by now.
    rolls: BTreeMap<NodeId, Roll>,
}

impl Founding {
    /// How many seeds can lead to other nodes.
    pub(super) fn joins(&self) -> usize {
        self.seeds.iter().filter(|seed| seed.found != Found::OnlyThisNode).count()
    }

    pub(super) fn set_seeds(&mut self, seeds: Vec<Seed>) {
        self.seeds = seeds;
    }

    pub(super) fn on_members(&mut self, cx: &Context, members: &Members) {
        let others = members.others().filter(|_| cx.peers.is_sparse);
        self.listed = others.map(|member| member.number).collect();
    }

    /// A peer's offer has this roll. Witnesses send none.
    pub(super) fn on_roll(&mut self, from: NodeId, roll: Option<Roll>) {
        match roll {
            Some(roll) => self.rolls.insert(from, roll),
            None => self.rolls.remove(&from),
        };
    }

    /// Brings the marks up to date. Returns whether every seed of every node in the group has answered.
    pub(super) fn call_roll(&mut self, cx: &Context) -> bool {
        let peers = cx.peers.iter().map(|(peer, _)| peer);
        let group = BTreeSet::from_iter(peers.chain(self.listed.iter().copied()).chain([cx.me]));
        if !group.iter().eq(&self.group) {
            self.rolls.retain(|member, _| group.contains(member));
            self.are_ready = vec![false; group.len()];
            self.group = group.iter().copied().collect();
        }
        let members = self.members_hash();
        let is_current = |&(&from, roll): &(&NodeId, &Roll)| {
            roll.members == members && cx.peers.is_connected(from)
        };
        for (_, roll) in self.rolls.iter().filter(is_current) {
            self.are_ready.iter_mut().zip(&roll.are_ready).for_each(|(own, told)| *own |= told);
        }

        let is_ready = self.seeds.iter().all(|seed| match &seed.found {
            Found::OnlyThisNode => true,
            Found::Members(members) => members.iter().all(|member| group.contains(member)),
            Found::Silence => false,
        });
        let own_seeds = BTreeSet::from_iter(self.seeds.iter().map(Seed::fingerprint));
        for (at, (&member, mark)) in self.group.iter().zip(&mut self.are_ready).enumerate() {
            let roll = self.rolls.get(&member);
            let has_no_other_seed =
                |roll: &Roll| roll.seeds.iter().all(|it| own_seeds.contains(it));
            if member == cx.me {
                *mark = is_ready;
            } else if cx.peers.is_connected(member) {
                // A peer's own word is newer than any mark. It may have restarted with other seeds.
                *mark = roll
                    .is_some_and(|it| it.members == members && it.are_ready.get(at) == Some(&true));
            } else {
                *mark |= is_ready && roll.is_some_and(has_no_other_seed);
            }
        }
        self.are_ready.iter().all(|&is_ready| is_ready)
    }

    /// The roll for this node's offers.
    pub(super) fn roll(&self) -> Roll {
        let seeds = self.seeds.iter().map(Seed::fingerprint).collect();
        Roll { members: self.members_hash(), are_ready: self.are_ready.clone(), seeds }
    }

    /// The seeds and members that the last roll has lacked.
    pub(super) fn awaited(&self, me: NodeId) -> Awaited {
        let silent = self.seeds.iter().filter(|seed| seed.found == Found::Silence);
        let marks = self.group.iter().zip(&self.are_ready);
        let unready = marks.filter(|&(&member, &is_ready)| !is_ready && member != me);
        Awaited {
            seeds: silent.map(|seed| seed.address.clone()).collect(),
            members: unready.map(|(&member, _)| member).collect(),
        }
    }

    fn members_hash(&self) -> u64 {
        self.group.iter().fold(0, |sum, member| hash(sum, member.0))
    }
}

/// The seeds and members that keep a node that has never been current from founding a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Awaited {
    /// The addresses of its own seeds that are silent.
    pub seeds: Vec<String>,
    /// The other members that haven't said that their seeds have answered.
    pub members: Vec<NodeId>,
}
