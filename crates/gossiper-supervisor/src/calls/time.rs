//! The calls that read a clock, or sleep.

use nix::libc;

use super::Outcome;
use crate::clock::{MICROSECOND, SECOND};
use crate::halt::{Result, escape};
use crate::node::Node;
use crate::threads::Event;
use crate::tracee::Call;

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
        Ok(self.timespec(call.args()[0])?.map_or(Outcome::Pass, |span| self.sleep(span)))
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
