//! A trace, arranged so that the state at any moment can be looked up.
//!
//! Nodes and values are given by index. Times are milliseconds on the nodes' clocks, so nothing
//! seems late because the cluster was frozen.

use std::collections::{BTreeMap, HashMap};

use gossiper_lab::dialect::Role;
use gossiper_lab::recording::{Event, Head};
use gossiper_lab::recording::{Meaning, Route, Seen};
use gossiper_lab::traceback;

/// Stands for any client as a sender or a receiver.
pub(super) const CLIENT: usize = usize::MAX;
/// A node has listed a value at most this long after the message that brought it.
const READ_DELAY: f64 = 600.0;
/// The arrivals that are remembered of a value that a node doesn't list.
const ARRIVALS_MAX: usize = 20;
/// The pace of a frozen clock. It isn't 0, so that events keep their order.
const FROZEN_PACE: f64 = 1e-5;

/// Items with their times, in ascending order.
pub(super) type Timeline<T> = Vec<(f64, T)>;

/// The last item at or before a time.
pub(super) fn latest<T>(items: &[(f64, T)], t: f64) -> Option<&(f64, T)> {
    items[..items.partition_point(|(at, _)| *at <= t)].last()
}

#[derive(Debug)]
pub(super) struct Message {
    pub(super) id: u64,
    pub(super) at: f64,
    /// When it was delivered or lost; infinite while it is in flight.
    pub(super) end: f64,
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) route: Route,
    pub(super) kind: String,
    pub(super) values: Vec<usize>,
    pub(super) is_duplicate: bool,
    pub(super) is_lost: bool,
    pub(super) is_list: bool,
    pub(super) says_gossip: bool,
    pub(super) is_reply: bool,
    pub(super) wants_reply: bool,
    pub(super) reply: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Life {
    Up,
    Killed,
    Ended(String),
}

/// A time in which a node lists a value.
#[derive(Debug)]
pub(super) struct Holding {
    pub(super) until: f64,
    /// The sender of the message that brought the value.
    pub(super) source: Option<usize>,
    /// Whether it ended although the node kept running.
    pub(super) is_forgotten: bool,
}

#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) neighbors: Vec<usize>,
    pub(super) lives: Timeline<Life>,
    pub(super) pauses: Timeline<bool>,
    pub(super) holdings: BTreeMap<usize, Timeline<Holding>>,
    /// For each value, the beginnings and the ends of the times in which the trace doesn't show whether the node has it.
    pub(super) unknown: BTreeMap<usize, Timeline<f64>>,
    /// For each value that the node doesn't list yet, the senders that have brought it.
    arrivals: BTreeMap<usize, Timeline<usize>>,
    pub(super) errors: Timeline<String>,
    pub(super) accepts_topology: Timeline<bool>,
}

impl Node {
    pub(super) fn life(&self, t: f64) -> &(f64, Life) {
        latest(&self.lives, t).unwrap_or(&self.lives[0])
    }

    /// Since when the node has been running without a pause, if it runs.
    pub(super) fn running_since(&self, t: f64) -> Option<f64> {
        let ((started, life), pause) = (self.life(t), latest(&self.pauses, t));
        let (resumed, is_paused) = pause.copied().unwrap_or((f64::MIN, false));
        (*life == Life::Up && !is_paused).then(|| started.max(resumed))
    }

    pub(super) fn runs(&self, from: f64, until: f64) -> bool {
        self.running_since(until).is_some_and(|since| since <= from)
    }

    pub(super) fn holding(&self, value: usize, t: f64) -> Option<&(f64, Holding)> {
        latest(self.holdings.get(&value)?, t).filter(|(_, holding)| t < holding.until)
    }

    pub(super) fn has(&self, value: usize, t: f64) -> bool {
        self.holding(value, t).is_some()
    }

    /// Whether it is certain that the node lacks the value.
    pub(super) fn lacks(&self, value: usize, t: f64) -> bool {
        let unknown = self.unknown.get(&value).and_then(|all| latest(all, t));
        !self.has(value, t) && unknown.is_none_or(|(_, until)| *until <= t)
    }
}

