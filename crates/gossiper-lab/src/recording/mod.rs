//! A script for `gossiper play`, saved together with the trace of the run that it describes.
//!
//! A program has its own randomness and timers, so a replay may differ from the run. The trace
//! shows what did happen. Both are in one text file. The commands come first, and each line of the
//! trace is a comment that begins with `#:`, so the file is a valid script as it is:
//!
//! ```text
//! nodes 2 line
//! n1 broadcast 42
//! #: {"format":1,"title":"","program":"./node.py","nodes":["n1","n2"],"topology":null,"mark":null}
//! #: {"at":1500,"event":"sent","id":1,"from":"c1","to":"n1","body":"{\"type\":\"broadcast\"}"}
//! #: {"at":1500,"event":"delivered","id":1}
//! ```
//!
//! The first line of the trace is the [`Head`], and every other line is an [`Entry`]. The [`Observer`] gives the messages of
//! such entries their [`Meaning`].

mod entry;
mod meaning;
mod observer;
mod of_run;
pub mod style;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use serde::{Deserialize, Serialize};

pub use self::entry::{Entry, Event, Faults};
pub use self::meaning::{Form, Meaning, Route, Seen, notation};
pub use self::observer::Observer;
pub use self::of_run::Loss;
use crate::input;
use crate::network::DropReason;
use crate::testbed::Clock;

/// The most nodes that a page shows. Nobody could watch more.
pub const NODES_MAX: usize = 50;
/// The version of the file's format.
const FORMAT: u32 = 1;
/// The beginning of each line of the trace.
const PREFIX: &str = "#:";
/// The largest file that is opened. A page couldn't show more.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The neighbors of each node, by name.
pub type Links = BTreeMap<String, Vec<String>>;

/// The links by name.
pub fn named(names: &[String], links: &[Vec<usize>]) -> Links {
    let near = |near: &Vec<usize>| near.iter().map(|&node| names[node].clone()).collect();
    names.iter().cloned().zip(links.iter().map(near)).collect()
}

/// The cluster of a recording.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Head {
    format: u32,
    /// The subject of the recording, such as `task rounds, seed 7`.
    pub title: String,
    /// The command of the node program. It is only shown, and never run.
    pub program: String,
    /// The names of the nodes.
    pub nodes: Vec<String>,
    /// The links that `topology` gave the nodes, if it was sent.
    pub topology: Option<Links>,
    /// The place at which the page opens.
    pub mark: Option<Mark>,
    /// The value that shows best what went wrong, if the mark doesn't tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The values that the trace of a run of `gossiper test` follows. In such a trace, each change of a
    /// node's values has an entry with the time of that change, so a reader must infer none from the messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub followed: Option<Vec<String>>,
    /// The clock of a run of `gossiper check`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<Clock>,
    /// The data that `gossiper check --rerun` needs to repeat the recorded run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rerun: Option<serde_json::Value>,
}

impl Head {
    /// The program in a recording of gossiper's own nodes. The strategy follows.
    pub const OWN_PROGRAM: &str = "gossiper node --strategy ";

    /// Whether the recording is of gossiper's own nodes.
    pub fn is_own(&self) -> bool {
        let rest = self.program.strip_prefix("gossiper node");
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', ',']))
    }
}

/// A rule that the recorded run breaks.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Mark {
    /// The rule, such as "A round sends all known values."
    pub rule: String,
    /// How the run breaks the rule.
    pub detail: String,
    /// The ids of the messages that show it. The page opens at the last one in this list, or at the
    /// end of the trace if the list is empty.
    pub messages: Vec<u64>,
}

/// The outcome of a message.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Fate {
    /// It arrived at this time.
    Delivered(Duration),
    /// It was dropped at this time.
    Dropped(Duration, DropReason),
    /// It was still in flight at the end.
    InFlight,
}

/// A script, and the trace of one run of it.
#[derive(Clone, Debug, PartialEq)]
pub struct Recording {
    /// The cluster.
    pub head: Head,
    /// Commands of `gossiper play`, and comments that begin with `#`.
    pub script: Vec<String>,
    /// The trace. Saving sorts it by time, and keeps the order of simultaneous events.
    pub entries: Vec<Entry>,
}

impl Recording {
    /// An empty recording of these nodes.
    pub fn new(program: &str, nodes: Vec<String>, topology: Option<Links>) -> Self {
        let (title, program) = (String::new(), program.to_owned());
        let (mark, value, followed, clock, rerun) = Default::default();
        let head = Head {
            format: FORMAT,
            title,
            program,
            nodes,
            topology,
            mark,
            value,
            followed,
            clock,
            rerun,
        };
        Self { head, script: Vec::new(), entries: Vec::new() }
    }

    /// Adds an event at this time since the cluster started.
    pub fn push(&mut self, at: Duration, event: Event) {
        self.entries.push(Entry::new(at, event));
    }

    /// Adds a message with a JSON body, and its fate. The caller chooses a different `id` for each.
    pub fn message(&mut self, id: u64, at: Duration, from: &str, to: &str, body: &str, fate: Fate) {
        self.push(at, Event::sent(id, from, to, body.into()));
        match fate {
            Fate::Delivered(end) => self.push(end.max(at), Event::Delivered { id }),
            Fate::Dropped(end, cause) => self.push(end.max(at), Event::Dropped { id, cause }),
            Fate::InFlight => {}
        }
    }

