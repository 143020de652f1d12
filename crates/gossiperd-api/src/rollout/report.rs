//! An agent's report: which change of each key it has applied, or why not. The dashboard reads the same
//! format, in `page/agents.js`.

mod tally;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Not;

use serde::{Deserialize, Serialize};

pub use self::tally::Tally;
use super::stage::{Arrival, Heartbeat, Rejection, Returns, SetId, Undone, Unproven};
use crate::{MessageId, PAYLOAD_MAX, is_default};

/// A report has room for at least this many changes, and an agent remembers as many removals.
pub const CHANGES_MAX: usize = 25_000;
/// The room for keys by name, with their errors. Each round writes the whole report again.
const NAMED_BYTES: usize = 128 << 10;
/// Of the applied changes that have an id, a report names this many of the newest.
const NAMED_APPLIED: usize = 100;
/// The room for [`Rollout::earlier`].
pub const EARLIER_BYTES: usize = 128 << 10;
/// The room for [`Rollout::rejections`].
pub const REJECTIONS_BYTES: usize = 48 << 10;
/// The room for the fields that [`Report::new`] doesn't fill. `folder` has at most `PATH_MAX` bytes before
/// JSON escapes them.
const RESERVED_BYTES: usize = EARLIER_BYTES + REJECTIONS_BYTES + (96 << 10);
/// Stands for the errors that have no room.
const SEE_LOG: &str = "many keys have failed; the agent's log says why";

/// Ends the error of a file that is in the folder, but that the service hasn't loaded. Version 0.6.0 matches this text.
pub const STILL_RELOADING: &str = " (it has the new files, and tries again)";

/// The topic in which each agent has a key. It is another one, so agents need no permission to change
/// the configuration.
pub fn topic_of_reports(topic: &str) -> String {
    format!("{topic}.applied")
}

/// The topic in which each running agent keeps a key with a TTL. These keys can't be among the reports,
/// because `--wait-applied` takes every key there for an agent.
pub fn topic_of_heartbeats(topic: &str) -> String {
    format!("{topic}.alive")
}

/// An agent's heartbeats are the keys `STAGE/NAME/HASH`. The stage comes first, so that the next stage can
/// follow a prefix. The hash is that of the folder, and keeps namesakes apart.
pub fn key_of_heartbeat(stage: Option<&str>, name: &str, folder: &str) -> String {
    format!("{}/{name}/{}", stage.unwrap_or_default(), &super::change::hash(folder.as_bytes())[..8])
}

/// The name in the key of a heartbeat.
pub fn agent_of_heartbeat(key: &str) -> Option<&str> {
    Some(key.split_once('/')?.1.rsplit_once('/')?.0)
}

/// Names a change of a key. Nodes of version 0.4 give no version, and no id of a removal.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stamp {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
}

impl Stamp {
    pub fn is_same(&self, other: &Self) -> bool {
        self.id == other.id && (self.id.is_some() || self.version == other.version)
    }

    /// Whether this change is known to lose against the other.
    pub fn is_before(&self, other: &Self) -> bool {
        let id = |stamp: &Self| stamp.id.as_deref()?.parse::<MessageId>().ok();
        let (Some(mine), Some(theirs)) = (self.version, other.version) else { return false };
        match (id(self), id(other)) {
            (Some(my_id), Some(their_id)) => (mine, my_id) < (theirs, their_id),
            _ => mine < theirs,
        }
    }

    /// Whether this is the removal of a topic, which has no id, and covers the other change.
    fn ends(&self, other: &Self) -> bool {
        self.id.is_none() && other.version.is_some() && other.version <= self.version
    }

    /// The id without its last number, and that number.
    fn stream_and_sequence(&self) -> Option<(&str, u64)> {
        let (stream, sequence) = self.id.as_deref()?.rsplit_once('-')?;
        Some((stream, sequence.parse().ok()?))
    }
}

/// The newest change of a key that an agent has handled.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Handled {
    #[serde(flatten)]
    pub stamp: Stamp,
    /// An index into [`Report::errors`]. Without one, the change is applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<usize>,
}

/// Changes with the same fate, without their keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Group {
    /// For each stream, the sequence numbers as closed ranges, in rising order.
    ids: BTreeMap<String, Vec<(u64, u64)>>,
    /// As in [`Handled`].
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<usize>,
}

