//! Zones: the operator's names for groups of nodes that are close to each other.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::format::meaning::hash;

/// The most bytes in a zone's name.
pub const ZONE_MAX: usize = 64;

/// The name of a site, a region, or a data center: up to 64 ASCII letters, digits, `.`, `_` and `-`.
///
/// Names are compared exactly, so `EU` and `eu` are two zones.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Zone {
    name: Arc<str>,
    id: ZoneId,
}

/// A short form of a zone's name, for comparisons. It is the same on all nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ZoneId(pub u64);

/// A text that can't be a zone's name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "{0:?} can't be a zone's name: use 1 to 64 ASCII letters, digits, `.`, `_` and `-`, such as eu-west"
)]
pub struct InvalidZone(String);

impl Zone {
    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.name
    }

    /// The hash of the name.
    #[must_use]
    pub fn id(&self) -> ZoneId {
        self.id
    }
}

impl FromStr for Zone {
    type Err = InvalidZone;

    fn from_str(name: &str) -> Result<Self, InvalidZone> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if (1..=ZONE_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
            Ok(Self { name: name.into(), id: ZoneId(hash(name.as_bytes())) })
        } else {
            Err(InvalidZone(name.to_owned()))
        }
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// A member's statement about its zone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Claim {
    /// Its record comes from a member list that a release without zones has stored.
    #[default]
    Unaware,
    /// It knows zones, and has none.
    NoZone,
    /// It is in this zone.
    In(Zone),
}

/// A member's [`Claim`], as a last-writer-wins register of its own within the member's record.
///
/// The member lists that early releases have stored lack it. So it can't share the record's
/// version: a record without it has the lowest placement, which replaces no other. The greater of two
/// placements wins.
///
/// Invariant: revision 0 is [`Claim::Unaware`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Placement {
    /// Rises when a claim has to replace a greater one.
    pub revision: u64,
    /// The claim.
    pub claim: Claim,
}

impl Placement {
    /// The placement of a node that knows no earlier one.
    #[must_use]
    pub fn first(zone: Option<Zone>) -> Self {
        Self { revision: 1, claim: zone.map_or(Claim::NoZone, Claim::In) }
    }

    /// Returns this claim with a revision that doesn't lose against `other`.
    #[must_use]
    pub fn over(&self, other: &Self) -> Self {
        debug_assert!(self.revision > 0 || self.claim == Claim::Unaware);
        if self >= other {
            return self.clone();
        }
        let revision = other.revision.saturating_add((self.claim != other.claim).into());
        Self { revision, claim: self.claim.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_nothing_that_is_invisible_or_needs_quotes() {
        for name in ["a", "eu-west-1b", "DC_2.rack", &"z".repeat(64)] {
            assert_eq!(name.parse::<Zone>().unwrap().as_str(), name);
        }
        for name in ["", " eu", "eu\r", "\u{feff}eu", "eu,us", "\"eu\"", "köln", &"z".repeat(65)] {
            assert!(name.parse::<Zone>().is_err(), "{name:?}");
        }
    }
}
