//! Publishes to a topic, and subscribes to it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{io, iter};

use bytes::Bytes;
use gossiper_core::RumorId;
use gossiper_member::format::meaning::{Draft, KEY_BYTES_MAX};
use gossiper_member::log::Found;
use gossiper_member::log::write::commit::Publisher;
use gossiper_member::log::{OverBudget, RoomFull};
use gossiper_member::model::numbers;
use gossiper_member::model::selection::INTERNAL;
use gossiper_member::node::{Condition, Conflict, Input, OverQuota, Unmet};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::{sleep, timeout};

use crate::allocator;
use crate::edit::Author;
use crate::gossiper::{Closed, Gossiper};
use crate::record::{Record, TOPIC_BYTES_MAX};
use crate::run::Command;
use crate::subscription::{Message, MessageId, Position, Since, SubscribeError, Subscription};
use crate::zones::{ZoneReach, ZonesNotReached};

/// How long [`Sent::reached`] waits.
const REACH_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the refusal of a conditional write waits for the change that has caused it to be stored.
const UNMET_WAITS: Duration = Duration::from_secs(1);
/// How many bytes a message that waits for the node takes besides its own.
const QUEUED_BYTES: usize = 400;

/// A topic of a [`Gossiper`]. It keeps the node [running](crate#shutting-down).
#[derive(Clone, Debug)]
pub struct Topic {
    pub(crate) gossiper: Gossiper,
    pub(crate) name: Arc<str>,
    pub(crate) author: Option<Author>,
}

/// The reason why a message wasn't published.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The payload is larger than [`Builder::payload_max`](crate::Builder::payload_max).
    #[error("the payload has {len} bytes, and {max} is the most")]
    TooLarge {
        /// Its size.
        len: usize,
        /// The largest size.
        max: usize,
    },
    /// The topic's name has more than 255 bytes.
    #[error("the topic's name has more than 255 bytes")]
    TopicTooLong,
    /// The message couldn't be written to the disk, which may be full. The node retries, so the
    /// message may still be sent later.
    ///
    /// A node that [drains](Gossiper::drain) also refuses writes with this error, whose text then says that the node
    /// is leaving. The node doesn't retry such a write, so make it at another node.
    #[error("can't store the message: {0}")]
    Store(Arc<io::Error>),
    /// These members run an older version, which would misread the message. A node no longer returns this error, because it refuses
    /// such members.
    #[error("upgrade these members first, because they would misread the message: {}", .0.join(", "))]
    Outdated(Vec<String>),
    /// The key, or the name of a request or a reader, isn't allowed.
    #[error("a key or name has 1 to 1,024 bytes, and no NUL character")]
    InvalidKey,
    /// A request of this name was published with another payload.
    #[error("this request was already published with another payload")]
    Conflict,
    /// The condition of an [edit](crate::Edit) doesn't hold at this node, so nothing was written.
    #[error("the condition doesn't hold for the key's current value")]
    #[non_exhaustive]
    Unmet {
        /// The id of that value, if the key has one.
        current: Option<MessageId>,
    },
    /// [Pinned](crate::Usage) data holds most of the node's space, which is nearly full, and this topic
    /// is among those that hold most. Keys can still be removed, and set to values that aren't larger.
    #[error(
        "this node is nearly full, mostly with keys and tombstones, and this topic has {pinned_bytes} bytes of \
         them: remove keys or the topic, or give the node more space"
    )]
    #[non_exhaustive]
    NoSpace {
        /// How many pinned bytes the topic has.
        pinned_bytes: u64,
    },
    /// The node's [memory budget](crate::Builder::memory_budget) is used up, and the key is new. Existing keys can
    /// still be set and removed.
    #[error(
        "this node's memory budget of {budget} bytes is used up, so it takes new keys only in small topics that \
         have keys already (this topic's take {topic_bytes} bytes): remove topics, keep fewer messages, or raise the budget"
    )]
    #[non_exhaustive]
    NoMemory {
        /// The budget in bytes.
        budget: u64,
        /// How much memory the keys of the topic take.
        topic_bytes: u64,
    },
    /// 128 MiB of messages wait for the node. [`Topic::send`] hasn't accepted this one.
    #[error("too many messages wait for the disk: await a receipt, and try again")]
    Busy,
    /// See [`Closed`].
    #[error(transparent)]
    Closed(#[from] Closed),
    /// The node's [memory](crate::Builder::memory_room) is full, and this topic has no limit on its count, so the node
    /// evicts none of its messages.
    #[error(
        "this node's index has filled its {room} bytes of memory, and it evicts nothing from a topic whose count is \
         `forever`: give the node more memory, limit the topic's count, or remove topics"
    )]
    #[non_exhaustive]
    MemoryFull {
        /// How many bytes the index may take.
        room: u64,
    },
    /// The write depends on which keys exist, as [`Edit::if_absent`](crate::Edit::if_absent) does, so nothing was written.
    #[error(transparent)]
    NeverCurrent(#[from] crate::NeverCurrent),
}

