//! Subscriptions: mirrors `reading.rs` of `gossiper-net`.

use std::collections::BTreeSet;

use gossiper_core::RumorId;
use gossiper_member::format::meaning::Meaning;
use gossiper_member::log::{Begin, Look, Next, Stored, Yield};
use gossiper_member::model::numbers::Position;

use super::acts::number_of;
use super::process::Process;
use super::storage::{self, Item, KEY_TOPIC, Message, is_plain, topic_name};

/// How a client recognizes its write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Write {
    Message(RumorId),
    /// The attempts of a request can have different ids, of which a node shows any one.
    Request(usize),
}

impl Process {
    /// Subscribes after a position, and reads all there is.
    pub(crate) fn read(&self, topic: usize, position: &mut Option<storage::Position>) -> Vec<Item> {
        self.read_named(&topic_name(topic), position)
    }

    /// The numbers of the messages that a new subscriber of a topic would get now.
    pub(super) fn numbers(&self, topic: &str) -> Vec<usize> {
        let number = |item| match item {
            Item::Message(message) => Some(message.number),
            Item::Truncated | Item::UnknownPosition => None,
        };
        self.read_named(topic, &mut None).into_iter().filter_map(number).collect()
    }

    /// Everything that a new subscriber of a topic gets.
    pub(crate) fn writes(&self, topic: usize) -> BTreeSet<Write> {
        let mut writes = BTreeSet::new();
        for next in self.follow(&topic_name(topic), Begin::Start, usize::MAX).0 {
            let Yield::Message(_, stored) = next else { continue };
            writes.insert(Write::Message(stored.id));
            if matches!(stored.record.meaning(), Some(Meaning::Request { .. })) {
                writes.extend(number_of(&stored).map(Write::Request));
            }
        }
        writes
    }

    /// Whether a new subscriber of the contested keys' topic gets a notice.
    pub(crate) fn reports_loss_of_keys(&self) -> bool {
        let items = self.read_named(self.setup.topic(KEY_TOPIC), &mut None);
        items.iter().any(|item| matches!(item, Item::Truncated))
    }

    fn read_named(&self, topic: &str, position: &mut Option<storage::Position>) -> Vec<Item> {
        let (log, mut items) = (&self.storage.log, Vec::new());
        let starts = log.end().0;
        if position.take_if(|(start, at)| !log.knows(*start, Position(*at))).is_some() {
            items.push(Item::UnknownPosition);
        }
        loop {
            let mut after = position.map_or(Position::START, |(_, offset)| Position(offset));
            let next = match log.look(topic, after) {
                Look::Found(found) => log.load_all(found),
                Look::Removed(upto) => Ok(Next::Removed(upto)),
                Look::Closed | Look::Nothing(_) => return items,
            };
            match next {
                Ok(Next::Messages(messages)) => {
                    after = messages.last().map_or(after, |(offset, _)| *offset);
                    let plain = messages.iter().filter(|(_, it)| is_plain(&it.record));
                    items.extend(plain.map(|(at, stored)| self.item(*at, stored)));
                }
                Ok(Next::Removed(upto) | Next::Damaged(upto)) => {
                    after = upto;
                    items.push(Item::Truncated);
                }
                Ok(Next::Repairing(_)) | Err(_) => return items,
            }
            *position = Some((starts.number(after), after.0));
        }
    }

    pub(super) fn item(&self, position: Position, stored: &Stored) -> Item {
        let (id, payload) = (stored.id, stored.record.payload());
        let number = payload.first_chunk().map_or(u32::MAX, |it| u32::from_le_bytes(*it)) as usize;
        let name = self.storage.log.sources().name((id.origin, id.incarnation));
        let publisher = name.map(|name| name.to_string()).or_else(|| self.name_of(id.origin));
        let (bytes, size) = (payload.len(), stored.record.as_bytes().len());
        Item::Message(Message { number, bytes, size, offset: position.0, id, publisher })
    }

    /// The offsets of a topic's messages, in rising order.
    pub(crate) fn offsets(&self, topic: usize) -> Vec<u64> {
        let (topic, mut offsets, mut after) = (topic_name(topic), Vec::new(), Position::START);
        loop {
            match self.storage.log.look(&topic, after) {
                Look::Found(found) => {
                    offsets.extend(found.iter().map(|(position, _)| position.0));
                    after = Position(offsets[offsets.len() - 1]);
                }
                Look::Removed(upto) => after = upto,
                Look::Closed | Look::Nothing(_) => return offsets,
            }
        }
    }
}
