//! `--wait-applied`: waits for the reports of a topic's `sync` agents.

mod lines;
pub(super) mod repeats;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) use gossiperd_api::rollout::progress::Written;
use gossiperd_api::rollout::progress::{Fate, Outlook, Progress};
use gossiperd_api::rollout::report::{CHANGES_MAX, Report, Rollout, Verdict, topic_of_reports};
use gossiperd_api::rollout::stage::Order;
use gossiperd_api::rollout::{Machine, Overview, State};
use gossiperd_client::pages::key_history;
use gossiperd_client::remote::{Remote, refusal};
use gossiperd_client::revisions::fetch_overview;
use gossiperd_client::view::{Entry, Options, Update, View};
use gossiperd_client::{agents, note};
use tokio::time::{Instant, timeout, timeout_at};

use self::lines::{Lines, Subject};
use crate::Failure;
use crate::cli::{Client, WaitApplied};

/// How long a command waits if no agent has a soak time.
const PATIENCE: Duration = Duration::from_secs(30);

/// Heartbeats expire without a message, so the command lists them this often. In a large fleet, it spends at most
/// one part in [`ATTENDANCE_FACTOR`] of its time on that.
const ATTENDANCE_EVERY: Duration = Duration::from_secs(1);
const ATTENDANCE_FACTOR: u32 = 10;
/// After a stage has rejected the change, the later stages get this long to confirm that they won't take it.
const CONFIRMATION_TIME: Duration = Duration::from_secs(5);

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

/// Like [`wait`], for the values of a revision that the topic has had before the command. A report is only sure to have the
/// newest changes, so in a large topic, those stand for the revision.
pub(super) async fn wait_for_revision(
    waiter: Option<Waiter>,
    mut values: Vec<Written>,
) -> Result<(), Failure> {
    values.sort_by_key(|value| Reverse(value.stamp.version));
    values.truncate(CHANGES_MAX);
    wait(waiter.map(|waiter| Waiter { subject: Subject::Revision, ..waiter }), values).await
}