impl Topic {
    /// Publishes a message. When this returns, the message is on this node's disk. Only the loss of
    /// the disk can then prevent its delivery.
    ///
    /// If you cancel this call, for example with a timeout, the node may or may not publish the message. The same
    /// holds for [`set`](Self::set) and every other write. To retry without a duplicate, use
    /// [`publish_once`](Self::publish_once).
    ///
    /// # Errors
    ///
    /// If the message is too large or can't be stored.
    pub async fn publish(&self, payload: impl Into<Bytes>) -> Result<Sent, PublishError> {
        self.submit(&payload.into(), None).await
    }

    /// The id and the payload of a key's [entry](Self::entry). The outer `None` says that reading it would block.
    #[doc(hidden)]
    #[must_use]
    pub fn value_at_once(&self, key: &str) -> Option<Option<(MessageId, Bytes)>> {
        let log = self.gossiper.require_all_keys().ok().map(|()| &self.gossiper.0.log)?;
        let Some((_, found)) = log.value(&self.name, key, std::time::Instant::now()) else {
            return Some(None);
        };
        log.load_at_once(found).map(|stored| Some((MessageId(stored.id), stored.record.payload())))
    }

    /// Publishes a message without waiting for the disk. Messages keep the order of these calls. Await
    /// the receipt to learn that the message is stored; it is also published if you don't.
    ///
    /// # Errors
    ///
    /// If the message is too large, or too many messages wait.
    pub fn send(&self, payload: impl Into<Bytes>) -> Result<Receipt, PublishError> {
        self.enqueue_now(&payload.into(), None)
    }

    /// Publishes a message, unless a message with this idempotency key, the `request`, was published
    /// before. So after an error, you can safely call this method again, at any node.
    ///
    /// Nodes remember an idempotency key as long as they keep its message, and at least for an hour unless
    /// they run out of space. If a node accepts a retry before it has received the first attempt, there are
    /// two ids, but subscribers get only one message.
    ///
    /// # Errors
    ///
    /// Like [`set`](Self::set), or if the request was published with another payload.
    pub async fn publish_once(
        &self,
        request: &str,
        payload: impl Into<Bytes>,
    ) -> Result<Sent, PublishError> {
        let payload = payload.into();
        self.submit(&payload, Some(Draft::request(check_key(request)?, &payload))).await
    }

    /// Combines [`send`](Self::send) and [`publish_once`](Self::publish_once).
    ///
    /// # Errors
    ///
    /// Like both of them.
    pub fn send_once(
        &self,
        request: &str,
        payload: impl Into<Bytes>,
    ) -> Result<Receipt, PublishError> {
        let payload = payload.into();
        self.enqueue_now(&payload, Some(Draft::request(check_key(request)?, &payload)))
    }

