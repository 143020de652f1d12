//! Runs `--check`, `--reload`, and `--health`. They get nothing from the topic: no arguments, variables, or input.

mod group;

use std::io::{self, Read as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{env, thread};

use gossiperd_api::private_keys::hide_private_keys;
use gossiperd_client::note;
use humantime::format_duration;

use self::group::{Group, reap_children};
use super::agent::{Hook, Survivor};

/// An error has this many bytes from the end of the output.
const OUTPUT_MAX: usize = 1_000;
/// How often the agent looks whether a hook has ended.
const POLL: Duration = Duration::from_millis(5);
/// How often it asks systemd whether a shutdown goes on.
const SHUTDOWN_POLL: Duration = Duration::from_millis(250);
/// How long it waits for the rest of a failed hook's output. A process that the hook has left behind can
/// keep the pipe open. The hooks of the unit tests leave none, so those tests get the whole output on a busy machine, too.
const OUTPUT_TIME: Duration = Duration::from_secs(if cfg!(test) { 120 } else { 1 });
/// A hook that the agent couldn't kill blocks other hooks for at most this long. Without a limit, one process that
/// hangs would keep the machine from all changes.
const SURVIVOR_PATIENCE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Hooks {
    pub(super) check: Option<String>,
    pub(super) reload: Option<String>,
    pub(super) health: Option<String>,
    pub(super) timeout: Duration,
    /// Kills the running hook, and fails all later ones.
    pub(super) is_stopping: Arc<AtomicBool>,
    /// There are at most two: a health command, and a check or a reload that has started beside it.
    pub(super) unkilled: Vec<Unkilled>,
}

/// The processes of a [`Survivor`].
pub(super) struct Unkilled {
    survivor: Survivor,
    group: Group,
    /// When hooks start again in any case.
    until: Instant,
}

impl Hooks {
    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    fn command(&self, hook: Hook) -> (&'static str, Option<&str>) {
        match hook {
            Hook::Check => ("check", self.check.as_deref()),
            Hook::Reload => ("reload", self.reload.as_deref()),
            Hook::Health => ("health", self.health.as_deref()),
        }
    }

    /// The hooks that have a command.
    pub(super) fn given(&self) -> Vec<Hook> {
        [Hook::Check, Hook::Reload, Hook::Health]
            .into_iter()
            .filter(|it| self.command(*it).1.is_some())
            .collect()
    }

    /// Reaps the children that have ended, and returns the hooks that still keep others from starting.
    pub(super) fn poll(&mut self, now: Instant) -> Vec<Survivor> {
        self.unkilled.retain_mut(|unkilled| !unkilled.group.has_ended());
        for _ in self.unkilled.extract_if(.., |unkilled| now >= unkilled.until) {
            note(
                "warning: the hook that couldn't be killed is still running, and further hooks now run beside it",
            );
        }
        reap_children().for_each(drop);
        self.unkilled.iter().map(|unkilled| unkilled.survivor.clone()).collect()
    }

    pub(super) fn run(&mut self, hook: Hook) -> Result<(), String> {
        let (name, command) = self.command(hook);
        let Some(command) = command else { return Ok(()) };
        let broken = |error| format!("{name}: can't run it: {error}");
        let failure = |reason: &str| format!("{name}: {}", reason.trim_end());
        let (mut group, output) = start(command).map_err(broken)?;
        match self.wait(&mut group).map_err(broken)? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => {
                let text = output.whole();
                return Err(failure(&if text.is_empty() { status.to_string() } else { text }));
            }
            None => {}
        }
        let has_ended = group.outwait_dying(|| self.is_stopping());
        let timeout = format_duration(self.timeout);
        if self.is_stopping() {
            Err(failure("interrupted"))
        } else if has_ended && output.wait_for_end() {
            Err(failure(&format!("killed after {timeout}\n{}", output.so_far())))
        } else if has_ended {
            // `setsid` and GNU `timeout` start a group of their own, which keeps the pipe open.
            Err(failure(&format!(
                "timed out after {timeout}: a process has left the hook's process group, and may still run\n{}",
                output.so_far()
            )))
        } else {
            let blocked = if hook == Hook::Health { "health commands" } else { "hooks" };
            let error = failure(&format!(
                "still running after {timeout}: the agent can't kill it, so further {blocked} wait for it, \
                 for up to {}\n{}",
                format_duration(SURVIVOR_PATIENCE),
                output.so_far()
            ));
            let (survivor, until) =
                (Survivor { hook, error: error.clone() }, Instant::now() + SURVIVOR_PATIENCE);
            self.unkilled.push(Unkilled { survivor, group, until });
            Err(error)
        }
    }

    /// Returns whether systemd is shutting the machine down, and in that case, only once the agent is stopping too.
    /// A service that starts after the agent stops before it, so its failure then says nothing about its files.
    pub(super) fn outwait_shutdown(&self) -> bool {
        let is_shutting_down = || {
            let asked = start(r#"[ "$(systemctl is-system-running)" = stopping ]"#);
            asked
                .and_then(|(mut group, _)| self.wait(&mut group))
                .is_ok_and(|it| it.is_some_and(|it| it.success()))
        };
        while env::var_os("NOTIFY_SOCKET").is_some() && !self.is_stopping() && is_shutting_down() {
            thread::sleep(SHUTDOWN_POLL);
        }
        self.is_stopping()
    }

    /// Returns `None` if it had to send SIGKILL to the hook's process group.
    fn wait(&self, group: &mut Group) -> io::Result<Option<ExitStatus>> {
        let deadline = Instant::now() + self.timeout;
        while Instant::now() < deadline && !self.is_stopping() {
            if let Some(status) = group.status()? {
                return Ok(Some(status));
            }
            thread::sleep(POLL);
        }
        group.kill();
        Ok(None)
    }
}

/// The end of a hook's stdout and stderr.
struct Output {
    tail: Arc<Mutex<Vec<u8>>>,
    /// Disconnects when the pipe is closed.
    reading: mpsc::Receiver<()>,
}

impl Output {
    /// Returns whether all processes have closed the pipe in time.
    fn wait_for_end(&self) -> bool {
        self.reading.recv_timeout(OUTPUT_TIME) != Err(mpsc::RecvTimeoutError::Timeout)
    }

    fn whole(self) -> String {
        self.wait_for_end();
        self.so_far()
    }

    fn so_far(&self) -> String {
        let tail = self.tail.lock().unwrap_or_else(PoisonError::into_inner);
        // The output goes into the report, and from there into the logs of pipelines.
        String::from_utf8_lossy(&hide_private_keys(&tail)).trim().into()
    }
}

fn start(command: &str) -> io::Result<(Group, Output)> {
    let ((mut reader, writer), (is_reading, reading)) = (io::pipe()?, mpsc::channel());
    let output = Output { tail: Arc::default(), reading };
    let tail = output.tail.clone();
    thread::Builder::new().name("hook".into()).spawn(move || {
        let mut buffer = [0; 8 << 10];
        while let Ok(count @ 1..) = reader.read(&mut buffer) {
            let mut tail = tail.lock().unwrap_or_else(PoisonError::into_inner);
            tail.extend_from_slice(&buffer[..count]);
            let excess = tail.len().saturating_sub(OUTPUT_MAX);
            tail.drain(..excess);
        }
        drop(is_reading);
    })?;
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    // A service that the hook starts must not speak for the agent's unit.
    let shell = shell.env_remove("NOTIFY_SOCKET").process_group(0).spawn()?;
    Ok((Group::led_by(&shell), output))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_a_hook_hides_a_private_key() {
        let check = "printf '%s\\n' '-----BEGIN PRIVATE KEY-----' secret '-----END PRIVATE KEY-----' bad; false";
        let timeout = Duration::from_secs(120);
        let mut hooks = Hooks { check: Some(check.into()), timeout, ..Hooks::default() };
        let error = hooks.run(Hook::Check).unwrap_err();
        assert!(!error.contains("secret") && error.ends_with("]\nbad"), "{error}");
    }

    #[test]
    fn a_survivor_counts_until_its_whole_group_has_ended_or_a_minute_has_passed() {
        for outlasts_patience in [false, true] {
            // The shell ends at once, and its child stays.
            let (mut group, _output) = start("sleep 600 &").unwrap();
            while group.status().unwrap().is_none() {
                thread::sleep(POLL);
            }
            let (mut same_group, now) = (group.clone(), Instant::now());
            let survivor = Survivor { hook: Hook::Reload, error: String::new() };
            let unkilled = Unkilled { survivor, group, until: now + SURVIVOR_PATIENCE };
            let mut hooks = Hooks { unkilled: vec![unkilled], ..Hooks::default() };
            assert_eq!(hooks.poll(now + SURVIVOR_PATIENCE - POLL).len(), 1);
            if outlasts_patience {
                assert!(hooks.poll(now + SURVIVOR_PATIENCE).is_empty());
            }
            same_group.kill();
            assert!(same_group.outwait_dying(|| false));
            assert!(hooks.poll(now).is_empty());
        }
    }
}
