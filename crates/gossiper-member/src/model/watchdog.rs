//! Ends the test program if a test never returns from a call. A [guard](super::guard) can count only the steps between calls.
//!
//! The limit concerns one thread's CPU time, so a busy machine doesn't reach it. Only Linux tells that time.

use std::io::{self, Write as _};
use std::sync::Once;
use std::time::Duration;
use std::{env, fs, process, thread};

/// Without optimization, the longest ordinary test takes a few seconds, and the longest slow one about two minutes.
const ORDINARY_MAX: Duration = Duration::from_secs(60);
const SLOW_MAX: Duration = Duration::from_secs(600);
/// Linux counts CPU time in these units.
const TICK: Duration = Duration::from_millis(10);

/// Starts the watchdog for all tests of this process, unless it runs already. The helpers that most tests use call this.
pub(crate) fn start() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        // Long runs have no limit.
        if !env::args().any(|it| it.contains("long_run_")) {
            let has_slow = env::args().any(|it| it == "--ignored" || it == "--include-ignored");
            thread::spawn(move || watch(if has_slow { SLOW_MAX } else { ORDINARY_MAX }));
        }
    });
}

fn watch(max: Duration) {
    while let Some(longest) = longest_cpu_time() {
        if longest > max {
            // The test harness would hold back the output of `eprintln!`.
            _ = writeln!(
                io::stderr(),
                "a test that is still running has computed for {max:?}: look for an endless loop"
            );
            process::exit(101);
        }
        thread::sleep(Duration::from_secs(1));
    }
}

/// The CPU time of the thread that has the most.
fn longest_cpu_time() -> Option<Duration> {
    let threads = fs::read_dir("/proc/self/task").ok()?.flatten();
    let stats = threads.filter_map(|it| fs::read_to_string(it.path().join("stat")).ok());
    // After the thread's name, the twelfth and the thirteenth field have its time outside and inside the kernel.
    let ticks = |stat: String| -> Option<u32> {
        stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2).map(|it| it.parse::<u32>().ok()).sum()
    };
    stats.filter_map(ticks).max().map(|ticks| TICK * ticks)
}
