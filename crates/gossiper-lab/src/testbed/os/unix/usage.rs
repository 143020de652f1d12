//! The time and the memory that a process uses. Only Linux tells.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::testbed::os::Usage;

/// The unit of CPU time in `/proc`.
const TICK_MS: u64 = 10;

pub(crate) fn usage(process: u32) -> Option<Usage> {
    let folder = Path::new("/proc").join(process.to_string());
    let fields = stat(&folder)?;
    // The fields are `utime` and `stime`, and then `cutime` and `cstime`.
    let [cpu, reaped_cpu] = [11, 13].map(|first| {
        let ticks: u64 = fields.split(' ').skip(first).take(2).flat_map(str::parse::<u64>).sum();
        Duration::from_millis(ticks * TICK_MS)
    });
    let mut usage = Usage { cpu, reaped_cpu, starved: Duration::ZERO, is_blocked: true };
    for thread in fs::read_dir(folder.join("task")).ok()?.flatten().map(|entry| entry.path()) {
        usage.is_blocked &= !stat(&thread).is_some_and(|fields| fields.starts_with(['R', 'D']));
        let figures = fs::read_to_string(thread.join("schedstat")).unwrap_or_default();
        let waited = figures.split(' ').nth(1).and_then(|ns| ns.parse().ok());
        usage.starved = usage.starved.max(Duration::from_nanos(waited.unwrap_or(0)));
    }
    // A wrapper such as that of pyenv waits for its children before it starts Python, and a supervisor
    // waits while its node computes.
    for child in super::strays::children(&process.to_string()).map(self::usage) {
        usage.is_blocked &= child.is_some_and(|it| it.is_blocked);
        let Some(child) = child else { continue };
        usage.cpu += child.cpu;
        usage.reaped_cpu += child.reaped_cpu;
        usage.starved = usage.starved.max(child.starved);
    }
    Some(usage)
}

/// The bytes of a process that are in memory.
pub(crate) fn memory(process: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kibibytes = status.split_once("VmRSS:")?.1.split_whitespace().next()?;
    Some(kibibytes.parse::<u64>().ok()? << 10)
}

/// The bytes that each descendant of a process has in memory.
pub fn memory_below(process: u32) -> Vec<u64> {
    let (mut sizes, mut open) = (Vec::new(), vec![process]);
    while let Some(parent) = open.pop() {
        for child in super::strays::children(&parent.to_string()) {
            sizes.extend(memory(child));
            open.push(child);
        }
    }
    sizes
}

/// The bytes that the machine, and a container with cgroup v2, have left. Only Linux tells.
pub(crate) fn free_memory() -> Option<u64> {
    let number = |path: &str, label: &str| {
        let text = fs::read_to_string(path).ok()?;
        text.lines().find_map(|line| {
            line.strip_prefix(label)?.split_whitespace().next()?.parse::<u64>().ok()
        })
    };
    let machine = number("/proc/meminfo", "MemAvailable:")? << 10;
    let container =
        number("/sys/fs/cgroup/memory.max", "").zip(number("/sys/fs/cgroup/memory.stat", "anon "));
    Some(container.map_or(machine, |(limit, used)| machine.min(limit.saturating_sub(used))))
}

/// The fields of the file `stat` after the program's name, beginning with the state.
fn stat(folder: &Path) -> Option<String> {
    Some(fs::read_to_string(folder.join("stat")).ok()?.rsplit_once(") ")?.1.to_owned())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_launcher_has_the_cpu_time_and_the_waits_of_its_children() {
        // Each child computes for three ticks. The first child ends, and the second waits for stdin.
        let spin = "until read s < /proc/$$/stat; set -- $s; [ ${14} -ge 3 ]; do :; done";
        let script = format!("sh -c '{spin}'; sh -c '{spin}; echo $$; read s'; exit");
        let mut sh = Command::new("sh");
        sh.args(["-c", &script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut launcher = sh.spawn().unwrap();
        let line = BufReader::new(launcher.stdout.take().unwrap()).lines().next();
        let child = usage(line.unwrap().unwrap().parse().unwrap()).unwrap();
        let all = usage(launcher.id()).unwrap();
        launcher.wait().unwrap();
        assert!(all.cpu.min(all.reaped_cpu) >= Duration::from_millis(3 * TICK_MS), "{all:?}");
        assert!(all.starved >= child.starved, "{all:?}, {child:?}");
    }
}