impl Group {
    /// One group for each fate.
    fn all(changes: &[(&Stamp, Option<usize>)]) -> Vec<Self> {
        let ids =
            changes.iter().filter_map(|(it, error)| Some((*error, it.stream_and_sequence()?)));
        let ids = Vec::from_iter(BTreeSet::from_iter(ids));
        let groups = ids.chunk_by(|a, b| a.0 == b.0).map(|same| {
            let mut group = Self { ids: BTreeMap::new(), error: same[0].0 };
            for &(_, (stream, sequence)) in same {
                let ranges = group.ids.entry(stream.into()).or_default();
                match ranges.last_mut() {
                    Some((_, last)) if *last + 1 == sequence => *last = sequence,
                    _ => ranges.push((sequence, sequence)),
                }
            }
            group
        });
        groups.collect()
    }

    fn has(&self, change: &Stamp) -> bool {
        let Some((stream, sequence)) = change.stream_and_sequence() else { return false };
        let Some(ranges) = self.ids.get(stream) else { return false };
        let range = ranges.get(ranges.partition_point(|&(_, last)| last < sequence));
        range.is_some_and(|&(first, _)| first <= sequence)
    }
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Report {
    /// `host:path`. It tells two agents apart that have the same name by mistake.
    #[serde(default)]
    pub folder: String,
    pub keys: BTreeMap<String, Handled>,
    /// The changes of the keys that have no room in `keys`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<Group>,
    /// Keys that fail together share an error.
    pub errors: Vec<String>,
    /// The cause of each error. Releases up to 0.6.0 leave it out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<Cause>,
    /// Why the agent applies nothing at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The agent sends heartbeats, so it is dead if it has none.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub heartbeats: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub rollout: Rollout,
}

/// Why a change has failed, for programs.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// A hook has failed, and the agent keeps its previous files.
    Rejected,
    /// The check has failed on a machine without files, which keeps trying.
    Searching,
    /// The file is in the folder, and the agent repeats the reload.
    Reloading,
    /// The error says nothing about the value, as for a full disk.
    #[default]
    #[serde(other)]
    Other,
}

impl Cause {
    /// Recognizes the sentences of the releases up to 0.6.0.
    fn of_released(error: &str) -> Self {
        if error.ends_with(STILL_RELOADING) {
            Self::Reloading
        } else if ["check: ", "reload: ", "health: "].iter().any(|hook| error.starts_with(hook)) {
            Self::Rejected
        } else {
            Self::Other
        }
    }
}

/// For each key in which a set differs from the topic, the start of its file's hash, if it has a file.
pub type Differences = BTreeMap<String, Option<String>>;

/// The part of a report that is about `--stage`, `--health`, and `--deregister`. A change that is held has no entry among
/// the keys, so older commands go on waiting for it.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Rollout {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stage: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// How long the stage `after` must have been healthy.
    #[serde(skip_serializing_if = "is_default")]
    pub soak_ms: u64,
    /// For how long after a change a failure of `--health` rolls it back.
    #[serde(skip_serializing_if = "is_default")]
    pub trial_ms: u64,
    /// That time hasn't passed yet.
    #[serde(skip_serializing_if = "Not::not")]
    pub soaking: bool,
    /// The error of `--health`, while it fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unhealthy: Option<String>,
    /// Why the gate is closed, while a change waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<String>,
    /// How often a new change has restarted that wait.
    #[serde(skip_serializing_if = "is_default")]
    pub restarts: u32,
    /// Tells a new machine of the next stage how to find this agent's sets in the keys' histories.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier: BTreeMap<SetId, Differences>,
    /// The revision in the folder. Version 0.5.0 has neither this field nor the following ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<SetId>,
    /// The last revision that has passed its soak here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub good: Option<SetId>,
    /// The revisions that have failed since then, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rejections: Vec<Rejection>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub undone: Undone,
    #[serde(skip_serializing_if = "is_default")]
    pub returns: Returns,
    /// Why the cluster refuses to keep the agent's revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unkept: Option<String>,
    /// Each agent with a stage has an arrival. Version 0.6.0 has neither this field nor the following ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub arrival: Option<Arrival>,
    /// The agent has joined after the topic's revision was written, and doesn't fail with that revision.
    #[serde(skip_serializing_if = "Not::not")]
    pub newcomer: bool,
    /// The reload fails within `--start-grace`, and the service hasn't worked yet.
    #[serde(skip_serializing_if = "Not::not")]
    pub starting: bool,
    /// The version of the topic's last write, if an earlier stage has rejected the revision that is `held`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub barred: Option<u64>,
    /// The agent has `--deregister`. Only such an agent has the following fields.
    #[serde(skip_serializing_if = "Not::not")]
    pub deregisters: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub dead_after_ms: u64,
    #[serde(skip_serializing_if = "Unproven::is_empty")]
    pub unproven: Unproven,
}

