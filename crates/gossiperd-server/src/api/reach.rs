//! Waits until enough members have stored a write.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::pin::pin;
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use gossiper_net::{Gossiper, MessageId, Topic, ZoneReach};
use gossiperd_api::changes::WAIT_WHILE_UP;
use gossiperd_api::request::Publishing;
use tokio::time::{sleep, timeout};

use super::extract::duration;
use crate::refusal::{Refusal, unavailable};

/// How long a request waits for other nodes, unless it says something else.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How many messages the node asks other members about at a time. It is a guess.
pub(super) const QUESTIONS_MAX: usize = 256;
/// How long, at most, the questions about each message of a large batch wait for the cheaper ones. It is a guess.
const HEAD_START: Duration = Duration::from_millis(100);
/// A question waits at least this long for its answers. It is a guess.
const ANSWER_TIME_MIN: Duration = Duration::from_millis(10);
/// How often a wait looks whether enough members are up. If they aren't, the remaining members get this long to answer.
const MEMBERS_POLL: Duration = Duration::from_millis(500);
/// How often a wait looks whether a change that a client has named has arrived at this node.
const ARRIVAL_POLL: Duration = Duration::from_millis(100);

/// For how many nodes and zones a request waits, and how long.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    count: usize,
    zones: usize,
    time: Duration,
    /// After [`TIMEOUT`], the wait ends as soon as too few members are up.
    is_while_up: bool,
}

/// The messages of a request.
pub(super) struct Awaited {
    pub(super) ids: Vec<MessageId>,
    /// If the messages are changes: their topic, and a key for each id.
    pub(super) keys: Option<(Topic, Vec<ChangedKey>)>,
}

/// The reach of one message of a request, and the index of that message.
type Reached = (usize, ZoneReach);

/// The key of a change. A member counts once it has applied this change, or a newer one of the key.
pub(super) struct ChangedKey {
    pub(super) key: String,
    /// `None` if this node has stored the change, so that the key's newest change here can't be older. Otherwise, a client has
    /// named the change, and its id may belong to another key or topic, or to no message at all.
    pub(super) version: Option<u64>,
}

impl Awaited {
    /// One change that this node has stored.
    pub(super) fn change(topic: Topic, key: String, id: MessageId) -> Self {
        Self { ids: vec![id], keys: Some((topic, vec![ChangedKey { key, version: None }])) }
    }

    /// The key of the message with this index, if a client has named that change.
    pub(super) fn named_key(&self, index: usize) -> Option<&str> {
        let ChangedKey { key, version } = &self.keys.as_ref()?.1[index];
        version.map(|_| &**key)
    }

    /// The message to ask the members about. It is never an id that only a client has vouched for.
    fn subject(&self, index: usize) -> Option<MessageId> {
        if self.named_key(index).is_some() { self.newest(index) } else { Some(self.ids[index]) }
    }

    /// This node's newest change of a key, unless it is older than the change with this index.
    fn newest(&self, index: usize) -> Option<MessageId> {
        let (topic, keys) = self.keys.as_ref()?;
        let (id, ChangedKey { key, version }) = (self.ids[index], &keys[index]);
        let newest = topic.newest_change(key)?;
        version.is_none_or(|version| newest >= (version, id)).then_some(newest.1)
    }
}

impl Wait {
    pub(super) fn of(params: &Publishing) -> Result<Option<Self>, Refusal> {
        let time = duration("timeout", params.timeout.as_deref())?.unwrap_or(TIMEOUT);
        let [count, zones] = [params.reach, params.zones].map(|it| it.map_or(0, NonZeroUsize::get));
        Ok((count > 0 || zones > 0).then_some(Self { count, zones, time, is_while_up: false }))
    }

    /// Applies the header [`WAIT_WHILE_UP`].
    pub(super) fn with_headers(self, headers: &HeaderMap) -> Self {
        let (name, value) = WAIT_WHILE_UP;
        Self { is_while_up: headers.get(name).is_some_and(|given| given == value), ..self }
    }

    pub(super) fn is_met_by(self, reach: &ZoneReach) -> bool {
        reach.at.len() >= self.count && reach.zones.len() >= self.zones
    }

