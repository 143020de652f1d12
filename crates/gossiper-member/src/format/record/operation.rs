//! The fields of a message with an operation, before they are decoded.

use bytes::Buf as _;

use super::{Extras, FORMAT, Record, TIME_BYTES};
use crate::format::meaning::{MEANINGS, Meaning};

/// The encoded [`Meaning`] of a message. Finding it allocates nothing.
#[derive(Clone, Copy)]
pub(crate) struct Operation<'a> {
    pub(crate) fields: &'a [u8],
    pub(crate) layout: Layout,
}

/// Where a message has its fields. They end where the payload starts.
#[derive(Clone, Copy)]
pub(crate) struct Layout {
    pub(crate) fields_len: u32,
    pub(crate) payload_start: u32,
}

impl<'a> Operation<'a> {
    /// Reads a message of which perhaps only the beginning is there. Returns `None` if its format has no operations, or if this
    /// version can't read the message.
    pub(crate) fn in_head(bytes: &'a [u8]) -> Option<Self> {
        let topic_end = 1 + usize::from(*bytes.first()?);
        let time = bytes.get(topic_end..)?.try_get_uint_le(TIME_BYTES).ok()?;
        Self::new(bytes, Record::extras_in(bytes, time, topic_end + TIME_BYTES).ok()?)
    }

    fn new(bytes: &'a [u8], extras: Extras) -> Option<Self> {
        let Extras { format, fields_len, payload_start, .. } = extras;
        (MEANINGS..=FORMAT).contains(&format).then(|| Self {
            fields: &bytes[payload_start - fields_len..payload_start],
            layout: Layout { fields_len: fields_len as u32, payload_start: payload_start as u32 },
        })
    }

    /// A message with malformed fields counts as a plain one.
    pub(crate) fn meaning(self) -> Option<Meaning> {
        Meaning::decode(self.fields).ok()?
    }
}

impl Record {
    /// Returns `None` if its format has no operations.
    pub(crate) fn operation(&self) -> Option<Operation<'_>> {
        Operation::new(&self.0, self.checked_extras())
    }
}