    /// Waits in line for room in the node's queue, once for all these payloads. Each step of the result then
    /// [sends](Self::send) one of them, with the idempotency key that `request` returns for its index.
    #[doc(hidden)]
    pub async fn send_in_turn(
        &self,
        payloads: Vec<Bytes>,
        request: impl Fn(usize) -> Option<String>,
    ) -> impl Iterator<Item = Result<Receipt, PublishError>> {
        let bytes = payloads.iter().map(Bytes::len).sum();
        let needed = self.gossiper.room_in_queue(payloads.len(), bytes);
        let mut room = self.gossiper.0.queue.clone().acquire_many_owned(needed).await.ok();
        payloads.into_iter().enumerate().map(move |(index, payload)| {
            let share = self.check(&payload)? as usize;
            let meaning = match request(index) {
                Some(request) => Some(Draft::request(check_key(&request)?, &payload)),
                None => None,
            };
            let share = room.as_mut().and_then(|room| room.split(share.min(room.num_permits())));
            self.enqueue(self.record(&payload), meaning, share)
        })
    }

    pub(crate) async fn submit(
        &self,
        payload: &[u8],
        meaning: Option<Draft>,
    ) -> Result<Sent, PublishError> {
        let room = self.gossiper.0.queue.clone().acquire_many_owned(self.check(payload)?).await;
        self.enqueue(self.record(payload), meaning, room.ok())?.await
    }

    /// Waits for room in the node's queue, and adds a change of a key to it.
    pub(crate) async fn enqueue_if(
        &self,
        payload: &[u8],
        meaning: Draft,
        condition: Option<Condition>,
    ) -> Result<Receipt, PublishError> {
        let room = self.gossiper.0.queue.clone().acquire_many_owned(self.check(payload)?).await;
        let record = self.record(payload);
        let Some(condition) = condition else {
            return self.enqueue(record, Some(meaning), room.ok());
        };
        let input = |publisher| Input::ChangeIf { record, meaning, condition, publisher };
        self.gossiper.request(input, room.ok())
    }

