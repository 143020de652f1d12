//! PUBLISH and SPUBLISH: the commands that wait for the disk.

use std::future::pending;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt as _, StreamExt as _};
use gossiper_net::channels::{Door, Kind, PAYLOAD_MAX, Pipeline, topic_of};
use gossiper_net::{Author, Gossiper, PublishError};

use super::{check_len, require};
use crate::guard::Caller;
use crate::redis::arrival::Arrival;
use crate::redis::budget::Budget;
use crate::redis::commands::Name;
use crate::redis::outlet::Outlet;
use crate::redis::subscriptions::{Audience, Subscriptions};
use crate::tokens::Right;

/// The node gets a connection's messages when its input is used up, or after this many.
const BATCH_MESSAGES: usize = 1_024;
const BATCH_BYTES: usize = 1 << 20;
/// With this many open batches, the connection's next command waits.
const OWED_MAX: usize = 1_024;
/// The memory of one of them, and of each of its messages.
const OWED_BYTES: usize = 1 << 10;
const MESSAGE_BYTES: usize = 48;

const TOO_LATE: &str = "ERR the message has become too old while this node was frozen or waited for its disk, so \
                        subscribers may not get it; publish it again if it still matters";

/// The arguments of PUBLISH or SPUBLISH.
#[derive(Clone, Copy)]
pub(super) struct Message<'a> {
    pub(super) door: Door,
    pub(super) channel: &'a [u8],
    pub(super) payload: &'a [u8],
}

/// The outcome of a batch.
struct Answer {
    /// The number of subscribers for each message.
    receivers: Vec<usize>,
    /// The error for all of them.
    error: Option<String>,
}

/// Lets a connection publish while it waits for earlier replies. Commands that arrive together go to the
/// node as one batch, and share a sync. The replies keep the order of their commands.
pub(in crate::redis) struct Publisher {
    gossiper: Gossiper,
    outlet: Arc<Outlet>,
    batch: Pipeline,
    /// When the messages of `batch` reached the node.
    received: Instant,
    /// The reply for each message of `batch`. They come after those of `owed`.
    receivers: Vec<usize>,
    owed: FuturesOrdered<BoxFuture<'static, Answer>>,
}

impl Publisher {
    pub(super) fn new(gossiper: Gossiper, outlet: Arc<Outlet>) -> Self {
        let (batch, received) = (pipeline(&gossiper, &outlet, None), Instant::now());
        Self {
            gossiper,
            outlet,
            batch,
            received,
            receivers: Vec::new(),
            owed: FuturesOrdered::new(),
        }
    }

    pub(super) fn set_author(&mut self, author: Option<&Author>) {
        debug_assert!(self.batch.is_empty(), "commands that change the token wait for their turn");
        self.batch = pipeline(&self.gossiper, &self.outlet, author);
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
        pushed.map_err(|error| match error {
            PublishError::TooLarge { max, .. } if max < PAYLOAD_MAX => self
                .outlet
                .client
                .too_large(format!("{error}; --redis-max-payload raises that to up to 8MiB")),
            _ => self.outlet.client.too_large(error.to_string()),
        })?;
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
        self.received = now.checked_sub(delay).unwrap_or(now);
        self.batch.backdate(self.received);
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
        let deadline = self.received + self.outlet.client.shared.arrival_age_max();
        // Without memory, the connection has one batch at a time.
        let lease = budget.try_reserve_response(OWED_BYTES + receivers.len() * MESSAGE_BYTES);
        let owed_max = if lease.is_some() { OWED_MAX } else { 1 };
        self.owed.push_back(Box::pin(async move {
            let error = match async { receipt?.await }.await {
                Ok(_) => (Instant::now() >= deadline).then(|| TOO_LATE.to_owned()),
                Err(error) => Some(format!("ERR {error}")),
            };
            drop(lease);
            Answer { receivers, error }
        }));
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
        let (Answer { receivers, error }, outlet) = (answer, &self.outlet);
        if let Some(error) = error {
            // A batch can mix both commands that publish.
            outlet.client.note_refusal(Name::Known("publish"), &error);
            return receivers.iter().for_each(|_| outlet.error(&error));
        }
        outlet.client.shared.counters().published.fetch_add(receivers.len() as u64, Relaxed);
        outlet.reply(|reply| {
            for count in receivers {
                reply.integer(count);
            }
        });
    }
}

fn pipeline(gossiper: &Gossiper, outlet: &Outlet, author: Option<&Author>) -> Pipeline {
    let shared = &outlet.client.shared;
    gossiper.pipeline(shared.max_age, author).payload_max(shared.payload_max)
}
