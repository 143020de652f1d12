//! Sends the writes of one command in one request, so that a cancelled command leaves no mixture of old and new keys.

use std::num::NonZeroU64;

use gossiperd_api::answer::Batch;
use gossiperd_api::changes::{BATCH_BYTES_MAX, BATCH_LINES_MAX, KeyChange};
use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::rollout::stage::millis;
use gossiperd_client::note;
use gossiperd_client::remote::{Remote, idempotency_key, refusal};
use gossiperd_client::write::{Condition, Write};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, StatusCode};

use super::applied::Written;
use super::check_reach;
use crate::Failure;
use crate::cli::ReachArgs;

/// The writes have the same topic. Returns `None` if nothing is written, and the caller must send them one by one.
pub(super) async fn send(
    node: &Remote,
    writes: &[Write<'_>],
    reach: ReachArgs,
) -> Result<Option<Vec<Written>>, Failure> {
    let [first, _, ..] = writes else { return Ok(None) };
    let one_by_one = |reason: String| {
        note(&format!(
            "warning: {reason}, so the keys are written one by one. If this command is interrupted, agents can apply a part of the changes"
        ));
        Ok(None)
    };
    let Some(body) = body(writes) else {
        return one_by_one(format!(
            "a request has at most {BATCH_LINES_MAX} changes and {} MiB",
            BATCH_BYTES_MAX >> 20
        ));
    };
    let mut request = node
        .request(Method::POST, &["v1", "topics", first.topic, "keys"])?
        .query(&first.reach.query()?)
        .header(CONTENT_TYPE, "application/x-ndjson")
        .body(body);
    if node.has_several_nodes() {
        request = request.header("idempotency-key", idempotency_key()?);
    }
    let answer = match node.call::<Batch>(request).await {
        Ok(answer) => answer,
        Err(error) => {
            return match refusal(&error) {
                // Releases up to 0.6.0 have the path, but not the method.
                Some(StatusCode::METHOD_NOT_ALLOWED) => one_by_one(format!(
                    "{} is too old to take several changes at once",
                    node.origin()
                )),
                Some(StatusCode::PAYLOAD_TOO_LARGE) => {
                    one_by_one(format!("the request with all changes is too large ({error})"))
                }
                _ => Err(error),
            };
        }
    };
    let ids = answer.ids.clone();
    check_reach(reach, answer)?;
    let written = writes.iter().zip(ids).map(|(write, id)| Written {
        key: write.key.into(),
        stamp: Stamp { id: Some(id), version: None },
        is_removal: write.value.is_none(),
    });
    Ok(Some(written.collect()))
}

/// There is no body if the writes exceed the limits of a batch.
fn body(writes: &[Write<'_>]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    for write in writes {
        let mut line = KeyChange::new(write.key, write.value.as_deref());
        line.lifetime_ms = write.lifetime.and_then(|it| NonZeroU64::new(millis(it).max(1)));
        match write.condition {
            Some(Condition::Matches(id)) => line.if_match = Some(id.to_string()),
            Some(Condition::Absent) => line.if_absent = true,
            None => {}
        }
        serde_json::to_writer(&mut body, &line).expect("a change has no maps");
        body.push(b'\n');
        if writes.len() > BATCH_LINES_MAX || body.len() > BATCH_BYTES_MAX {
            return None;
        }
    }
    Some(body)
}
