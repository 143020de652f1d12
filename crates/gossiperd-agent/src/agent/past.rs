//! Recognizes a return to a good revision of the stage that this machine has never proven, because the machine is
//! new, or was down at the time.

use gossiperd_api::rollout::stage::{Rule, SetId};

use super::rollout::Rollout;
use super::service::Service;
use super::topic::Topic;

/// The cluster's last answer about the stage.
#[derive(Default)]
pub(super) struct Past {
    /// The good revisions with their versions, newest first, without those that the agent knew to be undone.
    pub(super) good: Vec<(SetId, u64)>,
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
        let Ok(good) = service.port.good_revisions().await else { return false };
        self.listen(service).await;
        self.learn_past(good, topic, wanted);
        true
    }

    pub(super) fn learn_past(
        &mut self,
        mut good: Vec<(SetId, u64)>,
        topic: &Topic,
        wanted: &SetId,
    ) {
        let returns = &self.peers.returns;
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
        self.past = Past { good, asked_at: Some((wanted.clone(), topic.written)) };
    }
}
