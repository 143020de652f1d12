//! Judges one machine by its files, and by what its hooks have really found. It believes nothing that an agent says.
//!
//! The numbers are those of the rules in `docs/daemon/rollout-rules.md`. An agent learns of an undo from other agents, at
//! a moment that no rule fixes. So what a machine *must* do is judged by the soaks that no undo can have erased, and
//! what it *may* do by all soaks.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster::{Cluster, Shared};
use super::facts::{Evidence, Facts};
use super::holds::Exposure;
use super::{Files, Judged, SOAK, STAGES, START_GRACE};

/// Rule 3 says "about 20 s".
const RELOAD_FAILS: u64 = 20;
/// After a file is written again, the reload and the pause after it take at most this long.
const REPAIR: u64 = 6;
/// An agent must take a required action within this many steps.
const STEPS: u32 = 4;

/// The checker's state for the agent's current process.
#[derive(Default)]
struct Run {
    /// The topic as the agent has got it, how many revisions it has had, the number of that upload, and whether
    /// that has an override.
    topic: Option<Files>,
    revisions: usize,
    upload: usize,
    is_overridden: bool,
    /// The number of the upload at the end of its last step.
    handled: usize,
    /// Once the agent is ready: failures count from then on.
    counts_from: Option<u64>,
    is_failing: bool,
    healthy_since: Option<u64>,
    /// When someone's change of a file was last in the folder.
    tampered_at: Option<u64>,
    reload_fails_since: Option<u64>,
    /// For how many steps it has owed something.
    overdue: u32,
}

/// The revision in the folder hasn't surely passed its soak.
#[derive(Default)]
struct Attempt {
    /// Where the machine may go if the revision fails.
    fallbacks: BTreeSet<Files>,
    is_return: bool,
    was_failing: bool,
    /// The machine has a good revision, and this one surely hasn't passed its soak.
    has_duty: bool,
    /// The number of the last upload that the agent had handled when the revision failed.
    failed_at: Option<usize>,
}

#[derive(Default)]
pub(super) struct Checker {
    pub(super) evidence: Evidence,
    /// The last rollback, until the machine has reached a node.
    pub(super) unreported: Option<Exposure>,
    run: Run,
    attempt: Option<Attempt>,
    awaits_reload: bool,
    /// The revisions that may be good here, each with the end of its last soak.
    maybe_good: BTreeMap<Files, u64>,
    /// The last good revisions, oldest first, as far back as they are sure.
    good: Vec<Files>,
    /// One of these is the revision that the machine has last soaked, returned to, or gone back to.
    bases: BTreeSet<Files>,
    /// For each revision that it has taken as the topic's: how many the topic had had by then.
    taken_at: BTreeMap<Files, usize>,
    /// The undos that this machine has seen, and those that others have told it about, with their times.
    undone: BTreeMap<Files, u64>,
    heard: BTreeMap<Files, u64>,
}

fn ensure(holds: bool, rule: u8, what: &str, files: &Files) -> Judged {
    if holds { Ok(()) } else { Err(format!("rule {rule}: {what}: {files:?}")) }
}

impl Checker {
    pub(super) fn new(stage: usize) -> Self {
        Self { evidence: Evidence { stage, ..Evidence::default() }, ..Self::default() }
    }

    pub(super) fn on_start(&mut self) {
        self.run = Run::default();
    }

    pub(super) fn on_ready(&mut self, now: u64) {
        self.run.counts_from = Some(now + START_GRACE);
    }

    fn is_sure_return(&self, files: &Files, facts: &Facts) -> bool {
        self.good.iter().rev().take(2).any(|it| it == files) && !facts.maybe_undone.contains(files)
    }

    /// The end of the stage's last soak of these files, if the topic may have returned to them.
    fn soak_of_stage(&self, files: &Files, facts: &Facts) -> Option<u64> {
        facts.proofs[self.evidence.stage]
            .get(files)
            .copied()
            .filter(|_| facts.repeated.contains(files))
    }

