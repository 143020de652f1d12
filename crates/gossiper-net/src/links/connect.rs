//! How a connection begins and ends.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use gossiper_core::NodeId;
use gossiper_member::cluster::links::Reason;
use gossiper_member::format::greeting::Greeting;
use iroh::endpoint::{Connection, ConnectionError, SendStream, VarInt};
use iroh::{EndpointId, TransportAddr};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::cause::Cause;
use super::outages::Run;
use super::packets::{Packets, read_greeting};
use super::peer::{Shared, Wire, invalid};
use super::{Links, close};
use crate::admission::{Secret, to_key};
use crate::endpoint::window;
use crate::packet::Packet;

/// Why a connection doesn't come about.
#[derive(Debug)]
pub(super) enum Error {
    Io(io::Error),
    /// This node closes it.
    Refused(Reason),
}

impl<E: Into<io::Error>> From<E> for Error {
    fn from(error: E) -> Self {
        Self::Io(error.into())
    }
}

/// A connection that both ends have accepted.
struct Opened {
    peer: NodeId,
    connection: Connection,
    reader: Packets,
    queue: mpsc::Receiver<Packet>,
    shared: Arc<Shared>,
    /// This node's greeting at the time when it accepted the connection. A later one could say that this node has
    /// left. The peer would then never read the packets that follow, and never close the connection.
    greeting: Greeting,
}

impl Links {
    /// Takes in a connection that this node has dialed.
    pub(super) async fn open(&self, connection: Connection) -> Result<(), Error> {
        let greetings = async {
            Ok((self.greet(&connection, self.greeting()).await?, self.hear(&connection).await?))
        };
        // The peer's reason says more than the error of a stream.
        let explained = |error: io::Error| connection.close_reason().map_or(error, Into::into);
        let (writer, (greeting, reader)) = greetings.await.map_err(explained)?;
        let opened = self.register(greeting, connection, reader, true)?;
        self.spawn(self.clone().run(opened, Some(writer)));
        Ok(())
    }

