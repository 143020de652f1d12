//! The processes of one hook, and the exit statuses of the agent's children.

use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};
use std::{fs, io, iter, thread};

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, kill_process_group, test_kill_process_group, wait, waitpid,
};

/// How long a process may take to die of SIGKILL. It only takes longer in a system call that hangs, as on a lost NFS server.
const DYING_TIME: Duration = Duration::from_secs(if cfg!(test) { 120 } else { 1 });
const DYING_POLL: Duration = Duration::from_millis(10);

/// Reaps the children that have ended. As a container's first process, the agent inherits each process whose parent has ended,
/// such as a daemon that a reload has started. Nobody else would reap those.
///
/// Only the thread that runs the hooks may call this, or a hook's exit status would go to the wrong thread.
pub(super) fn reap_children() -> impl Iterator<Item = (Pid, ExitStatus)> {
    // The unit tests share a process, so each reaps only its own hooks.
    let next = || if cfg!(test) { None } else { wait(WaitOptions::NOHANG).ok().flatten() };
    iter::from_fn(next).map(|(pid, status)| (pid, ExitStatus::from_raw(status.as_raw())))
}

/// A hook's shell, and the process group that the shell leads.
#[cfg_attr(test, derive(Clone))]
pub(super) struct Group {
    leader: Pid,
    /// The shell's exit status, once it is reaped.
    status: Option<ExitStatus>,
}

impl Group {
    pub(super) fn led_by(shell: &Child) -> Self {
        Self { leader: Pid::from_child(shell), status: None }
    }

    /// The shell's exit status, if it has ended. This reaps all other children, too: a reload may wait until an old daemon is gone.
    pub(super) fn status(&mut self) -> io::Result<Option<ExitStatus>> {
        if self.status.is_none() {
            let ended = waitpid(Some(self.leader), WaitOptions::NOHANG)?;
            self.status = ended.map(|(_, status)| ExitStatus::from_raw(status.as_raw()));
        }
        for (pid, status) in reap_children() {
            if pid == self.leader {
                self.status.get_or_insert(status);
            }
        }
        Ok(self.status)
    }

    /// The signal doesn't reach the processes of other users, such as those that `sudo` has started.
    pub(super) fn kill(&self) {
        _ = kill_process_group(self.leader, Signal::KILL);
    }

    /// Gives the processes that [`Self::kill`] has reached a moment to die. Returns whether the whole group has ended.
    pub(super) fn outwait_dying(&mut self, is_stopping: impl Fn() -> bool) -> bool {
        let deadline = Instant::now() + DYING_TIME;
        while !self.has_ended() {
            // macOS gives the same error for a group of zombies.
            let is_out_of_reach = cfg!(target_os = "linux")
                && test_kill_process_group(self.leader) == Err(Errno::PERM);
            if is_out_of_reach || is_stopping() || Instant::now() >= deadline {
                return false;
            }
            thread::sleep(DYING_POLL);
        }
        true
    }

    /// Whether no process of the group runs anymore.
    pub(super) fn has_ended(&mut self) -> bool {
        // The status is an error if the wait for another hook has reaped this shell.
        let shell_runs = matches!(self.status(), Ok(None));
        !shell_runs
            && (test_kill_process_group(self.leader) == Err(Errno::SRCH) || self.has_only_zombies())
    }

    /// Zombies stay in their group forever if the container's first process reaps nothing. Only Linux tells them apart;
    /// see proc_pid_stat(5).
    fn has_only_zombies(&self) -> bool {
        let group = self.leader.as_raw_nonzero().to_string();
        let is_zombie_member = |process: fs::DirEntry| {
            let stat = fs::read(process.path().join("stat")).ok()?;
            let after_name = stat.rsplit(|&byte| byte == b')').next()?;
            let mut fields = str::from_utf8(after_name).ok()?.split_whitespace();
            let (state, _parent, own_group) = (fields.next()?, fields.next()?, fields.next()?);
            (own_group == group).then_some(state == "Z")
        };
        let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
        let members = Vec::from_iter(processes.filter_map(is_zombie_member));
        !members.is_empty() && members.iter().all(|&is_zombie| is_zombie)
    }
}
