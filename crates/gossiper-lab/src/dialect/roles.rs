//! Tells pushes from gossip, for the rules of `check`, and for the faults and the picture of `play`.
//!
//! A *push* brings particular values to a peer that is meant to get them. A *forward* is the push with which a node passes
//! on a new value; a retry and a direct delivery around a silent peer are pushes, too. *Gossip* offers what a node has.

use std::collections::BTreeSet;

use super::scan::Key;
use super::{FORMATS_MAX, Reading, Role};
use crate::task::Task;

/// The signature of one kind of message. Gossip may differ from a forward in nothing but one further field.
///
/// The comments give each part for `{"type":"peer","via":"tree","data":{"kind":"push","item":7}}`.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Shape {
    /// The type, and the nested objects with their words: `peer`, `data`, and `push`.
    pub(super) kind: Key,
    /// Those, and the words and flags at the top level: also `tree`.
    pub(crate) format: Key,
    /// The names of all fields: `via`, `data`, `kind`, and `item`.
    pub(super) fields: Key,
    /// Whether its values stand in a list, or as keys.
    pub(super) is_listed: bool,
}

/// The purposes of a program's requests, as far as one run has shown them.
#[derive(Debug)]
pub(super) struct Roles {
    /// Only `check` knows which task a program solves.
    task: Option<Task>,
    /// The shapes in which the program passes on a new value.
    forwards: Vec<Shape>,
    /// The shapes that are named like gossip, and were sent when no forward can have timed out.
    gossip: BTreeSet<Shape>,
}

impl Roles {
    pub(super) fn new(task: Option<Task>, forwards: Vec<Shape>) -> Self {
        Self { task, forwards, gossip: BTreeSet::new() }
    }

    pub(super) fn task(&self) -> Option<Task> {
        self.task
    }

    /// The shape of a forward that has this format.
    pub(super) fn forward_with(&self, format: Key) -> Option<Shape> {
        self.forwards.iter().copied().find(|forward| forward.format == format)
    }

    /// A node passes on a new value for the first time. That is a forward, unless it is a list that calls itself gossip.
    pub(super) fn on_first_pass(&mut self, message: &Reading) {
        if !message.is_reply
            && (message.is_single() || !message.hints.says_gossip)
            && self.forwards.len() < FORMATS_MAX
            && !self.forwards.contains(&message.shape)
        {
            self.forwards.push(message.shape);
        }
    }

    /// The role of a message. `may_bypass` says whether a forward of its sender may have timed out.
    ///
    /// A message that is called `gossip` is still a push if the program forwards with such messages, or if it has a single
    /// value and follows such a timeout.
    pub(super) fn of(&mut self, message: &Reading, may_bypass: bool) -> Role {
        let &Reading { hints, shape, .. } = message;
        if message.is_reply {
            return Role::Reply;
        }
        if hints.is_frame {
            return if message.is_numbered_frame { Role::Push } else { Role::Gossip };
        }
        let says_gossip = match self.task {
            Some(Task::Fanout) => hints.says_sync,
            Some(Task::Rounds) => hints.is_round,
            _ => hints.says_gossip,
        };
        // A program of an unknown task may have both forwards and gossip.
        let is_hybrid = self.task.is_none_or(|it| it == Task::Hybrid) && !self.forwards.is_empty();
        let is_forward = self.forwards.contains(&shape) && !message.values.is_empty();
        let is_bypass = self.task == Some(Task::Failure)
            && may_bypass
            && message.is_single()
            && !self.gossip.contains(&shape);
        if says_gossip && !is_forward && !is_bypass {
            self.gossip.extend((self.gossip.len() < FORMATS_MAX).then_some(shape));
            return Role::Gossip;
        }
        if message.values.is_empty() {
            // Before the first forward, an empty list is the only sign of gossip.
            let is_digest = self.task.is_none() && message.has_list;
            return if is_hybrid || is_digest { Role::Gossip } else { Role::Other };
        }
        let has_type_of_forward = self.forwards.iter().any(|forward| forward.kind == shape.kind);
        if !is_hybrid || hints.says_direct || hints.says_retry || is_forward {
            Role::Push
        } else if has_type_of_forward || message.is_single() {
            // One value in a field of its own may be a direct delivery under any name.
            Role::Unclear
        } else {
            Role::Gossip
        }
    }
}
