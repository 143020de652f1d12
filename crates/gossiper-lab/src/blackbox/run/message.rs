//! Messages in flight, and the clients' requests.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use serde::Deserialize;

use crate::dialect::Reading;
use crate::load;

/// Beyond this number, message types are counted together.
const KINDS_MAX: usize = 1000;

/// Names of types are cut after this many bytes.
const KIND_BYTES_MAX: usize = 100;

/// A type of messages, by its number in [`Kinds`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Kind(pub(super) u16);

/// The message types of a run.
#[derive(Debug, Default)]
pub(super) struct Kinds {
    names: Vec<String>,
    numbers: HashMap<String, Kind>,
}

impl Kinds {
    /// The number of a type.
    pub(super) fn of(&mut self, name: &str) -> Kind {
        let name = &name[..name.floor_char_boundary(KIND_BYTES_MAX)];
        if let Some(&kind) = self.numbers.get(name) {
            return kind;
        }
        let is_full = self.names.len() == KINDS_MAX;
        if is_full {
            return Kind(KINDS_MAX as u16);
        }
        let kind = Kind(self.names.len() as u16);
        self.names.push(name.to_owned());
        self.numbers.insert(name.to_owned(), kind);
        kind
    }

    /// The name of a type.
    pub(super) fn name(&self, kind: Kind) -> &str {
        self.names.get(usize::from(kind.0)).map_or("(other)", String::as_str)
    }
}

/// A message in flight.
#[derive(Clone, Debug)]
pub(super) struct Message {
    /// The line as it was printed, without its line end.
    pub(super) line: Arc<[u8]>,
    /// The position of the body in the line.
    pub(super) body: Range<usize>,
    pub(super) kind: Kind,
    /// The dialect's reading, if it goes from a node to a node. Its values are the numbers that clients have broadcast.
    pub(super) reading: Reading,
    /// The value, if this is a client's `broadcast`.
    pub(super) broadcast: Option<u32>,
}

/// An `error`'s body.
#[derive(Deserialize)]
struct ErrorBody {
    code: Option<i64>,
}

/// Whether an error means that the request had no effect. That is so for all of Maelstrom's errors
/// except 0 (time-out) and 13 (crash). Unknown codes leave it open.
pub(super) fn is_definite_error(body: &str) -> bool {
    let code = serde_json::from_str::<ErrorBody>(body).ok().and_then(|error| error.code);
    matches!(code, Some(1 | 10 | 11 | 12 | 14 | 20 | 21 | 22 | 30))
}

/// A request of a client.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Ask {
    Broadcast(u32),
    Read,
    Echo(u32),
    /// A new id.
    Generate,
}

impl From<load::Ask> for Ask {
    fn from(ask: load::Ask) -> Self {
        match ask {
            load::Ask::Broadcast(value) => Self::Broadcast(value),
            load::Ask::Read => Self::Read,
            load::Ask::Echo(number) => Self::Echo(number),
            load::Ask::Generate => Self::Generate,
        }
    }
}

/// The text of an echo request.
pub(super) fn echo_text(number: u32) -> String {
    format!("Please echo {number}")
}

/// A request's type, and its body without the braces and `msg_id`.
pub(super) fn request_of(ask: Ask) -> (&'static str, String) {
    match ask {
        Ask::Broadcast(value) => ("broadcast", format!(r#""message":{value}"#)),
        Ask::Read => ("read", String::new()),
        Ask::Echo(number) => ("echo", format!(r#""echo":"{}""#, echo_text(number))),
        Ask::Generate => ("generate", String::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_beyond_the_bound_are_counted_together() {
        let mut kinds = Kinds::default();
        let first = kinds.of("a");
        for number in 0..2 * KINDS_MAX {
            kinds.of(&format!("t{number}"));
        }
        assert_eq!((kinds.of("a"), kinds.name(first)), (first, "a"));
        let other = kinds.of("z");
        assert_eq!(kinds.name(other), "(other)");
    }
}
