//! SUBSCRIBE and UNSUBSCRIBE, for channels, patterns, and sharded channels.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use gossiper_net::channels::{Kind, topic_of};
use tokio::task::coop::consume_budget;

use super::{check_len, require};
use crate::guard::Caller;
use crate::memory::{Account, Lease};
use crate::redis::budget::Budget;
use crate::redis::commands::{Name, quote};
use crate::redis::glob::ALIKE_MAX;
use crate::redis::outlet::Outlet;
use crate::redis::subscriptions::Table;
use crate::redis::{Node, fan_out};
use crate::tokens::Right;

const KINDS: [Kind; 3] = [Kind::Channel, Kind::Pattern, Kind::Shard];

/// The subscriptions of one connection. The node's table has exactly these for it, until this is dropped.
pub(super) struct Subscriber {
    node: Arc<Node>,
    outlet: Arc<Outlet>,
    channels: Names,
    patterns: Names,
    shards: Names,
}

/// Each with the token that has subscribed to it. The connection may have another one by now.
type Names = BTreeMap<Bytes, Account>;

impl Subscriber {
    pub(super) fn new(node: Arc<Node>, outlet: Arc<Outlet>) -> Self {
        let (channels, patterns, shards) = Default::default();
        Self { node, outlet, channels, patterns, shards }
    }

    pub(super) fn is_subscribed(&self) -> bool {
        !(self.channels.is_empty() && self.patterns.is_empty() && self.shards.is_empty())
    }

    /// Without the permission or the memory for one name, this subscribes to none.
    pub(super) async fn subscribe(
        &mut self,
        caller: &Caller,
        budget: &mut Budget,
        kind: Kind,
        names: &[&[u8]],
    ) -> Result<(), String> {
        let mut bytes = 0;
        for name in names {
            check_len(kind, name)?;
            if kind != Kind::Pattern {
                require(caller, Right::Read, &topic_of(name))?;
            } else if !caller.may_somewhere(Right::Read) {
                return Err("NOPERM this token has no `read` right".into());
            }
            if !self.names(kind).contains_key(*name) {
                bytes += self.node.subscriptions.read().cost(caller.account(), kind, name);
            }
            consume_budget().await;
        }
        let mut room = budget.reserve_subscriptions(bytes)?;
        for name in names {
            self.add(caller.account(), kind, name, &mut room);
            self.pause().await;
        }
        Ok(())
    }

    /// Without names, this ends all subscriptions of the kind.
    pub(super) async fn unsubscribe(&mut self, kind: Kind, names: &[&[u8]]) {
        if names.is_empty() && self.names(kind).is_empty() {
            self.confirm("unsubscribe", kind, None);
        }
        for name in names {
            self.leave(kind, name);
            self.pause().await;
        }
        while names.is_empty()
            && let Some(name) = self.names(kind).keys().next().cloned()
        {
            self.leave(kind, &name);
            self.pause().await;
        }
    }

    /// Ends all subscriptions, without replies.
    pub(super) fn clear(&mut self) {
        let subscriptions = self.node.subscriptions.clone();
        for kind in KINDS {
            while let Some(name) = self.names(kind).keys().next().cloned() {
                self.remove(&mut subscriptions.write(), kind, &name);
            }
        }
    }

    async fn pause(&self) {
        self.outlet.room().await;
        consume_budget().await;
    }

    fn names(&mut self, kind: Kind) -> &mut Names {
        match kind {
            Kind::Channel => &mut self.channels,
            Kind::Pattern => &mut self.patterns,
            Kind::Shard => &mut self.shards,
        }
    }

    fn add(&mut self, account: Account, kind: Kind, name: &[u8], room: &mut Lease) {
        if self.names(kind).contains_key(name) {
            return self.confirm("subscribe", kind, Some(name));
        }
        let (node, shared) = (self.node.clone(), self.outlet.client.shared.clone());
        let mut table = node.subscriptions.write();
        let Some(shared_name) = table.add(account, kind, name, &self.outlet, room) else {
            let error = format!(
                "ERR this token has {ALIKE_MAX} patterns at this node that begin and end like '{}', which is \
                 the most: put the part that differs before the first wildcard or after the last",
                quote(name)
            );
            drop(table);
            self.outlet.client.note_refusal(Name::Known("psubscribe"), &error);
            return self.outlet.error(&error);
        };
        self.names(kind).insert(shared_name.clone(), account);
        shared.counters().subscriptions.fetch_add(1, Relaxed);
        if table.progress.is_none() {
            table.progress =
                Some(fan_out::start(shared, &node.gossiper, node.subscriptions.clone()));
        }
        self.confirm("subscribe", kind, Some(name));
        self.outlet.hold_subscription(shared_name);
    }

    fn leave(&mut self, kind: Kind, name: &[u8]) {
        let subscriptions = self.node.subscriptions.clone();
        let mut table = subscriptions.write();
        self.remove(&mut table, kind, name);
        self.confirm("unsubscribe", kind, Some(name));
    }

    fn remove(&mut self, table: &mut Table, kind: Kind, name: &[u8]) {
        let Some(account) = self.names(kind).remove(name) else { return };
        let client = &self.outlet.client;
        table.remove(account, kind, name, client.id, !self.is_subscribed());
        client.shared.counters().subscriptions.fetch_sub(1, Relaxed);
    }

    fn confirm(&self, verb: &str, kind: Kind, name: Option<&[u8]>) {
        let unsharded = self.channels.len() + self.patterns.len();
        let (prefix, count) = match kind {
            Kind::Channel => ("", unsharded),
            Kind::Pattern => ("p", unsharded),
            Kind::Shard => ("s", self.shards.len()),
        };
        self.outlet.reply(|reply| {
            reply.push(3).bulk([prefix, verb].concat()).bulk_or_null(name).integer(count);
        });
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.clear();
        self.node.subscriptions.write().forget(self.outlet.client.id);
    }
}
