//! The packets that nodes send each other.

use std::sync::Arc;

use gossiper_core::{Frame, NodeId, Notice, RumorId, StreamDigest};

use super::attempts::{Aged, Rest};
use super::attribution::Attribution;
use super::census::{Census, Tally};
use super::codec::{put_digest, take_digest};
use super::fields::{Malformed, Reader, put_bytes, put_number};
use super::identity::Identity;
use super::meaning::Meaning;
use super::member::Member;
use super::record::{Previous, Record};
use super::source::Source;
use super::survey::{Question, Report};
use super::values::Exchange;
use crate::model::numbers::Version;
use crate::model::ranges::StreamId;

/// Everything that nodes send each other after the greeting.
#[derive(Clone, PartialEq, Debug)]
pub enum Packet {
    /// A frame of the core.
    Frame {
        /// The frame, with the ids of its messages.
        frame: Frame,
        /// The messages of the frame's rumors, in the same order. In an outgoing frame, `None`
        /// stands for a message that the log still has to be asked for.
        records: Vec<Option<Record>>,
    },
    /// Members whose records are news to the receiver. They don't get past the links.
    Members(Vec<Member>),
    /// The sender wants to know when the receiver holds a message.
    Ask {
        /// The number of the query, which its answer repeats.
        query: u64,
        /// The message.
        id: RumorId,
        /// If the message changes a key, the receiver answers only when it shows that change or this state. Versions up to
        /// 0.12 skip the field.
        key: Option<KeyState>,
    },
    /// The sender holds the message of that query.
    Has {
        /// The number of the query, which its answer repeats.
        query: u64,
    },
    /// The sender's [secrets](crate::format::greeting::Greeting::proofs) have changed. This doesn't get past
    /// the links either.
    Proofs(Vec<[u8; 32]>),
    /// Tells a member how far the sender is, so that it can estimate lag.
    Count {
        /// How many messages the sender has ever held.
        count: u64,
        /// Whether it wants the receiver's count.
        asks: bool,
    },
    /// The publisher of a stream whose messages follow.
    Source(Source),
    /// The sender lacks these messages, and wants to know whether the receiver has any.
    Search {
        /// The number of the query, which its answer repeats.
        query: u64,
        /// The messages.
        rumors: Vec<StreamDigest>,
    },
    /// The answer to that.
    Searched(Searched),
    /// The sender wants the receiver's last message of each of these, to compare it with its own, or to
    /// replace a damaged one. An empty list says that such copies follow.
    Repeat(Vec<StreamDigest>),
    /// Whether the sender needs this connection. It does until it says otherwise.
    Need(bool),
    /// A question for all members. Later ones of the same origin have higher numbers.
    Flood {
        /// The member that asks.
        origin: NodeId,
        /// Its incarnation, and a counter.
        number: (u64, u64),
        /// The packet that every member gets.
        question: Box<Packet>,
    },
    /// Answers on their way back to that origin, each with its sender.
    Answers {
        /// The member that has asked.
        to: NodeId,
        /// Each answer with its sender.
        answers: Vec<(NodeId, Packet)>,
    },
    /// The sender wants to know how the receiver is, or how it got a message.
    Survey(Question),
    /// The answer to that.
    Report(Report),
    /// The sender knows more of its cluster than in its greeting. This doesn't get past the links.
    Identity(Identity),
    /// The sender wants to know which of these messages the receiver doesn't have on its disk now, and how
    /// much it keeps of these topics.
    Audit {
        /// The number of the query, which its answer repeats.
        query: u64,
        /// The messages.
        rumors: Vec<StreamDigest>,
        /// The topics.
        topics: Vec<String>,
    },
    /// The answer.
    Audited {
        /// The number of the query, which its answer repeats.
        query: u64,
        /// The sender's messages and topics.
        inventory: Inventory,
    },
    /// A new reading of the clock of a [source](Self::Source) that the sender has already told.
    Clock(Source),
    /// A step in fetching values ahead of the history. The host reads the records of an outgoing part.
    Values(Exchange),
    /// The sender has missed messages, and wants their idempotency keys.
    Recall {
        /// The answer repeats it.
        query: u64,
        /// The messages.
        rumors: Vec<StreamDigest>,
        /// Where the previous answer has ended, or 0.
        cursor: u64,
    },
    /// A part of those keys.
    Recalled {
        /// The number of the query.
        query: u64,
        /// The keys.
        keys: Vec<Aged>,
        /// Whether there are more.
        rest: Rest,
    },
    /// The sender wants to know about the receiver's subscribers.
    Census {
        /// The number of the query, which its answer repeats.
        query: u64,
        /// The question.
        census: Census,
    },
    /// The answer to that.
    Tally {
        /// The number of the query.
        query: u64,
        /// The sender's subscribers.
        tally: Tally,
    },
    /// How large messages advance.
    Notice(Notice),
    /// Direct copies of the sender's own messages, which the tree brings as well. The same peers get this.
    Copies(Vec<(RumorId, Record)>),
    /// The node's own messages are stored. A node sends this only to itself, behind a batch for its disk.
    Stored {
        /// The place in the core after the last of those messages.
        end: usize,
    },
}