    /// The text of the file.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        let mark = self.head.mark.iter().flat_map(|mark| [&mark.rule, &mark.detail]);
        // These texts may quote a node. No line of them may become a command, or a line of the trace.
        for line in [&self.head.title].into_iter().chain(mark).flat_map(|text| text.lines()) {
            let _ = writeln!(text, "# {}", one_line(line));
        }
        text += "# Replay:  gossiper play PROGRAM < FILE\n";
        text += "# Watch:   gossiper play --web --recording FILE PROGRAM\n";
        if self.head.rerun.is_some() {
            text += "# Judge:   gossiper check --rerun FILE PROGRAM\n";
        }
        for line in self.script.iter().map(|line| one_line(line)) {
            // A comment such as `#: lunch` would be read as a line of the trace.
            let comment = if line.trim().starts_with(PREFIX) { "# " } else { "" };
            let _ = writeln!(text, "{comment}{line}");
        }
        text += "\n# The rest of this file is the recorded trace.\n";
        let mut entries: Vec<&Entry> = self.entries.iter().collect();
        entries.sort_by_key(|entry| entry.at);
        let head = serde_json::to_string(&self.head);
        for json in [head].into_iter().chain(entries.into_iter().map(serde_json::to_string)) {
            let _ = writeln!(text, "{PREFIX} {}", json.expect("all keys are strings"));
        }
        text
    }

    /// Writes the file.
    ///
    /// # Errors
    ///
    /// If the file can't be written.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        fs::write(path, self.to_text())
    }

    /// Reads a file, or the folder of a run of `gossiper test`.
    ///
    /// # Errors
    ///
    /// If the file can't be read, is too large, or has no valid trace.
    pub fn open(path: &Path) -> Result<Self, String> {
        let read = || match fs::metadata(path).map_err(|error| error.to_string())? {
            file if file.is_dir() => of_run::read(path),
            file if !file.is_file() => Err("it isn't a file".into()),
            file if file.len() > FILE_BYTES_MAX => {
                Err(format!("it is larger than {} MiB", FILE_BYTES_MAX >> 20))
            }
            _ => Self::parse(&input::read(path).map_err(|error| error.to_string())?),
        };
        read().map_err(|error| format!("cannot open the recording {}: {error}", path.display()))
    }

    /// Reads the text of a file. Comments are left out of the script.
    ///
    /// # Errors
    ///
    /// If it has no valid trace.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (mut head, mut script, mut entries) = (None, Vec::new(), Vec::<Entry>::new());
        for (line, number) in text.lines().map(str::trim).zip(1..) {
            let damaged = |error| format!("line {number} of the trace is damaged ({error})");
            match line.strip_prefix(PREFIX) {
                Some(json) if head.is_none() => {
                    let found: serde_json::Value = serde_json::from_str(json).map_err(damaged)?;
                    if found["format"].as_u64().is_some_and(|format| format > FORMAT.into()) {
                        return Err("a newer version of gossiper has saved it".into());
                    }
                    head = Some(Head::deserialize(found).map_err(damaged)?);
                }
                Some(json) => entries.push(serde_json::from_str(json).map_err(damaged)?),
                None if line.is_empty() || line.starts_with('#') => {}
                None => script.push(line.to_owned()),
            }
        }
        let head = head.ok_or(
            "it has no recorded trace. `gossiper check` and the command `save` write such files; \
             run a plain script with `gossiper play < FILE`",
        )?;
        entries.sort_by_key(|entry| entry.at);
        Ok(Self { head, script, entries })
    }
}

fn one_line(text: &str) -> String {
    text.replace(|char: char| char.is_ascii_control(), " ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sample(text: &str) -> Recording {
        let ms = Duration::from_millis;
        let mut recording = Recording::new(text, vec!["n1".into(), "n2".into()], None);
        recording.head.title = text.into();
        recording.head.mark =
            Some(Mark { rule: text.into(), detail: text.into(), messages: vec![2] });
        recording.script = vec!["nodes 2 none".into(), "n1 broadcast 42".into()];
        recording.message(1, ms(1), "c1", "n1", text, Fate::Delivered(ms(1)));
        recording.message(2, ms(2), "n1", "n2", "{}", Fate::Dropped(ms(3), DropReason::Cut));
        recording.push(ms(4), Event::Stderr { node: "n1".into(), line: text.into() });
        recording.push(ms(5), Event::Network(Faults { loss: 0.5, ..Faults::default() }));
        recording
    }

    proptest! {
        #[test]
        fn no_text_of_a_node_changes_the_script_or_the_trace(
            text in "(\n|\r|#:|: |kill n1|\u{2028}|\u{85}|.){0,12}",
        ) {
            let recording = sample(&text);
            prop_assert_eq!(Recording::parse(&recording.to_text()), Ok(recording));
        }

        #[test]
        fn no_line_of_the_script_changes_the_trace(line in "(\n|\x12|\u{85}| |#|#:|x){0,4}") {
            let mut recording = sample("");
            recording.script.push(line);
            let saved = Recording::parse(&recording.to_text()).map(|it| (it.head, it.entries));
            prop_assert_eq!(saved, Ok((recording.head, recording.entries)));
        }
    }

    #[test]
    fn a_file_that_cannot_be_shown_is_explained() {
        let text = sample("").to_text();
        for (text, says) in [
            ("n1 read\n".to_owned(), "no recorded trace"),
            (text.replace("\"format\":1", "\"format\":2"), "a newer version"),
            (text[..text.len() - 9].to_owned(), "line 13 of the trace is damaged"),
        ] {
            let error = Recording::parse(&text).unwrap_err();
            assert!(error.contains(says), "{error}");
        }
    }
}
