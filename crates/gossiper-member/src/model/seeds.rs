//! Runs a generated test for many seeds, or for the one in `GOSSIPER_SEED`.

use std::ops::Range;
use std::panic::{self, AssertUnwindSafe};
use std::{env, thread};

/// Plays a case for each seed. The first failure ends the test with the command that repeats it.
#[track_caller]
pub(crate) fn for_seeds(seeds: Range<u64>, mut play: impl FnMut(u64)) {
    super::watchdog::start();
    let only = env::var("GOSSIPER_SEED").ok().map(|text| {
        text.parse()
            .unwrap_or_else(|_| panic!("GOSSIPER_SEED must be a whole number, not {text:?}"))
    });
    for seed in only.map_or(seeds, |seed| seed..seed + 1) {
        assert!(
            panic::catch_unwind(AssertUnwindSafe(|| play(seed))).is_ok(),
            "to repeat this: GOSSIPER_SEED={seed} cargo test -p gossiper-member --lib -- --include-ignored {}",
            thread::current().name().unwrap_or_default()
        );
    }
}
