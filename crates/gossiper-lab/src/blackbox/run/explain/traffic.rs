//! A transcript with an index: which message carried which value, and which reply answered it.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use gossiper_core::Instant;
use serde_json::value::RawValue;

use super::lost::Gap;
use super::transcript::Stamp;
use crate::diagnostic::body::{clip, is_id};
use crate::dialect::{self, Ids, Key};
use crate::network::{Address, DropReason};
use crate::run::Run;

/// A node that sends within this many ms after an arrival may be reacting to that arrival.
pub(super) const REACTION_MS: u64 = dialect::REACTION.as_millis() as u64;
/// A reply without a matching id answers one of this many last messages on its link.
const UNMATCHED_MAX: usize = 64;

/// A sentence or a row shows so many characters of a type, which is more than any task's own types have.
pub(super) const KIND_CHARS_MAX: usize = 20;
/// The share of the learned values that messages must account for. The rest allows for a value that the dialect takes
/// for a counter, as it may the first few.
const SHOWN_PERCENT_MIN: usize = 98;

/// A sender and a receiver.
pub(super) type Link = (usize, usize);

/// A moment since the start of the main phase. `order` decides within a millisecond.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Time {
    pub(super) ms: u64,
    pub(super) order: u64,
}

impl Time {
    /// The moment after all events of a millisecond.
    pub(super) fn end_of(ms: u64) -> Self {
        Self { ms, order: u64::MAX }
    }
}

/// A message and its fate. Other messages are given by their index in [`Traffic::messages`].
pub(super) struct Sent<'a> {
    pub(super) from: Address,
    pub(super) to: Address,
    pub(super) kind: &'a str,
    pub(super) body: &'a str,
    pub(super) msg_id: Option<Key>,
    pub(super) is_reply: bool,
    pub(super) at: Time,
    pub(super) arrived: Option<Time>,
    pub(super) dropped: Option<DropReason>,
    /// The values that it offers. The values that an acknowledgement echoes don't count.
    pub(super) values: Vec<u32>,
    /// How many values were new to the receiver, and how many the link had carried before.
    pub(super) fresh: usize,
    pub(super) repeated: usize,
    /// The last earlier message on the link with one of its values.
    pub(super) previous: Option<usize>,
    answer: Option<usize>,
}

impl<'a> Sent<'a> {
    /// `None` if one end is a client.
    pub(super) fn link(&self) -> Option<Link> {
        node(self.from).zip(node(self.to))
    }

    /// The type, cut to fit a sentence.
    pub(super) fn short_kind(&self) -> String {
        clip(self.kind, KIND_CHARS_MAX)
    }

    /// The number of values that the link carries for the first time.
    pub(super) fn new_on_link(&self) -> usize {
        self.values.len() - self.repeated
    }

    /// The fields without the ids. A retry has the same content as the first try.
    pub(super) fn content(&self) -> Vec<&'a str> {
        let fields: BTreeMap<String, &RawValue> =
            serde_json::from_str(self.body).unwrap_or_default();
        fields.into_iter().filter(|(name, _)| !is_id(name)).map(|(_, value)| value.get()).collect()
    }
}

pub(super) fn node(address: Address) -> Option<usize> {
    match address {
        Address::Node(node) => Some(node),
        Address::Client(_) => None,
    }
}

/// The messages of a finished run.
pub(super) struct Traffic<'a> {
    pub(super) run: &'a Run,
    /// In the order of sending.
    pub(super) messages: Vec<Sent<'a>>,
    pub(super) links: BTreeMap<Link, Vec<usize>>,
    /// For each value, the messages between nodes that offer it.
    carriers: Vec<Vec<u32>>,
    /// For each node, the requests that it got, in the order of arrival.
    inboxes: Vec<Vec<usize>>,
}

