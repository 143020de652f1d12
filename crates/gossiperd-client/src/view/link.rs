//! Keeps a stream of values open at the best node, and says when that node has caught up.

use std::convert::Infallible;
use std::mem;

use gossiperd_api::event::{Event, Truncated};
use gossiperd_api::request::Beginning;
use reqwest::{Method, Response};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until};

use super::Options;
use super::entry::{Entry, Removal};
use super::input::Input;
use super::trust::Claim;
use crate::events::Block;
use crate::remote::{Remote, Status, may_pass};
use crate::stream::{Care, Item, Stream};
use crate::{Failure, RETRY_PAUSE, is_hopeless, note, notes};

/// No node can place this position, so a stream that resumes there has every tombstone.
const NOWHERE: &str = "none";

/// Why a connection has ended.
enum End {
    Lost(String),
    /// The view keeps a key that the node hasn't mentioned. Its tombstone may be before the position.
    Doubted,
}

pub(super) struct Link<'a> {
    remote: &'a Remote,
    patterns: Vec<String>,
    options: Options,
    inputs: &'a mpsc::Sender<Result<Input, Failure>>,
    doubt: &'a Notify,
    position: Option<String>,
    /// When the last stream ended that had sent all values.
    left_at: Option<Instant>,
    /// The present stream has sent `live`.
    is_live: bool,
    /// The present stream has started at [`NOWHERE`].
    has_all_tombstones: bool,
    /// The last change only takes effect with the next one, so the view doesn't have the node's position yet.
    is_in_run: bool,
    /// The last problem that stderr has got.
    problem: Option<String>,
}

impl<'a> Link<'a> {
    pub(super) fn new(
        remote: &'a Remote,
        patterns: Vec<String>,
        options: Options,
        inputs: &'a mpsc::Sender<Result<Input, Failure>>,
        doubt: &'a Notify,
    ) -> Self {
        Self {
            remote,
            patterns,
            options,
            inputs,
            doubt,
            position: None,
            left_at: None,
            is_live: false,
            has_all_tombstones: false,
            is_in_run: false,
            problem: None,
        }
    }

    pub(super) async fn run(mut self) -> Result<Infallible, Failure> {
        let mut deadline = self.options.first_answer_within.map(|time| Instant::now() + time);
        loop {
            let mut stream = match self.connect(deadline.take()).await? {
                Ok(stream) => stream,
                Err(error) => {
                    self.report(format!("still trying: {error}"));
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
            };
            if self.problem.take().is_some() {
                notes::status(&format!("connected to {}", self.remote.origin()));
            }
            let end = self.read(&mut stream).await?;
            if mem::take(&mut self.is_live) {
                self.left_at = Some(Instant::now());
            }
            self.send(Input::Reset).await?;
            match end {
                End::Doubted => self.position = Some(NOWHERE.into()),
                End::Lost(reason) => {
                    self.report(format!("{reason}; trying again"));
                    sleep_until(stream.retry_at()).await;
                }
            }
        }
    }

    /// Tries once, or until the `deadline`. The outer error ends the view, and the inner one may pass.
    async fn connect(
        &mut self,
        deadline: Option<Instant>,
    ) -> Result<Result<Stream<'a>, Failure>, Failure> {
        loop {
            let error = match self.open().await {
                Ok(response) => return Ok(Ok(Stream::new(self.remote, response, Care::Vigilant))),
                Err(error) => error,
            };
            if is_hopeless(&error) {
                return Err(error);
            }
            let Some(deadline) = deadline else { return Ok(Err(error)) };
            if !may_pass(&error) || Instant::now() >= deadline {
                return Err(error);
            }
            self.report(format!("waiting for a node: {error}"));
            sleep_until(deadline.min(Instant::now() + RETRY_PAUSE)).await;
        }
    }

