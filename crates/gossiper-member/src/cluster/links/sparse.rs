//! Which connections a node needs in a cluster that is too large for a full mesh.
//!
//! It needs its uplink in the tree, and a partner on each of two rings. The rings order the members by
//! different hashes, so partners are as good as random, and each member has two nodes that watch it.
//! Nothing is negotiated: all of it follows from the member list.
//!
//! With zones, the uplink is in the node's own zone, and so is a third ring. A node without an uplink is
//! its zone's *border*, and needs the borders of all other zones. Members without a zone count as one more.

use std::collections::BTreeMap;
use std::mem;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, Shape};

use super::{Links, Output, Reason};
use crate::cluster::members::{Key, Member, Zoning};
use crate::model::random::hash;

/// Up to the first size, a cluster is a full mesh, and above the second one it isn't. In between, it
/// keeps its shape, so that a single member never changes that back and forth. If members disagree, as after a
/// partition in which one side has grown, all give up the full mesh.
pub(crate) const MESH_UPTO: usize = 64;
const SPARSE_ABOVE: usize = 80;
/// How many children an inner node has. A message then takes at most four hops among 1,641 members.
const CHILDREN: usize = 40;
/// The rings of all members. The next number is that of the ring within a zone.
const RINGS: u64 = 2;
/// How many of its successors that are down a node keeps dialing. This reunites a split cluster.
const RETRIED_MAX: usize = 2;
/// How many successors a node dials at once while it looks for one that is up.
const SEARCHED_MAX: usize = 8;
/// How long a visit lasts at least.
const VISIT_TIME: Duration = Duration::from_secs(30);
/// How long changes of the list are collected before a node acts on them and passes them on.
const PLAN_DELAY: Duration = Duration::from_millis(100);

/// See [`Links::visit`].
#[derive(Clone, Copy, Debug)]
struct Visit {
    member: NodeId,
    until: Instant,
}

/// The state that only a node without a full mesh has. It plans its connections a moment after each change.
#[derive(Debug, Default)]
pub(super) struct Sparse {
    uplink: Option<NodeId>,
    visit: Option<Visit>,
    /// The names whose records peers must get, each with the peer that has told this node.
    pub(super) news: BTreeMap<String, Option<NodeId>>,
    pub(super) plans_at: Option<Instant>,
}

/// A node's uplink, given the sorted members before it. The levels of the tree have 1, 40, 1,600 …
/// members. A node chooses in the level above by rendezvous hashing (Thaler and Ravishankar, 1998), so
/// a change of the list moves few nodes.
pub(super) fn uplink(me: NodeId, before: &[NodeId]) -> Option<NodeId> {
    let (mut above, mut level) = (0..0, 0..1);
    while before.len() >= level.end {
        (above, level) = (level.clone(), level.end..level.end + level.len() * CHILDREN);
    }
    before[above].iter().copied().max_by_key(|&other| hash(other.0, me.0))
}

/// The key of the first of these members in each zone.
fn borders<'a>(members: impl Iterator<Item = &'a Member>) -> impl Iterator<Item = Key> {
    let mut first = BTreeMap::new();
    for member in members {
        let border = first.entry(member.zone()).or_insert(member);
        if member.number < border.number {
            *border = member;
        }
    }
    first.into_values().map(|member| member.key)
}

impl Links {
    pub(super) fn is_sparse(&self) -> bool {
        self.sparse.is_some()
    }

    pub(super) fn shape(&self) -> Shape {
        match &self.sparse {
            Some(sparse) => Shape::Sparse { uplink: sparse.uplink },
            None => Shape::Mesh,
        }
    }

    /// The list or the connections have changed.
    pub(super) fn reshape(&mut self, now: Instant) {
        // Only a node without a full mesh lets a connection go.
        let was_sparse = self.was_sparse || self.links.values().any(|link| !link.is_needed_there);
        let is_sparse = self.members.count() > if was_sparse { MESH_UPTO } else { SPARSE_ABOVE };
        if is_sparse != self.is_sparse() {
            let whom = if is_sparse { "only some" } else { "all" };
            tracing::info!("connecting to {whom} of the {} members", self.members.count());
            if is_sparse {
                // From now on, members count as up unless their records say otherwise.
                self.members.mark_down(&self.tried_keys());
            }
            // In a full mesh, not every peer has heard all news.
            let names = self.members.records().filter(|_| !self.links.is_empty());
            let news = names.map(|member| (member.name.clone(), None)).collect();
            (self.sparse, self.was_sparse) =
                (is_sparse.then(|| Sparse { news, ..Sparse::default() }), is_sparse);
            if !is_sparse {
                self.say_needs(|_| true);
                self.dial_members(now);
            }
        }
        self.members.set_hearsay(is_sparse && !self.links.is_empty(), now);
        if let Some(sparse) = &mut self.sparse {
            sparse.plans_at.get_or_insert(now + PLAN_DELAY);
        }
    }