    fn may_be_return(&self, files: &Files, facts: &Facts) -> bool {
        self.maybe_good.contains_key(files) || self.soak_of_stage(files, facts).is_some()
    }

    pub(super) fn on_news(&mut self, shared: &Shared, facts: &Facts) {
        self.evidence.joined_at.get_or_insert(shared.uploads);
        self.run.is_overridden = shared.release.as_ref().is_some_and(|it| it.1 == shared.uploads);
        if self.run.upload == shared.uploads {
            return;
        }
        (self.run.upload, self.run.overdue) = (shared.uploads, 0);
        self.evidence.seen = shared.uploads;
        self.run.revisions = shared.revisions.len();
        if facts.repeated.contains(&shared.files) {
            self.evidence.unsoaked.clear();
        }
        let before = self.run.topic.replace(shared.files.clone());
        // The probe of this very step may still end a soak, and so make another revision the previous one.
        let is_settled = self.attempt.is_none() || self.good.last() == Some(&shared.files);
        if before.as_ref() != Some(&shared.files)
            && is_settled
            && self.is_sure_return(&shared.files, facts)
        {
            let later = before
                .into_iter()
                .chain(self.good.last().cloned())
                .filter(|it| *it != shared.files);
            self.undone.extend(later.map(|it| (it, shared.uploaded_at)));
            let since = self.taken_at.get(&shared.files).copied().unwrap_or(usize::MAX);
            let later = shared.revisions.iter().skip(since).filter(|it| **it != shared.files);
            self.evidence.passed_over.extend(later.map(|it| (it.clone(), shared.uploaded_at)));
        }
    }

    /// The agent gets the reports of the others.
    pub(super) fn on_peers(&mut self, shared: &Shared) {
        for (files, &at) in shared.evidence.values().flat_map(|it| &it.passed_over) {
            if self.taken_at.contains_key(files) && self.heard.get(files) < Some(&at) {
                self.heard.insert(files.clone(), at);
            }
        }
    }

    /// Someone has deleted or edited a file. That interrupts a soak, and can delay what the agent must do.
    pub(super) fn on_tampering(&mut self, now: u64) {
        (self.run.tampered_at, self.run.overdue) = (Some(now), 0);
    }

    /// A node or a name server hasn't answered, so the agent gets more time.
    pub(super) fn on_failed_request(&mut self) {
        self.run.overdue = 0;
    }

    /// The agent pauses, and its folder has these files.
    pub(super) fn on_folder(
        &mut self,
        files: &Files,
        is_checking: bool,
        shared: &Shared,
        facts: &mut Facts,
    ) -> Judged {
        if *files == self.evidence.files {
            Ok(())
        } else if is_checking {
            let ran = &self.evidence.files;
            if !ran.is_empty() && !self.may_be_return(files, facts) && !self.run.is_overridden {
                let keys =
                    files.keys().chain(ran.keys()).filter(|key| files.get(*key) != ran.get(*key));
                self.evidence.unsoaked.extend(keys.map(|key| (key.clone(), self.run.upload)));
            }
            self.evidence.exposure = self.exposure_to(files, shared, facts);
            facts.begun[self.evidence.stage].insert(files.clone());
            self.judge_taking(files, shared, facts)
        } else {
            self.judge_rollback(files)
        }
    }

    fn exposure_to(&self, files: &Files, shared: &Shared, facts: &Facts) -> Option<Exposure> {
        let stage = self.evidence.stage;
        let mut exposure = Exposure::new(files, self.run.upload, stage + 1..STAGES.len());
        if self.run.topic.as_ref() != Some(files) || self.run.is_overridden {
            return None;
        }
        let ran = &self.evidence.files;
        let is_inherited = ran.is_empty() && facts.soaked[stage].contains(files);
        let known = facts.begun[stage + 1..].iter().flatten().chain([ran]);
        let known =
            known.chain(facts.soaked[stage].iter().filter(|_| ran.is_empty() && !is_inherited));
        exposure.novel = files.clone();
        exposure.novel.retain(|key, value| known.clone().all(|it| it.get(key) != Some(value)));
        if !is_inherited {
            return (!self.may_be_return(files, facts)).then_some(exposure);
        }
        // An inherited revision only concerns the stages that wait for it, as far as their agents show the order.
        let has_agents = |stage| shared.evidence.values().any(|it| it.stage == stage);
        exposure
            .stages
            .retain(|it| (stage + 1..=*it).all(has_agents) && !facts.begun[*it].contains(files));
        (stage + 1 < STAGES.len()).then_some(exposure)
    }

