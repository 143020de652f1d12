//! Everything that clients can ask a log, from the running node and from a copy of its folder.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use gossiper_core::RumorId;
use gossiper_member::log::write::Writer;
use gossiper_member::log::{Begin, Cursor, Log, Look, Yield};
use gossiper_member::model::numbers::Position;
use gossiper_member::model::selection::Selection;

use super::acts::drain;
use super::process::Process;
use super::storage::{OWN_TOPICS, retentions, topic_name};
use crate::acts::KEYS;
use crate::guarantee::Guarantee;

/// Of a scenario with many topics, only the first ones are compared.
const TOPICS_MAX: usize = 8;

/// The answers of one log.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// By name, each with its number if it is one of the scenario's topics.
    pub(crate) topics: Vec<(String, Option<usize>, TopicAnswers)>,
    /// The history that each named reader gets next.
    pub(crate) readers: BTreeMap<String, History>,
    /// Whether a message waits for an earlier one, or for the disk. A crash can lose it, and a reader
    /// may have acknowledged its duplicate.
    pub(crate) holds_back: bool,
}

/// The answers about one topic.
#[derive(Debug, Default)]
pub(crate) struct TopicAnswers {
    pub(crate) history: History,
    /// The id of each key's value, and the rest of its TTL.
    pub(crate) values: BTreeMap<String, (RumorId, Option<Duration>)>,
    /// The ids in the history of each contested key.
    pub(crate) revisions: [Vec<RumorId>; KEYS],
}

/// The items of a subscription.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// By position.
    pub(crate) messages: BTreeMap<u64, RumorId>,
    /// The position of the last notice.
    pub(crate) truncated: Option<u64>,
}

impl History {
    fn of(log: &Log, selection: &Selection, mut cursor: Cursor) -> Self {
        let mut history = Self::default();
        for next in drain(log, &mut cursor, usize::MAX) {
            match next {
                Yield::Message(at, stored) => _ = history.messages.insert(at.0, stored.id),
                Yield::Truncated(at) => history.truncated = history.truncated.max(Some(at.0)),
                _ => {}
            }
        }
        // A subscriber is warned in advance, and then passes the notice in silence.
        if let (Some(_), Selection::Topic(topic)) = (history.truncated, selection) {
            history.truncated = history.truncated.max(last_notice(log, topic));
        }
        history
    }
}

impl TopicAnswers {
    fn of(log: &Log, topic: &str, now: Instant) -> Self {
        let selection = Selection::Topic(topic.into());
        let cursor = Cursor::new(log.clone(), selection.clone(), Begin::Start);
        let keys = std::iter::successors(log.next_key(topic, ""), |key| log.next_key(topic, key));
        let values = keys.filter_map(|key| {
            let id = log.load(log.value(topic, &key, now)?.1).ok()??.id;
            Some((key.to_string(), (id, log.ttl_left(topic, &key, id, now))))
        });
        let revisions = std::array::from_fn(|key| {
            let all = log.history(topic, &key.to_string(), None, usize::MAX);
            all.iter().map(|revision| revision.rank.id).collect()
        });
        Self { history: History::of(log, &selection, cursor), values: values.collect(), revisions }
    }
}

/// The position of a topic's last notice.
fn last_notice(log: &Log, topic: &str) -> Option<u64> {
    let (mut after, mut last) = (Position::START, None);
    loop {
        match log.look(topic, after) {
            Look::Found(found) => after = found.last()?.0,
            Look::Removed(at) => (after, last) = (at, Some(at.0)),
            Look::Closed | Look::Nothing(_) => return last,
        }
    }
}

impl Process {
    /// The node's answers, and those that it would give if it were killed and started again now. The node itself
    /// goes on undisturbed.
    pub(crate) fn answers_around_restart(&self) -> io::Result<(Answers, Answers)> {
        let _silence = tracing::subscriber::set_default(tracing::subscriber::NoSubscriber::new());
        let (disk, setup) = (self.disk.copy(), &self.setup);
        disk.state().room = 1 << 30;
        let segment_bytes = setup.scenario.segment_bytes() as u32;
        let restarted =
            Writer::open(Box::new(disk), segment_bytes, retentions(setup), setup.seed, self.now)?;
        let mut after = self.answers(restarted.log());
        if setup.breaks(Guarantee::Unchanged) {
            after.topics[0].2.history.messages.pop_last();
        }
        Ok((self.answers(&self.storage.log), after))
    }

    fn answers(&self, log: &Log) -> Answers {
        let (scenario, now) = (&self.setup.scenario, self.now.at);
        let numbered =
            (0..scenario.topics.len().min(TOPICS_MAX)).map(|it| (topic_name(it), Some(it)));
        let topics = numbered.chain(OWN_TOPICS.map(|name| (name.to_owned(), None)));
        let topics = topics.map(|(name, number)| {
            let answers = TopicAnswers::of(log, &name, now);
            (name, number, answers)
        });
        let names = std::iter::successors(log.next_reader(""), |name| log.next_reader(name));
        let readers = names.filter_map(|name| {
            let reader = log.reader(&name, now).ok()??;
            Some((name.to_string(), History::of(log, reader.selection(), reader.cursor())))
        });
        let holds_back = log.hides_any(Position::END) || !self.storage.batches.is_empty();
        Answers { topics: topics.collect(), readers: readers.collect(), holds_back }
    }
}
