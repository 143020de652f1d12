//! The replicated keys, with the real ledger of revisions. A partitioned machine has a copy that no longer changes.

use std::collections::BTreeMap;
use std::fmt;

use gossiperd_api::rollout::change::{Change, Changes, Value, hash, override_value};
use gossiperd_api::rollout::progress::{Progress, Written};
use gossiperd_api::rollout::report::{Report, Stamp};
use gossiperd_api::rollout::stage::{Roster, SetId};
use gossiperd_api::rollout::{self, Claim, Head, Ledger, Observed, Overview, Revision};

use super::facts::{Evidence, Facts};
use super::holds::Holds;
use super::{Files, Judged, KEYS, STAGES};
use crate::agent::StageRecord;

pub(super) fn id(files: &Files) -> SetId {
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
    /// For each key, the number of the last upload that a person has asked for.
    pub(super) decided: BTreeMap<String, usize>,
    pub(super) now: u64,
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
    /// The same truth under the key of each heartbeat. A replacement with another folder takes over the name's report, but the
    /// heartbeat of its predecessor lasts until it expires.
    pub(super) behind_heartbeats: BTreeMap<String, Evidence>,
    pub(super) holds: Holds,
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
        self.now = now;
        for (key, _) in self.expiries.extract_if(.., |_, end| *end <= now) {
            self.roster.heartbeats.remove(&key);
            self.behind_heartbeats.remove(&key);
            self.edition += 1;
        }
    }

    pub(super) fn remove_report(&mut self, name: &str) {
        self.roster.reports.remove(name);
        self.evidence.remove(name);
        self.edition += 1;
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
        let differs = |key: &&str| writes_all || files.get(*key) != self.shared.files.get(*key);
        self.write(&Vec::from_iter(KEYS.into_iter().filter(differs)), files, true);
    }

    /// Uploads the topic's own files with `--prune`. Only a person adds `--repeat`.
    pub(super) fn run_pipeline(&mut self, no_repeat: bool) {
        self.trace(format_args!("a pipeline runs with no_repeat={no_repeat}"));
        let Shared { changes, files, roster, .. } = &self.shared;
        let values = Vec::from_iter(files.keys().map(|key| Written {
            key: key.clone(),
            stamp: changes[key].stamp.clone(),
            is_removal: false,
        }));
        let departures = roster.departures.values().cloned().collect();
        let holds = rollout::Holds::new(self.present_reports(), departures, Some(&self.overview()));
        let keys =
            holds.repeats(!no_repeat, &Vec::from_iter(&values), |it| !files.contains_key(it));
        if !keys.is_empty() {
            self.write(&Vec::from_iter(keys.keys().map(String::as_str)), files.clone(), !no_repeat);
        }
    }

    pub(super) fn remove_report(&mut self, name: &str) {
        self.trace(format_args!("a person removes the report of {name}"));
        self.shared.remove_report(name);
        self.shared.holds.on_removed_report(name);
    }

    pub(super) fn present_reports(&self) -> Vec<(String, Report)> {
        self.shared.roster.reports.keys().map(|it| (it.clone(), self.reports[it].clone())).collect()
    }

    /// Tells a waiting command what `--wait-applied` would read from a node.
    pub(super) fn inform(&self, progress: &mut Progress) {
        for (name, report) in &self.reports {
            if self.shared.roster.reports.contains_key(name) {
                progress.hear(name.clone(), report.clone())
            } else {
                progress.remove(name)
            }
        }
        progress.take_attendance(|name| self.shared.is_alive(name));
        if progress.needs_overview() {
            progress.excuse(&self.overview());
        }
    }

    pub(super) fn overview(&self) -> Overview {
        let observed = Observed {
            topic: "t".into(),
            changes: self.shared.changes.clone(),
            head: Head::of(&self.shared.changes),
            reports: self.present_reports(),
            alive: self.shared.roster.clone(),
            kept: self.ledger.revisions(),
        };
        observed.overview(|_| None)
    }

    fn write(&mut self, keys: &[&str], files: Files, is_by_person: bool) {
        self.trace(format_args!("upload {keys:?} of {files:?}"));
        let shared = &mut self.shared;
        (shared.uploads, shared.uploaded_at) = (shared.uploads + 1, self.now);
        for &key in keys {
            shared.decided.extend(is_by_person.then(|| (key.into(), shared.uploads)));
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
        let good = self.ledger.revisions().revisions;
        STAGES
            .iter()
            .all(|stage| Revision::good_for(&good, stage).iter().any(|it| it.0 == *revision))
    }

    /// A revision that an agent calls undone loses its proofs everywhere, so the topic must really have returned.
    pub(super) fn judge_undos(&self, name: &str, report: &Report) -> Judged {
        let undone = &report.rollout.undone;
        if self.reports.get(name).is_some_and(|it| it.rollout.undone == *undone) {
            return Ok(());
        }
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
            &self.ledger.revisions().revisions,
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
        StageRecord { kept: self.ledger.revisions(), departures: departures.cloned().collect() }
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