/// Follows the reports. Open it before the write: a token that can't read them then changes nothing.
pub(super) struct Waiter {
    reports: View,
    node: Remote,
    topic: String,
    subject: Subject,
    patience: Option<Duration>,
    opened: Instant,
    /// The mistakes in the order of the stages that stderr has got.
    mistakes: BTreeSet<String>,
    /// No stage holds another.
    is_override: bool,
    /// The node has refused an overview. Each denied request counts toward an alert.
    lacks_overview: bool,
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
        let (mistakes, is_override, lacks_overview) = Default::default();
        let (node, topic, opened) =
            (Remote::for_reads(&client.target())?, topic.into(), Instant::now());
        Ok(Some(Self {
            reports,
            node,
            topic,
            subject: Subject::Change,
            patience,
            opened,
            mistakes,
            is_override,
            lacks_overview,
        }))
    }

    /// Waits until no agent holds a change, and all have these values.
    pub(super) async fn wait_for_override(self, values: Vec<Written>) -> Result<(), Failure> {
        Self { is_override: true, ..self }.wait(values).await
    }

    async fn wait(mut self, changes: Vec<Written>) -> Result<(), Failure> {
        let reports = Vec::from_iter(self.reports.entries().map(|it| (it.key.clone(), parse(it))));
        let soak_time = || soak_time(reports.iter().map(|(_, it)| &it.rollout));
        let patience = self.patience.unwrap_or_else(|| PATIENCE.saturating_add(soak_time()));
        let deadline = Instant::now() + patience;
        self.warn_of_mistakes(&reports);
        let mut progress = Progress::new(changes, reports, self.is_override);
        let mut lines = Lines::new(self.opened, patience);
        let followed = self.follow(&mut progress, &mut lines, deadline).await;
        followed.inspect_err(|_| {
            note("the wait has failed, but the change is stored, and can still spread")
        })?;

        // The stream may be a moment behind the node.
        let reports = agents::reports(&self.node, &self.topic).await.unwrap_or_default();
        self.warn_of_mistakes(&reports);
        for (agent, report) in reports.into_iter().filter(|it| lines.has_applied(&it.0)) {
            progress.hear(agent, report);
        }
        let running = agents::running(&self.node, &self.topic).await;
        if !progress.is_success() {
            self.take_attendance(&mut progress).await;
            self.blame_deaths(&mut progress).await;
        }
        lines.print_all(&progress)?;
        if !self.reports.is_current() {
            note("the node isn't current, so there may be agents that it doesn't know");
        }
        lines::conclude(&progress, self.subject, &self.topic, running.unwrap_or_default())
    }

    async fn follow(
        &mut self,
        progress: &mut Progress,
        lines: &mut Lines,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let (mut next_attendance, mut confirm_by) = (Instant::now(), None);
        loop {
            let now = Instant::now();
            if now >= next_attendance {
                if progress.needs_attendance() || confirm_by.is_some() {
                    _ = timeout_at(deadline, self.take_attendance(progress)).await;
                }
                next_attendance = now + ATTENDANCE_EVERY.max(now.elapsed() * ATTENDANCE_FACTOR);
            }
            let fates = progress.fates();
            lines.print_verdicts(&fates)?;
            let end = if fates.iter().any(|it| it.2.is_open()) {
                deadline
            } else if progress.outlook() == Outlook::Unconfirmed {
                deadline.min(*confirm_by.get_or_insert(now + CONFIRMATION_TIME))
            } else {
                now
            };
            if Instant::now() >= end {
                return Ok(());
            }
            let Ok(update) = timeout_at(end.min(next_attendance), self.reports.next()).await else {
                continue;
            };
            match update? {
                Update::Set(entry) => {
                    let report = parse(&entry);
                    // Without the versions, a replaced change ends as "no answer".
                    _ = timeout_at(deadline, self.learn_versions(&report, &mut progress.changes))
                        .await;
                    progress.hear(entry.key.clone(), report);
                }
                Update::Removed(removal) => progress.remove(&removal.key),
                _ => {}
            }
        }
    }

    async fn take_attendance(&mut self, progress: &mut Progress) {
        let alive = match agents::running(&self.node, &self.topic).await {
            Some(running) => BTreeSet::from_iter(running.into_keys()),
            // The overview names dead agents even to a token that can't read the heartbeats.
            None if progress.needs_attendance() => {
                let Some(overview) = self.overview().await else { return };
                let machines = overview.stages.into_iter().flat_map(|it| it.machines);
                machines.filter(Machine::is_live).map(|it| it.name).collect()
            }
            None => return,
        };
        // A node that hasn't caught up would take living agents for dead.
        if self.node.status().is_none_or(|it| it.is_caught_up()) {
            progress.take_attendance(|name| alive.contains(name));
            if progress.needs_overview()
                && let Some(overview) = self.overview().await
            {
                progress.excuse(&overview);
            }
        }
    }

    async fn overview(&mut self) -> Option<Overview> {
        if self.lacks_overview {
            return None;
        }
        let overview = fetch_overview(&self.node, &self.topic).await;
        self.lacks_overview =
            overview.as_ref().err().and_then(refusal).is_some_and(|it| it.is_client_error());
        overview.ok()
    }

    /// An agent that has died during an earlier rollout can hold this change, too, and then isn't `gone`.
    async fn blame_deaths(&mut self, progress: &mut Progress) {
        let has = |is_meant: fn(&Fate) -> bool| progress.fates().iter().any(|it| is_meant(&it.2));
        if has(|it| *it == Fate::Gone)
            && has(|it| matches!(it, Fate::Held(_)))
            && let Some(overview) = self.overview().await
        {
            for it in overview.stages.into_iter().flat_map(|it| it.machines) {
                if let (State::Dead, Some(reason)) = (it.state, it.reason) {
                    progress.blame(&it.name, reason);
                }
            }
        }
    }

    fn warn_of_mistakes(&mut self, reports: &[(String, Report)]) {
        for mistake in Order::of(reports.iter().map(|(agent, it)| (agent, &it.rollout))).mistakes()
        {
            if self.mistakes.insert(mistake.clone()) {
                note(&format!("warning: {mistake}"));
            }
        }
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
}

/// The longest time that a healthy rollout can take, beyond its hooks. It includes the time until the death of
/// an agent with `--deregister` is noticed.
fn soak_time<'a>(rollouts: impl Iterator<Item = &'a Rollout>) -> Duration {
    const YEAR_MS: u64 = 366 * 24 * 60 * 60 * 1_000;
    let (mut stages, mut dead_after) = (BTreeMap::new(), 0);
    for rollout in rollouts {
        dead_after = rollout.dead_after_ms.clamp(dead_after, YEAR_MS);
        let longest: &mut u64 = stages.entry(&rollout.stage).or_default();
        *longest = rollout.soak_ms.saturating_add(rollout.trial_ms).clamp(*longest, YEAR_MS);
    }
    Duration::from_millis(dead_after + stages.into_values().sum::<u64>())
}
