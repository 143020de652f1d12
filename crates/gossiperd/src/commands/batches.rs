//! Writes any number of changes of one topic, for `import`, `upload`, `rollback`, `republish`, and `remove --prefix`.
//!
//! Changes that fit one batch travel in one batch, so that a cancelled command leaves no mixture of old and new keys.
//! Other changes travel in smaller batches, one after another. `batches/queue.rs` decides what each request carries, and
//! `batches/reach.rs` has the rules for `--reach` and `--zones`.

mod queue;
mod reach;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use gossiperd_api::answer::Batch;
use gossiperd_api::changes::{BATCH_BYTES_MAX, BATCH_LINES_MAX};
use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::{Code, KeyEntry};
use gossiperd_client::pages::KeyList;
use gossiperd_client::remote::{
    Remote, add_doubt, code, explain, idempotency_key, is_in_doubt, may_pass, reason, refusal,
};
use gossiperd_client::write::{Condition, Write};
use reqwest::{Method, StatusCode};
use tokio::time::Instant;

use self::queue::{Part, Queue, line};
pub(super) use self::reach::Earlier;
use super::advice::{self, MissedReach};
use super::applied::Written;
use super::check_reach;
use super::progress::{Progress, if_interrupted};
use crate::Failure;
use crate::cli::ReachArgs;

/// The settings that a command's writes share, and the sentences for its user.
pub(super) struct Job<'a> {
    pub(super) node: &'a Remote,
    pub(super) topic: &'a str,
    pub(super) reach: ReachArgs,
    pub(super) progress: &'a Progress,
    /// Names the topic in messages, as in `the topic "flags" (2 of 7)`.
    pub(super) place: String,
    /// The sentence that says whether it is safe to run the command again after it has stopped.
    pub(super) advice: &'a str,
    /// How to check the same changes with `--reach 2`, as the end of a sentence.
    pub(super) how_to_replicate: String,
    /// If the changes need several requests, a warning says what an interruption would cause.
    pub(super) risk: Option<&'a str>,
    /// The changes belong together, as the files of an upload do. If they fit one batch, only a refusal of its size
    /// divides them.
    pub(super) is_one_revision: bool,
    /// Whether a change whose condition doesn't hold is left out. Otherwise, such a change stops the job.
    pub(super) skips_conflicts: bool,
    /// The moment from which the TTLs count. Without one, each TTL starts with its write. With one, each write needs a
    /// condition, because only that keeps a later request from storing the change again.
    pub(super) ttl_start: Option<Instant>,
}

impl<'a> Job<'a> {
    pub(super) fn new(
        node: &'a Remote,
        topic: &'a str,
        reach: ReachArgs,
        progress: &'a Progress,
        advice: &'a str,
    ) -> Self {
        let place = format!("the topic {topic:?}");
        Self {
            node,
            topic,
            reach,
            progress,
            place,
            advice,
            how_to_replicate: "run the command again with --reach 2".into(),
            risk: None,
            is_one_revision: true,
            skips_conflicts: false,
            ttl_start: None,
        }
    }

    /// Stores all values in their order, and then all removals. No two writes may have the same key.
    ///
    /// `on_stored` gets the changes of each request as soon as they have their reach. The result has all of them, so
    /// it lacks only the skipped conflicts. An error says how far the job has come.
    pub(super) async fn write_all(
        &self,
        writes: Vec<Write<'_>>,
        mut on_stored: impl FnMut(&[Written]),
    ) -> Result<Vec<Written>, Failure> {
        let (total, Self { place, advice, .. }) = (writes.len(), self);
        // An idempotency key costs the nodes a third more CPU time, so only failover gets one.
        let mut run = Run {
            job: self,
            queue: Queue::new(writes),
            request_key: self.node.has_several_nodes().then(idempotency_key).transpose()?,
            is_in_doubt: false,
            can_reach: total <= 1 || self.can_reach().await,
            risk: self.risk,
            written: Vec::new(),
            skipped: 0,
            overtaken: BTreeSet::new(),
        };
        // A mistake in `--reach` or `--zones` then costs only one change.
        if !run.can_reach && run.may_divide() {
            run.queue.try_one_change();
        }
        let extent = |done| format!("in {place} after at least {done} of {total} changes");
        let mut last_origin = None;
        while !run.queue.is_empty() {
            let (done, known) = (run.done(), run.written.len());
            if_interrupted(format!("interrupted {}\n{advice}", extent(done)));
            self.progress.show(format!("{done} of {total} changes in {place}"), done, total);
            let outcome = run.send_next().await;
            if run.written.len() > known {
                on_stored(&run.written[known..]);
                let origin = self.node.origin();
                if let Some(left) = last_origin.replace(origin.clone()).filter(|it| *it != origin) {
                    self.warn_of_failover(&left);
                }
            }
            if let Err(error) = outcome {
                let advice = advice::for_error(&error, advice);
                let error = if run.is_in_doubt { add_doubt(error) } else { error };
                let extent = extent(run.done());
                return Err(explain(&error, |reason| {
                    format!("stopped {extent}: {reason}\n{advice}")
                }));
            }
        }
        if_interrupted(format!("interrupted after all {total} changes in {place} were stored"));
        if self.reach.needs_proof() && !run.overtaken.is_empty() {
            let earlier = self.newest_changes(&run.overtaken).await;
            let stopped = |error| format!("stopped {}: {error}\n{advice}", extent(total));
            self.verify(&earlier.map_err(stopped)?).await?;
        }
        Ok(run.written)
    }

