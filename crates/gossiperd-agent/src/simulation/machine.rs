//! A machine: a real agent, the host that answers it, and a service that starts after the agent is ready.

use std::sync::Arc;
use std::time::Duration;

use gossiper_member::model::random::Random;
use gossiperd_api::rollout::Claim;
use gossiperd_api::rollout::report::Report;
use gossiperd_api::rollout::stage::{Heartbeat, Peers, Roster};

use super::checker::Checker;
use super::cluster::{Cluster, Shared};
use super::disk::Memory;
use super::facts::Evidence;
use super::{DEAD_AFTER, Files, HOOK_TIMEOUT, Judged, SOAK, STAGES, START_GRACE};
use crate::agent::{Agent, Hook, News, Notice, Reply, Request, Settings, Source, Status};
use crate::folder::Folder;

const EDITED: &str = "edited";

enum Service {
    /// It waits for the agent, and then until this time.
    Starting(Option<u64>),
    /// It has loaded these files at this time.
    Running(Files, u64),
    Failed,
}

/// Someone has deleted or edited a file of the agent. The service doesn't mind.
struct Tampering {
    key: String,
    original: String,
    /// An edited file is deleted at this time, as the agent advises.
    edited_until: Option<u64>,
}

struct Process {
    agent: Agent,
    started: u64,
    /// When the agent gets its next reply, and the hook that it waits for, with its start.
    due: u64,
    hook: Option<(Hook, u64)>,
    /// The last upload that it has got. There is none until it has reached a node.
    uploads: Option<usize>,
    peers: (Option<u64>, Arc<Peers>),
    /// The last heartbeat and claim that the process has sent.
    heartbeat: Option<Heartbeat>,
    claim: Option<Claim>,
    /// How many of its next questions no node answers.
    failures: u32,
}

pub(super) struct Machine {
    pub(super) name: String,
    pub(super) stage: usize,
    /// A replacement with another path leaves the heartbeat of its predecessor in place.
    pub(super) folder: usize,
    /// Until then, probes fail for reasons that have nothing to do with files.
    pub(super) outage_until: u64,
    /// The revisions that don't work on this machine, although their values are fine.
    pub(super) fails_with: Vec<Files>,
    /// Until then, the check fails with any files, as it does while names don't resolve.
    pub(super) no_dns_until: u64,
    /// Until then, its node hasn't caught up, and lacks the report under its name.
    pub(super) lags_until: u64,
    /// Its node says that it is isolated, and that it has once been current.
    pub(super) is_node_isolated: bool,
    /// A file that is `deadly` kills this machine once the service has run it this long, or with 0, during the reload.
    pub(super) dies_after: Option<u64>,
    /// The machine dies when it reloads this revision, although the values are fine.
    pub(super) dies_with: Option<Files>,
    /// When the machine has last booted, or will boot.
    pub(super) down_until: u64,
    random: Random,
    disk: Memory,
    service: Service,
    process: Option<Process>,
    /// Its node takes itself for current, which is the harder case for the gate.
    partition: Option<(Shared, u64)>,
    tampering: Option<Tampering>,
    checker: Checker,
}

fn has(files: &Files, kind: &str) -> bool {
    files.values().any(|it| it.starts_with(kind))
}

impl Machine {
    pub(super) fn new(name: String, stage: usize, random: Random) -> Self {
        let (outage_until, fails_with, process, down_until, partition) = Default::default();
        // This disk never fills up, and making the agent's reserve would take a fifth of a run.
        let disk = Memory::default();
        disk.contents().private.insert("reserve".into(), Vec::new());
        let (service, checker) = (Service::Starting(None), Checker::new(stage));
        Self {
            name,
            stage,
            outage_until,
            fails_with,
            random,
            disk,
            service,
            process,
            down_until,
            partition,
            tampering: None,
            no_dns_until: 0,
            dies_after: None,
            dies_with: None,
            folder: 0,
            lags_until: 0,
            is_node_isolated: false,
            checker,
        }
    }