    /// Returns the reach of the first message that too few nodes or zones have, or else of the last one.
    ///
    /// A node that stops can't ask its peers any more, although it still sends them its messages. So it doesn't claim that they
    /// lack a message, but lets the client retry at another node.
    pub(super) async fn reach(
        self,
        gossiper: &Gossiper,
        awaited: &Awaited,
    ) -> Result<Option<Reached>, Refusal> {
        let reached = self.reach_in_time(gossiper, awaited).await;
        let is_missed = reached.as_ref().is_some_and(|(_, reach)| !self.is_met_by(reach));
        if is_missed && gossiper.is_stopping() {
            return Err(unavailable(
                "the node has stored the write, but is stopping, and can't wait for other nodes: retry at \
                 another node, with the same Idempotency-Key",
            ));
        }
        Ok(reached)
    }

    async fn reach_in_time(self, gossiper: &Gossiper, awaited: &Awaited) -> Option<Reached> {
        tokio::select! {
            biased;
            reach = self.reach_of_all(gossiper, awaited) => return reach,
            () = self.until_too_few_are_up(gossiper), if self.is_while_up => {}
        }
        Self { time: MEMBERS_POLL, ..self }.reach_of_all(gossiper, awaited).await
    }

    async fn until_too_few_are_up(self, gossiper: &Gossiper) {
        let are_enough_up = || {
            let up = Vec::from_iter(gossiper.members().into_iter().filter(|it| it.is_connected));
            let zones = BTreeSet::from_iter(up.iter().filter_map(|it| it.zone.as_ref()));
            up.len() >= self.count && zones.len() >= self.zones
        };
        sleep(TIMEOUT).await;
        while are_enough_up() {
            sleep(MEMBERS_POLL).await;
        }
    }

    /// Usually, the same members have all messages, and a few questions show that. The questions about each message run beside
    /// those, because they also succeed if the members have different parts or newer changes, or if a packet gets lost.
    async fn reach_of_all(self, gossiper: &Gossiper, awaited: &Awaited) -> Option<Reached> {
        let (start, count) = (Instant::now(), awaited.ids.len());
        if count <= QUESTIONS_MAX {
            return self.reach_of_each(gossiper, awaited, start).await;
        }
        let common = async {
            let ids: Option<Vec<_>> = (0..count).map(|index| awaited.subject(index)).collect();
            let Self { count: nodes, zones, time, .. } = self;
            let reach =
                gossiper.common_reach(&ids?, awaited.keys.is_some(), nodes, zones, time).await?;
            Some((count - 1, reach))
        };
        let mut common = pin!(common.fuse());
        if let Ok(Some(reach)) = timeout(HEAD_START.min(self.time / 10), &mut common).await {
            return Some(reach);
        }
        tokio::select! {
            Some(reach) = common => Some(reach),
            reach = self.reach_of_each(gossiper, awaited, start) => reach,
        }
    }

    /// Messages can overtake each other on the way, so the last one doesn't stand for the others. The time counts from `start`.
    async fn reach_of_each(
        self,
        gossiper: &Gossiper,
        awaited: &Awaited,
        start: Instant,
    ) -> Option<Reached> {
        let ask = |index: usize| self.reach_of_one(gossiper, awaited, index, start);
        let mut answers = stream::iter(0..awaited.ids.len()).map(ask).buffered(QUESTIONS_MAX);
        let mut last = None;
        while let Some(reach) = answers.next().await {
            if !self.is_met_by(&last.insert(reach).1) {
                break;
            }
        }
        last
    }

    /// No member counts while this node has neither the change nor a newer one.
    async fn reach_of_one(
        self,
        gossiper: &Gossiper,
        awaited: &Awaited,
        index: usize,
        start: Instant,
    ) -> Reached {
        let time_left = || self.time.saturating_sub(start.elapsed());
        let id = loop {
            match awaited.subject(index) {
                Some(id) => break id,
                None if time_left().is_zero() => return (index, ZoneReach::default()),
                None => sleep(time_left().min(ARRIVAL_POLL)).await,
            }
        };
        let key = awaited.keys.as_ref().map(|(topic, keys)| (topic, &*keys[index].key));
        let time = time_left().max(ANSWER_TIME_MIN);
        (index, gossiper.reach_of_write(id, key, self.count, self.zones, time).await)
    }
}
