//! What the observer has seen of the nodes' programs in one run.

use std::collections::BTreeMap;

use super::message::{Id, Message, Node};
use crate::testbed::SourceLine;
use crate::testbed::observations::{Digest, Observations, Origin};

/// The link between the messages of a trace and the code of its nodes. It is empty unless the run was observed.
#[derive(Default)]
pub(super) struct Code {
    pub(super) nodes: BTreeMap<Node, Observations>,
    /// The messages that the nodes have sent, and those that they have received.
    pub(super) origins: BTreeMap<Id, Origin>,
    pub(super) inputs: BTreeMap<Id, Digest>,
    /// The origin of the last line that any node has printed.
    pub(super) last_origin: Option<Origin>,
}

impl Code {
    /// The line that has caused a message.
    pub(super) fn line_of(&self, message: &Message) -> Option<&SourceLine> {
        let seen = self.nodes.get(&message.from.node()?)?;
        seen.line(seen.cause(self.origins.get(&message.id)?)?)
    }
}