impl<'a> Traffic<'a> {
    pub(super) fn of(run: &'a Run) -> Self {
        let values = run.history.broadcasts();
        let mut traffic = Self {
            run,
            messages: Vec::new(),
            links: BTreeMap::new(),
            carriers: vec![Vec::new(); values as usize],
            inboxes: vec![Vec::new(); run.config.nodes.len()],
        };
        let mut requests = HashMap::new();
        for (place, record) in run.transcript.records.iter().enumerate() {
            let (from, to) = (record.envelope.from, record.envelope.to);
            let message = &record.envelope.payload;
            let kind = run.kinds.name(message.kind);
            let body = str::from_utf8(&message.line[message.body.clone()]).unwrap_or_default();
            let (is_reply, ids) = match (from, to) {
                (Address::Node(_), Address::Node(_)) => {
                    (message.reading.is_reply, message.reading.ids)
                }
                _ => (node(from).is_some(), Ids::of_client(body)),
            };
            let sent = Sent {
                from,
                to,
                kind,
                body,
                msg_id: ids.own,
                is_reply,
                at: traffic.time(record.sent),
                arrived: record.arrived.map(|stamp| traffic.time(stamp)),
                dropped: record.dropped,
                values: Vec::new(),
                fresh: 0,
                repeated: 0,
                previous: None,
                answer: None,
            };
            if sent.is_reply {
                // Retries may share an id. Then the replies answer them in order.
                let same: Option<&mut VecDeque<usize>> =
                    ids.request.and_then(|id| requests.get_mut(&(to, from, id)));
                let request = same.and_then(VecDeque::pop_front);
                if let Some(request) = request.or_else(|| traffic.last_unanswered(&sent)) {
                    traffic.messages[request].answer = Some(place);
                }
            } else if let Some(receiver) = node(to).filter(|_| sent.arrived.is_some()) {
                traffic.inboxes[receiver].push(place);
                if let Some(id) = sent.msg_id {
                    requests.entry((from, to, id)).or_default().push_back(place);
                }
            }
            if let Some(link) = sent.link() {
                traffic.links.entry(link).or_default().push(place);
            }
            traffic.messages.push(sent);
        }
        traffic.index_values();
        traffic.count_repeats();
        for inbox in &mut traffic.inboxes {
            inbox.sort_by_key(|&place| traffic.messages[place].arrived);
        }
        traffic
    }

