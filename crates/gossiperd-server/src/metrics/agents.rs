//! Figures about the agents of `gossiperd sync`, from their reports and heartbeats.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use gossiper_net::{Currency, Gossiper, MessageId, literal};
use gossiperd_api::rollout::change::Changes;
use gossiperd_api::rollout::report::{Report, agent_of_heartbeat, topic_of_heartbeats};
use gossiperd_api::rollout::stage::Roster;
use gossiperd_api::rollout::{Census, Head, State};

use super::Metrics;
use crate::memory::lock;
use crate::rollout::{Archive, look_up, newest_change, values};
use crate::tokens::{Right, Rights};

/// Each stage has a series for each of these states.
const STATES: [State; 7] = [
    State::Gone,
    State::Dead,
    State::Failed,
    State::Held,
    State::Lagging,
    State::Soaking,
    State::Applied,
];
/// Finding the topics that have agents means looking at every name. That takes at most one part in this
/// many of the time, so among a million topics, a new one shows some minutes late.
const SEARCH_FACTOR: u32 = 100;

/// The topics of reports, and when to search again. The nodes of one process have the same topics.
static FOUND: Mutex<Option<(Vec<Arc<str>>, Instant)>> = Mutex::new(None);

/// The heads for which a scrape has read all values of a topic.
static HEADS: Mutex<BTreeMap<String, (Edition, Head)>> = Mutex::new(BTreeMap::new());

/// A topic's last message and its number of keys. A write changes the message, and an expiry changes the number.
type Edition = (Option<MessageId>, usize);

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
    lock(&HEADS)
        .retain(|name, _| topics.iter().any(|it| it.strip_suffix(".applied") == Some(name)));
    *found = Some((topics.clone(), start + start.elapsed() * SEARCH_FACTOR));
    topics
}

/// The keys of `stages` are the labels of their series.
fn count(gossiper: &Gossiper, reports: &str, stages: &mut BTreeMap<String, Stage>) {
    let Some(topic) = reports.strip_suffix(".applied") else { return };
    let mut roster = Roster::default();
    for entry in gossiper.topic(topic_of_heartbeats(topic)).entries("").flatten() {
        roster.hear(&entry.key.unwrap_or_default(), &entry.payload);
    }
    let alive =
        roster.heartbeats.iter().filter_map(|(key, it)| Some((agent_of_heartbeat(key)?, it)));
    let alive = BTreeMap::from_iter(alive);
    let (mut census, mut agents) = (Census::default(), Vec::new());
    let (files, mut changes) = (gossiper.topic(topic), Changes::new());
    let brief = Head::default().with(newest_change(&files));
    let whole = LazyCell::new(|| read_head(gossiper, topic).with(brief.newest.clone()));
    for message in gossiper.topic(reports).entries("").flatten() {
        // The topic may have this name by chance.
        let Ok(report) = serde_json::from_slice::<Report>(&message.payload) else { continue };
        let name = message.key.unwrap_or_default();
        let heartbeat = alive.get(&*name).copied();
        let needs_values = report.runs(heartbeat).is_some() || brief.newest.is_none();
        let head = if needs_values { &*whole } else { &brief };
        // A key that can't be read counts as removed.
        _ = look_up(&files, report.suspects().filter(|_| heartbeat.is_none()), &mut changes);
        let (state, _) = State::of(&report, heartbeat, head, &changes);
        census.add_agent(&name, &report.rollout, &state);
        let may_excuse = Census::may_excuse(&report.rollout, &state, head);
        agents.push((
            report.rollout.stage.unwrap_or_default(),
            state,
            may_excuse,
            report.rollout.restarts,
        ));
    }
    roster.departures.values().for_each(|it| census.add_departure(it, &whole));
    let kept =
        LazyCell::new(|| Archive::of(gossiper, topic).ledger().unwrap_or_default().revisions());
    for (stage, state, may_excuse, restarts) in agents {
        let state =
            if may_excuse && census.vouches(&stage, &whole, &kept) { State::Gone } else { state };
        let labels = format!("topic=\"{}\",stage=\"{}\"", escape(topic), escape(&stage));
        let stage = stages.entry(labels).or_default();
        stage
            .counts
            .iter_mut()
            .zip(STATES)
            .for_each(|(count, it)| *count += u64::from(it == state));
        stage.restarts = stage.restarts.max(restarts);
    }
}

/// Reads all values of a topic, unless the topic is unchanged since the last time.
fn read_head(gossiper: &Gossiper, name: &str) -> Head {
    let topic = gossiper.topic(name);
    let last = topic.newest(None).ok().and_then(|mut it| Some(it.next()?.ok()?.id));
    let edition = (last, topic.keys("", "").count());
    if let Some((_, head)) = lock(&HEADS).get(name).filter(|it| it.0 == edition) {
        return head.clone();
    }
    let files = Archive::of(gossiper, name).current();
    let head = files.map(|it| Head::of(&values(it))).unwrap_or_default();
    lock(&HEADS).insert(name.into(), (edition, head.clone()));
    head
}

fn escape(label: &str) -> String {
    label.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}
