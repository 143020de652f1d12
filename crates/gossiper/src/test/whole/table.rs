//! The last screen of `--challenge 3`: a row for each challenge, and then one failure.

use std::fmt::Write as _;

use gossiper_lab::challenge::{Challenge, LimitOutcome, Partition};
use gossiper_lab::run::Results;
use gossiper_lab::text::counted;
use gossiper_lab::verdict::Verdict;

use crate::test::outcome::{RACES, excuse, figures};
use crate::test::session::{self, Played};
use crate::test::summary::{ROWS, colored, height};

/// The result of one run for one challenge.
pub(super) struct Finding {
    pub(super) challenge: Challenge,
    pub(super) partition: Option<Partition>,
    pub(super) results: Results,
    /// The index in [`Table::runs`].
    pub(super) run: usize,
}

/// The most urgent finding comes first.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Rank {
    Invalid,
    /// The worst figure, in percent of its limit. A node is probably meant for the challenge that it
    /// misses by less.
    Missed(u64),
    Undecided,
    Passed,
}

impl Finding {
    pub(super) fn rank(&self) -> Rank {
        let percent = |it: &LimitOutcome| Some((100.0 * it.measured? / it.limit) as u64);
        match (self.results.figures.valid, session::verdict(&self.results)) {
            (Verdict::Invalid, _) => Rank::Invalid,
            (_, Verdict::Invalid) => {
                Rank::Missed(self.limits().iter().filter_map(percent).max().unwrap_or(0))
            }
            (_, Verdict::Unknown) => Rank::Undecided,
            (_, Verdict::Valid) => Rank::Passed,
        }
    }

    fn limits(&self) -> &[LimitOutcome] {
        self.results.challenge.as_ref().map_or(&[], |it| &it.limits)
    }

    fn faults(&self) -> String {
        self.partition.map_or("without faults".into(), |it| format!("with {}", it.description()))
    }

    fn figures(&self) -> String {
        figures(self.limits())
    }
}

#[derive(Default)]
pub(super) struct Table {
    pub(super) runs: Vec<Played>,
    /// In the order of the runs.
    pub(super) findings: Vec<Finding>,
    /// Why the remaining runs didn't take place.
    pub(super) cut: Option<&'static str>,
}

