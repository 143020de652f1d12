//! Plays files of cases, and writes the outcomes.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::case::{Case, CaseFile};
use super::report::{Conclusion, Outcome, Summary};
use super::results::{Criterion, News, Results, Source, Start};
use super::standing::{Standing, Standings};
use super::{Options, Program, run};
use crate::diagnostic::{Diagnostic, text};
use crate::testbed::Clock;
use crate::testbed::Error;
use crate::text::counted;

/// Outside of a brief report, the lines below a heading are indented by this much.
const INDENT: usize = 8;
/// The heading of the rules.
pub(super) const RULES: &str = "The rules of the tasks";

/// Plays all cases of all files, and writes the outcomes and a summary to `out`.
pub fn run_files(
    files: &[CaseFile],
    program: &Program,
    options: &Options,
    out: &mut dyn Write,
) -> Result<Summary, Error> {
    let mut log = Log::new(out);
    for file in files {
        for (place, case) in log.choose(&file.cases, options) {
            if log.needs_init() {
                log.skip(1);
                continue;
            }
            let outcome = run::run(case, program, options)?;
            log.on_played(&outcome, options);
            log.add(&file.path, &case.task, Criterion::sample(place, case), &outcome)?;
        }
    }
    Ok(log.finish()?.summary)
}

/// Whether the filter selects one of these labels.
pub(super) fn is_chosen(labels: &[&String], options: &Options) -> bool {
    options.filter.as_ref().is_none_or(|filter| {
        labels.iter().any(|label| label.to_lowercase().contains(&filter.to_lowercase()))
    })
}

/// The arrangement of a report. The default lists every outcome in its order, for files and scripts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Layout {
    /// Whether only the first failure is described, and at the end, where a terminal leaves it in view. Every
    /// other failure then gets only its headline, a warning or a note only its name, and the skipped rules share a line.
    pub is_brief: bool,
    pub has_color: bool,
    /// Whether the cases and rules that pass are only counted.
    pub hides_passes: bool,
}

/// The output of a run.
pub(super) struct Log<'a> {
    out: &'a mut dyn Write,
    /// A callback that reports what the check is waiting for.
    pub(super) progress: &'a dyn Fn(&str),
    pub(super) listener: &'a dyn Fn(News<'_>),
    pub(super) layout: Layout,
    /// `None` unless the report ends with the standing of each task.
    pub(super) standings: Option<Standings>,
    /// The failure that a brief report describes at its end, with its title.
    first_failure: Option<(Diagnostic, String)>,
    /// Whether a brief report has left out a description.
    has_omitted: bool,
    /// The reason for each rule that a brief report has skipped.
    skipped_rules: Vec<String>,
    results: Results,
    started: Instant,
    /// The file that the last outcome belongs to.
    heading: Option<PathBuf>,
    /// The causes that were described.
    causes: BTreeSet<[String; 3]>,
    /// Whether the node has failed at `init`, so that no further case is played.
    needs_init: bool,
    /// Whether the node has treated `topology` like a request that it doesn't know.
    pub(super) lacks_topology: bool,
    /// A sentence for the end.
    note: Option<&'static str>,
}

impl<'a> Log<'a> {
    pub(super) fn new(out: &'a mut dyn Write) -> Self {
        Self {
            out,
            progress: &|_| {},
            listener: &|_| {},
            layout: Layout::default(),
            standings: None,
            first_failure: None,
            has_omitted: false,
            skipped_rules: Vec::new(),
            results: Results::default(),
            started: Instant::now(),
            heading: None,
            causes: BTreeSet::new(),
            needs_init: false,
            lacks_topology: false,
            note: None,
        }
    }

