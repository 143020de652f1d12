//! SUBSCRIBE and UNSUBSCRIBE, for channels, patterns, and sharded channels.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use gossiper_net::channels::{Kind, topic_of};
use tokio::task::coop::consume_budget;

use super::{check_len, require};
use crate::guard::Caller;
use crate::memory::Account;
use crate::redis::budget::Budget;
use crate::redis::commands::quote;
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
        for name in names {
            check_len(kind, name)?;
            if kind != Kind::Pattern {
                require(caller, Right::Read, &topic_of(name))?;
            } else if !caller.may_somewhere(Right::Read) {
                return Err("NOPERM this token has no `read` right".into());
            }
        }
        budget.try_grow(names.iter().map(|name| memory(kind, name)).sum())?;
        for name in names {
            if !self.add(caller.account(), kind, name) {
                budget.shrink(memory(kind, name));
            }
            self.pause().await;
        }
        Ok(())
    }

    /// Without names, this ends all subscriptions of the kind.
    pub(super) async fn unsubscribe(&mut self, budget: &mut Budget, kind: Kind, names: &[&[u8]]) {
        if names.is_empty() && self.names(kind).is_empty() {
            self.confirm("unsubscribe", kind, None);
        }
        for name in names {
            self.leave(budget, kind, name);
            self.pause().await;
        }
        while names.is_empty()
            && let Some(name) = self.names(kind).keys().next().cloned()
        {
            self.leave(budget, kind, &name);
            self.pause().await;
        }
    }

    /// Ends all subscriptions, without replies.
    pub(super) fn clear(&mut self, budget: &mut Budget) {
        budget.shrink(self.remove_all());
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

    /// Replies, and returns whether there is a new subscription.
    fn add(&mut self, account: Account, kind: Kind, name: &[u8]) -> bool {
        let (node, shared) = (self.node.clone(), self.outlet.client.shared.clone());
        let (name, mut table) = (Bytes::copy_from_slice(name), node.subscriptions.write());
        let account = self.names(kind).get(&name).copied().unwrap_or(account);
        if !table.add(account, kind, &name, &self.outlet) {
            self.outlet.error(&format!(
                "ERR this token has {ALIKE_MAX} patterns at this node that begin and end like '{}', which is \
                 the most: put the part that differs before the first wildcard or after the last",
                quote(&name)
            ));
            return false;
        }
        let is_new = self.names(kind).insert(name.clone(), account).is_none();
        shared.counters().subscriptions.fetch_add(is_new.into(), Relaxed);
        if table.progress.is_none() {
            table.progress =
                Some(fan_out::start(shared, &node.gossiper, node.subscriptions.clone()));
        }
        self.confirm("subscribe", kind, Some(&name));
        is_new
    }

    fn leave(&mut self, budget: &mut Budget, kind: Kind, name: &[u8]) {
        let subscriptions = self.node.subscriptions.clone();
        let mut table = subscriptions.write();
        budget.shrink(self.remove(&mut table, kind, name));
        self.confirm("unsubscribe", kind, Some(name));
    }

    /// Returns the memory that this frees.
    fn remove(&mut self, table: &mut Table, kind: Kind, name: &[u8]) -> usize {
        let Some(account) = self.names(kind).remove(name) else { return 0 };
        let client = &self.outlet.client;
        table.remove(account, kind, name, client.id, !self.is_subscribed());
        client.shared.counters().subscriptions.fetch_sub(1, Relaxed);
        memory(kind, name)
    }

    fn remove_all(&mut self) -> usize {
        let (subscriptions, mut freed) = (self.node.subscriptions.clone(), 0);
        for kind in KINDS {
            while let Some(name) = self.names(kind).keys().next().cloned() {
                freed += self.remove(&mut subscriptions.write(), kind, &name);
            }
        }
        freed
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
        self.remove_all();
        self.node.subscriptions.write().forget(self.outlet.client.id);
    }
}

/// The most that a subscription takes, as the only one of its audience. A pattern can have three maps of
/// its own in the index, and is in each of its heads.
fn memory(kind: Kind, name: &[u8]) -> usize {
    match kind {
        Kind::Channel | Kind::Shard => 900 + 2 * name.len(),
        Kind::Pattern => 3_000 + 8 * name.len(),
    }
}
