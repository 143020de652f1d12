//! One connection of an event stream. It notices when its node is frozen, or another one is more current.

use std::future::pending;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use gossiperd_api::event::{self, NodeState};
use gossiperd_api::request::Beginning;
use humantime::format_duration;
use reqwest::{RequestBuilder, Response};
use tokio::time::{Instant, sleep_until};

use super::RETRY_PAUSE;
use super::events::{Block, Parser};
use crate::Failure;
use crate::remote::{Remote, Status, not_a_node};

/// A node sends something at least this often, unless the request asks for more.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// The heartbeat of a vigilant stream, and the silence that ends such a stream.
const VIGILANT_HEARTBEAT: &str = "1s";
const VIGILANT_SILENCE: Duration = Duration::from_secs(3);

pub enum Item {
    Event(Block),
    Status(event::Status),
    /// The node has sent bytes that complete no event.
    Heartbeat,
    /// The connection is over, for this reason.
    Lost(String),
}

/// How closely a stream observes its node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Care {
    /// Wait for a slow node, because no other is known.
    Patient,
    /// Ask for frequent heartbeats.
    Vigilant,
}

pub struct Stream<'a> {
    remote: &'a Remote,
    response: Response,
    parser: Parser,
    opened_at: Instant,
    silence_max: Duration,
    /// Time that is spent on a slow consumer isn't the node's silence.
    waiting_since: Option<Instant>,
    /// Ends when another node is better than this one.
    lookout: BoxFuture<'a, String>,
}

impl<'a> Stream<'a> {
    pub async fn open(
        remote: &'a Remote,
        request: RequestBuilder,
        care: Care,
    ) -> Result<Response, Failure> {
        let heartbeat = (care == Care::Vigilant).then(|| VIGILANT_HEARTBEAT.into());
        let query = Beginning { heartbeat, status: Some(true), ..Beginning::default() };
        remote.open(request.query(&query)).await
    }

    /// Like [`Self::open`], for a caller that tries again after a failure.
    pub async fn open_again(
        remote: &'a Remote,
        request: RequestBuilder,
        care: Care,
    ) -> Result<Response, Failure> {
        if !remote.has_several_nodes() {
            return Self::open(remote, request, care).await;
        }
        let (client, request) = request.build_split();
        let request = request?;
        let round = || {
            let copy = request.try_clone().expect("it has no body");
            Self::open(remote, RequestBuilder::from_parts(client.clone(), copy), care)
        };
        remote.first_round(round).await
    }

    /// Takes the response of [`Self::open`].
    pub fn new(remote: &'a Remote, response: Response, care: Care) -> Self {
        let is_vigilant = care == Care::Vigilant;
        Self {
            remote,
            response,
            parser: Parser::default(),
            opened_at: Instant::now(),
            silence_max: if is_vigilant { VIGILANT_SILENCE } else { HEARTBEAT + remote.timeout() },
            waiting_since: None,
            lookout: pending().boxed(),
        }
    }

    /// When to connect again. Streams that end at once must not make a busy loop.
    pub fn retry_at(&self) -> Instant {
        self.opened_at + RETRY_PAUSE
    }

    /// This method is cancel safe.
    pub async fn next(&mut self) -> Result<Item, Failure> {
        if let Some(event) = self.parser.next()? {
            return self.item(event);
        }
        let silent_at = *self.waiting_since.get_or_insert_with(Instant::now) + self.silence_max;
        let reason = tokio::select! {
            biased;
            reason = &mut self.lookout => return Ok(Item::Lost(reason)),
            chunk = self.response.chunk() => {
                if let Ok(Some(chunk)) = chunk {
                    self.parser.feed(chunk);
                    self.waiting_since = None;
                    return self.parser.next()?.map_or(Ok(Item::Heartbeat), |it| self.item(it));
                }
                "the connection is lost".into()
            }
            () = sleep_until(silent_at) => {
                let silence = format_duration(self.silence_max);
                format!("the node has sent no heartbeat for {silence}")
            }
        };
        self.remote.abandon();
        Ok(Item::Lost(reason))
    }

    fn item(&mut self, event: Block) -> Result<Item, Failure> {
        let (Some("status"), Some(data)) = (event.kind.as_deref(), &event.data) else {
            return Ok(Item::Event(event));
        };
        let data: event::Status =
            serde_json::from_str(data).map_err(|_| not_a_node(self.response.url()))?;
        let status = Status::of_event(&data);
        let remote = self.remote;
        if status.is_caught_up() {
            remote.end_blind_tries();
        }
        // A single URL may also be one node, which is about to catch up.
        let is_stale = match remote.has_several_nodes() {
            true => !status.is_caught_up(),
            false => status.state == NodeState::Isolated,
        };
        self.lookout = if is_stale {
            let reason = format!("{} is {status}, and another node is current", remote.origin());
            remote.find_current().map(|()| reason).boxed()
        } else {
            pending().boxed()
        };
        Ok(Item::Status(data))
    }
}
