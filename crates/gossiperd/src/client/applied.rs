//! `--wait-applied`: waits for the reports of a topic's `sync` agents.

use std::collections::BTreeSet;
use std::time::Duration;

use humantime::format_duration;
use reqwest::Method;
use serde_json::Value;
use tokio::time::{Instant, timeout, timeout_at};

use super::format::Format;
use super::sync::report::{CHANGES_MAX, Report, Stamp, Verdict, topic_of_reports};
use super::view::{Entry, Options, Update, View};
use crate::cli::{Client, WaitApplied};
use crate::remote::Remote;
use crate::{Failure, escape, note, print};

/// A change that the command has made.
pub(super) struct Written {
    key: String,
    stamp: Stamp,
    is_removal: bool,
}

impl Written {
    /// `answer` is the node's answer to the write, or the key's entry in a list.
    pub(super) fn new(key: &str, answer: &Value) -> Self {
        let id = answer["id"].as_str().map(Into::into);
        Self {
            key: key.into(),
            stamp: Stamp { id, version: answer["version"].as_u64() },
            is_removal: false,
        }
    }

    fn verdict<'a>(&self, report: &'a Report) -> Verdict<'a> {
        match report.verdict(&self.key, &self.stamp) {
            // An agent at a node of version 0.4 doesn't learn which removal it has applied.
            Verdict::Pending if self.is_removal => report.verdict(&self.key, &Stamp::default()),
            verdict => verdict,
        }
    }

    pub(super) fn removal(key: &str, answer: &Value) -> Self {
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
    patience: Duration,
    opened: Instant,
    /// The agents that have their line, and those of them that haven't applied everything.
    shown: BTreeSet<String>,
    unapplied: usize,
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
            View::open(client, vec![gossiper_net::literal(&name)], Options::default())?;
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
        let (topic, opened, shown) = (topic.into(), Instant::now(), BTreeSet::new());
        let node = Remote::for_reads(client)?;
        Ok(Some(Self { reports, node, topic, patience, opened, shown, unapplied: 0 }))
    }

    async fn wait(mut self, mut changes: Vec<Written>) -> Result<(), Failure> {
        let deadline = Instant::now() + self.patience;
        let mut silent = BTreeSet::new();
        for entry in Vec::from_iter(self.reports.entries().cloned()) {
            if !self.judge(&entry.key, &parse(&entry), &changes)? {
                silent.insert(entry.key.clone());
            }
        }
        while !silent.is_empty()
            && let Ok(update) = timeout_at(deadline, self.reports.next()).await
        {
            match update? {
                Update::Set(entry) if !self.shown.contains(&entry.key) => {
                    let report = parse(&entry);
                    // Without the versions, a replaced change ends as "no answer".
                    _ = timeout_at(deadline, self.learn_versions(&report, &mut changes)).await;
                    if self.judge(&entry.key, &report, &changes)? {
                        silent.remove(&entry.key);
                    } else {
                        silent.insert(entry.key.clone());
                    }
                }
                Update::Removed(removal) => _ = silent.remove(&removal.key),
                _ => {}
            }
        }
        for agent in &silent {
            self.show(agent, &format!("no answer after {}", format_duration(self.patience)))?;
        }
        self.conclude(&silent)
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
                let path = ["v1", "topics", &self.topic, "history", &change.key];
                let page =
                    self.node.call(self.node.request(Method::GET, &path)?, "changes").await?;
                let mut history = page["changes"].as_array().into_iter().flatten();
                let own = history.find(|it| it["id"].as_str() == change.stamp.id.as_deref());
                change.stamp.version = own.and_then(|own| own["version"].as_u64());
            }
            if is_open(change) {
                break;
            }
        }
        Ok(())
    }

    /// Prints an agent's line if its report has a verdict on each change, and returns whether it has.
    fn judge(
        &mut self,
        agent: &str,
        report: &Report,
        changes: &[Written],
    ) -> Result<bool, Failure> {
        let mut problem = None;
        for change in changes {
            match change.verdict(report) {
                Verdict::Applied => {}
                Verdict::Pending => return Ok(false),
                Verdict::Failed(error) => problem = Some(format!("failed: {error}")),
                Verdict::Replaced => {
                    let key = &change.key;
                    problem
                        .get_or_insert_with(|| format!("replaced: it has a later change of {key}"));
                }
            }
        }
        self.unapplied += usize::from(problem.is_some());
        let applied = || format!("applied after {} ms", self.opened.elapsed().as_millis());
        self.show(agent, &problem.unwrap_or_else(applied))?;
        Ok(true)
    }

    fn show(&mut self, agent: &str, outcome: &str) -> Result<(), Failure> {
        self.shown.insert(agent.into());
        let width = self.reports.entries().map(|it| it.key.chars().count()).max().unwrap_or(0);
        // A hook's output can have several lines, and any characters.
        let outcome = Vec::from_iter(outcome.lines()).join("; ");
        let (agent, outcome) = (Format::of_stdout().name(agent), escape::lines(outcome.as_bytes()));
        print(format!("{agent:<width$}  {outcome}"))
    }

    fn conclude(&self, silent: &BTreeSet<String>) -> Result<(), Failure> {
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
        let (missing, all) = (self.unapplied + silent.len(), self.shown.len());
        if missing == 0 {
            return Ok(());
        }
        let mut error =
            format!("the change is stored, but applied by {} of {all} agents", all - missing);
        if !silent.is_empty() {
            error += &format!(". If one is gone for good: gossiperd remove {reports} NAME");
        }
        Err(error.into())
    }
}