impl Packet {
    /// How many bytes of messages and of channel names it keeps in memory.
    pub fn held_bytes(&self) -> usize {
        match self {
            Self::Frame { records, .. } => {
                records.iter().flatten().map(|record| record.as_bytes().len()).sum()
            }
            Self::Copies(copies) => copies.iter().map(|(_, record)| record.as_bytes().len()).sum(),
            Self::Census { census, .. } => census.size(),
            Self::Tally { tally, .. } => tally.size(),
            Self::Flood { question, .. } => question.held_bytes(),
            Self::Answers { answers, .. } => answers.iter().map(|(_, it)| it.held_bytes()).sum(),
            _ => 0,
        }
    }

    /// How many messages it carries.
    #[must_use]
    pub fn message_count(&self) -> usize {
        match self {
            Self::Frame { records, .. } => records.len(),
            Self::Copies(copies) => copies.len(),
            Self::Values(Exchange::Part(part)) => part.changes.len(),
            _ => 0,
        }
    }
}

/// How new a key is at one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyState {
    /// The key's topic.
    pub topic: Arc<str>,
    /// The key.
    pub key: Arc<str>,
    /// The version and the id of the change that decides the key. A higher rank wins at every node.
    pub rank: (Version, RumorId),
}

impl KeyState {
    /// The removal of a topic has this id in its rank, because it beats all values of its version.
    pub const LAST_ID: RumorId =
        RumorId { origin: NodeId(u64::MAX), incarnation: u64::MAX, sequence: u64::MAX };
    /// No change has this rank.
    const NO_RANK: (Version, RumorId) = (Version(u64::MAX), Self::LAST_ID);

    /// A state that no key has. A question with this state is only about the change itself.
    #[must_use]
    pub fn unattainable() -> Self {
        Self::unknown("", "")
    }

    /// The same for a change of this key that the asking node has yet to apply. Once it has, it asks with the key's state.
    #[must_use]
    pub fn unknown(topic: &str, key: &str) -> Self {
        Self { topic: topic.into(), key: key.into(), rank: Self::NO_RANK }
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.rank == Self::NO_RANK
    }

    /// The state after a message, if that message changes keys.
    #[must_use]
    pub fn after(id: RumorId, record: &Record) -> Option<Self> {
        let (key, rank) = match record.meaning()? {
            Meaning::Value { key, version, .. } => (key, (version, id)),
            Meaning::Clear { version, .. } => ("".into(), (version, Self::LAST_ID)),
            Meaning::Request { .. } => return None,
        };
        Some(Self { topic: record.topic().into(), key, rank })
    }

    /// Appends its parts.
    pub fn put(&self, out: &mut Vec<u8>) {
        let (Version(version), id) = self.rank;
        for number in [version, id.origin.0, id.incarnation, id.sequence] {
            put_number(out, number);
        }
        put_bytes(out, self.topic.as_bytes());
        put_bytes(out, self.key.as_bytes());
    }

    /// Reads what [`put`](Self::put) writes.
    pub fn take(mut reader: Reader) -> Result<Self, Malformed> {
        let rank = (Version(reader.number()?), reader.id()?);
        let topic = Reader(reader.bytes()?).text()?.into();
        Ok(Self { topic, key: Reader(reader.bytes()?).text()?.into(), rank })
    }
}

/// A member's answer to a [search](Packet::Search) for some messages.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Searched {
    /// The number of the question.
    pub query: u64,
    /// Whether it offers any of them.
    pub has_any: bool,
    /// Whether a full volume has recently forced messages out of it.
    pub has_evicted: bool,
    /// Whether one of them is damaged there.
    pub has_damaged: bool,
    /// Their topics, if it offers none.
    pub attribution: Attribution,
    /// The messages that their streams follow, and the later streams of the same publishers.
    pub predecessors: Vec<(StreamId, Previous)>,
}

/// Appends a stream and the message that it follows.
pub fn put_predecessor(out: &mut Vec<u8>, (stream, previous): (StreamId, Previous)) {
    for number in [stream.0.0, stream.1, previous.incarnation, previous.sequence] {
        put_number(out, number);
    }
}

