//! `gossiperd sync`: an agent that keeps a folder equal to a topic's keys.
//!
//! This file follows the topic, starts the rounds, and sends the reports. `agent.rs` runs a round,
//! `plan.rs` decides about each key, `folder.rs` has the transactions, and `tree.rs` the system calls.

mod agent;
mod folder;
mod hook;
mod plan;
pub(super) mod report;
mod tree;

use std::cell::RefCell;
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use reqwest::Method;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::agent::{Agent, News};
use self::folder::Folder;
use self::hook::Hooks;
use self::plan::{Change, Value};
use self::report::{Report, Stamp, topic_of_reports};
use super::change::Write;
use super::view::{Options, Update, View};
use super::{RETRY_PAUSE, warn_if_pattern};
use crate::cli::{ReachArgs, SyncArgs};
use crate::remote::Remote;
use crate::signals::Stop;
use crate::{Failure, note, system};

/// Without changes, the agent compares the folder with the topic this often. It is also the longest pause
/// between retries.
const ROUND_EVERY: Duration = Duration::from_secs(30);
/// Changes that never pause are applied after this many times `--gather`.
const GATHERS_MAX: u32 = 50;

/// Passes changes from the stream to the rounds, so that a slow hook doesn't stall the stream.
#[derive(Default)]
struct Inbox {
    news: RefCell<News>,
    has_news: Notify,
    /// The agent has a new connection, perhaps to a cluster that has lost its report.
    has_reconnected: Notify,
}

/// `gossiperd sync`.
pub(crate) async fn sync(args: SyncArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let stop = Stop::listen()?;
    let node = Remote::for_writes(&args.client)?;
    let reports_topic = topic_of_reports(&args.topic);
    let path = ["v1", "topics", &reports_topic, "keys", &args.name];
    _ = node.request(Method::PUT, &path).map_err(|error| format!("--name: {error}"))?;
    let options = Options { has_tombstones: true, ..Options::default() };
    let view = View::open(&args.client, vec![gossiper_net::literal(&args.topic)], options)?;

    let folder = Folder::open(&args.folder, &args.topic, args.mode)
        .map_err(|error| format!("can't use the folder {}: {error}", args.folder.display()))?;
    // Unchecked files are rolled back now, so services that read the folder can start.
    system::notify("READY=1");
    let place = format!("{}:{}", system::host_name(), args.folder.canonicalize()?.display());
    let reporter = Reporter { node, topic: reports_topic, name: &args.name, folder: place };
    let is_stopping = Arc::new(AtomicBool::new(false));
    let hooks = Hooks {
        check: args.check.clone(),
        reload: args.reload.clone(),
        timeout: args.hook_timeout,
        is_stopping: is_stopping.clone(),
    };
    let agent = Arc::new(Mutex::new(Agent::new(folder, hooks, args.take_over, args.gather)));

    let (inbox, (reports, reported)) = (Inbox::default(), watch::channel(None));
    let result = tokio::select! {
        result = follow(view, &inbox) => result,
        result = run_rounds(&agent, &inbox, args.gather, reports) => result,
        result = reporter.run(&inbox, reported) => result,
        () = stop.signal() => Ok(()),
    };
    // A round that is running rolls back, and then releases the agent.
    is_stopping.store(true, Ordering::Relaxed);
    spawn_blocking(move || drop(agent.lock())).await?;
    result
}

