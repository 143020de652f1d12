//! `--wait-applied`: waits for the reports of a topic's `sync` agents.

mod rejections;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossiperd_api::Message;
use gossiperd_api::answer::Sent;
use gossiperd_api::rollout::report::{
    CHANGES_MAX, Report, Rollout, Stamp, Verdict, topic_of_reports,
};
use gossiperd_api::rollout::stage::Order;
use gossiperd_client::pages::key_history;
use gossiperd_client::remote::Remote;
use gossiperd_client::view::{Entry, Options, Update, View};
use gossiperd_client::{agents, escape, note};
use gossiperd_process::output::print;
use humantime::format_duration;
use tokio::time::{Instant, timeout, timeout_at};

pub(super) use self::rejections::Rejections;
use super::format::Format;
use crate::Failure;
use crate::cli::{Client, WaitApplied};

/// How long a command waits if no agent has a soak time.
const PATIENCE: Duration = Duration::from_secs(30);

/// The failure of a stage ends the wait for this many stages after it.
const STAGES_MAX: usize = 16;

/// A change that the command has made.
pub(super) struct Written {
    key: String,
    stamp: Stamp,
    is_removal: bool,
}

impl Written {
    pub(super) fn new(key: &str, answer: &Sent) -> Self {
        let stamp = Stamp { id: Some(answer.id.clone()), version: None };
        Self { key: key.into(), stamp, is_removal: false }
    }

    /// A value that the key has already.
    pub(super) fn present(value: &Message) -> Self {
        let stamp = Stamp { id: Some(value.id.clone()), version: value.version };
        Self { key: value.key().into(), stamp, is_removal: false }
    }

    fn verdict<'a>(&self, report: &'a Report) -> Verdict<'a> {
        match report.verdict(&self.key, &self.stamp) {
            // An agent at a node of version 0.4 doesn't learn which removal it has applied.
            Verdict::Pending if self.is_removal => report.verdict(&self.key, &Stamp::default()),
            verdict => verdict,
        }
    }

    pub(super) fn removal(key: &str, answer: &Sent) -> Self {
        Self { is_removal: true, ..Self::new(key, answer) }
    }
}

/// A value that isn't a report belongs to an agent that never answers.
fn parse(entry: &Entry) -> Report {
    serde_json::from_slice(&entry.value).unwrap_or_default()
}

/// Fails if a waiter would have to wait for more keys than a report is sure to have. Call it before writing.
pub(super) fn check_count(waiter: Option<&Waiter>, count: usize) -> Result<(), Failure> {
    if waiter.is_some() && count > CHANGES_MAX {
        return Err(format!(
            "nothing is changed, because --wait-applied waits for at most {CHANGES_MAX} keys, and \
             these are {count}: leave it out, or divide them with --prefix"
        )
        .into());
    }
    Ok(())
}

/// With a waiter, prints a line for each agent. Fails unless there is one, and all have applied all changes.
pub(super) async fn wait(waiter: Option<Waiter>, changes: Vec<Written>) -> Result<(), Failure> {
    match waiter {
        Some(waiter) if !changes.is_empty() => return waiter.wait(changes).await,
        Some(_) => note("there is no change to wait for"),
        None => {}
    }
    Ok(())
}

/// Follows the reports. Open it before the write: a token that can't read them then changes nothing.
pub(super) struct Waiter {
    reports: View,
    node: Remote,
    topic: String,
    patience: Option<Duration>,
    opened: Instant,
    /// The agents that have no line yet, with what they have last said about their rollouts.
    waiting: BTreeMap<String, Rollout>,
    /// Those of them that have the changes, and only soak. No stage holds these.
    soaking: BTreeSet<String>,
    /// The mistakes in the order of the stages that stderr has got.
    mistakes: BTreeSet<String>,
    /// The agents that have their line, with their stages, and whether they have applied everything.
    shown: BTreeMap<String, (Option<String>, bool)>,
    /// For each stage, the last of those agents.
    finished: BTreeMap<Option<String>, Rollout>,
    /// The stages that hold the later ones until someone acts, with the reasons.
    failed_stages: BTreeMap<String, String>,
    /// No stage holds another.
    is_override: bool,
    /// The widths of the columns for names and for stages.
    widths: (usize, usize),
}