    pub(super) fn runs(&self) -> Option<&Files> {
        if let Service::Running(files, _) = &self.service { Some(files) } else { None }
    }

    pub(super) fn evidence(&self) -> &Evidence {
        &self.checker.evidence
    }

    pub(super) fn is_dead(&self) -> bool {
        self.down_until == u64::MAX
    }

    /// The machine goes for good, without a word.
    pub(super) fn kill(&mut self, cluster: &mut Cluster) {
        cluster.trace(format_args!("{} dies", self.name));
        self.down_until = u64::MAX;
        self.fall_silent(cluster);
    }

    fn fall_silent(&self, Cluster { shared, .. }: &mut Cluster) {
        let Some(mut exposure) = self.evidence().exposure.clone() else { return };
        // A repeat doesn't speak for a machine that has gone on with its soak.
        let reported = shared.evidence.get(&self.name).filter(|it| it.files == exposure.files);
        exposure.upload = exposure.upload.max(reported.map_or(0, |it| it.seen));
        shared.holds.on_death(&self.name, exposure, shared.now + DEAD_AFTER);
    }

    fn is_killed_by(&self, hook: Hook, now: u64) -> bool {
        match (self.dies_after, hook, &self.service) {
            (Some(0), Hook::Reload, _) => has(&self.files(), "deadly"),
            (_, Hook::Reload, _) => self.dies_with.as_ref().is_some_and(|it| *it == self.files()),
            (Some(delay), Hook::Health, Service::Running(files, since)) => {
                has(files, "deadly") && now >= since + delay
            }
            _ => false,
        }
    }

    pub(super) fn crash(&mut self, cluster: &mut Cluster, until: u64, is_reboot: bool) {
        cluster.trace(format_args!(
            "{} {}",
            self.name,
            if is_reboot { "reboots" } else { "loses its agent" }
        ));
        if self.process.is_some() {
            self.fall_silent(cluster);
        }
        (self.process, self.down_until) = (None, until);
        if is_reboot || matches!(self.service, Service::Starting(_)) {
            self.service = Service::Starting(None);
        }
    }

    pub(super) fn partition(&mut self, cluster: &Cluster, until: u64) {
        cluster.trace(format_args!("{} is partitioned until {until}", self.name));
        self.partition.get_or_insert_with(|| (cluster.shared.clone(), 0)).1 = until;
    }

    /// Deletes a file, or edits it.
    pub(super) fn tamper(&mut self, cluster: &Cluster, key: &str, edited_until: Option<u64>) {
        let is_at_rest = self.tampering.is_none()
            && self.process.as_ref().is_none_or(|it| it.hook.is_none())
            && self.files() == self.checker.evidence.files;
        let files = &mut self.disk.contents().files;
        let Some(original) = files.get(key).filter(|_| is_at_rest).cloned() else { return };
        cluster.trace(format_args!(
            "{}: {key} is deleted, or edited until {edited_until:?}",
            self.name
        ));
        files.remove(key);
        files.extend(edited_until.map(|_| (key.into(), EDITED.into())));
        self.tampering = Some(Tampering { key: key.into(), original, edited_until });
    }

    fn shows(&self, it: &Tampering) -> bool {
        self.disk.contents().files.get(&it.key).is_none_or(|it| it == EDITED)
    }

    /// The folder's files are there to stay.
    fn end_tampering(&mut self) {
        self.tampering = self.tampering.take().filter(|it| self.shows(it));
    }

    /// The files that the agent has put into the folder.
    fn files(&self) -> Files {
        let mut files = self.disk.contents().files.clone();
        let tampering = self.tampering.iter().filter(|it| self.shows(it));
        files.extend(tampering.map(|it| (it.key.clone(), it.original.clone())));
        files
    }

    pub(super) fn heal(&mut self) {
        self.tampering.iter_mut().flat_map(|it| &mut it.edited_until).for_each(|it| *it = 0);
        (self.outage_until, self.fails_with, self.down_until, self.no_dns_until, self.dies_after) =
            Default::default();
        self.partition.iter_mut().for_each(|it| it.1 = 0);
    }

