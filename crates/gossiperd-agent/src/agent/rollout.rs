//! Connects the trial to a folder: it probes, stores what the trial knows, and rolls back.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use gossiperd_api::rollout::report::Differences;
use gossiperd_api::rollout::stage::{Peers, RejectedFile, Rejection, Rule, SOAK, SetId, Unproven};

use super::past::Past;
use super::port::{Hook, Reply, Request};
use super::revision::Retry;
use super::service::Service;
use super::status::Summary;
use super::topic::Topic;
use crate::folder::Diff;
use crate::stage::{Gate, Membership, Trial, TrialState};

/// An agent remembers the failures of this many revisions.
const REJECTIONS_MAX: usize = 8;

/// The state of an agent that has `--stage` or `--health`.
pub(super) struct Rollout {
    pub(super) peers: Arc<Peers>,
    pub(super) trial: Trial,
    pub(super) gate: Option<Gate>,
    /// Why the topic's revision has to wait.
    pub(super) held: Option<String>,
    /// Why a rollback has to wait.
    pub(super) obstacle: Option<String>,
    /// The last missing files that couldn't be [written again](Self::mend), with their hashes.
    pub(super) unmended: Diff,
    pub(super) retry: Option<Retry>,
    /// The changes that this process has announced and written, until they pass a soak. A rollback leaves them here.
    pub(super) tried: Unproven,
    pub(super) summary: Summary,
    pub(super) past: Past,
    /// The version of the topic's last write, and when this process has first handled that write.
    pub(super) last_write: (u64, Duration),
    next_probe: Duration,
}

impl Rollout {
    pub(super) fn new(service: &mut Service, peers: Arc<Peers>) -> Option<Self> {
        let Service { settings, folder, .. } = service;
        if !settings.has(Hook::Health) && settings.stage.is_none() {
            return None;
        }
        let meta = folder.meta();
        let state = meta.revisions.clone().unwrap_or_default();
        let soak = settings.soak.unwrap_or(SOAK);
        let gate = settings.after.clone().map(|after| Gate::new(meta.topic.clone(), after, soak));
        let is_first_trial = meta.revisions.is_none();
        let mut trial = Trial::new(state, settings.has(Hook::Health));
        if is_first_trial || !Rule::RestartMakesNoNewcomer.holds() {
            trial.set_membership(Membership::default());
        }
        trial.observe(folder.revision());
        trial.hear_of(&peers);
        let (held, obstacle, unmended, retry, summary, past, last_write, next_probe) =
            Default::default();
        Some(Self {
            peers,
            trial,
            gate,
            held,
            obstacle,
            unmended,
            retry,
            tried: Unproven::default(),
            summary,
            past,
            last_write,
            next_probe,
        })
    }

    /// The longest soak time that this agent or a later stage asks for.
    pub(super) fn trial_time(&self, Service { settings, .. }: &Service) -> Option<Duration> {
        let later = match &settings.stage {
            Some(_) => self.peers.soaks.as_ref()?.last().copied().map(Duration::from_millis),
            None => None,
        };
        Some(settings.soak.or(settings.after.as_ref().map(|_| SOAK)).max(later).unwrap_or(SOAK))
    }

    /// Gets the latest word of the other agents, and returns whether it is new.
    pub(super) async fn listen(&mut self, service: &mut Service) -> bool {
        let Reply::Peers(peers) = service.port.ask(Request::Peers).await else { return false };
        if Arc::ptr_eq(&peers, &self.peers) || peers == self.peers {
            self.peers = peers;
            return false;
        }
        for mistake in peers.mistakes.iter().filter(|it| !self.peers.mistakes.contains(it)) {
            service.port.note(format!("warning: {mistake}"));
        }
        self.trial.hear_of(&peers);
        self.peers = peers;
        // The next round stores it, or reports why it can't.
        _ = self.store(service);
        true
    }

    /// Runs `--health` if it is time to, and if the agent has tried to reload. Returns whether that calls for a round.
    pub(super) async fn probe(&mut self, service: &mut Service) -> bool {
        let start = service.port.now();
        let awaits_reload =
            !service.folder.meta().unloaded.is_empty() && !self.trial.has_failed_reload();
        let is_blocked = service.blocker_of(Hook::Health).is_some();
        if service.settings.once || start < self.next_probe || awaits_reload || is_blocked {
            return false;
        }
        let Some((outcome, _)) = service.run(Hook::Health).await else { return false };
        let facts = |it: &Trial| (it.state().unhealthy.is_some(), it.state().runs.is_proven);
        let (before, could_wait) = (facts(&self.trial), self.trial.rollback().is_none());
        match outcome {
            Err(error) if service.blocker_of(Hook::Health).is_some() => {
                self.trial.probe_survived(start, error);
            }
            outcome => self.trial.probe(start, outcome, self.trial_time(service)),
        }
        match (&self.trial.state().unhealthy, before.0) {
            (Some(error), false) => service.port.note(error),
            (None, true) => service.port.note("healthy again"),
            _ => {}
        }
        self.next_probe = service.port.now() + service.settings.health_every;
        let has_soaked = self.end_soak(service);
        // The next round stores it, or reports why it can't.
        _ = self.store(service);
        has_soaked || facts(&self.trial) != before || could_wait && self.trial.rollback().is_some()
    }

