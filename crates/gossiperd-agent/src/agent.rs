//! Brings the folder up to date, in rounds: roll back, plan, ask the gate, write, check, reload, report.
//!
//! Nothing here has I/O. `port.rs` says how a host drives it.

mod batches;
mod changes;
mod decision;
mod fallback;
mod missing;
mod newcomer;
mod past;
mod port;
mod presence;
mod revision;
mod rollout;
mod service;
mod status;
#[cfg(test)]
mod tests;
mod topic;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use std::{io, mem};

use gossiperd_api::rollout::report::{Cause, Report, STILL_RELOADING};
use gossiperd_api::rollout::stage::Rule;
use gossiperd_client::RETRY_PAUSE;

use self::batches::Batches;
use self::newcomer::Searches;
use self::port::Port;
pub(super) use self::port::{Agent, Hook, Notice, Reply, Request, StageRecord, Survivor};
use self::rollout::Rollout;
use self::service::{RETRIES_AT_START, Service};
pub(super) use self::status::Status;
use self::topic::Topic;
pub(super) use self::topic::{News, Source};
use super::folder::{Folder, Meta};

/// Without changes, the agent looks at the other agents and at its files this often.
const STEP_EVERY: Duration = Duration::from_secs(1);
/// After a long outage, a new machine would otherwise stay without files for another minute.
const HELD_PAUSE_MAX: Duration = Duration::from_secs(2);
/// Without a reason, the agent runs a round this often. It is also the longest pause between retries.
const ROUND_EVERY: Duration = Duration::from_secs(30);
/// How long a starting agent waits for a node before it is ready without one, and how often it looks.
const NODE_PATIENCE: Duration = Duration::from_secs(3);
const STEP_AT_START: Duration = Duration::from_millis(100);
const FOREIGN: &str = "the folder is from another cluster, so nothing changes: check --url, or \
                       replace its files with --take-over";

/// The flags of these names.
#[derive(Clone, Default)]
pub(super) struct Settings {
    /// The hooks that have a command.
    pub(super) hooks: Vec<Hook>,
    pub(super) hook_timeout: Duration,
    pub(super) take_over: bool,
    pub(super) gather: Duration,
    pub(super) check_retries: u32,
    pub(super) once: bool,
    pub(super) ready_when_filled: bool,
    pub(super) deregister: bool,
    pub(super) name: String,
    pub(super) stage: Option<String>,
    pub(super) after: Option<String>,
    pub(super) soak: Option<Duration>,
    pub(super) health_every: Duration,
    pub(super) start_grace: Duration,
}

impl Settings {
    /// The stage under which the cluster keeps the agent's revisions.
    fn stage(&self) -> &str {
        self.stage.as_deref().unwrap_or_default()
    }

    pub(super) fn has(&self, hook: Hook) -> bool {
        self.hooks.contains(&hook)
    }
}

/// The result of a step.
pub(super) struct Output {
    /// There is none until a node has sent the topic's values.
    pub(super) status: Option<Status>,
    /// The next step begins after at most `pause`, but not within `grace`.
    pub(super) pause: Duration,
    pub(super) grace: Duration,
    /// The report lacks a verdict that the agent will soon reach by itself.
    pub(super) is_undecided: bool,
    pub(super) is_filled: bool,
    /// No reload is due, or has failed.
    pub(super) is_loaded: bool,
}

/// A round's results for the keys that aren't applied.
#[derive(Default)]
struct Fates {
    errors: BTreeMap<String, String>,
    /// The causes of those errors, by their texts.
    causes: BTreeMap<String, Cause>,
    /// The keys without a verdict: they wait at the gate, or for a retry.
    pending: BTreeSet<String>,
    /// When `--check-retries` tries some of them again.
    retry_at: Option<Duration>,
    /// Something has failed that may work soon without any change.
    wants_retry: bool,
    /// That retry needs only a node's answer, the gate, the service's start, or a hook's end, so the pause is at most [`HELD_PAUSE_MAX`].
    is_held: bool,
}

/// How far an agent has started.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    AwaitsNode,
    /// The service doesn't read the folder yet. Only now does the agent try rejected values again by itself.
    FirstCheck,
    /// The agent stays here for the retries of that check, and with `--ready-when-filled`, until it has files.
    Checked,
    Ready,
}

/// The inside of an [`Agent`].
struct Rounds {
    service: Service,
    topic: Topic,
    batches: Batches,
    /// With `--stage` or `--health`, the agent applies only whole revisions.
    rollout: Option<Rollout>,
    searches: Searches,
    phase: Phase,
    /// The keys' part of the report, as of the last round with the topic's values.
    report: Option<Report>,
    /// The problems of the last round, which are on stderr already.
    noted: BTreeSet<String>,
    /// See [`Output::is_undecided`].
    is_undecided: bool,
    retry_pause: Duration,
    next_round: Duration,
    /// When to look for touched files, and when to read some in any case.
    next_look: Duration,
    next_reading: Duration,
}