    /// Waits for the outcome of such a change. After a refusal, a read finds the state that has caused it.
    pub(crate) async fn outcome_of(&self, receipt: Receipt) -> Result<Sent, PublishError> {
        let answer = receipt.answer.await.map_err(|_| Closed)?;
        if let Err(error) = &answer
            && let Some(&Unmet { unstored: Some(id), .. }) = reason(error)
        {
            let shown = async {
                while !self.gossiper.0.log.has_shown(&self.name, id) {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            _ = timeout(UNMET_WAITS, shown).await;
        }
        outcome(&self.gossiper, answer)
    }

    fn enqueue_now(&self, payload: &[u8], meaning: Option<Draft>) -> Result<Receipt, PublishError> {
        let room = self.gossiper.0.queue.clone().try_acquire_many_owned(self.check(payload)?);
        self.enqueue(self.record(payload), meaning, Some(room.map_err(|_| PublishError::Busy)?))
    }

    /// Returns how much room a message takes in the queue.
    fn check(&self, payload: &[u8]) -> Result<u32, PublishError> {
        let (len, max) = (payload.len(), self.gossiper.0.payload_max);
        if len > max {
            return Err(PublishError::TooLarge { len, max });
        }
        if self.name.len() > TOPIC_BYTES_MAX {
            return Err(PublishError::TopicTooLong);
        }
        Ok(self.gossiper.room_in_queue(1, len))
    }

    pub(crate) fn record(&self, payload: &[u8]) -> Record {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        allocator::on_handed_over(payload.len());
        let record = Record::new(&self.name, now.as_millis() as u64, payload);
        match &self.author {
            Some(author) => record.with_author(author.as_str()),
            None => record,
        }
    }

    pub(crate) fn enqueue(
        &self,
        record: Record,
        meaning: Option<Draft>,
        room: Option<OwnedSemaphorePermit>,
    ) -> Result<Receipt, PublishError> {
        let input = |publisher| match meaning {
            Some(meaning) => Input::Change { record, meaning, publisher },
            None => Input::Publish { record, publisher },
        };
        self.gossiper.request(input, room)
    }

    /// Subscribes to the topic. The subscription first yields the messages that the node has, and
    /// then new ones.
    ///
    /// # Errors
    ///
    /// If the node doesn't know the position to begin at.
    pub fn subscribe(&self, since: Since) -> Result<Subscription, SubscribeError> {
        self.read(since, true)
    }

    /// Reads the messages that the node has now. Unlike a [subscription](Self::subscribe), this
    /// ends.
    ///
    /// # Errors
    ///
    /// If the node doesn't know the position to begin at.
    pub fn history(&self, since: Since) -> Result<Subscription, SubscribeError> {
        self.read(since, false)
    }

    /// Reads the messages backwards: from the newest one, or from the last one `before` a position.
    /// This reads the disk in the calling thread.
    ///
    /// # Errors
    ///
    /// If the node doesn't know the position.
    pub fn newest(
        &self,
        before: Option<Position>,
    ) -> Result<impl Iterator<Item = io::Result<Message>>, SubscribeError> {
        let log = &self.gossiper.0.log;
        if before.is_some_and(|it| !log.knows(it.epoch, it.position)) {
            return Err(SubscribeError::UnknownPosition);
        }
        let first = log.look_back(&self.name, before.map_or(log.end().1.next(), |it| it.position));
        let found = iter::successors(first, move |(offset, _)| log.look_back(&self.name, *offset));
        Ok(found.filter_map(|(offset, found)| self.load(offset, found).transpose()))
    }

    /// Reads a message in the calling thread, unless it has just expired.
    pub(crate) fn load(
        &self,
        position: numbers::Position,
        found: Found,
    ) -> io::Result<Option<Message>> {
        let (log, names) = (&self.gossiper.0.log, self.gossiper.names());
        let position = Position { epoch: log.end().0.number(position), position };
        Ok(log.load(found)?.map(|it| Message::new(log, &names, self.name.clone(), position, it)))
    }

    fn read(&self, since: Since, is_live: bool) -> Result<Subscription, SubscribeError> {
        let names = self.gossiper.names();
        Subscription::new(self.gossiper.0.log.clone(), &self.name, since, is_live, names)
    }
}

impl Gossiper {
    /// How much room so many messages take in the node's queue. If they are larger than the queue, they take all of it.
    pub(crate) fn room_in_queue(&self, count: usize, bytes: usize) -> u32 {
        (bytes + count * QUEUED_BYTES).min(self.0.log.memory_limit().calls_bytes()) as u32
    }

    /// Gives the node a write.
    pub(crate) fn request(
        &self,
        input: impl FnOnce(Publisher) -> Input,
        room: Option<OwnedSemaphorePermit>,
    ) -> Result<Receipt, PublishError> {
        let (publisher, answer) = oneshot::channel();
        let input = input(publisher);
        self.command(Command::Input(input, room))?;
        Ok(Receipt { gossiper: self.clone(), answer })
    }
}

pub(crate) fn check_key(key: &str) -> Result<&str, PublishError> {
    let is_valid = (1..=KEY_BYTES_MAX).contains(&key.len()) && !key.contains(INTERNAL);
    if is_valid { Ok(key) } else { Err(PublishError::InvalidKey) }
}

/// A future that ends when a message is on this node's disk.
#[derive(Debug)]
pub struct Receipt {
    gossiper: Gossiper,
    answer: oneshot::Receiver<Result<RumorId, Arc<io::Error>>>,
}

impl Future for Receipt {
    type Output = Result<Sent, PublishError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = ready!(Pin::new(&mut self.answer).poll(context)).map_err(|_| Closed)?;
        Poll::Ready(outcome(&self.gossiper, answer))
    }
}

/// Translates the node's answer to a write.
fn outcome(
    gossiper: &Gossiper,
    answer: Result<RumorId, Arc<io::Error>>,
) -> Result<Sent, PublishError> {
    let error = match answer {
        Ok(id) => return Ok(Sent { gossiper: gossiper.clone(), id: MessageId(id) }),
        Err(error) => error,
    };
    Err(if let Some(Conflict) = reason(&error) {
        PublishError::Conflict
    } else if let Some(&OverQuota { pinned_bytes }) = reason(&error) {
        PublishError::NoSpace { pinned_bytes }
    } else if let Some(&OverBudget { budget, topic_bytes }) = reason(&error) {
        PublishError::NoMemory { budget, topic_bytes }
    } else if let Some(&RoomFull { room }) = reason(&error) {
        PublishError::MemoryFull { room }
    } else if let Some(&Unmet { value, .. }) = reason(&error) {
        PublishError::Unmet { current: value.map(MessageId) }
    } else {
        PublishError::Store(error)
    })
}

fn reason<T: std::error::Error + 'static>(error: &io::Error) -> Option<&T> {
    error.get_ref()?.downcast_ref()
}

