//! Checks a program that grows task by task: first the samples of a task, then its rules.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use super::case::{Case, CaseFile, Outgoing, Step};
use super::files::{Log, RULES, is_chosen};
use super::json::Json;
use super::language::Language;
use super::pattern::Pattern;
use super::report::{Failure, Outcome};
use super::request::Request;
use super::results::{Criterion, News, Phase, Results, Source};
use super::standing::{Standing, Standings};
use super::tasks::settings::Search;
use super::tasks::{basic, judge};
use super::unknown::Optional;
use super::{Options, Program, Timekeeper, pipe, run, sample};
use crate::diagnostic::{Diagnostic, Severity};
use crate::task::Task;
use crate::testbed::{Error, as_typed, os};
use crate::text;

/// Requests that two tasks need. A node that knows one has started neither for certain, and a node
/// that doesn't know it can still pass the other tasks.
const SHARED: [&str; 2] = ["topology", "gossip_sync"];

/// The only request of a task that no sample sends. The outcome of this case is never reported.
const CHECK_ACKS: &str = r#"[{
    "task": "failure", "name": "The node knows check_acks", "strict": true,
    "steps": [
        {"send": {"src": "c0", "dest": "n1", "body": {"type": "init", "node_id": "n1", "node_ids": ["n1"], "msg_id": 1}}},
        {"expect": {"src": "n1", "dest": "c0", "body": {"type": "init_ok", "in_reply_to": 1, "<more>": "<any>"}, "<more>": "<any>"}},
        {"send": {"src": "c1", "dest": "n1", "body": {"type": "check_acks", "msg_id": 2}}},
        {"expect": {"src": "n1", "dest": "c1", "body": {"type": "check_acks_ok", "timed_out": 0, "in_reply_to": 2, "<more>": "<any>"}, "<more>": "<any>"}}
    ]
}]"#;

/// The `task` of the built-in cases that every broadcast node must pass.
const ANY_NODE: &str = "any node";

/// Why fanout is skipped: without a traceback, and below one.
const NOT_STARTED: [&str; 2] = [
    "not started; the node doesn't choose peers",
    "not started, or stopped by the traceback above; this task sends no `topology`",
];
const NOT_SOLVED: [&str; 2] = [
    "not solved; the node chooses peers, but not by this task's rules",
    "not solved; see the traceback above",
];

/// The part of the course to check.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Scope {
    /// The only task; `None` means all that the program has started.
    pub task: Option<Task>,
    /// Whether to play the samples alone, without watching copies of the program.
    pub samples_only: bool,
}

/// Like [`run_files`](super::run_files), for a program that grows task by task.
///
/// A task counts as not started, and its cases as skipped, if the node treats the requests that only
/// this task has like any request that it doesn't know.
///
/// For each [`Task`] whose samples in `files` get answers, it then plays generated scenarios to copies of the program,
/// and checks what they send. Each rule of the task counts like a case.
pub fn run_tasks(
    files: &[CaseFile],
    program: &Program,
    options: &Options,
    scope: Scope,
    search: Search<'_>,
    out: &mut dyn Write,
) -> Result<Results, Error> {
    let nodes = &Timekeeper::new(&program.command, search.timing)?;
    let check = Check { program, nodes, options, scope, search, deafness: &OnceCell::new() };
    let mut log = Log::new(out);
    log.listener = search.listener;
    (log.progress, log.layout) = (search.progress, search.layout);
    let is_overview = search.published.is_some() && scope.task.is_none() && !scope.samples_only;
    log.standings = is_overview.then(Standings::default);
    let mut started = Vec::new();
    for file in files {
        for cases in file.cases.chunk_by(|one, next| one.task == next.task) {
            let name = &cases[0].task;
            if scope.task.is_some_and(|task| task.name() != name) {
                continue;
            }
            let chosen = log.choose(cases, options);
            let own = own_requests(files, name);
            let samples = play_samples(&file.path, &chosen, &own, check, &mut log)?;
            if is_overview && name == ANY_NODE && is_chosen(&[name], options) {
                spread(&file.path, check, &mut log)?;
            }
            if is_chosen(&[name], options) {
                log.rate(
                    name,
                    if log.needs_init() { Standing::NotSolved } else { Standing::NotStarted },
                );
            }
            let task = Task::ALL.into_iter().find(|task| task.name() == name);
            started.extend(task.filter(|_| is_chosen(&[name], options)).zip(samples));
        }
    }
    for (task, samples) in started {
        match samples {
            _ if scope.samples_only => {
                log.note(
                    "These were samples alone. They don't show what a node sends to its peers.",
                );
            }
            Samples::Answered => watch(task, check, &mut log)?,
            Samples::Blocked(reason) => {
                for rule in task.rules() {
                    log.add(Path::new(RULES), task.name(), rule, &Outcome::not_reached(reason))?;
                }
            }
        }
    }
    log.finish()
}

