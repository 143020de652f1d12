//! Lets the children run, which they do only while the host waits.

use std::fs::File;
use std::io::{self, Write as _};
use std::time::Duration;

use crate::testbed::os::{PIPES, Pipe, Started};

/// Names all pipes of all children after each wait.
#[derive(Debug)]
pub(crate) struct Poller {
    /// It takes a timeout in milliseconds. Waits are too frequent for a call in JSON.
    device: File,
    places: usize,
}

impl Poller {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { device: File::open("/dev/poll")?, places: 0 })
    }

    pub(crate) fn timeout_within(time: Duration) -> Duration {
        time
    }

    pub(crate) fn watch(&mut self, place: usize, _: &mut Started, _stdout: bool) -> io::Result<()> {
        self.places = self.places.max(place + 1);
        Ok(())
    }

    /// Returns once a child has run, or after this time.
    pub(crate) fn wait(
        &mut self,
        timeout: Duration,
    ) -> io::Result<impl Iterator<Item = (usize, Pipe)>> {
        self.device.write_all(&(timeout.as_secs_f64() * 1e3).to_le_bytes())?;
        self.device.sync_all()?;
        Ok((0..self.places).flat_map(|place| PIPES.map(|pipe| (place, pipe))))
    }
}