    fn judge_taking(&self, files: &Files, shared: &Shared, facts: &Facts) -> Judged {
        let (stage, upload) = (self.evidence.stage, self.run.upload);
        let is_new = self.evidence.files.is_empty();
        let has_good = facts.recorded[stage].as_ref().is_some_and(|it| facts.is_spotless(it));
        ensure(
            !is_new || !has_good || self.run.is_overridden || facts.soaked[stage].contains(files),
            4,
            "a new machine passes over its stage's files",
            files,
        )?;
        if is_new
            && (stage == 0 || facts.soaked[stage - 1..=stage].iter().any(|it| it.contains(files)))
            && self.run.topic.as_ref() != Some(files)
            || is_new && facts.soaked[stage].contains(files)
        {
            return Ok(());
        }
        ensure(
            self.run.topic.as_ref() == Some(files),
            4,
            "it takes what the topic doesn't have",
            files,
        )?;
        let is_first_check =
            self.run.counts_from.is_none() && files.values().any(|it| it.starts_with("rejected"));
        // A machine without files keeps searching, and then tries once more what its check has rejected meanwhile.
        ensure(
            is_first_check || is_new || !self.evidence.fails_with(files, upload),
            5,
            "it tries again by itself",
            files,
        )?;
        if self.run.is_overridden {
            return Ok(());
        }
        // Without an agent of the stage in between, nothing says which stages come before that one.
        let has_agents = |stage| shared.evidence.values().any(|it| it.stage == stage);
        let known = (0..stage).rev().find(|it| !has_agents(*it)).unwrap_or(0)..stage;
        let mut left = shared.left.iter().filter(|it| known.contains(&it.stage));
        ensure(
            !left.any(|it| it.fails_with(files, upload)),
            4,
            "a failure has left with its agent",
            files,
        )?;
        let earlier = shared.evidence.iter().filter(|(_, it)| known.contains(&it.stage));
        let (live, dead): (Vec<_>, Vec<_>) = earlier.partition(|(name, _)| shared.is_alive(name));
        let is_unhealthy = |it: &Evidence| it.files == *files && it.is_unhealthy;
        let is_failing =
            live.iter().any(|(_, it)| is_unhealthy(it) || it.fails_with(files, upload))
                || dead.iter().any(|(_, it)| {
                    is_unhealthy(it) && it.seen >= upload || it.fails_with(files, upload)
                });
        let is_fresh =
            |soaked_at: u64| self.undone.get(files).is_none_or(|at| soaked_at >= at + SOAK);
        let is_unheard =
            |soaked_at: u64| self.heard.get(files).is_none_or(|at| soaked_at >= at + SOAK);
        let has_soaked = |it: &Evidence| it.files == *files && it.soaked_at.is_some_and(is_fresh);
        let has_proof =
            |stage| shared.behind_heartbeats.values().any(|it| it.stage == stage && has_soaked(it));
        let soaked_at = self.maybe_good.get(files).copied().max(self.soak_of_stage(files, facts));
        if soaked_at.is_some_and(|at| is_fresh(at) && is_unheard(at)) {
            return ensure(!is_failing, 2, "it returns to what an earlier stage fails with", files);
        }
        let rule =
            if self.undone.contains_key(files) || self.heard.contains_key(files) { 2 } else { 1 };
        let is_attended = |stage| live.iter().any(|(_, it)| it.stage == stage);
        ensure((0..stage).all(is_attended), 4, "it passes a stage without live agents", files)?;
        shared.holds.judge(stage, files, &shared.decided, shared.now)?;
        let mut unsoaked = dead.iter().flat_map(|(_, it)| &it.unsoaked);
        let is_suspect = unsoaked.any(|(key, tried)| shared.upload_of(key) <= upload.min(*tried));
        ensure(!is_suspect, 7, "it takes a file that may have killed a machine", files)?;
        ensure(!is_failing, 1, "it takes what an earlier stage fails with", files)?;
        let is_proven = (0..stage).all(has_proof)
            && live.iter().all(|(_, it)| has_soaked(it) || it.joined_at >= Some(upload));
        ensure(is_proven, rule, "it takes what an earlier stage hasn't proven", files)
    }

