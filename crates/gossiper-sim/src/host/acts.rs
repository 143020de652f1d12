//! Keys, requests, and bookmarks: mirrors what a topic of `gossiper-net` does for them.

use std::collections::{BTreeSet, VecDeque};
use std::error::Error;
use std::sync::Arc;
use std::{io, mem};

use gossiper_core::RumorId;
use gossiper_member::format::meaning::{Draft, Meaning};
use gossiper_member::format::record::Record;
use gossiper_member::log::{Begin, Cursor, Log, Next, Step, Stored, Yield};
use gossiper_member::model::progress::Progress;
use gossiper_member::model::selection::Selection;
use gossiper_member::node::{Condition, Conflict, Input, OneOf, Unmet};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::process::Process;
use super::storage::{KEY_TOPIC, REQUEST_TOPIC, is_plain, topic_name};
use super::{Ending, Item, Report, Traffic};
use crate::acts::{Does, KEYS};
use crate::guarantee::Guarantee;

type Answer = oneshot::Receiver<Result<RumorId, Arc<io::Error>>>;

/// An act that hasn't returned.
pub(super) struct Acting {
    number: usize,
    /// The topic of its last message.
    pub(super) topic: String,
    /// Whether it returns only when its last message shows here. Only requests don't wait for that.
    must_show: bool,
    /// Whether it removes its topic next, when its tombstones show.
    removes_topic: bool,
    /// The held key that it writes. The node then asks for the write's reach.
    pub(super) held_key: Option<usize>,
    answers: VecDeque<Answer>,
    ids: Vec<RumorId>,
    ending: Ending,
}

impl Acting {
    pub(super) fn new(number: usize, topic: &str) -> Self {
        Self {
            number,
            topic: topic.into(),
            must_show: false,
            removes_topic: false,
            held_key: None,
            answers: VecDeque::new(),
            ids: Vec::new(),
            ending: Ending::Succeeded,
        }
    }

    /// An act that returns with this answer.
    pub(super) fn awaiting(number: usize, answer: Answer) -> Self {
        Self { answers: [answer].into(), ..Self::new(number, "") }
    }

    fn take_answers(&mut self) {
        while let Some(answer) = self.answers.front_mut() {
            match answer.try_recv() {
                Err(TryRecvError::Empty) => return,
                Ok(Ok(id)) => self.ids.push(id),
                Ok(Err(error)) if is::<Unmet>(&error) => self.ending = Ending::Unmet,
                Ok(Err(_)) | Err(TryRecvError::Closed) => self.ending = Ending::Failed,
            }
            self.answers.pop_front();
        }
    }
}

/// A node's view of keys and requests.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Shown {
    /// For each key, the number of the act that `get` returns.
    pub(crate) values: [Option<usize>; KEYS],
    /// For each key, the id of the change that decides it. That can be a tombstone whose message hasn't arrived.
    pub(crate) deciding: [Option<RumorId>; KEYS],
    /// The changes that a new subscriber gets: the numbers of acts, and of requests.
    pub(crate) changes: Vec<(usize, RumorId)>,
    pub(crate) requests: Vec<(usize, RumorId)>,
    /// The messages that these requests name as removed.
    pub(crate) removed: Progress,
}

/// The part of a subscription that a client has read at one time.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) items: Vec<Item>,
    /// Whether the node has nothing more for the client.
    pub(crate) is_all: bool,
    /// Whether the node has yet to learn a stream that the client's bookmark names.
    pub(crate) has_doubt: bool,
    /// The bookmark behind the items.
    pub(crate) bookmark: String,
}

impl Page {
    /// For canaries: a notice must not excuse a message that the node still holds.
    pub(super) fn replace_first_by_notice(&mut self) {
        if let Some(first) = self.items.first_mut() {
            *first = Item::Truncated;
        }
    }
}

/// Contested keys are numbers. The keys of bulk writes aren't.
pub(super) fn is_contested(key: &str) -> bool {
    key.parse::<usize>().is_ok()
}

fn is<T: Error + 'static>(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|it| it.is::<T>())
}