    /// The machine goes for good. Its agent has `--deregister`.
    pub(super) fn shut_down(mut self, cluster: &mut Cluster) {
        cluster.trace(format_args!("{} shuts down", self.name));
        let Some(mut process) = self.process.take() else { return };
        let (mut notices, _) =
            process.agent.handle(Duration::from_secs(cluster.now - process.started), Reply::Stop);
        let Some(Notice::Last(status)) = notices.pop().filter(|_| self.partition.is_none()) else {
            return self.fall_silent(cluster);
        };
        let shared = &mut cluster.shared;
        for departure in status.departures(&self.name) {
            shared.roster.hear(&departure.key(), &serde_json::to_vec(&departure).unwrap());
        }
        shared.roster.heartbeats.remove(&self.heartbeat_key());
        shared.behind_heartbeats.remove(&self.heartbeat_key());
        shared.remove_report(&self.name);
        shared.left.push(self.checker.evidence.clone());
        if let Some(report) = status.last_report() {
            shared.roster.reports.insert(self.name.clone(), Some(report.rollout.clone()));
            shared
                .evidence
                .insert(self.name.clone(), Evidence { stage: self.stage, ..Evidence::default() });
            cluster.reports.insert(self.name.clone(), Report { heartbeats: true, ..report });
        }
    }

    fn start(&mut self, now: u64) -> Process {
        let settings = Settings {
            hooks: vec![Hook::Check, Hook::Reload, Hook::Health],
            hook_timeout: Duration::from_secs(HOOK_TIMEOUT),
            deregister: true,
            name: self.name.clone(),
            stage: Some(STAGES[self.stage].into()),
            after: self.stage.checked_sub(1).map(|it| STAGES[it].into()),
            soak: Some(Duration::from_secs(SOAK)),
            health_every: Duration::from_secs(1),
            start_grace: Duration::from_secs(START_GRACE),
            ..Settings::default()
        };
        self.checker.on_start();
        let agent = Agent::new(Folder::open(Box::new(self.disk.clone()), "t").unwrap(), settings);
        let (hook, uploads, peers, heartbeat, claim) = Default::default();
        let failures = if self.random.chance(3) { 1 + self.random.below(2) } else { 0 };
        Process { agent, started: now, due: now, hook, uploads, peers, heartbeat, claim, failures }
    }

    pub(super) fn tick(&mut self, cluster: &mut Cluster) -> Judged {
        let now = cluster.now;
        let has_reconnected = self.partition.take_if(|it| it.1 <= now).is_some();
        self.partition.iter_mut().for_each(|it| it.0.expire(now));
        if let Some(it) = &mut self.tampering
            && it.edited_until.take_if(|until| *until <= now).is_some()
        {
            self.disk.contents().files.remove(&it.key);
        }
        if now < self.down_until {
            return Ok(());
        }
        let mut process = self.process.take().unwrap_or_else(|| self.start(now));
        if self.tampering.is_some() {
            self.checker.on_tampering(now);
        }
        if has_reconnected {
            (process.peers.0, process.heartbeat, process.claim) = Default::default();
        }
        if matches!(self.service, Service::Starting(Some(at)) if at <= now)
            && !matches!(process.hook, Some((Hook::Check, _)))
        {
            self.service = Service::Failed;
            self.load(now);
        }
        let judged = if process.due <= now { self.run(&mut process, cluster) } else { Ok(()) };
        // Heartbeats go on while a hook hangs.
        if self.partition.is_none() && process.heartbeat.is_some() {
            cluster.shared.expiries.insert(self.heartbeat_key(), now + DEAD_AFTER);
        }
        self.process = Some(process);
        judged.map_err(|error| format!("{error} ({} at {now})", self.name))
    }

    fn heartbeat_key(&self) -> String {
        format!("{}/{}/{}", STAGES[self.stage], self.name, self.folder)
    }