    fn last_unanswered(&self, reply: &Sent<'_>) -> Option<usize> {
        let (from, to) = reply.link()?;
        let is_open = |request: &Sent<'_>| {
            !request.is_reply
                && request.answer.is_none()
                && request.arrived.is_some_and(|at| at < reply.at)
        };
        let recent = self.links.get(&(to, from))?.iter().rev().take(UNMATCHED_MAX).copied();
        let mut open = recent.filter(|&place| is_open(&self.messages[place])).peekable();
        // Requests that have arrived together are answered in their order, and a batch rather than a heartbeat.
        let arrival = |place: usize| self.messages[place].arrived.map(|at| at.ms);
        let last = arrival(*open.peek()?);
        let is_empty = |place: usize| {
            self.run.transcript.records[place].envelope.payload.reading.values.is_empty()
        };
        open.take_while(|&place| arrival(place) == last)
            .min_by_key(|&place| (is_empty(place), place))
    }

    /// Finds the values that each message offers, and how many of them were new to its receiver.
    fn index_values(&mut self) {
        for (place, record) in self.run.transcript.records.iter().enumerate() {
            let (message, Sent { from, to, at, is_reply, .. }) =
                (&record.envelope.payload, &self.messages[place]);
            let Some(to) = node(*to) else { continue };
            let is_echo = |value| *is_reply && self.run.kills[to] == 0 && self.had(value, to, *at);
            let is_offered = |&value: &u32| {
                node(*from).is_some_and(|from| self.had(value, from, *at)) && !is_echo(value)
            };
            let mut values: Vec<u32> =
                message.reading.values.iter().copied().filter(is_offered).collect();
            values.iter().for_each(|&value| self.carriers[value as usize].push(place as u32));
            values.extend(message.broadcast);
            let is_first = |&&value: &&u32| self.receipt_index(value, to) == Some(place);
            self.messages[place].fresh = values.iter().filter(is_first).count();
            self.messages[place].values = values;
        }
    }

    /// Finds the values that each link has carried before.
    fn count_repeats(&mut self) {
        let mut last = vec![None; self.carriers.len()];
        for (link, places) in self.links.values().enumerate() {
            for &place in places {
                let message = &mut self.messages[place];
                for &value in &message.values {
                    if let Some((same, previous)) = last[value as usize].replace((link, place))
                        && same == link
                    {
                        message.repeated += 1;
                        message.previous = message.previous.max(Some(previous));
                    }
                }
            }
        }
    }

    /// The milliseconds since the start of the main phase.
    pub(super) fn ms(&self, at: Instant) -> u64 {
        self.run.since_start(at).0 / 1_000_000
    }

    pub(super) fn time(&self, (at, order): Stamp) -> Time {
        Time { ms: self.ms(at), order }
    }

    pub(super) fn final_reads(&self) -> Time {
        Time::end_of(self.ms(self.run.phases.last_reads.unwrap_or(self.run.now)))
    }

    /// The mean time that a message is in flight.
    pub(super) fn latency_ms(&self) -> u64 {
        self.run.config.latency.mean_ms.into()
    }

    /// Whether the transcript had space for all messages of the run.
    pub(super) fn is_whole(&self) -> bool {
        self.run.transcript.full_since.is_none()
    }

    pub(super) fn name(&self, node: usize) -> &'a str {
        &self.run.config.nodes[node]
    }

    /// The names of the node that has a value, and of the node that lacks it.
    pub(super) fn names_of(&self, gap: Gap) -> [&'a str; 2] {
        [self.name(gap.from), self.name(gap.to)]
    }

    /// The neighbors that `topology` gave a node.
    pub(super) fn neighbors(&self, node: usize) -> Vec<usize> {
        self.run.config.topology.neighbors_of(node, self.nodes().len())
    }

    pub(super) fn values(&self) -> std::ops::Range<u32> {
        0..self.carriers.len() as u32
    }

    pub(super) fn nodes(&self) -> std::ops::Range<usize> {
        0..self.inboxes.len()
    }

    /// The node that a client gave this value to.
    pub(super) fn origin(&self, value: u32) -> Option<usize> {
        self.run.propagation.origin(value).map(|node| node as usize)
    }

    /// When the first message with this value reached the node.
    pub(super) fn arrival(&self, value: u32, node: usize) -> Option<Time> {
        self.receipt(value, node)?.arrived
    }

    /// The first message that brought the node this value.
    pub(super) fn receipt(&self, value: u32, node: usize) -> Option<&Sent<'a>> {
        Some(&self.messages[self.receipt_index(value, node)?])
    }

    fn receipt_index(&self, value: u32, node: usize) -> Option<usize> {
        Some(self.run.flow.receipt(value, node)?.record? as usize)
    }

    /// Whether a message had brought the node this value before a moment.
    pub(super) fn had(&self, value: u32, node: usize, at: Time) -> bool {
        self.receipt(value, node).is_some_and(|receipt| receipt.arrived < Some(at))
    }

    /// Whether the node's reads show the value at the end.
    pub(super) fn holds(&self, value: u32, node: usize) -> bool {
        self.run.propagation.arrivals(value).nth(node).flatten().is_some()
    }

    /// The messages that brought a value to a node, beginning with the client's request.
    pub(super) fn path(&self, value: u32, to: usize) -> Vec<&Sent<'a>> {
        let before = |hop: &&Sent<'_>| self.receipt(value, node(hop.from)?);
        let mut path: Vec<_> = std::iter::successors(self.receipt(value, to), before).collect();
        path.reverse();
        path
    }

    /// The messages between nodes that offer a value, in the order of sending.
    pub(super) fn carriers(&self, value: u32) -> impl DoubleEndedIterator<Item = &Sent<'a>> {
        self.carriers[value as usize].iter().map(|&place| &self.messages[place as usize])
    }

    /// The messages with a value on one link, until the final reads.
    pub(super) fn tries(&self, gap: Gap) -> Vec<&Sent<'a>> {
        let end = self.final_reads().ms;
        let is_try =
            |message: &&Sent<'_>| message.link() == Some(gap.link()) && message.at.ms < end;
        self.carriers(gap.value).filter(is_try).collect()
    }

    /// The messages on a link until the final reads, without mere acknowledgements.
    pub(super) fn on(&self, link: Link) -> impl DoubleEndedIterator<Item = &Sent<'a>> {
        let all = self.links.get(&link).into_iter().flatten().map(|&place| &self.messages[place]);
        let end = self.final_reads().ms;
        let is_acknowledgement = |message: &Sent<'_>| message.is_reply && message.values.is_empty();
        all.filter(move |message| message.at.ms < end && !is_acknowledgement(message))
    }

    pub(super) fn between_nodes(&self) -> impl Iterator<Item = &Sent<'a>> {
        self.messages.iter().filter(|message| message.link().is_some())
    }

    /// The requests that a node got from clients and nodes.
    pub(super) fn inbox(&self, node: usize) -> impl DoubleEndedIterator<Item = &Sent<'a>> {
        self.inboxes[node].iter().map(|&place| &self.messages[place])
    }

    pub(super) fn answer(&self, request: &Sent<'_>) -> Option<&Sent<'a>> {
        request.answer.map(|place| &self.messages[place])
    }

    /// The request that the sender of a message got just before it sent that message.
    pub(super) fn trigger(&self, message: &Sent<'_>) -> Option<&Sent<'a>> {
        let inbox = &self.inboxes[node(message.from)?];
        let before =
            inbox.partition_point(|&place| self.messages[place].arrived < Some(message.at));
        let request = &self.messages[*inbox[..before].last()?];
        self.may_react(message, request).then_some(request)
    }

    /// Whether a node sent a message no later than its reaction to a request that it got. A slow machine delays reactions.
    pub(super) fn may_react(&self, message: &Sent<'_>, request: &Sent<'_>) -> bool {
        let (Some(arrived), Some(sender)) = (request.arrived, node(message.from)) else {
            return false;
        };
        let at = |ms| self.run.phases.main.unwrap_or_default() + Duration::from_millis(ms);
        let wait = at(arrived.ms)..at(message.at.ms.max(arrived.ms));
        wait.end <= wait.start + dialect::REACTION + self.run.machine.stalls.of_node(sender, &wait)
    }

    /// Whether the messages account for the values that reads show. Bitmaps and ranges don't.
    pub(super) fn shows_values(&self) -> bool {
        let end = self.run.transcript.full_since.map(|at| self.run.since_start(at));
        let is_recorded = |at: Instant| end.is_none_or(|end| at < end);
        let (mut learned, mut shown) = (0, 0);
        // A node that misreads a field may store 0 without any message that has value 0.
        for value in self.values().skip(1) {
            for (node, at) in self.run.propagation.arrivals(value).enumerate() {
                if self.origin(value) != Some(node) && at.is_some_and(is_recorded) {
                    learned += 1;
                    shown += usize::from(self.receipt(value, node).is_some());
                }
            }
        }
        if learned > 0 {
            return shown * 100 >= learned * SHOWN_PERCENT_MIN;
        }
        // No read shows a value from a peer.
        self.links.is_empty() || self.carries_most_values()
    }

    /// Whether at least every second value stands in some message between nodes.
    pub(super) fn carries_most_values(&self) -> bool {
        self.carriers.iter().filter(|messages| !messages.is_empty()).count() * 2
            >= self.carriers.len()
    }
}
