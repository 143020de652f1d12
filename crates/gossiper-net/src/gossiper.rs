//! The handle that applications use.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use gossiper_member::log::write::commit::Backlog;
use gossiper_member::log::{Log, MemoryUsage};
use iroh::endpoint::Connection;
use iroh::protocol::{AcceptError, ProtocolHandler, Router};
use tokio::sync::{Mutex, Semaphore, mpsc, oneshot};

use crate::admission::{Address, Secret, UnknownKey};
use crate::builder::Builder;
use crate::links::Links;
use crate::members::MemberStatus;
use crate::reading::Names;
use crate::run::Command;
use crate::stats::{Counters, Stats};
use crate::status::Board;
use crate::subscription::MessageId;
use crate::topic::{Reach, Topic};
use crate::zones::ZoneReach;

/// One node of a cluster that broadcasts messages.
///
/// Clones share the same node. It stops on [`shutdown`](Self::shutdown), or when the last clone is
/// dropped.
#[derive(Clone)]
pub struct Gossiper(pub(crate) Arc<Inner>, pub(crate) Option<Router>);

pub(crate) struct Inner {
    pub(crate) name: String,
    pub(crate) payload_max: usize,
    pub(crate) commands: mpsc::UnboundedSender<Command>,
    /// The room for messages among the commands, in bytes.
    pub(crate) queue: Arc<Semaphore>,
    /// The confirmations of a reader take turns. Its name selects one of these.
    pub(crate) confirming: [Mutex<()>; 32],
    pub(crate) links: Links,
    pub(crate) log: Log,
    pub(crate) backlog: Arc<Backlog>,
    pub(crate) board: Arc<Board>,
    pub(crate) counters: Arc<Counters>,
}

impl fmt::Debug for Gossiper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gossiper").field("name", &self.0.name).finish_non_exhaustive()
    }
}

/// The node has shut down.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the node has shut down")]
pub struct Closed;

impl Gossiper {
    /// About how much of the [budget](crate::Builder::memory_budget) the node's data takes.
    #[doc(hidden)]
    #[must_use]
    pub fn memory(&self) -> MemoryUsage {
        self.0.log.memory()
    }

    /// Returns a builder for a node.
    #[must_use]
    pub fn builder() -> Builder {
        Builder::new()
    }

    /// This node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Connects to these nodes, and reconnects whenever a connection is lost. One is enough: this
    /// node learns the others from it. A new node [waits for their values](Self::wait_for_values), and without a member
    /// that has been current, it [waits for all of them](Self::silent_seeds). A new node that has no address
    /// but its own founds a cluster, so give each node several.
    ///
    /// # Errors
    ///
    /// If an address has a name, but there is no secret to derive its key from.
    pub fn join(&self, addresses: impl IntoIterator<Item = Address>) -> Result<(), UnknownKey> {
        let addresses = Vec::from_iter(addresses);
        // A node that knows of no seed would tell its first peer that it has founded a cluster.
        self.expect_nodes_at(&addresses)?;
        self.0.links.join(addresses)
    }

    /// Replaces the secrets of a node that has [some](crate::Admission::secrets). Members that have none of
    /// the new secrets lose their connections. The other members notice nothing.
    ///
    /// To change a cluster's secret, add the new one at all nodes, and then remove the old one. A node's
    /// private key is derived from the secret, and changes only at the node's next start. Someone with the
    /// old secret can't get in with that key, but could disturb new connections to the node. So after a
    /// leak, also restart the nodes.
    pub fn set_secrets(&self, secrets: impl IntoIterator<Item = Secret>) {
        self.0.links.set_secrets(secrets);
    }

    /// Returns a topic to publish or subscribe to. Topics needn't be created.
    #[must_use]
    pub fn topic(&self, name: impl Into<Arc<str>>) -> Topic {
        Topic { gossiper: self.clone(), name: name.into(), author: None }
    }

    /// All members of the cluster, including this node.
    #[must_use]
    pub fn members(&self) -> Vec<MemberStatus> {
        self.0.links.members()
    }

    /// Waits until `count` members, including this node, have stored a message, or until `time` has
    /// passed. Members that join in the meantime count.
    pub async fn reach(&self, id: MessageId, count: usize, time: Duration) -> Reach {
        let ZoneReach { at, lacking, .. } = self.reach_zones(id, count, 0, time).await;
        Reach { at, lacking }
    }

    /// The node's counters since it started.
    ///
    /// # Errors
    ///
    /// If the node has shut down.
    pub async fn stats(&self) -> Result<Stats, Closed> {
        let (answer, stats) = oneshot::channel();
        self.command(Command::Inspect(answer))?;
        let counters = &*self.0.counters;
        let stats = stats.await.map_err(|_| Closed)?;
        let damage = self.0.log.damage();
        Ok(Stats {
            packets_dropped: stats.packets_dropped + counters.packets_dropped.total(),
            packets_malformed: counters.packets_malformed.total(),
            connections_refused: counters.connections_refused.total(),
            members_refused: counters.members_refused.total(),
            messages_unreadable: counters.messages_unreadable.total(),
            messages_repaired: damage.repaired,
            messages_damaged: damage.open,
            ..stats
        })
    }

    /// Why the node can't store messages at the moment. For example, its disk may be full.
    #[must_use]
    pub fn storage_error(&self) -> Option<Arc<io::Error>> {
        self.0.backlog.failure(Instant::now())
    }

    /// Removes this node from the member list, and shuts down. Call [`hand_over`](Self::hand_over)
    /// first, so that no message is lost. Before a restart, use [`shutdown`](Self::shutdown) instead.
    pub async fn leave(&self) {
        self.stop(true).await;
    }

    /// Stores and sends everything that is pending, and stops the node.
    pub async fn shutdown(&self) {
        self.stop(false).await;
    }

    async fn stop(&self, leaves: bool) {
        let (stopped_in, stopped) = oneshot::channel();
        if self.command(Command::Stop { stopped: stopped_in, leaves }).is_ok() {
            _ = stopped.await;
        }
        if let Some(router) = &self.1 {
            _ = router.shutdown().await;
        }
    }

    pub(crate) fn command(&self, command: Command) -> Result<(), Closed> {
        self.0.commands.send(command).map_err(|_| Closed)
    }

    pub(crate) fn names(&self) -> Names {
        let links = self.0.links.clone();
        Arc::new(move |number| links.name_of(number))
    }
}

impl ProtocolHandler for Gossiper {
    async fn accept(&self, connection: Connection) -> Result<(), AcceptError> {
        self.0.links.accept(connection).await;
        Ok(())
    }

    async fn shutdown(&self) {
        Self::shutdown(self).await;
    }
}

#[cfg(test)]
mod tests;
