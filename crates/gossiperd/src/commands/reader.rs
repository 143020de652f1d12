//! Acknowledges the messages that `subscribe --reader` has printed.

use std::collections::VecDeque;
use std::time::Duration;

use gossiperd_api::request::Confirmation;
use gossiperd_client::remote::{Remote, not_a_node};
use gossiperd_client::{is_final, note};
use gossiperd_process::output;
use reqwest::{Method, RequestBuilder, StatusCode};
use tokio::time::{Instant, sleep};

use crate::Failure;

/// Each acknowledgement is a message to the whole cluster, so there is one in this time.
const PERIOD: Duration = Duration::from_secs(1);
/// The kernel has no event for a pipe that becomes empty, so it is asked this often.
const DRAIN_POLL: Duration = Duration::from_millis(20);
/// When the command says that it waits for its consumer.
const DRAIN_NOTE_AFTER: Duration = Duration::from_secs(10);

/// A position in the stream, and the length of the output up to it.
struct Mark {
    position: String,
    bytes: u64,
}

/// A message goes through three states: printed, arrived, and acknowledged. It has arrived once it
/// has left the pipe. So a consumer that ends doesn't lose what it has never read.
pub(super) struct Reader<'a> {
    node: &'a Remote,
    name: &'a str,
    /// In the order of the output. All come after `arrived`.
    printed: VecDeque<Mark>,
    /// The last message that has arrived, unless it is acknowledged.
    arrived: Option<Mark>,
    acknowledged_bytes: u64,
    next_attempt: Instant,
    is_failing: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(node: &'a Remote, name: &'a str) -> Result<Self, Failure> {
        let reader = Self {
            node,
            name,
            printed: VecDeque::new(),
            arrived: None,
            acknowledged_bytes: 0,
            next_attempt: Instant::now() + PERIOD,
            is_failing: false,
        };
        // A name that can't be acknowledged fails before the reader exists.
        reader.request().map(|_| reader)
    }

    fn request(&self) -> Result<RequestBuilder, Failure> {
        self.node.request(Method::POST, &["v1", "readers", self.name])
    }

    /// All messages up to this position are printed.
    pub(super) fn mark(&mut self, position: &str) {
        let bytes = output::written();
        if bytes > self.acknowledged_bytes {
            self.printed.push_back(Mark { position: position.into(), bytes });
            self.advance();
        }
    }

    fn advance(&mut self) {
        let bytes = output::arrived();
        while let Some(mark) = self.printed.pop_front_if(|mark| mark.bytes <= bytes) {
            self.arrived = Some(mark);
        }
    }

    /// When to call `tick`, if anything is unacknowledged.
    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        (self.arrived.is_some() || !self.printed.is_empty()).then_some(self.next_attempt)
    }

    /// Acknowledges if it is time. A failure that may pass is left to the next time.
    pub(super) async fn tick(&mut self) -> Result<(), Failure> {
        if self.next_wakeup().is_none_or(|wakeup| wakeup > Instant::now()) {
            return Ok(());
        }
        let result = self.acknowledge().await;
        self.next_attempt = Instant::now() + PERIOD;
        let was_failing = std::mem::replace(&mut self.is_failing, result.is_err());
        match result {
            Err(error) if is_final(&error) => return Err(error),
            Err(error) if !was_failing => note(&format!("can't acknowledge yet: {error}")),
            _ => {}
        }
        Ok(())
    }

    /// Waits until all printed messages have arrived.
    pub(super) async fn drain(&mut self) -> Result<(), Failure> {
        let mut note_at = Some(Instant::now() + DRAIN_NOTE_AFTER);
        while !self.is_drained() {
            if note_at.take_if(|at| *at <= Instant::now()).is_some() {
                note("waiting until the other end of stdout has read all messages");
            }
            self.tick().await?;
            sleep(DRAIN_POLL).await;
        }
        Ok(())
    }

    pub(super) fn is_drained(&mut self) -> bool {
        self.advance();
        self.printed.is_empty()
    }

    /// Acknowledges all messages that have arrived.
    pub(super) async fn acknowledge(&mut self) -> Result<(), Failure> {
        self.advance();
        let Some(mark) = &self.arrived else { return Ok(()) };
        output::sync()?;
        let body = Confirmation { position: mark.position.clone() };
        let request = self.request()?.body(serde_json::to_vec(&body)?);
        let response = self.node.send(request).await?;
        if response.status != StatusCode::NO_CONTENT {
            return Err(not_a_node(&response.url));
        }
        self.acknowledged_bytes = mark.bytes;
        self.arrived = None;
        Ok(())
    }
}
