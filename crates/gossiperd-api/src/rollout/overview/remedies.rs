//! The commands that help with a rollout that doesn't go on.

use std::collections::BTreeSet;

use super::{Machine, Observed, Overview, Remedy};
use crate::rollout::State;
use crate::rollout::report::{Cause, Report, topic_of_reports};
use crate::rollout::stage::{Rejection, SetId};
use crate::some_of;

/// An overview lists this many commands that remove dead agents, and as many that repeat their files.
const COMMANDS_MAX: usize = 10;

impl Observed {
    pub(super) fn remedies(&self, overview: &Overview) -> Vec<Remedy> {
        let (topic, mut remedies) = (&*self.topic, Vec::new());
        let machines = |state| {
            overview.stages.iter().flat_map(|it| &it.machines).filter(move |it| it.state == state)
        };
        // Removing the report of such an agent would erase its rejection, and invite an override.
        let has_died_rejecting = |it: &&Machine| {
            self.report_of(it).and_then(Report::failure).is_some() && !overview.rejected.is_empty()
        };
        // If all stages have proven the revision, a new machine that can't check it is no reason for a rollback.
        let is_proven = overview.stages.iter().all(|it| it.good.contains(&overview.revision));
        let blames_revision = |it: &&Machine| {
            self.report_of(it).is_some_and(|it| {
                (it.rollout.unhealthy.is_some() || !overview.rejected.is_empty())
                    && !(is_proven && it.causes.contains(&Cause::Searching))
            })
        };
        let failed = machines(State::Left)
            .chain(machines(State::Dead).filter(has_died_rejecting))
            .chain(machines(State::Failed).filter(blames_revision));
        let failed = Vec::from_iter(failed);
        // A replacement only repeats the failure of its predecessor, and a machine that has rebooted is listed twice.
        let mut own = failed.iter().filter(|it| {
            !it.reason.as_ref().is_some_and(|reason| reason.starts_with(Rejection::SHARED))
        });
        if let Some(Machine { name, state, .. }) = own.next()
            && own.all(|it| it.name == *name)
        {
            // Any write ends the failure of a machine that has left with the revision in its folder.
            let any = self
                .changes
                .iter()
                .find(|it| *state == State::Left && !it.1.has_ttl())
                .map(|it| it.0);
            let key = overview.rejected.first().map(|it| &it.key).or(any);
            let advice = format!(
                "Only {name} has failed. If the cause was in that machine, repeat the change"
            );
            remedies.extend(key.and_then(|key| self.repetition(advice, key)));
        }

        let dead = Vec::from_iter(
            machines(State::Dead).filter(|it| !has_died_rejecting(it)).take(COMMANDS_MAX),
        );
        let unproven = dead
            .iter()
            .filter_map(|it| self.report_of(it))
            .flat_map(|it| it.rollout.unproven.unrepeated(&self.changes));
        let unproven = BTreeSet::from_iter(unproven);
        for key in unproven.iter().take(COMMANDS_MAX) {
            remedies.extend(self.repetition(
                format!("If the change of {key} has killed no machine, repeat it"),
                key,
            ));
        }
        for Machine { name, .. } in dead {
            let advice = format!("Start the agent on {name}, or if it is gone for good, remove it");
            remedies.push(Remedy::new(advice, "remove", &[&topic_of_reports(topic), name]));
        }
        let is_held = machines(State::Held).next().is_some();
        if failed.is_empty() && is_held {
            let empty = overview
                .stages
                .iter()
                .find(|it| it.machines.iter().all(|it| it.state == State::Gone));
            let first = empty.map(|it| format!("Start an agent with --stage {}", it.name));
            let first =
                first.or(machines(State::Failed).next().map(|it| format!("Repair {}", it.name)));
            let advice = |first| format!("{first}, or in an emergency, skip the stages");
            remedies.extend(first.map(|it| Remedy::new(advice(it), "override", &[topic])));
        }
        // Each command so far would release a change that is held.
        if !failed.is_empty() || !remedies.is_empty() && (is_held || !unproven.is_empty()) {
            remedies.splice(..0, self.way_back(overview, !failed.is_empty(), unproven.first()));
        }
        remedies
    }

    fn report_of(&self, machine: &Machine) -> Option<&Report> {
        self.reports.iter().find(|it| it.0 == machine.name).map(|it| &it.1)
    }

    fn way_back(
        &self,
        overview: &Overview,
        has_failed: bool,
        unproven: Option<&String>,
    ) -> Option<Remedy> {
        let first = if !overview.rejected.is_empty() {
            format!("Correct {}, or", some_of(overview.rejected.iter().map(|it| it.key.clone())))
        } else if has_failed {
            "Repair the service, or".into()
        } else {
            "If the change may be harmful,".into()
        };
        if let Some(target) = &overview.rollback {
            let advice = format!("{first} return to the revision {}", target.short());
            return Some(Remedy::new(advice, "rollback", &[&self.topic]));
        }
        // Before the first upload, the machines had no files. Undoing one of several files would make a set that was never uploaded.
        let earlier = overview
            .stages
            .iter()
            .flat_map(|it| &it.revision)
            .filter(|it| **it != overview.revision);
        let had_no_files = BTreeSet::from_iter(earlier).into_iter().eq([&SetId::default()]);
        if had_no_files && overview.files > 1 {
            let advice = "No earlier revision exists to return to. If the files are wrong, upload correct ones";
            return Some(Remedy::new(advice, "upload", &[&self.topic, "FOLDER"]));
        }
        let mut differences = overview.stages.iter().flat_map(|it| &it.differences);
        let (key, is_added) = match overview.rejected.first() {
            Some(it) => (&it.key, had_no_files || it.instead == Some(None)),
            None => match differences.find(|it| unproven.is_none_or(|key| *key == it.key)) {
                Some(it) => (&it.key, it.change == "added"),
                None => (unproven?, false),
            },
        };
        let name = if is_added { "remove" } else { "restore" };
        Some(Remedy::new(format!("{first} undo the change of {key}"), name, &[&self.topic, key]))
    }

    /// The command that makes the newest change of a key again. For a value with a TTL, that would be a renewal.
    fn repetition(&self, advice: String, key: &str) -> Option<Remedy> {
        match self.changes.get(key).filter(|it| it.value.is_some()) {
            Some(change) if change.has_ttl() => None,
            Some(change) => {
                Some(Remedy::new(advice, "restore", &[&self.topic, key, change.stamp.id.as_ref()?]))
            }
            None => Some(Remedy::new(advice, "remove", &[&self.topic, key])),
        }
    }
}