    /// Opens a stream that leaves out what the view doesn't need.
    async fn open(&mut self) -> Result<Response, Failure> {
        let renewals = self.options.skips_renewals.then_some(false);
        let left_at = self.left_at.filter(|_| self.position.as_deref() != Some(NOWHERE));
        let resume = left_at.map(|at| format!("{}s", at.elapsed().as_secs() + 1));
        let needs_all = self.options.has_tombstones && resume.is_none();
        let topics = Vec::from_iter(self.patterns.iter().map(|it| ("topic", it)));
        let prefix = Some(self.options.prefix.clone()).filter(|it| !it.is_empty());
        let query = Beginning { prefix, renewals, resume, ..Beginning::at("latest") };
        let mut request =
            self.remote.request(Method::GET, &["v1", "events"])?.query(&topics).query(&query);
        let position = if needs_all { Some(NOWHERE) } else { self.position.as_deref() };
        if let Some(position) = position {
            request = request.header("last-event-id", position);
        }
        self.has_all_tombstones = position == Some(NOWHERE);
        Stream::open_again(self.remote, request, Care::Vigilant).await
    }

    /// Passes on the events of one connection.
    async fn read(&mut self, stream: &mut Stream<'a>) -> Result<End, Failure> {
        self.is_in_run = false;
        loop {
            let item = tokio::select! {
                item = stream.next() => item?,
                () = self.doubt.notified(), if !self.has_all_tombstones => return Ok(End::Doubted),
            };
            match item {
                Item::Lost(reason) => return Ok(End::Lost(reason)),
                Item::Heartbeat if self.options.skips_renewals => {
                    self.send(Input::Heartbeat).await?
                }
                Item::Heartbeat => {}
                Item::Status(event) => {
                    let status = Status::of_event(&event);
                    if status.is_caught_up() {
                        self.problem = None;
                    } else {
                        let origin = self.remote.origin();
                        self.report(format!("values may be stale: {origin} is {status}"));
                    }
                    let claim = Claim {
                        state: event.status,
                        members: event.members,
                        former_members: event.former_members,
                        has_been_current: event.has_been_current,
                        cluster: event.cluster.into_iter().collect(),
                    };
                    self.send(Input::Status(claim)).await?;
                    if let Some(removed) = event.removed_topic {
                        self.send(Input::RemovedTopic(removed)).await?;
                    }
                }
                Item::Event(event) => {
                    if let Some(input) = self.input(event)? {
                        self.is_live |= matches!(input, Input::Live);
                        self.send(input).await?;
                    }
                }
            }
        }
    }

    fn input(&mut self, block: Block) -> Result<Option<Input>, Failure> {
        let (mut event, mut is_together) = (block.event()?, false);
        if let Some((_, together)) = event.as_mut().and_then(Event::change_mut) {
            // The view leaves out some changes, so the field would mislead those who read its output.
            is_together = mem::take(together);
            self.is_in_run = is_together;
        } else if matches!(event, Some(Event::Restarted {})) {
            self.is_in_run = false;
        }
        // Every node accepts a position with a dot.
        if let Some(id) = block.id.filter(|_| !self.is_in_run)
            && (id.contains('.') || self.position.as_ref().is_none_or(|it| !it.contains('.')))
        {
            self.position = Some(id);
        }
        let input = match event {
            Some(Event::Message(it)) => Some(Input::Value(Entry::parse(it)?)),
            Some(Event::Removed(it)) => Some(Input::Removed(Removal::parse(it))),
            Some(Event::Truncated(Truncated { topic: Some(topic), key: Some(key), .. })) => {
                Some(Input::Damaged { topic, key })
            }
            Some(Event::Restarted {}) => Some(Input::Restarted),
            Some(Event::Resumed(it)) => Some(Input::Resumed(u64::from_str_radix(&it.digest, 16)?)),
            Some(Event::Live {}) => Some(Input::Live),
            _ => None,
        };
        Ok(input.map(|input| if is_together { Input::Together(Box::new(input)) } else { input }))
    }

    async fn send(&self, input: Input) -> Result<(), Failure> {
        Ok(self.inputs.send(Ok(input)).await.map_err(|_| "the view is closed")?)
    }

    fn report(&mut self, problem: String) {
        if self.problem.as_ref() != Some(&problem) {
            note(&problem);
            self.problem = Some(problem);
        }
    }
}
