//! Reads an event stream, and resumes it after a lost connection.

mod retries;

use std::collections::HashSet;
use std::mem;
use std::ops::ControlFlow;
use std::pin::pin;

use gossiperd_api::event::{Event, NodeState};
use gossiperd_client::events::Block;
use gossiperd_client::remote::{Remote, refusal};
use gossiperd_client::stream::{Care, Item, Stream};
use gossiperd_client::{RETRY_PAUSE, is_final, is_hopeless, note};
use gossiperd_process::{output, signals};
use reqwest::{RequestBuilder, StatusCode};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use self::retries::Retries;
use super::reader::Reader;
use crate::Failure;

/// A node sends a long position at least every 256 messages.
const SHOWN_MAX: usize = 4_096;

/// Makes the request for a stream, given the id of the last event.
pub(super) type Open<'a> = &'a dyn Fn(Option<&str>) -> Result<RequestBuilder, Failure>;
/// Prints an event, and says whether the command is done. It gets the event unless that is from a later release, and
/// then the event's name and JSON.
pub(super) type Show<'a> =
    &'a mut dyn FnMut(Option<&Event>, &str, &str) -> Result<ControlFlow<()>, Failure>;

pub(super) struct Follower<'a> {
    node: &'a Remote,
    open: Open<'a>,
    show: Show<'a>,
    pub(super) reader: Option<Reader<'a>>,
    /// Fail if the node is gone for as long as `--timeout`, instead of waiting for it.
    pub(super) gives_up: bool,
    /// Wait for the first connection, instead of failing.
    pub(super) waits_for_node: bool,
    /// Where to resume. It is a long position if there has been one.
    last_id: Option<String>,
    /// The ids of the messages that were shown after `last_id`, and will come again.
    shown: HashSet<String>,
    /// When the first connection was lost since the last event.
    lost_at: Option<Instant>,
    /// The id of the last message that a reader has shown.
    last_shown: Option<String>,
    retries: Retries,
    /// This connection has delivered the history.
    is_live: bool,
    /// Everything is printed.
    is_done: bool,
    /// Whether the last status has said so.
    is_isolated: bool,
}

impl<'a> Follower<'a> {
    pub(super) fn new(node: &'a Remote, open: Open<'a>, show: Show<'a>) -> Self {
        Self {
            node,
            open,
            show,
            reader: None,
            gives_up: false,
            waits_for_node: false,
            last_id: None,
            shown: HashSet::new(),
            lost_at: None,
            retries: Retries::default(),
            last_shown: None,
            is_live: false,
            is_done: false,
            is_isolated: false,
        }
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
                if let Some(reader) = &mut self.reader
                    && result.as_ref().is_err_and(output::is_closed)
                {
                    // The consumer may have crashed on the last message that it has read, but has finished the others.
                    _ = reader.acknowledge().await;
                }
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
        if self.is_done && self.reader.as_ref().is_some_and(|reader| reader.unread() == 0) {
            return Ok(());
        }
        Err(closed)
    }

    async fn follow(&mut self, waits_for: Option<&str>) -> Result<(), Failure> {
        let mut stream = match self.connect((self.open)(None)?).await {
            Err(error) if self.waits_for_node && !is_hopeless(&error) => {
                self.reconnect(error.to_string(), Instant::now() + RETRY_PAUSE).await?
            }
            stream => stream?,
        };
        if let Some(what) = waits_for {
            gossiperd_client::notes::status(&format!("waiting for {what}"));
        }
        loop {
            let lost = self.read(&mut stream).await?;
            let retry_at = stream.retry_at();
            drop(stream);
            // A reader's next stream repeats what isn't acknowledged by then.
            if let Some(reader) = &mut self.reader {
                reader.drain().await?;
            }
            let Some(lost) = lost else { return Ok(()) };
            self.reader.iter_mut().for_each(Reader::on_lost);
            self.shown.extend(self.last_shown.take());
            stream = self.reconnect(lost, retry_at).await?;
        }
    }

    fn care(&self) -> Care {
        if self.node.has_several_nodes() { Care::Vigilant } else { Care::Patient }
    }