impl Waiter {
    /// Returns `None` without the flag.
    pub(super) async fn open(
        flag: &WaitApplied,
        client: &Client,
        topic: &str,
    ) -> Result<Option<Self>, Failure> {
        let Some(patience) = flag.wait_applied else { return Ok(None) };
        let name = topic_of_reports(topic);
        let mut reports =
            View::open(&client.target(), vec![gossiper_net::literal(&name)], Options::default())?;
        let complete = async {
            while !matches!(reports.next().await?, Update::Live) {}
            Ok(())
        };
        let late = |_| Err("no node has sent them in time".into());
        timeout(client.timeout, complete).await.unwrap_or_else(late).map_err(
            |error: Failure| {
                format!("nothing is changed, because the reports in {name} can't be read: {error}")
            },
        )?;
        let (waiting, shown, failed_stages, is_override, widths) = Default::default();
        let (node, topic, opened) =
            (Remote::for_reads(&client.target())?, topic.into(), Instant::now());
        Ok(Some(Self {
            reports,
            node,
            topic,
            patience,
            opened,
            waiting,
            soaking: BTreeSet::new(),
            mistakes: BTreeSet::new(),
            shown,
            finished: BTreeMap::new(),
            failed_stages,
            is_override,
            widths,
        }))
    }

    /// Waits until no agent holds a change, and all have these values.
    pub(super) async fn wait_for_override(self, values: Vec<Written>) -> Result<(), Failure> {
        Self { is_override: true, ..self }.wait(values).await
    }

    async fn wait(mut self, mut changes: Vec<Written>) -> Result<(), Failure> {
        let reports = Vec::from_iter(self.reports.entries().map(|it| (it.key.clone(), parse(it))));
        let soak_time = || soak_time(reports.iter().map(|(_, it)| &it.rollout));
        let patience = self.patience.unwrap_or_else(|| PATIENCE.saturating_add(soak_time()));
        let deadline = Instant::now() + patience;
        for (agent, report) in &reports {
            let stage = report.rollout.stage.as_ref().map_or(0, |it| it.chars().count());
            self.widths = (self.widths.0.max(agent.chars().count()), self.widths.1.max(stage));
        }
        self.warn_of_mistakes(&reports);
        for (agent, report) in reports {
            self.judge(agent, report, &changes)?;
        }
        while self.waiting.iter().any(|(agent, it)| self.obstacle(agent, it).is_none())
            && let Ok(update) = timeout_at(deadline, self.reports.next()).await
        {
            match update? {
                Update::Set(entry) if !self.shown.contains_key(&entry.key) => {
                    let report = parse(&entry);
                    // Without the versions, a replaced change ends as "no answer".
                    _ = timeout_at(deadline, self.learn_versions(&report, &mut changes)).await;
                    self.judge(entry.key.clone(), report, &changes)?;
                }
                Update::Set(entry) => {
                    self.look_again(entry.key.clone(), parse(&entry), &changes)?
                }
                Update::Removed(removal) => _ = self.waiting.remove(&removal.key),
                _ => {}
            }
        }
        // The stream may be a moment behind the node.
        let reports = agents::reports(&self.node, &self.topic).await.unwrap_or_default();
        self.warn_of_mistakes(&reports);
        let running = agents::running(&self.node, &self.topic).await;
        let is_dead = |it: &&(String, Report)| {
            it.1.heartbeats && running.as_ref().is_some_and(|all| !all.contains_key(&it.0))
        };
        let dead = BTreeSet::from_iter(reports.iter().filter(is_dead).map(|it| it.0.clone()));
        for (agent, report) in reports {
            self.look_again(agent, report, &changes)?;
        }
        let (patience, mut has_silent) = (format_duration(patience), false);
        for (agent, rollout) in self.waiting.clone() {
            // The last words of a dead agent may be about another change.
            let is_alive = !dead.contains(&agent);
            let outcome = match self
                .obstacle(&agent, &rollout)
                .or(rollout.held.as_ref().filter(|_| is_alive))
            {
                Some(reason) => format!("held: {reason}"),
                None if rollout.soaking && is_alive => format!("still soaking after {patience}"),
                None => {
                    has_silent = true;
                    format!("no answer after {patience}")
                }
            };
            self.show(agent, rollout.stage, Err(outcome))?;
        }
        self.conclude(has_silent, running.unwrap_or_default())
    }

