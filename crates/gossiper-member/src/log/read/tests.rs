//! Subscribers, readers, and notices, on logs that are fed by hand.

use gossiper_core::{NodeId, RumorId, StreamDigest};

use crate::format::attribution::Attribution;
use crate::format::bookmark::Bookmark;
use crate::format::record::Record;
use crate::log::write::Writer;
use crate::log::write::missed::{Missed, Outlook};
use crate::log::write::tests::{FILE_BYTES, TIME_MS, now};
use crate::log::{Begin, Cursor, Log, Step, Yield};
use crate::model::guard::Guard;
use crate::model::retention::{Retention, Retentions};
use crate::model::selection::Selection;
use crate::store::faulty::Faulty;

mod costs;
mod forks;
mod losses;
mod merging;
mod readers;
mod roaming;
mod starts;

fn id(origin: u64, sequence: u64) -> RumorId {
    RumorId { origin: NodeId(origin), incarnation: 7, sequence }
}

/// Every topic keeps this many messages.
fn keeping(count: usize) -> Retentions {
    Retentions { default: Retention { count, ..Retention::default() }, ..Retentions::default() }
}

/// A node that keeps the messages of the topic `audit`, and no others.
fn open(disk: &Faulty, seed: u64) -> Writer {
    let mut retentions = keeping(0);
    retentions.topics.insert("audit".into(), Retention::FOREVER);
    Writer::open(Box::new(disk.clone()), FILE_BYTES, retentions, seed, now()).unwrap()
}

fn add<T: AsRef<str>>(writer: &mut Writer, messages: impl IntoIterator<Item = (RumorId, T)>) {
    for (id, topic) in messages {
        writer.add(id, Record::new(topic.as_ref(), TIME_MS, b""), now().at);
    }
    writer.commit().unwrap();
}

fn range(first: u64, last: u64) -> StreamDigest {
    StreamDigest { origin: NodeId(1), incarnation: 7, upto: 0, beyond: vec![(first, last)] }
}

/// Gives up on messages. `teller` is a member that may know their topics.
fn give_up(writer: &mut Writer, rumors: StreamDigest, teller: Option<&Writer>) {
    let attribute = |teller: &Writer| teller.log().attribute([&rumors].into_iter());
    let attribution = teller.map_or_else(Attribution::default, attribute);
    writer.missed(Missed { rumors: vec![rumors], attribution }, Outlook::Never);
    writer.commit().unwrap();
}

fn cursor(log: &Log, pattern: &str, begin: Begin) -> Cursor {
    Cursor::new(log.clone(), Selection::parse(&[pattern.into()]).unwrap(), begin)
}

/// Up to `max` messages, with `None` for a notice.
fn take(log: &Log, cursor: &mut Cursor, max: usize) -> Vec<Option<RumorId>> {
    let mut items = Vec::new();
    let mut guard = Guard::default();
    while items.len() < max {
        guard.step();
        match cursor.step() {
            Step::Yield(Yield::Message(_, stored)) => items.push(Some(stored.id)),
            Step::Yield(Yield::Truncated(_)) => items.push(None),
            Step::Yield(Yield::Live) => {}
            Step::Yield(other) => panic!("{other:?}"),
            Step::Load(found) => cursor.loaded(log.load_all(found).unwrap()),
            Step::Wait(_) | Step::Closed => break,
        }
    }
    items
}

/// Reads after a bookmark, and returns the next one, too.
fn read(
    log: &Log,
    pattern: &str,
    from: Option<&Bookmark>,
    max: usize,
) -> (Vec<Option<RumorId>>, Bookmark) {
    let begin = from.map_or(Begin::Start, |it| Begin::After(it.to_string().parse().unwrap()));
    let mut cursor = cursor(log, pattern, begin);
    (take(log, &mut cursor, max), cursor.bookmark())
}

fn read_all(log: &Log, pattern: &str) -> Vec<Option<RumorId>> {
    read(log, pattern, None, usize::MAX).0
}
