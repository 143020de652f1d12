//! Publishes one message per line.

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use gossiper_net::{Gossiper, MessageId, Topic};
use gossiperd_api::PAYLOAD_MAX;
use gossiperd_api::answer::Batch;
use gossiperd_api::changes::{BATCH_LINES_MAX as LINES_MAX, failed_after};
use gossiperd_api::request::Publishing;

use super::extract::{IdempotencyKey, Metered, One, Params, Topics};
use super::reach::{Awaited, QUESTIONS_MAX, Wait};
use crate::headers::check_lines;
use crate::refusal::{Refusal, bad, too_large, unavailable};
use crate::upload::{BODY_MAX, Payload};

/// The memory of a line besides its payload: a receipt, and its id in the response.
const LINE_BYTES: usize = 400;
/// The internal topic with the hash of each batch that has an idempotency key.
const BATCHES: &str = "\0batches";
/// The memory of a question about one message. It is a guess.
const QUESTION_BYTES: usize = 512;

pub(super) async fn publish(
    State(gossiper): State<Gossiper>,
    Topics(One { name, topic }): Topics<One>,
    Params(params): Params<Publishing>,
    IdempotencyKey(key): IdempotencyKey,
    exchange: Metered,
    headers: HeaderMap,
    Payload(body): Payload<BODY_MAX>,
) -> Result<Answer, Refusal> {
    check_lines(&headers)?;
    let (wait, offset) = (Wait::of(&params)?, offset(&headers)?);
    reserve(&gossiper, &exchange, &body, wait, 0).await?;
    let lines = lines(&body)?;
    if let (Some(key), None) = (&key, offset) {
        // Another batch under the same key fails here, before any of its lines is published.
        let request = blake3::hash(format!("{key}\n{name}").as_bytes()).to_hex();
        let hash = blake3::hash(&body).as_bytes().to_vec();
        gossiper.topic(BATCHES).publish_once(&request, hash).await?;
    }
    // Waiting for other nodes must not keep the body in memory.
    drop(body);
    let ids = store(&topic, key.as_deref(), offset.unwrap_or(0), lines).await?;
    answer(&gossiper, &exchange, Awaited { ids, keys: None }, wait, StatusCode::CREATED).await
}

/// Reserves the memory for the answer to a batch, and `more` bytes.
pub(super) async fn reserve(
    gossiper: &Gossiper,
    exchange: &Metered,
    body: &[u8],
    wait: Option<Wait>,
    more: usize,
) -> Result<(), Refusal> {
    let count = 1 + body.iter().filter(|&&byte| byte == b'\n').count().min(LINES_MAX);
    // With `reach` or `zones`, the response also names the members.
    let members = wait.map_or(0, |_| gossiper.members().len());
    exchange.reserve_response((count + members) * LINE_BYTES + more).await?;
    if wait.is_some() {
        // This is all that the batch holds while it waits.
        exchange
            .try_grow(count * size_of::<MessageId>() + count.min(QUESTIONS_MAX) * QUESTION_BYTES)?;
    }
    Ok(())
}

pub(super) type Answer = (StatusCode, Json<Batch>);

/// Answers for a batch that this node has stored.
pub(super) async fn answer(
    gossiper: &Gossiper,
    exchange: &Metered,
    awaited: Awaited,
    wait: Option<Wait>,
    mut status: StatusCode,
) -> Result<Answer, Refusal> {
    let reached = match wait {
        Some(wait) => exchange.lend_response(wait.reach(gossiper, &awaited)).await?,
        None => None,
    };
    let mut answer =
        Batch { ids: awaited.ids.iter().map(ToString::to_string).collect(), ..Batch::default() };
    if let Some((wait, (index, reach))) = wait.zip(reached) {
        if !wait.is_met_by(&reach) {
            status = StatusCode::ACCEPTED;
            answer.missed_key = awaited.named_key(index).map(Into::into);
        }
        (answer.at, answer.lacking, answer.zones) =
            (Some(reach.at), Some(reach.lacking), reach.zones);
    }
    Ok((status, Json(answer)))
}

/// If the key names a longer input, this many of its lines come before the batch.
fn offset(headers: &HeaderMap) -> Result<Option<u64>, Refusal> {
    let Some(text) = headers.get("idempotency-offset") else { return Ok(None) };
    let offset = text.to_str().ok().and_then(|text| text.parse().ok());
    offset.map(Some).ok_or_else(|| bad("an Idempotency-Offset is a number of lines"))
}

fn lines(body: &Bytes) -> Result<Vec<Bytes>, Refusal> {
    let lines = body.split_inclusive(|&byte| byte == b'\n').zip(1..).map(|(line, number)| {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let len = line.len();
        if number > LINES_MAX {
            Err(too_large(format!("the batch has more than {LINES_MAX} lines")))
        } else if len > PAYLOAD_MAX {
            Err(too_large(format!("line {number} has {len} bytes, and {PAYLOAD_MAX} is the most")))
        } else {
            Ok(body.slice_ref(line))
        }
    });
    lines.collect()
}

async fn store(
    topic: &Topic,
    key: Option<&str>,
    offset: u64,
    lines: Vec<Bytes>,
) -> Result<Vec<MessageId>, Refusal> {
    let (count, mut receipts) = (lines.len(), Vec::with_capacity(lines.len()));
    let number_of = |index: usize| u128::from(offset) + index as u128 + 1;
    // No header has a line break, so this can't be the key of another request.
    let request = |index| key.map(|key| format!("{key}\n{}", number_of(index)));
    for sent in topic.send_in_turn(lines, request).await {
        let number = number_of(receipts.len());
        match sent {
            Ok(receipt) => receipts.push(receipt),
            Err(error) if receipts.is_empty() => return Err(error.into()),
            // A status below 500 would promise that nothing was published.
            Err(error) => return Err(unavailable(format!("line {number}: {error}"))),
        }
    }
    let (mut ids, mut failure) = (Vec::with_capacity(receipts.len()), None);
    for (receipt, number) in receipts.into_iter().zip(1_usize..) {
        match receipt.await {
            Ok(sent) => ids.push(sent.id()),
            Err(error) => _ = failure.get_or_insert((number, error)),
        }
    }
    let Some((number, error)) = failure else { return Ok(ids) };
    let mut refusal = Refusal::from(error);
    if !ids.is_empty() {
        let extent = failed_after(ids.len(), count);
        refusal.reason = format!("line {number} {extent} messages: {}", refusal.reason);
    }
    Err(refusal)
}
