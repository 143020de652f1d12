//! Finds the process's limit on memory, from which the node's queues, the room of its index, and the default of
//! `--memory-budget` follow.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use gossiper_net::Builder;
use rustix::process::{Resource, getrlimit};

/// A node's fixed memory overhead: stacks, caches, queues, and the segment that it reads at startup.
const FIXED_BYTES: u64 = 128_000_000;

/// The stack of each core's thread, and for how many cores [`FIXED_BYTES`] has room.
const STACK_BYTES: u64 = 2 << 20;
const FIXED_CORES: u64 = 8;
/// Under `RLIMIT_DATA`, each blocking thread counts with its stack, and with the most that its heap has held.
const BYTES_PER_BLOCKING_THREAD: u64 = 64 << 20;

/// `RLIMIT_DATA` also counts the memory that a thread's heap has used earlier. So the index gets only one in so many parts of
/// its usual room; see `bench/memory`.
const DATA_PARTS: u64 = 3;
/// Without these settings, mimalloc maps 1 GiB or 32 MiB at a time, all of which counts toward `RLIMIT_DATA`.
const THRIFTY_ALLOCATOR: [(&str, &str); 2] =
    [("MIMALLOC_ARENA_RESERVE", "0"), ("MIMALLOC_EAGER_COMMIT", "0")];

/// Turns transparent huge pages off, because a cgroup counts each of them in full. Under `RLIMIT_DATA`, also replaces the
/// process with one whose allocator reserves less. Call this before any thread starts.
///
/// The allocator reads its variables before `main`, and has no safe interface for them.
pub fn fit_allocator() {
    // mimalloc's feature `no_thp` has no effect if the kernel's setting is `always`. A sandbox may refuse this call.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    let unset =
        Vec::from_iter(THRIFTY_ALLOCATOR.into_iter().filter(|it| env::var_os(it.0).is_none()));
    let mut args = env::args_os();
    if cfg!(target_os = "linux")
        && getrlimit(Resource::Data).current.is_some()
        && !unset.is_empty()
        && let (Ok(program), Some(name)) = (env::current_exe(), args.next())
    {
        // If this fails, the node runs with the allocator's defaults.
        _ = Command::new(program).arg0(name).args(args).envs(unset).exec();
    }
}

/// How many blocking threads the runtime may start, if the memory limits them. Each subscriber that reads from disk takes
/// such a thread. Under `RLIMIT_DATA`, the stacks of tokio's default of 512 threads count as 1 GiB.
#[must_use]
pub fn blocking_threads_max() -> Option<usize> {
    let for_stacks = getrlimit(Resource::Data).current.map(blocking_threads_within);
    for_stacks.into_iter().chain(Limits::of_process().reading_threads()).min()
}

fn blocking_threads_within(limit: u64) -> usize {
    (limit / BYTES_PER_BLOCKING_THREAD).clamp(4, 512) as usize
}

/// The limits on the memory of the process, in bytes.
#[derive(Clone, Copy, Default)]
struct Limits {
    cgroup: Option<u64>,
    /// The same without `hierarchical_memory_limit`, which releases up to 0.6.0 don't read.
    visible_cgroup: Option<u64>,
    data: Option<u64>,
    machine: Option<u64>,
}

/// The sizes that follow from the [`Limits`] for one node, in bytes.
struct Plan {
    /// The lowest limit of the process, and its name.
    limit: (u64, &'static str),
    room: u64,
    default_budget: u64,
    /// The largest budget that fits into the limit.
    safe_budget: u64,
}

impl Limits {
    fn of_process() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
        Self {
            data: getrlimit(Resource::Data).current.map(|limit| without_stacks(limit, cores)),
            machine: machine_memory(),
            ..Self::of_cgroup(|path| fs::read_to_string(path).ok())
        }
    }

    fn of_cgroup(read: impl Fn(&Path) -> Option<String>) -> Self {
        let visible = |path: &Path| read(path).filter(|_| !path.ends_with("memory.stat"));
        Self {
            cgroup: cgroup_limit(&read),
            visible_cgroup: cgroup_limit(visible),
            ..Self::default()
        }
    }

    /// The allocator keeps about 4 MiB of freed values for each thread that reads large ones. Those may take a quarter of the memory.
    fn reading_threads(self) -> Option<usize> {
        let limit = self.cgroup.into_iter().chain(self.machine).min()?;
        Some((limit / (16 << 20)).clamp(4, 512) as usize)
    }

