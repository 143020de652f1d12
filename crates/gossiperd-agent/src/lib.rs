//! `gossiperd sync`: an agent that keeps a folder equal to a topic's keys.
//!
//! | job | file |
//! | --- | --- |
//! | follow the topic, and the other agents | `inbox.rs`, `peers.rs` |
//! | run a round, without I/O | `agent.rs` |
//! | do the I/O that a round asks for | `host.rs` |
//! | decide about each key | `plan.rs` |
//! | decide about stages and health | `stage.rs`, `agent/decision.rs` |
//! | change several files, or none | `folder.rs` |
//! | the system calls | `disk.rs`, `tree.rs`, `sync_group.rs`, `access.rs`, `hook.rs` |
//! | say what is applied | `reporter.rs` |
//! | have the cluster keep good revisions | `claims.rs` |
//! | try to break the rules | `simulation.rs` |
//!
//! This crate is internal to `gossiperd`. Its interface can change in any version.

#![allow(missing_docs, reason = "only the other crates of the daemon use these items")]

mod access;
mod agent;
mod claims;
mod config;
mod disk;
mod folder;
mod hook;
mod host;
mod inbox;
mod peers;
mod plan;
mod reporter;
#[cfg(test)]
mod seeds;
#[cfg(test)]
mod simulation;
mod stage;
mod sync_group;
mod tree;

use std::cell::Cell;
use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use gossiperd_api::Failure;
use gossiperd_client::note;
use gossiperd_process::signals::Stop;
use humantime::format_duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::agent::{Output, Status};
pub use self::config::Config;
use self::folder::Folder;
use self::host::Host;
use self::inbox::Inbox;
use self::peers::Others;
use self::reporter::{Outbox, Reporter};
pub use self::tree::check_name;
use self::tree::{Layout, Tree};

/// How long an agent waits after a node has refused it. Each attempt counts as a denied request there.
const REFUSAL_PAUSE: Duration = Duration::from_secs(5);
/// How often `--once` looks whether a node has answered.
const ONCE_POLL: Duration = Duration::from_millis(50);
/// Changes that never pause are applied after this many times `--gather`.
const GATHERS_MAX: u32 = 50;

/// `--once` has left files that a service can start with, but not all the newest ones.
#[derive(Debug)]
struct EarlierFiles(String);

impl fmt::Display for EarlierFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Error for EarlierFiles {}

pub fn has_earlier_files(error: &Failure) -> bool {
    error.is::<EarlierFiles>()
}

/// `gossiperd sync`. The future is boxed, because the body of an `async fn` is compiled in the crate that polls it.
pub fn sync(args: Config) -> LocalBoxFuture<'static, Result<(), Failure>> {
    Box::pin(run(args))
}

async fn run(args: Config) -> Result<(), Failure> {
    if args.after.is_some() && args.after == args.stage {
        return Err("a stage can't wait for itself: give --after the name of another one".into());
    }
    if args.once && args.health.is_some() && args.after.is_none() {
        note("--once doesn't run --health: add --after to get only files that a canary has run");
    }
    let stop = Stop::listen()?;
    let outbox = Outbox::default();
    let mut reporter = Reporter::new(&args, outbox.clone())?;
    let layout =
        Layout { folder: args.folder.clone(), state_dir: args.state_dir.clone(), mode: args.mode };
    let folder = Tree::open(layout)
        .and_then(|tree| Folder::open(Box::new(tree), &args.topic))
        .map_err(|error| format!("can't use the folder {}: {error}", args.folder.display()))?;
    let (inbox, others) = (Inbox::new(folder.meta().cluster.clone()), Arc::new(Others::new(&args)));
    let is_filled = Cell::new(!folder.meta().is_unfilled);
    let host = Host::start(&args, folder, others.clone(), outbox.clone())?;

    let driver = Driver { args: &args, host, inbox, others, is_filled };
    let report = async || reporter.run(&driver.inbox.has_reconnected).await;
    let result = tokio::select! {
        result = driver.persist(async || driver.inbox.follow(&args).await) => result,
        result = driver.persist(async || driver.others.follow(&args).await) => result,
        result = driver.once(), if args.once => result,
        result = driver.run(outbox.statuses), if !args.once => result,
        result = driver.persist(report), if !args.once => result,
        () = stop.signal() => if args.once { Err("interrupted".into()) } else { Ok(()) },
    };
    let last = driver.host.stop().await?;
    if !args.once {
        reporter.finish(last).await;
    }
    result
}

