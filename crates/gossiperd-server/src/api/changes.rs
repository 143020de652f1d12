//! Changes several keys in one request, which the node finishes once it has started to store, even if its client leaves.
//!
//! This is no transaction. The log gets ordinary writes, so readers can see some of them before the others, and a
//! crash or a full disk can keep a part.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use futures_util::future::join_all;
use gossiper_net::{Enqueued, Gossiper, MessageId, PublishError, Topic};
use gossiperd_api::changes::{BATCH_LINES_MAX, KeyChange, StoredChange, failed_after};
use gossiperd_api::request::{Changing, Publishing};
use gossiperd_api::{Code, PAYLOAD_MAX};
use tokio::sync::{RwLock, RwLockWriteGuard, oneshot};
use tokio::time::timeout;

use super::abandoned::{self, require_client};
use super::batch::{Answer, answer, reserve};
use super::extract::{Changed, IdempotencyKey, Metered, Params, Topics};
use super::reach::{Awaited, ChangedKey, Wait};
use super::{blocking, object};
use crate::refusal::{Refusal, bad, too_large, unavailable};
use crate::upload::{BODY_MAX, Payload};

/// The writes that are in flight together share a sync of the disk, and take about this much memory.
const GROUP_BYTES: usize = 4 << 20;
/// The memory of such a write besides its value. It is a guess.
const WRITE_BYTES: usize = 2 << 10;
/// How long a node that stops goes on with the requests that it has started. Its peers get the rest of [`STOP_TIME`](super::STOP_TIME).
const FINISH_TIME: Duration = Duration::from_secs(3);

/// The fields of a line that hold its value.
const PAYLOADS: &[&str] = &["payload", "payload_base64"];

/// Each request shares this lock while it writes, so that a clean stop doesn't leave a part of its changes.
#[derive(Clone, Default)]
pub(super) struct InFlight(Arc<RwLock<()>>);

impl InFlight {
    /// Waits for the requests that have started. New requests are refused until the guard is dropped.
    pub(super) async fn finish(&self) -> Option<RwLockWriteGuard<'_, ()>> {
        let guard = timeout(FINISH_TIME, self.0.write()).await.ok();
        if guard.is_none() {
            tracing::warn!(
                "stopping before all keys of a request are written: repeat that upload or import"
            );
        }
        guard
    }
}

#[expect(clippy::too_many_arguments, reason = "they are axum's extractors")]
pub(super) async fn write(
    State(gossiper): State<Gossiper>,
    Topics(Changed(topic)): Topics<Changed>,
    Params(Changing { reach, zones, timeout, verify }): Params<Changing>,
    IdempotencyKey(request): IdempotencyKey,
    Extension(in_flight): Extension<InFlight>,
    exchange: Metered,
    headers: HeaderMap,
    Payload(body): Payload<BODY_MAX>,
) -> Result<Answer, Refusal> {
    let wait = Wait::of(&Publishing { reach, zones, timeout })?;
    let wait = wait.map(|wait| wait.with_headers(&headers));
    if verify {
        let wait = wait.ok_or_else(|| bad("verify: also give reach or zones"))?;
        reserve(&gossiper, &exchange, &body, Some(wait), body.len()).await?;
        let (ids, keys) = blocking(move || parse_stored(&body)).await??;
        exchange.try_grow(keys.iter().map(|it| memory_of(&it.key)).sum())?;
        let awaited = Awaited { ids, keys: Some((topic, keys)) };
        return answer(&gossiper, &exchange, awaited, Some(wait), StatusCode::OK).await;
    }
    let bytes = lines(&body).take(BATCH_LINES_MAX).map(|it| it.len() + WRITE_BYTES).sum();
    let (node, reserved) = (gossiper.clone(), exchange.clone());
    // The server drops a handler whose client has left, but not this task.
    let (handler, _while_handled) = oneshot::channel::<()>();
    let task = tokio::spawn(async move {
        reserve(&node, &reserved, &body, wait, GROUP_BYTES.min(bytes)).await?;
        let reader = topic.clone();
        let mut lines = blocking(move || check(&reader, &body)).await??;
        if wait.is_some() {
            reserved.try_grow(lines.iter().map(|line| memory_of(&line.key)).sum())?;
        }
        if request.is_some() {
            require_client(&node, &reserved).await?;
            // With HTTP/2, a client can abandon a request, and keep its connection.
            if handler.is_closed() {
                return Err(abandoned::refusal(&reserved));
            }
        }
        let _writing = in_flight
            .0
            .try_read()
            .map_err(|_| unavailable("the node is stopping, so nothing was changed"))?;
        let ids = store(&topic, request.as_deref(), &lines).await?;
        lines.sort_unstable_by_key(|line| line.number);
        let keys = lines.into_iter().map(|line| ChangedKey { key: line.key, version: None });
        Ok::<_, Refusal>(Awaited { ids, keys: Some((topic, keys.collect())) })
    });
    let awaited = task.await.map_err(unavailable)??;
    answer(&gossiper, &exchange, awaited, wait, StatusCode::OK).await
}

/// The memory that a key takes while its request waits for other nodes.
fn memory_of(key: &str) -> usize {
    size_of::<ChangedKey>() + key.len()
}

/// Reads the body of a request with `verify=true`.
fn parse_stored(body: &[u8]) -> Result<(Vec<MessageId>, Vec<ChangedKey>), Refusal> {
    let parse = |(json, number)| {
        let at = |reason: &str| format!("line {number}: {reason}");
        if number > BATCH_LINES_MAX {
            return Err(too_large(at(&format!("a batch has at most {BATCH_LINES_MAX} lines"))));
        }
        let StoredChange { key, id, version } =
            object::parse(json, PAYLOADS).map_err(|error| bad(at(&error)))?;
        let id: MessageId = id.parse().map_err(|_| bad(at("id isn't the id of a change")))?;
        Ok((id, ChangedKey { key, version: Some(version) }))
    };
    lines(body).zip(1_usize..).map(parse).collect()
}