/// A published message. It keeps the node [running](crate#shutting-down), so store its [`id`](Self::id) instead.
#[derive(Clone, Debug)]
pub struct Sent {
    gossiper: Gossiper,
    id: MessageId,
}

impl Sent {
    /// Identifies the message in the whole cluster.
    #[must_use]
    pub fn id(&self) -> MessageId {
        self.id
    }

    /// Waits up to ten seconds until `count` nodes, including this one, have stored the message.
    /// [`Gossiper::reach`] takes another timeout.
    ///
    /// # Errors
    ///
    /// If fewer nodes have stored it by then.
    pub async fn reached(&self, count: usize) -> Result<Reach, NotReached> {
        let reach = self.gossiper.reach(self.id, count, REACH_TIMEOUT).await;
        if reach.at.len() >= count { Ok(reach) } else { Err(NotReached { count, reach }) }
    }

    /// Waits up to ten seconds until nodes in this many [zones](crate::Builder::zone) have stored the
    /// message. This node's zone counts, and nodes without a zone don't. [`Gossiper::reach_zones`] takes
    /// another timeout.
    ///
    /// # Errors
    ///
    /// If fewer zones have stored it by then.
    pub async fn reached_zones(&self, zones: usize) -> Result<ZoneReach, ZonesNotReached> {
        let reach = self.gossiper.reach_zones(self.id, 0, zones, REACH_TIMEOUT).await;
        if reach.zones.len() >= zones { Ok(reach) } else { Err(ZonesNotReached { zones, reach }) }
    }
}

/// Which members have a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reach {
    /// The names of the members that have stored it.
    pub at: Vec<String>,
    /// The names of the other members. They get it when they are back.
    pub lacking: Vec<String>,
}

/// Fewer nodes have stored a message than [`Sent::reached`] waited for.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the message isn't on {count} nodes yet, only on {}", .reach.at.join(", "))]
pub struct NotReached {
    /// How many nodes should have it.
    pub count: usize,
    /// Which nodes have it.
    pub reach: Reach,
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;
    use crate::testing::secret;

    #[tokio::test]
    async fn a_batch_gets_its_turn_once_although_other_writers_keep_the_queue_full() {
        let builder = Gossiper::builder().name("a").in_memory();
        let node = builder.start(secret(), "127.0.0.1:0".parse().unwrap(), None).await.unwrap();
        let (topic, queue) = (node.topic("t"), &node.0.queue);
        let all = queue.available_permits() as u32;
        let earlier = queue.acquire_many(all).await.unwrap();
        let mut batch = pin!(topic.send_in_turn(vec![Bytes::from_static(b"x"); 3], |_| None));
        let mut later = pin!(queue.acquire_many(all));
        assert!(batch.as_mut().now_or_never().is_none() && later.as_mut().now_or_never().is_none());
        drop(earlier);
        let receipts = Vec::from_iter(batch.await.map(Result::unwrap));
        assert_eq!(receipts.len(), 3);
        for receipt in receipts {
            receipt.await.unwrap();
        }
    }
}