    fn plan(self, nodes: u16) -> Option<Plan> {
        let named = [
            (self.cgroup, "the cgroup's limit"),
            (self.data, "RLIMIT_DATA"),
            (self.machine, "the machine's memory"),
        ];
        let limit = named.into_iter().filter_map(|(it, name)| Some((it?, name))).min()?;
        let share_of = |limit: u64| default_for(limit / u64::from(nodes));
        let safe_budget = share_of(limit.0);
        let room = self.data.map_or(safe_budget, |it| safe_budget.min(share_of(it) / DATA_PARTS));
        // The default must not refuse keys that releases up to 0.6.0 accept.
        let for_keys = [self.visible_cgroup, self.data, self.machine].into_iter().flatten().min();
        let default_budget = for_keys.map_or(safe_budget, share_of);
        Some(Plan { limit, room, default_budget, safe_budget })
    }
}

/// Gives a node its part of the memory of a process with so many `nodes`: the `chosen` budget or the default, and a room if
/// the node `evicts`. Call the returned function once the node runs: it logs the limit, and a failed start prints only its error.
pub(super) fn apply(
    builder: Builder,
    chosen: Option<u64>,
    evicts: bool,
    nodes: u16,
) -> (Builder, Box<dyn FnOnce() + Send>) {
    let limits = Limits::of_process();
    let Some(plan) = limits.plan(nodes) else {
        tracing::warn!(
            "can't tell how much memory this machine has, so only --memory-budget and the retention limit the index"
        );
        return (chosen.into_iter().fold(builder, Builder::memory_budget), Box::new(|| {}));
    };
    let Plan { limit: (limit, name), room, default_budget, safe_budget } = plan;
    let budget = chosen.unwrap_or(default_budget);
    let [limit_mb, safe_mb, room_mb, budget_mb] =
        [limit, safe_budget, room, budget].map(|bytes| bytes / 1_000_000);
    let eviction = if evicts {
        format!("the index has room for {room_mb}MB")
    } else {
        "eviction for memory is off".into()
    };
    let log = move || {
        tracing::info!(
            "memory is limited to {limit_mb}MB by {name}: {eviction}, and --memory-budget is {budget_mb}MB"
        );
        if limits.data.is_some_and(|limit| limit < 2 * FIXED_BYTES) {
            tracing::warn!(
                "RLIMIT_DATA leaves little memory for buffers, so a burst of writes can end the node: allow 256MiB, \
                 and 2MiB for each core beyond eight"
            );
        }
        if budget > safe_budget {
            tracing::warn!(
                "{name} is {limit_mb}MB, so a node with a --memory-budget above {safe_mb}MB may run out of memory"
            );
        }
    };
    let builder = builder.memory_limit(name, limit, nodes, safe_budget).memory_budget(budget);
    (if evicts { builder.memory_room(room) } else { builder }, Box::new(log))
}

/// Unlike the other limits, `RLIMIT_DATA` counts the whole stack of a thread, however little of it is used.
fn without_stacks(limit: u64, cores: u64) -> u64 {
    limit.saturating_sub(cores.saturating_sub(FIXED_CORES) * STACK_BYTES)
}

/// A full node holds 1.1 times its budget, and its start takes up to 1.3 times as much.
fn default_for(limit: u64) -> u64 {
    (limit.saturating_sub(FIXED_BYTES) / 3 * 2).max(limit / 8)
}

fn machine_memory() -> Option<u64> {
    #[cfg(target_os = "linux")]
    {
        // systemd's `ProcSubset=pid` hides /proc/meminfo.
        let info = rustix::system::sysinfo();
        u64::try_from(u128::from(info.totalram) * u128::from(info.mem_unit)).ok()
    }
    #[cfg(not(target_os = "linux"))]
    {
        let name = if cfg!(target_os = "macos") { "hw.memsize" } else { "hw.physmem" };
        let mut sysctl = Command::new("sysctl");
        let output = sysctl.env("PATH", "/usr/sbin:/sbin").args(["-n", name]).output().ok()?;
        str::from_utf8(&output.stdout).ok()?.trim().parse().ok()
    }
}

