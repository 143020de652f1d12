//! Ends the nodes when the host dies.
//!
//! Well-behaved nodes end when their stdin does. Others would survive if the host was killed. So a
//! shell waits in the background. The host tells it the number of each process group that starts or
//! ends. When the host ends in any way, the pipe to the shell closes, and the shell kills the
//! remaining groups. A kernel feature for this would need unsafe code, and a shell is available on
//! every system.

use std::io::{self, Write};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdin, Command, Stdio};

use super::strays::Helper;

/// Keeps the groups in a list, separated by spaces. A group has the number of its first process.
const SCRIPT: &str = r#"
groups=" "
while read -r what group; do
  case $what in
    +) groups="$groups$group " ;;
    -) case $groups in *" $group "*) groups="${groups%% $group *} ${groups#* $group }" ;; esac ;;
  esac
done
for group in $groups; do
  kill -s KILL -- "-$group" 2>/dev/null
  kill -s KILL "$group" 2>/dev/null
done
"#;

/// The waiting shell. Dropping it lets the shell kill the remaining groups, and waits for it.
#[derive(Debug)]
pub(crate) struct Guard {
    child: Child,
    stdin: Option<ChildStdin>,
    _helper: Helper,
}

impl Guard {
    /// Starts the shell in its own process group, so that Ctrl-C doesn't end it before the host.
    pub(crate) fn start() -> io::Result<Self> {
        let mut child = Command::new("/bin/sh")
            .args(["-c", SCRIPT])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let stdin = child.stdin.take();
        Ok(Self { _helper: Helper::new(child.id()), child, stdin })
    }

    /// A process group has started.
    pub(crate) fn watch(&mut self, group: u32) {
        self.tell('+', group);
    }

    /// A process group has ended.
    pub(crate) fn forget(&mut self, group: u32) {
        self.tell('-', group);
    }

    fn tell(&mut self, what: char, group: u32) {
        // A run can go on without its guard.
        if let Some(stdin) = &mut self.stdin {
            let _ = stdin.write_all(format!("{what} {group}\n").as_bytes());
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.stdin = None;
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt as _;

    fn sleeper() -> Child {
        Command::new("sleep").arg("600").process_group(0).spawn().unwrap()
    }

    #[test]
    fn the_guard_kills_watched_processes_and_spares_forgotten_ones() {
        let mut children = [sleeper(), sleeper(), sleeper()];
        let mut guard = Guard::start().unwrap();
        children.iter().for_each(|child| guard.watch(child.id()));
        guard.forget(children[1].id());
        drop(guard);
        assert_eq!(children[0].wait().unwrap().signal(), Some(9));
        assert_eq!(children[2].wait().unwrap().signal(), Some(9));
        assert!(children[1].try_wait().unwrap().is_none());
        children[1].kill().unwrap();
        children[1].wait().unwrap();
    }
}
