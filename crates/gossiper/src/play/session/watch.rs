//! Notices when the file of the node program changes.

use std::fs;
use std::time::{Duration, Instant, SystemTime};

/// The time between two looks at the files.
const INTERVAL: Duration = Duration::from_millis(500);

/// The files of the program, such as `node.py` in `python3 node.py`, or the sources of a Cargo package.
#[derive(Debug)]
pub(super) struct Watch {
    files: Vec<(String, Option<(SystemTime, u64)>)>,
    changed: Option<String>,
    looked: Instant,
}

impl Watch {
    pub(super) fn new(command: &[String]) -> Self {
        let files = crate::program::sources(command);
        let files = files.iter().map(|word| (word.clone(), stamp(word)));
        let files = files.filter(|(_, stamp)| stamp.is_some()).collect();
        Self { files, changed: None, looked: Instant::now() }
    }

    /// The nodes start with the files as they are now.
    pub(super) fn reset(&mut self) {
        self.files.iter_mut().for_each(|(file, known)| *known = stamp(file));
        self.changed = None;
    }

    /// Returns a file once, when its change is noticed.
    pub(super) fn look(&mut self) -> Option<String> {
        if self.changed.is_some() || self.looked.elapsed() < INTERVAL {
            return None;
        }
        self.looked = Instant::now();
        // An editor or a compiler may remove the file for a moment.
        let has_changed =
            |(file, known): &&(String, _)| stamp(file).is_some_and(|it| Some(it) != *known);
        self.changed = self.files.iter().find(has_changed).map(|(file, _)| file.clone());
        self.changed()
    }

    pub(super) fn changed(&self) -> Option<String> {
        self.changed.clone()
    }
}

fn stamp(file: &str) -> Option<(SystemTime, u64)> {
    let file = fs::metadata(file).ok().filter(fs::Metadata::is_file)?;
    Some((file.modified().ok()?, file.len()))
}
