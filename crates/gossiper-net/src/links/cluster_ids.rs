//! The identity of the cluster, in a form that its consumers may see and store.

use std::sync::Arc;

use gossiper_member::cluster::members::{Fingerprint, Members};
use tokio::sync::watch;

use super::Links;
use crate::Gossiper;

/// Changing this makes every cache file and every agent's folder foreign.
const CONTEXT: &str = "gossiper/1 id of the cluster for its consumers";

/// One id for each secret that the cluster has used. A rotation or a merge only adds ids, so two lists
/// without a common id belong to different clusters.
///
/// The list is empty until the node has had a message, or has met a member that had.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ClusterIds(Arc<[Fingerprint]>);

impl ClusterIds {
    /// Each id has 16 hexadecimal digits. It reveals neither the secret nor the fingerprint that nodes exchange.
    pub fn texts(&self) -> impl ExactSizeIterator<Item = String> {
        self.0.iter().map(|Fingerprint(fingerprint)| {
            let bytes = blake3::derive_key(CONTEXT, &fingerprint.to_le_bytes());
            format!("{:016x}", u64::from_le_bytes(bytes.as_chunks().0[0]))
        })
    }
}

impl Links {
    pub(super) fn update_cluster_ids(&self, members: &Members) {
        self.0.cluster_ids.send_if_modified(|ids| {
            let has_changed = !members.settled_secrets().eq(ids.0.iter().copied());
            if has_changed {
                ids.0 = members.settled_secrets().collect();
            }
            has_changed
        });
    }
}

impl Gossiper {
    /// How many former members the node remembers. A node that has lost its data remembers none.
    #[doc(hidden)]
    #[must_use]
    pub fn former_members(&self) -> usize {
        self.0.links.state().links.members().records().filter(|member| member.has_left).count()
    }

    /// Founds the cluster now, as its first message would. Until then, the node names no cluster.
    #[doc(hidden)]
    pub fn settle_cluster(&self) {
        self.0.links.change(|links, now| links.settle(now));
    }

    /// Follows the ids of this node's cluster.
    #[doc(hidden)]
    #[must_use]
    pub fn cluster_ids(&self) -> watch::Receiver<ClusterIds> {
        self.0.links.0.cluster_ids.subscribe()
    }
}