/// The number in a payload. Orders, and the messages of a topic's removal, have none.
pub(super) fn number_of(stored: &Stored) -> Option<usize> {
    let number = u32::from_le_bytes(*stored.record.payload().first_chunk()?);
    (number < u32::MAX).then_some(number as usize)
}

impl Process {
    pub(super) fn act(&mut self, number: usize, does: Does, traffic: &mut Traffic) {
        let call = match does {
            Does::Set(_) | Does::SetFor(..) | Does::Remove(_) | Does::Hammer(..) => {
                self.change(number, does, traffic)
            }
            Does::Request(request) => {
                let forgets = self.setup.breaks(Guarantee::Idempotent);
                let name = if forgets { number.to_string() } else { request.to_string() };
                let (mut call, payload) = (
                    Acting::new(number, self.setup.topic(REQUEST_TOPIC)),
                    self.setup.padded(&request.to_le_bytes()),
                );
                self.write(&mut call, &payload, Draft::request(&name, &payload));
                call
            }
            Does::SetIf(key) => self.set_if(number, key),
            Does::SetOnce(key) => self.set_once(number, number, key),
            Does::RemoveKeys => self.remove_topic(number, self.setup.topic(KEY_TOPIC)),
            Does::RemoveTopic(topic) => self.remove_topic(number, &topic_name(topic)),
            Does::Fill(count, bytes) => self.fill(number, count, bytes),
            Does::Sessions(count, lifetime_ms) => self.open_sessions(number, count, lifetime_ms),
            Does::Heartbeats(count) => self.beat(number, count),
            Does::Hold(key, value) => self.hold(number, key, value),
            Does::Orders(count, bytes) => self.order(number, count, bytes),
            Does::Chat(topic, count) => self.chat(number, topic, count),
            Does::Read(reader, _) => self.create_reader(number, reader),
            Does::RemoveReader(reader) => self.remove_reader(number, reader),
            Does::HandOver => return self.hand_over(number),
            Does::Resume(..)
            | Does::AcknowledgeLate(_)
            | Does::Watch
            | Does::Race(_)
            | Does::Retry => return,
        };
        self.acting.push(call);
    }

    fn change(&mut self, number: usize, does: Does, traffic: &mut Traffic) -> Acting {
        let (key, lifetime_ms) = does.change().expect("it changes a key");
        let lifetime_ms = lifetime_ms.filter(|_| !self.setup.breaks(Guarantee::Ends));
        let meaning = if self.setup.breaks(Guarantee::Latest) && self.setup.place == 1 {
            Draft::default_value(&key.to_string())
        } else {
            Draft::value(&key.to_string(), lifetime_ms)
        };
        let (mut call, payload) =
            (Acting::new(number, self.setup.topic(KEY_TOPIC)), (number as u32).to_le_bytes());
        let is_tombstone = matches!(does, Does::Remove(_));
        let payload = if is_tombstone { payload.to_vec() } else { self.setup.padded(&payload) };
        self.write(&mut call, &payload, meaning.clone());
        for _ in 1..does.messages() {
            // On a fast disk, each write sees the one before it.
            self.run(traffic);
            self.write(&mut call, &payload, meaning.clone());
        }
        call
    }

    fn set_if(&mut self, number: usize, key: usize) -> Acting {
        let (log, key) = (&self.storage.log, key.to_string());
        let value = log
            .value(self.setup.topic(KEY_TOPIC), &key, self.now.at)
            .and_then(|it| log.load(it.1).ok()?);
        let condition = match value {
            _ if self.setup.breaks(Guarantee::Conditional) => Condition::default(),
            Some(value) => {
                Condition { if_match: Some(OneOf::Of(vec![value.id])), if_none_match: None }
            }
            None => Condition { if_match: None, if_none_match: Some(OneOf::Any) },
        };
        let (publisher, answer) = oneshot::channel();
        let record = self.record(
            self.setup.topic(KEY_TOPIC),
            &self.setup.padded(&(number as u32).to_le_bytes()),
        );
        self.pass(Input::ChangeIf {
            record,
            meaning: Draft::value(&key, None),
            condition,
            publisher,
        });
        Acting {
            must_show: true,
            answers: [answer].into(),
            ..Acting::new(number, self.setup.topic(KEY_TOPIC))
        }
    }

