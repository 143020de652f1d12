//! The entry points: judges a program by all rules of a task, or by the rule of a saved failure.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::time::Instant;

use super::dialect::Shape;
use super::message::{Message, Node, Role};
use super::rerun::{Rerun, cause};
use super::run::Aim;
use super::search::Evidence;
use super::settings::Search;
use super::subject::Subject;
use super::trace::{self, Trace};
use super::verdicts::{self, Verdicts};
use super::{explain, generate, player, rules};
use crate::check::Options;
use crate::check::clock::Timekeeper;
use crate::check::files::{Log, RULES};
use crate::check::results::{News, Phase, Results};
use crate::diagnostic::Diagnostic;
use crate::task::Task;
use crate::testbed::{Error, Program};

impl Rerun {
    /// Judges a program by the broken rule, and writes the outcome to `out`. A rule that this rule
    /// takes for granted is also reported if it is broken. Of `search`, only the clock, the layout, and the callback
    /// for progress count.
    ///
    /// # Errors
    ///
    /// If a node can't be started, or escapes although `search` insists on virtual time.
    pub fn judge(
        &self,
        program: &crate::check::Program,
        options: &Options,
        Search { timing, progress, layout, .. }: Search<'_>,
        out: &mut dyn Write,
    ) -> Result<Results, Error> {
        let (task, rule, heading) = (self.task, self.rule(), Path::new(RULES));
        let search = Search {
            seed: self.seed,
            shrinks: false,
            // Advice is saved only by a strict check.
            is_strict: rules::of(task)[rule].is_advice(),
            rerun: Some(self),
            timing,
            progress,
            ..Search::default()
        };
        let (nodes, mut log) = (Timekeeper::new(&program.command, timing)?, Log::new(out));
        (log.progress, log.layout) = (progress, layout);
        let say = |line: &str| log.remark(heading, line);
        let verdicts = nodes.play(say, |program| task.search(program, options, search))?;
        let is_broken = |place: usize| verdicts.rules[place].error().is_some();
        let cause = cause(task, rule, &is_broken);
        for (place, (criterion, outcome)) in task.rules().zip(&verdicts.rules).enumerate() {
            if Some(place) == cause || place == rule && (cause.is_none() || is_broken(rule)) {
                log.add(heading, task.name(), criterion, outcome)?;
            }
        }
        let remark = format!(
            "Only the saved rule was judged, in {} time. To judge all rules, use --task {} instead \
             of --rerun.",
            nodes.clock().name(),
            task.name()
        );
        log.remark(heading, &remark)?;
        log.finish()
    }
}

impl Task {
    /// Searches for runs in which the program breaks the rules.
    pub(in crate::check) fn search(
        self,
        program: &Program,
        options: &Options,
        search: Search<'_>,
    ) -> Result<Verdicts, Error> {
        let started = Instant::now();
        let mut subject =
            Subject { is_strict: search.is_strict, ..Subject::new(self, program, options) };
        let mut evidence = Evidence::default();
        if self != Self::Rounds {
            (search.listener)(News::Phase(Phase::Probing));
            (search.progress)(&format!("{}: waiting for the first forwards", self.name()));
            let probe = player::observe(&subject, &generate::probe(self));
            subject.forwards = forwards(&probe.trace);
            if probe.is_slow || probe.breaches.values().any(|it| it.violation.ends_search) {
                evidence.add(&subject, search.seed, probe.into(), &|_, _| {});
            }
        }
        let aim = if search.fails_fast { Aim::FirstFailure } else { Aim::EveryRule };
        for seed in (0..search.seeds).map(|offset| search.seed.wrapping_add(offset)) {
            if evidence.broken.keys().any(|&rule| subject.fails_by(rule)) {
                break;
            }
            let say = |phase, what: &str| {
                (search.listener)(News::Phase(phase));
                verdicts::preview(&subject, None, search);
                (search.progress)(&format!("{}, seed {seed}: {what}", self.name()));
            };
            match search.rerun {
                Some(rerun) => rerun.gather(&subject, &mut evidence, &say),
                None => evidence.gather(&subject, seed, aim, &say),
            }
        }
        subject.take_error()?;
        verdicts::preview(&subject, Some(&evidence), search);
        let verdicts = Verdicts::new(&subject, evidence, search, started.elapsed());
        subject.take_error().map(|()| verdicts)
    }
}

/// Whether a program pushes different values to different peers. Fanout has no request of its own, so
/// this is the only sign that the task was started. Otherwise, returns a traceback, if any.
pub(in crate::check) fn probe_fanout(
    program: &Program,
    options: &Options,
) -> Result<Result<(), Option<Diagnostic>>, Error> {
    let task = Task::Fanout;
    let subject = Subject::new(task, program, options);
    let run = player::observe(&subject, &generate::probe(task));
    subject.take_error()?;
    let trace = &run.trace;
    let receivers =
        |known: &trace::Known| trace.all(&known.pushes).map(|it| it.to).collect::<BTreeSet<_>>();
    let choices: Vec<_> = trace.knowledge().map(|(_, _, known)| receivers(known)).collect();
    let chooses = choices
        .iter()
        .any(|one| choices.iter().any(|other| !one.is_subset(other) && !other.is_subset(one)));
    Ok(if chooses {
        Ok(())
    } else {
        Err(run.traceback.as_ref().map(|it| explain::traceback(program, it)))
    })
}

/// The shapes in which the nodes of a probe first pass on most values: to the next node of a line, or
/// to any peer without a tree.
pub(super) fn forwards(trace: &Trace) -> Vec<Shape> {
    let usual = |(&node, log): (&Node, &trace::NodeLog)| {
        let is_onward = |it: &&Message| trace.cluster.tree.is_none() || it.to == Node(node.0 + 1);
        let mut votes: BTreeMap<(bool, Shape), usize> = BTreeMap::new();
        for (&value, known) in &log.values {
            // A node without any other forward may call its forwards gossip. They carry only the new value.
            let gossip = trace.all(&log.gossip).filter(|it| *it.values == [value] && !it.is_timed);
            if let Some(first) = trace.all(&known.pushes).chain(gossip).find(is_onward) {
                *votes.entry((first.role == Role::Push, first.reading.shape)).or_default() += 1;
            }
        }
        votes.retain(|(is_push, _), votes| *is_push || *votes * 2 > log.values.len().max(2));
        let winner = votes.into_iter().max_by_key(|&((is_push, _), votes)| (is_push, votes));
        winner.map(|((_, shape), _)| shape)
    };
    trace.logs.iter().filter_map(usual).collect()
}