impl Rollout {
    /// The revision in the folder, if the agent has `--deregister`, and fails with that revision only since its soak.
    pub fn failure_after_proof(&self) -> Option<&SetId> {
        let good = self.good.as_ref().filter(|_| self.good == self.revision)?;
        let mut failures = self.rejections.iter().filter(|it| it.revision == *good).peekable();
        let keeps_files = failures.peek().is_some() && failures.all(|it| it.files.is_empty());
        (keeps_files && self.deregisters && self.unproven.is_empty()).then_some(good)
    }
}

/// The fate of one change at one agent.
#[derive(PartialEq, Eq, Debug)]
pub enum Verdict<'a> {
    /// The agent hasn't handled it yet.
    Pending,
    Applied,
    Failed(&'a str),
    /// The agent has a later change of the key instead.
    Replaced,
}

impl Report {
    /// Names the failures, the changes without an id, and the newest ones. It lists the others by id, and
    /// leaves out the oldest of those if it wouldn't fit into a value.
    pub fn new(mut keys: Vec<(&str, &Stamp, Option<&str>)>) -> Self {
        keys.sort_by_key(|(_, stamp, error)| {
            (error.is_none(), **stamp != Stamp::default(), Reverse(stamp.version))
        });
        let (mut report, mut bytes) = (Self::default(), 0);
        let (mut numbers, mut others) = (BTreeMap::new(), Vec::new());
        let mut applied = 0;
        for (key, stamp, error) in keys {
            let new_error = error.filter(|error| !numbers.contains_key(error));
            if bytes <= NAMED_BYTES {
                bytes += json_len(&(key, stamp, new_error));
            }
            let is_optional = error.is_none() && stamp.id.is_some();
            applied += usize::from(is_optional);
            let is_named = bytes <= NAMED_BYTES && (!is_optional || applied <= NAMED_APPLIED);
            let error = if new_error.is_some() && !is_named { Some(SEE_LOG) } else { error };
            let error = error.map(|error| {
                *numbers.entry(error).or_insert_with(|| {
                    report.errors.push(error.into());
                    report.errors.len() - 1
                })
            });
            if is_named {
                report.keys.insert(key.into(), Handled { stamp: stamp.clone(), error });
            } else {
                others.push((stamp, error));
            }
        }
        loop {
            report.others = Group::all(&others);
            if json_len(&report) + RESERVED_BYTES <= PAYLOAD_MAX {
                return report;
            }
            others.truncate(if others.len() > CHANGES_MAX {
                CHANGES_MAX
            } else {
                others.len() / 2
            });
        }
    }

    /// One of the agent's errors, if it has any.
    pub fn failure(&self) -> Option<&str> {
        let failure = self.problem.as_ref().or(self.rollout.unhealthy.as_ref());
        failure.or(self.errors.first()).map(String::as_str)
    }

    /// The cause of one of the report's errors.
    pub fn cause_of(&self, error: &str) -> Cause {
        let cause = self.errors.iter().zip(&self.causes).find(|it| it.0 == error);
        cause.map_or_else(|| Cause::of_released(error), |it| *it.1)
    }

    /// Whether the agent's death would hold no revision, so that the report may expire.
    pub fn is_dispensable(&self) -> bool {
        let Rollout { deregisters, unproven, rejections, .. } = &self.rollout;
        *deregisters && unproven.is_empty() && rejections.is_empty()
    }

    /// The revision in the agent's folder. Version 0.5.0 says it only in its heartbeat.
    pub fn runs<'a>(&'a self, heartbeat: Option<&'a Heartbeat>) -> Option<&'a SetId> {
        self.rollout.revision.as_ref().or_else(|| Some(&heartbeat?.runs.as_ref()?.set))
    }

    /// The keys whose changes the agent's death may hold.
    pub fn suspects(&self) -> impl Iterator<Item = &String> {
        let Rollout { unproven, rejections, .. } = &self.rollout;
        unproven.keys().chain(rejections.iter().flat_map(|it| it.files.keys()))
    }