impl Rounds {
    fn new(folder: Folder, settings: Settings, port: Port) -> Self {
        if settings.ready_when_filled && folder.meta().is_unfilled {
            port.note("the folder was never filled, so the agent is ready once it has its files");
        }
        let mut rounds = Self {
            batches: Batches::new(settings.gather),
            service: Service::new(folder, settings, port),
            topic: Topic::default(),
            rollout: None,
            searches: Searches::default(),
            phase: Phase::AwaitsNode,
            report: None,
            noted: BTreeSet::new(),
            is_undecided: false,
            retry_pause: RETRY_PAUSE,
            next_round: Duration::ZERO,
            next_look: Duration::ZERO,
            next_reading: ROUND_EVERY,
        };
        rounds.read_state();
        // This needs no node. A report can only follow once there is one.
        if let Some((key, error)) = rounds.service.apply_mode().pop_first() {
            rounds.service.port.note(format!("can't apply --mode to {key}: {error}"));
        }
        rounds
    }

    /// Forgets all that it has derived from the folder's state.
    fn read_state(&mut self) {
        self.topic.open_all(&self.service.folder);
        let peers = self.rollout.take().map(|it| it.peers).unwrap_or_default();
        (self.rollout, self.searches) =
            (Rollout::new(&mut self.service, peers), Searches::default());
    }

    async fn run(mut self) {
        let port = self.service.port.clone();
        let mut reply = port.reply().await;
        while let Reply::Step(news, source) = reply {
            self.step(news, source).await;
            reply = port.ask(Request::Step(Box::new(self.output()))).await;
        }
        // An agent that stops during its first round must be able to withdraw what it has announced.
        if !self.service.unproven.is_empty() {
            self.report.get_or_insert_default();
        }
        if let Some(status) = self.output().status {
            port.tell(Notice::Last(Box::new(status)));
        }
    }

    /// It does little unless a round is due.
    async fn step(&mut self, news: News, source: Source) {
        let mut is_due = !news.is_empty() || source != self.topic.source;
        self.topic.take(source, news, &self.service.folder);
        let mut is_informed = self.topic.source.is_caught_up;
        if let Some(rollout) = &mut self.rollout {
            // This comes first: only a machine that was healthy before a change rolls it back.
            if self.phase == Phase::Ready {
                is_due |= rollout.probe(&mut self.service).await;
            }
            if rollout.listen(&mut self.service).await && !is_due {
                is_due =
                    self.service.folder.meta().is_unfilled || rollout.has_gate_moved(&self.topic);
            }
            is_due |= rollout.take_name(&mut self.service);
            is_informed &= rollout.peers.is_complete();
        }
        let now = self.service.port.now();
        if self.phase == Phase::AwaitsNode && (is_informed || now >= NODE_PATIENCE) {
            (self.phase, is_due) = (Phase::FirstCheck, true);
        }
        if self.patrol(now) || is_due || now >= self.next_round {
            self.round().await;
        }
    }

    /// Opens the keys whose files may have been edited, and returns whether that calls for a round.
    fn patrol(&mut self, now: Duration) -> bool {
        if now < self.next_look {
            return false;
        }
        self.next_look = now + STEP_EVERY;
        let mut keys = self.service.folder.touched();
        if now >= self.next_reading {
            self.next_reading = now + ROUND_EVERY;
            keys.extend(self.service.folder.due_for_reading());
        }
        let is_due = !keys.is_empty() || !self.service.folder.is_in_place();
        self.topic.open.extend(keys);
        is_due
    }

    fn output(&self) -> Output {
        let Service { folder, settings, port, grace_until, .. } = &self.service;
        let awaits_node = self.phase == Phase::AwaitsNode;
        let status =
            |report| Status::new(report, self.rollout.as_ref(), &self.service, &self.topic);
        // A report would replace the one from which the agent may still learn its arrival, and what its name holds.
        let has_arrived =
            self.rollout.as_ref().is_some_and(|it| it.arrival(&self.service).is_some());
        let is_joining =
            !self.service.has_name() || awaits_node && settings.stage.is_some() && !has_arrived;
        Output {
            status: self.report.clone().filter(|_| !is_joining).map(status),
            pause: if awaits_node { STEP_AT_START } else { STEP_EVERY.min(settings.health_every) },
            grace: grace_until.saturating_sub(port.now()),
            is_undecided: self.is_undecided || awaits_node,
            is_filled: !folder.meta().is_unfilled,
            is_loaded: folder.meta().unloaded.is_empty(),
        }
    }

