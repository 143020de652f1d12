//! Figures about the agents of `gossiperd sync`, from their reports and heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use gossiper_net::{Currency, Gossiper, Message, literal};
use gossiperd_api::rollout::change::{Change, Value, hash};
use gossiperd_api::rollout::report::{
    Report, Stamp, Verdict, agent_of_heartbeat, topic_of_heartbeats,
};
use gossiperd_api::rollout::stage::OVERRIDE_KEY;

use super::Metrics;
use crate::memory::lock;
use crate::tokens::{Right, Rights};

/// An agent is in the first of these states that fits.
const STATES: [&str; 7] = ["gone", "dead", "failed", "held", "lagging", "soaking", "applied"];
/// Finding the topics that have agents means looking at every name. That takes at most one part in this
/// many of the time, so among a million topics, a new one shows some minutes late.
const SEARCH_FACTOR: u32 = 100;
/// A topic's newest change of a key is looked for among this many messages.
const MESSAGES_MAX: usize = 8;

/// The topics of reports, and when to search again. The nodes of one process have the same topics.
static FOUND: Mutex<Option<(Vec<Arc<str>>, Instant)>> = Mutex::new(None);

/// The agents of one stage.
#[derive(Default)]
struct Stage {
    counts: [u64; STATES.len()],
    restarts: u32,
}

impl Metrics {
    /// A node that hasn't caught up would take living agents for dead, so it has no series.
    pub(crate) fn agents(&mut self, gossiper: &Gossiper, rights: &Rights) {
        let is_current = gossiper.status().state == Currency::CaughtUp;
        let mut stages = BTreeMap::new();
        for reports in if is_current { topics_of_reports(gossiper) } else { Vec::new() } {
            if rights.allow(Right::Monitor, &literal(&reports)) {
                count(gossiper, &reports, &mut stages);
            }
        }
        let (name, help) = ("gossiper_agents", "Agents of `gossiperd sync` in each state.");
        _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} gauge");
        for (labels, stage) in &stages {
            for (state, count) in STATES.iter().zip(stage.counts) {
                _ = writeln!(self.0, "{name}{{{labels},state=\"{state}\"}} {count}");
            }
        }
        let name = "gossiper_rollout_restarts";
        let help = "How often new changes have restarted the wait of a stage that is held.";
        _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} gauge");
        for (labels, stage) in &stages {
            _ = writeln!(self.0, "{name}{{{labels}}} {}", stage.restarts);
        }
    }
}

fn topics_of_reports(gossiper: &Gossiper) -> Vec<Arc<str>> {
    let (mut found, start) = (lock(&FOUND), Instant::now());
    if let Some((topics, _)) = found.as_ref().filter(|(_, next_search)| start < *next_search) {
        return topics.clone();
    }
    let topics = gossiper.stored_topics().filter(|it| it.keys > 0 && it.name.ends_with(".applied"));
    let topics = Vec::from_iter(topics.map(|it| it.name));
    *found = Some((topics.clone(), start + start.elapsed() * SEARCH_FACTOR));
    topics
}

/// The keys of `stages` are the labels of their series.
fn count(gossiper: &Gossiper, reports: &str, stages: &mut BTreeMap<String, Stage>) {
    let Some(topic) = reports.strip_suffix(".applied") else { return };
    let heartbeats = gossiper.topic(topic_of_heartbeats(topic)).entries("").flatten();
    let alive = heartbeats.filter_map(|it| Some(agent_of_heartbeat(&it.key?)?.to_owned()));
    let (alive, newest) = (BTreeSet::from_iter(alive), newest_change(gossiper, topic));
    for message in gossiper.topic(reports).entries("").flatten() {
        // The topic may have this name by chance.
        let Ok(report) = serde_json::from_slice::<Report>(&message.payload) else { continue };
        let is_dead = report.heartbeats && !message.key.is_some_and(|name| alive.contains(&*name));
        let written = newest.as_ref().and_then(|it| it.1.version);
        let fits = [
            is_dead
                && report.rollout.deregisters
                && !holds_revision(gossiper, topic, &report, written),
            is_dead,
            has_failed(&report),
            report.rollout.held.is_some(),
            report.rollout.starting
                || newest
                    .as_ref()
                    .is_some_and(|(key, it)| report.verdict(key, it) == Verdict::Pending),
            report.rollout.soaking,
        ];
        let stage = report.rollout.stage.unwrap_or_default();
        let labels = format!("topic=\"{}\",stage=\"{}\"", escape(topic), escape(&stage));
        let stage = stages.entry(labels).or_default();
        stage.counts[fits.iter().position(|it| *it).unwrap_or(fits.len())] += 1;
        stage.restarts = stage.restarts.max(report.rollout.restarts);
    }
}

/// Whether the report of a dead agent has an unproven change or a failure that no writer has ended.
fn holds_revision(gossiper: &Gossiper, topic: &str, report: &Report, written: Option<u64>) -> bool {
    let (topic, unproven) = (gossiper.topic(topic), &report.rollout.unproven);
    let changes = unproven.keys().filter_map(|key| {
        let newest = topic.key_history(key, None).next()?.ok()?.message;
        let stamp = Stamp { id: Some(newest.id.to_string()), version: newest.version };
        let value = topic
            .get(key)
            .ok()?
            .map(|it| Value::without_bytes(hash(&it), newest.lifetime.is_some()));
        Some((key.clone(), Change { stamp, value }))
    });
    !unproven.unrepeated(&changes.collect()).is_empty()
        || report.rollout.rejections.iter().any(|it| Some(it.version) >= written)
}

/// An agent of version 0.4.1 reports an override as a key that it can't write.
fn has_failed(report: &Report) -> bool {
    let is_only_override = report.errors.len() == 1 && report.error_of(OVERRIDE_KEY).is_some();
    report.failure().is_some() && !is_only_override
}

/// Comparing every key would read the whole topic at each scrape. An agent that lags lacks this change.
fn newest_change(gossiper: &Gossiper, topic: &str) -> Option<(Arc<str>, Stamp)> {
    let topic = gossiper.topic(topic);
    // A key with a TTL is renewed all the time, so some agent would always be a moment behind.
    let is_change = |it: &Message| {
        it.key.as_deref().is_some_and(|key| key != OVERRIDE_KEY)
            && it.lifetime.is_none_or(|it| it.is_zero())
    };
    let key = topic.newest(None).ok()?.take(MESSAGES_MAX).flatten().find(is_change)?.key?;
    // The message that has arrived last may have lost against another one.
    let winner = topic.key_history(&key, None).next()?.ok()?.message;
    Some((key, Stamp { id: Some(winner.id.to_string()), version: winner.version }))
}

fn escape(label: &str) -> String {
    label.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}