    /// Answers the agent until it has to wait.
    fn run(&mut self, process: &mut Process, cluster: &mut Cluster) -> Judged {
        let now = cluster.now;
        let mut reply = match process.hook.take() {
            Some((hook, start)) => self.finish(hook, start, cluster),
            None => self.news(process, cluster),
        };
        loop {
            let (notices, request) =
                process.agent.handle(Duration::from_secs(now - process.started), reply);
            notices.into_iter().for_each(|it| self.notice(it, cluster));
            let request = request.expect("only a stop ends an agent");
            let is_checking = matches!(request, Request::Run(Hook::Check));
            if !is_checking {
                self.end_tampering();
            }
            let shared = self.partition.as_ref().map_or(&cluster.shared, |it| &it.0);
            self.checker.on_folder(&self.files(), is_checking, shared, &mut cluster.facts)?;
            // The truth about a machine that dies now mustn't depend on its last report.
            if is_checking
                && self.partition.is_none()
                && let Some(it) = cluster.shared.evidence.get_mut(&self.name)
            {
                it.unsoaked.clone_from(&self.checker.evidence.unsoaked);
            }
            let shared = self.partition.as_ref().map_or(&cluster.shared, |it| &it.0);
            reply = match request {
                Request::Step(output) => {
                    process.due = now + output.grace.as_secs().max(1);
                    if let Some(status) = output.status.filter(|_| self.partition.is_none()) {
                        cluster.judge_undos(&self.name, &status.report)?;
                        self.publish(status, process, cluster);
                    }
                    return self.checker.on_step(self.partition.is_none(), cluster);
                }
                Request::Peers if now < self.lags_until && process.uploads.is_some() => {
                    let mut roster = Roster { has_reports: Some(false), ..shared.roster.clone() };
                    roster.reports.remove(&self.name);
                    self.checker.on_failed_request();
                    Reply::Peers(self.peers(&roster))
                }
                Request::Peers => {
                    if process.uploads.is_some() && process.peers.0 != Some(shared.edition) {
                        self.checker.on_peers(shared);
                        process.peers = (Some(shared.edition), self.peers(&shared.roster));
                    }
                    Reply::Peers(process.peers.1.clone())
                }
                Request::Run(hook) if self.is_killed_by(hook, now) => {
                    self.kill(cluster);
                    return Ok(());
                }
                Request::Run(hook) => {
                    let hangs = hook == Hook::Reload
                        && self.runs().is_some()
                        && has(&self.files(), "hangs");
                    if hangs || hook != Hook::Health && self.random.chance(4) {
                        (process.hook, process.due) =
                            (Some((hook, now)), now + if hangs { HOOK_TIMEOUT } else { 1 });
                        return Ok(());
                    }
                    self.finish(hook, now, cluster)
                }
                _ if self.partition.is_some() => Reply::Unanswered("timeout".into()),
                _ if process.failures > 0 => {
                    process.failures -= 1;
                    self.checker.on_failed_request();
                    Reply::Unanswered("503".into())
                }
                Request::History(key) => Reply::History(cluster.history(&key)),
                Request::Report(status) => {
                    self.publish(*status, process, cluster);
                    Reply::Report
                }
                Request::Record | Request::GoodRevisions => {
                    Reply::Record(cluster.record_of(STAGES[self.stage]))
                }
                Request::Files(revision) => Reply::Files(cluster.archive[&revision].clone()),
            };
        }
    }

    fn peers(&self, roster: &Roster) -> Arc<Peers> {
        let after = self.stage.checked_sub(1).map(|it| STAGES[it]);
        roster.peers(&self.name, Some(STAGES[self.stage]), after).into()
    }

    fn notice(&mut self, notice: Notice, cluster: &Cluster) {
        match notice {
            Notice::Log(text) => cluster.trace(format_args!("{}: {text}", self.name)),
            Notice::Ready => {
                cluster.trace(format_args!("{} is ready", self.name));
                self.checker.on_ready(cluster.now);
                if let Service::Starting(at) = &mut self.service {
                    *at = Some(cluster.now + u64::from(self.random.below(5)));
                }
            }
            Notice::Last(_) => unreachable!("nobody has stopped the agent"),
        }
    }

