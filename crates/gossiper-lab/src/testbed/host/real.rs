//! Lets real time pass: waits for the pipes of plain processes, and notices their ends.

use std::thread;
use std::time::Duration;

use gossiper_core::Instant;

use super::{Error, Host, Pipe, os, system};

/// A time that is too short for the poller is slept, but at most this long without checking the pipes.
const SLEEP_MAX: Duration = Duration::from_micros(250);
/// How often to check all processes, and how often while one has closed its stdout.
const REAP_INTERVAL: Duration = Duration::from_millis(100);
const CLOSED_INTERVAL: Duration = Duration::from_millis(2);
/// How long a node may run after closing its stdout.
const CLOSED_GRACE: Duration = Duration::from_secs(1);

impl Host {
    pub(super) fn wait_for_pipes(&mut self, until: Instant) -> Result<(), Error> {
        let left = match self.readable.is_empty() {
            true => until.min(self.next_reap) - self.now(),
            false => Duration::ZERO,
        };
        let timeout = os::Poller::timeout_within(left);
        for (place, pipe) in self.poller.wait(timeout).map_err(system("wait for pipes"))? {
            match pipe {
                _ if place >= self.slots.len() => false,
                Pipe::Stdin => self.writable.insert(place),
                Pipe::Stdout | Pipe::Stderr => self.readable.insert((place, pipe)),
            };
        }
        if self.readable.is_empty() && self.writable.is_empty() && timeout.is_zero() {
            thread::sleep(left.min(SLEEP_MAX));
        }
        let mut readable = std::mem::take(&mut self.readable);
        readable.retain(|&(place, pipe)| self.read(place, pipe));
        self.readable = readable;
        let now = self.now();
        if now >= self.next_reap {
            self.next_reap = now + REAP_INTERVAL;
            (0..self.slots.len()).for_each(|place| self.reap(place, now));
            let nodes = self.slots.iter().filter_map(|slot| slot.node.as_ref());
            self.strays.bury(nodes.map(|node| node.child.id()));
        }
        Ok(())
    }

    /// Reports a node that has ended, or has closed its stdout without ending.
    fn reap(&mut self, place: usize, now: Instant) {
        let Some(node) = &mut self.slots[place].node else { return };
        let status = match (node.child.ended(), node.closed) {
            (Some(_), closed) if self.is_raw && !(closed.is_some() && node.is_stderr_closed) => {
                // A child of the node, such as `tee` in a wrapper, may still pass on its output.
                return self.next_reap = now + CLOSED_INTERVAL;
            }
            (Some(status), _) => status,
            (None, Some(at)) if now >= at + CLOSED_GRACE && !self.is_raw => {
                "closed its stdout".into()
            }
            (None, Some(_)) => return self.next_reap = now + CLOSED_INTERVAL,
            (None, None) => return,
        };
        let exit = node.child.status();
        // Its children might continue to write.
        node.child.kill();
        self.drain(place, Pipe::Stderr);
        self.drain(place, Pipe::Stdout);
        self.slots[place].exit = exit;
        self.on_ended(place, status);
    }
}
