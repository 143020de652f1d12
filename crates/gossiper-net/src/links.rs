//! The connections to other members.
//!
//! [`gossiper_member::cluster::links`] decides which there are. Here, they are opened, used, and closed. Each
//! has one stream in each direction. No task holds the lock while waiting.

mod addresses;
pub(crate) mod cause;
pub(crate) mod cluster_ids;
mod connect;
mod distances;
mod health;
mod knock;
mod lookup;
pub(crate) mod outages;
mod packets;
mod peer;
mod seeds;
#[cfg(test)]
mod tests;
mod timeouts;

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use gossiper_core::NodeId;
use gossiper_member::cluster::links::{self, Output, Reason};
use gossiper_member::cluster::members::{Key, Member, Members};
use gossiper_member::format::zone::Zone;
use gossiper_member::log::Log;
use gossiper_member::node::{Found, Input};
use iroh::endpoint::{Connection, VarInt};
use iroh::{Endpoint, SecretKey, Watcher};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use self::addresses::advertised;
use self::cluster_ids::ClusterIds;
use self::outages::Outages;
use self::peer::Wire;
use self::seeds::Seeds;
pub(crate) use self::timeouts::Timeouts;
use crate::admission::{Address, Admission, UnknownKey, to_key};
use crate::freezes::Freezes;
use crate::gossiper::Closed;
use crate::members::MemberStatus;
use crate::packet::Packet;
use crate::stats::Counters;

/// How many unknown nodes may be at their greeting.
const GREETINGS_MAX: usize = 256;

/// This node.
#[derive(Clone, Debug)]
pub(crate) struct Me {
    pub(crate) name: String,
    pub(crate) zone: Option<Zone>,
    pub(crate) number: NodeId,
    /// Identifies this start. It must be higher than at the last start.
    pub(crate) incarnation: u64,
    /// `host:port`, where other nodes can reach this one. If empty, the endpoint's own addresses.
    pub(crate) addresses: Vec<String>,
    pub(crate) timeouts: Timeouts,
}

/// News for the node. While the permit of a packet is held, the inbox has less room for others.
pub(crate) type LinkEvent = (Input, Option<OwnedSemaphorePermit>);

/// The connections to other members. They are closed when the receiver of the events is dropped.
#[derive(Clone)]
pub(crate) struct Links(Arc<Inner>);

struct Inner {
    /// `None` after the node's end. Each clone of an endpoint keeps its port bound, and the application's handles
    /// may outlive the node.
    endpoint: Mutex<Option<Endpoint>>,
    /// The endpoint's key.
    key: SecretKey,
    timeouts: Timeouts,
    admission: Admission,
    log: Log,
    events: mpsc::Sender<LinkEvent>,
    /// The memory for the packets among those events. Peers get it in the order in which they ask, one packet at a time.
    inbox: Arc<Semaphore>,
    stats: Arc<Counters>,
    state: Mutex<State>,
    /// There may be new events, or another time to wake up.
    has_changed: watch::Sender<()>,
    cluster_ids: watch::Sender<ClusterIds>,
    greetings: Semaphore,
    /// The turns to say who is at this node's address.
    echoes: Arc<Semaphore>,
    freezes: Freezes,
    end: CancellationToken,
}

struct State {
    links: links::Links,
    /// By [`Connection::stable_id`].
    wires: HashMap<usize, Wire>,
    /// The nodes that have knocked, and are being dialed.
    callers: HashSet<(Key, SocketAddr)>,
    seeds: Seeds,
    outages: Outages,
}

impl Links {
    /// `stored` is the member list from before a restart.
    pub(crate) fn start(
        endpoint: Endpoint,
        admission: Admission,
        me: Me,
        stored: Vec<Member>,
        log: Log,
        events: mpsc::Sender<LinkEvent>,
        stats: Arc<Counters>,
    ) -> Self {
        let Me { name, zone, number, incarnation, addresses: given, timeouts } = me;
        let addresses = advertised(&given, &endpoint.addr());
        let has_zone = zone.is_some();
        let me = Member::new(name, number, to_key(&endpoint.id()), addresses).in_zone(zone);
        // Without randomness, nodes only dial each other at the same time more often.
        let seed = getrandom::u64().unwrap_or(incarnation);
        let links = links::Links::new(me, incarnation, stored, seed, Instant::now());
        let outages = Outages::new(&links.greeting(Instant::now()), Instant::now());
        let links = Self(Arc::new(Inner {
            key: endpoint.secret_key().clone(),
            endpoint: Mutex::new(Some(endpoint)),
            timeouts,
            admission,
            inbox: Arc::new(Semaphore::new(log.memory_limit().inbox_bytes())),
            log,
            events,
            stats,
            state: Mutex::new(State {
                links,
                wires: HashMap::new(),
                callers: HashSet::new(),
                seeds: Seeds::default(),
                outages,
            }),
            has_changed: watch::Sender::new(()),
            cluster_ids: watch::Sender::default(),
            greetings: Semaphore::new(GREETINGS_MAX),
            echoes: Arc::new(Semaphore::new(knock::ECHOES_MAX)),
            freezes: Freezes::new(Instant::now()),
            end: CancellationToken::new(),
        }));
        links.spawn_essential(links.clone().announce());
        links.spawn_essential(links.clone().wake_up());
        links.spawn(links.freezes().clone().watch());
        links.spawn(links.clone().follow_endpoint(given));
        if !has_zone {
            links.spawn(links.clone().suggest_zones());
        }
        links
    }