    /// Sets a key to the value of the act `first`, with that act's idempotency key.
    pub(super) fn set_once(&mut self, number: usize, first: usize, key: usize) -> Acting {
        let name = if self.setup.breaks(Guarantee::Retried) { number } else { first }.to_string();
        let (mut call, payload) = (
            Acting::new(number, self.setup.topic(KEY_TOPIC)),
            self.setup.padded(&(first as u32).to_le_bytes()),
        );
        let meaning =
            Draft::value_once(self.setup.topic(KEY_TOPIC), &key.to_string(), None, &name, &payload);
        self.write(&mut call, &payload, meaning);
        call.must_show = number == first;
        call
    }

    fn record(&self, topic: &str, payload: &[u8]) -> Record {
        Record::new(topic, self.now.wall().0 as u64, payload)
    }

    fn remove_topic(&mut self, number: usize, topic: &str) -> Acting {
        let removes_topic = !self.setup.breaks(Guarantee::Removed);
        let mut call = Acting { removes_topic, ..Acting::new(number, topic) };
        for tombstone in self.storage.log.removals_ahead(topic, self.now.wall()) {
            self.write(&mut call, &[], tombstone);
        }
        call
    }

    /// Publishes a message as a part of an act.
    pub(super) fn write(&mut self, call: &mut Acting, payload: &[u8], meaning: Draft) {
        call.must_show = !matches!(meaning, Draft::Request { .. });
        let answer = self.send_change(&call.topic, payload, meaning);
        call.answers.push_back(answer);
    }

    fn send_change(&mut self, topic: &str, payload: &[u8], meaning: Draft) -> Answer {
        let (publisher, answer) = oneshot::channel();
        let record = self.record(topic, payload);
        self.pass(Input::Change { record, meaning, publisher });
        answer
    }

    /// Publishes another payload under the name of a request. Returns whether the node refuses that.
    pub(crate) fn refuses_other_payload(&mut self, request: usize) -> bool {
        let payload = [(request as u32).to_le_bytes(), *b"more"].concat();
        self.refuses(self.setup.topic(REQUEST_TOPIC), &request.to_string(), &payload)
    }

    pub(super) fn refuses(&mut self, topic: &str, name: &str, payload: &[u8]) -> bool {
        let mut answer = self.send_change(topic, payload, Draft::request(name, payload));
        matches!(answer.try_recv(), Ok(Err(error)) if is::<Conflict>(&error))
    }

    /// A change returns when it shows here.
    pub(super) fn answer_acts(&mut self) {
        for mut call in mem::take(&mut self.acting) {
            call.take_answers();
            let is_hidden = |&id| !self.storage.log.has_shown(&call.topic, id);
            let is_open = !call.answers.is_empty()
                || call.must_show && call.ids.last().is_some_and(is_hidden);
            if !is_open && call.ending == Ending::Succeeded && mem::take(&mut call.removes_topic) {
                let stored = self.numbers(&call.topic);
                self.reports.push(Report::Removing { act: call.number, stored });
                for part in self.storage.log.clearing(&call.topic, self.now.wall()) {
                    if let Draft::Clear { upto, .. } = &part {
                        self.reports.push(Report::Cleared { act: call.number, upto: upto.clone() });
                    }
                    self.write(&mut call, &[], part);
                }
            }
            if is_open || !call.answers.is_empty() {
                self.acting.push(call);
            } else {
                let Acting { number, ids, ending, held_key, .. } = call;
                if let Some((key, &id)) = held_key.zip(ids.last()) {
                    self.ask_for_hold(key, id);
                }
                self.reports.push(Report::Acted { number, ids, ending });
            }
        }
    }

