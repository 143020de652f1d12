//! Tells the other agents when this one has joined its stage, and which files its death would cast doubt on.

use std::collections::BTreeSet;
use std::io;

use gossiperd_api::rollout::change::{Change, Changes};
use gossiperd_api::rollout::report::{self, Report};
use gossiperd_api::rollout::stage::{Arrival, Rejection, Rule, SetId, Unproven};

use super::newcomer::has_files;
use super::rollout::Rollout;
use super::service::Service;
use super::status::{Status, Summary};
use super::topic::Topic;
use crate::stage::Membership;

impl Rollout {
    /// When the agent has joined its stage, once that is decided.
    pub(super) fn arrival(&self, Service { settings, .. }: &Service) -> Option<&Arrival> {
        let Membership { agent, stage, arrival } = self.trial.state().membership.as_ref()?;
        (*agent == settings.name && Some(stage) == settings.stage.as_ref()).then_some(arrival)
    }

    /// Reads the report under the agent's name, and returns `true` the one time that it does. A node that lags may lack
    /// the last words of another machine, so only an agent that has had the name in this folder relies on such a node.
    pub(super) fn take_name(&self, service: &mut Service) -> bool {
        let has_reports = self.peers.soaks.is_some() && self.arrival(service).is_some();
        let is_due = !service.has_name() && (has_reports || self.peers.has_all_reports);
        if is_due {
            let last = self.peers.own.as_ref().filter(|_| Rule::NameKeepsHold.holds());
            service.taken_over = Some(last.map(|it| it.unproven.clone()).unwrap_or_default());
        }
        is_due
    }

    /// Decides about the arrival. An agent has been here before if its folder or its report says so. Otherwise,
    /// it has arrived when it first saw the topic, so the wait for its name doesn't make it a newcomer.
    pub(super) fn join(&mut self, service: &mut Service, topic: &Topic) -> io::Result<()> {
        let Some(stage) = service.settings.stage.clone() else { return Ok(()) };
        if service.settings.once || self.arrival(service).is_some() {
            return Ok(());
        }
        let revision = service.folder.revision_with(&topic.diff(&service.folder));
        let agent = service.settings.name.clone();
        let stored = self.trial.state().first_contact.clone();
        let contact =
            stored.filter(|it| it.agent == agent && it.stage == stage).unwrap_or_else(|| {
                let arrival = Arrival { revision: revision.clone(), written: topic.written };
                Membership { agent, stage, arrival }
            });
        if !service.has_name() {
            self.trial.set_first_contact(contact);
            // The round reports a failed write.
            _ = self.store(service);
            return Ok(());
        }
        let arrival = match &self.peers.own {
            Some(last) if Rule::RestartMakesNoNewcomer.holds() => {
                let is_proven = self.peers.votes.get(&revision).is_some_and(|it| *it > 0);
                let is_awaited = self.peers.waiting_for(&revision).next().is_some();
                if (is_awaited || !is_proven) && Rule::NameKeepsHold.holds() {
                    service.keep_hold(last, &revision, topic)?;
                }
                // Without `--deregister`, each death holds, so the replacement is no newcomer.
                last.arrival.clone().filter(|_| last.deregisters).unwrap_or_default()
            }
            // An older release has run in this folder.
            _ if self.trial.state().membership.is_none() => Arrival::default(),
            _ => contact.arrival,
        };
        self.trial.set_membership(Membership { arrival, ..contact });
        // A crash during the first check must not make the agent a newcomer again. The round reports a failed write.
        _ = self.store(service);
        Ok(())
    }

    /// The arrival, if the agent has joined after the topic's revision was written, doesn't fail with it, and has
    /// taken over no hold.
    pub(super) fn newcomer(
        &self,
        report: &Report,
        service: &Service,
        topic: &Topic,
    ) -> Option<Arrival> {
        let arrival = self.arrival(service)?;
        let wanted = self.trial.wanted().unwrap_or(&arrival.revision);
        let fails = if self.trial.set() == wanted {
            report.failure().is_some() || self.trial.failure().is_some()
        } else {
            self.held.is_none() && !report.errors.is_empty()
        };
        let mut rejections = service.folder.meta().rejections.iter();
        let has_rejected = rejections.any(|it| it.bars(wanted, &topic.changes, topic.written));
        let holds = fails || has_rejected || !service.hold_of_name(topic).is_empty();
        (arrival.is_after(wanted, topic.written) && !holds).then(|| arrival.clone())
    }

