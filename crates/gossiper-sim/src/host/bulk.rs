//! Acts that write many keys or requests. Each name has the number of its act, so it is written only once.

use std::collections::BTreeSet;
use std::iter;

use gossiper_member::format::meaning::Draft;
use gossiper_member::log::Summary;
use gossiper_member::store::{Disk as _, Read as _};

use super::Faulty;
use super::acts::Acting;
use super::process::Process;
use super::storage::{FILL_TOPIC, KEY_TOPIC, ORDER_TOPIC, SESSION_TOPIC, note_bytes};
use crate::acts::HEARTBEAT_MS;
use crate::guarantee::Guarantee;

/// Filled values begin with this.
const FILL_MARKER: &[u8] = b"a filled value";

/// The answer to a `get` of a filled key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Filled {
    Absent,
    Damaged,
    Readable,
}

fn name(act: usize, index: usize) -> String {
    format!("{act}-{index}")
}

/// Damages the first filled value on a disk. Returns whether there is one.
pub(crate) fn flip_a_bit(disk: &Faulty) -> bool {
    for (file, len) in disk.list().expect("listing never fails") {
        let mut bytes = vec![0; len as usize];
        disk.read(file, 0, &mut bytes).expect("the file has this length");
        if let Some(at) = memchr::memmem::find(&bytes, FILL_MARKER) {
            disk.damage(file, at as u32);
            return true;
        }
    }
    false
}

impl Process {
    pub(super) fn fill(&mut self, number: usize, count: usize, bytes: usize) -> Acting {
        let (mut call, mut value) =
            (Acting::new(number, self.setup.topic(FILL_TOPIC)), FILL_MARKER.to_vec());
        value.resize(bytes, 0);
        for index in 0..count {
            self.write(&mut call, &value, Draft::value(&name(number, index), None));
        }
        call
    }

    /// Whether the node shows this key of a fill.
    pub(crate) fn shows_filled(&self, number: usize, index: usize) -> bool {
        let topic = self.setup.topic(FILL_TOPIC);
        self.storage.log.value(topic, &name(number, index), self.now.at).is_some()
    }

    /// Gets all keys of a fill, and returns the worst answer.
    pub(crate) fn filled(&self, number: usize, count: usize) -> Filled {
        let log = &self.storage.log;
        let get = |index| {
            let value = log.value(self.setup.topic(FILL_TOPIC), &name(number, index), self.now.at);
            match value.map(|(_, found)| log.load(found)) {
                Some(Ok(Some(_))) => Filled::Readable,
                Some(Err(_)) if !self.setup.breaks(Guarantee::Intact) => Filled::Damaged,
                _ => Filled::Absent,
            }
        };
        (0..count).map(get).min().unwrap_or(Filled::Readable)
    }

    pub(super) fn open_sessions(
        &mut self,
        number: usize,
        count: usize,
        lifetime_ms: u64,
    ) -> Acting {
        let mut call = Acting::new(number, self.setup.topic(SESSION_TOPIC));
        for key in (0..count).map(|index| name(number, index)) {
            if lifetime_ms == 0 {
                self.write(&mut call, &self.setup.padded(b"open"), Draft::value(&key, None));
                self.write(&mut call, &[], Draft::value(&key, Some(0)));
            } else {
                self.write(
                    &mut call,
                    &self.setup.padded(b"open"),
                    Draft::value(&key, Some(lifetime_ms)),
                );
            }
        }
        call
    }

    pub(super) fn beat(&mut self, number: usize, count: usize) -> Acting {
        let mut call = Acting::new(number, self.setup.topic(SESSION_TOPIC));
        for index in 0..count {
            let key = format!("beat-{}-{index}", self.setup.place);
            self.write(
                &mut call,
                &self.setup.padded(b"here"),
                Draft::value(&key, Some(HEARTBEAT_MS)),
            );
        }
        call
    }

    pub(super) fn order(&mut self, number: usize, count: usize, bytes: usize) -> Acting {
        let (mut call, payload) =
            (Acting::new(number, self.setup.topic(ORDER_TOPIC)), vec![u8::MAX; bytes]);
        for index in 0..count {
            self.write(&mut call, &payload, Draft::request(&name(number, index), &payload));
        }
        call
    }

    /// Whether the log has the idempotency key of an order.
    pub(crate) fn knows_order(&self, number: usize, index: usize) -> bool {
        let request = Draft::request(&name(number, index), &[]);
        self.storage.log.first_attempt(self.setup.topic(ORDER_TOPIC), &request).is_some()
    }

    /// Whether the node refuses another payload under the idempotency key of an order.
    pub(crate) fn remembers_order(&mut self, number: usize, index: usize) -> bool {
        let index = if self.setup.breaks(Guarantee::Remembered) { usize::MAX } else { index };
        self.refuses(self.setup.topic(ORDER_TOPIC), &name(number, index), b"another payload")
    }

    /// How many bytes the orders' topic has that aren't pinned, and how many the log's files have beyond what their notes explain.
    /// With large notes, the active segment and a spare file each have five times their size.
    pub(crate) fn order_and_disk_bytes(&self) -> (u64, u64) {
        let orders = self.summary(self.setup.topic(ORDER_TOPIC));
        let on_disk = (self.disk.used() as u64).saturating_sub(10 * note_bytes(&self.disk));
        (orders.map_or(0, |it| it.bytes - it.pinned_bytes), on_disk)
    }

    /// How many bytes the topics with TTLs have pinned besides their values.
    pub(crate) fn pinned_without_values(&self) -> u64 {
        let log = &self.storage.log;
        let topics = BTreeSet::from([KEY_TOPIC, SESSION_TOPIC].map(|it| self.setup.topic(it)));
        let surplus = |topic: &str| {
            let keys = iter::successors(log.next_key(topic, ""), |key| log.next_key(topic, key));
            let values =
                keys.filter_map(|key| log.load(log.value(topic, &key, self.now.at)?.1).ok()?);
            let bytes = values.map(|it| it.record.as_bytes().len() as u64).sum();
            let kept = if self.setup.breaks(Guarantee::Released) { 1 << 20 } else { 0 };
            kept + self.summary(topic).map_or(0, |it| it.pinned_bytes.saturating_sub(bytes))
        };
        topics.into_iter().map(surplus).sum()
    }

    fn summary(&self, topic: &str) -> Option<Summary> {
        let before = &topic[..topic.len() - 1];
        self.storage.log.next_topic(Some(before), self.now.at).filter(|it| &*it.name == topic)
    }
}
