//! Tells the links how the node's messages restrict who may connect.

use std::collections::BTreeSet;

use bytes::Bytes;
use gossiper_core::NodeId;

use super::Output;
use super::context::Context;
use super::past::REQUIRED;
use super::peers::Connection;
use crate::format::record::{Record, SKIPS_FIELDS};

/// A node with messages belongs to its cluster for good, and its peers must read their format.
///
/// The links enforce both. This part remembers what it has told them, so that it tells each fact once.
pub(super) struct Admission {
    /// Whether a message has arrived since the start.
    has_messages: bool,
    /// The latest format of the cluster's messages. It only rises.
    required_format: u64,
    /// The peers that could skip fields when they were last connected. It is empty once all must.
    skip_fields: BTreeSet<NodeId>,
}

impl Admission {
    pub(super) fn new(required_format: u64) -> Self {
        Self { has_messages: false, required_format, skip_fields: BTreeSet::new() }
    }

    pub(super) fn on_connection(&mut self, peer: NodeId, connection: Connection) {
        match connection {
            Connection::Up | Connection::Older if self.required_format < SKIPS_FIELDS => {
                _ = self.skip_fields.insert(peer)
            }
            Connection::Outdated => _ = self.skip_fields.remove(&peer),
            Connection::Up | Connection::Older | Connection::Down => {}
        }
    }

    /// Drops the author of a plain message if that could lock a member out, also one that is offline.
    /// A short-lived message keeps its fields, because it would otherwise stay for the topic's retention.
    pub(super) fn make_readable(&self, cx: &Context, record: Record) -> Record {
        let locks_out = self.required_format < SKIPS_FIELDS
            && record.format() == SKIPS_FIELDS
            && record.lifetime().is_none()
            && cx.peers.iter().any(|(peer, _)| !self.skip_fields.contains(&peer));
        if locks_out && record.author().is_some() { record.without_fields() } else { record }
    }

    /// Call this before the message joins the batch, so that the format is on disk first.
    pub(super) fn on_delivered(&mut self, cx: &mut Context, record: &Record) {
        if !self.has_messages {
            self.has_messages = true;
            cx.outputs.push(Output::Settle);
        }
        let format = record.format();
        if format > self.required_format {
            self.required_format = format;
            self.skip_fields.clear();
            cx.outputs.push(Output::Require(format));
            cx.batch.notes.push((REQUIRED, Bytes::copy_from_slice(&format.to_le_bytes())));
        }
    }
}
