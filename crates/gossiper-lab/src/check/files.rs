//! Plays files of cases, and writes the outcomes.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::case::{Case, CaseFile};
use super::report::{Conclusion, Outcome, Summary};
use super::results::{Criterion, Results, Start};
use super::{Options, Program, run};
use crate::process::HostError;
use crate::testbed::Clock;

/// Plays all cases of all files, and writes the outcomes and a summary to `out`.
pub fn run_files(
    files: &[CaseFile],
    program: &Program,
    options: &Options,
    out: &mut dyn Write,
) -> Result<Summary, HostError> {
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

/// The output of a run.
pub(super) struct Log<'a> {
    out: &'a mut dyn Write,
    /// A callback that reports what the check is waiting for.
    pub(super) progress: &'a dyn Fn(&str),
    results: Results,
    started: Instant,
    /// The file that the last outcome belongs to.
    heading: Option<PathBuf>,
    /// The causes that were described.
    causes: BTreeSet<[String; 3]>,
    /// Whether the node has failed at `init`, so that no further case is played.
    needs_init: bool,
    /// A sentence for the end.
    note: Option<&'static str>,
}

impl<'a> Log<'a> {
    pub(super) fn new(out: &'a mut dyn Write) -> Self {
        Self {
            out,
            progress: &|_| {},
            results: Results::default(),
            started: Instant::now(),
            heading: None,
            causes: BTreeSet::new(),
            needs_init: false,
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
    ) -> Result<(), HostError> {
        let name = &criterion.name;
        self.results.rulings.push(outcome.ruling(criterion.clone()));
        self.results.summary.add(path, name, outcome);
        let is_known = outcome.cause().is_some_and(|cause| !self.causes.insert(cause));
        self.write(path, |out| outcome.write(task, name, is_known, out))
    }

    pub(super) fn remark(&mut self, path: &Path, remark: &str) -> Result<(), HostError> {
        self.write(path, |out| writeln!(out, "        {remark}"))
    }

    /// Skips a task with this many cases in one line.
    pub(super) fn skip_task(
        &mut self,
        path: &Path,
        task: &str,
        reason: &str,
        cases: usize,
    ) -> Result<(), HostError> {
        self.skip(cases);
        reason.clone_into(&mut self.results.skipped);
        self.write(path, |out| writeln!(out, "  skip  {task}: {reason}"))
    }

    fn write(
        &mut self,
        path: &Path,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), HostError> {
        (self.progress)("");
        if self.heading.replace(path.to_owned()).is_none_or(|last| last != path) {
            writeln!(self.out, "{}", path.display()).map_err(cannot_write)?;
        }
        write(self.out).and_then(|()| self.out.flush()).map_err(cannot_write)
    }

    /// Writes the summary.
    pub(super) fn finish(mut self) -> Result<Results, HostError> {
        (self.progress)("");
        self.results.summary.took = self.started.elapsed();
        if self.needs_init && self.results.summary.skipped > 0 {
            self.note("The other cases were skipped, because all of them start with `init`.");
        }
        if let Some(note) = self.note {
            note.clone_into(&mut self.results.skipped);
            writeln!(self.out, "\n{note}").map_err(cannot_write)?;
        }
        write!(self.out, "\n{}", Conclusion(&self.results.summary, &self.results.rulings))
            .and_then(|()| self.out.flush())
            .map_err(cannot_write)?;
        Ok(self.results)
    }
}

fn cannot_write(error: io::Error) -> HostError {
    HostError::System { what: "write the results", error }
}
