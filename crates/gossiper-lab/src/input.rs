//! Reads files that people type or save.
//!
//! Editors and shells save the same text in different forms. All of these give the same result: a
//! byte order mark or none, UTF-8 or UTF-16, and any line ends.

use std::fs;
use std::io::{self, BufRead, Cursor, Error, ErrorKind, Read as _};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};

/// Reads a file.
///
/// # Errors
///
/// If the file can't be read or isn't text.
pub fn read(path: &Path) -> io::Result<String> {
    decode(&fs::read(path)?)
}

/// The lines of a stream, each as soon as it arrives.
///
/// # Errors
///
/// If the first line can't be read or isn't text.
pub fn lines(mut input: impl BufRead) -> io::Result<impl Iterator<Item = io::Result<String>>> {
    let mut start = Vec::new();
    input.read_until(b'\n', &mut start)?;
    if Encoding::for_bom(&start).is_some_and(|(encoding, _)| encoding != UTF_8) {
        // A program that writes commands one by one doesn't use UTF-16, so this is a file.
        input.read_to_end(&mut start)?;
    }
    Ok(Cursor::new(decode(&start)?).chain(input).lines())
}

fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    if is_malformed {
        let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        let (line, name) = (valid.matches('\n').count() + 1, encoding.name());
        let problem = format!("line {line} isn't {name}; save the file as UTF-8");
        return Err(Error::new(ErrorKind::InvalidData, problem));
    }
    // Old programs for the Mac end lines with a carriage return.
    Ok(if text.contains('\n') { text.into() } else { text.replace('\r', "\n") })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "n1 broadcast \"é\"\nwait\n";

    fn forms() -> Vec<Vec<u8>> {
        let utf16 = |bytes: fn(u16) -> [u8; 2]| {
            format!("\u{feff}{TEXT}").encode_utf16().flat_map(bytes).collect()
        };
        vec![
            TEXT.into(),
            format!("\u{feff}{TEXT}").into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
            TEXT.replace('\n', "\r").into(),
        ]
    }

    #[test]
    fn a_text_is_the_same_in_all_forms() {
        for bytes in forms() {
            assert_eq!(decode(&bytes).unwrap(), TEXT, "{bytes:x?}");
            let lines: Vec<String> = lines(&bytes[..]).unwrap().map(Result::unwrap).collect();
            assert_eq!(lines, TEXT.lines().collect::<Vec<_>>(), "{bytes:x?}");
        }
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn a_line_is_there_before_the_next_one_arrives() {
        let (reader, mut writer) = io::pipe().unwrap();
        io::Write::write_all(&mut writer, b"one\n").unwrap();
        let mut lines = lines(io::BufReader::new(reader)).unwrap();
        assert_eq!(lines.next().unwrap().unwrap(), "one");
        io::Write::write_all(&mut writer, b"two\n").unwrap();
        assert_eq!(lines.next().unwrap().unwrap(), "two");
    }

    #[test]
    fn other_encodings_are_named_in_the_error() {
        let error = decode(b"one\ncaf\xe9\n").unwrap_err().to_string();
        assert_eq!(error, "line 2 isn't UTF-8; save the file as UTF-8");
    }
}
