//! Delivers the node's new messages to its subscribers.
//!
//! It takes all messages that have arrived, encodes each once per protocol, queues the same bytes for all
//! subscribers, and then writes to each of them once. Publishers never wait for it.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use gossiper_net::Gossiper;
use gossiper_net::channels::{Affected, Live, News, Tail};
use tokio::sync::watch;
use tokio::task::yield_now;

use super::outlet::{FRAME_BYTES, Frame, Outlet, WRITE_FRAMES};
use super::reply::{Protocol, Reply};
use super::subscriptions::{Audience, Progress, Subscriptions};
use super::{Cut, Shared};
use crate::essential::essential;
use crate::memory::{Account, Lease};

/// A frame ends, and the outlets are flushed, after about this many bytes.
const BURST_BYTES: usize = 256 << 10;
/// The headers of a channel and a payload, with their line breaks.
const BODY_OVERHEAD: usize = 32;
/// Other tasks get a turn after this much work, which takes about half a millisecond. Queuing a frame counts
/// as 1.
const TURN_WORK: usize = 8_192;
const STEP_WORK: usize = 8;
const WRITE_WORK: usize = 64;

/// Starts the fan-out with the node's next message. It ends when it finds no listeners.
pub(super) fn start(
    shared: Arc<Shared>,
    gossiper: &Gossiper,
    subscriptions: Arc<Subscriptions>,
) -> Progress {
    let tail = gossiper.tail(shared.arrival_age_max());
    let (queued_in, queued) = watch::channel(tail.position());
    let progress = Progress { tail: tail.handle(), queued };
    let fan_out = FanOut { shared, subscriptions, unwritten: Unwritten::default() };
    tokio::spawn(essential("the Redis fan-out", fan_out.run(tail, queued_in)));
    progress
}

struct FanOut {
    shared: Arc<Shared>,
    subscriptions: Arc<Subscriptions>,
    unwritten: Unwritten,
}

/// The deliveries since the last flush.
#[derive(Default)]
struct Unwritten {
    outlets: Vec<Arc<Outlet>>,
    deliveries: usize,
    /// The size of the distinct frames.
    bytes: usize,
    /// The most frames that one outlet has got.
    frames: usize,
    /// Since the last turn of other tasks.
    work: usize,
}

/// The frames for the next messages need this many bytes.
struct NoRoom(usize);

impl FanOut {
    async fn run(mut self, mut tail: Tail, queued: watch::Sender<u64>) {
        while let Some(News { lost, lagged, messages }) = tail.news().await {
            let taken = Instant::now();
            self.disconnect(lost, Cut::Lost).await;
            self.disconnect(lagged, Cut::Lagged).await;
            self.deliver(&messages, taken).await;
            queued.send_replace(tail.position());
            self.flush().await;
            if self.retire() {
                return;
            }
        }
    }

    fn retire(&self) -> bool {
        if self.subscriptions.read().has_listeners() {
            return false;
        }
        let mut table = self.subscriptions.write();
        if !table.has_listeners() {
            table.progress = None;
        }
        table.progress.is_none()
    }

    /// Subscribers can't learn that they have missed messages, except by losing their connection.
    async fn disconnect(&mut self, affected: Affected, cut: Cut) {
        let topics = match affected {
            Affected::Topics(topics) => topics,
            Affected::Crowd(crowd, topics) => {
                self.subscriptions.cut_crowd(&crowd, cut);
                topics
            }
            Affected::All => return self.subscriptions.cut_all(cut),
        };
        for topic in topics {
            let outlets = self.subscriptions.read().concerned(&self.subscriptions.meter, &topic);
            for outlet in outlets.iter().filter(|outlet| outlet.may_read(&topic)) {
                outlet.cut(cut);
            }
            self.pace(STEP_WORK + outlets.len()).await;
        }
    }

    async fn deliver(&mut self, mut messages: &[Live], taken: Instant) {
        let mut room = None;
        while !messages.is_empty() {
            match self.step(messages, taken, room.take()) {
                Ok(count) => messages = &messages[count..],
                Err(NoRoom(bytes)) => room = Some(self.make_room(bytes).await),
            }
            if self.unwritten.bytes >= BURST_BYTES || self.unwritten.frames >= WRITE_FRAMES {
                self.flush().await;
            }
            self.pace(STEP_WORK).await;
        }
    }