    pub(super) fn reloaded(
        &mut self,
        service: &Service,
        outcome: Result<(), String>,
        time: Duration,
    ) {
        if outcome.is_ok() || !self.trial.has_failed_reload() {
            self.postpone_probe(service);
        }
        let now = service.port.now();
        self.trial.reloaded(now.saturating_sub(time), now, outcome);
    }

    /// A probe says nothing about new files until the service has had time to read them.
    fn postpone_probe(&mut self, service: &Service) {
        self.next_probe =
            service.grace_until.max(service.port.now() + service.settings.health_every);
    }

    pub(super) fn store(&self, service: &mut Service) -> io::Result<()> {
        let state @ TrialState { runs, good, base, fallback, .. } = self.trial.state();
        let kept = good.iter().chain([runs]).map(|it| &it.set).chain(base).chain(fallback);
        service.kept = kept.filter(|it| !it.is_empty()).cloned().collect();
        if service.folder.meta().revisions.as_ref() == Some(state) {
            return Ok(());
        }
        service.folder.save(|meta| meta.revisions = Some(state.clone()))
    }

    /// Tells the trial if the folder's records have become another revision.
    pub(super) fn notice(&mut self, service: &mut Service) -> io::Result<()> {
        let revision = service.folder.revision();
        if revision != *self.trial.set() {
            self.trial.observe(revision);
            self.postpone_probe(service);
        }
        self.store(service)
    }

    /// Ends a round.
    pub(super) fn conclude(&mut self, service: &mut Service, topic: &Topic) -> io::Result<()> {
        let noticed = self.notice(service);
        if self.last_write.0 != topic.written {
            self.last_write = (topic.written, service.port.now());
        }
        // The files of another cluster are no revision of this one.
        let is_foreign = service.folder.meta().is_unfilled && service.folder.file_count() > 0;
        self.trial.set_intact(!is_foreign && service.folder.is_intact(&topic.open));
        self.end_soak(service);
        self.summary = Summary::new(&self.trial, &service.folder, topic);
        noticed.and(self.store(service))
    }

    pub(super) fn reject(service: &mut Service, rejection: Rejection) -> io::Result<()> {
        service.folder.save(|meta| {
            meta.rejections.retain(|it| it.revision != rejection.revision);
            meta.rejections.push(rejection);
            meta.rejections.drain(..meta.rejections.len().saturating_sub(REJECTIONS_MAX));
        })
    }

    /// Goes back if the folder's revision has failed its trial. It does so as a whole or not at all, because no
    /// check has seen a mixture. While a file is in the way, the trial goes on asking for the rollback.
    pub(super) fn roll_back(&mut self, service: &mut Service, topic: &mut Topic) -> io::Result<()> {
        self.notice(service)?;
        self.obstacle = None;
        let Some((fallback, error)) = self.trial.rollback() else { return Ok(()) };
        match service.folder.way_back(fallback)? {
            None => {
                service.port.note("can't roll back, because there is no copy of the previous files")
            }
            Some(changes) if changes.is_empty() => {}
            Some(changes) => {
                topic.open.extend(changes.keys().cloned());
                let plan = service.plan_way_back(&changes);
                if let Some(reason) =
                    plan.refused.values().next().filter(|_| Rule::RollbackIsWhole.holds())
                {
                    self.obstacle = Some(format!("can't roll back yet: {reason}"));
                    return Ok(());
                }
                let files = BTreeMap::from_iter(changes.iter().map(|(key, earlier)| {
                    let record = service.folder.records().get(key).cloned().unwrap_or_default();
                    let (hash, instead) =
                        (record.content().map(Into::into), earlier.hash().map(Into::into));
                    // An edited file keeps its old record, so an earlier repetition of its value would lift the bar.
                    let repeated = topic.changes.get(key).filter(|it| {
                        it.hash() == record.content() && self.trial.has_seen(it.stamp.version)
                    });
                    let stamp = repeated.map_or(record.stamp, |it| it.stamp.clone());
                    (key.clone(), RejectedFile { stamp, hash, instead })
                }));
                let (revision, error) = (self.trial.set().clone(), error.clone());
                let version = Some(self.trial.state().runs.version)
                    .filter(|it| *it > 0)
                    .unwrap_or(topic.written);
                // If the agent crashes after this, the trial still asks for the rollback.
                Self::reject(
                    service,
                    Rejection { revision, error, version, has_run: true, was_empty: false, files },
                )?;
                service.restore(&plan, &changes)?;
            }
        }
        self.trial.went_back(service.folder.revision());
        self.postpone_probe(service);
        self.store(service)
    }

    /// The earlier revisions that the gate admits for a new machine, newest first.
    pub(super) fn fallbacks(&self) -> Vec<(SetId, Differences)> {
        let sets = self.gate.iter().flat_map(|gate| gate.fallbacks(&self.trial, &self.peers));
        let sets = sets.filter(|set| Some(set) != self.trial.wanted());
        sets.filter_map(|set| Some((set.clone(), self.peers.earlier.get(&set)?.clone()))).collect()
    }
}
