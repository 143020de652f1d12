//! Puts the progress of a change into words: a line for each agent, and the command's error.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::time::Duration;

use gossiperd_api::rollout::command;
use gossiperd_api::rollout::progress::{Fate, Outlook, Progress};
use gossiperd_api::rollout::report::topic_of_reports;
use gossiperd_client::agents::Running;
use gossiperd_client::escape;
use gossiperd_process::output::print;
use humantime::format_duration;
use tokio::time::Instant;

use crate::Failure;
use crate::commands::format::Format;

type Fates<'a> = [(&'a str, Option<&'a str>, Fate)];

/// An agent gets another line if its fate changes, as when it fails after it has applied the change.
pub(super) struct Lines {
    opened: Instant,
    patience: Duration,
    shown: BTreeMap<String, Fate>,
}

impl Lines {
    pub(super) fn new(opened: Instant, patience: Duration) -> Self {
        Self { opened, patience, shown: BTreeMap::new() }
    }

    pub(super) fn has_applied(&self, agent: &str) -> bool {
        self.shown.get(agent) == Some(&Fate::Applied)
    }

    /// Prints the agents that have answered.
    pub(super) fn print_verdicts(&mut self, fates: &Fates<'_>) -> Result<(), Failure> {
        self.print(fates, |it| matches!(it, Fate::Applied | Fate::Failed(..) | Fate::Replaced(_)))
    }

    pub(super) fn print_all(&mut self, progress: &Progress) -> Result<(), Failure> {
        self.print(&progress.fates(), |_| true)
    }

    fn print(&mut self, fates: &Fates<'_>, is_due: fn(&Fate) -> bool) -> Result<(), Failure> {
        let names = fates.iter().map(|it| it.0.chars().count()).max().unwrap_or(0);
        let stages = fates.iter().filter_map(|it| Some(it.1?.chars().count())).max();
        for (agent, stage, fate) in fates.iter().filter(|it| is_due(&it.2)) {
            if self.shown.get(*agent).map(discriminant) == Some(discriminant(fate)) {
                continue;
            }
            self.shown.insert((*agent).into(), fate.clone());
            let format = Format::of_stdout();
            let mut line = format!("{:<names$}  ", format.name(agent));
            line.extend(
                stages.map(|width| format!("{:<width$}  ", format.name(stage.unwrap_or("-")))),
            );
            // A hook's output can have several lines, and any characters.
            let words = Vec::from_iter(self.words(fate).lines()).join("; ");
            print(line + &escape::lines(words.as_bytes()))?;
        }
        Ok(())
    }

    fn words(&self, fate: &Fate) -> String {
        let patience = format_duration(self.patience);
        match fate {
            Fate::Applied => format!("applied after {} ms", self.opened.elapsed().as_millis()),
            Fate::Gone => "gone: it is dead, and no longer counts".into(),
            Fate::Outlived => "dead: it hadn't proven an earlier change, but doesn't count, because most of its stage has proven this one".into(),
            Fate::Newcomer => "new: it has joined after the change, and isn't awaited".into(),
            Fate::Failed(error, _) => format!("failed: {error}"),
            Fate::Replaced(reason) => format!("replaced: {reason}"),
            Fate::Died => "dead: it hadn't proven the change. If the change has killed it, undo the change. Otherwise, repeat it".into(),
            Fate::Holding(reason) => format!("dead: {reason}"),
            Fate::Unreplaced => "dead: no live agent has taken its place, so start one".into(),
            Fate::Stopped(reason) | Fate::Held(reason) => format!("held: {reason}"),
            Fate::Starting => format!("still starting after {patience}"),
            Fate::Soaking => format!("still soaking after {patience}"),
            Fate::Silent => format!("no answer after {patience}"),
        }
    }
}

/// The event that a command waits for.
#[derive(Clone, Copy)]
pub(super) enum Subject {
    Change,
    /// The topic's present revision. The command has written nothing, so it has nothing to undo.
    Revision,
}

/// Fails unless the change has succeeded, and then says whether it can still spread.
pub(super) fn conclude(
    progress: &Progress,
    subject: Subject,
    topic: &str,
    running: Running,
) -> Result<(), Failure> {
    let mut fates = progress.fates();
    fates.retain(|it| it.2.counts());
    let reason = if fates.is_empty() {
        format!("{topic:?} has no agent: `gossiperd sync` runs one")
    } else if !progress.is_success() {
        count(&fates, topic)
    } else if let Some((name, folders)) = running.into_iter().find(|it| it.1.len() > 1) {
        format!(
            "the agents of {:?} all have the name {name:?}, so only one of them has answered: give each its own --name",
            Vec::from_iter(folders)
        )
    } else {
        return Ok(());
    };
    let (noun, stored, limit) = match subject {
        Subject::Change => ("change", "is stored", " until you undo it"),
        Subject::Revision => ("revision", "was stored earlier", ""),
    };
    let outlook = match progress.outlook() {
        Outlook::Stopped => format!("The {noun} won't spread any further by itself"),
        Outlook::Replaced => {
            "A later change has replaced some of its keys, and any others can still spread with that change".into()
        }
        Outlook::Unconfirmed | Outlook::MaySpread => format!("The {noun} can still spread{limit}"),
    };
    let command = command("rollout", &[topic], &[]);
    Err(format!("the {noun} {stored}, but {reason}\n{outlook}; see `{command}`").into())
}

fn count(fates: &Fates<'_>, topic: &str) -> String {
    let applied = fates.iter().filter(|it| it.2 == Fate::Applied).count();
    let mut text = format!("applied by {applied} of {} agents", fates.len());
    let mut stages = BTreeMap::<_, (usize, usize)>::new();
    for (_, stage, fate) in fates {
        let Some(stage) = stage else { continue };
        let (applied, all) = stages.entry(Format::Terminal.name(stage)).or_default();
        (*applied, *all) = (*applied + usize::from(*fate == Fate::Applied), *all + 1);
    }
    let stages =
        stages.iter().map(|(stage, (applied, all))| format!("{stage}: {applied} of {all}"));
    if stages.len() > 0 {
        text += &format!(" ({})", Vec::from_iter(stages).join(", "));
    }
    if fates.iter().any(|it| it.2 == Fate::Silent) {
        text += &format!(
            ". If one is gone for good: gossiperd remove {} NAME",
            topic_of_reports(topic)
        );
    }
    text
}