    /// Forgets the unsoaked files once their soak is over, and returns whether there were any. Without `--health`, a
    /// revision is good at once, but the next stage still waits to see that the machine survives it.
    pub(super) fn end_soak(&mut self, Service { folder, taken_over, .. }: &mut Service) -> bool {
        let awaited = self.peers.soaks.iter().flatten().max().copied().unwrap_or(0);
        let is_over = self.trial.state().runs.is_proven
            && !folder.meta().is_unfilled
            && self.peers.is_known
            && self.trial.proof().healthy_ms >= awaited;
        if !is_over {
            return false;
        }
        let mut had_any = !self.trial.state().unsoaked.is_empty();
        self.trial.set_unsoaked(BTreeSet::new());
        for changes in taken_over.iter_mut().chain([&mut self.tried]) {
            had_any |= changes.forget(|key, hash| folder.content(key) == hash);
        }
        had_any
    }

    /// Counts the failures in this stage that a writer has answered by repeating the revision. Live agents try again
    /// within a soak, but the report of a dead agent would outvote its replacement for a year.
    pub(super) fn outdated_failures(&self, set: &SetId, service: &Service, topic: &Topic) -> i64 {
        let (written, seen_at) = self.last_write;
        let has_waited = written == topic.written
            && self.trial_time(service).is_some_and(|soak| service.port.now() >= seen_at + soak);
        // The last write may have repeated a file that no agent has rejected.
        let earlier = self.peers.rejections.get(set).filter(|it| it.version < written);
        let is_repeated = self.trial.wanted() == Some(set)
            && !earlier.is_some_and(|it| it.bars(set, &topic.changes, written));
        if !(has_waited && is_repeated) {
            return 0;
        }
        self.peers
            .mortal_failures
            .range((set.clone(), 0)..(set.clone(), written))
            .map(|it| it.1)
            .sum()
    }

    /// The changes that the agent has announced, and those of the keys that it is about to write.
    fn unproven(&self, service: &Service, topic: &Topic, next: &[String]) -> Unproven {
        let is_in_folder = |key: &&String| {
            topic.changes.get(*key).is_some_and(|it| it.hash() == service.folder.content(key))
        };
        let unsoaked = self.trial.state().unsoaked.iter().filter(is_in_folder);
        let others = service.taken_over.iter().chain([&self.tried]);
        let mut others = Vec::from_iter(others.flat_map(|it| it.unrepeated(&topic.changes)));
        if !Rule::OnlyAnnouncedCounts.holds() {
            others.extend(self.new_keys(service, topic));
        }
        Unproven::of(unsoaked.chain(&others).chain(next), &topic.changes)
    }

    /// The keys that the topic's revision puts on trial. A return has none.
    pub(super) fn new_keys(&self, service: &Service, topic: &Topic) -> Vec<String> {
        let mut diff = topic.diff(&service.folder);
        if self.trial.wanted().is_none_or(|it| self.trial.is_return(it)) {
            diff.clear();
        }
        // To a machine without files, all files are new, but its stage has proven most of them. Once it has fallen
        // back to earlier files, it leaves those like any other machine.
        let is_blank = service.folder.meta().is_unfilled && !has_files(&service.folder);
        if let Some((_, proven)) = self.past.good.first().filter(|_| is_blank) {
            diff.retain(|key, _| topic.changes[key].stamp.version > Some(*proven));
        }
        diff.into_keys().collect()
    }

    /// The keys that an inherited revision puts on trial: those whose changes a later stage still waits for.
    pub(super) fn awaited_keys(&self, set: &SetId, files: &Changes, topic: &Topic) -> Vec<String> {
        let kept = self.past.kept.all();
        let proofs =
            |stage| kept.iter().filter_map(move |it| Some((&it.revision, *it.good.get(stage)?)));
        let waiting = self.peers.waiting_for(set).filter(|it| proofs(*it).all(|it| it.0 != set));
        let proven = waiting.map(|stage| proofs(stage).map(|it| it.1).max().unwrap_or(0)).min();
        let Some(proven) = proven.filter(|_| Rule::InheritedIsUnproven.holds()) else {
            return Vec::new();
        };
        let awaited = topic.changes.iter().filter(|(key, it)| {
            it.stamp.version > Some(proven) && it.hash() == files.get(*key).and_then(Change::hash)
        });
        awaited.map(|it| it.0.clone()).collect()
    }

