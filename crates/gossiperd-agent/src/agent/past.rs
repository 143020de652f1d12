//! Uses the revisions that the stage has proven and this machine hasn't, because the machine is new, or was down at
//! the time. It recognizes a return to one of them, and chooses the one that a new machine begins with.

use gossiperd_api::answer::Revisions;
use gossiperd_api::rollout::Revision;
use gossiperd_api::rollout::stage::{Departure, Rule, SetId};

use super::rollout::Rollout;
use super::service::Service;
use super::topic::Topic;

/// The cluster's last answer about the stage.
#[derive(Default)]
pub(super) struct Past {
    /// The good revisions with their versions, newest first, without those that the agent knew to be undone.
    pub(super) good: Vec<(SetId, u64)>,
    /// The whole answer, which is about all stages.
    pub(super) kept: Revisions,
    /// The topic's revision and last write at that time. The agent asks once for each change.
    asked_at: Option<(SetId, u64)>,
}

impl Rollout {
    /// Returns `false` if no node has answered. The revision then counts as new, which is the safe side.
    pub(super) async fn consult_past(
        &mut self,
        service: &mut Service,
        topic: &Topic,
        wanted: &SetId,
    ) -> bool {
        let now = Some((wanted.clone(), topic.written));
        if wanted == self.trial.set()
            || self.trial.is_good_here(wanted)
            || self.past.asked_at == now
        {
            return true;
        }
        // Without the other agents' reports, the agent could miss an undo.
        if !self.peers.is_known {
            return false;
        }
        let Ok(kept) = service.port.good_revisions().await else { return false };
        self.listen(service).await;
        self.learn_past(kept, service.settings.stage(), topic, wanted);
        true
    }

    /// The stage's revisions that a new machine may count as its own, with their versions. It installs the first.
    pub(super) fn heritage(
        &self,
        service: &Service,
        topic: &Topic,
        wanted: &SetId,
        departures: &[Departure],
    ) -> Vec<(SetId, u64)> {
        let (Past { good, kept, .. }, stage) = (&self.past, service.settings.stage());
        let mut heritage = good.clone();
        // The last machine of this name may have rolled the topic's revision back.
        let mut rejections = service.folder.meta().rejections.iter();
        if rejections.any(|it| it.has_run && it.bars(wanted, &topic.changes, topic.written)) {
            heritage.retain(|it| it.0 != *wanted);
        }
        // If the topic has returned to the older one, the newer one is undone.
        heritage.sort_by_key(|it| it.0 != *wanted);
        // Until that return has passed, the machine needs the undone revision, too: it takes the return from there,
        // and goes back if the return fails. Once the topic has moved on, it takes what more of the others run.
        // Machines that have died or left before the return have no say.
        let support = |set: &SetId, since: u64| {
            let running = self.peers.running.range((set.clone(), since)..=(set.clone(), u64::MAX));
            let failures = departures.iter().map(|it| &it.rejection);
            let failures = failures.filter(|it| it.revision == *set && it.version > since);
            running.map(|it| it.1).sum::<i64>() - failures.count() as i64
        };
        let newest =
            Revision::good_for(&kept.revisions, stage).into_iter().chain(kept.working_for(stage));
        let working = newest.max_by_key(|it| it.1).filter(|(set, version)| {
            let first = heritage.first();
            first.is_none_or(|it| it.1 < *version)
                && (self.trial.is_return(wanted)
                    || support(set, *version) > first.map_or(0, |it| support(&it.0, *version)))
                && (set != wanted || !good.iter().any(|it| it.0 == *set))
        });
        working.into_iter().chain(heritage).collect()
    }

    pub(super) fn learn_past(
        &mut self,
        kept: Revisions,
        stage: &str,
        topic: &Topic,
        wanted: &SetId,
    ) {
        let (mut good, returns) = (Revision::good_for(&kept.revisions, stage), &self.peers.returns);
        good.retain(|(set, version)| {
            *version > self.trial.undone_at(set) && returns.undo_of(set, *version).is_none()
        });
        // A machine that is only late with a new revision waits at the gate. But if faster machines have soaked a
        // return again, its proof has the topic's version, too, and only their reports show the difference.
        if let Some(&(_, since)) = good.iter().find(|it| it.0 == *wanted)
            && (since < topic.written || returns.has(wanted, topic.written))
            && Rule::PastBelongsToStage.holds()
        {
            // The cluster may be ahead of the agent's view of the topic, and a return undoes no later write.
            let seen = Vec::from_iter(good.iter().filter(|it| it.1 <= topic.version).cloned());
            self.trial.borrow(wanted, (since, topic.version), &seen);
        }
        self.past = Past { good, kept, asked_at: Some((wanted.clone(), topic.written)) };
    }
}
