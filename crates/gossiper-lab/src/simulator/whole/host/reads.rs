//! Subscriptions: mirrors `reading.rs` of `gossiper-net`.

use gossiper_member::log::{Look, Next, Stored};

use super::process::Process;
use super::storage::{Item, Message, Position, topic_name};

impl Process {
    /// Subscribes after a position, and reads all there is.
    pub(crate) fn read(&self, topic: usize, position: &mut Option<Position>) -> Vec<Item> {
        let (log, topic, mut items) = (&self.storage.log, topic_name(topic), Vec::new());
        let starts = log.end().0;
        if position.take_if(|(start, at)| !log.knows(*start, *at)).is_some() {
            items.push(Item::UnknownPosition);
        }
        loop {
            let mut after = position.map_or(0, |(_, offset)| offset);
            let next = match log.look(&topic, after) {
                Look::Found(found) => log.load_all(found),
                Look::Removed(upto) => Ok(Next::Removed(upto)),
                Look::Closed | Look::Nothing(_) => return items,
            };
            match next {
                Ok(Next::Messages(messages)) => {
                    after = messages.last().map_or(after, |(offset, _)| *offset);
                    items.extend(messages.iter().map(|(at, stored)| self.item(*at, stored)));
                }
                Ok(Next::Removed(upto) | Next::Damaged(upto)) => {
                    after = upto;
                    items.push(Item::Truncated);
                }
                Ok(Next::Repairing(_)) | Err(_) => return items,
            }
            *position = Some((starts.number(after), after));
        }
    }

    pub(super) fn item(&self, offset: u64, stored: &Stored) -> Item {
        let (id, payload) = (stored.id, stored.record.payload());
        let number = payload.first_chunk().map_or(u32::MAX, |it| u32::from_le_bytes(*it)) as usize;
        let name = self.storage.log.sources().name((id.origin, id.incarnation));
        let publisher = name.map(|name| name.to_string()).or_else(|| self.name_of(id.origin));
        Item::Message(Message { number, bytes: payload.len(), offset, id, publisher })
    }

    /// The offsets of a topic's messages, in rising order.
    pub(crate) fn offsets(&self, topic: usize) -> Vec<u64> {
        let (topic, mut offsets, mut after) = (topic_name(topic), Vec::new(), 0);
        loop {
            match self.storage.log.look(&topic, after) {
                Look::Found(found) => {
                    offsets.extend(found.iter().map(|(offset, _)| *offset));
                    after = offsets[offsets.len() - 1];
                }
                Look::Removed(upto) => after = upto,
                Look::Closed | Look::Nothing(_) => return offsets,
            }
        }
    }
}
