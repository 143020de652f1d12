//! The publisher of a stream, in packets and on disk.

use std::sync::Arc;

use gossiper_core::NodeId;

use super::fields::{Field, Malformed, Reader, put, put_with};
use super::member::is_name;
use super::record::Previous;
use crate::model::ranges::StreamId;

/// The publisher of a stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Source {
    /// The stream that this is about.
    pub stream: StreamId,
    /// The name that its publisher had.
    pub name: Arc<str>,
    /// The time on its clock: in a packet now, and otherwise when the log's clock shows 0. Publishers
    /// of earlier versions don't say.
    pub clock_ms: Option<i64>,
    /// The last message that it knew of itself when the stream began.
    pub previous: Option<Previous>,
}

impl Source {
    /// Appends its fields.
    pub fn put(&self, out: &mut Vec<u8>) {
        put(out, 1, self.stream.0.0);
        put(out, 2, self.stream.1);
        put_with(out, 3, |out| out.extend_from_slice(self.name.as_bytes()));
        if let Some(ms) = self.clock_ms {
            put(out, 4, ms as u64);
        }
        if let Some(previous) = self.previous {
            put(out, 5, previous.incarnation);
            put(out, 6, previous.sequence);
        }
    }

    /// Reads the fields that [`put`](Self::put) writes.
    pub fn take(mut reader: Reader) -> Result<Self, Malformed> {
        let (mut stream, mut name, mut clock_ms) = ((NodeId::GUEST, 0), String::new(), None);
        let mut previous = None::<Previous>;
        while !reader.is_empty() {
            match reader.field()? {
                Field::Number(1, origin) => stream.0 = NodeId(origin),
                Field::Number(2, incarnation) => stream.1 = incarnation,
                Field::Bytes(3, text) => name = text.text()?,
                Field::Number(4, ms) => clock_ms = Some((ms as i64).clamp(-1 << 48, 1 << 48)),
                Field::Number(5, number) => previous.get_or_insert_default().incarnation = number,
                Field::Number(6, number) => previous.get_or_insert_default().sequence = number,
                _ => {}
            }
        }
        is_name(&name)
            .then(|| Self { stream, name: name.into(), clock_ms, previous })
            .ok_or(Malformed)
    }

    pub(crate) fn shifted(self, ms: i64) -> Self {
        Self { clock_ms: self.clock_ms.map(|clock| clock + ms), ..self }
    }
}