    fn judge_rollback(&mut self, files: &Files) -> Judged {
        let attempt = self.attempt.take().unwrap_or_default();
        ensure(
            attempt.failed_at.is_some(),
            3,
            "it goes back without a failure during a soak",
            files,
        )?;
        ensure(
            !attempt.was_failing,
            3,
            "it goes back although the service was failing before",
            files,
        )?;
        ensure(attempt.fallbacks.contains(files), 3, "this isn't its last good revision", files)?;
        self.evidence.failure = attempt.failed_at.map(|it| (self.evidence.files.clone(), it));
        let later = self.evidence.stage + 1..STAGES.len();
        self.unreported =
            attempt.failed_at.map(|it| Exposure::new(&self.evidence.files, it, later));
        let fallbacks = self.maybe_good.keys().cloned().collect();
        self.attempt =
            (self.good.last() != Some(files)).then(|| Attempt { fallbacks, ..Attempt::default() });
        self.bases = [files.clone()].into();
        self.evidence.unsoaked.clear();
        self.run.is_failing = false;
        self.change_to(files);
        self.evidence.soaked_at = self.maybe_good.get(files).copied();
        Ok(())
    }

    fn change_to(&mut self, files: &Files) {
        (self.evidence.files, self.evidence.soaked_at, self.evidence.is_unhealthy) =
            (files.clone(), None, false);
        (self.run.healthy_since, self.run.reload_fails_since, self.run.overdue) = (None, None, 0);
        self.awaits_reload = true;
    }

    pub(super) fn on_check(&mut self, files: &Files, passes: bool, facts: &mut Facts) {
        if !passes {
            facts.failed.insert(files.clone());
            // A soak can end in the very step that installs the next revision, and `on_step` misses that record.
            let (proofs, recorded) =
                (&facts.proofs[self.evidence.stage], &mut facts.recorded[self.evidence.stage]);
            recorded.take_if(|it| proofs.get(files) > proofs.get(it));
            if self.run.topic.as_ref() == Some(files) {
                self.evidence.failure = Some((files.clone(), self.run.upload));
            }
            return;
        }
        // It has written a missing file again.
        if *files == self.evidence.files {
            return;
        }
        let (ran, was_failing) = (self.evidence.files.clone(), self.run.is_failing);
        let has_duty = !was_failing && !self.good.is_empty() && !self.bases.contains(files);
        if ran.is_empty() {
            self.evidence.failure = None;
        }
        if self.soak_of_stage(files, facts).is_some() {
            self.maybe_good.entry(files.clone()).or_default();
        }
        let (is_return, mut fallbacks) = (self.maybe_good.contains_key(files), self.bases.clone());
        if ran.is_empty() && facts.soaked[self.evidence.stage].contains(files) {
            self.maybe_good.insert(files.clone(), 0);
        }
        fallbacks.extend(is_return.then_some(ran));
        if self.is_sure_return(files, facts) {
            self.bases.clear();
        }
        self.bases.extend(self.maybe_good.contains_key(files).then(|| files.clone()));
        if self.run.topic.as_ref() == Some(files) {
            self.taken_at.insert(files.clone(), self.run.revisions);
        }
        self.attempt =
            Some(Attempt { fallbacks, is_return, was_failing, has_duty, failed_at: None });
        self.change_to(files);
    }

    fn counts(&self, start: u64) -> bool {
        self.run.counts_from.is_some_and(|it| start >= it)
    }

