//! An agent's report: which change of each key it has applied, or why not. The dashboard reads the same
//! format, in `page/agents.js`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use gossiper_net::MessageId;
use serde::{Deserialize, Serialize};

use crate::api::PAYLOAD_MAX;

/// The topic in which each agent has a key. It is another one, so agents need no permission to change
/// the configuration.
pub(crate) fn topic_of_reports(topic: &str) -> String {
    format!("{topic}.applied")
}

/// Names a change of a key. Nodes of version 0.4 give no version, and no id of a removal.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Stamp {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u64>,
}

impl Stamp {
    /// Whether this change is known to lose against the other.
    pub(crate) fn is_before(&self, other: &Self) -> bool {
        let id = |stamp: &Self| stamp.id.as_deref()?.parse::<MessageId>().ok();
        let (Some(mine), Some(theirs)) = (self.version, other.version) else { return false };
        match (id(self), id(other)) {
            (Some(my_id), Some(their_id)) => (mine, my_id) < (theirs, their_id),
            _ => mine < theirs,
        }
    }
}

/// The newest change of a key that an agent has handled.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Handled {
    #[serde(flatten)]
    pub(crate) stamp: Stamp,
    /// An index into [`Report::errors`]. Without one, the change is applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<usize>,
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    /// `host:path`. It tells two agents apart that have the same name by mistake.
    #[serde(default)]
    pub(crate) folder: String,
    pub(crate) keys: BTreeMap<String, Handled>,
    /// Keys that fail together share an error.
    pub(crate) errors: Vec<String>,
}

/// The fate of one change at one agent.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Verdict<'a> {
    /// The agent hasn't handled it yet.
    Pending,
    Applied,
    Failed(&'a str),
    /// The agent has a later change of the key instead.
    Replaced,
}

impl Report {
    /// A report has to fit into a value. If it doesn't, it leaves out the oldest applied changes, for
    /// which no command waits anymore.
    pub(super) fn new(mut keys: Vec<(&str, &Stamp, Option<&str>)>) -> Self {
        /// The most that a key takes in JSON, besides its name and its error.
        const KEY_BYTES: usize = 128;
        /// Room for `folder`, which has at most `PATH_MAX` bytes before JSON escapes them.
        const FOLDER_BYTES: usize = 32 << 10;
        let json_len = |text: &str| serde_json::Value::from(text).to_string().len() + 1;
        keys.sort_by_key(|(_, stamp, error)| (error.is_none(), Reverse(stamp.version)));
        let (mut report, mut bytes) = (Self::default(), FOLDER_BYTES);
        let mut numbers = BTreeMap::new();
        for (key, stamp, error) in keys {
            let new_error = error.filter(|error| !numbers.contains_key(error));
            bytes += KEY_BYTES + json_len(key) + new_error.map_or(0, json_len);
            if bytes > PAYLOAD_MAX {
                break;
            }
            if let Some(error) = new_error {
                numbers.insert(error, report.errors.len());
                report.errors.push(error.into());
            }
            let error = error.map(|error| numbers[error]);
            report.keys.insert(key.into(), Handled { stamp: stamp.clone(), error });
        }
        report
    }

    pub(crate) fn verdict(&self, key: &str, change: &Stamp) -> Verdict<'_> {
        let Some(handled) = self.keys.get(key) else { return Verdict::Pending };
        if handled.stamp.id == change.id {
            let error = |number| self.errors.get(number).map_or("no reason given", String::as_str);
            handled.error.map_or(Verdict::Applied, |number| Verdict::Failed(error(number)))
        } else if change.is_before(&handled.stamp) {
            Verdict::Replaced
        } else {
            Verdict::Pending
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(version: u64, sequence: u64) -> Stamp {
        Stamp { id: Some(format!("a-1-{sequence}")), version: Some(version) }
    }

    #[test]
    fn a_verdict_is_about_exactly_one_change() {
        let (good, bad) = (stamp(5, 10), stamp(6, 12));
        let report = Report::new(vec![("good", &good, None), ("bad", &bad, Some("why"))]);
        assert_eq!(report.verdict("good", &good), Verdict::Applied);
        assert_eq!(report.verdict("bad", &bad), Verdict::Failed("why"));
        assert_eq!(report.verdict("good", &stamp(5, 9)), Verdict::Replaced);
        assert_eq!(report.verdict("good", &stamp(5, 11)), Verdict::Pending);
        assert_eq!(report.verdict("bad", &stamp(7, 1)), Verdict::Pending);
        assert_eq!(report.verdict("other", &good), Verdict::Pending);
    }

    #[test]
    fn a_report_that_is_too_large_keeps_failures_and_the_newest_changes() {
        let keys = Vec::from_iter((0..2_000).map(|it| (format!("{it:\"<900}"), stamp(it, it))));
        let error = |stamp: &Stamp| (stamp.version == Some(0)).then_some("why");
        let report = Report::new(keys.iter().map(|(key, it)| (&**key, it, error(it))).collect());
        assert!(serde_json::to_vec(&report).unwrap().len() <= PAYLOAD_MAX);
        let verdict = |at: usize| report.verdict(&keys[at].0, &keys[at].1);
        assert_eq!(
            [0, 1, 1_999].map(verdict),
            [Verdict::Failed("why"), Verdict::Pending, Verdict::Applied]
        );
    }
}