    /// Dials the nodes that this one needs, and lets the others go.
    pub(super) fn plan(&mut self, now: Instant) {
        let (failed, me) = (self.failed_keys(), self.members.me().number);
        let is_up = |it: &Member| {
            self.links.contains_key(&it.number) || !it.is_down && !failed.contains(&it.key)
        };
        let has_zones = self.members.zoning() == Zoning::Active;
        let is_near = |it: &Member| !has_zones || it.zone() == self.members.me().zone();
        let before = self.members.others().filter(|it| it.number < me && is_near(it) && is_up(it));
        let mut before = Vec::from_iter(before.map(|member| member.number));
        before.sort_unstable();
        let uplink = uplink(me, &before);
        let mut needed = self.doubtful_keys();
        let visit = self.sparse.as_ref().and_then(|sparse| sparse.visit);
        let visited = visit.filter(|visit| now < visit.until).map(|visit| visit.member);
        needed.extend(
            self.members
                .others()
                .filter(|it| [uplink, visited].contains(&Some(it.number)))
                .map(|it| it.key),
        );
        needed.extend((0..RINGS).flat_map(|ring| self.partners(ring, |_| true, is_up)));
        if has_zones {
            needed.extend(self.partners(RINGS, is_near, is_up));
            if uplink.is_none() {
                needed
                    .extend(borders(self.members.others().filter(|it| !is_near(it) && is_up(it))));
            }
        }
        self.dial_only(&needed, now);
        self.flood();
        // The old connections serve until the new uplink is there.
        let is_attached = uplink.is_none_or(|uplink| self.links.contains_key(&uplink));
        self.say_needs(|link| needed.contains(&link.key) || link.is_needed && !is_attached);
        if let Some(sparse) = &mut self.sparse {
            sparse.uplink = if is_attached { uplink } else { sparse.uplink };
        }
        let spare = self.links.iter().filter(|(_, link)| !link.is_needed && !link.is_needed_there);
        for peer in Vec::from_iter(spare.map(|(&peer, _)| peer)) {
            self.disconnect(peer, Reason::Closed, now);
        }
    }

    /// The next member on a ring that is up, and the first ones before it that are down. The more are
    /// down, the more are tried at once.
    fn partners(
        &self,
        ring: u64,
        is_on_ring: impl Fn(&Member) -> bool,
        is_up: impl Fn(&Member) -> bool,
    ) -> Vec<Key> {
        let own = hash(self.members.me().number.0, ring);
        let others = self.members.others().filter(|it| is_on_ring(it));
        let mut ring =
            Vec::from_iter(others.map(|it| (hash(it.number.0, ring).wrapping_sub(own), it)));
        ring.sort_unstable_by_key(|&(distance, member)| (distance, member.number));
        let ring = ring.iter().map(|&(_, member)| member);
        let down = Vec::from_iter(ring.clone().take_while(|it| !is_up(it)));
        let mut up = ring.filter(|it| is_up(it)).peekable();
        let is_found = up.peek().is_some_and(|it| self.links.contains_key(&it.number));
        let up = up.take(if is_found { 1 } else { SEARCHED_MAX.min(down.len() + 1) });
        down.into_iter().take(RETRIED_MAX).chain(up).map(|member| member.key).collect()
    }

    /// Connects to a member for a while, because it has messages that no peer has.
    pub fn visit(&mut self, member: NodeId, now: Instant) {
        if let Some(sparse) = &mut self.sparse {
            sparse.visit = Some(Visit { member, until: now + VISIT_TIME });
        }
        self.reshape(now);
    }

    /// Passes news on to all peers.
    fn flood(&mut self) {
        let news = self.sparse.as_mut().map(|it| mem::take(&mut it.news)).unwrap_or_default();
        let news = Vec::from_iter(
            news.iter().filter_map(|(name, from)| Some((self.members.get(name)?, *from))),
        );
        for &to in self.links.keys() {
            let members =
                Vec::from_iter(news.iter().filter(|it| it.1 != Some(to)).map(|it| it.0.clone()));
            if !members.is_empty() {
                self.outputs.push(Output::Tell { to, members });
            }
        }
    }

    fn say_needs(&mut self, needs: impl Fn(&super::Link) -> bool) {
        for (&to, link) in &mut self.links {
            if link.is_needed != needs(link) {
                link.is_needed = !link.is_needed;
                self.outputs.push(Output::Need { to, is_needed: link.is_needed });
            }
        }
    }

    /// A peer says whether it needs its connection to this node. It ends when neither does.
    pub fn on_need(&mut self, from: NodeId, is_needed: bool, now: Instant) {
        if let Some(link) = self.links.get_mut(&from) {
            link.is_needed_there = is_needed;
        }
        self.reshape(now);
    }
}
