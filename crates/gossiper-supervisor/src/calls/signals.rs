//! Signals. A thread may signal itself, but a signal can't end another thread's emulated wait.

use std::{fs, io};

use nix::libc;
use nix::unistd::Pid;

use super::Outcome;
use crate::halt::{Result, escape};
use crate::node::Node;
use crate::tracee::Call;

const BETWEEN_THREADS: &str = "interrupts one of its threads with a signal";

impl Node {
    /// The kernel gives a signal for the process to the only thread that runs, which is the caller,
    /// unless the caller blocks that signal.
    pub(super) fn kill(&mut self, call: Call) -> Result<Outcome> {
        let [target, signal, ..] = call.args();
        if self.ids.real(target).is_none() {
            escape("sends a signal to another process")
        } else if self.ids.count() > 1 && is_in_mask(call.thread, "SigBlk:", signal as i32)? {
            escape(BETWEEN_THREADS)
        } else {
            self.with_real_ids(call)
        }
    }

    pub(super) fn kill_thread(&mut self, call: Call) -> Result<Outcome> {
        let index = usize::from(call.number() == libc::SYS_tgkill);
        let (target, signal) = (call.args()[index], call.args()[index + 1] as i32);
        if signal == 0 || self.ids.real(target) == Some(call.thread) {
            self.with_real_ids(call)
        } else if signal == libc::SIGURG && self.is_go()? {
            // Go asks a goroutine to yield. It has also set a flag, which the next function call sees.
            Ok(Outcome::Answer(0))
        } else {
            escape(BETWEEN_THREADS)
        }
    }

    /// Notes whether the node has a lasting handler for SIGSEGV. The filter passes the other signals.
    pub(super) fn sigaction(&mut self, call: Call) -> Result<Outcome> {
        let [_, action, ..] = call.args();
        if action != 0 {
            let [handler, flags] = self.tracee.read_pair(action)?;
            self.image.handles_faults =
                handler > libc::SIG_IGN as u64 && flags as i32 & libc::SA_RESETHAND == 0;
        }
        Ok(Outcome::Pass)
    }

    /// If `rdtsc` traps while SIGSEGV is blocked, the kernel removes the handler for that signal. A
    /// later fault would then kill a node that survives in real time.
    pub(crate) fn has_lost_fault_handler(&self, thread: Pid) -> Result<bool> {
        Ok(self.image.handles_faults && !is_in_mask(thread, "SigCgt:", libc::SIGSEGV)?)
    }
}

/// Whether a mask in a thread's `status` has a signal; see proc(5).
fn is_in_mask(thread: Pid, label: &str, signal: i32) -> io::Result<bool> {
    let status = fs::read(format!("/proc/{thread}/status"))?;
    let mask = String::from_utf8_lossy(&status)
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix(label)?.trim(), 16).ok())
        .ok_or_else(|| io::Error::other("/proc shows no masks of signals"))?;
    Ok((1..=64).contains(&signal) && mask & (1 << (signal - 1)) != 0)
}
