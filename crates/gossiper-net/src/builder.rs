//! Sets up and starts a node.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Instant, SystemTime};
use std::{io, panic, thread};

use gossiper_member::cluster::members::{ADDRESSES_MAX, is_name};
use gossiper_member::format::zone::InvalidZone;
use gossiper_member::log::write::Writer;
use gossiper_member::log::write::commit::Worker;
use gossiper_member::model::memory_limit::MemoryLimit;
use gossiper_member::model::retention::{Retention, Retentions};
use gossiper_member::model::selection::Selection;
use gossiper_member::node::past::Past;
use gossiper_member::node::{Input, Limits, Node};
use iroh::Endpoint;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::admission::{Address, Admission, InvalidAddress, Secret, check_host, to_key};
use crate::committer::Committer;
use crate::endpoint::{OWN_INITIAL_RTT, bind, release};
use crate::folder::StoreError;
use crate::follow::PatternError;
use crate::gossiper::{Gossiper, Inner};
use crate::incoming::accept_all;
use crate::links::{Links, Me, Timeouts};
use crate::run::{Command, Stop, Task};
use crate::stats::Counters;
use crate::status::Board;
use crate::storage::{self, now, random};

/// The default of [`Builder::payload_max`].
const PAYLOAD_MAX: usize = 1 << 20;

/// How many packets from peers wait for the node.
const EVENTS_MAX: usize = 1_024;

/// Where a node keeps messages.
#[derive(Debug)]
enum Store {
    Folder(PathBuf),
    Memory,
}

/// Sets up a [`Gossiper`].
#[derive(Debug)]
pub struct Builder {
    name: Option<String>,
    zone: Option<String>,
    admission: Option<Admission>,
    store: Option<Store>,
    addresses: Vec<String>,
    payload_max: usize,
    retentions: Retentions,
    retained_patterns: Vec<(String, Retention)>,
    memory_budget: Option<u64>,
    memory_room: Option<u64>,
    memory_limit: MemoryLimit,
    merges_clusters: bool,
    limits: Limits,
    pub(crate) timeouts: Timeouts,
}

/// The reason why a node can't start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A setting is missing.
    #[error("{0}")]
    Missing(&'static str),
    /// The node's name isn't allowed.
    #[error("{0:?} can't be a node's name: use up to 64 letters, digits, `.`, `_` and `-`")]
    InvalidName(String),
    /// Other nodes wouldn't accept an address from [`Builder::advertise`].
    #[error("{0:?} can't be advertised: {1}")]
    InvalidAddress(String, #[source] InvalidAddress),
    /// The endpoint doesn't have the key that the node needs.
    #[error(
        "the endpoint's key doesn't belong to a member {0:?}: give the endpoint the key that \
         `Secret::key_for({0:?})` returns, or let your own check admit it"
    )]
    WrongKey(String),
    /// The messages on disk can't be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The system returned an error, for example when starting a thread.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The name from [`Builder::zone`] isn't allowed.
    #[error(transparent)]
    InvalidZone(InvalidZone),
    /// A pattern from [`Builder::retain_pattern`] isn't valid.
    #[error(transparent)]
    InvalidPattern(PatternError),
}

impl Builder {
    pub(crate) fn new() -> Self {
        Self {
            name: None,
            zone: None,
            admission: None,
            store: None,
            addresses: Vec::new(),
            payload_max: PAYLOAD_MAX,
            retentions: Retentions::default(),
            memory_budget: None,
            memory_room: None,
            memory_limit: MemoryLimit::default(),
            retained_patterns: Vec::new(),
            merges_clusters: false,
            limits: Limits::default(),
            timeouts: Timeouts::default(),
        }
    }

