//! Where simulated nodes stand.

use std::fmt;
use std::str::FromStr;

use gossiper_core::{NodeId, Zone, Zones};

use super::{Latency, world};

/// The most zones that a cluster of whole nodes tells apart.
const SITES_MAX: usize = 64;

/// The latency within a site, in ms.
pub(crate) const WITHIN_SITE_MS: u32 = 1;

/// The sites of a cluster, each of which is a zone. Within a site, a message takes 1 ms.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Sites {
    /// The nodes are dealt to this many sites in turn.
    Count(usize),
    /// The regions of [`Latency::world`].
    World,
}

impl Sites {
    /// The number of a node's site.
    #[must_use]
    pub fn of(self, node: usize) -> usize {
        match self {
            Self::Count(count) => node % count.max(1),
            Self::World => world::place(node),
        }
    }

    /// How many sites have one of this many nodes.
    #[must_use]
    pub fn used_by(self, nodes: usize) -> usize {
        let mut sites = Vec::from_iter((0..nodes).map(|node| self.of(node)));
        sites.sort_unstable();
        sites.dedup();
        sites.len()
    }

    /// The latency from one node to another, if `far` is that between sites.
    pub fn between(self, far: Latency, from: usize, to: usize) -> Latency {
        if self.of(from) == self.of(to) {
            Latency::range(WITHIN_SITE_MS, WITHIN_SITE_MS)
        } else {
            far.between(from, to)
        }
    }
}

/// Parses a number such as `3`, or `world`.
impl FromStr for Sites {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(count @ 2..=SITES_MAX) => Ok(Self::Count(count)),
            _ if text == "world" => Ok(Self::World),
            _ => Err(format!("write a number of zones from 2 to {SITES_MAX}, or world")),
        }
    }
}

impl fmt::Display for Sites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => write!(f, "{count}"),
            Self::World => f.write_str("world"),
        }
    }
}

/// The zones of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Zoning {
    /// Where the nodes stand.
    pub sites: Sites,
    /// Whether the nodes know their zones.
    pub is_known: bool,
}

impl Zoning {
    /// Creates the setting.
    #[must_use]
    pub fn new(sites: Sites, is_known: bool) -> Self {
        Self { sites, is_known }
    }

    /// The zones that this many nodes know.
    pub fn told(self, nodes: usize) -> Zones {
        let known = if self.is_known { 0..nodes } else { 0..0 };
        Zones::new(known.map(|node| (NodeId(node as u64), Zone(self.sites.of(node) as u64))))
    }
}
