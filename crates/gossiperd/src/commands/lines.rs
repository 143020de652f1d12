//! Divides stdin into messages, also if a program on Windows has saved it.

use std::io::{self, BufRead as _, BufReader, Chain, Cursor, Read, Take};

use gossiperd_api::PAYLOAD_MAX;
use gossiperd_client::note;

use crate::Failure;

/// A batch has at most three times this many bytes, which is below nginx's default limit of 1 MiB.
const READ_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Encoding {
    /// Also any other bytes.
    Utf8,
    Utf16Le,
    Utf16Be,
    Utf32,
}

/// A mark comes before those that are a prefix of it.
const MARKS: [(&[u8], Encoding); 5] = [
    (b"\xef\xbb\xbf", Encoding::Utf8),
    (b"\xff\xfe\0\0", Encoding::Utf32),
    (b"\0\0\xfe\xff", Encoding::Utf32),
    (b"\xff\xfe", Encoding::Utf16Le),
    (b"\xfe\xff", Encoding::Utf16Be),
];

/// The byte order mark at the beginning, and what it stands for.
pub(super) fn byte_order_mark(bytes: &[u8]) -> Option<(&'static [u8], Encoding)> {
    MARKS.into_iter().find(|(mark, _)| bytes.starts_with(mark))
}

/// Reading blocks the thread. The command has nothing else to do meanwhile.
pub(super) struct Lines<R> {
    input: BufReader<Chain<Cursor<Vec<u8>>, Take<R>>>,
    encoding: Encoding,
    /// There is one warning about lines that aren't text.
    may_warn: bool,
    count: usize,
    /// The error of the line after the last batch.
    error: Option<Failure>,
}

impl<R: Read> Lines<R> {
    /// With `is_raw`, a byte order mark is a part of the first message.
    pub(super) fn new(mut input: R, is_raw: bool) -> Result<Self, Failure> {
        // A short first line must not wait for the second, so this reads no further than it has to.
        let (mut head, mut has_ended) = (Vec::new(), false);
        while !is_raw
            && !has_ended
            && MARKS.iter().any(|(mark, _)| mark.len() > head.len() && mark.starts_with(&head))
        {
            has_ended = input.by_ref().take(1).read_to_end(&mut head).map_err(unreadable)? == 0;
        }
        // A terminal reports the end only once for each Ctrl+D.
        let input = input.take(if has_ended { 0 } else { u64::MAX });
        let (mark, encoding) = byte_order_mark(&head).unwrap_or((b"", Encoding::Utf8));
        if encoding == Encoding::Utf32 {
            return Err("stdin is UTF-32: save it as UTF-8, or publish its bytes with --raw".into());
        }
        let input = Cursor::new(head.split_off(mark.len())).chain(input);
        let input = BufReader::with_capacity(READ_BYTES, input);
        Ok(Self { input, encoding, may_warn: !is_raw, count: 0, error: None })
    }

    /// Waits for one line, and adds those that have arrived with it. A large line stays alone. The
    /// batch is empty at the end of the input.
    pub(super) fn batch(&mut self, limit: usize) -> Result<Vec<Vec<u8>>, Failure> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        let mut lines = Vec::from_iter(self.line()?);
        while (1..limit).contains(&lines.len()) && lines[0].len() <= READ_BYTES && self.has_line() {
            match self.line() {
                Ok(line) => lines.extend(line),
                Err(error) => {
                    self.error = Some(error);
                    break;
                }
            }
        }
        Ok(lines)
    }

    fn has_line(&self) -> bool {
        let end: &[u8] = match self.encoding {
            Encoding::Utf16Le => b"\n\0",
            Encoding::Utf16Be => b"\0\n",
            _ => b"\n",
        };
        self.input.buffer().chunks(end.len()).any(|unit| unit == end)
    }

    fn line(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        // A payload of the largest size may be followed by CRLF.
        const LIMIT: usize = PAYLOAD_MAX + 2;
        let mut line = Vec::new();
        match self.encoding {
            Encoding::Utf16Le => line = self.utf16(LIMIT, u16::from_le_bytes)?,
            Encoding::Utf16Be => line = self.utf16(LIMIT, u16::from_be_bytes)?,
            _ => {
                let mut input = self.input.by_ref().take(LIMIT as u64);
                input.read_until(b'\n', &mut line).map_err(unreadable)?;
            }
        }
        if line.is_empty() {
            return Ok(None);
        }
        self.count += 1;
        line.pop_if(|last| *last == b'\n');
        line.pop_if(|last| *last == b'\r');
        if line.len() > PAYLOAD_MAX {
            return Err(format!("the payload has more than {PAYLOAD_MAX} bytes").into());
        }
        if self.may_warn
            && let Some(flaw) = flaw(&line)
        {
            self.may_warn = false;
            note(&format!(
                "line {} {flaw}, and is published as it is. If stdin is text, save it as UTF-8 \
                 with LF or CRLF; if not, --raw hides this note",
                self.count
            ));
        }
        Ok(Some(line))
    }

    /// Reads a line with its end, or `limit` units of it, and returns it as UTF-8.
    fn utf16(&mut self, limit: usize, unit: fn([u8; 2]) -> u16) -> Result<Vec<u8>, Failure> {
        const INVALID: &str = "stdin begins like UTF-16, but this line isn't: \
                               save it as UTF-8, or publish its bytes with --raw";
        let mut units = Vec::new();
        while units.last() != Some(&u16::from(b'\n'))
            && !self.input.fill_buf().map_err(unreadable)?.is_empty()
        {
            if units.len() == limit {
                return Err(format!("the payload has more than {PAYLOAD_MAX} bytes").into());
            }
            let mut bytes = [0; 2];
            self.input.read_exact(&mut bytes).map_err(|_| INVALID)?;
            units.push(unit(bytes));
        }
        Ok(String::from_utf16(&units).map_err(|_| INVALID)?.into())
    }
}