/// Puts the topic's changes into the inbox. A connection's first values go there together.
async fn follow(mut view: View, inbox: &Inbox) -> Result<(), Failure> {
    let (mut held, mut is_live) = (News::new(), false);
    loop {
        match view.next().await? {
            Update::Set(entry) | Update::Renewed(entry) => {
                let stamp = Stamp { id: Some(entry.id.to_string()), version: entry.version };
                let value = Some(Value::new(entry.value.clone()));
                held.insert(entry.key.clone(), Some(Change { stamp, value }));
            }
            // A lone node that has lost its data lacks every key, and has caught up.
            Update::Removed(removal) if removal.is_inferred => _ = held.insert(removal.key, None),
            Update::Removed(removal) => {
                let id = removal.id.map(|id| id.to_string());
                let stamp = Stamp { id, version: removal.version };
                held.insert(removal.key, Some(Change { stamp, value: None }));
            }
            Update::Restarted => {
                is_live = false;
                inbox.has_reconnected.notify_one();
            }
            Update::Live => is_live = true,
            _ => {}
        }
        if is_live {
            // Without a version, only a current node can vouch that a change is the newest.
            let is_ready = |change: &Option<Change>| {
                view.is_current() || change.as_ref().is_none_or(|it| it.stamp.version.is_some())
            };
            inbox.news.borrow_mut().extend(held.extract_if(.., |_, change| is_ready(change)));
            inbox.has_news.notify_one();
        }
    }
}

async fn run_rounds(
    agent: &Arc<Mutex<Agent>>,
    inbox: &Inbox,
    gather: Duration,
    reports: watch::Sender<Option<Report>>,
) -> Result<(), Failure> {
    inbox.has_news.notified().await;
    let mut retry_pause = RETRY_PAUSE;
    loop {
        let latest = Instant::now() + gather * GATHERS_MAX;
        while timeout(gather, inbox.has_news.notified()).await.is_ok() && Instant::now() < latest {}
        let (agent, news) = (agent.clone(), mem::take(&mut *inbox.news.borrow_mut()));
        let round = move || agent.lock().expect("a panic ends the command").round(news);
        let round = spawn_blocking(round).await?;
        if reports.borrow().as_ref() != Some(&round.report) {
            reports.send_replace(Some(round.report));
        }
        let pause = if round.wants_retry { retry_pause } else { ROUND_EVERY };
        retry_pause = if round.wants_retry { ROUND_EVERY.min(pause * 2) } else { RETRY_PAUSE };
        _ = timeout(pause, inbox.has_news.notified()).await;
        sleep_until(round.grace_until.into()).await;
    }
}

/// Keeps the agent's key in the topic of reports.
struct Reporter<'a> {
    node: Remote,
    topic: String,
    name: &'a str,
    folder: String,
}

impl Reporter<'_> {
    /// Sends the newest report until a node has it. The files stay current even if none takes it.
    async fn run(
        &self,
        inbox: &Inbox,
        mut reports: watch::Receiver<Option<Report>>,
    ) -> Result<(), Failure> {
        reports.changed().await?;
        // The token needn't be able to read the reports.
        _ = self.warn_of_namesake().await;
        loop {
            let mut noted = String::new();
            loop {
                let Some(report) = reports.borrow_and_update().clone() else { break };
                let Err(error) = self.send(report).await else { break };
                if noted != error.to_string() {
                    noted = error.to_string();
                    note(&format!("can't report, and tries again: {error}"));
                }
                sleep(RETRY_PAUSE).await;
            }
            tokio::select! {
                changed = reports.changed() => changed?,
                () = inbox.has_reconnected.notified() => {}
            }
        }
    }

    async fn warn_of_namesake(&self) -> Result<(), Failure> {
        let path = ["v1", "topics", &self.topic, "keys", self.name];
        let response = self.node.send(self.node.request(Method::GET, &path)?).await?;
        let Report { folder, .. } = serde_json::from_slice(&self.node.body(response).await?)?;
        if folder != self.folder {
            note(&format!(
                "the last report under this name is from {folder}. If that agent still runs, give \
                 one of them another --name: otherwise, they count as one"
            ));
        }
        Ok(())
    }

    async fn send(&self, report: Report) -> Result<(), Failure> {
        let body = serde_json::to_vec(&Report { folder: self.folder.clone(), ..report })?;
        let write =
            Write { value: Some(body), ..Write::new(&self.topic, self.name, ReachArgs::default()) };
        write.send(&self.node).await.map(drop)
    }
}
