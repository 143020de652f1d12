//! Acknowledges the messages that `subscribe --reader` has printed.

use std::collections::VecDeque;
use std::time::Duration;

use gossiperd_api::request::Confirmation;
use gossiperd_client::notes::status;
use gossiperd_client::remote::{Remote, not_a_node};
use gossiperd_client::{is_final, note};
use gossiperd_process::output;
use reqwest::{Method, RequestBuilder, StatusCode};
use tokio::task::yield_now;
use tokio::time::Instant;

use crate::Failure;

/// Each acknowledgement is a message to the whole cluster, so there is one in this time.
const PERIOD: Duration = Duration::from_secs(1);
/// While the command waits for its consumer, it looks for signals this often.
const DRAIN_POLL: Duration = Duration::from_millis(100);
/// After this time without a message, no further message is on its way.
const QUIET_TIME: Duration = Duration::from_millis(500);
/// When the command says that it waits for its consumer.
const DRAIN_NOTE_AFTER: Duration = Duration::from_secs(10);

/// A position in the stream, and the length of the output up to it.
struct Mark {
    position: String,
    bytes: u64,
}

/// A message goes through three states: printed, delivered, and acknowledged. Unless stdout is a pipe, a printed message is
/// delivered at once.
///
/// A pipe gets one message at a time, so its consumer can't read ahead by accident. A consumer that reads on has finished the
/// message before, which is then delivered. The last message has no such proof, so it is delivered once it has been read and
/// no other message waits.
pub(super) struct Reader<'a> {
    node: &'a Remote,
    name: &'a str,
    pipe: Option<output::Pipe>,
    /// In the order of the output. All come after `delivered`.
    printed: VecDeque<Mark>,
    /// The last message that is delivered, unless it is acknowledged.
    delivered: Option<Mark>,
    /// Since when no message is known to wait.
    idle_since: Option<Instant>,
    acknowledged_bytes: u64,
    next_attempt: Instant,
    is_failing: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(node: &'a Remote, name: &'a str) -> Result<Self, Failure> {
        let reader = Self {
            node,
            name,
            pipe: output::Pipe::of_stdout(),
            printed: VecDeque::new(),
            delivered: None,
            idle_since: None,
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
            self.advance(false);
        }
    }

    /// Says whether all of the node's messages are printed.
    pub(super) fn set_idle(&mut self, is_idle: bool) {
        self.idle_since = is_idle.then(|| self.idle_since.unwrap_or_else(Instant::now));
    }

    /// The next stream repeats a message that isn't delivered by now, with a position of its own.
    pub(super) fn on_lost(&mut self) {
        self.advance(false);
        self.printed.clear();
        self.set_idle(false);
    }

    /// The command prints no more. If no message waits, the last one needn't stay for the quiet time.
    pub(super) fn on_end(&mut self) {
        self.advance(self.idle_since.is_some());
    }

    fn advance(&mut self, includes_last: bool) {
        let unread = self.unread();
        let read = output::written().saturating_sub(unread);
        let includes_last = (includes_last && unread == 0) || self.pipe.is_none();
        let is_delivered =
            |mark: &mut Mark| mark.bytes < read || (includes_last && mark.bytes == read);
        while let Some(mark) = self.printed.pop_front_if(is_delivered) {
            self.delivered = Some(mark);
        }
    }

    /// Whether each message has to go out by itself.
    pub(super) fn has_pipe(&self) -> bool {
        self.pipe.is_some()
    }

    /// How many printed bytes are still in the pipe.
    pub(super) fn unread(&self) -> u64 {
        self.pipe.map_or(0, output::Pipe::unread)
    }

    /// When to call `tick`, if anything is unacknowledged.
    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        (self.delivered.is_some() || !self.printed.is_empty()).then_some(self.next_attempt)
    }

    /// Acknowledges if it is time. A failure that may pass is left to the next time.
    pub(super) async fn tick(&mut self) -> Result<(), Failure> {
        if self.next_wakeup().is_none_or(|wakeup| wakeup > Instant::now()) {
            return Ok(());
        }
        self.advance(self.idle_since.is_some_and(|since| since.elapsed() >= QUIET_TIME));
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

    /// Waits until the consumer has read all printed messages.
    pub(super) async fn drain(&mut self) -> Result<(), Failure> {
        let Some(pipe) = self.pipe else { return Ok(()) };
        let mut note_at = Some(Instant::now() + DRAIN_NOTE_AFTER);
        loop {
            // The wait blocks this task, which also has to notice signals.
            yield_now().await;
            if pipe.wait_until_empty(DRAIN_POLL)? {
                return Ok(());
            }
            if note_at.take_if(|at| *at <= Instant::now()).is_some() {
                status("waiting until the other end of stdout has read the last message");
            }
            self.tick().await?;
        }
    }

    /// Acknowledges all messages that are delivered.
    pub(super) async fn acknowledge(&mut self) -> Result<(), Failure> {
        self.advance(false);
        let Some(mark) = &self.delivered else { return Ok(()) };
        output::sync()?;
        let body = Confirmation { position: mark.position.clone() };
        let request = self.request()?.body(serde_json::to_vec(&body)?);
        let response = self.node.send(request).await?;
        if response.status != StatusCode::NO_CONTENT {
            return Err(not_a_node(&response.url));
        }
        self.acknowledged_bytes = mark.bytes;
        self.delivered = None;
        Ok(())
    }
}