    /// Returns the cases that the filter selects, each with its place, and counts the others.
    pub(super) fn choose<'c>(
        &mut self,
        cases: &'c [Case],
        options: &Options,
    ) -> Vec<(usize, &'c Case)> {
        let chosen: Vec<_> = cases
            .iter()
            .enumerate()
            .filter(|(_, case)| is_chosen(&[&case.name, &case.task], options))
            .collect();
        self.results.summary.left_out += cases.len() - chosen.len();
        chosen
    }

    pub(super) fn on_played(&mut self, outcome: &Outcome, options: &Options) {
        self.needs_init |= options.quick && outcome.is_failure_of("init");
        if self.results.start != Start::Answered {
            self.results.start = outcome.start();
        }
    }

    pub(super) fn on_searched(&mut self, clock: Clock) {
        self.results.clock = clock;
    }

    pub(super) fn on_not_started(&mut self, unknown: &[String]) {
        self.results.unknown = unknown.to_vec();
    }

    /// Records that a search has given up, because the nodes keep requests waiting.
    pub(super) fn on_undecided(&mut self) {
        self.results.is_undecided = true;
        self.note("The check is undecided, because the nodes keep requests waiting.");
    }

    pub(super) fn rate(&mut self, task: &str, standing: Standing) {
        self.standings.iter_mut().for_each(|it| it.raise(task, standing));
    }

    pub(super) fn has_failed(&self) -> bool {
        self.results.summary.failed > 0
    }

    pub(super) fn needs_init(&self) -> bool {
        self.needs_init
    }

    /// Counts cases that aren't played.
    pub(super) fn skip(&mut self, cases: usize) {
        self.results.summary.skipped += cases;
    }

    pub(super) fn note(&mut self, note: &'static str) {
        self.note = Some(note);
    }

    /// Counts and writes the outcome of a case or a rule.
    pub(super) fn add(
        &mut self,
        path: &Path,
        task: &str,
        criterion: Criterion,
        outcome: &Outcome,
    ) -> Result<(), Error> {
        let name = &criterion.name;
        let ruling = outcome.ruling(criterion.clone());
        (self.listener)(News::Ruling(&ruling, outcome.diagnostic()));
        self.results.rulings.push(ruling);
        self.results.summary.add(path, name, outcome);
        if outcome.error().is_some() {
            self.rate(task, Standing::NotSolved);
        }
        if self.layout.hides_passes && matches!(outcome, Outcome::Pass { .. }) {
            return Ok(());
        }
        let title = if task.is_empty() { name.clone() } else { format!("{task}: {name}") };
        let failure = match outcome {
            Outcome::Pass { took } => {
                return self.line(path, &format!("  pass  {title} ({} ms)", took.as_millis()));
            }
            Outcome::Skip(reason) if self.layout.is_brief && criterion.source != Source::Sample => {
                self.skipped_rules.push(reason.clone());
                return Ok(());
            }
            Outcome::Skip(reason) => return self.line(path, &format!("  skip  {title}: {reason}")),
            Outcome::Fail(failure) => failure,
        };
        let diagnostic = &failure.diagnostic;
        let label = diagnostic.severity.label(self.layout.has_color);
        let early = failure.unreached.as_ref().map(|kind| format!(" (fails before its `{kind}`)"));
        let heading = format!("  {label}  {title}{}", early.unwrap_or_default());
        if self.layout.is_brief && self.first_failure.is_none() && outcome.error().is_some() {
            self.first_failure = Some((diagnostic.clone(), heading));
            return Ok(());
        }
        self.line(path, &heading)?;
        let is_known = outcome.cause().is_some_and(|cause| !self.causes.insert(cause));
        self.has_omitted |= self.layout.is_brief;
        match () {
            () if self.layout.is_brief && outcome.error().is_some() => {
                self.remark(path, &diagnostic.headline)
            }
            () if self.layout.is_brief => Ok(()),
            () if is_known => self.remark(path, &format!("{}, as above", failure.summary)),
            () => self.describe(diagnostic),
        }
    }

    pub(super) fn remark(&mut self, path: &Path, remark: &str) -> Result<(), Error> {
        self.line(path, &format!("{:INDENT$}{remark}", ""))
    }

    /// Writes a sentence about all outcomes above. A brief report doesn't indent it like the reason of the last one.
    pub(super) fn conclude(&mut self, path: &Path, remark: &str) -> Result<(), Error> {
        let indent = if self.layout.is_brief { text::INDENT } else { INDENT };
        self.line(path, &format!("{:indent$}{remark}", ""))
    }

    /// Shows a traceback that no failure shows.
    pub(super) fn crash(&mut self, path: &Path, crash: Option<&Diagnostic>) -> Result<(), Error> {
        let Some(crash) = crash else { return Ok(()) };
        (self.listener)(News::Crash(crash));
        self.write(path, |_| Ok(()))?;
        self.describe(crash)
    }

    fn describe(&mut self, diagnostic: &Diagnostic) -> Result<(), Error> {
        let Layout { is_brief, has_color, .. } = self.layout;
        let indent = if is_brief { text::INDENT } else { INDENT };
        for row in diagnostic.rows(is_brief) {
            let line = format!("{:indent$}{}", "", row.render(has_color));
            writeln!(self.out, "{}", line.trim_end()).map_err(cannot_write)?;
        }
        self.out.flush().map_err(cannot_write)
    }

    fn line(&mut self, path: &Path, line: &str) -> Result<(), Error> {
        self.write(path, |out| writeln!(out, "{line}"))
    }

    /// Skips a task with this many cases in one line.
    pub(super) fn skip_task(
        &mut self,
        path: &Path,
        task: &str,
        reason: &str,
        cases: usize,
    ) -> Result<(), Error> {
        self.skip(cases);
        reason.clone_into(&mut self.results.skipped);
        self.line(path, &format!("  skip  {task}: {reason}"))
    }

    fn write(
        &mut self,
        path: &Path,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), Error> {
        (self.progress)("");
        if self.heading.replace(path.to_owned()).is_none_or(|last| last != path) {
            writeln!(self.out, "{}", path.display()).map_err(cannot_write)?;
        }
        write(self.out).and_then(|()| self.out.flush()).map_err(cannot_write)
    }

    /// Writes the summary.
    pub(super) fn finish(mut self) -> Result<Results, Error> {
        (self.progress)("");
        self.results.summary.took = self.started.elapsed();
        if let Some(line) = skipped_line(&self.skipped_rules) {
            self.line(Path::new(RULES), &line)?;
        }
        if self.needs_init && self.results.summary.skipped > 0 {
            self.note("The other cases were skipped, because all of them start with `init`.");
        }
        if let Some(note) = self.note {
            note.clone_into(&mut self.results.skipped);
            writeln!(self.out, "\n{note}").map_err(cannot_write)?;
        }
        let standings = self.standings.take().unwrap_or_default();
        let (mut summary, rulings) = (self.results.summary.clone(), &self.results.rulings[..]);
        if self.has_omitted {
            let flag = "--show-all describes each failure, warning, and note above.";
            writeln!(self.out, "{:1$}{flag}", "", text::INDENT).map_err(cannot_write)?;
        }
        let end = match self.first_failure.take() {
            // Nothing but the counts may follow the failure, or its heading would scroll away.
            Some((diagnostic, heading)) => {
                summary.failures.clear();
                let counts = Conclusion(&summary, rulings).to_string();
                writeln!(self.out, "{standings}\n{heading}").map_err(cannot_write)?;
                self.describe(&diagnostic)?;
                format!("{}\n", counts.lines().next().unwrap_or_default())
            }
            None => format!("\n{}{standings}", Conclusion(&summary, rulings)),
        };
        self.out.write_all(end.as_bytes()).and_then(|()| self.out.flush()).map_err(cannot_write)?;
        Ok(self.results)
    }
}

/// One row for all skipped rules. It has their reason, if they have the same one and the row has room.
fn skipped_line(reasons: &[String]) -> Option<String> {
    let (first, rules) = (reasons.first()?, counted(reasons.len(), "rule"));
    let line = format!("  skip  {rules}: {first}");
    Some(match reasons.iter().all(|it| it == first) && line.chars().count() <= text::COLUMNS {
        true => line,
        false => format!("  skip  {rules}: not reached; --show-all says which, and why"),
    })
}

fn cannot_write(error: io::Error) -> Error {
    Error::System { what: "write the results", error }
}
