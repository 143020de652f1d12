//! Runs a generated test for many seeds. Each such test has a name that begins with `seeds_keep`.
//!
//! `GOSSIPER_SEEDS=1000..2000 cargo test -p gossiperd-agent --lib seeds_keep` replaces the tests' own seeds with the seeds
//! from 1000 to 1999. `GOSSIPER_SEEDS_SECONDS` ends each test after so long. `.ci/hunt` sets both variables.

use std::io::{self, Write as _};
use std::ops::Range;
use std::panic::{self, AssertUnwindSafe};
use std::time::{Duration, Instant};
use std::{env, thread};

/// A test ends after this many seeds have failed.
const FAILURES_MAX: usize = 8;

pub(crate) fn chosen_or(default: Range<u64>) -> Range<u64> {
    let Ok(text) = env::var("GOSSIPER_SEEDS") else { return default };
    let range =
        text.split_once("..").and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    let range = range.filter(|range: &Range<u64>| !range.is_empty());
    range.unwrap_or_else(|| panic!("GOSSIPER_SEEDS must be a range such as 0..100, not {text:?}"))
}

/// A case fails by a panic. The test's failure has the commands that repeat those cases.
pub(crate) fn for_each(seeds: Range<u64>, case: impl Fn(u64)) {
    let has_failed = |seed: &u64| panic::catch_unwind(AssertUnwindSafe(|| case(*seed))).is_err();
    let command = |seed| {
        let end = seed + 1;
        format!(
            "\nto repeat this: GOSSIPER_SEEDS={seed}..{end} cargo test -p gossiperd-agent --lib seeds_keep"
        )
    };
    let seconds = env::var("GOSSIPER_SEEDS_SECONDS").ok();
    let time = seconds.as_ref().map_or(Duration::MAX, |text| {
        Duration::from_secs(text.parse().expect("GOSSIPER_SEEDS_SECONDS must be a whole number"))
    });
    let (start, mut count) = (Instant::now(), 0);
    let in_time = seeds.take_while(|_| start.elapsed() < time).inspect(|_| count += 1);
    let failed = Vec::from_iter(in_time.filter(has_failed).take(FAILURES_MAX));
    if seconds.is_some() {
        let test = thread::current().name().unwrap_or_default().to_owned();
        // The test harness would hold back the output of `eprintln!`.
        _ = writeln!(io::stderr(), "hunt: {count} seeds, failed: {failed:?}, {test}");
    }
    let commands = String::from_iter(failed.into_iter().map(command));
    assert!(commands.is_empty(), "some seeds have failed{commands}");
}
