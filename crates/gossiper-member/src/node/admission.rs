//! Tells the links how the node's messages restrict who may connect.

use bytes::Bytes;

use super::Output;
use super::context::Context;
use super::past::REQUIRED;
use crate::format::record::Record;

/// A node with messages belongs to its cluster for good, and its peers must read their format.
///
/// The links enforce both. This part remembers what it has told them, so that it tells each fact once.
pub(super) struct Admission {
    /// Whether a message has arrived since the start.
    has_messages: bool,
    /// The latest format of the cluster's messages. It only rises.
    required_format: u64,
}

impl Admission {
    pub(super) fn new(required_format: u64) -> Self {
        Self { has_messages: false, required_format }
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
            cx.outputs.push(Output::Require(format));
            cx.batch.notes.push((REQUIRED, Bytes::copy_from_slice(&format.to_le_bytes())));
        }
    }
}
