//! `--wait-applied`: waits for the reports of a topic's `sync` agents.

use std::collections::BTreeSet;
use std::time::Duration;

use humantime::format_duration;
use serde_json::Value;
use tokio::time::{Instant, timeout, timeout_at};

use super::format::Format;
use super::sync::report::{Report, Stamp, Verdict, topic_of_reports};
use super::view::{Options, Update, View};
use crate::cli::{Client, WaitApplied};
use crate::{Failure, escape, note, print};

/// A change that the command has made.
pub(super) struct Written {
    key: String,
    stamp: Stamp,
}

impl Written {
    /// `answer` is the node's answer to the write, or the key's entry in a list.
    pub(super) fn new(key: &str, answer: &Value) -> Self {
        let id = answer["id"].as_str().map(Into::into);
        Self { key: key.into(), stamp: Stamp { id, version: answer["version"].as_u64() } }
    }
}

/// With a waiter, prints a line for each agent. Fails unless there is one, and all have applied all changes.
pub(super) async fn wait(waiter: Option<Waiter>, changes: &[Written]) -> Result<(), Failure> {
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
        Ok(Some(Self { reports, topic, patience, opened, shown, unapplied: 0 }))
    }

    async fn wait(mut self, changes: &[Written]) -> Result<(), Failure> {
        let deadline = Instant::now() + self.patience;
        let mut silent = self.agents();
        for agent in silent.clone() {
            self.judge(&agent, changes, &mut silent)?;
        }
        while !silent.is_empty()
            && let Ok(update) = timeout_at(deadline, self.reports.next()).await
        {
            match update? {
                Update::Set(report) => self.judge(&report.key, changes, &mut silent)?,
                Update::Removed(removal) => _ = silent.remove(&removal.key),
                _ => {}
            }
        }
        for agent in &silent {
            self.show(agent, &format!("no answer after {}", format_duration(self.patience)))?;
        }
        self.conclude(&silent)
    }

    fn agents(&self) -> BTreeSet<String> {
        self.reports.entries().map(|entry| entry.key.clone()).collect()
    }

    /// Prints an agent's line once its report has a verdict. Until then, the agent is `silent`.
    fn judge(
        &mut self,
        agent: &str,
        changes: &[Written],
        silent: &mut BTreeSet<String>,
    ) -> Result<(), Failure> {
        let entry = self.reports.entries().find(|entry| entry.key == agent);
        let Some(entry) = entry.filter(|_| !self.shown.contains(agent)) else { return Ok(()) };
        let report: Report = serde_json::from_slice(&entry.value).unwrap_or_default();
        let mut problem = None;
        for Written { key, stamp } in changes {
            match report.verdict(key, stamp) {
                Verdict::Applied => {}
                Verdict::Pending => {
                    silent.insert(agent.into());
                    return Ok(());
                }
                Verdict::Failed(error) => problem = Some(format!("failed: {error}")),
                Verdict::Replaced => {
                    problem
                        .get_or_insert_with(|| format!("replaced: it has a later change of {key}"));
                }
            }
        }
        silent.remove(agent);
        self.unapplied += usize::from(problem.is_some());
        let applied = || format!("applied after {} ms", self.opened.elapsed().as_millis());
        self.show(agent, &problem.unwrap_or_else(applied))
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
        let mut error = format!(
            "the change is stored, but only {} of {all} agents have applied it",
            all - missing
        );
        if !silent.is_empty() {
            error += &format!(". If one is gone for good: gossiperd remove {reports} NAME");
        }
        Err(error.into())
    }
}