impl Table {
    fn of(&self, challenge: Challenge) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(move |it| it.challenge == challenge)
    }

    pub(super) fn has_invalid_run(&self, challenge: Challenge) -> bool {
        self.of(challenge).any(|it| it.rank() == Rank::Invalid)
    }

    pub(super) fn is_passed(&self) -> bool {
        Challenge::ALL.into_iter().all(|it| self.row(it).0 == Verdict::Valid)
    }

    /// The finding that is shown in full.
    pub(super) fn failure(&self) -> Option<&Finding> {
        self.findings.iter().min_by_key(|it| it.rank()).filter(|it| it.rank() != Rank::Passed)
    }

    /// The finding that decides a challenge, unless the runs so far have passed and others are missing.
    fn deciding(&self, challenge: Challenge) -> Option<&Finding> {
        let is_complete = self.of(challenge).count() == runs_of(challenge);
        let decides = |finding: &&Finding| finding.rank() != Rank::Passed || is_complete;
        self.of(challenge).min_by_key(|finding| finding.rank()).filter(decides)
    }

    /// A line with a challenge's figures, if they were measured and its row has another reason.
    fn other_figures(&self, challenge: Challenge) -> Option<String> {
        let rank = self.deciding(challenge).map(Finding::rank);
        let is_in_row = matches!(rank, Some(Rank::Missed(_) | Rank::Passed));
        let figures = self.of(challenge).find(|finding| finding.partition.is_none())?.figures();
        (!is_in_row && !figures.is_empty()).then(|| format!("\n  for {challenge}: {figures}"))
    }

    /// A challenge's verdict, and a few words on its reason.
    fn row(&self, challenge: Challenge) -> (Verdict, String) {
        let Some(finding) = self.deciding(challenge) else {
            return (Verdict::Unknown, self.cut.unwrap_or_default().into());
        };
        let (results, faults) = (&finding.results, finding.faults());
        let nodes = counted(results.plan.nodes.len(), "node");
        let missing = results.incomplete.max(results.figures.set.lost) as usize;
        let reason = match finding.rank() {
            Rank::Invalid if results.phases_ms.last_reads.is_none() => {
                format!("the run ends early {faults}")
            }
            Rank::Invalid if missing > 0 => {
                format!("nodes lack {} {faults}", counted(missing, "value"))
            }
            Rank::Invalid => format!("the run is invalid {faults}"),
            Rank::Undecided => excuse(results, &self.runs[finding.run].files)
                .unwrap_or("too little happened to tell")
                .into(),
            Rank::Missed(_) => finding.figures(),
            Rank::Passed if runs_of(challenge) == 1 => nodes,
            Rank::Passed if finding.limits().is_empty() => format!("{nodes}, partitions"),
            Rank::Passed => format!("{nodes}, partitions; {}", finding.figures()),
        };
        (session::verdict(results), reason)
    }

    pub(super) fn text(&self, may_hide_races: bool) -> String {
        let rows = Challenge::ALL.map(|challenge| self.row(challenge));
        let first = |verdict| rows.iter().find(|row| row.0 == verdict);
        let outcome = match (first(Verdict::Invalid), first(Verdict::Unknown)) {
            (Some(_), _) => colored(Verdict::Invalid, "not passed"),
            (None, Some((_, why))) => {
                colored(Verdict::Unknown, &format!("undecided, because {why}"))
            }
            (None, None) => colored(Verdict::Valid, "passed"),
        };
        let mut text = format!("\nChallenge 3: {outcome}");
        let width = rows.iter().map(|row| word(row.0).len()).max().unwrap_or(0);
        for (challenge, (verdict, reason)) in Challenge::ALL.iter().zip(&rows) {
            let word = colored(*verdict, &format!("{:<width$}", word(*verdict)));
            let _ = write!(text, "\n  {challenge}  {word}  {reason}");
        }
        let figures: String = Challenge::ALL
            .into_iter()
            .filter_map(|challenge| self.other_figures(challenge))
            .collect();
        if !figures.is_empty() {
            let _ = write!(text, "\n  The run without faults has these figures:{figures}");
        }
        if let [.., (Verdict::Valid, _), (Verdict::Invalid, _)]
        | [.., (Verdict::Invalid, _), (Verdict::Valid, _)] = rows
        {
            text.push_str("\n  3d asks for speed, and 3e for fewer messages. People usually write two programs for them.");
        }
        // A program that passes 3d or 3e is finished, even if it fails the other part.
        let is_finished = matches!(rows, [.., (Verdict::Valid, _), _] | [.., (Verdict::Valid, _)]);
        let races =
            if may_hide_races && is_finished { format!("\n{RACES}") } else { String::new() };
        let Some(failure) = self.failure() else { return text + &races };
        let (run, results) = (&self.runs[failure.run], &failure.results);
        let verdict = session::verdict(results);
        let word = colored(verdict, word(verdict));
        let _ = write!(text, "\n\n{word} {}, {}", failure.challenge, failure.faults());
        let report = run.folder.path().join("report.html");
        let end =
            format!("\nrepeat  {}\nreport  {}{races}", results.plan.command, report.display());
        let room = ROWS.saturating_sub(height(text.trim_start()) + height(&end));
        format!("{text}\n{}\n{end}", run.files.failure(results, room))
    }
}

fn runs_of(challenge: Challenge) -> usize {
    match challenge {
        Challenge::SingleNode | Challenge::MultiNode => 1,
        Challenge::FaultTolerant => Partition::ALL.len(),
        Challenge::EfficientI | Challenge::EfficientII => 1 + Partition::ALL.len(),
    }
}

fn word(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Valid => "pass",
        Verdict::Invalid => "FAIL",
        Verdict::Unknown => "undecided",
    }
}