    /// An agent that starts during a partition reaches no node.
    fn news(&mut self, process: &mut Process, cluster: &Cluster) -> Reply {
        if self.partition.is_some() && process.uploads.is_none() {
            return Reply::Step(News::new(), Source::default());
        }
        let shared = self.partition.as_ref().map_or(&cluster.shared, |it| &it.0);
        let known = process.uploads.replace(shared.uploads).map(|it| it as u64 * 1_000);
        let news = shared.changes.iter().filter(|(_, it)| it.stamp.version > known);
        self.checker.on_news(shared, &cluster.facts);
        let release = shared.release.as_ref().map(|it| it.0.clone().into());
        let source = Source {
            has_values: true,
            is_caught_up: !self.is_node_isolated,
            has_stale_values: self.is_node_isolated,
            release,
            ..Source::default()
        };
        Reply::Step(news.map(|(key, it)| (key.clone(), Some(it.clone()))).collect(), source)
    }

    fn load(&mut self, now: u64) -> bool {
        let files = self.files();
        let works = !matches!(self.service, Service::Starting(_))
            && !has(&files, "hangs")
            && !has(&files, "refused");
        if works {
            self.service = Service::Running(files, now);
        }
        works
    }

    fn is_healthy(&self, now: u64) -> bool {
        let Service::Running(files, since) = &self.service else { return false };
        // One slow failure comes during the soak, and one after it.
        let delays = [("sick", 0), ("leaks", SOAK - 1), ("drips", 2 * SOAK)];
        now >= self.outage_until
            && !self.fails_with.contains(files)
            && !delays.iter().any(|(kind, delay)| now >= since + delay && has(files, kind))
    }

    fn finish(&mut self, hook: Hook, start: u64, cluster: &mut Cluster) -> Reply {
        let now = cluster.now;
        let passes = match hook {
            Hook::Check => !has(&self.files(), "rejected") && now >= self.no_dns_until,
            Hook::Reload => self.load(now),
            Hook::Health => self.is_healthy(now),
        };
        if hook == Hook::Check && passes {
            self.end_tampering();
        }
        let runs = if let Service::Running(files, _) = &self.service { Some(files) } else { None };
        match hook {
            Hook::Check => self.checker.on_check(&self.files(), passes, &mut cluster.facts),
            Hook::Reload => self.checker.on_reload(start, now, passes, &mut cluster.facts),
            Hook::Health => self.checker.on_probe(runs.filter(|_| passes), now, &mut cluster.facts),
        }
        if self.evidence().soaked_at == Some(now) {
            cluster.shared.holds.on_soak(&self.name, &self.checker.evidence.files);
        }
        let outcome = if passes { Ok(()) } else { Err(format!("{hook:?} has failed")) };
        Reply::Run(outcome, Duration::from_secs(now - start))
    }

    fn publish(&mut self, status: Status, process: &mut Process, cluster: &mut Cluster) {
        if process.claim != status.claim {
            process.claim.clone_from(&status.claim);
            status.claim.iter().for_each(|it| cluster.claim(it));
        }
        let shared = &mut cluster.shared;
        if process.heartbeat.as_ref().is_none_or(|sent| status.differs_from(sent)) {
            process.heartbeat = Some(status.heartbeat.clone());
            shared.roster.heartbeats.insert(self.heartbeat_key(), status.heartbeat);
            shared.edition += 1;
        }
        let rollout = &status.report.rollout;
        if shared.roster.reports.get(&self.name).and_then(Option::as_ref) != Some(rollout) {
            shared.roster.reports.insert(self.name.clone(), Some(rollout.clone()));
            shared.edition += 1;
        }
        cluster.reports.insert(self.name.clone(), Report { heartbeats: true, ..status.report });
        shared.evidence.insert(self.name.clone(), self.checker.evidence.clone());
        shared.behind_heartbeats.insert(self.heartbeat_key(), self.checker.evidence.clone());
        shared.holds.on_report(&self.name);
        if let Some(rollback) = self.checker.unreported.take() {
            shared.holds.on_failure(&self.name, rollback);
        }
    }
}
