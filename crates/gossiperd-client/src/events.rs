//! Parses server-sent events. Unlike a browser, it also yields those that have only an id.

use std::mem;

use bytes::{Buf as _, Bytes};
use gossiperd_api::event::Event;

use crate::Failure;

/// The largest payload is six times as long in JSON, and this leaves room for the other fields.
const LINE_MAX: usize = 7 * gossiperd_api::CHANNEL_PAYLOAD_MAX;

/// The lines of an event.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct Block {
    pub id: Option<String>,
    pub kind: Option<String>,
    /// A node puts its JSON in one line.
    pub data: Option<String>,
}

impl Block {
    /// Returns `None` if the block has no data, or is from a later release.
    pub fn event(&self) -> serde_json::Result<Option<Event>> {
        self.data.as_ref().map_or(Ok(None), |data| Event::parse(self.kind.as_deref(), data))
    }
}

/// Call `next` until it has no event, and only then `feed`.
#[derive(Default)]
pub(crate) struct Parser {
    /// The part of the last chunk that is still to be parsed.
    rest: Bytes,
    line: Vec<u8>,
    event: Block,
}

impl Parser {
    pub(crate) fn feed(&mut self, chunk: Bytes) {
        debug_assert!(self.rest.is_empty());
        self.rest = chunk;
    }

    pub(crate) fn next(&mut self) -> Result<Option<Block>, Failure> {
        while let Some(end) = self.rest.iter().position(|byte| *byte == b'\n') {
            self.line.extend_from_slice(&self.rest[..end]);
            self.rest.advance(end + 1);
            let line = String::from_utf8(mem::take(&mut self.line))?;
            let line = line.strip_suffix('\r').unwrap_or(&line);
            if line.is_empty() && self.event != Block::default() {
                return Ok(Some(mem::take(&mut self.event)));
            }
            let (name, value) = line.split_once(':').unwrap_or((line, ""));
            let value = Some(value.strip_prefix(' ').unwrap_or(value).into());
            match name {
                "id" => self.event.id = value,
                "event" => self.event.kind = value,
                "data" => self.event.data = value,
                _ => {}
            }
        }
        self.line.extend_from_slice(&mem::take(&mut self.rest));
        if self.line.len() > LINE_MAX {
            return Err("an event is longer than any that a node sends: check --url".into());
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_the_same_however_the_stream_is_cut() {
        let stream = "id: 1\n\n:\n\n:\nid: 2\ndata: \"ä\"\n\nevent:live\r\ndata:{}\r\n\r\nid: 3\n";
        let event = |id: Option<&str>, kind: Option<&str>, data: Option<&str>| Block {
            id: id.map(Into::into),
            kind: kind.map(Into::into),
            data: data.map(Into::into),
        };
        let expected = [
            event(Some("1"), None, None),
            event(Some("2"), None, Some("\"ä\"")),
            event(None, Some("live"), Some("{}")),
        ];
        for size in 1..=stream.len() {
            let (mut parser, mut events) = (Parser::default(), Vec::new());
            for chunk in stream.as_bytes().chunks(size) {
                parser.feed(Bytes::from_static(chunk));
                events.extend(std::iter::from_fn(|| parser.next().unwrap()));
            }
            assert_eq!(events, expected, "chunks of {size}");
        }
    }
}
