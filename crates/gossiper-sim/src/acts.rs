//! Client operations besides plain messages.

use serde::{Deserialize, Serialize};

/// How many keys there are. They are few, so that changes meet.
pub(crate) const KEYS: usize = 4;
/// How many keys clients can [hold](Does::Hold).
pub(crate) const HELD_KEYS: usize = 3;
/// How long a heartbeat or a held key lives.
pub(crate) const HEARTBEAT_MS: u64 = 5_000;
/// How long a short-lived message lives.
pub(crate) const CHAT_MS: u64 = 8_000;
/// How many bytes a change or a request may take besides its payload.
const CHANGE_BYTES: u64 = 100;

/// Something that a client does.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Act {
    /// When.
    pub at_ms: u64,
    /// On which machine. If its node is down or paused, nothing happens.
    pub machine: usize,
    /// What.
    pub does: Does,
}

/// A client operation. The few contested keys, the requests, and each kind of bulk write have topics of their own,
/// unless the scenario [shares a topic](crate::Scenario::shares_topic).
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Does {
    /// It sets this key.
    Set(usize),
    /// It sets this key for this many ms.
    SetFor(usize, u64),
    /// It removes this key.
    Remove(usize),
    /// It publishes the request with this number, perhaps again.
    Request(u32),
    /// The client of this topic comes with its bookmark, and reads at most this many items.
    Resume(usize, usize),
    /// It overwrites this key this many times, as fast as the node allows, and then [sets](Self::Set) it.
    Hammer(usize, usize),
    /// It sets this key if that still has the value which it has just read.
    SetIf(usize),
    /// Two clients do that at once.
    Race(usize),
    /// It sets this key with an idempotency key.
    SetOnce(usize),
    /// It repeats the last such write that its node has shown.
    Retry,
    /// It removes the topic of the contested keys.
    RemoveKeys,
    /// It removes this topic.
    RemoveTopic(usize),
    /// It sets this many new keys to values of this size.
    Fill(usize, usize),
    /// It sets this many new keys for this many ms. With 0, it removes them at once.
    Sessions(usize, u64),
    /// It renews this many keys of its machine for five seconds.
    Heartbeats(usize),
    /// It sets this held key to this value for five seconds, and waits for a second node. A repetition is a renewal.
    Hold(usize, u32),
    /// It publishes this many messages of this size with new idempotency keys.
    Orders(usize, usize),
    /// It publishes short-lived messages: one in this topic, and others on new channels, this many in all.
    Chat(usize, usize),
    /// This named reader reads at most this many items, and acknowledges them. Reader 0 follows all topics
    /// through a pattern, and each other one the topic before its number.
    Read(usize, usize),
    /// This reader repeats its first acknowledgement.
    AcknowledgeLate(usize),
    /// It removes this reader.
    RemoveReader(usize),
    /// The watcher of the sessions reconnects with its position.
    Watch,
    /// The node leaves the cluster if other members hold its messages.
    HandOver,
}

impl Does {
    /// The contested key that it changes, and the lifetime of the value in ms.
    pub(crate) fn change(self) -> Option<(usize, Option<u64>)> {
        match self {
            Self::Set(key)
            | Self::Hammer(key, _)
            | Self::SetIf(key)
            | Self::Race(key)
            | Self::SetOnce(key) => Some((key, None)),
            Self::SetFor(key, ms) => Some((key, Some(ms))),
            Self::Remove(key) => Some((key, Some(0))),
            _ => None,
        }
    }

    /// Whether it writes to one of the topics that a scenario can replace by a shared one.
    pub(crate) fn uses_own_topic(self) -> bool {
        use Does::{Fill, Heartbeats, Hold, Orders, RemoveKeys, Request, Retry, Sessions};
        self.change().is_some()
            || matches!(
                self,
                Request(_)
                    | Retry
                    | RemoveKeys
                    | Fill(..)
                    | Sessions(..)
                    | Heartbeats(_)
                    | Hold(..)
                    | Orders(..)
            )
    }

    /// The named reader that it concerns.
    pub(crate) fn reader(self) -> Option<usize> {
        match self {
            Self::Read(reader, _) | Self::AcknowledgeLate(reader) | Self::RemoveReader(reader) => {
                Some(reader)
            }
            _ => None,
        }
    }

    /// The size of a bulk write, to change it.
    pub(crate) fn count_mut(&mut self) -> Option<&mut usize> {
        match self {
            Self::Hammer(_, count)
            | Self::Fill(count, _)
            | Self::Sessions(count, _)
            | Self::Heartbeats(count)
            | Self::Chat(_, count)
            | Self::Orders(count, _) => Some(count),
            _ => None,
        }
    }

    /// How many messages it publishes at most.
    pub(crate) fn messages(mut self) -> u64 {
        match self {
            Self::Resume(..) | Self::Watch | Self::HandOver => 0,
            Self::Sessions(count, 0) => 2 * count as u64,
            Self::RemoveKeys => 1 + KEYS as u64,
            Self::AcknowledgeLate(_) | Self::RemoveReader(_) => 3,
            _ => self.count_mut().map_or(1, |count| *count as u64),
        }
    }

    /// How many bytes of their payloads every node needs for certain.
    pub(crate) fn payload_bytes(self) -> u64 {
        match self {
            Self::Fill(count, bytes) => count as u64 * bytes as u64,
            _ => 0,
        }
    }

    /// How many bytes its messages have at most, in a cluster that has had this many publishers.
    pub(crate) fn bytes(self, publishers: u64) -> u64 {
        let payload = match self {
            Self::Fill(_, bytes) | Self::Orders(_, bytes) => bytes as u64,
            Self::RemoveKeys | Self::RemoveTopic(_) => 30 * publishers,
            Self::Read(..) | Self::AcknowledgeLate(_) | Self::RemoveReader(_) => 70 * publishers,
            Self::SetIf(_) | Self::SetOnce(_) => 50,
            _ => 0,
        };
        self.messages() * (CHANGE_BYTES + payload)
    }
}

/// The topic that a named reader follows, unless it follows all.
pub(crate) fn topic_of(reader: usize) -> Option<usize> {
    reader.checked_sub(1)
}
