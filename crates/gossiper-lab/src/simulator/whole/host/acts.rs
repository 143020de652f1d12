//! Keys, requests, and bookmarks: mirrors what a topic of `gossiper-net` does for them.

use std::mem;

use gossiper_core::RumorId;
use gossiper_member::format::meaning::Meaning;
use gossiper_member::format::record::Record;
use gossiper_member::log::{Begin, Cursor, Next, Step, Stored, Yield};
use gossiper_member::model::selection::Selection;
use gossiper_member::node::{Conflict, Input};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::process::{Acting, Process};
use super::storage::{KEY_TOPIC, REQUEST_TOPIC, topic_name};
use super::{Item, Report};
use crate::whole::acts::{Does, KEYS};
use crate::whole::guarantee::Guarantee;

/// A node's view of keys and requests.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Shown {
    /// For each key, the number of the act that `get` returns.
    pub(crate) values: [Option<usize>; KEYS],
    /// The changes that a new subscriber gets: the numbers of acts, and of requests.
    pub(crate) changes: Vec<(usize, RumorId)>,
    pub(crate) requests: Vec<(usize, RumorId)>,
}

fn number_of(stored: &Stored) -> usize {
    u32::from_le_bytes(*stored.record.payload().first_chunk().expect("it has a number")) as usize
}

impl Process {
    pub(super) fn act(&mut self, number: usize, does: Does) {
        let (topic, payload, meaning) = match (does, does.change()) {
            (Does::Request(request), _) => {
                let forgets = self.setup.breaks(Guarantee::Idempotent);
                let name = if forgets { number.to_string() } else { request.to_string() };
                (REQUEST_TOPIC, request, Meaning::request(&name, &request.to_le_bytes()))
            }
            (_, Some((key, lifetime_ms))) => {
                let lifetime_ms = lifetime_ms.filter(|_| !self.setup.breaks(Guarantee::Ends));
                (KEY_TOPIC, number as u32, Meaning::value(&key.to_string(), lifetime_ms))
            }
            _ => return,
        };
        let (publisher, answer) = oneshot::channel();
        self.acting.push(Acting { number, is_change: topic == KEY_TOPIC, answer, id: None });
        let record = Record::new(topic, self.now.wall().0 as u64, &payload.to_le_bytes());
        self.pass(Input::Change { record, meaning, publisher });
    }

    /// Publishes another payload under the name of a request. Returns whether the node refuses that.
    pub(crate) fn refuses_other_payload(&mut self, request: usize) -> bool {
        let payload = [(request as u32).to_le_bytes(), *b"more"].concat();
        let record = Record::new(REQUEST_TOPIC, self.now.wall().0 as u64, &payload);
        let meaning = Meaning::request(&request.to_string(), &payload);
        let (publisher, mut answer) = oneshot::channel();
        self.pass(Input::Change { record, meaning, publisher });
        matches!(answer.try_recv(), Ok(Err(error)) if error.get_ref().is_some_and(|it| it.is::<Conflict>()))
    }

    /// A change returns when it shows here.
    pub(super) fn answer_acts(&mut self) {
        for mut call in mem::take(&mut self.acting) {
            let answer = call.answer.try_recv();
            let is_open = matches!(answer, Err(TryRecvError::Empty));
            call.id = call.id.or(answer.ok().and_then(Result::ok));
            let is_hidden = |id| !self.storage.log.has_shown(KEY_TOPIC, id);
            if is_open || call.is_change && call.id.is_some_and(is_hidden) {
                self.acting.push(call);
            } else {
                self.reports.push(Report::Acted { number: call.number, id: call.id });
            }
        }
    }

    pub(crate) fn shown(&self) -> Shown {
        let all = |topic| {
            let numbered = |next| match next {
                Yield::Message(_, stored) => Some((number_of(&stored), stored.id)),
                _ => None,
            };
            let (yields, _) = self.follow(topic, Begin::Start, usize::MAX);
            yields.into_iter().filter_map(numbered).collect()
        };
        let values = std::array::from_fn(|key| self.get(key));
        Shown { values, changes: all(KEY_TOPIC), requests: all(REQUEST_TOPIC) }
    }

    fn get(&self, key: usize) -> Option<usize> {
        let (_, found) = self.storage.log.value(KEY_TOPIC, &key.to_string(), self.now.at)?;
        match self.setup.sabotage {
            Some(Guarantee::Current | Guarantee::Wins) if key == 0 => Some(0),
            Some(Guarantee::Agreed) if self.setup.place == 1 => None,
            _ => self.storage.log.load(found).ok()?.as_ref().map(number_of),
        }
    }

    /// Reads at most `most` items after a bookmark, and moves that.
    pub(crate) fn resume(&self, topic: usize, text: &mut Option<String>, most: usize) -> Vec<Item> {
        let begin = match text.take().filter(|_| !self.setup.breaks(Guarantee::Unrepeated)) {
            Some(text) => Begin::After(text.parse().expect("nodes write valid bookmarks")),
            None => Begin::Start,
        };
        let (yields, mut cursor) = self.follow(&topic_name(topic), begin, most);
        *text = Some(cursor.bookmark().to_string());
        let item = |next| match next {
            Yield::Message(offset, stored) => self.item(offset, &stored),
            Yield::Truncated(_) => Item::Truncated,
            _ => Item::UnknownPosition,
        };
        yields.into_iter().skip(self.setup.breaks(Guarantee::Continues).into()).map(item).collect()
    }

    fn follow(&self, topic: &str, begin: Begin, most: usize) -> (Vec<Yield>, Cursor) {
        let (log, mut yields) = (&self.storage.log, Vec::new());
        let mut cursor = Cursor::new(log.clone(), Selection::Topic(topic.into()), begin);
        while yields.len() < most {
            match cursor.step() {
                Step::Yield(Yield::Live) => {}
                Step::Yield(next) => yields.push(next),
                Step::Load(found) => match log.load_all(found) {
                    Ok(Next::Repairing(_)) | Err(_) => break,
                    Ok(next) => cursor.loaded(next),
                },
                Step::Wait(_) | Step::Closed => break,
            }
        }
        (yields, cursor)
    }
}
