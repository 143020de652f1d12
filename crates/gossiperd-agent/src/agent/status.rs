//! The status that an agent reports to the cluster after a step.

use std::collections::{BTreeMap, BTreeSet};

use gossiperd_api::rollout::change::Change;
use gossiperd_api::rollout::report::{
    Differences, EARLIER_BYTES, REJECTIONS_BYTES, Report, json_len,
};
use gossiperd_api::rollout::stage::{
    Departure, Heartbeat, Rejection, SOAK, SetId, Unproven, millis,
};
use gossiperd_api::rollout::{Claim, report};

use super::Hook;
use super::rollout::Rollout;
use super::service::Service;
use super::topic::Topic;
use crate::folder::{Folder, Records};
use crate::stage::{Gate, Trial, TrialState};

/// [`Differences`] have this many digits of each hash. The id of the whole revision confirms them.
const HASH_DIGITS: usize = 12;

#[derive(Clone, Default)]
pub(crate) struct Status {
    pub(crate) report: Report,
    pub(crate) heartbeat: Heartbeat,
    /// The revisions that the cluster should keep.
    pub(crate) claim: Option<Claim>,
    /// The changes that an agent of this name has died with. They outlast a deregistration.
    pub(crate) hold_of_name: Unproven,
    /// The milliseconds that later stages wait for.
    soaks: BTreeSet<u64>,
}

/// The parts of the status that only a round changes.
#[derive(Default)]
pub(super) struct Summary {
    earlier: BTreeMap<SetId, Differences>,
    rejections: Vec<Rejection>,
    has_fallen_back: bool,
}

impl Summary {
    pub(super) fn new(trial: &Trial, folder: &Folder, topic: &Topic) -> Self {
        let (mut summary, meta, none) = (Self::default(), folder.meta(), Records::new());
        let previous = trial.previous_proof().and_then(|it| meta.earlier.get_key_value(&it.set));
        for (set, files) in
            [(trial.set(), &none)].into_iter().chain(previous).filter(|it| !it.0.is_empty())
        {
            let differences = differences(files, folder, topic);
            if json_len(&(&summary.earlier, set, &differences)) <= EARLIER_BYTES {
                summary.earlier.entry(set.clone()).or_insert(differences);
            }
        }
        let since = trial.state().good.as_ref().map_or(0, |it| it.version);
        let is_wanted = |it: &Rejection| Some(&it.revision) == trial.wanted();
        let mut recent = Vec::from_iter(
            meta.rejections.iter().rev().filter(|it| is_wanted(it) || it.version >= since),
        );
        recent.sort_by_key(|it| !is_wanted(it));
        for rejection in recent {
            // To a folder without files, all files are new. The newest one is the most likely cause.
            let rejection = rejection.abridged(if rejection.was_empty { 1 } else { usize::MAX });
            if json_len(&(&summary.rejections, &rejection)) <= REJECTIONS_BYTES {
                summary.rejections.push(rejection);
            }
        }
        summary.has_fallen_back =
            topic.open.iter().any(|key| folder.records().get(key).is_some_and(|it| it.is_fallback));
        summary
    }
}

/// How the folder would differ from the topic if it had these files.
fn differences(files: &Records, folder: &Folder, topic: &Topic) -> Differences {
    let all = files
        .keys()
        .chain(&topic.open)
        .map(|key| (key, files.get(key).map_or(folder.content(key), |it| it.content())));
    let different =
        all.filter(|(key, hash)| *hash != topic.changes.get(*key).and_then(Change::hash));
    different
        .map(|(key, hash)| (key.clone(), hash.map(|it| it.chars().take(HASH_DIGITS).collect())))
        .collect()
}

impl Status {
    pub(super) fn new(
        mut report: Report,
        rollout: Option<&Rollout>,
        service: &Service,
        topic: &Topic,
    ) -> Self {
        report.rollout = report::Rollout {
            starting: service.is_starting,
            deregisters: service.settings.deregister,
            unproven: service.unproven.clone(),
            ..rollout.map(|it| it.report(service, topic)).unwrap_or_default()
        };
        let Some(rollout @ Rollout { trial, peers, .. }) = rollout else {
            return Self { report, ..Self::default() };
        };
        let newcomer = rollout.newcomer(&report, service, topic);
        report.rollout.newcomer = newcomer.is_some();
        let heartbeat = service.settings.stage.as_ref().map(|_| Heartbeat {
            runs: Some(trial.proof()),
            previous: trial.previous_proof(),
            failure: report.failure().or(trial.failure().map(String::as_str)).map(Into::into),
            deregisters: service.settings.deregister,
            folder: String::new(),
            newcomer,
        });
        let claim =
            (peers.is_known && !topic.source.is_foreign).then(|| rollout.claim(service, topic));
        let (heartbeat, soaks) =
            (heartbeat.unwrap_or_default(), peers.soaks.clone().unwrap_or_default());
        Self { report, heartbeat, claim, hold_of_name: service.hold_of_name(topic), soaks }
    }