/// The lowest limit of the process's cgroup and its ancestors; see cgroups(7).
///
/// A container without a cgroup namespace sees the host's path, but has its own group at the root of the mount. That
/// is among the ancestors, too. Under cgroup v1, `memory.stat` also has the limit of the ancestors that the mount hides.
fn cgroup_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let mut limits = Vec::<u64>::new();
    for line in read(Path::new("/proc/self/cgroup"))?.lines() {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (root, files) = if controllers.is_empty() {
            // Above `memory.high`, the kernel all but stops a process without swap.
            ("/sys/fs/cgroup", &["memory.max", "memory.high"][..])
        } else if controllers.split(',').any(|it| it == "memory") {
            ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes", "memory.stat"][..])
        } else {
            continue;
        };
        for folder in Path::new(group.trim_start_matches('/')).ancestors() {
            let texts = files.iter().filter_map(|it| read(&Path::new(root).join(folder).join(it)));
            limits.extend(texts.filter_map(|text| limit_in(&text)));
        }
    }
    limits.into_iter().min()
}

/// Reads a file that is either a number, or `memory.stat`.
fn limit_in(text: &str) -> Option<u64> {
    let field = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    field.unwrap_or(text).trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        limits(groups, files).cgroup
    }

    fn limits(groups: &str, files: &[(&str, &str)]) -> Limits {
        Limits::of_cgroup(|path| match path.strip_prefix("/sys/fs/cgroup") {
            Ok(path) => files.iter().find(|it| Path::new(it.0) == path).map(|it| it.1.into()),
            Err(_) => Some(groups.into()),
        })
    }

    #[test]
    fn the_default_lets_a_full_node_start_within_its_limit() {
        assert_eq!(default_for(1 << 30) / 1_000_000, 630);
        for limit in (28..42).map(|bits| 1_u64 << bits) {
            let start = default_for(limit) as f64 * 1.1 * 1.3;
            assert!(start as u64 + FIXED_BYTES <= limit, "with {limit} bytes");
        }
        assert_eq!(default_for(FIXED_BYTES), FIXED_BYTES / 8);
    }

    #[test]
    fn the_limit_of_a_task_under_cgroup_v1_lowers_the_room_and_not_the_default_budget() {
        for (own, budget_mb) in [("9223372036854771712", 2_777), ("1073741824", 630)] {
            let stat = ("memory/memory.stat", "hierarchical_memory_limit 268435456\n");
            let task = limits("4:memory:/ecs/1f\n", &[("memory/memory.limit_in_bytes", own), stat]);
            let plan = Limits { machine: Some(4 << 30), ..task }.plan(1).unwrap();
            assert_eq!(plan.limit, (256 << 20, "the cgroup's limit"));
            let sizes = [plan.room, plan.safe_budget, plan.default_budget];
            assert_eq!(sizes.map(|bytes| bytes / 1_000_000), [93, 93, budget_mb]);
        }
    }

    #[test]
    fn only_a_small_machine_or_cgroup_lowers_the_number_of_reading_threads() {
        let threads = |cgroup| {
            Limits { cgroup, machine: Some(1 << 34), ..Limits::default() }.reading_threads()
        };
        assert_eq!([Some(1 << 27), Some(1 << 30), None].map(threads), [8, 64, 512].map(Some));
    }

    #[test]
    fn a_limit_on_data_lowers_the_room_and_the_number_of_blocking_threads() {
        let plan = Limits { data: Some(256 << 20), ..Limits::default() }.plan(1).unwrap();
        assert_eq!([plan.room, plan.default_budget].map(|bytes| bytes / 1_000_000), [31, 93]);
        assert_eq!([1 << 27, 1 << 30, 1 << 40].map(blocking_threads_within), [4, 16, 512]);
    }

    #[test]
    fn the_stacks_of_many_cores_lower_the_limit_on_data() {
        assert_eq!([2, 8, 72].map(|cores| without_stacks(512 << 20, cores) >> 20), [512, 512, 384]);
    }

    #[test]
    fn the_lowest_limit_of_a_cgroup_and_its_ancestors_counts() {
        let files =
            [("a/b/memory.max", "max\n"), ("a/memory.max", "700\n"), ("memory.max", "900\n")];
        assert_eq!(limit("0::/a/b\n", &files), Some(700));
        assert_eq!(limit("0::/\n", &files), Some(900));
        assert_eq!(limit("0::/a/b\n", &files[..1]), None);
        let container = [("memory/memory.limit_in_bytes", "500\n")];
        assert_eq!(limit("5:cpu:/x\n4:memory:/docker/1f\n0::/\n", &container), Some(500));
        let stat = "cache 7\nhierarchical_memory_limit 300\nhierarchical_memsw_limit 600\n";
        assert_eq!(
            limit("4:memory:/ecs/task/1f\n", &[container[0], ("memory/memory.stat", stat)]),
            Some(300)
        );
    }
}