fn lines(body: &[u8]) -> impl Iterator<Item = &[u8]> {
    body.split_inclusive(|&byte| byte == b'\n')
}

/// A valid line. Its value is decoded again when it is written, so that the batch isn't in memory twice.
struct Line {
    number: usize,
    key: String,
    json: Bytes,
    turn: Turn,
}

/// A turn begins only when all writes of the earlier turns have succeeded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    /// The condition doesn't hold. So the write fails before anything has changed, unless its idempotency key shows
    /// that it repeats an earlier attempt.
    Unmet,
    Value,
    Removal,
}

struct Change {
    key: String,
    value: Option<Vec<u8>>,
    lifetime: Option<Duration>,
    /// With a condition: the id that the key's value must have, or that the key must have no value.
    expected: Option<Option<MessageId>>,
}

impl Change {
    fn parse(json: &[u8]) -> Result<Self, String> {
        let mut line: KeyChange = object::parse(json, PAYLOADS)?;
        let expected = match (&line.if_match, line.if_absent) {
            (None, is_absent) => is_absent.then_some(None),
            (Some(id), false) => Some(Some(id.parse().map_err(|_| "if_match isn't an id")?)),
            (Some(_), true) => return Err("give only one of if_match and if_absent".into()),
        };
        let lifetime = line.lifetime_ms.map(|it| Duration::from_millis(it.get()));
        Ok(Self { value: line.take_value()?, key: line.key, lifetime, expected })
    }

    async fn enqueue(self, topic: &Topic, request: Option<&str>) -> Result<Enqueued, PublishError> {
        let mut edit = topic.edit(&self.key);
        if let Some(id) = self.expected {
            edit = edit.if_unchanged(id);
        }
        if let Some(request) = request {
            edit = edit.once(request);
        }
        edit.enqueue(self.value.map(Bytes::from), self.lifetime).await
    }
}

/// Refuses a batch with any invalid line. Returns the lines in the order of their turns.
fn check(topic: &Topic, body: &Bytes) -> Result<Vec<Line>, Refusal> {
    let (mut all, mut keys) = (Vec::new(), HashSet::new());
    for (json, number) in lines(body).zip(1..) {
        let at = |reason: String| format!("line {number}: {reason}; nothing was changed");
        if number > BATCH_LINES_MAX {
            return Err(too_large(at(format!("a batch has at most {BATCH_LINES_MAX} lines"))));
        }
        let Change { key, value, expected, .. } = Change::parse(json).map_err(|it| bad(at(it)))?;
        if value.as_ref().is_some_and(|it| it.len() > PAYLOAD_MAX) {
            return Err(too_large(at(format!("a value has at most {PAYLOAD_MAX} bytes"))));
        }
        if !keys.insert(blake3::hash(key.as_bytes())) {
            return Err(bad(at(format!("an earlier line has the key {key:?}, too"))));
        }
        let is_met = |id| topic.entry(&key).is_ok_and(|entry| entry.map(|it| it.id) == id);
        let turn = match value {
            _ if !expected.is_none_or(is_met) => Turn::Unmet,
            Some(_) => Turn::Value,
            None => Turn::Removal,
        };
        all.push(Line { number, key, json: body.slice_ref(json), turn });
    }
    all.sort_by_key(|it| it.turn);
    Ok(all)
}

/// Stores the lines in their order. Returns the ids in the order of the body.
async fn store(
    topic: &Topic,
    request: Option<&str>,
    lines: &[Line],
) -> Result<Vec<MessageId>, Refusal> {
    let (mut ids, mut bytes) = (Vec::with_capacity(lines.len()), 0);
    let groups = Vec::from_iter(lines.chunk_by(|last, next| {
        bytes += last.json.len() + WRITE_BYTES;
        let fits = last.turn == next.turn && bytes + next.json.len() <= GROUP_BYTES;
        bytes = if fits { bytes } else { 0 };
        fits
    }));
    for group in groups {
        // `join_all` polls its futures in any order, so the writes take their places in the node's queue first.
        let mut writes = Vec::with_capacity(group.len());
        for line in group {
            let change = Change::parse(&line.json).expect("the line was checked");
            let enqueued = change.enqueue(topic, request).await;
            writes.push(async move { Ok(enqueued?.finish().await?.id()) });
        }
        let mut failure = None;
        for (outcome, line) in join_all(writes).await.into_iter().zip(group) {
            match outcome {
                Ok(id) => ids.push((line.number, id)),
                Err(error) => _ = failure.get_or_insert((line, error)),
            }
        }
        if let Some((line, error)) = failure {
            return Err(refuse(line, error, ids.len(), lines.len()));
        }
    }
    ids.sort_unstable();
    Ok(ids.into_iter().map(|it| it.1).collect())
}

fn refuse(line: &Line, error: PublishError, stored: usize, all: usize) -> Refusal {
    let key = &line.key;
    let reason = format!(
        "line {}, for the key {key:?}, {} changes: {error}",
        line.number,
        failed_after(stored, all)
    );
    let mut refusal = Refusal::from(error);
    // A client would repeat a 503 at another node, where the condition may still hold.
    if stored > 0 && refusal.status == StatusCode::PRECONDITION_FAILED {
        return Refusal::new(StatusCode::CONFLICT, reason).with(Code::ConditionFailed);
    }
    // Any other status below 500 would promise that nothing was changed.
    if stored > 0 && refusal.status.is_client_error() {
        return unavailable(reason);
    }
    refusal.reason = reason;
    refusal
}