    pub(crate) fn freezes(&self) -> &Freezes {
        &self.0.freezes
    }

    pub(crate) fn timeouts(&self) -> Timeouts {
        self.0.timeouts
    }

    /// The endpoint, until the node has ended.
    pub(crate) fn endpoint(&self) -> io::Result<Endpoint> {
        let endpoint = self.0.endpoint.lock().unwrap_or_else(PoisonError::into_inner);
        endpoint.clone().ok_or_else(|| io::Error::other(Closed))
    }

    /// The addresses on which the node listens. After its end, there are none.
    fn bound_sockets(&self) -> Vec<SocketAddr> {
        self.endpoint().map(|endpoint| endpoint.bound_sockets()).unwrap_or_default()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().expect("no task panics while it holds the lock")
    }

    /// Changes the links, and does what follows from it.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut links::Links, Instant) -> T) -> T {
        let mut state = self.state();
        let result = change(&mut state.links, Instant::now());
        self.carry_out(&mut state);
        result
    }

    fn carry_out(&self, state: &mut State) {
        for output in state.links.outputs() {
            match output {
                Output::Dial { key, hosts } => self.spawn(self.clone().dial(key, hosts)),
                Output::Close { connection, reason } => {
                    if let Some(wire) = state.wires.remove(&connection) {
                        close(&wire.connection, reason);
                    }
                }
                Output::Need { to, is_needed } => {
                    _ = state.wire(to).map(|wire| wire.send(Packet::Need(is_needed)))
                }
                Output::Identity { to, identity } => {
                    _ = state.wire(to).map(|wire| wire.send(Packet::Identity(identity)))
                }
                Output::Tell { to, members } => {
                    if let Some(wire) = state.wire(to) {
                        wire.tell(members);
                    }
                }
            }
        }
        self.update_cluster_ids(state.links.members());
        self.0.has_changed.send_replace(());
    }

    /// Runs a task until the connections are closed for good.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.0.end.clone().run_until_cancelled_owned(task));
    }

    /// Runs a task without which the node would never reach a peer again. If the task panics, the node ends.
    pub(crate) fn spawn_essential(&self, task: impl Future<Output = ()> + Send + 'static) {
        let ends_node = self.end_token().drop_guard();
        self.spawn(async move {
            let _ends_node = ends_node;
            task.await;
        });
    }

    /// Is canceled when the node has ended. Canceling it ends the node at once.
    pub(crate) fn end_token(&self) -> CancellationToken {
        self.0.end.clone()
    }

    /// Queues a packet for a peer. It never waits. Returns `false` if there is no connection, or if
    /// the peer reads too slowly; the core sends such messages again.
    pub(crate) fn send(&self, to: NodeId, packet: Packet) -> bool {
        let state = self.state();
        let Some(wire) = state.wire(to) else { return false };
        let is_sent = wire.send(packet);
        self.0.stats.packets_dropped.add(u64::from(!is_sent));
        is_sent
    }

    /// See [`links::Links::join`].
    pub(crate) fn join(&self, addresses: Vec<Address>) -> Result<(), UnknownKey> {
        let keys = addresses.iter().map(|address| self.0.admission.key_at(address));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        for (key, address) in keys.into_iter().zip(addresses) {
            let host = address.host.clone();
            match key {
                Some(key) => {
                    self.change(|links, now| links.join_as(address.name(), key, host, now))
                }
                None => self.spawn(self.clone().discover(host)),
            }
        }
        Ok(())
    }

    /// All members, with this node.
    pub(crate) fn members(&self) -> Vec<MemberStatus> {
        self.state().links.members().status().map(MemberStatus::from).collect()
    }

    /// How many members are up, with this node.
    pub(crate) fn count_up(&self) -> usize {
        self.with_members(|members| members.status().filter(|member| member.is_up).count())
    }

    /// Whether a member is this node, or a connected peer.
    pub(crate) fn can_ask(&self, member: NodeId) -> bool {
        self.state().links.can_ask(member)
    }

    /// The name of the member that has or had this number, even if it has left.
    pub(crate) fn name_of(&self, number: NodeId) -> Arc<str> {
        match self.state().links.members().name_of(number) {
            Some(name) => name.into(),
            None => number.to_string().into(),
        }
    }

    /// A receiver that hears when the members may have changed, and a token for the node's end.
    pub(crate) fn watch(&self) -> (watch::Receiver<()>, CancellationToken) {
        (self.0.has_changed.subscribe(), self.0.end.clone())
    }

    pub(crate) fn with_members<T>(&self, read: impl FnOnce(&Members) -> T) -> T {
        read(self.state().links.members())
    }

    /// Whether the node has other members, or seeds other than itself.
    pub(crate) fn has_peers_or_seeds(&self) -> bool {
        self.with_members(Members::count) > 1
            || self.seeds().iter().any(|seed| seed.found != Found::OnlyThisNode)
    }

    /// Removes this node from the member list, and [closes](Self::close) all connections.
    pub(crate) async fn leave(&self, time: Duration) {
        self.close_all(true, time).await;
    }

    /// Closes all connections when the peers have everything that waits, or after this time. This node remains a member.
    pub(crate) async fn close(&self, time: Duration) {
        self.close_all(false, time).await;
    }

    async fn close_all(&self, leaves: bool, time: Duration) {
        let wires: Vec<Wire> = {
            // Under one lock, so that the node accepts no connection after it has left.
            let mut state = self.state();
            if leaves {
                state.links.leave(Instant::now());
                self.carry_out(&mut state);
            }
            state.links.close();
            state.wires.drain().map(|(_, wire)| wire).collect()
        };
        self.0.has_changed.send_replace(());
        // A connection ends when one side has read the other's last packet, so even a new one must be read.
        wires.iter().for_each(|wire| wire.shared.is_announced.notify_one());
        // Without their queues, the writers finish.
        let connections: Vec<Connection> = wires.into_iter().map(|wire| wire.connection).collect();
        let closed = async {
            for connection in &connections {
                connection.closed().await;
            }
        };
        _ = timeout(time, closed).await;
        self.end();
    }

    /// Ends all tasks at once, and lets go of the endpoint without closing it.
    pub(crate) fn end(&self) {
        self.0.end.cancel();
        self.0.endpoint.lock().unwrap_or_else(PoisonError::into_inner).take();
    }

    /// Tells the node what has changed. Only this task does, so the events are in order. A slow node
    /// misses only what is over.
    async fn announce(self) {
        let mut has_changed = self.0.has_changed.subscribe();
        while !self.0.events.is_closed() {
            let events = self.state().links.events();
            for event in events {
                _ = self.0.events.send((Input::Member(event), None)).await;
            }
            self.state().admit_packets();
            tokio::select! {
                _ = has_changed.changed() => {}
                () = self.0.events.closed() => {}
            }
        }
        self.close(self.0.timeouts.close).await;
    }

    /// Does what is due.
    async fn wake_up(self) {
        let mut has_changed = self.0.has_changed.subscribe();
        loop {
            has_changed.borrow_and_update();
            let at = self.state().links.next_wakeup();
            tokio::select! {
                _ = has_changed.changed() => {}
                () = sleep_until(at.into()) => self.change(links::Links::wake_up),
            }
        }
    }

    /// Tells the other members when this node's addresses change.
    async fn follow_endpoint(self, given: Vec<String>) {
        let Ok(mut watcher) = self.endpoint().map(|it| it.watch_addr()) else { return };
        let mut latest = Ok(watcher.get());
        while let Ok(own) = latest {
            self.change(|links, now| links.set_addresses(advertised(&given, &own), now));
            latest = watcher.updated().await;
        }
    }

    /// Takes in member records from a peer.
    fn learn(&self, from: NodeId, mut records: Vec<Member>) {
        let count = records.len();
        records.retain(|record| {
            if self.0.admission.has_secret() {
                // The key may be from an earlier secret. A connection shows whether it has one.
                return true;
            }
            // An application's own check may take its time, so it doesn't get the lock.
            let is_news = self.state().links.members().is_news(record);
            !is_news || self.0.admission.admits(&record.name, &record.key)
        });
        let strangers = count - records.len();
        let refused = self.change(|links, now| links.learn(from, records, now));
        self.0.stats.members_refused.add((strangers + refused) as u64);
    }
}

impl State {
    /// Lets packets come from the members that the node knows to be up.
    fn admit_packets(&self) {
        let announced = self.links.announced().filter_map(|id| self.wires.get(&id));
        announced.for_each(|wire| wire.shared.is_announced.notify_one());
    }

    fn wire(&self, to: NodeId) -> Option<&Wire> {
        self.wires.get(&self.links.connection_to(to)?)
    }
}

fn close(connection: &Connection, reason: Reason) {
    connection.close(VarInt::from_u32(reason as u32), reason.words().as_bytes());
}
