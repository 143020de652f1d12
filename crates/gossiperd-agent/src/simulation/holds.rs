//! The promise of stages: once a machine's failure or death during its soak could be known, no later stage begins
//! that revision. A hold ends when a person writes or overrides, or removes the report. After a death, it also ends
//! when a machine of the same name has soaked the revision. A death also holds each other revision with one of the new
//! values, until a person writes that very key.
//!
//! Holds come from the files that were in a folder, and from what then became of the machine. They outlast its reports.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Files, Judged};

/// A revision has entered a machine's folder, and hasn't passed its soak there.
#[derive(Clone)]
pub(super) struct Exposure {
    pub(super) files: Files,
    /// The number of the last upload that the machine has answered for.
    pub(super) upload: usize,
    /// The stages that depend on the outcome.
    pub(super) stages: Vec<usize>,
    /// Those of the files that are surely new to the machine and to these stages.
    pub(super) novel: Files,
}

impl Exposure {
    pub(super) fn new(files: &Files, upload: usize, stages: Range<usize>) -> Self {
        Self { files: files.clone(), upload, stages: stages.collect(), novel: Files::new() }
    }
}

#[derive(Clone)]
struct Hold {
    name: String,
    exposure: Exposure,
    is_death: bool,
    known_at: u64,
}

#[derive(Clone, Default)]
pub(super) struct Holds(Vec<Hold>);

impl Holds {
    /// Others can know of a death once the heartbeat has ended.
    pub(super) fn on_death(&mut self, name: &str, exposure: Exposure, known_at: u64) {
        self.0.push(Hold { name: name.into(), exposure, is_death: true, known_at });
    }

    /// The machine has reached a node after a rollback.
    pub(super) fn on_failure(&mut self, name: &str, exposure: Exposure) {
        self.0.push(Hold { name: name.into(), exposure, is_death: false, known_at: 0 });
    }

    /// A machine that reports under a dead machine's name knows of that death.
    pub(super) fn on_report(&mut self, name: &str) {
        self.0.iter_mut().filter(|it| it.name == name).for_each(|it| it.known_at = 0);
    }

    pub(super) fn on_soak(&mut self, name: &str, files: &Files) {
        self.0.retain(|it| !(it.is_death && it.name == name && it.exposure.files == *files));
        for it in self.0.iter_mut().filter(|it| it.name == name) {
            it.exposure.novel.retain(|key, value| files.get(key) != Some(value));
        }
    }

    pub(super) fn on_removed_report(&mut self, name: &str) {
        self.0.retain(|it| it.name != name);
    }

    /// A stage begins a revision. For each key, `decided` has the number of the last upload that a person has asked for.
    pub(super) fn judge(
        &self,
        stage: usize,
        files: &Files,
        decided: &BTreeMap<String, usize>,
        now: u64,
    ) -> Judged {
        let binds = |Hold { exposure, known_at, .. }: &&Hold| {
            let is_open = |key| decided.get(key) <= Some(&exposure.upload);
            let is_same = exposure.files == *files && decided.keys().all(is_open);
            let mut shared = exposure.novel.iter().filter(|it| files.get(it.0) == Some(it.1));
            (is_same || shared.any(|it| is_open(it.0)))
                && exposure.stages.contains(&stage)
                && *known_at <= now
        };
        let Some(Hold { name, is_death, .. }) = self.0.iter().find(binds) else { return Ok(()) };
        let fate = if *is_death { "died" } else { "failed" };
        Err(format!("hold: it begins what {name} has {fate} with: {files:?}"))
    }
}