#[derive(Debug)]
pub(super) struct Value {
    pub(super) text: String,
    pub(super) at: f64,
    /// Whether a message has carried it before any node listed it.
    pub(super) is_given: bool,
    /// When a client first sent it; infinite if none has.
    pub(super) broadcast_at: f64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Network {
    pub(super) latency: f64,
    pub(super) is_holding: bool,
}

#[derive(Debug, Default)]
pub(in crate::play) struct History {
    pub(super) is_own: bool,
    /// Whether an entry with a node's new value has the time of that value's arrival.
    is_dated: bool,
    pub(super) nodes: Vec<Node>,
    /// In the order of their appearance.
    pub(super) values: Vec<Value>,
    pub(super) value_places: HashMap<String, usize>,
    /// In the order of sending.
    pub(super) messages: Vec<Message>,
    message_places: HashMap<u64, usize>,
    /// The messages that await a reply, by sender, receiver, and `msg_id`. A retry has the same key.
    open: HashMap<[String; 3], Vec<u64>>,
    networks: Timeline<Network>,
    pub(super) mistakes: Timeline<String>,
    /// The messages and the lines of stderr that weren't recorded.
    pub(super) skipped: Timeline<(u64, u64)>,
    /// Whether messages or their bodies are missing. Then the absence of a message proves nothing.
    pub(super) has_gaps: bool,
    /// By the recording's time: the nodes' time, and its pace from then on.
    clock: Timeline<(f64, f64)>,
}

impl History {
    pub(in crate::play) fn new(head: &Head) -> Self {
        let place = |name: &String| head.nodes.iter().position(|it| it == name);
        let node = |name: &String| {
            let near = head.topology.iter().filter_map(|links| links.get(name)).flatten();
            let (neighbors, lives) = (near.filter_map(place).collect(), vec![(-1.0, Life::Up)]);
            Node { name: name.clone(), neighbors, lives, ..Node::default() }
        };
        Self {
            is_own: head.is_own(),
            is_dated: head.followed.is_some(),
            nodes: head.nodes.iter().map(node).collect(),
            ..Self::default()
        }
    }

    /// The nodes' time at this many microseconds of the recording.
    pub(super) fn time(&self, micros: u64) -> f64 {
        let ms = micros as f64 / 1000.0;
        latest(&self.clock, ms).map_or(ms, |(since, (time, pace))| time + (ms - since) * pace)
    }

    pub(super) fn network(&self, t: f64) -> Network {
        latest(&self.networks, t).map(|(_, network)| *network).unwrap_or_default()
    }

    pub(super) fn reply_to(&self, message: &Message) -> Option<&Message> {
        Some(&self.messages[*self.message_places.get(&message.reply?)?])
    }

    /// Forgets the messages before this many microseconds of the recording.
    pub(in crate::play) fn forget_until(&mut self, micros: u64) {
        let t = self.time(micros);
        self.messages.retain(|message| message.at >= t);
        self.message_places = self.messages.iter().map(|it| it.id).zip(0..).collect();
        self.open.retain(|_, ids| {
            ids.retain(|id| self.message_places.contains_key(id));
            !ids.is_empty()
        });
    }

    pub(in crate::play) fn add(&mut self, Seen { entry, meaning, .. }: &Seen) {
        let at = self.time(entry.at);
        match (&entry.event, meaning) {
            // The network's duplicates say nothing about a program.
            (Event::Sent { id, from, to, copy: false, .. }, Some(meaning)) => {
                self.on_sent(at, *id, from, to, meaning)
            }
            (Event::Delivered { id }, Some(meaning)) => self.on_end(at, *id, Some(meaning)),
            (Event::Dropped { id, .. }, _) => self.on_end(at, *id, None),
            (Event::Values { node, gained, lost }, _) => self.on_values(at, node, gained, lost),
            (Event::Unknown { node, values, until }, _) => {
                let until = until.map_or(f64::INFINITY, |until| self.time(until));
                for text in values {
                    let value = self.value(text, at, false);
                    for node in self.named(node) {
                        node.unknown.entry(value).or_default().push((at, until));
                    }
                }
            }
            (Event::Started { node }, _) => self.on_life(at, node, Life::Up),
            (Event::Killed { node }, _) => self.on_life(at, node, Life::Killed),
            (Event::Ended { node, status }, _) => {
                self.on_life(at, node, Life::Ended(status.clone()))
            }
            (Event::Topology { node, accepted }, _) => {
                self.named(node).for_each(|node| node.accepts_topology.push((at, *accepted)));
            }
            (Event::Crash { node, text }, _) => {
                let last = || text.lines().last().unwrap_or_default().to_owned();
                let error = traceback::find(text.lines()).map_or_else(last, |it| it.error);
                self.named(node).for_each(|node| node.errors.push((at, error.clone())));
            }
            (Event::Network(faults), _) => {
                let pace = if faults.frozen { FROZEN_PACE } else { 1.0 };
                self.clock.push((entry.at as f64 / 1000.0, (at, pace)));
                self.networks.push((
                    at,
                    Network { latency: faults.latency.into(), is_holding: faults.hold },
                ));
                for node in &mut self.nodes {
                    let is_paused = faults.paused.contains(&node.name);
                    if node.pauses.last().is_some_and(|(_, was)| *was) != is_paused {
                        node.pauses.push((at, is_paused));
                    }
                }
            }
            (Event::Mistake { text }, _) => self.mistakes.push((at, text.clone())),
            (&Event::Skipped { messages, lines }, _) => {
                self.has_gaps |= messages > 0 || lines == 0;
                self.skipped.push((at, (messages, lines)));
            }
            _ => {}
        }
    }