    pub(crate) fn shown(&self) -> Shown {
        let (mut changes, mut requests, mut removed) =
            (Vec::new(), Vec::new(), Progress::default());
        for topic in BTreeSet::from([KEY_TOPIC, REQUEST_TOPIC].map(|it| self.setup.topic(it))) {
            for next in self.follow(topic, Begin::Start, usize::MAX).0 {
                let Yield::Message(_, stored) = next else { continue };
                let list = match stored.record.meaning() {
                    Some(Meaning::Value { key, .. }) if is_contested(&key) => &mut changes,
                    Some(Meaning::Request { removed: named, .. }) => {
                        removed.merge(&named.into_iter().collect());
                        &mut requests
                    }
                    _ => continue,
                };
                list.extend(number_of(&stored).map(|number| (number, stored.id)));
            }
        }
        let values = std::array::from_fn(|key| self.get(key));
        let (log, now) = (&self.storage.log, self.storage.log.sources().log_time());
        let deciding = std::array::from_fn(|key| {
            log.seen(self.setup.topic(KEY_TOPIC), &key.to_string(), now).id
        });
        Shown { values, deciding, changes, requests, removed }
    }

    fn get(&self, key: usize) -> Option<usize> {
        let (_, found) =
            self.storage.log.value(self.setup.topic(KEY_TOPIC), &key.to_string(), self.now.at)?;
        match self.setup.sabotage {
            Some(Guarantee::Current | Guarantee::Wins) if key == 0 => Some(0),
            Some(Guarantee::Informed | Guarantee::Ordered) if key == 0 && self.setup.place == 2 => {
                None
            }
            Some(Guarantee::Agreed) if self.setup.place == 1 => None,
            _ => self.storage.log.load(found).ok()?.as_ref().and_then(number_of),
        }
    }

    /// Reads at most `most` items after a bookmark.
    pub(crate) fn resume(&self, topic: usize, bookmark: Option<&String>, most: usize) -> Page {
        let begin = match bookmark.filter(|_| !self.setup.breaks(Guarantee::Unrepeated)) {
            Some(text) => Begin::After(text.parse().expect("nodes write valid bookmarks")),
            None => Begin::Start,
        };
        let selection = Selection::Topic(topic_name(topic).into());
        let mut page = self.page(Cursor::new(self.storage.log.clone(), selection, begin), most);
        if self.setup.breaks(Guarantee::Continues) {
            page.replace_first_by_notice();
        }
        page
    }

    /// The plain messages and the notices among the next `most` items of a subscription.
    pub(super) fn page(&self, mut cursor: Cursor, most: usize) -> Page {
        let yields = self.drain(&mut cursor, most);
        let is_all = yields.len() < most;
        let item = |next| match next {
            Yield::Message(_, stored) if !is_plain(&stored.record) => None,
            Yield::Message(position, stored) => Some(self.item(position, &stored)),
            Yield::Truncated(_) => Some(Item::Truncated),
            _ => Some(Item::UnknownPosition),
        };
        let items = yields.into_iter().filter_map(item).collect();
        Page {
            items,
            is_all,
            has_doubt: cursor.has_doubt(),
            bookmark: cursor.bookmark().to_string(),
        }
    }

    pub(super) fn follow(&self, topic: &str, begin: Begin, most: usize) -> (Vec<Yield>, Cursor) {
        let log = self.storage.log.clone();
        let mut cursor = Cursor::new(log, Selection::Topic(topic.into()), begin);
        (self.drain(&mut cursor, most), cursor)
    }

    pub(super) fn drain(&self, cursor: &mut Cursor, most: usize) -> Vec<Yield> {
        drain(&self.storage.log, cursor, most)
    }
}

/// Takes at most `most` items from a subscription, without waiting. Short-lived messages don't count.
pub(super) fn drain(log: &Log, cursor: &mut Cursor, most: usize) -> Vec<Yield> {
    let mut yields = Vec::new();
    while yields.len() < most {
        match cursor.step() {
            Step::Yield(Yield::Live) => {}
            Step::Yield(Yield::Message(_, stored)) if stored.record.lifetime().is_some() => {}
            Step::Yield(next) => yields.push(next),
            Step::Load(found) => match log.load_all(found) {
                Ok(Next::Repairing(_)) | Err(_) => break,
                Ok(next) => cursor.loaded(next),
            },
            Step::Wait(_) | Step::Closed => break,
        }
    }
    yields
}