    fn warn_of_mistakes(&mut self, reports: &[(String, Report)]) {
        for mistake in Order::of(reports.iter().map(|(agent, it)| (agent, &it.rollout))).mistakes()
        {
            if self.mistakes.insert(mistake.clone()) {
                note(&format!("warning: {mistake}"));
            }
        }
    }

    /// An agent that has applied the changes gets a second line if it has failed since.
    fn look_again(
        &mut self,
        agent: String,
        report: Report,
        changes: &[Written],
    ) -> Result<(), Failure> {
        if !self.shown.get(&agent).is_some_and(|(_, is_applied)| *is_applied) {
            return Ok(());
        }
        let failed = changes.iter().find_map(|change| match change.verdict(&report) {
            Verdict::Failed(error) => Some(format!("failed: {error}")),
            _ => None,
        });
        match failed.or(report.rollout.unhealthy.as_deref().map(keeps_files)) {
            Some(error) => self.settle(agent, report, Err(error)),
            None => Ok(()),
        }
    }

    /// The failure in an earlier stage that keeps the change from an agent.
    fn obstacle<'a>(&'a self, agent: &str, mut rollout: &'a Rollout) -> Option<&'a String> {
        if self.soaking.contains(agent) {
            return None;
        }
        // Stages can form a cycle by mistake.
        for _ in 0..STAGES_MAX {
            let after = rollout.after.as_ref().filter(|_| !self.failed_stages.is_empty())?;
            if let Some(reason) = self.failed_stages.get(after) {
                return Some(reason);
            }
            rollout = self
                .waiting
                .values()
                .chain(self.finished.values())
                .find(|it| it.stage.as_ref() == Some(after))?;
        }
        None
    }

    /// If a report has another change of a key, only the versions tell which is later. The answer to a
    /// write has none, so this asks the key's history. It stops at the first change that is outstanding.
    async fn learn_versions(
        &self,
        report: &Report,
        changes: &mut [Written],
    ) -> Result<(), Failure> {
        for change in changes {
            let is_open = |change: &Written| change.verdict(report) == Verdict::Pending;
            if is_open(change)
                && change.stamp.version.is_none()
                && report.keys.contains_key(&change.key)
            {
                let page = key_history(&self.node, &self.topic, &change.key, "").await?;
                let own = page.changes.iter().find(|it| Some(&it.id) == change.stamp.id.as_ref());
                change.stamp.version = own.and_then(|own| own.version);
            }
            if is_open(change) {
                break;
            }
        }
        Ok(())
    }

    /// Prints an agent's line if its report has a verdict on each change.
    fn judge(&mut self, agent: String, report: Report, changes: &[Written]) -> Result<(), Failure> {
        let Some(outcome) = outcome(&report, changes) else {
            if report.rollout.held.is_none()
                && changes.iter().all(|it| it.verdict(&report) == Verdict::Applied)
            {
                self.soaking.insert(agent.clone());
            } else {
                self.soaking.remove(&agent);
            }
            self.waiting.insert(agent, report.rollout);
            return Ok(());
        };
        self.settle(agent, report, outcome)
    }

    fn settle(
        &mut self,
        agent: String,
        report: Report,
        outcome: Result<(), String>,
    ) -> Result<(), Failure> {
        if let (Some(stage), Some(error)) = (&report.rollout.stage, report.failure())
            && !self.is_override
        {
            // The agent's own line has the error, unless that is about another key.
            let detail = if outcome.is_ok() { format!(": {error}") } else { String::new() };
            let reason = format!("the stage {stage} has failed at {agent}{detail}");
            self.failed_stages.entry(stage.clone()).or_insert(reason);
        }
        self.waiting.remove(&agent);
        let stage = report.rollout.stage.clone();
        self.finished.insert(stage.clone(), report.rollout);
        self.show(agent, stage, outcome)
    }

