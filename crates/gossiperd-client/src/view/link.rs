//! Keeps a stream of values open at the best node, and says when that node has caught up.

use std::convert::Infallible;
use std::future::pending;
use std::mem;
use std::pin::pin;

use gossiperd_api::cluster::{CaughtUp, Members};
use gossiperd_api::event::{Event, Truncated};
use gossiperd_api::request::Beginning;
use reqwest::{Method, Response, StatusCode};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until};

use super::Options;
use super::entry::{Entry, Removal};
use super::input::Input;
use super::trust::Claim;
use crate::events::Block;
use crate::remote::{NodeState, Remote, Status, may_pass, refusal};
use crate::stream::{Care, Item, Stream};
use crate::{Failure, RETRY_PAUSE, is_hopeless, note, notes};

/// No node can place this position, so a stream that resumes there has every tombstone.
const NOWHERE: &str = "none";

/// Why a connection has ended.
enum End {
    Lost(String),
    /// The view keeps a key that the node hasn't mentioned. Its tombstone may be before the position.
    Doubted,
    /// A node of version 0.4 has caught up. Only a new stream surely has the values that it means.
    Vouched {
        members: u64,
    },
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
    /// A node has refused to leave anything out. That lasts until a stream opens, because a load balancer may fail
    /// every second request.
    refuses_savings: bool,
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
            refuses_savings: false,
            problem: None,
        }
    }

    pub(super) async fn run(mut self) -> Result<Infallible, Failure> {
        let mut deadline = self.options.first_answer_within.map(|time| Instant::now() + time);
        let mut vouched_node = None;
        loop {
            let mut stream = match self.connect(deadline.take()).await? {
                Ok(stream) => stream,
                Err(error) => {
                    self.report(format!("still trying: {error}"));
                    vouched_node = None;
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
            };
            if self.problem.take().is_some() {
                notes::status(&format!("connected to {}", self.remote.origin()));
            }
            let vouched = vouched_node.take().filter(|&(node, _)| node == self.remote.chosen());
            let end = self.read(&mut stream, vouched.map(|(_, members)| members)).await?;
            if mem::take(&mut self.is_live) {
                self.left_at = Some(Instant::now());
            }
            self.send(Input::Reset).await?;
            match end {
                End::Vouched { members } => vouched_node = Some((self.remote.chosen(), members)),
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

    /// Opens a stream that leaves out what the view doesn't need, or else a full one.
    async fn open(&mut self) -> Result<Response, Failure> {
        let renewals = self.options.skips_renewals.then_some(false);
        let left_at = self.left_at.filter(|_| self.position.as_deref() != Some(NOWHERE));
        let resume = left_at.map(|at| format!("{}s", at.elapsed().as_secs() + 1));
        if (renewals.is_some() || resume.is_some()) && !self.refuses_savings {
            match self.request(renewals, resume).await {
                // Version 0.5 doesn't know the parameters.
                Err(error) if refusal(&error) == Some(StatusCode::BAD_REQUEST) => {
                    self.refuses_savings = true;
                }
                result => return result,
            }
        }
        let response = self.request(None, None).await?;
        self.refuses_savings = false;
        Ok(response)
    }

    async fn request(
        &mut self,
        renewals: Option<bool>,
        resume: Option<String>,
    ) -> Result<Response, Failure> {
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

    /// Passes on the events of one connection. `vouched` has the members of an old node that has caught up.
    async fn read(
        &mut self,
        stream: &mut Stream<'a>,
        vouched: Option<u64>,
    ) -> Result<End, Failure> {
        let (remote, needs_vouching) = (self.remote, stream.is_old() && vouched.is_none());
        let mut vouching =
            pin!(async move { if needs_vouching { vouch(remote).await } else { pending().await } });
        if stream.is_old() {
            let (state, members) = (vouched.map(|_| NodeState::CaughtUp), vouched.unwrap_or(0));
            self.send(Input::Status(Claim { state, members, ..Claim::default() })).await?;
        }
        // The consumer needn't know of the stream that only follows a vouch.
        let mut hides_restart = vouched.is_some();
        self.is_in_run = false;
        loop {
            let item = tokio::select! {
                item = stream.next() => item?,
                members = &mut vouching, if self.is_live => return Ok(End::Vouched { members }),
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
                        state: Some(event.status),
                        members: event.members,
                        former_members: event.former_members,
                        has_been_current: event.has_been_current,
                        cluster: event.cluster.into_iter().collect(),
                    };
                    self.send(Input::Status(claim)).await?;
                }
                Item::Event(event) => match self.input(event)? {
                    Some(Input::Restarted) if hides_restart => hides_restart = false,
                    Some(input) => {
                        self.is_live |= matches!(input, Input::Live);
                        self.send(input).await?;
                    }
                    None => {}
                },
            }
        }
    }

    fn input(&mut self, block: Block) -> Result<Option<Input>, Failure> {
        let (mut event, mut is_wanted, mut is_together) = (block.event()?, false, false);
        if let Some((key, together)) = event.as_mut().and_then(Event::change_mut) {
            is_wanted = key.starts_with(&self.options.prefix);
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
            Some(Event::Message(it)) if is_wanted => Some(Input::Value(Entry::parse(it)?)),
            Some(Event::Removed(it)) if is_wanted => Some(Input::Removed(Removal::parse(it))),
            Some(Event::Truncated(Truncated { topic: Some(topic), key: Some(key), .. }))
                if is_wanted =>
            {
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

/// Waits until a node of version 0.4 has caught up, and returns how many members it knows.
async fn vouch(remote: &Remote) -> u64 {
    let request = |route| remote.request(Method::GET, &["v1", route]);
    loop {
        if let (Ok(caught_up), Ok(members)) = (request("caught-up"), request("members"))
            && let Ok(CaughtUp { with }) = remote.call_same_node(caught_up).await
            && let Ok(Members { members, .. }) = remote.call_same_node(members).await
            && (!with.is_empty() || members.len() == 1)
        {
            return members.len() as u64;
        }
        sleep(RETRY_PAUSE).await;
    }
}
