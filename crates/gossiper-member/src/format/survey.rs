//! Questions about the state of members and the way of a message, and their answers.

use gossiper_core::{NodeId, RumorId};

use crate::format::fields::{Field, Malformed, Reader, put, put_ids, put_list};

/// How many members a question can name.
pub const ASKED_MAX: usize = 100;

/// How a message has reached a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Via {
    /// The node has published it.
    Published = 0,
    /// Its neighbor in the tree has pushed it.
    Tree = 1,
    /// Another node has pushed it, and has bypassed a silent or slow one.
    Direct = 2,
    /// The tree hadn't brought it when the node compared its messages with a peer.
    Gossip = 3,
    /// The node was away or far behind, and got it with the other messages that it had missed.
    CatchUp = 4,
}

const VIAS: [Via; 5] = [Via::Published, Via::Tree, Via::Direct, Via::Gossip, Via::CatchUp];

/// Asks a member for its state, and for its trace of a message.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Question {
    /// The answer repeats this number.
    pub query: u64,
    /// The message whose trace is wanted.
    pub message: Option<RumorId>,
    /// The members that should answer. If there are none, all do.
    pub members: Vec<NodeId>,
}

/// A member's answer to a [`Question`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// The number of the question.
    pub query: u64,
    /// The member's time of day, in microseconds since 1970.
    pub time_us: u64,
    /// How many messages it has ever held.
    pub count: u64,
    /// How many it has received since its start, including its own.
    pub delivered: u64,
    /// How many messages it has published since its start.
    pub published: u64,
    /// Its parent in the broadcast tree.
    pub uplink: Option<NodeId>,
    /// Whether it holds the question's message.
    pub holds: bool,
    /// How it got the message, if it remembers that.
    pub step: Option<Step>,
}

/// The last step of a message's way to a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Step {
    /// The mechanism that brought the message.
    pub via: Via,
    /// The member that sent it.
    pub from: NodeId,
    /// How many links it had crossed.
    pub hops: u32,
    /// How long before the report it was, by a clock that doesn't jump.
    pub age_us: u64,
    /// Whether the publisher's direct copy came before the tree's push.
    pub is_copy: bool,
}

impl Question {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put(out, 1, self.query);
        if let Some(id) = self.message {
            put_ids(out, 2, &[id]);
        }
        self.members.iter().for_each(|member| put(out, 3, member.0));
    }

    pub(crate) fn take(mut reader: Reader) -> Result<Self, Malformed> {
        let mut question = Self::default();
        while !reader.is_empty() {
            match reader.field()? {
                Field::Number(1, query) => question.query = query,
                Field::Bytes(2, mut id) => question.message = Some(id.id()?),
                Field::Number(3, member) if question.members.len() < ASKED_MAX => {
                    question.members.push(NodeId(member));
                }
                _ => {}
            }
        }
        Ok(question)
    }
}

impl Report {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        let Self { query, time_us, count, delivered, published, uplink, holds, step } = *self;
        let numbers = [query, time_us, count, delivered, published, holds.into()];
        (1..).zip(numbers).for_each(|(tag, number)| put(out, tag, number));
        if let Some(uplink) = uplink {
            put(out, 7, uplink.0);
        }
        if let Some(Step { via, from, hops, age_us, is_copy }) = step {
            put_list(out, 8, [via as u64, from.0, hops.into(), age_us, is_copy.into()]);
        }
    }

    pub(crate) fn take(mut reader: Reader) -> Result<Self, Malformed> {
        let mut report = Self::default();
        while !reader.is_empty() {
            match reader.field()? {
                Field::Number(1, query) => report.query = query,
                Field::Number(2, time_us) => report.time_us = time_us,
                Field::Number(3, count) => report.count = count,
                Field::Number(4, delivered) => report.delivered = delivered,
                Field::Number(5, published) => report.published = published,
                Field::Number(6, holds) => report.holds = holds != 0,
                Field::Number(7, uplink) => report.uplink = Some(NodeId(uplink)),
                Field::Bytes(8, mut step) => {
                    let (via, from) = (VIAS.get(step.number()? as usize), NodeId(step.number()?));
                    let (hops, age_us) = (step.number()? as u32, step.number()?);
                    let is_copy = !step.is_empty() && step.number()? != 0;
                    report.step = via.map(|&via| Step { via, from, hops, age_us, is_copy });
                }
                _ => {}
            }
        }
        Ok(report)
    }
}
