//! Which of this node's connections subscribe to what.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::{Bytes, BytesMut};
use gossiper_net::channels::{Door, HASHED, Kind, Subscribers, TailHandle, TopicFilter, topic_of};
use tokio::sync::watch;

use super::Cut;
use super::effort::Meter;
use super::glob::{self, Globs};
use super::outlet::{Frame, Outlet};
use super::reply::{Protocol, Reply};
use crate::memory::{Account, Lease};

/// The memory of one more subscriber of an audience: its entries there and in its connection's names.
const SUBSCRIPTION_BYTES: usize = 150;

/// Each change takes effect together with its reply, and each delivery is queued under the same lock. So no
/// message comes before the reply to SUBSCRIBE, or after the one to UNSUBSCRIBE.
///
/// Publishers and the fan-out only read, so they don't wait for each other. No one writes to a socket
/// while it holds the lock.
pub(super) struct Subscriptions {
    table: RwLock<Table>,
    pub(super) meter: Meter,
}

#[derive(Default)]
pub(super) struct Table {
    /// By topic. As in Redis, sharded channels are a namespace of their own.
    channels: BTreeMap<Box<str>, Audience>,
    shards: BTreeMap<Box<str>, Audience>,
    patterns: Globs<Audience>,
    /// The connections that have a subscription, by their ids.
    listeners: BTreeMap<u64, Arc<Outlet>>,
    /// These, and the open connections that have had one. Only they can hold messages.
    receivers: BTreeMap<u64, Arc<Outlet>>,
    /// The memory of each token's subscriptions. A token pays once for each audience that it is in, so no token
    /// pays for those that only others keep.
    leases: BTreeMap<Account, Lease>,
    /// Exists while the fan-out runs, which it does at least while there are listeners.
    pub(super) progress: Option<Progress>,
}

/// The subscribers of one channel, or those of a pattern that have the same token. There is at least one.
pub(super) struct Audience {
    pub(super) name: Bytes,
    /// A push up to its channel, for each protocol.
    pub(super) heads: [Arc<Frame>; 2],
    pub(super) outlets: BTreeMap<u64, Arc<Outlet>>,
    /// How many of them each token has, if it has any.
    tokens: Vec<(Account, u32)>,
}

/// How far the fan-out is.
pub(super) struct Progress {
    pub(super) tail: TailHandle,
    /// All messages with lower serial numbers are in the outlets.
    pub(super) queued: watch::Receiver<u64>,
}

