//! PUBLISH and PUBSUB: the commands that wait for the disk or for other members.

use std::future::pending;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt as _, StreamExt as _};
use gossiper_net::channels::{Door, Kind, NAME_BYTES_MAX, NAMES_MAX, Pipeline, topic_of};
use gossiper_net::{Author, Gossiper};
use tokio::task::coop::consume_budget;

use super::{check_len, require};
use crate::guard::Caller;
use crate::redis::arrival::Arrival;
use crate::redis::budget::Budget;
use crate::redis::commands::quote;
use crate::redis::effort::Meter;
use crate::redis::glob;
use crate::redis::outlet::Outlet;
use crate::redis::subscriptions::{Audience, Subscriptions};
use crate::tokens::Right;

/// The node gets a connection's messages when its input is used up, or after this many.
const BATCH_MESSAGES: usize = 1_024;
const BATCH_BYTES: usize = 1 << 20;
/// With this many open batches and questions, the connection's next command waits.
const OWED_MAX: usize = 1_024;
/// The memory of one of them, and of each of its messages or names.
const OWED_BYTES: usize = 1 << 10;
const ITEM_BYTES: usize = 48;
/// The longest list of names, and its reply.
const LIST_BYTES: usize = 2 * NAME_BYTES_MAX + NAMES_MAX * ITEM_BYTES;

const COSTLY: &str =
    "ERR the patterns of this token take too much time: use a simpler one, or try again later";

/// The arguments of PUBLISH or SPUBLISH.
#[derive(Clone, Copy)]
pub(super) struct Message<'a> {
    pub(super) door: Door,
    pub(super) channel: &'a [u8],
    pub(super) payload: &'a [u8],
}

/// The outcome of a batch or a question.
enum Answer {
    /// The number of subscribers for each message.
    Published(Vec<usize>),
    Counts(Vec<Bytes>, Vec<u64>),
    Names(Vec<Bytes>),
    Number(usize),
    /// The same error for this many commands.
    Failed(usize, String),
}

/// Lets a connection publish while it waits for earlier replies. Commands that arrive together go to the
/// node as one batch, and share a sync. The replies keep the order of their commands.
pub(in crate::redis) struct Publisher {
    gossiper: Gossiper,
    outlet: Arc<Outlet>,
    batch: Pipeline,
    /// The reply for each message of `batch`. They come after those of `owed`.
    receivers: Vec<usize>,
    owed: FuturesOrdered<BoxFuture<'static, Answer>>,
}

impl Publisher {
    pub(super) fn new(gossiper: Gossiper, outlet: Arc<Outlet>) -> Self {
        let batch = gossiper.pipeline(outlet.client.shared.max_age, None);
        Self { gossiper, outlet, batch, receivers: Vec::new(), owed: FuturesOrdered::new() }
    }

    pub(super) fn set_author(&mut self, author: Option<&Author>) {
        debug_assert!(self.batch.is_empty(), "commands that change the token wait for their turn");
        self.batch = self.gossiper.pipeline(self.outlet.client.shared.max_age, author);
    }

    pub(super) fn publish(
        &mut self,
        caller: &Caller,
        subscriptions: &Subscriptions,
        arrival: Arrival,
        message: Message<'_>,
    ) -> Result<(), String> {
        let Message { door, channel, payload } = message;
        check_len(Kind::Channel, channel)?;
        let topic = topic_of(channel);
        require(caller, Right::Write, &topic)?;
        if self.batch.is_empty() {
            self.date_batch(arrival)?;
        }
        let pushed = self.batch.push(channel, payload, door == Door::Shard);
        pushed.map_err(|error| format!("ERR {error}"))?;
        let mut receivers = 0;
        let count = |audience: &Audience| receivers += audience.outlets.len();
        subscriptions.read().find(&subscriptions.meter, door, &topic, Some(channel), count);
        self.receivers.push(receivers);
        Ok(())
    }

    /// A batch has the commands of one read, which have waited for the same freezes.
    fn date_batch(&mut self, arrival: Arrival) -> Result<(), String> {
        let (shared, now) = (&self.outlet.client.shared, Instant::now());
        let delay = arrival.delay(shared, now);
        if delay >= shared.arrival_age_max() {
            return Err(format!(
                "ERR not published: this node was frozen for {} s, so the message may be too old for \
                 subscribers; publish it again if it still matters",
                delay.as_secs()
            ));
        }
        self.batch.backdate(now.checked_sub(delay).unwrap_or(now));
        Ok(())
    }

    pub(super) fn is_full(&self) -> bool {
        self.batch.len() >= BATCH_MESSAGES || self.batch.bytes() >= BATCH_BYTES
    }