    /// Queues the first message, and maybe more of its channel. Returns how many it has dealt with.
    /// Their ages are those at the time `taken`.
    fn step(
        &mut self,
        messages: &[Live],
        taken: Instant,
        room: Option<Lease>,
    ) -> Result<usize, NoRoom> {
        let (first, table) = (&messages[0], self.subscriptions.read());
        let (topic, channel) = (first.topic(), first.channel());
        let mut audiences = Vec::new();
        let meter = &self.subscriptions.meter;
        table.find(meter, first.door(), topic, channel.as_deref(), |it| audiences.push(it));
        let run = messages.iter().take_while(|it| it.door() == first.door() && it.topic() == topic);
        let Some(audience) = audiences.first() else { return Ok(run.count()) };
        let channel = channel.as_ref().unwrap_or(&audience.name);

        // A client with several matching subscriptions gets a message for each before the next message.
        let is_alone = audiences.len() == 1;
        let overhead = audience.heads[0].bytes().len() + channel.len() + BODY_OVERHEAD;
        let (mut count, mut size, mut age) = (0, 0, Duration::ZERO);
        for message in run {
            (count, size) = (count + 1, size + overhead + message.payload().len());
            age = age.max(message.age());
            if !is_alone || size >= BURST_BYTES {
                break;
            }
        }
        let needed = Protocol::ALL.len() * (FRAME_BYTES + size);
        let room = room.filter(|room| room.bytes() >= needed).or_else(|| self.try_take(needed));
        let mut room = room.ok_or(NoRoom(needed))?;
        let deadline = taken + self.shared.max_age.saturating_sub(age);
        let mut encode = |head: &[u8]| {
            let mut bytes = BytesMut::with_capacity(size);
            for message in &messages[..count] {
                bytes.extend_from_slice(head);
                Reply::new(&mut bytes, Protocol::Resp2).bulk(channel).bulk(message.payload());
            }
            Arc::new(Frame::Messages { bytes, deadline, _lease: room.split(FRAME_BYTES + size) })
        };

        self.unwritten.bytes += size;
        if is_alone {
            let mut frames = [None, None];
            self.unwritten.queue(audience, topic, count, |protocol| {
                let head = audience.heads[protocol as usize].bytes();
                [frames[protocol as usize].get_or_insert_with(|| encode(head)).clone()]
            });
        } else {
            let body = encode(b"");
            for audience in audiences {
                self.unwritten.queue(audience, topic, count, |protocol| {
                    [audience.heads[protocol as usize].clone(), body.clone()]
                });
            }
        }
        Ok(count)
    }

    fn try_take(&self, bytes: usize) -> Option<Lease> {
        self.shared.http.memory.responses.try_take(Account::Channels, bytes)
    }

    /// Disconnects the subscribers that are furthest behind, because waiting would hold up all others.
    async fn make_room(&mut self, bytes: usize) -> Lease {
        self.flush().await;
        let backlogs = self.subscriptions.receivers().into_iter().map(|it| (it.backlog(), it));
        let mut slow = Vec::from_iter(backlogs.filter(|(backlog, _)| *backlog > 0));
        slow.sort_unstable_by_key(|(backlog, _)| *backlog);
        while let Some((_, outlet)) = slow.pop() {
            if let Some(room) = self.try_take(bytes) {
                return room;
            }
            outlet.cut(Cut::Slow);
        }
        self.shared.http.memory.responses.take(Account::Channels, bytes).await
    }

    async fn flush(&mut self) {
        let deliveries = mem::take(&mut self.unwritten.deliveries);
        self.shared.counters().delivered.fetch_add(deliveries as u64, Relaxed);
        (self.unwritten.bytes, self.unwritten.frames) = (0, 0);
        let mut outlets = mem::take(&mut self.unwritten.outlets);
        for outlet in outlets.drain(..) {
            outlet.flush();
            self.pace(WRITE_WORK).await;
        }
        self.unwritten.outlets = outlets;
    }

    async fn pace(&mut self, work: usize) {
        self.unwritten.work += work;
        if self.unwritten.work >= TURN_WORK {
            self.unwritten.work = 0;
            yield_now().await;
        }
    }
}

impl Unwritten {
    /// The frames hold `count` messages.
    fn queue<const N: usize>(
        &mut self,
        audience: &Audience,
        topic: &str,
        count: usize,
        mut frames: impl FnMut(Protocol) -> [Arc<Frame>; N],
    ) {
        self.work += audience.outlets.len();
        for outlet in audience.outlets.values() {
            let Some(waiting) = outlet.deliver(&audience.name, topic, &mut frames) else {
                continue;
            };
            if waiting == N {
                self.outlets.push(outlet.clone());
            }
            self.frames = self.frames.max(waiting);
            self.deliveries += count;
        }
    }
}
