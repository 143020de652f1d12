//! Decides whether the topic's revision enters the folder of an agent with `--stage` or `--health`.
//!
//! Nothing here changes anything. `revision.rs` gathers the facts, and carries out the [`Decision`].

use std::time::Duration;

use gossiperd_api::rollout::stage::Rejection;

/// This machine's history with the topic's revision. It includes a failure that the machine has taken over from another one.
///
/// A revision begins as a `Candidate`. It becomes `Current` if the check passes, and `Rejected` if the check fails and
/// has no retries left. It goes from `Current` to `RolledBack` if the reload or `--health` fails during its soak. A
/// failed revision is a `Candidate` again once a writer writes one of its files again. An override doesn't do that.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Standing {
    /// The folder has this revision.
    Current,
    /// No failure bars the revision.
    Candidate,
    /// The check has failed with this error, so the service has never run the files.
    Rejected(String),
    /// Like `Rejected`, but this round may run the check once more, because the machine may have been at fault. An
    /// agent does so at its start, and while a new machine searches for its first files.
    SecondChance(String),
    /// The service has run the files and failed with this error. A check couldn't show that it would work now.
    RolledBack(String),
}

impl Standing {
    /// `failure` is the stored failure that still bars the revision.
    pub(super) fn of(is_current: bool, failure: Option<&Rejection>, checks_again: bool) -> Self {
        match failure {
            _ if is_current => Self::Current,
            None => Self::Candidate,
            Some(failure) if failure.has_run => Self::RolledBack(failure.error.clone()),
            Some(failure) if checks_again => Self::SecondChance(failure.error.clone()),
            Some(failure) => Self::Rejected(failure.error.clone()),
        }
    }

    /// Whether the revision may be tried. Only then does it wait at the gate.
    pub(super) fn may_be_tried(&self) -> bool {
        matches!(self, Self::Candidate | Self::SecondChance(_))
    }
}

/// The facts that a [`Decision`] depends on.
pub(super) struct Situation<'a> {
    pub(super) standing: &'a Standing,
    /// Why the earlier stages don't let the revision pass yet. An override opens the gate.
    pub(super) closed_gate: Option<&'a str>,
    /// Why one of the keys can't be applied.
    pub(super) conflict: Option<&'a str>,
    /// When `--check-retries` tries the revision again, if its check has failed.
    pub(super) retry_at: Option<Duration>,
    pub(super) now: Duration,
}

/// A round's decision about the topic's revision. If several reasons speak against the revision, the first one here counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Decision<'a> {
    /// There is nothing to apply.
    UpToDate,
    /// The revision has failed while the service ran it. Its keys fail with this error.
    RolledBack(&'a str),
    /// The check has rejected the revision. Its keys fail with this error.
    Rejected(&'a str),
    /// An earlier stage hasn't passed the revision, for this reason. Its keys wait.
    Blocked(&'a str),
    /// One key can't be applied, for example because its file was edited by hand, or because its name is no safe path.
    /// No check has seen the revision without that key, so all keys fail.
    Conflict(&'a str),
    /// The check has failed, and the keys wait for its retry at this time.
    AwaitsRetry(Duration),
    /// The agent prepares the transaction, and runs it. `revision.rs` says how each of those can still fail.
    Apply,
}

pub(super) fn decide<'a>(situation: &Situation<'a>) -> Decision<'a> {
    match (situation.standing, situation.closed_gate) {
        (Standing::Current, _) => return Decision::UpToDate,
        (Standing::RolledBack(error), _) => return Decision::RolledBack(error),
        (Standing::Rejected(error), _) => return Decision::Rejected(error),
        // The earlier verdict stands while the gate keeps the second check waiting.
        (Standing::SecondChance(error), Some(_)) => return Decision::Rejected(error),
        (Standing::Candidate, Some(reason)) => return Decision::Blocked(reason),
        (Standing::Candidate | Standing::SecondChance(_), None) => {}
    }
    if let Some(reason) = situation.conflict {
        return Decision::Conflict(reason);
    }
    match situation.retry_at {
        Some(at) if situation.now < at => Decision::AwaitsRetry(at),
        _ => Decision::Apply,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_reason_against_a_revision_counts() {
        use {Decision as D, Standing as S};
        let (failed, now) = (|| "failed".to_owned(), Duration::from_secs(5));
        let (gate, conflict, later) = (Some("soaking"), Some("edited"), Some(now * 2));
        for (standing, closed_gate, conflict, retry_at, expected) in [
            (S::Current, gate, conflict, later, D::UpToDate),
            (S::RolledBack(failed()), None, None, None, D::RolledBack("failed")),
            (S::Rejected(failed()), None, conflict, None, D::Rejected("failed")),
            (S::SecondChance(failed()), gate, None, None, D::Rejected("failed")),
            (S::SecondChance(failed()), None, None, None, D::Apply),
            (S::Candidate, gate, conflict, later, D::Blocked("soaking")),
            (S::Candidate, None, conflict, later, D::Conflict("edited")),
            (S::Candidate, None, None, later, D::AwaitsRetry(now * 2)),
            (S::Candidate, None, None, Some(now), D::Apply),
            (S::Candidate, None, None, None, D::Apply),
        ] {
            let situation = Situation { standing: &standing, closed_gate, conflict, retry_at, now };
            assert_eq!(decide(&situation), expected, "{standing:?}");
        }
    }
}