    /// Takes in a connection that another node has dialed. Before that node has proved that it belongs
    /// to the cluster, it learns only this node's public key and, from iroh, the endpoint's IP addresses.
    pub(crate) async fn accept(&self, connection: Connection) {
        let accepted = async {
            let key = to_key(&connection.remote_id());
            let is_known = self.state().links.members().others().any(|member| member.key == key);
            // Outsiders can't keep members out.
            let _turn = match is_known {
                true => None,
                false => Some(self.0.greetings.try_acquire().map_err(io::Error::other)?),
            };
            let (greeting, reader) =
                timeout(self.0.timeouts.greeting, self.hear(&connection)).await??;
            self.register(greeting, connection.clone(), reader, false)
        };
        match accepted.await {
            Ok(opened) => self.spawn(self.clone().run(opened, None)),
            Err(error) => {
                tracing::debug!(peer = %connection.remote_id().fmt_short(), ?error, "refused");
                let reason = match error {
                    Error::Refused(reason) => reason,
                    Error::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
                        Reason::Refused
                    }
                    // After a timeout or in an overload, the peer must not blame its secret.
                    Error::Io(_) => Reason::Closed,
                };
                let is_member =
                    matches!(reason, Reason::Replaced | Reason::SameName | Reason::NotStoring);
                self.0.stats.connections_refused.add(u64::from(!is_member));
                // It has the secret, and needs this node's greeting to say in its own log what is wrong.
                if reason == Reason::Foreign
                    && let Ok(_stream) = self.greet(&connection, self.greeting()).await
                {
                    _ = timeout(self.0.timeouts.greeting, connection.closed()).await;
                }
                let error = self.state().outages.storage_error.clone();
                match error.filter(|it| !it.is_empty() && reason == Reason::NotStoring) {
                    // Only a node that has proved its membership gets this reason.
                    Some(error) => {
                        let words = format!("{}: {error}", reason.words());
                        connection.close(VarInt::from_u32(reason as u32), words.as_bytes());
                    }
                    None => close(&connection, reason),
                }
            }
        }
    }

    fn greeting(&self) -> Greeting {
        self.state().links.greeting(Instant::now())
    }

    async fn greet(
        &self,
        connection: &Connection,
        mut greeting: Greeting,
    ) -> io::Result<SendStream> {
        greeting.proofs = self.proofs(connection);
        let mut stream = connection.open_uni().await?;
        stream.write_all(&greeting.to_packet()).await?;
        Ok(stream)
    }

    /// Reads the peer's greeting, and checks that the peer is what it says.
    async fn hear(&self, connection: &Connection) -> io::Result<(Greeting, Packets)> {
        let (greeting, stream) = read_greeting(connection.accept_uni().await?).await?;
        let (member, key) = (&greeting.member, to_key(&connection.remote_id()));
        if member.key != key || !self.admits(connection, &member.name, &greeting.proofs) {
            return Err(invalid(format!("{:?} has another secret, or the wrong key", member.name)));
        }
        connection.set_receive_window(window(self.0.log.memory_limit()));
        Ok((greeting, stream))
    }

    /// Shows a peer which secrets this node has.
    fn proofs(&self, connection: &Connection) -> Vec<[u8; 32]> {
        statement(connection, self.0.key.public())
            .map_or(Vec::new(), |it| self.0.admission.proofs(&it))
    }

    /// A node keeps its key while it runs, even if its secret changes. Earlier versions have no proofs.
    fn admits(&self, connection: &Connection, name: &str, proofs: &[[u8; 32]]) -> bool {
        let (admission, id) = (&self.0.admission, connection.remote_id());
        statement(connection, id).is_some_and(|statement| admission.is_proved(&statement, proofs))
            || admission.admits(name, &to_key(&id))
    }

    /// Replaces the secrets, and closes the connections to members that have none of the new ones.
    pub(crate) fn set_secrets(&self, secrets: impl IntoIterator<Item = Secret>) {
        self.0.admission.set_secrets(secrets);
        self.change(|links, now| links.set_secrets(self.0.admission.fingerprints(), now));
        let state = self.state();
        for wire in state.wires.values().filter(|_| self.0.admission.has_secret()) {
            let name = state.links.members().name_of(wire.peer).unwrap_or_default();
            if self.admits(&wire.connection, name, &wire.proofs) {
                wire.send(Packet::Proofs(self.proofs(&wire.connection)));
            } else {
                tracing::warn!("closing the connection to {name}, which has none of the secrets");
                close(&wire.connection, Reason::Refused);
            }
        }
    }

    /// Makes this the connection to a peer, unless there is a better one.
    fn register(
        &self,
        greeting: Greeting,
        connection: Connection,
        reader: Packets,
        is_dialer: bool,
    ) -> Result<Opened, Error> {
        let (number, proofs) = (greeting.member.number, greeting.proofs.clone());
        let (id, now) = (connection.stable_id(), Instant::now());
        let mut state = self.state();
        // The secrets may have changed since the greetings.
        if self.0.admission.has_secret()
            && !self.admits(&connection, &greeting.member.name, &proofs)
        {
            return Err(Error::Refused(Reason::Refused));
        }
        let is_dead = |old: &&Wire| {
            old.connection.remote_id() == connection.remote_id()
                && old.connection.close_reason().is_some()
        };
        if let Some(old) = state.wires.values().find(is_dead) {
            let (peer, id) = (old.peer, old.connection.stable_id());
            state.links.closed(peer, id, now);
        }
        let (name, run) = (greeting.member.name.clone(), Run::of(&greeting));
        let connected = state.links.connected(id, greeting, is_dialer, now);
        let connected = state.note_greeting(&name, run, id, connected, now);
        if connected == Err(Reason::Outdated) {
            for path in connection.paths().iter() {
                if let TransportAddr::Ip(from) = *path.remote_addr() {
                    state.outages.on_outdated(from, now);
                }
            }
        }
        let opened = connected.map(|peer| {
            let (wire, queue) = Wire::new(connection.clone(), peer, proofs);
            if is_dialer {
                wire.send(Packet::Proofs(self.proofs(&connection)));
            }
            let shared = wire.shared.clone();
            state.wires.insert(id, wire);
            let greeting = state.links.greeting(now);
            Opened { peer, connection: connection.clone(), reader, queue, shared, greeting }
        });
        self.carry_out(&mut state);
        opened.map_err(|reason| {
            tracing::debug!(%number, ?reason, "refused a connection");
            if is_dialer {
                close(&connection, reason);
            }
            Error::Refused(reason)
        })
    }

    /// Carries packets until the connection ends. The dialer has already written its greeting.
    async fn run(self, opened: Opened, writer: Option<SendStream>) {
        let Opened { peer, connection, reader, queue, shared, greeting } = opened;
        let reading = async {
            shared.is_announced.notified().await;
            self.read(peer, reader).await
        };
        let writing = async {
            let writer = match writer {
                Some(writer) => writer,
                None => self.greet(&connection, greeting).await?,
            };
            self.write(peer, queue, &shared, writer).await?;
            // The peer closes the connection when it has read everything.
            Err(connection.closed().await.into())
        };
        let result: io::Result<()> = tokio::select! {
            result = reading => result,
            result = writing => result,
            error = connection.closed() => Err(error.into()),
        };
        if let Some(ConnectionError::ApplicationClosed(reason)) = connection.close_reason()
            && reason.error_code == VarInt::from_u32(Reason::SameName as u32)
        {
            let name = self.state().links.members().me().name.clone();
            tracing::error!("another node runs as {name:?}, and the others only talk to that one");
        }
        if let Err(error) = &result {
            tracing::info!("the connection to {} has ended: {error}", self.name_of(peer));
            let is_malformed = error.kind() == io::ErrorKind::InvalidData;
            self.0.stats.packets_malformed.add(u64::from(is_malformed));
        }
        let cause = match (&result, connection.close_reason()) {
            // Reading also ends well when this node has dropped the peer.
            (Ok(()), _) if !self.state().wires.contains_key(&connection.stable_id()) => None,
            (Ok(()), _) => Some(Cause::Stopped),
            (Err(_), Some(close)) => Cause::of_close(&close),
            (Err(error), None) if error.kind() == io::ErrorKind::TimedOut => {
                Some(Cause::LocalFrozen)
            }
            (Err(error), None) => Cause::of_error(error),
        };
        self.on_closed(peer, connection.stable_id(), cause);
        close(&connection, Reason::Closed);
    }
}

/// The bytes that a node signs with its secrets. They differ for each connection and direction (RFC 5705),
/// so a proof is useless anywhere else.
fn statement(connection: &Connection, node: EndpointId) -> Option<[u8; 64]> {
    let mut statement = [0; 64];
    connection
        .export_keying_material(&mut statement, b"EXPORTER-gossiper", node.as_bytes())
        .ok()?;
    Some(statement)
}
