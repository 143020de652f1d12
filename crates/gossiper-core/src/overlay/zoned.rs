//! A tree in each zone, and direct links between the zones.
//!
//! The root of a zone's tree is its *border*. It pushes the values of its zone to one node of each other
//! zone, the *entry*, which is usually the border there. Trees have no direction, so any node can be an
//! entry, and nodes needn't agree on anything.
//!
//! A border that can't reach a zone asks other nodes to relay. It does so with the uplink in its frames,
//! for which it has no other use:
//!
//! | the uplink that a peer announces | meaning |
//! | --- | --- |
//! | none | The peer is a border. |
//! | the receiver | The peer is its child, even from another zone. |
//! | another node of the peer's zone | The peer is an ordinary node. |
//! | a node of another zone | The peer is a border, and asks the receiver to relay to that zone. |

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{Attachment, Computed, OwnTree, Place, Shape, Sparse, View};
use crate::members::Roster;
use crate::{Members, NodeId, RumorId, Zone, Zones};

/// How many other zones a border asks to relay to one that it can't reach. The first may not reach it
/// either. Each one that does costs a copy.
const RELAYS: usize = 2;

/// The overlay of a cluster with zones, as one node sees it.
#[derive(Debug)]
pub(crate) struct Zoned {
    zones: Zones,
    own: Option<Zone>,
    /// This node and the peers in its zone.
    mates: Roster,
    tree: Tree,
    /// The other zones, in the order of their first members.
    others: Vec<Other>,
}

/// The tree within a zone.
#[derive(Debug)]
enum Tree {
    Computed(Computed),
    Sparse(Sparse),
}

/// Another zone.
#[derive(Debug)]
struct Other {
    zone: Option<Zone>,
    /// A member that stands for the zone in frames.
    first: NodeId,
    /// The peers there, sorted. A host that isn't connected to all members may have none.
    peers: Vec<NodeId>,
}

/// A node's links across zones. Most nodes have none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Crossings {
    /// The nodes in other zones that get the values of this zone from this node.
    pub(crate) entries: Vec<NodeId>,
    /// The entries that have replaced a suspect and haven't answered since.
    pub(crate) untested: Vec<NodeId>,
    /// The peers that this node asks to relay, and the uplink that it announces to them.
    pub(crate) requests: BTreeMap<NodeId, NodeId>,
    /// The requests that this node fulfills.
    pub(crate) detours: Vec<Detour>,
}

/// A way to a zone that a border can't reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Detour {
    pub(crate) asker: NodeId,
    pub(crate) entry: NodeId,
}

impl Crossings {
    /// All nodes that this node pushes to across zones.
    pub(crate) fn targets(&self) -> impl Iterator<Item = NodeId> {
        self.entries.iter().copied().chain(self.detours.iter().map(|detour| detour.entry))
    }

    /// The entry that a border compares with, in place of an uplink.
    pub(crate) fn partner(&self) -> Option<NodeId> {
        self.entries.first().copied()
    }
}

impl Zoned {
    pub(super) fn new(members: &Roster, shape: Shape, zones: &Zones) -> Self {
        let mut groups: BTreeMap<Option<Zone>, Vec<NodeId>> = BTreeMap::new();
        for peer in members.peers() {
            groups.entry(zones.of(peer)).or_default().push(peer);
        }
        let own = zones.of(members.me());
        let mates = Members::new(groups.remove(&own).unwrap_or_default());
        let mates = Roster::new(members.me(), mates);
        let mut others = Vec::new();
        let tree = match shape {
            Shape::Mesh => Tree::Computed(Computed::new(mates.clone())),
            Shape::Sparse { uplink } => {
                for (zone, first) in zones.firsts() {
                    if Some(zone) != own && !groups.contains_key(&Some(zone)) {
                        others.push(Other { zone: Some(zone), first, peers: Vec::new() });
                    }
                }
                Tree::Sparse(Sparse { wanted: uplink })
            }
        };
        others.extend(groups.into_iter().map(|(zone, peers)| Other {
            zone,
            first: peers[0],
            peers,
        }));
        others.sort_unstable_by_key(|other| other.first);
        Self { zones: zones.clone(), own, mates, tree, others }
    }

    pub(super) fn attachment(&self) -> Attachment {
        match self.tree {
            Tree::Computed(_) => Attachment::ByParent,
            Tree::Sparse(_) => Attachment::ByChild,
        }
    }

    pub(super) fn neighbors(&self) -> &[NodeId] {
        match &self.tree {
            Tree::Computed(tree) => tree.neighbors(),
            Tree::Sparse(tree) => tree.wanted.as_slice(),
        }
    }

    pub(super) fn is_far(&self, node: NodeId) -> bool {
        self.zones.of(node) != self.own
    }

    /// The other members of the zone that this node has as peers.
    pub(super) fn mates(&self) -> impl Iterator<Item = NodeId> {
        self.mates.peers()
    }

