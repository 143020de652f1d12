//! The packets with which a node gets the values of keys ahead of the history.
//!
//! A *coverage* lists the messages whose effect a node's keys show. A *change* is a message that sets or
//! removes a key, or removes a topic.

use gossiper_core::{RumorId, StreamDigest};

use super::record::Record;
use crate::model::numbers::Offset;

/// A step in the exchange of values.
#[derive(Clone, PartialEq, Debug)]
pub enum Exchange {
    /// The sender wants the receiver's coverage.
    Ask {
        /// The answer repeats it.
        query: u64,
    },
    /// The answer, or news that the receiver hasn't asked for.
    Offer(Offer),
    /// The sender wants the next part of the changes that decide the receiver's keys.
    Fetch(Fetch),
    /// The answer.
    Part(Part),
    /// The answer if that part was sent before, or the fetch is unknown. A receiver that still waits for it
    /// must begin again.
    Lost {
        /// See [`Fetch::query`].
        query: u64,
        /// See [`Fetch::number`].
        number: u64,
    },
}

/// How far a node's values have come.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Offer {
    /// The query that this answers.
    pub query: Option<u64>,
    /// The sender's coverage.
    pub coverage: Vec<StreamDigest>,
    /// Whether the sender has never been current, so that it is no witness. Version 0.7 and earlier say so only
    /// while their reads wait.
    pub is_joining: bool,
    /// How many members the sender knows.
    pub members: u64,
    /// How far the sender's group is from founding a cluster. Only a sender that is no witness has one.
    pub roll: Option<Roll>,
}

/// Which nodes of a group that has never been current have heard from all their seeds.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Roll {
    /// A hash of the sorted numbers of the sender's members.
    pub members: u64,
    /// A mark for each of those members, in the same order. The wire pads the marks to whole bytes.
    pub are_ready: Vec<bool>,
    /// A hash of each of the sender's own seeds.
    pub seeds: Vec<u64>,
}

/// A request for a [`Part`].
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Fetch {
    /// It is the same for all parts of a fetch.
    pub query: u64,
    /// Parts count from 0.
    pub number: u64,
    /// About how large the part may be.
    pub bytes: u64,
    /// The sender's coverage. Only the request for part 0 has it.
    pub coverage: Vec<StreamDigest>,
    /// Large messages that are visibly on their way to the sender. The receiver doesn't answer while one of them decides a
    /// key, because the batch would bring it again. Versions up to 0.12 skip the field.
    pub awaited: Vec<RumorId>,
}

/// Changes that decide keys at the sender, and that the receiver's coverage lacks.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Part {
    /// See [`Fetch::query`].
    pub query: u64,
    /// See [`Fetch::number`].
    pub number: u64,
    /// The changes.
    pub changes: Vec<Change>,
    /// Whether it ends a batch. The parts so far then add up to the sender's keys at one moment.
    pub is_last: bool,
    /// The sender's coverage at the end of the batch, if an earlier part hasn't said the same.
    pub coverage: Vec<StreamDigest>,
}

/// An original message in a [`Part`].
#[derive(Clone, PartialEq, Debug)]
pub struct Change {
    /// Its id.
    pub id: RumorId,
    /// Its content.
    pub body: Body,
}

/// The content of a [`Change`].
#[derive(Clone, PartialEq, Debug)]
pub enum Body {
    /// The sender's host has yet to read it from the log.
    Stored(Offset),
    /// The message.
    Record(Record),
    /// The sender can't read it from its disk.
    Unreadable,
}
