//! Passes what happens to connections on to the [record of outages](super::outages), and reads that record.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Instant;

use gossiper_core::NodeId;
use gossiper_member::cluster::links::{IDLE_TIMEOUT, Reason};
use gossiper_member::cluster::members::Key;
use gossiper_member::node::Found;
use iroh::{EndpointAddr, TransportAddr};

use super::cause::{Cause, detail};
use super::outages::{Health, Run};
use super::{Links, State};
use crate::Gossiper;
use crate::admission::to_key;

impl State {
    /// Notes what has become of a greeting. Returns that outcome, with a better reason if two nodes have one name.
    pub(super) fn note_greeting(
        &mut self,
        name: &str,
        run: Run,
        connection: usize,
        outcome: Result<NodeId, Reason>,
        now: Instant,
    ) -> Result<NodeId, Reason> {
        let members = self.links.members();
        let is_member = |name: &str| members.get(name).is_some_and(|it| !it.has_left);
        self.outages.prune(members.count(), is_member, now);
        match outcome {
            Ok(_) => self.outages.on_connected(name, run, connection, now),
            Err(Reason::Replaced) => {
                return Err(if self.is_left_out(name, run, now) {
                    Reason::SameName
                } else {
                    Reason::Replaced
                });
            }
            Err(_) => {}
        }
        outcome
    }

    /// Notes a knock. Returns whether another running node has the caller's name.
    pub(super) fn is_twin(&mut self, key: Key, run: Run) -> bool {
        let member =
            self.links.members().status().find(|it| it.is_connected && it.member.key == key);
        let name = member.map(|it| it.member.name.clone());
        name.is_some_and(|name| self.is_left_out(&name, run, Instant::now()))
    }

    fn is_left_out(&mut self, name: &str, run: Run, now: Instant) -> bool {
        let was_known = self.outages.same_name(name, now).is_some();
        let is_twin = self.outages.on_left_out(name, run, now);
        if let Some(cause) = self.outages.same_name(name, now).filter(|_| !was_known) {
            tracing::warn!("{name}: {cause}; stop or rename one of them");
        }
        is_twin
    }
}

impl Links {
    /// A node that can't store closes its connections, and tells members why when they dial.
    pub(crate) fn set_storing(&self, is_storing: bool, error: Option<&io::Error>) {
        let error = error.map(ToString::to_string).unwrap_or_default();
        self.state().outages.storage_error = (!is_storing).then(|| detail(&error));
        self.change(|links, now| links.set_storing(is_storing, now));
    }

    pub(crate) fn on_handshake(&self, from: SocketAddr) {
        self.state().outages.on_handshake(from, Instant::now());
    }

    /// Whether this node has recently refused the node at this address for its age.
    pub(super) fn is_outdated(&self, address: &TransportAddr) -> bool {
        matches!(*address, TransportAddr::Ip(it) if self.state().outages.is_outdated(it, Instant::now()))
    }

    /// A dial has failed. There is no cause if another connection has won.
    pub(super) fn on_failed(
        &self,
        to: &EndpointAddr,
        cause: Option<Cause>,
        has_other_secret: bool,
    ) {
        // Only packets from an address that no other member has count as the dialed member's own.
        let mut dialed = self.unoccupied_addresses(to);
        let addresses = Vec::from_iter(to.ip_addrs().map(ToString::to_string));
        let mut state = self.state();
        let Some((name, mut cause)) = state.links.dialed_name(to_key(&to.id)).zip(cause) else {
            return;
        };
        for other in state.links.members().status().filter(|it| it.member.name != name) {
            let has = |address: &String| other.member.addresses.contains(address);
            if addresses.iter().any(has) {
                dialed.retain(|it| !has(&it.to_string()));
                // Silence isn't enough, because machines in separate networks can have the same address.
                if cause == Cause::Stranger && other.is_up && addresses.iter().all(has) {
                    cause = Cause::AddressTaken(detail(&other.member.name));
                }
            }
        }
        state.outages.on_failed(&name, cause, dialed, has_other_secret, Instant::now());
    }

    /// Leaves out the addresses of this node and of its connections. The member list lacks those if it has host names.
    fn unoccupied_addresses(&self, of: &EndpointAddr) -> Vec<SocketAddr> {
        let mut addresses =
            Vec::from_iter(of.ip_addrs().copied().filter(|it| !self.listens_at(it)));
        let connections =
            Vec::from_iter(self.state().wires.values().map(|it| it.connection.clone()));
        for connection in &connections {
            let paths = connection.paths();
            addresses.retain(|&it| {
                paths.iter().all(|path| *path.remote_addr() != TransportAddr::Ip(it))
            });
        }
        addresses
    }

    /// A connection has ended. There is no cause if this node has closed it.
    pub(super) fn on_closed(&self, peer: NodeId, connection: usize, cause: Option<Cause>) {
        let freeze = self.freezes().within(IDLE_TIMEOUT, Instant::now());
        let was_frozen = freeze.is_some_and(|freeze| freeze.length >= IDLE_TIMEOUT);
        let cause =
            cause.map(|it| if was_frozen && !it.is_refusal() { Cause::LocalFrozen } else { it });
        let (mut state, now) = (self.state(), Instant::now());
        state.links.closed(peer, connection, now);
        let State { links, outages, .. } = &mut *state;
        // In a large cluster, nodes close the connections that they no longer need.
        let is_up = links.members().status().any(|it| it.member.number == peer && it.is_up);
        if let Some(name) = links.members().name_of(peer) {
            outages.on_closed(name, connection, cause.filter(|_| !is_up), now);
        }
        self.carry_out(&mut state);
    }
}

impl Gossiper {
    /// The health of each other member, by name.
    #[doc(hidden)]
    #[must_use]
    pub fn health(&self) -> BTreeMap<String, Health> {
        let (state, now) = (self.0.links.state(), Instant::now());
        let is_sparse = state.links.greeting(now).sparse.is_some();
        let others = state.links.members().status().filter(|it| it.member.name != self.0.name);
        others
            .map(|it| (it.member.name.clone(), state.outages.health(it, is_sparse, now)))
            .collect()
    }

    /// Says so if another running node has this node's name.
    #[doc(hidden)]
    #[must_use]
    pub fn twin(&self) -> Option<Cause> {
        let (state, now) = (self.0.links.state(), Instant::now());
        let displaced = state.outages.is_displaced(now).then_some(Cause::Displaced);
        state.outages.same_name(&self.0.name, now).or(displaced)
    }

    /// The addresses from [`join`](Self::join) at which no member is up, each with its last failure.
    #[doc(hidden)]
    #[must_use]
    pub fn failing_seeds(&self) -> BTreeMap<String, Option<Cause>> {
        let seeds = self.0.links.seeds().into_iter().filter(|it| it.found == Found::Silence);
        let state = self.0.links.state();
        seeds.map(|it| (it.address.clone(), state.outages.seed_failure(&it.address))).collect()
    }
}