    pub(super) fn own_tree(&self, id: RumorId, size: usize) -> Option<OwnTree<'_>> {
        matches!(self.tree, Tree::Computed(_)).then(|| OwnTree::below_first(&self.mates, id, size))
    }

    /// Finds the node's place: that in its zone's tree, and its crossings.
    pub(super) fn place(&self, members: &Roster, view: &impl View) -> Place {
        let me = members.me();
        let mut place = match &self.tree {
            Tree::Computed(tree) => tree.place(view),
            // The host may keep an uplink in another zone until it is connected to a better one.
            Tree::Sparse(tree) if tree.wanted.is_some_and(|it| self.is_far(it)) => {
                tree.place(members, view)
            }
            Tree::Sparse(tree) => tree.place(&self.mates, view),
        };
        let is_border = place.uplink.is_none();
        for peer in view.remarkable().filter(|&it| members.is_peer(it) && !view.is_suspect(it)) {
            let zone = self.zones.of(peer);
            let told = view.uplink_of(peer);
            let asked = told.map(|told| self.zones.of(told)).filter(|&asked| asked != zone);
            if zone != self.own && told == Some(me) {
                place.neighbors.push(peer);
            } else if zone != self.own && is_border && view.is_root(peer) {
                // A zone whose nodes don't all reach each other has several borders.
                place.crossings.entries.push(peer);
            }
            let other = self.others.iter().find(|other| Some(other.zone) == asked);
            if let Some(entry) = other.and_then(|other| other.entry(view)) {
                place.crossings.detours.push(Detour { asker: peer, entry });
            }
        }
        place.neighbors.sort_unstable();
        place.neighbors.dedup();
        if is_border {
            self.cross(&mut place, view);
        }
        place
    }

    /// Finds a border's entries, and asks for detours to the zones that have none. It doesn't wait to
    /// see whether the successor of a suspect answers, because each try takes a time-out.
    fn cross(&self, place: &mut Place, view: &impl View) {
        let crossings = &mut place.crossings;
        let (mut relays, mut unreached) = (Vec::new(), Vec::new());
        for other in &self.others {
            let Some(entry) = other.entry(view) else {
                unreached.push(other.first);
                continue;
            };
            crossings.entries.push(entry);
            let mut skipped = other.peers.iter().take_while(|&&peer| peer != entry);
            if skipped.all(|&suspect| view.has_outlasted(entry, suspect)) {
                relays.push(entry);
            } else {
                crossings.untested.push(entry);
                unreached.push(other.first);
            }
        }
        crossings.entries.sort_unstable();
        crossings.entries.dedup();
        let Some(&first_unreached) = unreached.first() else { return };
        if unreached.len() <= relays.len() {
            let zones = unreached.iter().copied().cycle().take(unreached.len() * RELAYS);
            crossings.requests.extend(relays.into_iter().zip(zones));
        } else {
            // A frame names only one zone. A child gets all values, and its own go to all zones.
            crossings.requests.extend(relays.into_iter().take(RELAYS).map(|relay| (relay, relay)));
        }
        // Perhaps only this node is cut off, and not its zone.
        if let Some(&mate) = place.neighbors.iter().find(|&&peer| !self.is_far(peer)) {
            crossings.requests.insert(mate, first_unreached);
        }
    }

    /// Returns the nodes that get a value across zones. `origin` has named it, and it came `from` a peer.
    pub(super) fn across(
        &self,
        place: &Place,
        origin: Option<NodeId>,
        from: Option<NodeId>,
    ) -> Vec<NodeId> {
        let Crossings { entries, detours, .. } = &place.crossings;
        let origin_zone = origin.and_then(|origin| self.zones.of(origin));
        let far_sender = from.filter(|&from| self.is_far(from));
        // A value from another zone has crossed already, however it got into this one.
        let is_outbound = match far_sender {
            Some(sender) => place.is_child(sender),
            None => origin_zone.is_none() || origin_zone == self.own,
        };
        let mut hops = Vec::new();
        if is_outbound {
            hops.extend(entries);
        } else if let Some(sender) = far_sender
            && entries.contains(&sender)
            && self.zones.of(sender) == origin_zone
        {
            // The borders of one zone don't reach each other, or there would be only one.
            hops.extend(entries.iter().filter(|&&entry| self.zones.of(entry) == origin_zone));
        }
        for &Detour { asker, entry } in detours {
            let is_asked = if self.is_far(asker) { from == Some(asker) } else { is_outbound };
            if is_asked {
                hops.push(entry);
            }
        }
        hops
    }

    /// Whether a rumor would have come from another peer if all nodes answered.
    pub(super) fn is_bypass(
        &self,
        from: NodeId,
        origin: Option<NodeId>,
        own_tree: Option<OwnTree<'_>>,
    ) -> bool {
        let me = self.mates.me();
        if self.is_far(from) {
            let is_border = self.neighbors().iter().all(|&neighbor| neighbor > me);
            let is_direct = origin.is_none_or(|it| self.zones.of(it) == self.zones.of(from));
            return !is_border || !is_direct;
        }
        match &self.tree {
            Tree::Sparse(tree) => tree.is_bypass(me, from),
            Tree::Computed(tree) => {
                !tree.neighbors().contains(&from) && !own_tree.is_some_and(|it| it.leads(from, me))
            }
        }
    }
}

impl Other {
    /// The first peer in the zone that answers.
    fn entry(&self, view: &impl View) -> Option<NodeId> {
        self.peers.iter().copied().find(|&peer| !view.is_suspect(peer))
    }
}