    /// The node's name, unique in the cluster. Up to 64 letters, digits, `.`, `_` and `-`.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// The node's zone: a name for its site, such as a region or a data center. Up to 64 ASCII letters,
    /// digits, `.`, `_` and `-`. You may change the zone at a restart.
    ///
    /// A message enters each zone once, and a node that catches up asks its own zone first.
    /// [`Sent::reached_zones`](crate::Sent::reached_zones) waits for several zones, and trusts their names. So a wrong zone
    /// can cost durability: with `eu` at one node and `EU` at another, a single site counts as two zones.
    #[must_use]
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = Some(zone.into());
        self
    }

    /// Which nodes belong to the cluster.
    #[must_use]
    pub fn admit(mut self, admission: Admission) -> Self {
        self.admission = Some(admission.detached());
        self
    }

    /// Connects to nodes whose data belongs to another cluster. All messages and keys of both then spread
    /// to all members, and they are one cluster from then on. Only one of the two nodes that meet needs
    /// this setting.
    ///
    /// Without this setting, a node refuses such peers, although they have the [secret](Admission::secret).
    /// A folder remembers its cluster through all changes of the secret.
    #[must_use]
    pub fn merge_clusters(mut self) -> Self {
        self.merges_clusters = true;
        self
    }

    /// Sends no direct copies of lone messages, which would hide a broken tree from a test. This is internal.
    #[doc(hidden)]
    #[must_use]
    pub fn without_copies(mut self) -> Self {
        self.limits.sends_copies = false;
        self
    }

    /// Keeps messages in this folder. The node creates it, and no other node may use it.
    #[must_use]
    pub fn store(mut self, folder: impl AsRef<Path>) -> Self {
        self.store = Some(Store::Folder(folder.as_ref().into()));
        self
    }

    /// Keeps messages in memory only. Publishing is faster, and a node that restarts gets the
    /// messages from the others. If all nodes stop, the messages are lost.
    #[must_use]
    pub fn in_memory(mut self) -> Self {
        self.store = Some(Store::Memory);
        self
    }

    /// Addresses for other nodes to dial, as `host:port`, if they differ from the endpoint's own.
    /// Only the first 16 are used.
    #[must_use]
    pub fn advertise(mut self, addresses: impl IntoIterator<Item = String>) -> Self {
        self.addresses.extend(addresses);
        self.addresses.truncate(ADDRESSES_MAX);
        self
    }

    /// The largest payload in bytes. The default is 1 MiB, and the maximum is 8 MiB. All nodes
    /// should use the same value.
    #[must_use]
    pub fn payload_max(mut self, bytes: usize) -> Self {
        self.payload_max = bytes.min(crate::channels::PAYLOAD_MAX);
        self
    }

    /// How long messages are kept in topics without a [retention of their own](Self::retain_topic).
    /// All nodes should use the same value.
    #[must_use]
    pub fn retain(mut self, retention: Retention) -> Self {
        self.retentions.default = retention;
        self
    }

    /// How long the messages of one topic are kept. The name is taken literally, and overrides every
    /// [pattern](Self::retain_pattern).
    #[must_use]
    pub fn retain_topic(mut self, topic: impl Into<String>, retention: Retention) -> Self {
        self.retentions.topics.insert(topic.into(), retention);
        self
    }

    /// How long messages are kept in each topic that matches a [pattern](Gossiper::follow), such as
    /// `audit.>`. The limits apply to each topic by itself. If several patterns match a topic, the one
    /// that was given last applies, so give `logs.>` before `logs.debug.>`.
    #[must_use]
    pub fn retain_pattern(mut self, pattern: impl Into<String>, retention: Retention) -> Self {
        self.retained_patterns.push((pattern.into(), retention));
        self
    }

    /// How many bytes the messages of all topics may have together. Beyond this limit, the node evicts the
    /// oldest messages of the largest topics, but spares the newest messages of all topics, which get about a
    /// tenth of the space. Other nodes may still have the evicted messages. On disk, plan for
    /// 1.5 times this limit, plus 230 bytes per message, plus 80 MB.
    ///
    /// [Pinned](crate::Usage) data, such as the newest value of each key, counts toward the limit but is
    /// never evicted. If pinned data takes more than half of the limit, the node still keeps other messages
    /// up to the other half, and so exceeds the limit. In that case, an [in-memory](Self::in_memory) node
    /// that has used 95% of the limit refuses writes that enlarge the topics with the most pinned data.
    /// Messages from the daemon's Redis clients can push other messages out of at most a tenth of the
    /// space.
    ///
    /// Without this limit, a node evicts messages early only when its volume or its [memory](Self::memory_room) is nearly full.
    #[must_use]
    pub fn retain_total(mut self, bytes: u64) -> Self {
        self.retentions.total = Some(bytes);
        self
    }

    /// Limits the memory for keys and for the index of messages. The default is no limit.
    ///
    /// At the limit, the node [refuses](crate::PublishError::NoMemory) new topics with keys, and new keys in large topics.
    /// Small topics share a reserve of another tenth. Publishes, overwrites, removals, and replication go on, and a folder
    /// opens whatever it holds. So give all nodes the same budget.
    #[must_use]
    pub fn memory_budget(mut self, bytes: u64) -> Self {
        self.memory_budget = Some(bytes);
        self
    }

    /// Evicts the oldest messages of the largest histories when the index grows beyond this much memory, as on a full
    /// volume. By default, a node never evicts for memory. Plan for 1.5 times this size, plus 128 MB.
    ///
    /// Keys can push messages down to half of the room. Set the [budget](Self::memory_budget) to the same size, so that
    /// the node refuses new keys from there on. A topic whose count is that of [`Retention::FOREVER`] loses nothing, and
    /// [refuses](crate::PublishError::MemoryFull) publishes instead. A node that starts with a larger index keeps its history,
    /// and evicts only as much as it takes in.
    #[must_use]
    pub fn memory_room(mut self, bytes: u64) -> Self {
        self.memory_room = Some(bytes);
        self
    }

    /// Fits the node's queues into the limit that a `source` sets for a process with so many `nodes`. The node warns if its
    /// keys outgrow `index_bytes`. This is internal.
    #[doc(hidden)]
    #[must_use]
    pub fn memory_limit(
        mut self,
        source: &'static str,
        bytes: u64,
        nodes: u16,
        index_bytes: u64,
    ) -> Self {
        self.memory_limit = MemoryLimit { bytes, nodes: nodes.max(1), source, index_bytes };
        self
    }

    /// Starts the node with an endpoint of its own, and joins these nodes. Everyone with the `secret`
    /// belongs to the cluster. The port is free again when [`shutdown`](Gossiper::shutdown) or
    /// [`leave`](Gossiper::leave) returns.
    ///
    /// This method doesn't wait for a peer, so it succeeds even if all of them are down or have another secret.
    /// [`Gossiper::statuses`] tells you when the node has the cluster's values.
    ///
    /// # Errors
    ///
    /// Like [`spawn`](Self::spawn). If the address is in use, the error is [`StartError::Io`] with the kind
    /// [`AddrInUse`](io::ErrorKind::AddrInUse).
    pub async fn start(
        mut self,
        secret: Secret,
        listen: SocketAddr,
        join: impl IntoIterator<Item = Address>,
    ) -> Result<Gossiper, StartError> {
        let key = secret.key_for(self.name.as_deref().unwrap_or_default());
        self.timeouts.initial_rtt = OWN_INITIAL_RTT;
        let endpoint = bind(key, listen, OWN_INITIAL_RTT).await?;
        self.admission.get_or_insert(Admission::secret(secret));
        let (gossiper, node) = match self.prepare(endpoint.clone()).await {
            Ok(prepared) => prepared,
            Err(error) => {
                release(endpoint).await;
                return Err(error);
            }
        };
        let joined = gossiper.join(join);
        // Unlike a lone task, a set also ends if the node panics.
        let mut acceptor = JoinSet::new();
        acceptor.spawn(accept_all(endpoint.clone(), gossiper.0.links.clone()));
        let commands = gossiper.0.commands.downgrade();
        gossiper.run(async move {
            let mut node = pin!(node);
            tokio::select! {
                biased;
                () = &mut node => {}
                _ = acceptor.join_next() => {
                    // iroh's router does the same for a node from `spawn`.
                    tracing::error!("the node shuts down, because it can no longer listen on {listen}");
                    if let Some(commands) = commands.upgrade() {
                        _ = commands.send(Command::Stop(Stop::default()));
                    }
                    node.await;
                }
            }
            acceptor.shutdown().await;
            release(endpoint).await;
        });
        if let Err(error) = joined {
            gossiper.shutdown().await;
            return Err(io::Error::other(error).into());
        }
        Ok(gossiper)
    }

    /// Starts the node on an existing endpoint. To let others connect, also spawn its
    /// [`router`](Gossiper::router). Call [`join`](Gossiper::join) first: until then, an empty node takes itself for a
    /// new cluster.
    ///
    /// The node never closes this endpoint. iroh's router does, when you shut the router down, and stops the node first.
    ///
    /// # Errors
    ///
    /// If a setting is missing or wrong, or the messages on disk can't be read.
    pub async fn spawn(self, endpoint: Endpoint) -> Result<Gossiper, StartError> {
        let (gossiper, node) = self.prepare(endpoint).await?;
        gossiper.run(node);
        Ok(gossiper)
    }

    /// Opens the store, and returns the node's handle and the future that [runs](Gossiper::run) the node.
    async fn prepare(
        mut self,
        endpoint: Endpoint,
    ) -> Result<(Gossiper, impl Future<Output = ()> + use<>), StartError> {
        let missing = StartError::Missing;
        let admission = self.admission.ok_or(missing(
            "without `admit`, no node could join: say which nodes belong to the cluster",
        ))?;
        let name = self.name.or_else(|| admission.name_of(&endpoint.id()));
        let name = name.ok_or(missing("the node has no `name`"))?;
        if !is_name(&name) {
            return Err(StartError::InvalidName(name));
        }
        let zone = self.zone.map(|it| it.parse()).transpose().map_err(StartError::InvalidZone)?;
        for (pattern, retention) in self.retained_patterns {
            let invalid = |reason| StartError::InvalidPattern(PatternError(reason));
            let selection = Selection::parse(&[pattern]).map_err(invalid)?;
            self.retentions.patterns.push((selection, retention));
        }
        for address in &self.addresses {
            check_host(address)
                .map_err(|error| StartError::InvalidAddress(address.clone(), error))?;
        }
        if !admission.admits(&name, &to_key(&endpoint.id())) {
            return Err(StartError::WrongKey(name));
        }
        let store =
            self.store.ok_or(missing("choose where messages are kept: `store` or `in_memory`"))?;
        let (retentions, memory_room, limit) =
            (self.retentions, self.memory_room, self.memory_limit);
        let own_name = name.clone();
        let open = move || -> Result<_, StartError> {
            let mut writer = match store {
                Store::Folder(folder) => storage::open_within(limit, &folder, retentions)?,
                Store::Memory => Writer::in_memory_within(limit, retentions, random(), now()),
            };
            writer.set_memory_room(memory_room);
            let past = Past::load(&mut writer, &own_name, random(), SystemTime::now())?;
            Ok((writer, past))
        };
        let opened =
            tokio::task::spawn_blocking(|| in_own_thread(open)).await.map_err(io::Error::other)?;
        let (writer, past) = opened??;

        let log = writer.log().clone();
        if let Some(bytes) = self.memory_budget {
            log.set_memory_budget(bytes);
        }
        let counters = Arc::new(Counters::default());
        let (events_in, events) = mpsc::channel(EVENTS_MAX);
        let (commands_in, commands) = mpsc::unbounded_channel();
        let (reports_in, reports) = mpsc::unbounded_channel();
        let (number, incarnation) = (past.number, past.incarnation);
        let (addresses, timeouts) = (self.addresses, self.timeouts);
        let me = Me { name: name.clone(), zone, number, incarnation, addresses, timeouts };
        let cluster = admission.cluster(&past, self.merges_clusters);
        let links = Links::start(
            endpoint,
            admission,
            me,
            past.members.clone(),
            log.clone(),
            events_in,
            counters.clone(),
        );
        links.change(|links, now| {
            links.set_cluster(cluster);
            past.resume(links, now);
        });
        let (sender, own) = (links.clone(), reports_in.clone());
        let (committer, worker) = Worker::new(
            writer,
            move |to, packet| match to == number {
                true => _ = own.send(Input::Received { from: to, packet }),
                false => _ = sender.send(to, packet),
            },
            // After the node's end, this fails and doesn't matter.
            move |gone| _ = reports_in.send(Input::Gone(gone)),
            Instant::now(),
        );
        let mut node = in_own_thread(|| {
            Node::new(&past, log.clone(), committer, self.limits, Box::new(random), now())
        })?;
        links.with_members(|members| node.store_members(members));
        let backlog = node.backlog().clone();
        let board = Arc::new(Board::new(node.status()));
        let task = Task {
            node,
            links: links.clone(),
            committer: Committer::start(worker, links.end_token())?,
            board: board.clone(),
            handled: Instant::now(),
        };
        let inner = Inner {
            name,
            payload_max: self.payload_max,
            commands: commands_in,
            confirming: Default::default(),
            queue: Arc::new(Semaphore::new(limit.calls_bytes())),
            links,
            log,
            backlog,
            board,
            counters,
            stopped: CancellationToken::new(),
        };
        let gossiper = Gossiper(Arc::new(inner));
        gossiper.follow_seeds();
        Ok((gossiper, task.run(events, commands, reports)))
    }
}

/// Builds a part of the index in a thread that ends afterwards.
///
/// Allocators return freed memory to the heap of the thread that has allocated it. If that thread stayed idle, new messages
/// could never use the memory of the messages that the start has loaded.
fn in_own_thread<T: Send>(build: impl FnOnce() -> T + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let thread =
            thread::Builder::new().name("gossiper-start".into()).spawn_scoped(scope, build)?;
        Ok(thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload)))
    })
}
