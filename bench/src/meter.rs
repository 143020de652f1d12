//! Reads the system's counters, and summarizes figures.

use std::time::Instant;
use std::{fmt, fs, process};

use crate::Result;

pub(crate) fn cpu_seconds(process: u32) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: f64 = fields.skip(11).take(2).filter_map(|field| field.parse::<f64>().ok()).sum();
    ticks / 100.0
}

/// Measures wall-clock and CPU seconds.
pub(crate) fn stopwatch() -> impl Fn() -> (f64, f64) {
    let (start, cpu) = (Instant::now(), cpu_seconds(process::id()));
    move || (start.elapsed().as_secs_f64(), cpu_seconds(process::id()) - cpu)
}

/// How much this process has written to disks. Files in memory don't count.
pub(crate) fn disk_bytes() -> f64 {
    let io = fs::read_to_string("/proc/self/io").unwrap_or_default();
    let written = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    written.and_then(|bytes| bytes.parse().ok()).unwrap_or(0.0)
}

pub(crate) fn peak_megabytes() -> Result<u64> {
    megabytes(process::id(), "VmHWM:")
}

/// The memory of a process, without the pages of its program.
pub(crate) fn resident_megabytes(process: u32) -> Result<u64> {
    megabytes(process, "RssAnon:")
}

fn megabytes(process: u32, field: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)).ok_or(field)?;
    Ok(line.trim_end_matches("kB").trim().parse::<u64>()? * 1_024 / 1_000_000)
}

/// One figure per round. It prints as the median, the lowest, and the highest.
pub(crate) struct Spread(Vec<f64>);

impl Spread {
    pub(crate) fn of(figures: impl IntoIterator<Item = f64>) -> Self {
        let mut figures = Vec::from_iter(figures);
        figures.sort_by(f64::total_cmp);
        Self(figures)
    }

    pub(crate) fn median(&self) -> f64 {
        self.0[self.0.len() / 2]
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (median, low, high) = (self.median(), self.0[0], self.0[self.0.len() - 1]);
        let digits = if median < 20.0 { 2 } else { 0 };
        f.pad(&format!("{median:.digits$} ({low:.digits$}-{high:.digits$})"))
    }
}