    fn fail(&mut self) {
        self.attempt
            .iter_mut()
            .for_each(|it| it.failed_at = it.failed_at.or(Some(self.run.handled)));
    }

    pub(super) fn on_reload(&mut self, start: u64, now: u64, passes: bool, facts: &mut Facts) {
        if passes {
            (self.awaits_reload, self.run.reload_fails_since) = (false, None);
            return;
        }
        let since = *self.run.reload_fails_since.get_or_insert(start);
        if self.counts(start) {
            facts.failed.insert(self.evidence.files.clone());
            if now >= since + RELOAD_FAILS {
                self.fail();
            }
        }
    }

    /// `healthy` has the files of the service if the probe has passed.
    pub(super) fn on_probe(&mut self, healthy: Option<&Files>, now: u64, facts: &mut Facts) {
        let Some(files) = healthy else {
            if self.counts(now) {
                (self.run.is_failing, self.evidence.is_unhealthy) = (true, true);
                (self.run.healthy_since, self.evidence.soaked_at) = (None, None);
                facts.failed.insert(self.evidence.files.clone());
                self.fail();
            }
            return;
        };
        (self.run.is_failing, self.evidence.is_unhealthy, self.run.counts_from) =
            (false, false, Some(0));
        let is_on_trial = *files == self.evidence.files && !files.is_empty() && !self.awaits_reload;
        if !is_on_trial || now < *self.run.healthy_since.get_or_insert(now) + SOAK {
            return;
        }
        self.evidence.soaked_at = Some(now);
        self.evidence.exposure.take_if(|it| it.files == *files);
        self.evidence.unsoaked.clear();
        facts.proofs[self.evidence.stage].insert(files.clone(), now);
        self.maybe_good.insert(files.clone(), now);
        // Without a node, an agent doesn't know how long the later stages want its soak to be.
        let is_sure = !facts.maybe_undone.contains(files)
            && self.run.handled > 0
            && self.run.tampered_at.is_none_or(|at| now > at + SOAK + REPAIR);
        self.bases.retain(|_| !is_sure);
        self.bases.insert(files.clone());
        self.attempt.take_if(|_| is_sure);
        self.attempt.iter_mut().for_each(|it| it.has_duty = false);
        if self.good.last() != Some(files) {
            facts.soaked[self.evidence.stage].insert(files.clone());
            if is_sure { self.good.push(files.clone()) } else { self.good.clear() }
        }
    }

    /// Fails if the agent has owed something for too long.
    pub(super) fn on_step(&mut self, is_connected: bool, cluster: &mut Cluster) -> Judged {
        let (Cluster { facts, shared, .. }, Evidence { stage, files, .. }) =
            (cluster, &self.evidence);
        self.run.handled = self.run.upload;
        if is_connected
            && self.evidence.soaked_at.is_some()
            && facts.recorded[*stage].as_ref() != Some(files)
        {
            let is_sure = self.attempt.is_none()
                && *files == shared.files
                && self.run.upload == shared.uploads;
            facts.recorded[*stage] = is_sure.then(|| files.clone());
        }
        let topic = self.run.topic.as_ref().filter(|it| is_connected && *it != files);
        let owed = if let Some(attempt) =
            self.attempt.as_ref().filter(|it| it.has_duty && it.failed_at.is_some())
        {
            ensure(
                false,
                if attempt.is_return { 2 } else { 3 },
                "it keeps what has failed during its soak",
                files,
            )
        } else if let Some(topic) =
            topic.filter(|it| self.is_sure_return(it, facts) && facts.is_spotless(it))
        {
            ensure(false, 2, "it waits with a return", topic)
        } else if let Some(good) =
            facts.recorded[*stage].as_ref().filter(|_| files.is_empty() && topic.is_some())
        {
            ensure(!facts.is_spotless(good), 4, "a new machine lacks its stage's files", good)
        } else {
            Ok(())
        };
        self.run.overdue = if owed.is_ok() { 0 } else { self.run.overdue + 1 };
        if self.run.overdue > STEPS { owed } else { Ok(()) }
    }
}
