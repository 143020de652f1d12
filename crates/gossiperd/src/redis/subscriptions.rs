//! Which of this node's connections subscribe to what.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::{Bytes, BytesMut};
use gossiper_net::channels::{Door, Kind, Subscribers, TailHandle, topic_of};
use tokio::sync::watch;

use super::Cut;
use super::glob::{self, Globs};
use super::outlet::{Frame, Outlet};
use super::reply::{Protocol, Reply};

/// Each change takes effect together with its reply, and each delivery is queued under the same lock. So no
/// message comes before the reply to SUBSCRIBE, or after the one to UNSUBSCRIBE.
///
/// Publishers and the fan-out only read, so they don't wait for each other. No one writes to a socket
/// while it holds the lock.
#[derive(Default)]
pub(super) struct Subscriptions(RwLock<Table>);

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
    /// Exists while the fan-out runs, which it does at least while there are listeners.
    pub(super) progress: Option<Progress>,
}

/// The subscribers of one channel or pattern. There is at least one.
pub(super) struct Audience {
    pub(super) name: Bytes,
    /// A push up to its channel, for each protocol.
    pub(super) heads: [Arc<Frame>; 2],
    pub(super) outlets: BTreeMap<u64, Arc<Outlet>>,
}

/// How far the fan-out is.
pub(super) struct Progress {
    pub(super) tail: TailHandle,
    /// All messages with lower serial numbers are in the outlets.
    pub(super) queued: watch::Receiver<u64>,
}

impl Subscriptions {
    pub(super) fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, Table> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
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
}

impl Table {
    /// Returns false if the node has [too many patterns](glob::ALIKE_MAX) like this one.
    #[must_use]
    pub(super) fn add(&mut self, kind: Kind, name: &Bytes, outlet: &Arc<Outlet>) -> bool {
        let new = || Audience::new(kind, name.clone());
        let audience = match kind {
            Kind::Channel => Some(self.channels.entry(topic_of(name).into()).or_insert_with(new)),
            Kind::Shard => Some(self.shards.entry(topic_of(name).into()).or_insert_with(new)),
            Kind::Pattern => self.patterns.get_or_insert(name, new),
        };
        let Some(audience) = audience else { return false };
        audience.outlets.insert(outlet.client.id, outlet.clone());
        self.listeners.insert(outlet.client.id, outlet.clone());
        self.receivers.insert(outlet.client.id, outlet.clone());
        true
    }

    /// `is_last` says that the connection has no other subscription.
    pub(super) fn remove(&mut self, kind: Kind, name: &[u8], id: u64, is_last: bool) {
        if is_last {
            self.listeners.remove(&id);
        }
        let leave = |audience: &mut Audience| {
            audience.outlets.remove(&id);
            audience.outlets.is_empty()
        };
        let by_topic = match kind {
            Kind::Channel => &mut self.channels,
            Kind::Shard => &mut self.shards,
            Kind::Pattern => return self.patterns.remove_if(name, leave),
        };
        let topic = topic_of(name);
        if by_topic.get_mut(&*topic).is_some_and(leave) {
            by_topic.remove(&*topic);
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
                self.patterns.find(channel, &mut found);
            }
        }
        if door != Door::Channel
            && let Some(audience) = self.shards.get(topic)
        {
            found(audience);
        }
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
        Self { name, heads, outlets: BTreeMap::new() }
    }
}

impl Subscribers for Subscriptions {
    fn count(&self, kind: Kind, name: &[u8]) -> u64 {
        let (topic, table) = (topic_of(name), self.read());
        let audience = match kind {
            Kind::Channel => table.channels.get(&*topic),
            Kind::Shard => table.shards.get(&*topic),
            Kind::Pattern => table.patterns.get(name),
        };
        audience.map_or(0, |it| it.outlets.len() as u64)
    }

    /// This runs in the node's task, so it compares only the glob's prefix. The asker applies the rest.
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