/// Reads what [`put_predecessor`] writes.
pub fn take_predecessor(mut reader: Reader) -> Result<(StreamId, Previous), Malformed> {
    let stream = (NodeId(reader.number()?), reader.number()?);
    Ok((stream, Previous { incarnation: reader.number()?, sequence: reader.number()? }))
}

/// A member's answer to an [audit](Packet::Audit).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Inventory {
    /// The messages that it doesn't have on its disk.
    pub lacking: Vec<StreamDigest>,
    /// Those of them of which it has a preview on its disk.
    pub previews: Vec<StreamDigest>,
    /// Those of them that have yet to reach it. It has removed the others.
    pub awaited: Vec<StreamDigest>,
    /// How it keeps its messages.
    pub custody: Custody,
    /// Those of the lacking messages that may be gone for another reason than its present retention settings.
    pub unaccounted: Vec<StreamDigest>,
    /// Each topic, in the order of the question.
    pub headrooms: Vec<Headroom>,
    /// Those of the unaccounted messages for which full memory is the only other reason.
    pub evicted: Vec<Evicted>,
}

/// Messages that a member has evicted for memory, unless its present retention settings have removed them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Evicted {
    /// The member's room at that time, in bytes. In doubt, this is the smallest of several rooms.
    pub room: u64,
    /// Whether the member may instead have given these messages up before they arrived.
    pub may_be_missed: bool,
    /// The messages.
    pub rumors: Vec<StreamDigest>,
}

impl Evicted {
    /// Appends its numbers.
    pub fn put(&self, out: &mut Vec<u8>) {
        put_number(out, self.room);
        put_number(out, self.may_be_missed.into());
        put_digest(out, &self.rumors);
    }

    /// Reads what [`put`](Self::put) writes.
    pub fn take(mut reader: Reader) -> Result<Self, Malformed> {
        let (room, may_be_missed) = (reader.number()?, reader.number()? != 0);
        Ok(Self { room, may_be_missed, rumors: take_digest(reader)? })
    }
}

/// How durably a member keeps its messages. The least durable way comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Custody {
    /// It is leaving, or hasn't said.
    #[default]
    Leaving = 0,
    /// A restart loses them.
    Memory = 1,
    /// They are synced to its disk.
    Disk = 2,
}

impl Custody {
    /// Reads its number. One from a later version promises nothing.
    pub fn take(mut reader: Reader) -> Result<Self, Malformed> {
        Ok(match reader.number()? {
            1 => Self::Memory,
            2 => Self::Disk,
            _ => Self::Leaving,
        })
    }
}

/// How close a topic is to its limits at one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Headroom {
    /// The node's present settings.
    pub limits: Capacity,
    /// The size of the largest message that the topic could take in addition. Short-lived messages have limits of their own.
    pub bytes: u64,
    /// The age of the message that a limit removes next, or 0 in an empty topic. If the total limit decides, it is high enough to
    /// exclude the newest messages, which that limit spares.
    pub oldest_ms: u64,
    /// The node's room in memory, if that room would evict an old message that the topic got in addition.
    pub full_room: Option<u64>,
}

impl Headroom {
    /// Appends its numbers.
    pub fn put(self, out: &mut Vec<u8>) {
        put_number(out, self.bytes);
        put_number(out, self.oldest_ms);
        self.limits.numbers().into_iter().for_each(|number| put_number(out, number));
        self.full_room.into_iter().for_each(|room| put_number(out, room));
    }

    /// Reads what [`put`](Self::put) writes.
    pub fn take(mut reader: Reader) -> Result<Self, Malformed> {
        let (bytes, oldest_ms) = (reader.number()?, reader.number()?);
        let limits = Capacity::take(&mut reader)?;
        let full_room = (!reader.is_empty()).then(|| reader.number()).transpose()?;
        Ok(Self { limits, bytes, oldest_ms, full_room })
    }
}

/// The limits of a topic at one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// The maximum age of a message.
    pub age_ms: u64,
    /// The maximum number of messages.
    pub count: u64,
    /// Their maximum size.
    pub bytes: u64,
    /// The maximum size of all topics together.
    pub total: u64,
}

impl Capacity {
    /// Whether none of these limits is lower than the other node's.
    pub fn is_at_least(self, other: Self) -> bool {
        self.numbers().into_iter().zip(other.numbers()).all(|(own, other)| own >= other)
    }

    fn numbers(self) -> [u64; 4] {
        [self.age_ms, self.count, self.bytes, self.total]
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        let (age_ms, count) = (reader.number()?, reader.number()?);
        Ok(Self { age_ms, count, bytes: reader.number()?, total: reader.number()? })
    }
}
