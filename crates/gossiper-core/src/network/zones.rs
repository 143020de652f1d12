//! Which members are close to each other.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use crate::NodeId;

/// The number of a zone: a site whose nodes reach each other faster and more cheaply than others.
///
/// The host chooses the numbers, for example as hashes of names. Their order means nothing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Zone(pub u64);

/// The zones of a cluster's members, for [`Node::set_zones`](crate::Node::set_zones).
///
/// Members that aren't listed have no zone, and together they act like one more zone. A clone shares
/// the list.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Zones {
    of_members: Arc<BTreeMap<NodeId, Zone>>,
    /// The first member of each zone.
    firsts: Arc<BTreeMap<Zone, NodeId>>,
}

impl Zones {
    /// Creates the list. If a member occurs twice, its last zone counts.
    #[must_use]
    pub fn new(members: impl IntoIterator<Item = (NodeId, Zone)>) -> Self {
        let of_members: BTreeMap<NodeId, Zone> = members.into_iter().collect();
        let mut firsts = BTreeMap::new();
        for (&member, &zone) in &of_members {
            firsts.entry(zone).or_insert(member);
        }
        Self { of_members: Arc::new(of_members), firsts: Arc::new(firsts) }
    }

    /// The zone of a member, if it has one.
    #[must_use]
    pub fn of(&self, member: NodeId) -> Option<Zone> {
        self.of_members.get(&member).copied()
    }

    /// Whether no member has a zone.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.of_members.is_empty()
    }

    /// Each zone, with its first member.
    pub(crate) fn firsts(&self) -> impl Iterator<Item = (Zone, NodeId)> {
        self.firsts.iter().map(|(&zone, &member)| (zone, member))
    }
}
