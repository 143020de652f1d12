//! Reads an event stream, and resumes it after a lost connection.

use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::{RequestBuilder, Response, StatusCode};
use tokio::time::{Instant, sleep, timeout_at};

use super::events::Parser;
use super::reader::Reader;
use super::{RETRY_PAUSE, is_final};
use crate::remote::{Remote, not_a_node, refusal};
use crate::{Failure, note, output, signals};

/// A node sends something at least this often.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Makes the request for a stream, given the id of the last event.
pub(super) type Open<'a> = &'a dyn Fn(Option<&str>) -> Result<RequestBuilder, Failure>;
/// Prints an event, given its kind and its data, and says whether the command is done.
pub(super) type Show<'a> = &'a mut dyn FnMut(&str, &str) -> Result<ControlFlow<()>, Failure>;

pub(super) struct Follower<'a> {
    node: &'a Remote,
    open: Open<'a>,
    show: Show<'a>,
    pub(super) reader: Option<Reader<'a>>,
    /// Fail if the node is gone for as long as `--timeout`, instead of waiting for it.
    pub(super) gives_up: bool,
    last_id: Option<String>,
    /// When the first connection was lost since the last event.
    lost_at: Option<Instant>,
    /// Everything is printed.
    is_done: bool,
}

impl<'a> Follower<'a> {
    pub(super) fn new(node: &'a Remote, open: Open<'a>, show: Show<'a>) -> Self {
        let (last_id, lost_at) = (None, None);
        Self { node, open, show, reader: None, gives_up: false, last_id, lost_at, is_done: false }
    }

    /// Runs until `show` is done, stdout is closed, or a signal comes. `waits_for` is shown to a
    /// person once the stream is open.
    pub(super) async fn run(mut self, waits_for: Option<&str>) -> Result<(), Failure> {
        if self.reader.is_none() {
            return self.until_closed(waits_for).await;
        }
        let mut signal = pin!(signals::delay_exit()?);
        let code = tokio::select! {
            result = self.until_closed(waits_for) => {
                result?;
                return self.acknowledge_last().await;
            }
            code = &mut signal => code,
        };
        if let Err(error) = self.acknowledge_last().await {
            note(&format!("error: {error}"));
        }
        std::process::exit(code)
    }

    async fn until_closed(&mut self, waits_for: Option<&str>) -> Result<(), Failure> {
        let closed = tokio::select! {
            biased;
            result = self.follow(waits_for) => return result,
            closed = output::closed() => closed,
        };
        // A consumer may end as soon as it has read the last message.
        if self.is_done && self.reader.as_mut().is_some_and(Reader::is_drained) {
            return Ok(());
        }
        Err(closed)
    }

    async fn follow(&mut self, waits_for: Option<&str>) -> Result<(), Failure> {
        let mut response = self.connect((self.open)(None)?).await?;
        if let Some(what) = waits_for {
            output::status(&format!("waiting for {what}"));
        }
        loop {
            let lost = self.read(response).await?;
            // A reader's next stream repeats what isn't acknowledged by then.
            if let Some(reader) = &mut self.reader {
                reader.drain().await?;
            }
            let Some(lost) = lost else { return Ok(()) };
            response = self.reconnect(lost).await?;
        }
    }

    async fn connect(&self, request: RequestBuilder) -> Result<Response, Failure> {
        let response = self.node.send(request).await?;
        let kind = response.headers().get(CONTENT_TYPE);
        if !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream")) {
            return Err(not_a_node(response.url()));
        }
        Ok(response)
    }

    /// Shows the events of one connection. Returns why it was lost, or `None` if `show` is done.
    async fn read(&mut self, mut response: Response) -> Result<Option<String>, Failure> {
        let (mut parser, silence_max) = (Parser::default(), HEARTBEAT + self.node.timeout());
        // Time that is spent on a slow consumer isn't the node's silence.
        let mut waiting_since = None;
        while !self.is_done {
            if let Some(reader) = &mut self.reader {
                reader.tick().await?;
            }
            if let Some(event) = parser.next()? {
                if let Some(data) = &event.data {
                    let kind = event.kind.as_deref().unwrap_or("message");
                    self.is_done = (self.show)(kind, data)?.is_break();
                    self.lost_at = None;
                }
                if let (Some(reader), Some(id)) = (&mut self.reader, &event.id) {
                    reader.mark(id);
                }
                self.last_id = event.id.or(self.last_id.take());
                continue;
            }
            let silent_at = *waiting_since.get_or_insert_with(Instant::now) + silence_max;
            let wakeup = self.reader.as_ref().and_then(Reader::next_wakeup);
            let wakeup = wakeup.map_or(silent_at, |wakeup| wakeup.min(silent_at));
            match timeout_at(wakeup, response.chunk()).await {
                Ok(Ok(Some(chunk))) => {
                    parser.feed(chunk);
                    waiting_since = None;
                }
                Ok(_) => return Ok(Some("the connection is lost".into())),
                Err(_) if wakeup == silent_at => {
                    let silence = humantime::format_duration(silence_max);
                    return Ok(Some(format!("the node has sent no heartbeat for {silence}")));
                }
                Err(_) => {}
            }
        }
        Ok(None)
    }

    /// While the node restarts, a proxy in front of it answers with an error or another page. So
    /// only a refusal that will stay ends the command.
    async fn reconnect(&mut self, mut reason: String) -> Result<Response, Failure> {
        let lost_at = *self.lost_at.get_or_insert_with(Instant::now);
        note(&format!("{reason}; trying again"));
        loop {
            if self.gives_up && lost_at.elapsed() > self.node.timeout() {
                return Err(format!("the history is incomplete: {reason}").into());
            }
            sleep(RETRY_PAUSE).await;
            let request = (self.open)(self.last_id.as_deref())?;
            let error = match self.resume(request).await {
                Ok(response) => {
                    output::status("connected again");
                    return Ok(response);
                }
                Err(error) => error,
            };
            if is_final(&error) || refusal(&error) == Some(StatusCode::BAD_REQUEST) {
                return Err(error);
            }
            if reason != error.to_string() {
                reason = error.to_string();
                note(&format!("still trying: {reason}"));
            }
        }
    }

    async fn resume(&mut self, request: RequestBuilder) -> Result<Response, Failure> {
        if let Some(reader) = &mut self.reader
            && let Err(error) = reader.acknowledge().await
        {
            // Another node, or one that was restored, may not know the reader or the position.
            if !matches!(refusal(&error), Some(StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND)) {
                return Err(error);
            }
            note(&format!("some messages may come again: {error}"));
        }
        self.connect(request).await
    }

    async fn acknowledge_last(&mut self) -> Result<(), Failure> {
        let Some(reader) = &mut self.reader else { return Ok(()) };
        let deadline = Instant::now() + self.node.timeout();
        while let Err(error) = reader.acknowledge().await {
            if is_final(&error) || Instant::now() >= deadline {
                let what = "the last messages are printed, but not acknowledged";
                return Err(format!("{what}, so they may come again: {error}").into());
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }
}
