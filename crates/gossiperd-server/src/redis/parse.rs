//! Reads commands from a connection's bytes: arrays of bulk strings, and inline commands.
//!
//! The errors have Redis's words, because clients and their users search for them.

mod inline;
#[cfg(test)]
mod tests;

use std::mem;
use std::ops::Range;

use bytes::{Buf as _, Bytes, BytesMut};

/// A larger command is discarded, and refused. A client that reconnects sends all its channels in one.
pub(super) const COMMAND_MAX: usize = 16 << 20;
/// Redis's limits. Beyond these, the connection ends.
const WORDS_MAX: usize = 1 << 20;
const WORD_MAX: usize = 512 << 20;
const LINE_MAX: usize = 64 << 10;
const STRANGER_WORDS_MAX: usize = 10;
/// A client that hasn't shown a token never needs more than a connection's first buffer.
const STRANGER_COMMAND_MAX: usize = 8 << 10;
/// A type, a sign, 19 digits, and CRLF.
const HEADER_MAX: usize = 23;
const CRLF: &[u8] = b"\r\n";

/// An incremental parser. The caller appends to `buffer`, and calls [`next`](Self::next) until that needs
/// more. After an error, the connection must end.
///
/// It looks at each byte a fixed number of times, however the input is divided. It allocates nothing for
/// an array, and never buffers more than `COMMAND_MAX` of one.
#[derive(Default)]
pub(super) struct Parser {
    /// Begins with the current command, unless that is being discarded.
    pub(super) buffer: BytesMut,
    /// How much of `buffer` has been checked.
    checked: usize,
    state: State,
    is_discarding: bool,
    has_had_command: bool,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Between,
    Inline,
    /// Before the header of a word. `words` counts the missing ones, including this one.
    Header {
        words: usize,
    },
    /// `bytes` of a word are unchecked, not counting its CRLF.
    Word {
        words: usize,
        bytes: usize,
    },
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Parsed {
    Command(Command),
    /// A command has ended that was too large, or that the caller has [given up](Parser::discard).
    Discarded,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Invalid {
    Protocol(String),
    /// The client speaks HTTP, TLS, or something else that a web page can make a browser send.
    Foreign,
}

/// A valid array of at least one bulk string.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Command(Bytes);

impl Command {
    /// The name and the arguments.
    pub(super) fn words(&self) -> Vec<&[u8]> {
        let header = |at| header(&self.0, at).ok().flatten().expect("the parser has checked it");
        let (count, mut at) = header(0);
        let word = |_| {
            let (len, start) = header(at);
            let word: Range<usize> = start..start + len as usize;
            at = word.end + CRLF.len();
            &self.0[word]
        };
        (0..count).map(word).collect()
    }
}

impl Parser {
    /// Returns the next command, or `None` if that needs more bytes.
    pub(super) fn next(&mut self, is_stranger: bool) -> Result<Option<Parsed>, Invalid> {
        let parsed = self.advance(is_stranger)?;
        self.has_had_command |= parsed.is_some();
        self.drop_discarded();
        Ok(parsed)
    }

    /// How many bytes the buffer must hold before the current command can end.
    pub(super) fn wanted(&self) -> usize {
        match self.state {
            State::Word { bytes, .. } if !self.is_discarding => self.checked + bytes + CRLF.len(),
            _ => self.buffer.len() + 1,
        }
    }

    /// Gives up on an incomplete array. Returns false for an inline command, which can't be skipped.
    pub(super) fn discard(&mut self) -> bool {
        self.is_discarding = matches!(self.state, State::Header { .. } | State::Word { .. });
        self.drop_discarded();
        self.is_discarding
    }

    fn drop_discarded(&mut self) {
        if self.is_discarding {
            self.buffer.advance(mem::take(&mut self.checked));
        }
    }

    fn advance(&mut self, is_stranger: bool) -> Result<Option<Parsed>, Invalid> {
        loop {
            let state = match self.state {
                State::Between => self.begin(is_stranger)?,
                State::Inline => match self.line(is_stranger)? {
                    Some(words) if words.is_empty() => Some(State::Between),
                    Some(words) => {
                        self.state = State::Between;
                        return Ok(Some(Parsed::Command(inline::command(&words))));
                    }
                    None => None,
                },
                State::Header { words: 0 } => return Ok(Some(self.finish())),
                State::Header { words } => self.word_header(words, is_stranger)?,
                State::Word { words, bytes } => self.word(words, bytes)?,
            };
            let Some(state) = state else { return Ok(None) };
            self.state = state;
        }
    }

    fn begin(&mut self, is_stranger: bool) -> Result<Option<State>, Invalid> {
        match self.buffer.first() {
            None => return Ok(None),
            Some(b'*') => {}
            Some(_) => return Ok(Some(State::Inline)),
        }
        let invalid = || protocol("invalid multibulk length");
        let Some((words, end)) = header(&self.buffer, 0).map_err(|NoNumber| invalid())? else {
            return Ok(None);
        };
        match usize::try_from(words) {
            Ok(0) | Err(_) => {
                self.buffer.advance(end);
                Ok(Some(State::Between))
            }
            Ok(words) if words > WORDS_MAX => Err(invalid()),
            Ok(words) if is_stranger && words > STRANGER_WORDS_MAX => {
                Err(protocol("unauthenticated multibulk length"))
            }
            Ok(words) => {
                self.checked = end;
                Ok(Some(State::Header { words }))
            }
        }
    }

    fn word_header(&mut self, words: usize, is_stranger: bool) -> Result<Option<State>, Invalid> {
        match self.buffer.get(self.checked) {
            None => return Ok(None),
            Some(b'$') => {}
            Some(other) => {
                return Err(protocol(&format!("expected '$', got '{}'", other.escape_ascii())));
            }
        }
        let invalid = || protocol("invalid bulk length");
        let header = header(&self.buffer, self.checked).map_err(|NoNumber| invalid())?;
        let Some((bytes, end)) = header else { return Ok(None) };
        let bytes = usize::try_from(bytes).ok().filter(|&it| it <= WORD_MAX).ok_or_else(invalid)?;
        if is_stranger && end + bytes > STRANGER_COMMAND_MAX {
            return Err(protocol("unauthenticated bulk length"));
        }
        self.is_discarding |= end + bytes + CRLF.len() > COMMAND_MAX;
        self.checked = end;
        Ok(Some(State::Word { words, bytes }))
    }

    fn word(&mut self, words: usize, bytes: usize) -> Result<Option<State>, Invalid> {
        let arrived = bytes.min(self.buffer.len() - self.checked);
        self.checked += arrived;
        self.state = State::Word { words, bytes: bytes - arrived };
        match self.buffer[self.checked..].first_chunk::<2>() {
            None => Ok(None),
            Some(b"\r\n") => {
                self.checked += CRLF.len();
                Ok(Some(State::Header { words: words - 1 }))
            }
            // With a wrong length, the rest of a payload would be taken for commands.
            Some(_) => Err(protocol("a bulk string is longer than its length says")),
        }
    }

    fn finish(&mut self) -> Parsed {
        let frame = self.buffer.split_to(mem::take(&mut self.checked));
        self.state = State::Between;
        if mem::take(&mut self.is_discarding) {
            return Parsed::Discarded;
        }
        Parsed::Command(Command(frame.freeze()))
    }

    /// Takes a complete line out of the buffer, and returns its words.
    fn line(&mut self, is_stranger: bool) -> Result<Option<Vec<Vec<u8>>>, Invalid> {
        let most = if is_stranger { STRANGER_COMMAND_MAX } else { LINE_MAX };
        while let Some(&byte) = self.buffer.get(self.checked) {
            self.checked += 1;
            if byte == b'\n' {
                let line = self.buffer.split_to(mem::take(&mut self.checked));
                if inline::is_http(&line, !self.has_had_command) {
                    return Err(Invalid::Foreign);
                }
                let words = inline::words(&line);
                return words.map(Some).ok_or_else(|| protocol("unbalanced quotes in request"));
            }
            // TLS and WebRTC begin with such bytes, and a web page can choose some of the later ones.
            if byte.is_ascii_control() && !byte.is_ascii_whitespace() {
                return Err(Invalid::Foreign);
            }
            if self.checked > most {
                return Err(protocol("too big inline request"));
            }
        }
        Ok(None)
    }
}

fn protocol(why: &str) -> Invalid {
    Invalid::Protocol(format!("ERR Protocol error: {why}"))
}

struct NoNumber;

/// Reads a header such as `$5`, and returns its number and its end if it is complete.
fn header(buffer: &[u8], at: usize) -> Result<Option<(i64, usize)>, NoNumber> {
    let window = &buffer[at..buffer.len().min(at + HEADER_MAX)];
    let Some(end) = window.iter().position(|&byte| byte == b'\n') else {
        return if window.len() < HEADER_MAX { Ok(None) } else { Err(NoNumber) };
    };
    let number = window[1..end].strip_suffix(b"\r").and_then(integer).ok_or(NoNumber)?;
    Ok(Some((number, at + end + 1)))
}

/// Reads a number as Redis does: without a plus sign or leading zeros.
pub(super) fn integer(text: &[u8]) -> Option<i64> {
    match text {
        [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..] => {
            str::from_utf8(text).ok()?.parse().ok()
        }
        _ => None,
    }
}