    /// The error of whichever change of a key the agent has.
    pub fn error_of(&self, key: &str) -> Option<&str> {
        self.errors.get(self.keys.get(key)?.error?).map(String::as_str)
    }

    pub fn verdict(&self, key: &str, change: &Stamp) -> Verdict<'_> {
        let error = match self.keys.get(key) {
            Some(handled) if handled.stamp.is_same(change) => handled.error,
            // After a restore, the agent can't apply a value that the removal of its topic has ended.
            Some(handled) if handled.error.is_some() && handled.stamp.ends(change) => handled.error,
            Some(handled) if change.is_before(&handled.stamp) => return Verdict::Replaced,
            Some(_) => return Verdict::Pending,
            None => match self.others.iter().find(|group| group.has(change)) {
                Some(group) => group.error,
                None => return Verdict::Pending,
            },
        };
        let text = |number| self.errors.get(number).map_or("no reason given", String::as_str);
        error.map_or(Verdict::Applied, |number| Verdict::Failed(text(number)))
    }
}

pub fn json_len(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).expect("all maps have strings as keys").len()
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
        let went_with_topic = Stamp { id: None, version: Some(5) };
        let report = Report::new(vec![("gone", &went_with_topic, None)]);
        assert_eq!(report.verdict("gone", &Stamp::default()), Verdict::Pending);
        let report = Report::new(vec![("gone", &went_with_topic, Some("restored"))]);
        assert_eq!(report.verdict("gone", &stamp(5, 10)), Verdict::Failed("restored"));
        assert_eq!(report.verdict("gone", &stamp(6, 11)), Verdict::Pending);
    }

    /// The report as a command gets it, and its size.
    fn sent(changes: &[(String, Stamp, Option<String>)]) -> (Report, usize) {
        let keys = changes.iter().map(|(key, stamp, error)| (&**key, stamp, error.as_deref()));
        let json = serde_json::to_vec(&Report::new(keys.collect())).unwrap();
        (serde_json::from_slice(&json).unwrap(), json.len())
    }

    #[test]
    fn a_small_report_has_the_fate_of_each_key_of_a_large_topic() {
        let error = |number| (number < 3_000).then(|| "why".into());
        let numbers = (1..40_000).filter(|&it| it != 5_000);
        let changes = Vec::from_iter(numbers.map(|it| (it.to_string(), stamp(it, it), error(it))));
        let (report, bytes) = sent(&changes);
        assert!(bytes < 2 * NAMED_BYTES, "{bytes}");
        for (key, stamp, error) in &changes {
            let expected = error.as_deref().map_or(Verdict::Applied, Verdict::Failed);
            assert_eq!(report.verdict(key, stamp), expected);
        }
        for unseen in [5_000, 40_000] {
            assert_eq!(report.verdict("6000", &stamp(unseen, unseen)), Verdict::Pending);
        }
    }

    #[test]
    fn the_report_of_thousands_of_applied_files_is_small() {
        let changes = Vec::from_iter((1..3_000).map(|it| (it.to_string(), stamp(it, it), None)));
        let (report, bytes) = sent(&changes);
        assert!(bytes < 10 << 10, "{bytes}");
        assert!(changes.iter().all(|(key, it, _)| report.verdict(key, it) == Verdict::Applied));
    }

    #[test]
    fn a_full_report_keeps_all_failures_and_the_newest_changes() {
        let change = |number: u64| {
            let error = (number < 200).then(|| format!("{number:\"<900}"));
            (number.to_string(), stamp(number, (1 << 30) + 2 * number), error)
        };
        let changes = Vec::from_iter((0..50_000).map(change));
        let (report, bytes) = sent(&changes);
        assert!(bytes + RESERVED_BYTES <= PAYLOAD_MAX);
        let verdicts = Vec::from_iter(changes.iter().map(|(key, it, _)| report.verdict(key, it)));
        assert!(verdicts[..200].iter().all(|it| matches!(it, Verdict::Failed(_))));
        assert_eq!([&verdicts[0], &verdicts[200]], [&Verdict::Failed(SEE_LOG), &Verdict::Pending]);
        assert!(verdicts.iter().rev().take(CHANGES_MAX - 200).all(|it| *it == Verdict::Applied));
    }
}