    fn show(
        &mut self,
        agent: String,
        stage: Option<String>,
        outcome: Result<(), String>,
    ) -> Result<(), Failure> {
        let (format, (names, stages)) = (Format::of_stdout(), self.widths);
        let mut line = format!("{:<names$}  ", format.name(&agent));
        if stages > 0 || stage.is_some() {
            line += &format!("{:<stages$}  ", format.name(stage.as_deref().unwrap_or("-")));
        }
        self.shown.insert(agent, (stage, outcome.is_ok()));
        let applied = || format!("applied after {} ms", self.opened.elapsed().as_millis());
        // A hook's output can have several lines, and any characters.
        let outcome = Vec::from_iter(outcome.err().unwrap_or_else(applied).lines()).join("; ");
        print(line + &escape::lines(outcome.as_bytes()))
    }

    fn conclude(&self, has_silent: bool, running: agents::Running) -> Result<(), Failure> {
        let (topic, reports) = (&self.topic, topic_of_reports(&self.topic));
        if !self.reports.is_current() {
            note("the node isn't current, so there may be agents that it doesn't know");
        }
        if self.shown.is_empty() {
            return Err(format!(
                "the change is stored, but {topic:?} has no agent: `gossiperd sync` runs one"
            )
            .into());
        }
        let (applied, all) = (self.shown.values().filter(|it| it.1).count(), self.shown.len());
        if applied < all {
            let mut error =
                format!("the change is stored, but applied by {applied} of {all} agents");
            let mut stages = BTreeMap::<_, (usize, usize)>::new();
            for (stage, is_applied) in self.shown.values() {
                let Some(stage) = stage else { continue };
                let (applied, all) = stages.entry(Format::Terminal.name(stage)).or_default();
                (*applied, *all) = (*applied + usize::from(*is_applied), *all + 1);
            }
            let stages =
                stages.iter().map(|(stage, (applied, all))| format!("{stage}: {applied} of {all}"));
            if stages.len() > 0 {
                error += &format!(" ({})", Vec::from_iter(stages).join(", "));
            }
            if has_silent {
                error += &format!(". If one is gone for good: gossiperd remove {reports} NAME");
            }
            return Err(error.into());
        }
        match running.into_iter().find(|(_, folders)| folders.len() > 1) {
            Some((name, folders)) => Err(format!(
                "the change is stored, but the agents of {:?} all have the name {name:?}, so only one \
                 of them has answered: give each its own --name",
                Vec::from_iter(folders)
            )
            .into()),
            None => Ok(()),
        }
    }
}

/// The outcome of the changes at an agent, once it is certain. During a soak, it isn't.
fn outcome(report: &Report, changes: &[Written]) -> Option<Result<(), String>> {
    let mut problem = None;
    for change in changes {
        match change.verdict(report) {
            Verdict::Applied => {}
            Verdict::Pending => return None,
            Verdict::Failed(error) => problem = Some(format!("failed: {error}")),
            Verdict::Replaced => {
                let key = &change.key;
                let error = report.error_of(key).map(|it| format!(": {it}")).unwrap_or_default();
                problem.get_or_insert_with(|| {
                    format!("replaced: it has a later change of {key}{error}")
                });
            }
        }
    }
    let Rollout { held, soaking, unhealthy, .. } = &report.rollout;
    match (problem, unhealthy) {
        (Some(problem), _) => Some(Err(problem)),
        _ if held.is_some() || *soaking => None,
        (None, Some(error)) => Some(Err(keeps_files(error))),
        (None, None) => Some(Ok(())),
    }
}

fn keeps_files(error: &str) -> String {
    format!("failed: {error} (it keeps the new files)")
}

/// The longest time that a healthy rollout can take, beyond its hooks.
fn soak_time<'a>(rollouts: impl Iterator<Item = &'a Rollout>) -> Duration {
    const YEAR_MS: u64 = 366 * 24 * 60 * 60 * 1_000;
    let mut stages = BTreeMap::new();
    for rollout in rollouts {
        let longest: &mut u64 = stages.entry(&rollout.stage).or_default();
        *longest = rollout.soak_ms.saturating_add(rollout.trial_ms).clamp(*longest, YEAR_MS);
    }
    Duration::from_millis(stages.into_values().sum())
}
