//! Keeps an agent's report and its heartbeat in the cluster. The files stay current even if no node takes
//! them.

use std::time::Duration;

use gossiperd_api::Reach;
use gossiperd_api::rollout::report::{
    Report, key_of_heartbeat, topic_of_heartbeats, topic_of_reports,
};
use gossiperd_api::rollout::stage::{Heartbeat, Unproven, millis};
use gossiperd_client::agents::has_permission;
use gossiperd_client::remote::{Remote, refusal};
use gossiperd_client::write::Write;
use gossiperd_client::{RETRY_PAUSE, Target, note};
use gossiperd_process::service;
use reqwest::Method;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::agent::Status;
use super::claims::Claims;
use crate::{Config, Failure};

/// An agent sends this many heartbeats within `--dead-after`.
const BEATS: u32 = 3;
/// How long an agent that is stopping tries to remove its heartbeat.
const FAREWELL_TIME: Duration = Duration::from_secs(1);
/// The same for `--deregister`. The unit for systemd allows ten seconds for a stop.
const DEREGISTER_TIME: Duration = Duration::from_secs(5);
/// How long the failure of an agent that has left stays in the cluster. A tombstone stays as long.
const DEPARTURE_TTL: Duration = Duration::from_secs(366 * 24 * 60 * 60);

/// With `--deregister`, a report that holds nothing lasts this many times `--dead-after`, and is renewed halfway.
/// All agents with a stage read each renewal, so renewals must be rare.
const REPORT_TTL_FACTOR: u32 = 60;
/// How long a round waits for its report. A claim can delay the report by five seconds.
const STORE_TIME: Duration = Duration::from_secs(8);

/// Connects the rounds to the [`Reporter`].
#[derive(Clone, Default)]
pub(super) struct Outbox {
    pub(super) statuses: watch::Sender<Option<Status>>,
    /// The unproven changes in the report that a node has stored.
    stored: watch::Sender<Unproven>,
}

impl Outbox {
    /// The status that the reporter sends next. Until that is stored, no round may rely on the previous report.
    fn take(&self, statuses: &mut watch::Receiver<Option<Status>>) -> Option<Status> {
        let newest = statuses.borrow_and_update();
        if *self.stored.borrow() != newest.as_ref()?.report.rollout.unproven {
            self.stored.send_replace(Unproven::default());
        }
        newest.clone()
    }

    /// Returns once a node has a report with the unproven changes of this status.
    pub(super) async fn store(&self, status: Status) -> Result<(), Failure> {
        let (unproven, mut stored) =
            (status.report.rollout.unproven.clone(), self.stored.subscribe());
        self.statuses.send_if_modified(|last| {
            let is_new = last.as_ref().is_none_or(|it| it.report.rollout.unproven != unproven);
            if is_new {
                *last = Some(status);
            }
            is_new
        });
        timeout(STORE_TIME, stored.wait_for(|it| *it == unproven)).await??;
        Ok(())
    }
}