    /// The healthy time grows all the time. That is only worth a write when it opens or closes a gate.
    pub(crate) fn differs_from(&self, sent: &Heartbeat) -> bool {
        let rounded = |heartbeat: &Heartbeat| {
            let mut heartbeat = heartbeat.clone();
            if let Some(proof) = &mut heartbeat.runs {
                proof.healthy_ms = self.soaks.range(..=proof.healthy_ms).last().map_or(0, |it| *it);
            }
            heartbeat
        };
        let time = |heartbeat: &Heartbeat| heartbeat.runs.as_ref().map(|it| it.healthy_ms);
        rounded(&self.heartbeat) != rounded(sent) || time(&self.heartbeat) < time(sent)
    }

    /// The heartbeat to write next. It repeats the `sent` one until the healthy time has grown by an eighth, because nodes
    /// sync each change, but not each renewal.
    pub(crate) fn heartbeat_after(&self, sent: Option<&Heartbeat>) -> Heartbeat {
        let time = |heartbeat: &Heartbeat| heartbeat.runs.as_ref().map_or(0, |it| it.healthy_ms);
        let is_current = |sent: &&Heartbeat| {
            !self.differs_from(sent) && time(&self.heartbeat) - time(sent) <= time(sent) / 8
        };
        sent.filter(is_current).unwrap_or(&self.heartbeat).clone()
    }

    /// The records of its rejections that the agent must store before it deregisters.
    pub(crate) fn departures(&self, agent: &str) -> Vec<Departure> {
        Departure::all_of(agent, &self.report.rollout)
    }

    /// The report that the agent must leave when it deregisters, if removing it would end a dead machine's hold.
    pub(crate) fn last_report(self) -> Option<Report> {
        let Self { mut report, hold_of_name, .. } = self;
        report.rollout.unproven = hold_of_name;
        Some(report).filter(|it| !it.rollout.unproven.is_empty())
    }
}

impl Rollout {
    fn report(&self, service: &Service, topic: &Topic) -> report::Rollout {
        let (settings, state) = (&service.settings, self.trial.state());
        let fallback = if self.summary.has_fallen_back {
            " (it has fallen back to earlier files)"
        } else {
            ""
        };
        // The last stage is usually the largest, and no other one needs its differences.
        let is_followed =
            settings.after.is_none() || self.peers.soaks.as_ref().is_some_and(|it| !it.is_empty());
        let failing = self.trial.failure().map(|error| Rejection {
            revision: state.runs.set.clone(),
            error: error.clone(),
            version: topic.written,
            has_run: true,
            ..Rejection::default()
        });
        let trial_time =
            settings.has(Hook::Health).then(|| self.trial_time(service).unwrap_or(SOAK));
        report::Rollout {
            stage: settings.stage.clone(),
            after: settings.after.clone(),
            soak_ms: settings.after.as_ref().map_or(0, |_| millis(settings.soak.unwrap_or(SOAK))),
            trial_ms: trial_time.map_or(0, millis),
            soaking: self.trial.is_soaking(),
            unhealthy: state.unhealthy.clone(),
            held: self.held.as_ref().map(|reason| format!("{reason}{fallback}")),
            restarts: self.gate.as_ref().map_or(0, Gate::restarts),
            earlier: if settings.stage.is_some() && is_followed {
                self.summary.earlier.clone()
            } else {
                BTreeMap::new()
            },
            revision: Some(state.runs.set.clone()),
            good: state.good.as_ref().filter(|it| it.is_proven).map(|it| it.set.clone()),
            rejections: failing.into_iter().chain(self.summary.rejections.clone()).collect(),
            undone: state.undone.clone(),
            returns: state.returns.clone(),
            arrival: self.arrival(service).cloned(),
            barred: self.is_barred(topic).then_some(topic.written),
            ..report::Rollout::default()
        }
    }

    /// A revision is good for the stage if more of its machines have proven it than fail with it. To ask for all of
    /// them would let one broken machine leave a large fleet without any good revision.
    fn claim(&self, service: &Service, topic: &Topic) -> Claim {
        let TrialState { runs, good, undone, .. } = self.trial.state();
        let has_majority = |set| {
            let votes = self.peers.votes.get(set).copied().unwrap_or(0);
            votes >= 0 || votes + self.outdated_failures(set, service, topic) >= 0
        };
        let good = good.as_ref().filter(|it| it.is_proven && has_majority(&it.set));
        let [runs, good] = [Some(runs), good].map(|it| {
            it.filter(|it| it.version > 0 && !it.set.is_empty())
                .map(|it| (it.set.clone(), it.version))
        });
        Claim {
            stage: service.settings.stage.clone().unwrap_or_default(),
            runs,
            good,
            undone: undone.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use gossiperd_api::rollout::stage::Proof;

    use super::*;

    fn healthy_for(healthy_ms: u64) -> Heartbeat {
        Heartbeat { runs: Some(Proof { healthy_ms, ..Proof::default() }), ..Heartbeat::default() }
    }

    #[test]
    fn a_heartbeat_repeats_its_healthy_time_until_that_opens_a_gate_or_is_outdated() {
        for (sent_ms, now_ms, next_ms) in
            [(800, 900, 800), (800, 901, 901), (990, 1_000, 1_000), (800, 799, 799), (0, 1, 1)]
        {
            let soaks = [1_000].into();
            let status = Status { heartbeat: healthy_for(now_ms), soaks, ..Status::default() };
            assert_eq!(status.heartbeat_after(Some(&healthy_for(sent_ms))), healthy_for(next_ms));
        }
    }
}
