//! The calls about the process itself: its ids, its CPUs, and the ends of its threads.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;

use memchr::memmem;
use nix::errno::Errno;
use nix::libc;
use nix::unistd::Pid;

use super::Outcome;
use crate::halt::{Result, escape};
use crate::node::Node;
use crate::tracee::{Call, failure};

/// Real ids are below 2^22, so a virtual id never names another process.
const VIRTUAL_ID_MIN: u32 = 100_000_000;
/// The type and the name of the ELF note with Go's build id. Go's tools look for it in the first 32 KiB.
const GO_NOTE: &[u8] = b"\x04\0\0\0Go\0\0";
const GO_NOTE_END: u64 = 32 << 10;

/// The ids that the node sees for its threads. They follow the seed, because Node.js seeds its random
/// numbers with the process id, and Rust prints the thread's id in a panic.
#[derive(Debug)]
pub(crate) struct Ids {
    /// The virtual id of each living thread.
    of_threads: BTreeMap<Pid, u32>,
    next: u32,
}

impl Ids {
    pub(crate) fn new(process: Pid, random: u32) -> Self {
        let first = VIRTUAL_ID_MIN + random % (8 * VIRTUAL_ID_MIN);
        Self { of_threads: BTreeMap::from([(process, first)]), next: first + 1 }
    }

    pub(crate) fn add(&mut self, thread: Pid) {
        self.of_threads.insert(thread, self.next);
        self.next += 1;
    }

    pub(super) fn count(&self) -> usize {
        self.of_threads.len()
    }

    pub(super) fn answer(&self, thread: Pid) -> Outcome {
        Outcome::Answer(self.of_threads[&thread].into())
    }

    /// The thread that an argument names. The C library also knows the real ids, from `clone`.
    pub(super) fn real(&self, argument: u64) -> Option<Pid> {
        let mut threads = self.of_threads.iter();
        let found = threads
            .find(|&(real, &id)| argument == u64::from(id) || argument == real.as_raw() as u64);
        found.map(|(&real, _)| real)
    }
}

impl Node {
    /// Runs a call whose first two arguments may be virtual ids.
    pub(super) fn with_real_ids(&mut self, mut call: Call) -> Result<Outcome> {
        for index in 0..2 {
            if let Some(real) = self.ids.real(call.args()[index]) {
                call = call.with_arg(index, real.as_raw() as u64);
            }
        }
        self.tracee.execute(call).map(Outcome::Answer)
    }

    /// `/proc` doesn't know a virtual id, and runs with the same seed would share a file named after one.
    pub(super) fn check_path(&mut self, address: u64) -> Result<Outcome> {
        let bytes = self.tracee.read_some(address, libc::PATH_MAX as usize);
        let path = bytes.split(|&byte| byte == 0).next().unwrap_or_default();
        let names = |id: &u32| memmem::find(path, id.to_string().as_bytes()).is_some();
        match self.ids.of_threads.values().any(names) {
            true => escape("uses its process id in the name of a file"),
            false => Ok(Outcome::Pass),
        }
    }

    /// The node sees as many CPUs as in real time, because programs size their pools by that number. Go
    /// sees at least two: with one, a handler would wait until the monitor takes the CPU from the reader.
    pub(super) fn sched_getaffinity(&mut self, call: Call) -> Result<Outcome> {
        let [_, length, result, ..] = call.args();
        let cpus = self.cpus.max(if self.is_go()? { 2 } else { 1 }) as usize;
        let mut mask = vec![0_u8; cpus.div_ceil(64) * 8];
        if (length as u32 as usize) < mask.len() {
            return Ok(Outcome::Answer(failure(Errno::EINVAL)));
        }
        (0..cpus).for_each(|cpu| mask[cpu / 8] |= 1 << (cpu % 8));
        self.tracee.write(result, &mask)?;
        Ok(Outcome::Answer(mask.len() as i64))
    }

    pub(super) fn is_go(&mut self) -> Result<bool> {
        if self.image.is_go.is_none() {
            let program = File::open(format!("/proc/{}/exe", self.tracee.id()))?;
            let mut head = Vec::new();
            program.take(GO_NOTE_END).read_to_end(&mut head)?;
            self.image.is_go = Some(memmem::find(&head, GO_NOTE).is_some());
        }
        Ok(self.image.is_go == Some(true))
    }

    pub(super) fn exit_thread(&mut self, call: Call) -> Result<Outcome> {
        // The kernel reports the end of the main thread only after all other threads have ended.
        if call.thread == self.tracee.id() && self.ids.count() > 1 {
            return escape("ends its main thread before its other threads");
        }
        self.tracee.finish(call.thread)?;
        self.ids.of_threads.remove(&call.thread);
        self.wake_changed_futexes()?;
        Ok(Outcome::Ended)
    }

    /// A wrapper such as `env` may replace itself by the node's program.
    pub(super) fn execve(&mut self, _: Call) -> Result<Outcome> {
        match self.ids.count() {
            1 => Ok(Outcome::Pass),
            _ => escape("starts another program"),
        }
    }
}
