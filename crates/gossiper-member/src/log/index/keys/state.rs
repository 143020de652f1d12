//! The state of one key: its value or its tombstone, and the change that decides it.

use std::cmp::Ordering;
use std::num::NonZeroU32;

use gossiper_core::RumorId;

use crate::format::meaning::IS_CRC;
use crate::log::index::age::{Needed, Second};
use crate::log::index::messages::Messages;
use crate::model::numbers::{Position, Version};
use crate::model::time::LogTime;

/// Why a key has no value any more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EndReason {
    /// Its TTL has ended.
    Expired,
    /// It was removed, by itself or with its topic.
    Removed,
}

/// The message that decides a key. Its id is in [`Messages`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    pub(crate) version: Version,
    pub(crate) position: Position,
    pub(crate) needed: Needed,
    /// The size of its record. The upper byte says how much of that its numbers take.
    size: u32,
}

/// A key that has a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Value {
    pub(crate) change: Change,
    /// The position at which it took effect. That stays when the original replaces a preview.
    pub(crate) since: Position,
    pub(crate) ttl: Option<Ttl>,
    /// See [`Extras::checksum`](crate::format::meaning::Extras::checksum).
    pub(crate) checksum: Option<NonZeroU32>,
}

/// The end of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ttl {
    pub(crate) ends: LogTime,
    /// The size of the [bare](crate::format::record::Record::bare) form that remains of it.
    pub(crate) bare_bytes: NonZeroU32,
}

impl Value {
    /// When its TTL ends.
    pub(crate) fn ends(&self) -> Option<LogTime> {
        self.ttl.map(|ttl| ttl.ends)
    }
}

/// A key that has no value any more. It keeps older values from coming back.
///
/// The change of an expired value has the size of its bare form, whether or not its message still has the payload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tombstone {
    pub(crate) change: Change,
    pub(crate) reason: EndReason,
    /// A watcher that has passed its position, and was current after this second, knows of it.
    pub(crate) ended: Second,
}

// A node keeps a tombstone for each key that was removed within a year.
const _: () = assert!(size_of::<Tombstone>() == 32);

/// The state of a key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Key {
    Value(Value),
    Tombstone(Tombstone),
}

impl Change {
    const BYTES_MAX: u32 = (1 << 24) - 1;

    /// For `number_bytes`, see [`Meaning::number_bytes`](crate::format::meaning::Meaning::number_bytes).
    pub(crate) fn new(
        version: Version,
        position: Position,
        needed: Needed,
        bytes: u32,
        number_bytes: u32,
    ) -> Self {
        let size = bytes.min(Self::BYTES_MAX) | number_bytes << 24;
        Self { version, position, needed, size }
    }

    pub(crate) fn bytes(&self) -> u32 {
        self.size & Self::BYTES_MAX
    }

    /// The same change with another size.
    pub(crate) fn with_bytes(self, bytes: u32) -> Self {
        Self { size: self.size & !Self::BYTES_MAX | bytes.min(Self::BYTES_MAX), ..self }
    }

    /// Its size without the numbers, in which two equally large values differ.
    pub(crate) fn net_bytes(&self) -> u32 {
        self.bytes().saturating_sub(self.size >> 24)
    }

    /// Of two changes of a key, the higher rank wins at every node.
    pub(crate) fn rank(&self, messages: &Messages) -> (Version, Option<RumorId>) {
        (self.version, messages.id(self.position))
    }

    /// Compares the [ranks](Self::rank) of two changes. It looks up their ids only if their versions are equal.
    pub(crate) fn cmp_rank(&self, other: &Self, messages: &Messages) -> Ordering {
        self.version
            .cmp(&other.version)
            .then_with(|| self.rank(messages).cmp(&other.rank(messages)))
    }
}

impl Key {
    pub(crate) fn change(&self) -> Change {
        match self {
            Self::Value(Value { change, .. }) | Self::Tombstone(Tombstone { change, .. }) => {
                *change
            }
        }
    }

    pub(crate) fn change_mut(&mut self) -> &mut Change {
        match self {
            Self::Value(Value { change, .. }) | Self::Tombstone(Tombstone { change, .. }) => change,
        }
    }

    pub(crate) fn is_value(&self) -> bool {
        matches!(self, Self::Value(_))
    }

    /// Its [substitute](crate::format::meaning::substitute_checksum), if it is a value without a real checksum.
    pub(crate) fn substitute(&self) -> Option<NonZeroU32> {
        let Self::Value(value) = self else { return None };
        value.checksum.filter(|it| it.get() & IS_CRC == 0)
    }

    /// Whether it has a TTL, or had one.
    pub(crate) fn has_ttl(&self) -> bool {
        match self {
            Self::Value(value) => value.ttl.is_some(),
            Self::Tombstone(tombstone) => tombstone.reason == EndReason::Expired,
        }
    }
}