/// The program under test, and the settings of its check.
#[derive(Clone, Copy)]
struct Check<'a> {
    program: &'a Program,
    nodes: &'a Timekeeper,
    options: &'a Options,
    scope: Scope,
    search: Search<'a>,
    /// See [`Optional::deafness`].
    deafness: &'a OnceCell<Option<Duration>>,
}

/// Whether the results of a task's samples allow its search to run.
enum Samples {
    /// The node answers every request, rightly or not, so scenarios can be played.
    Answered,
    /// There is no search, for this reason.
    Blocked(&'static str),
}

/// Plays the samples of one task. Returns `None` if the task is skipped.
fn play_samples(
    path: &Path,
    cases: &[(usize, &Case)],
    own: &BTreeSet<String>,
    check: Check<'_>,
    log: &mut Log<'_>,
) -> Result<Option<Samples>, Error> {
    let Check { program, options, scope, search, .. } = check;
    let Some((_, Case { task, .. })) = cases.first() else { return Ok(None) };
    let requests = &own.iter().cloned().chain(SHARED.map(String::from)).collect();
    let optional = Optional { requests, deafness: check.deafness };
    let mut outcomes = Vec::new();
    for &(_, case) in cases {
        if log.needs_init() {
            log.skip(1);
            continue;
        }
        (log.listener)(News::Phase(Phase::Samples));
        (log.progress)(&format!("{}: waiting for the answers in \"{}\"", case.task, case.name));
        let mut outcome = run::play(case, program, options, optional, search.published.is_some())?;
        log.lacks_topology |= outcome.unknown_request().is_some_and(|it| it == "topology");
        // Maelstrom sends `topology` first, so these cases do too. A node that has no use for it plays them without.
        if own.is_empty()
            && outcome.unknown_request().is_some()
            && let Some(case) = without_topology(case)
        {
            outcome = run::play(&case, program, options, optional, search.published.is_some())?;
        }
        log.on_played(&outcome, options);
        outcomes.push((case, outcome));
    }
    let mut unknown: Vec<String> =
        outcomes.iter().filter_map(|(_, it)| it.unknown_request()).collect();
    unknown.dedup();
    let mut is_started = outcomes.iter().any(|(case, outcome)| shows_start(case, outcome, own));
    if !is_started && !unknown.is_empty() && task == Task::Failure.name() {
        is_started = knows_check_acks(check)?;
    }
    if !is_started && !own.is_empty() && !unknown.is_empty() && !log.needs_init() {
        let reason = format!("not started; {}", does_not_know(&unknown));
        log.on_not_started(&unknown);
        log.skip_task(path, task, &reason, outcomes.len())?;
        return Ok(None);
    }
    let has_failed = outcomes.iter().any(|(_, outcome)| outcome.error().is_some());
    let is_built_in = options.quick && !options.bytes && !program.takes_flags;
    if has_failed
        && is_built_in
        && is_guess(task, scope)
        && !log.needs_init()
        && let Err(traceback) = probe_fanout(path, check, log)?
    {
        skip_fanout(path, NOT_STARTED, traceback.as_ref(), outcomes.len(), log)?;
        return Ok(None);
    }
    let mut samples = (!outcomes.is_empty()).then_some(Samples::Answered);
    for (&(place, _), (case, outcome)) in cases.iter().zip(outcomes) {
        let mut outcome = match outcome.unknown_request() {
            Some(request) if !is_started => Outcome::Skip(does_not_know(&[request])),
            _ => outcome,
        };
        let published = search.published.filter(|_| scope.task.is_some()).unwrap_or_default();
        if matches!(outcome, Outcome::Skip(_)) {
            samples = None;
        } else if let Some(failure) = outcome.error() {
            if !has_answered(failure) || log.needs_init() {
                samples = Some(Samples::Blocked("a request of the samples gets no usable answer"));
            }
        } else if let Some(sample) = published.iter().filter(|it| it.task == *task).nth(place)
            && let Some(failure) = pipe::run(sample, program, options)?
        {
            outcome = Outcome::Fail(Box::new(failure));
        }
        if let Outcome::Fail(failure) = &mut outcome {
            if search.is_strict {
                failure.diagnostic.severity = Severity::Error;
            }
            if search.published.is_some() && !options.bytes {
                failure.diagnostic.next.rerun = Some(rerun(&case.task, true, check));
                failure.unreached = sample::unreached(case, failure);
                sample::explain(check.nodes, Language::of(&program.command), failure);
            }
        }
        if search.fails_fast && outcome.error().is_some() {
            samples = Some(Samples::Blocked("the check ended at the first failure"));
        }
        log.add(path, task, Criterion::sample(place, case), &outcome)?;
    }
    Ok(samples)
}

/// The command that checks a task's samples again, or all of its cases.
fn rerun(
    task: &str,
    is_sample: bool,
    Check { program, scope, search, options, .. }: Check<'_>,
) -> String {
    let mut words = vec!["gossiper check".to_owned()];
    words.extend(is_sample.then(|| "--samples".to_owned()));
    words.push(format!(
        "{} {}",
        if scope.task.is_some() { "--task" } else { "--filter" },
        os::quote(task)
    ));
    words.extend(search.is_strict.then(|| "--strict".to_owned()));
    if options.time_limit != Options::default().time_limit {
        words.push(format!("--time-limit {}ms", options.time_limit.as_millis()));
    }
    words.push(os::quote(&os::join_program(as_typed(&program.command))).to_string());
    words.join(" ")
}

/// Whether a case has failed only by the content of an answer.
fn has_answered(failure: &Failure) -> bool {
    failure.complaint.as_ref().is_some_and(|complaint| {
        let answer = complaint.answer.as_ref();
        answer.is_some_and(|it| {
            complaint.is_addressed && it.kind == format!("{}_ok", complaint.request)
        })
    })
}

/// The case without its `topology` and the answer to that, if it sends further requests.
fn without_topology(case: &Case) -> Option<Case> {
    let place =
        case.steps.iter().position(|step| sent_type(step).is_some_and(|it| it == "topology"))?;
    let rest = case.steps.get(place + 2..).filter(|rest| !rest.is_empty())?;
    Some(Case { steps: [&case.steps[..place], rest].concat(), ..case.clone() })
}

/// Whether the outcome of a case shows that the node knows one of a task's `own` requests.
fn shows_start(case: &Case, outcome: &Outcome, own: &BTreeSet<String>) -> bool {
    match outcome {
        Outcome::Skip(_) => false,
        _ if outcome.error().is_none() => sent_types(case).any(|kind| own.contains(&kind)),
        _ => {
            outcome.unknown_request().is_none()
                && outcome.request().is_some_and(|it| own.contains(&it))
        }
    }
}

fn knows_check_acks(check: Check<'_>) -> Result<bool, Error> {
    let Check { program, options, deafness, .. } = check;
    let file = CaseFile::parse(Path::new(RULES), CHECK_ACKS).expect("the built-in case is valid");
    let (case, own) = (&file.cases[0], BTreeSet::from(["check_acks".to_owned()]));
    let options = Options { bytes: false, ..options.clone() };
    let outcome = run::play(case, program, &options, Optional { requests: &own, deafness }, false)?;
    Ok(shows_start(case, &outcome, &own))
}

/// Fanout has no request of its own, and a node may have other reasons to draw peers. So unless the
/// user names that task, the check can only guess whether the node is meant to solve it.
fn is_guess(task: &str, scope: Scope) -> bool {
    task == Task::Fanout.name() && scope.task.is_none()
}

/// Gives three copies of the program a value, if a single copy works.
fn spread(path: &Path, check: Check<'_>, log: &mut Log<'_>) -> Result<(), Error> {
    if log.has_failed() {
        log.skip(1);
        return Ok(());
    }
    (log.progress)("any node: waiting for three nodes to spread a value");
    let has_topology = !log.lacks_topology;
    let say = |line: &str| log.remark(path, line);
    let command = rerun(ANY_NODE, false, check);
    let (outcome, traceback) = check
        .nodes
        .play(say, |program| basic::judge(program, check.options, has_topology, &command))?;
    log.crash(path, traceback.as_ref())?;
    log.add(path, ANY_NODE, basic::criterion(), &outcome)?;
    if outcome.error().is_none() && check.nodes.is_supervised() {
        log.remark(
            path,
            "The three nodes ran in virtual time; --real-time also tries races between threads",
        )?;
    }
    Ok(())
}

fn watch(task: Task, check: Check<'_>, log: &mut Log<'_>) -> Result<(), Error> {
    let Check { options, scope, mut search, .. } = check;
    let heading = Path::new(RULES);
    let is_guess = is_guess(task.name(), scope);
    if is_guess {
        (log.progress)("fanout: waiting to see whether the node chooses peers");
        if let Err(traceback) = probe_fanout(heading, check, log)? {
            return skip_fanout(heading, NOT_STARTED, traceback.as_ref(), 1, log);
        }
        search = Search { shrinks: false, fails_fast: true, folder: None, ..search };
    }
    let say = |line: &str| log.remark(heading, line);
    let verdicts = check.nodes.play(say, |program| task.search(program, options, search))?;
    log.on_searched(check.nodes.clock());
    if verdicts.is_slow {
        log.on_undecided();
    }
    let has_failed = verdicts.rules.iter().any(|it| it.error().is_some());
    if is_guess && has_failed {
        log.rate(task.name(), Standing::NotSolved);
        return skip_fanout(heading, NOT_SOLVED, verdicts.traceback.as_ref(), 1, log);
    }
    // A failure shows the traceback of its own run.
    if verdicts.rules.iter().filter_map(Outcome::diagnostic).all(|it| it.exception.is_none()) {
        log.crash(heading, verdicts.traceback.as_ref())?;
    }
    for (rule, outcome) in task.rules().zip(verdicts.rules) {
        let is_open = matches!(outcome, Outcome::Skip(_)) && rule.source == Source::Task;
        log.rate(task.name(), if is_open { Standing::Undecided } else { Standing::Solved });
        log.add(heading, task.name(), rule, &outcome)?;
    }
    (log.listener)(News::Searched(verdicts.extent));
    log.conclude(heading, &verdicts.remark)
}

/// See [`judge::probe_fanout`].
fn probe_fanout(
    path: &Path,
    check: Check<'_>,
    log: &mut Log<'_>,
) -> Result<Result<(), Option<Diagnostic>>, Error> {
    let say = |line: &str| log.remark(path, line);
    check.nodes.play(say, |program| judge::probe_fanout(program, check.options))
}

fn skip_fanout(
    path: &Path,
    reasons: [&str; 2],
    traceback: Option<&Diagnostic>,
    cases: usize,
    log: &mut Log<'_>,
) -> Result<(), Error> {
    log.crash(path, traceback)?;
    let reason = format!("{}. --task fanout says more", reasons[usize::from(traceback.is_some())]);
    log.skip_task(path, Task::Fanout.name(), &reason, cases)
}

fn does_not_know(requests: &[String]) -> String {
    let requests: Vec<String> = requests.iter().map(|kind| format!("`{kind}`")).collect();
    let requests: Vec<&str> = requests.iter().map(String::as_str).collect();
    format!("the node doesn't know {}", text::names(&requests))
}

/// The types of the requests that only this task has.
fn own_requests(files: &[CaseFile], task: &str) -> BTreeSet<String> {
    let cases = || files.iter().flat_map(|file| &file.cases);
    let others = cases().filter(|case| case.task != task).flat_map(sent_types);
    let others: BTreeSet<String> = others.chain(SHARED.map(String::from)).collect();
    let own = cases().filter(|case| case.task == task).flat_map(sent_types);
    own.filter(|kind| !others.contains(kind)).collect()
}

/// The types of the requests that a case sends.
fn sent_types(case: &Case) -> impl Iterator<Item = String> {
    case.steps.iter().filter_map(sent_type)
}

fn sent_type(step: &Step) -> Option<String> {
    match step {
        Step::Send(Outgoing::Template(message)) => match message.field("body")?.field("type")? {
            Pattern::Scalar(Json::Text(kind)) => Some(kind.plain.clone()),
            _ => None,
        },
        Step::Send(Outgoing::Bytes(line)) => Request::parse(line).map(|request| request.kind),
        _ => None,
    }
}