    fn named(&mut self, name: &str) -> impl Iterator<Item = &mut Node> {
        self.nodes.iter_mut().filter(move |node| node.name == name)
    }

    fn place(&self, name: &str) -> usize {
        self.nodes.iter().position(|node| node.name == name).unwrap_or(CLIENT)
    }

    fn value(&mut self, text: &str, at: f64, is_given: bool) -> usize {
        self.value_places.get(text).copied().unwrap_or_else(|| {
            self.value_places.insert(text.into(), self.values.len());
            self.values.push(Value {
                text: text.into(),
                at,
                is_given,
                broadcast_at: f64::INFINITY,
            });
            self.values.len() - 1
        })
    }

    fn on_sent(&mut self, at: f64, id: u64, from: &str, to: &str, meaning: &Meaning) {
        let Meaning { route, kind, form, .. } = meaning;
        self.has_gaps |= form.is_cut && *route != Route::Client;
        let asks = form.msg_id.as_ref().filter(|_| form.wants_reply);
        if let Some(msg_id) = asks {
            self.open.entry([from, to, msg_id].map(String::from)).or_default().push(id);
        }
        let key = form.answers.as_ref().map(|msg_id| [to, from, msg_id].map(String::from));
        for request in key.and_then(|key| self.open.remove(&key)).unwrap_or_default() {
            let request = &mut self.messages[self.message_places[&request]];
            request.reply = (!request.is_lost).then_some(id);
        }
        let message = Message {
            id,
            at,
            end: f64::INFINITY,
            from: self.place(from),
            to: self.place(to),
            route: *route,
            kind: kind.clone(),
            values: meaning.values.iter().map(|it| self.value(it, at, kind != "read_ok")).collect(),
            is_duplicate: meaning.duplicate,
            is_lost: false,
            is_list: form.is_list,
            says_gossip: form.says_gossip,
            is_reply: meaning.role == Role::Reply,
            wants_reply: asks.is_some(),
            reply: None,
        };
        for &value in message.values.iter().filter(|_| message.from == CLIENT) {
            self.values[value].broadcast_at = self.values[value].broadcast_at.min(at);
        }
        self.message_places.insert(id, self.messages.len());
        self.messages.push(message);
    }

    fn on_end(&mut self, at: f64, id: u64, delivered: Option<&Meaning>) {
        let Some(&place) = self.message_places.get(&id) else { return };
        let message = &mut self.messages[place];
        (message.end, message.is_lost) = (at, delivered.is_none());
        let Some((meaning, node)) = delivered.zip(self.nodes.get_mut(message.to)) else { return };
        message.is_duplicate = meaning.duplicate;
        for &value in &message.values {
            if !node.has(value, at) {
                let arrivals = node.arrivals.entry(value).or_default();
                arrivals.drain(..arrivals.len().saturating_sub(ARRIVALS_MAX));
                arrivals.push((at, message.from));
            }
        }
    }

    fn on_values(&mut self, at: f64, name: &str, gained: &[String], lost: &[String]) {
        // A recording that has lost its beginning lists old values before any message.
        let is_given = self.messages.is_empty();
        let [gained, lost]: [Vec<usize>; 2] = [gained, lost]
            .map(|texts| texts.iter().map(|it| self.value(it, at, is_given)).collect());
        let is_dated = self.is_dated;
        let Some(node) = self.named(name).next() else { return };
        for value in lost {
            let last = node.holdings.get_mut(&value).and_then(|all| all.last_mut());
            if let Some((_, holding)) = last.filter(|(_, it)| at < it.until) {
                (holding.until, holding.is_forgotten) = (at, true);
            }
        }
        for value in gained {
            if node.has(value, at) {
                continue;
            }
            let arrivals = node.arrivals.remove(&value).unwrap_or_default();
            let delay_max = if is_dated { 0.0 } else { READ_DELAY };
            let recent = arrivals.iter().find(|(arrived, _)| at - arrived <= delay_max);
            let all = node.holdings.entry(value).or_default();
            let since = recent.map_or(at, |it| it.0).max(all.last().map_or(0.0, |it| it.1.until));
            let source =
                recent.or(arrivals.last().filter(|_| !is_dated)).map(|(_, sender)| *sender);
            all.push((since, Holding { until: f64::INFINITY, source, is_forgotten: false }));
        }
    }

    fn on_life(&mut self, at: f64, name: &str, life: Life) {
        let Some(node) = self.named(name).next() else { return };
        node.lives.push((at, life));
        node.arrivals.clear();
        for (_, holding) in node.holdings.values_mut().filter_map(|all| all.last_mut()) {
            holding.until = holding.until.min(at);
        }
    }
}