pub(super) struct Reporter<'a> {
    outbox: Outbox,
    /// When a report with a TTL must be written again.
    next_report: Option<Instant>,
    args: &'a Config,
    node: Remote,
    reports: String,
    heartbeats: String,
    /// `host:path`.
    folder: String,
    heartbeat_key: String,
    sent_report: Option<Report>,
    sent_heartbeat: Option<Heartbeat>,
    next_heartbeat: Instant,
    /// A node has refused a heartbeat, usually because the token is older than heartbeats.
    is_refused: bool,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(args: &'a Config, outbox: Outbox) -> Result<Self, Failure> {
        // This only checks the flags. Files can be repaired while the agent runs, so `run` reads those.
        let client = Target { token_file: None, ca_file: None, ..args.client.clone() };
        let (node, reports) = (Remote::for_writes(&client)?, topic_of_reports(&args.topic));
        let path = ["v1", "topics", &reports, "keys", &args.name];
        _ = node.request(Method::PUT, &path).map_err(|error| format!("--name: {error}"))?;
        // If there is no such folder, opening it says so.
        let path = args.folder.canonicalize().unwrap_or_default();
        let folder = format!("{}:{}", service::host_name(), path.display());
        Ok(Self {
            heartbeats: topic_of_heartbeats(&args.topic),
            heartbeat_key: key_of_heartbeat(args.stage.as_deref(), &args.name, &folder),
            sent_report: None,
            outbox,
            next_report: None,
            sent_heartbeat: None,
            next_heartbeat: Instant::now(),
            is_refused: false,
            args,
            node,
            reports,
            folder,
        })
    }

    /// It only returns if the credentials are unusable.
    pub(super) async fn run(&mut self, has_reconnected: &Notify) -> Result<(), Failure> {
        self.node = Remote::for_writes(&self.args.client)?;
        (self.sent_report, self.sent_heartbeat) = (None, None);
        let claims = Claims::new(self.args)?;
        tokio::select! {
            result = claims.run() => result,
            result = self.keep_reporting(&claims, has_reconnected) => result,
        }
    }

    async fn keep_reporting(
        &mut self,
        claims: &Claims<'_>,
        has_reconnected: &Notify,
    ) -> Result<(), Failure> {
        let mut statuses = self.outbox.statuses.subscribe();
        statuses.wait_for(Option::is_some).await?;
        // The token needn't be able to read the reports.
        _ = self.warn_of_namesake().await;
        let mut noted = String::new();
        loop {
            let Some(mut status) = self.outbox.take(&mut statuses) else { continue };
            // The heartbeat comes first, so that a new agent never looks dead.
            let beaten = self.beat(&status).await?;
            status.report.rollout.unkept = claims.make(status.claim.take()).await;
            if let Err(error) = self.report(status.report).await.and(beaten) {
                if noted != error.to_string() {
                    noted = error.to_string();
                    note(&format!("can't report, and tries again: {error}"));
                }
                sleep(RETRY_PAUSE).await;
                continue;
            }
            noted.clear();
            tokio::select! {
                changed = statuses.changed() => changed?,
                () = sleep_until(self.next_heartbeat), if !self.is_refused => {}
                () = has_reconnected.notified() => {
                    (self.sent_report, self.sent_heartbeat, self.is_refused) = (None, None, false);
                    claims.repeat();
                }
            }
        }
    }

    /// The outer error needs another token, and the inner one may pass.
    async fn beat(&mut self, status: &Status) -> Result<Result<(), Failure>, Failure> {
        let is_due = Instant::now() >= self.next_heartbeat
            || self.sent_heartbeat.as_ref().is_none_or(|sent| status.differs_from(sent));
        if self.is_refused || !is_due {
            return Ok(Ok(()));
        }
        let next = status.heartbeat_after(self.sent_heartbeat.as_ref());
        let heartbeat = Heartbeat { folder: self.folder.clone(), ..next.clone() };
        let (start, lifetime) = (Instant::now(), Some(self.args.dead_after));
        let write =
            Write { value: Some(serde_json::to_vec(&heartbeat)?), lifetime, ..self.heartbeat() };
        let is_denied = self.sent_heartbeat.is_none() && self.lacks_permission().await;
        let denial = || format!("the token lacks `write {}`", self.heartbeats).into();
        match if is_denied { Err(denial()) } else { write.send(&self.node).await } {
            Ok(_) => {
                self.sent_heartbeat = Some(next);
                self.next_heartbeat = start + self.args.dead_after / BEATS;
            }
            Err(error) if is_denied || self.is_hopeless(&error) => {
                if self.args.stage.is_some() {
                    return Err(format!("--stage needs to send heartbeats: {error}").into());
                }
                self.is_refused = true;
                note(&format!("sends no heartbeats, so nothing shows if this agent dies: {error}"));
            }
            Err(error) => return Ok(Err(error)),
        }
        Ok(Ok(()))
    }

    /// Denied requests count toward an alert, and tokens from before heartbeats are usual. So it asks first.
    async fn lacks_permission(&self) -> bool {
        matches!(has_permission(&self.node, "write", &self.heartbeats).await, Ok(false))
    }

    fn is_hopeless(&self, error: &Failure) -> bool {
        let path = ["v1", "topics", &self.heartbeats, "keys", &self.heartbeat_key];
        refusal(error).is_some_and(|status| matches!(status.as_u16(), 400 | 403))
            || self.node.request(Method::PUT, &path).is_err()
    }

    fn heartbeat(&self) -> Write<'_> {
        Write::new(&self.heartbeats, &self.heartbeat_key, Reach::default())
    }

    async fn report(&mut self, report: Report) -> Result<(), Failure> {
        let mut report =
            Report { folder: self.folder.clone(), heartbeats: !self.is_refused, ..report };
        if report.rollout.deregisters {
            report.rollout.dead_after_ms = millis(self.args.dead_after);
        }
        let (start, lifetime) = (Instant::now(), self.ttl_of(&report));
        if self.sent_report.as_ref() != Some(&report)
            || self.next_report.is_some_and(|at| at <= start)
        {
            // A write that fails may still have been stored.
            self.sent_report = None;
            let write = Write::new(&self.reports, &self.args.name, Reach::default());
            Write { value: Some(serde_json::to_vec(&report)?), lifetime, ..write }
                .send(&self.node)
                .await?;
            (self.sent_report, self.next_report) =
                (Some(report.clone()), lifetime.map(|ttl| start + ttl / 2));
        }
        self.outbox.stored.send_replace(report.rollout.unproven);
        Ok(())
    }

    /// A machine that is killed can't deregister, so its report has to go away by itself.
    fn ttl_of(&self, report: &Report) -> Option<Duration> {
        let brief = (self.args.dead_after * REPORT_TTL_FACTOR).min(DEPARTURE_TTL);
        let ttl = if report.is_dispensable() { brief } else { DEPARTURE_TTL };
        (report.rollout.deregisters && report.heartbeats).then_some(ttl)
    }

    async fn warn_of_namesake(&self) -> Result<(), Failure> {
        let path = ["v1", "topics", &self.reports, "keys", &self.args.name];
        let answer = self.node.send(self.node.request(Method::GET, &path)?).await?;
        let Report { folder, .. } = serde_json::from_slice(&answer.body)?;
        if folder != self.folder {
            note(&format!(
                "the last report under this name is from {folder}. If that agent still runs, give \
                 one of them another --name: otherwise, they count as one"
            ));
        }
        Ok(())
    }

    /// The report goes only after the cluster has the agent's failures. Returns a line for the log.
    async fn deregister(&mut self, last: Option<Status>) -> Result<&'static str, Failure> {
        let (name, reach) = (&self.args.name, Reach::default());
        let last = last.ok_or("no node has answered")?;
        for departure in last.departures(name) {
            let (key, value) = (departure.key(), Some(serde_json::to_vec(&departure)?));
            let write = Write::new(&self.heartbeats, &key, reach);
            Write { value, lifetime: Some(DEPARTURE_TTL), ..write }.send(&self.node).await?;
        }
        if let Some(report) = last.last_report() {
            self.report(report).await?;
            return Ok(
                "leaves its report, because an agent of this name has died with changes that are still unproven",
            );
        }
        Write::new(&self.reports, name, reach).send(&self.node).await.map(|_| "deregistered")
    }

    /// Ends the heartbeat, so that the agent's word doesn't outlast it.
    pub(super) async fn finish(mut self, last: Option<Status>) {
        if self.args.deregister {
            let outcome = timeout(DEREGISTER_TIME, self.deregister(last)).await;
            note(&match outcome.unwrap_or_else(|_| Err("no node has answered".into())) {
                Ok(line) => line.into(),
                Err(error) => format!(
                    "can't deregister: {error}. If this agent is gone for good: {}",
                    gossiperd_api::rollout::command(
                        "remove",
                        &[&self.reports, &self.args.name],
                        &[]
                    )
                ),
            });
        }
        if self.sent_heartbeat.is_some() {
            // A tombstone would stay for a year, and machines come and go.
            let (value, lifetime) = (Some(Vec::new()), Some(Duration::from_millis(1)));
            _ = timeout(
                FAREWELL_TIME,
                Write { value, lifetime, ..self.heartbeat() }.send(&self.node),
            )
            .await;
        }
    }
}
