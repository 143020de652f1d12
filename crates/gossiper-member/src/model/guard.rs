//! Fails a test that repeats a step forever, such as a wake-up, a step of compaction, or a step of a cursor.

/// How many steps one loop of a test may take. The longest loops of correct code take far fewer.
const STEPS_MAX: usize = 100_000;

/// Counts the steps of one loop, so that a mistake fails the same way on every machine, and never hangs.
#[derive(Default)]
pub(crate) struct Guard {
    steps: usize,
}

impl Guard {
    #[track_caller]
    pub(crate) fn step(&mut self) {
        self.steps += 1;
        assert!(self.steps <= STEPS_MAX, "the node never becomes quiet: it took {STEPS_MAX} steps");
    }
}

/// Repeats a step for as long as it says that more work is left.
#[track_caller]
pub(crate) fn finish(mut has_more: impl FnMut() -> bool) {
    let mut guard = Guard::default();
    while has_more() {
        guard.step();
    }
}
