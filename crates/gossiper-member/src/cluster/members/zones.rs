//! The zones of the members.

use std::collections::BTreeSet;

use gossiper_core::NodeId;

use super::{Member, Members};
use crate::format::zone::Zone;
use crate::model::random::hash;

/// The most zones that shape the tree. Each zone's border node has a connection to all others.
const ZONES_MAX: usize = 64;

/// Whether zones shape the tree. Nodes agree on this if they agree on the member list. Otherwise,
/// anti-entropy brings what their different trees miss.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Zoning {
    /// No member has a zone.
    #[default]
    Unused,
    /// There are more than 64 zones.
    TooMany,
    /// Each zone has a tree of its own.
    Active,
}

impl Zoning {
    /// Tells the operator about a change to this state.
    pub(crate) fn log(self) {
        match self {
            Self::Unused => {}
            Self::TooMany => tracing::warn!(
                "messages ignore zones, because there are more than {ZONES_MAX}: give the nodes of \
                 a site the same zone"
            ),
            Self::Active => tracing::info!("messages follow zones"),
        }
    }
}

impl Members {
    /// Whether zones shape the tree.
    pub fn zoning(&self) -> Zoning {
        let zones = BTreeSet::from_iter(self.status().filter_map(|it| it.member.zone()));
        if zones.is_empty() {
            Zoning::Unused
        } else if zones.len() > ZONES_MAX {
            Zoning::TooMany
        } else {
            Zoning::Active
        }
    }

    /// The zone of the member with this number, unless it has left.
    pub fn zone_of(&self, number: NodeId) -> Option<&Zone> {
        self.get(self.names.get(&number)?)?.zone()
    }

    /// Two lists with the same hash agree on the zones of all members that haven't left.
    ///
    /// The [hash of the list](Self::hash) leaves zones out.
    pub fn zones_hash(&self) -> u64 {
        let placed = self.status().map(|it| it.member).filter(|it| it.placement.revision > 0);
        let hashes = placed.map(|member| {
            let zone = member.zone().map_or(0, |zone| zone.id().0);
            hash(hash(member.number.0, member.placement.revision), zone)
        });
        hashes.fold(0, u64::wrapping_add)
    }

    /// Gives a record the newest placement of its member. If the record has brought that placement, this
    /// also returns the newest of the rest. The result then compares with the known record as a whole.
    pub(super) fn with_newest_placement(&self, record: Member) -> Member {
        let Some(known) = self.get(&record.name) else { return record };
        if record.placement <= known.placement {
            return Member { placement: known.placement.clone(), ..record };
        }
        let placement = if record.name == self.me {
            // Only this node knows its zone.
            known.placement.over(&record.placement)
        } else {
            record.placement.clone()
        };
        Member { placement, ..record.max(known.clone()) }
    }
}