    async fn round(&mut self) {
        let mut fates = Fates::default();
        let mut outcome = self.apply(&mut fates).await;
        // The reload must come afterwards, because it may change a mode on purpose.
        let mode_errors = if outcome.is_ok() { self.service.apply_mode() } else { BTreeMap::new() };
        // The service may be waiting for the agent, and a reload may wait for the service.
        self.become_ready(&fates);
        if outcome.is_ok() {
            outcome = self.reload(&mut fates).await;
        }
        if let Some(rollout) = &mut self.rollout {
            outcome = outcome.and(rollout.conclude(&mut self.service, &self.topic));
            // The next round needs the space to note a reload or a failure, and to roll back.
            if outcome.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::StorageFull) {
                self.service.folder.release_reserve();
            }
        }
        if self.service.port.is_stopping() {
            return;
        }
        self.service.find_unproven(self.rollout.as_ref(), &self.topic);
        // Any other error of a key matters more.
        for (key, error) in mode_errors {
            fates.errors.entry(key).or_insert_with(|| format!("can't apply --mode: {error}"));
        }
        let problem = outcome.err().map(|error| format!("can't use the folder: {error}"));
        fates.wants_retry |= problem.is_some();
        let problem = problem.or(self.topic.source.is_foreign.then(|| FOREIGN.into()));
        self.write_report(&fates, problem.as_deref());