    /// Hands the batch to the node. This waits while the node's queue is full.
    pub(in crate::redis) async fn submit(&mut self, budget: &Budget) {
        if self.batch.is_empty() {
            return;
        }
        let (receipt, receivers) = (self.batch.submit().await, mem::take(&mut self.receivers));
        let bytes = receivers.len() * ITEM_BYTES;
        let stored = async move {
            match async { receipt?.await }.await {
                Ok(_) => Answer::Published(receivers),
                Err(error) => Answer::Failed(receivers.len(), error.to_string()),
            }
        };
        self.owe(budget, bytes, stored).await;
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
        let bytes = channels.iter().map(|channel| channel.len() + 2 * ITEM_BYTES).sum();
        let channels = Vec::from_iter(channels.iter().map(|it| Bytes::copy_from_slice(it)));
        let gossiper = self.gossiper.clone();
        let counted = async move {
            match gossiper.count_subscribers(kind, channels.clone()).await {
                Ok(counts) => Answer::Counts(channels, counts),
                Err(error) => Answer::Failed(1, error.to_string()),
            }
        };
        self.submit(budget).await;
        self.owe(budget, bytes, counted).await;
        Ok(())
    }

    /// CHANNELS, SHARDCHANNELS, and NUMPAT. A list can be large, so a connection asks for one at a time.
    pub(super) async fn list(
        &mut self,
        caller: &Caller,
        budget: &Budget,
        meter: &Meter,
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
        self.finish(budget).await;
        let _lease = budget.reserve_response(LIST_BYTES).await?;
        let names = self.gossiper.list_subscribed(kind, pattern.map(Bytes::copy_from_slice)).await;
        let names = names.map_err(|error| format!("ERR {error}"))?;
        if kind == Kind::Pattern {
            self.reply(Answer::Number(names.len()));
            return Ok(());
        }
        let mut shown = Vec::new();
        for name in names {
            let mut effort = meter.effort(caller.account(), &name);
            let matches = |pattern| glob::matches(pattern, &name, |steps| effort.spend(steps));
            let is_wanted = pattern.map_or(Some(true), matches).ok_or(COSTLY)?;
            if is_wanted && caller.may(Right::Monitor, &topic_of(&name)) {
                shown.push(name);
            }
            consume_budget().await;
        }
        self.reply(Answer::Names(shown));
        Ok(())
    }

    /// Without memory, the connection has one batch or question at a time.
    async fn owe(
        &mut self,
        budget: &Budget,
        bytes: usize,
        answer: impl Future<Output = Answer> + Send + 'static,
    ) {
        let lease = budget.try_reserve_response(OWED_BYTES + bytes);
        let owed_max = if lease.is_some() { OWED_MAX } else { 1 };
        self.owed.push_back(Box::pin(answer.inspect(|_| drop(lease))));
        while self.owed.len() >= owed_max {
            self.reply_to_next().await;
        }
    }

    /// Replies to the oldest open command, and to all others that are done. Without one, this never ends.
    /// This method is cancel safe.
    pub(in crate::redis) async fn reply_to_next(&mut self) {
        let Some(answer) = self.owed.next().await else { return pending().await };
        self.reply(answer);
        while let Some(Some(answer)) = self.owed.next().now_or_never() {
            self.reply(answer);
        }
    }

    /// Waits until all commands have their replies.
    pub(super) async fn finish(&mut self, budget: &Budget) {
        self.submit(budget).await;
        while !self.owed.is_empty() {
            self.reply_to_next().await;
        }
    }

    fn reply(&self, answer: Answer) {
        let outlet = &self.outlet;
        match answer {
            Answer::Published(receivers) => {
                let published = &outlet.client.shared.counters().published;
                published.fetch_add(receivers.len() as u64, Relaxed);
                outlet.reply(|reply| {
                    for count in receivers {
                        reply.integer(count);
                    }
                });
            }
            Answer::Counts(channels, counts) => outlet.reply(|reply| {
                reply.array(2 * channels.len());
                for (channel, count) in channels.iter().zip(counts) {
                    reply.bulk(channel).integer(count);
                }
            }),
            Answer::Names(names) => outlet.reply(|reply| {
                reply.array(names.len());
                for name in names {
                    reply.bulk(name);
                }
            }),
            Answer::Number(number) => outlet.reply(|reply| _ = reply.integer(number)),
            Answer::Failed(commands, why) => {
                let error = format!("ERR {why}");
                for _ in 0..commands {
                    outlet.error(&error);
                }
            }
        }
    }
}