/// Starts each step of the agent.
struct Driver<'a> {
    args: &'a Config,
    host: Host,
    inbox: Inbox,
    others: Arc<Others>,
    is_filled: Cell<bool>,
}

impl Driver<'_> {
    /// Repeats work that ends when a node refuses the token, or a file with credentials is unusable. A service may
    /// depend on an agent that has files, and a trial may be under way, so such an agent doesn't exit.
    async fn persist(
        &self,
        mut work: impl AsyncFnMut() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut noted = String::new();
        loop {
            let (start, result) = (Instant::now(), work().await);
            let error = match result {
                Err(error) if self.is_filled.get() && !self.args.once => error.to_string(),
                result => return result,
            };
            if error != noted || start.elapsed() > REFUSAL_PAUSE {
                note(&format!(
                    "{error} (it keeps its files, reads --token-file and --ca-file again, and keeps trying)"
                ));
            }
            noted = error;
            sleep(REFUSAL_PAUSE).await;
        }
    }

    async fn run(&self, statuses: watch::Sender<Option<Status>>) -> Result<(), Failure> {
        loop {
            let Output { status, pause, grace, .. } = self.step().await?;
            statuses.send_replace(status);
            _ = tokio::join!(timeout(pause, self.inbox.has_news.notified()), sleep(grace));
            if !self.inbox.news.borrow().is_empty() {
                self.gather().await;
            }
        }
    }

    async fn gather(&self) {
        let gather = self.args.gather;
        let latest = Instant::now() + gather * GATHERS_MAX;
        while timeout(gather, self.inbox.has_news.notified()).await.is_ok()
            && Instant::now() < latest
        {}
    }

    async fn step(&self) -> Result<Output, Failure> {
        let (news, source) = (self.inbox.news.take(), self.inbox.source.borrow().clone());
        let output = self.host.step(news, source).await?;
        self.is_filled.set(output.is_filled);
        Ok(output)
    }

    /// `--once`. Only a node that has caught up can say that all files are in place.
    async fn once(&self) -> Result<(), Failure> {
        let (patience, topic) = (self.args.client.timeout, &self.args.topic);
        let is_informed =
            || self.inbox.source.borrow().is_caught_up && self.others.peers().is_complete();
        let (report, is_filled, is_loaded) = loop {
            let deadline = Instant::now() + patience;
            while !is_informed() {
                if Instant::now() >= deadline {
                    let time = format_duration(patience);
                    return Err(
                        format!("no node that has caught up has answered within {time}").into()
                    );
                }
                sleep(ONCE_POLL).await;
            }
            let output = self.step().await?;
            // The next agent doesn't know of the grace period.
            sleep(output.grace).await;
            match output.status {
                Some(Status { report, .. }) if !output.is_undecided => {
                    break (report, output.is_filled, output.is_loaded);
                }
                _ => sleep(output.pause).await,
            }
        };
        let failure = report.problem.as_ref().or(report.errors.first());
        match failure.or(report.rollout.held.as_ref()) {
            Some(reason) => {
                let text = format!("not all files are in place: {reason}");
                let is_usable = is_filled && is_loaded && report.problem.is_none();
                Err(if is_usable { EarlierFiles(text).into() } else { text.into() })
            }
            None if !is_filled => {
                Err(format!("there are no files: {topic:?} has no values").into())
            }
            None => Ok(()),
        }
    }
}
