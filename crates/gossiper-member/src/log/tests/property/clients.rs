//! Asks a real log the questions that the model answers.

use std::collections::BTreeMap;
use std::time::Instant;

use gossiper_core::RumorId;

use super::super::model::{Answers, Kept};
use super::publishers::{KEYS, NAMES, request_payload};
use super::{READER, TOPIC};
use crate::format::meaning::{Draft, Meaning, hash};
use crate::log::{Begin, Cursor, Log, Pinned, Step, Yield};
use crate::model::guard::Guard;
use crate::model::numbers::Offset;
use crate::model::selection::Selection;

pub(super) fn subscribe(log: &Log, begin: Begin) -> Cursor {
    Cursor::new(log.clone(), Selection::Topic(TOPIC.into()), begin)
}

/// Everything that a cursor yields before it has to wait.
fn drain(log: &Log, cursor: &mut Cursor) -> Vec<Yield> {
    let mut all = Vec::new();
    let mut guard = Guard::default();
    loop {
        guard.step();
        match cursor.step() {
            Step::Yield(next) => all.push(next),
            Step::Load(found) => cursor.loaded(log.load_all(found).unwrap()),
            Step::Wait(_) | Step::Closed => return all,
        }
    }
}

/// The messages that a cursor yields, and whether it says that some are missing.
pub(super) fn read(log: &Log, cursor: &mut Cursor) -> (Vec<RumorId>, bool) {
    let (mut ids, mut is_truncated) = (Vec::new(), false);
    for next in drain(log, cursor) {
        match next {
            Yield::Message(_, stored) => ids.push(stored.id),
            Yield::Truncated(_) => is_truncated = true,
            Yield::Live => {}
            other => panic!("a subscriber gets {other:?}"),
        }
    }
    (ids, is_truncated)
}

/// A client that follows the keys.
pub(super) struct Watcher {
    cursor: Cursor,
    values: BTreeMap<u32, RumorId>,
}

impl Watcher {
    pub(super) fn new(log: &Log) -> Self {
        Self { cursor: subscribe(log, Begin::Latest), values: BTreeMap::new() }
    }

    pub(super) fn values(&mut self, log: &Log) -> &BTreeMap<u32, RumorId> {
        for next in drain(log, &mut self.cursor) {
            match next {
                Yield::Message(_, stored) => {
                    let Some(Meaning::Value { key, lifetime_ms, .. }) = stored.record.meaning()
                    else {
                        panic!("a watcher gets {stored:?}");
                    };
                    match lifetime_ms {
                        Some(0) => self.values.remove(&key.parse().unwrap()),
                        _ => self.values.insert(key.parse().unwrap(), stored.id),
                    };
                }
                Yield::Ended { key, .. } => _ = self.values.remove(&key.parse().unwrap()),
                Yield::Restarted => self.values.clear(),
                _ => {}
            }
        }
        &self.values
    }
}

/// The visible messages of the topic, and the previews of those that aren't settled.
pub(super) fn kept(log: &Log, is_settled: impl Fn(RumorId) -> bool) -> BTreeMap<RumorId, Kept> {
    let mut kept = BTreeMap::new();
    for (offset, id) in log.ids_after(Offset::START, usize::MAX) {
        let record = log.stored(offset).unwrap().expect("it is listed").record;
        let (bytes, is_bare) = (record.as_bytes().len() as u64, record.is_bare());
        assert!(!is_bare || record.payload().is_empty());
        if record.topic() == TOPIC && log.is_preview(offset) != is_settled(id) {
            kept.insert(id, Kept { bytes, is_bare });
        }
    }
    kept
}

pub(super) fn answers(log: &Log, now: Instant) -> Answers {
    let Pinned { values, tombstones, removals, .. } = log.usage().pinned;
    let reader = log.reader(READER, now).unwrap().expect("each run creates it");
    let mut answers = Answers {
        history: read(log, &mut subscribe(log, Begin::Start)).0,
        unread: read(log, &mut reader.cursor()).0,
        pinned: [values, tombstones, removals],
        ..Answers::default()
    };
    for (name, payload) in (0..NAMES).flat_map(|name| [(name, 0), (name, 1)]) {
        let retry = Draft::request(&name.to_string(), &request_payload(payload));
        let first = log.first_attempt(TOPIC, &retry);
        if first.is_some_and(|(_, first)| first == hash(&request_payload(payload))) {
            answers.taken_names.insert((name, payload));
        }
    }
    for key in 0..KEYS {
        if let Some((_, found)) = log.value(TOPIC, &key.to_string(), now) {
            let stored = log.load(found).unwrap().unwrap();
            assert!(!stored.record.is_bare());
            answers.values.insert(key, stored.id);
        }
        for change in log.history(TOPIC, &key.to_string(), None, usize::MAX) {
            answers.key_histories.entry(key).or_default().push(change.rank.id);
        }
    }
    answers
}
