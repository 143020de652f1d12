//! The replicated keys, with the real ledger of revisions. A partitioned machine has a copy that no longer changes.

use std::collections::BTreeMap;
use std::fmt;

use gossiperd_api::rollout::change::{Change, Changes, Value, hash, override_value};
use gossiperd_api::rollout::report::{Report, Stamp};
use gossiperd_api::rollout::stage::{Roster, SetId};
use gossiperd_api::rollout::{Claim, Ledger, Revision};

use super::facts::{Evidence, Facts};
use super::{Files, Judged, KEYS, STAGES};
use crate::agent::StageRecord;

fn id(files: &Files) -> SetId {
    SetId::of(files.iter().map(|(key, it)| (key, hash(it.as_bytes()))))
}

/// The state of the cluster that a machine can see.
#[derive(Clone, Default)]
pub(super) struct Shared {
    pub(super) changes: Changes,
    pub(super) files: Files,
    /// Every revision that the topic has had, in order.
    pub(super) revisions: Vec<Files>,
    /// How many uploads there were, and when the last one was.
    pub(super) uploads: usize,
    pub(super) uploaded_at: u64,
    /// The override, and the number of its upload.
    pub(super) release: Option<(String, usize)>,
    pub(super) roster: Roster,
    /// Counts the changes of the roster.
    pub(super) edition: u64,
    /// When each heartbeat ends.
    pub(super) expiries: BTreeMap<String, u64>,
    /// Only for the checker: the truth about each machine when it last reported, or when it left.
    pub(super) evidence: BTreeMap<String, Evidence>,
    pub(super) left: Vec<Evidence>,
}

impl Shared {
    pub(super) fn is_alive(&self, name: &str) -> bool {
        self.roster.heartbeats.keys().any(|key| key.split('/').nth(1) == Some(name))
    }

    /// The number of the upload that has last written a key.
    pub(super) fn upload_of(&self, key: &str) -> usize {
        self.changes[key].stamp.version.unwrap() as usize / 1_000
    }

    pub(super) fn expire(&mut self, now: u64) {
        for (key, _) in self.expiries.extract_if(.., |_, end| *end <= now) {
            self.roster.heartbeats.remove(&key);
            self.edition += 1;
        }
    }

    pub(super) fn remove_agent(&mut self, name: &str) -> Option<Evidence> {
        self.roster.reports.remove(name);
        self.roster.heartbeats.retain(|key, _| key.split('/').nth(1) != Some(name));
        self.edition += 1;
        self.evidence.remove(name)
    }
}

#[derive(Default)]
pub(super) struct Cluster {
    pub(super) now: u64,
    pub(super) shared: Shared,
    pub(super) facts: Facts,
    /// The whole reports, of which the roster has a part. Only the roster shows which ones are removed.
    pub(super) reports: BTreeMap<String, Report>,
    log: Vec<(String, Change)>,
    ledger: Ledger,
    pub(super) archive: BTreeMap<SetId, Changes>,
    is_traced: bool,
}

impl Cluster {
    pub(super) fn new(is_traced: bool) -> Self {
        let mut cluster = Self { is_traced, ..Self::default() };
        cluster.shared.roster.has_reports = Some(true);
        cluster.shared.roster.has_heartbeats = STAGES.map(|it| (it.into(), true)).into();
        cluster
    }

    pub(super) fn trace(&self, line: fmt::Arguments<'_>) {
        if self.is_traced {
            println!("{:>4} {line}", self.now);
        }
    }

    pub(super) fn tick(&mut self) {
        self.now += 1;
        self.shared.expire(self.now);
    }

    /// Writes the keys that differ, or all keys.
    pub(super) fn upload(&mut self, files: Files, writes_all: bool) {
        if !writes_all && files == self.shared.files {
            return;
        }
        self.trace(format_args!("upload {files:?}"));
        let shared = &mut self.shared;
        (shared.uploads, shared.uploaded_at) = (shared.uploads + 1, self.now);
        for key in
            KEYS.into_iter().filter(|key| writes_all || files.get(*key) != shared.files.get(*key))
        {
            let stamp = Stamp {
                id: Some(format!("a-1-{}", self.log.len())),
                version: Some(shared.uploads as u64 * 1_000),
            };
            let change =
                Change { stamp, value: files.get(key).map(|it| Value::new(it.clone().into())) };
            self.log.push((key.into(), change.clone()));
            shared.changes.insert(key.into(), change);
        }
        if shared.revisions.contains(&files) {
            self.facts.repeated.insert(files.clone());
        }
        if files != shared.files {
            if shared.revisions.contains(&files) {
                self.facts
                    .maybe_undone
                    .extend(shared.revisions.iter().filter(|it| **it != files).cloned());
            }
            shared.revisions.push(files.clone());
            shared.files = files;
        }
    }

    pub(super) fn override_gates(&mut self) {
        self.trace(format_args!("override"));
        self.shared.release = Some((override_value(&self.shared.changes), self.shared.uploads));
    }

    /// Whether the cluster keeps the topic's revision as a good one of each stage.
    pub(super) fn is_recorded(&self) -> bool {
        self.is_good_everywhere(&id(&self.shared.files))
    }

    fn is_good_everywhere(&self, revision: &SetId) -> bool {
        STAGES.iter().all(|stage| self.record_of(stage).good.iter().any(|it| it.0 == *revision))
    }

    /// A revision that an agent calls undone loses its proofs everywhere, so the topic must really have returned.
    pub(super) fn judge_undos(&self, report: &Report) -> Judged {
        let undone = &report.rollout.undone;
        let mut kept =
            self.shared.revisions.iter().filter(|it| !self.facts.maybe_undone.contains(*it));
        match kept.find(|it| !undone.is_empty() && undone.contains_key(&id(it))) {
            Some(files) => Err(format!("rule 2: it undoes a revision without a return: {files:?}")),
            None => Ok(()),
        }
    }

    /// The files that `gossiperd rollback` would write.
    pub(super) fn rollback_target(&self) -> Option<Files> {
        let target = Revision::to_return_to(
            &self.ledger.revisions(),
            &id(&self.shared.files),
            &STAGES.into(),
        )?;
        self.shared
            .revisions
            .iter()
            .find(|it| id(it) == target && self.is_good_everywhere(&target))
            .cloned()
    }

    pub(super) fn history(&self, key: &str) -> Vec<Change> {
        self.log.iter().rev().filter(|it| it.0 == key).map(|it| it.1.clone()).collect()
    }

    pub(super) fn record_of(&self, stage: &str) -> StageRecord {
        let departures = self.shared.roster.departures.values().filter(|it| it.stage == stage);
        StageRecord {
            good: Revision::good_for(&self.ledger.revisions(), stage),
            departures: departures.cloned().collect(),
        }
    }

    /// As a node does, it copies a revision only while the topic has it.
    pub(super) fn claim(&mut self, claim: &Claim) {
        let mut values = self.shared.changes.clone();
        values.retain(|_, it| it.value.is_some());
        let current = SetId::of(values.iter().filter_map(|(key, it)| Some((key, it.hash()?))));
        self.archive.entry(current).or_insert(values);
        for (fact, version) in claim.facts() {
            if fact.needs().is_none_or(|it| self.archive.contains_key(it))
                && let Some(next) = self.ledger.with(&fact, version)
            {
                self.ledger = next;
            }
        }
        let kept = self.ledger.kept();
        self.archive.retain(|it, _| kept.contains(it));
    }
}
