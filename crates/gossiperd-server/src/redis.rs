//! The backplane: the pub/sub part of the Redis protocol, on a port of its own.
//!
//! ```text
//! connection.rs ─▶ parse.rs ─▶ session.rs ─▶ the node ─▶ fan_out.rs
//!  TCP and TLS                     │  └─▶ subscriptions.rs ◀──┤
//!                                  └────▶ outlet.rs ◀─────────┘
//! ```
//!
//! Each connection has a task, which runs its commands. One task per node delivers all messages, and
//! writes them to the subscribers' sockets itself. Tokens, TLS, memory, and file descriptors are shared
//! with the HTTP server.

mod arrival;
mod budget;
mod commands;
mod connection;
mod effort;
mod fan_out;
mod glob;
mod held;
mod outlet;
mod parse;
mod refusals;
mod reply;
mod session;
mod subscriptions;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossiper_net::Gossiper;
use gossiper_net::channels::{Freeze, Freezes};
use tokio::net::TcpListener;
use tokio::sync::{SetOnce, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::arrival::Arrival;
use self::budget::Budget;
use self::effort::Meter;
use self::refusals::Refusals;
use self::subscriptions::Subscriptions;
use crate::cli::RedisArgs;
use crate::connections::{self, CROWDED, GRACE, Warning};
use crate::essential::essential;
use crate::guard::Guard;
use crate::outage::Outage;
use crate::redis_counters::{Counters, Cut};

/// A message needs this much time left, or a quarter of the maximum age. Otherwise, one that reaches the
/// node just in time would become too old in the outlets, and disconnect healthy subscribers.
const DELIVERY_TIME: Duration = Duration::from_secs(1);
/// For this long after a freeze, the node works off what has piled up.
const THAWED_FOR: Duration = Duration::from_secs(5);

/// The state that all connections of a port share.
struct Shared {
    http: Arc<connections::Shared>,
    guard: Guard,
    address: SocketAddr,
    /// How old a message may be when a subscriber gets it, and how long a channel's messages live.
    max_age: Duration,
    /// The largest message that a client may publish, in bytes.
    payload_max: usize,
    /// Is set once the node has started.
    node: SetOnce<Arc<Node>>,
    /// In the order of [`Cut::ALL`].
    cut_warnings: [Warning; Cut::ALL.len()],
    size_warning: Warning,
    refusals: Refusals,
}

impl Shared {
    fn counters(&self) -> &Counters {
        &self.http.counters.redis
    }

    /// A message that reaches the node at this age is dropped.
    fn arrival_age_max(&self) -> Duration {
        self.max_age - DELIVERY_TIME.min(self.max_age / 4)
    }

    /// `None` while the node starts.
    fn freezes(&self) -> Option<&Freezes> {
        Some(self.node.get()?.gossiper.freezes())
    }

    /// The freeze that is to blame if a message is too old now.
    fn recent_freeze(&self) -> Option<Freeze> {
        self.freezes()?.within(THAWED_FOR, Instant::now())
    }
}

struct Node {
    gossiper: Gossiper,
    subscriptions: Arc<Subscriptions>,
    outage: Outage,
}

pub(crate) struct Server {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    /// Each connection has a receiver until it has sent its last reply.
    stopping: watch::Sender<()>,
}

impl Server {
    /// Listens. Clients wait until it gets its [node](Self::serve).
    pub(crate) fn start(
        address: SocketAddr,
        args: &RedisArgs,
        http: &connections::Server,
        guard: Guard,
    ) -> io::Result<Self> {
        let listener = connections::bind(address)?;
        let shared = Arc::new(Shared {
            http: http.shared().clone(),
            guard,
            address: listener.local_addr()?,
            max_age: args.redis_max_age,
            payload_max: args.redis_max_payload,
            node: SetOnce::new(),
            cut_warnings: Default::default(),
            size_warning: Warning::default(),
            refusals: Refusals::default(),
        });
        let (mut tasks, stopping) = (JoinSet::new(), watch::Sender::new(()));
        tasks.spawn(essential(
            "the Redis listener",
            accept(listener, shared.clone(), stopping.clone()),
        ));
        Ok(Self { shared, tasks, stopping })
    }

    pub(crate) fn url(&self) -> String {
        let scheme = if self.shared.http.settings.tls.is_some() { "rediss" } else { "redis" };
        format!("{scheme}://{}", self.shared.address)
    }

    pub(crate) fn serve(&mut self, gossiper: Gossiper) {
        let subscriptions = Arc::new(Subscriptions::new(Meter::new(self.shared.guard.clone())));
        gossiper.set_subscribers(subscriptions.clone());
        let node =
            Arc::new(Node { outage: Outage::new(gossiper.clone()), gossiper, subscriptions });
        _ = self.shared.node.set(node.clone());
        self.tasks.spawn(async move {
            tokio::join!(node.outage.watch(), node.disconnect_at_outages());
        });
    }

    /// Closes the port, and gives the connections a moment to send the replies that they owe.
    pub(crate) async fn stop(mut self) {
        self.tasks.shutdown().await;
        self.stopping.send_replace(());
        _ = timeout(GRACE, self.stopping.closed()).await;
    }
}

impl Node {
    /// Subscribers can't learn that they miss messages, except by losing their connection.
    ///
    /// SUBSCRIBE succeeds meanwhile. Clients renew a subscription after a lost connection, but forget one
    /// that was refused, and would stay deaf after the outage.
    async fn disconnect_at_outages(&self) {
        loop {
            self.outage.wait().await;
            self.subscriptions.cut_all(Cut::Outage);
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>, stopping: watch::Sender<()>) {
    let (warning, mut arrival) = (Warning::default(), Arrival::default());
    for id in 1..=u64::MAX {
        let client = connections::next_client(&listener, &shared.http, &warning);
        let (stream, peer) = arrival.watch(&shared, || arrival::is_empty(&listener), client).await;
        if connections::is_in_reserve(&stream) {
            if warning.is_due() {
                tracing::warn!("{CROWDED}");
            }
            // Clients only retry after exactly these words. A new socket always has room for them.
            _ = socket2::SockRef::from(&stream).send(b"-ERR max number of clients reached\r\n");
            continue;
        }
        let budget = Budget::open(shared.clone(), id, peer).await;
        tokio::spawn(connection::serve(stream, arrival, budget, stopping.subscribe()));
    }
}
