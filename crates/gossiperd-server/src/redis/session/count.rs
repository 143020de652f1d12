//! PUBSUB: the commands that wait for other members.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use gossiper_net::channels::{Kind, NAME_BYTES_MAX, NAMES_MAX, Subscribers as _, topic_of};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::task::coop::consume_budget;

use super::{check_len, require};
use crate::guard::Caller;
use crate::redis::budget::Budget;
use crate::redis::commands::quote;
use crate::redis::outlet::Outlet;
use crate::redis::reply::{Protocol, Reply};
use crate::redis::{Node, glob};
use crate::tokens::Right;

/// With this many open counts, the connection's next command waits.
const OPEN_MAX: usize = 1_024;
/// The memory of a count with its task, and of each of its names.
const COUNT_BYTES: usize = 2 << 10;
const NAME_BYTES: usize = 48;
/// The longest list of names, and its reply.
const LIST_BYTES: usize = 2 * NAME_BYTES_MAX + NAMES_MAX * NAME_BYTES;

const COSTLY: &str =
    "ERR the patterns of this token take too much time: use a simpler one, or try again later";

/// The open counts of one connection.
///
/// A member that has just died keeps a count open for seconds, so each count has a task of its own, and later
/// commands run meanwhile. This node's subscribers are counted before those commands can change them.
pub(super) struct Counts {
    node: Arc<Node>,
    outlet: Arc<Outlet>,
    open: JoinSet<()>,
    /// A list can be large, so a connection collects one at a time.
    listing: Arc<Mutex<()>>,
}

impl Counts {
    pub(super) fn new(node: Arc<Node>, outlet: Arc<Outlet>) -> Self {
        Self { node, outlet, open: JoinSet::new(), listing: Arc::default() }
    }

    /// NUMSUB and SHARDNUMSUB.
    pub(super) async fn count(
        &mut self,
        caller: &Caller,
        budget: &Budget,
        kind: Kind,
        channels: &[&[u8]],
    ) -> Result<(), String> {
        for channel in channels {
            check_len(kind, channel)?;
            require(caller, Right::Monitor, &topic_of(channel))?;
        }
        let bytes = channels.iter().map(|channel| channel.len() + 2 * NAME_BYTES).sum();
        let channels = Vec::from_iter(channels.iter().map(|it| Bytes::copy_from_slice(it)));
        let own = Vec::from_iter(channels.iter().map(|it| self.node.subscriptions.count(kind, it)));
        let gossiper = self.node.gossiper.clone();
        let counted = async move {
            let counts = gossiper.count_subscribers(kind, channels.clone(), own).await;
            let counts = counts.map_err(|error| format!("ERR {error}"))?;
            Ok(encode(|reply| {
                reply.array(2 * channels.len());
                for (channel, count) in channels.iter().zip(counts) {
                    reply.bulk(channel).integer(count);
                }
            }))
        };
        self.begin(budget, bytes, counted).await;
        Ok(())
    }

    /// CHANNELS, SHARDCHANNELS, and NUMPAT.
    pub(super) async fn list(
        &mut self,
        caller: &Caller,
        budget: &Budget,
        kind: Kind,
        words: &[&[u8]],
    ) -> Result<(), String> {
        let pattern = match words {
            [_, _] => None,
            [_, _, pattern] => Some(*pattern),
            _ => {
                return Err(format!(
                    "ERR unknown subcommand or wrong number of arguments for '{}'. Try PUBSUB HELP.",
                    quote(words[1])
                ));
            }
        };
        check_len(Kind::Pattern, pattern.unwrap_or_default())?;
        let own = self.node.subscriptions.names(kind, pattern, NAMES_MAX + 1);
        let bytes = own.len() * NAME_BYTES + pattern.map_or(0, <[u8]>::len);
        let (pattern, caller) = (pattern.map(Bytes::copy_from_slice), caller.clone());
        let (node, listing, client) =
            (self.node.clone(), self.listing.clone(), budget.client.clone());
        let listed = async move {
            let _turn = listing.lock().await;
            let _lease = client.reserve_response(caller.account(), LIST_BYTES).await?;
            let names = node.gossiper.list_subscribed(kind, pattern.clone(), own).await;
            let names = names.map_err(|error| format!("ERR {error}"))?;
            if kind == Kind::Pattern {
                return Ok(encode(|reply| _ = reply.integer(names.len())));
            }
            let names = select(&node, &caller, pattern.as_deref(), names).await?;
            Ok(encode(|reply| {
                reply.array(names.len());
                for name in names {
                    reply.bulk(name);
                }
            }))
        };
        self.begin(budget, bytes, listed).await;
        Ok(())
    }

    /// Without memory, the connection waits for all its counts.
    async fn begin(
        &mut self,
        budget: &Budget,
        bytes: usize,
        reply: impl Future<Output = Result<BytesMut, String>> + Send + 'static,
    ) {
        let lease = budget.try_reserve_response(COUNT_BYTES + bytes);
        let open_max = if lease.is_some() { OPEN_MAX } else { 1 };
        let (outlet, ticket) = (self.outlet.clone(), self.outlet.defer());
        self.open.spawn(async move {
            outlet.answer(ticket, reply.await);
            drop(lease);
        });
        while self.open.try_join_next().is_some() {}
        while self.open.len() >= open_max {
            self.open.join_next().await;
        }
    }

    /// Waits until all counts have their replies.
    pub(super) async fn finish(&mut self) {
        while self.open.join_next().await.is_some() {}
    }
}

/// Keeps the names that match the pattern, and that the caller may see.
async fn select(
    node: &Node,
    caller: &Caller,
    pattern: Option<&[u8]>,
    names: Vec<Bytes>,
) -> Result<Vec<Bytes>, String> {
    let mut shown = Vec::new();
    for name in names {
        let mut effort = node.subscriptions.meter.effort(caller.account(), &name);
        let matches = |pattern| glob::matches(pattern, &name, |steps| effort.spend(steps));
        let is_wanted = pattern.map_or(Some(true), matches).ok_or(COSTLY)?;
        if is_wanted && caller.may(Right::Monitor, &topic_of(&name)) {
            shown.push(name);
        }
        consume_budget().await;
    }
    Ok(shown)
}

/// Arrays, strings, and integers are the same in both protocols.
fn encode(write: impl FnOnce(&mut Reply<'_>)) -> BytesMut {
    let mut bytes = BytesMut::new();
    write(&mut Reply::new(&mut bytes, Protocol::Resp2));
    bytes
}
