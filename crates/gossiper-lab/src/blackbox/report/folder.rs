//! Reads the files of a run, line by line. Errors contain the line number.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Read};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::ReportError;

/// Longest line, in bytes. In clusters of thousands of nodes, lines have some ten kilobytes.
const LINE_BYTES_MAX: u64 = 16 << 20;

/// The files that the page lists.
const KNOWN: [(&str, &str); 6] = [
    ("results.json", "verdict, figures, and parameters"),
    (crate::run::EVIDENCE_FILE, "the messages that show why the run failed"),
    ("history.jsonl", "the start and end of every operation"),
    ("faults.jsonl", "the faults, as a plan that repeats them"),
    ("net.jsonl", "every message"),
    ("values.jsonl", "when each value arrived at each node"),
];

/// A file in the page's list.
#[derive(Serialize)]
pub(super) struct Listed {
    name: &'static str,
    what: &'static str,
    bytes: u64,
}

/// The files that exist.
pub(super) fn list(folder: &Path) -> Vec<Listed> {
    let listed = |(name, what)| {
        let bytes = folder.join(name).metadata().ok()?.len();
        Some(Listed { name, what, bytes })
    };
    KNOWN.into_iter().filter_map(listed).collect()
}

/// Reads a file with a JSON value.
pub(super) fn read_json<T: for<'a> Deserialize<'a>>(path: &Path) -> Result<T, ReportError> {
    let text = std::fs::read_to_string(path).map_err(|error| ReportError::io(path, &error))?;
    serde_json::from_str(&text)
        .map_err(|error| ReportError::at_line(path, error.line(), error.to_string()))
}

/// Opens a file, or returns `None` if it doesn't exist.
pub(super) fn open(path: &Path) -> Result<Option<BufReader<File>>, ReportError> {
    match File::open(path) {
        Ok(file) => Ok(Some(BufReader::with_capacity(1 << 18, file))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(ReportError::io(path, &error)),
    }
}

/// A file of JSON lines.
pub(super) struct Lines {
    path: PathBuf,
    input: BufReader<File>,
    number: usize,
    line: Vec<u8>,
}

impl Lines {
    /// Opens the file, or returns `None` if it doesn't exist.
    pub(super) fn open(path: PathBuf) -> Result<Option<Self>, ReportError> {
        let input = open(&path)?;
        Ok(input.map(|input| Self { path, input, number: 0, line: Vec::new() }))
    }

    /// The next line that isn't empty, or `None` at the end.
    pub(super) fn next<'a, T: Deserialize<'a>>(&'a mut self) -> Result<Option<T>, ReportError> {
        loop {
            self.line.clear();
            self.number += 1;
            let mut limited = (&mut self.input).take(LINE_BYTES_MAX);
            let read = limited.read_until(b'\n', &mut self.line);
            let read = read.map_err(|error| ReportError::io(&self.path, &error))?;
            if read == 0 {
                return Ok(None);
            }
            if read as u64 == LINE_BYTES_MAX {
                return Err(self.fault(format!("the line is longer than {LINE_BYTES_MAX} bytes")));
            }
            if !self.line.iter().all(u8::is_ascii_whitespace) {
                break;
            }
        }
        let parsed = serde_json::from_slice(&self.line);
        parsed
            .map(Some)
            .map_err(|error| ReportError::at_line(&self.path, self.number, error.to_string()))
    }

    /// An error in the last line.
    pub(super) fn fault(&self, cause: String) -> ReportError {
        ReportError::at_line(&self.path, self.number, cause)
    }
}
