//! `gossiperd publish`. Lines that are ready together go in one request. Only one request is under
//! way at a time, which keeps them in order.

use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use bytes::Bytes;
use gossiperd_api::Reach;
use gossiperd_api::answer::{Batch, Sent};
use gossiperd_api::rollout::command;
use gossiperd_client::remote::{
    Remote, add_advice, explain, idempotency_key, is_in_doubt, keep_doubt, may_be_rotating,
    may_pass, reason,
};
use gossiperd_client::{RETRY_PAUSE, note};
use reqwest::header::HeaderValue;
use reqwest::{Method, RequestBuilder};
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use super::advice::{Repeat, flag, may_print, repeat_with_key, write_flags};
use super::lines::Lines;
use super::{confirm, warn_if_pattern, writer};
use crate::Failure;
use crate::cli::PublishArgs;

/// With this many lines, waiting for the disk takes a small part of the time. It is a guess.
const BATCH_LINES: usize = 2_000;
/// How long a request is retried: enough for a node to restart.
const RETRY_TIME: Duration = Duration::from_secs(30);

pub(crate) async fn publish(args: PublishArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    if args.idempotency_key.as_ref().is_some_and(|key| HeaderValue::try_from(key).is_err()) {
        return Err("--idempotency-key has a control character".into());
    }
    let (node, mut key) = (writer(&args.client, args.reach)?, args.idempotency_key.clone());
    if key.is_none() && (node.has_several_nodes() || args.message.is_some()) {
        key = Some(idempotency_key()?);
    }
    let publisher = Publisher { node, key, args: &args };
    if let Some(message) = &args.message {
        return publisher.publish_argument(message).await;
    }
    if io::stdin().is_terminal() {
        note("type one message per line; Ctrl+D ends");
    }
    let mut input = Lines::new(io::stdin(), args.raw)?;
    let mut done = 0;
    loop {
        let stopped_at = move |error: Failure| {
            explain(&error, |reason| format!("stopped at line {}: {reason}", done + 1))
        };
        // The first line goes alone, so a `--reach` that can't be met publishes no more than that.
        let lines_max = if done > 0 { BATCH_LINES } else { 1 };
        let lines =
            input.batch(lines_max).map_err(|error| publisher.advise(stopped_at(error), done))?;
        if lines.is_empty() {
            return Ok(());
        }
        let answer = publisher.send(&lines, done).await;
        let answer = answer.map_err(|error| publisher.advise(stopped_at(error), done))?;
        done += lines.len();
        confirm(args.reach, answer).map_err(|error| {
            let stopped = format!("stopped after line {done}: {error}").into();
            publisher.advise(stopped, done)
        })?;
    }
}

struct Publisher<'a> {
    node: Remote,
    /// The idempotency key. With several nodes, the command makes one up, so that it can change nodes. It also makes one up for a
    /// single message. For a stream of lines at one node, that would cost the nodes a third more CPU time.
    key: Option<String>,
    args: &'a PublishArgs,
}

impl Publisher<'_> {
    fn request(&self, route: &str) -> Result<RequestBuilder, Failure> {
        let request =
            self.node.request(Method::POST, &["v1", "topics", &self.args.topic, route])?;
        Ok(request.query(&Reach::from(self.args.reach).query()?))
    }

    async fn publish_argument(&self, message: &str) -> Result<(), Failure> {
        let mut request = self.request("messages")?.body(message.to_owned());
        if let Some(key) = &self.key {
            request = request.header("idempotency-key", key);
        }
        let answer = self.node.call::<Sent>(request).await;
        let own_key = self.key.as_deref().filter(|_| self.args.idempotency_key.is_none());
        let repeat =
            Repeat(own_key.map(|key| {
                repeat_with_key(key, may_print(message).then(|| self.command(Some(key))))
            }));
        let answer = answer.map_err(|error| repeat.if_in_doubt(error))?;
        confirm(self.args.reach, &answer).map_err(|error| repeat.after_write(error))
    }

    /// Adds how to finish to the error of a run that has published `done` lines of stdin.
    fn advise(&self, error: Failure, done: usize) -> Failure {
        let has_published = done > 0 || is_in_doubt(&error);
        if !has_published || self.args.idempotency_key.is_some() {
            return error;
        }
        let advice = match &self.key {
            Some(key) => format!(
                "To publish only the missing lines, give this command the same input within an hour:\n  {}",
                self.command(Some(key))
            ),
            None => {
                let new_key = idempotency_key().ok();
                let risk = match is_in_doubt(&error) {
                    true => ", which may duplicate the lines of the failed request",
                    false => "",
                };
                format!(
                    "To publish the rest, give this command the input from line {} on{risk}:\n  {}",
                    done + 1,
                    self.command(new_key.as_deref())
                )
            }
        };
        add_advice(error, &advice)
    }

    /// The user's command, with this idempotency key.
    fn command(&self, key: Option<&str>) -> String {
        let PublishArgs { topic, message, raw, reach, client, .. } = self.args;
        let mut flags = key.map(|key| flag("--idempotency-key", key)).unwrap_or_default();
        flags.extend(raw.then(|| "--raw".into()));
        flags.extend(write_flags(*reach, client));
        let arguments = Vec::from_iter([&**topic].into_iter().chain(message.as_deref()));
        command("publish", &arguments, &flags)
    }

    /// Returns the node's answer once it has stored the lines.
    async fn send(&self, lines: &[Vec<u8>], offset: usize) -> Result<Batch, Failure> {
        let key = self.key.as_ref();
        if let ([line], None) = (lines, key) {
            let request = self.request("messages")?.body(line.clone());
            return Ok(Batch::from(&self.retry::<Sent>(request).await?));
        }
        // The node removes one carriage return, and a line may end with another.
        let body: Bytes =
            lines.iter().flat_map(|line| line.iter().chain(b"\r\n")).copied().collect();
        let request = self.request("batch")?.body(body);
        let Some(key) = key else { return self.retry(request).await };
        // Another run may divide the same input into other batches.
        self.retry(request.header("idempotency-key", key).header("idempotency-offset", offset))
            .await
    }

    /// Retries a request with an idempotency key until it works. Without a key, it only outlasts a token's rotation.
    async fn retry<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, Failure> {
        let mut failing: Option<(Instant, Failure)> = None;
        loop {
            let attempt = request.try_clone().ok_or("the request is invalid")?;
            let error = match self.node.call(attempt).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let is_final = !may_pass(&error) || (self.key.is_none() && !may_be_rotating(&error));
            let (since, error) = match failing {
                Some((since, earlier)) => (since, keep_doubt(&earlier, error)),
                None if is_final => return Err(error),
                None => {
                    let (seconds, reason) = (RETRY_TIME.as_secs(), reason(&error));
                    note(&format!("trying again for {seconds} seconds: {reason}"));
                    (Instant::now(), error)
                }
            };
            if is_final || since.elapsed() > RETRY_TIME {
                return Err(error);
            }
            failing = Some((since, error));
            sleep(RETRY_PAUSE).await;
        }
    }
}