    async fn newest_changes(&self, keys: &BTreeSet<&str>) -> Result<Earlier, Failure> {
        let (mut list, mut earlier) =
            (KeyList::new(self.node, self.topic, true), Earlier::default());
        for entry in list.read_keys(keys).await?.values() {
            match entry {
                KeyEntry::Value(value) => earlier.add_value(value),
                KeyEntry::Damaged(damaged) => return Err(damaged.error.clone().into()),
            }
        }
        earlier.add_tombstones(list.into_tombstones(), |key| keys.contains(key));
        Ok(earlier)
    }

    /// Without a reach, only the node that the job has left may have its earlier changes.
    fn warn_of_failover(&self, left: &str) {
        if self.nodes_wanted().is_none_or(|wanted| wanted < 2) {
            let remedy = &self.how_to_replicate;
            self.progress.note(&format!(
                "warning: the command has left {left}, which may not have passed on its last changes. They arrive when \
                 that node is back. If it stays down, {remedy}"
            ));
        }
    }

    /// A proxy that hangs up on large bodies looks like an outage. So this sends bodies of spaces, which a node refuses. If
    /// only the body of this size gets no answer, no node has got the batch either, and its changes may be sent again.
    async fn is_too_large(&self, bytes: usize) -> bool {
        let fails = async |bytes| {
            let path = ["v1", "topics", self.topic, "keys"];
            let Ok(request) = self.node.request(Method::POST, &path) else { return true };
            let request = request.body(vec![b' '; bytes]);
            let answer = self.node.call_harmless::<Batch>(request, Duration::ZERO).await;
            answer.is_err_and(|error| may_pass(&error))
        };
        !fails(1).await && fails(bytes).await && !fails(1).await
    }
}

/// The state of [`Job::write_all`].
struct Run<'a> {
    job: &'a Job<'a>,
    queue: Queue<'a>,
    /// The idempotency key. A node compares it for each of the topic's keys separately, so it fits any division of the
    /// changes.
    request_key: Option<String>,
    /// A request has failed after a node may have stored it.
    is_in_doubt: bool,
    /// See [`Job::can_reach`].
    can_reach: bool,
    /// The job's risk, until the user has been warned.
    risk: Option<&'a str>,
    written: Vec<Written>,
    skipped: usize,
    /// The keys whose conditions have failed. Their newer changes stand in for those of the job, and must have its reach.
    overtaken: BTreeSet<&'a str>,
}

impl<'a> Run<'a> {
    fn done(&self) -> usize {
        self.written.len() + self.skipped
    }

    fn may_divide(&self) -> bool {
        !self.job.is_one_revision || self.queue.is_divided()
    }

    async fn send_next(&mut self) -> Result<(), Failure> {
        let age = self.job.ttl_start.map(|start| start.elapsed()).unwrap_or_default();
        let part = self.queue.next_part(age);
        // A node refuses an idempotency key that comes again with a shorter TTL.
        if self.job.ttl_start.is_some() && self.request_key.is_some() {
            self.request_key = Some(idempotency_key()?);
        }
        if self.queue.is_divided() {
            self.warn(&format!(
                "a request has at most {BATCH_LINES_MAX} changes and {} MiB, so the keys are written in several requests",
                BATCH_BYTES_MAX >> 20
            ));
        }
        match part {
            Part::Batch { count, body } => self.send_batch(count, body).await,
            Part::Singles(writes) => self.send_singles(writes).await,
        }
    }

    /// If smaller requests can succeed where this one has failed, the changes stay in the queue.
    async fn send_batch(&mut self, count: usize, body: Vec<u8>) -> Result<(), Failure> {
        let bytes = body.len();
        let error = match self.post(count, body).await {
            Ok(answer) => {
                let ids = answer.ids.clone();
                check_reach(self.job.reach, answer).map_err(|error| {
                    MissedReach(format!("the next {count} changes are {error}"))
                })?;
                for (write, id) in self.queue.on_batch_stored(count).into_iter().zip(ids) {
                    self.written.push(written(write.key, write.value.is_none(), id));
                }
                return Ok(());
            }
            Err(error) => error,
        };
        self.is_in_doubt |= is_in_doubt(&error);
        if self.may_skip(&error) {
            return self.drop_conflicts(count).await;
        }
        match refusal(&error) {
            // A proxy has a size limit, or the link is too slow. Both answers come before any change.
            Some(StatusCode::PAYLOAD_TOO_LARGE | StatusCode::REQUEST_TIMEOUT) => {
                self.warn(&format!(
                    "the request with all changes is too large ({}), so the keys are written in several requests",
                    reason(&error)
                ));
                self.queue.limit_bytes(bytes / 2);
            }
            _ if may_pass(&error) && self.may_divide() && self.job.is_too_large(bytes).await => {
                self.queue.limit_bytes(bytes / 2);
            }
            _ => return Err(error),
        }
        Ok(())
    }

