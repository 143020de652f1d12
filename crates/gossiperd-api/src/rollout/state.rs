//! Derives the state of an agent. The overview, the metric, and the dashboard all show this one answer.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::change::Changes;
use super::report::{Report, Stamp, Verdict};
use super::stage::{Heartbeat, OVERRIDE_KEY, Rejection, SetId};
use crate::some_of;

/// A state of the metric `gossiper_agents`, or `Left`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Applied,
    Dead,
    Failed,
    /// The agent has `--deregister` and is dead, but its death doesn't hold the topic's revision.
    Gone,
    Held,
    Lagging,
    /// The agent has deregistered with a failure that still bars the topic's revision.
    Left,
    Soaking,
    /// A state of a later release.
    #[serde(untagged)]
    Other(String),
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The facts about a whole topic that the states of its agents depend on.
#[derive(Clone, Default)]
pub struct Head {
    /// Finding the revision reads all values, and only agents with `--stage` or `--health` need it.
    pub revision: Option<SetId>,
    /// The newest change without a TTL, which may be a removal. A key with a TTL is renewed all the time, so some
    /// agent would always be a moment behind.
    pub newest: Option<(String, Stamp)>,
    /// The highest version of a change without a TTL.
    pub written: u64,
}

impl Head {
    /// `changes` has all values of the topic.
    pub fn of(changes: &Changes) -> Self {
        let values = changes.iter().filter_map(|(key, it)| Some((key, it.hash()?)));
        let newest =
            changes.iter().filter(|it| !it.1.has_ttl()).max_by_key(|it| it.1.stamp.version);
        let newest = newest.map(|(key, it)| (key.clone(), it.stamp.clone()));
        Self { revision: Some(SetId::of(values)), ..Self::default() }.with(newest)
    }

    /// Takes in a change that has arrived after the others.
    pub fn with(self, newest: Option<(String, Stamp)>) -> Self {
        let written = self.written.max(newest.as_ref().and_then(|it| it.1.version).unwrap_or(0));
        Self { newest: newest.or(self.newest), written, ..self }
    }

    /// Whether a failure still bars the topic's revision. Beyond the limits of a revision, any write ends the bar.
    pub(super) fn is_barred_by(&self, rejection: &Rejection, changes: &Changes) -> bool {
        match &self.revision {
            Some(revision) => rejection.bars(revision, changes, self.written),
            None => rejection.version >= self.written,
        }
    }
}

impl State {
    /// An agent's state, and the reason for it. `changes` has at least the keys of [`Report::suspects`].
    pub fn of(
        report: &Report,
        heartbeat: Option<&Heartbeat>,
        head: &Head,
        changes: &Changes,
    ) -> (Self, Option<String>) {
        let it = &report.rollout;
        // An agent of version 0.4.1 reports an override as a key that it can't write.
        let error = report.errors.iter().find(|it| Some(&***it) != report.error_of(OVERRIDE_KEY));
        let failure = report.problem.as_ref().or(it.unhealthy.as_ref()).or(error).cloned();
        let is_dead = report.heartbeats && heartbeat.is_none();
        let pending =
            head.newest.as_ref().filter(|it| report.verdict(&it.0, &it.1) == Verdict::Pending);
        let runs_other =
            report.runs(heartbeat).zip(head.revision.as_ref()).is_some_and(|it| it.0 != it.1);
        if is_dead && it.deregisters {
            let rejection = it.rejections.iter().find(|it| head.is_barred_by(it, changes));
            let keys = Some(it.unproven.unrepeated(changes)).filter(|it| !it.is_empty());
            let doubt =
                keys.map(|it| format!("it died before it had proven {}", some_of(it.into_iter())));
            let reason = rejection.map(|it| it.error.clone()).or(doubt);
            (if reason.is_some() { Self::Dead } else { Self::Gone }, reason)
        } else if is_dead {
            (Self::Dead, failure)
        } else if failure.is_some() {
            (Self::Failed, failure)
        } else if it.held.is_some() {
            (Self::Held, it.held.clone())
        } else if it.starting {
            (Self::Lagging, Some("its service is still starting".into()))
        } else if let Some((key, _)) = pending {
            (Self::Lagging, Some(format!("it hasn't applied the change of {key}")))
        } else if runs_other {
            (Self::Lagging, Some("it doesn't run the topic's revision".into()))
        } else {
            (if it.soaking { Self::Soaking } else { Self::Applied }, None)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rollout::change::{Change, Value};

    #[test]
    fn a_state_of_a_later_release_is_shown_as_it_came() {
        let [known, later]: [State; 2] = serde_json::from_str(r#"["gone","paused"]"#).unwrap();
        assert_eq!(known, State::Gone);
        assert_eq!(format!("{known:<8}{later:<8}"), "gone    paused  ");
    }

    #[test]
    fn an_agent_lags_behind_a_removal_and_behind_a_new_value_with_a_ttl() {
        let change = |number: u64, value| {
            let stamp = Stamp { id: Some(format!("a-1-{number}")), version: Some(number) };
            Change { stamp, value }
        };
        let file = |hash: &str, has_ttl| Some(Value::without_bytes(hash.into(), has_ttl));
        let before = Changes::from([
            ("a".into(), change(1, file("1", false))),
            ("b".into(), change(2, file("1", true))),
        ]);
        let mut report =
            Report::new(before.iter().map(|it| (&**it.0, &it.1.stamp, None)).collect());
        let state_after = |report: &Report, key: &str, value| {
            let mut changes = before.clone();
            changes.insert(key.into(), change(3, value));
            State::of(report, None, &Head::of(&changes), &changes).0
        };
        assert_eq!(state_after(&report, "a", None), State::Lagging);
        report.rollout.revision = Head::of(&before).revision;
        assert_eq!(state_after(&report, "b", file("1", true)), State::Applied);
        assert_eq!(state_after(&report, "b", file("2", true)), State::Lagging);
    }
}
