//! Follows the other agents of a topic, for an agent with `--stage`.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::try_join_all;
use gossiperd_api::literal;
use gossiperd_api::rollout::report::{Report, topic_of_heartbeats, topic_of_reports};
use gossiperd_api::rollout::stage::{Peers, Roster};
use gossiperd_client::lock;
use gossiperd_client::view::{Options, Update, View};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::{Config, Failure};

/// Reports come in bursts, and the order of the stages is worked out at most this often.
const ORDER_PAUSE: Duration = Duration::from_millis(200);
/// Each earlier stage takes a connection. Behind more stages than these, the gate stays closed.
const STAGES_MAX: usize = 64;

pub(super) struct Others {
    name: String,
    stage: Option<String>,
    after: Option<String>,
    /// The roster, and what follows from it until it changes.
    known: Mutex<(Roster, Option<Arc<Peers>>)>,
    has_new_reports: Notify,
}

impl Others {
    pub(super) fn new(args: &Config) -> Self {
        let (name, stage, after) = (args.name.clone(), args.stage.clone(), args.after.clone());
        Self { name, stage, after, known: Mutex::default(), has_new_reports: Notify::new() }
    }

    pub(super) fn peers(&self) -> Arc<Peers> {
        let (roster, peers) = &mut *lock(&self.known);
        let derive =
            || roster.peers(&self.name, self.stage.as_deref(), self.after.as_deref()).into();
        peers.get_or_insert_with(derive).clone()
    }

    fn update(&self, change: impl FnOnce(&mut Roster)) {
        let (roster, peers) = &mut *lock(&self.known);
        change(roster);
        *peers = None;
    }

    /// It only returns if a node refuses the agent.
    pub(super) async fn follow(&self, args: &Config) -> Result<(), Failure> {
        if args.stage.is_none() {
            return pending().await;
        }
        let result = tokio::select! {
            result = self.follow_reports(args) => result,
            result = self.follow_earlier_stages(args) => result,
        };
        // Without its view, a heartbeat would never expire.
        self.update(|roster| {
            forget_heartbeats(roster);
            roster.has_reports = roster.has_reports.and(Some(false));
        });
        result.map_err(|error| format!("--stage needs to read the other agents: {error}").into())
    }

    async fn follow_reports(&self, args: &Config) -> Result<(), Failure> {
        let options = Options { has_tombstones: true, ..Options::default() };
        let mut view =
            View::open(&args.client, vec![literal(&topic_of_reports(&args.topic))], options)?;
        let mut is_live = false;
        loop {
            let update = view.next().await?;
            self.update(|roster| {
                match update {
                    Update::Set(entry) => {
                        let report = serde_json::from_slice::<Report>(&entry.value);
                        roster.reports.insert(entry.key.clone(), report.ok().map(|it| it.rollout));
                    }
                    Update::Damaged { key, .. } => _ = roster.reports.entry(key).or_default(),
                    // A cluster that has lost its data must not make a stage smaller.
                    Update::Removed(it) if !it.is_inferred => _ = roster.reports.remove(&it.key),
                    Update::Live => is_live = true,
                    _ => {}
                }
                roster.has_reports = is_live.then(|| view.is_caught_up()).or(roster.has_reports);
            });
            self.has_new_reports.notify_one();
        }
    }

    async fn follow_earlier_stages(&self, args: &Config) -> Result<(), Failure> {
        let awaited = || {
            let stages = lock(&self.known).0.awaited(args.after.as_deref());
            Vec::from_iter(stages.into_iter().map(|it| it.0).take(STAGES_MAX))
        };
        loop {
            let stages = awaited();
            let has_new_order = async {
                while awaited() == stages {
                    tokio::join!(self.has_new_reports.notified(), sleep(ORDER_PAUSE));
                }
            };
            tokio::select! {
                Err(error) = try_join_all(stages.iter().map(|it| self.follow_heartbeats(args, it))) => return Err(error),
                () = has_new_order => self.update(forget_heartbeats),
            }
        }
    }

    async fn follow_heartbeats(&self, args: &Config, stage: &str) -> Result<(), Failure> {
        let options = Options { prefix: format!("{stage}/"), ..Options::default() };
        let mut view =
            View::open(&args.client, vec![literal(&topic_of_heartbeats(&args.topic))], options)?;
        loop {
            let update = view.next().await?;
            self.update(|roster| {
                match update {
                    Update::Set(entry) => roster.hear(&entry.key, &entry.value),
                    Update::Removed(removal) => {
                        roster.heartbeats.remove(&removal.key);
                        roster.departures.remove(&removal.key);
                    }
                    Update::Live => _ = roster.has_heartbeats.insert(stage.into(), false),
                    _ => {}
                }
                if let Some(is_caught_up) = roster.has_heartbeats.get_mut(stage) {
                    *is_caught_up = view.is_caught_up();
                }
            });
        }
    }
}

fn forget_heartbeats(roster: &mut Roster) {
    (roster.heartbeats, roster.departures, roster.has_heartbeats) = Default::default();
}