impl Subscriptions {
    pub(super) fn new(meter: Meter) -> Self {
        Self { table: RwLock::default(), meter }
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, Table> {
        self.table.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the messages that the node has now are in their subscribers' outlets.
    pub(super) async fn settle(&self) {
        let progress = self.read().progress.as_ref().map(|it| (it.tail.end(), it.queued.clone()));
        if let Some((end, mut queued)) = progress {
            _ = queued.wait_for(|&queued| queued >= end).await;
        }
    }

    pub(super) fn receivers(&self) -> Vec<Arc<Outlet>> {
        self.read().receivers.values().cloned().collect()
    }

    pub(super) fn cut_all(&self, cut: Cut) {
        let listeners = Vec::from_iter(self.read().listeners.values().cloned());
        for outlet in listeners {
            outlet.cut(cut);
        }
    }

    /// The same for the subscribers that may have missed a message in any of very many topics.
    pub(super) fn cut_crowd(&self, crowd: &TopicFilter, cut: Cut) {
        let table = self.read();
        let channels =
            table.channels.iter().chain(&table.shards).filter(|(topic, _)| crowd.may_have(topic));
        // A hashed topic doesn't show its channel, so any pattern may match.
        let has_hashed = crowd.may_have_prefix(HASHED.as_bytes());
        let patterns = table
            .patterns
            .values()
            .filter(|it| has_hashed || crowd.may_have_prefix(&glob::prefix(&it.name)));
        let audiences = channels.map(|(_, audience)| audience).chain(patterns);
        let outlets = Vec::from_iter(audiences.flat_map(|it| it.outlets.values()).cloned());
        drop(table);
        for outlet in outlets {
            outlet.cut(cut);
        }
    }
}

impl Table {
    /// The memory that a new subscription of a token would take.
    pub(super) fn cost(&self, account: Account, kind: Kind, name: &[u8]) -> usize {
        let has_token = |audience: &Audience| audience.tokens.iter().any(|it| it.0 == account);
        let is_paid = match kind {
            Kind::Channel => self.channels.get(&*topic_of(name)).is_some_and(has_token),
            Kind::Shard => self.shards.get(&*topic_of(name)).is_some_and(has_token),
            Kind::Pattern => self.patterns.get(name).any(has_token),
        };
        memory(kind, name, !is_paid)
    }

    /// Adds a subscription that the connection doesn't have yet, and takes its [cost](Self::cost) from `room`. Returns
    /// the name, whose bytes all subscribers share, or `None` if the token has [too many patterns](glob::ALIKE_MAX)
    /// like this one.
    pub(super) fn add(
        &mut self,
        account: Account,
        kind: Kind,
        name: &[u8],
        outlet: &Arc<Outlet>,
        room: &mut Lease,
    ) -> Option<Bytes> {
        let name = Bytes::copy_from_slice(name);
        let new = || Audience::new(kind, name.clone());
        let audience = match kind {
            Kind::Channel => self.channels.entry(topic_of(&name).into()).or_insert_with(new),
            Kind::Shard => self.shards.entry(topic_of(&name).into()).or_insert_with(new),
            Kind::Pattern => self.patterns.get_or_insert(account, &name, new)?,
        };
        let bytes = memory(kind, &name, audience.join(account, outlet));
        if room.bytes() < bytes {
            // The token's last other subscriber has left since the room was reserved.
            room.settle(bytes);
        }
        let lease = self.leases.entry(account).or_insert_with(|| room.split(0));
        lease.merge(room.split(bytes));
        self.listeners.insert(outlet.client.id, outlet.clone());
        self.receivers.insert(outlet.client.id, outlet.clone());
        Some(audience.name.clone())
    }

    /// `is_last` says that the connection has no other subscription.
    pub(super) fn remove(
        &mut self,
        account: Account,
        kind: Kind,
        name: &[u8],
        id: u64,
        is_last: bool,
    ) {
        if is_last {
            self.listeners.remove(&id);
        }
        let mut freed = 0;
        let mut leave = |audience: &mut Audience| {
            freed = memory(kind, name, audience.leave(account, id));
            audience.outlets.is_empty()
        };
        if kind == Kind::Pattern {
            self.patterns.remove_if(account, name, leave);
        } else {
            let by_topic = if kind == Kind::Shard { &mut self.shards } else { &mut self.channels };
            let topic = topic_of(name);
            if by_topic.get_mut(&*topic).is_some_and(&mut leave) {
                by_topic.remove(&*topic);
            }
        }
        if let Some(lease) = self.leases.get_mut(&account) {
            lease.settle(lease.bytes() - freed);
            if lease.bytes() == 0 {
                self.leases.remove(&account);
            }
        }
    }

    /// Forgets a connection that has ended, and has no subscriptions left.
    pub(super) fn forget(&mut self, id: u64) {
        debug_assert!(!self.listeners.contains_key(&id));
        self.receivers.remove(&id);
    }

    pub(super) fn has_listeners(&self) -> bool {
        !self.listeners.is_empty()
    }

    /// Calls `found` with each audience of a message. Patterns need the name of its channel.
    pub(super) fn find<'a>(
        &'a self,
        meter: &Meter,
        door: Door,
        topic: &str,
        channel: Option<&[u8]>,
        mut found: impl FnMut(&'a Audience),
    ) {
        if door != Door::Shard {
            if let Some(audience) = self.channels.get(topic) {
                found(audience);
            }
            if let Some(channel) = channel {
                self.find_patterns(meter, topic, channel, &mut found);
            }
        }
        if door != Door::Channel
            && let Some(audience) = self.shards.get(topic)
        {
            found(audience);
        }
    }

    /// If a token has no time left to compare a pattern, its subscribers are disconnected rather than skipped.
    /// It pays nothing for a topic that they may not read.
    fn find_patterns<'a>(
        &'a self,
        meter: &Meter,
        topic: &str,
        channel: &[u8],
        mut found: impl FnMut(&'a Audience),
    ) {
        let mut efforts = BTreeMap::new();
        self.patterns.candidates(channel, |account, patterns| {
            let mut outlets = patterns.values().flat_map(|audience| audience.outlets.values());
            if meter.has_tokens() && !outlets.any(|outlet| outlet.may_read(topic)) {
                return;
            }
            let effort = efforts.entry(account).or_insert_with(|| meter.effort(account, channel));
            for (pattern, audience) in patterns {
                match glob::matches(pattern, channel, |steps| effort.spend(steps)) {
                    Some(true) => found(audience),
                    Some(false) => {}
                    None => audience.outlets.values().for_each(|outlet| outlet.cut(Cut::Costly)),
                }
            }
        });
    }

    /// The connections that could have got a message of a topic, if they may read it.
    pub(super) fn concerned(&self, meter: &Meter, topic: &str) -> Vec<Arc<Outlet>> {
        // A hashed topic doesn't show its channel, so any pattern may match.
        let channel = Some(topic.as_bytes()).filter(|name| topic_of(name) == topic);
        let mut outlets = Vec::new();
        let mut add = |audience: &Audience| outlets.extend(audience.outlets.values().cloned());
        self.find(meter, Door::Topic, topic, channel, &mut add);
        if channel.is_none() {
            self.patterns.values().for_each(add);
        }
        outlets
    }
}

impl Audience {
    fn new(kind: Kind, name: Bytes) -> Self {
        let heads = Protocol::ALL.map(|protocol| {
            let mut bytes = BytesMut::new();
            let mut head = Reply::new(&mut bytes, protocol);
            match kind {
                Kind::Channel => head.push(3).bulk("message"),
                Kind::Shard => head.push(3).bulk("smessage"),
                Kind::Pattern => head.push(4).bulk("pmessage").bulk(&name),
            };
            Arc::new(Frame::Head(bytes))
        });
        Self { name, heads, outlets: BTreeMap::new(), tokens: Vec::with_capacity(1) }
    }

    /// Returns whether the subscriber is the first of its token.
    fn join(&mut self, account: Account, outlet: &Arc<Outlet>) -> bool {
        self.outlets.insert(outlet.client.id, outlet.clone());
        if let Some((_, count)) = self.tokens.iter_mut().find(|it| it.0 == account) {
            *count += 1;
            return false;
        }
        self.tokens.push((account, 1));
        true
    }

    /// Returns whether the subscriber was the last of its token.
    fn leave(&mut self, account: Account, id: u64) -> bool {
        self.outlets.remove(&id);
        let tokens = self.tokens.len();
        self.tokens.retain_mut(|(token, count)| {
            *count -= u32::from(*token == account);
            *count > 0
        });
        self.tokens.len() < tokens
    }
}

/// The most that a subscription takes, with or without its audience. A pattern can have three maps of its own in the
/// index, and is in each of its heads.
fn memory(kind: Kind, name: &[u8], with_audience: bool) -> usize {
    let audience = match kind {
        _ if !with_audience => 0,
        Kind::Channel | Kind::Shard => 800 + 2 * name.len(),
        Kind::Pattern => 2_900 + 8 * name.len(),
    };
    SUBSCRIPTION_BYTES + audience
}

impl Subscribers for Subscriptions {
    fn count(&self, kind: Kind, name: &[u8]) -> u64 {
        let (topic, table) = (topic_of(name), self.read());
        let count = |audience: &Audience| audience.outlets.len() as u64;
        match kind {
            Kind::Channel => table.channels.get(&*topic).map_or(0, count),
            Kind::Shard => table.shards.get(&*topic).map_or(0, count),
            Kind::Pattern => table.patterns.get(name).map(count).sum(),
        }
    }

    /// This runs in the node's task, so it compares only the glob's prefix. The asker applies the rest,
    /// and drops the names that come twice.
    fn names(&self, kind: Kind, glob: Option<&[u8]>, max: usize) -> Vec<Bytes> {
        let (prefix, table) = (glob::prefix(glob.unwrap_or_default()), self.read());
        let audiences: &mut dyn Iterator<Item = &Audience> = match kind {
            Kind::Channel => &mut table.channels.values(),
            Kind::Shard => &mut table.shards.values(),
            Kind::Pattern => &mut table.patterns.values(),
        };
        let names = audiences.map(|it| &it.name).filter(|name| name.starts_with(&prefix));
        names.take(max).cloned().collect()
    }
}
