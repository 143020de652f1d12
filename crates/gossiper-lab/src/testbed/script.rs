//! The beginning of a program's file, and its `#!` line.
//!
//! A first line may look right in an editor, but not to the system, which then only reports that the
//! format is wrong, or that there is no such file.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use super::os;

/// The mark with which some editors begin a file in UTF-8.
pub const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// Linux reads this many bytes of a script's first line.
const HEAD_BYTES: u64 = 256;

/// The first bytes of a file that may be a script.
#[derive(Debug)]
pub struct Script {
    head: Vec<u8>,
    is_executable: bool,
}

impl Script {
    /// Reads the beginning of a file. Returns `None` if it isn't a plain file, or can't be read.
    pub fn read(file: &Path) -> Option<Self> {
        // Opening a pipe would block.
        let opened = file.is_file().then(|| File::open(file))?.ok()?;
        let mut head = Vec::new();
        opened.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
        Some(Self { head, is_executable: os::is_executable(file) })
    }

    /// Whether the file is neither a compiled program nor in an encoding such as UTF-16.
    pub fn is_text(&self) -> bool {
        !self.head.contains(&0)
    }

    /// Whether a byte order mark stands before a `#!` line.
    pub fn has_hidden_line(&self) -> bool {
        self.head.starts_with(BYTE_ORDER_MARK) && !self.words().is_empty()
    }

    /// The words after the `#!` as an editor shows them, even if the system would refuse the line.
    pub fn words(&self) -> Vec<String> {
        let head = self.head.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&self.head);
        let head = String::from_utf8_lossy(head.strip_prefix(b"#!").unwrap_or_default());
        let line = head.split(['\r', '\n']).next().unwrap_or_default();
        line.split_whitespace().map(str::to_owned).collect()
    }

    /// Whether the first line starts this program, as `///usr/bin/env jbang "$0" "$@"` does when a shell reads it.
    pub fn first_line_names(&self, program: &str) -> bool {
        let head = self.head.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&self.head);
        let head = String::from_utf8_lossy(head);
        let mut words = head.lines().next().unwrap_or_default().split_whitespace();
        words.any(|word| word.rsplit('/').next() == Some(program))
    }

    /// The interpreter that the system would start for this file, and its arguments. `env` is left
    /// out, unless it gets options. Returns `None` if the file doesn't start by itself.
    pub fn interpreter(&self) -> Option<Vec<String>> {
        let words = self.words();
        let first = words.first().filter(|it| os::is_executable(Path::new(it)))?;
        if !self.is_executable || flaw(&self.head, "").is_some() {
            return None;
        }
        match &words[1..] {
            _ if !first.ends_with("/env") => Some(words),
            [option, rest @ ..] if option == "-S" => Some(rest.to_vec()),
            [option, ..] if option.starts_with('-') || option.contains('=') => Some(words),
            [_, _, ..] if !os::SPLITS_SCRIPT_ARGUMENTS => None,
            rest => os::is_installed(rest.first()?).then(|| rest.to_vec()),
        }
    }
}

/// Refuses a script that the system can't start because of the way it was saved.
pub(super) fn refuse_flawed(program: &str) -> io::Result<()> {
    // If the file can't be read, the start will show why.
    let flaw = Script::read(Path::new(program)).and_then(|it| flaw(&it.head, &quoted(program)));
    flaw.map_or(Ok(()), |flaw| Err(io::Error::other(flaw)))
}

/// The fault in a file that begins with `head`, and how to repair it.
fn flaw(head: &[u8], file: &str) -> Option<String> {
    if let Some(encoding) = wide_encoding(head) {
        return Some(format!(
            "it is saved as {encoding}. Save it as UTF-8 without a byte order mark"
        ));
    }
    let unmarked = head.strip_prefix(BYTE_ORDER_MARK);
    let text = unmarked.unwrap_or(head);
    let script = text.trim_ascii_start();
    if !os::RUNS_SCRIPTS || !script.starts_with(b"#!") {
        return None;
    }
    let mut flaws = Vec::new();
    if unmarked.is_some() {
        flaws.push(
            "it starts with a byte order mark, which is invisible and hides the #! from the system. \
             Save it as UTF-8 without one"
                .to_owned(),
        );
    }
    if script.len() < text.len() {
        flaws.push("it has white space before the #!, which must come first. Remove it".to_owned());
    }
    let line_end = script.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
    let (line, rest) = script.split_at(line_end.unwrap_or(script.len()));
    if rest.starts_with(b"\r\n") {
        flaws.push(format!(
            "it has Windows line endings. Convert them with: perl -pi -e 's/\\r$//' {file}"
        ));
    } else if rest.starts_with(b"\r") {
        flaws.push("its lines end with carriage returns. Save it with line feeds (LF)".to_owned());
    }
    if String::from_utf8_lossy(line).contains('\u{a0}') {
        flaws.push("its first line has a no-break space. Type the line again".to_owned());
    }
    (!flaws.is_empty()).then(|| flaws.join(". Also, "))
}

/// The encoding of a text with several bytes per letter: by its byte order mark, or by its `#!`.
fn wide_encoding(head: &[u8]) -> Option<&'static str> {
    let begins = |starts: [&[u8]; 4]| starts.iter().any(|start| head.starts_with(start));
    if begins([b"\xff\xfe\0\0", b"\0\0\xfe\xff", b"#\0\0\0!", b"\0\0\0#"]) {
        Some("UTF-32")
    } else if begins([b"\xff\xfe", b"\xfe\xff", b"#\0!\0", b"\0#\0!"]) {
        Some("UTF-16")
    } else {
        None
    }
}

/// A path as one word of a shell command.
fn quoted(path: &str) -> String {
    match path.chars().all(|char| char.is_alphanumeric() || "/._-".contains(char)) {
        true => path.to_owned(),
        false => format!("'{}'", path.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(unix)]
    fn each_way_to_save_a_script_wrongly_is_named() {
        for (head, says) in [
            (&b"\xef\xbb\xbf#!/bin/sh\n"[..], "it starts with a byte order mark"),
            (b"\xef\xbb\xbf#!/bin/sh\r\n", "without one. Also, it has Windows line endings"),
            (b"#!/bin/sh\r\necho\r\n", r"perl -pi -e 's/\r$//' a"),
            (b"#!/bin/sh\recho\r", "carriage returns"),
            (b"\n#!/bin/sh\n", "white space before the #!"),
            (b"  #!/bin/sh\n", "white space before the #!"),
            (b"#!/usr/bin/env\xc2\xa0python3\n", "no-break space"),
            (b"\xff\xfe#\0!\0", "UTF-16"),
            (b"\xfe\xff\0#\0!", "UTF-16"),
            (b"#\0!\0/\0", "UTF-16"),
            (b"\0#\0!\0/", "UTF-16"),
            (b"\xff\xfe\0\0#\0\0\0", "UTF-32"),
        ] {
            let flaw = flaw(head, "a").unwrap_or_default();
            assert!(flaw.contains(says), "{head:?}: {flaw}");
        }
    }

    #[test]
    fn programs_and_other_scripts_are_left_to_the_system() {
        for head in [&b""[..], b"\x7fELF\x02\r\n", b"#!/bin/sh\necho '\r'\r\n", b"import sys\r\n"] {
            assert_eq!(flaw(head, "a"), None, "{head:?}");
        }
    }

    #[test]
    fn a_path_stays_one_word_in_the_remedy() {
        assert_eq!(quoted("./node.py"), "./node.py");
        assert_eq!(quoted("./Ann's node.py"), r"'./Ann'\''s node.py'");
    }
}
