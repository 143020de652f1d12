//! The failure of a revision, and for how long it bars that revision.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Not;

use serde::{Deserialize, Serialize};

use super::{Rule, SetId};
use crate::rollout::change::{Change, Changes, hash};
use crate::rollout::report::{Rollout, Stamp, json_len};

/// Others learn of the newest files that fit into this many bytes, which are about 60.
pub(super) const FILES_BYTES: usize = 16 << 10;

/// A revision has failed on a machine.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Rejection {
    pub revision: SetId,
    pub error: String,
    /// The topic's version at that time.
    pub version: u64,
    /// It has passed the check, and failed afterwards.
    pub has_run: bool,
    /// The machine had no files, so it knows nothing better than these.
    pub was_empty: bool,
    /// Where it differs from what the machine runs instead. There are none if the machine keeps it.
    pub files: BTreeMap<String, RejectedFile>,
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RejectedFile {
    pub stamp: Stamp,
    /// The hashes of the rejected file, and of the one that the machine has instead.
    pub hash: Option<String>,
    pub instead: Option<String>,
}

impl RejectedFile {
    pub(super) fn is_rewritten_by(&self, change: &Change) -> bool {
        !change.has_ttl()
            && !change.stamp.is_same(&self.stamp)
            && !change.stamp.is_before(&self.stamp)
    }
}

impl Rejection {
    /// Begins the error of a new machine that stays away from a revision without having tried it. Agents of 0.6.0
    /// have no other sign for that.
    pub const SHARED: &str = "at another machine of this stage: ";

    /// Whether only the check has failed, on a machine without files. Such a machine tries again by itself.
    pub fn is_provisional(&self) -> bool {
        self.was_empty && !self.has_run
    }

    /// Whether it still bars the topic's revision. A writer lifts the bar by writing one of its files again, and the
    /// renewal of a TTL doesn't count as that. `written` is the version of the topic's last such write.
    pub fn bars(&self, revision: &SetId, changes: &Changes, written: u64) -> bool {
        let is_rewritten = |(key, file): (&String, &RejectedFile)| {
            changes.get(key).is_some_and(|it| file.is_rewritten_by(it))
        };
        // A machine without files has rejected all of the topic's files, although its report names only one.
        let is_about_all = self.files.is_empty() || self.was_empty;
        let is_lifted =
            || is_about_all && written > self.version || self.files.iter().any(is_rewritten);
        self.revision == *revision && !(is_lifted() && Rule::RepeatLiftsBar.holds())
    }

    /// The form for a report, with at most `count` files.
    pub fn abridged(&self, count: usize) -> Self {
        let (mut files, mut bytes) = (Vec::from_iter(&self.files), 0);
        files.sort_by_key(|(_, it)| Reverse(it.stamp.version));
        let files = files.into_iter().take(count).take_while(|file| {
            bytes += json_len(file);
            bytes <= FILES_BYTES
        });
        let files = files.map(|(key, it)| (key.clone(), it.clone())).collect();
        Self { files, revision: self.revision.clone(), error: self.error.clone(), ..*self }
    }
}

/// The failure of an agent that has deregistered. It stays among the heartbeats of its stage, so the later stages
/// get it before the end of the agent's heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Departure {
    pub agent: String,
    pub stage: String,
    pub rejection: Rejection,
    /// The machine had proven the revision before it failed. Releases up to 0.8.0 don't say.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub had_proven: bool,
}

impl Departure {
    /// The failures in the report of an agent with a stage.
    pub fn all_of(agent: &str, report: &Rollout) -> Vec<Self> {
        let Some(stage) = &report.stage else { return Vec::new() };
        let departure = |rejection: Rejection| Self {
            agent: agent.into(),
            stage: stage.clone(),
            had_proven: report.failure_after_proof() == Some(&rejection.revision),
            rejection,
        };
        report.rejections.iter().cloned().map(departure).collect()
    }

    /// With only one slash, no release takes it for the key of a heartbeat.
    ///
    /// Machines that hadn't proven the revision share a key, because one such failure is enough. The others have a
    /// key each, so that they can be counted, and so that none of them replaces that failure.
    pub fn key(&self) -> String {
        let Rejection { revision, version, .. } = &self.rejection;
        let key = format!("{}{revision}.{version}", Self::prefix(&self.stage));
        if self.had_proven { format!("{key}.{}", &hash(self.agent.as_bytes())[..16]) } else { key }
    }

    pub fn prefix(stage: &str) -> String {
        format!("{stage}/failed.")
    }
}