    /// The changes of these keys are about to enter the folder. They may kill the machine at once, so the cluster must
    /// first have a report that names them. Otherwise, later stages would take that death for a harmless one.
    pub(super) async fn announce(
        &mut self,
        keys: &[String],
        service: &mut Service,
        topic: &mut Topic,
        last: Option<&Report>,
    ) -> Result<(), String> {
        if !service.announces() {
            return Ok(());
        }
        service.unproven = self.unproven(service, topic, keys);
        if keys.is_empty() || !Rule::TrialIsAnnounced.holds() {
            return Ok(());
        }
        self.summary = Summary::new(&self.trial, &service.folder, topic);
        match service.announce(Some(self), topic, last).await {
            Err(_) if service.settings.stage.is_none() || topic.is_overridden() => Ok(()),
            outcome => outcome,
        }
    }

    /// The announced changes enter the folder now. From here on, they count until they have passed a soak.
    pub(super) fn begin_soak(&mut self, service: &mut Service) -> io::Result<()> {
        if !service.announces() {
            return Ok(());
        }
        self.tried = service.unproven.clone();
        self.trial.set_unsoaked(self.tried.keys().cloned().collect());
        self.store(service)
    }
}

impl Service {
    fn announces(&self) -> bool {
        self.settings.deregister && !self.settings.once
    }

    /// Whether the agent may write a report. With a stage, it must first have seen the one that it replaces.
    pub(super) fn has_name(&self) -> bool {
        self.settings.stage.is_none() || self.taken_over.is_some()
    }

    /// The topic's revision is still on its way, and this folder replaces the one that `last` is about. A rollback
    /// there bars the revision here, too. Any other failure holds until this machine has soaked the newest changes.
    fn keep_hold(
        &mut self,
        last: &report::Rollout,
        wanted: &SetId,
        topic: &Topic,
    ) -> io::Result<()> {
        let bars = |it: &&Rejection| it.bars(wanted, &topic.changes, topic.written);
        let failures = Vec::from_iter(last.rejections.iter().filter(bars));
        if last.unproven.is_empty() && !failures.is_empty() {
            let newest =
                topic.changes.iter().filter(|it| it.1.stamp.version == Some(topic.written));
            self.taken_over = Some(Unproven::of(newest.map(|it| it.0), &topic.changes));
        }
        let rollback = failures.into_iter().find(|it| it.has_run && !it.files.is_empty());
        rollback.map_or(Ok(()), |it| Rollout::reject(self, it.clone()))
    }

    /// The changes that the last holder of the agent's name has died with, and that still hold the topic's revision.
    pub(super) fn hold_of_name(&self, topic: &Topic) -> Unproven {
        let keys =
            Vec::from_iter(self.taken_over.iter().flat_map(|it| it.unrepeated(&topic.changes)));
        Unproven::of(keys.iter(), &topic.changes)
    }

    /// Updates [`Self::unproven`], and returns whether there are such changes.
    pub(super) fn find_unproven(&mut self, rollout: Option<&Rollout>, topic: &Topic) -> bool {
        if self.announces() {
            self.unproven = match rollout {
                Some(rollout) => rollout.unproven(self, topic, &[]),
                None => Unproven::of(
                    topic.diff(&self.folder).keys().chain(&self.folder.meta().unloaded),
                    &topic.changes,
                ),
            };
        }
        !self.unproven.is_empty()
    }

    /// Reports the unproven changes in the middle of a round. `last` has the verdicts of the previous round.
    pub(super) async fn announce(
        &self,
        rollout: Option<&Rollout>,
        topic: &Topic,
        last: Option<&Report>,
    ) -> Result<(), String> {
        if !self.has_name() {
            return Err("no node that has caught up has listed the other agents".into());
        }
        self.port.report(Status::new(last.cloned().unwrap_or_default(), rollout, self, topic)).await
    }
}
