//! The machine's clock, which gives changes their versions.

use std::time::UNIX_EPOCH;

use super::Metrics;

impl Metrics {
    /// Prometheus subtracts the time at which its scrape began, so call this before anything that waits.
    ///
    /// Nodes only learn each other's clocks along with messages, which is too late for a warning.
    pub(crate) fn clock(&mut self) {
        let seconds = format!("{:.3}", UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64());
        let help = "The time of day on this node's machine, in seconds since 1970.";
        self.figure("gauge", "gossiper_clock_seconds", help, seconds);
    }
}
