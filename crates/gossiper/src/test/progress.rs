//! The progress of a run: a bar on a terminal, otherwise a line every few seconds.

use std::io::{IsTerminal as _, Write as _, stderr};
use std::time::{Duration, Instant};

use gossiper_lab::load::Workload;
use gossiper_lab::process::Report;
use gossiper_lab::run::{Phase, QUIET, Run, RunConfig};
use indicatif::{ProgressBar, ProgressStyle};

/// The time between two lines if there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The display.
pub(super) struct Progress {
    bar: Option<ProgressBar>,
    last_line: Instant,
    total: Duration,
    /// Names the run, if the command has several.
    label: Option<String>,
}

impl Progress {
    pub(super) fn new(config: &RunConfig) -> Self {
        let recovery =
            (config.workload == Workload::Broadcast).then(|| config.quiet.unwrap_or(QUIET));
        let total = config.time_limit + recovery.unwrap_or_default();
        let bar = stderr().is_terminal().then(|| {
            let bar = ProgressBar::new(total.as_millis() as u64);
            // The template is a valid constant.
            let style = ProgressStyle::with_template("{bar:30.cyan} {wide_msg}")
                .unwrap_or_else(|_| ProgressStyle::default_bar());
            bar.set_style(style.progress_chars("━╸─"));
            bar
        });
        Self { bar, last_line: Instant::now(), total, label: None }
    }

    pub(super) fn labelled(self, label: &str) -> Self {
        Self { label: Some(label.to_owned()), ..self }
    }

    pub(super) fn on(&mut self, report: &Report<'_>) {
        match report {
            Report::Tick(run, now) => self.tick(run, *now),
            Report::Say(text) => self.line(text),
            Report::Stderr(node, line) => self.line(&format!("{node}: {line}")),
        }
    }

    /// Removes the bar.
    pub(super) fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }

    fn tick(&mut self, run: &Run, now: gossiper_core::Instant) {
        let passed = run.main_since().map_or(Duration::ZERO, |start| now - start);
        if let Some(bar) = &self.bar {
            bar.set_position(passed.min(self.total).as_millis() as u64);
            bar.set_message(state(run, passed, self.label.as_deref()));
        } else if self.last_line.elapsed() >= LINE_INTERVAL {
            self.last_line = Instant::now();
            self.line(&state(run, passed, self.label.as_deref()));
        }
    }

    fn line(&self, text: &str) {
        let write = || drop(writeln!(stderr().lock(), "{text}"));
        match &self.bar {
            Some(bar) => bar.suspend(write),
            None => write(),
        }
    }
}

fn state(run: &Run, passed: Duration, label: Option<&str>) -> String {
    let phase = match run.phase() {
        Phase::SetUp => "starting nodes",
        Phase::Main => "load",
        Phase::Drain => "last operations",
        Phase::Quiet => "waiting for the nodes to recover",
        Phase::Final => "final reads",
        Phase::Over => "done",
    };
    if let Some(label) = label {
        return format!("{label}: {} s, {phase}", passed.as_secs());
    }
    let operations = run.history().operations().len();
    let messages = run.messages();
    let per_op = match operations {
        0 => String::new(),
        _ => format!(", {:.2} per operation", messages as f64 / operations as f64),
    };
    let s = passed.as_secs();
    format!("{s:>4} s  {phase}: {operations} operations, {messages} messages{per_op}")
}
