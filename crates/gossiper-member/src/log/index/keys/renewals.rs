//! Tells the renewal of a TTL from a change, for watchers that want only changes, and to save syncs.

use std::cell::Cell;
use std::num::NonZeroU64;
use std::sync::Arc;

use super::{Keys, Value};
use crate::format::meaning::{Meaning, hash};
use crate::format::record::Record;
use crate::model::numbers::Position;

/// A value with a TTL.
pub(crate) struct Held {
    pub(crate) key: Arc<str>,
    /// Stands for its payload and its TTL.
    hash: NonZeroU64,
}

impl Held {
    pub(crate) fn of(meaning: &Meaning, record: &Record) -> Option<Self> {
        let Meaning::Value { key, lifetime_ms: Some(ttl_ms @ 1..), .. } = meaning else {
            return None;
        };
        let payload = &record.as_bytes()[record.payload_start()..];
        Some(Self { key: key.clone(), hash: NonZeroU64::new(hash(payload) ^ ttl_ms)? })
    }
}

/// A key has had the same payload and TTL without a break from a position on.
///
/// This is a cache that whoever has read the payload may fill. A start and a preview leave it empty, and a renewal then
/// counts as a change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Content {
    hash: NonZeroU64,
    pub(crate) since: Position,
}

impl Keys {
    /// The position of a key's value, and the place of its content.
    fn cell(&self, key: &str) -> Option<(Position, &Cell<Option<Content>>)> {
        let value = self.values.get(key)?.1;
        Some((value.change.position, &self.ttls.get(&(value.ends()?, value.since))?.1))
    }

    pub(crate) fn content(&self, key: &str) -> Option<Content> {
        self.cell(key)?.1.get()
    }

    /// The value of a key, if a write repeats its payload and its TTL. `write` reads a payload, so this calls it last.
    pub(crate) fn renewed(&self, key: &str, write: impl FnOnce() -> Option<Held>) -> Option<Value> {
        let is_repeated = self.content(key)?.hash == write()?.hash;
        is_repeated.then_some(self.values.get(key)?.1)
    }

    /// The position of a key's value, if that value is a renewal.
    pub(crate) fn renewal(&self, key: &str) -> Option<Position> {
        let (position, cell) = self.cell(key)?;
        (cell.get()?.since < position).then_some(position)
    }

    /// Notes the content of the value at a position, if it decides its key. The key had the content `before` it.
    pub(crate) fn note_content(&self, held: &Held, position: Position, before: Option<Content>) {
        if let Some((_, cell)) = self.cell(&held.key).filter(|it| it.0 == position) {
            let new = Content { hash: held.hash, since: position };
            cell.set(before.filter(|it| it.hash == held.hash).or(Some(new)));
        }
    }
}