    async fn connect(&self, request: RequestBuilder) -> Result<Stream<'a>, Failure> {
        let response = Stream::open(self.node, request, self.care()).await?;
        Ok(Stream::new(self.node, response, self.care()))
    }

    /// Shows the events of one connection. Returns why it was lost, or `None` if `show` is done.
    async fn read(&mut self, stream: &mut Stream<'a>) -> Result<Option<String>, Failure> {
        self.retries.on_connected();
        self.is_live = false;
        while !self.is_done {
            if let Some(reader) = &mut self.reader {
                reader.tick().await?;
            }
            let item = match self.reader.as_ref().and_then(Reader::next_wakeup) {
                Some(wakeup) => timeout_at(wakeup, stream.next()).await.ok(),
                None => Some(stream.next().await),
            };
            match item.transpose()? {
                Some(Item::Event(event)) => self.handle(event).await?,
                Some(Item::Lost(reason)) => return Ok(Some(reason)),
                Some(Item::Status(status)) => self.note_isolation(status.status),
                Some(Item::Heartbeat) | None => {}
            }
        }
        Ok(None)
    }

    fn note_isolation(&mut self, state: NodeState) {
        let was_isolated = mem::replace(&mut self.is_isolated, state == NodeState::Isolated);
        if self.is_isolated && !was_isolated {
            note(&format!("warning: {} is isolated, so messages may be late", self.node.origin()));
        }
    }

    async fn handle(&mut self, block: Block) -> Result<(), Failure> {
        // Only its own node accepts a short position, and even a single URL may be a load balancer.
        let keeps_last_id = self.shown.len() < SHOWN_MAX
            && self.last_id.as_ref().is_some_and(|it| it.contains('.'))
            && block.id.as_ref().is_none_or(|it| !it.contains('.'));
        if let Some(data) = &block.data {
            let (event, name) = (block.event()?, block.kind.as_deref().unwrap_or("message"));
            let mut is_repeated = false;
            if let Some(Event::Message(message)) = &event {
                is_repeated = self.shown.contains(&message.id);
                if keeps_last_id {
                    self.shown.insert(message.id.clone());
                }
                is_repeated |= self.retries.is_repeat(message)?;
                if let Some(reader) = &mut self.reader {
                    reader.set_idle(false);
                    reader.drain().await?;
                    self.last_shown = Some(message.id.clone());
                }
            }
            if !is_repeated {
                self.is_done = (self.show)(event.as_ref(), name, data)?.is_break();
            }
            self.lost_at = None;
            self.is_live |= matches!(event, Some(Event::Live {}));
            if let Some(reader) = &mut self.reader {
                reader.set_idle(self.is_live || self.is_done);
            }
        }
        let Some(id) = block.id else { return Ok(()) };
        if let Some(reader) = &mut self.reader {
            reader.mark(&id);
        }
        if !keeps_last_id {
            self.last_id = Some(id);
            // The next node may still be about to repeat some, so they aren't forgotten at once.
            if self.shown.len() >= SHOWN_MAX / 2 {
                self.shown.clear();
            }
        }
        Ok(())
    }

    /// While the node restarts, a proxy in front of it answers with an error or another page. So
    /// only a refusal that will stay ends the command.
    async fn reconnect(
        &mut self,
        mut reason: String,
        mut retry_at: Instant,
    ) -> Result<Stream<'a>, Failure> {
        let lost_at = *self.lost_at.get_or_insert_with(Instant::now);
        note(&format!("{reason}; trying again"));
        loop {
            if self.gives_up && lost_at.elapsed() > self.node.timeout() {
                return Err(format!("the history is incomplete: {reason}").into());
            }
            sleep_until(retry_at).await;
            let request = (self.open)(self.last_id.as_deref())?;
            let error = match self.resume(request).await {
                Ok(stream) => {
                    gossiperd_client::notes::status(&format!(
                        "connected to {}",
                        self.node.origin()
                    ));
                    return Ok(stream);
                }
                Err(error) => error,
            };
            if is_hopeless(&error) {
                return Err(error);
            }
            retry_at = Instant::now() + RETRY_PAUSE;
            if reason != error.to_string() {
                reason = error.to_string();
                note(&format!("still trying: {reason}"));
            }
        }
    }

    async fn resume(&mut self, request: RequestBuilder) -> Result<Stream<'a>, Failure> {
        if let Some(reader) = &mut self.reader
            && let Err(error) = reader.acknowledge().await
        {
            // Another node, or one that was restored, may not know the reader or the position.
            if !matches!(refusal(&error), Some(StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND)) {
                return Err(error);
            }
            note(&format!("some messages may come again: {error}"));
        }
        let response = Stream::open_again(self.node, request, self.care()).await?;
        Ok(Stream::new(self.node, response, self.care()))
    }

    async fn acknowledge_last(&mut self) -> Result<(), Failure> {
        let Some(reader) = &mut self.reader else { return Ok(()) };
        reader.on_end();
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

/// Tells a person what an event of a stream of messages means.
pub(super) fn explain(event: &Event) {
    match event {
        Event::Truncated(_) => note("some messages have expired before they came here"),
        Event::Restarted {} => {
            note("the node doesn't know the last position, so it begins at the start")
        }
        _ => {}
    }
}
