//! Encodes replies and pushes.

use core::fmt::NumBuffer;

use bytes::{BufMut as _, BytesMut};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Protocol {
    Resp2,
    Resp3,
}

impl Protocol {
    /// Arrays with one item for each protocol have this order, which is that of `as usize`.
    pub(super) const ALL: [Self; 2] = [Self::Resp2, Self::Resp3];

    pub(super) fn version(self) -> i64 {
        match self {
            Self::Resp2 => 2,
            Self::Resp3 => 3,
        }
    }
}

/// Appends values to a buffer. After the header of an aggregate, the caller appends its items.
pub(super) struct Reply<'a> {
    buffer: &'a mut BytesMut,
    protocol: Protocol,
}

impl<'a> Reply<'a> {
    pub(super) fn new(buffer: &'a mut BytesMut, protocol: Protocol) -> Self {
        Self { buffer, protocol }
    }

    pub(super) fn status(&mut self, text: &str) -> &mut Self {
        self.line(b'+', text.as_bytes())
    }

    /// The text begins with a code such as `ERR`. It may quote the client, so line breaks become spaces.
    pub(super) fn error(&mut self, text: &str) -> &mut Self {
        self.line(b'-', text.replace(['\r', '\n'], " ").as_bytes())
    }

    /// RESP's integers have 64 bits and a sign. No count or id is larger.
    pub(super) fn integer(&mut self, number: impl TryInto<i64>) -> &mut Self {
        let number = number.try_into().unwrap_or(i64::MAX);
        self.line(b':', number.format_into(&mut NumBuffer::new()).as_bytes())
    }

    pub(super) fn bulk(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        let bytes = bytes.as_ref();
        self.header(b'$', bytes.len()).end_with(bytes)
    }

    pub(super) fn bulk_or_null(&mut self, bytes: Option<&[u8]>) -> &mut Self {
        match (bytes, self.protocol) {
            (Some(bytes), _) => self.bulk(bytes),
            (None, Protocol::Resp2) => self.line(b'$', b"-1"),
            (None, Protocol::Resp3) => self.line(b'_', b""),
        }
    }

    /// Text that `redis-cli` prints without quotes.
    pub(super) fn text(&mut self, text: &str) -> &mut Self {
        let text = match self.protocol {
            Protocol::Resp2 => return self.bulk(text),
            Protocol::Resp3 => format!("txt:{text}"),
        };
        self.header(b'=', text.len()).end_with(text.as_bytes())
    }

    pub(super) fn array(&mut self, len: usize) -> &mut Self {
        self.header(b'*', len)
    }

    pub(super) fn set(&mut self, len: usize) -> &mut Self {
        self.aggregate(b'~', len, len)
    }

    pub(super) fn map(&mut self, pairs: usize) -> &mut Self {
        self.aggregate(b'%', pairs, 2 * pairs)
    }

    pub(super) fn push(&mut self, len: usize) -> &mut Self {
        self.aggregate(b'>', len, len)
    }

    /// RESP2 has only arrays.
    fn aggregate(&mut self, kind: u8, len: usize, items: usize) -> &mut Self {
        match self.protocol {
            Protocol::Resp2 => self.array(items),
            Protocol::Resp3 => self.header(kind, len),
        }
    }

    fn header(&mut self, kind: u8, len: usize) -> &mut Self {
        self.line(kind, len.format_into(&mut NumBuffer::new()).as_bytes())
    }

    fn line(&mut self, kind: u8, text: &[u8]) -> &mut Self {
        self.buffer.put_u8(kind);
        self.end_with(text)
    }

    fn end_with(&mut self, bytes: &[u8]) -> &mut Self {
        self.buffer.reserve(bytes.len() + 2);
        self.buffer.extend_from_slice(bytes);
        self.buffer.extend_from_slice(b"\r\n");
        self
    }
}