        let now = self.service.port.now();
        let pause = if fates.wants_retry { self.retry_pause } else { ROUND_EVERY };
        self.retry_pause = if fates.wants_retry { ROUND_EVERY.min(pause * 2) } else { RETRY_PAUSE };
        self.next_round = now + if fates.is_held { pause.min(HELD_PAUSE_MAX) } else { pause };
        let decision_at = fates.retry_at.into_iter().chain(self.topic.lost_at(now)).min();
        self.is_undecided = problem.is_none() && decision_at.is_some();
        if problem.is_none() {
            let rollout = self.rollout.as_ref().filter(|it| it.obstacle.is_none());
            let deadline = rollout.and_then(|it| it.trial.reload_deadline());
            let search_at = self.searches.again_at.filter(|at| *at > now);
            self.next_round = [decision_at, deadline, search_at]
                .into_iter()
                .flatten()
                .fold(self.next_round, Duration::min);
        }
    }

    fn write_report(&mut self, fates: &Fates, problem: Option<&str>) {
        let Service { folder, port, .. } = &self.service;
        let lost =
            if problem.is_some() { BTreeMap::new() } else { self.topic.lost(folder, port.now()) };
        let (changes, mut exceptions) = (&self.topic.changes, BTreeMap::new());
        let mut problems = BTreeSet::from_iter(problem.map(str::to_owned));
        if let Some(problem) = problem {
            exceptions.extend(changes.iter().map(|(key, it)| (&**key, Some((&it.stamp, problem)))));
        } else {
            let failed = fates.errors.iter().filter(|(key, _)| !fates.pending.contains(*key));
            let failed =
                failed.filter_map(|(key, error)| Some((key, &changes.get(key)?.stamp, error)));
            for (key, stamp, error) in
                failed.chain(lost.iter().map(|(key, it)| (key, &it.0, &it.1)))
            {
                problems.insert(format!("{key:?} isn't applied: {error}"));
                exceptions.insert(key, Some((stamp, error)));
            }
        }
        fates.pending.iter().for_each(|key| _ = exceptions.entry(key).or_default());
        // Each problem is said once, for as long as it lasts.
        problems
            .extend(self.rollout.iter().flat_map(|it| &it.held).map(|it| format!("held: {it}")));
        problems.extend(self.rollout.iter().flat_map(|it| it.obstacle.clone()));
        problems.difference(&self.noted).for_each(|problem| port.note(problem));
        self.noted = problems;
        if self.topic.source.has_values {
            let report = self.topic.tally.report(changes, &exceptions);
            let causes = report
                .errors
                .iter()
                .map(|it| fates.causes.get(it).copied().unwrap_or_default())
                .collect();
            self.report = Some(Report { causes, problem: problem.map(Into::into), ..report });
        }
    }

    async fn apply(&mut self, fates: &mut Fates) -> io::Result<()> {
        let is_usable = self.topic.source.has_values && !self.topic.source.is_foreign;
        if self.service.folder.follow_path()? {
            self.read_state();
        }
        self.service.folder.prepare()?;
        if is_usable && self.topic.source.cluster.is_foreign_to(&self.service.folder.meta().cluster)
        {
            self.service
                .port
                .note("the folder is from another cluster: --take-over replaces its files");
            self.service.folder.disown_cluster()?;
            self.read_state();
        }
        self.service.folder.inspect(&self.topic.open)?;
        match &mut self.rollout {
            Some(rollout) => rollout.roll_back(&mut self.service, &mut self.topic)?,
            // Nothing keeps these up to date without the flags.
            None => self.service.folder.save(Meta::forget_revisions)?,
        }
        if !is_usable {
            return Ok(());
        }
        self.topic.claim(&mut self.service.folder)?;
        if let Some(rollout) = &mut self.rollout {
            rollout.join(&mut self.service, &self.topic)?;
        }
        *fates = if self.service.folder.meta().is_unfilled {
            self.fill().await?
        } else {
            self.apply_newest().await?
        };
        let (Topic { open, changes, .. }, folder) = (&mut self.topic, &mut self.service.folder);
        folder.inspect(open)?;
        open.retain(|key| {
            let is_lost = !changes.contains_key(key) && folder.content(key).is_some();
            is_lost || fates.errors.contains_key(key) || fates.pending.contains(key)
        });
        Ok(())
    }

    fn become_ready(&mut self, fates: &Fates) {
        let Service { folder, settings, port, retries_until, starts_until, .. } = &mut self.service;
        if matches!(self.phase, Phase::AwaitsNode | Phase::Ready) || port.is_stopping() {
            return;
        }
        self.phase = Phase::Checked;
        // A new machine may have got earlier files, and each retry would put the rejected ones back for a moment.
        if !folder.meta().is_unfilled && !settings.once {
            retries_until.get_or_insert(port.now() + RETRIES_AT_START);
        }
        let awaits_files = settings.ready_when_filled && folder.meta().is_unfilled;
        if !awaits_files && (retries_until.is_none() || fates.retry_at.is_none()) {
            (self.phase, *retries_until) = (Phase::Ready, None);
            // A single sync runs before the service starts, as in an entrypoint, so its notification would stand for the service's.
            if !settings.once {
                port.tell(Notice::Ready);
            }
            *starts_until = port.now() + settings.start_grace;
            if let Some(rollout) = &mut self.rollout {
                rollout.trial.allow_start(*starts_until);
            }
        }
    }

    async fn reload(&mut self, fates: &mut Fates) -> io::Result<()> {
        let unloaded = self.service.folder.meta().unloaded.clone();
        // Only a machine that may have to go back needs to reload before a node has answered.
        if unloaded.is_empty() || !self.topic.source.has_values && self.rollout.is_none() {
            return Ok(());
        }
        if self.phase < Phase::Ready {
            fates.pending.extend(unloaded.into_iter().filter(|it| !fates.errors.contains_key(it)));
            return Ok(());
        }
        // After a rollback, a surviving reload says nothing about the files.
        let has_failed_with_these_files =
            self.rollout.as_ref().is_none_or(|it| it.trial.has_failed_reload());
        let run = match self.service.blocker_of(Hook::Reload) {
            None => self.service.reload().await?,
            // The reload keeps failing, which can end a trial.
            Some(Survivor { hook: Hook::Reload, error }) if has_failed_with_these_files => {
                fates.is_held = true;
                Some((Err(error), Duration::ZERO))
            }
            Some(_) => {
                let waiting =
                    Vec::from_iter(unloaded.iter().filter(|it| !fates.errors.contains_key(*it)));
                fates.retry(waiting.into_iter(), self.service.port.now() + RETRY_PAUSE);
                return Ok(());
            }
        };
        let Some((outcome, time)) = run else { return Ok(()) };
        let Service { port, settings, starts_until, is_starting, .. } = &mut self.service;
        let start = port.now().saturating_sub(time);
        let is_early =
            self.rollout.as_ref().map_or(start < *starts_until, |it| it.trial.is_starting(start));
        let is_pending =
            outcome.is_err() && is_early && !settings.once && Rule::ReloadAtStartIsPending.holds();
        let was_pending = mem::replace(is_starting, is_pending);
        fates.wants_retry |= outcome.is_err();
        if let Err(error) = &outcome
            && is_pending
        {
            if !was_pending {
                port.note(format!(
                    "{error} (the service may still be starting, so it tries again)"
                ));
            }
            fates.is_held = true;
            fates.pending.extend(unloaded.into_iter().filter(|it| !fates.errors.contains_key(it)));
        } else if let Err(error) = &outcome {
            let error = format!("{error}{STILL_RELOADING}");
            fates.causes.insert(error.clone(), Cause::Reloading);
            for key in unloaded {
                fates.errors.entry(key).or_insert_with(|| error.clone());
            }
        }
        if let Some(rollout) = &mut self.rollout {
            rollout.reloaded(&self.service, outcome, time);
        }
        Ok(())
    }
}