/// The sign of an encoding that has no byte order mark, or of other line ends.
fn flaw(line: &[u8]) -> Option<&'static str> {
    if str::from_utf8(line).is_err() {
        Some("isn't UTF-8")
    } else if line.contains(&0) {
        Some("has NUL bytes, as UTF-16 does")
    } else if line.contains(&b'\r') {
        Some("has a carriage return inside")
    } else {
        None
    }
}

pub(super) fn unreadable(error: io::Error) -> Failure {
    format!("can't read stdin: {error}").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A pipe that has one byte at a time.
    struct Trickle<'a>(&'a [u8]);

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.by_ref().take(1).read(buffer)
        }
    }

    /// The lines, and then the error.
    fn read(input: impl Read, is_raw: bool) -> (Vec<Vec<u8>>, String) {
        let (mut lines, mut all) = (Lines::new(input, is_raw).unwrap(), Vec::new());
        loop {
            match lines.batch(100) {
                Ok(batch) if batch.is_empty() => return (all, String::new()),
                Ok(batch) => all.extend(batch),
                Err(error) => return (all, error.to_string()),
            }
        }
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn text_with_a_byte_order_mark_becomes_utf8() {
        // In UTF-16, the bytes of these letters include that of a line feed.
        let text = "\u{feff}one\r\n\r\n\u{10a}\u{a05}\u{100} 🦀\nlast";
        let expected = ["one", "", "\u{10a}\u{a05}\u{100} 🦀", "last"].map(Vec::from).to_vec();
        for input in [text.into(), utf16(text, u16::to_le_bytes), utf16(text, u16::to_be_bytes)] {
            assert_eq!(read(&input[..], false), (expected.clone(), String::new()));
            assert_eq!(read(Trickle(&input), false), (expected.clone(), String::new()));
        }
        assert!(read(&b"\xff\xfe"[..], false).0.is_empty());
    }

    #[test]
    fn other_bytes_stay_as_they_are() {
        assert_eq!(read(&b"\xef\xbb\n\xff"[..], false).0, [&b"\xef\xbb"[..], b"\xff"]);
        assert_eq!(read(&b"\xff\xfea\nb"[..], true).0, [&b"\xff\xfea"[..], b"b"]);
    }

    #[test]
    fn the_lines_before_an_invalid_one_are_kept() {
        for tail in [&b"x"[..], b"\x00\xd8\n\0"] {
            let input = [&utf16("\u{feff}a\nb\n", u16::to_le_bytes), tail].concat();
            let (lines, error) = read(&input[..], false);
            assert_eq!(lines, [b"a", b"b"]);
            assert!(error.contains("begins like UTF-16"), "{error}");
        }
    }

    #[test]
    fn a_line_without_end_is_refused_at_the_limit() {
        for mark in [&b""[..], b"\xff\xfe"] {
            assert!(read(mark.chain(io::repeat(b'x')), false).1.contains("more than 1048576"));
        }
        let largest = [&vec![b'x'; PAYLOAD_MAX][..], b"\r\ny"].concat();
        let (lines, _) = read(&largest[..], false);
        assert_eq!(Vec::from_iter(lines.iter().map(Vec::len)), [PAYLOAD_MAX, 1]);
    }
}
