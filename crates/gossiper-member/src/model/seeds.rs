//! Runs a generated test for its usual seeds, or for those that the environment names.
//!
//! | variable | meaning |
//! | --- | --- |
//! | `GOSSIPER_SEED` | Plays only this seed. |
//! | `GOSSIPER_SEEDS` | Plays a range, such as `1000..6000`, and goes on after a failure. `.ci/hunt` sets it. |
//! | `GOSSIPER_SEEDS_SECONDS` | Ends that range early, once the test has run for so long. |

use std::io::{self, Write as _};
use std::ops::Range;
use std::panic::{self, AssertUnwindSafe};
use std::time::{Duration, Instant};
use std::{env, thread};

/// A hunt ends after so many seeds have failed.
const FAILURES_MAX: usize = 20;

/// Plays a case for each seed. A failure ends with the command that repeats it.
#[track_caller]
pub(crate) fn for_seeds(usual: impl IntoIterator<Item = u64>, mut play: impl FnMut(u64)) {
    super::watchdog::start();
    let test = thread::current().name().unwrap_or_default().to_owned();
    let mut fails = |&seed: &u64| panic::catch_unwind(AssertUnwindSafe(|| play(seed))).is_err();
    let failed = match (only_seed(), env::var("GOSSIPER_SEEDS")) {
        (Some(seed), _) => Vec::from_iter(Some(seed).filter(fails)),
        (None, Ok(range)) => hunt(&test, parse_range(&range), fails),
        (None, Err(_)) => Vec::from_iter(usual.into_iter().find(&mut fails)),
    };
    if let Some(seed) = failed.first() {
        panic!(
            "to repeat this: GOSSIPER_SEED={seed} cargo test -p gossiper-member --lib -- --include-ignored {test}"
        );
    }
}

/// The seed that the user wants to look at.
pub(crate) fn only_seed() -> Option<u64> {
    number_in("GOSSIPER_SEED")
}

/// Returns the seeds that fail.
fn hunt(test: &str, seeds: Range<u64>, fails: impl FnMut(&u64) -> bool) -> Vec<u64> {
    let time = number_in("GOSSIPER_SEEDS_SECONDS").map_or(Duration::MAX, Duration::from_secs);
    let (start, mut count) = (Instant::now(), 0);
    let in_time = seeds.take_while(|_| start.elapsed() < time).inspect(|_| count += 1);
    let failed = Vec::from_iter(in_time.filter(fails).take(FAILURES_MAX));
    // The test harness would hold back the output of `eprintln!`.
    _ = writeln!(io::stderr(), "hunt: {count} seeds, failed: {failed:?}, {test}");
    failed
}

fn parse_range(text: &str) -> Range<u64> {
    let ends = text.split_once("..");
    let range = ends.and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    range.unwrap_or_else(|| panic!("GOSSIPER_SEEDS must be a range like 0..100, not {text:?}"))
}

fn number_in(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a whole number, not {text:?}")))
}
