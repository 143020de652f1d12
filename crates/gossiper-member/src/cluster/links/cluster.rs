//! Keeps nodes apart whose data belongs to different [clusters](Cluster).
//!
//! Peers compare identities in their greetings. A node that is still empty can adopt one later, so peers
//! also tell each other of every change, before any message that it lets in.

use std::time::Instant;

use gossiper_core::NodeId;

use super::{Links, Output, Reason};
use crate::cluster::members::{Cluster, Fingerprint, Foreign, Identity};

impl Links {
    /// Takes in the cluster that the node's folder belongs to. The host calls this before any connection.
    pub fn set_cluster(&mut self, cluster: Cluster) {
        self.members.set_cluster(cluster);
    }

    /// The node has other secrets now.
    pub fn set_secrets(&mut self, secrets: Vec<Fingerprint>, now: Instant) {
        _ = self.change_cluster(now, |cluster| Ok(cluster.set_secrets(secrets, now)));
    }

    /// The node has a message, so it no longer fits into any cluster.
    pub fn settle(&mut self, now: Instant) {
        _ = self.change_cluster(now, |cluster| Ok(cluster.settle(now)));
    }

    /// A peer's identity has changed.
    pub fn on_identity(&mut self, from: NodeId, identity: Identity, now: Instant) {
        let name = self.members.name_of(from).unwrap_or_default().to_owned();
        if let Err(reason) = self.meet(from, &name, Some(identity), now) {
            self.disconnect(from, reason, now);
        }
    }

    pub(super) fn meet(
        &mut self,
        peer: NodeId,
        name: &str,
        identity: Option<Identity>,
        now: Instant,
    ) -> Result<(), Reason> {
        let met = self.change_cluster(now, |cluster| cluster.meet(peer, identity, now));
        if met.is_err() && self.refused.insert(name.to_owned()) {
            tracing::error!(
                "refusing {name}: it has the same secret, but its data and this node's belong to \
                 different clusters. If a node comes from another cluster, give it a new data folder. If \
                 a new node took writes before it met this cluster under a changed secret, or if you \
                 want the data of both, start one of the two once with --merge-clusters"
            );
        }
        met.map_err(|Foreign| Reason::Foreign)
    }

    fn change_cluster(
        &mut self,
        now: Instant,
        change: impl FnOnce(&mut Cluster) -> Result<bool, Foreign>,
    ) -> Result<(), Foreign> {
        if self.members.change_cluster(change)? {
            for to in Vec::from_iter(self.links.keys().copied()) {
                self.tell_identity(to, now);
            }
        }
        Ok(())
    }

    pub(super) fn tell_identity(&mut self, to: NodeId, now: Instant) {
        if let Some(identity) = self.members.identity(now) {
            self.outputs.push(Output::Identity { to, identity });
        }
    }
}
