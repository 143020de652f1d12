//! The calls that read a clock, or sleep.

use nix::libc;

use super::Outcome;
use crate::clock::{MICROSECOND, MILLISECOND, SECOND};
use crate::halt::{Result, escape};
use crate::node::Node;
use crate::threads::Event;
use crate::tracee::Call;

/// The first and the longest sleep of Go's monitor thread; see `sysmon` in Go's runtime/proc.go.
const GO_MONITOR_FIRST: u64 = 20 * MICROSECOND;
const GO_MONITOR_MAX: u64 = 10 * MILLISECOND;
/// The monitor takes the CPU from a blocked thread within this many rounds.
const GO_ROUNDS: u32 = 2;

impl Node {
    pub(super) fn clock_gettime(&mut self, call: Call) -> Result<Outcome> {
        let [id, result, ..] = call.args();
        if id as libc::clockid_t > libc::CLOCK_TAI {
            return Ok(Outcome::Pass);
        }
        let now = self.clock.read(id as libc::clockid_t);
        self.tracee.write_pair(result, [now / SECOND, now % SECOND])?;
        Ok(Outcome::Answer(0))
    }

    pub(super) fn gettimeofday(&mut self, call: Call) -> Result<Outcome> {
        let [result, zone, ..] = call.args();
        let now = self.clock.read(libc::CLOCK_REALTIME);
        if result != 0 {
            self.tracee.write_pair(result, [now / SECOND, now % SECOND / MICROSECOND])?;
        }
        if zone != 0 {
            self.tracee.write(zone, &[0; 8])?;
        }
        Ok(Outcome::Answer(0))
    }

    pub(super) fn time(&mut self, call: Call) -> Result<Outcome> {
        let [result, ..] = call.args();
        let seconds = self.clock.read(libc::CLOCK_REALTIME) / SECOND;
        if result != 0 {
            self.tracee.write(result, &seconds.to_le_bytes())?;
        }
        Ok(Outcome::Answer(seconds as i64))
    }

    pub(super) fn nanosleep(&mut self, call: Call) -> Result<Outcome> {
        let Some(span) = self.timespec(call.args()[0])? else { return Ok(Outcome::Pass) };
        if span == GO_MONITOR_FIRST && self.is_go()? {
            self.image.go_monitor.get_or_insert(call.thread);
        }
        if self.image.go_monitor != Some(call.thread) {
            return Ok(self.sleep(span));
        }
        // The monitor would wake up sixty times after each line. Instead, it has a few quick rounds
        // when it is roused, and then gets its longest sleep.
        self.image.go_rounds = self.image.go_rounds.saturating_add(1);
        let span = if self.image.go_rounds > GO_ROUNDS { GO_MONITOR_MAX } else { GO_MONITOR_FIRST };
        Ok(self.sleep(span))
    }

    /// A thread is about to wait for stdin. If it hasn't woken another thread, as with `GOMAXPROCS=1`,
    /// its goroutines can run only after the monitor has taken its CPU away.
    pub(super) fn rouse_go_monitor(&mut self) -> Result<()> {
        let Some(monitor) = self.image.go_monitor.filter(|&it| !self.threads.has_ready_except(it))
        else {
            return Ok(());
        };
        self.image.go_rounds = 0;
        self.threads.end_sleep(monitor)
    }

    pub(super) fn clock_nanosleep(&mut self, call: Call) -> Result<Outcome> {
        let [id, flags, time, ..] = call.args();
        let Some(time) = self.timespec(time)? else { return Ok(Outcome::Pass) };
        Ok(self.sleep(match flags as i32 & libc::TIMER_ABSTIME {
            0 => time,
            _ => self.clock.until(id as libc::clockid_t, time),
        }))
    }

    pub(super) fn sleep(&mut self, span: u64) -> Outcome {
        Outcome::Wait(Event::Nothing, self.clock.deadline(Some(span)))
    }

    /// The nanoseconds in a `timespec` of the node, or `None` for a null pointer. A time beyond 584
    /// years, as in `sleep(Duration::MAX)`, is cut to that.
    pub(super) fn timespec(&self, address: u64) -> Result<Option<u64>> {
        if address == 0 {
            return Ok(None);
        }
        let [seconds, nanoseconds] = self.tracee.read_pair(address)?;
        if (seconds as i64) < 0 || nanoseconds >= SECOND {
            return escape("waits with an invalid timeout");
        }
        Ok(Some(seconds.saturating_mul(SECOND).saturating_add(nanoseconds)))
    }
}
