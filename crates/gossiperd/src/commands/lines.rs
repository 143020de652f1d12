//! Divides stdin into messages, also if a program on Windows has saved it.

use std::io::{self, BufRead as _, BufReader, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;
use gossiperd_api::PAYLOAD_MAX;
use gossiperd_client::note;

use crate::Failure;

/// A batch has at most three times this many bytes, which is below nginx's default limit of 1 MiB.
const READ_BYTES: usize = 256 << 10;

/// Reading blocks the thread. The command has nothing else to do meanwhile.
pub(super) struct Lines<'a> {
    input: BufReader<Box<dyn Read + 'a>>,
    is_converted: bool,
    /// There is one warning about lines that aren't text.
    may_warn: bool,
    count: usize,
    /// The error of the line after the last batch.
    error: Option<Failure>,
}

impl<'a> Lines<'a> {
    /// With `is_raw`, a byte order mark is a part of the first message.
    pub(super) fn new(input: impl Read + 'a, is_raw: bool) -> Result<Self, Failure> {
        let mut input = BufReader::new(input);
        let head = input.fill_buf().map_err(unreadable)?;
        let is_converted = !is_raw && matches!(head, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
        let input: Box<dyn Read> = match head.first() {
            // A terminal reports the end only once for each Ctrl+D.
            None => Box::new(io::empty()),
            // The decoder waits for three bytes, which would hold back a short first line. No mark begins with ASCII.
            Some(byte) if is_raw || byte.is_ascii() => Box::new(input),
            Some(_) => Box::new(
                DecodeReaderBytesBuilder::new()
                    .utf8_passthru(true)
                    .strip_bom(true)
                    .build_with_buffer(input, vec![0; READ_BYTES])?,
            ),
        };
        let input = BufReader::with_capacity(READ_BYTES, input);
        Ok(Self { input, is_converted, may_warn: !is_raw, count: 0, error: None })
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
        self.input.buffer().contains(&b'\n')
    }

    fn line(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        // A payload of the largest size may be followed by CRLF.
        const LIMIT: usize = PAYLOAD_MAX + 2;
        let mut line = Vec::new();
        self.input.by_ref().take(LIMIT as u64).read_until(b'\n', &mut line).map_err(unreadable)?;
        if line.is_empty() {
            return Ok(None);
        }
        self.count += 1;
        line.pop_if(|last| *last == b'\n');
        line.pop_if(|last| *last == b'\r');
        if line.len() > PAYLOAD_MAX {
            return Err(format!("the payload has more than {PAYLOAD_MAX} bytes").into());
        }
        // The decoder replaces what it can't convert, and takes UTF-32 for UTF-16 with NUL characters.
        if self.is_converted && String::from_utf8_lossy(&line).contains(['\u{fffd}', '\0']) {
            return Err("stdin begins like UTF-16, but this line has a NUL, an invalid character, or the replacement character U+FFFD: save it as UTF-8, or publish its bytes with --raw".into());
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
        for tail in [&b"x"[..], b"\x00\xd8\n\0", b"x\0\0\0"] {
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