    /// Reads the keys of a refused batch again, and drops the changes whose conditions no longer hold.
    async fn drop_conflicts(&mut self, count: usize) -> Result<(), Failure> {
        let keys = self.queue.keys().take(count).collect();
        let entries = KeyList::new(self.job.node, self.job.topic, false).read_keys(&keys).await?;
        let may_hold = |write: &Write<'_>| match (write.condition, entries.get(write.key)) {
            (Some(Condition::Matches(id)), Some(KeyEntry::Value(now))) => now.id == id.to_string(),
            (Some(Condition::Matches(_)), now) => now.is_some(),
            (Some(Condition::Absent), now) => now.is_none(),
            (None, _) => true,
        };
        for write in self.queue.on_conflict(count, may_hold) {
            self.overtaken.insert(write.key);
            match entries.get(write.key) {
                // The node may have stored a part of the batch before the conflict.
                Some(KeyEntry::Value(now)) if Some(now.bytes()?) == write.value => {
                    self.written.push(Written::present(now));
                }
                _ => self.skipped += 1,
            }
        }
        Ok(())
    }

    async fn send_singles(&mut self, writes: Vec<Write<'a>>) -> Result<(), Failure> {
        let changes = Vec::from_iter(writes.iter().map(|write| (write.key, write.value.is_none())));
        let answers = join_all(writes.into_iter().map(|write| self.send_single(write))).await;
        let (skipped_before, mut failure) = (self.skipped, None);
        for ((key, is_removal), answer) in changes.into_iter().zip(answers) {
            self.is_in_doubt |= answer.as_ref().is_err_and(is_in_doubt);
            match answer {
                Ok(id) => self.written.push(written(key, is_removal, id)),
                Err(error) if self.may_skip(&error) => {
                    self.overtaken.insert(key);
                    self.skipped += 1;
                }
                Err(error) => {
                    failure.get_or_insert((key, error));
                }
            }
        }
        if let Some((key, error)) = failure {
            let text = format!("the key {key:?}: {}", reason(&error));
            return Err(if error.is::<MissedReach>() {
                MissedReach(text).into()
            } else {
                text.into()
            });
        }
        if self.skipped == skipped_before {
            self.can_reach = true;
            self.queue.on_no_conflict();
        }
        Ok(())
    }

    /// Returns the change's id.
    async fn send_single(&self, write: Write<'_>) -> Result<String, Failure> {
        let Job { node, topic, reach, .. } = *self.job;
        // No URL can carry a key such as `..`.
        let fits_url =
            node.request(Method::PUT, &["v1", "topics", topic, "keys", write.key]).is_ok();
        let answer = if fits_url {
            let idempotency_key = self.request_key.as_deref();
            Batch::from(&Write { idempotency_key, ..write }.send(node).await?)
        } else {
            self.post(1, line(&write, write.lifetime)).await?
        };
        let id = answer.ids[0].clone();
        check_reach(reach, answer)?;
        Ok(id)
    }

    /// The answer has an id for each of the `count` lines.
    async fn post(&self, count: usize, body: Vec<u8>) -> Result<Batch, Failure> {
        let (node, time) = (self.job.node, self.job.reach_time(body.len()));
        let mut request = self.job.batch_request(body, time.filter(|_| self.can_reach), false)?;
        if let Some(key) = &self.request_key {
            request = request.header("idempotency-key", key);
        }
        let answer: Batch = node.call(request).await?;
        if answer.ids.len() != count {
            let (origin, ids) = (node.origin(), answer.ids.len());
            return Err(format!("{origin} has answered {count} changes with {ids} ids").into());
        }
        Ok(answer)
    }

    /// After a part of a batch is stored, a false condition has the status 409.
    fn may_skip(&self, error: &Failure) -> bool {
        let is_conflict = code(error) == Some(Code::ConditionFailed)
            || refusal(error) == Some(StatusCode::PRECONDITION_FAILED);
        self.job.skips_conflicts && is_conflict
    }

    fn warn(&mut self, division: &str) {
        if let Some(risk) = self.risk.take() {
            let warning = format!("warning: {division}. If this command is interrupted, {risk}");
            self.job.progress.note(&warning);
        }
    }
}

fn written(key: &str, is_removal: bool, id: String) -> Written {
    Written { key: key.into(), stamp: Stamp { id: Some(id), version: None }, is_removal }
}

/// The usual [`Job::risk`].
pub(super) const PARTIAL_ROLLOUT: &str = "agents can apply a part of the changes";
